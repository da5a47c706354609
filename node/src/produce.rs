//! `seedlog produce`: lines of standard input become records.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, IsTerminal, StdinLock, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use clap::Args;
use indicatif::ProgressBar;
use rustix::event::{poll, PollFd, PollFlags};
use rustix::io::Errno;
use seedlog_core::api::*;
use seedlog_core::batch::sequence_after;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;
use seedlog_net::records::{self, Record};

use crate::blocking::{ok, patiently, unexpected, Failure, Target, PASSING_MAX};
use crate::commands::{not_written, one_topic, topic_ref};
use crate::operator::{is_ready, progress};
use crate::record_text::{self, Format};
use crate::routing::Client;
use crate::signals::asked_to_stop;

/// Bytes of records gathered for a partition before they are sent.
const BATCH_BYTES: usize = 512 << 10;
/// A record weighs no more than this beside its key and its value: short lines are mostly that.
const RECORD_BYTES: usize = 32;
/// Bytes of standard input that are read at a time.
const INPUT_BYTES: usize = 64 << 10;
/// No request may be longer.
const LINE_BYTES_MAX: usize = Limits::DEFAULT.request_max_bytes;
/// A topic may get more partitions meanwhile: they are counted again after so long.
const COUNTED_EVERY: Duration = Duration::from_secs(60);

/// Kafka's murmur2 (`Utils.java`): keyed records go to the same partition as with every client.
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut hash: u32 = 0x9747_b28c ^ data.len() as u32;
    let mut chunks = data.chunks_exact(4);
    for chunk in &mut chunks {
        let word = u32::from_le_bytes([chunk[0], chunk[1], chunk[2], chunk[3]]).wrapping_mul(M);
        hash = hash.wrapping_mul(M) ^ (word ^ (word >> 24)).wrapping_mul(M);
    }
    let rest = chunks.remainder();
    for (index, byte) in rest.iter().enumerate() {
        hash ^= u32::from(*byte) << (8 * index);
    }
    if !rest.is_empty() {
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

/// How to produce.
#[derive(Args, Debug)]
pub struct Produce {
    /// Topic.
    pub topic: String,
    /// What separates key and value in a line, such as : or '\t'; without it a line is a value.
    #[arg(long, conflicts_with = "format", value_parser = record_text::separator)]
    pub key_separator: Option<String>,
    /// A header of every record, as name=value; may be repeated.
    #[arg(long = "header", short = 'H', value_parser = header)]
    pub headers: Vec<(String, String)>,
    /// Send only full batches, and the rest at the end: for a file that comes through a slow pipe. Else what has been read is
    /// sent whenever the input pauses.
    #[arg(long)]
    pub batch: bool,
    /// How records stand in the input.
    #[arg(long, short = 'o', default_value = "lines")]
    pub format: Format,
    #[command(flatten)]
    pub target: Target,
}

fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("it must be name=value")?;
    Ok((name.into(), value.into()))
}

/// One batch, to be acknowledged by all in-sync replicas.
pub fn produce_request(topic: &str, index: i32, batch: Bytes) -> Request {
    let partitions = vec![PartitionProduce {
        index,
        records: Some(batch),
    }];
    Request::Produce(ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 30_000,
        zstd_allowed: true,
        by_id: false,
        topics: vec![TopicProduce {
            topic: topic_ref(topic),
            partitions,
        }],
    })
}

struct Sender<'a> {
    client: Client,
    topic: &'a str,
    /// How many it has, and when that was last asked.
    partitions: (u32, Instant),
    producer: (i64, i16),
    sequences: BTreeMap<i32, i32>,
    pending: BTreeMap<i32, (Vec<Record>, usize)>,
    /// Records that are acknowledged.
    sent: ProgressBar,
}

