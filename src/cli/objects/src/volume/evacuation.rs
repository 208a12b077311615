//! Moves the volumes of an agent that is drained.
//!
//! These moves stop no task. They copy ahead, and end when the drain has stopped the tasks within their budgets.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents, State, naming};
use meros_cli_shared::cluster::tasks::{Tasks, app_of};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::print::with_progress;
use meros_objects::kinds::volume::Volume;
use meros_objects::{Object, Spec};

use super::groups::{self, Group};
use super::moves::{self, Begun};

/// Moves that wait for the drain.
#[derive(Default)]
pub struct Evacuation(Vec<Begun>);

impl Evacuation {
    /// Returns when each volume has a copy on another agent. After a failure no move is left waiting.
    pub async fn prepare(
        cluster: &Cluster,
        agent: &Agent,
        keep: Option<Duration>,
    ) -> Result<Self, Failure> {
        // From now on it gets no new volume, and no other drain chooses it.
        Api::master(&cluster.master).operator_call("deactivate_agent", naming(agent)).await?;
        let copied = Self::copy(cluster, agent, keep).await;
        if copied.is_err() {
            Self::undo(cluster, agent).await?;
        }
        copied.map_err(|it| it.or_hint("this command has stopped no task"))
    }

    /// `agent` is as it was before [`Self::prepare`].
    pub async fn undo(cluster: &Cluster, agent: &Agent) -> Result<(), Failure> {
        Self::cancel(cluster, &agent.id).await?;
        if !matches!(agent.state(), State::Deactivated | State::Draining | State::Drained) {
            Api::master(&cluster.master).operator_call("reactivate_agent", naming(agent)).await?;
        }
        Ok(())
    }

    async fn copy(
        cluster: &Cluster,
        agent: &Agent,
        keep: Option<Duration>,
    ) -> Result<Self, Failure> {
        await_arrivals(&cluster.master, &agent.id).await?;
        let volumes = Objects::new(&cluster.master, Volume::KIND, None).all().await?;
        let mut groups = groups::on_agent(&cluster.marathon, &agent.id, &volumes).await;
        let is_away =
            matches!(agent.state(), State::Disconnected | State::Reconnecting | State::Unreachable);
        if is_away && !groups.is_empty() {
            return Err(Failure::new(format!(
                "the agent {} is not connected, so its volumes can't move",
                agent.title()
            )));
        }
        let mut others = active_agents(&cluster.master).await?;
        groups.sort_by(|one, other| other.needs().1.total_cmp(&one.needs().1));
        let tasks = Tasks::of(&Api::master(&cluster.master))
            .await?
            .tasks
            .into_iter()
            .filter(|it| !it.has_ended());
        let apps = tasks.filter_map(|it| Some((app_of(&it.id)?, it.slave_id)));
        let (mut placed, mut targets) = (BTreeSet::from_iter(apps), Vec::new());
        for group in &groups {
            let own = volumes.iter().find(|it| {
                it.key.namespace == group.namespace && group.names.contains(&it.key.name)
            });
            let earlier = own.and_then(|it| it.volume_status().moving).map(|it| it.to.id);
            targets.push(place(group, earlier.as_deref(), &mut others, &mut placed)?);
        }
        let mut all = Vec::new();
        for (group, target) in groups.iter().zip(&targets) {
            all.push(Begun::begin(&cluster.master, group, &others[*target], keep, true).await?);
        }
        // A drain that begins after this sees the moves.
        let active = active_agents(&cluster.master).await?;
        let mut chosen = targets.iter().map(|it| &others[*it]);
        if let Some(lost) = chosen.find(|target| active.iter().all(|it| it.id != target.id)) {
            return Err(Failure::new(format!(
                "the agent {} takes no tasks any more",
                lost.title()
            ))
            .hint("repeat this command"));
        }
        for begun in &all {
            with_progress("copying", begun.until(|it| it.is_ready)).await?;
        }
        Ok(Self(all))
    }

    pub async fn finish(self) -> Result<(), Failure> {
        for begun in self.0 {
            let moved = with_progress("copying the rest", begun.finish()).await;
            moved.map_err(|it| {
                it.hint(
                    "its tasks wait: repeat this command, or `meros agent reactivate` the agent",
                )
            })?;
        }
        Ok(())
    }

    /// Cancels the moves that wait for the tasks of an agent. Returns whether there were any.
    pub async fn cancel(cluster: &Cluster, agent: &str) -> Result<bool, Failure> {
        let volumes = |namespace| Objects::new(&cluster.master, Volume::KIND, namespace);
        let mut has_cancelled = false;
        // Masters of Mesos have no volumes.
        for volume in volumes(None).all().await.unwrap_or_default() {
            let waiting =
                volume.volume_status().moving.filter(|it| it.waits_for_tasks && !it.stops_tasks);
            if let Some(waiting) = waiting.filter(|_| groups::is_movable_from(&volume, agent)) {
                moves::cancel(&volumes(Some(volume.key.namespace)), &volume.key.name, &waiting.id)
                    .await?;
                has_cancelled = true;
            }
        }
        Ok(has_cancelled)
    }
}

async fn active_agents(master: &str) -> Result<Vec<Agent>, Failure> {
    let mut all = Agents::of(&Api::master(master)).await?.slaves;
    all.retain(|it| matches!(it.state(), State::Active | State::DockerDown));
    Ok(all)
}

/// Volumes that are on their way to an agent have to leave it too.
async fn await_arrivals(master: &str, agent: &str) -> Result<(), Failure> {
    let volumes = |namespace| Objects::new(master, Volume::KIND, namespace);
    let is_arriving = |it: &Object| it.volume_status().moving.is_some_and(|it| it.to.id == agent);
    for Object { key, .. } in volumes(None).all().await?.into_iter().filter(is_arriving) {
        outln!("waiting for the {key}, which is being moved to this agent");
        volumes(Some(key.namespace))
            .until(&key.name, |it| (!is_arriving(it)).then_some(()))
            .await?;
    }
    Ok(())
}

/// Chooses the agent with the most free memory, and counts the group's instances there. Instances of one app are kept
/// apart if possible. Groups without instances end up together, since a job may need several of them.
fn place(
    group: &Group,
    earlier: Option<&str>,
    agents: &mut [Agent],
    placed: &mut BTreeSet<(String, String)>,
) -> Result<usize, Failure> {
    let rank = |(_, agent): &(usize, &Agent)| {
        let is_apart =
            group.users.iter().all(|it| !placed.contains(&(it.app_id.clone(), agent.id.clone())));
        (
            earlier == Some(&agent.id),
            is_apart,
            (agent.resources.mem - agent.used_resources.mem) as u64,
        )
    };
    let suitable = agents.iter().enumerate().filter(|it| group.objection(it.1).is_none());
    let Some((at, _)) = suitable.max_by_key(rank) else {
        let reasons = Vec::from_iter(agents.iter().filter_map(|it| group.objection(it)).take(3));
        let why = if reasons.is_empty() {
            "no other agent is active".to_owned()
        } else {
            reasons.join("; ")
        };
        return Err(Failure::new(format!("no agent can take the {}: {why}", group.title()))
            .hint("nothing was changed; add an agent, or drain without --move-volumes"));
    };
    let ((cpus, mem), used) = (group.needs(), &mut agents[at].used_resources);
    (used.cpus, used.mem) = (used.cpus + cpus, used.mem + mem);
    placed.extend(group.users.iter().map(|it| (it.app_id.clone(), agents[at].id.clone())));
    Ok(at)
}
