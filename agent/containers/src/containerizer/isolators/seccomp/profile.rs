//! Profiles in Docker's JSON format. `minKernel` counts as met.

use std::collections::BTreeMap;

use meros_launcher::setup::Instruction;
use meros_proto::spelling::closest;
use meros_proto::v1::capability_info::Capability;
use meros_runtime::relaxed_json;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::filter::{self, ALLOW, Condition, fail_with};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: String,
    default_errno_ret: Option<u16>,
    syscalls: Option<Vec<Entry>>,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    name: Option<String>,
    #[serde(default)]
    names: Vec<String>,
    action: String,
    errno_ret: Option<u16>,
    args: Option<Vec<Condition>>,
    includes: Option<Selector>,
    excludes: Option<Selector>,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Selector {
    caps: Vec<String>,
    arches: Vec<String>,
}

pub(super) fn compile(text: &str, capabilities: u64) -> Result<Vec<Instruction>, String> {
    let text = relaxed_json::unambiguous(text)?;
    let profile: Profile = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    refuse_misspelled(&profile.unknown, &["syscalls"])?;
    for entry in profile.syscalls.iter().flatten() {
        refuse_misspelled(&entry.unknown, &["names", "args", "includes", "excludes"])?;
    }
    let mut rules = Vec::new();
    for entry in profile.syscalls.iter().flatten().filter(|entry| entry.applies(capabilities)) {
        let conditions = entry.args.clone().unwrap_or_default();
        if conditions.len() > 6 || conditions.iter().any(|it| it.index > 5) {
            return Err("a system call has at most six arguments".to_owned());
        }
        rules.push((entry, (conditions, action(&entry.action, entry.errno_ret)?)));
    }
    filter::compile(action(&profile.default_action, profile.default_errno_ret)?, |name, _| {
        let named = rules
            .iter()
            .filter(|(entry, _)| entry.names.iter().chain(&entry.name).any(|it| it == name));
        named.map(|(_, rule)| rule.clone()).collect()
    })
}

/// Profiles have keys that don't matter here. But without one of `keys`, a rule would be lost or permit more.
fn refuse_misspelled(unknown: &BTreeMap<String, IgnoredAny>, keys: &[&str]) -> Result<(), String> {
    match unknown.keys().find_map(|key| Some((key, closest(key, keys.iter().copied())?))) {
        Some((key, meant)) => Err(format!("unknown key {key:?}; did you mean '{meant}'?")),
        None => Ok(()),
    }
}

impl Entry {
    fn applies(&self, capabilities: u64) -> bool {
        let has = |name: &String| {
            Capability::from_str_name(name.trim_start_matches("CAP_"))
                .is_some_and(|it| it.bit() & capabilities != 0)
        };
        let is_native =
            |name: &String| name == if cfg!(target_arch = "x86_64") { "amd64" } else { "arm64" };
        self.includes.iter().all(|it| {
            it.caps.iter().all(has) && (it.arches.is_empty() || it.arches.iter().any(is_native))
        }) && !self
            .excludes
            .iter()
            .any(|it| it.caps.iter().any(has) || it.arches.iter().any(is_native))
    }
}

fn action(name: &str, errno: Option<u16>) -> Result<u32, String> {
    Ok(match name {
        "SCMP_ACT_ALLOW" => ALLOW,
        "SCMP_ACT_ERRNO" => fail_with(errno.map_or(libc::EPERM, i32::from)),
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => libc::SECCOMP_RET_KILL_THREAD,
        "SCMP_ACT_KILL_PROCESS" => libc::SECCOMP_RET_KILL_PROCESS,
        "SCMP_ACT_LOG" => libc::SECCOMP_RET_LOG,
        "SCMP_ACT_TRACE" => libc::SECCOMP_RET_TRACE,
        "SCMP_ACT_TRAP" => libc::SECCOMP_RET_TRAP,
        _ => return Err(format!("the action {name:?} is not supported")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_key_is_refused_and_others_are_ignored() {
        let profile = |syscalls: &str, names: &str| {
            let rule =
                format!(r#"{{"{names}": ["mount"], "action": "SCMP_ACT_ERRNO", "comment": ""}}"#);
            let text = format!(
                r#"{{"defaultAction": "SCMP_ACT_ALLOW", "archMap": [], "{syscalls}": [{rule},]}}"#
            );
            compile(&text, 0).err()
        };
        assert_eq!(profile("syscalls", "names"), None);
        assert!(profile("syscals", "names").is_some_and(|it| it.ends_with("mean 'syscalls'?")));
        assert!(profile("syscalls", "nmaes").is_some_and(|it| it.ends_with("mean 'names'?")));
    }
}
