//! Containers behind Debian's ufw on one host and firewalld on another, which deny all but the agent's port.
//!
//! The programs, their settings and D-Bus exist only in the test's namespaces.

use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use hickory_proto::rr::RecordType;
use meros_test_kit::until;
use nix::sched::{CloneFlags, unshare};
use serde_json::json;

use crate::clients::{resolve, virtual_address};
use crate::containers::server;
use crate::lan::{BUS, HUB, Host, Lan, Plan, shell};
use crate::members::{self, Container, app, bridged, gets, put, run};
use crate::networks::published;
use crate::networks_names::{gateway, service_address};
use crate::process::Process;

const TUNNEL_PORT: u16 = 51_871;
const ZONE: &str = r#"<zone><port port="5051" protocol="tcp"/></zone>"#;

/// The first host has ufw, and the second firewalld.
struct Site {
    firewalld: Option<Process>,
    _buses: Vec<Process>,
    lan: Lan,
}

/// `web` and `db` share no network. Each host also has a container on its bridge.
struct Containers {
    web: Container,
    api: Container,
    db: Container,
    bridged: Vec<Container>,
}

#[tokio::test]
async fn containers_work_behind_running_firewalls_and_after_their_reloads() {
    let Some(mut site) = Site::start().await else { return };
    site.start_firewalls().await;
    let containers = site.deploy().await;
    site.check(&containers).await;
    site.lan.hosts[0].shell("ufw reload");
    site.firewall_cmd("--reload");
    site.check(&containers).await;
    site.stop().await;
}

#[tokio::test]
async fn containers_work_behind_firewalls_that_start_later() {
    let Some(mut site) = Site::start().await else { return };
    let containers = site.deploy().await;
    site.start_firewalls().await;
    site.check(&containers).await;
    site.follow_doctor();
    site.stop().await;
}

