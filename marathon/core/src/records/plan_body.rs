//! The stored form of a deployment's plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::apps::RunSpec;
use crate::deployment::{Action, ActionKind, Affected, Control, DeploymentId, Plan, Step};
use crate::groups::Group;
use crate::instances::InstanceId;
use crate::path_id::PathId;
use crate::version::Version;

#[derive(Serialize, Deserialize)]
pub(super) struct PlanBody {
    version: Version,
    steps: Vec<Vec<(PathId, ActionBody)>>,
    affected: BTreeMap<PathId, AffectedBody>,
    added_groups: BTreeSet<PathId>,
    #[serde(default)]
    groups_before: BTreeMap<PathId, Group>,
    #[serde(default)]
    control: Control,
}

#[derive(Serialize, Deserialize)]
struct AffectedBody {
    before: Option<Arc<RunSpec>>,
    after: Option<Arc<RunSpec>>,
}

#[derive(Serialize, Deserialize)]
enum ActionBody {
    Start,
    Stop,
    Scale { victims: Vec<String> },
    Restart,
}

impl PlanBody {
    pub(super) fn of(plan: &Plan) -> Self {
        let action = |action: &Action| {
            let kind = match &action.kind {
                ActionKind::Start => ActionBody::Start,
                ActionKind::Stop => ActionBody::Stop,
                ActionKind::Restart => ActionBody::Restart,
                ActionKind::Scale { victims } => ActionBody::Scale {
                    victims: victims.iter().map(InstanceId::to_string).collect(),
                },
            };
            (action.app.clone(), kind)
        };
        let steps = plan.steps.iter().map(|step| step.actions.iter().map(action).collect());
        let affected = plan.affected.iter().map(|(app, change)| {
            let (before, after) = (change.before.clone(), change.after.clone());
            (app.clone(), AffectedBody { before, after })
        });
        Self {
            version: plan.version,
            steps: steps.collect(),
            affected: affected.collect(),
            added_groups: plan.added_groups.clone(),
            groups_before: plan.groups_before.clone(),
            control: plan.control.clone(),
        }
    }

    /// `None` when a victim is no instance.
    pub(super) fn read(self, id: DeploymentId) -> Option<Plan> {
        let action = |(app, kind): (PathId, ActionBody)| {
            let kind = match kind {
                ActionBody::Start => ActionKind::Start,
                ActionBody::Stop => ActionKind::Stop,
                ActionBody::Restart => ActionKind::Restart,
                ActionBody::Scale { victims } => ActionKind::Scale {
                    victims: victims
                        .iter()
                        .map(|victim| InstanceId::parse(victim))
                        .collect::<Option<_>>()?,
                },
            };
            Some(Action { app, kind })
        };
        let step = |actions: Vec<_>| {
            Some(Step { actions: actions.into_iter().map(action).collect::<Option<_>>()? })
        };
        let affected = self
            .affected
            .into_iter()
            .map(|(app, AffectedBody { before, after })| (app, Affected { before, after }));
        Some(Plan {
            id,
            version: self.version,
            steps: self.steps.into_iter().map(step).collect::<Option<_>>()?,
            affected: affected.collect(),
            added_groups: self.added_groups,
            groups_before: self.groups_before,
            control: self.control,
        })
    }
}
