//! Prometheus's text format: the description and type of each metric, followed by its samples.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::host;

pub const MEDIA_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Never decreases while the role runs.
    Counter,
    Gauge,
    /// A [`Timer`](super::Timer), whose keys become one summary.
    Timer,
}

/// Describes the metric of one or more keys.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    /// The key. Variable parts are labels in braces: `roles/{role}/active`.
    pub key: &'static str,
    pub kind: Kind,
    /// One line.
    pub help: &'static str,
}

impl Metric {
    pub const fn new(key: &'static str, kind: Kind, help: &'static str) -> Self {
        Self { key, kind, help }
    }

    pub const fn gauge(key: &'static str, help: &'static str) -> Self {
        Self::new(key, Kind::Gauge, help)
    }
}

/// Samples with labels, in any order.
#[derive(Debug, Default)]
pub struct Samples(BTreeMap<&'static str, (Metric, String)>);

impl Samples {
    /// The key of `metric` is its name. A sample without a value is left out.
    pub fn add(&mut self, metric: Metric, labels: &[(&str, &str)], value: impl Into<Option<f64>>) {
        if let Some(value) = value.into() {
            let lines = &mut self.0.entry(metric.key).or_insert((metric, String::new())).1;
            writeln!(lines, "{}{} {value}", metric.key, braced(labels))
                .expect("a string takes all that is written");
        }
    }

    pub fn into_text(self) -> String {
        self.0.into_values().map(|(metric, lines)| heading(metric.key, &metric) + &lines).collect()
    }
}

fn heading(name: &str, metric: &Metric) -> String {
    let kind = match metric.kind {
        Kind::Counter => "counter",
        Kind::Gauge => "gauge",
        Kind::Timer => "summary",
    };
    format!("# HELP {name} {}\n# TYPE {name} {kind}\n", metric.help)
}

/// Finds the metric of a key, including those of the host, and the key's labels.
pub fn describe<'m, 'k>(
    metrics: &'m [Metric],
    key: &'k str,
) -> Option<(&'m Metric, Vec<(&'static str, &'k str)>)> {
    metrics.iter().chain(host::METRICS).find_map(|metric| Some((metric, labels(metric, key)?)))
}

/// Formats the values of all described metrics, including those of the host. `name` converts a key
/// without labels, such as `master/tasks_running`, to a metric's name.
pub fn prometheus(
    metrics: &[Metric],
    numbers: &BTreeMap<String, f64>,
    name: impl Fn(&str) -> String,
) -> String {
    let mut samples: BTreeMap<&str, (&Metric, Vec<String>)> = BTreeMap::new();
    for (key, value) in numbers {
        let Some((metric, labels)) = describe(metrics, key) else { continue };
        let bare = sanitized(&name(&without_labels(metric.key)));
        let sample = match metric.kind {
            Kind::Counter | Kind::Gauge => Some(format!("{bare}{} {value}", braced(&labels))),
            Kind::Timer => part_of_timer(&bare, &labels, *value),
        };
        samples.entry(metric.key).or_insert((metric, Vec::new())).1.extend(sample);
    }
    let mut text = String::new();
    for (key, (metric, samples)) in samples {
        text += &heading(&sanitized(&name(&without_labels(key))), metric);
        for sample in samples {
            text.push_str(&sample);
            text.push('\n');
        }
    }
    text
}

/// The labels of a key, or `None` if it doesn't belong to this metric.
fn labels<'k>(metric: &Metric, key: &'k str) -> Option<Vec<(&'static str, &'k str)>> {
    if metric.kind == Kind::Timer {
        let part = key.strip_prefix(metric.key)?;
        return match part.strip_prefix('/') {
            Some(part) => Some(vec![("part", part)]),
            None => part.is_empty().then(Vec::new),
        };
    }
    let Some((before, rest)) = metric.key.split_once('{') else {
        return (metric.key == key).then(Vec::new);
    };
    let (mut rest, mut key) = (rest, key.strip_prefix(before)?);
    let mut labels = Vec::new();
    while let Some((label, after)) = rest.split_once('}') {
        let (between, next) = match after.split_once('{') {
            Some((between, next)) => (between, next),
            None => (after, ""),
        };
        // A role may contain slashes, so search from the end.
        let at = match next {
            "" => key.strip_suffix(between)?.len(),
            _ => key.rfind(between)?,
        };
        labels.push((label, &key[..at]));
        key = &key[at + between.len()..];
        rest = next;
    }
    Some(labels)
}

