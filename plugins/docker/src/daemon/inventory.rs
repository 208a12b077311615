//! The networks, drivers and OCI runtimes of a daemon, for placement.
//!
//! Frameworks keep tasks away for what a list lacks. So a list may name too much, and is left out where the daemon
//! could have something that it doesn't show.
//!
//! So nothing is listed for Podman, no networks for a member of a swarm, and no drivers if the
//! agent can't read the daemon's plugin directories.

use std::collections::{BTreeSet, HashMap};
use std::time::{SystemTime, UNIX_EPOCH};

use bollard::models::{LocalNodeState, Network, SystemInfo};
use bollard::query_parameters::EventsOptions;
use futures_util::StreamExt;
use meros_proto::abilities::Ability;
use meros_proto::versions::RUNTIME_FEATURE_CHARS_MAX;
use tokio::sync::watch;

use super::legacy_plugins::{self, LegacyPlugins};
use super::{Daemon, Failure};

/// So many waiting events are answered by one look at the daemon.
const EVENTS_AT_ONCE: usize = 256;

/// What the daemon has answered. `None`: it has refused.
#[derive(Default)]
struct Answers {
    info: SystemInfo,
    networks: Option<Vec<Network>>,
    /// The enabled managed plugins, of any kind.
    plugins: Option<Vec<String>>,
}

impl Daemon {
    pub(crate) fn inventory(&self) -> watch::Receiver<Vec<String>> {
        self.inventory.subscribe()
    }

    /// Keeps the inventory current while the daemon's events arrive, and empty afterwards. Never returns.
    pub(super) async fn keep_inventory(&self) {
        // A failure of the daemon itself is reported by its watcher.
        let _ = self.follow_inventory().await;
        self.set_inventory(Vec::new());
        std::future::pending::<()>().await;
    }

    pub(super) fn set_inventory(&self, entries: Vec<String>) {
        self.inventory.send_if_modified(|it| std::mem::replace(it, entries) != *it);
    }

