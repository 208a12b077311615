//! Operations on reservations and volumes, and their status updates.

use serde_json::{Value, json};

use crate::http::{list, text};
use crate::rule::{Client, capabilities, rule, scalar, with};
use crate::scheduler::Scheduler;

/// A framework with the capability RESERVATION_REFINEMENT.
async fn refined(client: Client, role: &str) -> Scheduler {
    let known = capabilities(&["RESERVATION_REFINEMENT"]);
    client.subscribe(json!({"role": role, "capabilities": known})).await
}

fn reserved(name: &str, value: f64, role: &str) -> Value {
    with(scalar(name, value), json!({"reservations": [{"type": "DYNAMIC", "role": role}]}))
}

fn volume(id: &str, megabytes: f64, role: &str) -> Value {
    let disk = json!({"persistence": {"id": id}, "volume": {"container_path": "v", "mode": "RW"}});
    with(reserved("disk", megabytes, role), json!({"disk": disk}))
}

fn reserve(id: &str, resource: Value) -> Value {
    json!({"type": "RESERVE", "id": {"value": id}, "reserve": {"resources": [resource]}})
}

fn unreserve(id: &str, resource: Value) -> Value {
    json!({"type": "UNRESERVE", "id": {"value": id}, "unreserve": {"resources": [resource]}})
}

async fn accept(scheduler: &Scheduler, offer: &Value, operations: &[Value]) {
    scheduler
        .accepted(json!({"type": "ACCEPT", "accept": {
            "offer_ids": [offer["id"]], "operations": operations,
            "filters": {"refuse_seconds": 0},
        }}))
        .await;
}

/// Waits for the next operation status, and acknowledges it if necessary.
async fn next_operation_status(scheduler: &mut Scheduler) -> Value {
    let event = scheduler.event("UPDATE_OPERATION_STATUS").await;
    let status = event["update_operation_status"]["status"].clone();
    if status["uuid"].is_object() {
        let call = json!({"type": "ACKNOWLEDGE_OPERATION_STATUS", "acknowledge_operation_status": {
            "agent_id": status["agent_id"], "operation_id": status["operation_id"],
            "uuid": status["uuid"]["value"],
        }});
        scheduler.accepted(call).await;
    }
    status
}

/// Waits for an offer with or without a reservation.
async fn offer_with_reservation(scheduler: &mut Scheduler, wanted: bool) -> Value {
    loop {
        let offer = scheduler.offer().await;
        let mut resources = list(&offer["resources"]).iter();
        if resources.any(|one| !list(&one["reservations"]).is_empty()) == wanted {
            return offer;
        }
    }
}

#[tokio::test]
async fn reserved_resources_belong_to_their_role_until_they_are_unreserved() {
    rule(1, async |client| {
        let mut scheduler = refined(client, "db").await;
        let offer = scheduler.offer().await;
        accept(&scheduler, &offer, &[reserve("r", reserved("cpus", 0.5, "db"))]).await;
        let status = next_operation_status(&mut scheduler).await;
        assert_eq!(
            (&status["operation_id"]["value"], &status["state"]),
            (&json!("r"), &json!("OPERATION_FINISHED"))
        );
        assert!(status["uuid"].is_object(), "to be acknowledged: {status}");
        let offer = offer_with_reservation(&mut scheduler, true).await;
        let operations = [unreserve("u", reserved("cpus", 0.5, "db"))];
        accept(&scheduler, &offer, &operations).await;
        assert_eq!(next_operation_status(&mut scheduler).await["state"], "OPERATION_FINISHED");
        offer_with_reservation(&mut scheduler, false).await;
    })
    .await;
}

#[tokio::test]
async fn an_operation_can_use_the_results_of_earlier_ones() {
    rule(1, async |client| {
        let mut scheduler = refined(client, "db").await;
        let offer = scheduler.offer().await;
        let task = crate::rule::task(
            "t",
            &offer,
            "echo kept > v/file",
            json!({
                "resources": [scalar("cpus", 0.1), scalar("mem", 32.0), volume("data", 8.0, "db")],
            }),
        );
        let create = json!({"type": "CREATE", "create": {"volumes": [volume("data", 8.0, "db")]}});
        let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
        accept(&scheduler, &offer, &[reserve("r", reserved("disk", 8.0, "db")), create, launch])
            .await;
        scheduler.status_of("TASK_FINISHED").await;
        let offer = offer_with_reservation(&mut scheduler, true).await;
        let destroy =
            json!({"type": "DESTROY", "destroy": {"volumes": [volume("data", 8.0, "db")]}});
        accept(&scheduler, &offer, &[destroy, unreserve("u", reserved("disk", 8.0, "db"))]).await;
        offer_with_reservation(&mut scheduler, false).await;
    })
    .await;
}