impl Sender<'_> {
    /// Partitions that the topic has.
    fn partitions(&mut self) -> u32 {
        match self.partitions.1.elapsed() < COUNTED_EVERY {
            true => self.partitions.0,
            false => self.count_anew(),
        }
    }

    /// If that cannot be found out now, nothing has changed.
    fn count_anew(&mut self) -> u32 {
        let counted = count_partitions(&mut self.client, self.topic);
        self.partitions = (counted.unwrap_or(self.partitions.0), Instant::now());
        self.partitions.0
    }

    /// This partition, which a line names, if the topic has it.
    fn existing(&mut self, index: i32) -> Result<i32, String> {
        let is_among = |count| u32::try_from(index).is_ok_and(|it| it < count);
        if is_among(self.partitions.0) || is_among(self.count_anew()) {
            return Ok(index);
        }
        let (topic, count) = (self.topic, self.partitions.0);
        Err(format!(
            "{topic} has no partition {index}, only {count} from 0 on; `seedlog topic alter {topic} --partitions N` adds some"
        ))
    }

    fn add(&mut self, partition: i32, record: Record) -> Result<(), Failure> {
        let bytes = |part: &Option<Bytes>| part.as_ref().map_or(0, Bytes::len);
        let headers = record.headers.iter();
        let headers = headers.map(|(name, value)| RECORD_BYTES + name.len() + bytes(value));
        let added =
            RECORD_BYTES + bytes(&record.key) + bytes(&record.value) + headers.sum::<usize>();
        let waiting = self.pending.get(&partition).map_or(0, |(_, size)| *size);
        if waiting + added > BATCH_BYTES {
            // A batch is refused as a whole: a record that may be too large takes no other with it.
            self.flush(partition)?;
        }
        let (records, size) = self.pending.entry(partition).or_default();
        *size += added;
        records.push(record);
        match *size >= BATCH_BYTES {
            true => self.flush(partition),
            false => Ok(()),
        }
    }

    /// Send what every partition has; the first error, if there is one, holds none back, unless the broker is
    /// gone.
    fn flush_all(&mut self) -> Result<(), Failure> {
        let mut first = Ok(());
        while let Some(partition) = self.pending.keys().next().copied() {
            let flushed = self.flush(partition);
            let gone = flushed.as_ref().is_err_and(Failure::is_unreachable);
            first = first.and(flushed);
            if gone {
                break;
            }
        }
        first
    }

    fn flush(&mut self, partition: i32) -> Result<(), Failure> {
        match self.pending.remove(&partition) {
            Some((records, _)) => self.send(partition, &records),
            None => Ok(()),
        }
    }

    /// Send records as one batch, or as two, where that is more than the topic takes at once or one of them takes the
    /// others with it.
    fn send(&mut self, partition: i32, records: &[Record]) -> Result<(), Failure> {
        match self.send_batch(partition, records) {
            Err(Failure {
                error: ErrorCode::MessageTooLarge | ErrorCode::InvalidTimestamp,
                ..
            }) if records.len() > 1 => {
                let (first, second) = records.split_at(records.len() / 2);
                self.send(partition, first)?;
                self.send(partition, second)
            }
            sent => sent,
        }
    }

    fn send_batch(&mut self, partition: i32, records: &[Record]) -> Result<(), Failure> {
        let sequence = self.sequences.entry(partition).or_default();
        let (id, epoch) = self.producer;
        let batch = records::build(records, Some((id, epoch, *sequence)));
        let (client, topic, request) = (
            &mut self.client,
            self.topic,
            produce_request(self.topic, partition, batch),
        );
        // A batch that is sent again is known by its sequence.
        patiently(|| match client.call_anew(&request)? {
            Response::Produce(response) => {
                for part in response.topics.iter().flat_map(|topic| &topic.partitions) {
                    let what = format!("produce to {}/{}", topic, part.index);
                    let taken = ok(part.error, &what, part.error_message.as_deref());
                    taken.map_err(|failure| match failure.error {
                        // The disk is full: somebody may be making room.
                        ErrorCode::KafkaStorageError => Failure {
                            passes: PASSING_MAX,
                            ..failure
                        },
                        _ => failure,
                    })?;
                }
                Ok(())
            }
            other => unexpected(&other),
        })?;
        // One that was refused has used up none.
        *sequence = sequence_after(*sequence, records.len() as i32);
        self.sent.inc(records.len() as u64);
        Ok(())
    }
}

/// What came of waiting for a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Line,
    End,
    /// The command is to stop.
    Stop,
}

/// Lines of standard input.
struct Lines {
    input: BufReader<StdinLock<'static>>,
    /// It can be read once the command is to stop.
    stop: UnixStream,
}

