//! Holds claims back after a restore or recovery of the masters, until the agents have reported their disks.
//!
//! A row of the store has the registry's mark of the last loss that was surveyed, so a new leader goes on with an
//! unfinished survey. Agents without volumes report nothing: for them it suffices that
//! they have been connected.
//!
//! No task gets any volume in the first 10 seconds. If a copy was replaced while its agent was
//! away, and the newer copy's agent reports later than that, a task may get the old copy. The
//! volume is then blocked, and both copies are kept.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use meros_master_core::{Answer, Input};
use meros_master_term::Term;
use meros_master_term::known_agents::is_known;
use meros_master_term::log::raft::Registry;
use meros_master_term::objects::ObjectError;
use meros_objects::{Key, Object};
use meros_proto::ids::AgentId;
use meros_runtime::clock::Clock;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::info;

const ROW: &str = "volume-survey/1";
/// No claim is granted for so long. Agents that joined after the backup are known only once they have called.
const LISTENING: Duration = Duration::from_secs(10);
/// From an agent's registration to the end of its report.
const REPORT_TIME: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Default)]
pub(super) struct Survey(watch::Sender<Progress>);

#[derive(Debug, Default)]
struct Progress {
    phase: Phase,
    /// The agents of the registry that haven't been connected.
    absent: BTreeSet<AgentId>,
    /// A volume that a user has created since then is meant to be empty.
    began: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    #[default]
    Unknown,
    Listening,
    /// Only volumes without data wait.
    Waiting,
    Over,
}

impl Survey {
    /// Whether the masters may have lost changes that an agent has yet to report.
    pub(super) async fn is_open(&self) -> bool {
        self.reach(Phase::Listening).await;
        self.0.borrow().phase < Phase::Over
    }

    /// Waits until claims are granted at all. Refuses one that would start a volume empty too early.
    pub(super) async fn admit_claim(&self, term: &Term, key: &Key) -> Result<(), ObjectError> {
        self.reach(Phase::Waiting).await;
        let volume = term.objects.read(|it| it.table.get(key).cloned());
        let progress = self.0.borrow();
        // Times in this format sort as text.
        let is_known =
            |it: &Object| it.volume_status().generation > 0 || it.created > progress.began;
        if progress.phase == Phase::Over || volume.is_some_and(|volume| is_known(&volume)) {
            return Ok(());
        }
        Err(match progress.absent.first() {
            None => ObjectError::Unavailable("agents are still reporting their volumes".to_owned()),
            Some(agent) => ObjectError::Conflict(format!(
                "the masters were restored, and the agent {agent} may have data of the {key}: start that agent, \
                 or remove it with `meros agent remove`. To start empty, create the volume anew with `meros volume create`"
            )),
        })
    }

    /// Returns when the survey is over, or none is due.
    pub(super) async fn run(&self, term: &Term) {
        while self.survey_if_due(term).await.is_err() {
            sleep(PAUSE).await;
        }
        self.0.send_modify(|progress| progress.phase = Phase::Over);
    }

    async fn reach(&self, phase: Phase) {
        // The sender is here.
        let _ = self.0.subscribe().wait_for(|progress| progress.phase >= phase).await;
    }

    async fn survey_if_due(&self, term: &Term) -> Result<(), ObjectError> {
        let read = term.masters.read_state(|registry| {
            let state = registry.state();
            let agents = state.admitted().keys().chain(state.unreachable().map(|it| it.0));
            (state.loss_mark() > 0)
                .then(|| (state.loss_mark(), BTreeSet::from_iter(agents.cloned())))
        });
        let Ok(Some((mark, absent))) = read else { return Ok(()) };
        let (objects, mark) = (&term.objects, mark.to_string().into_bytes());
        objects.catch_up().await?;
        let surveyed = objects.store().latest(ROW).await?.is_some_and(|row| row.value == mark);
        if surveyed {
            return Ok(());
        }
        info!("the masters were restored or recovered: new volumes wait for the agents' reports");
        let began = Clock::start().now().wall.to_string();
        self.0.send_replace(Progress { phase: Phase::Listening, absent, began });
        let listen = async {
            sleep(LISTENING).await;
            self.0.send_modify(|progress| progress.phase = Phase::Waiting);
        };
        tokio::join!(listen, self.wait_for_agents(term));
        let record = objects.change(|transaction| {
            transaction.put_row(ROW.to_owned(), mark.clone());
            Ok(())
        });
        record.await.map(drop)
    }

    async fn wait_for_agents(&self, term: &Term) {
        let mut changes = pin!(term.connections.changes.stream(CancellationToken::new()));
        let Ok(mut departures) = term.masters.read_state(Registry::departures) else { return };
        loop {
            let view = term.ask(false, |reply| Input::ViewWithoutTasks { reply }).await;
            let Ok(Answer::View(snapshot)) = view else {
                sleep(PAUSE).await;
                continue;
            };
            let mut absent = self.0.borrow().absent.clone();
            for agent in snapshot.agents.iter().filter(|agent| agent.connected) {
                absent.remove(&agent.id);
            }
            absent.retain(|id| {
                term.masters.read_state(|it| is_known(it, id.as_str())).unwrap_or(true)
            });
            let is_complete = absent.is_empty();
            self.0.send_modify(|progress| progress.absent = absent);
            if is_complete {
                return sleep(REPORT_TIME).await;
            }
            // One view covers all agents that register meanwhile.
            sleep(PAUSE).await;
            tokio::select! {
                _ = changes.next() => {}
                _ = departures.changed() => {}
            }
        }
    }
}
