//! Executors on the bench: what they are asked to be, and how they speak.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use meros_agent_core::effect::{Effect, ToMaster};
use meros_agent_core::executors::talk::{
    Answer, Call, FromExecutor, Refusal, Reported, ToExecutor,
};
use meros_agent_core::executors::{ExecutorKey, TasksForExecutor};
use meros_agent_core::exit::Exit;
use meros_agent_core::input::{FromMaster, Input};
use meros_agent_core::task::{TaskKey, TaskSpec};
use meros_agent_core::view::View;
use meros_proto::caller::Caller;
use meros_proto::ids::{ContainerId, ExecutorId, TaskId};
use meros_proto::resources::ReservationFormat;
use meros_proto::time::Timestamp;
use meros_proto::v1;
use meros_proto::v1::TaskState;
use meros_proto::v1::executor_info::Type;
use meros_proto::v1::framework_info::capability::Type as Capability;
use meros_proto::v1::task_status::Source;
use meros_proto::wire::{self, Encoding};

use crate::bench::{Bench, framework, resources, task};

pub(crate) fn custom() -> v1::ExecutorInfo {
    let command = v1::CommandInfo { value: Some("./run".to_owned()), ..Default::default() };
    v1::ExecutorInfo {
        r#type: Some(Type::Custom as i32),
        command: Some(command),
        executor_id: Some(executor_key().executor.to_proto()),
        ..Default::default()
    }
}

