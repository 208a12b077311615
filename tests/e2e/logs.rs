//! `meros logs` prints the output of a task.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use meros_proto::time::Timestamp;
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{AWAY, Dev, Roles};
use crate::http::text;
use crate::marathon::{deploy, deployed, ids, sleeper};
use crate::process::Process;

#[tokio::test]
async fn logs_prints_and_follows_a_tasks_output() {
    let dev = Dev::start(&["--agents", "2"]).await;
    let mut app = sleeper("/talker", 1);
    // The task writes one line for each file that the test creates.
    let gate = dev.home.join("gate");
    app["cmd"] = json!(format!(
        "echo one; echo wrong >&2; until [ -e {gate} ]; do sleep 0.05; done; echo two; exec sleep 1000"
    ));
    let task = ids(&deploy(&dev.marathon, &app).await).remove(0);
    let printed = async |arguments: &[&str]| {
        let line = [&["logs"], arguments].concat();
        until(&format!("`meros {}`", line.join(" ")), async || {
            let ended = dev.verb(&line).await;
            assert_eq!(ended.code, Some(0), "{ended:?}");
            if ended.stdout.is_empty() { Err("nothing") } else { Ok(ended.stdout) }
        })
        .await
    };
    for name in [&task, "talker", "/talker"] {
        assert_eq!(printed(&[name]).await, "one\n");
    }
    assert_eq!(printed(&[&task, "--stderr"]).await, "wrong\n");
    for (flags, errors) in [(&[][..], "wrong\n"), (&["--stdout"], ""), (&["--stderr"], "")] {
        assert_eq!(dev.verb(&[&["logs", "talker"], flags].concat()).await.stderr, errors);
    }

    let master = dev.master.address.to_string();
    let mut follower = Process::start(&dev.home, &["logs", "-f", "talker", "--master", &master]);
    follower.says("one").await;
    assert_eq!(follower.stdout(), "one\n");
    // Nothing is asked again and again.
    let wakeups = || {
        std::fs::read_to_string(format!("/proc/{}/status", follower.pid().as_raw_nonzero())).map(
            |it| {
                it.lines()
                    .filter(|line| line.starts_with("voluntary_ctxt_switches"))
                    .collect::<String>()
            },
        )
    };
    until("a second in which the follower doesn't wake", async || {
        let before = wakeups().expect("it runs");
        tokio::time::sleep(Duration::from_millis(1_100)).await;
        if wakeups().is_ok_and(|it| it == before) { Ok(()) } else { Err(before) }
    })
    .await;
    dev.home.write("gate", "");
    follower.says("two").await;
    let deleted = dev.marathon.delete("/v2/apps/talker").await;
    deployed(&dev.marathon, &deleted).await;
    let ended = follower.ended().await;
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(0), "one\ntwo\n"), "{ended:?}");
    // Its sandbox is kept for a while.
    assert_eq!(printed(&[&task]).await, "one\ntwo\n");
    dev.stop().await;
}

#[tokio::test]
async fn long_output_with_multibyte_characters_is_complete() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let mut app = sleeper("/talker", 1);
    // Two-byte characters after a one-byte character and an invalid byte, so that a chunk ends
    // within a character. The beginning of such a character used to be lost.
    app["cmd"] = json!(
        "printf 'x\\377'; yes 'é' | tr -d '\\n' | head -c 200000; echo; touch done; exec sleep 1000"
    );
    let task = ids(&deploy(&dev.marathon, &app).await).remove(0);
    let wanted = format!("x\u{fffd}{}\n", "é".repeat(100_000));
    let wrote = until("the whole output", async || {
        let ended = dev.verb(&["logs", &task]).await;
        assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""), "{ended:?}");
        if ended.stdout.ends_with('\n') { Ok(ended.stdout) } else { Err(ended.stdout.len()) }
    })
    .await;
    assert_eq!(wrote.len(), wanted.len());
    assert!(wrote == wanted, "some letter is not what it was");
    dev.stop().await;
}

