//! What enforcement does to a container before it starts, in either runtime.
//!
//! A writer that was ended for filling a volume would add to it at each restart, until the next count. So the same
//! program is refused while that volume must not grow. Another program may start, such as one that cleans up.
//!
//! After eight programs have added to the volume, only a higher limit or more room helps.
//!
//! Tasks start with an `oom_score_adj` of 900, or 600 with volumes, so that the kernel kills them
//! before the roles. Outside of namespaces, a task's own `oom-score-adj` replaces that.

use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use meros_agent_containers::containerizer::LaunchSpec;
use meros_agent_core::limits::processes;
use meros_proto::ids::ContainerId;
use meros_proto::v1;

use super::state::Limits;
use super::{consumers, host};

/// After so many programs have added to a full volume, no other may write to it.
const PROGRAMS_MAX: usize = 8;
const SCORE_OPTION: &str = "oom-score-adj";
const SCORE_LABEL: &str = "MEROS_CONTAINER_OOM_SCORE_ADJ";
/// If the kernel has to kill before the agent does, it takes tasks before Meros's own processes, which have 0 or less.
const SCORE: i32 = 900;
const SCORE_WITH_VOLUMES: i32 = 600;

/// A task that may not write to one of its volumes.
#[derive(Debug, thiserror::Error)]
#[error("its volume must not grow, and the last such task was evicted: {0}")]
pub struct VolumeFull(String);

/// Who may write to each volume, by its directory.
#[derive(Debug, Default)]
pub(super) struct Gates {
    /// The outermost containers that have started since the last count or still run, with their programs.
    writers: HashMap<PathBuf, Vec<(ContainerId, u64)>>,
    closed: HashMap<PathBuf, Closed>,
}

#[derive(Debug, Default)]
struct Closed {
    programs: BTreeSet<u64>,
    detail: String,
}

impl Limits {
    /// Lowers a container's limit of processes, and makes it the kernel's choice when memory runs out.
    ///
    /// # Errors
    /// It must not start.
    pub fn admit(&self, spec: &mut LaunchSpec) -> Result<(), VolumeFull> {
        if !self.policy().enforce {
            return Ok(());
        }
        let named = spec.mounts.iter().filter(|it| !it.read_only).map(|it| &it.source);
        let persistent = spec.volumes.iter().filter(|it| !it.read_only).map(|it| &it.directory);
        let volumes = Vec::from_iter(named.chain(persistent).chain(&spec.image_volumes));
        self.lock().gates.pass(&volumes, spec.container.root(), program_of(spec))?;
        if let Some(table) = host::processes() {
            meros_namespaces::lower_processes_max(
                &mut spec.labels,
                processes::container_max(table),
            );
        }
        // Without root, a container in a user namespace can't write its own score, and wouldn't start.
        if !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        let has_volumes = !spec.volumes.is_empty()
            || spec.mounts.iter().any(|it| !it.read_only)
            || consumers::writes_volumes(spec.info.as_deref());
        set_score(spec, if has_volumes { SCORE_WITH_VOLUMES } else { SCORE });
        Ok(())
    }
}

impl Gates {
    /// Refuses the programs that may have written to a volume since the last count.
    pub(super) fn close(&mut self, volume: &Path, detail: &str) {
        let closed = self.closed.entry(volume.to_owned()).or_default();
        closed.programs.extend(self.writers.get(volume).into_iter().flatten().map(|it| it.1));
        detail.clone_into(&mut closed.detail);
    }

    /// Opens the volumes that may grow again, and forgets the writers that have ended.
    pub(super) fn update(
        &mut self,
        is_full: impl Fn(&Path) -> bool,
        has_ended: impl Fn(&ContainerId) -> bool,
    ) {
        self.closed.retain(|volume, _| is_full(volume));
        self.writers.retain(|_, writers| {
            writers.retain(|it| !has_ended(&it.0));
            !writers.is_empty()
        });
    }

    /// The containers that [`Gates::update`] asks about.
    pub(super) fn writers(&self) -> BTreeSet<ContainerId> {
        self.writers.values().flatten().map(|it| it.0.clone()).collect()
    }

    fn pass(
        &mut self,
        volumes: &[&PathBuf],
        container: ContainerId,
        program: u64,
    ) -> Result<(), VolumeFull> {
        let mut closed = volumes.iter().filter_map(|it| self.closed.get(*it));
        let refuses =
            |it: &&Closed| it.programs.contains(&program) || it.programs.len() >= PROGRAMS_MAX;
        if let Some(closed) = closed.find(refuses) {
            return Err(VolumeFull(closed.detail.clone()));
        }
        for volume in volumes {
            self.writers.entry((*volume).clone()).or_default().push((container.clone(), program));
        }
        Ok(())
    }
}

/// Differs if the user has changed what runs, or its `disk`.
fn program_of(spec: &LaunchSpec) -> u64 {
    let info = spec.info.as_deref();
    let docker = info.and_then(|it| it.docker.as_ref()?.image.as_deref());
    let mesos =
        info.and_then(|it| it.mesos.as_ref()?.image.as_ref()?.docker.as_ref()?.name.as_deref());
    let mut hasher = DefaultHasher::new();
    (&spec.command.value, &spec.command.arguments, docker.or(mesos), spec.limits.disk_bytes)
        .hash(&mut hasher);
    hasher.finish()
}

/// A task's own score stays, unless it is a namespace's and lower.
fn set_score(spec: &mut LaunchSpec, score: i32) {
    let docker = spec.info.as_mut().and_then(|it| it.docker.as_mut());
    let parameters =
        docker.iter().flat_map(|it| &it.parameters).filter(|it| it.key() == SCORE_OPTION);
    let labels = spec.labels.iter().filter(|it| it.key() == SCORE_LABEL);
    let own = parameters.map(|it| it.value()).chain(labels.map(|it| it.value())).last();
    if own.is_some_and(|it| !spec.is_confined || it.parse().is_ok_and(|own: i32| own >= score)) {
        return;
    }
    spec.labels.retain(|it| it.key() != SCORE_LABEL);
    let value = Some(score.to_string());
    match docker {
        Some(docker) => {
            docker.parameters.retain(|it| it.key() != SCORE_OPTION);
            docker.parameters.push(v1::Parameter { key: Some(SCORE_OPTION.into()), value });
        }
        None => spec.labels.push(v1::Label { key: Some(SCORE_LABEL.into()), value }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_volume_refuses_the_programs_that_have_filled_it() {
        let (mut gates, volume) = (Gates::default(), PathBuf::from("data"));
        let pass = |gates: &mut Gates, program| {
            gates.pass(&[&volume], ContainerId::parse("c").expect("an id"), program).is_ok()
        };
        for program in 0..PROGRAMS_MAX as u64 {
            assert!(pass(&mut gates, program));
            gates.close(&volume, "it has grown");
            gates.update(|_| true, |_| true);
            assert!(!pass(&mut gates, program));
        }
        assert!(!pass(&mut gates, 99));
        gates.update(|_| false, |_| true);
        assert!(pass(&mut gates, 0));
    }
}
