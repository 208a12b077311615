//! Durations, sizes and rates of requests, as Marathon's timers, histograms and meters.

use std::sync::Mutex;
use std::time::Duration;

use hdrhistogram::Histogram;
use http::{Method, StatusCode};
use meros_runtime::sync::lock;
use serde_json::{Value, json};
use tokio::time::Instant;

/// Quantiles cover between one and two of these.
const WINDOW: Duration = Duration::from_secs(60);
const QUANTILES: [(&str, f64); 8] = [
    ("min", 0.0),
    ("p50", 0.5),
    ("p75", 0.75),
    ("p95", 0.95),
    ("p98", 0.98),
    ("p99", 0.99),
    ("p999", 0.999),
    ("max", 1.0),
];
/// Moving averages, with their seconds.
const RATES: [(&str, f64); 3] = [("m1_rate", 60.0), ("m5_rate", 300.0), ("m15_rate", 900.0)];
/// In the names of timers. The first is for all methods.
const METHODS: [&str; 5] = ["", ".get", ".post", ".put", ".delete"];

/// Measures the answered requests, except for event streams.
#[derive(Debug, Default)]
pub struct RequestMetrics(Mutex<Measured>);

#[derive(Debug, Default)]
struct Measured {
    micros: [(Distribution, Meter); METHODS.len()],
    bytes: Distribution,
    by_status: [Meter; 5],
}

impl RequestMetrics {
    pub(crate) fn record(&self, method: &Method, status: StatusCode, took: Duration, bytes: usize) {
        let mut all = lock(&self.0);
        for (name, (distribution, meter)) in METHODS.iter().zip(&mut all.micros) {
            if name.get(1..).is_none_or(|name| name.eq_ignore_ascii_case(method.as_str())) {
                distribution.record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
                meter.add(1);
            }
        }
        all.bytes.record(bytes as u64);
        if let Some(meter) = all.by_status.get_mut(usize::from(status.as_u16() / 100 - 1)) {
            meter.add(1);
        }
    }

    /// The durations by their names.
    pub fn timers(&self, prefix: &str) -> Vec<(String, Value)> {
        let timer = |(method, (distribution, meter)): (&str, &mut (Distribution, Meter))| {
            let units = json!({"duration_units": "seconds", "rate_units": "calls/second"});
            (
                format!("{prefix}.http.requests{method}.duration.timer.seconds"),
                distribution.shown(1e6, meter.shown(units)),
            )
        };
        METHODS.into_iter().zip(&mut lock(&self.0).micros).map(timer).collect()
    }

    /// The sizes by their names.
    pub fn histograms(&self, prefix: &str) -> Vec<(String, Value)> {
        vec![(
            format!("{prefix}.http.responses.size.histogram.bytes"),
            lock(&self.0).bytes.shown(1.0, json!({})),
        )]
    }

    /// The rates by their names.
    pub fn meters(&self, prefix: &str) -> Vec<(String, Value)> {
        let meter = |(class, meter): (u8, &mut Meter)| {
            (
                format!("{prefix}.http.responses.{class}xx.rate.meter"),
                meter.shown(json!({"units": "events/second"})),
            )
        };
        (1..).zip(&mut lock(&self.0).by_status).map(meter).collect()
    }

    /// Timers and histograms as summaries. Prometheus computes rates itself.
    pub fn prometheus(&self, prefix: &str) -> String {
        let summary = |(name, shown): (String, Value)| {
            let name = name.replace('.', "_");
            let lines = QUANTILES
                .map(|(key, at)| format!("{name}{{quantile=\"{at}\"}} {}\n", shown[key]))
                .concat();
            format!(
                "# TYPE {name} summary\n{lines}{name}_sum {}\n{name}_count {}\n",
                shown["sum"], shown["count"]
            )
        };
        self.timers(prefix).into_iter().chain(self.histograms(prefix)).map(summary).collect()
    }
}

#[derive(Debug)]
struct Distribution {
    count: u64,
    sum: f64,
    /// Both get each value. The first, which is shown, was emptied one window before the second.
    recent: [Histogram<u32>; 2],
    since: Instant,
}

impl Default for Distribution {
    fn default() -> Self {
        let empty = |()| Histogram::new_with_max(1 << 40, 2).expect("the bounds are constants");
        Self { count: 0, sum: 0.0, recent: [(); 2].map(empty), since: Instant::now() }
    }
}

impl Distribution {
    fn record(&mut self, value: u64) {
        self.forget_old();
        (self.count, self.sum) = (self.count + 1, self.sum + value as f64);
        self.recent.iter_mut().for_each(|it| it.saturating_record(value));
    }

    fn forget_old(&mut self) {
        for _ in 0..(self.since.elapsed().as_secs() / WINDOW.as_secs()).min(2) {
            self.recent[0].reset();
            self.recent.swap(0, 1);
            self.since = Instant::now();
        }
    }

    /// Adds its figures to `fields`, divided by `unit`.
    fn shown(&mut self, unit: f64, mut fields: Value) -> Value {
        self.forget_old();
        let recent = &self.recent[0];
        let quantiles = QUANTILES.map(|(name, at)| (name, recent.value_at_quantile(at) as f64));
        for (name, value) in quantiles.into_iter().chain([
            ("mean", recent.mean()),
            ("stddev", recent.stdev()),
            ("sum", self.sum),
        ]) {
            fields[name] = json!(value / unit);
        }
        fields["count"] = self.count.into();
        fields
    }
}

#[derive(Debug)]
struct Meter {
    count: u64,
    rates: [f64; RATES.len()],
    started: Instant,
    updated: Instant,
}

impl Default for Meter {
    fn default() -> Self {
        Self {
            count: 0,
            rates: Default::default(),
            started: Instant::now(),
            updated: Instant::now(),
        }
    }
}

impl Meter {
    fn add(&mut self, count: u32) {
        let passed = std::mem::replace(&mut self.updated, Instant::now()).elapsed().as_secs_f64();
        for (rate, (_, span)) in self.rates.iter_mut().zip(RATES) {
            *rate = *rate * (-passed / span).exp() + f64::from(count) / span;
        }
        self.count += u64::from(count);
    }

    /// Adds its figures to `fields`.
    fn shown(&mut self, mut fields: Value) -> Value {
        self.add(0);
        RATES.iter().zip(self.rates).for_each(|((name, _), rate)| fields[name] = json!(rate));
        fields["mean_rate"] =
            json!(self.count as f64 / self.started.elapsed().as_secs_f64().max(1.0));
        fields["count"] = self.count.into();
        fields
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn quantiles_and_rates_follow_the_recent_requests() {
        let metrics = RequestMetrics::default();
        metrics.record(&Method::PUT, StatusCode::OK, Duration::from_secs(9), 1);
        for nth in 0..6_000 {
            metrics.record(&Method::GET, StatusCode::OK, Duration::from_millis(nth % 100 + 1), 1);
            tokio::time::advance(Duration::from_millis(100)).await;
        }
        let all = &metrics.timers("m")[0].1;
        for (name, expected) in [("count", 6_001.0), ("p50", 0.05), ("max", 0.1), ("m1_rate", 10.0)]
        {
            assert!((all[name].as_f64().unwrap() / expected - 1.0).abs() < 0.03, "{name}: {all}");
        }
        assert!(
            metrics
                .prometheus("m")
                .contains("m_http_requests_put_duration_timer_seconds_count 1\n")
        );
    }
}
