//! A change of the root, from what a user wants to a deployment under way.
//!
//! All or nothing: a [`Draft`] is made from the newest root, completed, validated and planned, and
//! only when nothing speaks against it does it become the root. So two changes never see the same
//! root, and a refused one leaves no trace.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use meros_proto::time::Now;
use rand::Rng;

use crate::apps::{RunSpec, VersionInfo};
use crate::deployment::progress::CANCELLED;
use crate::deployment::{DeploymentId, Plan};
use crate::events::EventKind;
use crate::groups::history::{Undo, replaced};
use crate::groups::{Group, Root};
use crate::input::{Expect, PutApp, PutGroup, RootChange};
use crate::instances::InstanceId;
use crate::output::{ChangeDone, ChangeError, PutDone};
use crate::path_id::PathId;
use crate::reconciler::Reason;
use crate::records::Record;
use crate::state::{Marathon, Out};
use crate::version::Version;

mod addresses;
mod empty_starts;
mod launches;
mod live;
mod namespaces;
mod rebalance;
mod revisions;
mod secrets;
mod service_ports;
mod space;
mod stored_root;
mod validate;
mod volumes;

/// A changed root that isn't accepted yet.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) root: Root,
    /// Apps that were put, and whether they are new, in the order in which they were put.
    put: Vec<(PathId, bool)>,
    /// Apps whose instances are to be replaced though nothing changed.
    restart: BTreeSet<PathId>,
    /// Instances that are to go with this change.
    victims: BTreeMap<PathId, Vec<InstanceId>>,
    added_groups: BTreeSet<PathId>,
    /// The deployment that this change undoes: it ends with the change, and only with it.
    /// With the reason for its event.
    pub(crate) undoes: Option<(DeploymentId, String)>,
    /// The app that is to be evened out, and its instances that move.
    moves: Option<(PathId, Vec<InstanceId>)>,
    /// Whether it follows the apps' settings for rollbacks.
    pub(crate) is_direct: bool,
    /// Whether it puts back earlier definitions.
    pub(crate) is_restore: bool,
    /// A group returns to a stored version.
    restores_group: bool,
    /// Apps whose definition came with the request.
    sent: BTreeSet<PathId>,
    /// Apps that return to their stable revision during an update.
    returns: BTreeSet<PathId>,
    dry_run: bool,
}

impl Draft {
    /// The root as it is.
    pub(crate) fn new(root: &Root) -> Self {
        Self {
            root: root.clone(),
            put: Vec::new(),
            restart: BTreeSet::new(),
            victims: BTreeMap::new(),
            added_groups: BTreeSet::new(),
            undoes: None,
            moves: None,
            is_direct: false,
            is_restore: false,
            restores_group: false,
            sent: BTreeSet::new(),
            returns: BTreeSet::new(),
            dry_run: false,
        }
    }

    /// Puts an app in, or in the place of another.
    pub(crate) fn put_app(&mut self, spec: Arc<RunSpec>) {
        let created = !self.root.apps.contains_key(&spec.id);
        self.put.push((spec.id.clone(), created));
        self.added_groups.append(&mut self.root.put_app(spec));
    }

    /// Applies a change, if what it expects is true.
    fn apply(&mut self, change: &RootChange) -> Result<(), ChangeError> {
        match change {
            RootChange::PutApps(apps) => apps.iter().try_for_each(|put| self.put_expected(put))?,
            RootChange::RestoreApp(put) => {
                (self.is_direct, self.is_restore) = (put.spec.rollback().is_some(), true);
                self.put_expected(put)?;
            }
            RootChange::PreviewApps(apps) => {
                self.dry_run = true;
                self.sent.extend(apps.iter().map(|put| put.spec.id.clone()));
                apps.iter().for_each(|put| self.put_app(Arc::clone(&put.spec)));
            }
            RootChange::DeleteApp(id) => {
                if self.root.apps.remove(id).is_none() {
                    return Err(ChangeError::AppNotFound(id.clone()));
                }
            }
            RootChange::ScaleApp { app, instances } => {
                let mut spec = RunSpec::clone(self.app(app)?);
                (spec.instances, spec.is_idle) = (*instances, false);
                self.put_app(Arc::new(spec));
            }
            RootChange::PutGroup(put) => {
                self.restores_group = put.is_rollback;
                self.put_group(put)?;
            }
            RootChange::Rebalance { app, .. } => self.put_app(Arc::clone(self.app(app)?)),
            RootChange::RestartApp(app) => {
                let spec = Arc::clone(self.app(app)?);
                self.restart.insert(app.clone());
                self.put_app(spec);
            }
        }
        Ok(())
    }

