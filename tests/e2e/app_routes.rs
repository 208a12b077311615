//! From options, fields and marathon-lb's labels to the `route` objects of apps and pods.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::app_options::shell;
use crate::app_waiting::check;
use crate::cluster::Dev;
use crate::http::list;
use crate::marathon::{ids, running, tasks};

/// Runs a line that must end with `code` and say `words`.
pub(crate) async fn says(dev: &Dev, line: &str, code: i32, words: &[&str]) {
    check(&shell(dev, line).await, code, words);
}

pub(crate) async fn comes_to_say(dev: &Dev, line: &str, part: &str) {
    until(part, async || {
        let ended = shell(dev, line).await;
        if ended.stdout.contains(part) { Ok(()) } else { Err(format!("{ended:?}")) }
    })
    .await;
}

/// Waits until the route of `app` has `wanted` at `pointer`.
pub(crate) async fn route_has(dev: &Dev, app: &str, pointer: &str, wanted: Value) {
    until(&format!("{pointer} is {wanted}"), async || {
        let all = dev.master.get("/objects/routes").await;
        let mut specs = list(&all).iter().map(|it| &it["spec"]);
        let found =
            specs.find(|it| it["backends"][0]["app"] == app).and_then(|it| it.pointer(pointer));
        if *found.unwrap_or(&Value::Null) == wanted { Ok(()) } else { Err(all.to_string()) }
    })
    .await;
}

#[tokio::test]
async fn domains_and_a_canary_s_share_change_without_restarts() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let run = "meros app run --name shop --replicas 3 --detach --label MEROS_KILL_DELAY=0s \
        --domain HTTPS://Shop.Test/ --cmd 'exec meros serve'";
    says(&dev, run, 0, &[]).await;
    let first = ids(&running(&dev.marathon, "/shop", 3).await);
    route_has(&dev, "/shop", "/rules", json!([{"domains": ["shop.test"]}])).await;
    let update = "meros app update shop --monitor 0s";
    says(
        &dev,
        &format!("{update} --domain b.test/api --domain-sticky --domain-rm shop.test"),
        0,
        &[],
    )
    .await;
    route_has(
        &dev,
        "/shop",
        "/rules",
        json!([{"domains": ["b.test"], "paths": ["/api"], "sticky": true}]),
    )
    .await;
    for (wrong, why) in [
        ("--domain-allow office", "neither an address"),
        ("--domain c.test:8080", "$PORT0"),
        ("--domain-rm c.test", "doesn't have it"),
        ("--canary-traffic 5", "steps"),
    ] {
        says(&dev, &format!("{update} {wrong}"), 1, &[why]).await;
    }
    assert_eq!(ids(&tasks(&dev.marathon, "/shop").await), first);

    says(&dev, &format!("{update} -e A=1 --canary 1 --canary-traffic 5%"), 0, &["resume"]).await;
    route_has(&dev, "/shop", "/backends/0/canary/percent", json!(5)).await;
    let deployment = dev.marathon.get("/v2/deployments").await[0]["id"].take();
    says(&dev, &format!("{update} --canary-traffic 30 --domain c.test"), 0, &[]).await;
    route_has(&dev, "/shop", "/backends/0/canary/percent", json!(30)).await;
    assert_eq!(dev.marathon.get("/v2/deployments").await[0]["id"], deployment);
    says(&dev, "meros app rollback shop --yes --monitor 0s", 0, &[]).await;
    route_has(&dev, "/shop", "/backends/0/canary", Value::Null).await;
    route_has(&dev, "/shop", "/rules/1/domains", json!(["c.test"])).await;
    dev.marathon.delete("/v2/apps/shop").await.expect(200);
    route_has(&dev, "/shop", "", Value::Null).await;
    dev.stop().await;
}

