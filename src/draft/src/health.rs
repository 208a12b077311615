//! Docker's health checks as Marathon's.

use std::time::Duration;

use meros_api::workload::HealthCheck;

use crate::units::seconds;

/// The settings of a check beside its command. For Docker, 0 means the default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Timing {
    pub interval: Option<Duration>,
    pub timeout: Option<Duration>,
    pub retries: Option<u32>,
    pub start_period: Option<Duration>,
    pub start_interval: Option<Duration>,
}

impl Timing {
    /// An entry of `healthChecks` that runs the shell command `command`, with Docker's defaults.
    pub fn command_check(&self, command: &str) -> HealthCheck {
        let time = |time: Option<Duration>, default| {
            time.map(seconds).filter(|it| *it > 0).unwrap_or(default)
        };
        let interval = time(self.interval, 30);
        // Docker first checks after one interval. An earlier check speeds deployments up, and doesn't count.
        let mut check = HealthCheck {
            protocol: "COMMAND".into(),
            interval_seconds: interval.into(),
            timeout_seconds: time(self.timeout, 30).into(),
            max_consecutive_failures: self.retries.filter(|it| *it > 0).map_or(3, u64::from).into(),
            delay_seconds: time(self.start_interval, 5).min(interval).into(),
            grace_period_seconds: time(self.start_period, 0).saturating_add(interval).into(),
            ..HealthCheck::default()
        };
        check.command.value.set(command);
        check
    }

    /// The value of the label that asks for the image's check. It keeps the other settings of `before`.
    pub fn image_label(&self, before: &str) -> String {
        let time = |time: Option<Duration>| time.map(|it| format!("{}s", seconds(it)));
        let mut settings = Vec::from_iter(
            before.split(',').filter(|it| it.contains('=')).map(|it| it.trim().to_owned()),
        );
        for (name, value) in [
            ("interval", time(self.interval)),
            ("timeout", time(self.timeout)),
            ("retries", self.retries.map(|it| it.to_string())),
            ("start-period", time(self.start_period)),
            ("start-interval", time(self.start_interval)),
        ] {
            let Some(value) = value else { continue };
            let place = settings.iter().position(|it| it.split('=').next() == Some(name));
            match (place, matches!(&*value, "0" | "0s")) {
                (Some(place), true) => drop(settings.remove(place)),
                (Some(place), false) => settings[place] = format!("{name}={value}"),
                (None, true) => {}
                (None, false) => settings.push(format!("{name}={value}")),
            }
        }
        if settings.is_empty() { "true".to_owned() } else { settings.join(",") }
    }
}

/// Such a label, saying whether a task that keeps failing the check is killed.
pub fn with_kills(label: &str, kills: bool) -> String {
    let others = label.split(',').filter(|it| it.contains('=') && !it.starts_with("kill="));
    let settings = Vec::from_iter(others.chain((!kills).then_some("kill=false")));
    if settings.is_empty() { "true".to_owned() } else { settings.join(",") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_label_for_an_image_s_check_names_only_what_is_overridden() {
        assert_eq!(Timing::default().image_label(""), "true");
        let (interval, timeout) = (Some(Duration::from_secs(90)), Some(Duration::ZERO));
        let timing = Timing { interval, timeout, ..Timing::default() };
        assert_eq!(timing.image_label("true"), "interval=90s");
        assert_eq!(
            timing.image_label("interval=1s,timeout=2s,retries=9"),
            "interval=90s,retries=9"
        );
    }
}
