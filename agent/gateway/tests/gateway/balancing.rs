//! The choice of instances, retries, and waiting for an app to start.

use meros_link::gateway::{Instance, Route, Update};
use meros_test_kit::until_true;

use crate::app::{closed, echo, manual, serve};
use crate::client::{OK, get, soon, with_body};
use crate::leader::route;
use crate::limits::http2;
use crate::site::{Site, route_with};

fn with_canary(revision: &str, percent: u32) -> Vec<Route> {
    let mut route = route("shop");
    (route.backends[0].canary_revision, route.backends[0].canary_percent) =
        (revision.into(), Some(percent));
    vec![route]
}

fn on_demand() -> Vec<Route> {
    let mut route = route("shop");
    route.backends[0].starts_on_demand = true;
    vec![route]
}

#[tokio::test]
async fn weights_readiness_and_suspicion_divide_the_requests() {
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|it| echo("shop", it));
    (a.ports[0].weight, c.ready) = (3, None);
    let (site, _) = Site::with("", vec![route("shop")], vec![a.clone(), b.clone(), c]).await;
    assert_eq!(site.shares(20).await, "a=15 b=5");
    (a.suspect, b.suspect) = (true, true);
    site.put(vec![], vec![a]).await;
    assert_eq!(site.shares(4).await, "b=4");
    site.put(vec![], vec![b]).await;
    assert_eq!(site.shares(4).await, "a=3 b=1");

    let mut split = route("shop");
    split.backends.extend([route("none").backends, route("next").backends].concat());
    split.backends[2].weight = 4;
    site.put(vec![split], vec![echo("next", "n")]).await;
    assert_eq!(site.shares(20).await, "a=3 b=1 n=16");
}

#[tokio::test]
async fn a_busy_instance_gets_no_more_and_loses_its_request_once_it_is_suspect() {
    let (slow, app) = manual("shop", "slow");
    let (site, _) = Site::with("", vec![route("shop")], vec![slow.clone()]).await;
    let (mut writer, mut writing) =
        (site.begin(with_body("POST", "shop.test", "")).await, app.request().await);
    let (mut reader, _stuck) = (site.begin(get("shop.test", &[])).await, app.request().await);
    site.put(vec![], vec![echo("shop", "a")]).await;
    assert_eq!(site.shares(6).await, "a=6");
    site.put(vec![], vec![Instance { suspect: true, ..slow }]).await;
    assert_eq!(reader.reply().await.source(), "a");
    writing.send(OK).await;
    assert_eq!(writer.reply().await.source(), "");
}

#[tokio::test]
async fn a_canary_gets_exactly_its_share_and_its_errors_are_reported() {
    let (site, _) =
        Site::with("--start-timeout-seconds=1", with_canary("sick", 5), vec![echo("shop", "a")])
            .await;
    assert_eq!(site.shares(20).await, "a=20");
    site.put(vec![], vec![echo("shop", "sick")]).await;
    assert_eq!(site.shares(200).await, "a=190 sick=10");
    site.reports(220, |it| it.requests).await;
    site.reports(220, |it| it.latencies.iter().sum::<u32>().into()).await;
    site.reports(10, |it| it.errors).await;

    // Clients don't see these failures, but the rollout must.
    let (dead, _socket) = closed("shop", "sick");
    site.put(with_canary("sick", 50), vec![dead]).await;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(site.shares(10).await, "a=10");
    site.reports(15, |it| it.canary.as_ref().map_or(0, |it| it.errors)).await;
    site.reports(15, |it| it.canary.as_ref().map_or(0, |it| it.requests)).await;
    site.put(with_canary("a", 0), vec![]).await;
    assert_eq!(site.shares(3).await, "a=3");
}

#[tokio::test]
async fn grpc_for_an_app_without_it_is_no_error_of_its_canary() {
    let (instance, app) = manual("shop", "a");
    let (site, _) = Site::with("", with_canary("a", 100), vec![instance]).await;
    let call = http::Request::post("http://shop.test/").header("content-type", "application/grpc");
    let (answer, _) = http2(&site).await.send_request(call.body(()).unwrap(), true).unwrap();
    drop(app.request().await);
    assert_eq!(soon(answer).await.unwrap().headers()["grpc-status"], "14");
    site.reports(1, |it| it.errors).await;
    site.reports(0, |it| it.canary.is_some().into()).await;
}

