//! Takes an agent's report of its copies. Usually it changes nothing, and needs no transaction.
//!
//! After a restore of the masters, a volume that was created since the backup is listed again, even
//! if its namespace is missing. A moved volume is at its new place once both agents have reported,
//! or all agents if no task has used the new copy. A volume is blocked if it was removed, if it was
//! written in two places, or if its old agent is gone. A volume with a driver is found through the
//! agents that have mounted it, so one that was removed in the last hour may be listed again.

use meros_link::volumes::{Copies, CopiesCompared};
use meros_master_term::objects::{ObjectError, Objects};
use meros_objects::kinds::volume::{DiskCopy, Home, Ledger, Report, Volume};
use meros_objects::{Key, check_label_name};
use meros_runtime::clock::Clock;
use meros_volumes::check_name;
use tracing::info;

use super::ledger;

/// `is_after_loss` is as in [`Report`].
pub(super) async fn compare(
    objects: &Objects,
    agent: &Home,
    names: &[Copies],
    is_after_loss: bool,
) -> Result<CopiesCompared, ObjectError> {
    objects.catch_up().await?;
    let mut outdated = Vec::new();
    // One name that can't be read must not keep the agent from all its volumes.
    for (key, mut copies) in names.iter().filter_map(parse) {
        let is_of_other = |copy: &DiskCopy| {
            objects.read(|it| ledger::entry(&it.table, &copy.id)).is_some_and(|it| it.0 != key)
        };
        copies.retain(|copy| !is_of_other(copy));
        let ids = Vec::from_iter(copies.iter().map(|copy| copy.id.as_str()));
        let new_id = uuid::Uuid::new_v4().simple().to_string();
        let report = Report { agent, copies: &copies, is_after_loss, new_id: &new_id };
        let now = Clock::start().now().wall;
        let Ok(before) = objects.read(|it| ledger::load(&it.table, &key, &ids, now)) else {
            continue;
        };
        let mut after = before.clone();
        let mut forgettable = after.report(report);
        if after != before {
            let decide = |ledger: &mut Ledger| ledger.report(report);
            (forgettable, _) = objects.change(|it| ledger::change(it, &key, &ids, decide)).await?;
            let trouble = after.volume.and_then(|volume| volume.status.trouble());
            info!(volume = %key, agent = agent.hostname, trouble, "compared a volume with a disk");
        }
        outdated.extend(forgettable);
    }
    Ok(CopiesCompared { is_compared: true, outdated })
}

fn parse(Copies { namespace, name, copies }: &Copies) -> Option<(Key, Vec<DiskCopy>)> {
    check_label_name(namespace).and_then(|()| check_name(name)).ok()?;
    let read = |text: &String| {
        let copy: DiskCopy = serde_json::from_str(text).ok()?;
        (check_name(&copy.id).is_ok() && copy.spec.storage().is_ok()).then_some(copy)
    };
    Some((Key::of::<Volume>(namespace, name), copies.iter().map(read).collect::<Option<_>>()?))
}
