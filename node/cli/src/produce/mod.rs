//! `seedlog produce`: sends the lines of standard input as records.
//!
//! Input that can be read twice is validated to its end before the first record is sent, so a corrected file can be
//! sent again without duplicates. A stream is sent up to its first bad line. With a transactional id, any input
//! is committed whole or not at all.

mod doubts;
mod input;
pub mod line_error;
mod rules;
mod sender;
mod transaction;

use std::io::{self, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use seedlog_base::config::encoding::{GZIP_MAGIC, UTF8_MARK};
use seedlog_client::error::ClientError;
use seedlog_client::routing::Client;
use seedlog_client::topics::{describe_topic, metadata};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::metadata_request;

use crate::error::CommandError;
use crate::output::{bar_of, counted};
use crate::record_json::{self, Parsed};
use crate::record_text::{self, Format};
use crate::schema::RegistryFlags;
use crate::schema::records::RecordEncoder;
use crate::target::Target;
use doubts::{Doubt, Doubts};
use input::{Content, Input, Lines, Stop};
use line_error::LineError;
use sender::Sender;

/// The first bytes of gzip, zstd, xz and zip.
const COMPRESSED: [&[u8]; 4] = [GZIP_MAGIC, b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"PK\x03\x04"];

#[derive(Args, Debug)]
pub struct Produce {
    /// Topic name.
    topic: String,
    /// Separator between key and value, such as : or '\t'. Without it the whole line is the value.
    #[arg(long, short = 'K', conflicts_with = "format", value_parser = record_text::separator)]
    key_separator: Option<String>,
    /// Send a line without the separator as a record without a key, instead of refusing it.
    #[arg(long, requires = "key_separator")]
    allow_keyless: bool,
    /// Send all records to this partition.
    #[arg(long, short = 'p')]
    partition: Option<i32>,
    /// Ignore the partitions in the lines of JSON, and choose each record's partition by its key. Use it for a topic with
    /// another number of partitions.
    #[arg(long, conflicts_with = "partition")]
    by_key: bool,
    /// Use the partitions in the lines of JSON, even where Java's producer would choose another one for the key. Use it if
    /// the topic's producers have another partitioner.
    #[arg(long, conflicts_with_all = ["partition", "by_key"])]
    keep_partitions: bool,
    /// Send lines of JSON that would be refused for this reason; may be repeated, or a list with commas.
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    allow: Vec<Doubt>,
    /// Add a header to every record, as name=value; may be repeated.
    #[arg(long = "header", short = 'H', value_parser = header)]
    headers: Vec<(String, String)>,
    /// Send only full batches, and the rest at the end. Use it for a file that arrives through a slow pipe. By default,
    /// buffered records are sent whenever the input pauses.
    #[arg(long)]
    batch: bool,
    /// Input format.
    #[arg(
        long,
        short = 'f',
        short_alias = 'o',
        alias = "input-format",
        default_value = "lines"
    )]
    format: Format,
    /// Split the input at LF, and keep every other byte, also a byte order mark and the CR of CR LF. Use it for binary data.
    #[arg(long)]
    raw: bool,
    /// Send the whole input in one transaction, so that read_committed sees all of it or nothing. An earlier producer
    /// with this id is fenced.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    transactional_id: Option<String>,
    /// The broker aborts the transaction if it takes longer, counted from its first batch.
    #[arg(
        long,
        value_name = "DURATION",
        requires = "transactional_id",
        default_value = "15m",
        value_parser = transaction::timeout_ms
    )]
    transaction_timeout: i32,
    /// Take each value as JSON, and encode it with the latest schema of this subject. A line of `consume --decode -o json`
    /// keeps its version.
    #[arg(long, value_name = "SUBJECT")]
    value_subject: Option<String>,
    /// The same for keys. A string needs its quotes.
    #[arg(long, value_name = "SUBJECT")]
    key_subject: Option<String>,
    /// The Protobuf message of the values. The default is the schema's first.
    #[arg(long, value_name = "NAME", requires = "value_subject")]
    value_message: Option<String>,
    /// The same for keys.
    #[arg(long, value_name = "NAME", requires = "key_subject")]
    key_message: Option<String>,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    target: Target,
    /// For the keys and the values.
    #[arg(skip)]
    encoders: [Option<RecordEncoder>; 2],
}

fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected name=value")?;
    Ok((name.into(), value.into()))
}

/// Runs `produce`.
pub fn produce(mut options: Produce) -> Result<(), CommandError> {
    let named = [
        (&options.key_subject, &options.key_message),
        (&options.value_subject, &options.value_message),
    ];
    for (nth, (subject, message)) in named.into_iter().enumerate() {
        if let Some(subject) = subject {
            let registry = options.registry.client(&options.target)?;
            options.encoders[nth] = Some(RecordEncoder::open(registry, subject, message.clone())?);
        }
    }
    produce_input(&options)
}