pub(crate) fn default() -> v1::ExecutorInfo {
    v1::ExecutorInfo { r#type: Some(Type::Default as i32), command: None, ..custom() }
}

pub(crate) fn executor_key() -> ExecutorKey {
    let framework = framework(&[]).id;
    ExecutorKey { framework, executor: ExecutorId::parse("e").expect("an id") }
}

pub(crate) fn uuid(number: u8) -> [u8; 16] {
    [number; 16]
}

/// What an executor says of a task, under a uuid of this number.
pub(crate) fn said(task: &str, state: TaskState, number: u8) -> Reported {
    said_under(task, state, uuid(number))
}

/// The same under any uuid.
pub(crate) fn said_under(task: &str, state: TaskState, uuid: [u8; 16]) -> Reported {
    let status = v1::TaskStatus {
        task_id: Some(v1::TaskId { value: Some(task.to_owned()) }),
        state: Some(state as i32),
        source: Some(Source::Executor as i32),
        uuid: Some(Bytes::copy_from_slice(&uuid)),
        ..Default::default()
    };
    Reported::of(&status, Timestamp::from_millis(1_700_000_000_000)).expect("a valid status")
}

/// The live tasks of the only executor.
pub(crate) fn executor_tasks(view: &View) -> Vec<String> {
    assert_eq!(view.executors.len(), 1);
    view.tasks.iter().map(|task| task.spec.key.task.to_string()).collect()
}

impl Bench {
    /// Sends tasks for an executor; the first one's key.
    pub(crate) fn run_in(
        &mut self,
        executor: v1::ExecutorInfo,
        tasks: &[&str],
        is_group: bool,
        executor_lives: bool,
    ) -> TaskKey {
        let key = TaskKey {
            framework: executor_key().framework,
            task: TaskId::parse(tasks[0]).expect("an id"),
        };
        match is_group {
            true => {
                let order = order(executor, tasks, true, executor_lives);
                self.hear(order);
            }
            false => {
                for task in tasks {
                    let order = order(executor.clone(), &[task], false, executor_lives);
                    self.hear(order);
                }
            }
        }
        key
    }

    /// The container of the executor that was asked for.
    pub(crate) fn launched_executor(&mut self) -> ContainerId {
        let launches = self.pick(|effect| match effect {
            Effect::LaunchExecutor(launch) => Ok(launch.container),
            other => Err(Box::new(other)),
        });
        launches.into_iter().next_back().expect("a launch")
    }

    /// The containers of tasks that were asked for.
    pub(crate) fn all_launched(&mut self) -> Vec<ContainerId> {
        self.pick(|effect| match effect {
            Effect::Launch(launch) => Ok(launch.container),
            other => Err(Box::new(other)),
        })
    }

    /// The container of the only executor, by the log.
    pub(crate) fn executor_container(&self) -> ContainerId {
        let mut containers = self.log.iter().filter_map(|record| match record {
            meros_agent_core::Record::Executor { container, .. } => Some(container.clone()),
            _ => None,
        });
        containers.next_back().expect("an executor")
    }

    /// What was told over a stream.
    pub(crate) fn events(&mut self, from: u64) -> Vec<ToExecutor> {
        self.pick(|effect| match effect {
            Effect::ToExecutor { stream, event } if stream == from => Ok(event),
            other => Err(Box::new(other)),
        })
    }

    /// How executors ended, as the master was told.
    pub(crate) fn exits(&mut self) -> Vec<Exit> {
        self.pick(|effect| match effect {
            Effect::ToMaster { message: ToMaster::ExecutorExited { exit, .. }, .. } => Ok(exit),
            other => Err(Box::new(other)),
        })
    }

    pub(crate) fn subscribe(
        &mut self,
        stream: u64,
        tasks: &[&str],
        updates: &[Reported],
    ) -> Result<(), Refusal> {
        let tasks = tasks.iter().map(|id| TaskId::parse(id).expect("an id")).collect();
        self.call(Call::Subscribe { stream, tasks, updates: updates.to_vec() })
    }

    pub(crate) fn say(&mut self, reported: Reported) -> Result<(), Refusal> {
        self.call(Call::Update(reported))
    }

    pub(crate) fn send_message(&mut self, data: Bytes) -> Result<(), Refusal> {
        self.call(Call::Message(data))
    }

    fn call(&mut self, call: Call) -> Result<(), Refusal> {
        let taken = Arc::new(Mutex::new(None));
        let taker = Arc::clone(&taken);
        let answer =
            Answer::new(move |answer| *taker.lock().expect("nobody panics") = Some(answer));
        self.tell(Input::Executor(Box::new(FromExecutor {
            caller: Caller::default(),
            from: executor_key(),
            call,
            answer,
        })));
        let answers = self.pick(|effect| match effect {
            Effect::Answer(answer, result) => Ok((answer, result)),
            other => Err(Box::new(other)),
        });
        answers.into_iter().for_each(|(answer, result)| answer.send(result));
        taken.lock().expect("nobody panics").take().expect("an answer")
    }
}

/// A task with resources for the custom executor, which is there.
pub(crate) fn order_with(task: &str, held: &str) -> FromMaster {
    let held = resources(held).to_protos(ReservationFormat::Refined);
    order_of(custom(), &[task], false, true, |it| it.resources.clone_from(&held))
}

/// What a master says to have tasks run in an executor.
pub(crate) fn order(
    executor: v1::ExecutorInfo,
    tasks: &[&str],
    is_group: bool,
    executor_lives: bool,
) -> FromMaster {
    order_of(executor, tasks, is_group, executor_lives, |_| {})
}

/// The same, with an `edit` of each task.
pub(crate) fn order_of(
    executor: v1::ExecutorInfo,
    tasks: &[&str],
    is_group: bool,
    executor_lives: bool,
    edit: impl Fn(&mut v1::TaskInfo),
) -> FromMaster {
    let framework = framework(&[Capability::PartitionAware]);
    let is_default = executor.r#type() == Type::Default;
    let specs = tasks.iter().map(|id| {
        let plain = task(id);
        let command = plain.command.clone().filter(|_| is_default);
        let executor = Some(Box::new(executor.clone()));
        let mut info = v1::TaskInfo { executor, command, resources: Vec::new(), ..plain };
        edit(&mut info);
        let encoded = Bytes::from(wire::encode(Encoding::Protobuf, &info));
        TaskSpec::parse(framework.id.clone(), encoded).expect("a valid task")
    });
    let tasks: Vec<TaskSpec> = specs.collect();
    FromMaster::RunInExecutor(Box::new(TasksForExecutor {
        framework,
        tasks,
        is_group,
        executor_lives,
    }))
}

/// A subscription whose answer nobody waits for.
pub(crate) fn subscription(stream: u64, tasks: Vec<TaskId>, updates: Vec<Reported>) -> Input {
    unanswered(Call::Subscribe { stream, tasks, updates })
}

/// An update, likewise.
pub(crate) fn news(reported: Reported) -> Input {
    unanswered(Call::Update(reported))
}

fn unanswered(call: Call) -> Input {
    let answer = Answer::new(|_| {});
    Input::Executor(Box::new(FromExecutor {
        caller: Caller::default(),
        from: executor_key(),
        call,
        answer,
    }))
}