    fn put_expected(&mut self, put: &PutApp) -> Result<(), ChangeError> {
        let id = &put.spec.id;
        match (self.root.apps.get(id), put.expect) {
            (Some(_), Expect::Absent) => Err(ChangeError::AppExists(id.clone())),
            (None, Expect::Present | Expect::Version(_)) => {
                Err(ChangeError::AppNotFound(id.clone()))
            }
            (Some(app), Expect::Version(version)) if app.version != version => {
                Err(ChangeError::Raced(id.clone()))
            }
            _ => {
                self.sent.insert(id.clone());
                self.put_app(Arc::clone(&put.spec));
                Ok(())
            }
        }
    }

    fn put_group(&mut self, put: &PutGroup) -> Result<(), ChangeError> {
        if self.root.version_of(&put.id) != put.seen {
            return Err(ChangeError::Raced(put.id.clone()));
        }
        self.dry_run = put.dry_run;
        let is_carried_along = |spec: &&Arc<RunSpec>| {
            self.root.apps.get(&spec.id).is_some_and(|it| Arc::ptr_eq(it, spec))
        };
        self.sent =
            put.apps.values().filter(|it| !is_carried_along(it)).map(|it| it.id.clone()).collect();
        self.root.apps.retain(|id, _| !id.is_within(&put.id) || put.apps.contains_key(id));
        self.root.groups.retain(|id, _| {
            id.is_root() || put.groups.contains_key(id) || !(*id == put.id || id.is_within(&put.id))
        });
        for id in put.groups.keys().flat_map(|id| id.ancestors().into_iter().chain([id.clone()])) {
            let group = self.root.groups.entry(id.clone()).or_insert_with(|| {
                self.added_groups.insert(id.clone());
                Group::default()
            });
            if let Some(wanted) = put.groups.get(&id) {
                *group = Group { version: group.version, ..wanted.clone() };
            }
        }
        put.apps.values().for_each(|spec| self.put_app(Arc::clone(spec)));
        Ok(())
    }

    /// Makes the top-level groups enforce their role that `change` adds without naming them.
    fn enforce_new_roles(&mut self, change: &RootChange) {
        for id in self.added_groups.iter().filter(|id| id.segments().count() == 1) {
            let is_named =
                matches!(change, RootChange::PutGroup(put) if put.groups.contains_key(id));
            self.root.groups.entry(id.clone()).and_modify(|group| group.enforce_role |= !is_named);
        }
    }

    fn app(&self, id: &PathId) -> Result<&Arc<RunSpec>, ChangeError> {
        self.root.apps.get(id).ok_or_else(|| ChangeError::AppNotFound(id.clone()))
    }

    /// Stamps what changed: apps with the versions of their last changes, groups with the last
    /// change within them.
    fn stamp(&mut self, old: &Root, version: Version) {
        for (id, _) in &self.put {
            if let Some(spec) = self.root.apps.get_mut(id) {
                *spec = stamped(spec, old.apps.get(id), self.restart.contains(id), version);
            }
        }
        self.root.version = version;
        let apps = replaced(&old.apps, &self.root.apps, Arc::ptr_eq).into_keys();
        let changed = apps
            .chain(replaced(&old.groups, &self.root.groups, Group::has_settings_of).into_keys());
        for group in
            changed.flat_map(|id| id.ancestors().into_iter().chain([id])).chain([PathId::root()])
        {
            if let Some(group) = self.root.groups.get_mut(&group) {
                group.version = version;
            }
        }
    }
}