fn produce_input(options: &Produce) -> Result<(), CommandError> {
    let mut client = options.target.connect()?;
    let found = metadata(&mut client, Some(&options.topic))?;
    if found.iter().any(|it| it.is_internal) {
        return Err(CommandError::failed(format!(
            "topic {} is internal, so no client may write to it",
            options.topic
        )));
    }
    let is_new = found
        .iter()
        .any(|it| it.error == ErrorCode::UnknownTopicOrPartition);
    let content = match options.format {
        _ if options.raw => Content::Raw,
        Format::Lines if options.value_subject.is_none() => Content::Bytes,
        _ => Content::Json,
    };
    let none_sent = |failure| {
        // Report the first error, not a later one.
        let _ = report(options, 0);
        failure
    };
    let input = Input::open(content).map_err(none_sent)?;
    if is_new {
        // A bad file must not leave an empty topic behind.
        check(&input, options, None).map_err(none_sent)?;
        create_topic(&mut client, &options.topic)?;
    }
    let transactional = options
        .transactional_id
        .as_deref()
        .map(|id| (id, options.transaction_timeout));
    let mut sender = Sender::new(client, &options.topic, transactional, now())?;
    let sent = check(&input, options, Some(&mut sender))
        .map(|total| sender.show_progress(total))
        .and_then(|()| match transactional {
            Some(_) => send_whole(&mut sender, options, &input),
            None => send(&mut sender, options, &input),
        });
    let (count, transaction) = sender.finish();
    let Some((transaction, mut client)) = transaction else {
        return sent.and(report(options, count));
    };
    match transaction.end(&mut client, sent) {
        Ok(()) => {
            // An exit code other than 0 would make a script import the records again.
            let _ = report(options, count);
            Ok(())
        }
        Err(it) if it.is_in_doubt => Err(it.error),
        Err(it) => Err(none_sent(it.error)),
    }
}

/// Lets the broker create the topic, as for any producer.
fn create_topic(client: &mut Client, name: &str) -> Result<(), ClientError> {
    client.call(&Request::Metadata(MetadataRequest {
        allow_auto_topic_creation: true,
        ..metadata_request([name])
    }))?;
    let Err(missing) = describe_topic(client, name) else {
        return Ok(());
    };
    // Metadata does not say why a creation has failed.
    let topic = NewTopic {
        name: name.into(),
        partitions: -1,
        replication_factor: -1,
        ..NewTopic::default()
    };
    let trial = Request::CreateTopics(CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 5_000,
        validate_only: true,
    });
    let Ok(Response::CreateTopics(response)) = client.call(&trial) else {
        return Err(missing);
    };
    let cause = response
        .topics
        .iter()
        .find(|it| it.error == ErrorCode::InvalidReplicationFactor);
    Err(cause.map_or(missing, |it| {
        ClientError::broker(
            it.error,
            &format!("cannot create topic {name}"),
            it.error_message.as_deref(),
        )
    }))
}

/// Prints the number of records that are known to be stored, however the command ended.
fn report(options: &Produce, count: u64) -> Result<(), CommandError> {
    let state = options
        .transactional_id
        .as_ref()
        .map_or("acknowledged", |_| "committed");
    let records = counted(count, "record", io::stderr());
    writeln!(io::stderr(), "{records} {state}").map_err(CommandError::output)
}

fn now() -> i64 {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH);
    wall.unwrap_or_default().as_millis() as i64
}

/// Validates the whole input without sending anything, if it can be read twice. Returns its number of records then.
fn check(
    input: &Input,
    options: &Produce,
    mut sender: Option<&mut Sender>,
) -> Result<Option<u64>, CommandError> {
    if !input.is_repeatable() {
        return Ok(None);
    }
    let mut lines = input.lines()?;
    lines.progress = bar_of(
        input.size(),
        "{wide_bar} {bytes} of {total_bytes} checked, {eta} left",
    );
    let doubts = &mut Doubts::new(&options.allow);
    let mut check_all = || {
        let mut count = 0;
        while let Some(parsed) = next_record(&mut lines, options, doubts, || Ok(()))? {
            if let Some(sender) = &mut sender {
                admit(sender, options, doubts, &parsed, now()).map_err(Stop::BadLine)?;
            }
            count += 1;
        }
        Ok(Some(count))
    };
    // The end of a transaction adds its own outcome.
    let consequence = options
        .transactional_id
        .as_ref()
        .map_or("; nothing was sent", |_| "");
    check_all().map_err(|stop| failure(stop, lines.number, consequence))
}

/// Checks a record against the topic.
fn admit(
    sender: &mut Sender,
    options: &Produce,
    doubts: &Doubts,
    parsed: &Parsed,
    now: i64,
) -> Result<(), LineError> {
    sender.check(now, |rules| {
        rules.check(parsed, now)?;
        if options.partition.is_none() && !options.keep_partitions {
            doubts::check_partition(parsed, rules.partitions)?;
        }
        doubts.check_timestamp(parsed, rules, now)
    })
}

fn failure(stop: Stop, line: u64, consequence: &'static str) -> CommandError {
    match stop {
        Stop::BadLine(source) => CommandError::Line {
            number: line,
            source,
            consequence,
        },
        Stop::Failed(failure) => failure,
    }
}

