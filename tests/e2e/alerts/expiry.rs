//! A token's end, with clocks that libfaketime has set forward.

use std::fs;

use super::listeners::{Hook, Mode};
use crate::access::{admin, start};
use crate::app_waiting::check;
use crate::cluster::Role;
use crate::home::Home;
use crate::process::Process;

fn libfaketime() -> Option<String> {
    let folders = fs::read_dir("/usr/lib").ok()?.flatten();
    let mut files = folders.map(|it| it.path().join("faketime/libfaketimeMT.so.1"));
    files.find(|it| it.exists()).map(|it| it.display().to_string())
}

#[tokio::test]
async fn a_token_that_will_expire_is_shown_and_sent_until_it_is_replaced() {
    let Some(library) = libfaketime() else { return eprintln!("skipped: it needs libfaketime") };
    let (home, hook) = (Home::new(), Hook::start(Mode::Takes));
    let master = start(&home, "master", "master", "--init").await;
    admin(&home, &master, "token create ci --policy cluster-viewer --expires 4d").await;
    admin(&home, &master, &format!("alert create chat --webhook {} --after 1s", hook.url())).await;
    assert!(admin(&home, &master, "status").await.contains("nothing needs attention"));
    master.stop().await;

    let later =
        [("LD_PRELOAD", &*library), ("FAKETIME", "+80h"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")];
    let start = |line: String| Process::start_with(&home, &Vec::from_iter(line.split(' ')), &later);
    let line =
        "master --access cluster --ip 127.0.0.1 --port 0 --hostname 127.0.0.1 --work-dir master";
    let master = Role::listening(start(line.to_owned())).await;
    let run = |line: &str| {
        start(format!("{line} --master {} --identity master/identity.pem", master.address()))
    };
    assert_eq!(hook.gets("ci", &["firing"]).await[0]["state"], "expiring");
    check(&run("status -o wide").ended().await, 0, &["expiring", "the same --principal"]);
    check(&run("token create ci-2 --principal ci --policy cluster-viewer").ended().await, 0, &[]);
    hook.gets("ci", &["firing", "resolved"]).await;
    master.stop().await;
}
