//! Checks the references of tasks at ACCEPT, and adds grants on their way to the agent.
//!
//! The check is for the framework's sake. The grant decides: it has the namespace of the role that the core has
//! launched the task in.
//!
//! A missing secret gives TASK_ERROR only if the task's resources name their role. Otherwise the
//! agent notices it, and the task fails. A task's namespace is the first part of its role if a
//! namespace has that name, and otherwise `default`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use meros_master_core::Operation;
use meros_master_term::objects::ObjectError;
use meros_objects::Key;
use meros_objects::kinds::secret::Version;
use meros_plugin_api::secret_resolver::SecretResolver;
use meros_proto::ids::AgentId;
use meros_proto::labels::TASK_IDENTITY;
use meros_proto::phrase::MISSING_SECRET;
use meros_proto::resources::Role;
use meros_proto::v1;
use meros_runtime::sync::lock;
use meros_secrets::places::{self, Found, Place};
use meros_secrets::{FileOptions, GRANT_SEPARATOR, Reference, Store, identity, split_grant};

use super::Secrets;
use super::grants::{Grant, Subject};
use super::task_tokens::seconds_now;

/// The most secrets of a task with its executor.
const SECRETS_MAX: usize = 256;
/// The longest `key` of a reference.
const KEY_BYTES_MAX: usize = 256;

/// Why tasks are refused, by their ids.
pub(crate) type Refusals = HashMap<String, String>;

/// A task of an ACCEPT that needs a grant.
struct Launch<'a> {
    task: &'a v1::TaskInfo,
    /// Its own, or that of its group.
    executor: Option<&'a v1::ExecutorInfo>,
    found: Vec<Found<'a>>,
    /// Whether its references to volumes are valid.
    volumes: Result<(), String>,
}