#[tokio::test]
async fn failing_instances_are_skipped_until_they_work() {
    let (dead, socket) = closed("shop", "b");
    let (site, _) = Site::with("", vec![route("shop")], vec![dead, echo("shop", "a")]).await;
    let body = "x".repeat(200_000);
    for _ in 0..4 {
        assert!(site.ask(with_body("POST", "shop.test", &body)).await.body == body);
    }
    serve(socket, "b");
    until_true("equal shares", async || site.shares(4).await == "a=2 b=2").await;
    site.put(vec![], vec![echo("shop", "sick")]).await;
    until_true("no requests to the sick instance", async || !site.shares(9).await.contains("sick"))
        .await;
}

#[tokio::test]
async fn a_request_that_was_sent_is_repeated_only_if_that_is_safe() {
    for (method, length, source) in [
        ("GET", 0, "a"),
        ("PUT", 10, "a"),
        ("PUT", 70_000, "bad-answer"),
        ("POST", 10, "bad-answer"),
    ] {
        let ((crashing, app), body) = (manual("shop", "b"), "x".repeat(length) + ".");
        let (site, _) =
            Site::with("", with_canary("b", 100), vec![crashing, echo("shop", "a")]).await;
        let mut client = site.begin(with_body(method, "shop.test", &body)).await;
        app.request().await.until(".").await;
        let reply = client.reply().await;
        assert_eq!(
            (&*reply.source(), reply.body == body),
            (source, source == "a"),
            "{method} {length}"
        );
    }
}

#[tokio::test]
async fn a_connection_that_the_only_instance_closes_is_replaced() {
    let (instance, app) = manual("shop", "a");
    let (site, _) = Site::with("", vec![route("shop")], vec![instance]).await;
    let (mut client, mut server) = (site.begin(get("shop.test", &[])).await, app.request().await);
    for (method, is_crossing) in [("GET", true), ("POST", false)] {
        server.send(OK).await;
        assert_eq!(client.reply().await.status, 200);
        let open = is_crossing.then_some(server);
        site.put(vec![], vec![]).await;
        client.send(with_body(method, "shop.test", "")).await;
        if let Some(mut server) = open {
            server.until("\r\n\r\n").await;
        }
        server = app.request().await;
    }
    server.send(OK).await;
    assert_eq!(client.reply().await.status, 200);
}

#[tokio::test]
async fn a_cookie_keeps_a_client_at_its_instance_while_that_exists() {
    let (site, _) = Site::with(
        "",
        vec![route_with("shop", |it| it.sticky = true)],
        vec![echo("shop", "a"), echo("shop", "b")],
    )
    .await;
    let first = site.get("shop.test").await;
    let cookie = first.header("set-cookie").split(';').next().unwrap();
    assert!(cookie.starts_with("mesosphere_server_id="));
    let request = get("shop.test", &[&format!("Cookie: x=1; {cookie}; y=2")]);
    for _ in 0..4 {
        let reply = site.ask(&request).await;
        assert_eq!(
            ["name", "set-cookie", "got-cookie"].map(|it| reply.header(it)),
            [first.header("name"), "", "x=1; y=2"]
        );
    }
    site.leader.send(Update { removed_instances: vec![first.source()], ..Update::default() }).await;
    let reply = site.ask(&request).await;
    assert!(
        reply.source() != first.source() && !reply.header("set-cookie").is_empty(),
        "{reply:?}"
    );
}

