//! `seedlog consume`: fetches the records of topics and prints them, optionally as a member of a group.

mod exec;
mod fetch;
mod given_up;
mod group_exec;
mod member;
mod options;
mod reader;
mod selection;
mod share_member;
mod worker;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};
use std::{mem, slice, thread};

use indicatif::ProgressBar;
use rustix::fs::{FileType, fstat};
use seedlog_client::routing::Client;
use seedlog_client::topics::{EARLIEST, describe_topic, offsets};

use crate::error::CommandError;
use crate::group::name::find_group;
use crate::output::{print_line, progress};
use crate::record_text::Format;
use crate::schema::records::RecordDecoder;
use crate::topic::names;
use fetch::{FetchResult, fetch, skip_deleted};
use group_exec::Execution;
use member::GroupMember;
pub use options::Consume;
use reader::{IDLE, Printed, Reader, check_output_open, watch_signals};
use selection::Selection;

/// The interval at which the consumer checks for added partitions.
const METADATA_REFRESH: Duration = Duration::from_secs(30);

fn output_type() -> FileType {
    fstat(io::stdout()).map_or(FileType::Unknown, |it| FileType::from_raw_mode(it.st_mode))
}

/// The reader of a pipe may print to the same terminal, so only output into a file gets a bar.
fn progress_into_file(total: Option<u64>) -> ProgressBar {
    match output_type() {
        FileType::RegularFile => progress(total),
        _ => ProgressBar::hidden(),
    }
}

/// Refuses to mark records as done that nobody may have handled. Even an empty pipe proves nothing, as readers buffer.
fn check_destination(options: &Consume) -> Result<(), CommandError> {
    let is_member = options.group.is_some() || options.queue.is_some();
    match (&options.exec, output_type()) {
        (Some(command), _) => exec::check(command),
        (None, FileType::Fifo | FileType::Socket) if is_member && !options.accept_loss => {
            Err(CommandError::Flags(
                "the output is a pipe or a socket, so records would count as done even if its reader never handles them; \
                 run a command for each record with --exec, write to a file, or add --accept-loss",
            ))
        }
        _ => Ok(()),
    }
}

/// Runs `consume`.
pub fn consume(options: &Consume) -> Result<(), CommandError> {
    check_destination(options)?;
    let registry = options
        .decode
        .then(|| options.registry.client(&options.target))
        .transpose()?;
    let client = &mut options.target.connect()?;
    let names = names::expand(client, &options.topics)?;
    match (&options.group, &options.queue) {
        (Some(_), _) if names.len() > 1 => {
            return Err(CommandError::Flags("--group takes one topic"));
        }
        (_, Some(_)) if names.len() > 1 => {
            return Err(CommandError::Flags("--queue takes one topic"));
        }
        _ => {}
    }
    let opened = names
        .into_iter()
        .map(|it| Reader::open(client, options, it));
    let mut opened = opened.collect::<Result<Vec<_>, _>>()?;
    let mut printed = Printed {
        left: options.count.unwrap_or(u64::MAX),
        bar: progress_into_file(options.count),
        decoder: registry.map(RecordDecoder::new),
        has_advised_decoding: false,
    };
    print_heading(options)?;
    match (&options.group, &options.queue, &mut opened[..]) {
        (Some(group), _, [(reader, topic)]) => {
            // A refused position must not cost the group a rebalance.
            (options.from).isolated_offsets(client, topic, &reader.ends, options.isolation)?;
            return consume_as_member(client, group, reader, &mut printed);
        }
        (_, Some(group), [(reader, topic)]) => {
            return worker::work(client, group, reader, topic, &mut printed);
        }
        _ => {}
    }
    let mut readers = Vec::new();
    for (mut reader, metadata) in opened {
        reader.next =
            (options.from).isolated_offsets(client, &metadata, &reader.ends, options.isolation)?;
        readers.push(reader);
    }
    if options.until_end && options.filter.is_none() {
        // Markers and compaction can make the records fewer than their offsets.
        let unread = readers.iter().flat_map(|reader| {
            (reader.next.iter())
                .filter_map(|(index, at)| u64::try_from(reader.ends.get(index)? - at).ok())
        });
        printed.bar = progress_into_file(Some(printed.left.min(unread.sum())));
    }
    consume_alone(client, options, readers, &mut printed)
}

fn print_heading(options: &Consume) -> Result<(), CommandError> {
    let has_columns = options.meta && options.format == Format::Lines && options.exec.is_none();
    if !has_columns || !io::stdout().is_terminal() {
        return Ok(());
    }
    let topic = if options.names_topics() {
        "TOPIC\t"
    } else {
        ""
    };
    print_line(&format!("{topic}PART\tOFFSET\tTIMESTAMP\tKEY\tVALUE"))
}

