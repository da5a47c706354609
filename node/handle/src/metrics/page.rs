//! Writes families of metrics through the OpenMetrics encoder.

use std::fmt;

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, MetricEncoder,
    NoLabelSet,
};
use prometheus_client::metrics::MetricType;

use crate::metrics::histogram::Histogram;

/// The response to one scrape, while it is written. Each method writes one family.
pub struct Page<'a>(pub DescriptorEncoder<'a>);

fn counter(mut encoder: MetricEncoder, value: impl EncodeCounterValue) -> fmt::Result {
    encoder.encode_counter::<NoLabelSet, _, u64>(&value, None)
}

fn histogram(mut encoder: MetricEncoder, value: &Histogram) -> fmt::Result {
    let buckets = value.buckets();
    let count = buckets.iter().map(|it| it.1).sum();
    encoder.encode_histogram::<NoLabelSet>(value.sum(), count, &buckets, None)
}

impl Page<'_> {
    fn family<L: EncodeLabelSet, V>(
        &mut self,
        (name, help, kind): (&str, &str, MetricType),
        rows: impl IntoIterator<Item = (L, V)>,
        write: impl Fn(MetricEncoder, V) -> fmt::Result,
    ) -> fmt::Result {
        let mut rows = rows.into_iter().peekable();
        if rows.peek().is_none() {
            return Ok(());
        }
        let mut family = self.0.encode_descriptor(name, help, None, kind)?;
        rows.try_for_each(|(labels, value)| write(family.encode_family(&labels)?, value))
    }

    pub fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.0
            .encode_descriptor(name, help, None, MetricType::Gauge)?
            .encode_gauge(&value)
    }

    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        rows: impl IntoIterator<Item = (impl EncodeLabelSet, impl EncodeGaugeValue)>,
    ) -> fmt::Result {
        self.family(
            (name, help, MetricType::Gauge),
            rows,
            |mut encoder, value| encoder.encode_gauge(&value),
        )
    }

    /// The encoder appends `_total` to the name.
    pub fn counter(
        &mut self,
        name: &str,
        help: &str,
        value: impl EncodeCounterValue,
    ) -> fmt::Result {
        counter(
            self.0
                .encode_descriptor(name, help, None, MetricType::Counter)?,
            value,
        )
    }

    pub fn counters(
        &mut self,
        name: &str,
        help: &str,
        rows: impl IntoIterator<Item = (impl EncodeLabelSet, u64)>,
    ) -> fmt::Result {
        self.family((name, help, MetricType::Counter), rows, counter)
    }

    pub fn histogram(&mut self, name: &str, help: &str, value: &Histogram) -> fmt::Result {
        histogram(
            self.0
                .encode_descriptor(name, help, None, MetricType::Histogram)?,
            value,
        )
    }

    pub fn histograms<'h>(
        &mut self,
        name: &str,
        help: &str,
        rows: impl IntoIterator<Item = (impl EncodeLabelSet, &'h Histogram)>,
    ) -> fmt::Result {
        self.family((name, help, MetricType::Histogram), rows, histogram)
    }
}
