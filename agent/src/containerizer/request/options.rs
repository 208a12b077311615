//! Options for which `ContainerInfo` has no field, under the names of `docker run`.
//!
//! They are a DOCKER container's parameters, or labels: `MEROS_CONTAINER_PIDS_LIMIT` is `pids-limit`.

use std::str::FromStr;

use meros_proto::containers::RuntimeKind;
use meros_proto::docker_values::{boolean, bytes, integer};
use meros_proto::v1::capability_info::Capability;
use meros_proto::v1::linux_info::IpcMode;
use meros_proto::v1::r_limit_info::{RLimit, r_limit};
use meros_proto::{docker_options, labels, spans, v1};
use nix::sys::signal::Signal;

use super::types::{IoLimit, Request, Volume, VolumeSource};
use super::volumes;

const UNREAD: &str = "it is not supported";

/// Labels are unique, so spaces separate several values.
pub(super) fn apply_labels(request: &mut Request, labels: &[v1::Label]) -> Result<(), String> {
    for label in labels {
        let Some(key) = labels::container_option(label.key()) else { continue };
        for value in label.value().split_whitespace() {
            apply(request, &key, value).map_err(|why| format!("label {:?}: {why}", label.key()))?;
        }
    }
    Ok(())
}

pub(super) fn apply(request: &mut Request, key: &str, value: &str) -> Result<(), String> {
    docker_options::check(RuntimeKind::Mesos, key, value)?;
    let mut limit_io = |kind| {
        let (device, rate) = pair(value, ':', "/dev/sda:10m")?;
        size(rate).map(|rate| request.io_limits.push((kind, device.into(), rate)))
    };
    match (key, value) {
        ("device-read-bps", _) => limit_io(IoLimit::ReadBytes)?,
        ("device-write-bps", _) => limit_io(IoLimit::WriteBytes)?,
        ("device-read-iops", _) => limit_io(IoLimit::Reads)?,
        ("device-write-iops", _) => limit_io(IoLimit::Writes)?,
        ("pids-limit", "0" | "-1") => request.pids_limit = Some(u32::MAX),
        ("pids-limit", _) => request.pids_limit = Some(integer(value)?),
        ("cpu-burst", _) => {
            request.cpu_burst_us =
                Some(spans::parse(value).map_err(|it| it.to_string())?.as_micros());
        }
        ("hugetlb", _) => {
            let (page, limit) = pair(value, ':', "2m:512m")?;
            request.huge_pages.push((size(page)?, size(limit)?));
        }
        ("ulimit", _) => request.rlimits.push(ulimit(value)?),
        ("shm-size", _) => request.shm_bytes = Some(size(value)?),

        ("entrypoint", _) => request.entrypoint = Some(value.to_owned()),
        ("env", _) => request
            .env
            .extend(value.split_once('=').map(|(name, value)| (name.into(), value.into()))),
        ("user", _) => request.user = Some(value.to_owned()),
        ("workdir", _) => request.working_directory = Some(value.to_owned()),
        ("stop-signal", _) => request.stop_signal = Some(signal(value)?),
        ("interactive", _) => request.interactive = boolean(value)?,
        ("tty", _) => request.terminal = boolean(value)?.then(|| (&v1::TtyInfo::default()).into()),

        ("read-only", _) => request.read_only_root = boolean(value)?,
        ("tmpfs", _) => {
            let (path, options) = value.split_once(':').unwrap_or((value, ""));
            request.volumes.push(volumes::at(
                VolumeSource::Tmpfs(options.to_owned()),
                path,
                false,
            )?);
        }
        ("volume", _) => request.volumes.push(host_volume(value)?),
        ("device", _) => request.devices.push(match value.split(':').collect::<Vec<_>>()[..] {
            [host, inside, access] => (host.into(), inside.into(), access.to_owned()),
            [host, inside] if inside.starts_with('/') => {
                (host.into(), inside.into(), "rwm".to_owned())
            }
            [host, access] => (host.into(), host.into(), access.to_owned()),
            _ => (value.into(), value.into(), "rwm".to_owned()),
        }),

        ("hostname", _) => request.hostname = Some(value.to_owned()),
        ("add-host", _) => {
            let (name, address) =
                pair(value, if value.contains('=') { '=' } else { ':' }, "db:10.0.0.5")?;
            request.hosts.push((
                address.parse().map_err(|_| format!("{address:?} is not an address"))?,
                word(name)?,
            ));
        }
        ("dns", _) => request.resolver.push(("nameserver", word(value)?)),
        ("dns-search", _) => request.resolver.push(("search", word(value)?)),
        ("dns-option" | "dns-opt", _) => request.resolver.push(("options", word(value)?)),

        ("cap-add", _) => request.added_capabilities |= capability(value)?,
        ("cap-drop", _) => request.dropped_capabilities |= capability(value)?,
        ("security-opt", _) if value.starts_with("no-new-privileges") => {
            request.no_new_privileges = true;
        }
        ("security-opt", _) if value.starts_with("seccomp") => {
            request.linux.seccomp.get_or_insert_default().unconfined = Some(true);
        }
        ("pid", "host") => request.linux.share_pid_namespace = Some(true),
        ("ipc", "host") => request.linux.set_ipc_mode(IpcMode::ShareParent),

        // They only concern what a daemon keeps.
        ("label" | "expose" | "log-opt" | "log-driver", _) => {}
        _ => return Err(UNREAD.to_owned()),
    }
    Ok(())
}

