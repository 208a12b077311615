//! The part of `GET /why` about demand, holds and preemptions.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_api::offers;
use meros_api::reason::Reason;
use meros_master_core::{
    DemandExplanation, DemandState, Explanation, GangStanding, HoldExplanation, HoldReason,
    Preemption, PreemptionOutcome,
};
use meros_plugin_api::authz::Action;
use meros_proto::caller::Caller;
use meros_proto::ids::{FrameworkId, TaskId};

use crate::api::{Api, teardown};

/// Those frameworks of the preemptions and offers that the caller may view.
pub(super) async fn visible_frameworks(
    api: &Arc<Api>,
    caller: &Caller,
    why: &Explanation,
) -> BTreeSet<FrameworkId> {
    let named = why.preemptions.iter().flat_map(|it| [&it.framework, &it.victim_framework]);
    let named = named.chain(why.holders.iter().map(|holder| &holder.framework));
    let mut visible = BTreeSet::from([why.framework.clone()]);
    for other in BTreeSet::from_iter(named.filter(|id| **id != why.framework)) {
        if matches!(teardown::may(api, caller, other, Action::ViewFramework).await, Ok(true)) {
            visible.insert(other.clone());
        }
    }
    visible
}

/// `role` restricts the demands.
pub(super) fn add(
    shown: &mut offers::Explanation,
    why: &Explanation,
    role: Option<&str>,
    visible: &BTreeSet<FrameworkId>,
) {
    let demands = why.demands.iter();
    let demands = demands.filter(|it| role.is_none_or(|role| it.demand.role.as_str() == role));
    shown.demands = demands.map(demand).collect();
    shown.holders = Vec::from_iter(why.holders.iter().map(|holder| offers::Holder {
        name: visible.contains(&holder.framework).then(|| holder.name.to_string()),
        offers: holder.offers,
        waited_secs: holder.waited.as_secs_f64(),
    }));
    shown.refusals = Vec::from_iter(why.refusals.iter().map(|it| offers::Refusal {
        timestamp: it.at.as_secs_f64(),
        task_id: it.task.as_deref().map(str::to_owned),
        message: it.message.clone(),
    }));
    shown.holds = why.holds.iter().map(hold).collect();
    shown.preemptions = why.preemptions.iter().map(|it| preemption(it, visible)).collect();
}

pub(super) fn demand(it: &DemandExplanation) -> offers::Demand {
    let of_quota = Reason::Quota.to_string();
    let (state, message) = match it.state {
        DemandState::Delayed => {
            ("DELAYED", "its framework doesn't launch it yet, for example after failures")
        }
        DemandState::Held => ("HELD", "resources are held or offered for all its tasks"),
        DemandState::Fits => ("FITS", "an agent has room, so it is left to ordinary offers"),
        DemandState::Blocked if it.exceeds_quota => ("BLOCKED", &*of_quota),
        DemandState::Blocked if it.preempts => {
            ("BLOCKED", "no agent has room, and no further tasks can be preempted for it now")
        }
        DemandState::Blocked => ("BLOCKED", "no agent has room; it waits for tasks to end"),
        DemandState::Declined => ("DECLINED", "the framework declined what was held for it"),
        DemandState::Impossible if it.demand.only_agents && it.named_agents == 0 => {
            ("IMPOSSIBLE", "no agent meets its constraints, has its volumes and can run it")
        }
        DemandState::Impossible if it.named_agents == 0 => (
            "IMPOSSIBLE",
            "no active agent is large enough, apart from what is reserved for others",
        ),
        DemandState::Impossible => (
            "IMPOSSIBLE",
            "the agents that meet its constraints and have its volumes are draining, inactive or too small",
        ),
    };
    let class = it.demand.priority_class.as_deref();
    let note = class.filter(|_| it.lacks_class).map(|class| {
        format!(
            "; priority class '{class}' doesn't exist or isn't for this role, so it has priority 0"
        )
    });
    let queued = match it.standing {
        Some(GangStanding::Queued { place, starts_in }) => Some((place, starts_in)),
        _ => None,
    };
    offers::Demand {
        id: it.id.to_string(),
        role: it.demand.role.as_str().to_owned(),
        count: it.demand.count,
        resources: it.demand.shape.scalars.to_string(),
        priority_class: class.map(str::to_owned),
        priority: it.priority,
        preempts: it.preempts,
        exceeds_quota: it.exceeds_quota && it.state == DemandState::Blocked,
        waited_secs: it.waited.as_secs_f64(),
        state: state.to_owned(),
        message: it.standing.map_or(message.to_owned(), |standing| gang(it, standing))
            + &note.unwrap_or_default(),
        place: queued.map(|it| it.0),
        starts_in_secs: queued.and_then(|it| it.1).map(|it| it.as_secs_f64()),
    }
}

