//! What the apps and jobs of a new namespace find by name in `default`, and wouldn't find any more after an adoption.

use std::collections::BTreeSet;

use meros_api::workload::{self, Workload};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_draft::ordered;
use meros_objects::kinds::backup::Backup;
use meros_objects::kinds::network::Network;
use meros_objects::kinds::secret::{Config, Secret};
use meros_objects::kinds::volume::{Volume, accept_command};
use meros_objects::{DEFAULT_NAMESPACE, Event, Key, Object, Spec, Table};
use meros_sdk::http::StatusCode;
use meros_secrets::Reference;

/// The objects of `default` and of the namespace that adopts.
pub(super) struct Surroundings<'a> {
    namespace: &'a str,
    table: Table,
}

impl<'a> Surroundings<'a> {
    pub(super) async fn read(master: &str, namespace: &'a str) -> Result<Self, Failure> {
        let mut all = Vec::new();
        for kind in [Volume::KIND, Secret::KIND, Config::KIND, Network::KIND, Backup::KIND] {
            for own in [DEFAULT_NAMESPACE, namespace] {
                match Objects::new(master, kind, Some(own.to_owned())).all().await {
                    Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {}
                    objects => all.extend(objects?.into_iter().map(Into::into)),
                }
            }
        }
        let mut table = Table::default();
        table.apply(&Event::All(all));
        Ok(Self { namespace, table })
    }

    /// A line for each object that an app, a pod or a job would lose, with what to do about it.
    pub(super) fn left_behind(&self, definition: &Workload) -> BTreeSet<String> {
        let mut lines = BTreeSet::new();
        for volume in self.volumes_of(definition) {
            lines.extend(self.volume_left_behind(volume));
            lines.extend(self.backup_left_behind(&volume.key.name));
        }
        let values = definition.secrets().into_iter().filter_map(|source| {
            let reference: Reference = source.parse().ok()?;
            let key_in = |namespace| Key::of_reference(&reference, namespace);
            key_in(DEFAULT_NAMESPACE).zip(key_in(self.namespace))
        });
        let networks = definition.networks().into_iter().map(|name| {
            (Key::of::<Network>(DEFAULT_NAMESPACE, name), Key::of::<Network>(self.namespace, name))
        });
        for (old, new) in values.chain(networks) {
            if self.table.get(&old).is_some() && self.table.get(&new).is_none() {
                let Key { kind, namespace, name } = new;
                let file = if kind == Network::KIND.name { "" } else { " FILE" };
                lines.insert(format!(
                    "the {kind} {}: create it again with `meros {kind} create {name}{file} --namespace {namespace}`",
                    old.name
                ));
            }
        }
        lines
    }

    /// The volumes of `default` that a definition names, also with the numbers of an ordered app.
    fn volumes_of(&self, definition: &Workload) -> Vec<&Object> {
        let names =
            Vec::from_iter(definition.volumes().iter().filter_map(workload::Volume::in_cluster));
        let all = self.table.list(Volume::KIND.name, Some(DEFAULT_NAMESPACE)).map(AsRef::as_ref);
        let is_ordered = ordered::is_on(definition.labels());
        let is_named = |volume: &&Object| {
            let own = &volume.key.name;
            names.iter().any(|name| own == name || (is_ordered && is_numbered(own, name)))
        };
        all.filter(is_named).collect()
    }

    fn volume_left_behind(&self, volume: &Object) -> Option<String> {
        let (namespace, name, old) = (self.namespace, &volume.key.name, volume.volume_status());
        let is_directory = volume.spec().is_some_and(|spec: Volume| spec.is_directory());
        let new = self.table.volume(namespace, name);
        let is_settled = match &new {
            Some(new) => old.generation == 0 || new.replaces.iter().any(|id| id == old.identity()),
            // An unused one with options may stand for existing data.
            None => old.generation == 0 && is_directory,
        };
        let copy = match (new, &old.agent) {
            (None, Some(agent)) if is_directory => format!(
                "stop its tasks, run `meros volume export {name} - --namespace {DEFAULT_NAMESPACE} | \
                 meros volume import {name} - --namespace {namespace} --agent {}`, and then ",
                agent.id
            ),
            (None, _) => format!(
                "stop its tasks, give `meros volume create {name} --namespace {namespace}` its storage, and then "
            ),
            (Some(_), _) => format!("if the one in {namespace} has its data, "),
        };
        let accept = accept_command(namespace, name, old.identity());
        (!is_settled).then(|| format!("the volume {name}: {copy}run `{accept}`"))
    }

    /// A backup of `default` would go on saving the old volume.
    fn backup_left_behind(&self, volume: &str) -> Option<String> {
        let saving = |namespace| {
            self.table.list(Backup::KIND.name, Some(namespace)).find(|backup| {
                let names = backup.spec().map(|spec: Backup| spec.volumes).unwrap_or_default();
                names.iter().any(|name| name == volume || is_numbered(volume, name))
            })
        };
        let old = saving(DEFAULT_NAMESPACE).filter(|_| saving(self.namespace).is_none())?;
        Some(format!(
            "the backup {0} of {volume}: create it again with `meros backup create {0} --namespace {1} --volume {volume}`",
            old.key.name, self.namespace
        ))
    }
}

fn is_numbered(volume: &str, name: &str) -> bool {
    let number = volume.strip_prefix(name).and_then(|rest| rest.strip_prefix('-'));
    number.is_some_and(|number| number.parse::<u32>().is_ok())
}
