//! Commands work against standbys, with lists of addresses, and with short names.

use std::process::Command;

use crate::app_waiting::check;
use crate::cluster::{Role, Roles};
use crate::home::Home;
use crate::marathons;
use crate::masters::{CHANGING, leader, three};
use crate::process::Process;

#[tokio::test]
async fn a_standby_master_shows_the_leaders_cluster() {
    let home = Home::new();
    let mut masters = three(&home).await.all;
    let leads = leader(&masters).await;
    let (leading, standby) = (masters[leads].address(), masters[(leads + 1) % 3].address());
    let at = (leads + 2) % 3;
    let removed = masters.remove(at);
    let (gone, port) = (removed.address(), removed.api.address.port().to_string());
    removed.stop_allowing(CHANGING).await;
    let list = format!("{gone},{standby}");
    let run = async |line: &[&str]| {
        Process::run(&home, &[line, &["--master", &list, "--marathon", &gone]].concat()).await
    };
    check(&run(&["status"]).await, 0, &[&format!("{leading}  active")]);
    check(&run(&["master", "remove", &gone]).await, 0, &["is removed"]);
    check(&run(&["masters"]).await, 0, &[env!("CARGO_PKG_VERSION")]);
    let work_dir = home.join(&format!("master-{}", at + 1));
    let mut again = Role::start(&home, "master", &["--work-dir", &work_dir, "--port", &port]).await;
    again.process.logs("this one was removed").await;
}

#[tokio::test]
async fn apps_are_changed_through_a_standby_marathon_that_requires_a_password() {
    let roles = Roles::start(1).await;
    let first = roles.marathon_with(&[]).await;
    marathons::leader(&first.api, "").await;
    let standby = roles.marathon_with(&["--http_credentials", "ops:right"]).await;
    let (master, marathon) = (roles.master.address(), standby.address());
    let run = async |credential, line: &[&str]| {
        let variables = [
            ("MEROS_CREDENTIAL", credential),
            ("MEROS_MASTER", &*master),
            ("MEROS_MARATHON", &*marathon),
        ];
        Process::start_with(&roles.home, line, &variables).ended().await
    };
    check(&run("", &["app", "list"]).await, 1, &["requires authentication"]);
    check(&run("ops:wrong", &["app", "list"]).await, 1, &["rejected the principal or the secret"]);
    let start = ["app", "run", "--name", "a", "--cmd", "exec sleep 1000"];
    check(&run("ops:right", &start).await, 0, &["1 of 1 ready", "done"]);
    check(
        &run("ops:right", &["app", "run", "-d", "--name", "web-shop", "--cmd", "sleep 99"]).await,
        0,
        &[],
    );
    for verb in [
        &["scale", "web-shop", "0"][..],
        &["restart", "web-shop"],
        &["update", "web-shop", "--env", "A=b"],
    ] {
        check(&run("ops:right", &[&["app"], verb, &["-d", "--force"]].concat()).await, 0, &[]);
    }
    check(&run("ops:right", &["app", "show", "web"]).await, 0, &["web means /web-shop"]);
    check(&run("ops:right", &["app", "remove", "web"]).await, 1, &["nothing was changed"]);
    check(&run("ops:right", &["app", "remove", "web-shop", "--force"]).await, 0, &["done"]);
    standby.stop().await;
    first.stop().await;
    check(&run("", &["frameworks", "teardown", "mara"]).await, 1, &["short for marathon"]);
    check(&run("", &["frameworks", "teardown", "marathon"]).await, 0, &["is removed"]);
    check(&run("", &["agent", "drain", "S0"]).await, 0, &["is drained"]);

    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_meros"));
    let ended =
        command.args(["agents", "--master", &master]).stdout(writer).output().expect("it runs");
    assert!(ended.status.success() && ended.stderr.is_empty(), "a closed pipe: {ended:?}");
    roles.stop().await;
}
