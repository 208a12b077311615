//! Random histories: the allocator and a simple model get the same events and must agree.
//!
//! After every round: each offer went to the client that the model names first and contains what
//! the model says; allocations and holds are equal; no limit is exceeded; and no possible offer is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_proto::resources::{Conversion, Quantities, Reservation, Resources, Role, Scalar};
use meros_proto::time::{Mono, Now, Timestamp};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::model::{Client, Model, name_of};
use super::{resources, role, settings};
use crate::allocator::{
    Allocator, AllocatorInput as Input, FrameworkOptions, Hold, HoldId, NewOffer, ReturnReason,
    Settings, Sorter,
};
use crate::arena::{AgentIx, Dense, FrameworkIx};
use crate::constraints::OfferConstraints;
use crate::model::Capabilities;
use crate::registry::Quota;

const SEEDS: u64 = 60;
const STEPS: u32 = 150;
const ROLES: &[&str] = &["*", "eng", "eng/web", "eng/web/ads", "eng/db", "ops"];
const TOTALS: &[&str] = &[
    "cpus:4;mem:1000;ports:[1-9]",
    "cpus:2;mem:4000",
    "cpus:4;mem:1000;gpus:1",
    "cpus:3;mem:500;cpus(eng):1;mem(eng/web):300;ports:[1-4]",
    "mem(ops):700;cpus(ops):2;disk:50",
];

struct History {
    rng: StdRng,
    allocator: Allocator,
    model: Model,
    now: Now,
    agents: u32,
    frameworks: u32,
    alive: Vec<FrameworkIx>,
    /// Offers without an answer yet, and the tasks launched with others.
    offers: Vec<NewOffer>,
    tasks: Vec<(Client, AgentIx, Resources)>,
    has_quotas: bool,
    holds: u64,
    /// The number of holds that were offered.
    completed: usize,
}

impl History {
    fn new(seed: u64) -> Self {
        let quick = Settings {
            release_quiet: Duration::ZERO,
            release_held_max: Duration::ZERO,
            min_allocatable: vec![
                resources("cpus:0.5").quantities(),
                resources("mem:64").quantities(),
            ],
            role_sorter: if seed % 4 == 1 { Sorter::Random } else { Sorter::Drf },
            framework_sorter: if seed % 3 == 1 { Sorter::Random } else { Sorter::Drf },
            ..settings()
        };
        Self {
            rng: StdRng::seed_from_u64(seed),
            allocator: Allocator::new(quick.clone(), seed),
            model: Model::new(quick),
            now: Now { mono: Mono::from_nanos(1_000_000_000), wall: Timestamp::default() },
            agents: 0,
            frameworks: 0,
            alive: Vec::new(),
            offers: Vec::new(),
            tasks: Vec::new(),
            has_quotas: false,
            holds: 0,
            completed: 0,
        }
    }

    fn tell(&mut self, input: Input) {
        self.model.handle(self.now.mono, &input);
        self.allocator.handle(self.now, input);
    }

    fn wait(&mut self, millis: u64) {
        self.now.mono = self.now.mono + Duration::from_millis(millis);
    }

    /// A random event that could happen to a master.
    fn step(&mut self) {
        match self.rng.random_range(0..115) {
            0..8 => self.agent_comes(),
            8..16 => self.framework_comes(),
            16..20 => self.framework_changes(),
            20..24 => self.framework_leaves(),
            24..28 => self.agent_changes(),
            28..36 => self.framework_calls(),
            36..40 => self.operator_orders(),
            40..70 => self.offer_is_answered(),
            70..85 => self.task_ends(),
            85..100 => self.hold_changes(),
            _ => {
                let millis = 10 * self.rng.random_range(1..300);
                self.wait(millis);
            }
        }
    }

    fn agent_comes(&mut self) {
        if self.model.agents().count() < 6 {
            let agent = AgentIx::of(self.agents);
            self.agents += 1;
            let total = self.any_total();
            self.tell(Input::AgentAdded {
                agent,
                total,
                multi_role: true,
                hierarchical_role: true,
            });
            self.tell(Input::AgentActivated { agent });
        }
    }

