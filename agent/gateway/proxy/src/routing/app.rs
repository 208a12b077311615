//! The ready instances of an app, and the choice among them.
//!
//! All threads choose under the app's lock, so shares are exact and "least busy" counts all requests.
//!
//! Instances on silent hosts are avoided while at least half remain. If all instances are skipped,
//! all are used. A canary is skipped only when its host is unreachable, so that its errors show.

use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_link::gateway::{Backend, Instance};
use meros_link::usage::AppKey;
use ring::digest::{SHA256, digest};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::open_requests::{Counter, OpenRequest};
use super::traffic::Counts;
use super::{Rule, Target};
use crate::refusal::Refusal;
use crate::sync::lock;

/// A choice compares this many usable instances, and the next choice the following ones.
const COMPARED_MAX: usize = 32;

pub(crate) struct App {
    pub(crate) key: AppKey,
    /// Wakes the requests that wait for it.
    pub(crate) changed: Notify,
    pub(super) counts: Mutex<Counts>,
    /// The backends which say that it starts on demand. That holds for all routes to it.
    pub(super) on_demand: AtomicUsize,
    instances: Mutex<Instances>,
}

/// What a request needs.
pub(crate) struct Wish<'a> {
    pub(crate) rule: &'a Rule,
    /// From its cookie.
    pub(crate) instance: Option<u64>,
    /// The ids of the targets at which it has failed.
    pub(crate) tried: &'a [u64],
    pub(crate) now: Instant,
}

/// Counts a request as one of a target's.
pub(crate) struct Lease {
    pub(crate) target: Arc<Target>,
    pub(crate) is_canary: bool,
    request: Option<OpenRequest>,
}

#[derive(Default)]
struct Instances {
    ready: Vec<Member>,
    positions: HashMap<u64, usize>,
    suspects: usize,
    /// Where the next choice begins: among canaries, and among the others.
    cursors: [usize; 2],
    /// The canary gets a request whenever this reaches 100.
    canary_credit: u32,
}

struct Member {
    id: u64,
    revision: String,
    is_suspect: bool,
    ports: Vec<Port>,
    requests: Arc<Counter>,
}

struct Port {
    name: String,
    weight: u32,
    /// In a smooth weighted round robin among the equally busy.
    credit: i64,
    target: Option<Arc<Target>>,
}

impl App {
    pub(super) fn new(key: AppKey) -> Self {
        Self {
            key,
            changed: Notify::new(),
            counts: Mutex::default(),
            instances: Mutex::default(),
            on_demand: 0.into(),
        }
    }

    pub(crate) fn starts_on_demand(&self) -> bool {
        self.on_demand.load(Relaxed) > 0
    }

    pub(super) fn put(&self, instance: &Instance, requests: Arc<Counter>) {
        if instance.ready != Some(true) {
            return self.remove(&instance.key);
        }
        let (mut all, id) = (lock(&self.instances), id_of(&instance.key));
        let old = all.take(id);
        let target = |address| {
            let kept = old.iter().flat_map(Member::targets).find(|it| it.address == address);
            kept.cloned().unwrap_or_else(|| Arc::new(Target::new(id, address)))
        };
        let ports = instance.ports.iter().map(|it| Port {
            name: it.name.clone(),
            weight: it.weight,
            credit: 0,
            target: it.address.parse().ok().map(target),
        });
        all.add(Member {
            id,
            revision: instance.revision.clone(),
            is_suspect: instance.suspect,
            ports: ports.collect(),
            requests,
        });
        self.changed.notify_waiters();
    }

    pub(super) fn remove(&self, key: &str) {
        lock(&self.instances).take(id_of(key));
    }

