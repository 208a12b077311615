//! Chooses an agent, and has it work on a repository.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use http_body_util::{BodyExt, Limited};
use meros_master_core::{AgentView, Answer, Input};
use meros_master_term::Term;
use meros_master_term::known_agents::is_known;
use meros_master_term::own_calls::post_to_agent;
use meros_proto::ids::AgentId;
use meros_restic::{Order, Repository, Work};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::schedule::RETRY_PAUSE;

/// How long a run waits for an agent, which may be on its way to a new leader.
const BACKUP_AGENT_WAIT_MAX: Duration = Duration::from_secs(30);
const ANSWER_BYTES: usize = 16 << 20;

/// The connected agents with this id, short id or host name; without one, the active agents. There is at least one.
pub(super) async fn find(term: &Term, name: Option<&str>) -> Result<Vec<Arc<AgentView>>, String> {
    let Ok(Answer::View(snapshot)) =
        term.ask(false, |reply| Input::ViewWithoutTasks { reply }).await
    else {
        return Err("the master is busy".to_owned());
    };
    let fits = |it: &&Arc<AgentView>| {
        let id = it.id.as_str();
        let names = [id, id.rsplit('-').next().unwrap_or(id), &it.spec.hostname];
        it.connected && name.map_or(it.active, |name| names.contains(&name))
    };
    match (Vec::from_iter(snapshot.agents.iter().filter(fits).cloned()), name) {
        (found, _) if !found.is_empty() => Ok(found),
        (_, Some(name)) => Err(format!("no connected agent has the id or host name {name:.100}")),
        (_, None) => Err("no agent is active".to_owned()),
    }
}

pub(super) async fn connected(term: &Term, id: &str) -> Option<Arc<AgentView>> {
    let agent = AgentId::parse(id).ok()?;
    match term.ask(false, |reply| Input::ViewAgent { reply, agent }).await {
        Ok(Answer::Agent(found)) => found.filter(|it| it.connected),
        _ => None,
    }
}

/// The agent with this id, or any.
pub(super) async fn wait_for(term: &Term, id: Option<&str>) -> Result<Arc<AgentView>, String> {
    let deadline = Instant::now() + BACKUP_AGENT_WAIT_MAX;
    loop {
        let found = match id {
            Some(id) if !term.masters.read_state(|it| is_known(it, id)).unwrap_or(true) => {
                return Err(format!("its agent {id} was removed"));
            }
            Some(id) => connected(term, id).await.ok_or(format!("its agent {id} is not connected")),
            None => find(term, None).await.map(|mut all| all.swap_remove(0)),
        };
        if found.is_ok() || Instant::now() >= deadline {
            return found;
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Dropping it ends the work.
pub(super) async fn order<T: DeserializeOwned>(
    term: &Term,
    agent: &AgentView,
    repository: &Repository,
    work: Work,
) -> Result<T, String> {
    let order = serde_json::json!(Order { repository: repository.clone(), work }).to_string();
    let asking = async {
        let answer = post_to_agent(term, agent.id.as_str(), meros_restic::PATH, order).await?;
        let status = answer.status();
        let body = Limited::new(answer.into_body(), ANSWER_BYTES).collect().await;
        let body = body.map_err(|it| it.to_string())?.to_bytes();
        match status.as_u16() {
            200 => serde_json::from_slice(&body).map_err(|it| it.to_string()),
            401 | 403 => {
                Err("the agent needs --access cluster, or --anonymous-exec on loopback".into())
            }
            400 => Err("the agent needs a later release for this".to_owned()),
            _ => Err(String::from_utf8_lossy(&body).into_owned()),
        }
    };
    let result = tokio::select! {
        result = asking => result,
        () = until_lost(term, &agent.id) => Err("the agent is unreachable, or was removed".to_owned()),
    };
    result.map_err(|why| format!("on {}: {why:.2000}", agent.spec.hostname))
}

/// A connection to a dead host lasts for up to a quarter of an hour.
async fn until_lost(term: &Term, id: &AgentId) {
    let mut changes = pin!(term.connections.changes.stream(CancellationToken::new()));
    while changes.next().await.is_some() {
        let view = term.ask(false, |reply| Input::ViewAgent { reply, agent: id.clone() });
        if matches!(view.await, Ok(Answer::Agent(None))) {
            return;
        }
    }
}
