//! The configuration of a scheduler.

use std::future::Future;
use std::time::Duration;

use meros_proto::resources::Role;
use meros_proto::v1;
use meros_proto::v1::framework_info::{Capability, capability};

use super::handler::Handler;
use super::run::{self, RunError};
use super::stored_state::StoredState;
use super::waker::Waker;
use crate::authorization::Authorization;
use crate::context::Context;
use crate::driver::{DiscoveredMasters, Options};
use crate::election::{Election, Leadership};
use crate::offers::Policy;
use crate::reconcile::Pace;
use crate::state::{AsyncStore, Masters, StateError, StateStore};

/// How long the tasks of a scheduler with a store survive without it.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(7 * 86_400);
/// After this time another process replaces an elected scheduler that has crashed.
const LEASE: Duration = Duration::from_secs(10);

/// A scheduler that isn't running yet. Its fields can be changed before [`Scheduler::run`].
#[derive(Debug)]
pub struct Scheduler {
    /// The masters and the framework's description.
    pub options: Options,
    /// How long offers are kept and declined.
    pub policy: Policy,
    /// The intervals of reconciliation.
    pub pace: Pace,
    pub(super) store: Option<AsyncStore>,
    pub(super) authorization: Authorization,
    pub(super) discovered: DiscoveredMasters,
    pub(super) waker: Waker,
    leadership: Option<Leadership>,
}

impl Scheduler {
    /// A framework without a store. Its tasks are killed when it ends or loses its master.
    /// `masters` is `HOST:PORT[,HOST:PORT...]`.
    pub fn ephemeral(masters: &str, name: &str) -> Self {
        Self::new(masters, framework(name, Duration::ZERO), None)
    }

    /// A framework that stores its ID and its tasks in `store`. Its tasks keep running for a week
    /// without it, and it takes them over when it is started again.
    pub fn with_store(masters: &str, name: &str, store: impl StateStore) -> Self {
        Self::new(masters, framework(name, FAILOVER_TIMEOUT), Some(AsyncStore::new(store)))
    }

    /// An [ephemeral](Self::ephemeral) framework in the context's cluster and namespace.
    ///
    /// # Errors
    /// The namespace's name is invalid.
    pub fn ephemeral_in(context: &Context, name: &str) -> Result<Self, RunError> {
        Self::ephemeral(&context.masters().join(","), name).calling_as(context)
    }

    /// A framework in the context's cluster and namespace, whose [store](Self::with_store) the masters keep. It waits
    /// until this process leads those with the same name. Its run fails with [`StateError::LeaseEnded`] once it doesn't.
    ///
    /// # Errors
    /// See [`RunError`].
    pub async fn elected(context: &Context, name: &str) -> Result<Self, RunError> {
        let store = Masters::of(context, name)?;
        let discovered = store.discovered().clone();
        let candidate = uuid::Uuid::new_v4().to_string();
        let leadership = Election::new(store, "leader", LEASE).campaign(&candidate, |_| {}).await?;
        let scheduler = Self::with_store(&context.masters().join(","), name, leadership.store());
        Self { discovered, leadership: Some(leadership), ..scheduler }.calling_as(context)
    }

    fn calling_as(self, context: &Context) -> Result<Self, RunError> {
        Ok(Self { authorization: context.authorization.clone(), ..self }.roles(&[context.role()?]))
    }

    fn new(masters: &str, framework: v1::FrameworkInfo, store: Option<AsyncStore>) -> Self {
        let masters = masters.split(',').map(str::trim).filter(|master| !master.is_empty());
        Self {
            options: Options::new(masters, framework),
            policy: Policy::default(),
            pace: Pace::default(),
            store,
            authorization: Authorization::None,
            discovered: DiscoveredMasters::default(),
            waker: Waker::default(),
            leadership: None,
        }
    }

    pub(crate) fn caller(&self) -> Authorization {
        let own = self.options.credential.as_ref().map(|it| Authorization::of(Some(it)));
        own.unwrap_or_else(|| self.authorization.clone())
    }

    /// For events from outside.
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// That of an [elected](Self::elected) scheduler. Its store also takes the author's own rows.
    pub fn leadership(&self) -> Option<&Leadership> {
        self.leadership.as_ref()
    }

    /// Requests offers for `roles` instead of `*`.
    #[must_use]
    pub fn roles(mut self, roles: &[Role]) -> Self {
        self.options.framework.roles = roles.iter().map(ToString::to_string).collect();
        self
    }

    /// Runs until the handler calls [`Cluster::finish`](super::Cluster::finish).
    ///
    /// # Errors
    /// See [`RunError`].
    pub async fn run(self, handler: &mut impl Handler) -> Result<(), RunError> {
        self.run_until(handler, std::future::pending()).await
    }

    /// Runs until the handler ends it or `shutdown` completes.
    ///
    /// # Errors
    /// See [`RunError`].
    pub async fn run_until(
        mut self,
        handler: &mut impl Handler,
        shutdown: impl Future<Output = ()> + Send,
    ) -> Result<(), RunError> {
        let stored_state = match self.store.take() {
            Some(store) => StoredState::open(store).await?,
            None => StoredState::ephemeral(),
        };
        let Some(leadership) = self.leadership.take() else {
            return run::run(self, stored_state, handler, shutdown).await;
        };
        let result = tokio::select! {
            result = run::run(self, stored_state, handler, shutdown) => result,
            () = leadership.lost().cancelled() => return Err(StateError::LeaseEnded(None).into()),
        };
        // If that fails, the lease expires.
        let _ = tokio::time::timeout(LEASE / 5, leadership.resign()).await;
        result
    }
}

/// The default description of a framework.
fn framework(name: &str, failover_timeout: Duration) -> v1::FrameworkInfo {
    use capability::Type;
    let user = std::env::var("USER").ok().filter(|user| !user.is_empty());
    let able = [
        Type::MultiRole,
        Type::PartitionAware,
        Type::ReservationRefinement,
        Type::TaskKillingState,
    ];
    v1::FrameworkInfo {
        user: Some(user.unwrap_or_else(|| "root".to_owned())),
        name: Some(name.to_owned()),
        failover_timeout: Some(failover_timeout.as_secs_f64()),
        checkpoint: Some(true),
        roles: vec!["*".to_owned()],
        capabilities: able.map(|kind| Capability { r#type: Some(kind.into()) }).into(),
        ..v1::FrameworkInfo::default()
    }
}