/// Sets the version stamps of `spec`. Where nothing changed they are those of `before`.
fn stamped(
    spec: &Arc<RunSpec>,
    before: Option<&Arc<RunSpec>>,
    restart: bool,
    version: Version,
) -> Arc<RunSpec> {
    let fresh = VersionInfo { last_scaling: version, last_config_change: version, revision: 0 };
    let (version, version_info) = match before {
        None => (version, fresh),
        Some(before) if spec.config_differs(before) => (version, fresh),
        Some(before) => {
            let mut info = before.version_info;
            if restart {
                info.last_config_change = version;
            }
            if (spec.instances, spec.is_idle) != (before.instances, before.is_idle)
                || spec.rules_differ(before)
                || spec.live_settings_differ(before)
            {
                info.last_scaling = version;
            }
            match info == before.version_info {
                true => return Arc::clone(before),
                false => (version, info),
            }
        }
    };
    Arc::new(RunSpec { version, version_info, ..RunSpec::clone(spec) })
}

impl Marathon {
    /// Takes or refuses a change of the root.
    pub(crate) fn change(
        &mut self,
        now: Now,
        change: &RootChange,
        force: bool,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let mut draft = Draft::new(&self.root);
        let mut result = draft.apply(change);
        draft.keep_autoscaled_numbers(&self.root);
        if self.config.new_groups_enforce_role {
            draft.enforce_new_roles(change);
        }
        if let RootChange::Rebalance { app, agents } = change {
            result = result.and_then(|()| {
                draft.moves = Some((app.clone(), self.choose_moves(app, agents)?));
                Ok(())
            });
        }
        result = result.and_then(|()| self.judge_namespaces(&mut draft, &group_of(change)));
        if draft.dry_run {
            result?;
            return self.adopt(now, draft, &group_of(change), force, out);
        }
        self.carry_out(now, result.map(|()| draft), group_of(change), force, out)
    }

    /// Scales apps down, each by instances that are named.
    pub(crate) fn scale_with_victims(
        &mut self,
        now: Now,
        changes: &[RootChange],
        victims: BTreeMap<PathId, Vec<InstanceId>>,
        force: bool,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let mut draft = Draft::new(&self.root);
        let result = changes.iter().try_for_each(|change| draft.apply(change));
        draft.victims = victims;
        draft.keep_autoscaled_numbers(&self.root);
        self.carry_out(now, result.map(|()| draft), PathId::root(), force, out)
    }

    /// Makes a draft the root, starts its deployment, and publishes the result.
    pub(crate) fn carry_out(
        &mut self,
        now: Now,
        draft: Result<Draft, ChangeError>,
        group: PathId,
        force: bool,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let result = draft.and_then(|draft| self.adopt(now, draft, &group, force, out));
        if let Some(error) =
            result.as_ref().err().filter(|it| !matches!(it, ChangeError::Unclaimed(_)))
        {
            let (version, reason) = (self.root.version, error.to_string());
            self.publish(now, EventKind::GroupChangeFailed { group, version, reason }, out);
        }
        result
    }

