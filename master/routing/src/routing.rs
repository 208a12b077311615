//! Joins the leader's inputs, and builds each gateway's next update when its connection has room.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_link::gateway::{Challenge, Cluster, File, FinishingInstance, Hello, State, Update};
use meros_link::usage::AppKey;
use meros_objects::kinds::acme::{AcmeAccount, AcmeCertificate};
use meros_objects::kinds::domain::Domain;
use meros_objects::kinds::login_key::LoginKey;
use meros_objects::kinds::namespace::{Namespace, of_role};
use meros_objects::kinds::route::{ALL_NAMES, Route};
use meros_objects::{Event, Key, Spec, Table};
use meros_proto::services::endpoint::Readiness;
use meros_proto::time::{Mono, Timestamp};
use meros_services::Entry;

use crate::certificates::{Certificates, Loaded};
use crate::files::{Files, file_key};
use crate::followers::{Follower, Followers, Gateway, GatewayId, Item};
use crate::instances::{self, Endpoints, Instances, Task};
use crate::routed_tasks::{AgentLists, Knowledge, RoutedTasks, TaskRef};
use crate::routes::{Routed, Routes, link_key, reservation_key};

/// The most streams of gateways.
const GATEWAYS_MAX: usize = 1_000;

/// Call [`Routing::settle`] before taking an update or a snapshot.
#[derive(Default)]
pub struct Routing {
    /// Those of [`Routing::KINDS`], without routes.
    objects: Arc<Table>,
    routes: Routes,
    instances: Instances,
    awaited_agents: BTreeSet<String>,
    certificates: Arc<Certificates>,
    /// When certificates have to be chosen again.
    choose_at: Option<Timestamp>,
    challenges: BTreeMap<String, Challenge>,
    files: Files,
    masters: Vec<String>,
    followers: Followers,
    routed_tasks: RoutedTasks,
    /// The longest timeout in the rules of each route to an app.
    timeouts: BTreeMap<AppKey, BTreeMap<Key, u32>>,
    last_id: GatewayId,
    has_objects: bool,
    has_certificates: bool,
    has_endpoints: bool,
    has_files: bool,
}

/// For work that takes too long to hold updates up. It shares its large parts with [`Routing`].
pub struct Snapshot {
    pub(crate) objects: Arc<Table>,
    pub(crate) routes: Arc<BTreeMap<Key, Arc<Routed>>>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) file_problems: Arc<BTreeMap<Key, String>>,
    /// Each with whether it has applied all changes.
    pub(crate) gateways: Vec<(Gateway, bool)>,
    pub(crate) now: Timestamp,
}

impl Routing {
    /// The kinds of objects that it follows.
    pub const KINDS: [&str; 6] = [
        Namespace::KIND.name,
        Domain::KIND.name,
        Route::KIND.name,
        AcmeAccount::KIND.name,
        AcmeCertificate::KIND.name,
        LoginKey::KIND.name,
    ];

    /// The first event must have all objects, with every change that an earlier leader has seen.
    pub fn apply_object(&mut self, event: &Event) {
        let (key, object) = match event {
            Event::Put(object) => (&object.key, Some(object)),
            Event::Remove(key) => (key, None),
            Event::All(all) => return self.replace_objects(all),
        };
        if key.kind == Route::KIND.name {
            let route = object.and_then(|it| Some((it.created.clone(), it.spec::<Route>()?)));
            return self.set_route(key, route.filter(|(_, spec)| !spec.withdrawn));
        }
        let comes_or_goes = self.objects.get(key).is_some() != object.is_some();
        Arc::make_mut(&mut self.objects).apply(event);
        if key.kind == Domain::KIND.name {
            self.apply_grant(&key.name);
        } else if key.kind == Namespace::KIND.name && comes_or_goes {
            let tasks = self.instances.all.values().filter(|it| of_role(&it.role) == key.name);
            for entry in Vec::from_iter(tasks.map(|it| Arc::clone(&it.entry))) {
                self.set_task(entry.key(), Some(&entry));
            }
        }
    }

