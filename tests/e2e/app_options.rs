//! The options of `docker service create` and `update`, as a container sees them.

use crate::app_docker::with_docker;
use crate::app_waiting::check;
use crate::cluster::Dev;
use crate::marathon::{ids, running};
use crate::process::{Ended, Process};

/// Runs a line of the shell, in which `meros` goes to the cluster.
pub(crate) async fn shell(dev: &Dev, line: &str) -> Ended {
    let script = format!(
        "set -e; meros() {{ '{}' \"$@\"; }}; export MEROS_MASTER={} MEROS_MARATHON={}; {line}",
        env!("CARGO_BIN_EXE_meros"),
        dev.master.address,
        dev.marathon.address,
    );
    Process::start_program(&dev.home, "/bin/sh".as_ref(), &["-c", &script]).ended().await
}

/// What the container says of itself.
const PROBE: &str = r#"
    until pidof sleep; do usleep 10000; done
    echo "first $(cat /proc/1/comm)"
    echo "groups $(id -G)."
    echo "files $(ulimit -n)"
    echo "backlog $(cat /proc/sys/net/core/somaxconn)"
    echo "score $(cat /proc/1/oom_score_adj)"
    echo "config $(cat /etc/site)."
    echo "arguments $(tr '\0' , </proc/$(pidof sleep)/cmdline)"
    grep CapBnd /proc/self/status
    touch /file 2>&1
    cat /etc/hosts /etc/resolv.conf
    grep ' /scratch ' /proc/mounts
    cd /sys/fs/cgroup
    echo "memory $(cat memory.max memory/memory.limit_in_bytes)"
    echo "quota $(cat cpu.max cpu/cpu.cfs_quota_us)"
    echo "pids $(cat pids.max pids/pids.max)"
"#;

#[tokio::test]
async fn options_take_effect_in_the_container_and_an_update_keeps_the_others() {
    let Some(dev) = with_docker().await else { return };
    dev.home.write("site", "one");
    dev.home.write("probe", PROBE);
    let run = "meros app run -q --monitor 0s --name box --stop-grace-period 0 --init --read-only \
        --group 4242 --ulimit nofile=777 --sysctl net.core.somaxconn=999 --oom-score-adj 500 \
        --cap-drop ALL --cap-add CAP_KILL --host db:192.0.2.7 --dns-search shop.example \
        --reserve-memory 32m --limit-memory 96m --limit-cpu 0.25 --limit-pids 55 \
        --mount type=tmpfs,target=/scratch,tmpfs-size=2m --config source=./site,target=/etc/site \
        --entrypoint 'sleep 1000' busybox 1";
    let ended = shell(&dev, run).await;
    assert_eq!((ended.code, &*ended.stdout), (Some(0), ""), "{ended:?}");
    let probe = async || shell(&dev, "meros exec -i box sh <probe").await;
    let kept = [
        "first docker-init",
        "files 777",
        "score 500",
        "Read-only file system",
        "shop.example",
        "size=2048k",
        "quota 25000",
        "pids 55",
    ];
    let before = [
        " 4242",
        "backlog 999",
        "config one.",
        "arguments sleep,1000,1,",
        "CapBnd:\t0000000000000020",
        "192.0.2.7\tdb",
        "memory 100663296",
    ];
    check(&probe().await, 0, &[&kept[..], &before].concat());

    dev.home.write("site", "two");
    let update = "meros app update box --monitor 0s --group-rm 4242 --host-rm db --cap-drop KILL \
        --sysctl-add net.core.somaxconn=888 --limit-memory 64m --args 2 \
        --config-add source=./site,target=/etc/site";
    check(&shell(&dev, update).await, 0, &["done"]);
    let after = [
        "backlog 888",
        "config two.",
        "arguments sleep,1000,2,",
        "CapBnd:\t0000000000000000",
        "memory 67108864",
    ];
    let ended = probe().await;
    check(&ended, 0, &[&kept[..], &after].concat());
    assert!(!ended.stdout.contains(" 4242") && !ended.stdout.contains("\tdb\n"), "{ended:?}");
    assert_eq!(dev.marathon.get("/v2/apps/box").await["app"]["mem"], 32);
    dev.stop().await;
}

#[tokio::test]
async fn force_alone_replaces_the_instances_and_rollback_undoes_an_update() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let app = async |line: &str| {
        check(&shell(&dev, &format!("meros app {line} --monitor 0s")).await, 0, &["done"]);
        ids(&running(&dev.marathon, "a", 1).await)
    };
    let first =
        app("run --name a --cmd 'exec sleep 1000' -e A=1 --label MEROS_KILL_DELAY=0s").await;
    assert_eq!(app("update a --force -e A=1").await, first);
    assert_ne!(app("update a --force").await, first);
    app("update a -e A=2").await;
    app("update a --rollback").await;
    assert_eq!(dev.marathon.get("/v2/apps/a").await["app"]["env"]["A"], "1");
    check(&shell(&dev, "meros app update a --rollback -e A=3").await, 1, &["can't be combined"]);
    dev.stop().await;
}
