//! Keys of a service that are options of `docker run`. The agent checks their values.

use meros_proto::placeholders;

use crate::node::{Node, switch};
use crate::report::Checked;
use crate::service::Service;

#[derive(Clone, Copy)]
enum Kind {
    Text,
    Switch,
    /// The option is repeated for each item.
    List,
    /// The same for each `NAME=VALUE`.
    Pairs,
}

/// The user that owns the task. `user` is that in the container.
pub(crate) const TASK_USER: &str = "x-meros-task-user";

/// The key, the option, and the form of the value.
const OPTIONS: [(&str, &str, Kind); 43] = [
    ("annotations", "annotation", Kind::Pairs),
    ("cap_add", "cap-add", Kind::List),
    ("cap_drop", "cap-drop", Kind::List),
    ("cgroup", "cgroupns", Kind::Text),
    ("cgroup_parent", "cgroup-parent", Kind::Text),
    ("cpu_period", "cpu-period", Kind::Text),
    ("cpu_quota", "cpu-quota", Kind::Text),
    ("cpu_rt_period", "cpu-rt-period", Kind::Text),
    ("cpu_rt_runtime", "cpu-rt-runtime", Kind::Text),
    ("cpu_shares", "cpu-shares", Kind::Text),
    ("cpuset", "cpuset-cpus", Kind::Text),
    ("device_cgroup_rules", "device-cgroup-rule", Kind::List),
    ("devices", "device", Kind::List),
    ("dns", "dns", Kind::List),
    ("dns_opt", "dns-option", Kind::List),
    ("dns_search", "dns-search", Kind::List),
    ("domainname", "domainname", Kind::Text),
    ("extra_hosts", "add-host", Kind::List),
    ("group_add", "group-add", Kind::List),
    ("hostname", "hostname", Kind::Text),
    ("init", "init", Kind::Switch),
    ("ipc", "ipc", Kind::Text),
    ("mac_address", "mac-address", Kind::Text),
    ("mem_swappiness", "memory-swappiness", Kind::Text),
    ("memswap_limit", "memory-swap", Kind::Text),
    ("oom_kill_disable", "oom-kill-disable", Kind::Switch),
    ("oom_score_adj", "oom-score-adj", Kind::Text),
    ("pid", "pid", Kind::Text),
    ("pids_limit", "pids-limit", Kind::Text),
    ("platform", "platform", Kind::Text),
    ("read_only", "read-only", Kind::Switch),
    ("runtime", "runtime", Kind::Text),
    ("security_opt", "security-opt", Kind::List),
    ("shm_size", "shm-size", Kind::Text),
    ("stdin_open", "interactive", Kind::Switch),
    ("stop_signal", "stop-signal", Kind::Text),
    ("storage_opt", "storage-opt", Kind::Pairs),
    ("sysctls", "sysctl", Kind::Pairs),
    ("tmpfs", "tmpfs", Kind::List),
    ("user", "user", Kind::Text),
    ("userns_mode", "userns", Kind::Text),
    ("uts", "uts", Kind::Text),
    ("working_dir", "workdir", Kind::Text),
];

/// The keys in the table, separated by spaces.
pub(crate) fn keys() -> String {
    OPTIONS.map(|(key, ..)| key).join(" ")
}

pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let node = service.node;
    for (key, option, kind) in OPTIONS {
        let Some(value) = node.get(key) else { continue };
        let values = match kind {
            Kind::Text => single(service, key, value),
            Kind::Switch => {
                value.parse(switch).map(|on| Vec::from_iter(on.then(|| on.to_string())))
            }
            Kind::List => node.items_at(key).and_then(|all| all.iter().map(item).collect()),
            Kind::Pairs => pairs(value),
        };
        for text in service.report.check(values).unwrap_or_default() {
            service.parameter(option, &text);
        }
    }
    if let Some(user) = node.get(TASK_USER) {
        service.edit(user).user.set(user.text()?);
    }
    // Resolvers apply their search domains first only to names with fewer dots than this.
    let has_own = node
        .items_at("dns_opt")?
        .iter()
        .any(|it| it.text().is_ok_and(|it| it.starts_with("ndots")));
    if service.names.dots > 0 && !has_own {
        service.parameter("dns-option", &format!("ndots:{}", service.names.dots + 1));
    }
    for (name, limit) in node.entries_at("ulimits")? {
        let limits = match limit.is_map() {
            true => {
                format!("{}:{}", limit.required("soft")?.text()?, limit.required("hard")?.text()?)
            }
            false => limit.text()?.to_owned(),
        };
        service.parameter("ulimit", &format!("{name}={limits}"));
    }
    let Some(logging) = node.get("logging") else { return Ok(()) };
    service.report.keys(logging, "driver options", "")?;
    if let Some(driver) = logging.text_at("driver")? {
        service.parameter("log-driver", driver);
    }
    for option in logging.get("options").map(pairs).transpose()?.unwrap_or_default() {
        service.parameter("log-opt", &option);
    }
    Ok(())
}

fn single(service: &mut Service<'_>, key: &str, node: &Node) -> Checked<Vec<String>> {
    match (key, node.text()?) {
        (_, "") => Ok(Vec::new()),
        ("pid" | "ipc", text) if text.starts_with("service:") || text.starts_with("container:") => {
            Err(node.message("apps can't share a namespace; the containers of a pod can"))
        }
        ("hostname", text) if text.contains("{{") && !is_expanded(service, text) => {
            service.report.warn(node, "is ignored: its templates can't be expanded");
            Ok(Vec::new())
        }
        (_, text) => Ok(vec![text.to_owned()]),
    }
}

fn is_expanded(service: &Service<'_>, text: &str) -> bool {
    service.without_templates().is_none()
        && !placeholders::expand(text, |_| String::new()).contains("{{")
}

/// Only a device has a long form.
fn item(node: &Node) -> Checked<String> {
    let Some(source) = node.text_at("source")? else { return node.text().map(str::to_owned) };
    let target = node.text_at("target")?.unwrap_or(source);
    Ok(format!("{source}:{target}:{}", node.text_at("permissions")?.unwrap_or("rwm")))
}

/// Sorted, so that their order in the file doesn't change the app.
fn pairs(node: &Node) -> Checked<Vec<String>> {
    let all = node.entries()?.iter().map(|(name, value)| Ok(format!("{name}={}", value.text()?)));
    let mut all = all.collect::<Checked<Vec<_>>>()?;
    all.sort();
    Ok(all)
}

#[cfg(test)]
mod tests {
    use meros_proto::containers::RuntimeKind;
    use meros_proto::docker_options::check;

    #[test]
    fn docker_supports_every_option_that_a_key_becomes() {
        for (key, option, _) in super::OPTIONS {
            let values = ["", "1", "KILL", "nofile=1", "a:::1", "net.a=1", "/a"];
            assert!(
                values.iter().any(|it| check(RuntimeKind::Docker, option, it).is_ok()),
                "{key}"
            );
        }
    }
}
