//! The state that all ways of reading share in `seedlog consume`.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::thread;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use seedlog_base::logging::nonblocking::is_ready;
#[cfg(not(test))]
use seedlog_base::logging::writer::report_error;
use seedlog_client::archives::is_archived;
use seedlog_client::error::{ClientError, ClientErrorKind};
use seedlog_client::routing::Client;
use seedlog_client::topics::{Isolation, LATEST, describe_partitions, isolated_offsets, offsets};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::{ReadError, TopicPartition};

use super::options::Consume;
use crate::advice::with_advice;
use crate::error::CommandError;
use crate::interrupt::stop_signal;
use crate::schema::records::RecordDecoder;

/// How long the consumer waits for an unreadable offset. A cluster repairs the leader's log, or elects another leader.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for an archived offset. A broker gives up on a Get after 30 s, and then tries again.
const STORE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long `--until-end` waits for open transactions. A commit's markers are written after its producer has the response.
const MARKER_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause of a consumer that has nothing to read.
pub const IDLE: Duration = Duration::from_millis(100);

/// An offset that could not be read.
#[derive(Debug)]
struct Wait {
    offset: i64,
    until: Instant,
}

/// The partitions that wait for a repair, or for the remote store.
#[derive(Debug, Default)]
pub struct Repairs(BTreeMap<i32, Wait>);

/// What may make an offset readable again.
#[derive(Clone, Copy, Debug)]
pub enum Remedy {
    None,
    Repair,
    RemoteStore,
}

impl Remedy {
    pub fn of(client: &mut Client, partition: TopicPartition, offset: i64) -> Remedy {
        if is_archived(client, partition, offset) {
            Remedy::RemoteStore
        } else if client.is_of_cluster() {
            Remedy::Repair
        } else {
            Remedy::None
        }
    }
}

impl Repairs {
    /// Whether the consumer should keep waiting after this error. Other partitions are read meanwhile.
    pub fn awaits(
        &mut self,
        index: i32,
        offset: i64,
        failure: &ClientError,
        now: Instant,
        remedy: impl FnOnce() -> Remedy,
    ) -> bool {
        if failure.code() != ErrorCode::KafkaStorageError {
            return false;
        }
        if self.0.get(&index).is_none_or(|it| it.offset != offset) {
            let (awaited, timeout) = match remedy() {
                Remedy::None => return false,
                Remedy::Repair => ("its repair", REPAIR_TIMEOUT),
                Remedy::RemoteStore => ("the remote store", STORE_TIMEOUT),
            };
            report_error(&format!("{}; waiting for {awaited}", with_advice(failure)));
            let until = now + timeout;
            self.0.insert(index, Wait { offset, until });
        }
        now < self.0[&index].until
    }

    /// Ends the wait for a partition that could be read.
    pub fn end(&mut self, index: i32) {
        self.0.remove(&index);
    }
}

/// The state of one topic.
pub struct Reader<'a> {
    pub options: &'a Consume,
    pub topic: TopicRef,
    /// The end offsets when the command began.
    pub ends: BTreeMap<i32, i64>,
    /// The next offset of each partition that is read.
    pub next: BTreeMap<i32, i64>,
    pub repairs: Repairs,
}

/// The output of all topics.
pub struct Printed {
    /// Records that may still be printed.
    pub left: u64,
    pub bar: ProgressBar,
    /// Set with `--decode`.
    pub decoder: Option<RecordDecoder>,
    pub has_advised_decoding: bool,
}

impl Reader<'_> {
    pub fn open<'a>(
        client: &mut Client,
        options: &'a Consume,
        name: String,
    ) -> Result<(Reader<'a>, TopicMetadata), ClientError> {
        let metadata = describe_partitions(client, &name, options.partition)?;
        let reader = Reader {
            options,
            topic: TopicRef {
                name,
                id: metadata.id,
            },
            ends: end_offsets(client, options, &metadata)?,
            next: BTreeMap::new(),
            repairs: Repairs::default(),
        };
        Ok((reader, metadata))
    }

    /// With `--until-end`, drops the partitions that have reached their end.
    pub fn keep_unread(&mut self) {
        if self.options.until_end {
            self.next
                .retain(|index, offset| *offset < self.ends.get(index).copied().unwrap_or(0));
        }
    }
}

