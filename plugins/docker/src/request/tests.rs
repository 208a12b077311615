//! Launches as JSON, and what becomes of them in the request.

use std::path::{Path, PathBuf};
use std::time::Duration;

use meros_plugin_api::container_runtime::{PersistentVolume, VolumeKind};
use meros_proto::containers::Limits;
use meros_proto::ids::{AgentId, ContainerId, FrameworkId, TaskId};
use meros_proto::json::from_slice;
use serde_json::{Value, json};

use super::*;

/// `docker` and `more` are merged into a `ContainerInfo` of the image `app`.
fn launch(command: Value, docker: Value, more: Value) -> ContainerLaunch {
    let mut info = json!({"type": "DOCKER", "docker": {"image": "app"}});
    merge(&mut info["docker"], docker);
    merge(&mut info, more);
    ContainerLaunch {
        container: ContainerId::parse("c1").expect("an id"),
        agent: AgentId::parse("a1").expect("an id"),
        framework: FrameworkId::parse("f1").expect("an id"),
        task: TaskId::parse("t1").expect("an id"),
        command: from_slice(command.to_string().as_bytes()).expect("a command"),
        info: from_slice(info.to_string().as_bytes()).expect("a container"),
        env: vec![("A".to_owned(), "1".to_owned()), ("MESOS_SANDBOX".to_owned(), "/box".to_owned())],
        sandbox: PathBuf::from("/work/c1"),
        volumes: Vec::new(),
        limits: Limits { cpus: Some(0.5), mem_bytes: Some(64 << 20), ..Limits::default() },
        resources: from_slice(
            json!([{"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31000, "end": 31002}]}}])
                .to_string()
                .as_bytes(),
        )
        .expect("resources"),
        user: None,
        kill_grace: Duration::from_millis(2_500),
        is_confined: false,
image_volumes: None,
    }
}

fn merge(into: &mut Value, from: Value) {
    if let (Value::Object(into), Value::Object(from)) = (into, from) {
        into.extend(from);
    }
}

fn terms(forbidden: &[Forbidden]) -> Terms {
    let daemon = DaemonFacts {
        api: ApiVersion::parse("1.41").expect("a version"),
        log_driver: "json-file".to_owned(),
        has_selinux: false,
        has_gpus: false,
    };
    Terms { instance: "i1".to_owned(), forbidden: forbidden.to_vec(), daemon, gpus: Vec::new() }
}

#[test]
fn nvidias_runtime_gives_no_gpu_to_a_container_that_asks_for_none() {
    for (gpus, parameters, is_void) in [
        (vec![], json!([]), true),
        (vec![], json!([{"key": "env", "value": "NVIDIA_VISIBLE_DEVICES=all"}]), true),
        (vec![1], json!([]), false),
        (vec![], json!([{"key": "gpus", "value": "all"}]), false),
        (vec![], json!([{"key": "runtime", "value": "nvidia"}]), false),
    ] {
        let mut terms = Terms { gpus, ..terms(&[]) };
        terms.daemon.has_gpus = true;
        let launch = launch(idle(), json!({"parameters": parameters}), json!({}));
        let variables = translate(&launch, &terms).expect("a valid launch").body.env;
        let visible = variables.iter().flatten().filter(|name| name.starts_with("NVIDIA_VISIBLE"));
        let expected = Vec::from_iter(is_void.then_some("NVIDIA_VISIBLE_DEVICES=void"));
        assert_eq!(Vec::from_iter(visible), expected, "{parameters}");
    }
}

#[test]
fn a_daemon_with_selinux_labels_the_sandbox_and_persistent_volumes_but_no_host_path() {
    let volume = json!({"volumes": [{"container_path": "/h", "host_path": "/srv", "mode": "RW"}]});
    let mut launch = launch(json!({"shell": false}), json!({}), volume);
    launch.volumes.push(PersistentVolume {
        directory: "/work/v".into(),
        container_path: "v".into(),
        read_only: true,
        kind: VolumeKind::Agent,
    });
    let mut terms = terms(&[]);
    terms.daemon.has_selinux = true;
    let host = translate(&launch, &terms).expect("valid").body.host_config.expect("it is set");
    assert_eq!(
        host.binds.unwrap_or_default(),
        ["/work/c1:/box:rw,z", "/work/v:/box/v:ro,z", "/srv:/h:rw"]
    );
    assert_eq!(host.mounts.unwrap_or_default(), []);
}

fn body(launch: &ContainerLaunch) -> Result<Value, String> {
    let request = translate(launch, &terms(&[]))?;
    Ok(serde_json::to_value(&request.body).expect("JSON"))
}

fn parameters(parameters: &[(&str, &str)]) -> Value {
    let entry = |(key, value): &(&str, &str)| json!({"key": key, "value": value});
    json!({"parameters": parameters.iter().map(entry).collect::<Vec<_>>()})
}

fn idle() -> Value {
    json!({"shell": false})
}

#[test]
fn a_shell_command_replaces_the_entrypoint_and_others_are_its_arguments() {
    for (command, entrypoint, arguments) in [
        (json!({"value": "echo $A"}), json!(["/bin/sh"]), json!(["-c", "echo $A"])),
        (json!({"shell": false, "value": "a", "arguments": ["b"]}), Value::Null, json!(["a", "b"])),
        (json!({"shell": false, "arguments": ["b"]}), Value::Null, json!(["b"])),
        (json!({"shell": false}), Value::Null, Value::Null),
    ] {
        let body = body(&launch(command.clone(), json!({}), json!({}))).expect("a valid command");
        assert_eq!((&body["Entrypoint"], &body["Cmd"]), (&entrypoint, &arguments), "{command}");
    }
    let error = body(&launch(json!({"shell": true}), json!({}), json!({})));
    assert_eq!(error, Err("Shell specified but no command value provided".to_owned()));
}

#[test]
fn a_container_has_limits_labels_and_a_bounded_log() {
    let body = body(&launch(idle(), json!({}), json!({}))).expect("a valid launch");
    let host = &body["HostConfig"];
    assert_eq!((&host["CpuShares"], &host["Memory"]), (&json!(512), &json!(64 << 20)));
    assert_eq!(host["LogConfig"]["Config"], json!({"max-size": "10m", "max-file": "2"}));
    assert_eq!(host["RestartPolicy"]["Name"], "no");
    assert_eq!(body["StopTimeout"], 3);
    assert_eq!(body["Env"], json!(["A=1", "MESOS_SANDBOX=/box"]));
    for (label, value) in [
        ("meros.agent", "i1"),
        ("meros.container", "c1"),
        ("meros.framework", "f1"),
        ("meros.task", "t1"),
        ("meros.sandbox", "/work/c1"),
    ] {
        assert_eq!(body["Labels"][label], value);
    }
    assert_eq!(
        translate(&launch(idle(), json!({}), json!({})), &terms(&[])).expect("valid").name,
        "mesos-c1"
    );
}

#[test]
fn networks_are_those_of_mesos() {
    let user = json!({"network_infos": [{"name": "net1"}]});
    for (network, more, result) in [
        (json!({}), json!({}), Ok("host")),
        (json!({"network": "BRIDGE"}), json!({"hostname": "h"}), Ok("bridge")),
        (json!({"network": "NONE"}), json!({}), Ok("none")),
        (json!({"network": "USER"}), user, Ok("net1")),
        (json!({"network": "USER"}), json!({}), Err("No network info found in container info")),
        (
            json!({"network": "USER"}),
            json!({"network_infos": [{}]}),
            Err("No network name found in network info"),
        ),
        (
            json!({"network": "USER"}),
            json!({"network_infos": [{"name": "a"}, {"name": "b"}]}),
            Err("Only a single network can be defined in Docker run"),
        ),
        (json!({}), json!({"hostname": "h"}), Err("Unable to set hostname with host network mode")),
    ] {
        let mode = body(&launch(idle(), network.clone(), more.clone()))
            .map(|body| body["HostConfig"]["NetworkMode"].as_str().unwrap_or_default().to_owned());
        assert_eq!(mode.as_deref().map_err(String::as_str), result, "{network} {more}");
    }
}

#[test]
fn ports_are_mapped_within_the_resources() {
    let mapping = |host: u32, container: u32, protocol: &str| json!({"host_port": host, "container_port": container, "protocol": protocol});
    let bindings = |network: &str, mappings: Vec<Value>| {
        let docker = json!({"network": network, "port_mappings": mappings});
        body(&launch(idle(), docker, json!({})))
            .map(|body| body["HostConfig"]["PortBindings"].clone())
    };
    let bound = |port: &str| json!([{"HostPort": port}]);
    assert_eq!(
        bindings(
            "BRIDGE",
            vec![mapping(0, 80, "tcp"), mapping(31000, 53, "udp"), mapping(0, 53, "TCP")]
        ),
        Ok(json!({"80/tcp": bound("31001"), "53/udp": bound("31000"), "53/tcp": bound("31002")}))
    );
    for (network, mapping, reason) in [
        ("BRIDGE", mapping(80, 80, "tcp"), "Port [80] not included in resources"),
        ("BRIDGE", mapping(31000, 0, "tcp"), "0 is not a port of a container"),
        ("BRIDGE", mapping(31000, 70000, "tcp"), "70000 is not a port of a container"),
        ("BRIDGE", mapping(31000, 80, "icmp"), "There is no protocol 'icmp' for port mappings"),
        (
            "HOST",
            mapping(31000, 80, "tcp"),
            "Port mappings are only supported for bridge and user-defined networks",
        ),
    ] {
        assert_eq!(bindings(network, vec![mapping]), Err(reason.to_owned()));
    }
}

#[test]
fn volumes_are_mounted_where_the_task_wants_them() {
    let volumes = json!({"volumes": [
        {"mode": "RW", "container_path": "/data", "host_path": "/srv/data"},
        {"mode": "RO", "container_path": "conf", "host_path": "etc"},
        {"mode": "RW", "container_path": "/scratch"},
        {"mode": "RW", "container_path": "/a", "source": {"type": "HOST_PATH", "host_path":
            {"path": "/m", "mount_propagation": {"mode": "BIDIRECTIONAL"}}}},
        {"mode": "RO", "container_path": "/v", "source": {"type": "DOCKER_VOLUME", "docker_volume":
            {"name": "vol", "driver": "nfs", "driver_options": {"parameter": [{"key": "k", "value": "v"}]}}}},
    ]});
    let mut launch = launch(idle(), json!({}), volumes);
    launch.volumes = vec![PersistentVolume {
        directory: PathBuf::from("/work/volumes/v1"),
        container_path: PathBuf::from("db"),
        read_only: false,
        kind: VolumeKind::Agent,
    }];
    let body = body(&launch).expect("valid volumes");
    let host = &body["HostConfig"];
    assert_eq!(
        host["Binds"],
        json!(["/srv/data:/data:rw", "/work/c1/etc:/box/conf:ro", "/m:/a:rw,rshared"])
    );
    let mounts: Vec<_> = host["Mounts"]
        .as_array()
        .expect("mounts")
        .iter()
        .map(|it| (&it["Source"], &it["Target"]))
        .collect();
    assert_eq!(
        mounts,
        [
            (&json!("/work/c1"), &json!("/box")),
            (&json!("/work/volumes/v1"), &json!("/box/db")),
            (&json!("vol"), &json!("/v")),
        ]
    );
    assert_eq!(
        host["Mounts"][2]["VolumeOptions"]["DriverConfig"],
        json!({"Name": "nfs", "Options": {"k": "v"}})
    );
    assert_eq!(body["Volumes"], json!({"/scratch": {}}));
}

#[test]
fn volumes_that_can_not_be_mounted_are_named() {
    let sandbox = |path: &str, kind: &str| json!({"type": "SANDBOX_PATH", "sandbox_path": {"path": path, "type": kind}});
    for (source, reason) in [
        (json!({"type": "SECRET"}), "Secret volumes are not supported for Docker containers"),
        (json!({"type": "CSI_VOLUME"}), "CSI volumes are not supported for Docker containers"),
        (
            sandbox("x", "PARENT"),
            "Volumes in the sandbox of a parent are not supported for Docker containers",
        ),
        (sandbox("../x", "SELF"), "The path '../x' of a volume leads out of the sandbox"),
    ] {
        let volumes =
            json!({"volumes": [{"mode": "RW", "container_path": "/a", "source": source}]});
        assert_eq!(body(&launch(idle(), json!({}), volumes)), Err(reason.to_owned()));
    }
}

#[test]
fn parameters_override_what_the_task_says() {
    let docker = parameters(&[
        ("memory", "1g"),
        ("cpu-shares", "7"),
        ("network", "net1"),
        ("network", "net2"),
        ("env", "A=2"),
    ]);
    let launch = launch(json!({"value": "x"}), docker, json!({}));
    let request = translate(&launch, &terms(&[])).expect("valid parameters");
    let host = request.body.host_config.expect("a host config");
    assert_eq!((host.memory, host.cpu_shares), (Some(1 << 30), Some(7)));
    assert_eq!(host.network_mode.as_deref(), Some("net1"));
    assert_eq!(request.more_networks.iter().map(|(name, _)| &**name).collect::<Vec<_>>(), ["net2"]);
    assert_eq!(request.body.env.expect("variables")[0], "A=2");
}

#[test]
fn a_ceiling_of_cpus_is_a_quota_unless_a_parameter_sets_one() {
    let unlimited = f64::INFINITY;
    for (cpus_max, options, period, quota, nano_cpus) in [
        (None, &[][..], None, None, None),
        (Some(1.5), &[], Some(100_000), Some(150_000), None),
        (Some(0.0001), &[], Some(100_000), Some(1_000), None),
        (Some(unlimited), &[], Some(100_000), Some(-1), None),
        (Some(1.5), &[("cpus", "2")], None, None, Some(2_000_000_000)),
        (Some(1.5), &[("cpu-quota", "7000")], None, Some(7_000), None),
        (Some(1.5), &[("cpu-period", "50000")], Some(50_000), Some(75_000), None),
        (None, &[("cpu-period", "50000")], Some(50_000), None, None),
    ] {
        let mut launch = launch(idle(), parameters(options), json!({}));
        launch.limits.cpus_max = cpus_max;
        let request = translate(&launch, &terms(&[])).expect("valid parameters");
        let host = request.body.host_config.expect("a host config");
        let found = (host.cpu_period, host.cpu_quota, host.nano_cpus);
        assert_eq!(found, (period, quota, nano_cpus), "{cpus_max:?} {options:?}");
    }
}

#[test]
fn fields_that_an_old_daemon_ignores_are_refused() {
    for (key, value) in [
        ("mac-address", "02:00:00:00:00:01"),
        ("annotation", "a=b"),
        ("health-start-interval", "1s"),
    ] {
        let error = body(&launch(idle(), parameters(&[(key, value)]), json!({})));
        assert_eq!(error, Err(format!("Docker option '{key}': the daemon is too old for it")));
    }
}

#[test]
fn what_the_operator_forbids_is_found_however_it_is_asked_for() {
    use Forbidden::{Capabilities, Devices, HostNamespaces, HostVolumes, Privileged};
    let none = json!({"network": "NONE"});
    let with = |key: &str, value: &str| {
        let mut docker = none.clone();
        merge(&mut docker, parameters(&[(key, value)]));
        docker
    };
    let volume = json!({"volumes": [{"mode": "RW", "container_path": "/a", "host_path": "/etc"}]});
    let local = "type=volume,source=x,target=/a,volume-opt=device=/etc,volume-opt=o=bind";
    for (forbidden, docker, more, what) in [
        (
            Privileged,
            json!({"network": "NONE", "privileged": true}),
            json!({}),
            Some("privileged mode"),
        ),
        (Devices, with("privileged", ""), json!({}), Some("privileged mode")),
        (HostVolumes, none.clone(), volume.clone(), Some("volumes of the host")),
        (HostVolumes, with("volume", "/etc:/a"), json!({}), Some("volumes of the host")),
        (
            HostVolumes,
            with("mount", "type=bind,src=/etc,dst=/a"),
            json!({}),
            Some("volumes of the host"),
        ),
        (HostVolumes, with("mount", local), json!({}), Some("volumes of the host")),
        (HostVolumes, with("volumes-from", "x"), json!({}), Some("volumes of the host")),
        (HostVolumes, with("volume", "vol:/a"), json!({}), None),
        (HostVolumes, none.clone(), json!({}), None),
        (HostNamespaces, json!({}), json!({}), Some("shared namespaces")),
        (HostNamespaces, with("pid", "host"), json!({}), Some("shared namespaces")),
        (HostNamespaces, with("ipc", "container:x"), json!({}), Some("shared namespaces")),
        (HostNamespaces, none.clone(), json!({}), None),
        (Devices, with("device", "/dev/kvm"), json!({}), Some("devices of the host")),
        (
            Capabilities,
            with("cap-add", "SYS_ADMIN"),
            json!({}),
            Some("added capabilities and security options"),
        ),
        (
            Capabilities,
            with("security-opt", "seccomp=unconfined"),
            json!({}),
            Some("added capabilities and security options"),
        ),
        (Capabilities, with("security-opt", "no-new-privileges"), json!({}), None),
        (Privileged, with("device", "/dev/kvm"), volume, None),
    ] {
        let launch = launch(idle(), docker.clone(), more);
        let refused = translate(&launch, &terms(&[forbidden])).err();
        let reason =
            what.map(|what| format!("This agent does not allow {what} for Docker containers"));
        assert_eq!(refused, reason, "{forbidden:?} {docker}");
    }
}

#[test]
fn a_link_in_the_sandbox_is_no_way_around_forbidden_volumes() {
    let sandbox = tempfile::tempdir().expect("a directory");
    std::os::unix::fs::symlink("/etc", sandbox.path().join("link")).expect("a new link");
    for (path, is_allowed) in [("link", false), ("link/missing", false), ("own", true)] {
        let volumes =
            json!({"volumes": [{"mode": "RW", "container_path": "/a", "host_path": path}]});
        let mut launch = launch(idle(), json!({"network": "NONE"}), volumes);
        launch.sandbox = Path::to_owned(sandbox.path());
        let translated = translate(&launch, &terms(&[Forbidden::HostVolumes]));
        assert_eq!(translated.is_ok(), is_allowed, "{path}");
    }
}