    pub fn apply_endpoints(&mut self, mut change: Endpoints) {
        if change.reset {
            let kept = BTreeSet::from_iter(change.entries.iter().map(|it| it.key()));
            let known = self.instances.all.values().map(|it| &it.entry);
            change.removed.extend(known.filter(|it| !kept.contains(it.key())).cloned());
            let awaited = BTreeSet::from_iter(change.awaited_agents);
            change.settled_agents.extend(self.awaited_agents.difference(&awaited).cloned());
            (self.awaited_agents, self.has_endpoints) = (awaited, true);
        }
        change.entries.iter().for_each(|it| self.set_task(it.key(), Some(it)));
        change.removed.iter().for_each(|it| self.set_task(it.key(), None));
        for agent in change.settled_agents {
            self.awaited_agents.remove(&agent);
            self.routed_tasks.settle_agent(&agent);
            self.followers.mark(&Item::SettledAgent(agent));
        }
    }

    /// `None` removes it. Without a bundle, the previous one stays in use.
    pub fn set_certificate(&mut self, key: Key, mut new: Option<Loaded>) {
        let old = self.certificates.loaded.get(&key);
        if let Some(new) = new.as_mut().filter(|it| it.bundle.is_none()) {
            new.bundle = old.and_then(|it| it.bundle.clone());
            new.is_default |= old.is_some_and(|it| it.is_default);
        }
        if old != new.as_ref() {
            self.followers.mark(&Item::Certificate(key.clone()));
            set(&mut Arc::make_mut(&mut self.certificates).loaded, key, new);
            self.choose_at = Some(Timestamp::default());
        }
    }

    /// All stored certificates have been set.
    pub fn complete_certificates(&mut self) {
        self.has_certificates = true;
    }

    pub fn certificate_keys(&self) -> Vec<Key> {
        self.certificates.loaded.keys().cloned().collect()
    }

    /// A secret or config has changed.
    pub fn touch_file(&mut self, key: &Key) {
        self.files.touch(Some(key));
    }

    pub fn has_due_files(&self) -> bool {
        !self.files.due.is_empty()
    }

    /// The secrets and configs to be read for [`Routing::set_file`].
    pub fn take_due_files(&mut self) -> BTreeSet<Key> {
        std::mem::take(&mut self.files.due)
    }

    pub fn set_file(&mut self, key: Key, read: Result<File, String>) {
        self.followers.mark(&Item::File(key.clone()));
        self.files.set(key, read);
    }

    /// The files that were due at the start have been set.
    pub fn complete_files(&mut self) {
        self.has_files = true;
    }

    /// Whether a browser may bring a code for a login to this port. At another one, any task might listen.
    pub fn is_gateway_port(&self, port: u16, is_https: bool) -> bool {
        let mut gateways = self.followers.0.values().map(|it| &it.gateway);
        let is_usual = port == if is_https { 443 } else { 80 };
        !self.instances.published.has(&port.into())
            && (is_usual
                || gateways.any(|it| {
                    Some(port) == if is_https { it.https_port() } else { it.http_port() }
                }))
    }

    pub fn set_challenge(&mut self, domain: &str, challenge: Option<Challenge>) {
        set(&mut self.challenges, domain.to_owned(), challenge);
        self.followers.0.values_mut().for_each(|it| _ = it.challenges.remove(domain));
        self.followers.mark(&Item::Challenge(domain.to_owned()));
    }

    /// Whether every gateway that takes connections answers a challenge.
    ///
    /// # Errors
    /// What it waits for.
    pub fn check_challenge(&self, domain: &str) -> Result<(), String> {
        let mut open = self.followers.0.values().filter(|it| it.gateway.is_open()).peekable();
        open.peek().ok_or("no gateway has an open port")?;
        let late = open.find(|it| it.challenges.get(domain).is_none_or(|sent| it.applied < *sent));
        late.map_or(Ok(()), |it| {
            Err(format!(
                "the gateway on {} hasn't applied the challenge",
                it.gateway.hello.hostname
            ))
        })
    }

    pub fn set_masters(&mut self, masters: Vec<String>) {
        self.masters = masters;
    }

    pub fn settle(&mut self, now: Timestamp) {
        if self.has_certificates && self.choose_at.is_some_and(|it| it <= now) {
            for key in Arc::make_mut(&mut self.certificates).choose(&self.objects, now) {
                self.followers.mark(&Item::Certificate(key));
            }
            self.choose_at = self.certificates.next_expiry(now);
        }
    }

