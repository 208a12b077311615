//! Which version of each secret a new definition gets.

use meros_objects::kinds::secret::{Secret, Versions};
use meros_objects::{Key, Spec, Table};
use meros_task::SecretVersions;

use crate::apps::{RunSpec, Secrets};

/// A secret that doesn't exist will begin with it. So an app that waits for one needs no new revision.
const FIRST: u64 = 1;

/// For a definition that follows `before`: the current versions, except those that a rollback has left.
pub(crate) fn advanced(table: &Table, spec: &RunSpec, before: Option<&RunSpec>) -> Secrets {
    let mut next = without_versions(spec);
    let before = before.filter(|it| it.role == spec.role).map(|it| &it.secrets);
    for (name, key) in followed(table, spec) {
        let had = before.and_then(|it| it.versions.get(&name).copied());
        let skipped = before.and_then(|it| it.skipped.get(&name).copied());
        let version = match table.get(&key).map(|it| Versions::of(it)) {
            Some(all) if skipped != Some(all.current) || all.get(had).is_none() => all.current,
            _ => had.unwrap_or(FIRST),
        };
        next.skipped.extend(skipped.filter(|_| had == Some(version)).map(|it| (name.clone(), it)));
        next.versions.insert(name, version);
    }
    next
}

/// For a stored definition that returns in the place of `before`: its own versions, and it stays with them.
pub(crate) fn restored(table: &Table, spec: &RunSpec, before: Option<&RunSpec>) -> Secrets {
    let mut next = Secrets { skipped: SecretVersions::new(), ..spec.secrets.clone() };
    let before = before.filter(|it| it.role == spec.role).map(|it| &it.secrets);
    for (name, key) in followed(table, spec) {
        let left = before.and_then(|it| it.skipped.get(&name).or(it.versions.get(&name)).copied());
        let left = left.or_else(|| Some(Versions::of(table.get(&key)?).current));
        next.skipped
            .extend(left.filter(|it| next.versions.get(&name) != Some(it)).map(|it| (name, it)));
    }
    next
}

impl RunSpec {
    /// This stored definition with the current versions of its secrets. Its configs keep their versions.
    pub fn with_current_secrets(&self, table: &Table) -> Self {
        let mut next = self.clone();
        for (name, key) in followed(table, self).filter(|(_, key)| key.kind == Secret::KIND.name) {
            if let Some((version, secret)) =
                next.secrets.versions.get_mut(&name).zip(table.get(&key))
            {
                *version = Versions::of(secret).current;
            }
        }
        next
    }
}

/// Without a list of the masters' secrets: the versions of `before`.
pub(crate) fn inherited(spec: &RunSpec, before: Option<&RunSpec>) -> Secrets {
    let mut next = without_versions(spec);
    let Some(before) = before.filter(|it| it.role == spec.role) else { return next };
    for name in spec.used_secrets().iter().filter_map(meros_task::Secret::followed) {
        next.skipped.extend(before.secrets.skipped.get(&name).map(|it| (name.clone(), *it)));
        next.versions.extend(before.secrets.versions.get(&name).map(|it| (name, *it)));
    }
    next
}

/// Why `new` could not start in its namespace: it lacks a secret or config that `old` has in another one.
pub(crate) fn left_behind(table: &Table, old: &RunSpec, new: &RunSpec) -> Option<String> {
    let from = table.namespace_of_role(&old.role);
    let (_, missing) = followed(table, new).find(|(_, key)| {
        let earlier = Key { namespace: from.to_owned(), ..key.clone() };
        table.get(key).is_none() && table.get(&earlier).is_some()
    })?;
    let Key { kind, namespace, name } = missing;
    Some(format!(
        "its {kind} {name} is in the namespace {from}. First run `meros {kind} create {name} FILE --namespace {namespace}`"
    ))
}

fn without_versions(spec: &RunSpec) -> Secrets {
    let (versions, skipped) = Default::default();
    Secrets { versions, skipped, ..spec.secrets.clone() }
}

fn followed(table: &Table, spec: &RunSpec) -> impl Iterator<Item = (String, Key)> {
    let namespace = table.namespace_of_role(&spec.role);
    let all = spec.used_secrets().into_iter();
    all.filter_map(move |it| {
        Some((it.followed()?, it.object(namespace, &SecretVersions::new())?.0))
    })
}
