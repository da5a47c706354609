//! `seedlog export`: writes the records of a stopped data directory as JSON lines, which `seedlog produce` reads.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use indicatif::ProgressBar;
use seedlog_base::config::suggest::closest;
use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use seedlog_client::records::DECOMPRESSED_BYTES_MAX;
use seedlog_core::batch::{ATTRIBUTE_CONTROL, BatchHeader, HEADER_LEN};
use seedlog_core::codec::Malformed;
use seedlog_core::image::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use seedlog_core::work::plain;
use seedlog_net::consumer::append_time;
use seedlog_net::records::{self, Borrowed};
use seedlog_offline::check::Fault;
use seedlog_offline::export::{Catalog, Partition, Source, Topic};
use seedlog_offline::outcomes::Outcome;

use crate::error::CommandError;
use crate::output::{counted, progress};
use crate::record_json;

const BUFFER_BYTES: usize = 256 << 10;

#[derive(Args, Debug)]
pub struct Export {
    /// Data directory.
    #[arg(default_value = "./seedlog-data")]
    data: PathBuf,
    /// Export only this topic; may be repeated. The default is all topics except the internal ones.
    #[arg(long = "topic", short = 't', value_name = "NAME")]
    topics: Vec<String>,
    /// Export only this partition of those topics.
    #[arg(long, short = 'p', requires = "topics")]
    partition: Option<u32>,
    /// Write one file for each topic, DIR/TOPIC.jsonl, instead of standard output. No file is overwritten.
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
    /// read_committed leaves out the records of aborted and open transactions, and read_uncommitted exports them.
    #[arg(
        long,
        alias = "isolation-level",
        value_name = "LEVEL",
        default_value = "read_committed"
    )]
    #[arg(value_parser = ["read_committed", "read_uncommitted"])]
    isolation: String,
}

/// Runs `export`. It fails at the end if anything was unreadable, or is not in this directory.
pub fn run(options: &Export) -> Result<(), CommandError> {
    let (source, catalog) = Source::open(&options.data)?;
    let mut exporter = Exporter {
        source,
        only_partition: options.partition,
        is_read_committed: options.isolation == "read_committed",
        damaged_places: 0,
        incomplete: Vec::new(),
        escapes: options.to.is_none() && io::stdout().is_terminal(),
        bar: ProgressBar::hidden(),
        above_watermark: AboveWatermark::default(),
    };
    catalog.remarks.iter().for_each(|it| exporter.note(it));
    catalog.damage.iter().for_each(|it| exporter.damage(it));
    let topics = options.choose(&catalog)?;
    if let Some(dir) = &options.to {
        prepare_dir(dir, &options.data, &topics)?;
    }
    if !exporter.escapes {
        exporter.bar = progress(None);
    }
    let written = topics.iter().try_for_each(|topic| match &options.to {
        Some(dir) => exporter.topic_to_file(topic, dir),
        None => exporter
            .topic(topic, io::stdout().lock())
            .map_err(CommandError::output),
    });
    exporter.bar.finish_and_clear();
    exporter
        .source
        .read_errors()
        .iter()
        .for_each(|it| report_error(it));
    written?;
    let why = match &exporter.incomplete[..] {
        _ if exporter.damaged_places > 0 => "of the damage named above".into(),
        [] => return Ok(()),
        names => format!("this directory lacks records of {}", names.join(", ")),
    };
    Err(CommandError::failed(format!(
        "{}: the export is incomplete, because {why}",
        options.data.display()
    )))
}

impl Export {
    /// The topics to export, by name.
    fn choose<'a>(&self, catalog: &'a Catalog) -> Result<Vec<&'a Topic>, CommandError> {
        let mut all = Vec::from_iter(catalog.topics.values());
        all.sort_by_key(|it| &it.name);
        for name in &self.topics {
            let data = self.data.display();
            let Some(topic) = all.iter().find(|it| it.name == *name) else {
                let close = closest(name, all.iter().map(|it| &it.name));
                let hint = close.map_or(String::new(), |it| format!("; did you mean {it}?"));
                return Err(CommandError::failed(format!(
                    "{data} holds no topic {name}{hint}"
                )));
            };
            if let Some(index) = self
                .partition
                .filter(|it| !topic.partitions.contains_key(it))
            {
                return Err(CommandError::failed(format!(
                    "{data} holds no replica of {name}/{index}"
                )));
            }
        }
        all.retain(
            |Topic {
                 name, is_deleted, ..
             }| {
                let why = match is_deleted {
                    _ if !self.topics.is_empty() => return self.topics.contains(name),
                    true => "the topic was deleted",
                    false if name == OFFSETS_TOPIC || name == TRANSACTIONS_TOPIC => {
                        "the topic is internal"
                    }
                    false => return true,
                };
                report_error(&format!(
                    "{name}: left out, because {why}; --topic exports it"
                ));
                false
            },
        );
        Ok(all)
    }
}

