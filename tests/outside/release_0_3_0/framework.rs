//! A framework on each level of the SDK, with a store of its own. Frozen.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use meros_proto::ids::TaskId;
use meros_proto::resources::{Resources, Role};
use meros_proto::v1::{self, TaskState};
use meros_proto::wire::Encoding;
use meros_sdk::driver::{
    CallFailed, CallFailure, Credential, Driver, Event, Options, SendError, Subscribed, Update,
};
use meros_sdk::matching::{Fit, Reason, Want};
use meros_sdk::offers::{Offer, Policy};
use meros_sdk::reconcile::Pace;
use meros_sdk::run_command::{Command, Outcome, RunCommandError, run_command};
use meros_sdk::scheduler::{Cluster, Handler, HandlerResult, RunError, Scheduler, command_task};
use meros_sdk::state::{Change, Expect, File, Row, StateError, StateStore, Transaction};
use meros_sdk::testing::FakeMaster;

const RUN: [TaskState; 2] = [TaskState::TaskRunning, TaskState::TaskFinished];

/// Runs one task, and notes why it passed over offers.
#[derive(Default)]
struct OneTask {
    is_launched: bool,
    objections: Vec<String>,
}

impl Handler for OneTask {
    async fn offers(&mut self, cluster: &mut Cluster, offers: Vec<Offer>) -> HandlerResult {
        let resources = Resources::parse("cpus:1;mem:64", &Role::star())?;
        let want = Want { role: None, resources, ports: 0, constraints: Vec::new() };
        for offer in offers {
            match want.try_offer(&offer, &[]) {
                Ok(_) if self.is_launched => {}
                Ok(Fit { resources, ports: _ }) => {
                    let task = command_task(&TaskId::parse("one")?, &offer, &resources, "true");
                    cluster.launch(offer, vec![task]).await?;
                    self.is_launched = true;
                }
                Err(reasons) => self.objections.extend(reasons.into_iter().map(objection)),
            }
        }
        cluster.want(u64::from(!self.is_launched));
        Ok(())
    }

    async fn update(&mut self, cluster: &mut Cluster, status: &v1::TaskStatus) -> HandlerResult {
        if status.state() == TaskState::TaskFinished {
            cluster.finish();
        }
        Ok(())
    }
}

fn objection(reason: Reason) -> String {
    match reason {
        Reason::Void => "void".to_owned(),
        Reason::Role { wanted, offered: _ } => wanted.to_string(),
        Reason::NotEnough { name, wanted: _, offered: _ } => name.to_string(),
        Reason::NotFound { wanted } => wanted,
        Reason::Ports { wanted: _, offered: _ } => "ports".to_owned(),
        Reason::Constraint { constraint, value: _ } => constraint,
    }
}

/// The last revision, and the rows.
#[derive(Debug, Default)]
struct OwnStore(Mutex<(u64, BTreeMap<String, Row>)>);

impl StateStore for OwnStore {
    fn get(&self, key: &str) -> Result<Option<Row>, StateError> {
        Ok(self.0.lock().unwrap().1.get(key).cloned())
    }

    fn list(&self, prefix: &str) -> Result<Vec<Row>, StateError> {
        let rows = &self.0.lock().unwrap().1;
        Ok(rows.values().filter(|row| row.key.starts_with(prefix)).cloned().collect())
    }

    fn commit(&self, transaction: Transaction) -> Result<u64, StateError> {
        let (revision, rows) = &mut *self.0.lock().unwrap();
        for change in transaction.changes() {
            let found = rows.get(change.key()).map(|row| row.version);
            let holds = match change.expect() {
                Expect::Any => true,
                Expect::Absent => found.is_none(),
                Expect::Version(version) => found == Some(version),
            };
            if !holds {
                return Err(StateError::Conflict { key: change.key().to_owned(), found });
            }
        }
        *revision += 1;
        for change in transaction.changes().iter().cloned() {
            match change {
                Change::Put { key, value, expect: _ } => {
                    rows.insert(key.clone(), Row { key, value, version: *revision })
                }
                Change::Delete { key, expect: _ } => rows.remove(&key),
            };
        }
        Ok(*revision)
    }
}

fn may_retry(error: &RunError) -> bool {
    match error {
        RunError::Address(_) | RunError::Role(_) | RunError::Refused(_) | RunError::Removed(_) => {
            false
        }
        RunError::Store(error) => match error {
            StateError::Conflict { key: _, found: _ }
            | StateError::InUse(_)
            | StateError::LeaseEnded(_)
            | StateError::OutOfReach(_)
            | StateError::Unreachable { master: _, why: _ } => true,
            StateError::Key(_)
            | StateError::NotOurs { path: _, kind: _, why: _ }
            | StateError::Format { path: _, found: _, writer: _, known: _ }
            | StateError::Refused(_)
            | StateError::NoStore
            | StateError::Io { path: _, doing: _, source: _ }
            | StateError::Storage { doing: _, why: _ } => false,
        },
    }
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(120), work).await.expect("it ends")
}

