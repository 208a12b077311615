//! Options, and what they set in the request.

use serde_json::{Value, json};

use super::*;

fn applied(options: &[(&str, &str)]) -> Result<Value, String> {
    let parameters: Vec<v1::Parameter> = options
        .iter()
        .map(|(key, value)| v1::Parameter {
            key: Some((*key).to_owned()),
            value: Some((*value).to_owned()),
        })
        .collect();
    let mut draft = Draft::default();
    apply(&mut draft, &parameters)?;
    let mut all = serde_json::to_value(&draft.host).expect("JSON");
    let body = serde_json::to_value(&draft.body).expect("JSON");
    let more = json!({
        "Health": draft.health, "Labels": draft.labels, "Endpoint": draft.endpoint, "Exposed": draft.exposed,
        "Networks": draft.named_networks, "Platform": draft.platform, "Pull": format!("{:?}", draft.pull),
    });
    for part in [body, more] {
        if let (Value::Object(all), Value::Object(part)) = (&mut all, part) {
            all.extend(part);
        }
    }
    Ok(all)
}

#[test]
fn options_set_the_fields_that_docker_run_sets() {
    for (key, value, field, expected) in [
        ("add-host", "db:10.0.0.1", "ExtraHosts", json!(["db:10.0.0.1"])),
        ("add-host", "db=[::1]", "ExtraHosts", json!(["db:::1"])),
        ("blkio-weight", "500", "BlkioWeight", json!(500)),
        ("cap-add", "NET_ADMIN", "CapAdd", json!(["NET_ADMIN"])),
        ("cap-drop", "ALL", "CapDrop", json!(["ALL"])),
        ("cgroup-parent", "/x", "CgroupParent", json!("/x")),
        ("cgroupns", "host", "CgroupnsMode", json!("host")),
        ("cpus", "1.5", "NanoCpus", json!(1_500_000_000)),
        ("cpu-quota", "50000", "CpuQuota", json!(50_000)),
        ("cpuset-cpus", "0-1", "CpusetCpus", json!("0-1")),
        (
            "device",
            "/dev/fuse",
            "Devices",
            json!([{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rwm"}]),
        ),
        (
            "device",
            "/dev/a:/dev/b:r",
            "Devices",
            json!([{"PathOnHost": "/dev/a", "PathInContainer": "/dev/b", "CgroupPermissions": "r"}]),
        ),
        (
            "device-read-bps",
            "/dev/sda:1m",
            "BlkioDeviceReadBps",
            json!([{"Path": "/dev/sda", "Rate": 1 << 20}]),
        ),
        (
            "device-write-iops",
            "/dev/sda:9",
            "BlkioDeviceWriteIOps",
            json!([{"Path": "/dev/sda", "Rate": 9}]),
        ),
        ("dns", "10.0.0.1", "Dns", json!(["10.0.0.1"])),
        ("dns-search", "example.org", "DnsSearch", json!(["example.org"])),
        ("dns-option", "ndots:1", "DnsOptions", json!(["ndots:1"])),
        ("domainname", "example.org", "Domainname", json!("example.org")),
        ("entrypoint", "/a", "Entrypoint", json!(["/a"])),
        ("env", "A=b=c", "Env", json!(["A=b=c"])),
        ("env", "NOT_SET_ANYWHERE", "Env", json!(["NOT_SET_ANYWHERE"])),
        ("expose", "80-81/udp", "Exposed", json!(["80/udp", "81/udp"])),
        ("gpus", "all", "DeviceRequests", json!([{"Count": -1, "Capabilities": [["gpu"]]}])),
        ("group-add", "audio", "GroupAdd", json!(["audio"])),
        ("health-cmd", "true", "Health", json!({"Test": ["CMD-SHELL", "true"]})),
        ("health-interval", "1m30s", "Health", json!({"Interval": 90_000_000_000_i64})),
        ("hostname", "h", "Hostname", json!("h")),
        ("init", "", "Init", json!(true)),
        ("init", "false", "Init", json!(false)),
        ("ip", "10.1.0.9", "Endpoint", json!({"IPAMConfig": {"IPv4Address": "10.1.0.9"}})),
        ("ipc", "host", "IpcMode", json!("host")),
        ("label", "a=b", "Labels", json!({"a": "b"})),
        ("label", "a", "Labels", json!({"a": ""})),
        ("log-driver", "syslog", "LogConfig", json!({"Type": "syslog"})),
        ("log-opt", "tag=x", "LogConfig", json!({"Config": {"tag": "x"}})),
        ("memory", "64m", "Memory", json!(64 << 20)),
        ("memory-swap", "-1", "MemorySwap", json!(-1)),
        ("memory-swappiness", "0", "MemorySwappiness", json!(0)),
        (
            "mount",
            "type=tmpfs,destination=/t,tmpfs-size=1m,tmpfs-mode=1777",
            "Mounts",
            json!([{"Type": "tmpfs", "Target": "/t", "TmpfsOptions": {"SizeBytes": 1 << 20, "Mode": 0o1777}}]),
        ),
        (
            "mount",
            "type=bind,src=/a,dst=/b,readonly,bind-propagation=rslave",
            "Mounts",
            json!([{"Type": "bind", "Source": "/a", "Target": "/b", "ReadOnly": true,
                "BindOptions": {"Propagation": "rslave"}}]),
        ),
        (
            "network",
            "name=n,alias=a,ip=10.1.0.9",
            "Networks",
            json!([["n", {"Aliases": ["a"], "IPAMConfig": {"IPv4Address": "10.1.0.9"}}]]),
        ),
        ("network-alias", "a", "Endpoint", json!({"Aliases": ["a"]})),
        ("oom-score-adj", "-500", "OomScoreAdj", json!(-500)),
        ("pid", "host", "PidMode", json!("host")),
        ("pids-limit", "99", "PidsLimit", json!(99)),
        ("platform", "linux/arm64", "Platform", json!("linux/arm64")),
        ("privileged", "", "Privileged", json!(true)),
        ("publish", "80", "PortBindings", json!({"80/tcp": [{"HostPort": "0"}]})),
        ("publish", "8080:80/udp", "PortBindings", json!({"80/udp": [{"HostPort": "8080"}]})),
        (
            "publish",
            "127.0.0.1::80",
            "PortBindings",
            json!({"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "0"}]}),
        ),
        (
            "publish",
            "[::1]:8080-8081:80-81",
            "PortBindings",
            json!({
            "80/tcp": [{"HostIp": "::1", "HostPort": "8080"}], "81/tcp": [{"HostIp": "::1", "HostPort": "8081"}]}),
        ),
        (
            "publish",
            "published=8080,target=80",
            "PortBindings",
            json!({"80/tcp": [{"HostPort": "8080"}]}),
        ),
        ("publish-all", "true", "PublishAllPorts", json!(true)),
        ("pull", "always", "Pull", json!("Always")),
        ("read-only", "true", "ReadonlyRootfs", json!(true)),
        ("runtime", "crun", "Runtime", json!("crun")),
        ("security-opt", "no-new-privileges", "SecurityOpt", json!(["no-new-privileges"])),
        (
            "security-opt",
            r#"seccomp={"defaultAction": "SCMP_ACT_ALLOW"}"#,
            "SecurityOpt",
            json!([r#"seccomp={"defaultAction":"SCMP_ACT_ALLOW"}"#]),
        ),
        ("security-opt", "systempaths=unconfined", "MaskedPaths", json!([])),
        ("shm-size", "1g", "ShmSize", json!(1 << 30)),
        ("stop-signal", "SIGUSR1", "StopSignal", json!("SIGUSR1")),
        ("stop-timeout", "7", "StopTimeout", json!(7)),
        ("storage-opt", "size=1G", "StorageOpt", json!({"size": "1G"})),
        ("sysctl", "net.core.somaxconn=9", "Sysctls", json!({"net.core.somaxconn": "9"})),
        ("tmpfs", "/t:size=1m", "Tmpfs", json!({"/t": "size=1m"})),
        ("tty", "true", "Tty", json!(true)),
        (
            "ulimit",
            "nofile=1024:2048",
            "Ulimits",
            json!([{"Name": "nofile", "Soft": 1024, "Hard": 2048}]),
        ),
        ("ulimit", "core=-1", "Ulimits", json!([{"Name": "core", "Soft": -1, "Hard": -1}])),
        ("user", "1000:1000", "User", json!("1000:1000")),
        ("userns", "host", "UsernsMode", json!("host")),
        ("uts", "host", "UTSMode", json!("host")),
        ("volume", "/a:/b:ro", "Binds", json!(["/a:/b:ro"])),
        ("volume", "/b", "Volumes", json!({"/b": {}})),
        ("volume-driver", "nfs", "VolumeDriver", json!("nfs")),
        ("volumes-from", "x:ro", "VolumesFrom", json!(["x:ro"])),
        ("workdir", "/w", "WorkingDir", json!("/w")),
    ] {
        let all = applied(&[(key, value)]).unwrap_or_else(|error| panic!("{key}={value}: {error}"));
        assert_eq!(all[field], expected, "{key}={value}");
    }
}

#[test]
fn a_repeated_option_adds_to_a_list_or_replaces_a_value() {
    let options = [
        ("dns", "1.1.1.1"),
        ("dns", "2.2.2.2"),
        ("cpus", "1"),
        ("cpus", "2"),
        ("ulimit", "core=1"),
        ("ulimit", "core=2"),
    ];
    let all = applied(&options).expect("valid options");
    assert_eq!(all["Dns"], json!(["1.1.1.1", "2.2.2.2"]));
    assert_eq!(all["NanoCpus"], 2_000_000_000_i64);
    assert_eq!(all["Ulimits"], json!([{"Name": "core", "Soft": 2, "Hard": 2}]));
}

#[test]
fn what_can_not_be_set_is_named() {
    for (key, value, reason) in [
        ("detach", "true", "it is not supported"),
        ("kernel-memory", "1m", "it is not supported"),
        ("p", "80:80", "it is not supported"),
        ("name", "x", "the agent names its containers"),
        ("restart", "always", "the framework restarts tasks, not the daemon"),
        ("rm", "true", "containers are removed after --docker-remove-delay"),
        (
            "env-file",
            "/etc/shadow",
            "files of the host aren't read: write their lines into the task",
        ),
        ("env", "", "it has no name"),
        ("label", "meros.agent=x", "labels that begin with 'meros.' are reserved"),
        ("memory", "much", "'much' is not a size, as in 64m or 1.5g"),
        ("memory-swappiness", "101", "101 is not between 0 and 100"),
        ("ulimit", "files=1", "there is no limit 'files'"),
        ("ulimit", "nofile=2:1", "the soft limit of 'nofile' is above the hard one"),
        ("publish", "1-2:1-3", "'1-2:1-3' has ranges of different lengths"),
        ("publish", "99999:80", "'99999:80' is not a port mapping, as in 8080:80/tcp"),
        ("mount", "type=bind,target=/a", "it has no source"),
        ("mount", "type=bind,source=/a", "it has no target"),
        (
            "mount",
            "type=tmpfs,target=/a,volume-nocopy",
            "it has options of the type volume, and another type",
        ),
        ("device", "fuse", "'fuse' is not a device, as in /dev/x:/dev/y:rw"),
        ("security-opt", "seccomp=/dev/zero", "read /dev/zero: it is not a file"),
        ("workdir", "w", "'w' is not an absolute path"),
        ("init", "maybe", "'maybe' is neither true nor false"),
    ] {
        assert_eq!(applied(&[(key, value)]), Err(format!("Docker option '{key}': {reason}")));
    }
    assert!(applied(&[("restart", "no"), ("rm", "false"), ("sig-proxy", "true")]).is_ok());
}

#[test]
fn a_variable_without_a_value_comes_from_the_agents_environment_but_for_its_settings() {
    let path = std::env::var("PATH").expect("every test has one");
    let all = applied(&[("env", "PATH=x"), ("env", "PATH"), ("env", "A=1"), ("env", "A")]);
    assert_eq!(all.expect("valid options")["Env"], json!([format!("PATH={path}"), "A"]));
    // Tests of this crate may have this one.
    let all = applied(&[("env", "MEROS_TEST_DOCKER")]).expect("a valid option");
    assert_eq!(all["Env"], json!(["MEROS_TEST_DOCKER"]));
}

#[test]
fn every_option_that_the_table_promises_is_read() {
    let is_promised = |name| {
        let values =
            ["", "false", "0", "KILL", "nofile=1", "a:::1", "net.a=1", "1", "/a", "dst=/a"];
        values.iter().any(|it| docker_options::check(RuntimeKind::Docker, name, it).is_ok())
    };
    for name in docker_options::names() {
        assert_eq!(
            apply_one(&mut Draft::default(), name, "").is_some(),
            is_promised(name),
            "{name}"
        );
    }
}
