//! Options for which `ContainerInfo` has no field, under the names of `docker run`.
//!
//! They are a DOCKER container's parameters, or labels: `MEROS_CONTAINER_PIDS_LIMIT` is `pids-limit`.

use meros_images::PullRequest;
use meros_proto::containers::RuntimeKind;
use meros_proto::docker_devices::Device;
use meros_proto::docker_mounts::{self, Mount, MountKind};
use meros_proto::docker_options::BUILD_PROFILE;
use meros_proto::docker_values::{
    boolean, bytes, capability, extra_host, integer, key_and_value, ulimit,
};
use meros_proto::v1::linux_info::IpcMode;
use meros_proto::v1::r_limit_info::RLimit;
use meros_proto::{docker_options, labels, signals, spans, v1};

use super::types::{IoLimit, Network, Request, Volume, VolumeSource};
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
        ("ulimit", _) => {
            let (kind, soft, hard) = ulimit(value)?;
            let limit = RLimit { r#type: Some(kind.into()), soft: Some(soft), hard: Some(hard) };
            request.rlimits.push(limit);
        }
        ("shm-size", _) => request.shm_bytes = Some(size(value)?),

        ("entrypoint", _) => request.entrypoint = Some(value.to_owned()),
        ("env", _) => request
            .env
            .extend(value.split_once('=').map(|(name, value)| (name.into(), value.into()))),
        ("user", _) => request.user = Some(value.to_owned()),
        ("group-add", _) => request.groups.push(word(value)?),
        ("init", _) => request.init = boolean(value)?,
        ("oom-score-adj", _) => request.oom_score = Some(integer(value)?),
        ("platform" | "pull", _) => match &mut request.image {
            Some(image) => choose_image(image, key, value)?,
            None => return Err("it needs an image".to_owned()),
        },
        ("workdir", _) => request.working_directory = Some(value.to_owned()),
        ("stop-signal", _) => request.stop_signal = Some(signals::parse(value)?),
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
        ("mount", _) => request.volumes.push(mount(value)?),
        ("device", _) => {
            let Device { source, target, access } = Device::parse(value)?;
            request.devices.push((source.into(), target.into(), access.to_owned()));
        }

        ("hostname", _) => request.hostname = Some(value.to_owned()),
        ("add-host", _) => {
            let (name, address) = extra_host(value)?;
            request.hosts.push((address, word(name)?));
        }
        ("domainname", _) => request.domain_name = Some(word(value)?),
        ("uts", "host") => request.shares_hostname = true,
        ("net" | "network", "none") => request.network = Network::LoopbackOnly,
        ("net" | "network", "host") => request.network = Network::Inherited,
        ("sysctl", _) => request.sysctls.push(key_and_value(value)?),
        ("dns", _) => request.resolver.push(("nameserver", word(value)?)),
        ("dns-search", _) => request.resolver.push(("search", word(value)?)),
        ("dns-option" | "dns-opt", _) => request.resolver.push(("options", word(value)?)),

        ("cap-add", _) => request.added_capabilities |= capability(value)?,
        ("cap-drop", _) => request.dropped_capabilities |= capability(value)?,
        ("security-opt", _) if value.starts_with("no-new-privileges") => {
            request.no_new_privileges = !value.ends_with("false");
        }
        ("security-opt", _) if value.starts_with("seccomp") && value.ends_with(BUILD_PROFILE) => {
            request.linux.seccomp.get_or_insert_default().profile_name =
                Some(BUILD_PROFILE.to_owned());
        }
        ("security-opt", _) if value.starts_with("seccomp") => {
            request.linux.seccomp.get_or_insert_default().unconfined = Some(true);
        }
        ("pid", "host") => request.linux.share_pid_namespace = Some(true),
        ("ipc", "host") => request.linux.set_ipc_mode(IpcMode::ShareParent),
        ("ipc", _) => request.linux.set_ipc_mode(IpcMode::Private),

        // The spec tells, since secrets and pulls depend on it before there is a request.
        ("userns", _) => {}
        // It is so anyway: there are no AppArmor profiles and SELinux labels.
        ("security-opt" | "cgroupns" | "restart" | "rm", _) => {}
        // They only concern a daemon or its command line.
        ("label" | "annotation" | "expose" | "log-opt" | "log-driver" | "no-healthcheck", _)
        | ("stop-timeout" | "sig-proxy" | "disable-content-trust" | "quiet" | "detach-keys", _) => {
        }
        _ => return Err(UNREAD.to_owned()),
    }
    Ok(())
}

/// Applies an option if it is one that selects the image.
pub(super) fn choose_image(image: &mut PullRequest, key: &str, value: &str) -> Result<(), String> {
    match key {
        "platform" => image.platform = Some(value.parse()?),
        "pull" => image.force |= value == "always",
        _ => {}
    }
    Ok(())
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
    let volume = docker_mounts::Volume::parse(text)?;
    let source = match volume.source {
        Some(_) => VolumeSource::Host(volume.host_path().ok_or(UNREAD)?.into()),
        None => VolumeSource::Anonymous,
    };
    volumes::at(source, volume.target, volume.is_read_only())
}

/// `type=bind` or `type=tmpfs`, with the fields that the table of options allows.
fn mount(text: &str) -> Result<Volume, String> {
    let mount = Mount::parse(text)?;
    let source = match (mount.kind, mount.source) {
        (MountKind::Bind, Some(path)) => VolumeSource::ExistingHost(path.into()),
        (MountKind::Tmpfs, _) => {
            let size = mount.tmpfs_size.map(|it| format!(",size={it}")).unwrap_or_default();
            let mode = mount.tmpfs_mode.map(|it| format!(",mode={it:o}")).unwrap_or_default();
            VolumeSource::Tmpfs(format!("noexec{size}{mode}"))
        }
        _ => return Err(UNREAD.to_owned()),
    };
    volumes::at(source, &mount.target, mount.read_only == Some(true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_that_the_table_promises_is_read() {
        let values = "host private none always no false /a:/b type=tmpfs,dst=/a local no-new-privileges seccomp=unconfined 1 KILL nofile=1 a:::1 net.a=1";
        let values = || values.split(' ');
        for (name, value) in
            docker_options::names().flat_map(|name| values().map(move |it| (name, it)))
        {
            let result = apply(&mut Request::default(), name, value);
            match docker_options::check(RuntimeKind::Mesos, name, value) {
                Ok(()) => assert_ne!(result, Err(UNREAD.to_owned()), "{name}={value}"),
                refusal => assert_eq!(result, refusal, "{name}={value}"),
            }
        }
    }
}
