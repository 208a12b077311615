//! A set: what the files that were applied under one name have created.
//!
//! Its record is a config of the current namespace. So it needs no further right, is in backups, and restarts no task, as a
//! label on an app would. The namespace's deployers can change it, so it counts only for what that namespace has.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use meros_api::apps::Revisions;
use meros_cli_objects::namespace::Addresses;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::app_ids::{absolute_id, path_in};
use meros_cli_shared::cluster::found::Found;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::job::job_path;
use meros_objects::kinds::secret::Config;
use meros_objects::{DEFAULT_NAMESPACE, Key, Object, Spec, check_label_name};
use meros_sdk::http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{kinds, objects};
use crate::commands::compose::applied;

/// Marks the config of a set. Its value is the version of the format.
pub(crate) const LABEL: &str = "MEROS_SET";
const FORMAT: &str = "1";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Item {
    /// Also a pod.
    App(String),
    Job(String),
    Project(String),
    Object(Key),
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Record {
    created: BTreeSet<Item>,
    /// What its files define, but existed before. No other set removes that.
    used: BTreeSet<Item>,
    /// When the created apps and objects came to be, by their titles. A later one of the same name is somebody else's.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    since: BTreeMap<String, String>,
}

pub(super) struct Set {
    master: String,
    key: Key,
    /// Of the config; 0 if there is none yet.
    version: u64,
    stored: Record,
    record: Record,
    /// What it has created and its files no longer define, with the definition that the cluster has.
    pub(super) abandoned: Vec<(Item, Value)>,
}

pub(super) fn name(text: &str) -> Result<String, String> {
    check_label_name(text).map(|()| text.to_owned())
}

impl Set {
    /// Reads its record, and adds those of `defined` that don't exist yet; all of them if it `adopts`.
    pub(super) async fn read(
        name: &str,
        defined: Vec<Item>,
        addresses: Addresses<'_>,
        adopts: bool,
    ) -> Result<Self, Failure> {
        let master = addresses.0.master.clone();
        let key = Key::of::<Config>(namespace::name(), &format!("meros-set.{name}"));
        let config = Objects::beside(&master, Config::KIND, &key).find(&key.name).await?;
        let stored = config.as_ref().map(Record::of).transpose()?.unwrap_or_default();
        let (defined, mut abandoned) = (BTreeSet::from_iter(defined), Vec::new());
        let mut record = Record { since: stored.since.clone(), ..Record::default() };
        for item in stored.created.difference(&defined).filter(|it| it.is_in(&key.namespace)) {
            let Some(definition) = item.read(addresses).await? else { continue };
            let title = item.to_string();
            if let (Some(own), Some(found)) =
                (stored.since.get(&title), item.since(addresses).await?)
                && *own != found
            {
                errln!(
                    "warning: {} stays: the set's was removed, and this is another",
                    escape(&title)
                );
                continue;
            }
            record.created.insert(item.clone());
            abandoned.push((item.clone(), definition));
        }
        for item in stored.used.difference(&defined) {
            errln!(
                "warning: {} is no longer in the files, but the set didn't create it, and never removes it",
                escape(&item.to_string())
            );
        }
        for item in defined {
            let is_own =
                adopts || stored.created.contains(&item) || item.read(addresses).await?.is_none();
            if is_own && item.is_in(&key.namespace) {
                &mut record.created
            } else {
                &mut record.used
            }
            .insert(item);
        }
        Ok(Self {
            master,
            key,
            version: config.map_or(0, |it| it.version),
            stored,
            record,
            abandoned,
        })
    }

    pub(super) fn owns(&self, item: &Item) -> bool {
        self.record.created.contains(item)
    }

    /// What the other sets that this user may view have, as after a file has moved to another repository.
    pub(super) async fn items_of_others(&self) -> Result<BTreeSet<Item>, Failure> {
        let mut all = BTreeSet::new();
        for Object { key, labels, .. } in
            Objects::new(&self.master, Config::KIND, None).all().await?
        {
            if labels.contains_key(LABEL) && key != self.key {
                let config =
                    Objects::beside(&self.master, Config::KIND, &key).get(&key.name).await?;
                // Another team's mistake must not stop this set.
                let Record { created, used, .. } = Record::of(&config).unwrap_or_default();
                all.extend(created.into_iter().chain(used).filter(|it| it.is_in(&key.namespace)));
            }
        }
        Ok(all)
    }

    /// Fails if another run has changed the record since it was read.
    pub(super) async fn store(&mut self) -> Result<(), Failure> {
        if self.record != self.stored {
            let spec = json!({"text": json!(self.record).to_string()});
            let body = json!({"version": self.version, "labels": {LABEL: FORMAT}, "spec": spec});
            let config = Objects::beside(&self.master, Config::KIND, &self.key)
                .put(&self.key.name, &body)
                .await;
            self.version = config.map_err(|it| it.about("the record of the set"))?.version;
            self.stored.clone_from(&self.record);
        }
        Ok(())
    }

    /// Forgets what another set has now, what was removed, and what a failure has kept from being created.
    pub(super) async fn settle(
        &mut self,
        ceded: &[Item],
        addresses: Addresses<'_>,
    ) -> Result<(), Failure> {
        // The run has ended before its first change.
        if self.record != self.stored {
            return Ok(());
        }
        self.record.since.clear();
        for item in std::mem::take(&mut self.record.created) {
            if ceded.contains(&item) {
                continue;
            }
            let (title, since) = (item.to_string(), item.since(addresses).await?);
            if since.is_some() || item.read(addresses).await?.is_some() {
                let since = since.or_else(|| self.stored.since.get(&title).cloned());
                self.record.since.extend(since.map(|it| (title, it)));
                self.record.created.insert(item);
            }
        }
        self.store().await
    }
}

impl Record {
    fn of(config: &Object) -> Result<Self, Failure> {
        let text = kinds::value_in(&config.spec)
            .filter(|_| config.labels.get(LABEL).is_some_and(|it| it == FORMAT));
        text.and_then(|it| serde_json::from_slice(&it).ok()).ok_or_else(|| {
            Failure::new(format!(
                "the {} isn't the record of a set, or is one of a later release",
                config.key
            ))
        })
    }
}

impl Item {
    /// Only the cluster's admin writes to `default`, so a set there can have anything.
    fn is_in(&self, namespace: &str) -> bool {
        let own = match self {
            Self::App(id) | Self::Project(id) if absolute_id("/", id) == *id => {
                id[1..].split_once('/').unwrap_or_default().0
            }
            Self::App(_) | Self::Project(_) => return false,
            Self::Job(id) => meros_namespaces::of_name(id),
            Self::Object(key) if kinds::find(&key.kind).is_ok_and(|it| it.is_namespaced) => {
                &key.namespace
            }
            Self::Object(_) => "",
        };
        [own, DEFAULT_NAMESPACE].contains(&namespace)
    }

    /// Its definition, if the cluster has it. That of a project is the list of its services.
    async fn read(&self, (cluster, batch): Addresses<'_>) -> Result<Option<Value>, Failure> {
        let marathon = Api::marathon(&cluster.marathon);
        match self {
            Self::App(id) => match Found::read(&marathon, Kind::App, id).await? {
                None => Ok(Found::read(&marathon, Kind::Pod, id).await?.map(|it| it.definition)),
                Some(app) => Ok(Some(app.definition)),
            },
            Self::Job(id) => match batch.api().get(&job_path(id)).await {
                Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(None),
                job => job.map(Some),
            },
            Self::Project(id) => {
                let services = applied::services(cluster, &batch.api(), id).await?;
                Ok((!services.is_empty()).then(|| services.into()))
            }
            Self::Object(key) => Ok(find(&cluster.master, key).await?.map(|it| it.spec)),
        }
    }

    /// When it was created. Of an app, Marathon knows that as long as it keeps the first revision.
    async fn since(&self, (cluster, _): Addresses<'_>) -> Result<Option<String>, Failure> {
        match self {
            Self::App(id) => {
                let path = path_in("revisions", id);
                match Api::marathon(&cluster.marathon).get(&path).await {
                    Ok(Revisions { revisions, .. }) => Ok(revisions
                        .into_iter()
                        .find(|it| it.revision == 1)
                        .map(|it| it.created_at)),
                    Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(None),
                    Err(failure) => Err(failure),
                }
            }
            Self::Object(key) => Ok(find(&cluster.master, key).await?.map(|it| it.created)),
            Self::Job(_) | Self::Project(_) => Ok(None),
        }
    }
}

async fn find(master: &str, key: &Key) -> Result<Option<Object>, Failure> {
    Objects::beside(master, kinds::find(&key.kind).map_err(Failure::new)?, key)
        .find(&key.name)
        .await
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::App(id) | Self::Job(id) => f.write_str(id),
            Self::Project(id) => write!(f, "project {id}"),
            Self::Object(key) => f.write_str(&objects::title(key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_record_is_read_completely() {
        let sample = include_str!("../../../../../tests/formats/0.4.0/set-1.json");
        let record: Record = serde_json::from_str(sample).unwrap();
        assert_eq!(json!(record).to_string(), sample.trim());
        assert!(
            record
                .created
                .iter()
                .all(|it| it.is_in("shop") && it.is_in("default") && !it.is_in("blog"))
        );
    }

    #[test]
    fn a_changed_record_reaches_nothing_outside_its_namespace() {
        let domain = Key { kind: "domain".into(), namespace: "shop".into(), name: "a.test".into() };
        let paths = ["/shop/../blog", "/shop", "/shopping/a", "shop/a", ""]
            .map(|it| Item::Project(it.into()));
        for item in paths.into_iter().chain([Item::Object(domain), Item::Job("shops.a".into())]) {
            assert!(!item.is_in("shop"), "{item}");
        }
    }
}
