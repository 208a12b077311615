//! Runs the framework on a real master and real agents.

use meros_sdk::testing::{LocalCluster, wait_for};

#[test]
fn workers_outlast_crashes_and_leave_a_lost_agent() {
    let mut cluster = LocalCluster::start(1);
    let mut framework = cluster.start_program(&[env!("CARGO_BIN_EXE_starter")]);
    let workers =
        wait_for("two workers", || Some(cluster.running("worker")).filter(|it| it.len() == 2));

    framework.kill();
    cluster.master.start();
    let earlier = framework.output().len();
    framework.start();
    wait_for("the new process to know both", || {
        workers.keys().all(|id| framework.output()[earlier..].contains(id)).then_some(())
    });
    assert_eq!(cluster.running("worker"), workers);

    cluster.add_agent("");
    cluster.agents[0].kill();
    wait_for("their replacements", || {
        cluster.running("worker").values().eq(["agent-1"; 2]).then_some(())
    });
}
