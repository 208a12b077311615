//! The rules on pods, persistent volumes and rollouts: each row breaks one in a valid definition.

use meros_marathon_core::apps::RunSpec;
use meros_service::http::ApiError;
use serde_json::{Value, json};

use super::bodies::{DEFAULTS, created, faults, updated};
use crate::api::changes::read;
use crate::api::model::app_view::AppView;
use crate::api::pods::definition;

type Read = fn(&Value) -> Result<RunSpec, ApiError>;

fn read_pod(body: &Value) -> Result<RunSpec, ApiError> {
    read(body, &Default::default(), definition::pod)?.complete(&DEFAULTS, None)
}

fn pod() -> Value {
    json!({
        "id": "g/p", "role": "g", "user": "www", "environment": {"A": "pod", "B": "pod"},
        "volumes": [{"name": "data", "persistent": {"size": 5}}],
        "scheduling": {
            "backoff": {"backoff": 0.5},
            "placement": {"constraints": [{"fieldName": "hostname", "operator": "UNIQUE"}]},
        },
        "containers": [{
            "name": "a", "exec": {"command": {"argv": ["x"]}}, "resources": {},
            "environment": {"A": "own"},
            "endpoints": [{"name": "x", "hostPort": 80, "protocol": ["tcp", "udp"]}],
            "healthCheck": {"http": {"endpoint": "x", "path": "/", "scheme": "HTTPS"}},
            "volumeMounts": [{"name": "data", "mountPath": "d"}],
            "artifacts": [{"uri": "/a.zip"}], "lifecycle": {"killGracePeriodSeconds": 2.5},
        }, {
            "name": "b", "exec": {"command": {"shell": "y"}}, "resources": {},
            "endpoints": [{"name": "y"}], "check": {"tcp": {"endpoint": "y"}},
        }],
    })
}

fn resident() -> Value {
    let volume = json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 5}});
    json!({"id": "g/a", "cmd": "run", "role": "g", "container": {"type": "MESOS", "volumes": [volume]}})
}

/// A row is `PATH | JSON | part of the message`, and then the fault's path if that is another.
fn check_rows(read: Read, valid: &Value, rows: &str) {
    read(valid).expect("valid");
    for row in rows.trim().lines() {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let (mut body, pointer) = (valid.clone(), cells[0].replace('(', "/").replace(')', ""));
        let (parent, key) = pointer.rsplit_once('/').expect(row);
        body.pointer_mut(parent).expect(row)[key] = serde_json::from_str(cells[1]).expect(row);
        let (found, at) = (faults(&read(&body).expect_err(row)), cells.get(3).unwrap_or(&cells[0]));
        assert!(
            found.iter().any(|(path, text)| path == at && text.contains(cells[2])),
            "{row}: {found:?}"
        );
    }
}

#[test]
fn words_of_enumerations_are_read_in_any_case() {
    let app = |[selection, check, port, kind]: [&str; 4]| {
        let app = json!({
            "id": "/a", "cmd": "run", "killSelection": selection, "healthChecks": [{"protocol": check}],
            "portDefinitions": [{"protocol": port}], "container": {"type": kind},
        });
        created(&app).expect("valid")
    };
    assert_eq!(
        app(["Oldest_First", "mesos_tcp", "UDP", "mesos"]),
        app(["OLDEST_FIRST", "MESOS_TCP", "udp", "MESOS"])
    );
}

#[test]
fn an_endpoint_may_name_any_protocol_and_all_but_udp_use_tcp() {
    for (given, transport) in [
        (json!(["http"]), "tcp"),
        (json!(["http", "tcp"]), "tcp"),
        (json!(["udp"]), "udp"),
        (json!(["udp", "dns"]), "udp,tcp"),
    ] {
        let mut body = pod();
        body["containers"][0]["endpoints"][0]["protocol"] = given.clone();
        let spec = read_pod(&body).expect("valid");
        let shown = definition::shown(&spec);
        assert_eq!(shown["containers"][0]["endpoints"][0]["protocol"], given);
        let pod = spec.pod.as_ref().expect("a pod");
        assert_eq!(pod.containers[0].task.ports[0].protocol.as_str(), transport);
    }
}