impl Secrets {
    /// Doesn't wait unless a task has a reference or an identity.
    pub async fn check_launches(&self, accept: &v1::scheduler::call::Accept) -> Refusals {
        let (mut tasks, mut has_volumes, mut has_identities) = (Vec::new(), false, false);
        for operation in &accept.operations {
            let single = operation.launch.iter().flat_map(|it| &it.task_infos);
            let group = operation.launch_group.as_ref();
            let grouped = group.iter().flat_map(|it| &it.task_group).flat_map(|it| &it.tasks);
            for task in single.chain(grouped) {
                let executor = group.and_then(|it| it.executor.as_ref());
                let mut found = places::of_task(task);
                found.extend(executor.into_iter().flat_map(places::of_executor));
                let executor = executor.or(task.executor.as_deref());
                let of_executor = executor.into_iter().flat_map(|it| &it.container);
                let infos = task.container.iter().chain(of_executor);
                let volumes =
                    infos.flat_map(|it| &it.volumes).filter_map(meros_volumes::Reference::of);
                let volumes = Vec::from_iter(volumes.map(|it| it.map(drop)));
                has_volumes |= !volumes.is_empty();
                let has_identity = identity::named_by(task, executor).is_some();
                has_identities |= has_identity;
                if has_identity || !found.is_empty() || !volumes.is_empty() {
                    let volumes = Result::from_iter(volumes);
                    tasks.push(Launch { task, executor, found, volumes });
                }
            }
        }
        let mut found = tasks.iter().flat_map(|it| &it.found);
        let has_references = has_identities || found.any(|it| it.1.reference.is_some());
        let prepared = match (has_references, has_volumes) {
            (true, _) => {
                self.prepare_grants().await.map_err(|it| format!("Cannot look up secrets: {it}"))
            }
            (_, true) => {
                self.load_grants().await.map_err(|it| format!("Cannot look up volumes: {it}"))
            }
            _ => Ok(()),
        };
        let refusal = |launch: Launch<'_>| {
            let checked = launch.volumes.clone().and(prepared.clone());
            let why = checked.and_then(|()| self.check_task(&launch)).err()?;
            Some((launch.task.task_id.as_ref()?.value().to_owned(), why))
        };
        tasks.into_iter().filter_map(refusal).collect()
    }

    /// Also makes sure that a task gets no version older than one that was acknowledged.
    pub async fn prepare_grants(&self) -> Result<(), ObjectError> {
        if self.grants.is_loaded() && self.peers.registry.sole_member_term().is_some() {
            return Ok(());
        }
        self.load_grants().await?;
        self.objects.catch_up().await
    }

    pub(super) async fn load_grants(&self) -> Result<(), ObjectError> {
        if !self.grants.is_loaded() {
            self.objects.until_founded().await;
            self.grants.load(&self.rows).await?;
        }
        Ok(())
    }

    fn check_task(&self, launch: &Launch<'_>) -> Result<(), String> {
        let Launch { task, executor, found, .. } = launch;
        if found.len() > SECRETS_MAX {
            return Err(format!("A task can have at most {SECRETS_MAX} secrets"));
        }
        // The core refuses another role than that of the offers. Without any, the agent learns what is missing.
        let role =
            task.resources.iter().find_map(|it| it.allocation_info.as_ref()?.role.as_deref());
        let namespace = role.map(|role| self.namespace_of(role));
        self.check_identity(task, *executor, namespace.as_deref())?;
        for (place, secret) in found {
            let Some(name) = secret.reference.as_ref().map(|it| it.name()) else { continue };
            let reference: Reference = name.parse()?;
            if secret.reference.as_ref().is_some_and(|it| it.key().len() > KEY_BYTES_MAX) {
                return Err(format!("the key of '{name}' has more than {KEY_BYTES_MAX} bytes"));
            }
            if !matches!(place, Place::File(_)) && reference.file != FileOptions::default() {
                return Err(format!(
                    "the reference '{name}' has options that only a volume can have"
                ));
            }
            if reference.store != Store::Config {
                self.check_protection()?;
            }
            match (&reference.store, &namespace) {
                (Store::Identity, _) => {
                    return Err(format!("a task names an identity with the label {TASK_IDENTITY}"));
                }
                (Store::External(scheme), _) => drop(self.resolver(scheme)?),
                (_, Some(namespace)) => drop(self.version_of(&reference, namespace)?),
                (_, None) => {}
            }
        }
        Ok(())
    }

    pub(super) fn resolver(&self, scheme: &str) -> Result<Arc<dyn SecretResolver>, String> {
        let found = self.resolvers.iter().find(|it| it.scheme() == scheme).cloned();
        let plugin = || self.plugins.get(scheme).map(|it| Arc::new(it) as Arc<dyn SecretResolver>);
        found.or_else(plugin).ok_or_else(|| {
            format!("the leading master is not configured for secrets of '{scheme}:'")
        })
    }

    /// The version that a reference means now. The error is for the framework.
    pub(super) fn version_of(
        &self,
        reference: &Reference,
        namespace: &str,
    ) -> Result<Version, String> {
        let key = Key::of_reference(reference, namespace).ok_or("it has no versions here")?;
        if let Some(versions) = self.versions(&key) {
            return versions.get(reference.version).cloned().ok_or_else(|| {
                let number = reference.version.unwrap_or_default();
                format!("{MISSING_SECRET}there is no version {number} of the {key}")
            });
        }
        match reference.path.split_once('/') {
            Some((first, _)) if first != namespace && self.namespace_of(first) == first => {
                Err(format!(
                    "the reference '{reference}' is to the namespace {first}, but the task is in {namespace}"
                ))
            }
            _ => Err(format!("{MISSING_SECRET}there is no {key}")),
        }
    }

    fn namespace_of(&self, role: &str) -> String {
        self.objects.read(|it| it.table.namespace_of_role(role).to_owned())
    }
}

/// Makes the refused tasks of an ACCEPT fail.
pub fn refuse(refusals: &Refusals, operations: &mut [Operation]) {
    for operation in operations.iter_mut().filter(|_| !refusals.is_empty()) {
        let (Operation::Launch { tasks, .. } | Operation::LaunchGroup { tasks, .. }) = operation
        else {
            continue;
        };
        for task in tasks.iter_mut().filter(|it| it.spec.is_ok()) {
            if let Some(why) = refusals.get(&*task.id) {
                task.spec = Err(why.clone());
            }
        }
    }
}