    fn any_total(&mut self) -> Resources {
        let text = TOTALS.choose(&mut self.rng).expect("there are some");
        let mut total = resources(text);
        if self.rng.random_bool(0.2) {
            total.extend(resources("cpus:3").into_iter().map(|one| one.with_revocable(true)));
        }
        total
    }

    fn any_options(&mut self, framework: FrameworkIx) -> FrameworkOptions {
        let mut some = |share: f64| {
            let roles = ROLES.iter().filter(|_| self.rng.random_bool(share));
            roles.map(|name| role(name)).collect::<BTreeSet<Role>>()
        };
        let (roles, suppressed, choosy) = (some(0.4), some(0.1), some(0.1));
        let min_allocatable = vec![resources("cpus:2;mem:100").quantities()];
        FrameworkOptions {
            name: name_of(framework),
            roles: roles.into_iter().collect(),
            suppressed,
            capabilities: Capabilities {
                gpu_resources: self.rng.random_bool(0.3),
                revocable_resources: self.rng.random_bool(0.5),
                reservation_refinement: self.rng.random_bool(0.5),
                ..Capabilities::default()
            },
            min_allocatable: choosy
                .into_iter()
                .map(|role| (role, min_allocatable.clone()))
                .collect(),
            constraints: OfferConstraints::default(),
        }
    }

    fn framework_comes(&mut self) {
        if self.alive.len() < 7 {
            let framework = FrameworkIx::of(self.frameworks);
            self.frameworks += 1;
            self.alive.push(framework);
            let options = Box::new(self.any_options(framework));
            self.tell(Input::FrameworkDescribed { framework, options });
            self.tell(Input::FrameworkActivated { framework });
        }
    }

    fn framework_changes(&mut self) {
        let Some(&framework) = self.alive.choose(&mut self.rng) else { return };
        if self.rng.random_bool(0.3) {
            self.withdraw(|offer| offer.framework == framework);
            self.tell(Input::FrameworkDeactivated { framework });
            if self.rng.random_bool(0.5) {
                self.round();
            }
            self.tell(Input::FrameworkActivated { framework });
            return;
        }
        let options = Box::new(self.any_options(framework));
        self.withdraw(|offer| offer.framework == framework && !options.roles.contains(&offer.role));
        self.tell(Input::FrameworkDescribed { framework, options });
    }

    fn framework_leaves(&mut self) {
        let Some(&framework) = self.alive.choose(&mut self.rng) else { return };
        self.tell(Input::FrameworkDeactivated { framework });
        self.withdraw(|offer| offer.framework == framework);
        let (own, others) = std::mem::take(&mut self.tasks)
            .into_iter()
            .partition(|(client, ..)| client.1 == framework);
        self.tasks = others;
        for task in Vec::from_iter(own) {
            self.end(task);
        }
        self.tell(Input::FrameworkRemoved { framework });
        self.alive.retain(|one| *one != framework);
    }

    fn agent_changes(&mut self) {
        let agents: Vec<_> = self.model.agents().collect();
        let Some(&agent) = agents.choose(&mut self.rng) else { return };
        self.withdraw(|offer| offer.agent == agent);
        match self.rng.random_range(0..4) {
            0 => {
                self.tasks.retain(|(_, on, _)| *on != agent);
                self.tell(Input::AgentRemoved { agent });
            }
            1 => {
                self.tell(Input::AgentDeactivated { agent });
                self.round();
                self.tell(Input::AgentActivated { agent });
            }
            2 => {
                // The agent changes its oversubscribed resources, perhaps to less than is in use.
                let cpus = self.rng.random_range(0..5);
                let lent = resources(&format!("cpus:{cpus}")).into_iter();
                let lent: Resources = lent.map(|one| one.with_revocable(true)).collect();
                let total = self.model.total(agent).non_revocable() + &lent;
                self.tell(Input::AgentResized { agent, total });
            }
            _ => {
                let total = self.model.total(agent).clone() + &resources("cpus:1;disk:10");
                self.tell(Input::AgentChanged { agent, total });
            }
        }
    }

