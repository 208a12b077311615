//! What a change of the root means for autoscaled apps, and changes of live settings during a deployment.
//!
//! Live settings (`routes`, `autoscale`, a canary's traffic) belong to no revision, and change beside a running
//! deployment.
//!
//! A client may read an idle app and send it back with its 0 instances. So `"instances": 0`
//! suspends an autoscaled app only in a request without `autoscale` and its label.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use meros_proto::time::Now;

use super::{Draft, space};
use crate::apps::RunSpec;
use crate::deployment::Plan;
use crate::groups::Root;
use crate::output::{ChangeDone, ChangeError};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};

impl Draft {
    /// Gives autoscaled apps the numbers of instances that they have in `old`, within their new bounds.
    pub(crate) fn keep_autoscaled_numbers(&mut self, old: &Root) {
        for (id, _) in &self.put {
            let Some(spec) = self.root.apps.get_mut(id) else { continue };
            let number = number_of(spec, old.apps.get(id).map(Arc::as_ref));
            if number != (spec.instances, spec.is_idle) {
                let spec = Arc::make_mut(spec);
                (spec.instances, spec.is_idle) = number;
            }
        }
    }

    /// Starts idle apps that get a new revision, so that the deployment shows whether it works. Comes after the stamps.
    pub(super) fn wake_updated(&mut self, old: &Root) {
        for (id, _) in self.put.iter().filter(|it| old.apps.contains_key(&it.0)) {
            let spec = self.root.apps.get_mut(id);
            if let Some(spec) = spec.filter(|it| it.is_idle && it.revision() == self.root.version) {
                let spec = Arc::make_mut(spec);
                (spec.instances, spec.is_idle) = (1, false);
            }
        }
    }
}

/// The instances that `sent` gets, and whether it is idle.
fn number_of(sent: &RunSpec, current: Option<&RunSpec>) -> (u32, bool) {
    let running = current.filter(|it| !it.is_suspended());
    let Some(settings) = sent.active_autoscale() else {
        // Without autoscaling, nothing else would start an idle app.
        return (sent.instances.max((sent.is_idle && running.is_some()).into()), false);
    };
    let count = match running {
        Some(running) => running.instances,
        None if sent.instances == 0 && (current.is_some() || settings.min > 0) => {
            return (0, false);
        }
        None => sent.instances,
    };
    let count = count.max(settings.min).min(settings.max);
    (count, count == 0)
}

/// Whether a plan changes only live settings, and the numbers that follow from new bounds.
pub(super) fn is_all_that_changes(plan: &Plan) -> bool {
    plan.affected.values().all(|it| {
        it.before.as_ref().zip(it.after.as_ref()).is_some_and(|(before, after)| {
            let is_autoscaled = after.active_autoscale().is_some() && !before.is_suspended();
            before.revision() == after.revision()
                && before.live_settings_differ(after)
                && !before.rules_differ(after)
                && (before.instances == after.instances || is_autoscaled)
        })
    })
}

impl Marathon {
    /// Takes such a change with a deployment that has no steps, so that the running ones go on.
    pub(super) fn adopt_beside_deployments(
        &mut self,
        now: Now,
        mut draft: Draft,
        plan: Plan,
        group: &PathId,
        out: &mut Out,
    ) -> Result<ChangeDone, ChangeError> {
        let admitted =
            self.judge_space(space::Change { draft: &draft, plan: &plan, replaced: &[] })?;
        self.retarget(now, &draft, out);
        let old = self.make_root(take(&mut draft.root), out);
        self.free_space(&plan, &admitted, out);
        for app in plan.affected.keys() {
            self.mark(app);
            self.ask_readiness(now, app);
        }
        let empty = Arc::new(Plan { steps: Vec::new(), affected: BTreeMap::new(), ..plan });
        let done = self.announce_change(now, &draft, &empty, group, out);
        self.start_deployment(now, empty, &old, out);
        Ok(done)
    }
}
