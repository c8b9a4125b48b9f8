//! Writes metrics in the two text formats that Prometheus reads.
//!
//! Clients that accept OpenMetrics 1.0 get it, and all others get Prometheus text 0.0.4. The two
//! differ in the names of families and in the last line. The samples are the same in both.

use std::fmt::{Display, Write};

use api::metrics::Distribution;
use axum::http::HeaderMap;

use super::catalogue::{Metric, MetricType};
use crate::http::header;

/// An exposition format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    OpenMetrics,
    Text,
}

impl Format {
    /// Picks the format for a request with these headers.
    pub(crate) fn accepted(headers: &HeaderMap) -> Self {
        if header::accepts(headers, "application/openmetrics-text") {
            Self::OpenMetrics
        } else {
            Self::Text
        }
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// A page of metrics that is being written.
#[derive(Debug)]
pub(crate) struct Exposition {
    format: Format,
    text: String,
}

/// One metric's part of the page.
pub(crate) struct Family<'e> {
    metric: &'static Metric,
    text: &'e mut String,
}

impl Exposition {
    /// An empty page.
    pub(crate) fn new(format: Format) -> Self {
        Self { format, text: String::new() }
    }

    /// Begins a metric family. It is written even without samples, so that a page lists all names.
    pub(crate) fn family(&mut self, metric: &'static Metric) -> Family<'_> {
        let (name, kind) = match self.format {
            Format::OpenMetrics => (metric.family(), metric.kind.name()),
            Format::Text if metric.kind == MetricType::Info => {
                (metric.name, MetricType::Gauge.name())
            }
            Format::Text => (metric.name, metric.kind.name()),
        };
        let text = &mut self.text;
        put(text, format_args!("# HELP {name} {}\n# TYPE {name} {kind}\n", metric.help));
        if let (Format::OpenMetrics, Some(unit)) = (self.format, metric.unit()) {
            put(text, format_args!("# UNIT {name} {unit}\n"));
        }
        Family { metric, text }
    }

    /// Writes a metric without labels. It has no sample while its value is unknown.
    pub(crate) fn optional(&mut self, metric: &'static Metric, value: Option<impl Display>) {
        let mut family = self.family(metric);
        if let Some(value) = value {
            family.sample(&[], value);
        }
    }

    /// Returns the whole page.
    pub(crate) fn finish(mut self) -> String {
        if self.format == Format::OpenMetrics {
            self.text.push_str("# EOF\n");
        }
        self.text
    }
}

impl Family<'_> {
    /// Writes a sample. `labels` has the labels' values, in the metric's order.
    pub(crate) fn sample(&mut self, labels: &[&str], value: impl Display) -> &mut Self {
        assert_ne!(
            self.metric.kind,
            MetricType::Histogram,
            "{} has three series",
            self.metric.name
        );
        self.line("", labels, None, value);
        self
    }

    /// Writes the three series of a histogram.
    pub(crate) fn distribution(&mut self, labels: &[&str], read: &Distribution) -> &mut Self {
        assert_eq!(self.metric.kind, MetricType::Histogram, "{} has one series", self.metric.name);
        for (bound, count) in &read.buckets {
            // OpenMetrics requires 1.0 instead of 1, and both formats must yield the same series.
            self.line("_bucket", labels, Some(&format!("{bound:?}")), count);
        }
        self.line("_bucket", labels, Some("+Inf"), read.count);
        self.line("_sum", labels, None, read.sum);
        self.line("_count", labels, None, read.count);
        self
    }

    fn line(&mut self, suffix: &str, values: &[&str], le: Option<&str>, value: impl Display) {
        let Metric { name, labels, .. } = self.metric;
        assert_eq!(labels.len(), values.len(), "wrong number of labels for {name}");
        self.text.extend([name, suffix]);
        let pairs = labels.iter().copied().zip(values.iter().copied());
        let mut open = "{";
        for (label, value) in pairs.chain(le.map(|bound| ("le", bound))) {
            self.text.extend([open, label, "=\""]);
            put_escaped(self.text, value);
            self.text.push('"');
            open = ",";
        }
        let close = if open == "," { "}" } else { "" };
        put(self.text, format_args!("{close} {value}\n"));
    }
}

/// Writes a label's value for use between quotes.
fn put_escaped(text: &mut String, value: &str) {
    for character in value.chars() {
        match character {
            '\\' | '"' | '\n' => text.extend(character.escape_default()),
            _ => text.push(character),
        }
    }
}

fn put(text: &mut String, what: std::fmt::Arguments<'_>) {
    text.write_fmt(what).expect("writing to a string cannot fail");
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;
    use axum::http::header::ACCEPT;

    use super::*;

    const STEPS: Metric = Metric {
        name: "rdb_steps_total",
        kind: MetricType::Counter,
        labels: &["who"],
        help: "Steps.",
    };
    const PAUSE: Metric = Metric {
        name: "rdb_pause_seconds",
        kind: MetricType::Histogram,
        labels: &[],
        help: "Pauses.",
    };
    const RELEASE: Metric =
        Metric { name: "rdb_release_info", kind: MetricType::Info, labels: &[], help: "Release." };

    fn page(format: Format) -> String {
        let mut page = Exposition::new(format);
        page.family(&STEPS).sample(&["a \"b\\\n"], 3);
        let read = Distribution { buckets: vec![(0.5, 1), (1.0, 2)], count: 3, sum: 4.25 };
        page.family(&PAUSE).distribution(&[], &read);
        page.family(&RELEASE).sample(&[], 1);
        page.finish()
    }

    #[test]
    fn both_formats_show_the_same_samples() {
        let text = page(Format::Text);
        assert_eq!(
            text,
            concat!(
                "# HELP rdb_steps_total Steps.\n",
                "# TYPE rdb_steps_total counter\n",
                "rdb_steps_total{who=\"a \\\"b\\\\\\n\"} 3\n",
                "# HELP rdb_pause_seconds Pauses.\n",
                "# TYPE rdb_pause_seconds histogram\n",
                "rdb_pause_seconds_bucket{le=\"0.5\"} 1\n",
                "rdb_pause_seconds_bucket{le=\"1.0\"} 2\n",
                "rdb_pause_seconds_bucket{le=\"+Inf\"} 3\n",
                "rdb_pause_seconds_sum 4.25\n",
                "rdb_pause_seconds_count 3\n",
                "# HELP rdb_release_info Release.\n",
                "# TYPE rdb_release_info gauge\n",
                "rdb_release_info 1\n",
            )
        );
        let open = page(Format::OpenMetrics);
        for line in [
            "# TYPE rdb_steps counter",
            "# TYPE rdb_release info",
            "# UNIT rdb_pause_seconds seconds",
        ] {
            assert!(open.lines().any(|it| it == line), "{line} in {open}");
        }
        assert!(open.ends_with("# EOF\n"), "{open}");
        let samples = |page: &str| -> Vec<String> {
            page.lines().filter(|it| !it.starts_with('#')).map(str::to_owned).collect()
        };
        assert_eq!(samples(&open), samples(&text));
    }

    #[test]
    fn a_client_that_accepts_openmetrics_gets_it() {
        let format = |accept: &'static str| {
            let accept = HeaderValue::from_static(accept);
            Format::accepted(&HeaderMap::from_iter([(ACCEPT, accept)]))
        };
        let prometheus =
            "application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5";
        assert_eq!(format(prometheus), Format::OpenMetrics);
        assert_eq!(format("text/plain;version=0.0.4, */*;q=0.1"), Format::Text);
        assert_eq!(Format::accepted(&HeaderMap::new()), Format::Text);
    }
}
