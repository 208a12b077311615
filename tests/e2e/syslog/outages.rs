//! The receiver or the agent is away.

use meros_test_kit::until;
use rustix::process::Signal;

use super::{FAILS, WithRsyslog};
use crate::leftovers::processes_of_task;

const ROTATION: [&str; 2] =
    ["--container-log-max-size=16KB", "--container_disk_watch_interval=50ms"];
/// File systems that can't cut a file lose what is written during a rotation.
const AWAIT_ROTATION: &str =
    "until [ -e stdout.1 ] && [ $(wc -c < stdout) -le 16384 ]; do sleep 0.02; done";

fn numbers(last: u32) -> Vec<String> {
    (1..=last).map(|number| number.to_string()).collect()
}

#[tokio::test]
async fn nothing_is_lost_in_the_socket_of_a_dying_receiver_or_in_rotations_without_one() {
    let Some(mut cluster) = WithRsyslog::start().await else { return };
    cluster.rsyslog.start(&cluster.roles.home);
    cluster.start_agent("tcp", &[&ROTATION[..], &["--container-log-max-files=20"]].concat()).await;
    let (paused, dead, done) =
        (cluster.gate("paused"), cluster.gate("dead"), cluster.roles.home.join("done"));
    let command = format!(
        "echo 1; {paused}; seq 2 100; {dead}; seq 101 12000; {AWAIT_ROTATION}; touch {done}; exec sleep 1000"
    );
    cluster.deploy("/talker", &command).await;
    cluster.metric_is("messages", |count| count == 1.0).await;
    cluster.rsyslog.stream_until("/talker", "1").await;
    let before = cluster.agent().process.stderr().len();

    cluster.rsyslog.pause();
    cluster.roles.home.write("paused", "");
    until("bytes in the socket", async || {
        cluster.rsyslog.has_unread_bytes().then_some(()).ok_or("none")
    })
    .await;
    // A receiver that hangs keeps no task from starting, writing and ending.
    let command = "trap 'printf last; exit' TERM; echo first; touch ~; while :; do sleep 0.1; done";
    cluster.deploy("/brief", &command.replace('~', &cluster.roles.home.join("brief"))).await;
    cluster.file_exists("brief").await;
    cluster.remove("/brief").await;
    cluster.rsyslog.kill().await;
    cluster.roles.home.write("dead", "");
    cluster.file_exists("done").await;
    cluster.metric_is("failures", |count| count >= 3.0).await;
    cluster.metric_is("failing", |value| value == 1.0).await;

    cluster.rsyslog.start(&cluster.roles.home);
    assert!(cluster.rsyslog.lines_until("/talker", "12000").await == numbers(12_000));
    assert_eq!(cluster.rsyslog.lines_until("/brief", "last").await, ["first", "last"]);
    cluster.metric_is("failing", |value| value == 0.0).await;
    let log = until("the news of its return", async || {
        let log = cluster.agent().process.stderr().split_off(before);
        if log.split_once(FAILS).is_some_and(|it| it.1.contains("forwarded again")) {
            Ok(log)
        } else {
            Err(log)
        }
    })
    .await;
    assert_eq!(log.matches(FAILS).count(), 1, "{log}");
    cluster.stop(&[], None).await;
}

