//! Judges the file system of a directory: its type, its mount options and its free space.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

use bytesize::ByteSize;
use seedlog_base::os;

use super::finding::Finding;

/// A broker with two shards and default journals needs about this much before it has stored a segment.
const FREE_BYTES_MIN: u64 = 512 << 20;

/// One line of /proc/self/mountinfo.
#[derive(Debug, Default)]
struct Mount {
    point: String,
    /// It shows only a part of its file system, as a container's volume does.
    is_partial: bool,
    kind: String,
    /// Those of the mount and those of its file system.
    options: Vec<String>,
}

impl Mount {
    fn find(mountinfo: &str, id: &str) -> Option<Mount> {
        let line = mountinfo
            .lines()
            .find(|it| it.split(' ').next() == Some(id))?;
        let (own, shared) = line.split_once(" - ")?;
        let (mut own, mut shared) = (own.split(' ').skip(3), shared.split(' '));
        Some(Mount {
            is_partial: own.next()? != "/",
            point: own.next()?.replace(r"\040", " "),
            kind: shared.next()?.into(),
            options: [own.next()?, shared.nth(1)?]
                .join(",")
                .split(',')
                .map(String::from)
                .collect(),
        })
    }

    fn of(dir: &File) -> Option<Mount> {
        let about = fs::read_to_string(format!("/proc/self/fdinfo/{}", dir.as_raw_fd())).ok()?;
        let id = about.lines().find_map(|it| it.strip_prefix("mnt_id:"))?;
        Mount::find(
            &String::from_utf8_lossy(&fs::read("/proc/self/mountinfo").ok()?),
            id.trim(),
        )
    }

    fn has(&self, options: &[&str]) -> bool {
        self.options.iter().any(|it| options.contains(&&it[..]))
    }
}

/// The facts about a directory's file system.
#[derive(Debug, Default)]
pub struct FileSystem {
    /// `None` if /proc does not say.
    mount: Option<Mount>,
    /// The directory has the attribute of `chattr +C`.
    is_nocow: bool,
    /// What an unprivileged user may still write.
    pub free_bytes: u64,
    total_bytes: u64,
    /// `None` if the file system has no fixed number of inodes.
    free_inodes_percent: Option<u64>,
}

impl FileSystem {
    /// Reads the facts.
    pub fn of(dir: &Path) -> io::Result<FileSystem> {
        let dir = File::open(dir)?;
        let space = rustix::fs::fstatvfs(&dir)?;
        Ok(FileSystem {
            mount: Mount::of(&dir),
            is_nocow: os::is_nocow(&dir),
            free_bytes: space.f_bavail.saturating_mul(space.f_frsize),
            total_bytes: space.f_blocks.saturating_mul(space.f_frsize),
            free_inodes_percent: space
                .f_favail
                .saturating_mul(100)
                .checked_div(space.f_files),
        })
    }

    /// Judges them.
    pub fn findings(&self, holds_journal: bool) -> Vec<Finding> {
        let mut findings = match &self.mount {
            Some(mount) => vec![self.kind(mount, holds_journal), options(mount)],
            None => vec![Finding::new("file system", "unknown").warning_if(
                true,
                "/proc does not list this mount. Run the command where /proc is mounted.",
            )],
        };
        findings.push(self.space());
        findings
    }

    fn kind(&self, mount: &Mount, holds_journal: bool) -> Finding {
        let kind = &mount.kind[..];
        let overwrites = self.is_nocow || mount.has(&["nodatacow"]);
        Finding::new("file system", format!("{kind} at {}", mount.point))
            .problem_if(
                ["tmpfs", "ramfs", "devtmpfs", "rootfs"].contains(&kind),
                "It lives in memory, so a reboot loses every record. Use a disk with ext4 or XFS.",
            )
            .warning_if(
                kind == "overlay",
                "This is a container's own layer, which is deleted with the container. Mount a volume here.",
            )
            .warning_if(
                kind == "zfs" && holds_journal,
                "An overwrite needs new space, so a full disk can halt the broker. Keep space free, and never set sync=disabled.",
            )
            .warning_if(
                kind == "btrfs" && holds_journal && !overwrites,
                "An overwrite needs new space, so a full disk can halt the broker. Before the first start, create \
                 `journal` in the data directory and run `chattr +C` on it.",
            )
            .warning_if(
                !["ext4", "xfs", "btrfs"].contains(&kind),
                "Seedlog has not been tried on it, and relies on its syncs and locks. Use a local ext4 or XFS.",
            )
            .warning_if(
                mount.point == "/" || mount.is_partial,
                "A checkpoint syncs the whole file system, so other writers delay acknowledgements. Give the broker its own.",
            )
    }