/// Looks up where the partitions end. Says so if an open transaction makes `--until-end` stop early.
fn end_offsets(
    client: &mut Client,
    options: &Consume,
    topic: &TopicMetadata,
) -> Result<BTreeMap<i32, i64>, ClientError> {
    let watermarks = offsets(client, topic, LATEST)?;
    // A share group has its own isolation level.
    if options.queue.is_some() || options.isolation == Isolation::ReadUncommitted {
        return Ok(watermarks);
    }
    let until = Instant::now() + MARKER_TIMEOUT;
    loop {
        let ends = isolated_offsets(client, topic, LATEST, options.isolation)?;
        let is_held = |(index, end): &(&i32, &i64)| watermarks.get(index) > Some(end);
        match ends.iter().find(is_held).filter(|_| options.until_end) {
            Some(_) if Instant::now() < until => thread::sleep(IDLE),
            Some((index, end)) => {
                report_error(&format!(
                    "warning: an open transaction holds back {}/{index} from offset {end} on; `seedlog txn ls` shows it",
                    topic.name()
                ));
                return Ok(ends);
            }
            None => return Ok(ends),
        }
    }
}

/// Returns a function that tells whether a signal has asked the command to stop.
pub fn watch_signals() -> Result<impl Fn() -> bool, CommandError> {
    let stop = stop_signal().map_err(|e| CommandError::io("cannot install signal handlers", e))?;
    Ok(move || is_ready(&stop, PollFlags::IN).is_ok_and(|is| is))
}

/// Detects a closed output pipe. Without new records, no write would notice it.
pub fn check_output_open(options: &Consume) -> Result<(), CommandError> {
    // A command of --exec meets a closed output itself, and need not use it at all.
    if options.exec.is_some() {
        return Ok(());
    }
    let stdout = io::stdout();
    // macOS reports no event for a descriptor that asks for none.
    let mut polled = [PollFd::new(&stdout, PollFlags::OUT)];
    let _ = poll(&mut polled, Some(&Timespec::default()));
    if (polled[0].revents()).intersects(PollFlags::HUP | PollFlags::ERR) {
        return Err(CommandError::output(ErrorKind::BrokenPipe.into()));
    }
    Ok(())
}

pub fn unreadable(what: &str, error: ReadError) -> ClientErrorKind {
    ClientErrorKind::Malformed(match error {
        ReadError::Malformed(why) => why.into(),
        ReadError::Decompression { base_offset } => {
            format!("{what}: cannot decompress the batch at offset {base_offset}")
        }
    })
}

/// The test harness captures only what the macros print.
#[cfg(test)]
pub fn report_error(text: &str) {
    eprintln!("{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_damaged_offset_has_its_own_repair_timeout() {
        let (mut repairs, now) = (Repairs::default(), Instant::now());
        let [damaged, other] = [ErrorCode::KafkaStorageError, ErrorCode::CorruptMessage]
            .map(|it| ClientError::broker(it, "", None));
        assert!(!repairs.awaits(0, 5, &other, now, || Remedy::Repair));
        assert!(repairs.awaits(0, 5, &damaged, now, || Remedy::Repair));
        assert!(repairs.awaits(2, 5, &damaged, now, || Remedy::RemoteStore));
        assert!(!repairs.awaits(3, 5, &damaged, now, || Remedy::None));
        let later = [(1, 5), (0, 5), (0, 6), (2, 5)].map(|it| {
            repairs.awaits(it.0, it.1, &damaged, now + REPAIR_TIMEOUT, || {
                Remedy::Repair
            })
        });
        assert_eq!(later, [true, false, true, true]);
    }
}
