//! An operator wants the agent empty, or gone.

use meros_agent_core::Record;
use meros_agent_core::exit::Exit;
use meros_agent_core::input::{Found, FromMaster};
use meros_proto::v1;
use meros_proto::v1::TaskState::{self, TaskGoneByOperator, TaskKilled, TaskKilling};
use meros_proto::v1::framework_info::capability::Type as Capability;
use meros_proto::v1::task_status::Reason;

use crate::bench::{Bench, SECOND, framework, span, task};

fn with_grace(id: &str, seconds: u32) -> v1::TaskInfo {
    let kill_policy = v1::KillPolicy { grace_period: Some(span(seconds * SECOND)) };
    v1::TaskInfo { kill_policy: Some(kill_policy), ..task(id) }
}

#[test]
fn draining_ends_each_task_within_its_own_grace_or_the_operators() {
    for (max, graces) in [(None, [2, 30]), (Some(5), [2, 5]), (Some(0), [0, 0])] {
        let mut bench = Bench::registered();
        bench.started(with_grace("short", 2));
        bench.started(with_grace("long", 30));
        let max_grace = max.map(|seconds| seconds * SECOND);
        bench.hear(FromMaster::Drain { max_grace, for_good: false });
        let mut kills = bench.kills();
        kills.sort();
        assert_eq!(kills, graces.map(|seconds| seconds * SECOND), "{max:?}");
    }
}

#[test]
fn draining_one_framework_spares_the_tasks_of_others() {
    let mut bench = Bench::registered();
    bench.started(with_grace("t", 30));
    let drain = |framework| FromMaster::DrainFramework {
        framework,
        max_grace: Some(SECOND),
        for_good: false,
    };
    bench.hear(drain(meros_proto::ids::FrameworkId::parse("another").unwrap()));
    assert!(bench.kills().is_empty());
    bench.hear(drain(framework(&[]).id));
    assert_eq!(bench.kills(), [SECOND]);
}

#[test]
fn an_agent_tells_how_it_is_drained_until_it_is_empty() {
    let mut bench = Bench::registered();
    assert_eq!(bench.view().draining, None);
    let (_, container) = bench.started(task("t"));
    bench.acknowledge_all();
    let drain = || FromMaster::Drain { max_grace: Some(5 * SECOND), for_good: true };
    bench.hear(drain());
    let told = bench.view().draining.expect("it is being drained");
    assert_eq!((told.max_grace, told.for_good), (Some(5 * SECOND), true));
    bench.pass_in_touch(SECOND);
    bench.register(1);
    assert_eq!(bench.view().draining, None, "it may have been called off meanwhile");
    bench.hear(drain());
    assert_eq!(bench.view().draining, Some(told), "it began when it did");
    bench.exit(&container, Exit::Signal(15));
    bench.acknowledge_all();
    assert_eq!(bench.view().draining, None);
    bench.started(task("later"));
    assert_eq!(bench.view().draining, None, "that was before");
}

#[test]
fn the_ends_of_drained_tasks_say_why() {
    let (aware, killing) = (Capability::PartitionAware, Capability::TaskKillingState);
    for (capabilities, for_good, states) in [
        (vec![], false, vec![TaskKilled]),
        (vec![], true, vec![TaskKilled]),
        (vec![aware, killing], false, vec![TaskKilling, TaskKilled]),
        (vec![aware, killing], true, vec![TaskKilling, TaskGoneByOperator]),
    ] {
        let mut bench = Bench::registered();
        bench.run_for(framework(&capabilities), task("t"));
        let container = bench.launched();
        bench.start(&container);
        bench.acknowledge_all();
        bench.hear(FromMaster::Drain { max_grace: None, for_good });
        bench.exit(&container, Exit::Signal(15));
        let heard = bench.acknowledge_all();
        let statuses = heard.iter().map(|update| &update.update.status);
        let told: Vec<TaskState> = statuses.clone().map(|status| status.state).collect();
        assert_eq!(told, states, "{capabilities:?}, for good: {for_good}");
        assert!(statuses.clone().all(|status| status.reason == Some(Reason::AgentDraining)));
    }
}

#[test]
fn an_agent_that_restarts_while_it_is_drained_still_knows_why_its_tasks_end() {
    let mut bench = Bench::registered();
    let (_, container) = bench.started(task("t"));
    bench.acknowledge_all();
    bench.hear(FromMaster::Drain { max_grace: None, for_good: true });
    let exit = Found::Exited { exit: Exit::Signal(15), overrun: None };
    let mut next = Bench::recovered(bench.log, vec![(container, exit)]);
    next.register(1);
    let heard = next.acknowledge_all();
    let status = &heard.last().expect("its end is told").update.status;
    assert_eq!((status.state, status.reason), (TaskGoneByOperator, Some(Reason::AgentDraining)));
}

#[test]
fn an_agent_that_is_sent_away_ends_its_tasks_and_starts_as_a_new_one() {
    for is_registered in [true, false] {
        let mut bench = Bench::registered();
        let (_, container) = bench.started(task("t"));
        if !is_registered {
            bench.tell(meros_agent_core::Input::LinkUp { session: 1 });
        }
        bench.hear(FromMaster::Shutdown { reason: "agent m-S0 was marked gone".to_owned() });
        assert_eq!(bench.kills().len(), 1);
        bench.tell(meros_agent_core::Input::LinkDown { session: 1 });
        bench.exit(&container, Exit::Signal(15));
        assert_eq!(bench.stopped(), Some(Ok(())));
        assert_eq!(bench.log.last(), Some(&Record::Left));
        let next = Bench::restarted(bench.log).agent.records();
        assert!(matches!(&next[..], [Record::Booted(_)]), "{next:?}");
    }
}
