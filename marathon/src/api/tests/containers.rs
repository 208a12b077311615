//! Containers, networks and port mappings: all spellings of them, and how they are shown.

use meros_marathon_core::apps::RunSpec;
use serde_json::{Value, json};

use super::bodies::{check, created, updated};
use crate::api::model::app_view::AppView;

/// An app with an image, and these fields.
fn with_image(fields: Value) -> Value {
    let mut body = json!({"id": "/a", "container": {"docker": {"image": "nginx"}}});
    merge(&mut body, fields);
    body
}

/// Puts the fields of `more` into `body`, objects into objects.
fn merge(body: &mut Value, more: Value) {
    match (body, more) {
        (Value::Object(body), Value::Object(more)) => {
            for (name, value) in more {
                merge(body.entry(name).or_insert(Value::Null), value);
            }
        }
        (body, more) => *body = more,
    }
}

fn view(app: &RunSpec) -> Value {
    serde_json::to_value(AppView::new(app)).expect("a view is JSON")
}

/// What GET shows of an app, which can be sent back and then changes nothing.
#[track_caller]
fn shown(body: &Value) -> Value {
    let app = created(body).unwrap_or_else(|error| panic!("{body}: {error:?}"));
    let shown = view(&app);
    assert_eq!(created(&shown).expect("what is shown can be sent back"), app);
    assert_eq!(updated(&app, &shown).expect("it can"), app);
    assert_eq!(updated(&app, body).expect("what was sent can be sent again"), app);
    shown
}

#[test]
fn a_container_is_shown_with_every_default() {
    let bridge = json!({"networks": [{"mode": "container/bridge"}]});
    assert_eq!(
        shown(&with_image(bridge))["container"],
        json!({
            "type": "DOCKER",
            "docker": {
                "image": "nginx", "forcePullImage": false, "privileged": false, "parameters": [],
            },
            "volumes": [],
            "portMappings": [{
                "containerPort": 0, "hostPort": 0, "servicePort": 0, "protocol": "tcp",
                "name": "default", "labels": {},
            }],
        })
    );
    let host = shown(&with_image(json!({})));
    assert_eq!(host["container"].get("portMappings"), None, "the host's network maps no ports");
    assert_eq!(host["networks"], json!([{"mode": "host"}]));
    assert_eq!(host["portDefinitions"][0]["name"], "default");
}

#[test]
fn older_and_newer_fields_say_the_same() {
    let mapping = json!([{"containerPort": 80, "hostPort": 0, "servicePort": 10_005}]);
    let container = |fields: Value| with_image(json!({"container": fields}));
    let with_networks = |mut body: Value, networks: Value| {
        body["networks"] = networks;
        body
    };
    let bridged = with_networks(
        container(json!({"portMappings": mapping})),
        json!([{"mode": "container/bridge"}]),
    );
    let on_blue = with_networks(
        container(json!({"portMappings": mapping})),
        json!([{"mode": "container", "name": "blue"}]),
    );
    let docker = |network: &str| json!({"network": network, "portMappings": mapping});
    let mut user = container(json!({"docker": docker("USER")}));
    user["ipAddress"] = json!({"networkName": "blue"});
    let mut by_address = container(json!({"portMappings": mapping}));
    by_address["ipAddress"] = json!({"networkName": "blue", "groups": ["dev"]});
    let host = container(json!({}));
    for (older, newer) in [
        (container(json!({"docker": docker("BRIDGE")})), &bridged),
        (container(json!({"docker": {"network": "BRIDGE"}, "portMappings": mapping})), &bridged),
        (user, &on_blue),
        (by_address, &on_blue),
        (container(json!({"docker": docker("HOST")})), &host),
    ] {
        assert_eq!(shown(&older), shown(newer), "{older}");
    }
}

