//! Three hosts lose one master, and later all three with their disks. A backup brings the cluster
//! back: no task restarts, and no app is lost.

use std::collections::BTreeSet;
use std::process::Command;

use meros_test_kit::until;
use serde_json::Value;

use crate::folder::Folder;
use crate::http::{Api, list, text};
use crate::leftovers::processes_of_task;
use crate::marathon::{ids, running};
use crate::member::Member;
use crate::nemesis::Fault;

/// The command line, with the addresses of all hosts and no ports.
struct Cli(String);

impl Cli {
    fn run(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_meros"));
        command.args(arguments).env("MEROS_MASTER", &self.0).env("MEROS_MARATHON", &self.0);
        let output = command.output().expect("the binary was built for this test");
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Waits until a command prints `word` this many times.
    async fn shows(&self, arguments: &[&str], word: &str, count: usize) {
        until(&format!("{count} times {word:?}"), async || {
            let printed = self.run(arguments)?;
            if printed.matches(word).count() == count { Ok(()) } else { Err(printed) }
        })
        .await;
    }

    fn scale(&self, instances: &str) {
        self.run(&["app", "scale", "web", instances, "--timeout", "60s"]).expect("it is scaled");
    }
}

#[tokio::test]
async fn a_backup_restores_apps_and_adopts_tasks_after_all_masters_are_lost() {
    let Some((_, mut network)) = crate::network_if_asked() else { return };
    let folder = Folder::new();
    let hosts = [network.host(), network.host(), network.host()];
    let cli = Cli(hosts.each_ref().map(|host| &*host.address).join(","));
    let start = |role: &str, number: usize, more: &[&str]| {
        Member::start(
            folder.path(),
            &format!("{role}-{number}"),
            hosts[number % 3].clone(),
            role,
            more,
        )
    };
    let mut all = vec![start("master", 0, &["--init"])];
    let (for_masters, for_agents) = (all[0].token("master").await, all[0].token("agent").await);
    let join = |token: &str| token.replace(&hosts[0].address, &hosts[1].address);
    all.extend([1, 2].map(|number| start("master", number, &["--join", &for_masters])));
    all.extend([0, 1].map(|number| start("agent", number, &["--join", &for_agents])));
    cli.shows(&["masters"], "standby", 2).await;
    all.extend([1, 2].map(|number| start("marathon", number, &["--master", &hosts[0].address])));
    cli.shows(&["frameworks"], " active", 1).await;
    cli.run(&["app", "run", "--name", "web", "--replicas", "4", "--cmd", "exec sleep 1000"])
        .expect("it is deployed");
    let marathon = Api::at(&all[6].at(8080));
    let first = processes(&marathon, 4).await;

    // The only master that Marathon was told of.
    all[0].apply_fault(Fault::Kill);
    cli.scale("7");
    let before = processes(&marathon, 7).await;
    assert!(before.is_superset(&first));
    let backup = folder.path().join("backup").display().to_string();
    cli.run(&["master", "backup", &backup]).expect("two masters are left");
    // The backup doesn't know this agent or its id.
    all.push(start("agent", 2, &["--join", &join(&for_agents)]));
    cli.shows(&["agents"], " active", 3).await;
    let agents = agent_ids(&cli);

    let terms = (all[5].log() + &all[6].log()).matches("this Marathon leads token").count();
    for master in &mut all[..3] {
        master.apply_fault(Fault::Kill);
        std::fs::remove_dir_all(master.disk.join("work")).expect("it is the test's own");
    }
    let work_dir = all[1].disk.join("work").display().to_string();
    cli.run(&["master", "restore", &backup, "--work-dir", &work_dir]).expect("the backup is whole");
    all[1].restart_without("--join");
    all.extend([3, 5].map(|number| start("master", number, &["--join", &join(&for_masters)])));
    cli.shows(&["masters"], "standby", 2).await;
    cli.shows(&["agents"], " active", 3).await;
    assert_eq!(agent_ids(&cli), agents);
    all.push(start("agent", 3, &["--join", &join(&for_agents), "--port", "5052"]));
    cli.shows(&["agents"], " active", 4).await;
    until("a new term of Marathon", async || {
        let log = all[5].log() + &all[6].log();
        if log.matches("this Marathon leads token").count() > terms { Ok(()) } else { Err(log) }
    })
    .await;
    cli.scale("8");
    assert!(processes(&marathon, 8).await.is_superset(&before));
    cli.shows(&["tasks", "--all"], "TASK_", 8).await;
    cli.shows(&["frameworks"], "marathon", 1).await;

    all.sort_by_key(|member| member.name.clone());
    all.iter_mut().for_each(Member::stop);
    folder.remove(all);
}

/// The process of each task of the app.
async fn processes(marathon: &Api, count: u64) -> BTreeSet<i32> {
    let tasks = ids(&running(marathon, "web", count).await);
    let found: BTreeSet<i32> =
        tasks.iter().flat_map(|id| processes_of_task(id)).map(|it| it.pid).collect();
    assert_eq!(found.len(), tasks.len());
    found
}

fn agent_ids(cli: &Cli) -> BTreeSet<String> {
    let agents: Value =
        cli.run(&["agents", "--json"]).expect("a master leads").parse().expect("JSON");
    list(&agents).iter().map(|agent| text(&agent["id"]).to_owned()).collect()
}
