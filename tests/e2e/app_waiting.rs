//! Commands that change apps succeed only if the app is as requested, and say what is in the way.

use serde_json::{Value, json};

use crate::cluster::{Dev, Roles};
use crate::marathon::{deploy, ids, running, sleeper};
use crate::process::Ended;

/// Deploys a sleeping app with some other fields.
pub(crate) async fn deploy_with(dev: &Dev, fields: Value, options: &[&str]) -> Ended {
    let mut app = sleeper("/shop/web", 1);
    for (name, value) in fields.as_object().expect("an object") {
        app[name] = value.clone();
    }
    let file = dev.home.write("app.json", app);
    dev.verb(&[&["app", "deploy", &file], options].concat()).await
}

#[track_caller]
pub(crate) fn check(ended: &Ended, code: i32, words: &[&str]) {
    assert_eq!(ended.code, Some(code), "{ended:?}");
    for word in words {
        assert!(ended.stdout.contains(word) || ended.stderr.contains(word), "{word}: {ended:?}");
    }
}

#[tokio::test]
async fn an_app_that_fits_nowhere_fails_also_when_its_definition_is_unchanged() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    for _ in 0..2 {
        let ended = deploy_with(&dev, json!({"cpus": 6400}), &["--force", "--timeout", "4s"]).await;
        check(&ended, 1, &["no agent fits: 1 with too few CPUs", "not as requested after 4secs"]);
    }
    check(&dev.verb(&["app", "why", "shop/w"]).await, 0, &["0 of 1", "needs 6400 cpus", "S0"]);
    check(&dev.verb(&["app", "remove", "shop/w"]).await, 1, &["nothing was changed"]);
    check(&dev.verb(&["app", "scale", "shop/web", "1000000"]).await, 1, &["at most 100000"]);
    dev.stop().await;
}

#[tokio::test]
async fn the_limit_on_deployments_is_not_blamed_on_the_users_rights() {
    let roles = Roles::start(0).await;
    let marathon = roles.marathon_with(&["--max-running-deployments", "1"]).await;
    for (name, code, words) in
        [("first", 0, &[][..]), ("second", 1, &["`meros deployment list` shows them"])]
    {
        let file = roles.home.write("app.json", sleeper(name, 1));
        check(
            &roles.run(&marathon.address(), &format!("app deploy {file} --detach")).ended().await,
            code,
            words,
        );
    }
    marathon.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn a_crashing_app_fails_with_its_exit_status() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let ended = deploy_with(&dev, json!({"cmd": "echo broken >&2; sleep 0.3; exit 3"}), &[]).await;
    check(&ended, 1, &["keep ending", "status 3", "meros app rollback"]);
    check(&dev.verb(&["app", "scale", "shop/web", "0"]).await, 0, &["done"]);
    check(&dev.verb(&["logs", "shop/web"]).await, 0, &["broken"]);
    dev.stop().await;
}

#[tokio::test]
async fn an_unhealthy_release_is_explained_and_rolled_back_without_a_restart() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let before = ids(&deploy(&dev.marathon, &sleeper("/shop/web", 1)).await);
    let checks = json!([{
        "protocol": "COMMAND", "command": {"value": "false"}, "delaySeconds": 0,
        "gracePeriodSeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": 0,
    }]);
    let ended = deploy_with(&dev, json!({"healthChecks": checks}), &["--timeout", "6s"]).await;
    check(&ended, 1, &["1 task unhealthy", "1 task of an earlier version"]);
    check(&dev.verb(&["app", "rollback", "shop/web"]).await, 0, &["done"]);
    assert_eq!(ids(&running(&dev.marathon, "shop/web", 1).await), before);
    check(&dev.verb(&["tasks", "/shop/web"]).await, 0, &[&before[0]]);
    dev.stop().await;
}

#[tokio::test]
async fn mistakes_in_a_file_are_named_with_their_remedy() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let typos =
        json!({"instnces": 3, "env": {"ANY": "x"}, "portDefinitions": [{"protocl": "udp"}]});
    let ended = deploy_with(&dev, typos, &["-d"]).await;
    check(
        &ended,
        0,
        &["/shop/web: /instnces: is ignored; did you mean 'instances'?", "'protocol'"],
    );
    assert_eq!(ended.stderr.lines().count(), 2, "{ended:?}");
    let wrong = json!({"id": "My_Web", "mem": "much", "killSelection": "oldest"});
    check(
        &deploy_with(&dev, wrong, &[]).await,
        1,
        &["a-z and 0-9", "MiB, such as 512", "OLDEST_FIRST"],
    );
    for (text, code, word) in [
        ("id: web\n  cmd: x\n", 1, "other:2:6: not valid YAML"),
        (
            "{\"id\":\"a\",\"instances\":0,\"cmd\":\"x\",\n\"cmd\":\"true\"}",
            0,
            "line 2: \"cmd\" is repeated",
        ),
    ] {
        check(&dev.verb(&["app", "deploy", &dev.home.write("other", text)]).await, code, &[word]);
    }
    let saved =
        dev.home.write("saved.json", dev.verb(&["app", "show", "shop/web", "--json"]).await.stdout);
    let again = dev.verb(&["app", "deploy", "--force", &saved]).await;
    assert_eq!(
        (again.code, &*again.stderr),
        (Some(0), ""),
        "what Marathon shows causes no warning"
    );
    dev.stop().await;
}

#[tokio::test]
async fn an_app_that_no_agent_can_start_fails_with_the_reason() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    let fields = json!({"cmd": null, "args": ["/no/such/program"], "backoffSeconds": 0});
    check(&deploy_with(&dev, fields, &[]).await, 1, &["can't be started", "No such file"]);
    check(&dev.verb(&["why", "shop/web"]).await, 0, &["Failed to launch container", "(on "]);
    check(&dev.verb(&["app", "remove", "/shop/web"]).await, 0, &[]);
    dev.stop().await;
}