#[test]
fn a_pod_is_refused_with_the_path_of_its_fault() {
    let rows = r#"
        /containers | [] | error.minLength
        /environment/A | {"secret": "a"} | undefined secret | /environment/A/secret
        /environment/1A | "x" | must fully match
        /scaling | {"instances": 100001} | at most | /scaling/instances
        /scheduling/unreachableStrategy | {} | must be disabled
        /scheduling/placement/constraints(0)/value | "x" | does not accept | /scheduling/placement/constraints(0)
        /volumes | [{"name": "data"}, {"name": "data"}] | unique
        /volumes(0)/name | "other" | must be referenced | /volumes(0)
        /volumes(0)/host | "srv" | absolute path
        /containers(1)/image | {"kind": "DOCKER", "id": "x", "pullConfig": {"secret": "a"}} | existing secret | /containers(1)/image/pullConfig
        /containers(1)/name | "_app" | error.pattern
        /containers(1)/name | "a" | unique | /containers
        /containers(1)/resources | null | error.path.missing
        /containers(1)/exec | null | must have 'exec' | /containers(1)
        /containers(1)/endpoints | [{"name": "x"}, {"name": "y"}] | endpoint names | /
        /containers(1)/endpoints(0)/hostPort | 80 | host ports | /
        /containers(1)/endpoints(0)/containerPort | 80 | host networking
        /containers(1)/endpoints(0)/protocol | ["tcp", "tcp"] | Duplicate
        /containers(1)/endpoints(0)/protocol | [1] | error.expected.jsstring | /containers(1)/endpoints(0)/protocol(0)
        /containers(1)/check/tcp/endpoint | "x" | must name an endpoint
        /containers(0)/healthCheck | {} | exactly one
        /containers(0)/healthCheck/timeoutSeconds | 60 | less than | /containers(0)/healthCheck
        /containers(0)/resourceLimits | {"cpus": "none"} | enum.literal | /containers(0)/resourceLimits/cpus
        /containers(0)/artifacts(0)/uri | "a b" | invalid syntax
        /containers(0)/volumeMounts(0)/name | "other" | must name a volume
        /containers(0)/volumeMounts(0)/mountPath | "../a" | must not contain"#;
    check_rows(read_pod, &pod(), rows);
}

#[test]
fn a_persistent_volume_is_refused_with_the_path_of_its_fault() {
    let rows = r#"
        /role | "*" | cannot have the role *
        /acceptedResourceRoles | ["g"] | must include *
        /unreachableStrategy | {} | must be disabled
        /upgradeStrategy | {"maximumOverCapacity": 1} | expected 0.0 | /upgradeStrategy/maximumOverCapacity
        /global | true | not allowed
        /rollout | {"blueGreen": true} | side by side | /rollout/blueGreen
        /container/volumes(0)/containerPath | "/data" | must not contain
        /container/volumes(0)/containerPath | ".." | name of a folder
        /container/volumes(0)/mode | "RO" | RW
        /container/linuxInfo | {"seccomp": {}} | either | /container/linuxInfo/seccomp
        /container/linuxInfo | {"ipcInfo": {"mode": "SHARE_PARENT", "shmSize": 1}} | PRIVATE | /container/linuxInfo/ipcInfo/shmSize
        /container/volumes(0)/persistent/size | 0 | error.min
        /container/volumes(0)/persistent | {"size": 5, "maxSize": 9} | Only mount
        /container/volumes(0)/persistent | {"size": 5, "maxSize": 5, "type": "mount"} | larger
        /container/volumes(0)/persistent | {"size": 5, "constraints": [["path", "LIKE", "a"]]} | on root
        /container/volumes(0)/persistent | {"size": 5, "constraints": [["rack", "LIKE", "a"]]} | 'path'
        /container/volumes(0)/persistent | {"size": 5, "constraints": [["path", "UNIQUE"]]} | LIKE, UNLIKE"#;
    check_rows(created, &resident(), rows);
}

#[test]
fn rollouts_and_global_apps_are_refused_with_the_path_of_their_fault() {
    let rows = r#"
        /instances | 2 | must be 1
        /constraints | [["hostname", "UNIQUE"]] | only select
        /labels/MEROS_ROLLOUT | "soon" | must be JSON
        /labels/MEROS_IMAGE_HEALTHCHECK | "pace=1s" | no setting 'pace' | /labels(MEROS_IMAGE_HEALTHCHECK)
        /healthChecks | [{"protocol": "COMMAND", "command": {"value": "a 'b", "shell": false}}] | quotes closed | /healthChecks(0)/command/value
        /labels/MEROS_RESTART | "no" | always, on-failure or never | /labels(MEROS_RESTART)
        /labels/MEROS_RESTART_MAX_ATTEMPTS | "-1" | whole number | /labels(MEROS_RESTART_MAX_ATTEMPTS)
        /labels/MEROS_RESTART_WINDOW | "60" | such as 2mins | /labels(MEROS_RESTART_WINDOW)
        /labels/MEROS_TEMPLATES | "yes" | true or false | /labels(MEROS_TEMPLATES)
        /rollout | {"delay": 1e300} | error.pattern | /rollout/delay
        /rollout | {"steps": ["0%"]} | error.pattern | /rollout/steps(0)
        /rollout | {"maxFailureRatio": 2} | error.max | /rollout/maxFailureRatio
        /rollout | {"steps": [1], "blueGreen": true} | not allowed | /rollout/steps"#;
    check_rows(created, &json!({"id": "a", "cmd": "run", "global": true, "labels": {}}), rows);
}

