//! Agents' heartbeats at a master: a standby passes them on, and the leader judges them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};

use meros_proto::ids::AgentId;
use meros_proto::services::{Heartbeat, Update, WatchRequest};
use meros_runtime::sync::lock;
use meros_services::liveness::{Brake, FAILED_MAX, Liveness, Report};
use meros_services::{Applied, Table};
use meros_web::Changes;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::subscribers::SubscriberId;

/// Of each text in a heartbeat. A frontend's name may be a whole domain name.
const TEXT_BYTES_MAX: usize = 300;
/// A request to the leader is full at this size, which keeps it below the limit of fields in a request.
const BATCH_BYTES: usize = 64 << 10;

/// The latest heartbeat of each subscriber. They wait here for the hub's next turn, so that 10,000 a second
/// don't wake it.
#[derive(Clone, Default)]
pub struct Arrivals(Arc<Mutex<BTreeMap<SubscriberId, Heartbeat>>>);

pub enum HeartbeatOrder {
    Lead(Leading),
    /// This master follows a leader that takes heartbeats in these requests.
    Follow(mpsc::Sender<WatchRequest>),
    /// A standby has subscribed.
    AddRelay {
        id: SubscriberId,
        host: IpAddr,
        passes_heartbeats: bool,
    },
    Relayed(SubscriberId, Vec<Heartbeat>),
}

/// While this master leads.
pub struct Leading {
    pub ended: CancellationToken,
    /// Is told of news.
    pub pages: Changes,
    /// Gets each agent that falls silent.
    pub suspects: mpsc::UnboundedSender<AgentId>,
    /// Gets the agents whose hosts may be dead, again every few seconds.
    pub overdue: mpsc::Sender<Vec<(String, SocketAddr)>>,
}

pub(super) struct Heartbeats {
    arrivals: Arrivals,
    liveness: Liveness,
    leading: Option<Leading>,
    to_leader: Option<mpsc::Sender<WatchRequest>>,
    last_turn: Instant,
}

impl Arrivals {
    pub(super) fn put(&self, id: SubscriberId, mut heartbeat: Heartbeat) {
        heartbeat.failed.truncate(FAILED_MAX);
        let texts = heartbeat.failed.iter_mut().flat_map(|it| [&mut it.frontend, &mut it.cause]);
        let own =
            [&mut heartbeat.address, &mut heartbeat.publish_address, &mut heartbeat.hung_folder];
        for text in texts.chain(own) {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        self.lock().insert(id, heartbeat);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<SubscriberId, Heartbeat>> {
        lock(&self.0)
    }
}

impl Heartbeats {
    pub(super) fn new(now: Instant, arrivals: Arrivals) -> Self {
        let liveness = Liveness::default();
        Self { arrivals, liveness, leading: None, to_leader: None, last_turn: now }
    }

    pub(super) fn begin_turn(&mut self, now: Instant) {
        self.leading.take_if(|it| it.ended.is_cancelled());
        self.liveness.advance(now - std::mem::replace(&mut self.last_turn, now));
    }

    pub(super) fn handle(&mut self, order: HeartbeatOrder, table: &Table) {
        match order {
            HeartbeatOrder::Lead(leading) => {
                self.liveness.begin_leading(table);
                self.leading = Some(leading);
            }
            HeartbeatOrder::Follow(requests) => self.to_leader = Some(requests),
            HeartbeatOrder::AddRelay { id, host, passes_heartbeats } => {
                self.liveness.add_relay(id, host, passes_heartbeats);
            }
            HeartbeatOrder::Relayed(id, heartbeats) => self.liveness.hear(heartbeats, Some(id)),
        }
    }

    pub(super) fn unsubscribed(&mut self, id: SubscriberId) {
        self.liveness.remove_relay(id);
    }

    /// A standby takes the leader's marks as they are.
    pub(super) fn apply(&mut self, update: Update, table: &mut Table) -> Applied {
        match self.leading {
            Some(_) => self.liveness.apply(update, table),
            None => table.apply(update),
        }
    }

    /// Returns the changes of endpoints whose hosts fell silent or returned.
    pub(super) fn end_turn(&mut self, table: &mut Table) -> Vec<Applied> {
        let arrived = std::mem::take(&mut *self.arrivals.lock()).into_values();
        let Some(Leading { pages, suspects, overdue, .. }) = &self.leading else {
            if let Some(requests) = &self.to_leader {
                pass_on(arrived, requests);
            }
            return Vec::new();
        };
        self.liveness.hear(arrived.collect(), None);
        let applied = self.liveness.judge(table);
        for of_agent in &applied {
            announce(of_agent, suspects);
        }
        if let Some(agents) = Some(self.liveness.take_overdue()).filter(|it| !it.is_empty()) {
            // If the probes lag, these agents are named again.
            let _ = overdue.try_send(agents);
        }
        if self.liveness.take_news() {
            pages.notify();
        }
        applied
    }

    pub(super) fn reports(&self) -> Vec<Report> {
        self.liveness.reports().filter(|_| self.leading.is_some()).collect()
    }

    pub(super) fn brake(&self) -> Option<Brake> {
        self.liveness.brake().filter(|_| self.leading.is_some())
    }

    pub(super) fn awaited(&self) -> usize {
        self.liveness.awaited()
    }
}

/// Also sends an empty request, which shows that this standby is alive.
fn pass_on(heartbeats: impl Iterator<Item = Heartbeat>, requests: &mpsc::Sender<WatchRequest>) {
    let send = |heartbeats| {
        let request =
            WatchRequest { heartbeats, relays_heartbeats: true, ..WatchRequest::default() };
        // A leader that doesn't keep up gets the next ones.
        let _ = requests.try_send(request);
    };
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for heartbeat in heartbeats {
        bytes += heartbeat.encoded_len();
        batch.push(heartbeat);
        if bytes > BATCH_BYTES {
            bytes = 0;
            send(std::mem::take(&mut batch));
        }
    }
    send(batch);
}

fn announce(of_agent: &Applied, suspects: &mpsc::UnboundedSender<AgentId>) {
    let Some(change) = of_agent.changes.first() else { return };
    let [Some(before), Some(after)] =
        [&change.before, &change.after].map(|it| Some(it.as_ref()?.endpoint()))
    else {
        return;
    };
    match (before.suspect, after.suspect) {
        (false, true) => {
            info!(agent = after.agent_id, "an agent is silent: its endpoints are suspect");
            if let Ok(agent) = AgentId::parse(&after.agent_id) {
                // Fails only while the leadership ends.
                let _ = suspects.send(agent);
            }
        }
        (true, false) => {
            info!(agent = after.agent_id, "an agent's endpoints are no longer suspect");
        }
        _ => {}
    }
}
