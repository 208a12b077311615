//! Definitions that come back as Marathon, or a client of it, has shown them.

use meros_marathon_core::apps::{Limit, RunSpec, UnreachableStrategy};
use serde_json::{Value, json};

use super::bodies::{created, updated, with};
use crate::api::model::app_view::AppView;

#[test]
fn marathons_default_strategies_give_way_to_those_of_an_external_volume() {
    let dvdi = json!({"name": "db", "provider": "dvdi", "options": {"dvdi/driver": "rexray"}});
    let csi = |mode: &str| {
        let capability = json!({"accessType": "mount", "accessMode": mode});
        json!({"name": "db", "provider": "csi", "options": {"pluginName": "ebs", "capability": capability}})
    };
    for (external, upgrade) in [
        (dvdi, (0.5, 0.0)),
        (csi("SINGLE_NODE_WRITER"), (0.5, 0.0)),
        (csi("MULTI_NODE_MULTI_WRITER"), (1.0, 1.0)),
    ] {
        let volume = json!({"containerPath": "data", "mode": "RW", "external": external});
        let mut body = with("container", json!({"type": "MESOS", "volumes": [volume]}));
        body["unreachableStrategy"] = json!({"inactiveAfterSeconds": 0, "expungeAfterSeconds": 0});
        body["upgradeStrategy"] = json!({"minimumHealthCapacity": 1, "maximumOverCapacity": 1});
        let app = created(&body).expect("Marathon shows it so");
        assert_eq!(app.unreachable, UnreachableStrategy::Disabled);
        assert_eq!(
            (app.upgrade.minimum_health_capacity, app.upgrade.maximum_over_capacity),
            upgrade
        );
        assert_eq!(updated(&app, &body).as_ref(), Ok(&app));
    }
}

#[test]
fn what_marathon_1_4_shows_beside_the_fields_that_count_is_accepted() {
    let mut body = with("fetch", json!([{"uri": "http://a/b", "executable": true}]));
    body["container"] = json!({"docker": {"image": "nginx", "network": "USER"}});
    body["ipAddress"] = json!({"networkName": "overlay"});
    let expected = created(&body).expect("it is valid");
    body["uris"] = json!(["http://a/b"]);
    body["ipAddress"]["discovery"] = json!({"ports": []});
    assert_eq!(created(&body), Ok(expected));
}

#[test]
fn a_compose_service_without_limits_shows_none_and_keeps_none() {
    let shown = |app: &RunSpec| json!(AppView::new(app).without_implied_limits(app));
    let mut body = with("labels", json!({"MEROS_COMPOSE_SERVICE": "a"}));
    body["resourceLimits"] = json!({"cpus": "unlimited", "mem": "unlimited"});
    let app = created(&body).expect("it is valid");
    assert_eq!(shown(&app)["resourceLimits"], Value::Null);
    assert_eq!(json!(AppView::new(&app))["resourceLimits"], body["resourceLimits"]);
    assert_eq!(created(&shown(&app)).as_ref(), Ok(&app));
    assert_eq!(updated(&app, &json!({"instances": 2})).expect("it is valid").limits, app.limits);

    let limited = updated(&app, &json!({"resourceLimits": {"cpus": 2}})).expect("it is valid");
    assert_eq!(limited.limits.mem, Some(Limit::Unlimited));
    assert_eq!(shown(&limited)["resourceLimits"], json!({"cpus": 2, "mem": "unlimited"}));
    // Earlier releases cleared them in a partial update.
    let cleared = RunSpec { limits: Default::default(), ..app };
    assert_eq!(updated(&cleared, &shown(&cleared)).as_ref(), Ok(&cleared));

    body["labels"] = json!({});
    let other = created(&body).expect("it is valid");
    assert_eq!(shown(&other)["resourceLimits"], body["resourceLimits"]);
}
