//! Named volumes.

use serde_json::{Value, json};

use super::{Mapped, map_for};
use crate::project::{ProjectFlags, Sources};
use crate::{Deployed, OwnVolumes, Selection};

const VOLUMES: &str = "{data: , named: {name: mine}, old: {external: true}, all: {x-meros-shared: true}, \
    nfs: {driver_opts: {type: nfs, o: addr=h, device: ':/a'}}}";

fn file(services: &str) -> String {
    format!("name: s\nservices: {{{services}}}\nvolumes: {VOLUMES}")
}

fn project(services: &str, deployed: &Deployed) -> Mapped {
    map_for(&[("c.yaml", file(services).as_bytes())], &Selection::default(), deployed)
}

fn deployed(mapped: &Mapped) -> Deployed {
    let members = ["apps", "jobs"].map(|it| mapped.group[it].as_array());
    super::deployed_as(members.into_iter().flatten().flatten())
}

fn external(name: &str, options: &Value, shared: bool) -> Value {
    json!({"name": name, "provider": "meros", "options": options, "shared": shared})
}

#[test]
fn a_named_volume_is_one_of_the_cluster() {
    let nfs = json!({"opt.type": "nfs", "opt.o": "addr=h", "opt.device": ":/a"});
    let mut known = Deployed::default();
    known.volumes.insert("old".to_owned());
    for (keys, expected) in [
        ("volumes: ['data:/d']", external("s_data", &json!({}), false)),
        ("volumes: ['named:/d:nocopy']", external("mine", &json!({"nocopy": "true"}), false)),
        ("volumes: ['nfs:/d'], scale: 2", external("s_nfs", &nfs, false)),
        ("volumes: ['old:/d']", external("old", &json!({}), false)),
        ("volumes: ['data:/d'], x-meros-ordered: true", external("s_data", &json!({}), false)),
        ("volumes: ['all:/d'], x-meros-ordered: true", external("s_all", &json!({}), true)),
    ] {
        let mapped = project(&format!("a: {{image: x, {keys}}}"), &known);
        mapped.assert_has("/container/volumes/0/external", &expected);
        assert_eq!(mapped.findings, "");
    }
    let job = project("a: {image: x, volumes: ['data:/d:ro,nocopy'], restart: 'no'}", &known);
    let options = json!([{"key": "nocopy", "value": "true"}]);
    let external = json!({"name": "s_data", "provider": "meros", "options": options});
    let expected = json!([{"containerPath": "/d", "mode": "RO", "external": external}]);
    assert_eq!(job.group["jobs"][0]["task"]["docker"]["volumes"], expected);
}

#[test]
fn a_volume_that_is_in_use_keeps_its_kind_also_for_a_new_service() {
    let (a, b) = ("a: {image: x, volumes: ['data:/d:ro']}", "b: {image: x, volumes: ['data:/b']}");
    let mut without_volumes = Deployed::default();
    without_volumes.has_volumes = false;
    let old = project(a, &without_volumes);
    old.assert_has("/container/docker/parameters/0/value", &json!("s_data:/d:ro"));
    assert_eq!(project(a, &deployed(&old)).group, old.group);
    let added = project(b, &deployed(&old));
    added.assert_has("/container/docker/parameters/0/value", &json!("s_data:/b:rw"));
    added.assert_says("warning", "until they are removed");

    let new = project(a, &Deployed::default());
    let limited =
        "a: {image: x, volumes: ['data:/d'], deploy: {placement: {max_replicas_per_node: 1}}}";
    project(limited, &deployed(&new))
        .assert_has("/container/volumes/0/external/name", &json!("s_data"));
}

#[test]
fn a_volume_of_each_agent_stays_dockers_and_one_of_each_number_is_not_for_others() {
    let with = |keys| {
        let services = format!(
            "a: {{image: x, volumes: ['data:/d']}}, b: {{image: x, volumes: ['data:/d'], {keys}}}"
        );
        project(&services, &Deployed::default())
    };
    let global = with("deploy: {mode: global}");
    global.assert_has("/container/docker/parameters/0/value", &json!("s_data:/d:rw"));
    global.assert_says("warning", "b needs one on each agent");
    with("x-meros-ordered: true").assert_says("error", "each number of b has its own");
}

#[test]
fn a_project_owns_what_it_declares_and_the_volumes_of_its_numbers() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("c.yaml");
    let services = "a: {image: x, volumes: ['data:/d', 'old:/o'], x-meros-ordered: true}, b: {image: x, volumes: ['named:/n']}";
    std::fs::write(&path, file(services)).unwrap();
    let sources = Sources::read(&[path], &ProjectFlags::default(), [].into()).unwrap();
    let (project, _) = sources.into_project().unwrap();
    let owned = |services: &[String]| {
        let own = OwnVolumes::of(&project, services);
        let all = [
            "s_data-0",
            "s_data-1",
            "s_data-2024",
            "s_data-02",
            "s_data-x",
            "mine",
            "mine-1",
            "old",
            "s_all",
        ];
        own.names(&all.into())
    };
    assert_eq!(owned(&[]), ["s_data-0", "s_data-1", "mine", "s_all"]);
    assert_eq!(owned(&["b".to_owned()]), ["mine"]);
}

#[test]
fn a_misspelt_extension_is_named() {
    let mapped = project("a: {image: x, x-meros-orderd: true}", &Deployed::default());
    let warnings = &mapped.findings;
    assert!(warnings.contains("did you mean 'x-meros-ordered'"), "{warnings:?}");
}
