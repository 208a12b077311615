//! A site with a login goes through each change of its domains and ports. Either it is still protected, or the change
//! is refused and alters nothing.

use serde_json::{Value, json};

use crate::cluster::Dev;

const APP: &str = "/v2/apps/site/web?force=true";
const REPLACE: &str = "/v2/apps/site/web?force=true&partialUpdate=false";
const GROUP: &str = "/v2/groups/site?force=true";
const ROLLBACK: &str = "/v2/rollbacks/site/web?to=1&force=true";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Outcome {
    /// These domains serve `/admin`, only behind the login, and no port leads there.
    Protected(&'static [&'static str]),
    Refused,
    /// The request has asked for that.
    Open,
}

struct Client(Dev);

impl Client {
    async fn start() -> Self {
        let dev = Dev::start(&["--agents", "1"]).await;
        dev.is_whole().await;
        Self(dev)
    }

    async fn send(&self, method: &str, path: &str, body: &Value) -> (u16, String) {
        let answer = self.0.marathon.send(method.parse().unwrap(), path, &body.to_string()).await;
        (answer.status, answer.text)
    }

    async fn change(&self, method: &str, path: &str, body: &Value) {
        let (status, answer) = self.send(method, path, body).await;
        assert!(status < 300, "{body}: {answer}");
    }

    /// Its definition, without the deployments that end by themselves.
    async fn app(&self) -> Value {
        let mut app = self.0.marathon.get("/v2/apps/site/web").await["app"].take();
        app["deployments"].take();
        app
    }
}

/// The app as its author wrote it, without domains.
fn original(mappings: Value) -> Value {
    let container =
        json!({"type": "MESOS", "docker": {"image": "nginx"}, "portMappings": mappings});
    json!({"id": "/site/web", "instances": 0, "container": container, "networks": [{"mode": "container/bridge"}]})
}