/// Makes an offer that is too small, and one that fits.
async fn offer_twice(master: &FakeMaster) {
    master.run_tasks(&RUN);
    master.subscribed().await;
    master.offer("small", "agent-1", "cpus:0.05;mem:1024");
    master.offer("large", "agent-2", "cpus:4;mem:1024");
}

#[tokio::test]
async fn a_command_runs() {
    let master = FakeMaster::start().await;
    let (address, command) =
        (master.address(), Command { cmd: "true".into(), cpus: 1.0, mem: 32.0 });
    let both = async { tokio::join!(run_command(&address, command), offer_twice(&master)).0 };
    match in_time(both).await {
        Ok(Outcome { state, message: _, exit_code, hostname, sandbox: _ }) => {
            assert_eq!((state, exit_code, &*hostname), (RUN[1], Some(0), "agent-2"));
        }
        Err(RunCommandError::Amount { what, amount }) => panic!("{amount} {what}"),
        Err(RunCommandError::Run(error)) => panic!("{error}"),
    }
}

#[tokio::test]
async fn a_scheduler_runs_with_its_own_store() {
    let (master, mut handler) = (FakeMaster::start().await, OneTask::default());
    let mut scheduler = Scheduler::with_store(&master.address(), "outside", OwnStore::default());
    let second = Duration::from_secs(1);
    scheduler.policy = Policy {
        hold_for: 60 * second,
        refuse_for: second,
        refuse_idle_for: second,
        jitter: 0.0,
        revive_every: second,
        revive_burst: 1,
    };
    scheduler.pace =
        Pace { chunk: 10, retry_first: second, retry_last: second, every: 600 * second };
    let both = async { tokio::join!(scheduler.run(&mut handler), offer_twice(&master)).0 };
    in_time(both).await.unwrap();
    assert_eq!((handler.is_launched, handler.objections), (true, vec!["cpus".to_owned()]));
}

#[test]
fn a_file_in_use_is_worth_another_try() {
    let folder = tempfile::tempdir().unwrap();
    let open = |kind| File::open(folder.path().join("state"), kind).map_err(RunError::from);
    let first = open("outside").unwrap();
    assert!(may_retry(&open("outside").unwrap_err()));
    drop(first);
    assert!(!may_retry(&open("other").unwrap_err()));
}

#[tokio::test]
async fn the_driver_delivers_events() {
    let master = FakeMaster::start().await;
    let (user, name) = (Some("nobody".to_owned()), Some("outside".to_owned()));
    let options = Options {
        masters: vec![master.address()],
        framework: v1::FrameworkInfo { user, name, ..Default::default() },
        encoding: Encoding::Json,
        suppressed_roles: Vec::new(),
        offer_constraints: None,
        credential: Some(Credential { principal: "ann".to_owned(), secret: "s3cret".to_owned() }),
        missed_heartbeats: 2,
        election_timeout: Duration::from_secs(1),
        subscribe_timeout: Duration::from_secs(60),
        call_queue: 16,
        event_queue: 16,
        seed: None,
    };
    let (calls, mut events) = Driver::start(options).unwrap();
    let mut states = Vec::new();
    while let Some(event) = in_time(events.next()).await {
        match event {
            Event::Subscribed(Subscribed {
                framework_id: _,
                master_info: _,
                master: _,
                heartbeat_interval: _,
                again: _,
            }) => master.update("one", "agent-1", TaskState::TaskRunning),
            Event::Update(Update { status, ack }) => {
                states.push(status.state());
                match calls.acknowledge(ack.unwrap()) {
                    Ok(()) | Err(SendError::Disconnected | SendError::Ended) => calls.stop(),
                    Err(SendError::Full) => panic!("it is the only call"),
                }
            }
            Event::CallFailed(failed) => {
                let CallFailed { call: _, why } = *failed;
                match why {
                    CallFailure::Refused { status, message } => panic!("{status}: {message}"),
                    CallFailure::Unanswered(_) => {}
                }
            }
            Event::Error { message } | Event::Removed { message } => panic!("{message}"),
            Event::Disconnected { why: _, renewing: _, unanswered_calls: _ }
            | Event::Offers(_)
            | Event::Rescind(_)
            | Event::InverseOffers(_)
            | Event::RescindInverse(_)
            | Event::OperationUpdate(_)
            | Event::Message { agent: _, executor: _, data: _ }
            | Event::Failure { agent: _, executor: _, status: _ }
            | Event::Unknown(_) => {}
        }
    }
    assert_eq!(states.first(), Some(&TaskState::TaskRunning));
}