#[tokio::test]
async fn an_ambiguous_task_name_lists_the_candidates() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let tasks = ids(&deploy(&dev.marathon, &sleeper("/sleeper", 2)).await);
    let ended = dev.verb(&["logs", "sleep"]).await;
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(1), ""), "{ended:?}");
    assert!(ended.stderr.starts_with("error: 2 tasks match \"sleep\":\n"), "{}", ended.stderr);
    for part in [&*tasks[0], &tasks[1], "hint: name one of them"] {
        assert!(ended.stderr.contains(part), "no {part:?} in {}", ended.stderr);
    }
    dev.stop().await;
}

/// The task writes 20,000 lines, and two more once the file `gate` is in its sandbox.
async fn check_times_and_tail(dev: Dev, container: Value) {
    check_order(&dev, &container).await;
    let mut app = sleeper("/talker", 1);
    app["container"] = container;
    app["cmd"] = json!(
        "seq 20000; until [ -e $MESOS_SANDBOX/gate ]; do sleep 0.05; done; echo late >/dev/stdout; printf last; exec sleep 1000"
    );
    deploy(&dev.marathon, &app).await;
    let printed = async |flags: &[&str]| {
        let ended = dev.verb(&[&["logs", "talker"], flags].concat()).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.stdout
    };
    let ends_with = async |last: &str| {
        until(last, async || match printed(&["--tail", "1"]).await {
            line if line == last => Ok(()),
            line => Err(line),
        })
        .await;
    };
    ends_with("20000\n").await;
    // Times have a resolution of 10 ms, and are printed in milliseconds.
    tokio::time::sleep(Duration::from_millis(20)).await;
    let now = || {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
        Timestamp::from_millis(now.as_millis() as u64).to_string()
    };
    let between = now();
    let state = dev.agents[0].get("/state").await;
    let sandbox = text(&state["frameworks"][0]["executors"][0]["directory"]);
    std::fs::write(format!("{sandbox}/gate"), "").expect("writable");
    ends_with("last").await;

    let from = |first: u32| {
        (first..=20_000).map(|it| format!("{it}\n")).collect::<String>() + "late\nlast"
    };
    for (flags, expected) in [
        (&["--since", &between][..], from(20_001)),
        (&["--since", &between, "--tail", "5"], from(20_001)),
        (&["--since", "1h"], from(1)),
        (&["--since", "2200-01-01T00:00:00Z"], String::new()),
        (&["--until", &between, "--tail", "3"], "20000\n".to_owned()),
        (&["-n", "0"], String::new()),
        (&["-n", "all"], from(1)),
        (&["-n", "15002"], from(5_001)),
        (&["-n", "99999"], from(1)),
    ] {
        assert!(printed(flags).await == expected, "{flags:?}");
    }
    let stamped = printed(&["--timestamps", "--tail", "3"]).await;
    let (times, lines): (Vec<_>, Vec<_>) =
        stamped.lines().filter_map(|it| it.split_once(' ')).unzip();
    assert_eq!(lines, ["20000", "late", "last"]);
    assert!([times[0], &between, times[1], times[2], &now()].is_sorted(), "{stamped}");

    // As with a task of 0.2.0.
    std::fs::remove_file(format!("{sandbox}/.stdout.times-v1")).expect("it exists");
    let ended = dev.verb(&["logs", "talker", "--since", &between]).await;
    assert!(
        ended.stdout == from(1) && ended.stderr.contains("no recorded times"),
        "{}",
        ended.stderr
    );
    dev.stop().await;
}

/// Each line is written once the one before is in the sandbox, which is much sooner than 10 ms.
async fn check_order(dev: &Dev, container: &Value) {
    let mut app = sleeper("/mixed", 1);
    app["container"] = container.clone();
    app["fetch"] = json!([{"uri": "data:,x", "destPath": "fetched"}]);
    app["cmd"] = json!(
        "cd $MESOS_SANDBOX; for n in 1 2 3; do echo out$n; until grep -q out$n stdout; do :; done; \
         echo err$n >&2; until grep -q err$n stderr; do :; done; done; exec sleep 1000"
    );
    deploy(&dev.marathon, &app).await;
    let joined = async |flags: &str| {
        let (program, master) = (env!("CARGO_BIN_EXE_meros"), dev.master.address);
        let script = format!("{program} logs mixed --master {master} {flags} 2>&1 | tr '\\n' ' '");
        Process::start_program(&dev.home, "/bin/sh".as_ref(), &["-c", &script]).ended().await.stdout
    };
    until("the last line", async || joined("--stderr").await.find("err3").ok_or("missing")).await;
    for (flags, expected) in [
        ("", "out1 err1 out2 err2 out3 err3 "),
        ("--tail 3", "err2 out3 err3 "),
        ("--tail 6", "out1 err1 out2 err2 out3 err3 "),
        ("--stderr --tail 9", "err1 err2 err3 "),
    ] {
        assert_eq!(joined(flags).await, expected, "{flags}");
    }
    deployed(&dev.marathon, &dev.marathon.delete("/v2/apps/mixed").await).await;
}

