//! The keys of a service.

use serde_json::{Value, json};

use super::{Mapped, map};

/// A project whose service `a` has these keys.
fn service(keys: &str) -> Mapped {
    let text = format!(
        "name: s
services:
  a: {{image: x, {keys}}}
  my_db: {{image: y, expose: [5432], container_name: pg}}
  quiet: {{image: z, expose: []}}
x-meros-defaults: swarm
networks: {{front: , closed: {{internal: true}}, shared: {{external: true}}, named: {{name: My.net}}}}
volumes:
  data:
  old: {{external: true}}
  kept: {{x-meros-size: 1g}}
  nfs: {{driver_opts: {{o: 'addr=h,ro'}}}}
configs: {{page: {{content: hi}}, file: {{file: f}}, outer: {{external: true}}}}
secrets: {{pw: {{environment: A}}, key: {{file: f, name: Key}}, unset: {{environment: B}}}}"
    );
    map(&[("c.yaml", text.as_bytes()), ("f", b"\xff")])
}

fn default_rollback() -> Value {
    json!({"parallelism": 1, "delay": "5secs", "maxFailureRatio": 0.0, "order": "stop-first"})
}

#[test]
fn a_plain_service_has_swarm_s_defaults() {
    let wanted = json!({
        "id": "/s/a", "instances": 1, "cpus": 0.1, "mem": 128.0,
        "taskKillGracePeriodSeconds": 10, "backoffSeconds": 5, "backoffFactor": 1,
        "resourceLimits": {"cpus": "unlimited", "mem": "unlimited"},
        "labels": {"MEROS_COMPOSE_SERVICE": "a", "MEROS_ENV_PREFIX": "MARATHON_",
            "MEROS_COMPOSE_DEFAULTS": "swarm", "MEROS_IMAGE_HEALTHCHECK": "true",
            "MEROS_DNS_SEARCH": "/s_default", "MEROS_DNS_ALIASES": "/s_default/a"},
        "networks": [{"mode": "container/bridge"}],
        "container": {"type": "DOCKER", "docker": {"image": "x"}, "portMappings": []},
        "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
        "rollout": {"parallelism": 1, "delay": "5secs", "onFailure": "pause", "maxFailureRatio": 0.0, "rollback": default_rollback()},
    });
    let mapped = service("x-note: 1, expose: []");
    mapped.assert_has("", &wanted);
    assert_eq!(mapped.findings, "");
}

