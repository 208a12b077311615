//! What one app answers at, another can't take.

use std::sync::Arc;

use meros_marathon_core::apps::{Protocol, RunSpec};
use meros_marathon_core::input::{Expect, PutApp, RootChange};
use meros_objects::kinds::route::Rule;

use crate::world::{World, app, changed, put};

/// `settings` are labels of its port or, with marathon-lb's prefix, of itself; or `udp`; or a domain with a path.
fn reached(name: &str, settings: &str) -> RunSpec {
    let mut spec = app(name, 1);
    for setting in settings.split_whitespace() {
        match setting.split_once('=') {
            Some((key, value)) if key.starts_with("HAPROXY") => {
                spec.labels.insert(key.into(), value.into());
            }
            Some((key, value)) => _ = spec.ports[0].labels.insert(key.into(), value.into()),
            None if setting == "udp" => spec.ports[0].protocol = Protocol::Udp,
            None => {
                let (domain, path) = setting.split_at(setting.find('/').unwrap_or(setting.len()));
                let paths = Vec::from_iter((!path.is_empty()).then(|| path.to_owned()));
                spec.routes.push(Rule { domains: vec![domain.into()], paths, ..Rule::default() });
            }
        }
    }
    spec
}

#[test]
fn an_address_of_another_app_is_refused_unless_both_share_it() {
    let (port, shared) = ("MEROS_PUBLISH=8000", "MEROS_PUBLISH=8000 MEROS_LB_WEIGHT=1");
    let blue_green = "VIP_0=web:80 HAPROXY_DEPLOYMENT_GROUP=web";
    let taken = Some("port 8000/tcp of /new is taken: /old has it");
    for (old, new, refusal) in [
        ("MEROS_PUBLISH=81,8000", port, taken),
        (port, shared, taken),
        (shared, port, taken),
        (shared, shared, None),
        (shared, "MEROS_PUBLISH_LOCAL=8000 MEROS_LB_WEIGHT=1", Some("on all addresses")),
        ("MEROS_PUBLISH_LOCAL=8000", port, Some("on 127.0.0.1")),
        (port, "MEROS_PUBLISH=8001", None),
        (port, "MEROS_PUBLISH=8000 udp", None),
        ("VIP_0=/web:80", "VIP_1=web:80", Some("the virtual address web:80 of /new")),
        ("VIP_0=/web:80", "VIP_0=/web:81", None),
        (blue_green, blue_green, None),
        ("a.test", "a.test/", Some("the domain a.test of /new is taken")),
        ("a.test/api", "b.test a.test/api", Some("the domain a.test/api of /new")),
        ("a.test", "a.test/api", None),
        ("HAPROXY_GROUP=a HAPROXY_0_VHOST=a.test", "a.test", Some("the domain a.test")),
        ("HAPROXY_GROUP=a HAPROXY_0_VHOST=a.test", "HAPROXY_GROUP=a HAPROXY_0_VHOST=a.test", None),
    ] {
        let mut world = World::new(1, 3);
        world.put(reached("/old", old)).unwrap();
        let said = world.put(reached("/new", new)).err().map(|error| format!("{error:?}"));
        assert_eq!(said.is_some(), refusal.is_some(), "{old}, then {new}: {said:?}");
        let said = said.unwrap_or_default();
        assert!(said.contains(refusal.unwrap_or_default()), "{said}");
        assert_eq!(world.view().root.apps.len(), if refusal.is_some() { 1 } else { 2 });
    }
}

#[test]
fn apps_that_share_a_port_stay_changeable() {
    let mut world = World::new(1, 3);
    for name in ["/a", "/b"] {
        world.put(reached(name, "MEROS_PUBLISH=8000 MEROS_LB_WEIGHT=1")).unwrap();
    }
    for nth in 0..4 {
        let spec = reached(["/a", "/b"][nth % 2], "MEROS_PUBLISH=8000");
        world.change(put(changed(spec, nth)), true).unwrap();
    }
    assert!(world.change(put(reached("/c", "MEROS_PUBLISH=8000")), true).is_err());
}

#[test]
fn a_preview_is_refused_unless_it_is_forced_and_one_request_can_move_a_port() {
    let mut world = World::new(1, 3);
    world.put(reached("/old", "MEROS_PUBLISH=8000")).unwrap();
    world.run_until_deployed();
    let [old, new] = [reached("/old", ""), reached("/new", "MEROS_PUBLISH=8000")]
        .map(|spec| PutApp { spec: Arc::new(spec), expect: Expect::Any });
    for is_forced in [false, true] {
        let previewed = world.change(RootChange::PreviewApps(vec![new.clone()]), is_forced);
        assert_eq!(previewed.is_ok(), is_forced);
    }
    world.change(RootChange::PutApps(vec![new, old]), false).unwrap();
}
