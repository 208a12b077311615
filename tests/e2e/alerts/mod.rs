//! What needs attention, and its end, reach webhooks and mail once.

mod agreement;
mod expiry;
mod failures;
mod listeners;
mod namespaces;

use meros_sdk::http::Method;
use meros_test_kit::until;
use serde_json::{Value, json};

use self::listeners::{Hook, MailServer, Mode, SECRET};
use crate::app_waiting::check;
use crate::cluster::{Dev, Role};
use crate::home::Home;
use crate::http::{Api, text};
use crate::marathon::{deploy, sleeper};
use crate::process::{Ended, Process};

const TAKES_NOTHING: &str = "a receiver of alerts takes nothing";

/// An app that waits for ever.
fn too_large(id: &str) -> Value {
    let mut app = sleeper(id, 1);
    app["cpus"] = 1_000.into();
    app
}

/// Runs a command that needs only the master. `line` is split at spaces.
async fn run(home: &Home, master: &Api, line: &str) -> Ended {
    let master = master.address.to_string();
    let variables = [
        ("MEROS_MASTER", &*master),
        ("MEROS_MARATHON", "127.0.0.1:0"),
        ("MEROS_BATCH", "127.0.0.1:0"),
    ];
    Process::start_with(home, &Vec::from_iter(line.split(' ')), &variables).ended().await
}

/// Repeats a command until its output has `part`.
async fn shows(home: &Home, master: &Api, line: &str, part: &str) -> String {
    until(&format!("{part} in {line}"), async || {
        let shown = run(home, master, line).await.stdout;
        if shown.contains(part) { Ok(shown) } else { Err(shown) }
    })
    .await
}

#[tokio::test]
async fn a_problem_that_lasts_and_its_end_reach_each_receiver_once() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let ok = async |line: String| check(&run(&dev.home, &dev.master, &line).await, 0, &[]);
    let [hook, patient, of_backups] = [(); 3].map(|()| Hook::start(Mode::Takes));
    let mail = MailServer::start();
    ok(format!("alert configure --mail-server {} --mail-from meros@a.test", mail.address)).await;
    ok(format!("alert create chat --webhook {} --after 1s", hook.url())).await;
    ok(format!("alert create patient --webhook {} --after 1hrs", patient.url())).await;
    ok(format!("alert create disks --webhook {} --after 1s --kinds backup", of_backups.url()))
        .await;
    ok("alert create ops --mail gone@a.test,ann@a.test,bob@a.test --after 1s".into()).await;
    let partly = run(&dev.home, &dev.master, "alert test ops").await;
    check(&partly, 1, &["gone@a.test gets nothing"]);
    ok("alert test chat".into()).await;
    assert_eq!(hook.about("chat")[0]["status"], "test");
    dev.is_whole().await;
    deploy(&dev.marathon, &sleeper("/well", 1)).await;

    dev.marathon.post("/v2/apps", &too_large("/web")).await.expect(201);
    let firing = hook.gets("/web", &["firing"]).await.remove(0);
    assert_eq!([&firing["kind"], &firing["state"]], ["app", "waiting"]);
    assert!(text(&firing["detail"]).starts_with("0 of 1 up"), "{firing}");
    let texts = String::from_iter(hook.messages().iter().map(|it| text(&it["text"])));
    assert!(texts.contains("[meros] FIRING app /web (waiting): 0 of 1 up"), "{texts}");
    assert!(
        hook.messages().iter().all(|it| it["content"] == it["text"]),
        "Discord shows `content`"
    );
    let letter = mail.gets("Subject: [meros] FIRING app /web").await;
    assert!(letter.contains("RCPT TO:<ann@a.test>"), "{letter}");
    mail.gets("RCPT TO:<bob@a.test>").await;
    let shown = shows(&dev.home, &dev.master, "alert show chat", "yes").await;
    assert!(shown.contains("/web") && shown.contains("waiting"), "{shown}");

    // The same URL again is no new receiver, but another one has heard nothing yet.
    ok(format!("alert create chat --replace --webhook {} --after 2s", hook.url())).await;
    let moved = Hook::start(Mode::Takes);
    ok(format!("alert create spare --webhook {}/a --after 1s", moved.url())).await;
    moved.gets("/web", &["firing"]).await;
    shows(&dev.home, &dev.master, "alert show spare", "yes").await;
    ok(format!("alert create spare --replace --webhook {}/b --after 1s", moved.url())).await;
    moved.gets("/web", &["firing", "firing"]).await;

    dev.marathon.put("/v2/apps/web?force=true", &sleeper("/web", 1)).await.expect(200);
    let resolved = hook.gets("/web", &["firing", "resolved"]).await.remove(1);
    assert!(resolved["id"] == firing["id"] && text(&resolved["ended"]) > text(&firing["since"]));
    mail.gets("RESOLVED app /web (was waiting)").await;

    let destination = json!({"spec": {"url": dev.home.join("backups"), "credentials": {"password": "a"}, "namespaces": ["default"]}});
    dev.master.put("/objects/backup-destinations/nas", &destination).await.expect(201);
    let backup = json!({"spec": {"destination": "nas", "volumes": ["gone"], "cron": "@yearly"}});
    dev.master.put("/objects/backups/nightly", &backup).await.expect(201);
    assert_eq!(of_backups.gets("nightly", &["firing"]).await[0]["state"], "incomplete");
    assert_eq!((of_backups.requests().len(), patient.requests().len()), (1, 0));
    assert_eq!(
        mail.mails().iter().filter(|it| it.contains("FIRING app /web (waiting):")).count(),
        2
    );
    dev.stop_allowing(&["gone@a.test gets nothing"]).await;
}

