//! What becomes of a project's mounted files and folders.

use serde_json::{Value, json};

use super::{Mapped, map_for};
use crate::{Deployed, Selection};

/// A project with the empty folder `sub`, in which `files` are then made.
fn project(service: &str, files: &[&str], before: Option<&Mapped>) -> Mapped {
    let text = format!("name: s\nservices: {{a: {{restart: always, {service}}}}}");
    let mut all = vec![("c.yaml", text.as_bytes()), (".gitignore", b"*.log\n")];
    all.extend(files.iter().map(|name| (*name, &b"x"[..])));
    let members = before.and_then(|it| it.group["apps"].as_array());
    let mut deployed = Deployed::of(members.into_iter().flatten());
    (deployed.has_volumes, deployed.sends_folders) = (true, true);
    map_for(&all, &Selection::default(), &deployed)
}

fn choices(mapped: &Mapped) -> Value {
    let label = mapped.group["apps"][0]["labels"][meros_proto::labels::COMPOSE_FOLDERS].as_str();
    serde_json::from_str(label.unwrap_or_else(|| panic!("{}", mapped.findings))).unwrap()
}

#[test]
fn content_is_sent_and_data_becomes_a_volume() {
    for (image, mount, files, expected) in [
        ("nginx", "./sub:/www", &["sub/index.html"][..], "send"),
        ("nginx", "./sub:/www:ro", &[], "send"),
        ("nginx", "./sub:/www", &[], "volume"),
        ("nginx", "./sub:/www", &["sub/.gitkeep", "sub/access.log"], "volume"),
        ("nginx", "./missing:/www", &[], "volume"),
        ("app", "./sub:/data", &["sub/app.sqlite3"], "volume"),
        ("postgres:17", "./sub:/var/lib/postgresql/data", &["sub/notes.txt"], "volume"),
    ] {
        let mapped = project(&format!("image: '{image}', volumes: ['{mount}']"), files, None);
        let name = mount.split(':').next().unwrap();
        assert_eq!(choices(&mapped), json!({name: expected}), "{mount} with {files:?}");
    }
}

#[test]
fn a_volume_stays_one_when_a_file_appears_in_its_folder() {
    let service = "image: app, volumes: ['./sub:/data']";
    let second = project(service, &["sub/notes.txt"], Some(&project(service, &[], None)));
    second.assert_has("/container/volumes/0/external/name", &json!("s_dir_sub"));
}

#[test]
fn what_would_lose_data_is_refused() {
    for (mounts, why) in [
        ("'./app.db:/app.db'", "a database in a single file"),
        ("'./state.json:/state.json'", "doesn't exist"),
        ("'./sub:/data', './sub/inner:/inner'", "can't be mounted by itself"),
    ] {
        project(&format!("image: app, volumes: [{mounts}]"), &["app.db"], None)
            .assert_says("error", why);
    }
}

#[test]
fn writes_that_stay_behind_are_warned_of() {
    project("image: app, volumes: ['/srv/data:/data']", &[], None)
        .assert_says("warning", "one that moves");
    let two = "image: app, volumes: ['./sub:/out']}, b: {image: nginx, volumes: ['./sub:/www:ro']";
    project(two, &["sub/index.html"], None).assert_says("warning", "b won't see");
}

#[test]
fn what_needs_docker_is_refused_where_no_agent_has_it() {
    let mut deployed = Deployed::default();
    (deployed.has_docker, deployed.sends_folders) = (false, true);
    for (keys, why) in [
        ("privileged: true", "privileged needs"),
        ("logging: {driver: syslog}", "--log-driver syslog needs"),
    ] {
        let text = format!("services: {{a: {{image: app, {keys}}}}}");
        map_for(&[("c.yaml", text.as_bytes())], &Selection::default(), &deployed)
            .assert_says("error", why);
    }
}