impl Lines {
    /// Read a line, without its end; `idle` comes before a wait.
    fn next(
        &mut self,
        line: &mut Vec<u8>,
        mut idle: impl FnMut() -> Result<(), Failure>,
    ) -> Result<Next, Failure> {
        let failed = |e: io::Error| Failure::failed(format!("standard input: {e}"));
        line.clear();
        loop {
            if self.input.buffer().is_empty() {
                if is_ready(self.input.get_ref(), PollFlags::IN).is_ok_and(|is| !is) {
                    idle()?;
                }
                if self.waits_until_stopped().map_err(failed)? {
                    return Ok(Next::Stop);
                }
            }
            let piece = self.input.fill_buf().map_err(failed)?;
            let end = piece.iter().position(|byte| *byte == b'\n');
            let taken = end.unwrap_or(piece.len());
            if line.len() + taken > LINE_BYTES_MAX {
                let text = format!("a line is longer than {} MiB", LINE_BYTES_MAX >> 20);
                return Err(failed(io::Error::other(text)));
            }
            line.extend_from_slice(&piece[..taken]);
            let is_over = piece.is_empty();
            self.input.consume(taken + usize::from(end.is_some()));
            if end.is_some() {
                line.pop_if(|last| *last == b'\r');
                return Ok(Next::Line);
            }
            if is_over {
                return Ok(match line.is_empty() {
                    true => Next::End,
                    false => Next::Line,
                });
            }
        }
    }

    /// Wait for more to read. True if the command is to stop instead.
    fn waits_until_stopped(&self) -> io::Result<bool> {
        let input = PollFd::new(self.input.get_ref(), PollFlags::IN);
        let mut both = [input, PollFd::new(&self.stop, PollFlags::IN)];
        while let Err(error) = poll(&mut both, None) {
            if error != Errno::INTR {
                return Err(error.into());
            }
        }
        Ok(!both[1].revents().is_empty())
    }
}

/// What stands before the first separator and what stands after it. A line is bytes, of any encoding.
fn split_once<'a>(line: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let mut places = 0..=line.len().checked_sub(separator.len())?;
    let at = places.find(|at| line[*at..].starts_with(separator))?;
    Some((&line[..at], &line[at + separator.len()..]))
}

fn count_partitions(client: &mut Client, topic: &str) -> Result<u32, Failure> {
    let found = one_topic(client, topic)?;
    Ok(found.partitions.len().max(1) as u32)
}

/// An idempotent producer's id and epoch.
fn new_producer(client: &mut Client) -> Result<(i64, i16), Failure> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        producer_id: -1,
        producer_epoch: -1,
    };
    let request = Request::InitProducerId(request);
    patiently(|| match client.call(&request)? {
        Response::InitProducerId(response) => {
            ok(response.error, "a producer id", None)?;
            Ok((response.producer_id, response.producer_epoch))
        }
        other => unexpected(&other),
    })
}

/// `produce`
pub fn produce(options: &Produce) -> Result<(), Failure> {
    let mut client = Client::connect(&options.target.bootstrap)?;
    let topics = Some(vec![topic_ref(&options.topic).into()]);
    let request = MetadataRequest {
        topics,
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    };
    client.call(&Request::Metadata(request))?;
    let partitions = count_partitions(&mut client, &options.topic)?;
    let producer = new_producer(&mut client)?;
    let topic = options.topic.as_str();
    let mut sender = Sender {
        client,
        topic,
        partitions: (partitions, Instant::now()),
        producer,
        sequences: BTreeMap::new(),
        pending: BTreeMap::new(),
        // It would stand among what is typed.
        sent: if io::stdin().is_terminal() {
            ProgressBar::hidden()
        } else {
            progress(None)
        },
    };
    let stop = asked_to_stop().map_err(|e| Failure::failed(format!("signals: {e}")))?;
    let input = BufReader::with_capacity(INPUT_BYTES, io::stdin().lock());
    let taken = send_lines(&mut sender, options, Lines { input, stop });
    // Whatever ended it: what was read before is sent, and how much is safe is told.
    let flushed = match &taken {
        Err(failure) if failure.is_unreachable() => Ok(()),
        _ => sender.flush_all(),
    };
    let count = sender.sent.position();
    drop(sender);
    let told = writeln!(io::stderr(), "{count} records acknowledged").map_err(not_written);
    match (taken, flushed) {
        // Records that were read before a bad line are not there either.
        (Err(first), Err(then)) => Err(Failure {
            text: format!("{}; and then {}", first.text, then.text),
            ..first
        }),
        (taken, flushed) => taken.and(flushed).and(told),
    }
}

