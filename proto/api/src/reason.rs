//! Why an app, a pod or a run isn't as requested. Its framework decides that, and commands and pages show its words.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A [`Reason`] with its words, which a client can show also if it doesn't know the kind.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Explained {
    #[serde(flatten)]
    #[cfg_attr(test, schemars(with = "crate::tests::WithKind"))]
    pub reason: Reason,
    /// It stays the same while nothing changes.
    pub message: String,
}

/// Times are in the format of the APIs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Reason {
    // Of any task that waits for an agent.
    Secret {
        why: String,
    },
    Volume {
        why: String,
    },
    Quota,
    NoOffers {
        role: String,
    },
    NoAgentFits {
        agents: Vec<(usize, Misfit)>,
        sample: Option<usize>,
    },
    NotOffered {
        agents: usize,
        why: String,
    },

    // Of the instances of an app or pod.
    GivenUp {
        app: String,
        instances: u64,
        policy: String,
    },
    Update {
        why: String,
    },
    OpenPort {
        why: String,
    },
    StoreLimit,
    Delayed,
    Unsupported {
        why: String,
        agents: usize,
        everywhere: bool,
    },
    Affinity {
        app: String,
    },
    DataOnAgent {
        agent: String,
        wipe_path: String,
    },
    AgentFull {
        agent: String,
    },
    AgentOutdated {
        agent: String,
    },
    AgentDelayed {
        agent: String,
    },
    MoreAgents,
    Tasks {
        count: usize,
        obstacle: Obstacle,
    },
    LastFailure {
        app: String,
        why: String,
        unstarted_on: Option<String>,
    },

    // Of a run.
    EarlierRun {
        run: u64,
    },
    AfterRun {
        run: u64,
    },
    RunAhead {
        run: u64,
        job: Option<String>,
    },
    Suspended,
    Paused {
        why: String,
    },
    NoMaster,
    AgentsUnlisted,
    OneIndexAtATime,
    NoGangs,
    NoRoomForGang {
        nodes: usize,
        one_per_agent: bool,
        kept_for_gpus: usize,
    },
    GangRetry {
        at: String,
    },
    IndexRetry {
        index: u32,
        at: String,
    },
    AwaitedResult {
        index: u32,
        until: String,
    },
    UnreachableIndex {
        index: u32,
        host: String,
        until: String,
    },

    /// That of a later release.
    #[serde(other)]
    Unknown,
}

/// Why an agent's offer wasn't taken.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Misfit {
    OtherRole,
    Constraints,
    Constraint(String),
    Unsupported(String),
    /// Marathon counts both under one reason.
    UnsupportedOrConstraints,
    Region,
    Reservation,
    Volume,
    Maintenance,
    /// It has too little of the resource with this name.
    Lacks(String),
    KeptForGpus,
    Avoided,
}

/// Why a task doesn't count as up.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Obstacle {
    /// It doesn't run, and has this state of Mesos.
    State(String),
    EarlierVersion,
    Unreachable {
        host: String,
        agent_id: String,
    },
    Unhealthy(String),
    AwaitsImageCheck,
    AwaitsChecks {
        delay: u64,
        interval: u64,
        grace_period: u64,
    },
    NotReady(String),
}