    /// # Errors
    /// There are too many.
    pub fn add_gateway(&mut self, hello: Hello) -> Result<GatewayId, String> {
        if self.followers.0.len() >= GATEWAYS_MAX {
            return Err(format!("{GATEWAYS_MAX} gateways are connected"));
        }
        self.last_id += 1;
        self.routed_tasks.add_gateway(self.last_id, hello.answer_timeout_seconds);
        let gateway = Gateway { hello, state: State::default() };
        self.followers.0.insert(self.last_id, Follower { gateway, ..Follower::default() });
        Ok(self.last_id)
    }

    pub fn report(&mut self, id: GatewayId, applied: u64, state: Option<State>) {
        let Some(follower) = self.followers.0.get_mut(&id) else { return };
        follower.applied = applied.min(follower.sent);
        if let Some(state) = state {
            follower.gateway.state = state;
        }
    }

    /// Takes the other part of a report: the removed instances with open requests after the update `applied`.
    pub fn report_finishing(&mut self, id: GatewayId, applied: u64, open: Vec<FinishingInstance>) {
        self.routed_tasks.report(id, applied, open);
    }

    /// An agent has registered, and needs the list of its routed tasks.
    pub fn add_agent(&mut self, agent: &str) {
        self.routed_tasks.add_agent(agent);
    }

    /// The agents' lists of routed tasks that have changed since the last call.
    pub fn take_agent_lists(&mut self, now: Mono) -> AgentLists {
        let known = Knowledge {
            is_complete: self.is_complete(),
            has_routes: self.has_routes(),
            awaited_agents: &self.awaited_agents,
        };
        self.routed_tasks.take_lists(now, |id| self.followers.0.contains_key(&id), &known)
    }

    pub fn remove_gateway(&mut self, id: GatewayId) {
        self.followers.0.remove(&id);
    }

    /// Until then it needs no endpoints.
    pub fn has_routes(&self) -> bool {
        !self.routes.all.is_empty()
    }

    pub fn is_complete(&self) -> bool {
        self.has_objects
            && self.has_certificates
            && self.has_files
            && (self.has_endpoints || !self.has_routes())
    }

    /// All that a gateway hasn't been sent yet, if there is anything.
    pub fn next_update(&mut self, id: GatewayId) -> Option<Update> {
        let mut follower = self.is_complete().then(|| self.followers.0.remove(&id))??;
        let mut update = self.changes_for(&mut follower);
        if update != Update::default() {
            follower.sent += 1;
            update.number = follower.sent;
            self.routed_tasks.note_update(id, update.number);
            let changes = update.routes.len() + update.certificates.len() + update.files.len();
            if update.reset || changes > 0 {
                follower.configured = update.number;
            }
            let challenges = update.challenges.iter().map(|it| (it.domain.clone(), update.number));
            follower.challenges.extend(challenges);
        }
        self.followers.0.insert(id, follower);
        (update.number > 0).then_some(update)
    }

    /// An update without content.
    pub fn keep_alive(&mut self, id: GatewayId) -> Option<Update> {
        let follower = self.followers.0.get_mut(&id)?;
        follower.sent += 1;
        Some(Update { number: follower.sent, ..Update::default() })
    }

    pub fn snapshot(&self, now: Timestamp) -> Snapshot {
        let gateways = self.followers.0.values().map(|it| (it.gateway.clone(), it.is_current()));
        Snapshot {
            objects: Arc::clone(&self.objects),
            routes: Arc::clone(&self.routes.all),
            certificates: Arc::clone(&self.certificates),
            file_problems: Arc::clone(&self.files.problems),
            gateways: gateways.collect(),
            now,
        }
    }

    pub fn tasks_of(&self, app: &AppKey) -> Vec<Arc<Entry>> {
        self.instances.keys_of(app).map(|it| Arc::clone(&self.instances.all[it].entry)).collect()
    }