#[test]
fn a_mapping_has_a_host_port_on_a_bridge_and_elsewhere_only_if_it_asks_for_one() {
    let ports = |network: Value, mappings: Value| -> Vec<Value> {
        let fields = json!({"networks": [network], "container": {"portMappings": mappings}});
        let shown = shown(&with_image(fields));
        assert_eq!(shown.get("portDefinitions"), None);
        let mappings = shown["container"]["portMappings"].as_array().expect("a list").clone();
        mappings.iter().map(|mapping| mapping["hostPort"].clone()).collect()
    };
    let mappings =
        json!([{"containerPort": 80}, {"hostPort": 0}, {"hostPort": 8080, "protocol": "udp,tcp"}]);
    let bridge = json!({"mode": "container/bridge"});
    assert_eq!(ports(bridge.clone(), mappings.clone()), [json!(0), json!(0), json!(8080)]);
    let blue = json!({"mode": "container", "name": "blue"});
    assert_eq!(ports(blue, mappings), [json!(null), json!(0), json!(8080)]);
    assert!(ports(bridge, json!([])).is_empty(), "an empty list means none");
}

#[test]
fn port_definitions_beyond_the_mappings_become_mappings() {
    let body = with_image(json!({
        "ports": [0, 0], "requirePorts": true,
        "container": {"docker": {"network": "BRIDGE", "portMappings": [{"containerPort": 80}]}},
    }));
    let shown = shown(&body);
    let mappings = shown["container"]["portMappings"].as_array().expect("a list");
    assert_eq!((&mappings[0]["containerPort"], mappings.len()), (&json!(80), 2));
    assert_eq!(shown["requirePorts"], false);
}

#[test]
fn an_update_keeps_what_it_does_not_name_of_container_and_networks() {
    let old = created(&with_image(json!({
        "networks": [{"mode": "container/bridge"}],
        "container": {"portMappings": [{"containerPort": 80, "name": "http"}]},
    })))
    .expect("sound");
    let kept = updated(&old, &json!({"instances": 3, "portDefinitions": null})).expect("sound");
    assert_eq!((&kept.container, &kept.networking), (&old.container, &old.networking));

    let other = json!({"container": {"docker": {"image": "httpd"}}});
    let other = view(&updated(&old, &other).expect("sound"));
    assert_eq!(other["networks"], json!([{"mode": "container/bridge"}]));
    assert_eq!(other["container"]["portMappings"][0]["name"], "default", "replaced as a whole");

    let on_host = view(&updated(&old, &json!({"networks": [{"mode": "host"}]})).expect("sound"));
    assert_eq!(on_host["container"]["docker"]["image"], "nginx");
    assert_eq!(on_host["portDefinitions"][0]["name"], "default");
    let back = json!({"networks": [{"mode": "container/bridge"}]});
    let plain = created(&with_image(json!({}))).expect("sound");
    let back = view(&updated(&plain, &back).expect("sound"));
    assert_eq!(back["container"]["portMappings"][0]["name"], "default");
}

#[test]
fn an_image_needs_no_command_but_takes_one() {
    for fields in [json!({}), json!({"cmd": "sleep 1"}), json!({"args": ["-g", "x"]})] {
        shown(&with_image(fields));
    }
    let message = "AppDefinition must either contain one of 'cmd' or 'args', and/or a 'container'.";
    let both = with_image(json!({"cmd": "sleep 1", "args": ["-g"]}));
    check(&both, "Object is not valid", &[("/", message)]);
    let plain = json!({"id": "/a", "container": {"type": "MESOS"}});
    check(&plain, "Object is not valid", &[("/", message)]);
    let plain = json!({"id": "/a", "cmd": "sleep 1", "container": {"type": "MESOS"}});
    assert_eq!(shown(&plain)["container"], json!({"type": "MESOS", "volumes": []}));
}

#[test]
fn apps_with_and_without_an_image_get_terminals() {
    assert_eq!(shown(&with_image(json!({"tty": true})))["tty"], true);
    let plain = json!({"id": "/a", "cmd": "sleep 1", "tty": true});
    assert_eq!(shown(&plain)["tty"], true);
}