#[test]
fn keys_become_fields_of_the_app() {
    let check = json!([{
        "protocol": "COMMAND", "command": {"value": "test 'a b'", "shell": false}, "intervalSeconds": 90, "timeoutSeconds": 30,
        "maxConsecutiveFailures": 3, "delaySeconds": 5, "gracePeriodSeconds": 100,
    }]);
    let limits =
        "deploy: {resources: {limits: {cpus: '0.05', memory: 1G}, reservations: {memory: 256M}}}";
    let update = "deploy: {update_config: {parallelism: 2, delay: 10s, order: start-first, failure_action: rollback, max_failure_ratio: .5}}";
    for (keys, pointer, wanted) in [
        ("command: sh -c 'a $$B'", "/args", json!(["sh", "-c", "a $B"])),
        ("command: 'join #chat'", "/args", json!(["join", "#chat"])),
        ("entrypoint: [e, f], command: c", "/args", json!(["f", "c"])),
        ("deploy: {replicas: '3'}", "/instances", json!(3)),
        ("deploy: {mode: global}", "/global", json!(true)),
        ("x-meros-ordered: true", "/ordered", json!({})),
        ("x-meros-ordered: false", "/ordered", Value::Null),
        (
            "x-meros-ordered: {partition: 1, before_stop: {command: [a, b], timeout: 1m}}",
            "/ordered",
            json!({"partition": 1, "beforeStop": {"args": ["a", "b"], "timeoutSeconds": 60}}),
        ),
        ("deploy: {labels: [k=v]}", "/labels/k", json!("v")),
        (limits, "/resourceLimits", json!({"cpus": 0.05, "mem": 1024.0})),
        (limits, "/cpus", json!(0.05)),
        (limits, "/mem", json!(256.0)),
        ("mem_limit: 64m", "/mem", json!(64.0)),
        ("mem_limit: -1", "/resourceLimits/mem", json!("unlimited")),
        ("healthcheck: {disable: true}", "/labels/MEROS_IMAGE_HEALTHCHECK", Value::Null),
        (
            "healthcheck: {start_period: 1m, retries: 9}",
            "/labels/MEROS_IMAGE_HEALTHCHECK",
            json!("retries=9,start-period=60s"),
        ),
        (
            "ports: ['8000-8005:72', '8000:73']",
            "/container/portMappings/0/labels/MEROS_PUBLISH",
            json!("8001"),
        ),
        ("gpus: [{count: 2}]", "/gpus", json!(2)),
        (
            update,
            "/rollout",
            json!({"parallelism": 2, "delay": "10secs", "onFailure": "rollback", "maxFailureRatio": 0.5, "rollback": default_rollback()}),
        ),
        (update, "/upgradeStrategy/minimumHealthCapacity", json!(1)),
        (
            "deploy: {update_config: {parallelism: 0, failure_action: continue}}",
            "/rollout",
            json!({"delay": "0ns", "rollback": default_rollback()}),
        ),
        (
            "deploy: {rollback_config: {parallelism: 5, order: start-first, failure_action: continue, delay: 2s}}",
            "/rollout/rollback",
            json!({"parallelism": 5, "delay": "2secs", "order": "start-first"}),
        ),
        ("deploy: {restart_policy: {delay: 7s}}", "/backoffSeconds", json!(7)),
        ("restart: no, expose: [1]", "/labels/MEROS_RESTART", json!("never")),
        ("restart: no, volumes: ['kept:/k']", "/labels/MEROS_RESTART", json!("never")),
        ("restart: no, deploy: {mode: global}", "/labels/MEROS_RESTART", json!("never")),
        ("restart: 'on-failure:3'", "/labels/MEROS_RESTART_MAX_ATTEMPTS", json!("3")),
        (
            "deploy: {restart_policy: {max_attempts: 2, window: 120s}}",
            "/labels/MEROS_RESTART_WINDOW",
            json!("2mins"),
        ),
        ("hostname: 'a{{.Task.Slot}}'", "/labels/MEROS_TEMPLATES", json!("true")),
        ("environment: ['N={{.Node.ID}}']", "/labels/MEROS_TEMPLATES", json!("true")),
        ("environment: ['N={{.Name}}']", "/labels/MEROS_TEMPLATES", Value::Null),
        (
            "healthcheck: {test: [CMD, test, a b], interval: 1m30s, start_period: 10s}",
            "/healthChecks",
            check,
        ),
        ("healthcheck: {test: a || b}", "/healthChecks/0/command/value", json!("a || b")),
        ("healthcheck: {test: [NONE]}", "/healthChecks", Value::Null),
        (
            "depends_on: {my_db: {condition: service_healthy}, gone: {required: false}}",
            "/dependencies",
            json!(["/s/my-db"]),
        ),
        ("network_mode: host", "/portDefinitions", json!([])),
        ("volumes: ['kept:/k']", "/container/volumes/0/persistent", json!({"size": 1024})),
        ("volumes: ['kept:/k']", "/role", json!("s")),
        (
            "volumes: [{type: bind, source: ./sub/../d, target: /d, read_only: yes}]",
            "/container/volumes",
            json!([{"containerPath": "/d", "hostPath": "d", "mode": "RO"}]),
        ),
        (
            "configs: [page]",
            "/container/volumes",
            json!([{"containerPath": "/page", "secret": "s_page"}]),
        ),
        (
            "secrets: [pw, {source: key, target: k}, {source: key, target: /k}]",
            "/container/volumes",
            json!([
                {"containerPath": "/k", "secret": "Key"},
                {"containerPath": "/run/secrets/k", "secret": "Key"},
                {"containerPath": "/run/secrets/pw", "secret": "s_pw"},
            ]),
        ),
        (
            "configs: [{source: outer, x-meros-signal: HUP}], secrets: [{source: pw, uid: '7', mode: 0400}]",
            "/secrets",
            json!({"outer": {"source": "config:outer?signal=1"}, "s_pw": {"source": "s_pw?uid=7&mode=0400"}}),
        ),
        (
            "configs: [{source: file, mode: 0555}]",
            "/fetch",
            json!([{"uri": "data:;base64,/w==", "destPath": "configs/0", "extract": false, "executable": true}]),
        ),
    ] {
        service(keys).assert_has(pointer, &wanted);
    }
}

