//! `seedlog inspect segment`: prints the record batches of a segment file, and verifies their checksums.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use seedlog_client::records::DECOMPRESSED_BYTES_MAX;
use seedlog_core::batch::{self, AbortedRange, BatchHeader, HEADER_LEN, Marker};
use seedlog_core::image::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use seedlog_core::work::plain;
use seedlog_core::{group, transaction};
use seedlog_net::records::{self, Record};

/// Attribute bits and their printed names.
const FLAGS: [(i16, &str); 4] = [
    (batch::ATTRIBUTE_LOG_APPEND_TIME, " log-append-time"),
    (batch::ATTRIBUTE_TRANSACTIONAL, " transactional"),
    (batch::ATTRIBUTE_CONTROL, " control"),
    (batch::ATTRIBUTE_DELETE_HORIZON, " delete-horizon"),
];

/// Prints the segment. Returns the number of damaged places.
pub fn show(file: &File, path: &Path, with_records: bool) -> io::Result<u64> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let (len, topic) = (file.metadata()?.len(), topic_of(path));
    let (mut at, mut batches, mut count, mut damaged) = (0, 0, 0, 0);
    while at < len {
        let (header, bytes) = match batch_at(file, at, len - at)? {
            Ok(found) => found,
            Err(why) => {
                // Without a valid length, the next batch cannot be found.
                writeln!(
                    out,
                    "at={at}  DAMAGED: no batch in the last {} bytes: {why:?}",
                    len - at
                )?;
                damaged += 1;
                break;
            }
        };
        let holds = batch::crc_holds(&bytes, header.size);
        let verdict = if holds { "ok" } else { "BAD" };
        let text = describe_batch(&header) + &describe_marker(&header, &bytes);
        writeln!(out, "at={at}  {text} crc={verdict}")?;
        let topic = topic.as_deref().filter(|_| !header.is_control());
        damaged += u64::from(!holds);
        if holds && with_records && header.record_count > 0 {
            let inside = plain(
                header.attributes,
                &bytes.slice(HEADER_LEN..),
                DECOMPRESSED_BYTES_MAX,
            )
            .ok();
            match inside.and_then(|it| records::read(&header, it).ok()) {
                Some(records) => (records.iter())
                    .try_for_each(|it| writeln!(out, "  {}", record_line(it, topic)))?,
                None => {
                    writeln!(out, "  DAMAGED: its records cannot be read")?;
                    damaged += 1;
                }
            }
        }
        at += header.size as u64;
        (batches, count) = (batches + 1, count + i64::from(header.record_count));
    }
    writeln!(
        out,
        "batches={batches} damaged={damaged} records={count} bytes={len}"
    )?;
    out.flush().map(|()| damaged)
}

/// The topic of the partition directory that the file is in. Those are named NAME-INDEX.ID.
fn topic_of(path: &Path) -> Option<String> {
    let path = path.canonicalize().ok()?;
    let dir = path.parent()?.file_name()?.to_string_lossy();
    dir.rsplit_once('-').map(|(name, _)| name.into())
}

fn batch_at(
    file: &File,
    at: u64,
    left: u64,
) -> io::Result<Result<(BatchHeader, Bytes), batch::BatchError>> {
    let mut bytes = vec![0; left.min(HEADER_LEN as u64) as usize];
    file.read_exact_at(&mut bytes, at)?;
    let header = match batch::parse_bare_header(&bytes) {
        Ok(header) if header.size as u64 <= left => header,
        Ok(_) => return Ok(Err(batch::BatchError::Truncated)),
        Err(why) => return Ok(Err(why)),
    };
    bytes.resize(header.size, 0);
    file.read_exact_at(&mut bytes, at)?;
    Ok(Ok((header, bytes.into())))
}

/// Formats a batch header.
pub fn describe_batch(header: &BatchHeader) -> String {
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"];
    let codec = codecs.get((header.attributes & batch::ATTRIBUTE_COMPRESSION) as usize);
    let mut text = format!(
        "offsets={}..{} records={} bytes={} epoch={} time={} compression={}",
        header.base_offset,
        header.last_offset(),
        header.record_count,
        header.size,
        header.leader_epoch,
        header.max_timestamp,
        codec.unwrap_or(&"unknown"),
    );
    if header.has_producer() {
        let (id, epoch, sequence) = (
            header.producer_id,
            header.producer_epoch,
            header.base_sequence,
        );
        text += &format!(" producer={id}/{epoch} sequence={sequence}");
    }
    let flags = FLAGS.iter().filter(|(bit, _)| header.attributes & bit != 0);
    text.extend(flags.map(|(_, name)| *name));
    text
}

/// Formats the outcome in a whole batch that is a marker. It is empty for any other batch.
pub(super) fn describe_marker(header: &BatchHeader, batch: &[u8]) -> String {
    let Some(marker) = Marker::parse(batch) else {
        return String::new();
    };
    let outcome = if marker.is_commit { "commit" } else { "abort" };
    let aborted = AbortedRange::of(header, &batch[HEADER_LEN..]);
    let first = aborted.map_or(String::new(), |it| {
        format!(" first-offset={}", it.first_offset)
    });
    format!(
        " marker={outcome} coordinator-epoch={}{first}",
        marker.coordinator_epoch
    )
}

/// Formats a record of a coordinator's topic.
fn decoded(topic: &str, key: &[u8], value: Option<&[u8]>) -> Option<String> {
    match topic {
        OFFSETS_TOPIC => {
            if let Ok(record) = group::ShareRecord::decode(key, value) {
                return Some(record.to_string());
            }
            let group::Record { group, change } = group::Record::decode(key, value).ok()?;
            Some(format!("group={group:?} {change:?}"))
        }
        TRANSACTIONS_TOPIC => {
            let transaction::Record { id, value } = transaction::Record::decode(key, value).ok()?;
            Some(format!("transactional-id={id:?} {value:?}"))
        }
        _ => None,
    }
}

fn record_line(record: &Record, topic: Option<&str>) -> String {
    let (key, value) = (record.key.as_deref(), record.value.as_deref());
    let mut text = format!("{}  time={}", record.offset, record.timestamp);
    if let Some(fields) = topic
        .zip(key)
        .and_then(|(topic, key)| decoded(topic, key, value))
    {
        return format!("{text} {fields}");
    }
    let shown = |bytes: Option<&[u8]>| {
        bytes.map_or("null".into(), |it| format!("\"{}\"", it.escape_ascii()))
    };
    text += &format!(" key={} value={}", shown(key), shown(value));
    for (name, value) in &record.headers {
        text += &format!(" header {name:?}={}", shown(value.as_deref()));
    }
    text
}
