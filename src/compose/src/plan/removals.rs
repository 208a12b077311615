//! Which of a project's apps and jobs go, and whether the files may be deployed beside those that stay.

use std::collections::BTreeSet;

use meros_api::workload::Workload;
use meros_draft::{Mistake, named_volumes};
use meros_proto::labels::{GLOBAL, STATELESS};
use meros_volumes::known_paths::may_hold_data;

use super::service_of;
use crate::stack::Stack;

/// What a user has asked for beside the files.
#[derive(Debug, Clone, Copy, Default)]
pub struct Wishes {
    /// Services that are no longer in the files are removed.
    pub prunes: bool,
    /// In `meros apply`, pruning alone wouldn't remove the project's services.
    pub needs_adoption: bool,
    /// Apps with persistent volumes are removed too.
    pub deletes_data: bool,
}

/// An app or a job that is no longer wanted.
#[derive(Debug)]
pub struct Removal<'a> {
    pub member: &'a Workload,
    /// It is scaled to 0 instead.
    pub keeps_data: bool,
}

#[derive(Debug)]
pub struct Removals<'a> {
    /// The apps that have become jobs and the reverse, and with pruning what is no longer in the files.
    pub all: Vec<Removal<'a>>,
    pub warnings: Vec<String>,
}

impl<'a> Removal<'a> {
    pub fn of(member: &'a Workload, deletes_data: bool) -> Self {
        let has_data = member.volumes().iter().any(|volume| volume.persistent.is_given());
        Self { member, keeps_data: has_data && !deletes_data }
    }
}

impl<'a> Removals<'a> {
    /// `present` are the jobs and apps with the project's ids, also those that aren't from a Compose file.
    ///
    /// # Errors
    /// A service would replace one of those, or write to a volume beside a service that has left the files.
    pub fn plan(stack: &Stack, present: &'a [Workload], wishes: Wishes) -> Result<Self, Mistake> {
        let wanted = stack.members();
        let is_wanted = |member: &Workload| wanted.iter().any(|one| one.id() == member.id());
        let (own, foreign): (Vec<_>, Vec<_>) =
            present.iter().partition(|member| service_of(member.labels()).is_some());
        if let Some(member) = foreign.iter().find(|member| is_wanted(member)) {
            let what = format!("{} exists, and is not from a Compose file", member.id());
            return Err(
                Mistake::new(what).hint("remove it, or choose another --project-name".into())
            );
        }
        let name = |member: &'a Workload| service_of(member.labels()).unwrap_or_default();
        let selected =
            BTreeSet::from_iter(wanted.iter().filter_map(|one| service_of(one.labels())));
        let (unwanted, unselected): (Vec<_>, Vec<_>) = own
            .iter()
            .copied()
            .filter(|member| !is_wanted(member))
            .partition(|member| !stack.others.contains(name(member)));
        let (going, orphans): (Vec<_>, Vec<_>) = unwanted
            .into_iter()
            .partition(|member| wishes.prunes || selected.contains(name(member)));
        check_writers(&wanted, &own, &orphans)?;
        check_host_data(&wanted, &own, &orphans)?;

        let staying = wanted.iter().chain(unselected).chain(orphans.iter().copied());
        let mut warnings = left_volumes(&going, staying);
        let options = if wishes.needs_adoption { "--adopt with --prune" } else { "--prune" };
        let left = orphans.iter().map(|orphan| orphan.id());
        warnings
            .extend(left.map(|id| format!("{id} is no longer in the files; {options} removes it")));
        let all =
            going.into_iter().map(|member| Removal::of(member, wishes.deletes_data)).collect();
        Ok(Self { all, warnings })
    }
}

/// An orphan that writes to the volume of a new service is usually the same service under its old name.
fn check_writers(
    wanted: &[Workload],
    own: &[&Workload],
    orphans: &[&Workload],
) -> Result<(), Mistake> {
    let runs = |member: &&Workload| member.instances() != Some(0);
    for service in wanted.iter().filter(runs) {
        let before = own.iter().copied().filter(runs).find(|old| old.id() == service.id());
        let had = before.map(written_volumes).unwrap_or_default();
        for volume in written_volumes(service).difference(&had) {
            let is_writing = |orphan: &&&Workload| {
                orphan.as_app().is_some_and(|app| !app.tasks.is_empty())
                    && written_volumes(orphan).contains(volume)
            };
            if let Some(orphan) = orphans.iter().find(is_writing) {
                let (new, old) = (service.id(), orphan.id());
                let what = format!(
                    "{new} would write to the volume {volume} beside {old}, which is no longer in the files"
                );
                return Err(Mistake::new(what).hint(format!("--prune removes {old} first")));
            }
        }
    }
    Ok(())
}

/// Marathon starts a new app on the host of a removed one with the same path. Beside that one, it could start anywhere.
fn check_host_data(
    wanted: &[Workload],
    own: &[&Workload],
    orphans: &[&Workload],
) -> Result<(), Mistake> {
    for service in wanted.iter().filter(|service| own.iter().all(|old| old.id() != service.id())) {
        let paths = host_data(service);
        for orphan in orphans {
            if let Some(path) = host_data(orphan).intersection(&paths).next() {
                let (new, old) = (service.id(), orphan.id());
                let what = format!(
                    "{new} could start on another host than {old}, which has files in {path}"
                );
                return Err(Mistake::new(what)
                    .hint(format!("--prune removes {old} first, and {new} gets its host")));
            }
        }
    }
    Ok(())
}

/// The writable host paths that keep an app of at most one instance on its host.
pub fn host_data(member: &Workload) -> BTreeSet<String> {
    let is_single = member.instances().is_some_and(|instances| instances <= 1)
        && member.labels().of(STATELESS) != Some("true")
        && member.labels().of(GLOBAL).is_none();
    let writable = member.volumes().iter().filter(|volume| is_single && !volume.is_read_only());
    let paths = writable.filter_map(|volume| volume.host_path.given());
    paths.filter(|path| may_hold_data(path)).cloned().collect()
}

/// Names the volumes that only the services which are `going` write to.
fn left_volumes<'a>(
    going: &[&Workload],
    staying: impl Iterator<Item = &'a Workload>,
) -> Vec<String> {
    let (kept, mut lines) = (staying.flat_map(written_volumes).collect(), Vec::new());
    for service in going {
        for volume in written_volumes(service).difference(&kept) {
            let id = service.id();
            lines.push(format!(
                "the data of {id} stays in the volume {volume}, which no service takes over"
            ));
        }
    }
    lines
}

/// The names of the volumes that an app or a job has writable: the cluster's, and Docker's own.
fn written_volumes(member: &Workload) -> BTreeSet<String> {
    let writable = member.volumes().iter().filter(|volume| !volume.is_read_only());
    let of_cluster = writable.filter_map(|volume| volume.external.name.given().cloned());
    let of_docker = member.parameters().iter().filter_map(|option| {
        let is_read_only = |word| matches!(word, "ro" | "readonly" | "readonly=true");
        let name = named_volumes::of_docker(&option.key, &option.value);
        name.filter(|_| !option.value.split([':', ',']).skip(1).any(is_read_only))
    });
    of_cluster.chain(of_docker).collect()
}