#[tokio::test]
async fn two_apps_under_one_domain_have_a_cookie_each() {
    let api = route_with("api", |rule| {
        (rule.domains, rule.paths, rule.sticky) =
            (vec!["shop.test".into()], vec!["/api".into()], true);
    });
    let instances = vec![echo("shop", "a"), echo("shop", "b"), echo("api", "c"), echo("api", "d")];
    let (site, _) =
        Site::with("", vec![route_with("shop", |rule| rule.sticky = true), api], instances).await;
    let ask = async |path: &str, cookies: &str| {
        site.ask(&format!("GET {path} HTTP/1.1\r\nHost: shop.test\r\nCookie: {cookies}\r\n\r\n"))
            .await
    };
    let (mut jar, mut chosen) = (std::collections::BTreeMap::new(), Vec::new());
    for path in ["/", "/api"].repeat(5) {
        let cookies =
            String::from_iter(jar.iter().map(|(name, value)| format!("; {name}={value}")));
        let reply = ask(path, &format!("own=1{cookies}")).await;
        let cookie =
            reply.header("set-cookie").split(';').next().and_then(|pair| pair.split_once('='));
        jar.extend(cookie.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(reply.header("got-cookie"), "own=1");
        chosen.push(reply.source());
    }
    assert_eq!(jar.len(), 2);
    assert!(chosen.chunks(2).all(|pair| pair == &chosen[..2]), "{chosen:?}");
}

#[tokio::test]
async fn requests_wait_until_the_app_listens() {
    let (site, _) = Site::with("--max-waiting-requests=2", on_demand(), vec![]).await;
    let waiting = async |count| {
        site.leader
            .until(|seen| seen.reports.last().unwrap().traffic.iter().any(|it| it.waiting == count))
            .await;
    };
    let mut patient = site.begin(with_body("POST", "shop.test", "order")).await;
    let impatient = site.begin(get("shop.test", &[])).await;
    waiting(2).await;
    assert_eq!(site.get("shop.test").await.source(), "queue-full");
    let (instance, socket) = closed("shop", "a");
    site.put(vec![], vec![instance]).await;
    drop(impatient);
    waiting(1).await;
    serve(socket, "a");
    assert_eq!(patient.reply().await.body, "order");
    site.reports(3, |it| it.requests).await;
    site.leader.until(|seen| seen.reports.last().unwrap().traffic.is_empty()).await;

    let (site, _) = Site::with("--start-timeout-seconds=1", on_demand(), vec![]).await;
    assert_eq!(site.get("shop.test").await.source(), "start-timeout");
}

#[tokio::test]
async fn a_new_instance_has_time_to_listen_and_that_is_no_error_of_a_canary() {
    let (instance, socket) = closed("shop", "a");
    let (site, _) = Site::with("", with_canary("a", 100), vec![instance]).await;
    let mut client = site.begin(with_body("POST", "shop.test", "order")).await;
    site.leader
        .until(|seen| seen.reports.iter().flat_map(|it| &it.traffic).any(|it| it.waiting > 0))
        .await;
    serve(socket, "a");
    assert_eq!(client.reply().await.body, "order");
    site.reports(1, |it| it.canary.as_ref().map_or(0, |it| it.requests)).await;
    site.reports(0, |it| it.canary.as_ref().map_or(0, |it| it.errors)).await;
}

#[tokio::test]
async fn a_cookie_keeps_nobody_at_a_canary_without_a_share() {
    let sticky = |percent| {
        let mut routes = with_canary("b", percent);
        routes[0].rules[0].sticky = true;
        routes
    };
    let (site, _) = Site::with("", sticky(100), vec![echo("shop", "a"), echo("shop", "b")]).await;
    let first = site.get("shop.test").await;
    let cookie = format!("Cookie: {}", first.header("set-cookie").split(';').next().unwrap());
    for (percent, source) in [(1, "b"), (0, "a")] {
        site.put(sticky(percent), vec![]).await;
        assert_eq!(site.ask(get("shop.test", &[&cookie])).await.source(), source);
    }
}

#[tokio::test]
async fn any_route_to_an_idle_app_waits_for_it_until_it_is_suspended() {
    let other = Route { backends: route("shop").backends, ..route("other") };
    let (site, _) =
        Site::with("--start-timeout-seconds=1", [on_demand(), vec![other]].concat(), vec![]).await;
    assert_eq!(site.get("other.test").await.source(), "start-timeout");
    site.put(vec![route("shop")], vec![]).await;
    assert_eq!(site.get("other.test").await.source(), "no-instance");
}

#[tokio::test]
async fn an_app_is_reported_while_all_its_instances_refuse_connections() {
    let (deaf, _socket) = closed("shop", "deaf");
    let (site, _) = Site::with("--start-timeout-seconds=1", vec![route("shop")], vec![deaf]).await;
    let reports = |count| {
        site.leader.until(move |seen| {
            let state = seen.reports.iter().rev().find_map(|it| it.state.as_ref());
            state.is_some_and(|it| it.refusing.len() == count)
        })
    };
    site.ask(get("shop.test", &[])).await;
    reports(1).await;
    site.put(vec![], vec![echo("shop", "a")]).await;
    reports(0).await;
}
