//! The app that names the volume, as its framework stores it. It decides with the real `VolumeFacts`.

use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_objects::kinds::volume::{Ledger, Volume};
use meros_objects::{Event, Key, Object};
use meros_proto::cluster_version::ClusterVersion;
use meros_service_core::{Mirror, ObjectEvent, RememberedVolumes, VolumeFacts};
use serde_json::json;

const NAME: &str = "data";
/// The namespace of the simulated volume, and the one that adopts the app. That has no volume.
const HOME: &str = "default";
const ADOPTER: &str = "shop";

#[derive(Clone, Default)]
pub(super) struct App {
    /// It has come into another namespace than its volume.
    pub(super) is_adopted: bool,
    memory: RememberedVolumes,
}

impl App {
    /// The framework has seen the masters' objects.
    pub(super) fn remember(&mut self, ledger: &Ledger) {
        facts(ledger).remember(self.namespace(), NAME, &mut self.memory);
    }

    /// If its tasks wait: the id in the command that `meros why` shows.
    pub(super) fn awaited_volume(&self, ledger: &Ledger) -> Option<String> {
        let why = facts(ledger).mismatch(self.namespace(), NAME, &self.memory)?;
        let (_, id) = why.rsplit_once("--replaces ").expect("it ends with the command");
        Some(id.trim_end_matches('`').to_owned())
    }

    fn namespace(&self) -> &'static str {
        if self.is_adopted { ADOPTER } else { HOME }
    }
}

fn facts(ledger: &Ledger) -> VolumeFacts<()> {
    let volume = ledger.volume.iter().map(|volume| Object {
        key: Key::of::<Volume>(HOME, NAME),
        status: json!(volume.status),
        ..Object::default()
    });
    let objects = volume.chain([VersionOfCluster::object(ClusterVersion::LATEST)]);
    let (mut mirror, mut facts) = (Mirror::default(), VolumeFacts::default());
    let changed =
        mirror.apply(&ObjectEvent::Changed(Event::All(objects.map(Into::into).collect())));
    facts.follow(&mirror, &changed);
    facts
}
