//! Makes a panic on any thread end the process, because a broker that has lost a thread must not appear to be alive.

use std::thread;

use seedlog_base::logging::writer::finish;

/// Installs a panic hook that logs one line with the thread, the location and the reason, and exits with code 101.
pub fn exit_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let text = panic.to_string().replace('\n', " ");
        let current = thread::current();
        let name = current.name().unwrap_or("without a name");
        finish(Some(&format!("thread {name} {text}")));
        std::process::exit(101);
    }));
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::thread;

    const CHILD: &str = "SEEDLOG_TEST_PANICS";

    /// The test below runs this in a child process. In a normal run it does nothing.
    #[test]
    fn child() {
        if std::env::var_os(CHILD).is_none() {
            return;
        }
        super::exit_on_panic();
        let to_drop = thread::Builder::new().name("journal-7".into());
        let to_drop = to_drop.spawn(|| panic!("planted:\nof two lines"));
        let _ = to_drop.expect("spawned").join();
        // Not reached: the process does not outlive its thread.
        std::process::exit(0);
    }

    #[test]
    fn a_panic_on_any_thread_ends_the_process_with_one_line() {
        let me = std::env::current_exe().expect("a path");
        let out = Command::new(me)
            .args(["--exact", "panics::tests::child", "--nocapture"])
            .env(CHILD, "1")
            .output()
            .expect("run");
        let message = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(101), "{message}");
        assert_eq!(message.lines().count(), 1, "{message}");
        for word in [
            "journal-7",
            "node/server/src/panics.rs:",
            "planted: of two lines",
        ] {
            assert!(message.contains(word), "{word}: {message}");
        }
    }
}
