//! Draws latency distributions as text, side by side, in logarithmic buckets.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;

/// The upper bounds of the first buckets, in microseconds. Each later decade repeats them.
const BOUNDS: [u64; 6] = [10, 15, 20, 30, 50, 70];
/// The longest bar, in characters. Two distributions fit into 80 columns.
const WIDTH: usize = 24;
const EIGHTHS: [&str; 8] = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"];

/// The exclusive upper bound of a bucket, in microseconds.
fn bound(bucket: usize) -> u64 {
    let decade = 10u64.saturating_pow((bucket / BOUNDS.len()) as u32);
    BOUNDS[bucket % BOUNDS.len()].saturating_mul(decade)
}

/// The number of samples in each bucket that has any.
fn buckets(times: &Histogram<u64>) -> BTreeMap<usize, u64> {
    let (mut counts, mut bucket) = (BTreeMap::new(), 0);
    for step in times.iter_recorded() {
        while bound(bucket) <= step.value_iterated_to() {
            bucket += 1;
        }
        *counts.entry(bucket).or_default() += step.count_at_value();
    }
    counts
}

/// A bucket's share of all samples, and its bar. One sample is enough for a bar, so that outliers show.
fn cell(counts: &BTreeMap<usize, u64>, bucket: usize) -> String {
    let Some(&count) = counts.get(&bucket) else {
        return String::new();
    };
    let share = match 100.0 * count as f64 / counts.values().sum::<u64>() as f64 {
        ..0.1 => "<0.1".into(),
        percent => format!("{percent:.1}"),
    };
    let fullest = counts.values().fold(count, |most, it| most.max(*it));
    let eighths = (count * 8 * WIDTH as u64).div_ceil(fullest) as usize;
    format!(
        "{share:>5}% {}{}",
        "█".repeat(eighths / 8),
        EIGHTHS[eighths % 8]
    )
}

fn row(label: &str, cells: impl Iterator<Item = String>) -> String {
    let cells = String::from_iter(cells.map(|it| format!("  {it:width$}", width = WIDTH + 7)));
    format!("{label:>8}{cells}").trim_end().into()
}

/// Draws one column for each distribution of microseconds, from the first bucket with a sample to the last.
pub fn draw(times: &BTreeMap<&str, Histogram<u64>>) -> String {
    let columns = Vec::from_iter(times.values().map(buckets));
    let used = columns.iter().flat_map(|it| it.keys().copied());
    let mut rows = vec![row("ms", times.keys().map(|it| format!("{:7}{it}", "")))];
    if let Some((first, last)) = used.clone().min().zip(used.max()) {
        rows.extend((first..=last).map(|bucket| {
            let label = format!("< {}", bound(bucket) as f64 / 1e3);
            row(&label, columns.iter().map(|it| cell(it, bucket)))
        }));
    }
    rows.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(samples: &[(u64, u64)]) -> Histogram<u64> {
        let mut times = Histogram::new(3).expect("three digits");
        for (micros, count) in samples {
            times.record_n(*micros, *count).expect("recorded");
        }
        times
    }

    #[test]
    fn distributions_share_their_rows_and_one_outlier_shows() {
        let ack = times(&[(500, 1_000), (699, 1_000), (700, 999), (2_500, 1)]);
        let end_to_end = times(&[(1_200, 10), (4_000, 1)]);
        let wanted = [
            "      ms         ack                              end_to_end",
            "   < 0.7   66.7% ████████████████████████",
            "     < 1   33.3% ████████████",
            "   < 1.5                                    90.9% ████████████████████████",
            "     < 2",
            "     < 3   <0.1% ▏",
            "     < 5                                     9.1% ██▌",
        ];
        let drawn = draw(&BTreeMap::from([("ack", ack), ("end_to_end", end_to_end)]));
        assert_eq!(Vec::from_iter(drawn.lines()), wanted);
    }

    #[test]
    fn no_samples_give_no_buckets_and_zero_has_one() {
        let rows = |samples| {
            draw(&BTreeMap::from([("ack", times(samples))]))
                .lines()
                .count()
        };
        assert_eq!([rows(&[]), rows(&[(0, 1)])], [1, 2]);
    }
}