    fn space(&self) -> Finding {
        let (free, total) = (self.free_bytes, self.total_bytes);
        let inodes = self
            .free_inodes_percent
            .map(|it| format!(", and {it} % of the inodes"));
        let found = format!(
            "{} of {}{}",
            ByteSize(free),
            ByteSize(total),
            inodes.unwrap_or_default()
        );
        Finding::new("free space", found)
            .warning_if(
                free < FREE_BYTES_MIN.max(total / 10),
                "A broker refuses writes once its disk is full. Grow the disk, or shorten the topics' retention.",
            )
            .warning_if(
                self.free_inodes_percent.is_some_and(|it| it < 10),
                "Each segment takes two inodes. Remove files, or raise segment.bytes.",
            )
    }
}

fn options(mount: &Mount) -> Finding {
    let hurting = [
        (
            "ro",
            true,
            "The file system is read-only. If it was mounted read-write, look for errors in the kernel's log.",
        ),
        ("nobarrier", true, NO_FLUSH),
        ("barrier=0", true, NO_FLUSH),
        (
            "volatile",
            true,
            "Syncs do nothing, so a power cut loses acknowledged records. Mount a volume here.",
        ),
        (
            "fsync=volatile",
            true,
            "Syncs do nothing, so a power cut loses acknowledged records. Mount a volume here.",
        ),
        (
            "data=journal",
            false,
            "The file system writes every byte twice. Mount it with data=ordered.",
        ),
        (
            "sync",
            false,
            "Every write to a segment waits for the disk. Mount it without sync.",
        ),
    ];
    match hurting.into_iter().find(|it| mount.has(&[it.0])) {
        Some((option, is_problem, advice)) => Finding::new("mount options", option)
            .problem_if(is_problem, advice)
            .warning_if(true, advice),
        None => Finding::new("mount options", "none that is known to hurt"),
    }
}

const NO_FLUSH: &str = "A sync does not flush the disk's cache, so a power cut can lose acknowledged records. Mount it without this option.";

#[cfg(test)]
mod tests {
    use super::super::finding::Verdict::{self, Problem, Warning};
    use super::*;

    const FINE: Verdict = Verdict::Ok;

    fn roomy(mount: &str) -> FileSystem {
        FileSystem {
            mount: Mount::find(
                &format!("77 1 0:1 / /other rw - tmpfs none rw\n7 1 8:1 / {mount}\n"),
                "7",
            ),
            free_bytes: 50 << 30,
            total_bytes: 100 << 30,
            ..FileSystem::default()
        }
    }

    #[test]
    fn types_and_options_are_judged() {
        for (mount, wanted) in [
            (
                "/data rw,noatime shared:1 - xfs /dev/sdb rw,attr2",
                [FINE, FINE],
            ),
            (
                "/data rw - ext4 /dev/sdb rw,errors=remount-ro",
                [FINE, FINE],
            ),
            ("/ rw - ext4 /dev/sda rw,data=journal", [Warning, Warning]),
            ("/data rw - ext4 /dev/sdb rw,nobarrier", [FINE, Problem]),
            ("/data ro - ext4 /dev/sdb rw", [FINE, Problem]),
            ("/data rw - tmpfs none rw", [Problem, FINE]),
            (
                "/ rw - overlay overlay rw,lowerdir=/a,volatile",
                [Warning, Problem],
            ),
            ("/data rw - btrfs /dev/sdb rw", [Warning, FINE]),
            ("/data rw - btrfs /dev/sdb rw,nodatacow", [FINE, FINE]),
            ("/data rw - nfs4 server:/a rw", [Warning, FINE]),
        ] {
            let findings = roomy(mount).findings(true);
            assert_eq!(
                [findings[0].verdict, findings[1].verdict],
                wanted,
                "{mount}"
            );
        }
        let segments = roomy(r"/my\040data rw - btrfs /dev/sdb rw").findings(false);
        assert_eq!(
            (segments[0].verdict, &segments[0].found[..]),
            (FINE, "btrfs at /my data")
        );
        assert_eq!(roomy("").findings(true)[0].verdict, Warning);
        let volume = FileSystem {
            mount: Mount::find("7 1 8:1 /volumes/a /data rw - ext4 /dev/sda rw", "7"),
            ..roomy("")
        };
        assert_eq!(volume.findings(true)[0].verdict, Warning);
    }

    #[test]
    fn a_disk_is_short_of_space_or_of_inodes() {
        let verdict = |free_bytes, free_inodes_percent| {
            let disk = FileSystem {
                free_bytes,
                free_inodes_percent,
                ..roomy("")
            };
            disk.space().verdict
        };
        assert_eq!(
            [
                verdict(11 << 30, None),
                verdict(9 << 30, Some(90)),
                verdict(11 << 30, Some(3))
            ],
            [FINE, Warning, Warning]
        );
    }
}