/// Converts `a/{role}/b` to `a/b`.
fn without_labels(key: &str) -> String {
    let parts = key.split('/').filter(|part| !part.starts_with('{'));
    parts.collect::<Vec<_>>().join("/")
}

fn sanitized(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

fn braced(labels: &[(&str, &str)]) -> String {
    if labels.is_empty() {
        return String::new();
    }
    let escaped = |text: &str| text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
    let one = |(label, value): &(&str, &str)| format!("{label}=\"{}\"", escaped(value));
    format!("{{{}}}", labels.iter().map(one).collect::<Vec<_>>().join(","))
}

/// A summary consists of quantiles, a sum and a count.
fn part_of_timer(name: &str, labels: &[(&str, &str)], value: f64) -> Option<String> {
    let quantile = |part: &str| format!("{name}{{quantile=\"{part}\"}} {value}");
    Some(match labels.first().map(|(_, part)| *part)? {
        "p50" => quantile("0.5"),
        "p90" => quantile("0.9"),
        "p95" => quantile("0.95"),
        "p99" => quantile("0.99"),
        "p999" => quantile("0.999"),
        "p9999" => quantile("0.9999"),
        part @ ("sum" | "count") => format!("{name}_{part} {value}"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const METRICS: &[Metric] = &[
        Metric { key: "m/uptime_secs", kind: Kind::Gauge, help: "Up since." },
        Metric { key: "m/roles/{role}/share", kind: Kind::Gauge, help: "Share." },
        Metric {
            key: "m/quota/{role}/resources/{resource}/limit",
            kind: Kind::Gauge,
            help: "Limit.",
        },
        Metric { key: "m/store_ms", kind: Kind::Timer, help: "Time." },
    ];

    #[test]
    fn variable_parts_of_a_key_become_labels() {
        for (key, found) in [
            ("m/uptime_secs", Some(vec![])),
            ("m/uptime", None),
            ("m/roles/eng/web/share", Some(vec![("role", "eng/web")])),
            ("m/roles/*/share", Some(vec![("role", "*")])),
            ("m/roles/eng/other", None),
            (
                "m/quota/a/resources/b/resources/cpus/limit",
                Some(vec![("role", "a/resources/b"), ("resource", "cpus")]),
            ),
            ("m/store_ms", Some(vec![])),
            ("m/store_ms/p99", Some(vec![("part", "p99")])),
            ("m/store_msx", None),
        ] {
            assert_eq!(describe(METRICS, key).map(|(_, labels)| labels), found, "{key}");
        }
    }

    #[test]
    fn a_metric_is_described_once_before_all_its_samples() {
        let numbers = [
            ("m/roles/a\"/share", 0.5),
            ("m/roles/b/share", 0.25),
            ("m/uptime_secs", 3.0),
            ("m/store_ms", 1.0),
            ("m/store_ms/p50", 2.0),
            ("m/store_ms/count", 7.0),
            ("unknown", 1.0),
        ];
        let numbers = numbers.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        assert_eq!(
            prometheus(METRICS, &numbers, |key| format!("x/{key}")),
            "# HELP x_m_roles_share Share.\n\
             # TYPE x_m_roles_share gauge\n\
             x_m_roles_share{role=\"a\\\"\"} 0.5\n\
             x_m_roles_share{role=\"b\"} 0.25\n\
             # HELP x_m_store_ms Time.\n\
             # TYPE x_m_store_ms summary\n\
             x_m_store_ms_count 7\n\
             x_m_store_ms{quantile=\"0.5\"} 2\n\
             # HELP x_m_uptime_secs Up since.\n\
             # TYPE x_m_uptime_secs gauge\n\
             x_m_uptime_secs 3\n"
        );
    }
}
