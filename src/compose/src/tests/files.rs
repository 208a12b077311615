//! Reading, interpolating and merging files.

use serde_json::json;

use super::map;

#[test]
fn encodings_and_line_ends_give_the_same_group() {
    let text =
        "services:\n  a:\n    image: x\n    environment:\n      T: |\n        é\n        b\n";
    let plain = map(&[("c.yaml", text.as_bytes())]);
    plain.assert_has("/env", &json!({"T": "é\nb\n"}));
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    for bytes in [windows.as_bytes(), &utf16] {
        assert_eq!(map(&[("c.yaml", bytes)]).group, plain.group);
    }
}

#[test]
fn anchors_are_merged_and_numbers_stay_as_written() {
    let text = b"
x-one: &one {V: 1.10, B: True, N: no, Z: 010}
x-two: &two {V: 2, P: 22:22}
services:
  a: {image: x, environment: {<<: [*one, *two], Z: 007, A: , UNSET: ~, Q: 'null'}}";
    let wanted = json!({"V": "1.10", "B": "true", "N": "no", "Z": "007", "P": "22:22", "A": "a", "Q": "null"});
    map(&[("c.yaml", text)]).assert_has("/env", &wanted);
}

#[test]
fn the_shell_precedes_dot_env_and_environment_precedes_env_file() {
    let text = b"services: {a: {image: 'x:$A$B', environment: [E=own, B], env_file: [e, {path: gone, required: false}]}}";
    let mapped = map(&[("c.yaml", text), (".env", b"A=1\r\nB=2"), ("e", b"E=file\nF=${B}")]);
    mapped.assert_has("/container/docker/image", &json!("x:a2"));
    mapped.assert_has("/env", &json!({"B": "2", "E": "own", "F": "2"}));
}

#[test]
fn the_project_is_named_by_a_variable_the_file_or_its_folder() {
    for (name, variables, id) in [
        ("", "", "/my-shop"),
        ("name: n_$A", "", "/n-a"),
        ("name: n", "COMPOSE_PROJECT_NAME=v", "/v"),
    ] {
        let text = format!("{name}\nservices: {{a: {{image: x}}}}");
        assert_eq!(
            map(&[("c.yaml", text.as_bytes()), (".env", variables.as_bytes())]).group["id"],
            id
        );
    }
}

#[test]
fn only_services_of_active_profiles_are_mapped() {
    let text =
        b"services: {a: {image: x, expose: [1]}, b: {image: x, links: [a], profiles: [p]}, c: {build: ., profiles: [q]}}";
    for (variables, count) in [("", 1), ("COMPOSE_PROFILES=o, p", 2)] {
        let mapped = map(&[("c.yaml", text), (".env", variables.as_bytes())]);
        assert_eq!(
            (mapped.group["apps"].as_array().map(Vec::len), &*mapped.findings),
            (Some(count), "")
        );
    }
}

#[test]
fn a_later_file_overrides_an_earlier_one() {
    let base = b"services: {a: {image: x, command: a b, environment: [K=1, L=1], expose: [1], volumes: ['/a:/v']}}";
    for (later, pointer, wanted) in [
        ("image: y", "/container/docker/image", json!("y")),
        ("command: [c]", "/args", json!(["c"])),
        (
            "environment: {L: 2, M: 3}, expose: !reset []",
            "/env",
            json!({"K": "1", "L": "2", "M": "3"}),
        ),
        ("environment: {K: !reset null}", "/env/K", json!(null)),
        ("expose: [2]", "/container/portMappings/1/containerPort", json!(2)),
        ("expose: !override [2]", "/container/portMappings/0/containerPort", json!(2)),
        (
            "volumes: ['/b:/v/']",
            "/container/volumes",
            json!([{"containerPath": "/v", "hostPath": "/b", "mode": "RW"}]),
        ),
    ] {
        let later = format!("services: {{a: {{{later}}}}}");
        map(&[("1.yaml", base), ("2.yaml", later.as_bytes())]).assert_has(pointer, &wanted);
    }
}

#[test]
fn extended_and_included_files_have_their_own_folders() {
    let other = b"services: {a: {image: 'x$B', volumes: ['./d:/d'], environment: [K=1]}}";
    for (text, image) in [
        ("services: {a: {extends: b}, b: {extends: {file: sub/o.yml, service: a}}}", "x"),
        ("include: [sub/o.yml]", "x2"),
    ] {
        let mapped =
            map(&[("c.yaml", text.as_bytes()), ("sub/o.yml", other), ("sub/.env", b"B=2")]);
        mapped.assert_has("/container/volumes/0/hostPath", &json!("sub/d"));
        mapped.assert_has("/container/docker/image", &json!(image));
    }
}

#[test]
fn a_bad_file_is_refused_with_the_cause_and_the_place() {
    let level = |n: usize| format!("x-{n}: &a{n} [{}]\n", format!("*a{}, ", n - 1).repeat(9));
    let laughs = format!("x-0: &a0 text\n{}", String::from_iter((1..12).map(level)));
    for (text, says) in [
        ("", "c.yaml: the file is empty"),
        ("- a", "c.yaml:1: not a Compose file"),
        ("web: {image: x}", "'services' is missing"),
        ("services:\n\ta: 1", "not valid YAML"),
        ("services:\n  a: {}\n  a: {}", "c.yaml:3: the key \"a\" is repeated"),
        ("services:\u{a0}\n  a: {}", "line 1 has a no-break space"),
        ("services: *gone", "c.yaml:1:11: not valid YAML"),
        ("services: &a [*a]", "inside its own anchor"),
        ("services: !vault x", "unknown tag !vault"),
        (
            "services:\n  a:\n    image: ${T:?name it}",
            "c.yaml:3: services.a.image: the variable T is required: name it",
        ),
        ("services: {a: {extends: b}, b: {extends: a}}", "in a cycle"),
        ("include: [c.yaml]", "in a cycle"),
        ("name: a/b/c", "can't name a project"),
        (&laughs, "larger than 16 MiB"),
        (&"- ".repeat(100), "nested deeper"),
        (&"#".repeat(2 << 20), "c.yaml is larger than 1 MiB"),
    ] {
        map(&[("c.yaml", text.as_bytes())]).assert_says("error", says);
    }
}
