//! Apps in Docker containers from the command line.
//!
//! `MEROS_TEST_DOCKER` is the socket of a daemon with the image `busybox`; `tests/docker/daemon` starts one.

use meros_test_kit::until;
use serde_json::json;

use crate::cluster::{Dev, Role, Roles};
use crate::home::Home;
use crate::http::{Api, text};
use crate::marathon::running;
use crate::process::Process;

#[tokio::test]
async fn dev_refuses_an_image_on_a_host_without_docker_and_namespaces() {
    // A user namespace that maps no user can't create further ones.
    let can_unshare = std::process::Command::new("unshare").args(["-U", "true"]).status();
    if !can_unshare.is_ok_and(|status| status.success()) {
        return eprintln!("skipped: needs `unshare -U`");
    }
    let home = Home::new();
    let app = json!({"id": "/web", "container": {"docker": {"image": "busybox"}}});
    let file = home.write("web.json", app);
    let missing = format!("DOCKER_HOST=unix://{}", home.join("docker.sock"));
    let line = [&missing, "unshare", "-U", env!("CARGO_BIN_EXE_meros"), "dev", &file];
    let mut dev = Process::start_program(&home, "env".as_ref(), &line);
    let ended = dev.ended().await;
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(3), ""), "{ended:?}");
    for part in ["web.json: /web has an image", "hint: ", "DOCKER_HOST"] {
        assert!(ended.stderr.contains(part), "no {part:?} in {}", ended.stderr);
    }
    home.assert_nothing_left(Vec::new());
}

pub(crate) async fn with_docker() -> Option<Dev> {
    let socket = std::env::var("MEROS_TEST_DOCKER").unwrap_or_default();
    if socket.is_empty() {
        eprintln!("skipped: MEROS_TEST_DOCKER names no daemon's socket");
        return None;
    }
    let home = Home::new();
    let line = [
        "dev",
        "--no-networks",
        "--agents",
        "1",
        "--master-port",
        "0",
        "--marathon-port",
        "0",
        "--no-batch",
        "--mesos-role",
        "shop",
    ];
    let docker = format!("unix://{socket}");
    let mut process = Process::start_with(&home, &line, &[("DOCKER_HOST", &docker)]);
    let master = Api::at(&process.says("master    ").await);
    let marathon = Api::at(&process.says("marathon  ").await);
    let agents = vec![Api::at(&process.says("agent 1   ").await)];
    let dev = Dev { process, master, marathon, agents, home };
    dev.is_whole().await;
    Some(dev)
}

#[tokio::test]
async fn persistent_and_external_volumes_keep_what_a_container_wrote() {
    let Some(dev) = with_docker().await else { return };
    let name = format!("meros-{}-{}", std::process::id(), dev.master.address.port());
    let volumes = json!([
        {"containerPath": "data", "mode": "RW", "persistent": {"size": 5}},
        {"containerPath": "/a", "mode": "RW", "hostPath": "data"},
        {"containerPath": "/b", "mode": "RW", "external": {"name": name, "options": {"dvdi/driver": "local"}}},
    ]);
    let cmd = "printf a >> /a/f; printf b >> /b/f; cat /a/f /b/f > /tmp/index.html; exec httpd -f -p $PORT -h /tmp";
    let container = json!({"docker": {"image": "busybox"}, "volumes": volumes});
    let app = json!({"id": "web", "cmd": cmd, "cpus": 0.1, "container": container, "networks": [{"mode": "container/bridge"}]});
    crate::marathon::deploy(&dev.marathon, &app).await;
    assert_eq!(served(&dev).await, "ab");
    assert_eq!(dev.verb(&["app", "restart", "web"]).await.code, Some(0));
    assert_eq!(served(&dev).await, "aabb");
    dev.stop().await;
}

#[tokio::test]
async fn an_image_is_run_published_and_replaced_from_the_command_line() {
    let Some(dev) = with_docker().await else { return };

    let (master, marathon) = (dev.master.address.to_string(), dev.marathon.address.to_string());
    let run = [
        "app",
        "run",
        "--name",
        "web",
        "--publish",
        "8000",
        "--env",
        "TEXT=one",
        "--memory",
        "64m",
        "--master",
        &master,
        "--marathon",
        &marathon,
        "busybox",
        "sh",
        "-c",
        "echo $TEXT > /tmp/index.html; exec httpd -f -p 8000 -h /tmp",
    ];
    let ended = Process::run(&dev.home, &run).await;
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""), "{ended:?}");
    assert_eq!(served(&dev).await, "one\n");

    let ended = dev.verb(&["app", "update", "web", "--env", "TEXT=two"]).await;
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""), "{ended:?}");
    assert_eq!(served(&dev).await, "two\n");
    let app = &dev.marathon.get("/v2/apps/web").await["app"];
    assert_eq!(app["container"]["docker"]["image"], "busybox");
    dev.stop().await;
}

