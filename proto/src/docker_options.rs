//! The options of `docker run` that a task may have, and the runtimes that support each.
//!
//! Both runtimes ask here before they read a value, and the APIs use the same table to warn before a
//! launch. [`check_value`] finds values that no runtime can read; the rest is left to the runtimes.

use crate::containers::RuntimeKind;
use crate::docker_devices::{Device, Gpus};
use crate::docker_mounts::{Mount, Volume};
use crate::docker_ports::{Ports, Published};
use crate::docker_values::{self, boolean, bytes, integer, key_and_value};
use crate::image_name::ImageName;
use crate::signals;
use crate::spelling::suggestion;

/// Longer names are cut in warnings.
pub(crate) const SHOWN_CHARS_MAX: usize = 60;
const REASON_CHARS_MAX: usize = 3 * SHOWN_CHARS_MAX;

/// The runtimes that support an option.
#[derive(Clone, Copy)]
enum Support {
    Both,
    Docker,
    BuiltIn,
    /// The built-in runtime only with these values.
    DockerOrWith(fn(&str) -> bool),
    /// For this reason, except for the values that turn it off.
    Refused(&'static str, fn(&str) -> bool),
}

/// Names are separated by spaces.
const OPTIONS: &[(&str, Support)] = &[
    ("entrypoint env user workdir stop-signal interactive tty label log-opt", Support::Both),
    ("read-only tmpfs device shm-size cap-add cap-drop pids-limit ulimit", Support::Both),
    ("device-read-bps device-write-bps device-read-iops device-write-iops", Support::Both),
    ("hostname add-host dns dns-search dns-option dns-opt expose", Support::Both),
    ("init sysctl group-add domainname oom-score-adj no-healthcheck", Support::Both),
    ("annotation stop-timeout sig-proxy disable-content-trust quiet detach-keys", Support::Both),
    ("hugetlb cpu-burst", Support::BuiltIn),
    ("pid uts userns", Support::DockerOrWith(|value| value == "host")),
    ("ipc", Support::DockerOrWith(|value| matches!(value, "host" | "private" | "shareable"))),
    ("cgroupns", Support::DockerOrWith(|value| value == "private")),
    ("net network", Support::DockerOrWith(|value| matches!(value, "none" | "host"))),
    ("pull", Support::DockerOrWith(|value| matches!(value, "always" | "missing"))),
    ("platform", Support::DockerOrWith(|value| architecture_of(value).is_some())),
    ("volume", Support::DockerOrWith(|value| Volume::parse(value).is_ok_and(|it| it.is_plain()))),
    ("mount", Support::DockerOrWith(|value| Mount::parse(value).is_ok_and(|it| it.is_plain()))),
    ("security-opt", Support::DockerOrWith(is_built_in_security_option)),
    ("log-driver", Support::DockerOrWith(|value| matches!(value, "json-file" | "local" | "none"))),
    ("health-cmd health-interval health-timeout health-retries", Support::Docker),
    ("health-start-period health-start-interval", Support::Docker),
    ("cpus cpu-shares cpu-period cpu-quota cpu-rt-period cpu-rt-runtime", Support::Docker),
    ("cpuset-cpus cpuset-mems blkio-weight blkio-weight-device", Support::Docker),
    ("memory memory-reservation memory-swap memory-swappiness", Support::Docker),
    ("oom-kill-disable", Support::Docker),
    ("net-alias network-alias ip ip6 link-local-ip mac-address", Support::Docker),
    ("link publish publish-all volume-driver volumes-from storage-opt", Support::Docker),
    ("privileged device-cgroup-rule gpus cgroup-parent runtime", Support::Docker),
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

/// The architecture of a platform such as `linux/arm64/v8`, as images name it. `None`: it isn't Linux.
pub fn architecture_of(platform: &str) -> Option<&str> {
    let architecture = match platform.split('/').collect::<Vec<_>>()[..] {
        ["linux" | "windows" | "darwin" | ""] => return None,
        [architecture] | ["linux", architecture] | ["linux", architecture, _] => architecture,
        _ => return None,
    };
    Some(match architecture {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "i386" | "x86" => "386",
        "powerpc64" => "ppc64le",
        same => same,
    })
}

/// The built-in runtime's seccomp profile for programs that build images, as in `security-opt=seccomp=build`.
pub const BUILD_PROFILE: &str = "build";

fn is_built_in_security_option(value: &str) -> bool {
    let parts = value.split_once([':', '=']).unwrap_or((value, "true"));
    matches!(
        parts,
        ("no-new-privileges", "true" | "false")
            | ("seccomp" | "apparmor", "unconfined")
            | ("seccomp", BUILD_PROFILE)
            | ("label", "disable")
    )
}

/// The names of all options, also of refused ones.
pub fn names() -> impl Iterator<Item = &'static str> {
    OPTIONS.iter().flat_map(|(names, _)| names.split(' '))
}

/// Whether `value` is well formed for the option `name`.
///
/// # Errors
/// Why every launch with it would fail.
pub fn check_value(name: &str, value: &str) -> Result<(), String> {
    match name {
        "init" | "tty" | "interactive" | "read-only" | "privileged" | "oom-kill-disable"
        | "publish-all" => boolean(value).map(drop),
        "pids-limit" | "cpu-shares" | "cpu-period" | "cpu-quota" | "blkio-weight"
        | "health-retries" => integer::<i64>(value).map(drop),
        "shm-size" | "memory" | "memory-reservation" => bytes(value).map(drop),
        "memory-swap" => docker_values::bytes_or_unlimited(value).map(drop),
        "cpus" => docker_values::nano_cpus(value).map(drop),
        "health-interval" | "health-timeout" | "health-start-period" | "health-start-interval" => {
            docker_values::nanoseconds(value).map(drop)
        }
        "cap-add" | "cap-drop" => docker_values::capability(value).map(drop),
        "ulimit" => docker_values::ulimit(value).map(drop),
        "add-host" => docker_values::extra_host(value).map(drop),
        "stop-signal" => signals::parse(value).map(drop),
        "oom-score-adj" => match integer(value)? {
            -1000..=1000 => Ok(()),
            _ => Err("it must be a number from -1000 to 1000".to_owned()),
        },
        "volume" => Volume::parse(value).map(drop),
        "mount" => Mount::parse(value).map(drop),
        "device" => Device::parse(value).map(drop),
        "gpus" => Gpus::parse(value).map(drop),
        "publish" => Published::parse(value).map(drop),
        "sysctl" => check_sysctl(&key_and_value(value)?.0),
        _ => Ok(()),
    }
}

/// What only a daemon refuses. The built-in runtime mounts at relative paths in the sandbox, and ignores `expose`.
fn check_for_daemon(name: &str, value: &str) -> Result<(), String> {
    let absolute = |path: &str| match path.starts_with('/') {
        true => Ok(()),
        false => Err(format!("'{path}' is not an absolute path")),
    };
    match name {
        "volume" => absolute(Volume::parse(value)?.target),
        "mount" => absolute(&Mount::parse(value)?.target),
        "expose" => Ports::parse(value).map(drop),
        _ => Ok(()),
    }
}

fn check_sysctl(name: &str) -> Result<(), String> {
    // runc also takes the names of files.
    let dotted = name.replace('/', ".");
    let is_own = docker_values::is_ipc_sysctl(&dotted)
        || ["net.", "user.", "kernel.domainname"].iter().any(|it| dotted.starts_with(it));
    if is_own { Ok(()) } else { Err(format!("'{name}' would change the whole host")) }
}

/// Whether `runtime` supports the option `name` with `value`.
///
/// # Errors
/// Why not, to follow the option's name.
pub fn check(runtime: RuntimeKind, name: &str, value: &str) -> Result<(), String> {
    check_value(name, value)?;
    if runtime == RuntimeKind::Docker {
        check_for_daemon(name, value)?;
    }
    let row = OPTIONS.iter().find(|(names, _)| names.split(' ').any(|it| it == name));
    let (_, support) = row.ok_or("it is not supported")?;
    let why = match (*support, runtime) {
        (Support::Both, _)
        | (Support::Docker | Support::DockerOrWith(_), RuntimeKind::Docker)
        | (Support::BuiltIn, RuntimeKind::Mesos) => return Ok(()),
        (Support::DockerOrWith(takes), _) if takes(value) => return Ok(()),
        (Support::Refused(_, is_off), _) if is_off(value) => return Ok(()),
        (Support::Refused(why, _), _) => why,
        (Support::BuiltIn, _) => "it needs the agent's own runtime",
        (Support::DockerOrWith(_), _) => "this value needs a Docker daemon",
        (Support::Docker, _) => "it needs a Docker daemon",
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
            warnings
                .push(format!("agents {agents} Docker can't run its tasks because of '{names}'"));
        }
    }
    warnings
}

