//! Lost answers, a hanging driver, and an agent that is killed during each call.

use super::{Site, disk};
use crate::cluster::registered;
use crate::cluster_volumes::{all_deleted, kill, released, task};
use crate::secret_tasks::{framework, launch, run};

/// The methods of a volume's life, and what the driver notes for them.
const LIFE: [(&str, &str); 8] = [
    ("CreateVolume", "create"),
    ("ControllerPublishVolume", "attach:1"),
    ("NodeStageVolume", "stage"),
    ("NodePublishVolume", "publish"),
    ("NodeUnpublishVolume", "unpublish"),
    ("NodeUnstageVolume", "unstage"),
    ("ControllerUnpublishVolume", "detach:1"),
    ("DeleteVolume", "delete"),
];

#[tokio::test]
async fn calls_are_repeated_after_timeouts_and_one_that_hangs_delays_only_its_tasks() {
    let Some(mut site) = Site::start(&["a"], &[]).await else { return };
    site.add_agent(1, &[]).await;
    let mut scheduler = site.scheduler().await;
    site.roles.home.write("hold-NodeStageVolume", "slow");
    launch(&mut scheduler, "waiting", task("true", &disk("slow")), false).await;
    site.did("slow", "stage").await;

    for (method, _) in LIFE {
        site.roles.home.write(&format!("lose-{method}"), "due");
    }
    run(&mut scheduler, "other", task("touch data/file", &disk("db")), "TASK_FINISHED").await;
    released(site.master(), "db").await;
    site.meros("volume rm db --purge", 0, "").await;
    all_deleted(site.master()).await;
    assert_eq!(site.calls("db"), LIFE.map(|it| it.1).join(" "));
    assert!(LIFE.iter().all(|it| site.read(&format!("lose-{}", it.0)).is_empty()));

    scheduler.accepted(kill("waiting")).await;
    scheduler.status_of("TASK_KILLED").await;
    site.remove("hold-NodeStageVolume");
    site.did("slow", "unstage detach:1").await;
    site.stop(&[]).await;
}

#[tokio::test]
async fn a_call_without_any_answer_is_repeated_after_its_deadline() {
    let Some(mut site) = Site::start(&["a"], &[]).await else { return };
    site.add_agent(1, &[]).await;
    let mut scheduler = site.scheduler().await;
    site.roles.home.write("hold-NodeStageVolume", "slow");
    launch(&mut scheduler, "waiting", task("touch data/file", &disk("slow")), false).await;
    site.did("slow", "stage").await;
    tokio::time::sleep(std::time::Duration::from_secs(60)).await;
    site.shows("127.0.0.1:0", "plugin ls", "has not answered within 60 s").await;
    site.remove("hold-NodeStageVolume");
    scheduler.status_of("TASK_FINISHED").await;
    site.stop(&[]).await;
}

#[tokio::test]
async fn an_agent_that_is_killed_during_any_call_leaves_nothing_behind() {
    let Some(mut site) = Site::start(&["a"], &[]).await else { return };
    site.add_agent(1, &[]).await;
    let mut scheduler = site.scheduler().await;
    let keeper = task("while sleep 0.1; do cat data/in >data/out; done", &disk("kept"));
    launch(&mut scheduler, "keeper", keeper, false).await;
    scheduler.status_of("TASK_RUNNING").await;
    // A volume for each method, in which it hangs.
    for (step, (name, effect)) in LIFE.into_iter().enumerate().rev() {
        site.roles.home.write(&format!("hold-{name}"), name);
        launch(&mut scheduler, name, task("echo one >data/file", &disk(name)), false).await;
        if step < 4 {
            site.did(name, effect).await;
            scheduler.accepted(kill(name)).await;
        }
        scheduler.status_of(if step < 4 { "TASK_KILLED" } else { "TASK_FINISHED" }).await;
    }
    site.meros("volume rm DeleteVolume --purge", 0, "").await;
    for (name, effect) in LIFE {
        site.did(name, effect).await;
    }

    site.kill_agent().await;
    let away = scheduler.disconnect();
    registered(site.master(), 0).await;
    site.add_agent(1, &[]).await;
    registered(site.master(), 1).await;
    LIFE.iter().for_each(|it| site.remove(&format!("hold-{}", it.0)));
    let mut scheduler = away.resubscribe(site.master().address, &framework("*")).await;
    run(&mut scheduler, "reader", task("grep one data/file", "NodeUnstageVolume"), "TASK_FINISHED")
        .await;
    run(&mut scheduler, "first", task("touch data/file", "NodeStageVolume"), "TASK_FINISHED").await;
    run(&mut scheduler, "sharer", task("printf two >data/in", "kept"), "TASK_FINISHED").await;
    site.has("storage/kept/data/out", "two").await;
    assert_eq!(site.calls("kept"), "create attach:1 stage publish");

    for (name, _) in &LIFE[..7] {
        released(site.master(), name).await;
        site.meros(&format!("volume rm {name} --purge"), 0, "").await;
        site.did(name, "delete").await;
    }
    all_deleted(site.master()).await;
    assert_eq!(site.calls("CreateVolume"), "create delete");
    site.stop(&[]).await;
}
