//! Tables of metrics. A row has the help as its comment, then the name and the value.

use std::fmt;

use prometheus_client::{
    encoding::{
        DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelValue, EncodeMetric,
    },
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
};

/// Encodes values that are read at the scrape, or returns the error. A row begins with the function of this file that encodes it.
macro_rules! encode {
    ($encoder:ident; $(#[doc = $help:literal] $kind:ident $name:literal = $value:expr;)*) => {
        $(super::encode::$kind($encoder, ($name, $help.trim_start()), $value)?;)*
    };
}

/// Registers metrics that are updated as things happen.
macro_rules! register {
    ($registry:ident; $(#[doc = $help:literal] $name:literal = $metric:expr;)*) => {
        $($registry.register($name, $help.trim_start(), $metric);)*
    };
}

pub(super) use {encode, register};

/// The name and the help of a metric.
type Description<'a> = (&'a str, &'a str);

/// Encodes a gauge.
pub(super) fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): Description<'_>,
    value: impl EncodeGaugeValue,
) -> fmt::Result {
    ConstGauge::new(value).encode(encoder.encode_descriptor(name, help, None, MetricType::Gauge)?)
}

/// Encodes a gauge for each value of a label.
pub(super) fn gauges<L: EncodeLabelValue>(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): Description<'_>,
    (label, values): (&str, impl IntoIterator<Item = (L, u64)>),
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (of, value) in values {
        ConstGauge::new(value).encode(metric.encode_family(&[(label, of)])?)?;
    }
    Ok(())
}

/// Encodes a counter. The encoder appends `_total` to its name.
pub(super) fn counter(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): Description<'_>,
    value: impl EncodeCounterValue,
) -> fmt::Result {
    let metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    ConstCounter::new(value).encode(metric)
}

/// Encodes a counter for each value of a label.
pub(super) fn counters<L: EncodeLabelValue, V: EncodeCounterValue>(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help): Description<'_>,
    (label, values): (&str, impl IntoIterator<Item = (L, V)>),
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (of, value) in values {
        ConstCounter::new(value).encode(metric.encode_family(&[(label, of)])?)?;
    }
    Ok(())
}