#[tokio::test]
async fn an_agent_goes_on_after_a_crash_without_gaps_and_after_a_restart_without_repeats() {
    let Some(mut cluster) = WithRsyslog::start().await else { return };
    cluster.start_agent("tcp", &[]).await;
    let [crashed, stopped] = ["crashed", "stopped"].map(|name| cluster.gate(name));
    let early = cluster.roles.home.join("early");
    cluster.deploy("/early", &format!("echo early; touch {early}; exec sleep 1000")).await;
    cluster.file_exists("early").await;
    let command = format!("echo 1; {crashed}; echo 2; {stopped}; echo 3; exec sleep 1000");
    cluster.deploy("/talker", &command).await;
    let once = cluster.roles.home.join("once");
    let command = format!("mkdir {once} || exec sleep 1000; echo first; {crashed}; printf last");
    let ending = cluster.deploy("/ending", &command).await;
    cluster.remove("/early").await;
    cluster.file_exists("once").await;

    cluster.end_agent(Signal::KILL).await;
    cluster.roles.home.write("crashed", "");
    until("the task's end", async || {
        processes_of_task(&ending).is_empty().then_some(()).ok_or("it runs")
    })
    .await;
    cluster.rsyslog.start(&cluster.roles.home);
    cluster.start_agent("tcp", &[]).await;
    assert_eq!(cluster.rsyslog.lines_until("/early", "early").await, ["early"]);
    assert_eq!(cluster.rsyslog.lines_until("/ending", "last").await, ["first", "last"]);
    assert_eq!(cluster.rsyslog.lines_until("/talker", "2").await, numbers(2));

    cluster.metric_is("tasks_waiting", |count| count == 0.0).await;
    cluster.end_agent(Signal::TERM).await;
    cluster.roles.home.write("stopped", "");
    cluster.start_agent("tcp", &[]).await;
    cluster.rsyslog.stream_until("/talker", "3").await;
    let of_talker = cluster.rsyslog.messages().into_iter().filter(|it| it.app == "/talker");
    assert_eq!(Vec::from_iter(of_talker.map(|it| it.text)), numbers(3));
    let stored = cluster.roles.home.join("agent-1/syslog-v1.json");
    until("that ended tasks are forgotten", async || {
        let text = std::fs::read_to_string(&stored).expect("it is replaced in one step");
        if text.contains("/early") || text.contains(&ending) { Err(text) } else { Ok(()) }
    })
    .await;
    cluster.stop(&[], None).await;
}

#[tokio::test]
async fn output_that_rotation_has_deleted_is_reported_and_the_rest_is_sent() {
    let Some(mut cluster) = WithRsyslog::start().await else { return };
    cluster.start_agent("tcp", &[&ROTATION[..], &["--container-log-max-files=1"]].concat()).await;
    let done = cluster.roles.home.join("done");
    let command = format!(
        "seq 6000; {AWAIT_ROTATION}; seq 6001 12000; until cat stdout.1 stdout | grep -qx 12000; do sleep 0.02; done; \
         {AWAIT_ROTATION}; touch {done}; exec sleep 1000"
    );
    cluster.deploy("/talker", &command).await;
    cluster.file_exists("done").await;
    cluster.metric_is("failing", |value| value == 1.0).await;
    cluster.rsyslog.start(&cluster.roles.home);
    let lines = cluster.rsyslog.lines_until("/talker", "12000").await;
    // The first line may have lost its beginning.
    assert!(lines.len() > 2_000 && numbers(12_000).ends_with(&lines[1..]), "{} lines", lines.len());
    let notice = "rotation deleted a part of stdout before it was forwarded";
    let found = cluster.rsyslog.stream_until("/talker", notice).await.remove(0);
    assert_eq!([found.stream, found.priority], ["meros", "user.warning"]);
    cluster.metric_is("gaps", |count| count == 1.0).await;
    cluster.stop(&["deleted before it was forwarded"], None).await;
}

#[tokio::test]
async fn a_quiet_task_does_not_wait_for_the_backlog_of_a_noisy_one() {
    let Some(mut cluster) = WithRsyslog::start().await else { return };
    cluster.start_agent("tcp", &[]).await;
    for (name, command) in [("noisy", "seq 20000"), ("quiet", "echo hello")] {
        let script = format!(
            "{command}; until [ -s stdout ]; do sleep 0.02; done; touch {}; exec sleep 1000",
            cluster.roles.home.join(name)
        );
        cluster.deploy(&format!("/{name}"), &script).await;
        cluster.file_exists(name).await;
    }
    cluster.metric_is("tasks_waiting", |count| count == 2.0).await;
    cluster.rsyslog.start(&cluster.roles.home);
    assert!(cluster.rsyslog.lines_until("/noisy", "20000").await == numbers(20_000));
    let place = cluster.rsyslog.messages().iter().position(|message| message.app == "/quiet");
    assert!(place.is_some_and(|place| place < 1_000), "{place:?}");
    cluster.stop(&[], None).await;
}
