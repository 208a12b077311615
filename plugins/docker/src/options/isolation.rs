//! Options for privileges, namespaces and devices.

use std::path::Path;

use bollard::models::{
    DeviceMapping, DeviceRequest, HostConfigCgroupnsModeEnum as CgroupNamespace,
};
use meros_images::small_file;
use meros_proto::docker_values::{boolean, fields, key_and_value};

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
        "device" => device(value).map(|it| push(&mut host.devices, it)),
        "device-cgroup-rule" => {
            push(&mut host.device_cgroup_rules, value.to_owned());
            Ok(())
        }
        "gpus" => gpus(value).map(|it| push(&mut host.device_requests, it)),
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

/// `/dev/x[:/dev/y][:rwm]`
fn device(value: &str) -> Result<DeviceMapping, String> {
    let invalid = || format!("'{value}' is not a device, as in /dev/x:/dev/y:rw");
    let is_mode = |text: &str| !text.is_empty() && text.bytes().all(|it| b"rwm".contains(&it));
    let parts: Vec<&str> = value.split(':').collect();
    let (source, target, mode) = match *parts {
        [source] => (source, source, "rwm"),
        [source, mode] if is_mode(mode) => (source, source, mode),
        [source, target] => (source, target, "rwm"),
        [source, target, mode] if is_mode(mode) => (source, target, mode),
        _ => return Err(invalid()),
    };
    if !source.starts_with('/') || !target.starts_with('/') || source.contains('*') {
        return Err(invalid());
    }
    Ok(DeviceMapping {
        path_on_host: Some(source.to_owned()),
        path_in_container: Some(target.to_owned()),
        cgroup_permissions: Some(mode.to_owned()),
    })
}

/// `all`, a number, or `device=0,driver=nvidia,capabilities=utility`.
fn gpus(value: &str) -> Result<DeviceRequest, String> {
    let mut request = DeviceRequest::default();
    let mut capabilities = vec!["gpu".to_owned()];
    for field in fields(value)? {
        match field.split_once('=') {
            None => request.count = Some(gpu_count(&field)?),
            Some(("count", count)) => request.count = Some(gpu_count(count)?),
            Some(("device", ids)) => {
                request.device_ids = Some(ids.split(',').map(str::to_owned).collect());
            }
            Some(("driver", driver)) => request.driver = Some(driver.to_owned()),
            Some(("capabilities", more)) => {
                capabilities.extend(more.split(',').filter(|it| *it != "gpu").map(str::to_owned));
            }
            Some((key, _)) => return Err(format!("there is no field '{key}'")),
        }
    }
    request.capabilities = Some(vec![capabilities]);
    Ok(request)
}

fn gpu_count(text: &str) -> Result<i64, String> {
    if text == "all" {
        return Ok(-1);
    }
    text.parse()
        .ok()
        .filter(|it| *it > 0)
        .ok_or_else(|| format!("'{text}' is not a number of GPUs"))
}

fn cgroup_namespace(value: &str) -> Result<CgroupNamespace, String> {
    match value {
        "host" => Ok(CgroupNamespace::HOST),
        "private" => Ok(CgroupNamespace::PRIVATE),
        _ => Err(format!("'{value}' is neither host nor private")),
    }
}
