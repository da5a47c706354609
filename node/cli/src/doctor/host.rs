//! Judges the limits of this process and the settings of its kernel. A broker that is started elsewhere, such as by
//! systemd, may have other limits.

use std::fs;

use bytesize::ByteSize;
use rustix::process::{Resource, getrlimit};
use seedlog_base::config::settings::BrokerSettings;
use seedlog_base::{memory, os};
use seedlog_disk::syncs::reports_errors;
use seedlog_server::broker::default_shards;
use seedlog_server::descriptors::{Descriptors, raise_open_files};

use super::finding::Finding;

/// The default `segment.bytes`.
const SEGMENT_BYTES: u64 = 1 << 30;
const SWAPPINESS_MAX: u32 = 10;

/// The facts about the host.
#[derive(Clone, Debug)]
pub struct Host {
    /// The limit to which a broker can raise its own.
    open_files: u64,
    file_bytes_max: Option<u64>,
    memory: u64,
    shards: u16,
    /// `vm.swappiness`, if the host has swap.
    swappiness: Option<u32>,
    /// The chosen mode of transparent huge pages, if the kernel has them.
    huge_pages: Option<String>,
    kernel: String,
}

impl Host {
    /// Reads the facts.
    pub fn read() -> Host {
        let text = |path| fs::read_to_string(path).unwrap_or_default();
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let modes = text("/sys/kernel/mm/transparent_hugepage/enabled");
        Host {
            open_files: raise_open_files(),
            file_bytes_max: getrlimit(Resource::Fsize).current,
            memory: memory::limit(),
            shards: default_shards(cores, memory::limit()),
            swappiness: text("/proc/sys/vm/swappiness")
                .trim()
                .parse()
                .ok()
                .filter(|_| os::has_swap()),
            huge_pages: modes.split(['[', ']']).nth(1).map(String::from),
            kernel: rustix::system::uname().release().to_string_lossy().into(),
        }
    }

    /// Judges them.
    pub fn findings(&self) -> Vec<Finding> {
        let file_size = self
            .file_bytes_max
            .map(|it| format!("at most {}", ByteSize(it)));
        let swap = self
            .swappiness
            .map(|it| format!("on, with vm.swappiness={it}"));
        vec![
            self.open_files(),
            Finding::new("file size", file_size.unwrap_or("no limit".into())).problem_if(
                self.file_bytes_max.is_some_and(|it| it < SEGMENT_BYTES),
                "Segments grow to 1 GiB by default. Remove the limit: `ulimit -f unlimited`, or LimitFSIZE=infinity.",
            ),
            Finding::new("memory", ByteSize(self.memory).to_string()).warning_if(
                self.memory < memory::ADVISED_MIN,
                "A burst can get the broker killed. Allow 256 MiB, and more to serve consumers from the page cache.",
            ),
            Finding::new("swap", swap.unwrap_or("off".into())).warning_if(
                self.swappiness.is_some_and(|it| it > SWAPPINESS_MAX),
                "A broker that waits 1.5 s for its pages is fenced. Run `sysctl vm.swappiness=1`, unless its unit sets MemorySwapMax=0.",
            ),
            Finding::new("huge pages", self.huge_pages.as_deref().unwrap_or("unknown")).warning_if(
                self.huge_pages.as_deref() == Some("never"),
                "Large writes to the journal may be half as fast. Write `madvise` to /sys/kernel/mm/transparent_hugepage/enabled.",
            ),
            Finding::new("kernel", &self.kernel).warning_if(
                !reports_errors(&self.kernel),
                "A checkpoint must sync each file separately, which is slow with thousands of partitions. Use Linux 5.17 \
                 or later.",
            ),
        ]
    }

    fn open_files(&self) -> Finding {
        let defaults = BrokerSettings::parse(&[]).expect("the defaults are valid");
        let (limit, shards) = (self.open_files, self.shards);
        let sockets = Descriptors::divide(limit, shards + 1).sockets;
        let found =
            format!("{limit}, which leaves about {sockets} for clients with {shards} shards");
        let remedy = "Raise the hard limit to 131072: LimitNOFILE= for systemd, or --ulimit nofile= for Docker.";
        Finding::new("open files", found)
            .problem_if(sockets == 0, &format!("A broker does not start. {remedy}"))
            .warning_if(
                sockets < defaults.max_connections(),
                &format!("Clients wait before max.connections is reached. {remedy}"),
            )
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Verdict;
    use super::*;

    #[test]
    fn each_setting_that_hurts_is_named_alone() {
        let named = |change: fn(&mut Host)| {
            let mut host = Host {
                open_files: 131_072,
                file_bytes_max: None,
                memory: 2 << 30,
                shards: 2,
                swappiness: Some(1),
                huge_pages: Some("madvise".into()),
                kernel: "6.1.0-18-amd64".into(),
            };
            change(&mut host);
            let bad = host
                .findings()
                .into_iter()
                .filter(|it| it.verdict != Verdict::Ok);
            String::from_iter(bad.map(|it| format!("{}: {:?}", it.check, it.verdict)))
        };
        assert_eq!(named(|_| ()), "");
        assert_eq!(named(|it| it.open_files = 1024), "open files: Warning");
        assert_eq!(named(|it| it.open_files = 64), "open files: Problem");
        assert_eq!(
            named(|it| it.file_bytes_max = Some(1 << 20)),
            "file size: Problem"
        );
        assert_eq!(named(|it| it.memory = 128 << 20), "memory: Warning");
        assert_eq!(named(|it| it.swappiness = Some(60)), "swap: Warning");
        assert_eq!(
            named(|it| it.huge_pages = Some("never".into())),
            "huge pages: Warning"
        );
        assert_eq!(named(|it| it.kernel = "5.15.0".into()), "kernel: Warning");
    }
}