impl From<Reason> for Explained {
    fn from(reason: Reason) -> Self {
        Self { message: reason.to_string(), reason }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Secret { why } => write!(f, "it waits for a secret: {why}"),
            Self::Volume { why }
            | Self::Update { why }
            | Self::OpenPort { why }
            | Self::Paused { why } => f.write_str(why),
            Self::Quota => f.write_str(
                "the quota of its role or namespace is used up, or too small for it; it waits for tasks to end",
            ),
            Self::NoOffers { role } => write!(f, "no offers for the role '{role}'"),
            Self::NoAgentFits { agents, sample } => {
                let all = agents.iter().map(|(count, misfit)| format!("{count} {misfit}"));
                write!(f, "no agent fits: {}", Vec::from_iter(all).join(", "))?;
                sample.map_or(Ok(()), |size| write!(f, ", of the last {size} offered"))
            }
            Self::NotOffered { agents: 1, why } => write!(f, "1 agent is not offered: {why}"),
            Self::NotOffered { agents, why } => write!(f, "{agents} agents are not offered: {why}"),

            Self::GivenUp { app, instances, policy } => {
                write!(f, "{app} has given up on {}: {policy}", counted(*instances, "instance"))
            }
            Self::StoreLimit => f.write_str(
                "its namespace is at the limit store-bytes: remove or scale down an app, or have the limit raised",
            ),
            Self::Delayed => f.write_str("after failures, the next try is delayed"),
            Self::Unsupported { why, agents, .. } => {
                write!(f, "{} can't run it: {why}", counted(*agents as u64, "agent"))
            }
            Self::Affinity { app } => write!(f, "it must run near {app}, which runs nowhere"),
            Self::DataOnAgent { agent, wipe_path } => write!(
                f,
                "an instance waits for its data on {agent}; to give the data up and start elsewhere: \
                 `meros task kill --wipe {}`, or DELETE {wipe_path}?wipe=true",
                wipe_path.rsplit('/').next().unwrap_or_default()
            ),
            Self::AgentFull { agent } => write!(f, "{agent} has no room for its instance"),
            Self::AgentOutdated { agent } => {
                write!(f, "{agent} keeps its old instance: it has no room for the new one")
            }
            Self::AgentDelayed { agent } => {
                write!(f, "after failures on {agent}, the next try there is delayed")
            }
            Self::MoreAgents => f.write_str("and more on other agents"),
            Self::Tasks { count, obstacle } => {
                write!(f, "{} {obstacle}", counted(*count as u64, "task"))
            }
            // Such a task has no output.
            Self::LastFailure { why, unstarted_on: Some(host), .. } => {
                write!(f, "last failure: {why} (on {host})")
            }
            Self::LastFailure { app, why, .. } => {
                write!(f, "last failure: {why} (see `meros logs {app}`)")
            }

            Self::EarlierRun { run } => write!(f, "run {run} has to end first"),
            Self::AfterRun { run } => write!(f, "it waits for run {run}"),
            Self::RunAhead { run, job } => {
                let job = job.as_ref().map(|job| format!(" of {job}")).unwrap_or_default();
                write!(f, "run {run}{job} needs the same, and is ahead of it")
            }
            Self::Suspended => f.write_str("the job is suspended"),
            Self::NoMaster => f.write_str("there is no connection to the master"),
            Self::AgentsUnlisted => f.write_str("the master has not listed its agents yet"),
            Self::OneIndexAtATime => {
                f.write_str("its namespace is at the limit store-bytes: one index at a time")
            }
            Self::NoGangs => f.write_str("gangs need masters of Meros"),
            Self::NoRoomForGang { nodes, one_per_agent, kept_for_gpus } => {
                write!(f, "there is no room for all of its {nodes} nodes at once")?;
                if *one_per_agent {
                    f.write_str(", each on an agent of its own")?;
                }
                if *kept_for_gpus > 0 {
                    let why = "because the rest is kept for its free GPUs";
                    write!(f, "; {kept_for_gpus} of the agents can't take one, {why}")?;
                }
                Ok(())
            }
            Self::GangRetry { at } => write!(f, "all nodes are tried again at {at}"),
            Self::IndexRetry { index, at } => write!(f, "index {index} is tried again at {at}"),
            Self::AwaitedResult { index, until } => {
                write!(f, "the result of index {index} is expected until {until}")
            }
            Self::UnreachableIndex { index, host, until } => {
                write!(f, "{host} is unreachable; index {index} waits until {until}")
            }
            Self::Unknown => f.write_str("it waits"),
        }
    }
}

/// The words follow a number of agents.
impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OtherRole => "offered to another role",
            Self::Constraints => "against the constraints",
            Self::Constraint(constraint) => return write!(f, "excluded by {constraint}"),
            Self::Unsupported(why) => return write!(f, "unable to run it ({why})"),
            Self::UnsupportedOrConstraints => "unable to run it or against the constraints",
            Self::Region => "in another region",
            Self::Reservation => "without the reservation",
            Self::Volume => "without its volume",
            Self::Maintenance => "in maintenance",
            Self::Lacks(resource) => match resource.as_str() {
                "cpus" => "with too few CPUs",
                "gpus" => "with too few GPUs",
                "mem" => "with too little memory",
                "ports" => {
                    "without the ports that it needs (`meros agent list --wide` shows theirs)"
                }
                other => return write!(f, "with too little {other}"),
            },
            Self::KeptForGpus => "with the rest kept for its free GPUs",
            Self::Avoided => "passed over for a moment, because the job failed there",
        })
    }
}

/// The words follow a number of tasks.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::State(state) => f.write_str(&state.trim_start_matches("TASK_").to_lowercase()),
            Self::EarlierVersion => f.write_str("of an earlier version"),
            Self::Unreachable { host, agent_id } => write!(
                f,
                "unreachable on {host}; if that is lost for good: `meros agent remove {agent_id}`"
            ),
            Self::Unhealthy(cause) => write!(f, "unhealthy: {cause}"),
            Self::AwaitsImageCheck => f.write_str("not healthy yet by the image's HEALTHCHECK"),
            Self::AwaitsChecks { delay, interval, grace_period } => write!(
                f,
                "not healthy yet (delaySeconds {delay}, intervalSeconds {interval}, gracePeriodSeconds {grace_period})"
            ),
            Self::NotReady(check) => write!(f, "not ready by the check {check:?}"),
        }
    }
}

/// A count with its noun: `1 task`, `2 tasks`.
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_client_reads_a_reason_and_the_words_of_one_that_it_does_not_know() {
        let agents = vec![(2, Misfit::Constraints), (1, Misfit::Lacks("cpus".to_owned()))];
        let sent = Explained::from(Reason::NoAgentFits { agents, sample: Some(3) });
        let words = "2 against the constraints, 1 with too few CPUs, of the last 3 offered";
        assert_eq!(sent.message, format!("no agent fits: {words}"));
        assert_eq!(Explained::deserialize(json!(sent)).unwrap(), sent);

        let later = json!({"kind": "weather", "degrees": 40, "message": "it is too hot"});
        let message = "it is too hot".to_owned();
        assert_eq!(
            Explained::deserialize(later).unwrap(),
            Explained { reason: Reason::Unknown, message }
        );
    }
}
