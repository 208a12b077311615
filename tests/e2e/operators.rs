//! The `meros` commands for quota, weights, reservations and maintenance.

use crate::cluster::{Dev, Roles};
use crate::home::Home;
use crate::process::{Ended, Process};

/// The output of a command, which must have succeeded.
#[track_caller]
fn done(ended: Ended) -> String {
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended.stdout
}

/// The row of a table that starts with this word.
#[track_caller]
fn row(list: &str, begins: &str) -> Vec<String> {
    let found = list.lines().find(|line| line.split_whitespace().next() == Some(begins));
    let found = found.unwrap_or_else(|| panic!("no {begins}: {list}"));
    found.split_whitespace().map(str::to_owned).collect()
}

#[tokio::test]
async fn commands_set_quota_weights_and_reservations() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let verb = async |line: &str| dev.verb(&line.split(' ').collect::<Vec<_>>()).await;

    done(verb("quota set web --guarantee cpus:1 --limit cpus:2;mem:512").await);
    let listed = done(verb("quota").await);
    assert_eq!(row(&listed, "web"), ["web", "cpus:1", "cpus:2;mem:512"]);
    done(verb("quota set web --limit cpus:3").await);
    assert_eq!(row(&done(verb("quota").await), "web"), ["web", "cpus:1", "cpus:3;mem:512"]);
    let refused = verb("quota set web --guarantee cpus:100000 --limit cpus:none").await;
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.stderr.contains("exceed cluster capacity"), "{refused:?}");
    done(verb("quota remove web").await);
    assert!(done(verb("quota").await).starts_with("no quotas"));

    done(verb("weights set web=2.5 db=3").await);
    let listed = done(verb("weights").await);
    assert_eq!(
        (row(&listed, "web"), row(&listed, "db")),
        (vec!["web".into(), "2.5".into()], vec!["db".into(), "3".into()])
    );

    done(verb("agent reserve 127.0.0.1 --role web --resources cpus:0.5").await);
    let listed = done(verb("roles").await);
    assert_eq!(row(&listed, "web").last().map(String::as_str), Some("0.5"), "{listed}");
    let listed = done(verb("agents --wide").await);
    assert!(listed.contains("web:0.5") && listed.contains("VERSION"), "{listed}");
    done(verb("agent unreserve 127.0.0.1 --role web --resources cpus:0.5").await);
    assert!(!done(verb("agents --wide").await).contains("web:0.5"));

    let shown = done(verb("frameworks show marathon").await);
    assert_eq!(row(&shown, "state"), ["state", "active"]);
    let unknown = verb("frameworks show nobody").await;
    assert!(unknown.code == Some(1) && unknown.stderr.contains("hint:"), "{unknown:?}");

    let told = done(verb("why marathon").await);
    assert!(told.contains("marathon has ") && told.contains("\nrole *: "), "{told}");
    let told = done(verb("why marathon * --json").await);
    let told: serde_json::Value = serde_json::from_str(&told).expect("--json prints JSON");
    assert_eq!(told["roles"][0]["role"], "*", "{told}");
    let elsewhere = verb("why marathon web").await;
    assert!(elsewhere.stderr.contains("has no role web"), "{elsewhere:?}");
    dev.stop().await;
}

#[tokio::test]
async fn commands_schedule_start_and_end_maintenance() {
    let mut roles = Roles::start(2).await;
    let master = roles.master.address();
    let verb = async |home: &Home, line: &str| {
        let line = format!("maintenance {line} --master {master}");
        Process::run(home, &line.split_whitespace().collect::<Vec<_>>()).await
    };
    done(verb(&roles.home, "schedule 127.0.0.1 --for 1hrs").await);
    done(verb(&roles.home, "schedule 127.0.0.2 --in 2hrs").await);
    let listed = done(verb(&roles.home, "").await);
    assert_eq!(row(&listed, "127.0.0.1")[1], "planned");
    assert_eq!(row(&listed, "127.0.0.2")[1], "planned");
    done(verb(&roles.home, "cancel 127.0.0.2").await);
    assert!(!done(verb(&roles.home, "").await).contains("127.0.0.2"));
    let early = verb(&roles.home, "start 127.0.0.2").await;
    assert!(early.code == Some(1) && early.stderr.contains("hint:"), "{early:?}");
    done(verb(&roles.home, "start 127.0.0.1").await);
    assert_eq!(row(&done(verb(&roles.home, "").await), "127.0.0.1")[1], "down");
    let ended = roles.agents.remove(0).process.ended().await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    done(verb(&roles.home, "stop 127.0.0.1").await);
    assert!(done(verb(&roles.home, "").await).starts_with("nothing is planned"));
    roles.stop().await;
}
