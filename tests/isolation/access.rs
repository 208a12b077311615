//! Exec, attach, the calls for nested and standalone containers, and logs.

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::host::{Host, assert_contains, mesos, shell, with};
use crate::http::list;
use crate::marathon::{deploy, sleeper};
use crate::process::Process;

pub(crate) fn in_image(id: &str, cmd: &str) -> Value {
    let container = json!({"type": "MESOS", "docker": {"image": "busybox"}});
    json!({"id": id, "cmd": cmd, "cpus": 0.1, "mem": 64, "portDefinitions": [], "container": container, "backoffSeconds": 200})
}

#[tokio::test]
async fn exec_has_the_tasks_surroundings_and_passes_input_signals_and_the_exit_code() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    deploy(&marathon, &with(in_image("/image", "exec sleep 600"), "user", "guest".into())).await;
    deploy(&marathon, &with(sleeper("/plain", 1), "user", "nobody".into())).await;
    let same = "for f in ns/pid ns/mnt ns/ipc cwd; do [ $(readlink /proc/1/$f) = $(readlink /proc/$$/$f) ] || echo $f; done; \
                grep -hE \"^(Cap|Seccomp|NoNew|Uid)\" /proc/1/status /proc/$$/status | sort | uniq -u";
    assert_eq!(host.cli(&format!("meros exec image -- sh -c '{same}'")).await, "0");
    for (task, uid) in [("image", 1000), ("plain", 65534)] {
        for (line, expected) in [
            (
                "meros exec TASK -- sh -c 'echo $MARATHON_APP_ID $(id -u) stdo* > /dev/stdout; exit 7'",
                &*format!("/{task} {uid} stdout 7"),
            ),
            ("meros exec -u root TASK -- id -u", "0 0"),
            ("seq 200000 | meros exec -i TASK -- cat | wc -l", "200000 0"),
            ("meros exec -t TASK -- sh -c 'stty size; echo tty > /dev/tty'", "24 80 tty 0"),
            ("meros exec TASK -- sh -c 'sleep 600 & echo left'", "left 0"),
            ("meros exec TASK -- missing", "exec missing: No such file or directory"),
        ] {
            assert_contains(&host.cli(&line.replace("TASK", task)).await, expected);
        }
        for (signal, code) in [(Signal::TERM, Some(9)), (Signal::KILL, None)] {
            let mut exec = Process::start(
                &host.home,
                &[
                    "exec",
                    task,
                    "sh",
                    "-c",
                    "sleep 601 & trap 'kill $!; exit 9' TERM; echo ready; wait",
                ],
            );
            exec.says("ready").await;
            exec.signal(signal);
            assert_eq!(exec.ended().await.code, code);
        }
    }
    until("the end of the abandoned command", async || {
        let listed = host.cli("meros exec image -- ps").await;
        if listed.contains("sleep 601") { Err(listed) } else { Ok(()) }
    })
    .await;
    host.stop().await;
}

#[tokio::test]
async fn attach_reaches_a_terminal_and_an_open_input_after_the_agent_was_killed() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    let script = "echo before; read word; echo got $word; tty; exit 4";
    deploy(&marathon, &with(in_image("/tty", script), "tty", true.into())).await;
    deploy(
        &marathon,
        &with(in_image("/pipe", script), "labels", json!({"MEROS_CONTAINER_INTERACTIVE": "true"})),
    )
    .await;
    deploy(
        &marathon,
        &in_image("/closed", "trap 'exit 5' INT; while :; do echo tick; sleep 0.1; done"),
    )
    .await;
    host.kill_agent().await;
    host.restart_agent().await;
    assert_eq!(host.cli("echo one | meros attach -i tty").await, "one got one /dev/console 4");
    assert_eq!(host.cli("echo two | meros attach -i pipe").await, "got two not a tty 4");
    assert_contains(
        &host.cli("echo three | meros attach -i closed").await,
        "The container has no input",
    );
    let mut clients = [&["attach", "closed"][..], &["attach", "--sig-proxy", "closed"]]
        .map(|it| Process::start(&host.home, it));
    for client in &mut clients {
        client.says("tick").await;
    }
    clients[1].signal(Signal::INT);
    for client in &mut clients {
        assert_eq!(client.ended().await.code, Some(5));
    }
    host.stop().await;
}

#[tokio::test]
async fn an_input_stream_resizes_the_terminal_and_may_have_heartbeats() {
    let Some(host) = Host::start(&[]).await else { return };
    let script = "read word; until [ \"$(stty size)\" = '30 100' ]; do sleep 0.1; done; exit $word";
    host.launch("a", &with(mesos("busybox"), "tty_info", json!({})), script).await.expect(200);
    let control = |control| json!({"type": "PROCESS_IO", "process_io": {"type": "CONTROL", "control": control}});
    let records = [
        json!({"type": "CONTAINER_ID", "container_id": {"value": "a"}}),
        control(json!({"type": "HEARTBEAT", "heartbeat": {"interval": {"nanoseconds": 1}}})),
        control(
            json!({"type": "TTY_INFO", "tty_info": {"window_size": {"rows": 30, "columns": 100}}}),
        ),
        // "7\n"
        json!({"type": "PROCESS_IO", "process_io": {"type": "DATA", "data": {"type": "STDIN", "data": "Nwo="}}}),
    ];
    let body = String::from_iter(records.map(|input| {
        let call = json!({"type": "ATTACH_CONTAINER_INPUT", "attach_container_input": input});
        format!("{}\n{call}", call.to_string().len())
    }));
    let sent = shell(&format!(
        "curl -s --noproxy '*' -m 30 -w '%{{http_code}}' -H Content-Type:application/recordio \
         -H Message-Content-Type:application/json --data-binary @{} 127.0.0.1:5051/api/v1",
        host.home.write("input", body)
    ));
    assert_eq!(sent, "200");
    assert_eq!(host.wait("a").await["exit_status"], 7 << 8);
    host.stop().await;
}

