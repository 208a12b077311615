//! The routing of one leadership, which its sources, the gateways' streams and the API share.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use meros_access::Guard;
use meros_api::gateways::View;
use meros_master_routing::view::Viewer;
use meros_master_routing::{Routing, Snapshot};
use meros_master_secrets::Secrets;
use meros_objects::Key;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use meros_web::Changes;
use tokio::sync::{Notify, watch};

use super::login::UsedCodes;
use super::requests::{Requests, Watches};
use super::routed_tasks;

pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a new leader that can't decrypt a certificate or a file leaves the gateways as they are.
pub(super) const START_WAIT_MAX: Duration = Duration::from_secs(60);

pub struct Gateways {
    pub(super) secrets: Arc<Secrets>,
    routing: Mutex<Routing>,
    /// There may be something to send.
    pub(super) changed: watch::Sender<()>,
    /// A gateway has reported or left.
    pub(super) reported: watch::Sender<()>,
    /// There may be something to order.
    pub(super) replan: Notify,
    pub(super) agents: Mutex<routed_tasks::Recipients>,
    pub(super) used_codes: Mutex<UsedCodes>,
    pub(super) watches: Arc<Watches>,
    /// The host names of those that have stopped reporting over an open connection, until they connect again.
    pub(super) hung: Mutex<BTreeSet<String>>,
    pages: Changes,
}

impl Gateways {
    pub fn new(secrets: Arc<Secrets>, pages: Changes) -> Arc<Self> {
        let (routing, changed, reported, replan, agents, watches, hung) = Default::default();
        let used_codes = Mutex::new(UsedCodes::new());
        Arc::new(Self {
            secrets,
            hung,
            routing,
            changed,
            reported,
            replan,
            agents,
            used_codes,
            watches,
            pages,
        })
    }

    /// The host names of the gateways that were dropped for their silence, and aren't back.
    pub fn hung(&self) -> BTreeSet<String> {
        lock(&self.hung).clone()
    }

    /// `routes` are the keys of those that lead to `app`. `None`: too many are watching.
    pub fn watch_requests(&self, app: &str, routes: Vec<String>) -> Option<Requests> {
        Requests::watch(Arc::clone(&self.watches), app, routes)
    }

    pub fn snapshot(&self) -> Snapshot {
        self.settled().snapshot(now())
    }

    /// What `caller` may see; `None` until a new leader has read everything. It takes time in proportion to the routes.
    pub fn view(&self, guard: &Guard, caller: &Caller, app: Option<&str>) -> Option<View> {
        let sees = |Key { kind, namespace, name }: &Key| {
            let namespace = Some(namespace.as_str()).filter(|it| !it.is_empty());
            guard.permits(caller, Action::ViewObject, Object::Stored { kind, namespace, name })
        };
        let viewer = Viewer { sees: &sees, app, tasks_of: &|app| self.routing().tasks_of(app) };
        let is_complete = self.routing().is_complete();
        is_complete.then(|| self.snapshot().view(&viewer))
    }

    pub async fn until(&self, holds: fn(&Routing) -> bool) {
        let mut changed = self.changed.subscribe();
        while !holds(&self.routing()) {
            changed.changed().await.expect("the sender is in self");
        }
    }

    pub(super) fn routing(&self) -> MutexGuard<'_, Routing> {
        lock(&self.routing)
    }

    /// For those who read certificates.
    pub(super) fn settled(&self) -> MutexGuard<'_, Routing> {
        let mut routing = self.routing();
        routing.settle(now());
        routing
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut Routing)) {
        change(&mut self.routing());
        self.changed.send_replace(());
    }

    /// The same for a change that may be large.
    pub(super) async fn change_in_thread(
        self: &Arc<Self>,
        change: impl FnOnce(&mut Routing) + Send + 'static,
    ) {
        let own = Arc::clone(self);
        // Fails only while the role stops.
        let _ = spawn_blocking(move || own.change(change)).await;
    }

    /// Tells orders and pages that routes, certificates or gateways have changed.
    pub(super) fn announce(&self) {
        self.replan.notify_one();
        self.pages.notify();
    }
}

pub(super) fn now() -> Timestamp {
    Clock::start().now().wall
}
