use meros_proto::resources::{Resources, Role};
use meros_proto::{docker_options, json, v1};
use serde_json::{Value, json};

use super::*;

fn rules(spec: &Value) -> Rules {
    Rules { name: "shop".into(), spec: serde_json::from_value(spec.clone()).unwrap() }
}

fn merge(into: &mut Value, patch: &Value) {
    match patch.as_object().filter(|_| into.is_object()) {
        Some(fields) => fields.iter().for_each(|(key, value)| merge(&mut into[key], value)),
        None => *into = patch.clone(),
    }
}

fn scalar(name: &str, value: f64) -> Value {
    json!({"name": name, "type": "SCALAR", "scalar": {"value": value}})
}

fn labels(key: &str, value: &str) -> Value {
    json!({"labels": [{"key": key, "value": value}]})
}

/// A task that every namespace takes, with changes.
fn task(patch: &Value) -> v1::TaskInfo {
    let mut task = json!({
        "resources": [scalar("cpus", 1.0), scalar("mem", 64.0)],
        "container": {"type": "DOCKER", "docker": {"image": "nginx", "network": "BRIDGE"}},
        "discovery": {"name": "web.shop"},
    });
    merge(&mut task, patch);
    json::from_slice(task.to_string().as_bytes()).unwrap()
}

fn option(key: &str, value: &str) -> Value {
    json!({"container": {"docker": {"parameters": [{"key": key, "value": value}]}}})
}

fn port(key: &str, value: &str) -> Value {
    json!({"discovery": {"ports": {"ports": [{"number": 80, "labels": labels(key, value)}]}}})
}

fn built_in(mut more: Value) -> Value {
    let image = json!({"type": "DOCKER", "docker": {"name": "nginx"}});
    merge(&mut more, &json!({"type": "MESOS", "docker": null, "mesos": {"image": image}}));
    json!({"container": more})
}