    fn replace_objects(&mut self, all: &[Arc<meros_objects::Object>]) {
        let kept = BTreeSet::from_iter(all.iter().map(|it| &it.key));
        let known = self.objects.all().map(|it| &it.key).chain(self.routes.all.keys());
        let gone = known.filter(|it| !kept.contains(it)).cloned().map(Event::Remove);
        let changed = all.iter().filter(|it| self.objects.get(&it.key) != Some(it));
        for event in Vec::from_iter(gone.chain(changed.cloned().map(Event::Put))) {
            self.apply_object(&event);
        }
        self.files.touch(None);
        self.has_files |= !self.has_objects && !self.has_due_files();
        self.has_objects = true;
    }

    /// The spec comes with the time of its creation.
    fn set_route(&mut self, key: &Key, spec: Option<(String, Route)>) {
        let new = spec.map(|it| Arc::new(Routed::new(key.clone(), it, &self.objects)));
        if self.routes.all.get(key) == new.as_ref() {
            return;
        }
        let old = set(Arc::make_mut(&mut self.routes.all), key.clone(), new.clone());
        self.followers.mark(&Item::Route(key.clone()));
        let [removed, added] = [&old, &new].map(|it| it.iter().flat_map(|it| it.apps()));
        for app in self.routes.backends.exchange(removed, added) {
            for key in self.instances.keys_of(&app) {
                self.followers.mark(&Item::Instance(key.clone()));
            }
        }
        self.set_timeouts(key, old.as_deref(), new.as_deref());
        let [removed, added] =
            [&old, &new].map(|route| route.iter().flat_map(|it| it.spec.files(&key.namespace)));
        for file in self.files.exchange(removed.collect(), added.collect()) {
            self.followers.mark(&Item::File(file));
        }
        let [removed, added] = [&old, &new].map(|it| it.iter().flat_map(|it| it.wildcards()));
        for wildcard in self.routes.wildcards.exchange(removed, added) {
            self.mark_grants_below(wildcard.trim_start_matches('*'));
        }
    }

    /// Notes the timeouts of a changed route, and reviews the tasks of the apps for which that changes something.
    fn set_timeouts(&mut self, key: &Key, old: Option<&Routed>, new: Option<&Routed>) {
        let rules = new.iter().flat_map(|route| &route.spec.rules);
        let timeout = rules.map(|rule| rule.timeout_seconds).max().unwrap_or(0);
        let backends = BTreeSet::from_iter(new.into_iter().flat_map(Routed::apps));
        for app in old.into_iter().flat_map(Routed::apps).chain(backends.iter().cloned()) {
            let timeout = backends.contains(&app).then_some(timeout);
            let of_app = self.timeouts.entry(app.clone()).or_default();
            let has_changed = set(of_app, key.clone(), timeout) != timeout;
            if of_app.is_empty() {
                self.timeouts.remove(&app);
            }
            if has_changed {
                for entry in self.tasks_of(&app) {
                    self.review_routed_task(&entry);
                }
            }
        }
    }

    /// Tells `routed_tasks` whether gateways may choose a task that is, or was, an instance of a backend.
    fn review_routed_task(&mut self, entry: &Entry) {
        let app = self.instances.all.get(entry.key()).map(|task| &task.app);
        let timeout = app.and_then(|app| self.timeouts.get(app)?.values().max().copied());
        let endpoint = entry.endpoint();
        let is_unready = endpoint.readiness() == Readiness::NotReady;
        let task = TaskRef { agent: endpoint.agent_id, key: endpoint.key };
        match timeout {
            None => self.routed_tasks.withdraw(task),
            Some(_) if is_unready => self.routed_tasks.disregard(&task),
            Some(timeout) => self.routed_tasks.serve(&task, timeout),
        }
    }

    fn apply_grant(&mut self, name: &str) {
        let is_affected = |route: &&Arc<Routed>| {
            route.spec.domains().any(|it| it.ends_with(name) || it == ALL_NAMES)
        };
        for route in Vec::from_iter(self.routes.all.values().filter(is_affected).cloned()) {
            self.set_route(&route.key, Some((route.created.clone(), route.spec.clone())));
        }
        self.followers.mark(&Item::Reserved(name.to_owned()));
        self.mark_grants_below(name);
        self.choose_at = Some(Timestamp::default());
    }

