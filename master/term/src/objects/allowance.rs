//! A namespace's limits on the objects of each kind. Their bytes together are bounded by its [space](super::space).

use meros_namespaces::{Limit, Rules};
use meros_objects::kinds::blob::Blob;
use meros_objects::kinds::network::Network;
use meros_objects::kinds::network_rule::NetworkRule;
use meros_objects::kinds::secret::{Config, Secret};
use meros_objects::kinds::token::Token;
use meros_objects::{Object, Spec, Table};

/// Checks that a namespace has room for `new`, which `table` doesn't have yet.
pub(super) fn check(table: &Table, new: &Object) -> Result<(), String> {
    let Some(rules) = table.rules(&new.key.namespace) else { return Ok(()) };
    let (old, kind) = (table.get(&new.key), new.key.kind.as_str());
    let total = |kind| table.total(kind, &rules.name);
    let judge = |limit, count: usize| {
        rules.judge_count(limit, count as u64, count as u64 + u64::from(old.is_none()))
    };
    let counted = [
        (Token::KIND.name, Limit::Tokens),
        (Network::KIND.name, Limit::Networks),
        (NetworkRule::KIND.name, Limit::NetworkRules),
    ];
    if let Some((_, limit)) = counted.into_iter().find(|it| it.0 == kind) {
        return judge(limit, total(kind).count);
    }
    if kind == Blob::KIND.name {
        let before = table.blob_bytes(&rules.name);
        let added = if old.is_some() { 0 } else { new.blob_bytes() };
        return rules.judge_count(Limit::ImageBytes, before, before + added);
    }
    if kind != Secret::KIND.name && kind != Config::KIND.name {
        return if old.is_some() { Ok(()) } else { check_other(table, &rules, kind) };
    }
    let (secrets, configs) = (total(Secret::KIND.name), total(Config::KIND.name));
    judge(Limit::Secrets, secrets.count + configs.count)?;
    let before = secrets.value_bytes + configs.value_bytes;
    let after = before - old.map_or(0, |it| it.value_bytes()) + new.value_bytes();
    rules.judge_count(Limit::SecretBytes, before, after)
}

/// Frameworks keep objects of the other kinds, at most one for each app and job.
fn check_other(table: &Table, rules: &Rules, kind: &str) -> Result<(), String> {
    rules.judge_open()?;
    let most = rules.spec.limit(Limit::Apps).saturating_add(rules.spec.limit(Limit::Jobs));
    match (table.total(kind, &rules.name).count as u64) < most {
        true => Ok(()),
        false => Err(format!("the namespace {} has {most} objects of the kind {kind}", rules.name)),
    }
}