    /// Says why no instance can take a request.
    pub(crate) fn could_serve(&self, wish: &Wish<'_>) -> Result<(), Refusal> {
        match &lock(&self.instances).ready[..] {
            [] => Err(Refusal::NoInstance),
            all => all.iter().find_map(|it| it.offer(wish)).map(drop).ok_or(Refusal::NoPort),
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        !lock(&self.instances).ready.is_empty()
    }

    /// For how long all ready instances have refused connections; `None` if one hasn't, or there is none.
    pub(super) fn refuses_for(&self, now: Instant) -> Option<Duration> {
        let of_member = |it: &Member| it.targets().filter_map(|it| it.refuses_for(now)).max();
        lock(&self.instances).ready.iter().map(of_member).min().flatten()
    }

    pub(super) fn has_instance(&self, id: u64) -> bool {
        lock(&self.instances).positions.contains_key(&id)
    }

    /// Whether a request at a suspect instance would be better off at another.
    pub(crate) fn has_alternative(&self, wish: &Wish<'_>) -> bool {
        let all = lock(&self.instances);
        all.avoids_suspects()
            && all.ready.iter().any(|it| {
                !it.is_suspect && it.offer(wish).is_some_and(|it| !it.1.is_skipped(wish.now))
            })
    }

    pub(super) fn lease(&self, backend: &Backend, wish: &Wish<'_>) -> Option<Lease> {
        let mut all = lock(&self.instances);
        let avoids_suspects = all.avoids_suspects();
        let is_canary = |it: &Member| {
            !backend.canary_revision.is_empty() && it.revision == backend.canary_revision
        };
        let is_well = |it: &Member, target: &Target| {
            !(target.is_skipped(wish.now) || avoids_suspects && it.is_suspect)
        };
        let sticky = wish.instance.and_then(|id| all.positions.get(&id).copied());
        let at = sticky
            .filter(|at| {
                let member = &all.ready[*at];
                let is_withdrawn = backend.canary_percent == Some(0) && is_canary(member);
                !is_withdrawn && member.offer(wish).is_some_and(|it| is_well(member, it.1))
            })
            .or_else(|| {
                // A repeated request prefers the proven revision, and doesn't count for the share.
                let percent = backend.canary_percent?;
                let side = wish.tried.is_empty() && all.is_canarys_turn(percent);
                let is_on_side = |it: &Member, _: &Target| is_canary(it) == side;
                let well = all.least_busy(wish, side.into(), |it, target| {
                    is_on_side(it, target) && is_well(it, target)
                });
                // Errors of the others don't give a canary more than its share.
                well.or_else(|| if side { None } else { all.least_busy(wish, 0, is_on_side) })
            })
            .or_else(|| all.least_busy(wish, 0, is_well))
            .or_else(|| all.least_busy(wish, 0, |_, _| true))?;
        let target = Arc::clone(all.ready[at].offer(wish)?.1);
        target.busy.fetch_add(1, Relaxed);
        target.begin_trial(wish.now);
        let member = &all.ready[at];
        Some(Lease { target, is_canary: is_canary(member), request: Some(member.requests.open()) })
    }
}

impl Lease {
    /// A WebSocket doesn't end by itself, so it doesn't delay the signal on which its instance closes it.
    pub(crate) fn become_tunnel(&mut self) {
        self.request = None;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.target.busy.fetch_sub(1, Relaxed);
    }
}

impl Instances {
    fn add(&mut self, member: Member) {
        for target in member.targets() {
            target.is_ready.store(true, Relaxed);
            target.is_suspect.store(member.is_suspect, Relaxed);
        }
        self.suspects += usize::from(member.is_suspect);
        self.positions.insert(member.id, self.ready.len());
        self.ready.push(member);
    }

    fn take(&mut self, id: u64) -> Option<Member> {
        let at = self.positions.remove(&id)?;
        let member = self.ready.swap_remove(at);
        self.positions.extend(self.ready.get(at).map(|moved| (moved.id, at)));
        self.suspects -= usize::from(member.is_suspect);
        member.targets().for_each(|it| it.is_ready.store(false, Relaxed));
        Some(member)
    }

    fn avoids_suspects(&self) -> bool {
        self.suspects * 2 <= self.ready.len()
    }

    fn is_canarys_turn(&mut self, percent: u32) -> bool {
        let credit = self.canary_credit + percent.min(100);
        self.canary_credit = credit % 100;
        credit >= 100
    }

    fn least_busy(
        &mut self,
        wish: &Wish<'_>,
        cursor: usize,
        accepts: impl Fn(&Member, &Target) -> bool,
    ) -> Option<usize> {
        let start = self.cursors[cursor].min(self.ready.len());
        let usable = (start..self.ready.len()).chain(0..start).filter_map(|at| {
            let member = &self.ready[at];
            let (port, target) = member.offer(wish).filter(|it| accepts(member, it.1))?;
            let load =
                (u64::from(target.busy.load(Relaxed)) << 32) / u64::from(member.ports[port].weight);
            Some((at, port, load))
        });
        let (mut tied, mut count, mut least) = ([(0, 0); COMPARED_MAX], 0, u64::MAX);
        for (at, port, load) in usable.take(COMPARED_MAX) {
            self.cursors[cursor] = at + 1;
            if load < least {
                (least, count) = (load, 0);
            }
            if load == least {
                tied[count] = (at, port);
                count += 1;
            }
        }
        let (mut total, mut best) = (0, None);
        for &(at, index) in &tied[..count] {
            let port = &mut self.ready[at].ports[index];
            total += i64::from(port.weight);
            port.credit += i64::from(port.weight);
            best = best.max(Some((port.credit, at, index)));
        }
        let (_, at, index) = best?;
        self.ready[at].ports[index].credit -= total;
        Some(at)
    }
}

impl Member {
    fn targets(&self) -> impl Iterator<Item = &Arc<Target>> {
        self.ports.iter().flat_map(|it| &it.target)
    }

    /// The position and target of the port that could take the request.
    fn offer(&self, wish: &Wish<'_>) -> Option<(usize, &Arc<Target>)> {
        let named = || self.ports.iter().position(|it| it.name == wish.rule.spec.port);
        let at = wish.rule.port_index.filter(|at| *at < self.ports.len()).or_else(named)?;
        let port = &self.ports[at];
        Some((
            at,
            port.target.as_ref().filter(|it| port.weight > 0 && !wish.tried.contains(&it.id))?,
        ))
    }
}

/// The same at all gateways, since it is the value of the cookie.
fn id_of(key: &str) -> u64 {
    digest(&SHA256, key.as_bytes()).as_ref()[..8]
        .iter()
        .fold(0, |id, byte| id << 8 | u64::from(*byte))
}
