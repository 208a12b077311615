//! What the daemon says of a container, in the runtime's terms.

use std::net::IpAddr;
use std::time::Duration;

use bollard::models::{
    ContainerInspectResponse, ContainerState, ContainerStateStatusEnum, NetworkSettings,
};
use meros_proto::containers::{ContainerExit, ExitStatus};
use meros_proto::image_check::{CheckSettings, ImageCheck};
use meros_proto::time::Timestamp;

/// Codes above this one stand for a signal.
const SIGNAL_BASE: i64 = 128;
const SIGNAL_MAX: i64 = 64;

/// The state of a container.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Observed {
    /// Its start was never asked for, or is under way.
    Created,
    /// Its process could not be started.
    StartFailed {
        message: String,
    },
    Running {
        pid: i32,
        addresses: Vec<IpAddr>,
    },
    Exited {
        exit: ContainerExit,
        at: Option<Timestamp>,
    },
}

impl Observed {
    pub(crate) fn of(container: &ContainerInspectResponse) -> Self {
        let Some(state) = &container.state else { return Self::Created };
        if state.running == Some(true) {
            let pid = state.pid.and_then(|pid| i32::try_from(pid).ok()).unwrap_or_default();
            return Self::Running {
                pid,
                addresses: addresses(container.network_settings.as_ref()),
            };
        }
        let started = state.started_at.as_deref().and_then(Timestamp::parse);
        let message = state.error.as_deref().map(str::trim).unwrap_or_default();
        match (state.status, started) {
            (Some(ContainerStateStatusEnum::CREATED), _) | (_, None) if message.is_empty() => {
                Self::Created
            }
            (Some(ContainerStateStatusEnum::CREATED), _) | (_, None) => {
                Self::StartFailed { message: message.to_owned() }
            }
            _ => Self::Exited {
                exit: exit_of(state),
                at: state.finished_at.as_deref().and_then(Timestamp::parse),
            },
        }
    }
}

/// The image's `HEALTHCHECK`, with the parameters that change it.
pub(crate) fn image_check(container: &ContainerInspectResponse) -> Option<ImageCheck> {
    let config = container.config.as_ref()?;
    let check = config.healthcheck.as_ref()?;
    let span =
        |it: Option<i64>| Some(Duration::from_nanos(it.filter(|it| *it > 0)?.unsigned_abs()));
    let settings = CheckSettings {
        interval: span(check.interval),
        timeout: span(check.timeout),
        start_period: span(check.start_period),
        start_interval: span(check.start_interval),
        retries: check.retries.and_then(|it| it.try_into().ok()).filter(|it| *it > 0),
        kill: None,
    };
    ImageCheck::new(check.test.as_ref()?, config.shell.as_deref(), settings)
}

/// A killed child may set the mark although the container did well, so that only a failure counts.
fn exit_of(state: &ContainerState) -> ContainerExit {
    let status = state.exit_code.map_or(ExitStatus::Unknown, status_of);
    let out_of_memory = state.oom_killed == Some(true) && status != ExitStatus::Code(0);
    ContainerExit { status, out_of_memory, mem_peak_bytes: None }
}

/// Docker reports a signal as 128 and its number, as shells do.
pub(crate) fn status_of(code: i64) -> ExitStatus {
    match code - SIGNAL_BASE {
        signal @ 1..=SIGNAL_MAX => ExitStatus::Signal(signal as i32),
        _ => i32::try_from(code)
            .ok()
            .filter(|it| (0..256).contains(it))
            .map_or(ExitStatus::Unknown, ExitStatus::Code),
    }
}

fn addresses(settings: Option<&NetworkSettings>) -> Vec<IpAddr> {
    let networks = settings.and_then(|settings| settings.networks.as_ref());
    let endpoints = networks.into_iter().flat_map(|networks| networks.values());
    let mut addresses: Vec<IpAddr> = endpoints
        .flat_map(|endpoint| [&endpoint.ip_address, &endpoint.global_ipv6_address])
        .filter_map(|address| address.as_ref()?.parse().ok())
        .collect();
    addresses.sort_unstable();
    addresses
}

/// How long ago a container ended.
pub(crate) fn age(ended: Option<Timestamp>) -> Duration {
    let now =
        std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    let ended = ended.map(|at| Duration::from_nanos(at.as_nanos()));
    ended.map_or(Duration::ZERO, |ended| now.saturating_sub(ended))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn observe(state: serde_json::Value) -> Observed {
        let container = json!({
            "State": state,
            "NetworkSettings": {"Networks": {
                "b": {"IPAddress": "172.17.0.3", "GlobalIPv6Address": ""},
                "a": {"IPAddress": "10.0.0.2"},
            }},
        });
        Observed::of(&serde_json::from_value(container).expect("an answer of the daemon"))
    }

    fn exited(code: i64, oom_killed: bool) -> Observed {
        observe(json!({
            "Status": "exited", "Running": false, "ExitCode": code, "OOMKilled": oom_killed,
            "StartedAt": "2026-01-01T00:00:00.5Z", "FinishedAt": "2026-01-01T00:00:02Z",
        }))
    }

    #[test]
    fn a_running_container_has_a_process_and_addresses() {
        let observed = observe(json!({"Status": "running", "Running": true, "Pid": 42}));
        let addresses =
            ["10.0.0.2", "172.17.0.3"].map(|it| it.parse().expect("an address")).to_vec();
        assert_eq!(observed, Observed::Running { pid: 42, addresses });
    }

    #[test]
    fn memory_is_the_reason_of_failures_only() {
        for (code, oom_killed, status, out_of_memory) in [
            (0, false, ExitStatus::Code(0), false),
            (0, true, ExitStatus::Code(0), false),
            (1, true, ExitStatus::Code(1), true),
            (137, true, ExitStatus::Signal(9), true),
            (137, false, ExitStatus::Signal(9), false),
            (143, false, ExitStatus::Signal(15), false),
            (255, false, ExitStatus::Code(255), false),
            (-1, false, ExitStatus::Unknown, false),
        ] {
            let Observed::Exited { exit, at } = exited(code, oom_killed) else {
                panic!("{code}: not exited")
            };
            assert_eq!(
                (exit.status, exit.out_of_memory),
                (status, out_of_memory),
                "{code} {oom_killed}"
            );
            assert_eq!(at, Timestamp::parse("2026-01-01T00:00:02Z"));
        }
    }

    #[test]
    fn a_container_that_never_ran_has_no_exit() {
        let never = "0001-01-01T00:00:00Z";
        let failed = json!({"Status": "created", "ExitCode": 127, "Error": "no such file\n", "StartedAt": never});
        assert_eq!(observe(failed), Observed::StartFailed { message: "no such file".to_owned() });
        let created = json!({"Status": "created", "ExitCode": 0, "Error": "", "StartedAt": never});
        assert_eq!(observe(created), Observed::Created);
        assert_eq!(observe(serde_json::Value::Null), Observed::Created);
    }
}