#[tokio::test]
async fn a_volume_that_gets_another_size_keeps_its_data_and_is_in_the_next_offer() {
    rule(1, async |client| {
        let mut scheduler = refined(client, "db").await;
        let task = |offer: &Value, id: &str, command: &str, megabytes: f64| {
            let volume = volume("data", megabytes, "db");
            let resources = json!([scalar("cpus", 0.1), scalar("mem", 32.0), volume]);
            let task = crate::rule::task(id, offer, command, json!({"resources": resources}));
            json!({"type": "LAUNCH", "launch": {"task_infos": [task]}})
        };
        let grow = json!({"type": "GROW_VOLUME", "id": {"value": "g"}, "grow_volume": {
            "volume": volume("data", 8.0, "db"), "addition": reserved("disk", 4.0, "db"),
        }});
        let shrink = json!({"type": "SHRINK_VOLUME", "id": {"value": "s"}, "shrink_volume": {
            "volume": volume("data", 12.0, "db"), "subtract": {"value": 6.0},
        }});
        let offer = scheduler.offer().await;
        let create = json!({"type": "CREATE", "create": {"volumes": [volume("data", 8.0, "db")]}});
        let write = task(&offer, "write", "echo kept > v/file", 8.0);
        let reserve = reserve("r", reserved("disk", 12.0, "db"));
        accept(&scheduler, &offer, &[reserve, create, write]).await;
        scheduler.status_of("TASK_FINISHED").await;

        let offer = offer_with_reservation(&mut scheduler, true).await;
        let early = task(&offer, "early", "true", 12.0);
        accept(&scheduler, &offer, &[grow, early]).await;
        scheduler.status_of("TASK_ERROR").await;
        let offer = offer_with_reservation(&mut scheduler, true).await;
        accept(&scheduler, &offer, &[shrink]).await;
        let offer = offer_with_reservation(&mut scheduler, true).await;
        let read = task(&offer, "read", "grep kept v/file", 6.0);
        accept(&scheduler, &offer, &[read]).await;
        scheduler.status_of("TASK_FINISHED").await;

        let offer = offer_with_reservation(&mut scheduler, true).await;
        let destroy =
            json!({"type": "DESTROY", "destroy": {"volumes": [volume("data", 6.0, "db")]}});
        accept(&scheduler, &offer, &[destroy, unreserve("u", self::reserved("disk", 12.0, "db"))])
            .await;
        offer_with_reservation(&mut scheduler, false).await;
    })
    .await;
}

#[tokio::test]
async fn an_invalid_operation_is_an_error_without_a_uuid() {
    rule(1, async |client| {
        let mut scheduler = refined(client, "db").await;
        for operation in [
            reserve("x", reserved("cpus", 0.5, "*")),
            reserve("x", reserved("cpus", 0.5, "another")),
            reserve("x", reserved("cpus", 1e6, "db")),
            reserve("x", scalar("cpus", 0.5)),
            unreserve("x", reserved("cpus", 0.5, "db")),
            json!({"type": "CREATE", "id": {"value": "x"}, "create": {"volumes": [scalar("disk", 1.0)]}}),
            json!({"type": "DESTROY", "id": {"value": "x"},
                "destroy": {"volumes": [volume("none", 1.0, "db")]}}),
        ] {
            let offer = scheduler.offer().await;
            accept(&scheduler, &offer, std::slice::from_ref(&operation)).await;
            let status = next_operation_status(&mut scheduler).await;
            assert_eq!(status["state"], "OPERATION_ERROR", "{operation}: {status}");
            assert_eq!(status["operation_id"]["value"], "x", "{status}");
            assert!(status["uuid"].is_null(), "{status}");
            assert!(!text(&status["message"]).is_empty(), "{status}");
        }
    })
    .await;
}

#[tokio::test]
async fn an_operation_that_nobody_knows_is_unknown() {
    rule(1, async |client| {
        let mut scheduler = refined(client, "db").await;
        let offer = scheduler.offer().await;
        for agent in [offer["agent_id"].clone(), json!({"value": "another"}), Value::Null] {
            let asked = json!({"operation_id": {"value": "never-was"}, "agent_id": agent});
            let call = json!({"operations": [asked]});
            let call = json!({"type": "RECONCILE_OPERATIONS", "reconcile_operations": call});
            scheduler.accepted(call).await;
            let status = next_operation_status(&mut scheduler).await;
            assert_eq!(status["state"], "OPERATION_UNKNOWN", "{agent}: {status}");
            assert!(status["uuid"].is_null(), "{status}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_shared_volume_is_offered_while_it_is_used_and_destroyed_only_afterwards() {
    rule(1, async |client| {
        let known = capabilities(&["RESERVATION_REFINEMENT", "SHARED_RESOURCES"]);
        let mut scheduler = client.subscribe(json!({"role": "db", "capabilities": known})).await;
        let shared = with(volume("data", 8.0, "db"), json!({"shared": {}}));
        let resources = json!({"resources": [scalar("cpus", 0.1), scalar("mem", 32.0), shared]});
        let launch = |id, offer: &Value, command| {
            let task = crate::rule::task(id, offer, command, resources.clone());
            json!({"type": "LAUNCH", "launch": {"task_infos": [task]}})
        };
        let destroy =
            |id| json!({"type": "DESTROY", "id": {"value": id}, "destroy": {"volumes": [shared]}});

        let offer = scheduler.offer().await;
        let create = json!({"type": "CREATE", "create": {"volumes": [shared]}});
        let [a, b] =
            ["a", "b"].map(|id| launch(id, &offer, "until [ -e v/go ]; do sleep 0.1; done"));
        let reserve =
            json!({"type": "RESERVE", "reserve": {"resources": [reserved("disk", 8.0, "db")]}});
        accept(&scheduler, &offer, &[reserve, create, a, b, destroy("early")]).await;
        assert_eq!(next_operation_status(&mut scheduler).await["state"], "OPERATION_ERROR");

        let offer = offer_with_reservation(&mut scheduler, true).await;
        accept(&scheduler, &offer, &[launch("c", &offer, "touch v/go")]).await;
        for _ in 0..3 {
            scheduler.status_of("TASK_FINISHED").await;
        }
        let offer = offer_with_reservation(&mut scheduler, true).await;
        accept(&scheduler, &offer, &[destroy("late"), unreserve("u", reserved("disk", 8.0, "db"))])
            .await;
        assert_eq!(next_operation_status(&mut scheduler).await["state"], "OPERATION_FINISHED");
    })
    .await;
}
