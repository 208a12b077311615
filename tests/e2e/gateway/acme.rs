//! Certificates by ACME.

use std::time::Duration;

use meros_test_kit::until;
use rustix::process::Signal;

use super::pebble::Pebble;
use super::self_signed;
use super::site::{Gateway, Site, loopback_address};
use crate::access::send;
use crate::masters::{CHANGING, leader};

const FAILED: &str = "the order of a certificate failed";
const NINETY_DAYS: u64 = 90 * 86_400;

/// Waits until the app answers with a trusted certificate other than `old`, and returns its serial number.
async fn serial(site: &Site, gateway: &Gateway, domain: &str, old: &str) -> String {
    until("a new certificate", async || {
        let answer =
            site.answers(gateway, &format!("-w %{{certs}} https://{domain}"), "/web\n").await;
        let serial = answer.lines().find(|it| it.starts_with("Serial Number"));
        serial.filter(|it| *it != old).map(str::to_owned).ok_or(answer)
    })
    .await
}

#[tokio::test]
async fn two_gateways_share_one_order_by_either_challenge_and_outlast_the_authority() {
    if Pebble::is_missing() {
        return;
    }
    let site = Site::with_users().await;
    let (one, two) =
        (site.gateway(loopback_address()).await, site.gateway(loopback_address()).await);
    let mut pebble = Pebble::start(&site.home, &one.ip, NINETY_DAYS).await;
    site.serve("/web").await;
    site.home.write("own", self_signed("own.test", 2100).concat());
    site.admin("secret create own own").await;
    site.admin("certificate create own").await;
    site.admin("route create a --domain a.test,*.any.test,own.test --to web").await;
    site.ends(None, &pebble.set_without_account(), 1, "externalAccountRequired").await;
    site.ends(None, "acme show", 1, "ACME is off").await;

    site.admin(&(pebble.set() + " --challenges http-01")).await;
    let account = site.json("acme show").await;
    assert!(account["spec"]["eabKey"].is_null(), "{account}");
    let first = serial(&site, &one, "a.test", "").await;
    assert_eq!(serial(&site, &two, "a.test", "").await, first);
    for unknown in ["https://unknown.test", "https://x.any.test"] {
        assert!(site.get(&one, unknown).await.contains("curl: ("));
    }

    site.admin(&(pebble.set() + " --challenges tls-alpn-01")).await;
    assert_eq!(site.json("acme show").await["status"]["url"], account["status"]["url"]);
    pebble.resolve(&site.home, "b.test", &two.ip).await;
    site.admin("route create b --domain b.test --to web").await;
    serial(&site, &one, "b.test", "").await;
    let log = pebble.authority.stdout();
    assert!(log.contains("http://a.test") && !log.contains("http://b.test"), "{log}");
    assert_eq!(pebble.orders(), 2);

    site.admin("secret rotate-key").await;
    site.admin("certificate renew a.test").await;
    let second = serial(&site, &two, "a.test", &first).await;
    assert_eq!(pebble.orders(), 3);
    pebble.authority.terminated().await;
    site.ends(None, "certificate renew a.test", 1, "cannot reach").await;
    site.says("why web", "certificate a.test: the last order failed").await;
    assert_eq!(serial(&site, &one, "a.test", &first).await, second);
    site.admin("route rm b").await;
    site.says("certificate show b.test", "unused").await;
    site.stop(&[FAILED]).await;
}

#[tokio::test]
async fn lego_orders_wildcards_with_the_clusters_account() {
    if Pebble::is_missing() || !std::path::Path::new("/usr/bin/lego").exists() {
        return eprintln!("skipped: needs Debian's pebble and lego");
    }
    let site = Site::with_users().await;
    let gateway = site.gateway(loopback_address()).await;
    let pebble = Pebble::start(&site.home, &gateway.ip, NINETY_DAYS).await;
    site.serve("/web").await;
    site.admin("route create a --domain *.any.test --to web").await;
    site.ends(None, &(pebble.set() + " --dns nobody"), 1, "not yet supported").await;
    site.ends(None, &(pebble.set() + " --dns cloudflare"), 1, "built without cloudflare").await;
    site.admin(&(pebble.set() + &pebble.dns_options(&site.home, "wrong-password"))).await;
    site.says("status", "exit status 3").await;

    let set =
        pebble.set() + &pebble.dns_options(&site.home, "right-password") + " --wildcard apps.test";
    site.admin(&set).await;
    assert!(!site.json("acme show").await.to_string().contains("right-password"));
    let first = serial(&site, &gateway, "x.any.test", "").await;
    site.admin("route create b --domain one.apps.test,two.apps.test --to web").await;
    let shared = serial(&site, &gateway, "one.apps.test", "").await;
    assert_eq!(serial(&site, &gateway, "two.apps.test", "").await, shared);
    assert_eq!(site.json("certificate ls").await.as_array().map(Vec::len), Some(2));

    // The provider's variables stay.
    site.admin(&set.replace(" --dns-env-file dns.env", "")).await;
    site.admin("certificate renew *.any.test").await;
    serial(&site, &gateway, "y.any.test", &first).await;
    site.stop(&[FAILED]).await;
}

