//! Two ways to read volumes as they are at one instant, for backups and exports.
//!
//! Volumes that nobody changes are read in place, and a [`Watch`] proves afterwards that nobody has. Others get
//! [`Copies`]: rounds copy them while their tasks run, and a last pass while those are frozen.
//!
//! A volume counts as quiet if no task writes to it, or if it hasn't changed for a minute. A frozen
//! task is thawed in time even if the agent dies. The agent's health checks have no result
//! meanwhile. Docker's containers are frozen through their cgroups, which isn't tested with a
//! daemon.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meros_agent_containers::containerizer::Freezable;
use meros_archive::changes::{Mirror, is_broken, settle};
use meros_images::owner;
use meros_runtime::private;
use tokio_util::sync::CancellationToken;

use super::commands::Tasks;
use super::stage::Stage;
use super::survey::{Survey, allocated_bytes};
use crate::volumes::folder::Name;
use crate::volumes::state::Volumes;

/// A volume without a change for so many seconds will probably have none while it is read.
const QUIET_SECONDS: i64 = 60;
/// The most rounds before the freeze.
const ROUNDS_MAX: usize = 3;
/// After a round that has copied less, another one would not shorten the freeze.
const SMALL_ROUND_BYTES: u64 = 64 << 20;

/// The containers of this host that can write to some volumes.
pub(in crate::volumes) struct Writers {
    volumes: Vec<Name>,
    containers: BTreeSet<String>,
    freezable: Result<Freezable, String>,
}

/// Notices changes of some directories from its beginning on.
pub(in crate::volumes) struct Watch {
    directories: Vec<PathBuf>,
    pub(in crate::volumes) surveys: Vec<Survey>,
    /// It also notices writes to mapped files.
    pub(super) is_exact: bool,
    /// It is exact, and nothing has changed lately.
    pub(in crate::volumes) is_quiet: bool,
}

/// Copies of directories at one instant. Dropping it removes them.
pub(in crate::volumes) struct Copies {
    _stage: Arc<Stage>,
    /// In the order of the originals, and with their names.
    pub(in crate::volumes) directories: Vec<PathBuf>,
    pub(super) frozen_for: Duration,
}

impl Writers {
    pub(in crate::volumes) fn is_empty(&self) -> bool {
        self.containers.is_empty()
    }
}

impl Volumes {
    pub(in crate::volumes) async fn find_writers(
        &self,
        volumes: Vec<Name>,
        tasks: &impl Tasks,
    ) -> Result<Writers, String> {
        let containers = self.writers_of_all(&volumes).await?;
        Ok(Writers { freezable: tasks.freezable(&containers).await, volumes, containers })
    }

    async fn writers_of_all(&self, volumes: &[Name]) -> Result<BTreeSet<String>, String> {
        let mut all = BTreeSet::new();
        for name in volumes {
            all.append(&mut self.writers_of(name).await?);
        }
        Ok(all)
    }

    pub(in crate::volumes) async fn watch(&self, directories: &[PathBuf]) -> Result<Watch, String> {
        let directories = directories.to_vec();
        let begin = move || {
            let surveys = survey_all(&directories)?;
            let (mut is_exact, mut is_quiet) = (true, true);
            // After this sync, the next write to a mapped page changes the file's time.
            for (directory, survey) in directories.iter().zip(&surveys) {
                let settled = settle(File::open(directory)?)?;
                is_exact &= settled.is_some();
                is_quiet &= settled.is_some_and(|time| survey.last_change < time - QUIET_SECONDS);
            }
            Ok(Watch { directories, surveys, is_exact, is_quiet })
        };
        self.folder.run(|_| owner::act(begin)).await
    }

    pub(super) async fn is_unchanged(&self, watch: &Watch) -> bool {
        let directories = watch.directories.clone();
        let surveys = self.folder.run(move |_| owner::act(|| survey_all(&directories)));
        surveys.await.is_ok_and(|surveys| surveys == watch.surveys)
    }

    /// Dropping it ends the work, and thaws the writers.
    ///
    /// # Errors
    /// Why there is no copy of one instant.
    pub(in crate::volumes) async fn copy_instant(
        &self,
        originals: &[PathBuf],
        writers: &Writers,
    ) -> Result<Copies, String> {
        let freezable = writers.freezable.as_ref().map_err(String::clone)?;
        let not_copied = |why: String| format!("it could not be copied: {why}");
        let (stage, stop) = (Arc::new(self.new_stage()), CancellationToken::new());
        let _stops = stop.clone().drop_guard();
        let directories = Vec::from_iter(originals.iter().enumerate().map(|(number, original)| {
            stage.0.path.join(number.to_string()).join(original.file_name().unwrap_or_default())
        }));
        self.check_room(originals).await.map_err(not_copied)?;

        // The threads keep the stage until they have ended.
        let (kept, arrival) = (Arc::clone(&stage), Arc::new(self.arrival(None)));
        let is_cancelled = move || {
            let _kept = &kept;
            stop.is_cancelled() || arrival.lack_of_room(0).is_some()
        };
        let pairs = Vec::from_iter(originals.iter().cloned().zip(directories.clone()));
        let rounds = self.folder.run(move |_| match copy_in_rounds(&pairs, is_cancelled) {
            // Nobody hears of a cancellation for the other reason.
            Err(error) if is_broken(&error) => Err(io::Error::other("the host's disk is too full")),
            copied => copied,
        });
        let mirrors = rounds.await.map_err(not_copied)?;

        let frozen = freezable.freeze().await?;
        let last_pass = self.folder.run(|_| mirrors.into_iter().try_for_each(Mirror::finish));
        let copied = tokio::select! {
            copied = last_pass => copied,
            () = frozen.expired() => Err("it took too long".to_owned()),
        };
        let frozen_for = frozen.thaw()?;
        copied.map_err(not_copied)?;
        if self.writers_of_all(&writers.volumes).await? != writers.containers {
            return Err("a task has started or ended meanwhile".to_owned());
        }
        Ok(Copies { _stage: stage, directories, frozen_for })
    }

    async fn check_room(&self, originals: &[PathBuf]) -> Result<(), String> {
        let (originals, arrival) = (originals.to_vec(), self.arrival(None));
        let lack = self.folder.run(move |_| {
            let bytes = owner::act(|| Ok(originals.iter().map(|it| allocated_bytes(it)).sum()))?;
            Ok(arrival.lack_of_room(bytes))
        });
        lack.await?.map_or(Ok(()), Err)
    }
}

fn survey_all(directories: &[PathBuf]) -> io::Result<Vec<Survey>> {
    directories.iter().map(|directory| Survey::of(directory)).collect()
}

/// Copies each original to the place beside it, until little is left for the last pass. Blocks.
fn copy_in_rounds(
    pairs: &[(PathBuf, PathBuf)],
    is_cancelled: impl Fn() -> bool + Clone + Send + Sync + 'static,
) -> io::Result<Vec<Mirror>> {
    let open = |directory: &Path| crate::trees::open_as_owner(directory, is_cancelled.clone());
    let mut mirrors = Vec::new();
    for (original, copy) in pairs {
        private::make_folder(copy)?;
        mirrors.push(Mirror::new(open(original)?, open(copy)?));
    }
    for _ in 0..ROUNDS_MAX {
        if mirrors.iter_mut().map(Mirror::copy_round).sum::<io::Result<u64>>()? < SMALL_ROUND_BYTES
        {
            break;
        }
    }
    Ok(mirrors)
}
