//! The core, its rows, and a master with one agent of 4 CPUs.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use meros_batch_core::notices::Notice;
use meros_batch_core::run::{Parameters, RunId, RunInfo};
use meros_batch_core::{Batch, Effect, Input, Millis, Refusal};
use meros_objects::{Event, Object, Table};
use meros_placement::{Agent, Offer};
use meros_proto::ids::TaskId;
use meros_proto::machine::{Core, Outputs};
use meros_proto::resources::{Resources, Role};
use meros_proto::task_state::is_terminal;
use meros_proto::time::{Mono, Now, Timestamp};
use meros_proto::v1::task_status::Reason;
use meros_proto::v1::{TaskInfo, TaskState};
use meros_service_core::{Call, ClaimWrite, MasterEvent, ObjectEvent, TaskUpdate};
use serde_json::{Value, json};

/// 2030-01-01T00:00:00Z
pub(crate) const START: Millis = 1_893_456_000_000;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Crash {
    BeforeCommit,
    BeforeEffects,
    AfterEffects,
}

pub(crate) struct World {
    pub(crate) batch: Batch,
    pub(crate) rows: BTreeMap<String, Vec<u8>>,
    /// The wall clock.
    pub(crate) now: Millis,
    /// How far it was moved, unlike the monotonic clock.
    clock_error: Millis,
    pub(crate) clock_warnings: usize,
    /// The state that a launched task reaches by itself.
    pub(crate) launches_as: TaskState,
    /// The agent is dead, and the master doesn't know yet.
    pub(crate) drops_kills: bool,
    /// Every launch that reached the master.
    pub(crate) launched: Vec<Arc<TaskInfo>>,
    /// The last status of each task, until a final one is acknowledged.
    tasks: BTreeMap<TaskId, TaskUpdate>,
    inbox: VecDeque<MasterEvent>,
    is_suppressed: bool,
    wants_list: bool,
    /// They share the 4 CPUs, and one of them is offered in each round.
    pub(crate) offered: VecDeque<&'static str>,
    /// Each offer has so many.
    pub(crate) gpus: u32,
    /// Of the offers.
    pub(crate) role: &'static str,
    /// The agents that the master lists.
    pub(crate) listed: Vec<&'static str>,
    /// Sent, and not answered.
    pub(crate) notices: Vec<Notice>,
    /// The masters'.
    pub(crate) objects: Table,
}

fn clock(now: Millis, error: Millis) -> Now {
    let mono = Mono::from_nanos((now - error).unsigned_abs() * 1_000_000);
    Now { mono, wall: Timestamp::from_millis(now.unsigned_abs()) }
}

pub(crate) fn agent(id: &str) -> Agent {
    Agent::new(id.parse().unwrap(), &id.replace("agent", "host"), &[], None)
}

impl World {
    pub(crate) fn handle(&mut self, input: Input) {
        self.batch.handle(clock(self.now, self.clock_error), input, &mut Outputs::default());
    }
    pub(crate) fn with(jobs: &[Value]) -> Self {
        let batch = Batch::recover("*", 0, clock(START, 0), []).unwrap();
        let mut world = Self {
            batch,
            rows: BTreeMap::new(),
            now: START,
            clock_error: 0,
            clock_warnings: 0,
            launches_as: TaskState::TaskRunning,
            drops_kills: false,
            launched: Vec::new(),
            tasks: BTreeMap::new(),
            inbox: VecDeque::new(),
            is_suppressed: false,
            wants_list: false,
            offered: ["agent"].into(),
            gpus: 0,
            role: "*",
            listed: vec!["agent"],
            notices: Vec::new(),
            objects: Table::default(),
        };
        world.restart();
        jobs.iter().for_each(|job| world.put(job.clone()).unwrap());
        world.round(None);
        world
    }

    /// Without an id it is `a`; without a task it needs one CPU.
    pub(crate) fn put(&mut self, mut fields: Value) -> Result<(), Refusal> {
        let mut job = json!({"id": "a", "task": {"cmd": "work", "cpus": 1}});
        job.as_object_mut().unwrap().append(fields.as_object_mut().unwrap());
        self.batch.put_job(serde_json::from_value(job).unwrap(), "".into())
    }

    pub(crate) fn start(&mut self, job: &str) -> RunId {
        let (run, _) = self.batch.start_run(job, Parameters::default()).unwrap();
        self.pass(1);
        run
    }

    /// Finished runs, then the others.
    pub(crate) fn runs(&self, job: &str) -> Vec<&RunInfo> {
        let job = self.batch.job(job).unwrap();
        job.history.iter().chain(&job.active).map(|id| &self.batch.run(*id).unwrap().info).collect()
    }

    pub(crate) fn why(&self, run: RunId) -> String {
        let reasons = self.batch.why_waiting(self.batch.run(run).unwrap());
        Vec::from_iter(reasons.iter().map(ToString::to_string)).join("; ")
    }

    pub(crate) fn running(&self) -> Vec<TaskId> {
        self.tasks
            .values()
            .filter(|it| matches!(it.state, TaskState::TaskStarting | TaskState::TaskRunning))
            .map(|it| it.task.clone())
            .collect()
    }

    pub(crate) fn report(&mut self, task: &TaskId, state: TaskState, message: &str) {
        let mut update = TaskUpdate::new(task.clone(), state, message.into());
        (update.agent, update.uuid) = ("agent".parse().ok(), Some(state.as_str_name().into()));
        self.tasks.insert(task.clone(), update.clone());
        self.inbox.push_back(MasterEvent::Status(update));
    }

    pub(crate) fn exit(&mut self, task: &TaskId, code: i32) {
        let state = if code == 0 { TaskState::TaskFinished } else { TaskState::TaskFailed };
        self.report(task, state, &format!("Command exited with status {code}"));
    }

