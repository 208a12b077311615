//! The one place where a role authenticates, authorizes and audits a request, over HTTP or gRPC.

use std::net::SocketAddr;
use std::sync::Arc;

use meros_objects::Policy;
use meros_objects::kinds::alert_receiver::is_receiver;
use meros_plugin_api::Plugins;
use meros_plugin_api::authn::{Authenticated, Authenticator, Realm};
use meros_plugin_api::authz::{Action, Authorizer, CERTIFICATE_CLAIM, Decision, Object};
use meros_proto::caller::Caller;

use crate::audit::{self, AuditLog, Entry};
use crate::cluster::ClusterAccess;
use crate::refusal::{Refusal, WRONG_CREDENTIALS};
use crate::subject::grants_of;
use crate::{Audience, GuardFlags, Member, Subject, policy};

/// Cheap to clone. The default admits and permits everything.
#[derive(Clone)]
pub struct Guard {
    authenticator: Arc<dyn Authenticator>,
    authorizer: Arc<dyn Authorizer>,
    /// With `--access cluster`.
    cluster: Option<Arc<ClusterAccess>>,
    audit_log: Option<Arc<AuditLog>>,
}

/// Why a role can't start with its [`GuardFlags`], in a line for the operator.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct GuardError(String);

impl Default for Guard {
    fn default() -> Self {
        Self::of(&Plugins::default())
    }
}

impl Guard {
    /// A guard that only asks the plugins.
    pub fn of(plugins: &Plugins) -> Self {
        Self {
            authenticator: Arc::clone(&plugins.authenticator),
            authorizer: Arc::clone(&plugins.authorizer),
            cluster: None,
            audit_log: None,
        }
    }

    /// # Errors
    /// The audit log can't be written, or the role lacks a certificate to check assertions with.
    pub fn open(plugins: &Plugins, flags: &GuardFlags, member: Member) -> Result<Self, GuardError> {
        // A new master gets its certificate a moment later.
        let is_certified =
            member.audience == Audience::Master || member.identities.borrow().is_some();
        if flags.is_cluster() && !is_certified {
            return Err(GuardError::no_certificate());
        }
        let cluster = flags.is_cluster().then(|| Arc::new(ClusterAccess::new(member)));
        let audit_log = flags.audit_log.as_ref().map(|path| {
            AuditLog::open(path.clone(), flags.audit_log_max_size)
                .map_err(|error| GuardError(format!("--audit-log {}: {error}", path.display())))
        });
        Ok(Self { cluster, audit_log: audit_log.transpose()?, ..Self::of(plugins) })
    }

    /// Who sent the header `Authorization` from `peer`.
    ///
    /// # Errors
    /// See [`Refusal`].
    pub fn authenticate(
        &self,
        realm: Realm,
        authorization: Option<&str>,
        peer: Option<SocketAddr>,
    ) -> Result<Caller, Refusal> {
        let by_plugin = || self.ask_plugin(realm, authorization, peer);
        match &self.cluster {
            None => by_plugin(),
            // No user may speak for an executor.
            Some(_) if realm == Realm::AgentExecutor => match by_plugin()? {
                executor if !executor.claims.is_empty() => Ok(executor),
                _ => Err(Refusal::unauthenticated(WRONG_CREDENTIALS)),
            },
            Some(cluster) => cluster.authenticate(authorization, peer, by_plugin),
        }
    }

    fn ask_plugin(
        &self,
        realm: Realm,
        authorization: Option<&str>,
        peer: Option<SocketAddr>,
    ) -> Result<Caller, Refusal> {
        let anonymous = Caller::anonymous(peer);
        let takes_executors =
            matches!(realm, Realm::AgentReadOnly | Realm::AgentReadWrite | Realm::AgentExecutor);
        match self.authenticator.authenticate(realm, authorization) {
            Authenticated::Anonymous => Ok(anonymous),
            Authenticated::Principal(name) => Ok(Caller { principal: Some(name), ..anonymous }),
            Authenticated::Claims(claims) if takes_executors => Ok(Caller { claims, ..anonymous }),
            Authenticated::Claims(_) => Err(Refusal::NoPrincipal),
            Authenticated::Refused { challenge } => {
                Err(Refusal::Unauthenticated { challenge, reason: WRONG_CREDENTIALS })
            }
        }
    }

