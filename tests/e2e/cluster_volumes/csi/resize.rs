//! `meros volume resize`.

use super::{Site, disk};
use crate::cluster_volumes::{kill, released, status, task};
use crate::secret_tasks::{launch, run};

#[tokio::test]
async fn a_volume_grows_with_and_without_a_task_and_never_shrinks() {
    let Some(mut site) = Site::start(&["a"], &[]).await else { return };
    site.add_agent(1, &[]).await;
    site.meros("volume create plain --label team=shop", 0, "").await;
    site.meros("volume resize plain 1g", 0, "noted with 1024 MiB; its storage is unchanged").await;
    let plain = site.master().get("/objects/volumes/plain").await;
    assert!(plain["spec"]["size"] == 1024 && plain["labels"]["team"] == "shop", "{plain}");

    let mut scheduler = site.scheduler().await;
    let refusal =
        run(&mut scheduler, "huge", task("true", &(disk("db") + " size=2048")), "TASK_FAILED")
            .await;
    assert!(refusal.contains("that is too large"), "{refusal}");
    site.meros("volume resize db 8m", 0, "gets 8 MiB with its first task").await;
    launch(&mut scheduler, "user", task("sleep 600", "db"), false).await;
    scheduler.status_of("TASK_RUNNING").await;
    site.meros("volume resize db 4m", 1, "can't shrink below 8 MiB").await;
    site.meros("volume resize db 2g", 1, "has 8 MiB, and it hasn't grown").await;
    site.meros("volume ls", 0, "in use, resize failed").await;
    site.meros("volume resize db 10m", 0, "has 12 MiB\n").await;
    assert_eq!(site.calls("db"), "create attach:1 stage publish expand:12 grow:1");

    scheduler.accepted(kill("user")).await;
    scheduler.status_of("TASK_KILLED").await;
    released(site.master(), "db").await;
    site.meros("volume resize db 16m", 0, "has 16 MiB; its file system grows when").await;
    run(&mut scheduler, "next", task("true", "db"), "TASK_FINISHED").await;
    assert!(site.calls("db").contains("detach:1 expand:16 attach:1 stage publish grow:1"));
    assert!(status(site.master(), "db").await["csi"]["resize"].is_null());
    site.stop(&[]).await;
}

#[tokio::test]
async fn an_offline_expansion_waits_for_the_last_task_and_the_next_one_waits_for_it() {
    let Some(mut site) = Site::start(&["a"], &["-online"]).await else { return };
    site.add_agent(1, &[]).await;
    let mut scheduler = site.scheduler().await;
    launch(&mut scheduler, "user", task("sleep 600", &(disk("db") + " size=4")), false).await;
    scheduler.status_of("TASK_RUNNING").await;
    site.meros(
        "volume resize db 8m",
        1,
        "has 4 MiB: its driver can't expand it while it is in use",
    )
    .await;
    site.roles.home.write("hold-ControllerExpandVolume", "db");
    scheduler.accepted(kill("user")).await;
    scheduler.status_of("TASK_KILLED").await;
    site.did("db", "detach:1 expand:8").await;
    launch(&mut scheduler, "next", task("sleep 600", "db"), false).await;
    site.meros("volume resize db 8m --timeout 500ms", 1, "isn't resized yet").await;
    site.remove("hold-ControllerExpandVolume");
    site.did("db", "expand:8 attach:1 stage publish grow:1").await;
    site.meros("volume resize db 8m", 0, "has 8 MiB\n").await;
    site.stop(&[]).await;
}

#[tokio::test]
async fn a_volume_without_a_size_gets_one_gibibyte_and_not_the_drivers_default() {
    let Some(mut site) = Site::start(&["a"], &[]).await else { return };
    site.add_agent(1, &[]).await;
    let mut scheduler = site.scheduler().await;
    run(&mut scheduler, "first", task("true", &disk("db")), "TASK_FINISHED").await;
    assert_eq!(status(site.master(), "db").await["csi"]["volume"]["bytes"], 1 << 30);
    site.stop(&[]).await;
}
