use clap::Parser;

use super::*;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    flags: Flags,
}

fn changes(line: &str) -> Result<serde_json::Value, String> {
    let words = ["update", "web"].into_iter().chain(line.split_whitespace());
    let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
    let mut draft = Draft::of(&json!({
        "id": "/web",
        "instances": 5,
        "env": {"A": "1", "B": "2"},
        "labels": {},
        "constraints": [["rack", "IS", "r1"]],
        "networks": [{"mode": "container/bridge"}],
        "container": {
            "type": "DOCKER",
            "docker": {"image": "nginx:1", "forcePullImage": true},
            "portMappings": [{"containerPort": 80, "hostPort": 80, "servicePort": 10_000}],
        },
    }))
    .unwrap();
    let absent = line.flags.apply(&mut draft).map_err(|failure| failure.to_string())?;
    absent.first().map_or(Ok(draft.changes()), |mistake| Err(mistake.to_string()))
}

#[test]
fn only_what_was_named_changes() {
    let container = json!({
        "type": "DOCKER",
        "docker": {"image": "nginx:2", "forcePullImage": true},
        "portMappings": [{"containerPort": 80, "hostPort": 80, "servicePort": 10_000}],
    });
    let strategy = json!({"minimumHealthCapacity": 0.6, "maximumOverCapacity": 0.0});
    for (line, wanted) in [
        ("--image nginx:2", json!({"container": container})),
        ("--parallelism 2", json!({"upgradeStrategy": strategy})),
        ("-e C=3 --env-rm A", json!({"env": {"B": "2", "C": "3"}})),
        (
            "--constraint-rm rack==r1 --constraint-add rack!=r2",
            json!({"constraints": [["rack", "UNLIKE", "r2"]]}),
        ),
        ("-- sleep -v", json!({"args": ["sleep", "-v"]})),
        ("", json!({})),
    ] {
        assert_eq!(changes(line), Ok(wanted), "{line}");
    }
}

/// The app after each of the updates in `lines`, which are separated by `;`.
fn updated(mut app: Value, lines: &str) -> Result<Value, String> {
    for line in lines.split(';') {
        let words = meros_draft::words::split(&format!("update web {line}"))?;
        let mut draft = Draft::of(&app).unwrap();
        let flags = Line::try_parse_from(words).map_err(|error| error.to_string())?.flags;
        let absent = flags.apply(&mut draft).map_err(|failure| failure.to_string())?;
        assert!(absent.is_empty(), "{absent:?}");
        app = draft.definition();
    }
    Ok(app)
}

fn web() -> Value {
    json!({
        "id": "/web", "mem": 256, "args": ["a"], "networks": [{"mode": "container/bridge"}],
        "container": {"docker": {"image": "x"}},
    })
}

#[test]
fn parameters_are_added_replaced_and_removed_one_by_one() {
    for (lines, wanted) in [
        (
            "--sysctl-add net.a=1 --sysctl-add net.b=2; --sysctl-add net.a=3",
            "sysctl=net.b=2 sysctl=net.a=3",
        ),
        ("--ulimit-add core=1 --container-label-add core=2; --ulimit-rm core", "label=core=2"),
        ("--host-add a:::1 --host-add a=10.0.0.1; --host-rm a:::1", "add-host=a:10.0.0.1"),
        ("--host-add a:::1 --group-add 7 --dns-add ::1; --host-rm a --group-rm 7", "dns=::1"),
        ("--init -u a -w /a; --init", "user=a workdir=/a init=true"),
        ("--init --read-only -u a; --init=false -u ''", "read-only=true"),
        ("--cap-add KILL --cap-drop CHOWN; --cap-drop cap_kill", "cap-drop=CHOWN"),
        ("--cap-drop KILL --cap-add KILL", "cap-add=KILL"),
        ("--cap-add KILL; --cap-add CHOWN --cap-add RESET", "cap-add=CHOWN"),
        ("--log-driver a --log-opt b=c; --log-driver d", "log-driver=d"),
    ] {
        let app = updated(web(), lines).expect(lines);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let all = meros_draft::json::items(&app["container"]["docker"]["parameters"]);
        let all = Vec::from_iter(all.map(|it| text(&it["key"]) + "=" + &text(&it["value"])));
        assert_eq!(all.join(" "), wanted, "{lines}");
    }
}

