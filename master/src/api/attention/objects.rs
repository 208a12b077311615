//! The rules for stored objects: volumes, backups, tokens, receivers, and the cluster's own state. A caller sees the
//! problems of the objects that it may view.

use meros_access::Guard;
use meros_master_term::objects::system_user;
use meros_objects::kinds::backup_health::Trouble;
use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_objects::kinds::token::Token;
use meros_objects::kinds::token_expiry::expiring_tokens;
use meros_objects::kinds::volume::Volume;
use meros_objects::problem::{Problem, ProblemKind};
use meros_objects::{Key, Spec, Table};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::time::Timestamp;

#[derive(Default)]
pub(super) struct OfObjects {
    problems: Vec<(Key, Problem)>,
    system_tokens: Vec<Key>,
}

impl OfObjects {
    pub(super) fn new(table: &Table, now: Timestamp) -> Self {
        let mut all = Self::default();
        for volume in table.list(Volume::KIND.name, None) {
            all.add(ProblemKind::Volume, &volume.key, "blocked", volume.volume_trouble());
            if !volume.status["writers"][1].is_null() {
                let warning = volume.volume_status().writer_warning();
                all.add(ProblemKind::Volume, &volume.key, "several writers", warning);
            }
        }
        for backup in table.backups() {
            for Trouble { state, detail } in table.troubles_of_backup(backup, now) {
                all.add(ProblemKind::Backup, &backup.key, state, Some(detail));
            }
        }
        let tokens = Vec::from_iter(table.list(Token::KIND.name, None).cloned());
        for (token, Trouble { state, detail }) in expiring_tokens(&tokens, now) {
            all.add(ProblemKind::Token, &token.key, state, Some(detail));
        }
        let own = tokens.iter().filter(|token| system_user(token).is_some());
        all.system_tokens.extend(own.map(|token| token.key.clone()));
        for receiver in table.receivers() {
            all.add(ProblemKind::Alert, &receiver.key, "failing", receiver.receiver_trouble());
        }
        all
    }

    pub(super) fn seen_by(&self, guard: &Guard, caller: &Caller) -> impl Iterator<Item = &Problem> {
        let visible = self.problems.iter().filter(|(key, _)| may_view(guard, caller, key));
        visible.map(|(_, problem)| problem)
    }

    /// The names of the cluster's own tokens, as far as the caller may see them.
    pub(super) fn system_tokens(&self, guard: &Guard, caller: &Caller) -> Vec<String> {
        let visible = self.system_tokens.iter().filter(|key| may_view(guard, caller, key));
        visible.map(|key| key.name.clone()).collect()
    }

    /// Whether `meros init` has set up this framework. A new leader doesn't know of it until it has subscribed.
    pub(super) fn has_token_of(&self, framework: &str) -> bool {
        self.system_tokens.iter().any(|key| key.name.starts_with(framework))
    }

    fn add(&mut self, kind: ProblemKind, key: &Key, state: &str, detail: Option<String>) {
        let problem = |detail| (key.clone(), Problem::new(kind, &key.title(), state, detail));
        self.problems.extend(detail.map(problem));
    }
}

/// The pause of schedules after a restore, and an upgrade that isn't finalized. They concern everybody.
pub(super) fn of_cluster(table: &Table) -> Vec<Problem> {
    let paused = |notice| Problem::new(ProblemKind::Cluster, "schedules", "paused", notice);
    table.pause_notice().map(paused).into_iter().chain(of_upgrade(table)).collect()
}

fn of_upgrade(table: &Table) -> Option<Problem> {
    let waiting = table.get(&VersionOfCluster::key())?.status["waiting"].as_array()?;
    let waiting = Vec::from_iter(waiting.iter().filter_map(|change| change.as_str())).join("; ");
    let detail = format!("these wait for `meros upgrade --finalize`: {waiting}");
    let problem = Problem::new(ProblemKind::Cluster, "upgrade", "not finalized", detail);
    (!waiting.is_empty()).then_some(problem)
}

fn may_view(guard: &Guard, caller: &Caller, Key { kind, namespace, name }: &Key) -> bool {
    let namespace = Some(namespace.as_str()).filter(|it| !it.is_empty());
    guard.permits(caller, Action::ViewObject, Object::Stored { kind, namespace, name })
}