#[test]
fn volumes_are_shown_as_they_were_sent() {
    let volumes = json!([
        {"containerPath": "/etc/app", "hostPath": "/srv/app", "mode": "RO"},
        {
            "containerPath": "/data", "mode": "RW", "external": {
                "name": "data", "provider": "dvdi", "options": {"dvdi/driver": "rexray"},
                "shared": false,
            },
        },
    ]);
    let body = with_image(json!({"container": {"volumes": volumes}}));
    let shown = shown(&body);
    assert_eq!(shown["container"]["volumes"], volumes);
    assert_eq!(
        shown["upgradeStrategy"],
        json!({"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0}),
        "two tasks can't have one volume"
    );
    let mut two = body;
    two["instances"] = json!(2);
    let message = "Number of instances is limited to 1 when declaring DVDI volumes in app [/a]";
    check(&two, "Object is not valid", &[("/instances", message)]);
}

#[test]
fn the_providers_csi_and_dvdi_mean_volumes_of_the_cluster() {
    let dvdi = json!({
        "name": "db", "provider": "dvdi", "size": 10, "shared": false,
        "options": {"dvdi/driver": "rexray", "dvdi/iops": "100"},
    });
    let csi = json!({"name": "host#share", "provider": "csi", "options": {
        "pluginName": "smb", "volumeContext": {"source": "//host/share"},
        "capability": {"accessType": "mount", "accessMode": "SINGLE_NODE_WRITER", "fsType": "cifs", "mountFlags": ["a", "b"]},
        "nodeStageSecret": {"password": "/smb"}, "nodePublishSecret": {},
    }});
    let of_csi = "driver=csi:smb opt.csi.access-mode=SINGLE_NODE_WRITER opt.csi.fs-type=cifs opt.csi.handle=host#share \
                  opt.csi.mount-flags=a,b opt.csi.stage-secret.password=/smb opt.source=//host/share";
    for (external, expected) in [(dvdi, "driver=rexray opt.iops=100 opt.size=10"), (csi, of_csi)] {
        let volumes = json!([{"containerPath": "data", "mode": "RW", "external": external}]);
        let mut body =
            json!({"id": "/a", "cmd": "true", "container": {"type": "MESOS", "volumes": volumes}});
        assert_eq!(shown(&body)["container"]["volumes"], volumes);
        let app = created(&body).expect("it is valid");
        let volume = app.named_volumes().next().expect("it has one");
        let options = volume.options.iter().map(|it| format!("{}={}", it.key, it.value));
        assert_eq!(Vec::from_iter(options).join(" "), expected);
        body["instances"] = json!(2);
        let message =
            format!("must be at most 1, since the external volume {} isn't shared", volume.name);
        check(&body, "Object is not valid", &[("/instances", &message)]);
    }
}

fn with_named_volume(external: Value, fields: Value) -> Value {
    let volume = json!({"containerPath": "/data", "mode": "RW", "external": external});
    let mut body = with_image(json!({"container": {"volumes": [volume]}}));
    merge(&mut body["container"]["volumes"][0]["external"], json!({"provider": "meros"}));
    merge(&mut body, fields);
    body
}

#[test]
fn a_named_volume_needs_only_a_name_and_brings_its_defaults() {
    for kind in ["DOCKER", "MESOS"] {
        let fields = json!({"instances": 2, "container": {"type": kind}});
        let body = with_named_volume(json!({"name": "db"}), fields);
        let plain = created(&with_image(json!({}))).unwrap();
        for shown in [shown(&body), view(&updated(&plain, &body).unwrap())] {
            let external =
                json!({"name": "db", "provider": "meros", "options": {}, "shared": false});
            assert_eq!(shown["container"]["volumes"][0]["external"], external);
            assert_eq!(shown["upgradeStrategy"]["maximumOverCapacity"], 0);
            assert_eq!(shown["unreachableStrategy"], "disabled");
        }
    }
}

#[test]
fn a_named_volume_that_cannot_work_is_refused() {
    let db = || json!({"name": "db"});
    for (external, fields, part) in [
        (json!({"name": "../db"}), json!({}), "no valid name"),
        (json!({"name": "db", "options": {"type": "nfs"}}), json!({}), "opt.KEY"),
        (json!({"name": "db", "options": {"grant": "x"}}), json!({}), "only masters"),
        (json!({"name": "db", "size": 1}), json!({}), "must be absent"),
        (json!({"name": "a".repeat(127)}), json!({"ordered": true}), "too long"),
        (db(), json!({"global": true}), "a global app"),
        (db(), json!({"unreachableStrategy": {"inactiveAfterSeconds": 0}}), "must be disabled"),
        (db(), json!({"ordered": {"volumesOnScaleDown": "delete"}}), "must be keep"),
        (db(), json!({"placement": {"rebalance": true}}), "named volumes"),
    ] {
        let refusal =
            format!("{:?}", created(&with_named_volume(external, fields)).expect_err(part));
        assert!(refusal.contains(part), "{refusal}");
    }
}

#[test]
fn a_container_of_the_wrong_shape_is_refused_with_its_path() {
    let container = |fields: Value| with_image(json!({"container": fields}));
    let missing = "error.path.missing";
    for (body, path, key) in [
        (container(json!({"type": "LXC"})), "/container/type", "error.unknown.enum.literal"),
        (container(json!({"docker": {"image": ""}})), "/container/docker/image", "error.minLength"),
        (container(json!({"docker": {"image": null}})), "/container/docker/image", missing),
        (container(json!({"docker": null})), "/container/docker", missing),
        (
            container(json!({"docker": {"network": "overlay"}})),
            "/container/docker/network",
            "error.unknown.enum.literal",
        ),
        (
            container(json!({"docker": {"parameters": [{"key": "a", "value": 1}]}})),
            "/container/docker/parameters(0)/value",
            "error.expected.jsstring",
        ),
        (
            container(json!({"portMappings": [{"containerPort": 70_000}]})),
            "/container/portMappings(0)/containerPort",
            "error.max",
        ),
        (
            container(json!({"volumes": [{"containerPath": "/a", "hostPath": "/b"}]})),
            "/container/volumes(0)/mode",
            missing,
        ),
        (
            container(json!({"volumes": [{"containerPath": "/a", "mode": "RW"}]})),
            "/container/volumes(0)/hostPath",
            missing,
        ),
        (with_image(json!({"networks": [{"name": "Blue"}]})), "/networks(0)/name", "error.pattern"),
    ] {
        check(&body, "Invalid JSON", &[(path, key)]);
    }
}

#[test]
fn networks_and_ports_that_contradict_each_other_are_refused() {
    let unnamed = "Network name must be specified when container network is selected.";
    let mode = |mode: &str| json!({"networks": [{"mode": mode}]});
    let named = |names: &[&str]| -> Value {
        names.iter().map(|name| json!({"mode": "container", "name": name})).collect()
    };
    for (fields, path, message) in [
        (mode("container"), "/networks", unnamed),
        (json!({"ipAddress": {}}), "/networks", unnamed),
        (
            json!({"networks": [{"mode": "host", "name": "blue"}]}),
            "/networks",
            "Host networks may not have names or labels",
        ),
        (
            json!({"networks": [{"mode": "container/bridge", "name": "blue"}]}),
            "/networks",
            "Bridge networks may not have names",
        ),
        (
            json!({"networks": named(&["blue", "blue"])}),
            "/networks",
            "Duplicate networks are not allowed",
        ),
        (
            json!({
                "networks": named(&["blue", "green"]),
                "container": {"portMappings": [{"containerPort": 80, "hostPort": 0}]},
            }),
            "/container/portMappings(0)",
            "networkNames must be a single item list when hostPort is specified and more than 1 \
             container network is defined",
        ),
        (
            json!({
                "networks": [{"name": "blue", "labels": {"MEROS_CLUSTER_NETWORK": "true"}}],
                "container": {"portMappings": [{"containerPort": 80}]},
                "healthChecks": [{"protocol": "TCP", "portIndex": 0}],
            }),
            "/healthChecks(0)",
            "Marathon reaches a member of the cluster's networks only at a port with a hostPort: \
             name one with portIndex, or use MESOS_HTTP or MESOS_TCP",
        ),
        (
            json!({"networks": [{"mode": "host"}], "container": {"docker": {"network": "HOST"}}}),
            "/",
            "must not specify both container.docker.network and networks",
        ),
        (
            json!({"networks": [{"mode": "host"}], "ipAddress": {}}),
            "/",
            "must not specify both networks and ipAddress",
        ),
        (
            json!({"ports": [80], "ipAddress": {"networkName": "blue"}}),
            "/",
            "cannot specify both an IP address and port",
        ),
        (
            json!({"container": {"docker": {"network": "NONE"}}}),
            "/container/docker/network",
            "unsupported docker network type NONE",
        ),
        (
            json!({"container": {
                "portMappings": [{"containerPort": 80}],
                "docker": {"network": "BRIDGE", "portMappings": [{"containerPort": 81}]},
            }}),
            "/container/portMappings",
            "cannot specify both portMappings and docker.portMappings",
        ),
        (
            json!({
                "networks": [{"mode": "container/bridge"}],
                "container": {"portMappings": [{"name": "a"}, {"name": "a"}]},
            }),
            "/container/portMappings",
            "Port names must be unique.",
        ),
    ] {
        check(&with_image(fields), "Object is not valid", &[(path, message)]);
    }
}

#[test]
fn a_check_needs_no_host_port_in_networks_that_may_be_those_of_cni() {
    let app = created(&with_image(json!({
        "networks": [{"name": "blue"}, {"name": "green"}],
        "container": {"portMappings": [{"containerPort": 80}]},
        "healthChecks": [{"protocol": "TCP", "portIndex": 0}],
    })));
    assert_eq!(app.expect("it is valid").health_checks.len(), 1);
}

#[test]
fn what_containers_can_not_do_yet_is_refused_and_nothing_else_is_said() {
    let unsupported = "is not supported by this version";
    for (fields, path, message) in [
        (
            json!({"volumes": [{"containerPath": "/a", "mode": "RW", "external": {"provider": "other"}}]}),
            "/container/volumes(0)/external/provider",
            unsupported,
        ),
        (
            json!({"docker": {"credential": {"principal": "me"}}}),
            "/container/docker/credential",
            "must be empty",
        ),
    ] {
        let body = with_image(json!({
            "container": fields, "ipAddress": {"networkName": "blue"},
            "healthChecks": [{"portIndex": 7}],
        }));
        check(&body, "Object is not valid", &[(path, message)]);
    }
}

#[test]
fn checks_of_a_container_name_its_mappings() {
    let body = |index: u32, name: &str| {
        with_image(json!({
            "container": {"docker": {"network": "BRIDGE", "portMappings": [
                {"containerPort": 80, "name": "http"}, {"containerPort": 81, "name": "admin"},
            ]}},
            "healthChecks": [{"protocol": "MESOS_HTTP", "portIndex": index}],
            "readinessChecks": [{"portName": name}],
        }))
    };
    assert_eq!(shown(&body(1, "admin"))["healthChecks"][0]["portIndex"], 1);
    check(
        &body(2, "other"),
        "Object is not valid",
        &[
            (
                "/healthChecks(0)",
                "Health check port indices must address an element of the ports array or container \
                 port mappings.",
            ),
            ("/readinessChecks(0)/portName", "No port definition reference for portName other"),
        ],
    );
}
