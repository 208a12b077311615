//! Refuses the changes after which a database would start empty although nobody has asked for that.
//!
//! To take a database's volume or host path away is to ask for it. To look elsewhere, or to put something empty in its
//! place, is not.
//!
//! A database would miss its files after another path for the mount, a writable mount within the data directory,
//! another directory in a variable or the command line, another working directory for Redis, or an image with
//! another layout. That holds for host paths and an image's `VOLUME` too. What a definition doesn't show, the
//! agent sees when the server starts.

use super::layouts::{keeps_data_at, leaves_unused, named_directory, server_images};
use super::location::{directory_of, has_files, next_directory, parts, place};
use crate::apps::{RunSpec, Source, Store};
use crate::changes::Draft;
use crate::output::{ChangeError, EmptyStart, Violation};
use crate::state::Marathon;
use crate::volumes::host_databases::{common_paths, twins};

/// Undoing a deployment is always possible.
pub(super) fn validate(marathon: &Marathon, draft: &Draft) -> Result<(), ChangeError> {
    let put = draft.put.iter().filter_map(|(id, _)| draft.root.apps.get(id));
    let mut faults = put.filter(|_| draft.undoes.is_none()).filter_map(|new| {
        let Some(old) = marathon.root.apps.get(&new.id) else {
            let left = left_on_host(marathon, new).map(|why| Violation::new("/constraints", why));
            let why = || marathon.strays.why_files_are_left(new).or_else(|| beside_mount(new));
            return left.or_else(|| Some(Violation::new("/", why()?)));
        };
        let is_rollback = draft.is_restore || draft.restores_group;
        // The version before a failed update has its files. After a restore, `old` may not be what runs.
        if (is_rollback && marathon.reconciler.of(&new.id).is_unfinished())
            || marathon.strays.holds(&new.id)
        {
            return None;
        }
        let why = (is_rollback.then(|| left_by_rollback(marathon, old, new)).flatten())
            .or_else(|| missed(marathon, old, new))
            .or_else(|| missed_by_image(marathon, old, new))
            .or_else(|| replaced_mount(marathon, old, new))
            .or_else(|| beside_mount(new).filter(|_| beside_mount(old).is_none()));
        Some(Violation::new("/", why?))
    });
    faults.next().map_or(Ok(()), |fault| Err(ChangeError::Invalid(vec![fault])))
}

/// A new app that continues another one's database in a host path could start on any host.
fn left_on_host(marathon: &Marathon, new: &RunSpec) -> Option<String> {
    let is_near = |twin: &RunSpec| marathon.namespace_of(twin) == marathon.namespace_of(new);
    let mut all = twins(new, &marathon.root).filter(|it| new.constraints.is_empty() && is_near(it));
    all.find_map(|twin| {
        let host = marathon.instances.of(&twin.id).find_map(|it| it.state_host.as_ref())?;
        let (app, path) = (&new.id, common_paths(new, twin).next()?);
        let (twin, path, host) = (&twin.id, path.display(), &host.hostname);
        Some(format!(
            "{app} would start on another host, without the database that {twin} has in {path} on {host}. \
             To take it over, constrain {app} to that host (node.hostname=={host}), and remove {twin}. For a \
             database of its own, give it another path, or constrain it to other hosts"
        ))
    })
}

/// A server has a mount at a usual data directory, and would keep its database outside of all its mounts.
fn beside_mount(spec: &RunSpec) -> Option<String> {
    // The mounts and variables of several servers in one pod can't be told apart here.
    if server_images(spec).count() != 1 || spec.is_stateless() {
        return None;
    }
    let stores = spec.stores();
    let is_meant = |store: &&Store| {
        store.source != Source::Other && spec.has_database_at(&store.path.to_string_lossy())
    };
    let mut meant = stores.iter().filter(is_meant).map(|store| &store.path);
    let (app, mount) = (&spec.id, meant.clone().next()?.display());
    let has_bitnami_mount = stores.iter().any(|store| store.path.starts_with("/bitnami"));
    match spec.data_directory() {
        Some(named) => place(&stores, &named).0.is_none().then(|| {
            format!(
                "{app} would keep its database in {}, and not in its mount at {mount}. Move the mount there, \
                 or take that setting away",
                named.display()
            )
        }),
        None => (meant.all(|path| leaves_unused(spec, path)) && !has_bitnami_mount).then(|| {
            format!(
                "the image of {app} keeps no database at {mount}, so that mount would stay empty. From \
                 postgres:18 on it belongs at /var/lib/postgresql, and for Bitnami's images below /bitnami"
            )
        }),
    }
}