#[test]
fn each_way_to_the_host_needs_its_privilege() {
    let bridge = json!([{"name": "mesos-bridge"}]);
    let volume = |volume: Value| json!({"container": {"volumes": [volume]}});
    let uri = |uri| json!({"command": {"uris": [{"value": uri}]}});
    let linux = |info: Value| built_in(json!({"network_infos": bridge, "linux_info": info}));
    let group = |container: Value| {
        let mut task = built_in(json!({}));
        task["executor"] = json!({"type": "DEFAULT", "container": container});
        task
    };
    let custom = |patch: Value| {
        let own = task(&patch);
        let executor = json!({"command": own.command, "container": own.container, "labels": own.labels, "resources": own.resources});
        json!({"container": null, "executor": executor})
    };
    let mut unpacked = volume(json!({"host_path": "conf"}));
    merge(&mut unpacked, &uri("https://example.com/a.tar"));
    for (patch, needed) in [
        (json!({}), ""),
        (built_in(json!({"network_infos": bridge})), ""),
        (group(json!({"type": "MESOS", "network_infos": bridge})), ""),
        (volume(json!({"host_path": "conf"})), ""),
        (uri("https://example.com/a"), ""),
        (option("mount", "type=tmpfs,dst=/a"), ""),
        (option("security-opt", "no-new-privileges"), ""),
        (json!({"container": null}), "host"),
        (json!({"container": {"type": "MESOS"}}), "host"),
        (json!({"executor": {"type": "CUSTOM"}}), "host"),
        (json!({"executor": {}}), "host"),
        (custom(json!({})), ""),
        (custom(json!({"container": {"type": "MESOS"}})), "host"),
        (custom(json!({"resources": [scalar("cpus", 1.0)]})), "host"),
        (
            custom(
                json!({"container": {"docker": {"port_mappings": [{"host_port": 1, "container_port": 1}]}}}),
            ),
            "host",
        ),
        (custom(json!({"labels": labels("MEROS_CONTAINER_USERNS", "host")})), "host"),
        (custom(uri("/etc/hostname")), "host"),
        (custom(option("net", "host")), "host-network"),
        (custom(volume(json!({"host_path": "/"}))), "host-paths"),
        (json!({"resources": [scalar("cpus", 1.0)]}), "host"),
        (json!({"container": {"docker": {"privileged": true}}}), "host"),
        (option("privileged", "1"), "host"),
        (option("memory", "100g"), "host"),
        (option("label", "meros.task=other"), "host"),
        (option("network", "container:other"), "host"),
        (option("volumes-from", "other"), "host"),
        (option("unheard-of", "1"), "host"),
        (uri("/etc/hostname"), "host"),
        (uri("FILE:///etc/hostname"), "host"),
        (uri("http://a@127.0.0.2:80/a"), "host"),
        (uri("http://[::ffff:127.0.0.1]/a"), "host"),
        (port("VIP_0", "192.0.2.1:80"), "host"),
        (json!({"container": {"docker": {"network": "HOST"}}}), "host-network"),
        (json!({"container": {"docker": {"network": "USER"}}}), "host-network"),
        (built_in(json!({})), "host-network"),
        (group(Value::Null), "host-network"),
        (option("net", "host"), "host-network"),
        (json!({"labels": labels("MEROS_CONTAINER_NETWORK", "bridge host")}), "host-network"),
        (
            json!({"container": {"docker": {"network": "NONE"}}, "health_check": {"tcp": {"port": 1}}}),
            "host-network",
        ),
        (volume(json!({"host_path": "/"})), "host-paths"),
        (volume(json!({"host_path": "a/../.."})), "host-paths"),
        (volume(json!({"source": {"host_path": {"path": "/"}}})), "host-paths"),
        (volume(json!({"source": {"docker_volume": {"name": "db"}}})), "host-paths"),
        (unpacked, "host-paths"),
        (option("volume", "db:/a"), "host-paths"),
        (option("mount", "dst=/a,volume-opt=device=/"), "host-paths"),
        (option("pid", "host"), "host-namespaces"),
        (linux(json!({"share_pid_namespace": true})), "host-namespaces"),
        (linux(json!({"ipc_mode": "SHARE_PARENT"})), "host-namespaces"),
        (option("device", "/dev/sda"), "devices"),
        (option("cap-add", "SYS_ADMIN"), "capabilities"),
        (linux(json!({"seccomp": {"unconfined": true}})), "capabilities"),
        (linux(json!({"effective_capabilities": {"capabilities": ["SYS_ADMIN"]}})), "capabilities"),
    ] {
        let judge = |privileges: &[&str]| {
            rules(&json!({"privileges": privileges})).judge(&task(&patch), "marathon")
        };
        if needed.is_empty() {
            assert_eq!(judge(&[]), Ok(()), "{patch}");
            continue;
        }
        let refusal = judge(&[]).expect_err(&patch.to_string());
        assert!(refusal.contains(&format!("privilege {needed},")), "{patch}: {refusal}");
        assert_eq!((judge(&[needed]), judge(&["host"])), (Ok(()), Ok(())), "{patch}");
    }
}

#[test]
fn a_task_without_a_limit_may_burst_to_the_largest_size() {
    let rules = rules(&json!({"maxTask": {"mem": 512}}));
    let unlimited = json!({"value": "Infinity"});
    let mut task = task(&json!({"limits": {"mem": unlimited, "cpus": unlimited}}));
    assert_eq!(rules.judge(&task, ""), Ok(()));
    assert!(rules.bound_limits(&mut task));
    assert_eq!(["mem", "cpus"].map(|it| task.limits[it].value()), [512.0, f64::INFINITY]);
}

#[test]
fn options_that_replace_a_tasks_limits_or_name_other_containers_need_host() {
    let is_free = |name: &&str| options::privilege_for(name, "1").is_none();
    let free = Vec::from_iter(docker_options::names().filter(is_free));
    assert!(free.contains(&"workdir"));
    for name in
        "cpus cpu-quota memory memory-swap cgroup-parent runtime userns link publish ip name"
            .split(' ')
    {
        assert!(!free.contains(&name), "{name}");
    }
}

