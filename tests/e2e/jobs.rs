//! The batch framework with real tasks, through `meros job` and the native API.

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{Dev, Role, Roles};
use crate::home::Home;
use crate::http::{Api, list};
use crate::process::{Ended, Process};

#[path = "../formats/samples.rs"]
pub(crate) mod samples;

pub(crate) async fn start() -> (Dev, Api) {
    let mut dev = Dev::start(&["--agents", "1", "--batch-port", "0"]).await;
    let batch = Api::at(&dev.process.says("batch     ").await);
    (dev, batch)
}

async fn job(dev: &Dev, batch: &Api, arguments: &[&str]) -> Ended {
    let (master, batch) = (dev.master.address.to_string(), batch.address.to_string());
    Process::run(&dev.home, &[&["job", "--master", &master, "--batch", &batch], arguments].concat())
        .await
}

#[tokio::test]
async fn a_command_runs_with_its_output_and_its_exit_code() {
    let (dev, batch) = start().await;
    let script =
        dev.home.write("script.sh", "#!/bin/sh\r\necho \"$1|$A\"; echo oops >&2; exit 7\r\n");
    let relative = "../".repeat(20) + &script;
    let ended =
        job(&dev, &batch, &["run", "--cpus", "1", "-e", "A=b", "--", &relative, "it's $x"]).await;
    assert!(
        ended.code == Some(7)
            && ended.stdout.trim() == "it's $x|b"
            && ended.stderr.contains("\noops\n"),
        "{ended:?}"
    );

    let array = job(
        &dev,
        &batch,
        &["run", "--array", "5", "--", "sh", "-c", "[ $JOB_COMPLETION_INDEX != 3 ]"],
    )
    .await;
    assert!(
        array.code == Some(1) && array.stderr.contains("4 of 5 succeeded, 1 failed"),
        "{array:?}"
    );
    let slow = job(&dev, &batch, &["run", "--time-limit", "1s", "--", "sleep", "99"]).await;
    assert!(
        slow.code == Some(143) && slow.stderr.contains("it reached its time limit"),
        "{slow:?}"
    );
    dev.stop().await;
}

#[tokio::test]
async fn a_task_can_save_its_work_at_its_time_limit_and_is_killed_after_the_grace_period() {
    let (dev, batch) = start().await;
    let limited = ["run", "--time-limit", "3s", "--time-limit-grace"];
    let saves = "trap 'sleep 1; echo saved; exit 0' TERM; sleep 99 & wait";
    let ended =
        job(&dev, &batch, &[&limited[..], &["60s", "--", "sh", "-c", saves]].concat()).await;
    assert!(
        ended.code != Some(0)
            && ended.stdout.contains("saved")
            && ended.stderr.contains("time limit"),
        "{ended:?}"
    );
    let deaf = "trap '' TERM; sleep 99";
    let ended = job(&dev, &batch, &[&limited[..], &["1s", "--", "sh", "-c", deaf]].concat()).await;
    assert_eq!(ended.code, Some(137), "{ended:?}");
    dev.stop().await;
}

#[tokio::test]
async fn a_script_starts_a_run_and_waits_for_it_later() {
    let (dev, batch) = start().await;
    let directory = dev.home.join("");
    let waits = "until [ -e go ]; do sleep 0.1; done; exit 7";
    let line = ["run", "--json", "--no-wait", "--workdir", &directory, "--", "sh", "-c", waits];
    let started: Value = serde_json::from_str(&job(&dev, &batch, &line).await.stdout).unwrap();
    let (name, id) = (started["job"].as_str().unwrap(), started["id"].to_string());
    let early = job(&dev, &batch, &["wait", name, &id, "--timeout", "1s"]).await;
    assert!(early.code != Some(0) && early.stderr.contains("hasn't ended yet"), "{early:?}");
    dev.home.write("go", "");
    let ended = job(&dev, &batch, &["wait", name, &id, "--json"]).await;
    let run: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!((ended.code, &run["attempts"][0]["exitCode"]), (Some(7), &json!(7)), "{ended:?}");
    dev.stop().await;
}

#[tokio::test]
async fn the_example_job_goes_through_all_verbs() {
    let (dev, batch) = start().await;
    for (arguments, shown) in [
        (&["submit", concat!(env!("CARGO_MANIFEST_DIR"), "/examples/job.json")][..], ":30:00.000Z"),
        (&["run", "report", "--", "draft"], "Z draft"),
        (&["logs", "report"], "report for 20"),
        (&["suspend", "report"], "suspended"),
        (&["retry", "report"], "started run 2 of report"),
        (&["why", "report"], "the job is suspended"),
        (&["stop", "report"], "stopping run 2"),
        (&["resume", "report"], "resumed"),
        (&["history", "report"], "a user stopped it"),
        (&["show", "report"], "\"successes\": 1"),
        (&["list"], "report  native  stopped"),
        (&["remove", "report"], "removed"),
        (&["list"], "no jobs"),
    ] {
        let ended = job(&dev, &batch, arguments).await;
        assert!(ended.code == Some(0) && ended.stdout.contains(shown), "{arguments:?}: {ended:?}");
    }
    dev.stop().await;
}

