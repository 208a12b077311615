//! Nothing removes what a task has logged, and logging holds up no task.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use meros_test_kit::until_true;
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use crate::fixture::{
    Host, Leave, another_launcher, container, gone, is_root, kill, launcher_pid, shell,
};

fn wait_for(file: &str) -> String {
    format!("until [ -e $WORK/{file} ]; do sleep 0.01; done")
}

fn create(work_dir: &Path, file: &str) {
    fs::write(work_dir.join(file), "").expect("writable");
}

fn numbers(last: u32) -> String {
    (1..=last).map(|number| format!("{number}\n")).collect()
}

async fn finished(host: &mut Host) {
    assert!(Host::exited(host.event().await).1.success());
}

/// Also checks that no pipe is left.
async fn stop(host: Host) {
    let pipes = host.work.path().join("output-v1");
    until_true("the removal of the pipes", async || {
        fs::read_dir(&pipes).expect("it exists").next().is_none()
    })
    .await;
    host.stop().await;
}

#[tokio::test]
async fn opening_an_output_again_removes_nothing() {
    let script = "echo 1; echo 1 >&2; echo 2 >/dev/stdout; echo 2 >/dev/stderr; echo 3 | tee /dev/stderr; \
                  sh -c \"exec >/dev/null; echo 4 >/proc/$$/fd/1\"; : >/dev/fd/1; echo 5 1<>/dev/stdout; \
                  truncate -s 0 /dev/stdout 2>/dev/null; exec >/dev/stdout; echo 6";
    for mut host in Host::all().await {
        fs::set_permissions(host.work.path(), PermissionsExt::from_mode(0o755)).expect("ours");
        let drops = format!("exec setpriv --reuid 1 sh -c '{script}'");
        let cases =
            [("own", None, script), ("user", Some("nobody"), script), ("drops", None, &drops)];
        for (name, user, script) in cases.into_iter().take(if is_root() { 3 } else { 1 }) {
            let mut spec = host.spec(name, shell(script));
            spec.user = user.map(str::to_owned);
            host.containers.launch(spec);
            Host::started(host.event().await);
            finished(&mut host).await;
            let errors = fs::read_to_string(host.sandbox(name).join("stderr")).expect("it exists");
            assert_eq!((host.output(name), errors), (numbers(6), numbers(3)), "{name}");
        }
        stop(host).await;
    }
}

#[tokio::test]
async fn output_is_complete_when_the_end_is_reported_also_beside_a_flood() {
    for mut host in Host::all().await {
        // Its file is emptied all the time, so that the test needs little room.
        host.running("flood", "yes & while sleep 0.05; do : > stdout; done").await;
        for round in 0..10 {
            let name = format!("t{round}");
            host.running(&name, "exec seq 50000").await;
            finished(&mut host).await;
            assert!(host.output(&name) == numbers(50_000), "{name}");
        }
        host.containers.kill(container("flood"), Duration::ZERO);
        Host::exited(host.event().await);
        stop(host).await;
    }
}

#[tokio::test]
async fn what_is_written_without_agent_and_launcher_reaches_the_sandbox() {
    for mut host in Host::all().await {
        let (go, end) = (wait_for("go"), wait_for("end"));
        let script =
            format!("seq 5; {go}; seq 6 1000; touch $WORK/written; {end}; seq 1001 300000");
        host.running("a", &script).await;
        until_true("5 lines", async || host.output("a") == numbers(5)).await;
        let meanwhile = async |work_dir: &Path| {
            let launcher = launcher_pid(work_dir);
            kill(launcher);
            gone(launcher).await;
            create(work_dir, "go");
            until_true("the mark", async || work_dir.join("written").exists()).await;
        };
        let (mut host, _) = host.replaced(Leave::Detached, meanwhile, |_| {}).await;
        until_true("1000 lines", async || host.output("a") == numbers(1000)).await;
        // Again, now with an agent.
        let launcher = host.launcher();
        kill(launcher);
        another_launcher(&host, launcher).await;
        create(host.work.path(), "end");
        Host::exited(host.event().await);
        assert!(host.output("a") == numbers(300_000));
        stop(host).await;
    }
}

#[tokio::test]
async fn the_last_words_of_a_task_whose_launcher_died_are_kept_when_the_agent_stops() {
    let mut host = Host::start_with(|config| config.stop_grace = Duration::from_secs(20)).await;
    let script = "trap 'sleep 0.3; echo bye; exit' TERM; echo hello; while :; do sleep 0.05; done";
    host.running("a", script).await;
    until_true("the greeting", async || host.output("a") == "hello\n").await;
    let launcher = host.launcher();
    kill(launcher);
    another_launcher(&host, launcher).await;
    host.containers.stop().await;
    assert_eq!(host.output("a"), "hello\nbye\n");
}

#[tokio::test]
async fn no_byte_is_lost_in_upgrades_of_the_launcher() {
    let mut host = Host::start().await;
    let counts = "n=0; until [ -e $WORK/go ]; do seq $((n+1)) $((n+2000)); n=$((n+2000)); done; echo $n >$WORK/last";
    host.running("a", counts).await;
    for round in 0..2 {
        let copy = host.work.path().join(format!("launcher-{round}"));
        fs::copy(env!("CARGO_BIN_EXE_meros-test-launcher"), &copy).expect("writable");
        let exe = copy.clone();
        (host, _) = host.replaced(Leave::Detached, async |_| {}, |it| it.launcher_exe = exe).await;
        crate::upgrade::upgraded(host.launcher(), &copy).await;
    }
    create(host.work.path(), "go");
    finished(&mut host).await;
    let last = fs::read_to_string(host.work.path().join("last")).expect("it exists");
    assert!(host.output("a") == numbers(last.trim().parse().expect("a number")));
    stop(host).await;
}

#[tokio::test]
async fn a_full_disk_blocks_no_task_and_logging_goes_on_once_there_is_room() {
    let mut host = Host::start().await;
    let disk = host.work.path().join("runs");
    fs::create_dir(&disk).expect("writable");
    if mount("test", &disk, "tmpfs", MountFlags::empty(), c"size=256k").is_err() {
        eprintln!("skipped: needs root");
        return host.stop().await;
    }
    let go = wait_for("go");
    let script = format!(
        "head -c 1M /dev/zero > large; seq 1000000 && touch $WORK/written; {go}; echo again"
    );
    host.running("a", &script).await;
    until_true("the mark", async || host.work.path().join("written").exists()).await;
    rustix::mount::mount_remount(&disk, MountFlags::empty(), c"size=4m").expect("it is mounted");
    create(host.work.path(), "go");
    finished(&mut host).await;
    let output = host.output("a");
    unmount(&disk, UnmountFlags::DETACH).expect("it is mounted");
    assert!(!output.starts_with("1\n2\n"));
    // What was still in the pipe comes after the note.
    let (_, later) = output.split_once(" bytes are missing here]\n").expect("a note");
    let printed = String::from_iter((1..=1_000_000).map(|it| format!("{it}\n"))) + "again\n";
    assert!(later.ends_with("again\n") && printed.ends_with(later), "{later:.100}");
    stop(host).await;
}
