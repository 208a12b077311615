//! `meros compose config` reads projects as Docker Compose does, whose program `MEROS_TEST_COMPOSE` names.
//!
//! Docker Compose prints a project as one file without variables. That file must map to the same apps as the
//! project's own files, and the apps must have the images and variables that it shows.

use std::process::Command;

use serde_json::Value;

use crate::home::Home;
use crate::http::list;

/// Files, each after a line `== NAME`.
const FILES: &str = r#"
== choice/compose.yaml
services: {a: {image: main, environment: {MAIN: yes}}}
== choice/docker-compose.yml
services: {a: {image: older-name}}
== choice/docker-compose.override.yml
services: {a: {environment: {OVERRIDE: yes}}}
== choice/prod.yaml
name: prod
services: {a: {image: prod}}
== choice/src/deep/empty
== listed/.env
COMPOSE_FILE=one.yaml:two.yaml
COMPOSE_PROJECT_NAME=from_env
== listed/compose.yaml
services: {unused: {image: x}}
== listed/one.yaml
services: {a: {image: one, volumes: ["./d:/d"]}}
== listed/two.yaml
services: {b: {image: two}}
== merge/1.yaml
x-base: &base {image: base, restart: always}
services:
  a:
    <<: *base
    command: first one
    entrypoint: [e, f]
    environment: {K: "1", L: "1", GONE: "1"}
    labels: {l: "1", m: "1"}
    ports: ["8001:80", "8002:81"]
    expose: [90]
    dns: 192.0.2.1
    cap_add: [CHOWN]
    volumes: ["/a:/v", "/a:/w"]
    healthcheck: {test: [CMD, old], interval: 7s}
    logging: {driver: json-file, options: {max-size: 1m}}
    ulimits: {nofile: {soft: 1, hard: 2}}
    depends_on: [b]
    networks: [front]
    deploy: {replicas: 2, resources: {limits: {memory: 256M}}}
  b: {<<: *base, ports: ["8003:80"], user: u}
  c: *base
networks: {front: , back: }
== merge/2.yaml
services:
  a:
    command: [second]
    environment: {L: "2", M: "3", GONE: !reset null}
    labels: [m=2]
    ports: ["8001:80", "8004:82"]
    dns: [192.0.2.2]
    cap_add: [CHOWN, KILL]
    volumes: ["/b:/v:ro"]
    healthcheck: {test: new}
    logging: {options: {max-file: "2"}}
    ulimits: {nofile: {soft: 3, hard: 4}}
    depends_on: {c: {condition: service_started}}
    networks: {back: {aliases: [other]}}
    deploy: {resources: {limits: {cpus: "0.5"}}}
  b: {ports: !override ["8005:80"], user: !reset null}
== extends/compose.yaml
services:
  a: {extends: b, environment: {A: own}}
  b: {extends: {file: sub/base.yaml, service: base}, command: b, environment: {B: own, A: b}}
== extends/sub/base.yaml
services:
  base: {extends: root, env_file: vars, volumes: ["./data:/data"], command: base}
  root: {image: "root:${TAG:-none}", environment: {ROOT: "1"}}
== extends/sub/vars
FROM_FILE=sub
== extends/sub/.env
TAG=not-read
== include/compose.yaml
include:
  - one/compose.yaml
  - {path: [two/a.yaml, two/b.yaml], env_file: two/vars, project_directory: two/work}
services: {a: {image: "a:${TAG:-none}", depends_on: [one, two]}}
== include/.env
OUTER=outer
== include/one/compose.yaml
services: {one: {image: "one:${TAG}-${OUTER}", volumes: ["./d:/d", "data:/data"]}}
volumes: {data: }
== include/one/.env
TAG=1
OUTER=inner
== include/two/a.yaml
services: {two: {image: "two:${TAG}", volumes: ["./d:/d"]}}
== include/two/b.yaml
services: {two: {command: b}}
== include/two/vars
TAG=2
== include/two/work/empty
== profiles/compose.yaml
services:
  always: {image: x, depends_on: {debug: {condition: service_started, required: false}}}
  debug: {image: x, profiles: [debug]}
  tool: {image: x, profiles: [tools, debug], depends_on: [db]}
  db: {image: x}
  other: {image: x, profiles: [other]}
== variables/compose.yaml
name: ${NAME:-vars}
services:
  a:
    image: x:${SHELL_ONLY}-$BOTH
    command: echo "$$HOME" '${EMPTY:-a b}' ${COMPOSE_PROJECT_NAME}
    env_file: [first, {path: second}, {path: gone, required: false}, {path: raw, format: raw}]
    environment:
      DEFAULTS: ${NONE:-a} ${EMPTY:-b} ${EMPTY-c} ${NONE-d} ${BOTH:-e}
      OTHERS: ${BOTH:+a} ${EMPTY:+b} ${EMPTY+c} ${NONE+d}
      NESTED: ${NONE:-${EMPTY:-${BOTH}}} ${NONE:-{"k":1}}
      REQUIRED: ${BOTH:?unset} ${EMPTY?unset}
      DOLLARS: $$BOTH $$$BOTH 5$ ${NONE}.
      DERIVED: $DERIVED
      OWN: environment
      SHELL_ONLY:
      NONE:
== variables/.env
BOTH=file
EMPTY=
DERIVED=${BOTH}-${SHELL_ONLY}
== variables/other.env
NAME=other
EMPTY=full
== variables/first
# a comment
export EXPORTED=1
SPACED = b c # a comment
HASH=b#c=d
COLON: value
OWN=file
LATER=first
SINGLE='$BOTH \n it\'s' # a comment
DOUBLE="$BOTH \$BOTH\n\"\tx"
LINES="one
two"
AFTER="x"y
TWO="x" ON_ONE_LINE=y
BOTH
== variables/second
LATER=second
USES=${EXPORTED}-${BOTH}-${NONE:-d}
== variables/raw
RAW="$BOTH" # stays
== refused/required.yaml
services: {a: {image: "${NONE:?name it}"}}
== refused/cycle.yaml
services: {a: {extends: b}, b: {extends: a}}
== refused/inactive.yaml
services: {a: {image: x, depends_on: [b]}, b: {image: x, profiles: [p]}}
== refused/missing.yaml
services: {a: {image: x, env_file: gone}}
"#;

/// The working directory, variables of the shell, and the arguments.
const CASES: [(&str, &str, &str); 24] = [
    ("choice", "", "config"),
    ("choice/src/deep", "", "config"),
    ("choice", "", "-f compose.yaml -f prod.yaml config"),
    ("choice", "COMPOSE_FILE=prod.yaml", "config"),
    ("choice", "COMPOSE_PROJECT_NAME=shell", "-f prod.yaml config"),
    ("choice", "COMPOSE_PROJECT_NAME=shell", "-p flag config"),
    ("", "", "--project-directory choice config"),
    ("listed", "", "config"),
    ("", "", "-f listed/one.yaml --project-directory choice config"),
    ("merge", "", "-f 1.yaml -f 2.yaml config"),
    ("extends", "", "config"),
    ("include", "", "config"),
    ("include", "TAG=shell", "config"),
    ("profiles", "", "config"),
    ("profiles", "", "--profile debug config"),
    ("profiles", "", "--profile * config"),
    ("profiles", "COMPOSE_PROFILES=tools,other", "config"),
    ("profiles", "", "config tool"),
    ("variables", "BOTH=shell SHELL_ONLY=1", "config"),
    ("variables", "BOTH=shell SHELL_ONLY=1", "--env-file .env --env-file other.env config"),
    ("refused", "", "-f required.yaml config"),
    ("refused", "", "-f cycle.yaml config"),
    ("refused", "", "-f inactive.yaml config"),
    ("refused", "", "-f missing.yaml config"),
];

/// The JSON that a command prints, or its error.
fn printed(mut command: Command, home: &Home, folder: &str, shell: &str) -> Result<Value, String> {
    let variables = shell.split_whitespace().filter_map(|it| it.split_once('='));
    command.env_clear().env("HOME", home.path()).envs(variables).current_dir(home.join(folder));
    let output = command.output().expect("the program exists");
    match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout).expect("JSON")),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

fn meros(arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_meros"));
    command.arg("compose").args(arguments.split(' '));
    command
}

#[test]
fn projects_are_read_as_by_docker_compose() {
    let Some(program) = std::env::var_os("MEROS_TEST_COMPOSE").filter(|it| !it.is_empty()) else {
        return eprintln!("skipped: MEROS_TEST_COMPOSE doesn't name docker-compose");
    };
    let home = Home::new();
    for file in FILES.split("\n== ").skip(1) {
        let (name, text) = file.split_once('\n').unwrap_or((file, ""));
        std::fs::create_dir_all(home.path().join(name).parent().unwrap()).unwrap();
        home.write(name, format!("{text}\n"));
    }
    for (folder, shell, arguments) in CASES {
        let case = format!("in {folder}: {shell} {arguments}");
        let mut reference = Command::new(&program);
        reference.args(arguments.split(' ')).arg("--format=json");
        let [theirs, ours] =
            [reference, meros(arguments)].map(|it| printed(it, &home, folder, shell));
        if folder == "refused" {
            assert!(theirs.is_err() && ours.is_err(), "{case}: {theirs:?} {ours:?}");
            continue;
        }
        let (theirs, ours) = (theirs.expect(&case), ours.expect(&case));
        assert_eq!(
            list(&ours["apps"]).len(),
            theirs["services"].as_object().unwrap().len(),
            "{case}"
        );
        for app in list(&ours["apps"]) {
            let service =
                &theirs["services"][app["labels"]["MEROS_COMPOSE_SERVICE"].as_str().unwrap()];
            assert_eq!(app["container"]["docker"]["image"], service["image"], "{case}");
            for (name, value) in service["environment"].as_object().into_iter().flatten() {
                let value = value.as_str().map(|it| it.replace("$$", "$"));
                assert_eq!(app["env"][name].as_str(), value.as_deref(), "{case}: {name}");
            }
        }
        home.write("printed.json", &theirs);
        let again = printed(meros("-f printed.json --profile * config"), &home, "", "");
        assert_eq!(ours, again.expect(&case), "{case}");
    }
}
