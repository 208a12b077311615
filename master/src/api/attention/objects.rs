//! The problems of volumes, backups, tokens and receivers. A caller sees those of the objects that it may view.

use meros_access::Guard;
use meros_master_term::objects::system_user;
use meros_objects::kinds::backup_health::Trouble;
use meros_objects::kinds::token::Token;
use meros_objects::kinds::token_expiry::expiring_tokens;
use meros_objects::kinds::volume::Volume;
use meros_objects::{Key, Spec, Table};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::time::Timestamp;
use meros_web::attention::{self, Problem};

use super::Finding;

#[derive(Default)]
pub(super) struct OfObjects {
    findings: Vec<(Key, Finding)>,
    system_tokens: Vec<Key>,
}

impl OfObjects {
    pub(super) fn new(table: &Table, now: Timestamp) -> Self {
        let mut all = Self::default();
        for volume in table.list(Volume::KIND.name, None) {
            let key = &volume.key;
            let blocked = |detail| attention::problem("volume", &key.title(), "blocked", detail);
            all.add(key, "/ui/volumes", volume.volume_trouble().map(blocked));
            if !volume.status["writers"][1].is_null() {
                let warning = volume.volume_status().writer_warning();
                all.add(key, "/ui/volumes", attention::of_writers(&key.title(), warning));
            }
        }
        for backup in table.backups() {
            let page = if backup.key.namespace.is_empty() { "/ui/masters" } else { "/ui/volumes" };
            for Trouble { state, detail } in table.troubles_of_backup(backup, now) {
                all.add(
                    &backup.key,
                    page,
                    Some(attention::problem("backup", &backup.key.title(), state, detail)),
                );
            }
        }
        let tokens = Vec::from_iter(table.list(Token::KIND.name, None).cloned());
        for (token, Trouble { state, detail }) in expiring_tokens(&tokens, now) {
            all.add(
                &token.key,
                "/ui/tokens",
                Some(attention::problem("token", &token.key.title(), state, detail)),
            );
        }
        let own = tokens.iter().filter(|token| system_user(token).is_some());
        all.system_tokens.extend(own.map(|token| token.key.clone()));
        for receiver in table.receivers() {
            let (key, trouble) = (&receiver.key, receiver.receiver_trouble());
            let page = if key.namespace.is_empty() { "/ui/masters" } else { "/ui/namespaces" };
            all.add(key, page, attention::of_receiver(&key.title(), trouble));
        }
        all
    }

    pub(super) fn seen_by(&self, guard: &Guard, caller: &Caller) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|(key, _)| may_view(guard, caller, key)).map(|it| &it.1)
    }

    /// The names of the cluster's own tokens, as far as the caller may see them.
    pub(super) fn system_tokens(&self, guard: &Guard, caller: &Caller) -> Vec<String> {
        let visible = self.system_tokens.iter().filter(|key| may_view(guard, caller, key));
        visible.map(|key| key.name.clone()).collect()
    }

    fn add(&mut self, key: &Key, page: &'static str, problem: Option<Problem>) {
        self.findings.extend(problem.map(|it| (key.clone(), Finding::on(page)(it))));
    }
}

fn may_view(guard: &Guard, caller: &Caller, Key { kind, namespace, name }: &Key) -> bool {
    let namespace = Some(namespace.as_str()).filter(|it| !it.is_empty());
    guard.permits(caller, Action::ViewObject, Object::Stored { kind, namespace, name })
}