/// Consumes the topics from their positions, without a group.
fn consume_alone(
    client: &mut Client,
    options: &Consume,
    mut readers: Vec<Reader>,
    printed: &mut Printed,
) -> Result<(), CommandError> {
    let reads_all = !options.until_end && options.partition.is_none();
    let mut refreshed_at = Instant::now();
    while printed.left > 0 {
        if reads_all && refreshed_at.elapsed() >= METADATA_REFRESH {
            refreshed_at = Instant::now();
            for reader in &mut readers {
                read_new_partitions(client, &reader.topic.name, &mut reader.next)?;
            }
        }
        readers.iter_mut().for_each(Reader::keep_unread);
        readers.retain(|it| !it.next.is_empty());
        if readers.is_empty() {
            break;
        }
        check_output_open(options)?;
        print_more(client, &mut readers, printed)?;
        // The first topics may fill a response, so each comes first in turn.
        readers.rotate_left(1);
    }
    Ok(())
}

/// Joins a consumer group, consumes, and leaves.
fn consume_as_member(
    client: &mut Client,
    group: &str,
    reader: &mut Reader,
    printed: &mut Printed,
) -> Result<(), CommandError> {
    let (group, options) = (find_group(client, group)?, reader.options);
    let mut member = GroupMember::new(
        &group,
        reader.topic.clone(),
        options.from,
        options.isolation,
    )?;
    match consume_in_group(client, reader, printed, &mut member) {
        // The coordinator cannot be reached, so do not try to leave the group.
        Err(failure) if failure.is_unreachable() => Err(failure),
        Err(failure) if failure.exit_code() != 0 => {
            // Report the first error, not a later one.
            let _ = member.leave(client);
            Err(failure)
        }
        _ => Ok(member.leave(client)?),
    }
}

/// Consumes as a group member. Returns at a signal, once enough is printed, or with `--until-end` at the end offsets.
fn consume_in_group(
    client: &mut Client,
    reader: &mut Reader,
    printed: &mut Printed,
    member: &mut GroupMember,
) -> Result<(), CommandError> {
    let is_stopped = watch_signals()?;
    while printed.left > 0 && !is_stopped() {
        check_output_open(reader.options)?;
        member.poll(client)?;
        reader.next = member.positions();
        reader.keep_unread();
        if !reader.next.is_empty() {
            if let Some(command) = &reader.options.exec {
                let mut execution = Execution {
                    client,
                    member,
                    command,
                    is_stopped: &is_stopped,
                };
                execution.run_more(reader, printed)?;
            } else {
                let outcome = print_more(client, slice::from_mut(reader), printed);
                member.advance(mem::take(&mut reader.next));
                outcome?;
            }
        } else if reader.options.until_end && member.is_settled(client)? {
            break;
        } else {
            thread::sleep(IDLE);
        }
    }
    Ok(())
}

/// Fetches once and prints the records. There must be a reader.
fn print_more(
    client: &mut Client,
    readers: &mut [Reader],
    printed: &mut Printed,
) -> Result<(), CommandError> {
    let results = fetch(client, readers)?;
    let mut first_error = None;
    for (reader, mut fetched) in readers.iter_mut().zip(results) {
        first_error = first_error.or(fetched.error.take());
        print(client, reader, fetched, printed)?;
    }
    first_error.map_or(Ok(()), |error| Err(error.into()))
}

/// Prints one topic's records. Its positions advance only over flushed output, because a group commits them.
fn print(
    client: &mut Client,
    reader: &mut Reader,
    fetched: FetchResult,
    printed: &mut Printed,
) -> Result<(), CommandError> {
    skip_deleted(client, reader, &fetched.out_of_range)?;
    let printer = reader.options.printer(&reader.topic.name);
    let mut out = io::BufWriter::new(io::stdout().lock());
    for part in fetched.partitions {
        let index = part.index;
        let mut selection = Selection::of(reader, index, printed);
        let outcome = selection.hand_on(part, |record, schemas| {
            let written = printer.print_decoded(&mut out, index, record, schemas);
            written.map(|()| true).map_err(CommandError::output)
        });
        let position = selection.position;
        out.flush().map_err(CommandError::output)?;
        reader.next.insert(index, position);
        outcome?;
    }
    Ok(())
}

/// Adds new partitions, to be read from their start. A metadata error is ignored: the next fetch reports it.
fn read_new_partitions(
    client: &mut Client,
    name: &str,
    next: &mut BTreeMap<i32, i64>,
) -> Result<(), CommandError> {
    let found = describe_topic(client, name).ok();
    if let Some(topic) = found.filter(|it| it.partitions.len() > next.len()) {
        for (index, start) in offsets(client, &topic, EARLIEST)? {
            next.entry(index).or_insert(start);
        }
    }
    Ok(())
}
