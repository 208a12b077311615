//! What `meros why` says of an app while its network has a fault, and where its tasks go meanwhile.

use meros_test_kit::until;
use serde_json::json;

use crate::lan::{Lan, Plan};
use crate::marathon::{deploy, running};
use crate::members::{self, app, put, run};

/// Waits until `meros why` has or lacks a text. `meanwhile` precedes each try.
async fn explains(lan: &Lan, app: &str, (text, is_there): (&str, bool), meanwhile: impl Fn()) {
    until(&format!("why {app} with {text:?}: {is_there}"), async || {
        meanwhile();
        let said = lan.cli(&format!("why {app}")).await;
        if said.contains(text) == is_there { Ok(()) } else { Err(said) }
    })
    .await;
}

#[tokio::test]
async fn faults_of_the_tunnel_are_explained_and_a_host_without_one_gets_no_members() {
    let Some(lan) = members::start(Plan { agents: 2, ..Plan::default() }, &[]).await else {
        return;
    };
    let (marathon, [near, far]) = (&lan.marathon.api, &lan.hosts[..]) else { unreachable!() };
    let web = run(&lan, &app("/web", near, &["default"])).await;
    let api = run(&lan, &app("/api", far, &["default"])).await;
    web.reaches(&api, 80).await;
    for (packets, reason) in
        [("", "no answer from"), ("meta length gt 1400", "MTU black hole on the way to")]
    {
        far.shell(&format!(
            "nft 'add table ip test; add chain ip test in {{ type filter hook input priority 0; }}
            add rule ip test in udp dport 51871 {packets} drop'"
        ));
        let reason = format!("{reason} {}:51871", far.address);
        for app in ["/web", "/api"] {
            explains(&lan, app, (&reason, true), || _ = web.connects(api.at(80))).await;
        }
        far.shell("nft delete table ip test");
        explains(&lan, "/web", ("network of", false), || ()).await;
        web.reaches(&api, 80).await;
    }

    // The kernel's WireGuard can't be taken away.
    if far.shell("ip -o link show type wireguard").is_empty() {
        let program = far.shell("command -v wireguard-go");
        far.shell(&format!(
            "mount --bind /dev/null {program}; ip link delete $(ls /proc/sys/net/ipv4/conf | grep mrst)"
        ));
        explains(&lan, "/api", ("wireguard-go can't be run", true), || ()).await;
        marathon.post("/v2/apps", &app("/bound", far, &["default"])).await.expect(201);
        explains(&lan, "/bound", ("no new member there: There is no tunnel", true), || ()).await;
        let mut free = app("/free", far, &["default"]);
        (free["instances"], free["constraints"]) = (2.into(), json!([]));
        let tasks = deploy(marathon, &free).await;
        assert!(tasks.iter().all(|it| it["host"] == near.address.to_string()), "{tasks:?}");
        assert!(marathon.get("/v2/apps/free").await["app"]["lastTaskFailure"].is_null());
        far.shell(&format!("umount --lazy {program}"));
        running(marathon, "/bound", 1).await;
        web.reaches(&api, 80).await;
    }
    members::stop(lan, &["no tunnel to other hosts"]).await;
}

#[tokio::test]
async fn an_app_waits_with_the_reason_for_a_pool_an_address_and_its_network() {
    let plan = Plan { agents: 1, ..Plan::default() };
    let Some(lan) = members::start_without_pool(plan).await else { return };
    let (marathon, host) = (&lan.marathon.api, &lan.hosts[0]);
    let waits_for = async |reason: &str| {
        explains(&lan, "/web", (&format!("no new member there: {reason}"), true), || ()).await;
    };
    let mut web = app("/web", host, &["default"]);
    web["instances"] = 2.into();
    marathon.post("/v2/apps", &web).await.expect(201);
    waits_for("the cluster has no network pool").await;

    // Each has one address for a container.
    let pool = |cidr: &str| json!({"cidr": cidr, "subnetLength": 30});
    host.shell("ip route add 10.200.0.0/24 dev eth0");
    put(&lan, "network-pools/first", pool("10.200.0.0/30")).await;
    waits_for("The pool 10.200.0.0/30 overlaps this host's route").await;
    host.shell("ip route delete 10.200.0.0/24");
    waits_for("no address is free: the network pools have no free subnet").await;
    put(&lan, "network-pools/second", pool("10.200.1.0/29")).await;
    running(marathon, "/web", 2).await;

    marathon.post("/v2/apps", &app("/lost", host, &["removed"])).await.expect(201);
    explains(&lan, "/lost", ("the network removed doesn't exist", true), || ()).await;
    members::stop(lan, &[]).await;
}
