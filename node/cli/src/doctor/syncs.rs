//! Measures syncs as the journal causes them: a block overwrites allocated space with direct I/O, and `fdatasync`
//! follows.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::process::{Resource, getrlimit};
use seedlog_base::{os, random};
use seedlog_disk::handle::{Handle, IoFailure, WriteBuffer};
use seedlog_disk::huge_pages::ALIGNED;

use super::finding::Finding;

const FILE_BYTES: usize = 8 << 20;
const LARGE_BLOCK_BYTES: usize = 1 << 20;
/// With less free space nothing is measured, because a running broker may need what is left.
const FREE_BYTES_MIN: u64 = 4 * FILE_BYTES as u64;
/// Each series ends after this time, or after its number of blocks.
const SERIES_TIME_MAX: Duration = Duration::from_secs(2);
const SMALL_BLOCKS: usize = 1000;
const LARGE_BLOCKS: usize = 32;
/// An SSD stays well below this at the 99th percentile, and a rotating disk does not.
const SLOW_SYNC: Duration = Duration::from_millis(10);
/// No device completes a write and a flush this fast.
const IMPLAUSIBLE_SYNC: Duration = Duration::from_micros(8);
const SLOW_MEGABYTES_PER_SECOND: f64 = 50.0;

/// The times of the blocks' writes and syncs, in ascending order. Neither list is empty.
struct Measured {
    small: Vec<Duration>,
    large: Vec<Duration>,
    is_direct: bool,
}

/// Measures the disk of a directory.
pub fn examine(dir: &Path, free_bytes: u64) -> Vec<Finding> {
    let not_measured = |why: String| Finding::new("sync latency", format!("not measured: {why}"));
    if free_bytes < FREE_BYTES_MIN {
        return vec![
            not_measured("the disk is nearly full".into()).warning_if(true, "Free some space."),
        ];
    }
    // A write beyond this limit would end the process with SIGXFSZ.
    if getrlimit(Resource::Fsize)
        .current
        .is_some_and(|it| it < FILE_BYTES as u64)
    {
        return vec![
            not_measured("the limit on file sizes is too low".into())
                .warning_if(true, "Remove the limit."),
        ];
    }
    let error = match measure(dir) {
        Ok(measured) => return measured.findings(),
        Err(error) => error,
    };
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let finding = not_measured(format!("{}: {error}", dir.display()))
        .problem_if(is_denied, "Run this command as the broker's user, and give that user the directory.")
        .problem_if(true, "A broker halts if it cannot write or sync its journal. Check the mount and the kernel's log.");
    vec![finding]
}

/// Opens a file without a name, which the kernel removes however this process ends.
fn unnamed_file(dir: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).mode(0o600);
    let unnamed = |it: i32| options.clone().custom_flags(it).open(dir).ok();
    let unnamed = os::O_TMPFILE.and_then(|it| unnamed(it.bits() as i32));
    unnamed.map(Ok).unwrap_or_else(|| {
        // Some file systems lack O_TMPFILE. A directory that holds only files named *.new still counts as empty.
        let path = dir.join(format!("doctor-{}.new", std::process::id()));
        let file = options.create_new(true).open(&path)?;
        fs::remove_file(path).map(|()| file)
    })
}

fn measure(dir: &Path) -> io::Result<Measured> {
    let (mut handle, mut buffer) = (Handle::new(unnamed_file(dir)?), WriteBuffer::default());
    // A file system may compress or skip zeroes.
    let mut noise = vec![0; FILE_BYTES];
    random::fill(&mut noise).map_err(io::Error::other)?;
    let noise = Bytes::from(noise);
    let mut series = |block_bytes: usize, blocks: usize| -> io::Result<Vec<Duration>> {
        let (began, mut times) = (Instant::now(), Vec::new());
        while times.is_empty() || (times.len() < blocks && began.elapsed() < SERIES_TIME_MAX) {
            let (at, block_began) = (times.len() * block_bytes % FILE_BYTES, Instant::now());
            let block = [noise.slice(at..at + block_bytes)];
            handle
                .write_blocks(at as u64, &block, &mut buffer)
                .map_err(|failure| match failure {
                    IoFailure::System(error) => error,
                    IoFailure::Short(_) => io::ErrorKind::WriteZero.into(),
                })?;
            handle.file().sync_data()?;
            times.push(block_began.elapsed());
        }
        times.sort();
        Ok(times)
    };
    // The first write allocates the space, as the journal does ahead of its blocks.
    series(FILE_BYTES, 1)?;
    Ok(Measured {
        small: series(ALIGNED, SMALL_BLOCKS)?,
        large: series(LARGE_BLOCK_BYTES, LARGE_BLOCKS)?,
        is_direct: handle.may_be_direct(),
    })
}

impl Measured {
    fn findings(&self) -> Vec<Finding> {
        let count = self.small.len();
        let [median, p99, max] =
            [50, 99, 100].map(|percent| self.small[(count * percent).div_ceil(100) - 1]);
        let [a, b, c] = [median, p99, max].map(|it| it.as_secs_f64() * 1e3);
        let latency =
            format!("median {a:.2} ms, p99 {b:.2} ms, max {c:.2} ms over {count} blocks of 4 KiB");
        let seconds = self.large.iter().sum::<Duration>().as_secs_f64();
        let rate = (self.large.len() * LARGE_BLOCK_BYTES) as f64 / 1e6 / seconds;
        let how = if self.is_direct { "with" } else { "without" };
        vec![
            Finding::new("sync latency", latency)
                .warning_if(
                    p99 > SLOW_SYNC,
                    "Every acknowledgement waits for a sync. Mount an SSD that nothing else writes to at `journal`.",
                )
                .warning_if(
                    median < IMPLAUSIBLE_SYNC,
                    "No disk is this fast, so syncs probably do nothing here. Check the mount and any hypervisor's cache mode.",
                ),
            Finding::new("write rate", format!("{rate:.0} MB/s in synced blocks of 1 MiB, {how} direct I/O"))
                .warning_if(
                    rate < SLOW_MEGABYTES_PER_SECOND,
                    "This bounds what a shard can take. Use a faster disk, or raise the volume's provisioned throughput.",
                )
                .warning_if(
                    !self.is_direct,
                    "Writes through the page cache cost more CPU time. Use ext4 or XFS with default options.",
                ),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Verdict::{self, Warning};
    use super::*;

    #[test]
    fn slow_and_implausibly_fast_disks_are_named() {
        let verdicts = |usual_us, slow_blocks: usize, large_ms, is_direct| {
            let mut small = vec![Duration::from_micros(usual_us); 100 - slow_blocks];
            small.resize(100, Duration::from_millis(50));
            let large = vec![Duration::from_millis(large_ms)];
            let findings = Measured {
                small,
                large,
                is_direct,
            }
            .findings();
            [findings[0].verdict, findings[1].verdict]
        };
        assert_eq!(verdicts(300, 1, 2, true), [Verdict::Ok; 2]);
        assert_eq!(verdicts(300, 2, 40, true), [Warning; 2]);
        assert_eq!(verdicts(2, 0, 2, false), [Warning; 2]);
    }
}
