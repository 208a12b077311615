//! `meros agent drain`: moves or ends all tasks of an agent before maintenance.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_api::agents::{CancelDrain, Drains, StartDrain};
use meros_api::apps::Relocations;
use meros_cli_objects::volume::{self, Evacuation};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::outage::outlast;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::cluster::agents::{Agent, Agents, State, naming};
use meros_cli_shared::cluster::reservations;
use meros_cli_shared::cluster::tasks::{Task, Tasks, app_of};
use meros_cli_shared::cluster::which::Which;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::print::with_progress;
use meros_cli_shared::output::terminal::escape;
use meros_draft::units;
use meros_proto::spans;
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

/// How often the progress is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `meros agent drain`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    which: Which,
    /// The time that apps get to move and jobs to finish; then the rest is killed [default: 10m, or
    /// --grace; 0 if no other agent is active]
    #[arg(long, value_name = "TIME", value_parser = units::duration)]
    deadline: Option<Duration>,
    /// The most time that a task gets to end once the drain kills it [default: that of its kill policy]
    #[arg(long, value_name = "TIME", value_parser = spans::parse_typed)]
    grace: Option<Duration>,
    /// Mark the agent as gone once it is drained: it can't return under its id
    #[arg(long)]
    gone: bool,
    /// Move its named volumes to other agents, so that their tasks go on there. They are copied before the drain begins
    #[arg(long)]
    move_volumes: bool,
    /// How long the agent keeps its copies of moved volumes [default: 24h]
    #[arg(long, value_name = "TIME", value_parser = units::duration, requires = "move_volumes")]
    keep: Option<Duration>,
    /// Don't wait until the agent is drained
    #[arg(long)]
    no_wait: bool,
    /// Stop the drain, and offer the agent again
    #[arg(long, conflicts_with_all = ["deadline", "grace", "gone", "move_volumes", "keep", "no_wait"])]
    cancel: bool,
}

/// Moves an agent's tasks and named volumes to other agents, and waits for that.
pub(crate) async fn evacuate(which: Which) -> Result<(), Failure> {
    let (deadline, grace, keep) = (None, None, None);
    run(Flags {
        which,
        deadline,
        grace,
        gone: false,
        move_volumes: true,
        keep,
        no_wait: false,
        cancel: false,
    })
    .await
}

/// Drains the agent, and waits until it is drained.
pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let master = flags.which.master();
    let (agent, others) = flags.which.find_with_others(&master).await?;
    if flags.cancel {
        let had_moves = Evacuation::cancel(&flags.which.cluster, &agent.id).await?;
        if had_moves && agent.state() == State::Deactivated {
            return super::reactivate(flags.which).await;
        }
        let order = json!(CancelDrain { agent_id: agent.id.clone() });
        let answer = post(&master, "/agents/cancel-drain", &order).await;
        answer.map_err(|failure| match agent.state() {
            State::Drained => {
                failure.hint(format!("it is drained: `meros agent reactivate {}`", agent.id))
            }
            _ => failure,
        })?;
        outln!("agent {} on {} is offered again", agent.id, escape(&agent.hostname));
        return Ok(());
    }
    if flags.gone && flags.move_volumes && flags.no_wait {
        return Err(Failure::new("with --move-volumes, --gone has to wait: leave out --no-wait"));
    }
    // An agent has to outlast its tasks if it sends or detaches their volumes.
    let attached = match flags.gone && !flags.no_wait {
        true => volume::attached_to(&master, &agent.id).await?,
        false => Vec::new(),
    };
    let is_gone_at_once = flags.gone && !flags.move_volumes && attached.is_empty();
    if flags.gone && !flags.move_volumes {
        confirm_data_loss(&master, &agent, flags.which.confirmation).await?;
    }
    if flags.deadline.is_none() {
        confirm_last_agent(&agent, &others, flags.which.confirmation)?;
    }
    if agent.state() != State::Draining {
        confirm_loss_of_files(&master, &agent, &flags).await?;
    }
    let evacuation = match flags.move_volumes {
        true => Evacuation::prepare(&flags.which.cluster, &agent, flags.keep).await?,
        false => Evacuation::default(),
    };
    if let Err(refusal) = start(&master, &agent.id, &flags, is_gone_at_once).await {
        if flags.move_volumes {
            Evacuation::undo(&flags.which.cluster, &agent).await?;
        }
        return Err(refusal);
    }
    outln!("draining agent {} on {}", agent.id, escape(&agent.hostname));
    if !flags.move_volumes && !flags.gone {
        warn_of_volumes(&master, &agent, "; --move-volumes takes them along").await;
    }
    if flags.no_wait {
        return Ok(());
    }
    with_progress("draining", follow(&master, &agent.id, is_gone_at_once)).await?;
    evacuation.finish().await?;
    if flags.move_volumes && flags.gone {
        confirm_data_loss(&master, &agent, flags.which.confirmation).await?;
    }
    if flags.gone && !is_gone_at_once {
        let detached = volume::until_released(&flags.which.cluster.master, &agent.id, attached);
        with_progress("detaching its volumes", detached).await?;
        master.operator_call("mark_agent_gone", naming(&agent)).await?;
        outln!("agent {} is gone", agent.id);
    } else if flags.move_volumes {
        warn_of_volumes(&master, &agent, "").await;
    }
    Ok(())
}

