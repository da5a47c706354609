//! The system calls that only Linux has, and a portable version of them for development on macOS.
//!
//! The feature `portable` builds that version on Linux, so that tests can run it. Syncs need no entry here: on macOS,
//! `File::sync_all` and `File::sync_data` use `F_FULLFSYNC`. Other code reads `/proc` only where it can do without.

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!(
    "Seedlog builds on Linux and macOS. Elsewhere use Docker: `docker build -t seedlog .`, then `docker run -p 9092:9092 seedlog`"
);

use std::time::Duration;

use rustix::process::Pid;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
mod portable;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;

/// How long to wait for a connection to this machine. macOS gives no answer for a bound port that does not listen.
pub const LOCAL_CONNECT: Duration = Duration::from_millis(20);

/// Whether this signal is ignored, as SIGHUP is under `nohup`.
#[allow(unsafe_code, reason = "rustix has no sigaction")]
pub fn is_ignored(signal: i32) -> bool {
    // SAFETY: all zeroes are a valid `sigaction`. Without a new action, the call only fills in the old one.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// The group of a process. It has no id here if it began outside this PID namespace.
#[allow(unsafe_code, reason = "rustix's getpgid panics on such a group")]
pub fn process_group(process: Pid) -> Option<Pid> {
    // SAFETY: the call takes no pointer.
    Pid::from_raw(unsafe { libc::getpgid(process.as_raw_pid()) }.max(0))
}
