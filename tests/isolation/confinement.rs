//! What a container sees and may do.

use serde_json::{Value, json};

use crate::host::{Host, assert_contains, docker, enter, mesos, shell, with};
use crate::image::{Image, Layer};

const STATUS: &str = "grep -E 'CapEff|CapBnd|NoNewPrivs|Seccomp:' /proc/self/status | cut -f2 | sed 's/^0*\\(.\\)/\\1/'";

#[tokio::test]
async fn an_image_is_confined_by_default_and_by_its_options() {
    let Some(host) = Host::start(&[]).await else { return };
    // A second number of `/dev/null`'s driver that no device has: only the cgroup answers "not permitted".
    let node = host.home.join("node");
    shell(&format!("mknod {node} c 1 200"));
    for (options, script, expected) in [
        (
            &[][..],
            "echo $$ /proc/[0-9]* /proc/1/fd/* /tmp/* /dev/shm/*",
            "1 /proc/1 /proc/1/fd/0 /proc/1/fd/1 /proc/1/fd/2 /proc/1/fd/3 /tmp/* /dev/shm/*",
        ),
        (
            &[],
            "ls /.. /dev",
            "/..: bin dev etc mnt proc sys tmp /dev: fd full mqueue null ptmx pts random shm stderr stdin stdout tty urandom zero",
        ),
        (&[], STATUS, "a00425fb a00425fb 0 2"),
        (
            &[],
            "grep -cE ' (/proc/sys|/sys|/etc/hosts) [a-z0-9]+ ro,' /proc/mounts; wc -c < /proc/timer_list",
            "3 0",
        ),
        (
            &[],
            "ls /sys/firmware; mkdir /sys/firmware/a /sys/fs/cgroup/a 2>&1 | grep -c Read-only",
            "2",
        ),
        (&[], "unshare -U true 2>/dev/null || echo refused", "refused"),
        (&["security-opt=seccomp=unconfined"], "unshare -U echo allowed", "allowed"),
        (
            &["cap-drop=all", "cap-add=CAP_KILL", "security-opt=no-new-privileges"],
            STATUS,
            "20 20 1 2",
        ),
        (&["user=guest"], STATUS, "0 a00425fb 0 2"),
        (
            &[&format!("volume={node}:/node")],
            "cat /node",
            "cat: can't open '/node': Operation not permitted",
        ),
        (
            &[&format!("device={node}:/dev/n:r")],
            "cat /dev/n; echo > /dev/n",
            "cat: can't open '/dev/n': No such device or address sh: can't create /dev/n: Operation not permitted",
        ),
        (
            &["read-only=true", "tmpfs=/run:size=2m", "shm-size=3m"],
            "touch /x /run/x; stat -fc %b /run /dev/shm",
            "512 768 touch: /x: Read-only file system",
        ),
        (&["ulimit=nofile=50:60"], "ulimit -Sn; ulimit -Hn", "50 60"),
        (
            &["hostname=web", "add-host=db:192.0.2.7", "dns=192.0.2.8"],
            "hostname; tail -n 1 /etc/hosts; grep nameserver /etc/resolv.conf",
            "web 192.0.2.7 db nameserver 192.0.2.8",
        ),
        (&["sysctl=a=b"], "true", "parameter \"sysctl\": 'a' would change the whole host"),
        (&["link=a"], "true", "parameter \"link\": it needs a Docker daemon"),
        (
            &["add-host=a\nb:192.0.2.7"],
            "true",
            "parameter \"add-host\": \"a\\nb\" is not a valid name",
        ),
    ] {
        assert_eq!(host.run(&docker("busybox", options), script).await, expected, "{options:?}");
    }
    host.stop().await;
}

