//! URIs are fetched from an app's definition into its sandbox.

use std::fs;
use std::time::Duration;

use meros_test_kit::until;
use serde_json::json;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::cluster::Dev;
use crate::marathon::{deploy, sleeper};

#[tokio::test]
async fn fetched_files_are_in_the_sandbox() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let (program, saw) = (dev.home.join("greet"), dev.home.join("saw"));
    fs::write(&program, "#!/bin/sh\ncat word > \"$1\"\nexec sleep 1000\n").expect("writable");
    let word = dev.home.join("word");
    fs::write(&word, "hello").expect("writable");
    let mut app = sleeper("/greeter", 1);
    app["cmd"] = json!(format!("exec ./greet {saw}"));
    app["fetch"] = json!([
        {"uri": format!("file://{program}"), "executable": true},
        {"uri": format!("file://{word}"), "cache": true},
    ]);
    deploy(&dev.marathon, &app).await;
    until("the greeting", async || match fs::read_to_string(&saw) {
        Ok(word) if word == "hello" => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    let shown = dev.marathon.get("/v2/apps/greeter").await["app"]["fetch"].clone();
    let first = json!({
        "uri": format!("file://{program}"), "extract": true, "executable": true, "cache": false,
    });
    assert_eq!(shown[0], first);
    dev.stop().await;
}

#[tokio::test]
async fn a_download_ends_with_the_update_that_waits_for_it() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let mut app = sleeper("/a", 1);
    app["upgradeStrategy"] = json!({"minimumHealthCapacity": 0, "maximumOverCapacity": 0});
    deploy(&dev.marathon, &app).await;
    app["fetch"] = json!([{"uri": format!("http://{}/a", silent.local_addr().expect("bound"))}]);
    assert_eq!(dev.marathon.put("/v2/apps/a", &app).await.status, 200);
    // Shorter than the time after which a download gives up by itself.
    let patience = Duration::from_secs(25);
    let accepted = timeout(patience, silent.accept()).await.expect("the agent asks");
    let (mut download, _) = accepted.expect("a connection");
    assert_eq!(dev.marathon.delete("/v2/apps/a?force=true").await.status, 200);
    let ended = timeout(patience, download.read_to_end(&mut Vec::new())).await;
    assert!(ended.is_ok(), "the download goes on");
    dev.stop().await;
}
