//! What becomes of a project's mounted files and folders.

use serde_json::{Value, json};

use super::{Mapped, map_for};
use crate::{Deployed, Selection};

/// A project with the empty folder `sub`, in which `files` are then made.
fn project(service: &str, files: &[&str], before: Option<&Mapped>) -> Mapped {
    let text = format!("name: s\nservices: {{a: {{restart: always, {service}}}}}");
    let mut all = vec![("c.yaml", text.as_bytes()), (".gitignore", b"*.log\n*.built\n")];
    all.extend(files.iter().map(|name| (*name, &b"x"[..])));
    let members = before.and_then(|it| it.group["apps"].as_array());
    let mut deployed = super::deployed_as(members.into_iter().flatten());
    (deployed.has_volumes, deployed.sends_folders) = (true, true);
    map_for(&all, &Selection::default(), &deployed)
}

fn choices(mapped: &Mapped) -> Value {
    let label = mapped.apps[0].labels.of(meros_proto::labels::COMPOSE_FOLDERS);
    serde_json::from_str(label.unwrap_or_else(|| panic!("{}", mapped.findings))).unwrap()
}

#[test]
fn content_is_sent_and_data_becomes_a_volume() {
    for (image, mount, files, expected) in [
        ("nginx", "./sub:/www", &["sub/index.html"][..], "merge"),
        ("nginx", "./sub:/usr/share/nginx/html", &["sub/index.html"], "send"),
        ("odoo", "./sub:/etc/odoo", &["sub/odoo.conf"], "merge"),
        ("pihole", "./sub:/etc/pihole", &[], "volume"),
        ("app", "~/no-such-folder-of-meros:/data", &[], "volume"),
        ("app", "/srv/data:/data", &[], "tied"),
        ("nginx", "./sub:/www:ro", &[], "send"),
        ("nginx", "./sub:/www", &[], "volume"),
        ("nginx", "./sub:/www", &["sub/.gitkeep", "sub/access.log"], "volume"),
        ("nginx", "./missing:/www", &[], "volume"),
        ("app", "./sub:/data", &["sub/app.sqlite3"], "merge"),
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
fn a_service_with_a_volume_keeps_its_host_name() {
    for (more, name) in
        [("volumes: ['./sub:/data']", "a"), ("volumes: ['./sub:/data'], hostname: own", "own")]
    {
        let parameters = json!([{"key": "hostname", "value": name}]);
        project(&format!("image: app, {more}"), &[], None)
            .assert_has("/container/docker/parameters", &parameters);
    }
    assert!(!project("image: app", &[], None).group.to_string().contains("hostname"));
}

#[test]
fn what_would_lose_data_is_refused() {
    for (mounts, why) in [
        ("'./app.db:/app.db'", "a database in a single file"),
        ("'./a-b:/one', './a/b:/two'", "would have the volume of ./a/b"),
        ("'./state.json:/state.json'", "doesn't exist"),
    ] {
        project(&format!("image: app, volumes: [{mounts}]"), &["app.db"], None)
            .assert_says("error", why);
    }
}

/// Each as `VOLUME:PATH`.
fn volumes(mapped: &Mapped, app: usize) -> String {
    let all = mapped.apps[app].container.volumes.given();
    let line = |it: &meros_api::workload::Volume| {
        let source = it.external.name.text().or(it.host_path.text()).unwrap();
        format!("{source}:{}", it.container_path)
    };
    Vec::from_iter(all.into_iter().flatten().map(line)).join(" ")
}

#[test]
fn services_share_a_folder_also_where_one_mounts_only_a_part() {
    let outer = "image: app, volumes: ['.:/app']";
    let other = "image: nginx, volumes: ['./sub:/www:ro', './pg:/var/lib/postgresql/data']";
    let both = project(&format!("{outer}}}, b: {{restart: always, {other}"), &[], None);
    assert_eq!(volumes(&both, 0), "s_dir:/app s_dir_sub:/app/sub");
    assert_eq!(volumes(&both, 1), "s_dir_pg:/var/lib/postgresql/data s_dir_sub:/www");
    // Neither change may hide what was written to ./sub.
    assert_eq!(volumes(&project(outer, &[], Some(&both)), 0), volumes(&both, 0));
    let alone = project(outer, &[], None);
    project(&format!("{outer}}}, b: {{{other}"), &[], Some(&alone))
        .assert_says("error", "would hide");
}

#[test]
fn only_a_host_path_with_data_ties_a_service_to_its_host() {
    let mounts = "'/srv/a:/a', '/srv/b:/b:ro', '/etc/localtime:/c', '/:/d'";
    let mapped = project(&format!("image: app, volumes: [{mounts}]"), &[], None);
    assert_eq!(volumes(&mapped, 0), "s_host_srv-a:/a /srv/b:/b /etc/localtime:/c /:/d");
    let global = project("image: app, volumes: ['/srv/a:/a'], deploy: {mode: global}", &[], None);
    assert_eq!(volumes(&global, 0), "/srv/a:/a");
}

#[test]
fn a_new_database_gets_a_volume_if_it_names_none() {
    for (service, expected) in [
        (
            "image: 'postgres:16-alpine'",
            "s_service_a_var-lib-postgresql-data:/var/lib/postgresql/data",
        ),
        ("image: 'postgres:18'", "s_service_a_var-lib-postgresql:/var/lib/postgresql"),
        ("image: mongo, volumes: [/data/db]", "s_service_a_data-db:/data/db"),
        (
            "image: postgres, volumes: ['./pg:/var/lib/postgresql/data']",
            "s_dir_pg:/var/lib/postgresql/data",
        ),
        ("image: redis", ""),
    ] {
        let first = project(service, &[], None);
        assert_eq!(volumes(&first, 0), expected, "{service}");
        assert_eq!(volumes(&project(service, &[], Some(&first)), 0), expected, "{service}");
    }
}

#[test]
fn sources_do_not_hide_the_libraries_of_their_build() {
    let service = r#"build: {dockerfile_inline: "FROM node\nRUN npm ci"}, volumes: ['.:/app']"#;
    let option = json!({"key": "volume", "value": "/app/node_modules"});
    for (files, is_added) in [(&["package.json"][..], true), (&[], false)] {
        let mapped = project(service, files, None);
        let options = mapped.group["apps"][0]["container"]["docker"]["parameters"].as_array();
        assert_eq!(options.is_some_and(|it| it.contains(&option)), is_added, "{files:?}");
    }
}

#[test]
fn what_needs_docker_is_refused_where_no_agent_has_it() {
    let mut deployed = Deployed::default();
    (deployed.has_docker, deployed.sends_folders) = (false, true);
    for (keys, why) in [
        ("privileged: true", "privileged needs"),
        ("cap_add: [NET_ADMIN]", "userns_mode: host"),
        ("devices: [/dev/dri]", "x-meros-task-user: root"),
        ("volumes: ['/var/lib/docker:/d:ro']", "no agent has a Docker daemon"),
        ("logging: {driver: syslog}", "--log-driver syslog needs"),
    ] {
        let text = format!("services: {{a: {{image: app, {keys}}}}}");
        map_for(&[("c.yaml", text.as_bytes())], &Selection::default(), &deployed)
            .assert_says("error", why);
    }
}

#[test]
fn a_folder_with_only_ignored_files_is_never_empty_unasked() {
    let (writable, files) = ("image: app, volumes: ['./sub:/www']", &["sub/page.built"]);
    project(writable, files, None).assert_says("error", "./sub has only ignored files");
    let read_only = project("image: app, volumes: ['./sub:/www:ro']", files, None);
    assert_eq!(choices(&read_only), json!({"./sub": "send"}));
    let deployed = project(writable, files, Some(&project(writable, &[], None)));
    assert_eq!(choices(&deployed), json!({"./sub": "volume"}));
}
