//! Which roles want offers: revived as soon as something new waits, suppressed when nothing does.
//!
//! A role is revived at once, and then at most once an interval until something is launched. A
//! revive may cross with declines that are under way, so it is repeated once, later, if something
//! still waits.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_proto::time::{Mono, Now};

use crate::launch_queue::ALL_OFFERS_WAIT;
use crate::output::{Call, Effect};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::version::Version;

/// The time from a revive to its repetition.
const AGAIN_AFTER: Duration = Duration::from_secs(5);

/// After a revive that served several apps, the next one waits this long for each offered agent and
/// each further app, up to [`GATHERED_APPS_MAX`]. So a stream of apps shares its offers.
const GATHER_PER_AGENT: Duration = Duration::from_micros(40);
const GATHERED_APPS_MAX: usize = 5;
/// While so many of its launches are under way, the next waits as for that many apps. An update adds an
/// instance for each one that is up, and all agents would be offered again for a few of them.
const BUSY_LAUNCHES: u64 = 32;

/// Numbers the changes after which an app may use an offer that it had no use for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Change(u64);

/// Which roles need offers.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// Roles for which something new waits, or what was refused is wanted again.
    fresh: BTreeSet<String>,
    /// The last revive of each role.
    revived: BTreeMap<String, Revive>,
    suppressed: BTreeSet<String>,
    /// Roles whose next revive is the repetition of one.
    repeated: BTreeSet<String>,
    /// Apps of which something else may wait than before. True: offers may suit them now in any case.
    touched: BTreeMap<PathId, bool>,
    /// Apps of which something waits that need not wait for its delay.
    launchable: BTreeMap<PathId, Launchable>,
    /// The same by their last change.
    by_change: BTreeMap<Change, PathId>,
    last_change: Change,
    /// How many definitions of those there are of each role.
    wanted: BTreeMap<String, usize>,
}

#[derive(Debug)]
struct Launchable {
    /// The versions that wait, with their roles.
    specs: Vec<(Version, String)>,
    change: Change,
}

#[derive(Debug)]
struct Revive {
    at: Mono,
    /// A large cluster offers only some agents if they are enough.
    offers: usize,
    launches: u64,
    /// The number of apps that have stopped waiting since.
    served: usize,
}

impl Revive {
    /// When the role may be revived again.
    fn next(&self, interval: Duration, agents: usize, under_way: u64) -> Mono {
        // Launches that have failed count as under way until the tokens are refilled.
        let is_busy = self.launches.min(under_way) >= BUSY_LAUNCHES;
        let apps = if is_busy { GATHERED_APPS_MAX } else { self.served.saturating_sub(1) };
        let pauses = apps.min(GATHERED_APPS_MAX) * agents.min(self.offers);
        let gather = GATHER_PER_AGENT * u32::try_from(pauses).unwrap_or(u32::MAX);
        self.at + if self.launches > 0 { gather.min(ALL_OFFERS_WAIT / 2) } else { interval }
    }
}

impl Demand {
    /// Something new waits for an offer to `role`.
    pub(crate) fn refresh(&mut self, role: String) {
        self.fresh.insert(role);
    }

    pub(crate) fn note_offer(&mut self, role: &str) {
        if let Some(revive) = self.revived.get_mut(role) {
            revive.offers += 1;
        }
    }

    /// An offer to `role` was used, so the next revive doesn't repeat a futile one.
    pub(crate) fn note_launch(&mut self, role: &str) {
        if let Some(revive) = self.revived.get_mut(role) {
            revive.launches += 1;
        }
    }

    /// Since when the master offers all that it has for a role. `None`: a revive is still to be sent.
    pub(crate) fn listening_since(&self, role: &str) -> Option<Mono> {
        let is_listening = !self.suppressed.contains(role) && !self.fresh.contains(role);
        self.revived.get(role).filter(|_| is_listening).map(|revive| revive.at)
    }

    /// What waits of an app, or its delay, may be another.
    pub(crate) fn touch(&mut self, app: &PathId) {
        if !self.touched.contains_key(app) {
            self.touched.insert(app.clone(), false);
        }
    }

    /// An app may now use offers that it had no use for.
    pub(crate) fn wake(&mut self, app: &PathId) {
        self.touched.insert(app.clone(), true);
    }

    pub(crate) fn last_change(&self) -> Change {
        self.last_change
    }

    /// The apps that can be launched and have changed after `change`.
    pub(crate) fn changed_since(&self, change: Change) -> impl Iterator<Item = (Change, &PathId)> {
        self.by_change.range(Change(change.0 + 1)..).map(|(change, app)| (*change, app))
    }

