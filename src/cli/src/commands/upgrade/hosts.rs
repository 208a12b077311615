//! Finds the cluster's hosts, and asks each agent what its host runs.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use meros_api::masters::{Master, Masters};
use meros_api::upgrades::{Installation, PACKAGE_MEDIA_TYPE, PATH};
use meros_cli_shared::client::api::Api;

use meros_cli_shared::cluster::agents::{Agent, Agents};
use meros_cli_shared::failure::Failure;
use meros_sdk::http::{Method, StatusCode};

use super::package::PackageFile;

const READS_AT_ONCE: usize = 16;

/// A host whose agent takes orders.
pub(super) struct Host {
    pub(super) agent: Agent,
    /// That of its agent's process.
    pub(super) release: String,
    /// Whether its master leads.
    pub(super) leads: bool,
    pub(super) installation: Installation,
}

/// A host on which an operator has to act.
pub(super) struct ManualHost {
    pub(super) name: String,
    /// Those of its master and its agent. One that doesn't say has `?`.
    pub(super) releases: BTreeSet<String>,
    pub(super) master: Option<Master>,
    /// Whether `meros init` or `join` is known not to have made it.
    pub(super) is_set_up_by_hand: bool,
}

#[derive(Default)]
pub(super) struct Hosts {
    pub(super) hosts: Vec<Host>,
    pub(super) manual: Vec<ManualHost>,
    /// The agents that aren't connected.
    pub(super) absent: Vec<Agent>,
}

impl Hosts {
    pub(super) async fn read(master: &Api) -> Result<Self, Failure> {
        let mut masters = master.get::<Masters>("/masters").await?.masters;
        let (absent, agents): (Vec<_>, Vec<_>) =
            Agents::all(master).await?.into_iter().partition(is_absent);
        let answers = stream::iter(agents).map(ask).buffered(READS_AT_ONCE);
        let mut all = Self { absent, ..Self::default() };
        for (agent, release, installation) in answers.try_collect::<Vec<_>>().await? {
            let is_beside = |it: &Master| ip_of(&it.address) == ip_of(agent.address());
            let covers = installation.as_ref().is_none_or(has_master);
            let own = masters.iter().position(is_beside).filter(|_| covers);
            let own = own.map(|at| masters.remove(at));
            match installation {
                Some(installation) => {
                    let leads = own.is_some_and(|it| it.leads());
                    all.hosts.push(Host { agent, release, leads, installation });
                }
                None => all.manual.push(ManualHost {
                    is_set_up_by_hand: !agent.attributes.contains_key("node.role"),
                    name: agent.hostname,
                    releases: [release].into(),
                    master: own,
                }),
            }
        }
        all.manual.extend(masters.into_iter().map(|own| ManualHost {
            name: ip_of(&own.address).to_owned(),
            releases: BTreeSet::new(),
            master: Some(own),
            is_set_up_by_hand: false,
        }));
        let scheme = if master.address().starts_with("https://") { "https" } else { "http" };
        for host in &mut all.manual {
            if let Some(own) = &host.master {
                let api = Api::master(&format!("{scheme}://{}", own.address));
                host.releases.insert(release_of(&api).await);
            }
        }
        all.hosts.sort_by(|a, b| a.agent.id.cmp(&b.agent.id));
        Ok(all)
    }
}

impl Host {
    pub(super) fn name(&self) -> &str {
        &self.agent.hostname
    }

    pub(super) fn is_server(&self) -> bool {
        has_master(&self.installation)
    }

    /// Has the host check the package and keep it, unless it has done so.
    pub(super) async fn send(&mut self, package: &PackageFile) -> Result<(), Failure> {
        if self.installation.package.as_ref().is_some_and(|it| it.sha256 == package.sha256) {
            return Ok(());
        }
        let (api, path) =
            (self.agent.api().without_timeout(), format!("{PATH}?sha256={}", package.sha256));
        let headers = [("Content-Type", PACKAGE_MEDIA_TYPE)];
        api.stream(Method::PUT, &path, &headers, package.bytes.clone()).await?;
        self.installation = api.get(PATH).await?;
        Ok(())
    }
}

/// `None` if the agent takes no orders: it was set up by hand, or is of a release that is refused.
pub(super) async fn installation_of(agent: &Agent) -> Result<Option<Installation>, Failure> {
    let lacking = [StatusCode::NOT_FOUND, StatusCode::NOT_IMPLEMENTED];
    match agent.api().get(PATH).await {
        Err(failure) if lacking.iter().any(|it| failure.has_status(*it)) => Ok(None),
        read => read.map(Some),
    }
}

pub(super) fn is_absent(agent: &Agent) -> bool {
    meros_api::agents::is_absent(&agent.state().to_string())
}

async fn release_of(api: &Api) -> String {
    api.release().await.unwrap_or_else(|| "?".to_owned())
}

async fn ask(agent: Agent) -> Result<(Agent, String, Option<Installation>), Failure> {
    let installation = installation_of(&agent).await.map_err(|it| it.about(&agent.hostname))?;
    let release = release_of(&agent.api()).await;
    Ok((agent, release, installation))
}

fn has_master(installation: &Installation) -> bool {
    installation.roles.iter().any(|it| it.role == "master")
}

fn ip_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(ip, _)| ip)
}
