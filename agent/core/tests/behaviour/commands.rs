//! Commands that a framework has run in its tasks.

use meros_agent_core::checks::{Answer, How};
use meros_agent_core::effect::{Effect, ToMaster};
use meros_agent_core::executors::ExecutorKey;
use meros_agent_core::input::{FromMaster, Input};
use meros_proto::extension::{CommandResult, RunCommand};
use meros_proto::ids::{AgentId, ExecutorId, FrameworkId};

use crate::bench::{Bench, task};

fn request(bench: &mut Bench, framework: &FrameworkId, id: &str) {
    let command = RunCommand {
        task_id: "t".into(),
        request_id: id.into(),
        argv: vec!["leave".into()],
        env: vec!["WHY=a=b".into()],
        timeout_millis: 1_000,
    };
    let message = command.wrap(&AgentId::parse("agent").unwrap()).message.unwrap();
    let executor = ExecutorId::from_proto(message.executor_id.as_ref()).unwrap();
    let executor = ExecutorKey { framework: framework.clone(), executor };
    bench.hear(FromMaster::ExecutorMessage { executor, data: message.data.unwrap() });
}

/// Each as `REQUEST: FAILURE`. No command may have been started meanwhile.
fn results(bench: &mut Bench) -> Vec<String> {
    assert_eq!(bench.looks(), []);
    let results = bench.effects().into_iter().filter_map(|effect| match effect {
        Effect::ToMaster { message: ToMaster::ExecutorMessage { executor, data }, .. } => {
            CommandResult::of_message(&executor.executor, &data)
        }
        _ => None,
    });
    results.map(|it| format!("{}: {}", it.request_id, it.failure)).collect()
}

#[test]
fn a_repeated_request_runs_its_command_once_and_gets_the_same_result() {
    let mut bench = Bench::registered();
    let (key, _) = bench.started(task("t"));
    for (id, answer, result) in [
        ("first", Answer::Exited(3), "first: the command exited with status 3"),
        ("second", Answer::Exited(0), "second: "),
    ] {
        request(&mut bench, &key.framework, id);
        let probe = bench.looks().remove(0);
        assert_eq!(probe.how, How::Exec(vec!["leave".into()]));
        assert_eq!(probe.env, [("WHY".to_owned(), "a=b".to_owned())]);
        request(&mut bench, &key.framework, id);
        request(&mut bench, &key.framework, "another");
        assert_eq!(results(&mut bench), [""; 0], "one command runs at a time");
        bench.tell(Input::Checked { probe: probe.id, answer });
        request(&mut bench, &key.framework, id);
        assert_eq!(results(&mut bench), [result; 2]);
    }
}

#[test]
fn a_command_runs_only_in_a_running_task_of_the_same_framework() {
    const REFUSED: [&str; 1] = ["x: the task doesn't run, or can't run commands"];
    let mut bench = Bench::registered();
    let (key, _) = bench.started(task("t"));
    request(&mut bench, &FrameworkId::parse("stranger").unwrap(), "x");
    assert_eq!(results(&mut bench), REFUSED);
    bench.kill(&key, None);
    request(&mut bench, &key.framework, "x");
    assert_eq!(results(&mut bench), REFUSED);
}