#[tokio::test]
async fn a_port_is_forwarded_to_a_server_with_one_socket_for_both_families() {
    let Some(dev) = with_docker().await else { return };
    let line = format!(
        "app run --master {} --marathon {} --name web --publish 8080 --task-user nobody --stop-grace-period 0s \
         --monitor 0secs busybox sh -c",
        dev.master.address, dev.marathon.address
    );
    let script = "id -un > /tmp/index.html; exec httpd -f -p 8080 -h /tmp";
    let ended = Process::run(&dev.home, &Vec::from_iter(line.split(' ').chain([script]))).await;
    assert_eq!(dev.marathon.get("/v2/apps/web").await["app"]["user"], "nobody");
    crate::app_waiting::check(
        &ended,
        0,
        &["the container runs as this user only on agents without Docker"],
    );
    assert_eq!(served(&dev).await, "root\n", "as with Mesos");
    let line = ["port-forward", "--master", &dev.master.address.to_string(), "web", ":8080"];
    let mut forwarder = Process::start(&dev.home, &line);
    let port = forwarder.says("Forwarding from 127.0.0.1:").await.replace(" -> 8080", "");
    let answer = meros_sdk::http::HttpClient::new().get(&format!("http://127.0.0.1:{port}")).await;
    assert_eq!(
        answer.map(|it| it.text()).ok().as_deref(),
        Some("root\n"),
        "{}",
        forwarder.stderr()
    );
    forwarder.terminated().await;
    dev.stop().await;
}

/// What the only instance answers on its published port.
async fn served(dev: &Dev) -> String {
    let task = running(&dev.marathon, "web", 1).await.remove(0);
    let address = format!("http://{}:{}", text(&task["host"]), task["ports"][0]);
    let answer = meros_test_kit::until("an answer of httpd", async || {
        let answer = meros_sdk::http::HttpClient::new().get(&address).await;
        answer.map_err(|error| error.to_string())
    });
    String::from_utf8_lossy(&answer.await.body).into_owned()
}

#[tokio::test]
async fn exec_passes_input_output_and_the_exit_code() {
    let Some(dev) = with_docker().await else { return };
    let app = json!({"id": "box", "cpus": 0.1, "container": {"docker": {"image": "busybox"}}, "taskKillGracePeriodSeconds": 0});
    crate::marathon::deploy(&dev.marathon, &app).await;
    crate::marathon::deploy(&dev.marathon, &crate::marathon::sleeper("/plain", 1)).await;
    for (script, code, output) in [
        ("$E -u guest box -- sh -c 'id -un >&2; exit 7' 2>&1 >/dev/null", 7, "guest\n"),
        ("head -c 1000000 /dev/urandom | $E -i box cat | wc -c", 0, "1000000\n"),
        ("yes | $E -i box head -n 1", 0, "y\n"),
        ("$E -t box tty", 0, "/dev/pts/"),
        ("timeout 2 $E box sleep 77; while $E box ps | grep -q 'sleep 77'; do :; done", 0, ""),
        ("$E plain printenv MARATHON_APP_ID", 0, "/plain\n"),
        ("B=2 $E -e A=1 -e B box -- sh -c 'echo $A$B'", 0, "12\n"),
        ("$E plain missing-program", 126, ""),
        ("$E box missing-program 2>&1 >/dev/null", 126, "missing-program"),
        ("$E -u missing-user box true 2>&1 >/dev/null", 126, "missing-user"),
        ("$E box echo OCI runtime", 0, "OCI runtime"),
    ] {
        let script = format!(
            "E='{} exec --master {}'; {script}",
            env!("CARGO_BIN_EXE_meros"),
            dev.master.address
        );
        let ended =
            Process::start_program(&dev.home, "/bin/sh".as_ref(), &["-c", &script]).ended().await;
        assert!(ended.code == Some(code) && ended.stdout.contains(output), "{script}: {ended:?}");
    }
    dev.stop().await;
}