    /// Notes what waits of an app and need not wait for its delay. Returns whether that is a change.
    fn note(&mut self, app: &PathId, specs: &[(Version, String)], is_woken: bool) -> bool {
        let known = self.launchable.get(app).map_or(&[][..], |known| &known.specs);
        if known == specs && (!is_woken || specs.is_empty()) {
            return false;
        }
        if let Some(before) = self.launchable.remove(app) {
            self.by_change.remove(&before.change);
            for (_, role) in before.specs {
                if let Some(revive) = self.revived.get_mut(&role).filter(|_| specs.is_empty()) {
                    revive.served += 1;
                }
                if let Some(count @ 2..) = self.wanted.remove(&role) {
                    self.wanted.insert(role, count - 1);
                }
            }
        }
        if specs.is_empty() {
            return false;
        }
        for (_, role) in specs {
            *self.wanted.entry(role.clone()).or_default() += 1;
        }
        self.last_change.0 += 1;
        let change = self.last_change;
        self.by_change.insert(change, app.clone());
        self.launchable.insert(app.clone(), Launchable { specs: specs.to_vec(), change });
        true
    }

    /// All offers are wanted again, refused ones too.
    pub(crate) fn refresh_all(&mut self) {
        self.fresh.extend(self.revived.keys().cloned());
    }

    /// A role was revived a while ago: it is again, if something still waits.
    pub(crate) fn repeat(&mut self, role: String) {
        self.repeated.insert(role.clone());
        self.fresh.insert(role);
    }

    /// Forgets what was revived and suppressed: the master may have changed.
    pub(super) fn start_over(&mut self, roles: BTreeSet<String>) {
        self.suppressed.clear();
        self.revived.clear();
        self.fresh = roles;
    }

    pub(super) fn suppressed(&self) -> Vec<String> {
        self.suppressed.iter().cloned().collect()
    }
}

impl Marathon {
    /// Revives the roles for which something new waits, suppresses those for which nothing does.
    pub(crate) fn revive_or_suppress(&mut self, now: Now, out: &mut Out) {
        if !self.connection.is_up() {
            return;
        }
        self.refresh_demand(now);
        let others = self.releases.roles().chain(self.placer.roles());
        let wanted: BTreeSet<String> =
            self.connection.demand.wanted.keys().cloned().chain(others).collect();
        let demand = &mut self.connection.demand;
        let fresh = std::mem::take(&mut demand.fresh);
        let repeated = std::mem::take(&mut demand.repeated);
        let (mut revive, under_way) = (Vec::new(), self.queue.launches_under_way());
        for role in &wanted {
            if !fresh.contains(role) && !demand.suppressed.contains(role) {
                continue;
            }
            let (interval, agents) =
                (self.config.min_revive_interval, self.placer.offered_agents(role));
            let next = demand.revived.get(role).map(|last| last.next(interval, agents, under_way));
            if let Some(next) = next.filter(|next| *next > now.mono) {
                demand.fresh.insert(role.clone());
                self.timers.set(Timer::Revive(role.clone()), next);
                continue;
            }
            if !repeated.contains(role) {
                self.timers.set(Timer::ReviveAgain(role.clone()), now.mono + AGAIN_AFTER);
            }
            demand
                .revived
                .insert(role.clone(), Revive { at: now.mono, offers: 0, launches: 0, served: 0 });
            demand.suppressed.remove(role);
            revive.push(role.clone());
        }
        let idle = self
            .connection
            .roles
            .difference(&wanted)
            .filter(|role| self.config.suppress_offers && !demand.suppressed.contains(*role));
        let suppress: Vec<String> = idle.cloned().collect();
        demand.suppressed.extend(suppress.iter().cloned());
        if !revive.is_empty() {
            self.forget_held_up_offers();
            out.effect(Effect::Call(Call::Revive { roles: revive }));
        }
        if !suppress.is_empty() {
            out.effect(Effect::Call(Call::Suppress { roles: suppress }));
        }
    }

    /// Looks again at what waits of the apps that something happened to.
    pub(crate) fn refresh_demand(&mut self, now: Now) {
        self.review_moved_apps();
        for (app, is_woken) in std::mem::take(&mut self.connection.demand.touched) {
            self.demand.touch(&app);
            let ready = self.waiting_specs(&app).filter(|spec| !self.is_held_back(now, spec));
            let specs: Vec<_> = ready.map(|spec| (spec.version, spec.role.clone())).collect();
            if self.connection.demand.note(&app, &specs, is_woken) {
                // Offers may be refused for longer than the app should wait to see them again.
                let latest = now.mono + self.config.decline_offer.max(AGAIN_AFTER);
                for (_, role) in specs {
                    self.timers.set_once(Timer::ReviveAgain(role), latest);
                }
            }
        }
    }
}