async fn warn_of_volumes(master: &Api, agent: &Agent, hint: &str) {
    let names = volume::on_agent(master, &agent.id).await.join(", ");
    if !names.is_empty() {
        errln!(
            "warning: the volumes {names} stay on this agent, and their tasks wait for it{hint}"
        );
    }
}

/// Uses DRAIN_AGENT, which every master knows, unless there is a deadline.
async fn start(master: &Api, agent: &str, flags: &Flags, is_gone: bool) -> Result<Value, Failure> {
    if let Some(deadline) = flags.deadline {
        let body = json!(StartDrain {
            agent_id: agent.to_owned(),
            deadline_seconds: Some(deadline.as_secs_f64()),
            max_grace_period_seconds: flags.grace.map(|grace| grace.as_secs_f64()),
            mark_gone: is_gone
        });
        return post(master, "/agents/drain", &body).await;
    }
    let mut drain = json!({ "agent_id": { "value": agent }, "mark_gone": is_gone });
    if let Some(grace) = flags.grace {
        drain["max_grace_period"] =
            json!({ "seconds": grace.as_secs(), "nanos": grace.subsec_nanos() });
    }
    master.operator_call("drain_agent", drain).await
}

async fn post(master: &Api, path: &str, body: &Value) -> Result<Value, Failure> {
    master.call(Method::POST, path, Some(body)).await.map_err(|failure| {
        match failure.has_status(StatusCode::NOT_FOUND) {
            true => failure.hint("--deadline and --cancel need masters of Meros"),
            false => failure,
        }
    })
}

/// Asks before the only active one of several agents is drained, whose tasks can't move.
fn confirm_last_agent(
    agent: &Agent,
    others: &[Agent],
    confirmation: Confirmation,
) -> Result<(), Failure> {
    let is_active = |it: &Agent| matches!(it.state(), State::Active | State::DockerDown);
    let is_last = is_active(agent) && !others.is_empty() && !others.iter().any(is_active);
    if !is_last || !agent.has_tasks() {
        return Ok(());
    }
    let concern = format!(
        "{} is the only active agent, so its tasks are killed at once, whatever their budgets",
        agent.hostname
    );
    confirmation.ask_or_warn(&concern).map_err(|failure| {
        failure.hint(
            "`meros agent reactivate` another agent first, or let the tasks wait with --deadline",
        )
    })
}

