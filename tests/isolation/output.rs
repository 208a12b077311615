//! Containers that open their output again, as start scripts and cron jobs of images do.

use serde_json::json;

use crate::host::{Host, docker, mesos};

const SCRIPT: &str = "echo 1; echo a >&2; echo 2 >/dev/stdout; echo b >/dev/stderr; echo 3 | tee /dev/stderr; \
                      (echo 4 >/proc/1/fd/1) >/dev/null; echo 5";
const LOGGED: &str = "1 2 3 4 5 a b 3";

#[tokio::test]
async fn no_user_of_an_image_erases_its_log() {
    let Some(host) = Host::start(&[]).await else { return };
    let drops = format!("exec su guest -s /bin/sh -c '{SCRIPT}'");
    for (parameters, script) in [(&[][..], SCRIPT), (&["user=guest"], SCRIPT), (&[], &drops)] {
        assert_eq!(host.run(&docker("busybox", parameters), script).await, LOGGED, "{script}");
    }
    assert_eq!(host.launch("outer", &mesos("busybox"), "echo outer; sleep 600").await.status, 200);
    assert_eq!(host.launch("outer.inner", &mesos("busybox"), SCRIPT).await.status, 200);
    host.wait("outer.inner").await;
    assert_eq!(host.output("outer.inner"), LOGGED);
    host.call("KILL_CONTAINER", "outer", json!({})).await.expect(200);
    host.wait("outer").await;
    assert_eq!(host.output("outer"), "outer");
    host.call("REMOVE_CONTAINER", "outer", json!({})).await.expect(200);
    host.stop().await;
}

#[tokio::test]
async fn the_log_is_kept_without_root_too() {
    let Some(host) = Host::start_rootless().await else { return };
    // The launcher then can't open the files again.
    let script = format!("chmod 400 $MESOS_SANDBOX/stdout; {SCRIPT}");
    assert_eq!(host.run(&docker("busybox", &[]), script).await, LOGGED);
    host.stop().await;
}
