//! Judges a backup, for `meros status`, `meros backups`, the web pages and the metrics.

use std::collections::BTreeSet;

use meros_proto::time::Timestamp;

use super::backup::Backup;
use super::pause::Pause;
use super::volume::Volume;
use crate::{Object, Spec, Table};

/// Something about a backup or a token that needs attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    /// One word.
    pub state: &'static str,
    /// The explanation.
    pub detail: String,
}

impl Table {
    /// The volumes of a backup. A name without any volume stays, so that it fails.
    pub fn volumes_of_backup(&self, namespace: &str, backup: &Backup) -> BTreeSet<String> {
        let (mut found, mut unmatched) = (BTreeSet::new(), backup.volumes.clone());
        for name in self.list(Volume::KIND.name, Some(namespace)).map(|it| &it.key.name) {
            if backup.covers(name) {
                unmatched.retain(|wanted| !Backup::means(wanted, name));
                found.insert(name.clone());
            }
        }
        found.extend(unmatched);
        found
    }

    /// The names in a backup that mean no volume.
    pub fn missing_volumes<'a>(&self, namespace: &str, backup: &'a Backup) -> Vec<&'a str> {
        let exists = |wanted: &str| {
            let mut all = self.list(Volume::KIND.name, Some(namespace));
            all.any(|volume| Backup::means(wanted, &volume.key.name))
        };
        backup.volumes.iter().map(String::as_str).filter(|wanted| !exists(wanted)).collect()
    }

    /// All that is wrong with a backup, the worst first.
    pub fn troubles_of_backup(&self, backup: &Object, now: Timestamp) -> Vec<Trouble> {
        let (spec, status) = (backup.backup().unwrap_or_default(), backup.backup_status());
        let missing = self.missing_volumes(&backup.key.namespace, &spec);
        let mut all = Vec::new();
        let mut add = |state, detail| all.push(Trouble { state, detail });
        if status.is_overdue(now) && self.pause().is_some() {
            add("overdue", Pause::EFFECT.to_owned());
        } else if status.is_overdue(now) {
            add("overdue", format!("the run of {} has not ended", status.due));
        } else if let Some(error) = status.error {
            add("failed", format!("{error}; `meros backup run` tries again"));
        } else if !missing.is_empty() {
            add("incomplete", format!("there is no volume {}", missing.join(", ")));
        }
        if let Some(error) = status.verification.error {
            add("unverified", format!("`meros backup verify` has failed: {error}"));
        }
        for (volume, saved) in &status.saved {
            if let Some(warning) = &saved.warning {
                add(warning.concern.state(), format!("{volume}: {}", warning.detail));
            }
        }
        if let Some(why) = status.saved.into_values().find_map(|saved| saved.local) {
            add("local", format!("it would be lost with its host: {why}"));
        }
        all
    }

    /// One word for a list. Only a backup that holds current data of all its volumes, away from their hosts, is `ok`.
    pub fn state_of_backup(&self, backup: &Object, now: Timestamp) -> &'static str {
        let (spec, status) = (backup.backup().unwrap_or_default(), backup.backup_status());
        let is_paused = self.pause().is_some() && !status.is_by_hand;
        if status.is_due(now) && !status.is_overdue(now) && !is_paused {
            return "running";
        }
        let volumes = self.volumes_of_backup(&backup.key.namespace, &spec);
        let is_new =
            status.saved.is_empty() || volumes.iter().any(|it| !status.saved.contains_key(it));
        match self.troubles_of_backup(backup, now).first() {
            Some(trouble) => trouble.state,
            None if is_paused => "paused",
            None if is_new => "new",
            None => "ok",
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};

    use super::*;
    use crate::{Event, Key};

    const NOW: &str = "2027-01-01T12:00:00Z";

    #[track_caller]
    fn check(others: &[Key], mut status: Value, state: &str, troubles: &[&str]) {
        let object = |key: &Key| Arc::new(Object { key: key.clone(), ..Object::default() });
        let mut table = Table::default();
        table.apply(&Event::All(others.iter().map(object).collect()));
        let fields = status.as_object_mut().unwrap();
        fields.entry("saved").or_insert(json!({"db-0": {}}));
        let (key, spec) = (Key::of::<Backup>("shop", "nightly"), json!({"volumes": ["db"]}));
        let backup = Object { key, spec, status, ..Object::default() };
        let now = Timestamp::parse(NOW).unwrap();
        assert_eq!(table.state_of_backup(&backup, now), state);
        let found = table.troubles_of_backup(&backup, now);
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.state)), troubles);
    }

    fn volumes(namespace: &str, names: &[&str]) -> Vec<Key> {
        names.iter().map(|name| Key::of::<Volume>(namespace, name)).collect()
    }

    #[test]
    fn a_backup_is_ok_only_with_a_snapshot_of_each_of_its_volumes() {
        check(&volumes("shop", &["db-0", "db-old"]), json!({}), "ok", &[]);
        check(&volumes("shop", &["db-0", "db-1"]), json!({}), "new", &[]);
        check(&volumes("shop", &["db-0"]), json!({"saved": {}}), "new", &[]);
        check(&volumes("shop", &["dbs"]), json!({}), "incomplete", &["incomplete"]);
        check(&volumes("blog", &["db"]), json!({}), "incomplete", &["incomplete"]);
    }

    #[test]
    fn a_snapshot_on_the_host_of_its_volume_is_not_ok() {
        let saved = json!({"db-0": {}, "db-1": {"local": "/vault is on its disk"}});
        check(&volumes("shop", &["db-0", "db-1"]), json!({"saved": saved}), "local", &["local"]);
    }

    #[test]
    fn no_trouble_hides_another() {
        let saved = json!({"db-0": {"warning": {"concern": "empty", "detail": ""}}});
        let volumes = volumes("shop", &["db-0"]);
        check(&volumes, json!({"saved": saved}), "empty", &["empty"]);
        let status = json!({"saved": saved, "error": "a", "verification": {"error": "b"}});
        check(&volumes, status, "failed", &["failed", "unverified", "empty"]);
    }

    #[test]
    fn a_due_backup_of_a_paused_cluster_runs_only_by_hand_and_becomes_overdue() {
        let mut objects = volumes("shop", &["db-0"]);
        check(&objects, json!({"due": NOW}), "running", &[]);
        check(&objects, json!({"due": NOW, "overdue": NOW}), "overdue", &["overdue"]);
        objects.push(Pause::key());
        check(&objects, json!({"due": NOW}), "paused", &[]);
        check(&objects, json!({"due": NOW, "byHand": true}), "running", &[]);
        check(&objects, json!({"due": NOW, "overdue": NOW}), "overdue", &["overdue"]);
    }
}
