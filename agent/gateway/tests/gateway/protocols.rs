//! Versions of HTTP, TLS, gRPC, WebSockets and streams.

use std::sync::Arc;

use meros_link::gateway::gateway_link_client::GatewayLinkClient;
use meros_link::gateway::{Certificate, Challenge, Report, Update};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::app::{echo, manual};
use crate::client::{get, soon, with_body};
use crate::leader::{Leader, certificate, instance, route};
use crate::site::{Site, route_with};

pub(crate) const UPGRADE: [&str; 2] = ["Connection: keep-alive, Upgrade", "Upgrade: WebSocket"];
pub(crate) const SWITCH: &str =
    "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";

#[tokio::test]
async fn curl_gets_its_body_back_by_all_versions_on_both_sides() {
    let (site, _) = Site::with("", vec![], vec![echo("shop", "a")]).await;
    site.leader
        .send(Update { certificates: vec![certificate("shop.test")], ..Update::default() })
        .await;
    let body = String::from_iter((0..500_000).map(|it| it.to_string()));
    std::fs::write(site.folder.path().join("body"), &body).unwrap();
    for (http2, version) in [(false, "version: HTTP/1.1"), (true, "version: HTTP/2.0")] {
        site.put(
            vec![route_with("shop", |it| (it.http2, it.redirect_to_https) = (http2, Some(false)))],
            vec![],
        )
        .await;
        for (way, status) in [
            ("--http1.0 http", "HTTP/1.0 200"),
            ("-HTransfer-Encoding:chunked -XGET http", "HTTP/1.1 200"),
            ("--http2-prior-knowledge http", "HTTP/2 200"),
            ("--http1.1 --tls-max 1.2 https", "HTTP/1.1 200"),
            ("https", "HTTP/2 200"),
        ] {
            let printed = site.curl(&format!("--data-binary @body {way}://shop.test")).await;
            assert!(
                printed.contains(status) && printed.contains(version) && printed.ends_with(&body),
                "{way}: {printed:.600}"
            );
        }
        let printed = site.curl("-I -HCookie:a=1 -HCookie:b=2 https://shop.test").await;
        assert!(
            printed.contains("got-cookie: a=1; b=2") && printed.contains("proto: https"),
            "{printed}"
        );
    }
}