/// An entry point of `/proc/self/exe` reaches the same file by the same mount.
#[tokio::test]
async fn the_launchers_program_is_read_only_for_its_children() {
    let Some(home) = enter() else { return };
    let program = home.join("meros");
    shell(&format!("cp {} {program}", env!("CARGO_BIN_EXE_meros")));
    let host = Host::start_by(home, &[&program], &[]).await;
    assert_eq!(host.run(&mesos("busybox"), "echo ran").await, "ran");
    let launcher = shell(&format!("cut -d' ' -f1 {}", host.home.join("agent/launcher.pid")));
    let touched = shell(&format!("chmod u+x /proc/{launcher}/exe 2>&1 || true"));
    assert_contains(&touched, "Read-only file system");
    assert_eq!(shell(&format!("chmod u+x {program}; cat /proc/{launcher}/comm")), "meros");
    host.stop().await;
}

#[tokio::test]
async fn limits_are_in_the_cgroups_and_the_container_sees_its_own() {
    let Some(host) = Host::start(&[]).await else { return };
    let files = "cd /sys/fs/cgroup; cat memory/memory.limit_in_bytes memory.max \
                 cpu*/cpu.cfs_quota_us cpu*/cpu.cfs_period_us cpu*/cpu.cfs_burst_us cpu.max cpu.max.burst 2>/dev/null";
    assert_eq!(
        host.run(&docker("busybox", &["cpu-burst=20ms"]), files).await,
        "268435456 150000 100000 20000"
    );
    // New kernels ignore v1's soft limit.
    let soft = host.run(&mesos("busybox"), "cat /sys/fs/cgroup/memory.low").await;
    assert!(soft == "134217728" || soft.contains("No such file"), "{soft}");

    let disk =
        shell(&format!("truncate -s 4M {0}; losetup --find --show {0}", host.home.join("disk")));
    let slow = docker(
        "busybox",
        &[&format!("device={disk}:/dev/disk"), &format!("device-read-bps={disk}:1m")],
    );
    let took = host
        .run(
            &slow,
            "time -f %e dd if=/dev/disk of=/dev/null bs=64k count=40 iflag=direct status=none",
        )
        .await;
    shell(&format!("losetup --detach {disk}"));
    assert!(took.parse().is_ok_and(|seconds: f64| seconds > 1.5), "{took}");

    let launched = host.launch("huge", &docker("busybox", &["hugetlb=2m:4m"]), "sleep 600").await;
    if !launched.text.contains("can't use the cgroup controller") {
        assert_eq!(
            shell(
                "cat $(find /sys/fs/cgroup -regex '.*/huge/hugetlb.2MB.\\(max\\|limit_in_bytes\\)') /dev/null"
            ),
            "4194304"
        );
        host.call("KILL_CONTAINER", "huge", json!({})).await.expect(200);
    }
    host.launch("greedy", &mesos("busybox"), "dd if=/dev/zero of=/dev/null bs=300M count=1")
        .await
        .expect(200);
    assert_eq!(host.wait("greedy").await["reason"], "REASON_CONTAINER_LIMITATION_MEMORY");
    host.stop().await;
}

#[tokio::test]
async fn an_image_gives_an_unprivileged_task_no_more_than_its_user_has() {
    let Some(host) = Host::start(&[]).await else { return };
    let private = host.home.join("private");
    shell(&format!("mkdir -m 700 {private}; mkdir {private}/open"));
    for (user, options, expected) in [
        ("nobody", &[][..], "65534 0 a00425fb 1 2"),
        ("guest", &[], "1000 0 a00425fb 1 2"),
        ("toor", &[], "the user \"toor\" is root in the image"),
        ("0", &[], "the user \"0\" is root in the image"),
        ("stranger", &[], "no such user in the image: \"stranger\""),
        ("nobody", &["user=0"], "only tasks of root can have the option user"),
        (
            "nobody",
            &["cap-add=SYS_ADMIN"],
            "Requested capabilities 'SYS_ADMIN', but none are allowed",
        ),
        ("nobody", &["device=/dev/null"], "only tasks of root can have devices"),
        ("nobody", &[&format!("volume={private}/open:/v")], "Permission denied"),
        ("nobody", &[&format!("volume={private}/new:/v")], "does not exist"),
        ("nobody", &[&format!("volume={private}:/v"), "tmpfs=/v/new"], "Permission denied"),
        ("nobody", &[&format!("volume={private}:/v"), "workdir=/v/new"], "Permission denied"),
        ("nobody", &[&format!("volume={private}:/v"), "workdir=/v/open"], "Permission denied"),
    ] {
        let command = json!({"user": user, "value": format!("id -u; {STATUS}")});
        assert_contains(&host.run(&docker("busybox", options), command).await, expected);
    }
    assert_eq!(shell(&format!("ls {private}")), "open");
    assert_eq!(
        host.run(&Value::Null, json!({"user": "guest-of-none", "value": "true"})).await,
        "no such user: guest-of-none"
    );
    host.stop().await;
}

