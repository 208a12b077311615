//! Holds a user's change against the rules of the namespaces that it touches.
//!
//! The master judges each task again. This gives the reason at once, and covers what only Marathon knows: numbers
//! of apps, dependencies, and its own health checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_namespaces::{Limit, Privilege, Rules};
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{Key, Spec};

use super::Draft;
use crate::apps::RunSpec;
use crate::config::Config;
use crate::groups::Root;
use crate::health::{CheckPort, HealthCheckKind};
use crate::output::{ChangeError, Violation};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::tasks::preview;

/// The most service ports of one namespace. All take them from one range.
const SERVICE_PORTS_MAX: usize = 2_000;

impl Marathon {
    /// Also makes the new group of a namespace enforce its role.
    pub(super) fn judge_namespaces(
        &self,
        draft: &mut Draft,
        group: &PathId,
    ) -> Result<(), ChangeError> {
        let table = self.objects.table();
        let ids = draft.put.iter().map(|it| &it.0).chain(&draft.added_groups).chain([group]);
        let mut names = BTreeSet::from_iter(ids.filter_map(|id| id.segments().next()));
        if group.is_root() && draft.put.len() != 1 {
            let is_changed = |it: &(&PathId, _)| self.root.groups.get(it.0) != Some(it.1);
            names.extend(
                draft.root.groups.iter().filter(is_changed).filter_map(|it| it.0.segments().next()),
            );
        }
        let all = names
            .into_iter()
            .filter_map(|it| Some((PathId::from_safe(it).ok()?, table.rules(it)?)));
        for (top, rules) in BTreeMap::from_iter(all) {
            if let Some(group) =
                draft.root.groups.get_mut(&top).filter(|_| draft.added_groups.contains(&top))
            {
                group.enforce_role = true;
            }
            let invalid =
                |message| ChangeError::Invalid(vec![Violation { path: "/".into(), message }]);
            // A change of an app that is being deployed replaces that deployment.
            let most = self.config.max_running_deployments.div_ceil(2);
            let is_another = |id: &PathId| {
                id.is_within(&top)
                    && self.deployments.lock_of(id).is_none()
                    && draft.root.apps.get(id) != self.root.apps.get(id)
            };
            if self.deployments.len() >= most
                && (draft.put.iter().map(|it| &it.0).any(is_another) || !draft.restart.is_empty())
                && self.deployments.count_within(&top) >= most
            {
                return Err(invalid(format!(
                    "the namespace {} has {most} running deployments",
                    rules.name
                )));
            }
            judge_groups(&rules, &top, &self.root, &draft.root).map_err(invalid)?;
            for (id, _) in draft.put.iter().filter(|it| it.0.is_within(&top) && it.0 != top) {
                let Some(spec) = draft.root.apps.get(id) else { continue };
                let launches =
                    |old: &Arc<RunSpec>| spec.instances > old.instances || spec.config_differs(old);
                if self.root.apps.get(id).is_none_or(launches) || draft.restart.contains(id) {
                    judge_app(&rules, &top, spec, &self.config)
                        .map_err(|why| invalid(format!("{id}: {why}")))?;
                }
            }
        }
        Ok(())
    }

    /// Tells the launch queue which roles need agents that confine tasks, and has the sizes of namespaces counted.
    pub(crate) fn namespaces_changed(&mut self, changed: &[Key], out: &mut Out) {
        for key in changed.iter().filter(|it| it.kind == Namespace::KIND.name) {
            let rules = self.objects.table().rules(&key.name);
            self.footprints.set_namespace(&key.name, rules.is_some());
            let confining = rules.filter(Rules::confines);
            self.queue.set_confined(&key.name, confining.map(|it| it.spec.networks));
        }
        if changed.iter().any(|it| it.kind == Namespace::KIND.name) {
            self.drop_histories_of_removed(out);
        }
    }