    fn mark_grants_below(&mut self, suffix: &str) {
        // While all objects are loaded, no gateway has any yet.
        let grants = self.objects.list(Domain::KIND.name, None).take_while(|_| self.has_objects);
        for grant in grants.filter(|it| it.key.name.ends_with(suffix)) {
            self.followers.mark(&Item::Reserved(grant.key.name.clone()));
        }
    }

    fn set_task(&mut self, key: &str, entry: Option<&Arc<Entry>>) {
        let is_backend = |it: &Task| self.routes.backends.has(&it.app);
        let new = entry.and_then(|it| Task::of(it, &self.objects));
        let is_sent = new.as_ref().is_some_and(is_backend);
        let old = self.instances.replace(key, new).filter(is_backend);
        if let Some(entry) = entry.filter(|_| is_sent).or(old.as_ref().map(|task| &task.entry)) {
            self.followers.mark(&Item::Instance(key.to_owned()));
            self.review_routed_task(entry);
        }
    }

    fn changes_for(&self, follower: &mut Follower) -> Update {
        let mut update = Update::default();
        match follower.pending.replace(BTreeSet::new()) {
            Some(items) => {
                items.into_iter().for_each(|it| self.add(it, &follower.gateway, &mut update));
            }
            None => {
                self.all_items().for_each(|it| self.add(it, &follower.gateway, &mut update));
                update.removed_routes.clear();
                update.awaited_agents = self.awaited_agents.iter().cloned().collect();
                update.reset = true;
            }
        }
        let Hello { http_port, https_port, .. } = follower.gateway.hello;
        let taken =
            [http_port, https_port].into_iter().filter(|it| self.instances.published.has(it));
        let key = self.objects.get(&LoginKey::key()).map(|it| &it.status[LoginKey::PUBLIC_KEY]);
        let cluster = Cluster {
            masters: self.masters.clone(),
            published_ports: taken.collect(),
            login_keys: key.map(|it| format!(r#"{{"keys":[{it}]}}"#)).unwrap_or_default(),
        };
        if update.reset || cluster != follower.cluster {
            (follower.cluster, update.cluster) = (cluster.clone(), Some(cluster));
        }
        update
    }

    fn all_items(&self) -> impl Iterator<Item = Item> {
        let routes = self.routes.all.keys().cloned().map(Item::Route);
        let grants = self.objects.list(Domain::KIND.name, None);
        let instances = self.routes.backends.members().flat_map(|it| self.instances.keys_of(it));
        routes
            .chain(grants.map(|it| Item::Reserved(it.key.name.clone())))
            .chain(instances.cloned().map(Item::Instance))
            .chain(self.certificates.shown.keys().cloned().map(Item::Certificate))
            .chain(self.challenges.keys().cloned().map(Item::Challenge))
            .chain(self.files.usable.keys().cloned().map(Item::File))
    }

    fn add(&self, item: Item, gateway: &Gateway, update: &mut Update) {
        match item {
            Item::Route(key) => {
                match self.routes.all.get(&key).and_then(|it| it.message(gateway)) {
                    Some(route) => update.routes.push(route),
                    None => update.removed_routes.push(link_key(&key)),
                }
            }
            Item::Reserved(name) => match self.routes.reservation(&name, &self.objects) {
                Some(route) => update.routes.push(route),
                None => update.removed_routes.push(reservation_key(&name)),
            },
            Item::Instance(key) => {
                match self.instances.all.get(&key).filter(|it| self.routes.backends.has(&it.app)) {
                    Some(task) => update.instances.push(instances::message(&task.entry, &task.app)),
                    None => update.removed_instances.push(key),
                }
            }
            Item::SettledAgent(agent) => update.settled_agents.push(agent),
            Item::Certificate(key) => match self.certificates.message(&key) {
                Some(certificate) => update.certificates.push(certificate),
                None => update.removed_certificates.push(link_key(&key)),
            },
            Item::Challenge(domain) => match self.challenges.get(&domain) {
                Some(challenge) => update.challenges.push(challenge.clone()),
                None => update.removed_challenges.push(domain),
            },
            Item::File(key) => match self.files.usable.get(&key) {
                Some(file) => update.files.push(file.clone()),
                None => update.removed_files.push(file_key(&key)),
            },
        }
    }
}

/// Inserts or removes, and returns the previous value.
fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) -> Option<V> {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    }
}
