//! A published port that doesn't lead to its app is never reported as fine.

use std::net::TcpListener;

use meros_test_kit::until;

use crate::home::Home;
use crate::http::text;
use crate::image::Image;
use crate::lan::{Lan, Plan, shell};
use crate::marathon::running;
use crate::process::Process;

/// Returns the output, which ends with the exit code.
async fn run(lan: &Lan, name: &str, options: &str) -> String {
    let script = format!("echo {name} > /tmp/index.html; exec httpd -f -h /tmp");
    lan.cli(&format!(
        "app run --name {name} --monitor 0s {options} busybox sh -c '{script}' 2>&1; echo exit $?"
    ))
    .await
}

#[track_caller]
fn says(output: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| output.contains(part)), "{parts:?} in {output}");
}

#[tokio::test]
async fn commands_and_pages_name_the_agents_that_lack_a_port_and_who_has_it() {
    let Some(lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let (master, [first, second]) = (lan.leader().await, [&lan.hosts[0], &lan.hosts[1]]);
    let take = |host: &crate::lan::Host, port: u16| {
        host.run(|| TcpListener::bind(("0.0.0.0", port))).unwrap()
    };
    let (on_first, _on_both) = (take(first, 8_000), [take(first, 8_001), take(second, 8_001)]);

    let problem =
        format!("*:8000/tcp isn't open on {}: another program listens on the port", first.address);
    let url = format!("http://{}:8000", second.address);
    says(
        &run(&lan, "web", "-p 8000:80").await,
        &[&problem, &format!("/web answers at {url} exit 0")],
    );
    assert_eq!(shell(&format!("busybox wget -Y off -qO- {url}")), "web");
    says(&lan.cli("services").await, &["*:8000/tcp 1 of 2 agents 1/1 /web", &problem]);
    says(&lan.cli("app why web").await, &[&problem]);
    let task = running(&lan.marathon.api, "/web", 1).await.remove(0);
    let all = master.get("/services").await;
    let service =
        crate::http::list(&all["services"]).iter().find(|it| it["port"] == 8_000).unwrap();
    let agent = text(&service["failures"][0]["agent_id"]);
    for page in [
        "/ui".to_owned(),
        format!("/ui/task?id={}", text(&task["id"])),
        format!("/ui/agent?id={agent}"),
    ] {
        let html = shell(&format!("busybox wget -Y off -qO- 'http://{}{page}'", master.address));
        says(&html, &["*:8000/tcp", &format!("{}</a>: another program listens", first.address)]);
    }

    says(
        &run(&lan, "early", "-p 8001:80").await,
        &["port 8001/tcp of /early is taken", "8000:80", "exit 1"],
    );
    assert!(!lan.cli("app list").await.contains("early"), "nothing is created");
    // Only the agents know that they offer it.
    let offered =
        "/late runs, but *:21500/tcp isn't open on 198.51.100.11,198.51.100.12: the agent offers";
    says(
        &run(&lan, "late", "-p 21500:80").await,
        &[offered, "--publish-rm 80 --publish 8000:80", "exit 1"],
    );
    says(&lan.cli("services").await, &["*:21500/tcp no agent"]);
    let remedy = lan.cli("app update late --monitor 0s --publish-rm 80 --publish 8002:80").await;
    says(&remedy, &["/late answers at http://198.51.100.1"]);

    let compose = |port: u16, more: &str| {
        let service =
            format!("{{image: busybox, command: httpd -f -h /tmp, ports: ['{port}:80'], {more}}}");
        let file =
            lan.home.write("compose.yaml", format!("name: shop\nservices: {{a: {service}}}"));
        format!("compose up --monitor 0s {file} 2>&1; echo exit $?")
    };
    says(&lan.cli(&compose(8_001, "")).await, &["port 8001/tcp of /shop/a is taken", "exit 1"]);
    let taken = "port 8000/tcp of /shop/a is taken: /web has it";
    says(&lan.cli(&compose(8_000, "")).await, &[taken, "exit 1"]);
    let shared = "deploy: {labels: [MEROS_LB_WEIGHT=1]}";
    says(&lan.cli(&compose(8_000, shared)).await, &[taken, "exit 1"]);
    lan.cli("app update web --monitor 0s --label MEROS_LB_WEIGHT=1").await;
    says(&lan.cli(&compose(8_000, shared)).await, &["exit 0"]);
    says(&lan.cli("app why web").await, &["*:8000/tcp also leads to tasks of /shop/a"]);

    drop(on_first);
    until("the port on all agents", async || match lan.cli("services").await {
        shown if shown.contains("*:8000/tcp all agents") && !shown.contains("warning") => Ok(()),
        shown => Err(shown),
    })
    .await;
    lan.stop(&["overlayfs", "not balancing a port"]).await;
}

/// A script for a shell in a network of its own, where `meros dev` has its usual ports.
const FIRST_APP: &str = r#"
meros dev --agents 2 --no-batch > dev.log 2>&1 &
trap "kill $!; wait" EXIT
until meros services -o json > /dev/null 2>&1 && meros app list > /dev/null 2>&1; do kill -0 $!; sleep 0.1; done
run() { meros app run --name $1 --monitor 0s --stop-grace-period 0s -p $2:80 busybox \
    sh -c 'echo page > /tmp/index.html; sleep 2; exec httpd -f -h /tmp' 2>&1; }
last=$(run web 8000 | tail -n 1)
echo "$last: $(busybox wget -Y off -qO- "${last##* }")"
run clash 8080 || echo failed
if [ "$(id -u)" != 0 ]; then run low 80 || echo failed; fi
"#;

#[tokio::test]
async fn the_first_app_ends_with_an_address_that_answers_as_root_and_as_a_user() {
    for user in ["0", "65534"] {
        if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
            return eprintln!("skipped: needs root");
        }
        let home = Home::new();
        Image::busybox().save(&home, "busybox");
        let (folder, meros) = (home.path().display(), env!("CARGO_BIN_EXE_meros"));
        shell(&format!(
            "ip link set lo up; cd {folder}; chown -R {user} .; chmod 755 .; mkdir bin; cp {meros} bin"
        ));
        let (path, id) = (format!("PATH={folder}/bin:/usr/sbin:/usr/bin:/sbin:/bin"), user);
        let line = [
            "--reuid",
            id,
            "--regid",
            id,
            "--clear-groups",
            "env",
            &path,
            "MEROS_DOCKER_SOCKET=none",
            "sh",
            "-ec",
            FIRST_APP,
        ];
        let ended = Process::start_program(&home, "setpriv".as_ref(), &line).ended().await;
        let output = format!("{}{}", ended.stdout, ended.stderr);
        says(
            &output,
            &[
                "/web answers at http://127.0.0.1:8000: page\n",
                "8080/tcp of /clash is taken: Marathon listens",
                "failed\n",
            ],
        );
        if user != "0" {
            says(&output, &["*:80/tcp isn't open on 127.0.0.1: the agent isn't root"]);
        }
    }
}
