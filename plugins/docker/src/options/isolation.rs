//! Options for privileges, namespaces and devices.

use std::path::Path;

use bollard::models::{
    DeviceMapping, DeviceRequest, HostConfigCgroupnsModeEnum as CgroupNamespace,
};
use meros_images::small_file;
use meros_proto::docker_devices::{Device, Gpus};
use meros_proto::docker_values::{boolean, key_and_value};

use super::{Applied, push};
use crate::request::Draft;

pub(super) fn apply(draft: &mut Draft, key: &str, value: &str) -> Applied {
    let host = &mut draft.host;
    let text = || Some(value.to_owned());
    Some(match key {
        "privileged" => boolean(value).map(|on| host.privileged = Some(on)),
        "cap-add" => {
            push(&mut host.cap_add, value.to_owned());
            Ok(())
        }
        "cap-drop" => {
            push(&mut host.cap_drop, value.to_owned());
            Ok(())
        }
        "security-opt" => return Some(security_option(draft, value)),
        "device" => Device::parse(value).map(|it| push(&mut host.devices, device(it))),
        "device-cgroup-rule" => {
            push(&mut host.device_cgroup_rules, value.to_owned());
            Ok(())
        }
        "gpus" => Gpus::parse(value).map(|it| push(&mut host.device_requests, gpus(it))),
        "ipc" => {
            host.ipc_mode = text();
            Ok(())
        }
        "pid" => {
            host.pid_mode = text();
            Ok(())
        }
        "uts" => {
            host.uts_mode = text();
            Ok(())
        }
        "userns" => {
            host.userns_mode = text();
            Ok(())
        }
        "cgroupns" => cgroup_namespace(value).map(|it| host.cgroupns_mode = Some(it)),
        "cgroup-parent" => {
            host.cgroup_parent = text();
            Ok(())
        }
        "runtime" => {
            host.runtime = text();
            Ok(())
        }
        "sysctl" => key_and_value(value).map(|(key, value)| {
            host.sysctls.get_or_insert_default().insert(key, value);
        }),
        _ => return None,
    })
}

/// The API takes a seccomp profile itself, where the command line takes its path.
fn security_option(draft: &mut Draft, value: &str) -> Result<(), String> {
    let host = &mut draft.host;
    if value == "systempaths=unconfined" {
        (host.masked_paths, host.readonly_paths) = (Some(Vec::new()), Some(Vec::new()));
        return Ok(());
    }
    let (name, setting) = value.split_once(['=', ':']).unwrap_or((value, ""));
    if setting.is_empty() && name != "no-new-privileges" {
        return Err(format!("'{value}' has no value"));
    }
    if name != "seccomp" || matches!(setting, "unconfined" | "builtin") {
        push(&mut host.security_opt, value.to_owned());
        return Ok(());
    }
    let profile = if setting.starts_with('{') {
        setting.to_owned()
    } else {
        small_file::read(Path::new(setting))?
    };
    let profile: serde_json::Value = serde_json::from_str(&profile)
        .map_err(|_| "the seccomp profile is not valid JSON".to_owned())?;
    push(&mut host.security_opt, format!("seccomp={profile}"));
    Ok(())
}

fn device(Device { source, target, access }: Device<'_>) -> DeviceMapping {
    DeviceMapping {
        path_on_host: Some(source.to_owned()),
        path_in_container: Some(target.to_owned()),
        cgroup_permissions: Some(access.to_owned()),
    }
}

fn gpus(gpus: Gpus) -> DeviceRequest {
    let capabilities = std::iter::once("gpu".to_owned()).chain(gpus.capabilities).collect();
    DeviceRequest {
        count: gpus.count,
        device_ids: gpus.devices,
        driver: gpus.driver,
        capabilities: Some(vec![capabilities]),
        ..DeviceRequest::default()
    }
}

fn cgroup_namespace(value: &str) -> Result<CgroupNamespace, String> {
    match value {
        "host" => Ok(CgroupNamespace::HOST),
        "private" => Ok(CgroupNamespace::PRIVATE),
        _ => Err(format!("'{value}' is neither host nor private")),
    }
}
