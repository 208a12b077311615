//! Containers of this agent that it doesn't know any more.

use std::collections::HashSet;
use std::sync::Arc;

use bollard::models::ContainerSummaryStateEnum as State;
use meros_proto::ids::ContainerId;
use meros_proto::time::Timestamp;
use tracing::{info, warn};

use crate::context::Context;
use crate::labels;
use crate::observed::{Observed, age};
use crate::removals::remove;
use crate::request::container_name;

/// Ends those that run, unless the operator keeps them, and removes the others when their time has come.
pub(crate) async fn end(context: &Arc<Context>, is_known: impl Fn(&ContainerId) -> bool) {
    let listed = context.daemon.until_answered(|| context.daemon.list(&context.instance)).await;
    let listed = match listed {
        Ok(listed) => listed,
        Err(refusal) => return warn!(%refusal, "containers of an earlier agent can't be found"),
    };
    for container in listed {
        let labels = container.labels.unwrap_or_default();
        let Some(id) = labels::container_of(&labels, &context.instance).filter(|id| !is_known(id))
        else {
            continue;
        };
        let name = container_name(&id);
        let is_over = matches!(container.state, Some(State::EXITED | State::DEAD));
        if is_over {
            let ended = ended_at(context, &name).await;
            let delay = context.settings.remove_delay.saturating_sub(age(ended));
            context.removals.remove_after(delay, name);
        } else if context.settings.kill_orphans {
            info!(name, "the container belongs to no task and is ended");
            if matches!(container.state, Some(State::RUNNING)) {
                let _ = context.daemon.stop(&name, context.settings.stop_timeout).await;
            }
            remove(Arc::clone(&context.daemon), name).await;
        }
    }
}

/// The containers of this agent that have ended and are kept for a while.
pub(crate) async fn ended(context: &Context) -> HashSet<ContainerId> {
    let listed = context.daemon.list(&context.instance).await.unwrap_or_default();
    let has_ended = |state| matches!(state, Some(State::CREATED | State::EXITED | State::DEAD));
    let ended = listed.into_iter().filter(|container| has_ended(container.state));
    ended
        .filter_map(|it| labels::container_of(&it.labels.unwrap_or_default(), &context.instance))
        .collect()
}

async fn ended_at(context: &Context, name: &str) -> Option<Timestamp> {
    match context.daemon.inspect(name).await.map(|found| Observed::of(&found)) {
        Ok(Observed::Exited { at, .. }) => at,
        _ => None,
    }
}
