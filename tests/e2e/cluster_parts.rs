//! The commands for executors, operations, a server's log and a job's task.

use std::fs::File;
use std::io::Write;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::{Dev, Role};
use crate::home::Home;
use crate::http::{Api, text};
use crate::process::Process;

#[tokio::test]
async fn executors_are_listed_and_a_job_s_killed_task_is_replaced() {
    let mut dev = Dev::start(&["--agents", "1", "--batch-port", "0"]).await;
    let batch = Api::at(&dev.process.says("batch     ").await).address.to_string();
    dev.is_whole().await;
    let (master, marathon) = (dev.master.address.to_string(), dev.marathon.address.to_string());
    let variables =
        [("MEROS_MASTER", &*master), ("MEROS_MARATHON", &marathon), ("MEROS_BATCH", &batch)];
    let run = async |line: &str| {
        Process::start_with(&dev.home, &Vec::from_iter(line.split(' ')), &variables).ended().await
    };
    let shown = async |line: &str, is_right: &dyn Fn(&str) -> bool| {
        until(line, async || match run(line).await {
            ended if ended.code == Some(0) && is_right(&ended.stdout) => Ok(ended.stdout),
            ended => Err(format!("{ended:?}")),
        })
        .await
    };

    shown("job list", &|_| true).await;
    check(&run("job run --no-wait --name nap -- sleep 600").await, 0, &[]);
    shown("task list nap", &|it| it.contains("TASK_RUNNING")).await;
    let first = run("task list -q nap").await.stdout;
    check(&run(&format!("task kill --scale {}", first.trim())).await, 1, &["is a task of a job"]);
    check(&run(&format!("task kill {}", first.trim())).await, 0, &["killing"]);
    shown("task list -q nap", &|it| it.lines().count() == 1 && it != first).await;

    let meros = env!("CARGO_BIN_EXE_meros");
    let script = format!(
        "{meros} job run --master {master} --batch {batch} -- sh -c 'printf three; exit 3' 2>&1"
    );
    let ended = Process::start_program(&dev.home, "sh".as_ref(), &["-c", &script]).ended().await;
    check(&ended, 3, &["three\nerror: "]);

    let container = json!({"name": "a", "resources": {"cpus": 0.1}, "exec": {"command": {"shell": "sleep 600"}}});
    let pod = json!({"id": "/p", "containers": [container]});
    dev.marathon.post("/v2/pods", &pod).await.expect(201);
    let listed = shown("framework executors marathon", &|it| it.contains("instance-p.")).await;
    assert!(listed.contains(" marathon ") && listed.contains(" default "), "{listed}");
    let all: Value = serde_json::from_str(&run("framework executors --json").await.stdout).unwrap();
    assert_eq!(all[0]["executor_info"]["type"], "DEFAULT");
    check(&run("framework operations").await, 0, &["no operations"]);
    check(&run("agent prune S0 --keep busybox").await, 0, &["unused images"]);
    dev.stop().await;
}

#[tokio::test]
async fn a_master_s_log_is_printed_and_followed() {
    let home = Home::new();
    let arguments = ["--work-dir", &home.join("master"), "--log-dir", &home.join("logs")];
    let master = Role::start(&home, "master", &arguments).await;
    let address = master.address();
    let line = ["debug", "logs", "master", "--master", &address];
    until("a line", async || {
        match Process::run(&home, &[&line[..], &["-n", "1"]].concat()).await {
            ended if ended.stdout.lines().count() == 1 => Ok(()),
            ended => Err(format!("{ended:?}")),
        }
    })
    .await;
    let mut follower = Process::start(&home, &[&line[..], &["-f"]].concat());
    follower.says("").await;
    let file = master.api.get("/files/debug").await;
    let mut file = File::options().append(true).open(text(&file["/master/log"])).unwrap();
    let size = file.metadata().unwrap().len();
    let path = format!("/files/read?path=/master/log&offset={size}&follow=true");
    let write = async {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        file.write_all(b"a later line\n").unwrap();
    };
    let (waited, ()) = tokio::join!(master.api.get(&path), write);
    assert_ne!(waited["data"], "", "the master waits for more");
    follower.says("a later line").await;
    follower.terminated().await;
    master.stop().await;
}
