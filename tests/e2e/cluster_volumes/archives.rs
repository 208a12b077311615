//! `meros volume export` and `import`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use super::{folder, released, status, task};
use crate::app_waiting::check;
use crate::cluster::{Roles, registered};
use crate::scheduler::Scheduler;
use crate::secret_tasks::{framework, meros, run};

#[tokio::test]
async fn data_gets_to_another_agent_whole_or_not_at_all() {
    let mut roles = Roles::start(0).await;
    let (home, master) = (&roles.home, &roles.master.api);
    let source = roles.agent(2, &["--anonymous-exec"]).await;
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    let script = "cd data; seq 300000 >file; ln file same; ln -s /etc link; truncate -s 1G hole; \
                  chown 7:8 . file; chmod 2750 . file";
    run(&mut scheduler, "writer", task(script, "db"), "TASK_FINISHED").await;
    drop(scheduler);
    roles.agents.push(roles.agent(1, &["--anonymous-exec"]).await);
    registered(master, 2).await;

    let [whole, cut, damaged] = ["whole.tar", "cut.tar", "whole.tar.gz"].map(|it| home.join(it));
    check(&meros(home, master, &format!("volume export db {whole}")).await, 0, &["is exported"]);
    let archive = fs::read(&whole).expect("it was written");
    assert!(archive.len() < 3 << 20, "it has no hole's zeros");
    fs::write(&cut, &archive[..1 << 20]).expect("it is ours");
    assert!(Command::new("gzip").args(["-k", &whole]).status().expect("it runs").success());
    let mut compressed = fs::read(&damaged).expect("it was written");
    let checksum = compressed.len() - 8;
    compressed[checksum] ^= 1;
    fs::write(&damaged, compressed).expect("it is ours");
    let bound = "volume create bound --opt type=none --opt o=bind --opt device=/srv";
    check(&meros(home, master, bound).await, 0, &[]);
    let line = format!("volume import failed {cut} --agent 127.0.0.1");
    check(&meros(home, master, &line).await, 1, &["incomplete"]);
    assert!(!meros(home, master, "volume list -q").await.stdout.contains("failed"));
    check(&meros(home, master, "volume create copy").await, 0, &[]);
    for (line, why) in [
        (format!("import copy {whole}"), "2 agents could get the data"),
        (format!("import db {whole}"), "has data already"),
        (format!("import db {whole} --agent 127.0.0.1"), "is on the agent 127.0.0.2"),
        (format!("import bound {whole} --agent 127.0.0.1"), "has a driver or options"),
        (format!("import copy {cut} --agent 127.0.0.1"), "incomplete"),
        (format!("import copy {damaged}"), "checksum"),
        (format!("export copy {whole}"), "has no data yet"),
    ] {
        check(&meros(home, master, &format!("volume {line}")).await, 1, &[why]);
    }
    check(&meros(home, master, &format!("volume import copy {whole}")).await, 0, &["is imported"]);

    let data = folder(home, master, "copy").await.join("data");
    let stat = |name| data.join(name).symlink_metadata().expect("it was imported");
    assert!(stat("link").is_symlink() && stat("same").ino() == stat("file").ino());
    assert!(stat("hole").len() == 1 << 30 && stat("hole").blocks() < 64);
    if rustix::process::geteuid().is_root() {
        let owners = [".", "file"].map(stat).map(|it| (it.uid(), it.gid(), it.mode() & 0o7777));
        assert_eq!(owners, [(7, 8, 0o2750); 2]);
    }
    assert_eq!(
        fs::read_dir(data.with_file_name("")).expect("it exists").count(),
        4,
        "only the data, its record, its history and the mark of its arrival"
    );
    released(master, "copy").await;
    assert_eq!(status(master, "copy").await["agent"]["hostname"], "127.0.0.1");
    source.stop().await;
    registered(master, 1).await;
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    run(&mut scheduler, "reader", task("seq 300000 | cmp data/same", "copy"), "TASK_FINISHED")
        .await;
    roles.stop().await;
}