/// A number, or a name with or without `SIG`.
pub(crate) fn signal(text: &str) -> Result<i32, String> {
    let name = format!("SIG{}", text.to_ascii_uppercase().trim_start_matches("SIG"));
    let signal = text.parse::<i32>().map_or_else(|_| Signal::from_str(&name), Signal::try_from);
    signal.map(|it| it as i32).map_err(|_| format!("{text:?} is not a signal"))
}

/// A value that stays one field in the files of `/etc`.
pub(super) fn word(text: &str) -> Result<String, String> {
    let is_valid = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid.then(|| text.to_owned()).ok_or_else(|| format!("{text:?} is not a valid name"))
}

fn size(text: &str) -> Result<u64, String> {
    bytes(text).map(i64::unsigned_abs)
}

fn pair<'a>(text: &'a str, separator: char, example: &str) -> Result<(&'a str, &'a str), String> {
    text.split_once(separator).ok_or_else(|| format!("write it as in {example}"))
}

fn host_volume(text: &str) -> Result<Volume, String> {
    let (host, rest) = pair(text, ':', "/srv:/data:ro")?;
    let (path, mode) = rest.split_once(':').unwrap_or((rest, "rw"));
    volumes::at(VolumeSource::Host(host.into()), path, mode == "ro")
}

fn capability(text: &str) -> Result<u64, String> {
    match text.to_ascii_uppercase().trim_start_matches("CAP_") {
        "ALL" => Ok(u64::MAX),
        name => Capability::from_str_name(name)
            .map(Capability::bit)
            .ok_or_else(|| format!("{text:?} is not a capability")),
    }
}

fn ulimit(text: &str) -> Result<RLimit, String> {
    let (name, limits) = pair(text, '=', "nofile=1024:4096")?;
    let kind = r_limit::Type::from_str_name(&format!("RLMT_{}", name.to_ascii_uppercase()));
    let kind = kind.ok_or_else(|| format!("{name:?} is not a ulimit"))?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let number = |text| if text == "-1" { Ok(u64::MAX) } else { integer(text) };
    Ok(RLimit { r#type: Some(kind.into()), soft: Some(number(soft)?), hard: Some(number(hard)?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_that_the_table_promises_is_read() {
        let values = ["host", "/a:/b", "local", "no-new-privileges", "seccomp=unconfined"];
        for (name, value) in docker_options::names().flat_map(|name| values.map(|it| (name, it))) {
            let result = apply(&mut Request::default(), name, value);
            match docker_options::check(RuntimeKind::Mesos, name, value) {
                Ok(()) => assert_ne!(result, Err(UNREAD.to_owned()), "{name}={value}"),
                refusal => assert_eq!(result, refusal, "{name}={value}"),
            }
        }
    }
}
