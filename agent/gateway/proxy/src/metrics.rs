//! Counters, and their text for Prometheus.

use std::fmt::{Display, Write as _};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use meros_link::usage::LATENCY_BOUNDS_MS;

use crate::routing::Route;
use crate::sync::lock;

pub(crate) const BUCKETS: usize = LATENCY_BOUNDS_MS.len() + 1;

#[derive(Default)]
pub(crate) struct Totals {
    pub(crate) refused_connections: AtomicU64,
    pub(crate) failed_handshakes: AtomicU64,
    pub(crate) unrouted_requests: AtomicU64,
    pub(crate) dropped_log_lines: AtomicU64,
}

#[derive(Default, Clone, PartialEq)]
pub(crate) struct RouteMetrics {
    /// 1xx to 5xx.
    answers: [u64; 5],
    latencies: [u64; BUCKETS],
    latency_sum: Duration,
    pub(crate) retries: u64,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
}

impl RouteMetrics {
    pub(crate) fn count(&mut self, status: u16, latency: Duration) {
        self.answers[usize::from(status / 100).clamp(1, 5) - 1] += 1;
        self.latencies[bucket(latency)] += 1;
        self.latency_sum += latency;
    }
}

pub(crate) fn bucket(latency: Duration) -> usize {
    LATENCY_BOUNDS_MS.iter().take_while(|it| latency > Duration::from_millis((**it).into())).count()
}

pub(crate) fn render(
    gauges: &[(&str, &str, u64)],
    totals: &Totals,
    routes: &[Arc<Route>],
) -> String {
    let mut text = Text::default();
    for (name, help, value) in gauges.iter().chain(&[("routes", "Routes.", routes.len() as u64)]) {
        text.begin(name, "gauge", help).add("", value);
    }
    for (name, help, value) in [
        ("refused_connections_total", "Connections beyond a limit.", &totals.refused_connections),
        (
            "failed_handshakes_total",
            "Connections with bad TLS or PROXY headers.",
            &totals.failed_handshakes,
        ),
        ("unrouted_requests_total", "Requests that no route took.", &totals.unrouted_requests),
        (
            "dropped_log_lines_total",
            "Lines that the access log was too slow for.",
            &totals.dropped_log_lines,
        ),
    ] {
        text.begin(name, "counter", help).add("", value.load(Relaxed));
    }
    let all = routes.iter().map(|it| (format!("route={:?}", it.key), lock(&it.metrics).clone()));
    render_routes(&mut text, &Vec::from_iter(all.filter(|it| it.1 != RouteMetrics::default())));
    text.text
}

fn render_routes(text: &mut Text, routes: &[(String, RouteMetrics)]) {
    text.begin("requests_total", "counter", "Finished requests, by the class of their status.");
    for (route, metrics) in routes {
        for (class, count) in (1..).zip(metrics.answers) {
            text.add(format_args!("{{{route},code=\"{class}xx\"}}"), count);
        }
    }
    let mut counter = |name, help, value: fn(&RouteMetrics) -> u64| {
        text.begin(name, "counter", help);
        routes.iter().for_each(|(route, it)| text.add(format_args!("{{{route}}}"), value(it)));
    };
    counter("retries_total", "Attempts after a failed one.", |it| it.retries);
    counter("received_bytes_total", "Bytes in the bodies of requests.", |it| it.received_bytes);
    counter("sent_bytes_total", "Bytes in the bodies of answers.", |it| it.sent_bytes);
    text.begin("latency_seconds", "histogram", "Time until the headers of the answer.");
    let bounds = LATENCY_BOUNDS_MS.map(|it| (f64::from(it) / 1e3).to_string());
    for (route, metrics) in routes {
        let mut sum = 0;
        for (bound, count) in
            bounds.iter().map(String::as_str).chain(["+Inf"]).zip(metrics.latencies)
        {
            sum += count;
            text.add(format_args!("_bucket{{{route},le=\"{bound}\"}}"), sum);
        }
        text.add(format_args!("_sum{{{route}}}"), metrics.latency_sum.as_secs_f64());
        text.add(format_args!("_count{{{route}}}"), sum);
    }
}

#[derive(Default)]
struct Text {
    text: String,
    name: String,
}

impl Text {
    fn begin(&mut self, name: &str, kind: &str, help: &str) -> &mut Self {
        self.name = format!("meros_gateway_{name}");
        let _ = writeln!(self.text, "# HELP {0} {help}\n# TYPE {0} {kind}", self.name);
        self
    }

    fn add(&mut self, suffix: impl Display, value: impl Display) {
        let _ = writeln!(self.text, "{}{suffix} {value}", self.name);
    }
}
