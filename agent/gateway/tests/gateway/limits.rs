//! Malformed, ambiguous, large, slow and frequent requests.

use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use http::Request;
use meros_test_kit::until_true;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

use crate::app::{echo, manual};
use crate::client::{Wire, get, soon, with_body};
use crate::leader::route;
use crate::site::{Site, route_with};

pub(crate) async fn http2(site: &Site) -> SendRequest<Bytes> {
    let (sender, connection) =
        h2::client::handshake(TcpStream::connect(site.http).await.unwrap()).await.unwrap();
    tokio::spawn(connection);
    sender
}

#[tokio::test]
async fn a_malformed_or_ambiguous_request_is_refused_and_ends_its_connection() {
    let (site, _) =
        Site::with("--max-body-bytes=10", vec![route("shop")], vec![echo("shop", "a")]).await;
    let with = |headers: &str| get("shop.test", &[headers]) + "0\r\n\r\n";
    let chunks = |body: &str| get("shop.test", &["Transfer-Encoding: chunked"]) + body;
    let line = |line: &str| format!("{line}\r\nHost: shop.test\r\n\r\n");
    for (status, request) in [
        (400, with("Content-Length: 5\r\nTransfer-Encoding: chunked")),
        (400, with("transfer-encoding: chunked\r\nCONTENT-LENGTH: 0")),
        (400, with("A: b\nContent-Length: 5\nTransfer-Encoding: chunked")),
        (400, with("Content-Length: 5\r\nContent-Length: 0")),
        (400, with("Content-Length: 5\r\nContent-Length: 5")),
        (400, with("Content-Length: 5, 5")),
        (400, with("Content-Length: +5")),
        (400, with("Content-Length: -1")),
        (400, with("Content-Length: 0x5")),
        (400, with("Content-Length: 18446744073709551621")),
        (400, with("Content-Length : 5")),
        (400, with("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked")),
        (400, with("Transfer-Encoding: chunked, identity")),
        (400, with("Transfer-Encoding: xchunked")),
        (400, with("Transfer-Encoding:\r\n chunked")),
        (400, with("Transfer-Encoding:\x0bchunked")),
        (400, with("Transfer-Encoding: chunked").replace("1.1", "1.0")),
        (400, get("", &["Connection: keep-alive"]).replace("1.1", "1.0")),
        (501, with("Transfer-Encoding: gzip, chunked")),
        (400, with("A: b\rContent-Length: 5")),
        (400, with("A: \0")),
        (400, with("Host: shop.test")),
        (431, with(&format!("A: {}", "a".repeat(70_000)))),
        (431, with(&["A: b"; 101].join("\r\n"))),
        (413, with("Content-Length: 11\r\nExpect: 100-continue")),
        (413, chunks("b\r\n12345678901\r\n0\r\n\r\n")),
        (400, chunks("g\r\n\r\n")),
        (400, chunks("1\r\nab\r\n0\r\n\r\n")),
        (400, chunks("1\na\n0\n\n")),
        (400, chunks("1;a\nb\r\na\r\n0\r\n\r\n")),
        (400, chunks("10000000000000001\r\na\r\n0\r\n\r\n")),
        (400, "GET / HTTP/1.1\r\n\r\n".into()),
        (400, get("", &[])),
        (400, get("a@shop.test", &[])),
        (400, get("shop.test:80@a", &[])),
        (400, get("shop.test..", &[])),
        (400, get("*.test", &[])),
        (400, line("GET /a b HTTP/1.1")),
        (400, line("GET shop.test HTTP/1.1")),
        (400, line("GET / HTTP/3.0")),
        (400, line("OPTIONS * HTTP/1.1")),
        (405, line("CONNECT shop.test:80 HTTP/1.1")),
    ] {
        let valid = get("shop.test", &[]);
        let mut wire = site.begin([&*valid, &request, &valid].concat()).await;
        assert_eq!(
            [wire.reply().await.status, wire.reply().await.status],
            [200, status],
            "{request:.200}"
        );
        assert_eq!(wire.rest().await, "", "{request:.200}");
    }
}

#[tokio::test]
async fn http2_can_not_misstate_its_length_or_host() {
    let (site, _) = Site::with("", vec![route("shop")], vec![echo("shop", "a")]).await;
    for (name, values, is_served) in [
        ("content-length", "4", true),
        ("content-length", "0", false),
        ("content-length", "9", false),
        ("content-length", "4 0", false),
        ("host", "b.test", false),
    ] {
        let request = values
            .split(' ')
            .fold(Request::post("http://shop.test/"), |all, it| all.header(name, it));
        let (answer, mut body) =
            http2(&site).await.send_request(request.body(()).unwrap(), false).unwrap();
        body.send_data("body".into(), true).unwrap();
        assert_eq!(
            soon(answer).await.is_ok_and(|it| it.status() == 200),
            is_served,
            "{name}: {values}"
        );
    }
}