#[test]
fn an_update_keeps_what_belongs_to_other_options() {
    for (lines, path, wanted) in [
        ("--entrypoint 'sh -c'", "/args", json!(["-c", "a"])),
        ("--entrypoint 'sh -c'; --args \"-v 'b c'\"", "/args", json!(["-c", "-v", "b c"])),
        ("--entrypoint 'sh -c'; --entrypoint env", "/args", json!(["a"])),
        ("--reserve-memory 64m", "/resourceLimits/mem", json!(256.0)),
        ("--reserve-memory 64m; --limit-memory 1g", "/mem", json!(64.0)),
        ("--limit-cpu 1; --limit-cpu 2", "/cpus", json!(2.0)),
        ("--limit-cpu 1; --cpus 2", "/resourceLimits/cpus", json!(2.0)),
        ("--image y", "/labels", Value::Null),
        ("--health-timeout 2s; --no-healthcheck", "/labels", json!({})),
        ("--rollback-delay 9s; --update-delay 1s", "/rollout/rollback/delay", json!("9secs")),
        (
            "--update-monitor 9s; --update-failure-action continue",
            "/rollout",
            json!({"delay": "9secs"}),
        ),
        (
            "--network-add a,b,c; --network-rm a,c",
            "/networks",
            json!([{"mode": "container", "name": "b"}]),
        ),
        ("--network-add a; --network-add b", "/networks/1/name", json!("b")),
        ("--network-add a; --network-rm a", "/networks", json!([{"mode": "container/bridge"}])),
        (
            "--network-add name=a,alias=x; --network-add name=b,alias=y",
            "/labels/MEROS_DNS_ALIASES",
            json!("x,y"),
        ),
        (
            "--network-add a --network-add b --network-add c -p 80; --network-rm a",
            "/container/portMappings/0/networkNames",
            json!(["b"]),
        ),
        ("--network-add a; --network-rm a --network-add b", "/networks/0/name", json!("b")),
        (
            "-p 53 -p 53/udp; --publish-rm 8053:53/tcp",
            "/container/portMappings/0/protocol",
            json!("udp"),
        ),
    ] {
        let app = updated(web(), lines).expect(lines);
        assert_eq!(app.pointer(path).cloned().unwrap_or_default(), wanted, "{lines}");
    }
    let error = updated(web(), "--network-add a; --network-add bridge").expect_err("a mode");
    assert!(error.contains("add --network-rm a"), "{error}");
}

#[test]
fn an_app_with_a_persistent_volume_keeps_its_reservation_under_a_higher_limit() {
    let mut app = web();
    app["container"]["volumes"] = json!([{"persistent": {"size": 5}}]);
    let app = updated(app, "--limit-memory 1g").expect("an app");
    assert_eq!(json!([app["mem"], app["resourceLimits"]]), json!([256.0, {"mem": 1024.0}]));
}

#[test]
fn every_option_that_only_docker_s_update_has_is_known() {
    let pairs = "config constraint container-label dns dns-option dns-search env generic-resource group \
                     host label mount network placement-pref publish secret sysctl ulimit";
    let pairs = pairs.split_whitespace().flat_map(|it| [format!("{it}-add"), format!("{it}-rm")]);
    for name in pairs.chain(["args", "force", "image", "rollback"].map(String::from)) {
        let error = Line::try_parse_from(["update", &format!("--{name}")]).expect_err(&name);
        assert_ne!(error.kind(), clap::error::ErrorKind::UnknownArgument, "{name}");
    }
}

