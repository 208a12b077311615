//! `--health-...`: how Marathon learns whether an instance works.

use std::time::Duration;

use meros_draft::Draft;
use meros_draft::units::{seconds, span};
use serde_json::{Value, json};

use crate::failure::Failure;

/// A health check, as `docker service create` names its parts.
#[derive(Debug, clap::Args)]
pub(super) struct HealthFlags {
    /// Shell command that succeeds in a healthy instance
    #[arg(
        long,
        help_heading = "Health check",
        value_name = "COMMAND",
        conflicts_with = "health_http"
    )]
    health_cmd: Option<String>,
    /// Path that a healthy instance answers with 200 to 399, on its first published port or on PORT
    #[arg(long, help_heading = "Health check", value_name = "[PORT]/PATH")]
    health_http: Option<String>,
    /// Time between two checks
    #[arg(long, help_heading = "Health check", value_name = "TIME", value_parser = span)]
    health_interval: Option<Duration>,
    /// Time after which a check without an answer has failed
    #[arg(long, help_heading = "Health check", value_name = "TIME", value_parser = span)]
    health_timeout: Option<Duration>,
    /// Replace an instance after so many failures in a row; 0: never
    #[arg(long, help_heading = "Health check", value_name = "N")]
    health_retries: Option<u32>,
    /// Time after the start in which failures don't count
    #[arg(long, help_heading = "Health check", value_name = "TIME", value_parser = span)]
    health_start_period: Option<Duration>,
}

impl HealthFlags {
    /// Sets the app's health check, or changes the one that it has.
    ///
    /// # Errors
    /// There is no check to change, or no port to ask.
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        if let Some(command) = &self.health_cmd {
            let check = json!({ "protocol": "COMMAND", "command": { "value": command } });
            draft.set("healthChecks", vec![check], "--health-cmd");
        }
        if let Some(place) = &self.health_http {
            let check = http_check(draft, place)?;
            draft.set("healthChecks", vec![check], "--health-http");
        }
        let whole_seconds = |time: Option<Duration>| time.map(seconds);
        for (option, field, value) in [
            ("--health-interval", "intervalSeconds", whole_seconds(self.health_interval)),
            ("--health-timeout", "timeoutSeconds", whole_seconds(self.health_timeout)),
            ("--health-retries", "maxConsecutiveFailures", self.health_retries.map(u64::from)),
            (
                "--health-start-period",
                "gracePeriodSeconds",
                whole_seconds(self.health_start_period),
            ),
        ] {
            let Some(value) = value else { continue };
            let count = draft.get("healthChecks").as_array().map_or(0, Vec::len);
            if count == 0 {
                return Err(Failure::new(format!("{option} needs --health-cmd or --health-http")));
            }
            for index in 0..count {
                draft.edit("healthChecks", option)[index][field] = value.into();
                draft.name(format!("/healthChecks({index})/{field}"), option);
            }
        }
        Ok(())
    }
}

/// A check that Marathon itself makes at the agent's port, so that it works in any network.
fn http_check(draft: &Draft, place: &str) -> Result<Value, Failure> {
    let (port, path) = place.split_at(place.find('/').unwrap_or(place.len()));
    if path.is_empty() {
        return Err(Failure::new(
            "--health-http: expecting a path, such as /health or 8080/health",
        ));
    }
    let (list, key) = match draft.has_host_network() {
        true => (draft.get("portDefinitions"), "port"),
        false => (&draft.get("container")["portMappings"], "containerPort"),
    };
    let ports = list.as_array().map(Vec::as_slice).unwrap_or_default();
    let index = match port {
        "" => (!ports.is_empty()
            || draft.get("portDefinitions").is_null() && draft.has_host_network())
        .then_some(0),
        port => {
            let port: u16 = port.parse().map_err(|_| {
                Failure::new(format!("--health-http: {port:?} is neither a port nor a path"))
            })?;
            ports.iter().position(|one| one[key] == port)
        }
    };
    let index = index.ok_or_else(|| {
        let port = if port.is_empty() { "PORT" } else { port };
        Failure::new("--health-http: the port to ask isn't published")
            .hint(format!("publish it with --publish {port}"))
    })?;
    Ok(json!({ "protocol": "HTTP", "path": path, "portIndex": index }))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: HealthFlags,
    }

    fn checks(app: Value, words: &[&str]) -> Result<Value, String> {
        let line = Line::try_parse_from([&["x"], words].concat()).expect("a command line");
        let mut draft = Draft::of(app);
        line.flags.apply(&mut draft).map_err(|failure| failure.to_string())?;
        Ok(draft.get("healthChecks").clone())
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
    }

    #[test]
    fn a_check_without_a_port_or_a_kind_is_refused() {
        for (app, words, says) in [
            (json!({}), ["--health-interval", "5s"], "needs --health-cmd or --health-http"),
            (bridge(), ["--health-http", "81/"], "publish it with --publish 81"),
            (bridge(), ["--health-http", "80"], "expecting a path"),
        ] {
            let error = checks(app, &words).expect_err(says);
            assert!(error.contains(says), "{error}");
        }
    }
}