    fn framework_calls(&mut self) {
        let clients: Vec<_> = self.model.clients().cloned().collect();
        let Some((role, framework)) = clients.choose(&mut self.rng).cloned() else { return };
        if self.rng.random_bool(0.3) {
            self.tell(Input::OfferUsed { framework, role: role.clone() });
        }
        match self.rng.random_bool(0.6) {
            true => self.tell(Input::Revived { framework, role }),
            false => self.tell(Input::Suppressed { framework, role }),
        }
    }

    fn operator_orders(&mut self) {
        if self.rng.random_bool(0.5) {
            let mut weights = BTreeMap::new();
            for name in ROLES {
                if self.rng.random_bool(0.5) {
                    weights.insert(role(name), f64::from(self.rng.random_range(1..4)));
                }
            }
            return self.tell(Input::WeightsSet { weights });
        }
        let mut quotas = BTreeMap::new();
        for name in ["eng", "ops"] {
            if self.rng.random_bool(0.6) {
                let amount = |most: u32, rng: &mut StdRng| Scalar::from(rng.random_range(0..most));
                let cpus = amount(6, &mut self.rng);
                let names = resources("cpus:1;mem:1");
                let names: Vec<_> = names.names().cloned().collect();
                let guarantees = Quantities::from_iter([(names[0].clone(), cpus)]);
                let mut limits = BTreeMap::new();
                if self.rng.random_bool(0.6) {
                    limits.insert(names[0].clone(), cpus + amount(4, &mut self.rng));
                    limits.insert(names[1].clone(), amount(3_000, &mut self.rng));
                }
                quotas.insert(role(name), Quota { guarantees, limits });
            }
        }
        self.has_quotas = !quotas.is_empty();
        // The master rescinds all offers first, so that earlier offers can't exceed a limit.
        self.withdraw(|_| true);
        self.tell(Input::QuotasChanged { quotas });
    }

    fn offer_is_answered(&mut self) {
        if self.offers.is_empty() {
            return;
        }
        let at = self.rng.random_range(0..self.offers.len());
        let NewOffer { framework, agent, role, resources } = self.offers.swap_remove(at);
        let mut rest = Resources::clone(&resources);
        if self.rng.random_bool(0.15) && role != Role::star() {
            let reservation = Reservation::dynamically(role.clone(), None);
            let reserved = rest.filter(|one| one.is_unreserved() && !one.is_revocable());
            let reserved = reserved.with_reservation(&reservation);
            let conversion = Conversion::reserve(&reserved);
            assert!(rest.try_convert(&conversion), "all of it was offered");
            self.tell(Input::Converted { framework, role: role.clone(), agent, conversion });
        }
        let mut cpus = Scalar::from_millis(500);
        let task = rest.iter().filter_map(|one| {
            let amount = one.as_scalar()?.min(std::mem::take(&mut cpus));
            Some(one.clone().with_value(meros_proto::resources::Value::Scalar(amount)))
        });
        let task: Resources = task.collect();
        if self.rng.random_bool(0.6) && !task.is_empty() {
            rest -= &task;
            self.tasks.push(((role.clone(), framework), agent, task));
        }
        let refuse_ms = [0, 10, 1_000, 5_000, 3_600_000].choose(&mut self.rng).copied();
        let refuse_for = Duration::from_millis(refuse_ms.expect("there are some"));
        if !rest.is_empty() {
            let reason = ReturnReason::Declined { refuse_for };
            let resources = rest.allocated_to(&role);
            self.tell(Input::Returned { framework, role, agent, resources, reason });
        }
    }

    fn hold_changes(&mut self) {
        let known: Vec<_> = self.model.holds().clone().into_iter().collect();
        let known = known.choose(&mut self.rng).filter(|_| self.rng.random_bool(0.4));
        if let Some((id, _)) = known.filter(|_| self.rng.random_bool(0.4)) {
            return self.tell(Input::HoldReleased { id: *id });
        }
        let (clients, agents): (Vec<_>, Vec<_>) =
            (self.model.clients().cloned().collect(), self.model.agents().collect());
        let new = clients.choose(&mut self.rng).cloned().zip(agents.choose(&mut self.rng).copied());
        let old = known.map(|(_, (it, _))| ((it.role.clone(), it.framework), it.agent));
        let Some(((role, framework), agent)) = old.or(new) else { return };
        self.holds += 1;
        let id = known.map_or(HoldId(self.holds), |(id, _)| *id);
        let size = ["cpus:1", "cpus:2;mem:300", "cpus:0.5;ports:[2-3]", "cpus(eng):1;cpus:1"];
        let size = resources(size.choose(&mut self.rng).expect("there are some"));
        let wanted = crate::allocator::common(&size.for_role(&role), self.model.total(agent));
        let (rank, is_due) = (self.rng.random_range(0..3), self.rng.random_bool(0.6));
        if !wanted.is_empty() {
            let hold = Box::new(Hold { framework, role, agent, wanted, rank, is_due });
            self.tell(Input::HoldSet { id, hold });
        }
    }