#[test]
fn keys_become_options_of_docker() {
    for (keys, wanted) in [
        (
            "entrypoint: e f, user: 1000, init: false, read_only: true",
            "entrypoint=e read-only=true user=1000",
        ),
        (
            "labels: [l], dns: 192.0.2.1, extra_hosts: {h: 192.0.2.2}",
            "label=l= dns=192.0.2.1 add-host=h=192.0.2.2",
        ),
        (
            "ulimits: {nofile: {soft: 1, hard: 2}}, sysctls: [net.k=1]",
            "sysctl=net.k=1 ulimit=nofile=1:2",
        ),
        (
            "volumes: ['data:/d:ro', 'old:/o', /anonymous, /d/below]",
            "volume=/d/below volume=old:/o:rw",
        ),
        ("network_mode: none", "network=none"),
        ("volumes: ['/a:/a:ro,z', 'old:/d:Z']", "volume=/a:/a:ro,z volume=old:/d:rw,Z"),
        (
            "volumes: [{type: bind, source: /a, target: /b, bind: {create_host_path: false}}]",
            "mount=type=bind,source=/a,target=/b",
        ),
        (
            "volumes: ['nfs:/n']",
            "mount=type=volume,source=s_nfs,target=/n,volume-driver=local,\"volume-opt=o=addr=h,ro\"",
        ),
        (
            "volumes: [{type: tmpfs, target: /t, tmpfs: {size: 1MB, mode: 01777}}]",
            "tmpfs=/t:size=1m,mode=1777",
        ),
    ] {
        let pairs = wanted.split(' ').filter_map(|pair| pair.split_once('='));
        let wanted = pairs.map(|(key, value)| json!({"key": key, "value": value})).collect();
        service(keys).assert_has("/container/docker/parameters", &wanted);
    }
}

#[test]
fn ports_get_virtual_addresses_and_only_public_ones_are_published() {
    let vip = json!({"VIP_0": "/s/a:80", "VIP_1": "/s_default/a:80"});
    let mut published = vip.clone();
    published["MEROS_PUBLISH"] = "81".into();
    let mut private = vip.clone();
    private["MEROS_PRIVATE"] = "true".into();
    let mut local = private.clone();
    local["MEROS_PUBLISH_LOCAL"] = "81".into();
    for (keys, host_port, labels) in [
        ("expose: [80]", 0, &private),
        ("ports: ['127.0.0.1::80']", 0, &private),
        ("ports: ['127.0.0.1:31000:80']", 0, &private),
        ("ports: [{target: 80, published: 81, host_ip: 127.0.0.1, mode: host}]", 0, &local),
        ("ports: [80], expose: ['80/tcp']", 0, &vip),
        ("ports: ['81:80']", 0, &published),
        ("ports: ['0.0.0.0:81:80']", 0, &published),
        ("ports: [{target: 80, published: '81'}]", 0, &published),
        ("ports: ['127.0.0.1:81:80']", 0, &local),
        ("ports: ['[::1]:81:80']", 0, &local),
        ("ports: [{target: 80, published: 81, host_ip: 192.0.2.1, mode: host}]", 0, &private),
        ("ports: [{target: 80, published: 31080, mode: host}]", 31_080, &vip),
        (
            "ports: ['81:80', '82:80'], deploy: {endpoint_mode: dnsrr}",
            0,
            &json!({"MEROS_PUBLISH": "81,82"}),
        ),
    ] {
        let wanted = json!([{"containerPort": 80, "hostPort": host_port, "protocol": "tcp", "labels": labels}]);
        service(keys).assert_has("/container/portMappings", &wanted);
    }
}