    fn adopt(
        &mut self,
        now: Now,
        mut draft: Draft,
        group: &PathId,
        force: bool,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let others = self.deployments.len() - usize::from(draft.undoes.is_some());
        if others >= self.config.max_running_deployments {
            return Err(ChangeError::TooManyDeployments(self.config.max_running_deployments));
        }
        draft.assign_service_ports(&self.root, self.config.service_ports.clone())?;
        let version = self.versions.next(now.wall);
        self.choose_versions(&mut draft)?;
        self.find_returns(&mut draft);
        draft.stamp(&self.root, version);
        draft.wake_updated(&self.root);
        self.number_revisions(&mut draft);
        validate::dependency_pairs(&self.root, &draft.root).map_err(ChangeError::Invalid)?;
        validate::root(&self.root, &draft.root).map_err(ChangeError::Invalid)?;
        self.validate_updates(&draft)?;
        self.validate_volumes(&draft)?;
        // A forced preview is of a change that follows the removal of other apps.
        if !(draft.dry_run && force) {
            addresses::validate(self, &draft)?;
        }

        let id = DeploymentId::new(
            u128::from(self.generators.deployments.next_u64()) << 64
                | u128::from(self.generators.deployments.next_u64()),
        );
        let (victims, added_groups) = (take(&mut draft.victims), take(&mut draft.added_groups));
        let mut plan = Plan::between(&self.root, &draft.root, id, victims, added_groups);
        plan.control.is_direct = draft.is_direct;
        draft.moves.iter().for_each(|(app, _)| plan.include(&draft.root, app));
        let empty_starts = self.empty_starts(&plan);
        if draft.dry_run {
            let done = ChangeDone::of(self.root.version, Arc::new(plan));
            return Ok(ChangeDone { empty_starts, ..done });
        }
        let mut replaced = self.deployments.conflicting(&plan);
        if !replaced.is_empty() && draft.undoes.is_none() && live::is_all_that_changes(&plan) {
            return self.adopt_beside_deployments(now, draft, plan, group, out);
        }
        if !force
            && !replaced.iter().all(|id| self.only_renews_values(id) || self.corrects(&plan, id))
        {
            return Err(ChangeError::Locked(replaced));
        }
        let undone = draft.undoes.as_ref().map(|(id, _)| id);
        replaced.retain(|id| Some(id) != undone);
        replaced.extend(undone.cloned());
        let resent = self.find_resent(&draft);
        self.take_over(&mut plan, &draft.root, &resent, &replaced);
        let admitted =
            self.judge_space(space::Change { draft: &draft, plan: &plan, replaced: &replaced })?;
        self.require_claims(now, &draft)?;

        let cancelled = replaced.into_iter().map(|id| (id, CANCELLED.into()));
        for (deployment, why) in draft.undoes.take().into_iter().chain(cancelled) {
            self.stop_deployment(now, &deployment, why, out);
        }
        self.retarget(now, &draft, out);
        for app in &resent {
            self.reconciler.change(app, |it| it.reopen(&self.root.apps[app]));
        }
        let old = self.make_root(take(&mut draft.root), out);
        self.keep_equal_instances(&draft, &old, out);
        for instance in draft.moves.iter().flat_map(|(_, instances)| instances) {
            let marked = self.replace_instance(now, instance, Reason::Rebalance, out);
            debug_assert_eq!(marked, Ok(()), "only instances that can move were chosen");
        }
        let plan = Arc::new(plan);
        let done = self.announce_change(now, &draft, &plan, group, out);
        self.start_deployment(now, Arc::clone(&plan), &old, out);
        self.free_space(&plan, &admitted, out);
        Ok(ChangeDone { empty_starts, ..done })
    }

    /// Publishes that `draft` has become the root, and returns the answer for its caller.
    fn announce_change(
        &mut self,
        now: Now,
        draft: &Draft,
        plan: &Arc<Plan>,
        group: &PathId,
        out: &mut Out,
    ) -> ChangeDone {
        let version = self.root.version;
        self.announce_roles(out);
        self.publish(now, EventKind::GroupChangeSuccess { group: group.clone(), version }, out);
        let apps = draft.put.iter().filter_map(|(id, created)| {
            Some(PutDone { spec: Arc::clone(self.root.apps.get(id)?), created: *created })
        });
        ChangeDone { apps: apps.collect(), ..ChangeDone::of(version, Arc::clone(plan)) }
    }

    /// Puts a root in the place of the present one, on record. Returns the earlier one.
    fn make_root(&mut self, mut root: Root, out: &mut Out) -> Arc<Root> {
        let undos = self.undos_of(&mut root);
        let old = std::mem::replace(&mut self.root, Arc::new(root));
        let new = Arc::clone(&self.root);
        for id in undos.iter().flat_map(|it| it.apps()) {
            self.connection.demand.touch(id);
            match new.apps.get(id) {
                Some(spec) => {
                    self.remember(spec, out);
                    self.reconciler.touch(id);
                }
                None => out.persist(Record::CurrentGone(id.clone())),
            }
        }
        self.record_root(&old, undos, out);
        old
    }

    /// What `new` replaces, for each history. The group `/` keeps its version unless `default` changes.
    fn undos_of(&self, new: &mut Root) -> Vec<Arc<Undo>> {
        let namespaces = &self.footprints.each;
        let mut undos = Undo::between(&self.root, new, |top| namespaces.contains_key(top));
        // A request that changes nothing makes a version too, unless it could be a member's.
        if namespaces.is_empty() {
            undos.entry(None).or_insert_with(|| Undo::empty(&self.root, new, None));
        }
        match undos.get_mut(&None) {
            Some(undo) => undo.add_root_group(&self.root),
            None => {
                let kept = self.root.groups.get_key_value(&PathId::root());
                new.groups.extend(kept.map(|(id, group)| (id.clone(), group.clone())));
            }
        }
        undos.into_values().map(Arc::new).collect()
    }
}