#[tokio::test]
async fn files_and_loopback_ports_of_a_container_are_reached() {
    let Some(dev) = with_docker().await else { return };
    let app = json!({
        "id": "box", "cpus": 0.1, "cmd": "mkdir /www; exec httpd -f -p 127.0.0.1:81 -h /www", "taskKillGracePeriodSeconds": 0,
        "container": {"docker": {"image": "busybox"}}, "networks": [{"mode": "container/bridge"}],
    });
    crate::marathon::deploy(&dev.marathon, &app).await;
    let master = dev.master.address.to_string();
    let mut forwarder =
        Process::start(&dev.home, &["port-forward", "box", ":81", "--master", &master]);
    let address = forwarder.says("Forwarding from ").await.replace(" -> 81", "");
    dev.home.write("index.html", "page");
    until("the copied page", async || {
        dev.verb(&["cp", "index.html", "box:/www/"]).await;
        match dev.master.http.get(&format!("http://{address}/")).await {
            Ok(answer) if answer.text() == "page" => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(dev.verb(&["cp", "box:/www", "back"]).await.code, Some(0));
    assert_eq!(std::fs::read(dev.home.join("back/index.html")).expect("it was copied"), b"page");
    forwarder.signal(rustix::process::Signal::TERM);
    forwarder.ended().await;
    dev.stop().await;
}

#[tokio::test]
async fn an_agent_without_root_reaches_files_through_the_daemon_and_ports_by_their_address() {
    let socket = std::env::var("MEROS_TEST_DOCKER").unwrap_or_default();
    let (Ok(about), true) = (std::fs::metadata(&socket), rustix::process::geteuid().is_root())
    else {
        return eprintln!("skipped: needs root and MEROS_TEST_DOCKER");
    };
    let roles = Roles::start(0).await;
    let (home, master) = (&roles.home, roles.master.address());
    // A copy, because that user may not be able to read the build.
    let script = format!(
        "chmod 755 .; cp {} meros; mkdir agent; chown 65534 agent; DOCKER_HOST=unix://{socket} \
         exec setpriv --reuid 65534 --regid {} --clear-groups {} agent --master {master} --work-dir {} --ip 127.0.0.1 \
         --port 0 --hostname 127.0.0.1 --anonymous-exec --containerizers docker,mesos \
         --resources 'cpus:4;mem:2048;disk:4096'",
        env!("CARGO_BIN_EXE_meros"),
        std::os::unix::fs::MetadataExt::gid(&about),
        home.join("meros"),
        home.join("agent"),
    );
    let mut agent =
        Role::listening(Process::start_program(home, "/bin/sh".as_ref(), &["-c", &script])).await;
    let marathon = roles.marathon().await;
    crate::marathons::leader(&marathon.api, "").await;
    let app = json!({
        "id": "box", "cpus": 0.1, "cmd": "httpd -p 127.0.0.1:82; exec httpd -f -p 81 -h /", "taskKillGracePeriodSeconds": 0,
        "container": {"docker": {"image": "busybox"}}, "networks": [{"mode": "container/bridge"}],
    });
    crate::marathon::deploy(&marathon.api, &app).await;
    let script = format!(
        "m() {{ MEROS_MASTER={master} ./meros \"$@\"; }}; exec 2>&1; mkdir in; echo page > in/f; ln -s f in/l; chown 7 in/f; \
         m cp in box:/www; m cp in/f box:/index.html; m cp in/f box:/bin; m cp -a in/. box:/www; m exec box -- stat -c %u /bin/f /www/f; \
         m cp box:/www out; diff -r --no-dereference in out; m cp -L box:/www/l - | tar xO l; m cp box:/www/. - | tar t; \
         m cp in box:/index.html; m cp in/f box:/new/; m cp in/f box:/a/b; m cp box:/new ."
    );
    let printed =
        Process::start_program(home, "/bin/sh".as_ref(), &["-c", &script]).ended().await.stdout;
    let expected = "0\n7\npage\n./\nf\nl\n\
                    error: in box: /index.html: a folder can't be copied to a file\n\
                    error: in box: /new/: No such file or directory\n\
                    error: in box: /a/b: No such file or directory\n\
                    error: in box: /new: No such file or directory\n";
    assert_eq!(printed, expected);

    for (port, is_open) in [(":81", true), (":82", false)] {
        let mut forwarder =
            Process::start(home, &["port-forward", "box", port, "--master", &master]);
        let line = forwarder.says("Forwarding from ").await;
        let url = format!("http://{}/", line.split(' ').next().expect("an address"));
        // The second server starts first, so it listens when the other one answers.
        until(port, async || match marathon.api.http.get(&url).await {
            answer if answer.as_ref().is_ok_and(|it| it.text() == "page\n") == is_open => Ok(()),
            answer => Err(format!("{answer:?}")),
        })
        .await;
        if !is_open {
            forwarder.logs("only from inside").await;
        }
        forwarder.signal(rustix::process::Signal::TERM);
        forwarder.ended().await;
    }
    marathon.stop().await;
    agent.process.left().await;
    roles.stop().await;
}

#[tokio::test]
async fn a_mistyped_tag_stops_no_instance() {
    let Some(dev) = with_docker().await else { return };
    let mut app = crate::marathon::sleeper("/db", 1);
    app["container"] = json!({"docker": {"image": "busybox"}});
    app["taskKillGracePeriodSeconds"] = json!(1);
    app["upgradeStrategy"] = json!({"minimumHealthCapacity": 0, "maximumOverCapacity": 0});
    let before = crate::marathon::ids(&crate::marathon::deploy(&dev.marathon, &app).await);
    // Nothing listens at this registry.
    let wrong = json!({"container": {"docker": {"image": "127.0.0.1:1/busybox:typo"}}});
    dev.marathon.put("/v2/apps/db", &wrong).await;
    meros_test_kit::until("the error", async || {
        let why = dev.verb(&["app", "why", "/db"]).await.stdout;
        why.find("Failed to pull the image '127.0.0.1:1/busybox:typo'").ok_or(why)
    })
    .await;
    assert_eq!(crate::marathon::ids(&running(&dev.marathon, "/db", 1).await), before);

    assert_eq!(dev.marathon.get("/v2/statuses").await["statuses"][0]["state"], "failing");

    app["env"] = json!({"V": "2"});
    let changed = dev.marathon.put("/v2/apps/db", &app).await;
    crate::marathon::deployed(&dev.marathon, &changed).await;
    assert_ne!(crate::marathon::ids(&running(&dev.marathon, "/db", 1).await), before);
    dev.stop().await;
}
