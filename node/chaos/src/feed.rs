//! Writes a story's input records at an even pace, so that the faults meet an application at work.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::process::Stdio;
use std::time::Duration;

use seedlog_base::config::encoding::UTF8_MARK;
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::admin::Admin;
use crate::cluster::{Paths, log_end};
use crate::error::ChaosError;
use crate::process::{self, Process};
use crate::story::Feed;

/// A longer line is passed on in pieces.
const PIECE_BYTES: u64 = 1 << 20;

/// A feed whose file is open.
pub struct Feeder {
    feed: Feed,
    file: Option<BufReader<File>>,
}

impl Feeder {
    pub fn open(feed: &Feed) -> Result<Feeder, ChaosError> {
        let file = feed.file.as_ref().map(|path| {
            let opened = File::open(path).map(BufReader::new);
            let readable = opened.and_then(|mut it| it.fill_buf().map(drop).map(|()| it));
            readable.map_err(|it| ChaosError::Usage(format!("{}: {it}", path.display())))
        });
        Ok(Feeder {
            file: file.transpose()?,
            feed: feed.clone(),
        })
    }

    /// Pipes the records into `seedlog produce`. Once `is_over` is set, the rest of a file follows at once.
    pub async fn run(
        mut self,
        paths: Paths,
        admin: Admin,
        is_over: watch::Receiver<bool>,
    ) -> Result<(), ChaosError> {
        let topic = self.feed.topic.clone();
        let path = paths.logs.join(format!("feed-{topic}.log"));
        let log = File::create(&path).map_err(ChaosError::io(path.display()))?;
        let mut command = process::seedlog(&paths.binary);
        command.args([
            "produce",
            "--format",
            if self.feed.is_lines && self.file.is_some() {
                "lines"
            } else {
                "json"
            },
            // The file is the topic's only source, and the topic lives for one run.
            "--keep-partitions",
            "--allow=falling-offsets,several-topics,early-timestamps,new-timestamps",
            "-b",
            &admin.0.join(","),
            "--",
            &topic,
        ]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log);
        let failed = || ChaosError::io(format!("cannot feed {topic}"));
        let producer = Process::spawn(&mut command).map_err(failed())?;
        let written = match producer.take_stdin() {
            Some(input) => self.write(input, is_over).await,
            None => Ok(()),
        };
        match producer.exited().await {
            0 => written.map_err(failed()),
            _ => Err(ChaosError::Failed(format!(
                "cannot feed {topic}:\n{}",
                self.explain(log_end(&path))
            ))),
        }
    }

    /// Adds the way out to the producer's complaint about a line of the file.
    fn explain(&self, complaint: String) -> String {
        // The producer names its own flags.
        let advice = [", and `produce ", "; --raw "].map(|it| complaint.find(it));
        let cause = &complaint[..advice
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(complaint.len())];
        if self.feed.is_lines || !complaint.contains(" of the input: ") {
            return cause.into();
        }
        format!(
            "{cause}\n`--feed-format lines` takes each line as a value, and so does `format=lines` in a story"
        )
    }

    async fn write(
        &mut self,
        mut input: ChildStdin,
        mut is_over: watch::Receiver<bool>,
    ) -> io::Result<()> {
        let (began, mut line, mut is_line_start) = (Instant::now(), Vec::new(), true);
        let topic = &self.feed.topic;
        for number in 0u64.. {
            let due = began + Duration::from_secs_f64(number as f64 / f64::from(self.feed.rate));
            let is_over = tokio::select! {
                biased;
                _ = is_over.wait_for(|it| *it) => true,
                () = sleep_until(due) => false,
            };
            line.clear();
            match &mut self.file {
                Some(file) => _ = file.take(PIECE_BYTES).read_until(b'\n', &mut line)?,
                None if is_over => {}
                None => {
                    let key = self.feed.keys.map_or(number, |it| number % it);
                    let record = format!("{{\"key\":\"{topic}-{key}\",\"value\":\"{number}\"}}\n");
                    line.extend(record.bytes())
                }
            }
            if line.is_empty() {
                break;
            }
            // A query cannot print an empty value.
            let unmarked = line.strip_prefix(UTF8_MARK).filter(|_| number == 0);
            let is_blank = is_line_start && matches!(unmarked.unwrap_or(&line), b"\n" | b"\r\n");
            is_line_start = line.ends_with(b"\n");
            if is_blank && self.feed.is_lines {
                continue;
            }
            input.write_all(&line).await?;
        }
        Ok(())
    }
}