/// The group that events name for a change.
fn group_of(change: &RootChange) -> PathId {
    let app = match change {
        RootChange::RestoreApp(put) => &put.spec.id,
        RootChange::PutApps(apps) | RootChange::PreviewApps(apps) => match &apps[..] {
            [put] => &put.spec.id,
            _ => return PathId::root(),
        },
        RootChange::DeleteApp(app) | RootChange::RestartApp(app) => app,
        RootChange::ScaleApp { app, .. } | RootChange::Rebalance { app, .. } => app,
        RootChange::PutGroup(put) => return put.id.clone(),
    };
    app.parent().unwrap_or_else(PathId::root)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apps::tests::app;
    use crate::groups::tests::id;
    use crate::input::PutApp;

    fn put(spec: RunSpec, expect: Expect) -> RootChange {
        RootChange::PutApps(vec![PutApp { spec: Arc::new(spec), expect }])
    }

    /// The root that a change leads to at `version`.
    fn changed(root: &Root, change: &RootChange, version: u64) -> Result<Root, ChangeError> {
        let mut draft = Draft::new(root);
        draft.apply(change)?;
        draft.stamp(root, Version::from_millis(version));
        Ok(draft.root)
    }

    fn stamps(root: &Root) -> (u64, u64, u64) {
        let spec = &root.apps[&id("/g/a")];
        let info = spec.version_info;
        (
            spec.version.as_millis(),
            info.last_scaling.as_millis(),
            info.last_config_change.as_millis(),
        )
    }

    #[test]
    fn stamps_tell_what_kind_of_change_was_last() {
        let root = changed(&Root::default(), &put(app("/g/a", 1), Expect::Absent), 1).unwrap();
        assert_eq!(stamps(&root), (1, 1, 1));
        assert_eq!(root.groups[&id("/g")].version.as_millis(), 1);

        let root = changed(&root, &put(app("/g/a", 1), Expect::Any), 2).unwrap();
        assert_eq!(stamps(&root), (1, 1, 1), "nothing changed");
        assert_eq!(root.version.as_millis(), 2);
        assert_eq!(root.groups[&id("/g")].version.as_millis(), 1);

        let scale = RootChange::ScaleApp { app: id("/g/a"), instances: 4 };
        let root = changed(&root, &scale, 3).unwrap();
        assert_eq!(stamps(&root), (3, 3, 1));

        let root = changed(&root, &RootChange::RestartApp(id("/g/a")), 4).unwrap();
        assert_eq!(stamps(&root), (4, 3, 4));

        let mut other = app("/g/a", 4);
        other.cmd = Some("true".into());
        let root = changed(&root, &put(other, Expect::Present), 5).unwrap();
        assert_eq!(stamps(&root), (5, 5, 5));
    }

    #[test]
    fn a_change_is_refused_when_what_it_expects_is_not_true() {
        let root = changed(&Root::default(), &put(app("/a", 1), Expect::Any), 7).unwrap();
        for (name, expect, refused) in [
            ("/a", Expect::Absent, Some(ChangeError::AppExists(id("/a")))),
            ("/b", Expect::Absent, None),
            ("/a", Expect::Present, None),
            ("/b", Expect::Present, Some(ChangeError::AppNotFound(id("/b")))),
            ("/a", Expect::Version(Version::from_millis(7)), None),
            ("/a", Expect::Version(Version::from_millis(6)), Some(ChangeError::Raced(id("/a")))),
            (
                "/b",
                Expect::Version(Version::from_millis(7)),
                Some(ChangeError::AppNotFound(id("/b"))),
            ),
        ] {
            let result = changed(&root, &put(app(name, 2), expect), 8);
            assert_eq!(result.err(), refused, "{name} {expect:?}");
        }
        for change in [
            RootChange::DeleteApp(id("/b")),
            RootChange::RestartApp(id("/b")),
            RootChange::ScaleApp { app: id("/b"), instances: 1 },
        ] {
            assert_eq!(changed(&root, &change, 8), Err(ChangeError::AppNotFound(id("/b"))));
        }
    }
}
