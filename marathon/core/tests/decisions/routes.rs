//! The routes of apps, marathon-lb's labels, and the requests of canaries.

use std::time::Duration;

use meros_marathon_core::apps::{PortDefinition, Protocol, Rollout, RunSpec, Share, Traffic};
use meros_marathon_core::autoscaler::{Answers, Measurement, Usage};
use meros_marathon_core::deployment::Pause;
use meros_marathon_core::input::{Input, RootChange};
use meros_objects::kinds::route::{Canary, Route, Rule};
use meros_objects::{Key, Object};
use serde_json::json;

use crate::world::{World, app, changed, id};

const MINUTE: Duration = Duration::from_secs(60);

pub(crate) fn routed(domain: &str, instances: u32) -> RunSpec {
    RunSpec {
        routes: vec![Rule { domains: vec![domain.into()], ..Rule::default() }],
        ..app("/a", instances)
    }
}

pub(crate) fn routes(world: &World) -> Vec<Route> {
    world.objects.table.list("route", None).filter_map(|it| it.spec()).collect()
}

/// An update that waits with one new instance, which gets `percent` of the requests.
pub(crate) fn with_canary(spec: RunSpec, percent: u32, rolls_back: bool) -> RunSpec {
    let traffic = Traffic { percents: vec![percent], max_error_ratio: Some(0.1), min_requests: 20 };
    let rollout = Rollout { steps: vec![Share::Count(1)], rolls_back, ..Rollout::default() };
    RunSpec { rollout: Some(rollout), traffic: Some(traffic.into()), ..changed(spec, 1) }
}

pub(crate) fn resume(world: &mut World) {
    let id = world.view().deployments[0].plan.id.clone();
    world.ask(|reply| Input::ResumeDeployment { reply, id });
}

fn deployed() -> World {
    let mut world = World::new(1, 3);
    world.put(routed("a.test", 3)).unwrap();
    world.run_for(MINUTE);
    world
}

fn canary(world: &World) -> Option<Canary> {
    routes(world)[0].backends[0].canary.clone()
}

pub(crate) fn report(world: &mut World, revision: &str, requests: u64, errors: u64) {
    assert!(world.interests[&id("/a")].needs_usage);
    let usage =
        Usage { canary: Some((revision.into(), Answers { requests, errors })), ..Usage::default() };
    world.batch(vec![Input::Measured(id("/a"), Measurement::Usage(Ok(usage)))]);
}

#[test]
fn a_route_follows_its_app_is_repaired_and_leaves_those_of_others_alone() {
    let mut world = deployed();
    let first = Object::clone(world.objects.table.list("route", None).next().unwrap());
    world.put(routed("b.test", 3)).unwrap();
    world.run_for(MINUTE);
    assert_eq!((world.master.launched.len(), world.view().history_of(&id("/a")).len()), (3, 1));
    world.objects.put(first.clone());
    world.objects.put(Object { key: Key::of::<Route>("default", "copy"), ..first.clone() });
    world.run_for(MINUTE);
    let domains = |world: &World| {
        Vec::from_iter(routes(world).iter().map(|it| it.rules[0].domains.join(",")))
    };
    assert_eq!(domains(&world), ["b.test", "a.test"]);

    world.objects.drops_routes = true;
    world.change(RootChange::DeleteApp(id("/a")), false).unwrap();
    world.run_for(MINUTE);
    world.restart();
    world.objects.drops_routes = false;
    world.run_for(MINUTE);
    assert_eq!(domains(&world), ["a.test"], "a new leader finds what is left over");

    let mut taken = first;
    taken.spec["owner"] = json!("");
    world.objects.put(taken);
    world.put(routed("c.test", 1)).unwrap();
    world.run_for(MINUTE);
    assert_eq!(domains(&world), ["a.test", "a.test"]);
    assert!(world.view().route_problems[&id("/a")].contains("another owner"));
}

#[test]
fn a_canary_starts_after_its_route_and_has_its_share_only_while_it_waits() {
    let mut world = deployed();
    world.objects.drops_routes = true;
    let update = world.put(with_canary(routed("a.test", 3), 5, false)).unwrap();
    world.run_for(MINUTE);
    world.restart();
    world.run_for(MINUTE);
    assert_eq!(world.master.launched.len(), 3);
    world.objects.drops_routes = false;
    world.run_for(2 * MINUTE);
    let task = world.calls.iter().flat_map(|it| it.tasks()).last().unwrap();
    let revision =
        task.discovery.as_ref().unwrap().labels.as_ref().unwrap().labels[0].value().to_owned();
    assert_eq!(canary(&world), Some(Canary { revision, percent: Some(5) }));

    world.put(with_canary(routed("a.test", 3), 20, false)).unwrap();
    world.restart();
    world.run_for(MINUTE);
    assert_eq!((canary(&world).unwrap().percent, world.master.launched.len()), (Some(20), 4));
    assert_eq!(world.view().deployments[0].plan.id, update.deployment);
    assert!(
        world.put(with_canary(routed("a.test", 4), 30, false)).is_err(),
        "scaling is still locked"
    );

    resume(&mut world);
    assert_eq!(canary(&world).unwrap().percent, None);
    world.run_for(MINUTE);
    assert_eq!((canary(&world), world.interests.len()), (None, 0));
}