#[tokio::test]
async fn a_slow_reader_gets_all_of_a_connections_last_answer() {
    let (site, _) = Site::with("", vec![route("shop")], vec![echo("shop", "a")]).await;
    // More than the kernel buffers, so that the gateway is waiting to write when the instance ends.
    for length in (6_000_000..7_500_000).step_by(100_000) {
        let head = get("shop.test", &["Connection: close", &format!("Content-Length: {length}")]);
        let mut wire = site.begin(head + &"x".repeat(length)).await;
        wire.until("\r\n\r\n").await;
        let (mut part, mut received) = (vec![0; 256 << 10], 0);
        while let count @ 1.. = soon(wire.0.read(&mut part)).await.unwrap() {
            received += count;
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        assert_eq!(received, length);
    }
}

#[tokio::test]
async fn requests_in_a_row_share_both_connections() {
    let (site, _) = Site::with("", vec![route("shop")], vec![echo("shop", "a")]).await;
    // A body isn't mistaken for headers.
    let text = "\r\n\r\nPUT / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n";
    let chunked = get("shop.test", &["Transfer-Encoding: chunked"])
        + &format!("{:x};a=b\r\n{text}\r\n0\r\nA: b\r\n\r\n", text.len());
    let all = [with_body("PUT", "shop.test", text), chunked, get("shop.test", &[])].concat();
    let (mut wire, mut peers) = (site.begin("").await, Vec::new());
    for size in [all.len(), 1, 50] {
        for part in all.as_bytes().chunks(size) {
            wire.send(part).await;
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        let replies = [wire.reply().await, wire.reply().await, wire.reply().await];
        assert_eq!(
            replies.each_ref().map(|it| (it.status, &*it.body)),
            [(200, text), (200, text), (200, "")]
        );
        peers.push(replies[2].header("peer").to_owned());
    }
    assert!(peers.iter().all(|it| *it == peers[0]), "{peers:?}");
}

#[tokio::test]
async fn streams_pass_part_by_part_and_end_with_either_side() {
    let (instance, app) = manual("shop", "a");
    let (site, _) = Site::with("", vec![route("shop")], vec![instance]).await;
    let mut client =
        site.begin(get("shop.test", &["Transfer-Encoding: chunked", "Expect: 100-continue"])).await;
    let mut server = app.request().await;
    assert_eq!(client.reply().await.status, 100);
    let start = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nContent-Length: 1\r\n\r\n";
    server.send(start).await;
    for _ in 0..3 {
        client.send("4\r\nping\r\n").await;
        server.until("ping").await;
        server.send("4\r\npong\r\n").await;
        assert!(!client.until("pong\r\n").await.contains("content-length"));
    }
    drop(server);
    assert_eq!(client.rest().await, "", "a broken answer must not look complete");

    let (mut client, mut server) = (site.begin(get("shop.test", &[])).await, app.request().await);
    server.send(format!("{start}1\r\na\r\n0\r\n\r\n")).await;
    client.until("\r\n0\r\n\r\n").await;
    client.send(get("shop.test", &[])).await;
    assert!(server.until("\r\n\r\n").await.starts_with("GET / "));
    server.send(start).await;
    assert_eq!(client.reply().await.status, 200);
    drop(client);
    assert_eq!(server.rest().await, "");
}

#[tokio::test]
async fn a_websocket_is_a_tunnel_only_if_both_sides_agree() {
    let (instance, app) = manual("shop", "a");
    let (site, _) = Site::with("", vec![route("shop")], vec![instance]).await;
    let (mut client, mut server) =
        (site.begin(get("shop.test", &UPGRADE) + "early").await, app.request().await);
    server.send(format!("{SWITCH}hello")).await;
    assert_eq!(client.reply().await.header("upgrade"), "websocket");
    assert_eq!([client.until("hello").await, server.until("early").await], ["hello", "early"]);
    site.leader
        .until(|seen| {
            seen.reports
                .iter()
                .flat_map(|it| &it.traffic)
                .any(|it| (it.requests, it.in_flight) == (0, 1))
        })
        .await;
    client.send("bye").await;
    drop(client);
    assert_eq!(server.rest().await, "bye");

    let mut client = site.begin(get("shop.test", &[])).await;
    app.request().await.send(SWITCH).await;
    assert_eq!(client.reply().await.source(), "bad-answer");
}

#[tokio::test]
async fn a_removed_instance_is_reported_until_its_last_answer_has_ended_but_for_no_websocket() {
    let (instance, app) = manual("shop", "a");
    let (site, _) = Site::with("", vec![route("shop")], vec![instance]).await;
    let (mut socket, mut tunnel) =
        (site.begin(get("shop.test", &UPGRADE)).await, app.request().await);
    tunnel.send(SWITCH).await;
    assert_eq!(socket.reply().await.header("upgrade"), "websocket");
    let (mut client, mut server) = (site.begin(get("shop.test", &[])).await, app.request().await);
    server.send("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nfirst").await;
    client.until("first").await;

    site.leader.send(Update { removed_instances: vec!["a".into()], ..Update::default() }).await;
    let finishing = site.leader.seen.borrow().reports.last().unwrap().finishing.clone();
    assert_eq!(
        Vec::from_iter(finishing.iter().map(|it| (&*it.key, &*it.agent_id))),
        [("a", "agent-a")]
    );
    server.send("last").await;
    client.until("last").await;
    site.leader.until(|seen| seen.reports.last().unwrap().finishing.is_empty()).await;
    tunnel.send("still open").await;
    socket.until("still open").await;
}

#[tokio::test]
async fn grpc_streams_in_both_directions_and_ends_with_its_status() {
    let service = Leader::start();
    let (site, _) = Site::with(
        "",
        vec![route("shop"), route("none")],
        vec![instance("shop", "a", service.address)],
    )
    .await;
    let endpoint = Endpoint::from_shared(format!("http://{}", site.http)).unwrap();
    let client = |origin: &str| {
        GatewayLinkClient::new(endpoint.clone().origin(origin.parse().unwrap()).connect_lazy())
    };
    let (sender, queued) = tokio::sync::mpsc::channel(1);
    let mut answers = soon(client("http://shop.test").follow(ReceiverStream::new(queued)))
        .await
        .unwrap()
        .into_inner();
    let answering = async {
        loop {
            match answers.message().await {
                Ok(update) => drop(
                    sender
                        .send(Report { applied: update.unwrap().number, ..Report::default() })
                        .await,
                ),
                Err(status) => return status,
            }
        }
    };
    let asking = async {
        service.send(Update::default()).await;
        service.send(Update::default()).await;
        service.seen.borrow().streams[0].send(Err(Status::data_loss("in the trailers"))).unwrap();
    };
    let (status, ()) = tokio::join!(soon(answering), asking);
    assert_eq!((status.code(), status.message()), (Code::DataLoss, "in the trailers"));
    let status = client("http://none.test").follow(tokio_stream::empty()).await.unwrap_err();
    assert_eq!(
        (status.code(), status.message()),
        (Code::Unavailable, "The app has no ready instance.")
    );
}

async fn shows(site: &Site, name: &'static str, protocol: &str, certificate: &Certificate) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.chain[0].clone().into()).unwrap();
    let mut config = ClientConfig::builder_with_provider(meros_runtime::tls::provider().into())
        .with_safe_default_protocol_versions()
        .expect("it has suites for both versions")
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    let stream = TcpStream::connect(site.https).await.unwrap();
    let connected = tokio_rustls::TlsConnector::from(Arc::new(config))
        .connect(name.try_into().unwrap(), stream)
        .await;
    connected.is_ok_and(|it| it.get_ref().1.alpn_protocol() == Some(protocol.as_bytes()))
}

#[tokio::test]
async fn name_and_protocol_select_the_certificate() {
    let (site, _) = Site::with("", vec![], vec![]).await;
    let [proof, exact, wild, renewed] =
        ["a.shop.test", "a.shop.test", "*.shop.test", "a.shop.test"].map(certificate);
    let challenge = Challenge {
        domain: "a.shop.test".into(),
        token: "t".into(),
        key_authorization: "t.key".into(),
        certificate: Some(proof.clone()),
    };
    site.leader.send(Update { challenges: vec![challenge], ..Update::default() }).await;
    assert_eq!(site.get("a.shop.test/.well-known/acme-challenge/t").await.body, "t.key");
    assert_eq!(site.get("b.shop.test/.well-known/acme-challenge/t").await.status, 404);
    assert!(shows(&site, "a.shop.test", "acme-tls/1", &proof).await);
    assert!(!shows(&site, "a.shop.test", "h2", &proof).await);

    let put =
        async |certificates| site.leader.send(Update { certificates, ..Update::default() }).await;
    put(vec![exact.clone(), wild.clone()]).await;
    assert!(shows(&site, "B.shop.test", "http/1.1", &wild).await);
    put(vec![Certificate { private_key: wild.private_key.clone(), ..renewed.clone() }]).await;
    site.reports_problem("the certificate a.shop.test is unusable").await;
    assert!(shows(&site, "a.shop.test", "h2", &exact).await);
    put(vec![renewed.clone()]).await;
    assert!(shows(&site, "a.shop.test", "h2", &renewed).await);
    site.leader.send(Update { removed_certificates: vec![renewed.key], ..Update::default() }).await;
    assert!(shows(&site, "a.shop.test", "h2", &wild).await);
}