#[tokio::test]
async fn a_client_that_keeps_resetting_streams_is_disconnected() {
    let mut waiting = route("shop");
    waiting.backends[0].starts_on_demand = true;
    let (site, _) = Site::with("", vec![waiting], vec![]).await;
    let mut client = http2(&site).await;
    let mut round = async || {
        let mut send = |url| client.send_request(Request::get(url).body(()).unwrap(), true);
        let _given_up =
            (0..50).map(|_| send("http://shop.test/")).collect::<Result<Vec<_>, _>>()?;
        send("http://none.test/")?.0.await
    };
    for _ in 0..5 {
        assert_eq!(round().await.unwrap().status(), 404);
    }
    until_true("the end of the connection", async || round().await.is_err()).await;
}

#[tokio::test]
async fn slow_clients_and_instances_are_given_up() {
    let (instance, app) = manual("slow", "b");
    let (site, _) = Site::with(
        "--client-timeout-seconds=3",
        vec![route("shop"), route("slow")],
        vec![echo("shop", "a"), instance],
    )
    .await;
    let flood = async |mut wire: Wire, part: &[u8]| {
        while wire.0.write_all(part).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let (_deaf, mut first) = (site.begin(get("slow.test", &[])).await, app.request().await);
    let _deaf =
        http2(&site).await.send_request(Request::get("http://slow.test/").body(()).unwrap(), true);
    let mut second = app.request().await;
    first.send("HTTP/1.1 200 OK\r\n\r\n").await;
    second.send("HTTP/1.1 200 OK\r\n\r\n").await;
    site.put(vec![route_with("slow", |it| it.timeout_seconds = 5)], vec![]).await;

    let (mut silent, mut idle) = (site.begin("").await, site.begin(get("shop.test", &[])).await);
    let mut no_handshake = Wire::open(1, site.https).await;
    let mut no_body = site.begin(get("shop.test", &["Content-Length: 5"])).await;
    let mut no_answer = site.begin(get("slow.test", &[])).await;
    let (trickling, block) = (site.begin("GET / HTTP/1.1\r\nA: ").await, vec![b'a'; 1 << 20]);
    soon(async {
        tokio::join!(flood(trickling, b"a"), flood(first, &block), flood(second, &block))
    })
    .await;
    assert_eq!([silent.rest().await, no_handshake.rest().await], ["", ""]);
    assert!(idle.rest().await.contains("200 OK"));
    assert_eq!(no_body.reply().await.source(), "slow-body");
    assert_eq!(no_answer.reply().await.source(), "answer-timeout");
}

#[tokio::test]
async fn a_rule_limits_bodies_and_the_rate_of_each_client() {
    let limited = route_with("shop", |it| (it.max_requests_per_second, it.max_body_bytes) = (2, 3));
    let (site, _) = Site::with("", vec![limited], vec![echo("shop", "a")]).await;
    assert_eq!(site.ask(with_body("PUT", "shop.test", "123")).await.status, 200);
    assert_eq!(site.ask(with_body("PUT", "shop.test", "1234")).await.status, 413);
    until_true("a refusal", async || site.get("shop.test").await.status == 429).await;
    assert_eq!(Wire::open(2, site.http).await.ask(get("shop.test", &[])).await.status, 200);
    until_true("the end of the refusals", async || site.get("shop.test").await.status == 200).await;
}

#[tokio::test]
async fn connections_are_limited_for_each_client_and_in_all() {
    for (flag, serves_others) in
        [("--max-connections=1", false), ("--max-connections-per-client=1", true)]
    {
        let (site, _) = Site::with(flag, vec![route("shop")], vec![echo("shop", "a")]).await;
        let serves = async |host| {
            let mut wire = Wire::open(host, site.http).await;
            wire.send(get("shop.test", &["Connection: close"])).await;
            wire.rest().await.contains("200 OK")
        };
        let mut first = site.begin(get("shop.test", &[])).await;
        first.reply().await;
        assert_eq!([serves(1).await, serves(2).await], [false, serves_others]);
        drop(first);
        until_true("a free connection", async || serves(1).await).await;
    }
}
