//! The handle through which a master encrypts and reads values.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use meros_master_term::log::raft::{Node, Registry};
use meros_master_term::objects::{ObjectError, Objects, row_of};
use meros_master_term::store::ReservedRows;
use meros_objects::kinds::keyring::{Keyring, KeysInUse};
use meros_objects::kinds::secret::Versions;
use meros_objects::{Key, Object, Table};
use meros_plugin_api::secret_resolver::SecretResolver;
use meros_plugin_host::Host;
use meros_runtime::tls::identity::Identities;
use serde_json::json;
use tokio::sync::Semaphore;
use tonic::Code;

use super::changes::Changes;
use super::grants::Grants;
use super::keys::{self, Keys};
use super::peers::Peers;
use super::task_tokens::TaskTokens;
use super::usage::{FindUser, Usage};

/// So many lookups of built-in resolvers run at once.
const LOOKUPS_MAX: usize = 32;

/// What [`Secrets`] is made of.
pub struct Parts {
    pub objects: Objects,
    pub rows: ReservedRows,
    pub registry: Node<Registry>,
    pub identities: Identities,
    /// This master's, as the others know it.
    pub address: String,
    /// Whether it listens only there.
    pub is_on_loopback: bool,
    pub keys_file: PathBuf,
    pub resolvers: Vec<Arc<dyn SecretResolver>>,
    /// Further resolvers, which may change at any time.
    pub plugins: Host,
}

pub struct Secrets {
    pub objects: Objects,
    pub task_tokens: Arc<TaskTokens>,
    pub(super) rows: ReservedRows,
    pub(super) keys: Keys,
    pub(super) peers: Peers,
    pub(super) grants: Grants,
    pub(super) changes: Changes,
    pub(super) usage: Usage,
    pub(super) resolvers: Vec<Arc<dyn SecretResolver>>,
    pub(super) plugins: Host,
    pub(super) lookups: Semaphore,
    is_on_loopback: bool,
}

impl Secrets {
    pub fn open(parts: Parts) -> io::Result<Arc<Self>> {
        let has_peers = parts.registry.membership().borrow().votes.len() > 1;
        Ok(Arc::new(Self {
            task_tokens: Arc::new(TaskTokens::new(parts.objects.clone(), parts.identities.clone())),
            objects: parts.objects,
            rows: parts.rows,
            keys: Keys::open(parts.keys_file, has_peers)?,
            peers: Peers::new(parts.registry, parts.identities, parts.address),
            grants: Grants::default(),
            changes: Changes::default(),
            usage: Usage::default(),
            resolvers: parts.resolvers,
            plugins: parts.plugins,
            lookups: Semaphore::new(LOOKUPS_MAX),
            is_on_loopback: parts.is_on_loopback,
        }))
    }

    /// This master leads for as long as `leader` exists.
    pub fn lead(&self, leader: Weak<dyn FindUser>) {
        self.usage.lead(leader);
    }

    /// Without certificates anybody who reaches the master could pass for an agent, or listen in.
    pub fn check_protection(&self) -> Result<(), String> {
        (self.is_on_loopback || self.peers.has_certificates()).then_some(()).ok_or_else(|| {
            "secrets need a cluster with certificates (meros master --init), or a master that listens \
             only on 127.0.0.1"
                .to_owned()
        })
    }

    pub fn versions(&self, key: &Key) -> Option<Versions> {
        self.objects.read(|it| it.table.get(key).cloned()).map(|it| Versions::of(&it))
    }

    /// A task that uses a secret or config.
    pub async fn find_user(&self, key: &Key) -> Result<Option<String>, ObjectError> {
        self.objects.catch_up().await?;
        self.versions(key).ok_or_else(|| ObjectError::Missing(key.clone()))?;
        self.ask_for_user(key).await
    }

    pub fn objects(&self) -> &Objects {
        &self.objects
    }

    /// Asks the leader what uses a secret, a config, a volume, a network, a range of addresses or the name of a namespace.
    pub async fn ask_for_user(&self, key: &Key) -> Result<Option<String>, ObjectError> {
        let answer = match self.peers.other_leader() {
            Some(leader) => self.peers.find_user(&leader, key).await,
            None => self.usage.find_user(key.clone()).await,
        };
        answer.map_err(|status| match status.code() {
            Code::Unavailable => ObjectError::NoLeader(status.message().to_owned()),
            _ => status.into(),
        })
    }

    /// The value of a version that this master's objects have.
    pub async fn read(&self, key: &Key, version: &str) -> Result<Bytes, ObjectError> {
        let row = row_of(key, version);
        let sealed = self.rows.local(row.clone()).await?;
        let sealed = sealed.ok_or_else(|| ObjectError::Missing(key.clone()))?.value;
        self.unseal(&row, &sealed).await.map(Bytes::from)
    }

    pub(super) async fn unseal(&self, row: &str, sealed: &[u8]) -> Result<Vec<u8>, ObjectError> {
        let damaged = || ObjectError::Unavailable(format!("the row {row} of the store is damaged"));
        self.get_key(keys::split(sealed).ok_or_else(damaged)?.0).await?;
        self.keys.unseal(row, sealed).ok_or_else(damaged)
    }

    /// Encrypts a value with the current key, after [`Secrets::prepare_key`].
    pub fn seal(&self, table: &Table, row: &str, value: &[u8]) -> Result<Vec<u8>, ObjectError> {
        let sealed =
            table.keyring().and_then(|(_, keys)| self.keys.seal(&keys.current, row, value));
        sealed.ok_or_else(|| {
            ObjectError::Unavailable("the key is being rotated: try again".to_owned())
        })
    }

    /// Gets the current key, and creates the first one.
    pub async fn prepare_key(&self) -> Result<(), ObjectError> {
        if let Some(current) = self.key_for(1).await? {
            let first = Object {
                key: Keyring::key(),
                spec: json!(Keyring { generation: 1 }),
                status: json!(KeysInUse { current, ..KeysInUse::default() }),
                ..Object::default()
            };
            let create = self.objects.change(|transaction| {
                if transaction.table.get(&first.key).is_none() {
                    transaction.put(first.clone());
                }
                Ok(())
            });
            create.await?;
        }
        let (_, keys) = self.objects.read(|it| it.table.keyring()).unwrap_or_default();
        self.get_key(&keys.current).await
    }

    /// If `generation` is the next one: the id of a new key that a majority of masters has stored.
    pub async fn key_for(&self, generation: u64) -> Result<Option<String>, ObjectError> {
        self.objects.catch_up().await?;
        if self.objects.read(|it| it.table.keyring()).map_or(0, |it| it.0) + 1 != generation {
            return Ok(None);
        }
        self.objects.until_founded().await;
        let key = Keys::generate(generation);
        self.keys.add(vec![key.clone()]).await.map_err(not_stored)?;
        self.peers.spread(&key).await?;
        Ok(Some(key.id))
    }

    /// Asks the other masters for a key that this one lacks.
    pub(super) async fn get_key(&self, id: &str) -> Result<(), ObjectError> {
        if self.keys.get(id).is_some() {
            return Ok(());
        }
        let key = self.peers.fetch(id).await.ok_or_else(|| {
            ObjectError::Unavailable(format!(
                "no master that answers has the key {id} of the secrets; if it is lost, run \
                 `meros secret rotate-key`, and remove and create the secrets and configs again"
            ))
        })?;
        self.keys.add(vec![key]).await.map_err(not_stored)
    }
}

pub(super) fn not_stored(error: io::Error) -> ObjectError {
    ObjectError::Unavailable(format!("cannot store the keys of the secrets: {error}"))
}