#[test]
fn sizes_classes_names_and_ports_are_those_of_the_namespace() {
    let shop = rules(&json!({
        "quota": {"mem": 1024}, "maxTask": {"cpus": 2}, "priorityClasses": ["web"], "ports": ["8000-8009"],
    }));
    let cpus = |amounts: [f64; 2]| json!({"resources": [scalar("cpus", amounts[0]), scalar("cpus", amounts[1]), scalar("mem", 1.0)]});
    let label = |key, value| json!({"labels": labels(key, value)});
    for (patch, refusal) in [
        (cpus([1.0, 1.0]), ""),
        (cpus([1.5, 1.0]), "at most cpus:2, not 2.5"),
        (json!({"limits": {"mem": {"value": 2048}}}), "at most mem:1024"),
        (label("MEROS_PRIORITY_CLASS", "web"), ""),
        (label("MEROS_PRIORITY_CLASS", "system"), "no priority class 'system'"),
        (json!({"discovery": {"name": "db.blog"}}), "outside /shop"),
        (json!({"discovery": {"name": "shop"}}), "outside /shop"),
        (label("MEROS_DNS_ALIASES", "www,/shop/a"), ""),
        (label("MEROS_DNS_ALIASES", "www,/blog/shop"), "outside /shop"),
        (label("VIP_0", "tcp://db.blog:80"), "outside /shop"),
        (port("VIP_0", "/shop/db:80"), ""),
        (port("vip0", "/blog/db:80"), "outside /shop"),
        (port("MEROS_PUBLISH", "8000,8009"), ""),
        (port("MEROS_PUBLISH", "8000,8010"), "no port 8010"),
        (port("MEROS_PUBLISH_LOCAL", "22"), "no port 22"),
        (json!({"container": {"network_infos": [{"name": "host"}]}}), "no network 'host'"),
    ] {
        let found = shop.judge(&task(&patch), "marathon").err().unwrap_or_default();
        assert!(
            found.contains(refusal) && found.is_empty() == refusal.is_empty(),
            "{patch}: {found}"
        );
    }
    let any_name = task(&json!({"discovery": {"name": "db.blog"}}));
    assert_eq!(shop.judge(&any_name, &framework_name("marathon", "shop")), Ok(()));
    assert_eq!(framework_name("spark.shop", "shop"), "spark.shop");
}

#[test]
fn a_confined_task_is_marked_and_pulled_and_loses_foreign_service_ports() {
    let mut patch = option("pull", "never");
    merge(&mut patch, &port("MEROS_SERVICE_PORT", "10000"));
    let mut confined = task(&patch);
    assert!(!is_confined(&confined));
    rules(&json!({})).confine(&mut confined);
    assert!(is_confined(&confined));
    let docker = confined.container.unwrap().docker.unwrap();
    assert!(docker.force_pull_image() && docker.parameters.is_empty());
    assert_eq!(
        confined.discovery.unwrap().ports.unwrap().ports[0].labels,
        Some(v1::Labels::default())
    );
}

#[test]
fn reservations_counts_and_recipients_stay_within_the_namespace() {
    let shop = rules(
        &json!({"limits": {"apps": 2}, "notify": ["https://chat.example/shop/", "@shop.example"]}),
    );
    let reserve =
        |text| shop.judge_reservation(&Resources::parse(text, &Role::star()).unwrap()).is_ok();
    let all = [
        "cpus(shop/db):1",
        "cpus(shopping):1",
        "ports(shop):[1-2]",
        "mem(shop):1;ports(shop):[1-999]",
    ];
    assert_eq!(all.map(reserve), [true, false, false, false]);
    let count = |(before, after)| shop.judge_count(Limit::Apps, before, after).is_ok();
    assert_eq!([(1, 2), (2, 3), (5, 5), (5, 4)].map(count), [true, false, true, true]);
    let all = [
        "https://chat.example/shop/a",
        "ann@shop.example",
        "https://chat.example/shop/../b",
        "http://a/@shop.example",
    ];
    assert_eq!(all.map(|it| shop.judge_recipient(it).is_ok()), [true, true, false, false]);
}

