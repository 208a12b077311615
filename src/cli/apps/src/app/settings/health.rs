//! `--health-...`: how Marathon learns whether an instance works.

use std::time::Duration;

use meros_api::workload::{Field, HealthCheck};
use meros_cli_shared::failure::Failure;
use meros_draft::Draft;
use meros_draft::health::Timing;
use meros_draft::ports::published;
use meros_draft::units::{duration, seconds};
use meros_proto::labels::IMAGE_HEALTHCHECK;

/// A health check, as `docker service create` names its parts.
#[derive(Debug, clap::Args)]
pub(super) struct HealthFlags {
    /// Shell command that succeeds in a healthy instance [default: the image's HEALTHCHECK]
    #[arg(
        long,
        help_heading = "Health check",
        value_name = "COMMAND",
        conflicts_with = "health_http"
    )]
    health_cmd: Option<String>,
    /// Path that a healthy instance answers with 200 to 399, on its first port or on PORT
    #[arg(long, help_heading = "Health check", value_name = "[PORT]/PATH")]
    health_http: Option<String>,
    /// Time between two checks
    #[arg(long, help_heading = "Health check", value_name = "TIME", value_parser = duration)]
    health_interval: Option<Duration>,
    /// Time after which a check without an answer has failed
    #[arg(long, help_heading = "Health check", value_name = "TIME", value_parser = duration)]
    health_timeout: Option<Duration>,
    /// Replace an instance after so many failures in a row; 0: never
    #[arg(long, help_heading = "Health check", value_name = "N")]
    health_retries: Option<u32>,
    /// Time after the start in which failures don't count [default: 5m, or the image's]
    #[arg(long, help_heading = "Health check", value_name = "TIME", value_parser = duration)]
    health_start_period: Option<Duration>,
    /// Time from the start to the first check; with the image's check, between checks in the start period
    #[arg(long, help_heading = "Health check", value_name = "TIME", value_parser = duration)]
    health_start_interval: Option<Duration>,
    /// Have no health check, also not the image's
    #[arg(long, help_heading = "Health check")]
    no_healthcheck: bool,
}

impl HealthFlags {
    /// Sets the app's health check, or changes the one that it has.
    ///
    /// # Errors
    /// There is no check to change, or no port to ask.
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        if self.no_healthcheck {
            draft.edit("--no-healthcheck").health_checks.clear();
            if draft.labels.contains_key(IMAGE_HEALTHCHECK) {
                draft.set_label(IMAGE_HEALTHCHECK, None, "--no-healthcheck");
            }
        }
        if let Some(command) = &self.health_cmd {
            let checks = Vec::from_iter(self.command_check(draft, command));
            draft.edit("--health-cmd").health_checks.set(checks);
        }
        if let Some(place) = &self.health_http {
            let check = http_check(draft, place)?;
            draft.edit("--health-http").health_checks.set([check]);
        }
        let count = draft.health_checks.len();
        if count == 0 && draft.has_image() && !self.no_healthcheck {
            self.use_image_check(draft);
            return Ok(());
        }
        // Marathon makes these checks itself, from the start on.
        let is_marathon_s =
            |it: &HealthCheck| matches!(it.protocol.as_str(), "HTTP" | "HTTPS" | "TCP");
        if self.health_start_interval.is_some() && draft.health_checks.iter().all(is_marathon_s) {
            return Err(Failure::new(
                "--health-start-interval needs --health-cmd or an image's check",
            ));
        }
        let whole_seconds = |time: Option<Duration>| time.map(seconds);
        let settings: [(&str, &str, Setting, Option<u64>); 5] = [
            (
                "--health-interval",
                "intervalSeconds",
                |it| &mut it.interval_seconds,
                whole_seconds(self.health_interval),
            ),
            (
                "--health-timeout",
                "timeoutSeconds",
                |it| &mut it.timeout_seconds,
                whole_seconds(self.health_timeout),
            ),
            (
                "--health-retries",
                "maxConsecutiveFailures",
                |it| &mut it.max_consecutive_failures,
                self.health_retries.map(u64::from),
            ),
            (
                "--health-start-period",
                "gracePeriodSeconds",
                |it| &mut it.grace_period_seconds,
                whole_seconds(self.health_start_period),
            ),
            (
                "--health-start-interval",
                "delaySeconds",
                |it| &mut it.delay_seconds,
                whole_seconds(self.health_start_interval),
            ),
        ];
        for (option, name, field, value) in settings {
            let Some(value) = value else { continue };
            if count == 0 {
                return Err(Failure::new(format!("{option} needs --health-cmd or --health-http")));
            }
            for index in 0..count {
                field(&mut draft.edit(option).health_checks[index]).set(value);
                draft.name(format!("/healthChecks({index})/{name}"), option);
            }
        }
        Ok(())
    }

    fn timing(&self) -> Timing {
        Timing {
            interval: self.health_interval,
            timeout: self.health_timeout,
            retries: self.health_retries,
            start_period: self.health_start_period,
            start_interval: self.health_start_interval,
        }
    }

    /// Another command keeps the times of the old one. An empty one returns to the image's check.
    fn command_check(&self, draft: &Draft, command: &str) -> Option<HealthCheck> {
        let old = draft.health_checks.iter().find(|it| *it.protocol == "COMMAND");
        let mut check = old.cloned().unwrap_or_else(|| {
            let mut check = self.timing().command_check(command);
            // Marathon's start period is longer than Docker's, and scripts for slow apps rely on it.
            check.grace_period_seconds.unset();
            check
        });
        check.command.unset();
        check.command.value.set(command);
        (!command.is_empty()).then_some(check)
    }

    /// An app that exists gets it only if an option asks for it.
    fn use_image_check(&self, draft: &mut Draft) {
        let timing = self.timing();
        if draft.is_new() || self.health_cmd.is_some() || timing != Timing::default() {
            let mut label =
                timing.image_label(draft.labels.of(IMAGE_HEALTHCHECK).unwrap_or_default());
            if let Some(retries) = self.health_retries {
                label = meros_draft::health::with_kills(&label, retries > 0);
            }
            draft.set_label(IMAGE_HEALTHCHECK, Some(&label), "--health-...");
        }
    }
}

