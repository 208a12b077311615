//! Projects in a cluster with a pool.

use meros_api::workload::App;
use serde_json::{Value, json};

use super::{Mapped, map, map_for};
use crate::{Deployed, Fabric, Selection};

const SHOP: &[u8] = b"
services:
  api: {image: x, networks: [front, back], ports: ['8000:80'], expose: [81], depends_on: [db]}
  db: {image: x, networks: {back: {aliases: [sql]}}, expose: [5432], ports: ['192.0.2.1:54:54']}
  migrate: {image: x, networks: [back, proxy], deploy: {mode: replicated-job}}
  plain: {image: x, pre_start: [{command: x}]}
  shared: {image: x, network_mode: bridge}
networks:
  front: {name: Edge.Net}
  back: {internal: true}
  proxy: {external: true}
";

fn pooled(file: &[u8]) -> Mapped {
    let mut deployed = Deployed::default();
    deployed.fabric = Some(Fabric::ClusterNetworks);
    map_for(&[("a.yaml", file)], &Selection::default(), &deployed)
}

fn fabric_after(mapped: &Mapped) -> Option<Fabric> {
    Deployed::of(mapped.members().iter()).fabric
}

#[test]
fn services_and_jobs_join_their_networks_and_only_published_ports_are_mapped() {
    let shop = pooled(SHOP);
    let names = |app: &App| Value::from_iter(app.networks.iter().map(|it| it.name.text()));
    assert_eq!(
        Value::from_iter(shop.apps.iter().map(names)),
        json!([["edge-net", "my_shop_back"], ["my_shop_back"], ["my_shop_default"], ["default"]])
    );
    let published = json!([{
        "containerPort": 80, "hostPort": 0, "protocol": "tcp", "networkNames": ["edge-net"],
        "labels": {"MEROS_PUBLISH": "8000"},
    }]);
    shop.assert_has("/container/portMappings", &published);
    shop.assert_has("/labels/MEROS_DNS_SEARCH", &json!("/my_shop_back,/edge-net"));
    shop.assert_has("/labels/MEROS_DNS_OWN_NAMES", &json!("db,sql"));
    assert_eq!(shop.apps[1].labels.of("MEROS_DNS_OWN_NAMES"), None);
    let (db, jobs) = (&shop.apps[1], &shop.jobs);
    assert_eq!(json!(db.container.port_mappings), json!([]));
    assert_eq!(db.labels.of("MEROS_DNS_ALIASES"), Some("/my_shop_back/db,/my_shop_back/sql"));
    assert_eq!(*jobs[0].task.docker.networks, ["my_shop_back", "proxy"]);
    assert_eq!(*jobs[1].task.docker.network, "my_shop_default");
    assert_eq!(shop.findings.lines().count(), 1, "{}", shop.findings);
    shop.assert_says("warning", "can't be limited to 192.0.2.1");
}

#[test]
fn a_project_keeps_what_connects_it() {
    let job = b"services: {a: {image: x, deploy: {mode: replicated-job}}}";
    for file in [SHOP, job] {
        assert_eq!(fabric_after(&pooled(file)), Some(Fabric::ClusterNetworks));
        assert_eq!(fabric_after(&map(&[("a.yaml", file)])), Some(Fabric::Bridges));
    }
    // These decide nothing, so they must be the same either way.
    let apart = b"services: {a: {image: x, network_mode: host}, b: {image: x, network_mode: none}}";
    assert_eq!(fabric_after(&pooled(apart)), None);
    assert_eq!(pooled(apart).group, map(&[("a.yaml", apart)]).group);
}

#[test]
fn the_networks_that_docker_has_itself_stand_for_their_modes() {
    let with = |networks: &str| {
        let defined = "{host: {external: true}, bridge: {external: true}, b: {name: default, internal: true}}";
        pooled(
            format!("services: {{a: {{image: x, networks: {networks}}}}}\nnetworks: {defined}")
                .as_bytes(),
        )
    };
    with("[host]").assert_has("/networks", &json!([{"mode": "host"}]));
    with("[bridge]").assert_has("/networks/0/name", &json!("default"));
    with("[host, default]").assert_says("error", "host can't be combined");
    with("[b]").assert_says("error", "can't be internal");
}

#[test]
fn a_domain_finds_its_login_app_and_its_page_in_the_project() {
    let text = "configs: {oops: {content: sorry}}\nservices:\n  gate: {image: nginx, expose: [80]}\n  \
        web: {image: nginx, x-meros-domains: [{name: a.test, login_app: gate, error_page: oops}]}";
    let mapped = pooled(text.as_bytes());
    mapped.assert_has("/container/portMappings/0/hostPort", &json!(0));
    let web = json!(mapped.apps[1]).to_string();
    assert!(web.contains("my_shop_oops"), "{web}");
}