    /// Whether `caller` may do `action` to `object`: by its grants if it is a [`Subject`], otherwise by the ACLs.
    pub fn permits(&self, caller: &Caller, action: Action, object: Object<'_>) -> bool {
        self.permits_in_role(caller, action, object, None)
    }

    /// The same for a task, or something of it. ACLs go by its user, policies by the `role` of its resources.
    pub fn permits_in_role(
        &self,
        caller: &Caller,
        action: Action,
        object: Object<'_>,
        role: Option<&str>,
    ) -> bool {
        match grants_of(caller) {
            Some(mut grants) => {
                let object = role.map_or(object, Object::Role);
                grants.any(|grant| policy::permits(grant, action, object))
            }
            None if self.excludes(caller) => {
                action == Action::RegisterAgent
                    && caller.claims.contains_key(CERTIFICATE_CLAIM)
                    && self.authorizer.authorize(caller, action, &object) == Decision::Permit
            }
            None => self.acls_permit(caller, action, object),
        }
    }

    fn acls_permit(&self, caller: &Caller, action: Action, object: Object<'_>) -> bool {
        let may =
            |action, object| self.authorizer.authorize(caller, action, &object) == Decision::Permit;
        // ACLs permit what they don't mention, and alerts tell of tasks that they may hide.
        let tells_of_tasks = matches!(object, Object::Stored { kind, .. } if is_receiver(kind));
        let sees_all =
            || may(Action::ViewFramework, Object::Any) && may(Action::ViewTask, Object::Any);
        may(action, object) && (!tells_of_tasks || sees_all())
    }

    /// Whether `caller` may do everything, so that nothing has to be filtered.
    pub fn permits_all(&self, caller: &Caller) -> bool {
        match grants_of(caller) {
            Some(mut grants) => grants.any(|grant| grant.policy == Policy::ClusterAdmin),
            None => !self.excludes(caller) && self.authorizer.permits_all(),
        }
    }

    /// Whether ACLs, or a plugin in their place, may refuse anything.
    pub fn has_acls(&self) -> bool {
        !self.authorizer.permits_all()
    }

    /// Whether `caller` is only a member of namespaces, and so must not even learn the names of others.
    pub fn is_confined(&self, caller: &Caller) -> bool {
        grants_of(caller).is_some_and(|mut grants| grants.all(|grant| grant.namespace.is_some()))
    }

    /// Whether the role runs with `--access cluster`.
    pub fn is_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    /// The header `Authorization` with which a master passes on a request of `caller`. `None` unless it is a
    /// [`Subject`].
    pub fn assertion(&self, audience: Audience, caller: &Caller) -> Option<String> {
        self.cluster.as_ref()?.assertions.header(audience, Subject::of(caller)?)
    }

    fn excludes(&self, caller: &Caller) -> bool {
        self.is_cluster() && caller.principal.is_none()
    }

    /// Begins a request's entry in the audit log, if there is one.
    pub fn audit(&self, request: audit::Request<'_>) -> Entry {
        Entry::begin(self.audit_log.as_ref(), None, request)
    }

    /// The same, and `observer` learns of the request if it may have changed something.
    pub fn audit_for(&self, observer: audit::Observer, request: audit::Request<'_>) -> Entry {
        Entry::begin(self.audit_log.as_ref(), Some(observer), request)
    }
}

impl Authorizer for Guard {
    fn authorize(&self, caller: &Caller, action: Action, object: &Object<'_>) -> Decision {
        if self.permits(caller, action, *object) { Decision::Permit } else { Decision::Refuse }
    }
}

impl GuardError {
    pub fn no_certificate() -> Self {
        Self(
            "--access cluster needs a certificate: add --join, or --init on the first master"
                .into(),
        )
    }
}
