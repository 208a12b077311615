//! Moves the volumes of an agent that is drained.
//!
//! These moves stop no task. They copy ahead, and end when the drain has stopped the tasks within their budgets.

use std::collections::BTreeSet;

use meros_objects::Spec;
use meros_objects::kinds::volume::Volume;

use super::groups::{self, Group};
use super::moves::{self, Begun};
use crate::client::addresses::Cluster;
use crate::cluster::agents::{Agent, State};
use crate::commands::objects::Objects;
use crate::failure::Failure;
use crate::output::print::with_progress;

/// Moves that wait for the drain.
#[derive(Default)]
pub(crate) struct Evacuation(Vec<Begun>);

impl Evacuation {
    /// Returns when each volume has a copy on one of the `others`. After a failure no move is left waiting.
    pub(crate) async fn prepare(
        cluster: &Cluster,
        agent: &Agent,
        mut others: Vec<Agent>,
    ) -> Result<Self, Failure> {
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
        others.retain(|it| matches!(it.state(), State::Active | State::DockerDown));
        groups.sort_by(|one, other| other.needs().1.total_cmp(&one.needs().1));
        let (mut placed, mut targets) = (BTreeSet::new(), Vec::new());
        for group in &groups {
            let own = volumes.iter().find(|it| {
                it.key.namespace == group.namespace && group.names.contains(&it.key.name)
            });
            let earlier = own.and_then(|it| it.volume_status().moving).map(|it| it.to.id);
            targets.push(place(group, earlier.as_deref(), &mut others, &mut placed)?);
        }
        let copying = async {
            let mut all = Vec::new();
            for (group, target) in groups.iter().zip(targets) {
                all.push(Begun::begin(&cluster.master, group, &others[target], None, true).await?);
            }
            for begun in &all {
                begun.until(|it| it.is_ready).await?;
            }
            Ok::<_, Failure>(Self(all))
        };
        let copied = with_progress("copying", copying).await;
        if copied.is_err() {
            Self::cancel(cluster, &agent.id).await?;
        }
        copied.map_err(|it| it.hint("this command has stopped no task"))
    }

    pub(crate) async fn finish(self) -> Result<(), Failure> {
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
    pub(crate) async fn cancel(cluster: &Cluster, agent: &str) -> Result<bool, Failure> {
        let volumes = |namespace| Objects::new(&cluster.master, Volume::KIND, namespace);
        let mut has_cancelled = false;
        // Earlier masters have no volumes.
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

/// Chooses the agent with the most free memory, and counts the group's instances there. Instances of one app are kept
/// apart if possible. Groups without instances end up together, since a job may need several of them.
fn place<'a>(
    group: &'a Group,
    earlier: Option<&str>,
    agents: &mut [Agent],
    placed: &mut BTreeSet<(usize, &'a str)>,
) -> Result<usize, Failure> {
    let rank = |(at, agent): &(usize, &Agent)| {
        let is_apart = group.users.iter().all(|it| !placed.contains(&(*at, it.app_id.as_str())));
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
    placed.extend(group.users.iter().map(|it| (at, it.app_id.as_str())));
    Ok(at)
}