/// Selects a number in a check.
type Setting = fn(&mut HealthCheck) -> &mut Field<u64>;

/// A check that Marathon itself makes at the agent's port, so that it works in any network.
fn http_check(draft: &mut Draft, place: &str) -> Result<HealthCheck, Failure> {
    let (port, path) = place.split_at(place.find('/').unwrap_or(place.len()));
    if path.is_empty() {
        return Err(Failure::new(
            "--health-http: expecting a path, such as /health or 8080/health",
        ));
    }
    let port = match port {
        "" => None,
        port => Some(port.parse().map_err(|_| {
            Failure::new(format!("--health-http: {port:?} is neither a port nor a path"))
        })?),
    };
    if let Some(port) = port
        && !draft.has_host_network()
        && port_index(draft, Some(port)).is_none()
    {
        published(&port.to_string())
            .and_then(|it| it.private().add_mappings(draft, "--health-http"))
            .map_err(|why| Failure::new(format!("--health-http: {why}")))?;
    }
    let index = port_index(draft, port).ok_or_else(|| match port {
        Some(port) => Failure::new("--health-http: the port to ask isn't published")
            .hint(format!("publish it with --publish {port}")),
        None => Failure::new("--health-http: the app has no port")
            .hint(format!("name the one to ask, as in 8080{path}")),
    })?;
    let (protocol, path, port_index) = ("HTTP".into(), path.into(), index.into());
    Ok(HealthCheck { protocol, path, port_index, ..HealthCheck::default() })
}

/// The position of `port` among the app's ports, or of the first one.
fn port_index(draft: &Draft, port: Option<u16>) -> Option<usize> {
    let has_default_port = draft.has_host_network() && !draft.port_definitions.is_given();
    match port {
        Some(_) => draft.ports().position(|one| one.number() == port),
        None => (has_default_port || draft.ports().next().is_some()).then_some(0),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: HealthFlags,
    }

    fn checks(app: Value, words: &[&str]) -> Result<Value, String> {
        let line = Line::try_parse_from([&["x"], words].concat()).expect("a command line");
        let mut draft = Draft::of(&app).unwrap();
        line.flags.apply(&mut draft).map_err(|failure| failure.to_string())?;
        Ok(draft.definition()["healthChecks"].clone())
    }

    fn bridge() -> Value {
        json!({
            "networks": [{"mode": "container/bridge"}],
            "container": {"portMappings": [{"containerPort": 80}, {"containerPort": 9090}]},
        })
    }

    #[test]
    fn docker_s_options_become_marathon_s_check() {
        let words = ["--health-cmd", "true", "--health-interval", "5s", "--health-retries", "0"];
        let wanted = json!([{
            "protocol": "COMMAND", "command": {"value": "true"},
            "intervalSeconds": 5, "maxConsecutiveFailures": 0,
            "timeoutSeconds": 30, "delaySeconds": 5,
        }]);
        assert_eq!(checks(json!({}), &words), Ok(wanted));
        let wanted = json!([{"protocol": "HTTP", "path": "/health", "portIndex": 1}]);
        assert_eq!(checks(bridge(), &["--health-http", "9090/health"]), Ok(wanted));
    }

    #[test]
    fn an_existing_check_is_changed_in_place() {
        let app = json!({"healthChecks": [{"protocol": "TCP", "timeoutSeconds": 9}]});
        let wanted = json!([{"protocol": "TCP", "timeoutSeconds": 2}]);
        assert_eq!(checks(app, &["--health-timeout", "1500ms"]), Ok(wanted));
        let check = |command| json!([{"protocol": "COMMAND", "command": {"value": command}, "timeoutSeconds": 9}]);
        let app = json!({"healthChecks": check("a")});
        assert_eq!(checks(app, &["--health-cmd", "b"]), Ok(check("b")));
    }

    #[test]
    fn a_check_without_a_port_or_a_kind_is_refused() {
        for (app, words, says) in [
            (json!({}), ["--health-interval", "5s"], "needs --health-cmd or --health-http"),
            (json!({}), ["--health-http", "81/"], "publish it with --publish 81"),
            (
                json!({"networks": [{"mode": "container/bridge"}]}),
                ["--health-http", "/"],
                "as in 8080/",
            ),
            (bridge(), ["--health-http", "80"], "expecting a path"),
        ] {
            let error = checks(app, &words).expect_err(says);
            assert!(error.contains(says), "{error}");
        }
    }
}
