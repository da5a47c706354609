//! Collects a benchmark's counts and latency histograms, and formats them as text or JSON.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::time::Duration;

use hdrhistogram::Histogram;
use seedlog_base::logging::writer::Style;
use serde_json::{Map, Value, json};

use super::histogram;
use crate::error::CommandError;
use crate::output::print_line;

const QUANTILES: [(&str, f64); 5] = [
    ("p50", 0.5),
    ("p90", 0.9),
    ("p99", 0.99),
    ("p999", 0.999),
    ("max", 1.0),
];

/// The results of one connection, or of all connections merged.
#[derive(Debug, Default)]
pub struct Report {
    records: u64,
    /// Bytes of whole batches, including their headers.
    bytes: u64,
    /// Latencies in microseconds, by the name of the measurement.
    times: BTreeMap<&'static str, Histogram<u64>>,
    /// Further fields of the JSON object.
    fields: Map<String, Value>,
}

impl Report {
    /// Counts one batch.
    pub fn count(&mut self, records: u64, bytes: usize) {
        self.records += records;
        self.bytes += bytes as u64;
    }

    /// The records so far.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// Records one latency sample.
    pub fn time(&mut self, what: &'static str, took: Duration) {
        self.time_each(what, took, 1);
    }

    /// Records the same latency for each of these records.
    pub fn time_each(&mut self, what: &'static str, took: Duration, records: u64) {
        let recorded = self
            .times_of(what)
            .record_n(took.as_micros() as u64, records);
        recorded.expect("the histogram resizes itself");
    }

    /// Adds a field to the JSON object.
    pub fn set(&mut self, name: &str, value: impl Into<Value>) {
        self.fields.insert(name.into(), value.into());
    }

    fn times_of(&mut self, what: &'static str) -> &mut Histogram<u64> {
        self.times
            .entry(what)
            .or_insert_with(|| Histogram::new(3).expect("up to five digits are allowed"))
    }

    /// Merges two reports.
    pub fn with(mut self, other: Report) -> Report {
        self.count(other.records, other.bytes as usize);
        for (what, times) in other.times {
            *self.times_of(what) += times;
        }
        self
    }

    /// Formats the results of a run that took `took`.
    pub fn text(&self, took: Duration, style: Style) -> String {
        let (records, bytes, seconds) = (self.records, self.bytes, took.as_secs_f64());
        let (mb, rate) = (bytes as f64 / 1e6, records as f64 / seconds);
        let mut object = json!({"records": records, "bytes": bytes, "seconds": seconds, "records_per_second": rate, "mb_per_second": mb / seconds});
        let mut lines = format!(
            "{records} records, {mb:.1} MB of batches in {seconds:.2} s: {rate:.0} records/s, {:.1} MB/s",
            mb / seconds
        );
        for (what, times) in &self.times {
            let all = QUANTILES
                .map(|(name, quantile)| (name, times.value_at_quantile(quantile) as f64 / 1e3));
            object[format!("{what}_ms")] =
                Map::from_iter(all.map(|(name, ms)| (name.into(), ms.into()))).into();
            object[format!("{what}_count")] = times.len().into();
            lines += &format!(
                "\n{what}, ms: {}",
                all.map(|(name, ms)| format!("{name}={ms:.2}")).join(" ")
            );
        }
        for (name, value) in &self.fields {
            object[name] = value.clone();
        }
        match style {
            Style::Text => lines,
            Style::Json => object.to_string(),
        }
    }

    /// Draws the latency distributions, but only on a terminal: scripts parse the lines in a pipe.
    pub fn draw(&self, style: Style) -> Result<(), CommandError> {
        match style {
            Style::Text if io::stdout().is_terminal() => {
                print_line(&format!("\n{}", histogram::draw(&self.times)))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_connections_make_one_report() {
        let [even, odd] = [0, 1].map(|first| {
            let mut report = Report::default();
            for nth in (1 + first..=100).step_by(2) {
                report.count(3, 50_000);
                report.time("ack", Duration::from_micros(10 * nth));
            }
            report
        });
        let wanted = "300 records, 5.0 MB of batches in 2.00 s: 150 records/s, 2.5 MB/s\nack, ms: p50=0.50 p90=0.90 p99=0.99 p999=1.00 max=1.00";
        assert_eq!(
            even.with(odd).text(Duration::from_secs(2), Style::Text),
            wanted
        );
    }
}