#[test]
fn what_the_app_does_not_have_cannot_be_removed() {
    for line in [
        "--env-rm C",
        "--label-rm l",
        "--constraint-rm rack==r2",
        "--publish-rm 81",
        "--mount-rm /data",
        "--config-rm /site",
        "--sysctl-rm a",
        "--network-rm blue",
    ] {
        let error = changes(line).expect_err(line);
        assert!(error.starts_with(line), "{line}: {error}");
    }
}

/// A pod with the containers `a` and `b` after an update.
fn updated_pod(line: &str) -> Result<Value, String> {
    let resources = json!({"cpus": 0.1, "mem": 32});
    let pod = json!({
        "id": "/p", "environment": {"A": "pod"}, "scaling": {"kind": "fixed", "instances": 4},
        "containers": [
            {"name": "a", "resources": resources, "environment": {"A": "own", "B": "own"},
             "exec": {"command": {"shell": "old"}}},
            {"name": "b", "resources": resources, "image": {"kind": "DOCKER", "id": "x", "forcePull": true}},
        ],
    });
    let words = ["update", "p"].into_iter().chain(line.split_whitespace());
    let flags = Line::try_parse_from(words).map_err(|error| error.to_string())?.flags;
    let found = Found::of(Kind::Pod, pod);
    let edit = flags.typed.check(&found).and_then(|()| flags.edit(found));
    edit.map(|it| it.body).map_err(|failure| failure.to_string())
}

#[test]
fn each_option_changes_its_place_in_a_pod() {
    let rack = json!([{"fieldName": "rack", "operator": "IS", "value": "r1"}]);
    let image = json!({"kind": "DOCKER", "id": "y", "forcePull": true});
    for (line, path, wanted) in [
        ("--replicas 2", "/scaling", json!({"kind": "fixed", "instances": 2})),
        ("--constraint rack==r1", "/scheduling/placement/constraints", rack),
        ("--parallelism 1", "/scheduling/upgrade/minimumHealthCapacity", json!(0.75)),
        ("--update-delay 9s", "/rollout/delay", json!("9secs")),
        ("--restart-delay 7s", "/scheduling/backoff/backoff", json!(7)),
        ("-l a=b", "/labels", json!({"a": "b"})),
        ("-e C=1", "/environment", json!({"A": "pod", "C": "1"})),
        ("-e A=new", "/environment", json!({"A": "new"})),
        ("-e A=new", "/containers/0/environment", json!({"B": "own"})),
        ("--env-rm B", "/containers/0/environment", json!({"A": "own"})),
        ("--container b -e A=new", "/containers/1/environment", json!({"A": "new"})),
        ("--container b -e A=new", "/environment", json!({"A": "pod"})),
        ("--container b --image y", "/containers/1/image", image),
        ("--container a --image y", "/containers/0/image", json!({"kind": "DOCKER", "id": "y"})),
        ("--container a -- a b", "/containers/0/exec", json!({"command": {"argv": ["a", "b"]}})),
        ("--container b --cmd new", "/containers/1/exec", json!({"command": {"shell": "new"}})),
        ("--container b -m 64m", "/containers/1/resources", json!({"cpus": 0.1, "mem": 64.0})),
        ("--container b --limit-cpu 2", "/containers/1/resourceLimits", json!({"cpus": 2.0})),
    ] {
        assert_eq!(updated_pod(line).expect(line).pointer(path), Some(&wanted), "{line}");
    }
}

#[test]
fn a_pod_refuses_other_options_and_unclear_containers() {
    for (line, says) in [
        ("-p 80", "--publish can't change the pod /p"),
        ("--replicas 1 --host-add a:::1", "--host can't change"),
        ("--image y", "--image is for one container, and /p has a, b"),
        ("--container c --image y", "/p has no container c"),
        ("--container a --pull always", "--pull needs an image"),
    ] {
        let error = updated_pod(line).expect_err(line);
        assert!(error.contains(says), "{line}: {error}");
    }
}
