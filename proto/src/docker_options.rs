//! The options of `docker run` that a task may have, and the runtimes that support each.
//!
//! Both runtimes ask here before they read a value, and the APIs use the same table to warn before a
//! launch. Whether a value is well formed is left to the runtimes.

use crate::containers::RuntimeKind;
use crate::docker_values::boolean;
use crate::spelling::suggestion;

/// Longer names are cut in warnings.
const SHOWN_CHARS_MAX: usize = 60;

/// The runtimes that support an option.
#[derive(Clone, Copy)]
enum Support {
    Both,
    Docker,
    BuiltIn,
    /// The built-in runtime only with these values.
    DockerOrWith(fn(&str) -> bool),
    /// For this reason, except that Docker takes the values that turn it off.
    Refused(&'static str, fn(&str) -> bool),
}

/// Names are separated by spaces.
const OPTIONS: &[(&str, Support)] = &[
    ("entrypoint env user workdir stop-signal interactive tty label log-opt", Support::Both),
    ("read-only tmpfs device shm-size cap-add cap-drop pids-limit ulimit", Support::Both),
    ("device-read-bps device-write-bps device-read-iops device-write-iops", Support::Both),
    ("hostname add-host dns dns-search dns-option dns-opt expose", Support::Both),
    ("hugetlb cpu-burst", Support::BuiltIn),
    ("pid ipc", Support::DockerOrWith(|value| value == "host")),
    ("volume", Support::DockerOrWith(is_plain_host_path)),
    ("security-opt", Support::DockerOrWith(is_built_in_security_option)),
    ("log-driver", Support::DockerOrWith(|value| matches!(value, "json-file" | "local" | "none"))),
    ("annotation domainname group-add init platform pull stop-timeout", Support::Docker),
    ("health-cmd health-interval health-timeout health-retries no-healthcheck", Support::Docker),
    ("health-start-period health-start-interval", Support::Docker),
    ("sig-proxy disable-content-trust quiet detach-keys", Support::Docker),
    ("cpus cpu-shares cpu-period cpu-quota cpu-rt-period cpu-rt-runtime", Support::Docker),
    ("cpuset-cpus cpuset-mems blkio-weight blkio-weight-device", Support::Docker),
    ("memory memory-reservation memory-swap memory-swappiness", Support::Docker),
    ("oom-kill-disable oom-score-adj", Support::Docker),
    ("net network net-alias network-alias ip ip6 link-local-ip mac-address", Support::Docker),
    ("link publish publish-all mount volume-driver volumes-from storage-opt", Support::Docker),
    ("privileged device-cgroup-rule gpus uts userns cgroupns cgroup-parent", Support::Docker),
    ("runtime sysctl", Support::Docker),
    ("name", Support::Refused("the agent names its containers", |_| false)),
    (
        "restart",
        Support::Refused("the framework restarts tasks, not the daemon", |value| {
            matches!(value, "" | "no")
        }),
    ),
    (
        "rm",
        Support::Refused("containers are removed after --docker-remove-delay", |value| {
            boolean(value) == Ok(false)
        }),
    ),
    (
        "env-file label-file",
        Support::Refused("files of the host aren't read: write their lines into the task", |_| {
            false
        }),
    ),
];

fn is_plain_host_path(value: &str) -> bool {
    let parts: Vec<_> = value.splitn(3, ':').collect();
    value.starts_with('/') && matches!(parts[..], [_, _] | [_, _, "ro" | "rw"])
}

fn is_built_in_security_option(value: &str) -> bool {
    let parts = value.split_once([':', '=']).unwrap_or((value, "true"));
    matches!(parts, ("no-new-privileges", "true") | ("seccomp", "unconfined"))
}

/// The names of all options, also of refused ones.
pub fn names() -> impl Iterator<Item = &'static str> {
    OPTIONS.iter().flat_map(|(names, _)| names.split(' '))
}

/// Whether `runtime` supports the option `name` with `value`.
///
/// # Errors
/// Why not, to follow the option's name.
pub fn check(runtime: RuntimeKind, name: &str, value: &str) -> Result<(), String> {
    let row = OPTIONS.iter().find(|(names, _)| names.split(' ').any(|it| it == name));
    let (_, support) = row.ok_or("it is not supported")?;
    let why = match (*support, runtime) {
        (Support::Both, _)
        | (Support::Docker | Support::DockerOrWith(_), RuntimeKind::Docker)
        | (Support::BuiltIn, RuntimeKind::Mesos) => return Ok(()),
        (Support::DockerOrWith(takes), _) if takes(value) => return Ok(()),
        (Support::Refused(_, is_off), RuntimeKind::Docker) if is_off(value) => return Ok(()),
        (Support::Refused(why, is_off), _) if !is_off(value) => why,
        (Support::BuiltIn, _) => "it needs the agent's own runtime",
        (Support::DockerOrWith(_), _) => "this value needs a Docker daemon",
        (Support::Docker | Support::Refused(..), _) => "it needs a Docker daemon",
    };
    Err(why.to_owned())
}

/// What the author of a container of type DOCKER should know about its options, in printable ASCII.
/// An agent without Docker runs such a container with its own runtime.
pub fn warnings<'a>(options: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<String> {
    let (mut warnings, mut with_docker, mut without) = (Vec::new(), Vec::new(), Vec::new());
    for (name, value) in options {
        let only = match [RuntimeKind::Docker, RuntimeKind::Mesos].map(|it| check(it, name, value))
        {
            [Ok(()), Ok(())] => continue,
            [Ok(()), Err(_)] => &mut with_docker,
            [Err(_), Ok(())] => &mut without,
            [Err(why), Err(_)] => {
                warnings.push(failure(name, name, &why));
                continue;
            }
        };
        if !only.contains(&name) {
            only.push(name);
        }
    }
    for (names, agents) in [(with_docker, "without"), (without, "with")] {
        if !names.is_empty() {
            let names = names.join("', '");
            warnings.push(format!("on agents {agents} Docker, tasks fail because of '{names}'"));
        }
    }
    warnings
}

/// The warning for the option `name`, which the user wrote as `written`.
pub(crate) fn failure(written: &str, name: &str, why: &str) -> String {
    let is_known = names().any(|it| it == name);
    let hint = if is_known { String::new() } else { suggestion(name, names()) };
    format!("tasks fail because of '{}': {why}{hint}", shown(written))
}

/// A user's text for a response header.
pub(crate) fn shown(text: &str) -> String {
    text.escape_default().take(SHOWN_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_name_the_agents_on_which_tasks_fail() {
        let fine = [("user", "1"), ("volume", "/a:/b:ro"), ("security-opt", "no-new-privileges")];
        assert_eq!(warnings(fine), [""; 0]);
        let options = [
            ("sysctl", "a=1"),
            ("sysctl", "b=1"),
            ("volume", "data:/b"),
            ("hugetlb", "2m:4m"),
            ("hostnme", "a"),
            ("restart", "always"),
            ("é\n", ""),
        ];
        let expected = [
            "tasks fail because of 'hostnme': it is not supported; did you mean 'hostname'?",
            "tasks fail because of 'restart': the framework restarts tasks, not the daemon",
            r"tasks fail because of '\u{e9}\n': it is not supported",
            "on agents without Docker, tasks fail because of 'sysctl', 'volume'",
            "on agents with Docker, tasks fail because of 'hugetlb'",
        ];
        assert_eq!(warnings(options), expected);
    }

    #[test]
    fn each_option_has_one_row() {
        assert_eq!(std::collections::BTreeSet::from_iter(names()).len(), names().count());
    }
}
