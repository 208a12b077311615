//! The rules for the groups of tasks in frameworks other than Marathon and the batch framework: those that back off
//! after failures, and those that no agent can take.

use meros_master_core::{
    Answer, DemandExplanation, DemandState, Explanation, FrameworkView, Input, Snapshot,
};
use meros_master_term::directory::{BATCH, MARATHON};
use meros_objects::problem::{Problem, ProblemKind};
use meros_proto::resources::Role;

use super::Gap;
use crate::api::{Api, why_demand};

/// The most frameworks with demand that a survey asks the core about. Each takes a search of the cluster.
const FRAMEWORKS_MAX: usize = 100;

/// A problem, with what decides who may see it.
pub(super) struct OfGroup<'a> {
    pub(super) framework: &'a FrameworkView,
    pub(super) role: Role,
    pub(super) problem: Problem,
}

pub(super) async fn read<'a>(api: &Api, snapshot: &'a Snapshot) -> (Vec<OfGroup<'a>>, Option<Gap>) {
    let gap = |why| Some(Gap { what: "task groups", kinds: &[ProblemKind::TaskGroup], why });
    let is_outside = |framework: &&FrameworkView| {
        snapshot.frameworks_with_demand.contains(&framework.id)
            && ![MARATHON, BATCH].iter().any(|own| framework.spec.name.starts_with(own))
    };
    let mut all = Vec::new();
    for (index, framework) in snapshot.frameworks.iter().filter(is_outside).enumerate() {
        if index == FRAMEWORKS_MAX {
            return (all, gap(format!("more than {FRAMEWORKS_MAX} frameworks wait for resources")));
        }
        let ask =
            |reply| Input::Explain { reply, framework: framework.id.clone(), has_roles: false };
        match api.ask(false, ask).await {
            Ok(Answer::Explanation(why)) => all.extend(why.demands.iter().filter_map(|demand| {
                let role = demand.demand.role.clone();
                Some(OfGroup { framework, role, problem: of_demand(&why, demand)? })
            })),
            // The framework was removed meanwhile.
            Ok(_) => {}
            Err(_) => return (all, gap("the master is busy".to_owned())),
        }
    }
    (all, None)
}

/// The subject is `FRAMEWORK_ID/GROUP`, since several frameworks may have a group of one name.
fn of_demand(why: &Explanation, demand: &DemandExplanation) -> Option<Problem> {
    let group = &*demand.id;
    let (state, cause) = match demand.state {
        DemandState::Delayed => {
            let cause = refusal_of(why, group).unwrap_or("it waits before it starts another task");
            ("failing", cause.to_owned())
        }
        DemandState::Impossible => ("waiting", why_demand::demand(demand).message),
        _ => return None,
    };
    let detail = format!("in {}: {cause}", why.name);
    let problem = Problem::new(ProblemKind::TaskGroup, group, state, detail);
    Some(problem.about(format!("{}/{group}", why.framework)))
}

/// Why the master has last refused a task of a group, whose ids begin with its name and a dot.
fn refusal_of<'a>(why: &'a Explanation, group: &str) -> Option<&'a str> {
    let is_own = |task: &str| task.strip_prefix(group).is_some_and(|rest| rest.starts_with('.'));
    let last = why.refusals.iter().find(|refusal| refusal.task.as_deref().is_some_and(is_own));
    last.map(|refusal| &*refusal.message)
}