#[tokio::test]
async fn a_run_on_every_agent_names_the_quota_that_it_waits_for() {
    let roles = Roles::start(2).await;
    let master = roles.master.address();
    let batch = Role::start(
        &roles.home,
        "batch",
        &["--master", &master, "--work-dir", &roles.home.join("batch"), "--mesos_role", "night"],
    )
    .await;
    let quota = async |limit| {
        let ended = Process::run(
            &roles.home,
            &["quota", "set", "night", "--limit", limit, "--master", &master],
        )
        .await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    };
    quota("cpus:0;mem:0").await;
    let mut run = Process::start(
        &roles.home,
        &["job", "--batch", &batch.address(), "run", "--every-agent", "--", "true"],
    );
    run.logs("2 agents are not offered: the role has reached its quota limit").await;
    quota("cpus:999;mem:none").await;
    assert_eq!(run.ended().await.code, Some(0));
    let attempts = &batch.api.get("/v1/batch/runs/1").await["attempts"];
    assert!(
        list(attempts).len() == 2 && attempts[0]["agentId"] != attempts[1]["agentId"],
        "{attempts}"
    );
    batch.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn mistakes_are_named_and_change_nothing() {
    let (dev, batch) = start().await;
    let path = "/v1/batch/jobs/a";
    let before = batch.put(path, &json!({"task": {"cmd": "true"}})).await.expect(201);
    for (key, value, field, message) in [
        ("task", json!({"cmd": "x", "cpu": 1}), "/task/cpu", "did you mean 'cpus'?"),
        ("task", json!({"cmd": "x", "mem": "1G"}), "/task/mem", "without quotes or a unit"),
        ("task", json!({}), "/task", "needs a command"),
        ("completions", json!(0), "/completions", "between 1 and"),
        ("schedules", json!([{"cron": "0 0 31 2 *"}]), "/schedules(0)", "no date matches"),
        (
            "schedules",
            json!([{"cron": "@daily", "timeZone": "Berlin"}]),
            "/schedules(0)",
            "Europe/Berlin",
        ),
        ("after", json!({"jobs": ["b"]}), "/after/jobs", "does not exist"),
        ("description", json!("x".repeat(300_000)), "/", "256 KiB"),
    ] {
        let mut job = before.clone();
        job[key] = value;
        let answer = batch.put(path, &job).await;
        assert!(
            answer.expect(422)["details"][0]["path"] == field && answer.text.contains(message),
            "{}",
            answer.text
        );
    }
    assert_eq!(batch.get(path).await, before);
    dev.stop().await;
}

#[tokio::test]
async fn another_process_finishes_what_a_killed_leader_began() {
    let roles = Roles::start(1).await;
    let line = ["--master", &roles.master.address(), "--work-dir", &roles.home.join("batch")];
    let mut leader = Role::start(&roles.home, "batch", &line).await;
    leader.process.logs("subscribed").await;
    let other = Role::start(&roles.home, "batch", &line).await;
    let log = roles.home.write("log", "");
    let array = json!({"task": {"cmd": format!("echo $JOB_COMPLETION_INDEX >>{log}; sleep 0.3")}, "completions": 30, "parallelism": 4});
    other.api.put("/v1/batch/jobs/array", &array).await.expect(201);
    let child = json!({"task": {"cmd": format!("echo 30 >>{log}")}, "after": {"jobs": ["array"]}});
    other.api.put("/v1/batch/jobs/child", &child).await.expect(201);
    other.api.post("/v1/batch/jobs/array/runs", &json!({})).await.expect(201);
    let logged = async |count: usize| {
        let log = std::fs::read_to_string(&log).expect("it was made");
        let numbers: Vec<u32> = log.lines().flat_map(str::parse).collect();
        if numbers.len() >= count { Ok(numbers) } else { Err(log) }
    };
    until("some tasks", async || logged(6).await).await;
    leader.process.signal(Signal::KILL);
    leader.process.ended().await;

    let mut numbers = until("all tasks", async || logged(31).await).await;
    numbers.sort_unstable();
    assert_eq!(numbers, (0..=30).collect::<Vec<_>>());
    assert_eq!(list(&other.api.get("/v1/batch/jobs/child/runs").await["runs"]).len(), 1);
    other.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn jobs_and_runs_of_any_release_are_found_again() {
    let (home, mut compared) = (Home::new(), 0);
    for release in samples::Samples::of_all_releases() {
        let Some(answers) = release.expected["batch"].as_object() else { continue };
        let work_dir = release.unpack("batch");
        let line = [
            "--master",
            "127.0.0.1:1",
            "--state",
            "file",
            "--work-dir",
            &work_dir.path().to_string_lossy(),
        ];
        let mut batch = Role::start(&home, "batch", &line).await;
        for (path, answer) in answers {
            let mut found = batch.api.get(path).await;
            // Runs have these further fields since 0.4.0 and 0.5.0.
            for field in ["definition", "reasons"].into_iter().filter(|it| answer.get(it).is_none())
            {
                found.as_object_mut().and_then(|it| it.remove(field));
            }
            assert_eq!(found, *answer, "{path}");
            compared += 1;
        }
        batch.process.terminated().await;

        let (backup, work_dir) =
            (release.path("batch-backup"), home.join(&format!("master-{compared}")));
        let restored = Process::run(
            &home,
            &["master", "restore", &backup.to_string_lossy(), "--work-dir", &work_dir],
        )
        .await;
        assert_eq!(restored.code, Some(0), "{restored:?}");
        let mut master = Role::start(&home, "master", &["--work-dir", &work_dir]).await;
        let mut batch = Role::start(
            &home,
            "batch",
            &["--master", &master.address(), "--work-dir", &home.join("batch")],
        )
        .await;
        assert_eq!(batch.api.get("/v1/batch/jobs").await["jobs"][0]["id"], "kept");
        batch.process.terminated().await;
        master.process.terminated().await;
    }
    assert!(compared > 0);
}
