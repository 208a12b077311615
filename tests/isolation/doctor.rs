//! `meros doctor` on hosts with known faults.

use std::net::TcpListener;
use std::os::unix::net::UnixListener;

use crate::home::Home;
use crate::host::{Host, RANGE, assert_contains, enter, set_subordinate_ids, shell};
use crate::hosts::{AS_NOBODY, WITHOUT_USER_NAMESPACES, share_program, start};

/// The exit code, and the output with single spaces.
async fn doctor(home: &Home, wrapper: &str, arguments: &str) -> (Option<i32>, String) {
    let ended = start(home, wrapper, "docker.sock", &format!("doctor {arguments}")).ended().await;
    (ended.code, crate::host::words(&ended.stdout))
}

#[tokio::test]
async fn a_host_with_running_roles_has_no_problem() {
    let Some(host) = Host::start(&[]).await else { return };
    share_program(&host.home);
    let (code, report) = doctor(&host.home, "", "").await;
    assert_eq!(code, Some(0), "{report}");
    for topic in ["cgroups", "namespaces", "docker", "firewall", "ports"] {
        assert_contains(&report, &format!("ok {topic}"));
    }
    shell(&format!("umount {}", host.home.join("meros")));
    host.stop().await;
}

#[tokio::test]
async fn each_fault_is_named_with_its_remedy() {
    let Some(home) = enter() else { return };
    share_program(&home);
    let _taken =
        [8080, 8000].map(|port| TcpListener::bind(("127.0.0.1", port)).expect("a new network"));
    drop(UnixListener::bind(home.join("docker.sock")).expect("a new path"));
    shell(&format!(
        "chmod 660 {}; echo 1024 65000 >/proc/sys/net/ipv4/ip_local_port_range
        nft 'table inet own {{ chain pass {{ type filter hook forward priority 0; policy drop; }}; }}'",
        home.join("docker.sock")
    ));
    let rules = shell("nft list ruleset");
    for (wrapper, ranges, expected) in [
        ("", "", "problem ports Marathon can't listen on port 8080"),
        ("", "", "problem ports port 8000 can't be published"),
        ("", "", "sysctl net.ipv4.ip_local_port_range="),
        ("", "", "doesn't answer (Connection refused"),
        ("", "", "nft 'insert rule inet own pass iifname"),
        ("PATH=/nonexistent", "", "install the package nftables"),
        (AS_NOBODY, "", "join the group docker"),
        (AS_NOBODY, "", "usermod --add-subuids"),
        (AS_NOBODY, RANGE, "ok namespaces"),
        (&format!("{AS_NOBODY} env PATH=/nonexistent"), RANGE, "install the package uidmap"),
        (
            WITHOUT_USER_NAMESPACES,
            "",
            "no image can run, because the limit user.max_user_namespaces",
        ),
    ] {
        set_subordinate_ids(&home, ranges);
        let (code, report) = doctor(&home, wrapper, "--port 8000").await;
        assert_eq!(code, Some(1), "{report}");
        assert_contains(&report, expected);
    }
    assert_eq!(shell("nft list ruleset"), rules);
    shell(&format!("umount {}", home.join("meros")));
}
