//! Options for the process itself: environment, user, terminal, signals, labels, health, log.

use meros_proto::docker_values::{boolean, integer, key_and_value, key_value, nanoseconds};

use super::{Applied, push};
use crate::request::{Draft, Pull};

/// Labels that begin so are the runtime's own.
pub(crate) const OWN_LABELS: &str = "meros.";

pub(super) fn apply(draft: &mut Draft, key: &str, value: &str) -> Applied {
    let text = || Some(value.to_owned());
    let Draft { body, host, health, .. } = draft;
    Some(match key {
        "env" => return Some(set_variable(draft, value)),
        "entrypoint" => {
            body.entrypoint = Some(vec![value.to_owned()]);
            Ok(())
        }
        "user" => {
            body.user = text();
            Ok(())
        }
        "workdir" => absolute(value).map(|path| body.working_dir = Some(path)),
        "hostname" => {
            body.hostname = text();
            Ok(())
        }
        "domainname" => {
            body.domainname = text();
            Ok(())
        }
        "group-add" => {
            push(&mut host.group_add, value.to_owned());
            Ok(())
        }
        "init" => boolean(value).map(|on| host.init = Some(on)),
        "tty" => boolean(value).map(|on| body.tty = Some(on)),
        "interactive" => boolean(value).map(|on| body.open_stdin = Some(on)),
        "stop-signal" => {
            body.stop_signal = text();
            Ok(())
        }
        "stop-timeout" => integer(value).map(|seconds| body.stop_timeout = Some(seconds)),
        "label" => return Some(add_label(draft, value)),
        "annotation" => key_and_value(value).map(|(key, value)| {
            host.annotations.get_or_insert_default().insert(key, value);
        }),
        "log-driver" => {
            host.log_config.get_or_insert_default().typ = text();
            Ok(())
        }
        "log-opt" => key_and_value(value).map(|(key, value)| {
            host.log_config
                .get_or_insert_default()
                .config
                .get_or_insert_default()
                .insert(key, value);
        }),
        "health-cmd" => {
            health.test = Some(vec!["CMD-SHELL".to_owned(), value.to_owned()]);
            Ok(())
        }
        "health-interval" => nanoseconds(value).map(|it| health.interval = Some(it)),
        "health-timeout" => nanoseconds(value).map(|it| health.timeout = Some(it)),
        "health-start-period" => nanoseconds(value).map(|it| health.start_period = Some(it)),
        "health-start-interval" => nanoseconds(value).map(|it| health.start_interval = Some(it)),
        "health-retries" => integer(value).map(|it| health.retries = Some(it)),
        "no-healthcheck" => boolean(value).map(|on| draft.no_health_check = on),
        "platform" => {
            value.clone_into(&mut draft.platform);
            Ok(())
        }
        "pull" => pull(value).map(|pull| draft.pull = pull),
        // They only concern the command line, which nobody sees.
        "sig-proxy" | "disable-content-trust" | "quiet" | "detach-keys" => Ok(()),
        // Only when they are turned off.
        "restart" | "rm" => Ok(()),
        _ => return None,
    })
}

/// A name alone takes the variable's value from the agent's environment, or takes the variable out of the image's.
///
/// The agent's own settings may hold credentials, and count as unset.
fn set_variable(draft: &mut Draft, value: &str) -> Result<(), String> {
    if value.is_empty() {
        return Err("it has no name".to_owned());
    }
    if let Some((name, value)) = value.split_once('=') {
        draft.set_variable(name, value);
        return Ok(());
    }
    let is_own = ["MEROS_", "MESOS_"].iter().any(|prefix| value.starts_with(prefix));
    match std::env::var(value).ok().filter(|_| !is_own) {
        Some(inherited) => draft.set_variable(value, &inherited),
        None => draft.unset_variable(value),
    }
    Ok(())
}

fn add_label(draft: &mut Draft, value: &str) -> Result<(), String> {
    let (name, value) = key_value(value)?;
    if name.starts_with(OWN_LABELS) {
        return Err(format!("labels that begin with '{OWN_LABELS}' are reserved"));
    }
    draft.labels.insert(name, value);
    Ok(())
}

fn pull(value: &str) -> Result<Pull, String> {
    match value {
        "always" => Ok(Pull::Always),
        "" | "missing" => Ok(Pull::Missing),
        "never" => Ok(Pull::Never),
        _ => Err(format!("'{value}' is none of always, missing and never")),
    }
}

fn absolute(value: &str) -> Result<String, String> {
    if value.starts_with('/') {
        Ok(value.to_owned())
    } else {
        Err(format!("'{value}' is not an absolute path"))
    }
}