fn gang(it: &DemandExplanation, standing: GangStanding) -> String {
    let count = it.demand.count;
    match standing {
        GangStanding::Queued { place, starts_in } => {
            let start = match starts_in.map(|it| it.as_secs()) {
                None => {
                    "its start can't be told, because tasks before it have no time limit".to_owned()
                }
                Some(0) => "the agents have room for it, so only its quota can delay it".to_owned(),
                Some(seconds) => format!(
                    "by the time limits it starts within {}:{:02}:{:02}",
                    seconds / 3_600,
                    seconds / 60 % 60,
                    seconds % 60
                ),
            };
            format!(
                "its {count} tasks start together, and it is number {place} in the queue of gangs; {start}"
            )
        }
        GangStanding::TooLarge { room } => {
            let same = it.demand.gang.as_ref().and_then(|it| it.same.as_ref());
            let within = same.map(|name| format!(" with the same {name}")).unwrap_or_default();
            format!(
                "its {count} tasks start together, but the agents{within} that qualify have room for {room}, beside what never ends"
            )
        }
        GangStanding::BeyondQuota => format!(
            "its {count} tasks start together, which the quota of its role or namespace, or the guarantees of others, don't allow"
        ),
    }
}

fn hold(it: &HoldExplanation) -> offers::Hold {
    let (reason, message) = match &it.reason {
        HoldReason::Ended(tasks) => {
            ("ENDED", format!("{} has ended, and may be replaced", names(tasks).join(", ")))
        }
        HoldReason::Place => {
            ("PLACE", "the place of a task that has ended, for its successor".to_owned())
        }
        HoldReason::Overtaken => {
            ("OVERTAKEN", "waits for offers and tasks that have overtaken it".to_owned())
        }
        HoldReason::Preemption => ("PREEMPTION", "waits for preempted tasks to end".to_owned()),
        HoldReason::Gang => ("GANG", "is offered together with the others of its gang".to_owned()),
        HoldReason::Backfill => ("BACKFILL", "uses what a gang doesn't need yet".to_owned()),
    };
    offers::Hold {
        demand: it.demand.as_deref().map(str::to_owned),
        agent_id: it.agent.as_str().to_owned(),
        hostname: it.hostname.to_string(),
        wanted: it.wanted.to_string(),
        held: it.held.to_string(),
        ends_in_secs: it.remaining.as_secs_f64(),
        reason: reason.to_owned(),
        message,
    }
}

fn preemption(it: &Preemption, visible: &BTreeSet<FrameworkId>) -> offers::Preemption {
    let shows_cause = visible.contains(&it.framework);
    let shows_victim = visible.contains(&it.victim_framework);
    let (outcome, message) = match &it.outcome {
        PreemptionOutcome::Requested => ("REQUESTED", "its framework was asked to evict it".into()),
        PreemptionOutcome::Evicted => ("EVICTED", "evicted".into()),
        PreemptionOutcome::Refused(why) if shows_victim => ("REFUSED", format!("refused: {why}")),
        PreemptionOutcome::Refused(_) => ("REFUSED", "refused".into()),
        PreemptionOutcome::Withdrawn => ("WITHDRAWN", "no longer needed".into()),
    };
    offers::Preemption {
        timestamp: it.at.as_secs_f64(),
        agent_id: it.agent.as_str().to_owned(),
        hostname: it.hostname.to_string(),
        priority: it.priority,
        victim_priority: it.victim_priority,
        outcome: outcome.to_owned(),
        message,
        framework_id: shows_cause.then(|| it.framework.to_string()),
        demand: shows_cause.then(|| it.demand.to_string()),
        victim_framework_id: shows_victim.then(|| it.victim_framework.to_string()),
        victim_task_ids: shows_victim.then(|| names(&it.victims)),
    }
}

fn names(tasks: &[TaskId]) -> Vec<String> {
    tasks.iter().map(TaskId::to_string).collect()
}

#[cfg(test)]
mod tests {
    use meros_proto::ids::AgentId;

    use super::*;

    #[test]
    fn a_preemption_names_only_the_frameworks_that_the_caller_may_view() {
        let id = |name| FrameworkId::parse(name).expect("a valid id");
        let it = Preemption {
            at: Default::default(),
            agent: AgentId::parse("a").expect("a valid id"),
            hostname: "h".into(),
            framework: id("high"),
            demand: "/urgent".into(),
            priority: 9,
            victim_framework: id("low"),
            victims: vec![TaskId::parse("report").expect("a valid id")],
            victim_priority: 0,
            outcome: PreemptionOutcome::Refused("budget".into()),
        };
        let words = ["high", "/urgent", "low", "report", "budget"];
        for (visible, shown) in [("high", &words[..2]), ("low", &words[2..])] {
            let text = serde_json::json!(preemption(&it, &[id(visible)].into())).to_string();
            assert_eq!(Vec::from_iter(words.into_iter().filter(|it| text.contains(it))), shown);
        }
    }
}