fn file_of(dir: &Path, topic: &Topic) -> PathBuf {
    // A name comes from the disk, and must not lead out of the directory.
    dir.join(format!("{}.jsonl", topic.name.replace('/', "_")))
}

/// Creates the directory for `--to`. Refuses before anything is written if a file would be overwritten.
fn prepare_dir(dir: &Path, data: &Path, topics: &[&Topic]) -> Result<(), CommandError> {
    let failed = |error| CommandError::io(dir.display(), error);
    let absolute = std::path::absolute(dir).map_err(failed)?;
    let existing = absolute.ancestors().find_map(|it| it.canonicalize().ok());
    if existing
        .zip(data.canonicalize().ok())
        .is_some_and(|(dir, data)| dir.starts_with(data))
    {
        return Err(CommandError::failed(format!(
            "{}: --to must lie outside the data directory",
            dir.display()
        )));
    }
    if let Some(taken) = topics
        .iter()
        .map(|it| file_of(dir, it))
        .find(|it| it.exists())
    {
        return Err(CommandError::failed(format!(
            "{} exists already; nothing was exported",
            taken.display()
        )));
    }
    // The records are as private here as in the data directory.
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(failed)
}

struct Exporter {
    source: Source,
    only_partition: Option<u32>,
    is_read_committed: bool,
    damaged_places: usize,
    /// The partitions of which other brokers or the remote store have more than this directory.
    incomplete: Vec<String>,
    /// The records go to a terminal.
    escapes: bool,
    bar: ProgressBar,
    above_watermark: AboveWatermark,
}

/// The records of one topic that lie above a stored high watermark. After a crash most partitions have some.
#[derive(Default)]
struct AboveWatermark {
    records: u64,
    /// `PARTITION:OFFSET` of the first one in each partition.
    starts: Vec<String>,
}

impl Exporter {
    fn note(&self, text: &str) {
        self.bar.suspend(|| report_error(text));
    }

    fn damage(&mut self, text: &str) {
        self.damaged_places += 1;
        self.note(&format!("DAMAGED: {text}"));
    }

