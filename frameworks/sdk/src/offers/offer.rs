//! A parsed offer that can be used once.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use meros_proto::attributes::AttributeError;
use meros_proto::ids::{AgentId, IdError, OfferId};
use meros_proto::resources::{ResourceError, Resources, Role, RoleError};
use meros_proto::v1;

use crate::matching::Site;

/// Resources of one agent for one role. Declined when dropped.
#[derive(Debug)]
pub struct Offer {
    id: OfferId,
    agent: AgentId,
    role: Role,
    resources: Resources,
    site: Site,
    message: v1::Offer,
    state: Arc<State>,
    used: bool,
}

/// State that the pool shares with the offers that it handed out.
#[derive(Debug)]
pub(super) struct State {
    /// Whether the offer is invalid.
    void: AtomicBool,
    returns: Returns,
}

/// Reports how offers ended.
pub(super) type Returns = Arc<Mutex<Vec<(OfferId, Returned)>>>;

/// How an offer ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Returned {
    /// Its ID was used in a call.
    Used,
    /// It was dropped and must be declined.
    Dropped,
}

impl State {
    pub(super) fn revoke(&self) {
        self.void.store(true, Ordering::Release);
    }

    pub(super) fn is_void(&self) -> bool {
        self.void.load(Ordering::Acquire)
    }
}

/// Why an offer is invalid. It is declined.
#[derive(Debug, thiserror::Error)]
pub enum Malformed {
    /// An ID is invalid.
    #[error(transparent)]
    Id(#[from] IdError),
    /// The resources are invalid.
    #[error(transparent)]
    Resources(#[from] ResourceError),
    /// The attributes are invalid.
    #[error(transparent)]
    Attributes(#[from] AttributeError),
    /// The role is invalid.
    #[error(transparent)]
    Role(#[from] RoleError),
}

impl Offer {
    /// Parses an offer. Its end is reported to `returns`.
    pub(super) fn read(message: v1::Offer, returns: &Returns) -> Result<Self, Malformed> {
        let role = message.allocation_info.as_ref().and_then(|info| info.role.as_deref());
        Ok(Self {
            id: OfferId::from_proto(message.id.as_ref())?,
            agent: AgentId::from_proto(message.agent_id.as_ref())?,
            role: role.map_or(Ok(Role::star()), Role::parse)?,
            resources: Resources::from_protos(&message.resources)?,
            site: Site::of(message.hostname(), message.domain.as_ref(), &message.attributes)?,
            message,
            state: Arc::new(State { void: AtomicBool::new(false), returns: Arc::clone(returns) }),
            used: false,
        })
    }

    /// The offer's ID.
    pub fn id(&self) -> &OfferId {
        &self.id
    }

    /// The agent.
    pub fn agent(&self) -> &AgentId {
        &self.agent
    }

    /// The id of the [demand](crate::demand) for which the master has held these resources.
    pub fn held_for(&self) -> Option<&str> {
        let mut attributes = self.message.attributes.iter();
        Some(attributes.find(|it| it.name() == crate::demand::HELD_FOR)?.text.as_ref()?.value())
    }

    /// The role that the resources are offered to.
    pub fn role(&self) -> &Role {
        &self.role
    }

    /// The resources.
    pub fn resources(&self) -> &Resources {
        &self.resources
    }

    /// The agent's location.
    pub fn site(&self) -> &Site {
        &self.site
    }

    /// The original message.
    pub fn message(&self) -> &v1::Offer {
        &self.message
    }

    /// Whether the offer was rescinded or its subscription has ended.
    pub fn is_void(&self) -> bool {
        self.state.is_void()
    }

    /// Marks the offer as used and returns its ID for a call. `None` if it is invalid.
    pub fn use_up(mut self) -> Option<OfferId> {
        if self.is_void() {
            return None;
        }
        self.used = true;
        Some(self.id.clone())
    }

    pub(super) fn state(&self) -> Arc<State> {
        Arc::clone(&self.state)
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        let how = if self.used { Returned::Used } else { Returned::Dropped };
        let mut returns = self.state.returns.lock().unwrap_or_else(PoisonError::into_inner);
        returns.push((self.id.clone(), how));
    }
}
