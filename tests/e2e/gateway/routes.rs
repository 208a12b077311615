//! Routes and domains, and who may use them.

use std::net::TcpListener;
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use meros_link::gateway::gateway_link_client::GatewayLinkClient;
use meros_link::gateway::{Hello, Report};
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identity;
use meros_runtime::tls::{Party, enrol};
use meros_test_kit::PATIENCE;
use tonic::Code;

use super::site::{HTTP, Site, loopback_address};
use crate::certificates;
use crate::cluster::Role;
use crate::home::Home;

#[tokio::test]
async fn a_route_splits_requests_and_says_what_keeps_it_from_working() {
    let site = Site::with_users().await;
    site.serve("/blue").await;
    site.serve("/green").await;
    site.ends(None, "route create web --to blue", 1, "needs --domain").await;
    site.ends(None, "route create web --domain Web.Test. --to blue", 0, "no gateway is connected")
        .await;
    site.says("why blue", "route web: no gateway").await;

    let ip = loopback_address();
    let taken = TcpListener::bind((&*ip, HTTP)).expect("the address is this test's");
    let gateway = site.gateway(ip).await;
    site.says("status", "isn't open at the gateway").await;
    site.says("why web", "in use").await;
    drop(taken);
    site.answers(&gateway, "http://web.test", "/blue").await;
    site.says("app show blue", &format!("http://web.test:{HTTP}/")).await;
    site.says("status", "nothing needs attention").await;

    site.admin("route update web --to blue=50,green=50").await;
    let both = site.answers(&gateway, "http://web.test/[1-40]", "/green").await;
    assert!(both.contains("/blue"), "{both}");
    site.admin("route update web --to blue=0 --to green=100%").await;
    site.answers(&gateway, "http://web.test/[1-20]", &"/green\n200".repeat(20)).await;
    site.says("routes", "/blue=0,/green=100").await;
    site.ends(None, "route create x --domain web.test --to blue", 1, "the route web takes all")
        .await;
    site.admin("route rm web").await;
    site.answers(&gateway, "http://web.test", "/blue").await;
    site.stop(&[]).await;
}

#[tokio::test]
async fn a_namespace_has_only_its_own_domains_and_apps() {
    let site = Site::with_users().await;
    let gateway = site.gateway(loopback_address()).await;
    site.ends(None, "domain grant shop.test shop", 1, "there is no namespace shop").await;
    site.admin("namespace create shop --allow host").await;
    let token = site.admin("token create ci -n shop --policy deployer").await;
    let member = Some(&*token);
    site.serve("/main").await;
    site.serve("/shop/web").await;
    site.admin("route create all --domain *.test --to main").await;
    site.answers(&gateway, "http://shop.test", "/main").await;

    let create = "route create web --domain shop.test --path /a --to /shop/web";
    site.ends(member, create, 1, "doesn't belong to the namespace shop").await;
    site.ends(member, "domain grant shop.test shop", 1, "update_objects").await;
    site.ends(member, "acme set https://127.0.0.1:0/ --agree-to-terms", 1, "update_objects").await;
    site.admin("domain grant shop.test shop").await;
    site.admin("domain grant other.test default").await;
    site.ends(member, create, 0, "").await;
    site.answers(&gateway, "http://shop.test/a", "/shop/web").await;
    let other = site.get(&gateway, "http://shop.test/b").await;
    assert!(other.ends_with("404") || other.ends_with("503"), "the wildcard gets it: {other}");
    assert_eq!(site.ends(member, "domains -q", 0, "").await, "shop.test");
    assert_eq!(site.ends(member, "routes -q", 0, "").await, "web");

    // Marathon may write the routes of all namespaces, but those don't leave their own.
    let marathon = std::fs::read_to_string(site.home.join("token")).expect("it was written");
    let body = r#"{"spec":{"rules":[{"domains":["x.shop.test"]}],"backends":[{"app":"/main"}]}}"#;
    let line = format!(
        "--oauth2-bearer {marathon} -X PUT --json {body} http://{}/objects/routes/x?namespace=shop",
        site.masters[0].address()
    );
    super::site::curl(&site.home, &line).await;
    site.says("route inspect x -n shop", "/main has no running instance in the namespace shop")
        .await;
    site.answers(&gateway, "http://x.shop.test", "503").await;

    site.admin("domain rm shop.test").await;
    site.answers(&gateway, "http://shop.test/a", "/main").await;
    site.says("why /shop/web", "doesn't belong").await;
    site.admin("domain grant shop.test shop").await;
    site.answers(&gateway, "http://shop.test/a", "/shop/web").await;
    site.admin("namespace rm shop --yes").await;
    site.answers(&gateway, "http://shop.test/a", "/main").await;
    assert_eq!(site.admin("domains -q").await, "other.test");
    site.stop(&[]).await;
}

#[tokio::test]
async fn only_a_gateways_certificate_gets_the_routes_and_it_names_no_host() {
    let home = Home::new();
    let (master, [server, agent]) = certificates::master(&home, &[]).await;
    let names = ["127.0.0.1".to_owned()];
    let join = async |party, token: &str| {
        enrol::enrol(party, &token.parse().expect("a token"), &names).await
    };
    assert!(join(Party::Gateway, &agent).await.is_err());
    let first = join(Party::Gateway, &server).await.expect("it has the servers' token");
    let renewed = enrol::renew(&first, &names, &[master.address()]).await.expect("it is valid");
    assert!(![&first, &renewed].iter().any(|it| it.certificate().has_name(&names[0])));
    assert_eq!(follow(&master, Some(renewed)).await, Ok(()));
    assert_eq!(follow(&master, None).await, Err(Code::Unauthenticated));
    for (party, token) in [(Party::Agent, &agent), (Party::Marathon, &server)] {
        let other = join(party, token).await.expect("it is its token");
        assert_eq!(follow(&master, Some(other)).await, Err(Code::Unauthenticated));
    }
    master.stop_allowing(&["invalid join token"]).await;

    let plain = Role::start(&home, "master", &["--work-dir", "plain"]).await;
    assert_eq!(follow(&plain, None).await, Ok(()));
    assert_eq!(follow_as("0.3.0", &plain, None).await, Err(Code::PermissionDenied));
    plain.stop().await;
}

/// Waits for the first whole update.
async fn follow(master: &Role, identity: Option<Identity>) -> Result<(), Code> {
    follow_as(meros_proto::versions::MEROS_VERSION, master, identity).await
}

async fn follow_as(release: &str, master: &Role, identity: Option<Identity>) -> Result<(), Code> {
    let channel =
        MasterConnector::new(identity.map(Arc::new)).connect(&master.address(), PATIENCE).await;
    let hello = Hello { version: release.to_owned(), ..Hello::default() };
    let hello = Report { hello: Some(hello), ..Report::default() };
    let reports = stream::iter([hello]).chain(stream::pending());
    let answer = GatewayLinkClient::new(channel.expect("it listens")).follow(reports).await;
    let mut updates = answer.map_err(|it| it.code())?.into_inner();
    while !updates.message().await.map_err(|it| it.code())?.ok_or(Code::Aborted)?.reset {}
    Ok(())
}