#[tokio::test]
async fn lines_are_selected_by_time_and_number() {
    check_times_and_tail(Dev::start(&["--agents", "1"]).await, Value::Null).await;
}

#[tokio::test]
async fn lines_of_a_docker_container_are_selected_by_time_and_number() {
    let Some(dev) = crate::app_docker::with_docker().await else { return };
    check_times_and_tail(dev, json!({"docker": {"image": "busybox"}})).await;
}

#[tokio::test]
async fn an_app_is_followed_through_an_update_only_where_no_script_waits_for_the_end() {
    let roles = Roles::start(1).await;
    let marathon = roles.marathon().await;
    crate::marathons::leader(&marathon.api, "").await;
    let mut app = sleeper("/talker", 1);
    app["cmd"] = json!("echo first; exec sleep 1000");
    app["upgradeStrategy"] = json!({"minimumHealthCapacity": 0, "maximumOverCapacity": 0});
    deploy(&marathon.api, &app).await;
    let master = roles.master.address();
    let [mut of_tasks, mut of_app] = ["-f", "-F"]
        .map(|flag| Process::start(&roles.home, &["logs", flag, "talker", "--master", &master]));
    of_tasks.says("first").await;
    of_app.says("first").await;

    let changed =
        marathon.api.put("/v2/apps/talker", &json!({"cmd": "echo second; exec sleep 1000"})).await;
    deployed(&marathon.api, &changed).await;
    assert!(of_app.says("talker.").await.ends_with(" | second"));
    let ended = of_tasks.ended().await;
    assert_eq!((ended.code, &*ended.stdout), (Some(0), "first\n"), "{ended:?}");
    let previous = ["logs", "--previous", "talker", "--master", &master];
    assert_eq!(Process::run(&roles.home, &previous).await.stdout, "first\n");

    marathon.api.put("/v2/apps/talker", &json!({"instances": 2})).await.expect(200);
    until("the line of the added instance", async || {
        if of_app.stdout().matches(" | second").count() == 2 {
            Ok(())
        } else {
            Err(of_app.stdout())
        }
    })
    .await;
    of_app.signal(Signal::TERM);
    of_app.ended().await;
    deployed(&marathon.api, &marathon.api.delete("/v2/apps/talker?force=true").await).await;
    marathon.stop().await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn an_agent_that_is_down_hides_no_other_output_and_is_followed_after_its_restart() {
    let mut roles = Roles::start(2).await;
    let marathon = roles.marathon().await;
    crate::marathons::leader(&marathon.api, "").await;
    let (mut app, gate) = (sleeper("/talker", 2), roles.home.join("gate"));
    app["constraints"] = json!([["hostname", "UNIQUE"]]);
    app["cmd"] = json!(format!(
        "echo one $HOST; until [ -e {gate} ]; do sleep 0.05; done; echo two $HOST; exec sleep 1000"
    ));
    deploy(&marathon.api, &app).await;
    let line = ["logs", "/talker", "--master", &roles.master.address()];
    let mut follower = Process::start(&roles.home, &[&line[..], &["-f"]].concat());
    let followed = async |follower: &Process, text: &str| {
        until(text, async || follower.stdout().find(text).ok_or(follower.stdout())).await
    };
    followed(&follower, "one 127.0.0.1").await;
    followed(&follower, "one 127.0.0.2").await;

    let mut killed = roles.agents.remove(0);
    killed.process.signal(Signal::KILL);
    killed.process.ended().await;
    roles.home.write("gate", "");
    followed(&follower, "two 127.0.0.2").await;
    follower.logs("waiting for the agent of talker").await;
    for more in [&[][..], &["--tail", "1"]] {
        let ended = Process::run(&roles.home, &[&line, more].concat()).await;
        assert!(ended.code == Some(1) && ended.stdout.contains("two 127.0.0.2"), "{ended:?}");
    }

    // It comes back on another port.
    let restarted = roles.agent(1, &[]).await;
    followed(&follower, "two 127.0.0.1").await;
    let deleted = marathon.api.delete("/v2/apps/talker").await;
    deployed(&marathon.api, &deleted).await;
    let ended = follower.ended().await;
    assert_eq!((ended.code, ended.stdout.lines().count()), (Some(0), 4), "{ended:?}");
    marathon.stop().await;
    restarted.stop_allowing(AWAY).await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn an_agent_that_reports_no_writes_is_followed_too() {
    let roles = Roles::start(0).await;
    // As for one of 0.2.0, the request for them fails.
    let rules = r#"--firewall-rules={"disabled_endpoints": {"paths": ["/files/changes"]}}"#;
    let agent = roles.agent(1, &[rules]).await;
    let marathon = roles.marathon().await;
    crate::marathons::leader(&marathon.api, "").await;
    let (mut app, gate) = (sleeper("/talker", 1), roles.home.join("gate"));
    app["cmd"] = json!(format!(
        "echo one; until [ -e {gate} ]; do sleep 0.05; done; echo two; exec sleep 1000"
    ));
    deploy(&marathon.api, &app).await;
    let line = ["logs", "-f", "talker", "--master", &roles.master.address()];
    let mut follower = Process::start(&roles.home, &line);
    follower.says("one").await;
    roles.home.write("gate", "");
    follower.says("two").await;
    deployed(&marathon.api, &marathon.api.delete("/v2/apps/talker").await).await;
    assert_eq!(follower.ended().await.code, Some(0));
    marathon.stop().await;
    agent.stop_allowing(AWAY).await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn output_is_read_completely_through_rotations() {
    let roles = Roles::start(0).await;
    let flags = [
        "--container-log-max-size=16KB",
        "--container-log-max-files=200",
        "--container_disk_watch_interval=50ms",
    ];
    let agent = roles.agent(1, &flags).await;
    let marathon = roles.marathon().await;
    crate::marathons::leader(&marathon.api, "").await;
    let (mut app, gate) = (sleeper("/talker", 1), roles.home.join("gate"));
    // Each block waits for its rotation, so that file systems without collapsing lose nothing either.
    app["cmd"] = json!(format!(
        "echo 9999; until [ -e {gate} ]; do sleep 0.05; done; for n in 1 2 3 4 5 6; do seq ${{n}}0000 ${{n}}9999; \
         while [ $(wc -c < stdout) -gt 16384 ]; do sleep 0.02; done; done; exec sleep 1000"
    ));
    deploy(&marathon.api, &app).await;
    let line = ["logs", "talker", "--master", &roles.master.address()];
    let mut follower = Process::start(&roles.home, &[&line[..], &["-f"]].concat());
    follower.says("9999").await;
    roles.home.write("gate", "");
    follower.says("69999").await;
    let from = |first: u32| String::from_iter((first..70_000).map(|number| format!("{number}\n")));
    assert!(follower.stdout() == from(9_999), "{} lines", follower.stdout().lines().count());
    for (more, first) in [(&[][..], 9_999), (&["--since", "1h"], 9_999), (&["-n", "25000"], 45_000)]
    {
        let printed = Process::run(&roles.home, &[&line, more].concat()).await.stdout;
        assert!(printed == from(first), "{more:?}: {} lines", printed.lines().count());
    }
    let stamped = Process::run(&roles.home, &[&line[..], &["-t"]].concat()).await.stdout;
    let unstamped = stamped.split_inclusive('\n').map(|it| it.split_once("Z ").unwrap().1);
    assert!(String::from_iter(unstamped) == from(9_999));
    deployed(&marathon.api, &marathon.api.delete("/v2/apps/talker").await).await;
    follower.ended().await;
    marathon.stop().await;
    agent.stop_allowing(AWAY).await;
    roles.stop_allowing(AWAY).await;
}
