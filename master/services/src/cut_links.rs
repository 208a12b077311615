//! Finds the agents that only the leader can't reach, so that the core doesn't mark them unreachable.
//!
//! Their tasks still serve, and would lose their endpoints. An agent whose host answers the leader's probe isn't one of
//! them: then the agent itself hangs.
//!
//! Only an agent that has registered with this leader can count as cut off. A master that begins to lead
//! behind a broken link marks the agent unreachable when its time to register again is over.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use meros_master_core::{AgentView, Answer, Input};
use meros_master_term::Term;
use tokio::time::sleep;

use super::dead_hosts::{PROBES_AT_ONCE, is_dead};
use super::hub::Hub;

/// With the default timeouts, the core hears of an agent several times before that would be unreachable.
const INTERVAL: Duration = Duration::from_secs(10);

/// Runs for the whole term.
pub async fn report_cut_links(term: Arc<Term>, hub: Hub) {
    loop {
        sleep(INTERVAL).await;
        let relayed = hub.reports().await.into_iter().filter(|report| report.is_relayed);
        let addresses: HashMap<_, _> =
            relayed.map(|report| (report.agent, report.address)).collect();
        if addresses.is_empty() {
            continue;
        }
        let view = term.ask(false, |reply| Input::ViewWithoutTasks { reply }).await;
        let Ok(Answer::View(snapshot)) = view else { continue };
        let with_address =
            |agent: &Arc<AgentView>| Some((agent.id.clone(), *addresses.get(agent.id.as_str())?));
        let silent = snapshot.agents.iter().filter(|agent| agent.has_missed_pings);
        let silent = Vec::from_iter(silent.filter_map(with_address));
        let inbox = &term.inbox;
        let probing = stream::iter(silent).for_each_concurrent(
            PROBES_AT_ONCE,
            |(agent, address)| async move {
                if is_dead(address).await {
                    // Fails only while the leadership ends.
                    let _ = inbox.send(Input::AgentCutOff { agent }).await;
                }
            },
        );
        probing.await;
    }
}