#[test]
fn an_ordered_app_is_refused_with_what_would_run_a_number_twice_or_never() {
    let rows = r#"
        /ordered | "yes" | error.pattern
        /ordered | {"partition": -1} | error.min | /ordered/partition
        /ordered | {"volumesOnScaleDown": "move"} | error.unknown.enum.literal | /ordered/volumesOnScaleDown
        /ordered | {"beforeStop": {"cmd": "a", "args": ["b"]}} | error.pattern | /ordered/beforeStop
        /global | true | not allowed with global | /ordered
        /instances | 1001 | at most 1000
        /id | "a.b" | host names
        /upgradeStrategy | {"maximumOverCapacity": 0.5} | never runs twice | /upgradeStrategy/maximumOverCapacity
        /rollout | {"rollback": {"order": "start-first"}} | never runs twice | /rollout/rollback/order
        /rollout | {"blueGreen": true} | never runs twice | /rollout/blueGreen
        /rollout | {"steps": [1]} | ordered.partition | /rollout/steps
        /unreachableStrategy | {"expungeAfterSeconds": 60} | may still run
        /labels/MEROS_RESTART | "never" | restart policy | /ordered
        /executor | "/bin/x" | custom executor | /ordered/beforeStop"#;
    let ordered = json!({"beforeStop": {"cmd": "leave"}});
    let valid = json!({"id": "a", "cmd": "run", "ordered": ordered, "labels": {}});
    check_rows(created, &valid, rows);

    let app = created(&valid).unwrap();
    assert_eq!(created(&json!(AppView::new(&app))).as_ref(), Ok(&app));
    let partitioned = updated(&app, &json!({"ordered": {"partition": 2}})).unwrap();
    assert_eq!(partitioned.ordered.as_ref().map(|it| it.partition), Some(2));
    assert!(!partitioned.config_differs(&app), "its settings replace no instance");
    let mut pod = pod();
    pod["ordered"] = json!(true);
    assert!(format!("{:?}", read_pod(&pod).unwrap_err()).contains("only for apps"));
}

#[test]
fn placement_is_refused_with_the_path_of_its_fault() {
    let rows = r#"
        /placement | {"strategy": "random"} | error.unknown.enum.literal | /placement/strategy
        /placement | {"affinity": [{"field": "rack"}]} | error.path.missing | /placement/affinity(0)/app
        /placement | {"antiAffinity": ["db", "web"]} | another app | /placement/antiAffinity(1)
        /placement | {"affinity": ["db"], "antiAffinity": ["/shop/db"]} | contradicts | /placement/antiAffinity(0)
        /placement | {"affinity": ["a","b","c","d","e","f","g","h","i","j","k","l","m","n","o","p","q"]} | error.maxLength
        /global | true | every agent | /placement"#;
    let valid = json!({"id": "/shop/web", "cmd": "run", "placement": {"strategy": "pack"}});
    check_rows(created, &valid, rows);
}

#[test]
fn placement_is_kept_as_a_label_and_names_apps_relative_to_the_group() {
    let rule = json!({"app": "../log", "field": "rack", "required": false});
    let placement = json!({"strategy": "pack", "affinity": ["db"], "antiAffinity": [rule]});
    let app = created(&json!({"id": "/shop/web", "cmd": "run", "placement": placement})).unwrap();
    let expected = json!({"strategy": "Pack", "affinities": [
        {"app": "/shop/db", "field": null, "is_anti": false, "is_required": true},
        {"app": "/log", "field": "rack", "is_anti": true, "is_required": false},
    ]});
    assert_eq!(json!(app.placement), expected);
    assert_eq!(created(&json!(AppView::new(&app))).as_ref(), Ok(&app));
    assert!(updated(&app, &json!({"placement": {}})).unwrap().placement.is_default());

    let mut pod = pod();
    pod["placement"] = placement;
    let pod = read_pod(&pod).unwrap();
    assert_eq!(pod.placement.affinities.len(), 2);
    assert_eq!(read_pod(&definition::shown(&pod)).as_ref(), Ok(&pod));
}

#[test]
fn what_is_shown_can_be_sent_back_and_has_the_defaults_of_resident_instances() {
    let pod = read_pod(&pod()).expect("valid");
    assert_eq!(read_pod(&definition::shown(&pod)).as_ref(), Ok(&pod));
    assert_eq!(json!(pod.containers()[0].task.env), json!({"A": "own", "B": "pod"}));

    let more = json!({"rollout": {"progressDeadline": "5m"}, "executor": "/bin/x", "executorResources": {}});
    let app = updated(&created(&resident()).expect("valid"), &more).expect("valid");
    let shown = json!(AppView::new(&app));
    assert_eq!(created(&shown).as_ref(), Ok(&app));
    assert_eq!(
        shown["upgradeStrategy"],
        json!({"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0})
    );
    assert_eq!(shown["unreachableStrategy"], "disabled");
    assert_eq!(shown["residency"]["taskLostBehavior"], "WAIT_FOREVER");
    assert!(
        app.rollout.is_some()
            && updated(&app, &json!({"rollout": {}})).expect("valid").rollout.is_none()
    );
}