#[tokio::test]
async fn the_agents_flags_confine_plain_commands_too() {
    let Some(home) = enter() else { return };
    let rule = json!({"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 30});
    home.write("no-mkdir.json", json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule]}));
    let own_tmp = json!({"type": "MESOS", "volumes": [{"host_path": "tmp", "container_path": "/tmp", "mode": "RW"}]});
    let flags = [
        "--isolation=cgroups/all,namespaces/pid,linux/nnp",
        "--disallow_sharing_agent_pid_namespace",
        r#"--bounding_capabilities={"capabilities":["KILL","CHOWN"]}"#,
        &format!("--seccomp_config_dir={}", home.join("")),
        &format!("--default_container_info={own_tmp}"),
    ];
    let host = Host::start_in(home, &flags).await;
    assert_eq!(
        host.run(&Value::Null, format!("echo $$; touch /tmp/own; ls tmp; {STATUS}")).await,
        "1 own 21 21 1 0"
    );
    for (linux, script, expected) in [
        (json!({"effective_capabilities": {"capabilities": ["KILL"]}}), STATUS, "20 20 1 0"),
        (
            json!({"effective_capabilities": {"capabilities": ["MKNOD"]}}),
            "",
            "'MKNOD', but only 'CHOWN, KILL' are allowed",
        ),
        (json!({"share_pid_namespace": true}), "", "Sharing agent pid namespace"),
        (json!({"seccomp": {"profile_name": "no-mkdir.json"}}), "mkdir x", "Read-only file system"),
        (
            json!({"seccomp": {"profile_name": "tmp/../no-mkdir.json"}}),
            "",
            "no such file in --seccomp-config-dir",
        ),
    ] {
        let container = json!({"type": "MESOS", "linux_info": linux});
        assert_contains(
            &host.run(&container, json!({"user": "nobody", "value": script})).await,
            expected,
        );
    }
    host.stop().await;
}

#[tokio::test]
async fn volumes_come_from_images_and_sandboxes_but_not_through_links() {
    let Some(host) = Host::start(&[]).await else { return };
    Image::busybox().layer(Layer::default().file("model", "weights")).save(&host.home, "data");
    let volume =
        json!([{"image": mesos("data")["mesos"]["image"], "container_path": "data", "mode": "RO"}]);
    for container in [mesos("busybox"), json!({"type": "MESOS"})] {
        let seen = host
            .run(
                &with(container, "volumes", volume.clone()),
                "rm -f data/model 2>/dev/null; cat data/model",
            )
            .await;
        assert_eq!(seen, "weights");
    }
    let outside = host.home.join("outside");
    shell(&format!("mkdir {outside}; touch {outside}/file"));
    std::fs::write(host.home.join("links.tar"), Layer::default().symlink("out", &outside).0)
        .expect("it is ours");
    for (source, target, reason) in [
        ("out", "/v", "a task's link is in the way"),
        ("out/new", "/v", "a task's link is in the way"),
        ("out/file", "/v", "symbolic links"),
        ("own", "out/new", "No such file"),
        ("../..", "/v", "does not stay in the sandbox"),
        ("own", "/a/../..", "can't contain '..'"),
        ("own", "/", "needs a name"),
    ] {
        let container = with(
            mesos("busybox"),
            "volumes",
            json!([{"host_path": source, "container_path": target, "mode": "RW"}]),
        );
        let command = json!({"value": "true", "uris": [{"value": host.home.join("links.tar")}]});
        assert_contains(&host.run(&container, command).await, reason);
    }
    assert_eq!(shell(&format!("ls {outside}")), "file");
    host.stop().await;
}