#[test]
fn errors_of_a_canary_roll_its_update_back_but_not_a_later_change_of_routes() {
    let mut world = deployed();
    world.put(with_canary(routed("a.test", 3), 5, true)).unwrap();
    world.put(with_canary(routed("b.test", 3), 5, true)).unwrap();
    world.run_for(MINUTE);
    let revision = canary(&world).unwrap().revision;
    report(&mut world, "an earlier one", 900, 900);
    report(&mut world, &revision, 19, 3);
    report(&mut world, &revision, 30, 3);
    assert_eq!(world.view().revisions_of(&id("/a")).pause(), Some(&Pause::Approval));
    // From a new master.
    report(&mut world, &revision, 1, 1);
    assert_eq!(canary(&world), Some(Canary { revision, percent: Some(0) }));
    world.run_for(MINUTE);
    assert_eq!(Vec::from_iter(world.running("/a").iter().map(|it| it.spec.env.len())), [0; 3]);
    assert_eq!((canary(&world), &*routes(&world)[0].rules[0].domains[0]), (None, "b.test"));
    let view = world.view();
    assert_eq!(
        view.rollback_of(&view.root.apps[&id("/a")]),
        Some("4 of 31 requests to the new instances failed")
    );
}

#[test]
fn a_failed_canary_gets_no_requests_until_its_errors_are_forgiven() {
    let mut world = deployed();
    world.put(with_canary(routed("a.test", 3), 5, false)).unwrap();
    world.run_for(MINUTE);
    let revision = canary(&world).unwrap().revision;
    report(&mut world, &revision, 20, 20);
    world.run_for(MINUTE);
    assert_eq!(canary(&world).unwrap().percent, Some(0));
    resume(&mut world);
    for requests in [50, 80] {
        report(&mut world, &revision, requests, 20);
        world.restart();
        world.run_for(MINUTE);
        assert_eq!(canary(&world).unwrap().percent, Some(5));
    }
}

fn labelled(labels: &[(&str, &str)]) -> RunSpec {
    let all = [("0_VHOST", "A.test, b.test")].iter().chain(labels);
    RunSpec {
        labels: all.map(|it| (format!("HAPROXY_{}", it.0), it.1.into())).collect(),
        ..app("/a", 1)
    }
}

#[test]
fn the_labels_of_marathon_lb_become_rules() {
    let plain = json!({"domains": ["a.test", "b.test"], "groups": ["*"], "redirectToHttps": false});
    for (labels, more) in [
        (&[][..], json!({})),
        (&[("GROUP", "a,b")], json!({"groups": ["a", "b"]})),
        (
            &[("GROUP", "a"), ("0_GROUP", "c"), ("0_BACKEND_WEIGHT", "-2")],
            json!({"groups": ["c"], "priority": -2}),
        ),
        (
            &[("0_PATH", "-i /a /b")],
            json!({"paths": ["/a", "/b"], "ignoreCase": true, "partialSegments": true, "priority": 1}),
        ),
        (
            &[("0_STICKY", "Y"), ("0_USE_HSTS", "t"), ("0_REDIRECT_TO_HTTPS", "True")],
            json!({"sticky": true, "hsts": true, "redirectToHttps": true}),
        ),
        (
            &[("0_HTTP_BACKEND_PROXYPASS_PATH", "/a/"), ("0_HTTP_BACKEND_REDIR", "/b")],
            json!({"stripPrefix": "/a", "redirectRoot": "/b"}),
        ),
        (
            &[("0_BACKEND_NETWORK_ALLOWED_ACL", "10.0.0.0/8 ::1")],
            json!({"allow": ["10.0.0.0/8", "::1"]}),
        ),
    ] {
        let (spec, mut rule) = (labelled(labels), plain.as_object().unwrap().clone());
        rule.extend(more.as_object().unwrap().clone());
        assert_eq!((json!(spec.gateway_rules()), spec.label_notes()), (json!([rule]), vec![]));
    }
    assert_eq!(labelled(&[("0_ENABLED", "false")]).gateway_rules(), []);
}