/// The record that a line stands for, and the partition if it says one.
fn record(line: &[u8], options: &Produce) -> Result<(Record, Option<i32>), String> {
    let separator = options.key_separator.as_deref().map(str::as_bytes);
    let (mut record, time, partition) = match options.format {
        Format::Json => record_text::parse(line)?,
        Format::Lines => {
            let split = separator.and_then(|separator| split_once(line, separator));
            let record = Record {
                key: split.map(|(key, _)| Bytes::copy_from_slice(key)),
                value: Some(Bytes::copy_from_slice(
                    split.map_or(line, |(_, value)| value),
                )),
                ..Record::default()
            };
            (record, None, None)
        }
    };
    let wall = SystemTime::now().duration_since(UNIX_EPOCH);
    record.timestamp = time.unwrap_or(wall.unwrap_or_default().as_millis() as i64);
    let headers = options.headers.iter();
    record
        .headers
        .extend(headers.map(|(name, value)| (name.clone(), Some(value.clone().into()))));
    Ok((record, partition))
}

/// Until there are no lines any more.
fn send_lines(sender: &mut Sender, options: &Produce, mut lines: Lines) -> Result<(), Failure> {
    let (mut keyless, mut count) = (0u32, 0u64);
    let mut line = Vec::new();
    // Who types waits for nothing but the line's end.
    loop {
        match lines.next(&mut line, || {
            if options.batch {
                Ok(())
            } else {
                sender.flush_all()
            }
        })? {
            Next::Line => {}
            Next::End => return Ok(()),
            // A job that was told to stop has not done all of its work.
            Next::Stop => return Err(Failure::stopped("stopped before the end of the input")),
        }
        count += 1;
        let is_bad = |why| Failure::failed(format!("line {count} of the input: {why}"));
        let (record, partition) = record(&line, options).map_err(is_bad)?;
        let partitions = sender.partitions();
        let partition = match (partition, &record.key) {
            (Some(partition), _) => sender.existing(partition).map_err(is_bad)?,
            (None, Some(key)) => ((murmur2(key) & 0x7fff_ffff) % partitions) as i32,
            (None, None) => {
                keyless = keyless.wrapping_add(1);
                // Keyless lines stay with a partition for a while: fewer, larger batches.
                ((keyless / 1000) % partitions) as i32
            }
        };
        sender.add(partition, record)?;
    }
}

#[cfg(test)]
mod tests {
    use super::{murmur2, split_once};

    #[test]
    fn keys_land_where_kafkas_clients_put_them() {
        // Values of the Java client's own hash for these keys.
        assert_eq!(murmur2(b"21") as i32, -973_932_308);
        assert_eq!(murmur2(b"foobar") as i32, -790_332_482);
        assert_eq!(murmur2(b"a-little-bit-long-string") as i32, -985_981_536);
    }

    #[test]
    fn a_line_is_split_at_the_first_separator() {
        let split = |line: &'static str, separator: &str| {
            let (key, value) = split_once(line.as_bytes(), separator.as_bytes())?;
            Some((
                std::str::from_utf8(key).ok()?,
                std::str::from_utf8(value).ok()?,
            ))
        };
        for (line, separator) in [
            ("key=value", "="),
            ("key=va=lue", "="),
            ("=value", "="),
            ("key=", "="),
            ("key::value", "::"),
            ("key:value", "::"),
            (":", "::"),
            ("", "="),
            ("value", ""),
        ] {
            assert_eq!(split(line, separator), line.split_once(separator), "{line}");
        }
        assert_eq!(
            split_once(b"\xff:\xfe", b":"),
            Some((&b"\xff"[..], &b"\xfe"[..]))
        );
    }
}
