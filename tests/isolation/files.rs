//! What other users of the host can read in work directories, while tasks still use their own files.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::host::{Host, docker, enter, shell, with};
use crate::http::Api;
use crate::marathon::deploy;
use crate::process::Process;

const SANDBOXES: &str = "agent/slaves/*/frameworks/*/executors";

/// The files below `folders` that a user of the group `nogroup` can open if it knows their paths.
fn readable(user: &str, folders: &str) -> String {
    shell(&format!(
        "find {folders} \\( -type f -o -type p \\) -print0 | xargs -0 setpriv --reuid {user} --regid 65534 --clear-groups \
         sh -c 'for file; do if [ -r \"$file\" ]; then echo \"${{file##*/}}\"; fi; done' - | sort"
    ))
}

/// The app writes to its sandbox and its volume, and then says that it can read both.
fn app(name: &str, cmd: &str, container: Value) -> Value {
    let volume = json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 5}});
    json!({
        "id": name, "cpus": 0.1, "mem": 32, "env": {"PASSWORD": "secret"},
        "cmd": format!("cd $MESOS_SANDBOX; {cmd}; exec sleep 600"),
        "container": with(container, "volumes", json!([volume])),
    })
}

async fn says(host: &Host, app: &str, expected: &str) {
    let files = host.home.join(&format!("{SANDBOXES}/{app}.*/runs/latest/std*"));
    until(&format!("the output of {app}"), async || {
        let said = shell(&format!("cat {files}"));
        if said == expected { Ok(()) } else { Err(said) }
    })
    .await;
}

async fn deploy_apps(host: &Host, marathon: &Api) {
    let writes = |name| format!("echo a > {name}; echo b > data/{name}.db");
    let reads = |name| format!("cat $MESOS_SANDBOX/{name} $MESOS_SANDBOX/data/{name}.db");
    let both = |name| format!("{}; {}", writes(name), reads(name));
    let plain = json!({"type": "MESOS"});
    // As a database's start script: the volume stays root's, and another user reads it.
    let drops = format!("{}; su guest -s /bin/sh -c '{}'", writes("drops"), reads("drops"));
    let apps = [
        app("drops", &drops, docker("busybox", &[])),
        with(app("alice", &both("alice"), plain.clone()), "user", json!("daemon")),
        with(app("bob", &both("bob"), plain.clone()), "user", json!("bin")),
        app("root", &both("root"), plain),
        app("guest", &both("guest"), docker("busybox", &["user=guest"])),
    ];
    for app in &apps {
        deploy(marathon, app).await;
    }
    for app in ["drops", "alice", "bob", "root", "guest"] {
        says(host, app, "a b").await;
    }
}

fn assert_each_user_reads_only_its_own(host: &Host) {
    let all = ["master", "agent", "marathon", "batch", "logs"].map(|it| host.home.join(it));
    let all = all.join(" ");
    assert_eq!(readable("65534", &all), "");
    for (user, own) in [("daemon", "alice alice.db"), ("bin", "bob bob.db")] {
        let found = readable(user, &all).replace(".stdout.times-v1 ", "");
        assert_eq!(found, format!("{own} stderr stdout"), "{user}");
    }
}

#[tokio::test]
async fn users_read_only_the_files_of_their_own_tasks_whatever_the_umask() {
    let Some(home) = enter() else { return };
    // The umask of this thread alone: it has its own since it left the mount namespace.
    rustix::process::umask(rustix::fs::Mode::empty());
    let logs = home.join("logs");
    let program = ["sh", "-c", "umask 077; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_meros")];
    let flags = ["--log-dir", &logs];
    let mut host = Host::start_by(home, &program, &flags).await;
    let marathon = host.framework("marathon").await;
    host.framework("batch").await;
    deploy_apps(&host, &marathon).await;
    assert_eq!(host.launch("alone", &Value::Null, "echo a").await.status, 200);
    host.wait("alone").await;
    assert_each_user_reads_only_its_own(&host);

    // The modes that 0.2.0 left with the usual umask. Its tasks go on.
    host.kill_agent().await;
    let agent = host.home.join("agent");
    shell(&format!(
        "cd {agent}; chmod 644 agent.log agent.info lock launcher.* ../logs/*; chmod 600 launcher.sock launcher.log"
    ));
    for folder in
        shell(&format!("find {agent}/slaves {agent}/volumes {agent}/containers -type d")).split(' ')
    {
        let _ = rustix::fs::removexattr(folder, "system.posix_acl_access");
        rustix::fs::chmod(folder, 0o755.into()).expect("we are root");
    }
    assert!(readable("65534", &agent).contains("agent.log alice alice.db bob"));
    host.restart_agent().await;
    until("closed sandboxes", async || match readable("65534", &agent) {
        found if found.is_empty() => Ok(()),
        found => Err(found),
    })
    .await;
    assert_each_user_reads_only_its_own(&host);
    host.call("REMOVE_CONTAINER", "alone", json!({})).await.expect(200);
    host.stop().await;
}

#[tokio::test]
async fn dev_and_what_commands_save_from_it_are_private() {
    let Some(home) = enter() else { return };
    rustix::process::umask(rustix::fs::Mode::empty());
    let saved = home.join("saved");
    let work_dir = format!("{saved}/dev");
    let mut dev = Process::start(&home, &["dev", "--agents", "1", "--work-dir", &work_dir]);
    dev.says("agent 1   ").await;
    let marathon = Api::at("127.0.0.1:8080");
    let volume = json!({"id": "pod", "volumes": [{"name": "shared"}], "containers": [
        container("a", "daemon"), container("b", "bin"),
    ]});
    marathon.post("/v2/pods", &volume).await.expect(201);
    until("output of the pod", async || {
        let files = format!("{work_dir}/agent-1/slaves/*/frameworks/*/executors/*/runs/latest");
        let said = shell(&format!("cat {files}/containers/*/std* || true"));
        if said == "a a" { Ok(()) } else { Err(said) }
    })
    .await;
    shell(&format!(
        "cd {saved}; export HOME=$PWD XDG_CONFIG_HOME=$PWD; meros={}
        $meros master backup backup; $meros debug bundle bundle.tar.gz; $meros context set other --master 127.0.0.1:5050",
        env!("CARGO_BIN_EXE_meros")
    ));
    let found = readable("0", &saved);
    for file in ["agent.log", "backup", "bundle.tar.gz", "contexts.json", "rows.redb"] {
        assert!(found.contains(file), "no {file} in {found}");
    }
    // A program that Docker containers in networks run, as any user.
    assert_eq!(readable("65534", &saved), "await-network");
    assert_eq!(dev.terminated().await.code, Some(0));
}

/// The volume belongs to the user of the container that starts first. That one writes, and both read.
fn container(name: &str, user: &str) -> Value {
    let script = "f=$MESOS_SANDBOX/shared/a; exec 2>/dev/null; echo a > $f; until grep a $f; do sleep 0.1; done";
    json!({
        "name": name, "user": user, "resources": {"cpus": 0.1, "mem": 32},
        "exec": {"command": {"shell": format!("{script}; exec sleep 600")}},
        "volumeMounts": [{"name": "shared", "mountPath": "shared"}],
    })
}