#[tokio::test]
async fn receivers_that_hang_or_refuse_need_attention_and_get_it_all_later() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let (home, master) = (&dev.home, &dev.master);
    let modes = [("well", Mode::Takes), ("hangs", Mode::Hangs), ("refuses", Mode::Refuses)];
    let [well, hangs, refuses] = modes.map(|it| Hook::start(it.1));
    for ((name, _), hook) in modes.iter().zip([&well, &hangs, &refuses]) {
        check(
            &run(home, master, &format!("alert create {name} --webhook {} --after 1s", hook.url()))
                .await,
            0,
            &[],
        );
    }
    check(&run(home, master, "alert test refuses").await, 1, &["127.0.0.1 answered 404"]);
    dev.is_whole().await;
    dev.marathon.post("/v2/apps", &too_large("/web")).await.expect(201);
    well.gets("/web", &["firing"]).await;
    assert_eq!(well.gets("refuses", &["firing"]).await[0]["kind"], "alert");
    dev.marathon.delete("/v2/apps/web?force=true").await.expect(200);
    well.gets("/web", &["firing", "resolved"]).await;

    let status = shows(home, master, "status -o wide", "no answer within 10s").await;
    let page = master.send(Method::GET, "/ui", "").await.text;
    assert!(status.contains("answered 404") && page.contains("answered 404"), "{status}");
    let mut shown = status + &page + &dev.process.stderr();
    for line in ["alerts", "alerts --json", "alert show hangs", "alert show hangs --json"] {
        shown += &shows(home, master, line, "127.0.0.1").await;
    }
    assert!(!shown.contains(SECRET), "{shown}");

    for (name, hook) in [("hangs", &hangs), ("refuses", &refuses)] {
        hook.set(Mode::Takes);
        // One entry tells of what began and ended meanwhile.
        let all = until("the end", async || {
            Some(hook.about("/web"))
                .filter(|it| it.iter().any(|it| it["status"] == "resolved"))
                .ok_or(name)
        });
        assert!(text(&all.await[0]["detail"]).starts_with("0 of 1 up"));
        assert!(hook.about(name).is_empty());
    }
    well.gets("refuses", &["firing", "resolved"]).await;
    dev.stop_allowing(&[TAKES_NOTHING]).await;
}