#[tokio::test]
async fn an_xfs_quota_covers_the_sandbox_and_the_changes_to_the_image() {
    let Some(home) = enter() else { return };
    let mount = format!(
        "cd {}; mkdir agent; truncate -s 400M xfs; mkfs.xfs -q xfs && mount -o prjquota xfs agent && echo ok || true",
        home.join("")
    );
    if shell(&mount) != "ok" {
        return eprintln!("skipped: needs mkfs.xfs and a kernel with XFS quotas");
    }
    let host = Host::start_in(
        home,
        &["--isolation=disk/xfs", "--enforce_container_disk_quota", "--xfs_project_range=[7-9]"],
    )
    .await;
    for _ in 0..5 {
        let written = host
            .run(
                &mesos("busybox"),
                "fallocate -l 15000000 a && echo fits; fallocate -l 15000000 /b",
            )
            .await;
        assert_eq!(written, "fits fallocate: fallocate '/b': No space left on device");
    }
    host.stop().await;
}

/// `tests/differential` compares these options with Docker's on an agent that is root.
#[tokio::test]
async fn the_common_options_work_in_user_namespaces_too() {
    let options = [
        "init=true",
        "user=guest",
        "group-add=99",
        "network=none",
        "sysctl=net.ipv4.ip_default_ttl=77",
        "tmpfs=/private",
        "domainname=example.test",
    ];
    let script = "echo $PPID; id -G; cat /proc/sys/net/ipv4/ip_default_ttl /proc/sys/kernel/domainname; \
                  stat -c '%a %u' /private";
    for is_rootless in [false, true] {
        let host = match is_rootless {
            true => Host::start_rootless_with(crate::host::RANGE, &[]).await,
            false => Host::start(&["--userns-remap", "200000"]).await,
        };
        let Some(host) = host else { return };
        let layer = Layer::default().private_directory("private", 0);
        Image::busybox().layer(layer).save(&host.home, "private");
        let seen = host.run(&docker("private", &options), script).await;
        assert_eq!(seen, "1 1001 7 99 77 example.test 700 1000", "rootless: {is_rootless}");
        host.stop().await;
    }
}

#[tokio::test]
async fn a_remapped_app_may_lock_its_memory_and_learns_why_a_high_user_fails() {
    let Some(mut host) = Host::start(&["--userns-remap=200000"]).await else { return };
    let refusal = host.run(&docker("busybox", &["user=1000660000"]), "true").await;
    assert_contains(&refusal, "id 1000660000, and --userns-remap has only 0 to 65535");
    assert_contains(&refusal, "userns=host");
    if shell("ulimit -l unlimited 2>&1 || true").is_empty() {
        host.framework("marathon").await;
        let container = docker("busybox", &["ulimit=memlock=-1"]);
        let app = json!({"id": "db", "user": "nobody", "cmd": "sleep 999", "cpus": 0.1, "container": container});
        host.cli(&format!("meros apply -f {}", host.home.write("db.json", app.to_string()))).await;
        assert_contains(&host.cli("meros exec db -- sh -c 'ulimit -l'").await, "unlimited");
    } else {
        eprintln!("skipped: needs CAP_SYS_RESOURCE");
    }
    host.stop().await;
}