#[test]
fn a_spec_that_contradicts_itself_is_refused() {
    for (spec, reason) in [
        (json!({"quota": {"cpus": -1}}), "at least 0"),
        (json!({"quota": {"cpus": 1}, "defaultTask": {"cpus": 2}}), "at most cpus:1"),
        (json!({"defaultTask": {"gpus": 1}}), "none of cpus"),
        (json!({"notify": ["https://chat.example"]}), "as in https://HOST/PATH"),
    ] {
        assert!(rules(&spec).spec.check().is_err_and(|it| it.contains(reason)), "{spec}");
    }
}

#[test]
fn a_confined_task_has_at_most_the_processes_of_its_namespace() {
    let shop = rules(&json!({"limits": {"processes": 100}}));
    let is_allowed = |value| shop.judge(&task(&option("pids-limit", value)), "marathon").is_ok();
    assert_eq!(["100", "101", "0", "-1"].map(is_allowed), [true, false, false, false]);
    let mut forged = task(&json!({"labels": labels("MEROS_CONFINED_PROCESSES", "999")}));
    shop.confine(&mut forged);
    assert_eq!(processes_max(&forged.labels.unwrap().labels), Some(100));
}

#[test]
fn a_confined_task_joins_only_the_networks_of_hosts_that_its_namespace_lists() {
    let shop = rules(&json!({"networks": ["red"]}));
    let mut forged = task(&json!({
        "labels": labels("MEROS_CONFINED_NETWORK", "blue"),
        "container": {"network_infos": [{"name": "red"}, {"name": "blue"}]},
    }));
    assert_eq!(shop.judge(&forged, "marathon"), Ok(()));
    let refusal = shop.network_refusal(&forged, &[CONFINES.into()]).unwrap();
    assert!(refusal.contains("'blue' needs an agent with --cluster-network"), "{refusal}");
    assert_eq!(shop.network_refusal(&forged, &[CLUSTER_NETWORK.into()]), None);

    assert!(may_join_host_network(&[], "blue"));
    shop.confine(&mut forged);
    let marks = forged.labels.unwrap().labels;
    let joins = ["red", "blue", "mesos-bridge"].map(|it| may_join_host_network(&marks, it));
    assert_eq!(joins, [true, false, true]);
    for name in ["", "bridge", "none", "container:db", "blog/default"] {
        let named = task(&json!({"container": {"network_infos": [{"name": name}]}}));
        assert!(shop.judge(&named, "marathon").is_err(), "{name}");
    }
}

#[test]
fn no_dns_name_of_a_confined_task_is_outside_its_namespace() {
    use meros_proto::services::{Endpoint, Port, VirtualAddress};

    let long = format!("{}.shop", "a".repeat(63));
    for (patch, expected) in [
        (json!({"discovery": {"name": "a-b.shop"}}), "a-b.shop."),
        (json!({"discovery": {"name": "shop/db.blog"}}), "db.blog.shop."),
        (json!({"discovery": {"name": long}}), &format!("{long}.")),
        (json!({"discovery": null, "name": "shop.report"}), "report.shop."),
    ] {
        let mut task = task(&patch);
        assert_eq!(exact_name(&task, "marathon"), None);
        rules(&json!({})).confine(&mut task);
        assert_eq!(exact_name(&task, "spark.shop"), None);
        let virtual_addresses = vec![VirtualAddress { host: "shop/db".into(), port: 80 }];
        let endpoint = Endpoint {
            discovery_name: exact_name(&task, "marathon"),
            role: "shop".into(),
            framework_name: "marathon".into(),
            host_addresses: vec!["192.0.2.1".into()],
            ports: vec![Port { virtual_addresses, ..Port::default() }],
            ..Endpoint::default()
        };
        assert_eq!(endpoint.discovery_name(), expected);
        let records = meros_services::records::of(&endpoint);
        assert!(records.iter().any(|it| it.name == format!("{expected}marathon.mesos.")));
        for name in records.iter().map(|it| format!(".{}", it.name)) {
            // The name of one task has its hash after the namespace.
            assert!(name.contains(".shop.marathon.") || name.contains(".shop-"), "{name}");
        }
    }
}
