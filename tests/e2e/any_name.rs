//! `why`, `logs` and `exec` with the names of containers, masters and objects, and restarts and ages in lists.

use meros_test_kit::until;

use crate::app_waiting::check;
use crate::cluster::Dev;
use crate::http::text;
use crate::marathon::{deploy, sleeper};
use crate::process::Ended;

/// The cluster has no batch framework, and `why` must not ask one at the default address.
async fn shell(dev: &Dev, line: &str) -> Ended {
    crate::app_options::shell(dev, &format!("export MEROS_BATCH=127.0.0.1:0; {line}")).await
}

/// Runs a command until it prints all `parts`, with single spaces between columns. Returns that.
async fn prints(dev: &Dev, line: &str, parts: &[&str]) -> String {
    until(&format!("{parts:?} from {line}"), async || {
        let ended = shell(dev, &format!("meros {line}")).await;
        let rows =
            ended.stdout.lines().map(|row| Vec::from_iter(row.split_whitespace()).join(" ") + "\n");
        let rows: String = rows.collect();
        let is_it = ended.code == Some(0) && parts.iter().all(|part| rows.contains(part));
        is_it.then_some(rows).ok_or(format!("{ended:?}"))
    })
    .await
}

/// The restarts in the row of a list that begins with `start`, which must have an age too.
fn restarts<'a>(list: &'a str, start: &str) -> &'a str {
    let mut cells = list.lines().find(|row| row.starts_with(start)).expect(start).rsplit(' ');
    assert!(cells.next().is_some_and(|age| age.ends_with(['s', 'm'])), "{start}: {list}");
    cells.next().expect(start)
}

#[tokio::test]
async fn the_ids_in_the_list_of_containers_are_names() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    let meros = async |line: &str, code, words: &[&str]| {
        check(&shell(&dev, &format!("meros {line}")).await, code, words);
    };
    // Its tasks' ids contain `box`.
    let first = deploy(&dev.marathon, &sleeper("/toolbox", 1)).await.remove(0);
    meros(&format!("task kill {}", text(&first["id"])), 0, &[]).await;
    let second = format!("{}2", text(&first["id"]).trim_end_matches('1'));
    let tasks = prints(&dev, "task list", &[&format!("{second} TASK_RUNNING")]).await;
    assert_eq!(restarts(&tasks, &second), "1");
    let own = prints(&dev, "container list -q", &[]).await.trim().to_owned();
    let (agent, inner) = (text(&first["slaveId"]), format!("{own}.in"));

    let gate = dev.home.join("gate");
    let script = format!("echo $A; until test -e {gate}; do sleep 0.1; done; echo last; exit 3");
    for (agent, id) in [("S0", "box"), ("S0", "box.in"), (agent, &inner)] {
        meros(&format!("container launch {agent} {id} -e A=of-{id} -- sh -c '{script}'"), 0, &[])
            .await;
        prints(&dev, &format!("logs {id}"), &[&format!("of-{id}\n")]).await;
        meros(&format!("exec {id} -- printenv A"), 0, &[&format!("of-{id}\n")]).await;
        prints(&dev, &format!("why {id}"), &[&format!("container {id}\n"), "state running"]).await;
    }
    let listed = prints(&dev, "container list", &["RESTARTS AGE\n"]).await;
    for (id, count) in [(&*own, "1"), ("box", "-"), ("box.in", "-"), (&inner, "-")] {
        assert_eq!(restarts(&listed, &format!("{id} ")), count);
    }

    meros("container launch S1 box -- sh -c 'echo twin; exec sleep 600'", 0, &[]).await;
    meros("exec box -- true", 1, &["2 agents have a container box", "S1/box"]).await;
    prints(&dev, "logs S1/box", &["twin\n"]).await;
    // The container ends only after its first line was printed.
    let follow = format!("logs -f S0/box | {{ read -r line; touch {gate}; cat; }}");
    meros(&follow, 0, &["last\n"]).await;
    prints(&dev, "why S0/box", &["state exited with 3", "| last\n"]).await;
    meros("exec S0/box -- true", 1, &["isn't running"]).await;
    meros("container kill S1 box", 0, &[]).await;
    prints(&dev, "why S1/box", &["ended by signal 9"]).await;
    dev.stop().await;
}

#[tokio::test]
async fn why_explains_masters_namespaces_secrets_and_configs() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let value = dev.home.write("value", "hunter2");
    let setup = format!(
        "meros namespace create shop --quota cpus:2 --allow host; meros secret create db {value} -n shop
        meros config create db {value}"
    );
    check(&shell(&dev, &setup).await, 0, &[]);
    let namespace = ["namespace shop\n", "state active", "quota cpus:2"];
    prints(&dev, "why shop", &namespace).await;
    let run = "meros app run --name shop/web --secret source=db,env=DB --replicas 0 --cmd true -d";
    check(&shell(&dev, run).await, 0, &[]);
    prints(&dev, "why shop", &[&namespace[..], &["/shop/web"]].concat()).await;

    let secret = "secret db\nnamespace shop\nversion 1\nused by /shop/web\n";
    let config = "config db\nnamespace default\nversion 1\nused by no app or pod\n";
    assert!(!prints(&dev, "why db", &[secret, config]).await.contains("hunter2"));
    assert!(!prints(&dev, "why shop/db", &[secret]).await.contains("config"));
    prints(&dev, "why default", &["namespace default\nstate active"]).await;
    prints(&dev, "network create back -n shop", &[]).await;
    assert!(
        !prints(&dev, "why back", &["network back\nnamespace shop\n"]).await.contains("used by")
    );
    let master = &dev.master.get("/masters").await["masters"][0];
    for name in [text(&master["id"]), text(&master["address"])] {
        prints(&dev, &format!("why {name}"), &["role leader\nstate up"]).await;
    }
    dev.stop().await;
}

#[tokio::test]
async fn a_whole_name_comes_before_the_beginning_of_a_frameworks_name_or_id() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    prints(&dev, "why mara", &["marathon has"]).await;
    let known = dev.master.get("/frameworks").await;
    let value = dev.home.write("value", "text");
    for name in ["mara", &text(&known["frameworks"][0]["id"])[..8]] {
        check(&shell(&dev, &format!("meros config create {name} {value}")).await, 0, &[]);
        prints(&dev, &format!("why {name}"), &[&format!("config {name}\n")]).await;
    }
    dev.stop().await;
}