#[tokio::test]
async fn bad_input_changes_nothing_and_secrets_go_only_where_they_belong() {
    let home = Home::new();
    let master = Role::start(&home, "master", &["--work-dir", &home.join("master")]).await;
    let ends =
        async |line: &str, code, part| check(&run(&home, &master.api, line).await, code, &[part]);
    let (hook, mail) = (Hook::start(Mode::Redirects), MailServer::start());
    let url = hook.url();
    for (line, part) in [
        ("alert create a --webhook file:///etc/passwd".to_owned(), "must begin with http://"),
        ("alert create a --mail ann@a.test".to_owned(), "has no mail server"),
        ("alert create a --mail ann@a.test\r\nBcc:bob@a.test".to_owned(), "must be a mail address"),
        (format!("alert create a --webhook {url} --kinds apps"), "is none of"),
        (format!("alert create a --webhook {url} --after 10ms"), "give 1 to"),
        (format!("alert create a --webhook {url} -n default"), "has no members"),
        (format!("alert create a --webhook {url} -n none"), "there is no namespace none"),
        ("alert configure --notify-hosts *.test".to_owned(), "write a name or an address"),
        ("alert configure --mail-server a.test --mail-from a@a.test".to_owned(), "write HOST:PORT"),
        ("alert test a".to_owned(), "there is no"),
    ] {
        ends(&line, 1, part).await;
    }
    let without_url =
        master.api.put("/objects/cluster-alert-receivers/a", &json!({"spec": {}})).await;
    assert_eq!(without_url.status, 400, "{}", without_url.text);
    for kind in ["alert-receivers", "cluster-alert-receivers", "alert-policies"] {
        assert_eq!(master.api.get(&format!("/objects/{kind}")).await, json!([]));
    }

    ends(&format!("alert create a --webhook {url}"), 0, "is created").await;
    ends(&format!("alert create a --webhook {url}"), 1, "exists already").await;
    ends("secret rotate-key", 0, "").await;
    ends("alert test a", 1, "answered 307").await;
    assert_eq!(hook.requests(), [format!("POST /{SECRET} HTTP/1.1")]);

    let (file, login) =
        (home.write("password", SECRET), "--mail-from meros@a.test --mail-user ann");
    let server = format!("alert configure --mail-server {} {login}", mail.address);
    ends(&server, 1, "a new server or user needs one").await;
    ends(&format!("{server} --mail-password-file {file}"), 0, "ann").await;
    ends("alert configure --notify-hosts hooks.test", 0, "ann").await;
    ends(&format!("alert configure --mail-server {} {login}", hook.address), 1, "needs one").await;
    assert!(!master.api.get("/objects/alert-policies").await.to_string().contains(SECRET));
    ends("alert create ops --mail ann@a.test", 0, "is created").await;
    ends("alert test ops", 1, "STARTTLS").await;
    assert_eq!(mail.mails(), [""; 0], "no password is sent in clear");
    ends("alert remove a ops", 0, "ops is removed").await;
    ends("alerts", 0, "no receivers").await;
    master.stop().await;
}

#[tokio::test]
async fn acls_that_hide_tasks_hide_alerts() {
    let (home, hook) = (Home::new(), Hook::start(Mode::Takes));
    let acls = json!({"view_tasks": [{"principals": {"type": "ANY"}, "users": {"type": "NONE"}}]});
    let line = ["--work-dir", &home.join("master"), "--acls", &acls.to_string()];
    let master = Role::start(&home, "master", &line).await;
    let line = format!("alert create a --webhook {}", hook.url());
    check(&run(&home, &master.api, &line).await, 1, &["Not authorized"]);
    master.stop().await;
}