/// The warning for the option `name`, which the user wrote as `written`.
pub(crate) fn failure(written: &str, name: &str, why: &str) -> String {
    let is_known = names().any(|it| it == name);
    let hint = if is_known { String::new() } else { suggestion(name, names()) };
    let (written, why) = (printable(written, SHOWN_CHARS_MAX), printable(why, REASON_CHARS_MAX));
    format!("tasks fail because of '{written}': {why}{hint}")
}

/// The warning for an image whose name is invalid.
pub fn image_warning(image: &str) -> Option<String> {
    let why = ImageName::parse(image).err()?;
    Some(format!("tasks fail because {}", printable(&why, REASON_CHARS_MAX)))
}

/// Text that is or quotes a user's, for a response header.
pub(crate) fn printable(text: &str, chars_max: usize) -> String {
    let plain = |it: char| match it == ' ' || it.is_ascii_graphic() {
        true => it.to_string(),
        false => it.escape_default().to_string(),
    };
    let mut all: String = text.chars().take(chars_max).map(plain).collect();
    all.truncate(chars_max);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_name_the_agents_on_which_tasks_fail() {
        let fine = [("user", "1"), ("volume", "/a:/b:ro"), ("security-opt", "no-new-privileges")];
        assert_eq!(warnings(fine), [""; 0]);
        let options = [
            ("link", "a"),
            ("link", "b"),
            ("volume", "data:/b"),
            ("hugetlb", "2m:4m"),
            ("hostnme", "a"),
            ("restart", "always"),
            ("é\n", ""),
            ("cap-add", "é\n"),
            ("sysctl", "vm.swappiness=1"),
            ("sysctl", "net.core.somaxconn=1"),
        ];
        let expected = [
            "tasks fail because of 'hostnme': it is not supported; did you mean 'hostname'?",
            "tasks fail because of 'restart': the framework restarts tasks, not the daemon",
            r"tasks fail because of '\u{e9}\n': it is not supported",
            r"tasks fail because of 'cap-add': '\u{e9}\n' is not a capability",
            "tasks fail because of 'sysctl': 'vm.swappiness' would change the whole host",
            "agents without Docker can't run its tasks because of 'link', 'volume'",
            "agents with Docker can't run its tasks because of 'hugetlb'",
        ];
        assert_eq!(warnings(options), expected);
    }

    #[test]
    fn the_built_in_runtime_takes_some_values_of_an_option() {
        for (name, value, is_taken) in [
            ("volume", "/a:/b:ro,z", true),
            ("volume", "/a:/b:rshared", false),
            ("mount", "type=bind,src=/a,dst=/b,ro", true),
            ("mount", "type=bind,src=/a,dst=/b,bind-propagation=shared", false),
            ("mount", "src=data,dst=/b", false),
            ("platform", "linux/arm64/v8", true),
            ("platform", "windows/amd64", false),
            ("network", "none", true),
            ("network", "container:a", false),
        ] {
            assert_eq!(check(RuntimeKind::Mesos, name, value).is_ok(), is_taken, "{name}={value}");
        }
    }

    #[test]
    fn each_option_has_one_row() {
        assert_eq!(std::collections::BTreeSet::from_iter(names()).len(), names().count());
    }
}