#[tokio::test]
async fn commands_keep_a_login_and_close_the_ports_around_it() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let app = async |id: &str| dev.marathon.get(&format!("/v2/apps/{id}")).await["app"].take();
    // No registry is asked: there are no instances, and `meros deploy` looks up only the images of new services.
    let image = format!("web@sha256:{}", "0".repeat(64));
    let write = |keys: &str| {
        dev.home.write(
            "compose.yaml",
            format!("name: wiki\nservices:\n  web: {{image: '{image}', scale: 0, {keys}}}"),
        );
    };
    write("expose: [80], restart: on-failure");
    says(&dev, "meros compose up --detach", 0, &[]).await;
    says(&dev, "meros deploy --detach --domain wiki.test", 0, &[]).await;
    says(
        &dev,
        "meros app update wiki/web -d --force --domain-passwords users --domain-allow 10.0.0.0/8",
        0,
        &[],
    )
    .await;
    let protected = app("wiki/web").await["labels"].take();
    assert!(
        protected["MEROS_ROUTES"].to_string().contains("users")
            && protected["MEROS_RESTART"].is_string()
    );
    says(&dev, "meros deploy --detach", 0, &["no differences"]).await;
    write("ports: ['8000:80'], restart: always");
    says(&dev, "meros deploy --detach", 1, &["the published port 8000", "--domain-open-port"])
        .await;
    write("expose: [80], restart: always");
    says(&dev, "meros compose up --detach", 0, &[]).await;
    let labels = app("wiki/web").await["labels"].take();
    assert_eq!(
        (&labels["MEROS_ROUTES"], &labels["MEROS_RESTART"]),
        (&protected["MEROS_ROUTES"], &Value::Null)
    );
    says(&dev, "meros deploy --detach --domain-rm wiki.test", 0, &[]).await;
    assert!(app("wiki/web").await["labels"]["MEROS_ROUTES"].is_null());

    let run = format!(
        "meros app run --name page --replicas 0 -d -l MEROS_KILL_DELAY=1s -p mode=host,target=80 {image}"
    );
    says(&dev, &run, 0, &[]).await;
    for (options, code, private, published) in [
        ("--domain page.test --domain-passwords users", 0, "true", None),
        ("-p 80", 1, "true", None),
        ("-p 8001:80", 1, "true", None),
        ("-p 8001:80 --domain-open-port", 0, "false", Some("8001")),
        ("--publish-rm 80 --label-rm MEROS_KILL_DELAY", 0, "true", None),
    ] {
        says(&dev, &format!("meros app update page -d --force {options}"), code, &[]).await;
        let port = app("page").await["container"]["portMappings"][0]["labels"].take();
        assert_eq!(
            json!([port["MEROS_PRIVATE"], port["MEROS_PUBLISH"]]),
            json!([private, published]),
            "{options}"
        );
    }
    assert!(app("page").await["labels"]["MEROS_KILL_DELAY"].is_null());
    route_has(&dev, "/page", "/rules/0/login/secret", json!("users")).await;
    dev.stop().await;
}

#[tokio::test]
async fn labels_pods_and_compose_files_have_routes_within_their_namespace_s_domains() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let labels =
        json!({"HAPROXY_0_VHOST": "old.test", "HAPROXY_0_BACKEND_HEAD": "backend {backend}"});
    let old = json!({"id": "old", "cmd": "true", "instances": 0, "labels": labels});
    dev.marathon.post("/v2/apps", &old).await.expect(201);
    route_has(&dev, "/old", "/rules/0/domains", json!(["old.test"])).await;
    says(&dev, "meros why old", 0, &["HAPROXY_0_BACKEND_HEAD has no effect"]).await;

    let container = |name| {
        json!({
            "name": name, "resources": {"cpus": 0.1, "mem": 32},
            "exec": {"command": {"shell": "true"}}, "endpoints": [{"name": name, "hostPort": 0}],
        })
    };
    let pod = json!({
        "id": "pod", "containers": [container("a"), container("b")], "scaling": {"instances": 0},
        "routes": [{"domains": ["pod.test"], "portIndex": 1}], "autoscale": {"min": 0, "max": 2},
    });
    dev.marathon.post("/v2/pods", &pod).await.expect(201);
    says(&dev, "meros app update pod --domain more.test --detach; meros why pod", 0, &["idle"])
        .await;
    route_has(&dev, "/pod", "/rules/1/portName", json!("b")).await;
    assert_eq!(list(&dev.marathon.get("/v2/revisions/pod").await["revisions"]).len(), 1);
    says(&dev, "meros app suspend pod", 0, &[]).await;
    route_has(&dev, "/pod", "/backends/0/startsOnDemand", Value::Null).await;

    let service = "{image: nginx, scale: 0, x-meros-autoscale: '0:3', \
        x-meros-domains: [site.test, {name: 'site.test/admin:81', allow: 10.0.0.0/8}]}";
    dev.home.write("compose.yaml", format!("name: site\nservices:\n  web: {service}"));
    says(&dev, "meros compose up --detach", 0, &[]).await;
    let admin = json!({"domains": ["site.test"], "paths": ["/admin"], "portName": "http81", "allow": ["10.0.0.0/8"]});
    route_has(&dev, "/site/web", "/rules/1", admin).await;
    comes_to_say(&dev, "meros compose ps", "idle").await;

    let run = "meros app run --name team/web --replicas 0 --detach --domain www.team.test nginx";
    says(&dev, "meros namespace create team", 0, &[]).await;
    until("Marathon knows the namespace", async || {
        let answer = dev.marathon.send(meros_sdk::http::Method::GET, "/v2/space/team", "").await;
        if answer.status == 200 { Ok(()) } else { Err(answer.text) }
    })
    .await;
    says(&dev, run, 1, &["doesn't belong to the namespace team"]).await;
    dev.master.put("/objects/domains/team.test", &json!({"spec": {"namespace": "team"}})).await;
    says(&dev, run, 0, &[]).await;
    route_has(&dev, "/team/web", "/rules/0/portName", json!("http80")).await;
    let query =
        "meros app update team/web --autoscale 1:2 --autoscale-query up --autoscale-query-target 1";
    says(&dev, query, 1, &["--prometheus-tenant-url"]).await;
    dev.stop().await;
}