/// A host path, or a volume without data in place of one, would take the place of a database.
fn replaced_mount(marathon: &Marathon, old: &RunSpec, new: &RunSpec) -> Option<String> {
    if is_suspended(old, new) || !old.config_differs(new) {
        return None;
    }
    let (before, after, directory) = (old.stores(), new.stores(), directory_of(marathon, old)?);
    let (source, next) = (place(&before, &directory).0?, place(&after, &directory).0?);
    let origin = match source {
        Source::Host(path) if old.has_host_database() => path.display().to_string(),
        Source::Named(name) => format!("the volume {name}"),
        Source::Host(_) | Source::Other => return None,
    };
    let remedy = match (source, next) {
        _ if source == next => return None,
        // A missing volume in place of another one has its own refusal.
        (Source::Named(_), Source::Named(_) | Source::Other) => return None,
        (_, Source::Named(name)) => {
            let mut same = new.named_volumes().filter(|volume| volume.name == *name);
            let name = same.next()?.name_for(new.ordered.is_some().then_some(0));
            if marathon.volume_facts.has_data(marathon.namespace_of(new), &name) {
                return None;
            }
            let host = marathon.instances.of(&old.id).find_map(|it| it.state_host.as_ref())?;
            format!(
                "import the files with `meros volume import {name} FILE --agent {}`",
                host.hostname
            )
        }
        // What a host path has isn't known, so its user is trusted who has stopped the app.
        _ if old.instances == 0 => return None,
        _ => "copy the files on its host".to_owned(),
    };
    has_files(marathon, old, new, &directory).then(|| {
        format!(
            "{app} would start without its database, which is in {origin}. Run `meros app suspend {app}`, \
             {remedy}, and then make this change",
            app = new.id
        )
    })
}

/// The earlier version lacks the volume that has the database now.
fn left_by_rollback(marathon: &Marathon, old: &RunSpec, new: &RunSpec) -> Option<String> {
    let lost = marathon.lost_mounts(old, new).into_iter().find_map(|start| match start {
        EmptyStart::LeftDatabase { volume, .. } => Some(volume),
        _ => None,
    });
    let (app, volume) = (&new.id, lost?);
    let directory = directory_of(marathon, old);
    // That version kept its database in another volume, or in a host path.
    let replaces_it = |store: &Store| {
        store.source != Source::Other
            && (new.has_database_at(&store.path.to_string_lossy())
                || directory.as_ref().is_some_and(|it| it.starts_with(&store.path)))
    };
    (!new.stores().iter().any(replaces_it)).then(|| {
        format!(
            "that version of {app} lacks the volume {volume}, so its database would start empty. Make the \
             other changes with `meros app update`, where --mount-rm also removes the volume"
        )
    })
}

/// The same server would no longer find its files. For another image, the mount may have to move.
fn missed(marathon: &Marathon, old: &RunSpec, new: &RunSpec) -> Option<String> {
    if is_suspended(old, new) || !old.config_differs(new) || !old.shares_image_with(new) {
        return None;
    }
    let (before, after, directory) = (old.stores(), new.stores(), directory_of(marathon, old)?);
    if keeps_data_at(old, &directory) != keeps_data_at(new, &directory) {
        return None;
    }
    let (source, within) = place(&before, &directory);
    let next = next_directory(marathon, old, new, &directory);
    let is_missed = match (source, &next) {
        (None, next) => next.as_ref() != Some(&directory),
        (Some(source), _) if after.iter().all(|store| store.source != *source) => false,
        (Some(_), None) => true,
        (Some(_), Some(next)) => {
            place(&after, next) != (source, within)
                || parts(&after, next).any(|part| parts(&before, &directory).all(|it| it != part))
        }
    };
    (is_missed && has_files(marathon, old, new, &directory)).then(|| {
        format!(
            "{app} would start without the files of its database, which it has at {}: they would be hidden, \
             or it would look elsewhere. If you move them yourself, run `meros app suspend {app}` first, \
             and make this change while the app has no instances",
            directory.display(),
            app = new.id
        )
    })
}

/// Another image would look for the database where it isn't.
fn missed_by_image(marathon: &Marathon, old: &RunSpec, new: &RunSpec) -> Option<String> {
    // An earlier image may be the way back. If it isn't, the agent sees that.
    let mut earlier = marathon.history.get(&new.id).into_iter().flat_map(|all| all.values());
    if images(old).eq(images(new)) || earlier.any(|spec| images(spec).eq(images(new))) {
        return None;
    }
    let (before, after, directory) = (old.stores(), new.stores(), directory_of(marathon, old)?);
    let (next, remedy) = match place(&before, &directory) {
        (None, _) => {
            (directory.clone(), "To give its files up, add the label MEROS_STATELESS=true")
        }
        _ if is_suspended(old, new) || named_directory(new).is_some() => return None,
        (Some(source), within) => (
            after.iter().find(|store| store.source == *source)?.path.join(within),
            "If you move or upgrade the files yourself, do that and this change while the app is suspended",
        ),
    };
    // A tag such as `latest` may have meant an earlier release. A `VOLUME` that its agent has named shows that.
    let is_of_image = place(&before, &directory).0.is_none() && named_directory(old).is_none();
    let is_missed = (is_of_image || keeps_data_at(old, &directory)) && !keeps_data_at(new, &next);
    (is_missed && has_files(marathon, old, new, &directory)).then(|| {
        format!(
            "the new image of {} keeps its database in another directory than {}, and would start empty. \
             Dump the database into a new app. {remedy}",
            new.id,
            directory.display()
        )
    })
}

fn is_suspended(old: &RunSpec, new: &RunSpec) -> bool {
    old.instances == 0 && new.instances == 0
}

fn images(spec: &RunSpec) -> impl Iterator<Item = Option<&str>> {
    spec.tasks().map(|task| task.container.as_ref()?.image())
}
