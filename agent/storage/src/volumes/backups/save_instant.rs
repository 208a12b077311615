//! Makes snapshots that hold one instant, of volumes that share their writers.
//!
//! Invariant: a snapshot that may have files of different moments is marked as torn, or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::select_all;
use meros_images::owner;
use meros_restic::{Backup, Contents, Outcome, Policy, Restic, Saved, Snapshot, Source, Torn};
use meros_volumes::Reference;

use super::commands::{Command, Tasks};
use super::instant::{Watch, Writers};
use super::save::Claimed;
use super::survey::{Survey, has_database};
use crate::volumes::state::Volumes;

/// The volumes that are saved together.
struct Group {
    /// For all but the reading of the volumes themselves.
    restic: Restic,
    members: Vec<(Claimed, Policy)>,
    is_used_elsewhere: bool,
}

type Made = Result<(Snapshot, Saved), String>;

impl Volumes {
    /// Divides volumes so that all those of one task, or of one pod, are in one group.
    pub(super) async fn group_by_writers(
        &self,
        namespace: &str,
        volumes: Vec<String>,
    ) -> Result<Vec<Vec<String>>, String> {
        let mut written = Vec::new();
        for volume in volumes {
            let containers = self.writers_of(&(namespace.to_owned(), volume.clone())).await?;
            let outermost = |id: &String| id.split('.').next().map(str::to_owned);
            written.push((volume, containers.iter().filter_map(outermost).collect()));
        }
        Ok(connected(written))
    }

    /// Returns an outcome for the name of each source.
    pub(super) async fn save_instant(
        self: &Arc<Self>,
        restic: Restic,
        mut sources: Vec<Source>,
        is_confined: bool,
        backup: &Backup,
        tasks: &impl Tasks,
    ) -> Result<BTreeMap<String, Result<Outcome, String>>, String> {
        // All backups wait for their turns in this order.
        sources.sort_by(|one, other| one.volume.cmp(&other.volume));
        let is_used_elsewhere = sources.iter().any(|source| source.is_used_elsewhere);
        let (mut members, mut outcomes) = (Vec::new(), BTreeMap::new());
        for Source { volume, grant, policy, .. } in sources {
            let reference = Reference::parse(&volume, [("grant", &*grant)])?;
            match self.claim_for_backup(&restic, reference, is_confined, &policy).await {
                Ok(claimed) => members.push((claimed, policy)),
                Err(why) => drop(outcomes.insert(volume, Err(why))),
            }
        }
        if members.is_empty() {
            return Ok(outcomes);
        }
        let group = Group { restic, members, is_used_elsewhere };
        let names = group.members.iter().map(|(claimed, _)| &claimed.name);
        let is_moved = select_all(names.map(|name| Box::pin(self.until_claim_must_end(name))));
        let made = tokio::select! {
            made = self.save_group(&group, tasks) => made,
            _ = is_moved => Err("it is being moved".to_owned()),
        };
        let made = made.unwrap_or_else(|why| vec![Err(why); group.members.len()]);

        // The claims end before retention, which may take long.
        let released = group
            .members
            .into_iter()
            .map(|(claimed, policy)| (claimed.name, claimed.history, claimed.turn, policy));
        for ((name, history, _turn, policy), made) in Vec::from_iter(released).into_iter().zip(made)
        {
            let after = Command {
                containers: self.writers_of(&name).await?,
                volume: name,
                argv: backup.after.clone(),
                timeout_seconds: backup.command_timeout_seconds,
            };
            let error = self.run_alone(&after, tasks).await.err();
            let outcome = match made {
                Ok((new, saved)) => Ok(group.restic.conclude(history, &policy, new, saved).await),
                Err(why) => Err(why),
            };
            let with_error =
                |outcome: Outcome| Outcome { error: outcome.error.or(error), ..outcome };
            outcomes.insert(after.volume.1, outcome.map(with_error));
        }
        Ok(outcomes)
    }

    /// Runs a command after a snapshot that had none before it.
    async fn run_alone(&self, after: &Command, tasks: &impl Tasks) -> Result<(), String> {
        match after.argv.is_empty() {
            true => Ok(()),
            false => self.run_owed(after, &tasks.enter(&after.containers).await?).await,
        }
    }

