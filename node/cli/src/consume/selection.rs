//! Chooses which fetched records `seedlog consume` hands on: it decodes them, filters them, and counts them.

use std::mem;

use seedlog_base::logging::writer::report_error;
use seedlog_client::filter::{SKIP_ADVICE, Untestable};
use seedlog_net::records::Record;

use super::fetch::Fetched;
use super::options::Consume;
use super::reader::{Printed, Reader};
use crate::error::CommandError;
use crate::record_json::{Schemas, borrowed};

/// The records of one partition on their way out.
pub struct Selection<'a> {
    options: &'a Consume,
    topic: &'a str,
    printed: &'a mut Printed,
    /// The first offset that was neither handed on nor skipped.
    pub position: i64,
}

impl<'a> Selection<'a> {
    pub fn of(reader: &'a Reader, index: i32, printed: &'a mut Printed) -> Selection<'a> {
        Selection {
            options: reader.options,
            topic: &reader.topic.name,
            printed,
            position: reader.next[&index],
        }
    }

    /// Passes the chosen records to `take`, until `--count` is reached or `take` declines one.
    pub fn hand_on(
        &mut self,
        fetched: Fetched,
        mut take: impl FnMut(&Record, &Schemas) -> Result<bool, CommandError>,
    ) -> Result<(), CommandError> {
        let partition = format!("{}/{}", self.topic, fetched.index);
        let mut records = fetched.records;
        let mut decoded = Vec::new().into_iter();
        for nth in 0..records.len() {
            self.position = records[nth].offset;
            let left = self.printed.left;
            if left == 0 {
                return Ok(());
            }
            if let Some(decoder) = self.printed.decoder.as_mut().filter(|_| decoded.len() == 0) {
                // A record beyond `--count` gets no warning.
                let wanted = self.options.filter.as_ref().map_or(left, |_| u64::MAX);
                let count = wanted.min((records.len() - nth) as u64) as usize;
                decoded = (decoder.decode(&partition, &mut records[nth..][..count])?).into_iter();
            }
            // Decoded records are large, so each is freed once it is printed.
            let record = mem::take(&mut records[nth]);
            let schemas = decoded.next().unwrap_or_default();
            if self.passes_filter(&partition, &record)? {
                if !take(&record, &schemas)? {
                    return Ok(());
                }
                self.printed.left -= 1;
                self.printed.bar.inc(1);
            }
        }
        self.position = fetched.next_offset;
        Ok(())
    }

    /// Fails if the filter cannot tell, because the record would be missed, and a group would commit it.
    fn passes_filter(&mut self, partition: &str, record: &Record) -> Result<bool, CommandError> {
        let Some(filter) = &self.options.filter else {
            return Ok(true);
        };
        let record = borrowed(record);
        let offset = record.offset;
        let is_match = filter.matches(&record).map_err(|why| {
            let advice = match why {
                Untestable::Undecoded(_) if !self.options.decode => {
                    "--decode reads it if it has a schema"
                }
                _ => SKIP_ADVICE,
            };
            CommandError::failed(format!(
                "the filter cannot test {partition} at offset {offset}: {why}; {advice}"
            ))
        })?;
        let may_miss = !self.options.decode && !is_match && filter.may_miss(&record);
        if may_miss && !mem::replace(&mut self.printed.has_advised_decoding, true) {
            report_error(&format!(
                "warning: the value of {partition} at offset {offset} seems to have a schema; without --decode a text finds \
                 only the strings in it"
            ));
        }
        Ok(is_match)
    }
}