#[test]
fn a_label_without_effect_is_named_and_one_that_guards_leaves_the_rule_out() {
    for (label, value, rules, says) in [
        ("0_BACKEND_HEAD", "backend {backend}", 1, "HAPROXY_0_BACKEND_HEAD has no effect"),
        ("0_BACKEND_WEIGHT", "high", 1, "WEIGHT has no effect"),
        ("DEPLOYMENT_GROUP", "a", 1, "DEPLOYMENT_GROUP has no effect"),
        ("7_VHOST", "c.test", 1, "no TCP port with the index 7"),
        ("0_AUTH", "realm:user:$y$j9T$salt$hash", 0, "kind of hash isn't supported"),
        ("0_BACKEND_HTTP_OPTIONS", r"http-request deny\n", 0, "may restrict"),
        ("0_BACKEND_NETWORK_ALLOWED_ACL", "office.test", 0, "neither an address"),
        ("0_PATH", "-m reg ^/a", 0, "is no path"),
        ("0_MODE", "tcp", 0, "only HTTP"),
    ] {
        let spec = labelled(&[(label, value)]);
        assert_eq!(spec.gateway_rules().len(), rules, "{label}");
        assert!(spec.label_notes()[0].contains(says), "{:?}", spec.label_notes());
    }
}

#[test]
fn an_update_that_is_undone_leaves_the_login_that_it_has_brought() {
    let mut world = deployed();
    let mut protected = with_canary(routed("a.test", 3), 10, false);
    protected.routes[0].login = serde_json::from_value(json!({"secret": "pw"})).unwrap();
    world.put(protected.clone()).unwrap();
    world.run_for(MINUTE);
    let deployment = world.view().deployments[0].plan.id.clone();
    world.ask(|reply| Input::CancelDeployment {
        caller: Default::default(),
        reply,
        id: deployment,
        force: false,
    });
    world.run_for(MINUTE);
    assert_eq!(world.view().root.apps[&id("/a")].cmd, routed("a.test", 3).cmd);
    assert_eq!(routes(&world)[0].rules, protected.routes);
}

#[test]
fn a_rollback_to_fewer_ports_opens_no_domain() {
    let rule = |domain: &str, port: u16, is_guarded: bool| -> Rule {
        let login = is_guarded.then(|| json!({"secret": "pw"}));
        serde_json::from_value(json!({"domains": [domain], "portIndex": port, "login": login}))
            .unwrap()
    };
    let earlier = RunSpec { routes: vec![rule("a.test", 0, false)], ..app("/a", 1) };
    for present in [
        vec![rule("a.test", 1, true)],
        vec![rule("a.test", 0, true), rule("b.test", 1, false)],
        vec![rule("b.test", 1, true)],
    ] {
        let current = RunSpec { routes: present, ..earlier.clone() };
        assert_eq!(earlier.with_live_settings_of(&current).routes, [rule("a.test", 0, true)]);
    }
}

#[test]
fn no_task_runs_with_a_port_that_goes_around_the_login_of_a_users_route() {
    let with_label = |key: &str, value: &str| {
        let labels = [(key.to_owned(), value.to_owned())].into();
        let port = PortDefinition { port: 0, name: None, protocol: Protocol::Tcp, labels };
        RunSpec { ports: vec![port], ..app("/a", 1) }
    };
    for (spec, is_marked, runs) in [
        (with_label("MEROS_PUBLISH", "8000"), true, false),
        (with_label("a", "b"), true, false),
        (with_label("MEROS_PRIVATE", "true"), true, true),
        (with_label("MEROS_PRIVATE", "false"), true, true),
        (with_label("MEROS_PUBLISH", "8000"), false, true),
    ] {
        // The task is launched before Marathon hears of the route.
        let mut world = World::new(1, 3);
        world.put(spec).unwrap();
        world.run_for(MINUTE);
        let rules = json!([{"domains": ["a.test"], "allow": ["10.0.0.0/8"]}]);
        let spec = json!({"rules": rules, "backends": [{"app": "/a"}]});
        let mut route =
            Object { key: Key::of::<Route>("default", "own"), spec, ..Object::default() };
        if is_marked {
            Route::set_closed_ports(&mut route);
        }
        world.objects.put(route.clone());
        world.run_for(10 * MINUTE);
        assert_eq!((world.running("/a").len(), world.master.launched.len()), (runs.into(), 1));
        let why = format!("{:?}", world.blockers("/a"));
        assert_eq!(why.contains("of the route own"), !runs, "{why}");

        route.spec["rules"][0]["allow"] = json!([]);
        world.objects.put(route);
        world.run_for(MINUTE);
        assert_eq!(world.running("/a").len(), 1);
    }
}