    /// Tries the ways to one instant from the cheapest on. The results are in the order of the members.
    async fn save_group(&self, group: &Group, tasks: &impl Tasks) -> Result<Vec<Made>, String> {
        if group.is_used_elsewhere {
            return self.save_torn(group, "tasks on other hosts use it too").await;
        }
        let originals = Vec::from_iter(group.members.iter().map(|it| it.0.directory.clone()));
        let watch = self.watch(&originals).await?;
        if (watch.is_quiet || self.writers_of_group(group, tasks).await?.is_empty())
            && let Some(made) = self.save_unchanged(group, &watch).await?
        {
            return Ok(made);
        }
        let writers = self.writers_of_group(group, tasks).await?;
        let copied = match writers.is_empty() {
            true => Err("its files change, but no task that could be frozen has it".to_owned()),
            false => self.copy_instant(&originals, &writers).await,
        };
        let why = match copied {
            Ok(copies) => {
                let frozen_millis = u64::try_from(copies.frozen_for.as_millis()).ok();
                let mut all = Vec::new();
                for (member, copy) in group.members.iter().zip(&copies.directories) {
                    let made = self.save_directory(&group.restic, member, copy, None).await;
                    all.push(made.map(|(new, saved)| (new, Saved { frozen_millis, ..saved })));
                }
                return Ok(all);
            }
            Err(why) => why,
        };
        if watch.is_exact
            && self.is_unchanged(&watch).await
            && let Some(made) = self.save_unchanged(group, &watch).await?
        {
            return Ok(made);
        }
        self.save_torn(group, &why).await
    }

    async fn writers_of_group(&self, group: &Group, tasks: &impl Tasks) -> Result<Writers, String> {
        let names = Vec::from_iter(group.members.iter().map(|(claimed, _)| claimed.name.clone()));
        self.find_writers(names, tasks).await
    }

    /// Reads the volumes themselves. `None`: one has changed meanwhile, and no snapshot is left.
    async fn save_unchanged(
        &self,
        group: &Group,
        watch: &Watch,
    ) -> Result<Option<Vec<Made>>, String> {
        let mut all = Vec::new();
        for member @ (claimed, _) in &group.members {
            all.push(self.save_directory(&claimed.reader, member, &claimed.directory, None).await);
        }
        if self.is_unchanged(watch).await {
            return Ok(Some(all));
        }
        for made in all {
            let Ok((_, saved)) = made else { continue };
            group.restic.forget(&saved).await?;
        }
        Ok(None)
    }

    /// Reads the volumes while they change, and marks their snapshots.
    async fn save_torn(&self, group: &Group, why: &str) -> Result<Vec<Made>, String> {
        let mut all = Vec::new();
        for member @ (claimed, _) in &group.members {
            let top = claimed.directory.clone();
            let torn = match self.folder.run(move |_| owner::act(|| Ok(has_database(&top)))).await?
            {
                true => Some(Torn::Database),
                false => Some(Torn::Files),
            };
            let made = self.save_directory(&claimed.reader, member, &claimed.directory, torn).await;
            all.push(made.map(|(new, saved)| (new, Saved { torn: Some(why.to_owned()), ..saved })));
        }
        Ok(all)
    }

    /// `directory` is the member's own, or a copy of it.
    async fn save_directory(
        &self,
        restic: &Restic,
        (claimed, policy): &(Claimed, Policy),
        directory: &Path,
        torn: Option<Torn>,
    ) -> Made {
        let top = PathBuf::from(directory);
        let bytes = self.folder.run(move |_| owner::act(|| Survey::of(&top))).await?.bytes;
        let new = claimed.history.next(policy, Contents { bytes, is_unprepared: false, torn });
        restic.save(&new, directory).await.map(|saved| (new, saved))
    }
}

/// Groups volumes that share a writer, also by way of other volumes.
fn connected(written: Vec<(String, BTreeSet<String>)>) -> Vec<Vec<String>> {
    let mut groups: Vec<(Vec<String>, BTreeSet<String>)> = Vec::new();
    for (volume, mut writers) in written {
        let sharing = Vec::from_iter(groups.extract_if(.., |group| !group.1.is_disjoint(&writers)));
        let mut volumes = Vec::new();
        for (others, their_writers) in sharing {
            volumes.extend(others);
            writers.extend(their_writers);
        }
        volumes.push(volume);
        groups.push((volumes, writers));
    }
    groups.into_iter().map(|(volumes, _)| volumes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_are_grouped_by_their_writers_also_through_others() {
        let written = [("a", "1"), ("b", "2"), ("c", "3"), ("d", ""), ("e", "1 3"), ("f", "")];
        let written = written.map(|(volume, writers)| {
            (volume.to_owned(), BTreeSet::from_iter(writers.split_whitespace().map(str::to_owned)))
        });
        assert_eq!(connected(Vec::from(written)), [&["b"][..], &["d"], &["a", "c", "e"], &["f"]]);
    }
}