#[tokio::test]
async fn a_short_certificate_is_ordered_after_a_pause_and_renewed_by_itself() {
    if Pebble::is_missing() {
        return;
    }
    let site = Site::with_users().await;
    let gateway = site.gateway(loopback_address()).await;
    let pebble = Pebble::start(&site.home, &gateway.ip, 15).await;
    site.serve("/web").await;
    site.admin("route create a --domain a.test --to web").await;
    let token = site.admin("token create root --policy cluster-admin").await;
    let (master, bearer) = (&site.masters[0].api, format!("Bearer {token}"));
    let pause = r#"{"spec": {"reason": "a drill"}}"#;
    assert_eq!(send(master, &bearer, "PUT /objects/pauses/schedules", pause).await.0, 201);
    site.admin(&pebble.set()).await;
    // No event marks an order that isn't placed. A leader takes at most this long to begin one.
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(pebble.orders(), 0);
    site.says("status", "a drill: backups, scheduled jobs, alerts and ACME orders are paused")
        .await;
    site.admin("master resume").await;
    let first = serial(&site, &gateway, "a.test", "").await;
    serial(&site, &gateway, "a.test", &first).await;
    site.stop(&[]).await;
}

#[tokio::test]
async fn a_new_leader_keeps_instances_certificates_and_back_offs() {
    if Pebble::is_missing() {
        return;
    }
    let mut site = Site::with_three_masters().await;
    let gateway = site.gateway(loopback_address()).await;
    let pebble = Pebble::start(&site.home, &gateway.ip, NINETY_DAYS).await;
    pebble.resolve(&site.home, "astray.test", &loopback_address()).await;
    site.serve("/web").await;
    site.admin("route create a --domain a.test,astray.test --to web").await;
    site.admin(&pebble.set()).await;
    let first = serial(&site, &gateway, "a.test", "").await;
    site.says("status", "connection refused").await;
    let failed = site.json("certificate show astray.test").await;

    // The agent can't report its task to the next leader.
    site.workers[0].process.signal(Signal::STOP);
    let (leads, streams) = (leader(&site.masters).await, || {
        gateway.process.stderr().matches("following the leader").count()
    });
    let before = streams();
    site.masters.remove(leads).process.signal(Signal::KILL);
    until("the next leader", async || {
        assert_eq!(site.get(&gateway, "https://a.test").await, "/web\n200");
        (streams() > before).then_some(()).ok_or("none")
    })
    .await;
    site.says("gateway ls --json", "\"current\": true").await;
    assert_eq!(site.get(&gateway, "https://a.test").await, "/web\n200");
    site.workers[0].process.signal(Signal::CONT);

    site.admin("route create b --domain b.test --to web").await;
    serial(&site, &gateway, "b.test", "").await;
    assert_eq!(serial(&site, &gateway, "a.test", "").await, first);
    assert_eq!(site.json("certificate show astray.test").await, failed);
    assert_eq!(pebble.orders(), 3);
    let metrics = site.masters[leader(&site.masters).await].api.get("/metrics/snapshot").await;
    assert_eq!(metrics["gateways/certificates_failing"], 1.0);
    let left = metrics["certificates/acme/default/a.test/expires_in_secs"].as_f64();
    assert_eq!(left.map(|it| (it / 86_400.0).round()), Some(90.0));
    site.stop(&[CHANGING, &[FAILED, "silent"]].concat()).await;
}
