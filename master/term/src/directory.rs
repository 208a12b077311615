//! Where the frameworks' leaders and the agents are, as the leading master knows it.
//!
//! Only a framework's leader subscribes, and it announces its address then. So nothing is polled.
//!
//! A framework's `webui_url` is never used as its address, and the announcement of a namespace's member is
//! ignored.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use meros_access::{Audience, Guard, Subject};
use meros_master_core::{AgentView, Answer, Input};
use meros_objects::Policy;
use meros_plugin_api::authn::Realm;
use meros_proto::ids::AgentId;
use meros_proto::v1;
use meros_runtime::client::role::Peer;
use meros_runtime::tls::Party;
use meros_web::front::Announcement;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout_at};

use crate::request::Request;
use crate::term::Term;

/// The default names of the two frameworks. Only these have the usual paths and the cluster's pages: with any
/// other choice, the order in which frameworks subscribe would decide which one gets a change.
pub const MARATHON: &str = "marathon";
pub const BATCH: &str = "batch";

/// The most frameworks with an API.
const FORWARDED_FRAMEWORKS_MAX: usize = 64;
/// How long frameworks may take to subscribe to a new leader.
const SUBSCRIPTION_WAIT: Duration = Duration::from_secs(5);
/// The same for one that has to be elected first, on a busy host.
const ELECTIONS_WAIT: Duration = Duration::from_secs(60);
/// How long an answer of the core about an agent is used: each keystroke of `meros exec` is a request.
const AGENTS_AGE_MAX: Duration = Duration::from_secs(2);

/// How a role is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    pub peer: Peer,
    pub address: String,
    pub audience: Audience,
}

pub struct Directory {
    guard: Guard,
    is_on_loopback: bool,
    began: Instant,
    /// By name.
    frameworks: watch::Sender<BTreeMap<String, Route>>,
    /// Those that were asked for since this time.
    agents: Mutex<(Instant, BTreeMap<AgentId, Arc<AgentView>>)>,
}

impl Directory {
    pub fn new(guard: Guard, is_on_loopback: bool) -> Self {
        let (frameworks, began) = (watch::Sender::default(), Instant::now());
        let agents = Mutex::new((began, BTreeMap::new()));
        Self { guard, is_on_loopback, began, frameworks, agents }
    }

    /// Takes the announcement of a framework that may subscribe.
    pub fn subscribed(&self, framework: &v1::FrameworkInfo, request: &Request) {
        let Some(Announcement { party, mut address, has_tls }) = Announcement::of(framework) else {
            return;
        };
        if address.ip().is_unspecified() {
            address.set_ip(request.connection.peer.ip().to_canonical());
        }
        // A member of a namespace could get nothing, but could take the name.
        if Subject::of(&request.caller).is_some_and(|it| !it.holds(Policy::SystemFramework)) {
            return;
        }
        let is_reachable = request.connection.is_local || !address.ip().is_loopback();
        let peer = self.peer(has_tls.then_some(Peer::Role(party)), address);
        let audience = if party == Party::Marathon { Audience::Marathon } else { Audience::Batch };
        self.frameworks.send_modify(|all| {
            all.remove(framework.name());
            if let Some(peer) =
                peer.filter(|_| is_reachable && all.len() < FORWARDED_FRAMEWORKS_MAX)
            {
                let route = Route { peer, address: address.to_string(), audience };
                all.insert(framework.name().to_owned(), route);
            }
        });
    }

    /// Whether requests are forwarded to the framework `name`.
    pub fn has(&self, name: &str) -> bool {
        self.frameworks.borrow().contains_key(name)
    }

    /// Completes at the next subscription of a framework with an API.
    pub fn changed(&self) -> impl Future<Output = ()> + Send + Sync + use<> {
        let mut frameworks = self.frameworks.subscribe();
        async move { frameworks.changed().await.unwrap_or_default() }
    }

    /// The names of the frameworks with an API, each with its kind.
    pub fn names(&self) -> Vec<(String, Audience)> {
        self.frameworks.borrow().iter().map(|(name, it)| (name.clone(), it.audience)).collect()
    }

    pub fn framework(&self, name: &str) -> Option<Route> {
        self.frameworks.borrow().get(name).cloned()
    }

    /// The same, but waits for a framework that may be on its way to this master.
    pub async fn expected_framework(&self, name: &str) -> Option<Route> {
        let mut frameworks = self.frameworks.subscribe();
        let subscribed = frameworks.wait_for(|all| all.contains_key(name));
        // Either way it is looked up.
        let _ = timeout_at(self.began + SUBSCRIPTION_WAIT, subscribed).await.map(drop);
        self.framework(name)
    }

    /// Whether a framework that has lost its lease while no master led may still be on its way here.
    pub fn awaits_elections(&self) -> bool {
        self.began.elapsed() < ELECTIONS_WAIT
    }

    /// Completes when another process leads the framework `name`.
    pub fn moved(
        &self,
        name: &str,
        route: &Route,
    ) -> impl Future<Output = ()> + Send + Sync + use<> {
        let (mut frameworks, name, route) =
            (self.frameworks.subscribe(), name.to_owned(), route.clone());
        async move {
            // It fails when this master leads no more, and then learns of no other process.
            let _ = frameworks.wait_for(|all| all.get(&name) != Some(&route)).await.map(drop);
        }
    }

    /// # Errors
    /// Why nothing is forwarded to it.
    pub async fn agent(&self, term: &Term, id: &str) -> Result<Route, String> {
        let missing = || format!("The agent {id:.100} is not registered");
        let parsed = AgentId::parse(id).map_err(|_| missing())?;
        let agent = self.registered(term, parsed).await?.ok_or_else(missing)?;
        let address = agent.spec.pid.rsplit('@').next().and_then(|it| it.parse().ok());
        let address = address.ok_or_else(missing)?;
        let certified = agent.spec.tls.map(|_| Peer::Agent(agent.id.clone()));
        let peer = self.peer(certified, address).ok_or_else(|| {
            format!("The agent {id} can't prove who it is: start it with --join and --tls prefer")
        })?;
        Ok(Route { peer, address: address.to_string(), audience: Audience::Agent(address) })
    }

    async fn registered(&self, term: &Term, id: AgentId) -> Result<Option<Arc<AgentView>>, String> {
        let mut known = self.agents.lock().await;
        if known.0.elapsed() >= AGENTS_AGE_MAX {
            *known = (Instant::now(), BTreeMap::new());
        }
        if let Some(agent) = known.1.get(&id) {
            return Ok(Some(Arc::clone(agent)));
        }
        drop(known);
        let asked = term.ask(false, |reply| Input::ViewAgent { reply, agent: id.clone() }).await;
        let Ok(Answer::Agent(agent)) = asked else { return Err("The master is busy".to_owned()) };
        self.agents.lock().await.1.extend(agent.clone().map(|it| (id, it)));
        Ok(agent)
    }

    /// Any user of this host could pose as a peer without a certificate, which matters unless they may do
    /// everything anyway.
    fn peer(&self, certified: Option<Peer>, address: SocketAddr) -> Option<Peer> {
        let is_open = || self.guard.authenticate(Realm::MasterReadWrite, None, None).is_ok();
        let is_trusted = || self.is_on_loopback && address.ip().is_loopback() && is_open();
        certified.or_else(|| is_trusted().then_some(Peer::Unverified))
    }
}