    fn task_ends(&mut self) {
        if !self.tasks.is_empty() {
            let at = self.rng.random_range(0..self.tasks.len());
            let task = self.tasks.swap_remove(at);
            self.end(task);
        }
    }

    fn end(&mut self, ((role, framework), agent, task): (Client, AgentIx, Resources)) {
        let resources = task.allocated_to(&role);
        let reason = ReturnReason::TaskEnded;
        self.tell(Input::Returned { framework, role, agent, resources, reason });
    }

    fn withdraw(&mut self, which: impl Fn(&NewOffer) -> bool) {
        let (back, out) = std::mem::take(&mut self.offers).into_iter().partition(|one| which(one));
        self.offers = out;
        for NewOffer { framework, agent, role, resources } in Vec::from_iter(back) {
            let (resources, reason) = (resources.allocated_to(&role), ReturnReason::Rescinded);
            self.tell(Input::Returned { framework, role, agent, resources, reason });
        }
    }

    /// Runs a round, and checks each offer.
    fn round(&mut self) {
        let lost = BTreeSet::from_iter(self.allocator.take_lost_holds());
        assert_eq!(lost, std::mem::take(&mut self.model.lost_holds));
        let complete = self.allocator.fill_holds(self.now.mono);
        let made = complete.iter().map(|(id, offer)| (*id, Resources::clone(&offer.resources)));
        assert_eq!(made.collect::<Vec<_>>(), self.model.fill_holds());
        self.completed += complete.len();
        self.offers.extend(complete.into_iter().map(|(_, offer)| offer));
        let mut offers = Vec::new();
        self.allocator.round(self.now, &mut offers);
        self.model.pass(self.now.mono);
        let mut guarantees_first = true;
        for offer in &offers {
            let made = ((offer.role.clone(), offer.framework), Resources::clone(&offer.resources));
            guarantees_first &= self.model.next(offer.agent, true).contains(&made);
            if !guarantees_first {
                let next = self.model.next(offer.agent, false);
                assert!(next.contains(&made), "{offer:?}, and not one of {next:?}");
            }
            self.model.allocate(offer);
            assert_eq!(self.model.exceeded_by(offer), None, "{offer:?}");
        }
        self.offers.extend(offers);
    }

    fn check(&self) {
        if let Some(broken) = self.allocator.broken_invariant() {
            panic!("{broken}");
        }
        for agent in self.model.agents() {
            let free = self.allocator.free(agent).cloned().unwrap_or_default();
            assert_eq!(free, self.model.free(agent), "{agent:?}");
        }
        for (id, (_, held)) in self.model.holds() {
            assert_eq!(self.allocator.held(*id), Some(held), "{id:?}");
        }
    }

    /// No client could be offered anything more.
    fn check_that_nothing_is_left(&self) {
        for agent in self.model.agents() {
            assert_eq!(self.model.next(agent, false), [], "{agent:?}");
        }
    }
}

#[test]
fn random_histories_match_the_model() {
    let mut completed = 0;
    for seed in 0..SEEDS {
        let mut history = History::new(seed);
        for step in 0..STEPS {
            let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                history.step();
                history.round();
                history.check();
                // Agents withheld by quotas are reconsidered once per interval.
                if history.has_quotas {
                    history.wait(1_000);
                    history.round();
                }
                history.check_that_nothing_is_left();
            }));
            if let Err(panic) = result {
                eprintln!("seed {seed}, step {step}");
                std::panic::resume_unwind(panic);
            }
        }
        completed += history.completed;
    }
    assert!(completed > 20, "only {completed} holds were offered");
}