#[test]
fn a_service_answers_to_all_its_names() {
    let mapped = service("links: ['my_db:store', quiet]");
    mapped.assert_has("/labels/MEROS_LINKS", &json!("my-db:store,quiet"));
    let db = &mapped.group["apps"][1];
    assert_eq!(
        db["labels"]["MEROS_DNS_ALIASES"],
        "/s_default/my_db,/s_default/pg,/s_default/store"
    );
    let wanted = json!({"MEROS_PRIVATE": "true", "VIP_0": "/s/my-db:5432", "VIP_1": "/s_default/my_db:5432", "VIP_2": "/s_default/pg:5432", "VIP_3": "/s_default/store:5432"});
    assert_eq!(db["container"]["portMappings"][0]["labels"], wanted);
}

#[test]
fn names_belong_to_networks() {
    for (keys, searches, answers) in [
        (
            "networks: {front: {aliases: [www]}, default: }",
            "/s_default,/s_front",
            json!("/s_default/a,/s_front/a,/s_front/www"),
        ),
        ("networks: [shared, named]", "/my-net,/shared", json!("/my-net/a,/shared/a")),
        ("hostname: Zoo1", "/s_default", json!("/s_default/a,/s_default/zoo1")),
        ("hostname: '{{.Node.ID}}'", "/s_default", json!("/s_default/a")),
        ("network_mode: bridge", "/s", Value::Null),
    ] {
        let mapped = service(keys);
        mapped.assert_has("/labels/MEROS_DNS_SEARCH", &searches.into());
        mapped.assert_has("/labels/MEROS_DNS_ALIASES", &answers);
    }
    let linked = service("network_mode: bridge, links: ['quiet:q']");
    assert_eq!(linked.apps[2].labels.of("MEROS_DNS_ALIASES"), Some("/s/q,/s_default/quiet"));
}

#[test]
fn a_name_with_dots_makes_the_resolvers_of_its_network_search_first() {
    let mapped = service("networks: {default: {aliases: [db.example.com]}}");
    mapped
        .assert_has("/labels/MEROS_DNS_ALIASES", &json!("/s_default/a,/s_default/db.example.com"));
    let options = |it: &Mapped| json!(it.apps[1].container.docker.parameters);
    assert_eq!(options(&mapped), json!([{"key": "dns-option", "value": "ndots:3"}]));
    assert_eq!(options(&service("networks: {front: {aliases: [a.b]}}")), Value::Null);
}

#[test]
fn volumes_from_mounts_what_another_service_names() {
    let text = b"services:
  a: {image: x, volumes_from: ['b:ro'], volumes: ['/own:/v']}
  b: {image: x, volumes_from: [c], volumes: ['/b:/v', '/b:/w', /anonymous]}
  c: {image: x, volumes: ['/c:/w', '/c:/x']}";
    let mapped = map(&[("c.yaml", text)]);
    let volume = |from, to, mode| json!({"containerPath": to, "hostPath": from, "mode": mode});
    let wanted = [volume("/own", "/v", "RW"), volume("/b", "/w", "RO"), volume("/c", "/x", "RO")];
    mapped.assert_has("/container/volumes", &json!(wanted));
    mapped.assert_has("/dependencies", &json!(["/my-shop/b"]));
    mapped.assert_says("warning", "not anonymous ones");
}

#[test]
fn placement_becomes_constraints() {
    for (placement, wanted) in [
        ("constraints: [node.role == manager]", json!(["node.role", "IS", "manager"])),
        ("constraints: [node.role==worker]", json!(["node.role", "UNLIKE", "manager"])),
        ("constraints: [node.role != Worker]", json!(["node.role", "IS", "manager"])),
        (
            "constraints: [node.platform.os==linux, node.labels.disk==ssd]",
            json!(["disk", "IS", "ssd"]),
        ),
        ("constraints: [engine.labels.os != a.b]", json!(["os", "UNLIKE", r"a\.b"])),
        ("constraints: [node.hostname==h]", json!(["hostname", "IS", "h"])),
        ("preferences: [spread: node.labels.zone]", json!(["zone", "GROUP_BY"])),
        ("max_replicas_per_node: 2", json!(["hostname", "MAX_PER", "2"])),
    ] {
        service(&format!("deploy: {{placement: {{{placement}}}}}"))
            .assert_has("/constraints", &json!([wanted]));
    }
}