    pub(crate) fn exit_all(&mut self, code: i32) {
        self.running().iter().for_each(|task| self.exit(task, code));
        self.pass(1);
    }

    pub(crate) fn pass(&mut self, seconds: i64) {
        for _ in 0..seconds * 5 {
            self.now += 200;
            self.round(None);
        }
    }

    pub(crate) fn set_clock(&mut self, forward: Millis) {
        self.now += forward;
        self.clock_error += forward;
    }

    /// A new leader takes over.
    pub(crate) fn restart(&mut self) {
        self.batch = self.recovered();
        self.is_suppressed = false;
        self.inbox = [MasterEvent::Registered {
            framework: "f".parse().unwrap(),
            master: "m".into(),
            region: None,
        }]
        .into();
        self.change_object(Event::All(self.objects.all().cloned().collect()));
    }

    pub(crate) fn change_object(&mut self, event: Event) {
        self.objects.apply(&event);
        self.inbox.push_back(MasterEvent::Objects(ObjectEvent::Changed(event)));
    }

    pub(crate) fn recovered(&self) -> Batch {
        Batch::recover("*", 1, clock(self.now, self.clock_error), self.rows.clone()).unwrap()
    }

    pub(crate) fn round(&mut self, crash: Option<Crash>) {
        let mut out = Outputs::default();
        if std::mem::take(&mut self.wants_list) {
            self.handle(Input::Agents(self.listed.iter().copied().map(agent).collect()));
        }
        self.offered.rotate_left(1);
        let offer = (!self.is_suppressed).then(|| MasterEvent::Offers(vec![self.offer()]));
        for event in self.inbox.drain(..).chain(offer) {
            self.batch.handle(clock(self.now, self.clock_error), event.into(), &mut out);
        }
        self.batch.round(clock(self.now, self.clock_error), &mut out);
        for (key, value) in out.records.into_iter().filter(|_| crash != Some(Crash::BeforeCommit)) {
            match value {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
        for effect in
            out.effects.into_iter().filter(|_| matches!(crash, None | Some(Crash::AfterEffects)))
        {
            match effect {
                Effect::Call(call) => self.perform(call),
                Effect::ListAgents => self.wants_list = true,
                Effect::Notify(notice, _) => self.notices.push(*notice),
                Effect::ClockSetBack { .. } => self.clock_warnings += 1,
                Effect::Reply(..) | Effect::Publish(_) => {}
            }
        }
        if crash.is_some() {
            self.restart();
        }
    }

    fn offer(&self) -> Offer {
        let running = self.running();
        let is_running = |task: &&Arc<TaskInfo>| {
            running.contains(&TaskId::from_proto(task.task_id.as_ref()).unwrap())
        };
        let used = self.launched.iter().filter(is_running).flat_map(|task| &task.resources);
        let cpus = used.filter(|it| it.name() == "cpus").map(|it| it.scalar.unwrap().value());
        let free =
            format!("cpus:{:.1};mem:9999;gpus:{}", (4.0 - cpus.sum::<f64>()).max(0.0), self.gpus);
        Offer {
            id: "offer".parse().unwrap(),
            agent: agent(self.offered[0]),
            attributes: Default::default(),
            resources: Resources::parse(&free, &Role::star()).unwrap(),
            role: self.role.into(),
            maintenance: None,
            held_for: None,
        }
    }

    fn perform(&mut self, call: Call) {
        match call {
            Call::Accept { launches, .. } => {
                for task in launches {
                    assert!(
                        self.launched.iter().all(|other| other.task_id != task.task_id),
                        "twice: {task:?}"
                    );
                    self.report(
                        &TaskId::from_proto(task.task_id.as_ref()).unwrap(),
                        self.launches_as,
                        "",
                    );
                    self.launched.push(task);
                }
            }
            Call::Kill { .. } if self.drops_kills => {}
            Call::Kill { task, .. } if self.running().contains(&task) => {
                self.report(&task, TaskState::TaskKilled, "");
            }
            Call::Kill { task, .. } => self.reconcile(task),
            Call::Acknowledge { task, uuid, .. } => self.tasks.retain(|id, last| {
                *id != task || !is_terminal(last.state) || last.uuid.as_ref() != Some(&uuid)
            }),
            Call::Reconcile { tasks } if tasks.is_empty() => {
                self.tasks.clone().into_keys().for_each(|task| self.reconcile(task));
            }
            Call::Reconcile { tasks } => {
                tasks.into_iter().for_each(|(task, _)| self.reconcile(task));
            }
            Call::Claim(ClaimWrite { key, claim, .. }) => self.change_object(match claim {
                Some(claim) => {
                    Event::Put(Arc::new(Object { key, spec: json!(claim), ..Object::default() }))
                }
                None => Event::Remove(key),
            }),
            Call::Revive { .. } => self.is_suppressed = false,
            Call::Suppress { .. } => self.is_suppressed = true,
            Call::Decline { .. }
            | Call::Operate { .. }
            | Call::ChangeRoles { .. }
            | Call::Extension(_)
            | Call::RunCommand { .. }
            | Call::KeepVolumes { .. }
            | Call::ReportReadiness { .. } => {}
        }
    }

    /// The master's answer, without details; after it the agent's repeated update.
    fn reconcile(&mut self, task: TaskId) {
        let last = self.tasks.get(&task).cloned();
        let state = last.as_ref().map_or(TaskState::TaskUnknown, |last| last.state);
        let answer = TaskUpdate {
            reason: Some(Reason::Reconciliation),
            ..TaskUpdate::new(task, state, String::new())
        };
        self.inbox.extend(
            [answer]
                .into_iter()
                .chain(last.filter(|_| is_terminal(state)))
                .map(MasterEvent::Status),
        );
    }
}