    async fn follow_inventory(&self) -> Result<(), Failure> {
        let version = || self.ask(self.limit, |docker| async move { docker.version().await });
        let components = self.until_answered(version).await?.components.unwrap_or_default();
        // Its events don't show all changes.
        if components.iter().any(|it| it.name.contains("Podman")) {
            return Ok(());
        }
        let mut events =
            self.client()?.events(Some(changes())).boxed().ready_chunks(EVENTS_AT_ONCE);
        let root = legacy_plugins::root_of_daemon(self.socket()).await;
        loop {
            let legacy = root.as_deref().and_then(|it| LegacyPlugins::watch(it).ok());
            let ask =
                || async { self.answers().await.inspect_err(|_| self.set_inventory(Vec::new())) };
            let answers = self.until_answered(ask).await?;
            self.set_inventory(entries(answers, legacy.as_ref().map(LegacyPlugins::names)));
            let legacy_change = async {
                match legacy {
                    Some(legacy) => legacy.changed().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = legacy_change => {}
                events = events.next() => match events {
                    Some(events) if events.iter().all(Result::is_ok) => {}
                    _ => return Ok(()),
                },
            }
        }
    }

    async fn answers(&self) -> Result<Answers, Failure> {
        let info = self.ask(self.limit, |docker| async move { docker.info().await }).await?;
        let networks = self.ask(self.limit, |it| async move { it.list_networks(None).await }).await;
        let plugins = self.ask(self.limit, |it| async move { it.list_plugins(None).await }).await;
        let plugins = unless_refused(plugins)?
            .map(|all| all.into_iter().filter(|it| it.enabled).map(|it| it.name).collect());
        Ok(Answers { info, networks: unless_refused(networks)?, plugins })
    }
}

fn unless_refused<T>(answer: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match answer {
        Err(Failure::Refused(_)) => Ok(None),
        answer => answer.map(Some),
    }
}

/// The request is sent after the first look at the daemon, so it asks for the events from now on.
fn changes() -> EventsOptions {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let filter =
        |key: &str, all: &str| (key.to_owned(), all.split(' ').map(str::to_owned).collect());
    let filters = HashMap::from([
        filter("type", "daemon network plugin"),
        filter("event", "reload create destroy remove enable disable"),
    ]);
    EventsOptions { since: Some(now.to_string()), filters: Some(filters), ..Default::default() }
}

/// `legacy` are the plugins that the daemon would find at their first use, if that is known.
fn entries(answers: Answers, legacy: Option<&BTreeSet<String>>) -> Vec<String> {
    let Answers { info, networks, plugins } = answers;
    // A member of a swarm shows a network of the swarm only while a container uses it.
    let swarm = info.swarm.and_then(|it| it.local_node_state);
    let is_alone = matches!(swarm, None | Some(LocalNodeState::EMPTY | LocalNodeState::INACTIVE));
    let is_local = |it: &Network| it.scope.as_deref() == Some("local");
    let networks = networks.filter(|all| is_alone && all.iter().all(is_local));
    let networks = networks.map(|all| all.into_iter().filter_map(|it| it.name).collect());
    // These may look for legacy plugins in other directories.
    let is_special = info.security_options.iter().flatten().any(|it| it == "name=rootless")
        || info.docker_root_dir.is_some_and(|it| it.starts_with("/var/snap/"));
    let plugins = plugins.zip(legacy.filter(|_| !is_special));
    let with_plugins = |own: Option<Vec<String>>| {
        let (managed, legacy) = plugins.as_ref()?;
        Some(own?.iter().chain(managed).chain(*legacy).cloned().collect())
    };
    let drivers = info.plugins.unwrap_or_default();
    let lists: [(Ability, Option<BTreeSet<String>>); 4] = [
        (Ability::DockerNetworks, networks),
        (Ability::DockerVolumeDrivers, with_plugins(drivers.volume)),
        (Ability::DockerLogDrivers, with_plugins(drivers.log)),
        (Ability::DockerRuntimes, info.runtimes.map(|all| all.into_keys().collect())),
    ];
    let entries = lists.into_iter().filter_map(|(kind, names)| Some(kind.with_list(names?)));
    entries.filter(|it| it.len() <= RUNTIME_FEATURE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn listed(more: &Value, networks: Value, legacy: Option<&str>) -> String {
        let mut info =
            json!({"Plugins": {"Volume": ["local"], "Log": ["gelf"]}, "Runtimes": {"runc": {}}});
        more.as_object().into_iter().flatten().for_each(|(key, it)| info[key] = it.clone());
        let answers = Answers {
            info: serde_json::from_value(info).expect("an answer"),
            networks: serde_json::from_value(networks).expect("an answer"),
            plugins: Some(vec!["a/sshfs:latest".to_owned()]),
        };
        let legacy = legacy.map(|it| BTreeSet::from([it.to_owned()]));
        entries(answers, legacy.as_ref()).join(" ").replace("docker-", "")
    }

    #[test]
    fn only_complete_lists_are_announced() {
        let network = |name: &str, scope: &str| json!([{"Name": name, "Scope": scope}]);
        let (plain, blue) = (json!({}), || network("blue", "local"));
        let drivers = "volume-drivers=a/sshfs:latest,local,nfs log-drivers=a/sshfs:latest,gelf,nfs";
        let without_networks = format!("{drivers} runtimes=runc");
        assert_eq!(
            listed(&plain, blue(), Some("nfs")),
            format!("networks=blue {without_networks}")
        );
        for (more, networks) in [
            (json!({"Swarm": {"LocalNodeState": "active"}}), blue()),
            (json!({}), network("blue", "global")),
            (json!({}), network(&"n".repeat(RUNTIME_FEATURE_CHARS_MAX), "local")),
            (json!({}), Value::Null),
        ] {
            assert_eq!(listed(&more, networks, Some("nfs")), without_networks);
        }
        let rootless = json!({"SecurityOptions": ["name=rootless"]});
        for (more, legacy) in [(&plain, None), (&rootless, Some("nfs"))] {
            assert_eq!(listed(more, blue(), legacy), "networks=blue runtimes=runc");
        }
    }
}