#[test]
fn what_works_differently_is_reported() {
    for (keys, says) in [
        ("build: .", "c.yaml:3: services.a.build: is ignored"),
        ("post_start: []", "post_start: is ignored"),
        ("user: $NONE", "the variable NONE is not set"),
        ("ports: ['192.0.2.1:81:80']", "isn't published"),
        ("ports: ['[::1]:81:80']", "is published on 127.0.0.1 instead"),
        ("ports: [{target: 80, published: 80, mode: host}]", "--resources include port 80"),
        ("depends_on: [quiet]", "services.quiet: others depend on it, but it declares no port"),
        ("user: u", "services.a: declares no port"),
        ("networks: [front]", "are no firewall"),
        ("networks: [closed]", "isn't internal"),
        ("networks: {front: {aliases: [a..b]}}", "won't resolve"),
        ("volumes: ['./d:/d']", "must exist on the agents"),
        ("volumes: ['old:/d']", "volumes.old: is Docker's own volume"),
        ("volumes: ['data:/d'], scale: 2", "all replicas run on the agent"),
        ("volumes: ['kept:/k'], deploy: {update_config: {order: start-first}}", "stops first"),
        ("volumes: ['/a:/a:r']", "the option \"r\" is ignored"),
        ("command: a && b", "no shell runs it"),
        ("environment: ['N={{.Task.Slots}}']", "can't be expanded"),
        ("configs: [{source: page, mode: 0500}]", "the mode is ignored"),
    ] {
        let mapped = service(keys);
        mapped.assert_says("warning", says);
        mapped.assert_has("/id", &json!("/s/a"));
    }
}

#[test]
fn what_cannot_work_is_refused() {
    for (keys, says) in [
        (
            "enviroment: []",
            "c.yaml:3: services.a.enviroment: unknown key; did you mean 'environment'?",
        ),
        ("environment: [A: b]", "expecting NAME=VALUE"),
        ("secrets: [unset]", "the variable B is not set"),
        ("secrets: [{source: pw, uid: me}]", "must be a number"),
        ("configs: [none]", "isn't defined"),
        ("volumes: ['none:/d']", "isn't defined"),
        ("volumes: ['/a:b']", "must be an absolute path"),
        ("networks: [none]", "isn't defined"),
        ("network_mode: 'service:quiet'", "isn't supported"),
        ("ports: ['31000:80']", "use mode=host"),
        ("ports: ['x:1:80']", "is not an IP address"),
        ("ports: [70000]", "is not a port"),
        ("depends_on: [none]", "there is no service"),
        ("depends_on: [a]", "form a cycle"),
        ("deploy: {mode: replicated-job}, volumes: ['kept:/k']", "can't have a persistent volume"),
        ("volumes_from: ['container:c']", "only services"),
        ("volumes_from: [none]", "isn't defined"),
        ("ports: ['80-81:1', '80:2', '81:3']", "no port of the range is free"),
        ("deploy: {mode: global, replicas: 2}", "one instance on each agent"),
        ("deploy: {rollback_config: {failure_action: rollback}}", "pause"),
        ("deploy: {replicas: -1}", "not a whole number"),
        ("deploy: {placement: {constraints: [disk==ssd]}}", "unknown key"),
        ("mem_limit: 1m, mem_reservation: 2m", "greater than the limit"),
        ("healthcheck: {test: [curl]}", "CMD-SHELL"),
    ] {
        service(keys).assert_says("error", says);
    }
    for (services, says) in [
        ("a: {build: 'https://example.com/a.git'}", "only a local folder can be built"),
        ("a: ", "'image' is missing"),
        ("a_b: {image: x}, a-b: {image: x}", "has the same id"),
        ("a: {image: x, ports: ['1:1']}, b: {image: x, ports: ['1:2']}", "publishes 1/tcp, too"),
    ] {
        map(&[("c.yaml", format!("services: {{{services}}}").as_bytes())])
            .assert_says("error", says);
    }
}