/// Asks before tasks are replaced whose files outside named volumes would have outlasted a restart. Names the apps
/// that wait for the agent instead.
async fn confirm_loss_of_files(master: &Api, agent: &Agent, flags: &Flags) -> Result<(), Failure> {
    let (confirmation, path) =
        (flags.which.confirmation, format!("/v2/relocations?agent={}", encoded(&agent.id)));
    // Without Marathon's answer, the question is asked about its apps too.
    let answer = Api::marathon(&flags.which.cluster.marathon).get::<Relocations>(&path).await;
    let staying = answer.unwrap_or_default().staying;
    if !staying.is_empty() {
        let (names, host) = (escape(&staying.join(", ")).to_string(), escape(&agent.hostname));
        match flags.gone {
            true => confirmation.ask_or_warn(&format!(
                "the data of {names} stays on {host}, which is given up with --gone"
            ))?,
            false => errln!(
                "warning: the data of {names} stays on {host}, so their instances there stop until \
                 `meros agent reactivate`"
            ),
        }
    }
    let all = Tasks::of(master).await?.tasks;
    let here = all.iter().filter(|it| it.slave_id == agent.id && !it.has_ended());
    let name = |task: &Task| app_of(&task.id).unwrap_or_else(|| task.name.clone());
    let mut names = BTreeSet::from_iter(here.filter(|it| it.has_kept_files()).map(name));
    names.retain(|name| !staying.contains(name));
    if names.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(names).join(", ");
    let concern = format!("a drain discards what {names} have written outside named volumes");
    confirmation.ask_or_warn(&concern).map_err(|failure| {
        failure.hint("`meros cp` saves files, and a reboot without a drain keeps them")
    })
}

/// Asks before an agent with volumes is marked as gone.
async fn confirm_data_loss(
    master: &Api,
    agent: &Agent,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    volume::confirm_leaving(master, &agent.id, confirmation).await?;
    let details = super::details(master, agent).await?;
    let volumes = Vec::from_iter(details.volumes().map(reservations::name));
    if volumes.is_empty() {
        return Ok(());
    }
    let (host, volumes) = (&agent.hostname, volumes.join(", "));
    let concern =
        format!("--gone gives up the data in the persistent volumes on {host}: {volumes}");
    let answer = confirmation.ask_or_warn(&concern);
    answer.map_err(|failure| failure.hint("without --gone, their tasks wait for the agent"))
}

/// Prints the resources in use and what the tasks wait for whenever they change, until the agent is drained.
async fn follow(master: &Api, id: &str, is_gone_then: bool) -> Result<(), Failure> {
    let (mut said, mut waits) = (String::new(), Waits::default());
    loop {
        let agents: Agents =
            outlast(async || master.get(&format!("/slaves?slave_id={id}")).await).await?;
        if agents.recovered_slaves.iter().any(|agent| agent.id == id) {
            // A new master leads, and the drain goes on once the agent has found it.
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        let Some(agent) = agents.find(id) else {
            return match is_gone_then {
                true => {
                    outln!("agent {id} is drained and gone");
                    Ok(())
                }
                false => Err(Failure::new(format!("the master lost agent {id}"))
                    .hint("draining goes on when it is back")),
            };
        };
        match agent.state() {
            State::Drained if !is_gone_then => {
                outln!("agent {id} is drained; `meros agent reactivate {id}` has it offered again");
                return Ok(());
            }
            State::Draining | State::Drained => {}
            other => {
                return Err(Failure::new(format!("agent {id} is {other}, not draining any more")));
            }
        }
        let used = &agent.used_resources;
        let now = format!("still in use: {} cpus, {} MiB", number(used.cpus), number(used.mem));
        if now != said {
            outln!("{now}");
            said = now;
        }
        // Mesos doesn't say.
        if let Ok(answer) = master.get::<Drains>(&format!("/agents/drains?agent_id={id}")).await {
            waits.news(answer).iter().for_each(|line| outln!("{}", escape(line)));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The lines that currently describe a drain.
#[derive(Default)]
pub(super) struct Waits {
    has_shown_deadline: bool,
    lines: BTreeSet<String>,
}

impl Waits {
    /// Those of one agent's drain that weren't true before.
    pub(super) fn news(&mut self, answer: Drains) -> Vec<String> {
        let Some(drain) = answer.drains.first() else { return Vec::new() };
        let tasks = drain
            .tasks
            .iter()
            .map(|task| format!("  {} ({}): {}", task.name, task.framework, task.waits_for));
        let away = (!drain.connected).then(|| "  the agent is not connected".to_owned());
        let lines: BTreeSet<_> = tasks.chain(away).collect();
        let mut news = Vec::new();
        let left = drain.remaining_seconds.ceil() as u64;
        if left > 0 && !lines.is_empty() && !std::mem::replace(&mut self.has_shown_deadline, true) {
            let left = spans::text(Duration::from_secs(left));
            news.push(format!("what is still there in {left} is killed"));
        }
        news.extend(lines.difference(&self.lines).cloned());
        self.lines = lines;
        news
    }
}