impl Site {
    async fn start() -> Option<Self> {
        let is_alone = || unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).is_ok();
        let Some(programs) = std::env::var("MEROS_TEST_FIREWALLS").ok().filter(|_| is_alone())
        else {
            eprintln!("skipped: needs root and MEROS_TEST_FIREWALLS");
            return None;
        };
        // Each firewall-cmd computes for most of a second, and an agent runs up to ten in a row. Children inherit this.
        let _ = rustix::process::nice(-5);
        let tests = env!("CARGO_MANIFEST_DIR");
        shell(&format!("{tests}/tests/services/firewall-programs mount {programs}"));
        std::fs::write("/etc/firewalld/zones/public.xml", ZONE).unwrap();
        let plan = Plan { agents: 2, strangers: 1, ..Plan::default() };
        let lan = members::start_without_pool(plan).await?;
        let mut _buses = Vec::new();
        for host in &lan.hosts {
            let config = format!(
                "<busconfig><listen>{BUS}</listen><policy context='default'><allow own='*'/>\
                 <allow send_destination='*'/><allow receive_sender='*'/></policy></busconfig>"
            );
            let config = format!("--config-file={}", lan.home.write("bus.conf", config));
            let mut bus = start_on(&lan, host, &["dbus-daemon", &config, "--print-address"]);
            bus.says("unix:").await;
            _buses.push(bus);
        }
        Some(Self { firewalld: None, _buses, lan })
    }

    async fn start_firewalls(&mut self) {
        let [first, second] = &self.lan.hosts[..] else { unreachable!() };
        self.firewalld = Some(start_on(&self.lan, second, &["firewalld", "--nofork", "--nopid"]));
        first.shell("ufw allow 5051/tcp; ufw --force enable");
        until("firewalld", async || {
            let has_rules = second.shell("nft list tables").contains("firewalld");
            let state =
                if has_rules { self.firewall_cmd("--state 2>&1 || true") } else { "".into() };
            if state == "running" { Ok(()) } else { Err(state) }
        })
        .await;
    }

    fn follow_doctor(&self) {
        for host in &self.lan.hosts {
            let run =
                |line: &str| host.shell(&format!("export DBUS_SYSTEM_BUS_ADDRESS={BUS}; {line}"));
            let doctor =
                format!("{} doctor | grep ' firewall  ' || true", env!("CARGO_BIN_EXE_meros"));
            let listener = host.run(|| TcpListener::bind((host.address, 5053))).unwrap();
            let address = listener.local_addr().unwrap();
            let connects = |limit| {
                self.lan.strangers[0].run(|| TcpStream::connect_timeout(&address, limit)).is_ok()
            };
            assert!(!connects(Duration::from_millis(700)));
            let advice = run(&doctor);
            let command = advice.split('`').nth(1).expect(&advice);
            run(&command.replace("PEER", &self.lan.strangers[0].address.to_string()));
            assert!(connects(Duration::from_secs(30)), "{advice}");
            let afterwards = run(&doctor);
            assert!(afterwards.starts_with("ok"), "{afterwards}");
        }
    }

    fn firewall_cmd(&self, arguments: &str) -> String {
        self.lan.hosts[1].shell(&format!("DBUS_SYSTEM_BUS_ADDRESS={BUS} firewall-cmd {arguments}"))
    }

    async fn deploy(&self) -> Containers {
        let (lan, [first, second]) = (&self.lan, &self.lan.hosts[..]) else { unreachable!() };
        put(lan, "network-pools/main", json!({"cidr": "10.200.0.0/16"})).await;
        for name in ["front", "back"] {
            put(lan, &format!("networks/{name}"), json!({})).await;
        }
        Containers {
            web: run(lan, &app("/web", first, &["front"])).await,
            api: run(lan, &published(app("/api", second, &["front", "back"]))).await,
            db: run(lan, &published(app("/db", first, &["back"]))).await,
            bridged: vec![
                bridged(lan, &server("/one", first.address, &json!({}))).await,
                bridged(lan, &server("/two", second.address, &json!({}))).await,
            ],
        }
    }

    async fn check(&self, Containers { web, api, db, bridged }: &Containers) {
        let (hosts, stranger) = (&self.lan.hosts, &self.lan.strangers[0]);
        for host in hosts {
            let listener = host.run(|| TcpListener::bind((host.address, 0))).unwrap();
            let (closed, limit) = (listener.local_addr().unwrap(), Duration::from_millis(700));
            assert!(stranger.run(|| TcpStream::connect_timeout(&closed, limit)).is_err());
            lets_the_tunnel_in(host, stranger).await;
        }
        for (from, to) in [(web, api), (api, web), (db, api), (api, db)] {
            from.reaches(to, 81).await;
            let service = service_address(from, &format!("{}.", &to.app[1..])).await;
            gets(&from.network, (service, 81).into(), &to.app).await;
        }
        let outside = TcpListener::bind((HUB, 0)).unwrap();
        let outside = outside.local_addr().unwrap();
        for container in [web, api].into_iter().chain(bridged) {
            until(&format!("a way out for {}", container.app), async || {
                container.connects(outside).then_some(()).ok_or("none")
            })
            .await;
        }
        for (container, other, host) in [(0, 1, &hosts[0]), (1, 0, &hosts[1])] {
            let (container, other) = (&bridged[container], &bridged[other]);
            let name_server = (gateway(container), 53);
            until(&format!("a name for {}", container.app), async || {
                container.network.run(|| resolve(name_server, "leader.mesos.", RecordType::A))
            })
            .await;
            let address = virtual_address(host, &other.app[1..], 80).await;
            gets(&container.network, address, &other.app).await;
        }
        let host_port = |of: &Container, host: usize| -> SocketAddr {
            (hosts[host].address, of.host_ports[0]).into()
        };
        for (container, host) in [(db, 0), (api, 1), (&bridged[0], 0), (&bridged[1], 1)] {
            gets(stranger, host_port(container, host), &container.app).await;
        }
        assert!(!web.connects(db.at(81)) && !web.connects(host_port(db, 0)));
        assert!(!bridged[1].connects(api.at(81)));
    }

    /// The agents leave while the firewalls run.
    async fn stop(mut self) {
        for mut agent in self.lan.agents.drain(..) {
            // It runs firewall-cmd eight times, which takes seconds each on a busy machine.
            agent.role.process.patience *= 3;
            let allowed = [crate::cluster::AWAY, &members::WARNINGS].concat();
            agent.role.stop_allowing(&allowed).await;
        }
        let settings = shell("cat /etc/firewalld/zones/*.xml");
        let ours = ["mrs", "meros", &TUNNEL_PORT.to_string()].map(|it| settings.contains(it));
        assert!(settings.contains("5051") && ours == [false; 3], "{settings}");
        members::stop(self.lan, &[]).await;
    }
}

fn start_on(lan: &Lan, host: &Host, line: &[&str]) -> Process {
    let (home, bus) = (&lan.home, format!("DBUS_SYSTEM_BUS_ADDRESS={BUS}"));
    host.run(|| Process::start_program(home, "env".as_ref(), &[&[&*bus], line].concat()))
}

/// Two peers that both send would pass each other's firewall as answers, so this counts a stranger's datagrams.
async fn lets_the_tunnel_in(host: &Host, stranger: &Host) {
    host.shell(&format!(
        "nft 'table ip probe {{ chain last {{ type filter hook input priority 100
            ip saddr {} udp dport {TUNNEL_PORT} counter; }}; }}'",
        stranger.address
    ));
    until(&format!("an open tunnel port on {}", host.address), async || {
        let send = || UdpSocket::bind("0.0.0.0:0")?.send_to(b"?", (host.address, TUNNEL_PORT));
        stranger.run(send).unwrap();
        let counted = host.shell("nft list table ip probe");
        if counted.contains("packets 0 ") { Err(counted) } else { Ok(()) }
    })
    .await;
    host.shell("nft delete table ip probe");
}