/// Makes an executor that an agent reports equal to what its framework sends.
pub fn remove_grants(executor: &mut v1::ExecutorInfo) {
    executor.container.iter_mut().for_each(|it| meros_volumes::remove_grants(it));
    places::mutable::of_executor(executor).for_each(|(_, secret)| remove_grant(secret));
}

/// The same for a task, which viewers of the masters' state must not see with its grants.
pub fn remove_task_grants(task: &mut v1::TaskInfo) {
    let of_executor = task.executor.iter_mut().flat_map(|it| &mut it.container);
    task.container.iter_mut().chain(of_executor).for_each(|it| meros_volumes::remove_grants(it));
    places::mutable::of_task(task).into_iter().for_each(|(_, secret)| remove_grant(secret));
}

fn remove_grant(secret: &mut v1::Secret) {
    if let Some(name) = secret.reference.as_mut().and_then(|it| it.name.as_mut()) {
        name.truncate(split_grant(name).0.len());
    }
}

/// Issues the grants of one link.
pub struct LinkGrants {
    pub(super) secrets: Arc<Secrets>,
    agent: Mutex<Option<AgentId>>,
}

impl LinkGrants {
    pub fn new(secrets: Arc<Secrets>) -> Arc<Self> {
        Arc::new(Self { secrets, agent: Mutex::default() })
    }

    /// The core has accepted the link's peer as this agent.
    pub fn register(&self, agent: &AgentId) {
        *lock(&self.agent) = Some(agent.clone());
    }

    pub(super) fn agent(&self) -> Option<AgentId> {
        lock(&self.agent).clone()
    }

    /// Appends a grant to each reference of a task that was launched in `role`.
    pub fn add(&self, task: &mut v1::TaskInfo, role: &Role) {
        identity::add_file(task);
        for (_, secret) in places::mutable::of_task(task) {
            self.append(secret, role);
        }
        let of_executor = task.executor.iter_mut().flat_map(|it| &mut it.container);
        for info in task.container.iter_mut().chain(of_executor) {
            meros_volumes::add_grants(info, |reference| {
                let namespace = self.secrets.namespace_of(role.as_str());
                let issue = |agent| self.secrets.grant_volume(&agent, &namespace, reference);
                self.agent().map(issue).unwrap_or_default()
            });
        }
    }

    /// Does the same for the credentials of images that are fetched ahead.
    pub fn add_for_pulls(&self, container: &mut v1::ContainerInfo, role: &Role) {
        let pulls = places::mutable::of_container(container).filter(|it| it.0 == Place::Pull);
        pulls.take(SECRETS_MAX).for_each(|(_, secret)| self.append(secret, role));
    }

    fn append(&self, secret: &mut v1::Secret, role: &Role) {
        if let Some(reference) = &mut secret.reference {
            let grant = self.issue(reference, role).unwrap_or_default();
            reference.name = Some(format!("{}{GRANT_SEPARATOR}{grant}", reference.name()));
        }
    }

    fn issue(&self, written: &v1::secret::Reference, role: &Role) -> Option<String> {
        let (agent, namespace) = (self.agent()?, self.secrets.namespace_of(role.as_str()));
        let reference: Reference = written.name().parse().ok()?;
        let scope = match reference.store {
            Store::External(_) => minutes_now().to_string(),
            Store::Identity => self.secrets.scope_of_identity(&namespace, &reference.path),
            _ => {
                self.secrets.version_of(&reference, &namespace).map(|it| it.id).unwrap_or_default()
            }
        };
        let subject =
            Subject { agent: &agent, reference: written.name(), key: written.key.as_deref() };
        Some(self.secrets.grants.issue(subject, Grant { namespace: &namespace, scope: &scope }))
    }
}

/// Since 1970.
pub(super) fn minutes_now() -> u64 {
    seconds_now() / 60
}
