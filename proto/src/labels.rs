//! All labels that Meros reads or writes. Each is parsed where it takes effect.

use std::collections::BTreeMap;

use crate::containers::RuntimeKind;
use crate::docker_options::{self, SHOWN_CHARS_MAX, printable};
use crate::image_check::CheckSettings;
use crate::spelling::suggestion;

const PREFIX: &str = "MEROS_";
/// Followed by an option of `docker run`: `MEROS_CONTAINER_PIDS_LIMIT` is `pids-limit`.
const CONTAINER_PREFIX: &str = "MEROS_CONTAINER_";

/// Followed by a flag of simulated agents, which it overrides for a task.
pub const SIMULATE_PREFIX: &str = "MEROS_SIMULATE_";

/// What a user defines with labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// An app or a pod, with its ports.
    App,
    /// A job.
    Job,
}

/// Defines a constant for each label, and a table with the definitions in which it has an effect.
macro_rules! labels {
    ($($(#[$doc:meta])* $name:ident = $key:literal, [$($owner:ident),*];)*) => {
        $($(#[$doc])* pub const $name: &str = $key;)*
        const ALL: &[(&str, &[Owner])] = &[$(($name, &[$(Owner::$owner),*])),*];
    };
}

labels! {
    /// Of a task: the name of its priority class.
    PRIORITY_CLASS = "MEROS_PRIORITY_CLASS", [App, Job];
    /// Of a task, or of its default executor: the identity of its namespace whose token it gets.
    TASK_IDENTITY = "MEROS_TASK_IDENTITY", [App, Job];
    /// Of a task: the time between the order to kill it and its signal.
    KILL_DELAY = "MEROS_KILL_DELAY", [App, Job];
    /// Of a task: how long that time may become while gateways have open requests for it.
    KILL_DELAY_MAX = "MEROS_KILL_DELAY_MAX", [App, Job];
    /// Of a task: further names in its group, or as `/GROUP/NAME` in another, separated by commas.
    DNS_ALIASES = "MEROS_DNS_ALIASES", [App, Job];
    /// Of a task: the groups in which it looks up short names instead of its own, separated by commas.
    DNS_SEARCH = "MEROS_DNS_SEARCH", [App, Job];
    /// Of a member of networks: short names that lead it only to services of its own group, separated by commas.
    DNS_OWN_NAMES = "MEROS_DNS_OWN_NAMES", [App, Job];

    /// Of a port: ports that lead to it from every agent, separated by commas.
    PUBLISH = "MEROS_PUBLISH", [App];
    /// Of a port: the same, but only on each agent's 127.0.0.1.
    PUBLISH_LOCAL = "MEROS_PUBLISH_LOCAL", [App];
    /// Of a port: `ingress`, or `local` if only agents with a ready task open the ports of [`PUBLISH`].
    PUBLISH_MODE = "MEROS_PUBLISH_MODE", [App];
    /// Of a port: with `true`, only the cluster's hosts reach the port that the task has of its agent.
    PRIVATE = "MEROS_PRIVATE", [App];
    /// Of a port: the port that leads to it from the agents that serve one of its groups.
    SERVICE_PORT = "MEROS_SERVICE_PORT", [App];
    /// Of a port: those groups, separated by commas.
    SERVICE_PORT_GROUPS = "MEROS_SERVICE_PORT_GROUPS", [App];
    /// Of a port or task: its share of connections.
    LB_WEIGHT = "MEROS_LB_WEIGHT", [App];
    /// Of a port or task: `client` or `none`.
    LB_AFFINITY = "MEROS_LB_AFFINITY", [App];
    /// Of a port or task: `true` or `false`.
    LB_PREFER_LOCAL = "MEROS_LB_PREFER_LOCAL", [App];

    /// Of an app or pod: `APP[:ALIAS]`, separated by commas. A name without `/` is in its own group.
    LINKS = "MEROS_LINKS", [App];
    /// Of an app, pod or job: what is put before the variables `HOST` and `PORT*`.
    ENV_PREFIX = "MEROS_ENV_PREFIX", [App, Job];
    /// Of an app: when a task that ends is replaced: `always`, which is the default, `on-failure` or `never`.
    RESTART = "MEROS_RESTART", [App];
    /// Of an app: how often each instance is restarted at most.
    RESTART_MAX_ATTEMPTS = "MEROS_RESTART_MAX_ATTEMPTS", [App];
    /// Of an app: only restarts within this span count towards that limit.
    RESTART_WINDOW = "MEROS_RESTART_WINDOW", [App];
    /// Of an app: with `true`, Swarm's templates are expanded in its host name, variables and mounts.
    TEMPLATES = "MEROS_TEMPLATES", [App];
    /// Of an app or job: its tasks have the health check of their image.
    IMAGE_HEALTHCHECK = "MEROS_IMAGE_HEALTHCHECK", [App, Job];
    /// Of an app or pod: its field `global`, for clients that drop unknown fields.
    GLOBAL = "MEROS_GLOBAL", [App];
    /// The same for `ordered`.
    ORDERED = "MEROS_ORDERED", [App];
    /// The same for `rollout`.
    ROLLOUT = "MEROS_ROLLOUT", [App];
    /// The same for `placement`.
    PLACEMENT = "MEROS_PLACEMENT", [App];
    /// The same for `disruptionBudget`.
    DISRUPTION_BUDGET = "MEROS_DISRUPTION_BUDGET", [App];
    /// The same for `routes`.
    ROUTES = "MEROS_ROUTES", [App];
    /// Of an app or pod without domains: the protected rules that it had last. Only Marathon writes it.
    FORMER_ROUTES = "MEROS_FORMER_ROUTES", [App];
    /// Of an app or pod: its field `autoscale`.
    AUTOSCALE = "MEROS_AUTOSCALE", [App];
    /// Of an app or job: the service of a Compose file that it was made from.
    COMPOSE_SERVICE = "MEROS_COMPOSE_SERVICE", [App, Job];
    /// Of such an app or job: whose defaults it has, `compose` or `swarm`.
    COMPOSE_DEFAULTS = "MEROS_COMPOSE_DEFAULTS", [App, Job];
    /// Of such an app or job: the project's folders that aren't those of the host, as JSON.
    COMPOSE_FOLDERS = "MEROS_COMPOSE_FOLDERS", [App, Job];
    /// Of such an app: the domains that `meros deploy` has added to those of its file, separated by commas.
    COMPOSE_DOMAINS = "MEROS_COMPOSE_DOMAINS", [App];
    /// Of an app: its image with the digest that its tasks run. `resolve` asks for the one that the tag has now.
    IMAGE = "MEROS_IMAGE", [App];
    /// Of a task: files of the cluster's blobs that are mounted in its container, as JSON.
    FILES = "MEROS_FILES", [App, Job];
    /// Of an app: with `true`, all files of a container outlast a restart of its instance, like an image's `VOLUME`.
    /// With `auto` they do too, but hold up no move.
    KEEP_FILES = "MEROS_KEEP_FILES", [App];
    /// Of an app or pod: with `true`, its image's `VOLUME`s and its host paths hold nothing that has to last.
    STATELESS = "MEROS_STATELESS", [App];
    /// Of a job or its task: what Slurm's commands have made it from, as JSON.
    SLURM = "MEROS_SLURM", [Job];

    /// Of a task: its agent puts a supervisor before its command.
    SUPERVISED = "MEROS_SUPERVISED", [];
    /// Of a task: its inputs and outputs among the cluster's blobs, as JSON.
    WORKSPACE = "MEROS_WORKSPACE", [];
    /// Of a task: its last status has this label too, with what it has used and stored, as JSON.
    ENDING = "MEROS_ENDING", [];
    /// Of DiscoveryInfo: the principal whose Unix user a task runs as. Of a task: the same, set by the master.
    OWNER = "MEROS_OWNER", [];
    /// Of a task in a named network: the id of its app, pod or job, by which rules select it.
    APP = "MEROS_APP", [];
    /// Of a task: the next one with this value gets the `VOLUME`s of its image. Of a status: their paths.
    IMAGE_VOLUMES = "MEROS_IMAGE_VOLUMES", [];
    /// Of a task: those `VOLUME`s have state, so the agent looks for a database in them before the start.
    HAS_STATE = "MEROS_HAS_STATE", [];
    /// Of a task, once for each host path that it names: the agent refuses the task if other hosts may have that path too.
    LOCAL_PATH = "MEROS_LOCAL_PATH", [];
    /// Of a task: the agent confines it. The master sets it, to the namespace. On any other task it only takes rights away.
    CONFINED = "MEROS_CONFINED", [];
    /// Of such a task: the most processes of its container, unless it asks for fewer.
    CONFINED_PROCESSES = "MEROS_CONFINED_PROCESSES", [];
    /// Of a confined task, once for each network of hosts that it may join.
    CONFINED_NETWORK = "MEROS_CONFINED_NETWORK", [];
    /// Of an unconfined task that names a network: its role is a namespace's, which an agent can't know otherwise.
    NAMESPACE = "MEROS_NAMESPACE", [];
    /// Of NetworkInfo: the network is, or has to be, one of the cluster's. Only its members reach the address.
    CLUSTER_NETWORK = "MEROS_CLUSTER_NETWORK", [];
    /// Of DiscoveryInfo: the task isn't ready until its framework says so.
    REPORTS_READINESS = "MEROS_REPORTS_READINESS", [];
    /// Of DiscoveryInfo: the task's number among the instances of an ordered app.
    INSTANCE_NUMBER = "MEROS_INSTANCE_NUMBER", [];
    /// Of DiscoveryInfo: the revision of its app, by which gateways tell a canary from other instances.
    /// Of a task with [`KEEP_FILES`]: the same. It gets only the files that tasks of this revision have kept.
    REVISION = "MEROS_REVISION", [];
    /// Of FrameworkInfo: the features of the extension that it wants, separated by commas.
    EXTENSIONS = "MEROS_EXTENSIONS", [];
}

/// The option of the agent's own runtime that the label `key` stands for.
pub fn container_option(key: &str) -> Option<String> {
    Some(key.strip_prefix(CONTAINER_PREFIX)?.to_ascii_lowercase().replace('_', "-"))
}

/// The label that stands for an option.
pub fn container_label(option: &str) -> String {
    format!("{CONTAINER_PREFIX}{}", option.to_ascii_uppercase().replace('-', "_"))
}

/// A line of printable ASCII for each label that looks like ours and won't work.
pub fn warnings(labels: &BTreeMap<String, String>, owner: Owner) -> impl Iterator<Item = String> {
    let is_checked = |key: &str| key.starts_with(PREFIX) && !key.starts_with(SIMULATE_PREFIX);
    labels.iter().filter(move |it| is_checked(it.0)).filter_map(move |(key, values)| {
        if let Some(option) = container_option(key) {
            let check = |value| docker_options::check(RuntimeKind::Mesos, &option, value).err();
            let why = values.split_whitespace().find_map(check)?;
            return Some(docker_options::failure(key, &option, &why));
        }
        if key == IMAGE_HEALTHCHECK && CheckSettings::of_label(values).is_err() {
            return Some(format!(
                "tasks fail because of '{key}': write true, or as in interval=5s,retries=3"
            ));
        }
        let hint = match ALL.iter().find(|label| label.0 == key) {
            Some((_, owners)) if owners.contains(&owner) => return None,
            Some(_) => " here".to_owned(),
            // The common prefix would make all names look alike.
            None => suggestion(&key[PREFIX.len()..], ALL.iter().map(|it| &it.0[PREFIX.len()..]))
                .replacen('\'', &format!("'{PREFIX}"), 1),
        };
        Some(format!("'{}' has no effect{hint}", printable(key, SHOWN_CHARS_MAX)))
    })
}

/// How the description of a job begins that builds an image. The image's name follows.
pub const BUILD_DESCRIPTION: &str = "builds ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_labels_with_our_prefix_that_will_not_work_are_named() {
        let labels = [
            ("MEROS_CONTAINER_IPC", "none"),
            ("MEROS_CONTAINER_PID_LIMIT", "9"),
            ("MEROS_CONTAINER_TMPFS", "/a /b"),
            (GLOBAL, "true"),
            (KILL_DELAY, "1secs"),
            ("MEROS_PUBLSH", "80"),
            ("MEROS_TEAM", "a"),
            ("team", "a"),
        ];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let expected = [
            "tasks fail because of 'MEROS_CONTAINER_IPC': this value needs a Docker daemon",
            "tasks fail because of 'MEROS_CONTAINER_PID_LIMIT': it is not supported; did you mean 'pids-limit'?",
            "'MEROS_GLOBAL' has no effect here",
            "'MEROS_PUBLSH' has no effect; did you mean 'MEROS_PUBLISH'?",
            "'MEROS_TEAM' has no effect",
        ];
        assert_eq!(Vec::from_iter(warnings(&labels, Owner::Job)), expected);
        assert_eq!(warnings(&labels, Owner::App).count(), 4);
    }
}
