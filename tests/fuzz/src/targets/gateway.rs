//! What a client sends to a gateway: perhaps a PROXY header, and then requests.

use std::net::IpAddr;
use std::sync::LazyLock;

use http::Request;
use http::request::Parts;
use meros_link::gateway::{Route, Rule, Update};
use meros_proxy::fuzzing::{Router, count_requests, proxy_header_length};
use percent_encoding::percent_decode_str;

use super::{Target, texts};

pub(super) const TARGETS: &[Target] = &[Target {
    name: "gateway",
    seeds: || {
        texts(&[
            "GET /%61dmi/n;a//.%2e./admin?q HTTP/1.1\r\nHost: A.test.:80\r\nX-Forwarded-For: 10.0.0.1, [::1]:5\r\nForwarded: for=a\r\n\r\n",
            "PUT http://a.test/x/admin HTTP/1.1\r\nContent-Length: 2\r\nX_Real_IP: 10.0.0.1\r\nCookie: a; mesosphere_server_id=1f\r\n\r\nab",
            "POST /static.x./a HTTP/1.1\r\nHost: b.test\r\nTransfer-Encoding: chunked\r\nLocation: http://b.test/a\r\n\r\n1;a\r\nb\r\n0\r\nA: b\r\n\r\n",
            "PROXY TCP4 10.0.0.1 10.0.0.2 5 80\r\nGET //admins HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade, host\r\nUpgrade: websocket\r\n\r\n",
            "\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0caaaabbbbccddGET /x/..x/admin HTTP/1.1\r\nHost: a.test\r\n\r\n",
        ])
    },
    read: connection,
    growth: 256,
}];

static ROUTER: LazyLock<Router> = LazyLock::new(|| {
    let rule = |domain: &str| Rule { domains: vec![domain.into()], ..Rule::default() };
    let rules = [
        ("a/open", rule("a.test")),
        (
            "a/admin",
            Rule {
                paths: vec!["/admin".into()],
                allow: vec!["10.0.0.0/8".into()],
                ..rule("a.test")
            },
        ),
        (
            "b/files",
            Rule {
                strip_prefix: "/static".into(),
                location_prefix: "/static".into(),
                partial_segments: true,
                ..rule("*.test")
            },
        ),
    ];
    let routes =
        rules.map(|(key, rule)| Route { key: key.into(), rules: vec![rule], backends: vec![] });
    Router::new(Update { routes: routes.into(), ..Update::default() })
});

fn connection(bytes: &[u8]) -> bool {
    let (header, bytes) = bytes.split_at(proxy_header_length(bytes).unwrap_or(0));
    assert!((0..header.len()).all(|end| proxy_header_length(&header[..end]) == Some(0)));
    // How the bytes are divided into reads must not matter.
    let counted = count_requests([bytes].into_iter());
    assert!([1, 7].iter().all(|size| count_requests(bytes.chunks(*size)) == counted));

    let Some(mut head) = parse(bytes) else { return false };
    let (proxy, client) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([192, 0, 2, 2]));
    ROUTER.route(&mut head.clone(), proxy, proxy);
    ROUTER.route(&mut head, client, proxy).inspect(|route| check(route, &head)).is_some()
}

/// What must hold of an untrusted client's request when it reaches an app.
fn check(route: &str, head: &Parts) {
    let path = percent_decode_str(head.uri.path()).decode_utf8_lossy().to_ascii_lowercase();
    let segments = path.split(['/', '\\']).filter_map(|it| it.split(';').next());
    let segments = Vec::from_iter(segments.filter(|it| !["", "."].contains(it)));
    let host = head.headers["host"].to_str().expect("it is ASCII").to_ascii_lowercase();
    let is_of_a = host.split(':').next().is_some_and(|it| it.trim_end_matches('.') == "a.test");
    assert_eq!(route, if is_of_a { "a/open" } else { "b/files" });
    assert!(!segments.contains(&".."));
    assert!(!is_of_a || segments.first() != Some(&"admin"));
    for (name, value) in &head.headers {
        match name.as_str().replace('_', "-").as_str() {
            "x-forwarded-for" | "x-real-ip" => assert_eq!(value, "192.0.2.2"),
            "x-forwarded-proto" => assert_eq!(value, "http"),
            "upgrade" => assert_eq!(value, "websocket"),
            _ => assert!(name != "forwarded" && name != "transfer-encoding"),
        }
    }
}

/// More lenient than hyper, so that more inputs reach our code.
fn parse(bytes: &[u8]) -> Option<Parts> {
    let text = String::from_utf8_lossy(bytes);
    let mut lines = text.lines().take_while(|it| !it.is_empty()).take(100);
    let mut words = lines.next()?.split(' ');
    let request = Request::builder().method(words.next()?).uri(words.next()?);
    let request = lines
        .filter_map(|it| it.split_once(':'))
        .fold(request, |all, (name, value)| all.header(name, value.trim()));
    Some(request.body(()).ok()?.into_parts().0)
}
