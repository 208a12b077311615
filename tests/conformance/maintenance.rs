//! Inverse offers. Scheduling maintenance changes a cluster, so these tests need one of their own.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use meros_proto::wire::Encoding;
use serde_json::{Value, json};

use crate::cluster::Roles;
use crate::rule::{Client, launch, subscription, task};

/// A schedule with maintenance of the only agent's machine in an hour.
fn schedule() -> Value {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is past 1970");
    let start = u64::try_from((now + Duration::from_secs(3_600)).as_nanos()).expect("this century");
    let machine = json!({"hostname": "127.0.0.1", "ip": "127.0.0.1"});
    json!({"windows": [{
        "machine_ids": [machine], "unavailability": {"start": {"nanoseconds": start}},
    }]})
}

#[tokio::test]
async fn frameworks_on_a_machine_with_scheduled_maintenance_get_inverse_offers() {
    if std::env::var_os("MESOS_MASTER").is_some() {
        return;
    }
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        let roles = Roles::start(1).await;
        let client = Client { master: roles.master.api.address, encoding, is_secure: false };
        let constraint = json!({
            "selector": {"pseudoattribute_type": "HOSTNAME"}, "predicate": {"exists": {}},
        });
        let group = json!({"attribute_constraints": [constraint]});
        let constraints = json!({"role_constraints": {"*": {"groups": [group]}}});
        let mut subscribe = subscription(json!({}));
        subscribe["subscribe"]["offer_constraints"] = constraints.clone();
        let mut scheduler = client.subscribe_by(&subscribe).await;
        let offer = scheduler.offer().await;
        assert!(offer["unavailability"].is_null(), "{offer}");
        scheduler.accepted(launch(&offer, &[task("t", &offer, "sleep 100", json!({}))])).await;
        scheduler.status_of("TASK_RUNNING").await;
        let schedule = schedule();
        roles.master.api.post("/maintenance/schedule", &schedule).await.expect(200);
        let event = scheduler.event("INVERSE_OFFERS").await;
        let asked = event["inverse_offers"]["inverse_offers"][0].clone();
        assert_eq!(asked["agent_id"], offer["agent_id"], "{asked}");
        assert_eq!(asked["unavailability"], schedule["windows"][0]["unavailability"], "{asked}");
        let offer = scheduler.offer().await;
        assert_eq!(offer["unavailability"], asked["unavailability"], "{offer}");
        let shown = roles.master.api.post("/api/v1", &json!({"type": "GET_FRAMEWORKS"})).await;
        let shown = shown.expect(200)["get_frameworks"]["frameworks"][0].clone();
        assert_eq!(shown["inverse_offers"], json!([asked]), "{shown}");
        assert_eq!(shown["offer_constraints"], constraints, "{shown}");
        let answer = json!({"inverse_offer_ids": [asked["id"]]});
        let call = json!({"type": "ACCEPT_INVERSE_OFFERS", "accept_inverse_offers": answer});
        scheduler.accepted(call).await;
        let status = roles.master.api.get("/maintenance/status").await;
        let told = &status["draining_machines"][0]["statuses"][0];
        assert_eq!(told["status"], "ACCEPT", "{status}");
        assert_eq!(told["framework_id"]["value"], scheduler.framework, "{status}");
        drop(scheduler);
        roles.stop().await;
    }
}