fn with(mut app: Value, fields: Value) -> Value {
    app.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    app
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// The domains that serve `/admin`, or `None` if a stranger gets there through a domain or a port.
fn protected_domains(app: &Value) -> Option<Vec<String>> {
    let rules: Value =
        serde_json::from_str(app["labels"]["MEROS_ROUTES"].as_str().unwrap_or("[]")).unwrap();
    let mut domains = Vec::from_iter(items(&rules).iter().flat_map(|rule| items(&rule["domains"])));
    domains.sort_by_key(|domain| domain.as_str());
    domains.dedup();
    let is_protected = |domain: &&Value| {
        let own = items(&rules).iter().filter(|rule| items(&rule["domains"]).contains(domain));
        let rule = own.max_by_key(|rule| rule["paths"][0] == "/admin").unwrap();
        rule["login"] == json!({"secret": "users"}) && rule["allow"] == json!(["10.0.0.0/8"])
    };
    let is_closed = |port: &Value| {
        port["labels"]["MEROS_PRIVATE"] == "true" && port["labels"]["MEROS_PUBLISH"].is_null()
    };
    let mut ports =
        items(&app["container"]["portMappings"]).iter().chain(items(&app["portDefinitions"]));
    let names = domains.iter().map(|domain| domain.as_str().unwrap().to_owned());
    (domains.iter().all(is_protected) && ports.all(is_closed)).then(|| names.collect())
}

#[tokio::test]
async fn a_protected_site_stays_protected_or_the_change_is_refused() {
    use Outcome::{Open, Protected, Refused};

    let client = Client::start().await;
    let port = json!({"containerPort": 80, "hostPort": 0});
    let file = || original(json!([port]));
    let ports = |mappings: Value| json!({"container": original(mappings)["container"]});
    let labelled = |labels: Value| ports(json!([with(port.clone(), json!({"labels": labels}))]));
    let routes = |rules: Value| json!({"routes": rules});
    let exact = |fields: Value| with(with(file(), json!({"replaceLabels": true})), fields);
    let (a, b) = (json!({"domains": ["a.test"]}), json!({"domains": ["b.test"]}));
    let admin = json!({"domains": ["a.test"], "paths": ["/admin"]});
    let [protection, none] = [
        json!({"login": {"secret": "users"}, "allow": ["10.0.0.0/8"]}),
        json!({"login": null, "allow": []}),
    ];
    let host_network = json!({"container": {"type": "MESOS", "docker": {"image": "nginx"}}, "networks": [{"mode": "host"}], "portDefinitions": [{"port": 0}]});
    let (only_a, only_b, both) =
        (Protected(&["a.test"]), Protected(&["b.test"]), Protected(&["a.test", "b.test"]));
    let changes = [
        ("PUT", APP, json!({"labels": {"team": "x"}}), only_a),
        ("PUT", APP, file(), only_a),
        ("PUT", REPLACE, file(), only_a),
        ("PUT", GROUP, json!({"apps": [file()]}), only_a),
        ("PUT", REPLACE, exact(routes(json!([a]))), only_a),
        ("PUT", APP, json!({"labels": {"MEROS_ROUTES": json!([a]).to_string()}}), only_a),
        ("PATCH", APP, routes(json!([{"domains": ["a.test", "b.test"]}])), both),
        ("PATCH", APP, routes(json!([a, admin, b])), both),
        ("PATCH", APP, routes(json!([b])), only_b),
        ("PUT", GROUP, json!({"apps": [with(file(), routes(json!([b])))]}), only_b),
        ("PATCH", APP, routes(json!([])), Protected(&[])),
        ("PATCH", APP, ports(json!([{"containerPort": 8080, "hostPort": 0}])), only_a),
        ("PATCH", APP, ports(json!([port, port])), only_a),
        ("PUT", APP, json!({"version": "first"}), Refused),
        ("PUT", APP, json!({"version": "open"}), only_a),
        ("PUT", GROUP, json!({"version": "open"}), only_a),
        ("POST", ROLLBACK, json!({}), only_a),
        ("PATCH", APP, labelled(json!({"MEROS_PUBLISH": "8000"})), Refused),
        ("PATCH", APP, ports(json!([{"containerPort": 80, "hostPort": 31080}])), Refused),
        ("PATCH", APP, ports(json!([port, {"containerPort": 80, "hostPort": 31080}])), Refused),
        (
            "PATCH",
            APP,
            with(labelled(json!({"MEROS_PUBLISH": "8000"})), routes(json!([]))),
            Refused,
        ),
        ("PATCH", APP, host_network, Refused),
        ("PUT", REPLACE, exact(json!({})), Refused),
        ("PUT", REPLACE, original(json!([])), Refused),
        ("PATCH", APP, labelled(json!({"MEROS_PUBLISH": "8000", "MEROS_PRIVATE": "false"})), Open),
        (
            "PATCH",
            APP,
            routes(json!([with(a.clone(), none.clone()), with(admin.clone(), none)])),
            Open,
        ),
    ];
    let sites = [json!([with(a.clone(), protection.clone())]), json!([a, with(admin, protection)])];
    for (site, (method, path, body, wanted)) in
        sites.iter().flat_map(|site| changes.iter().map(move |change| (site, change)))
    {
        let mut versions = json!({});
        for (name, body) in
            [("first", file()), ("open", routes(json!([a]))), ("protected", routes(site.clone()))]
        {
            client.change("PUT", APP, &body).await;
            versions[name] = client.app().await["version"].take();
        }
        let before = client.app().await;
        assert_eq!(protected_domains(&before), Some(vec!["a.test".to_owned()]), "{before}");
        let body = body["version"]
            .as_str()
            .map_or(body.clone(), |name| json!({"version": versions[name]}));
        let (status, answer) = client.send(method, path, &body).await;
        let after = client.app().await;
        let case = format!("{site}, then {method} {path} {body}: {answer}\n{after}");
        assert_eq!(status, if *wanted == Refused { 422 } else { 200 }, "{case}");
        match wanted {
            Protected(domains) => {
                assert_eq!(protected_domains(&after).expect(&case), *domains, "{case}");
            }
            Refused => assert_eq!(after, before, "{case}"),
            Open => assert_eq!(protected_domains(&after), None, "{case}"),
        }
        client.change("DELETE", GROUP, &json!({})).await;
    }
    client.0.stop().await;
}

#[tokio::test]
async fn a_login_is_refused_beside_a_published_port_and_outlasts_the_labels_of_marathon_lb() {
    let client = Client::start().await;
    let published = original(
        json!([{"containerPort": 80, "hostPort": 0, "labels": {"MEROS_PUBLISH": "8000"}}]),
    );
    client.change("PUT", APP, &published).await;
    let routes = json!({"routes": [{"domains": ["a.test"], "login": {"secret": "users"}}]});
    let (status, answer) = client.send("PATCH", APP, &routes).await;
    assert!(status == 422 && answer.contains("the published port 8000"), "{answer}");

    let with_privacy = |value: &str| {
        let labels = json!({"MEROS_PUBLISH": "8000", "MEROS_PRIVATE": value});
        let port = json!({"containerPort": 80, "hostPort": 0, "labels": labels});
        with(original(json!([port])), routes.clone())
    };
    client.change("PUT", APP, &with_privacy("false")).await;
    let (status, answer) = client.send("PUT", APP, &with_privacy("true")).await;
    assert!(status == 422 && answer.contains("the published port 8000"), "{answer}");
    client.change("DELETE", GROUP, &json!({})).await;

    let open = json!({"cmd": "serve", "instances": 0, "labels": {"HAPROXY_0_VHOST": "old.test"}});
    client.change("PUT", APP, &open).await;
    let open_version = json!({"version": client.app().await["version"]});
    let labels = json!({"HAPROXY_0_VHOST": "old.test", "HAPROXY_0_AUTH": "Old:dan:$6$salt$hash"});
    client.change("PUT", APP, &json!({"labels": labels})).await;
    let (status, answer) = client.send("PUT", APP, &open_version).await;
    assert!(status == 422 && answer.contains("lacks the HAPROXY labels"), "{answer}");

    let app = json!({"cmd": "serve", "instances": 0, "labels": labels, "routes": [{"domains": ["a.test"]}]});
    client.change("PUT", REPLACE, &app).await;
    client.change("PUT", APP, &json!({"labels": {}})).await;
    let rules =
        json!([{"domains": ["a.test"], "login": {"hashes": ["dan:$6$salt$hash"], "realm": "Old"}}]);
    assert_eq!(client.app().await["labels"], json!({"MEROS_ROUTES": rules.to_string()}));
    client.0.stop().await;
}

#[tokio::test]
async fn a_login_closes_a_port_of_the_host_and_outlasts_the_last_domain() {
    let client = Client::start().await;
    let protection = json!({"login": {"secret": "users"}, "allow": ["10.0.0.0/8"]});
    let site = json!([with(json!({"domains": ["a.test"]}), protection)]);
    let file = json!({"id": "/site/web", "cmd": "serve", "instances": 0, "replaceLabels": true});
    let with_routes = |routes: Value| with(file.clone(), json!({"routes": routes}));
    let removals =
        [(APP, json!({"routes": []})), (REPLACE, file.clone()), (GROUP, json!({"apps": [file]}))];
    for (path, mut removal) in removals {
        client.change("PUT", REPLACE, &with_routes(site.clone())).await;
        assert_eq!(protected_domains(&client.app().await), Some(vec!["a.test".to_owned()]));
        let closed = json!([{"port": 0, "name": "default", "labels": {"MEROS_PRIVATE": "true"}}]);
        match removal.get_mut("apps") {
            Some(apps) => apps[0]["portDefinitions"] = closed,
            None => removal["portDefinitions"] = closed,
        }
        client.change("PUT", path, &removal).await;
        assert!(client.app().await["labels"]["MEROS_ROUTES"].is_null(), "{removal}");
        client.change("PUT", REPLACE, &with(file.clone(), json!({"mem": 64}))).await;
        client.change("PUT", REPLACE, &with_routes(json!([{"domains": ["b.test"]}]))).await;
        let app = client.app().await;
        assert_eq!(protected_domains(&app), Some(vec!["b.test".to_owned()]), "{removal}: {app}");
        assert!(app["labels"]["MEROS_FORMER_ROUTES"].is_null(), "{app}");
    }
    client.0.stop().await;
}
