//! What each kind does when one of its objects is put or removed, one file each.

mod acme;
mod alert_policy;
mod alert_receiver;
mod backup;
mod certificate;
mod cluster_version;
mod domain;
mod identity;
mod identity_provider;
mod image;
mod keyring;
mod login_key;
mod namespace;
mod network;
mod pause;
mod policy;
mod route;
mod secret;
mod secret_claim;
mod token;
mod user_group;
mod volume;

use std::future::ready;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use meros_master_secrets::Secrets;
use meros_master_term::objects::{ObjectError, Transaction};
use meros_master_term::request::SHORT_BODY_BYTES_MAX;
use meros_objects::kinds::alert_receiver::{ClusterReceiver, Receiver};
use meros_objects::kinds::backup::{Backup, ClusterBackup};
use meros_objects::kinds::host_policy::HostPolicy;
use meros_objects::kinds::image::BuildPolicy;
use meros_objects::kinds::quota_policy::QuotaPolicy;
use meros_objects::kinds::secret::{Config, Secret};
use meros_objects::{Key, Kind, Object, Spec};

/// The result of a controller's step that may wait.
pub(crate) type Later<'a, T> = BoxFuture<'a, Result<T, ObjectError>>;

/// Completes an object with what was prepared for it, after [`Controller::put`].
pub(crate) type Completion<'a> =
    Box<dyn Fn(&mut Transaction<'_>, &mut Object) -> Result<(), ObjectError> + Send + Sync + 'a>;

/// A kind's part of a change. The caller is authorized, the spec valid, and the namespace exists.
pub(crate) trait Controller: Send + Sync {
    fn kind(&self) -> Kind;

    /// Whether its objects give rights. Then no ACL can permit a change, only a policy.
    fn grants_rights(&self) -> bool {
        false
    }

    /// Whether the name of a removed object is held until it is released.
    fn holds_names(&self) -> bool {
        false
    }

    /// The largest body of a PUT.
    fn body_bytes_max(&self) -> usize {
        SHORT_BODY_BYTES_MAX
    }

    /// Adds to an object what only a GET of its own shows.
    fn show(&self, object: Object) -> Later<'_, Object> {
        Box::pin(ready(Ok(object)))
    }

    /// Lets an agent use an object for a caller who may change it.
    fn grant<'a>(&'a self, object: &'a Object, _agent: &'a str) -> Later<'a, String> {
        Box::pin(ready(Err(ObjectError::Invalid(format!("a {} has no grants", object.key.kind)))))
    }

    /// Does what a put has to wait for, before its transaction. The namespace may not exist.
    fn prepare_put<'a>(&'a self, _new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        Box::pin(ready(Ok(None)))
    }

    /// The same for a removal.
    fn prepare_remove<'a>(&'a self, _: &'a Key) -> Later<'a, ()> {
        Box::pin(ready(Ok(())))
    }

    /// Checks and completes an object before it is put. It has the status of the object that it replaces.
    fn put(&self, _: &mut Transaction<'_>, _new: &mut Object) -> Result<(), ObjectError> {
        Ok(())
    }

    /// Checks that an object may go, and removes what belongs to it.
    fn remove(&self, _: &mut Transaction<'_>, _old: &Object) -> Result<(), ObjectError> {
        Ok(())
    }
}

pub(crate) fn all(secrets: &Arc<Secrets>, has_members: bool) -> Vec<Box<dyn Controller>> {
    let objects = secrets.objects().clone();
    vec![
        // One line for each kind.
        Box::new(alert_policy::AlertPolicies(Arc::clone(secrets))),
        Box::new(alert_receiver::Receivers {
            kind: ClusterReceiver::KIND,
            secrets: Arc::clone(secrets),
        }),
        Box::new(alert_receiver::Receivers { kind: Receiver::KIND, secrets: Arc::clone(secrets) }),
        Box::new(backup::Backups(Backup::KIND)),
        Box::new(backup::Backups(ClusterBackup::KIND)),
        Box::new(backup::Destinations(Arc::clone(secrets))),
        Box::new(pause::Pauses),
        Box::new(namespace::Namespaces { objects, secrets: Arc::clone(secrets), has_members }),
        Box::new(network::Networks(Arc::clone(secrets))),
        Box::new(network::Rules),
        Box::new(network::Pools(Arc::clone(secrets))),
        Box::new(network::Hosts),
        Box::new(cluster_version::ClusterVersions),
        Box::new(domain::Domains),
        Box::new(policy::Policies(QuotaPolicy::KIND)),
        Box::new(policy::Policies(HostPolicy::KIND)),
        Box::new(policy::Policies(BuildPolicy::KIND)),
        Box::new(image::Images),
        Box::new(image::Blobs),
        Box::new(route::Routes { secrets: Arc::clone(secrets), has_members }),
        Box::new(login_key::LoginKeys(Arc::clone(secrets))),
        Box::new(certificate::Certificates(Arc::clone(secrets))),
        Box::new(acme::Accounts(Arc::clone(secrets))),
        Box::new(acme::Certificates),
        Box::new(token::Tokens),
        Box::new(identity::Identities),
        Box::new(user_group::UserGroups),
        Box::new(identity_provider::IdentityProviders(Arc::clone(secrets))),
        Box::new(keyring::Keyrings(Arc::clone(secrets))),
        Box::new(secret::Values { kind: Config::KIND, secrets: Arc::clone(secrets) }),
        Box::new(secret::Values { kind: Secret::KIND, secrets: Arc::clone(secrets) }),
        Box::new(secret_claim::SecretClaims),
        Box::new(volume::Volumes(Arc::clone(secrets))),
        Box::new(volume::Deletions),
    ]
}