    /// The next namespace of that name must not see them.
    fn drop_histories_of_removed(&mut self, out: &mut Out) {
        let exists = |top: &PathId| top.segments().all(|it| self.objects.table().has_namespace(it));
        let removed = self.root_history.namespaces().filter(|top| !exists(top));
        for top in Vec::from_iter(removed.cloned()) {
            let dropped = Arc::make_mut(&mut self.root_history).drop_oldest(&top, usize::MAX);
            self.forget_undos(dropped, out);
        }
    }

    /// Whether the master confines the tasks of `spec`, or that isn't known yet.
    pub(crate) fn may_be_confined(&self, spec: &RunSpec) -> bool {
        match self.objects.is_known() {
            true => self.queue.is_confined(&spec.role),
            false => spec.id.segments().next() == Some(&*spec.role),
        }
    }
}

fn judge_groups(rules: &Rules, top: &PathId, old: &Root, new: &Root) -> Result<(), String> {
    let enforces = |root: &Root| root.groups.get(top).map(|it| it.enforce_role);
    if (enforces(old), enforces(new)) == (Some(true), Some(false)) {
        return Err(format!("the group of the namespace {} must enforce its role", rules.name));
    }
    for (id, group) in new.groups_within(top).chain(new.groups.get_key_value(top)) {
        if old.groups.get(id).is_none_or(|it| it.dependencies != group.dependencies) {
            judge_dependencies(top, &group.dependencies).map_err(|why| format!("{id}: {why}"))?;
        }
    }
    // Groups without apps take room too.
    let empty =
        |root: &Root| root.groups_within(top).filter(|it| root.is_empty_group(it.0)).count();
    let count = |root: &Root| (root.apps_within(top).count() + empty(root)) as u64;
    let (before, after) = (count(old), count(new));
    if after > before {
        rules.judge_open()?;
    }
    rules.judge_count(Limit::Apps, before, after).map_err(|why| match empty(new) {
        0 => why,
        empty => {
            format!("{why}. Empty groups count too, and it has {empty}: see `meros group list`")
        }
    })?;
    let ports = |root: &Root| root.apps_within(top).flat_map(|it| it.service_ports()).count();
    if ports(new) > SERVICE_PORTS_MAX && ports(new) > ports(old) {
        return Err(format!(
            "the apps of the namespace {} can have at most {SERVICE_PORTS_MAX} ports",
            rules.name
        ));
    }
    let instances = |root: &Root| root.apps_within(top).map(|it| u64::from(it.instances)).sum();
    rules.judge_count(Limit::Instances, instances(old), instances(new))
}

fn judge_app(rules: &Rules, top: &PathId, spec: &RunSpec, config: &Config) -> Result<(), String> {
    if spec.role != rules.name {
        return Err(format!("it is in the namespace {0}, and needs the role {0}", rules.name));
    }
    judge_dependencies(top, &spec.dependencies)?;
    let all = spec.containers().iter().map(|it| &it.task).chain([spec]);
    for check in all.flat_map(|it| &it.health_checks) {
        if let HealthCheckKind::Http { port: CheckPort::Number(_), .. }
        | HealthCheckKind::Tcp { port: CheckPort::Number(_) } = check.kind
        {
            // It may be another's port on the agent.
            rules.need(
                Privilege::HostNetwork,
                "a health check by Marathon with 'port' instead of 'portIndex'",
            )?;
        }
    }
    spec.persistent_volumes().try_for_each(|it| rules.judge_amount("disk", it.1.size.into()))?;
    let tasks = preview::tasks(spec, &config.bridge_name);
    tasks.iter().try_for_each(|task| rules.judge(task, &config.framework_name))
}

/// One on another namespace would show whether that has an app, and hold up its deployments.
fn judge_dependencies(top: &PathId, dependencies: &BTreeSet<PathId>) -> Result<(), String> {
    match dependencies.iter().find(|it| !it.is_within(top)) {
        Some(other) => Err(format!("it can't depend on {other}, which is outside {top}")),
        None => Ok(()),
    }
}
