//! The charts of a page, which share their times and marks.

use std::time::Duration;

use maud::{Html, html};

use super::Chart;

/// Where `charts.js` puts the charts of what `query` names.
pub fn place(query: &[(&str, &str)]) -> Html {
    html! {
        section #charts data-keep data-source=(crate::url("/ui/charts", query)) aria-label="Usage" {
            link rel="stylesheet" href="/ui/assets/charts.css";
            div.toolbar {
                h2 { "Usage" }
                div.buttons {
                    button data-range="1h" aria-pressed="true" { "Last hour" }
                    button data-range="24h" aria-pressed="false" { "24 hours" }
                }
            }
            p.notice.warn #charts-problem hidden {}
            div #timeline {}
            p #charts-reading aria-live="polite" {}
        }
    }
}

/// Times are seconds since 1970.
pub struct Timeline {
    pub start: u64,
    pub step_secs: u64,
    pub steps: u64,
    /// How far the viewer's clock is ahead of UTC.
    pub zone_minutes: i16,
    /// When there may be new values.
    pub refresh: Duration,
    /// Each with its app, or an empty text.
    pub deployments: Vec<(u64, String)>,
    pub charts: Vec<Chart>,
}

impl Timeline {
    pub fn render(&self) -> Html {
        let (axis, steps) = (self.axis(), (0..self.steps).map(|step| self.describe(step)));
        let steps = serde_json::Value::from_iter(steps).to_string();
        html! {
            div.charts data-steps=(steps) data-refresh=(self.refresh.as_millis()) {
                @for chart in &self.charts { (chart.render(&axis)) }
                @if self.charts.is_empty() { p.empty { "There are no samples for this time yet." } }
            }
            @if let Some((time, app)) = self.deployments.last() {
                p.deployments {
                    "Deployments, the latest at " (self.clock(*time))
                    @if !app.is_empty() { " (" (app) ")" }
                }
            }
        }
    }

    fn axis(&self) -> Html {
        let span = self.steps * self.step_secs;
        let x =
            |time: u64| format!("{:.2}%", (time as f64 - self.start as f64) / span as f64 * 100.0);
        let minutes = (self.start..self.start + span).step_by(60);
        html! {
            @for time in minutes.filter(|it| self.local(*it).is_multiple_of(span / 4)) {
                line.grid x1=(x(time)) x2=(x(time)) y2="100%" {}
                text x=(x(time)) y="100%" dy="1.4em" text-anchor="middle" { (self.clock(time)) }
            }
            @for (time, _) in &self.deployments {
                svg.deployment x=(x(*time)) { line y2="100%" {} path d="M-4 -7h8l-4 7z" {} }
            }
        }
    }

    /// For the cursor.
    fn describe(&self, step: u64) -> String {
        let start = self.start + step * self.step_secs;
        let within =
            self.deployments.iter().filter(|it| (start..start + self.step_secs).contains(&it.0));
        let mut apps = Vec::from_iter(within.map(|it| it.1.as_str()));
        apps.dedup();
        match apps[..] {
            [] => self.clock(start),
            [""] => format!("{}, deployment", self.clock(start)),
            _ => format!("{}, deployed {}", self.clock(start), apps.join(", ")),
        }
    }

    fn local(&self, time: u64) -> u64 {
        time.saturating_add_signed(i64::from(self.zone_minutes) * 60)
    }

    fn clock(&self, time: u64) -> String {
        let minutes = self.local(time) / 60;
        format!("{:02}:{:02}", minutes / 60 % 24, minutes % 60)
    }
}