#[tokio::test]
async fn nested_and_standalone_containers_keep_their_results_across_restarts() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let parent = with(mesos("busybox"), "hostname", "outer".into());
    host.launch("a", &parent, "exec sleep 600").await.expect(200);
    host.launch("a", &parent, "true").await.expect(202);
    let nested = |script| json!({"command": {"value": script}, "container": mesos("busybox")});
    host.call("LAUNCH_NESTED_CONTAINER", "a.b", nested("sleep 600")).await.expect(200);
    host.call("LAUNCH_NESTED_CONTAINER", "a.b.c", nested("hostname; exit 3")).await.expect(200);
    host.launch("a.d", &Value::Null, "exec sleep 600").await.expect(200);
    host.wait("a.b.c").await;
    host.kill_agent().await;
    host.restart_agent().await;

    let waited = host.call("WAIT_NESTED_CONTAINER", "a.b.c", json!({})).await.expect(200);
    assert_eq!(
        (&waited["wait_nested_container"]["exit_status"], &*host.output("a.b.c")),
        (&json!(3 << 8), "outer")
    );
    for (standalone, nested, count) in [(false, true, 0), (true, false, 1), (true, true, 3)] {
        let call = json!({"type": "GET_CONTAINERS", "get_containers": {"show_standalone": standalone, "show_nested": nested}});
        assert_eq!(list(&host.agent.api.post("/api/v1", &call).await.expect(200)["get_containers"]["containers"]).len(), count);
    }
    host.call("KILL_NESTED_CONTAINER", "a.d", json!({"signal": 15})).await.expect(200);
    assert_eq!(host.wait("a.d").await["exit_status"], 15);
    for (kind, id, status) in [
        ("REMOVE_NESTED_CONTAINER", "a.b", 500),
        ("REMOVE_NESTED_CONTAINER", "a.b.c", 200),
        ("REMOVE_NESTED_CONTAINER", "a.b.c", 200),
        ("WAIT_CONTAINER", "a.b.c", 404),
        ("KILL_CONTAINER", "a.d", 404),
        ("KILL_NESTED_CONTAINER", "a", 400),
        ("LAUNCH_NESTED_CONTAINER", "missing.x", 404),
        ("ATTACH_CONTAINER_OUTPUT", "missing", 404),
    ] {
        assert_eq!(host.call(kind, id, json!({})).await.status, status, "{kind} {id}");
    }
    assert_eq!(host.output("a.b.c"), "");
    for id in ["launcher", "a b", "ä", "a.d.x"] {
        assert_eq!(host.launch(id, &Value::Null, "true").await.status, 400, "{id}");
    }
    // The check for leaks finds `a.b` if it outlives its parent.
    host.call("KILL_CONTAINER", "a", json!({})).await.expect(200);
    host.stop().await;
}

#[tokio::test]
async fn acls_restrict_each_kind_of_call() {
    let deny = |objects: &str| json!([{"principals": {"type": "ANY"}, objects: {"type": "NONE"}}]);
    let mut acls = json!({"prune_images": deny("images")});
    for action in [
        "launch_nested_containers_as_user",
        "attach_containers_output",
        "wait_standalone_containers",
        "kill_standalone_containers",
        "remove_standalone_containers",
    ] {
        acls[action] = deny("users");
    }
    let Some(host) = Host::start(&["--acls", &acls.to_string()]).await else { return };
    host.launch("a", &Value::Null, "true").await.expect(200);
    assert_eq!(host.launch("a.b", &Value::Null, "true").await.status, 403);
    for kind in [
        "ATTACH_CONTAINER_OUTPUT",
        "WAIT_CONTAINER",
        "KILL_CONTAINER",
        "REMOVE_CONTAINER",
        "PRUNE_IMAGES",
    ] {
        assert_eq!(host.call(kind, "a", json!({})).await.status, 403, "{kind}");
    }
    host.stop().await;
}

#[tokio::test]
async fn rotation_keeps_the_newest_output() {
    let flags = [
        "--container-log-max-size=8KB",
        "--container-log-max-files=2",
        "--container_disk_watch_interval=20ms",
    ];
    let Some(mut host) = Host::start(&flags).await else { return };
    let script = "for n in 1 2 3 4; do seq ${n}0000 ${n}9999; while [ $(wc -c < stdout) -gt 8192 ]; do sleep 0.02; done; done; \
                  echo done >&2; sleep 600";
    deploy(&host.framework("marathon").await, &in_image("/talker", script)).await;
    Process::start(&host.home, &["logs", "-f", "--stderr", "talker"]).says("done").await;
    let sandbox = host.home.join("agent/slaves/*/frameworks/*/executors/*/runs/latest");
    assert_eq!(shell(&format!("cd {sandbox}; ls")), "stderr stdout stdout.1 stdout.2");
    assert!(
        shell("seq 10000 49999")
            .ends_with(&shell(&format!("cd {sandbox}; cat stdout.2 stdout.1 stdout")))
    );
    host.stop().await;
}