fn send(sender: &mut Sender, options: &Produce, input: &Input) -> Result<(), CommandError> {
    let mut lines = input.lines()?;
    let stop = match send_lines(sender, options, &mut lines) {
        Ok(()) => return Ok(sender.flush_all()?),
        Err(Stop::Failed(failure)) if failure.is_unreachable() => return Err(failure),
        Err(stop) => stop,
    };
    // A stream cannot be read again, so the lines before the fault are sent.
    Err(match sender.flush_all() {
        Ok(()) if lines.number == 1 => failure(stop, 1, "; nothing was sent"),
        Ok(()) => failure(stop, lines.number, "; the lines before it were sent"),
        Err(then) => CommandError::Both {
            first: Box::new(failure(stop, lines.number, "")),
            then: Box::new(then.into()),
        },
    })
}

/// Sends the input of a transaction. It succeeds only if the transaction may be committed.
fn send_whole(sender: &mut Sender, options: &Produce, input: &Input) -> Result<(), CommandError> {
    let mut lines = input.lines()?;
    send_lines(sender, options, &mut lines).map_err(|stop| failure(stop, lines.number, ""))?;
    sender.flush_all()?;
    input.check_not_stopped()
}

fn send_lines(sender: &mut Sender, options: &Produce, lines: &mut Lines) -> Result<(), Stop> {
    let doubts = &mut Doubts::new(&options.allow);
    // Someone who types a line expects it to be sent at once.
    while let Some(mut parsed) = next_record(lines, options, doubts, || {
        if options.batch {
            Ok(())
        } else {
            Ok(sender.flush_all()?)
        }
    })? {
        let now = now();
        admit(sender, options, doubts, &parsed, now).map_err(Stop::BadLine)?;
        parsed.record.timestamp = parsed.timestamp.unwrap_or(now);
        sender.add(parsed, now).map_err(CommandError::from)?;
    }
    Ok(())
}

/// Reads up to the next line that holds a record. `idle` is called before a wait for more input.
fn next_record(
    lines: &mut Lines,
    options: &Produce,
    doubts: &mut Doubts,
    mut idle: impl FnMut() -> Result<(), CommandError>,
) -> Result<Option<Parsed>, Stop> {
    loop {
        let is_first = lines.number == 0;
        let Some(line) = lines.next(&mut idle)? else {
            return Ok(None);
        };
        if is_first && !options.raw && COMPRESSED.iter().any(|it| line.starts_with(it)) {
            return Err(Stop::BadLine(LineError::Compressed));
        }
        if let Some(mut parsed) = parse(line, options).map_err(Stop::BadLine)? {
            doubts.check_record(&parsed).map_err(Stop::BadLine)?;
            parsed.partition = options
                .partition
                .or(parsed.partition.filter(|_| !options.by_key));
            return Ok(Some(parsed));
        }
    }
}

/// Parses a line into a record. With keys or JSON, a blank line yields none.
fn parse(line: &[u8], options: &Produce) -> Result<Option<Parsed>, LineError> {
    // Files that were joined have a mark inside. A plain value keeps it, because it may be the value's own.
    let unmarked = line
        .strip_prefix(UTF8_MARK)
        .filter(|_| !options.raw)
        .unwrap_or(line);
    let is_blank = unmarked.trim_ascii().is_empty();
    let of = |key: Option<&[u8]>, value| {
        Parsed::of(
            key.map(Bytes::copy_from_slice),
            Bytes::copy_from_slice(value),
        )
    };
    let mut parsed = match (options.format, &options.key_separator) {
        (Format::Json, _) if is_blank => return Ok(None),
        (Format::Json, _) => {
            record_json::parse(unmarked, options.encoders.each_ref().map(Option::is_some))?
        }
        _ if is_blank && options.value_subject.is_some() => return Ok(None),
        (Format::Lines, None) if options.value_subject.is_some() => of(None, unmarked),
        (Format::Lines, None) => of(None, line),
        (Format::Lines, Some(separator)) => match split_once(unmarked, separator.as_bytes()) {
            Some((key, _)) if !options.raw && str::from_utf8(key).is_err() => {
                return Err(LineError::KeyNotUtf8);
            }
            Some((key, value)) => of(Some(key), value),
            None if is_blank => return Ok(None),
            None if options.allow_keyless => of(None, line),
            None => return Err(LineError::NoSeparator(separator.clone())),
        },
    };
    let headers =
        (options.headers.iter()).map(|(name, value)| (name.clone(), Some(value.clone().into())));
    parsed.record.headers.extend(headers);
    for (nth, encoder) in options.encoders.iter().enumerate() {
        encoder
            .iter()
            .try_for_each(|it| it.encode(&mut parsed, nth))
            .map_err(LineError::Misfit)?;
    }
    Ok(Some(parsed))
}

/// Splits a line at the first separator. The line may have any encoding.
fn split_once<'a>(line: &'a [u8], separator: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let mut places = 0..=line.len().checked_sub(separator.len())?;
    let at = places.find(|at| line[*at..].starts_with(separator))?;
    Some((&line[..at], &line[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use super::split_once;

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