    fn topic_to_file(&mut self, topic: &Topic, dir: &Path) -> Result<(), CommandError> {
        let path = file_of(dir, topic);
        let mut write = || {
            // The operator may wipe the data directory next, so only a whole and durable file gets its name.
            let draft = path.with_extension("part");
            let _ = fs::remove_file(&draft);
            let file = File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&draft)?;
            self.topic(topic, &file)?;
            file.sync_all()?;
            fs::rename(&draft, &path)?;
            File::open(dir)?.sync_all()
        };
        write().map_err(|error| CommandError::io(path.display(), error))
    }

    fn topic(&mut self, topic: &Topic, out: impl Write) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, out);
        let (mut records, mut partitions) = (0, 0);
        for (index, partition) in &topic.partitions {
            if self.only_partition.is_none_or(|it| it == *index) {
                records += self.partition(&topic.name, *index, partition, &mut out)?;
                partitions += 1;
            }
        }
        out.flush()?;
        let (name, total) = (&topic.name, topic.partition_count);
        let all = (0..total.unwrap_or(0)).filter(|_| self.only_partition.is_none());
        let elsewhere = all.filter(|it| !topic.partitions.contains_key(it));
        self.incomplete
            .extend(elsewhere.map(|it| format!("{name}/{it}")));
        let above = std::mem::take(&mut self.above_watermark);
        if above.records > 0 {
            self.note(&format!("{name}: the export has {} above the stored high watermark, which may never have been acknowledged; \
                 partition and first offset: {}", counted(above.records, "record", io::stderr()), above.starts.join(" ")));
        }
        let records = counted(records, "record", io::stderr());
        self.note(&match total {
            Some(total) => format!("{name}: {records} from {partitions} of {total} partitions"),
            None => format!(
                "{name}: {records} from {partitions} partitions; the metadata lacks this topic, so the name \
                 is that of its directories"
            ),
        });
        Ok(())
    }

    /// Writes one partition, and says what is doubtful about it. Returns the number of records.
    fn partition(
        &mut self,
        topic: &str,
        index: u32,
        partition: &Partition,
        out: &mut impl Write,
    ) -> io::Result<u64> {
        let mut tally = Tally::default();
        let faults = self
            .source
            .each_batch(partition, |header, batch, outcome| {
                self.bar.inc(header.record_count as u64);
                if outcome != Outcome::Committed && self.is_read_committed {
                    tally.leave_out(header, outcome);
                    return Ok(());
                }
                let mut written = Ok(());
                let decoded = each_record(header, &batch, |record| {
                    if record.offset < partition.start || written.is_err() {
                        return;
                    }
                    tally.add(&record, partition);
                    let line = record_json::line_with_topic(Some(topic), index as i32, &record);
                    let line = if self.escapes {
                        escape::json(&line)
                    } else {
                        line
                    };
                    written = writeln!(out, "{line}");
                });
                if let Err(Malformed(reason)) = decoded {
                    tally.add_fault(header, reason);
                }
                written
            })?;
        let name = format!("{topic}/{index}");
        for Fault { from, to, reason } in faults.iter().chain(&tally.faults) {
            self.damage(&format!("{name}, offsets {from} to {}: {reason}", to - 1));
        }
        if tally.uncommitted > 0 {
            self.above_watermark.records += tally.uncommitted;
            self.above_watermark.starts.push(format!(
                "{index}:{}",
                partition.high_watermark.max(partition.start)
            ));
        }
        self.note_doubts(&name, partition, &tally);
        if partition.archive_start.is_some() || partition.is_out_of_sync {
            self.incomplete.push(name);
        }
        Ok(tally.records)
    }

    fn note_doubts(&self, name: &str, partition: &Partition, tally: &Tally) {
        let Tally {
            odd_names,
            aborted,
            open,
            ..
        } = *tally;
        if aborted > 0 {
            self.note(&format!(
                "{name}: {aborted} records of aborted transactions are left out"
            ));
        }
        if open > 0 {
            self.note(&format!(
                "{name}: {open} records of open transactions are left out, although their producers may have \
                 committed; --isolation read_uncommitted exports them"
            ));
        }
        if partition.is_out_of_sync {
            self.note(&format!(
                "{name}: this replica was out of sync, so it may lack acknowledged records; it ends at offset {}",
                partition.end
            ));
        }
        if let Some(first) = partition.archive_start {
            self.note(&format!(
                "{name}: offsets {first} to {} are only in the remote store, and are left out; `seedlog tier restore` reads them",
                partition.start - 1
            ));
        }
        if odd_names > 0 {
            self.note(&format!(
                "{name}: {odd_names} records have a header name that is not UTF-8; its bad bytes became U+FFFD"
            ));
        }
    }
}

/// Counts the records of one partition.
#[derive(Default)]
struct Tally {
    /// The exported ones. `uncommitted` and `odd_names` are among them.
    records: u64,
    uncommitted: u64,
    odd_names: u64,
    aborted: u64,
    open: u64,
    /// The intact batches that could not be exported.
    faults: Vec<Fault>,
}

impl Tally {
    fn add(&mut self, record: &Borrowed, partition: &Partition) {
        let mut names = record.headers.iter().map(|it| str::from_utf8(it.0));
        self.records += 1;
        self.uncommitted += u64::from(record.offset >= partition.high_watermark);
        self.odd_names += u64::from(names.any(|it| it.is_err()));
    }

    fn add_fault(&mut self, header: &BatchHeader, reason: &str) {
        Fault::add(
            &mut self.faults,
            header.base_offset,
            header.next_offset(),
            reason,
        );
    }

    fn leave_out(&mut self, header: &BatchHeader, outcome: Outcome) {
        match outcome {
            Outcome::Committed => {}
            Outcome::Aborted => self.aborted += header.record_count as u64,
            Outcome::Open => self.open += header.record_count as u64,
            Outcome::Unreadable => self.add_fault(
                header,
                "the batch index that tells their transaction's outcome cannot be read; --isolation \
                 read_uncommitted exports them",
            ),
        }
    }
}

/// Passes a batch's records to `take` one at a time, because a list of them can be many times larger than the batch.
fn each_record(
    header: &BatchHeader,
    batch: &Bytes,
    mut take: impl FnMut(Borrowed),
) -> Result<(), Malformed> {
    if header.attributes & ATTRIBUTE_CONTROL != 0 || header.record_count == 0 {
        return Ok(());
    }
    let plain = plain(
        header.attributes,
        &batch.slice(HEADER_LEN..),
        DECOMPRESSED_BYTES_MAX,
    );
    let plain = plain.map_err(|_| Malformed("the batch cannot be decompressed"))?;
    records::each(header, &plain, |mut record| {
        record.timestamp = append_time(header).unwrap_or(record.timestamp);
        take(record);
        Ok(())
    })
}
