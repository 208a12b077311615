//! UPDATE_FRAMEWORK.

use serde_json::{Value, json};

use crate::http::list;
use crate::rule::{capabilities, framework, rule, with};
use crate::scheduler::Scheduler;

fn in_roles(roles: &[&str]) -> Value {
    json!({"roles": roles, "capabilities": capabilities(&["MULTI_ROLE"])})
}

/// An UPDATE_FRAMEWORK call with these fields.
fn update(scheduler: &Scheduler, fields: Value) -> Value {
    let info = with(framework(fields), json!({"id": {"value": scheduler.framework}}));
    json!({"type": "UPDATE_FRAMEWORK", "update_framework": {"framework_info": info}})
}

#[tokio::test]
async fn an_update_moves_a_framework_to_other_roles_with_its_offers() {
    rule(1, async |client| {
        let mut scheduler = client.subscribe(in_roles(&["a"])).await;
        let offer = scheduler.offer().await;
        assert_eq!(offer["allocation_info"]["role"], "a");
        let answer = scheduler.call(update(&scheduler, in_roles(&["b"]))).await;
        assert_eq!((answer.status, &*answer.body), (200, ""));
        let rescind = scheduler.event("RESCIND").await;
        assert_eq!(rescind["rescind"]["offer_id"], offer["id"]);
        let offers = scheduler.event("OFFERS").await;
        for offer in list(&offers["offers"]["offers"]) {
            assert_eq!(offer["allocation_info"]["role"], "b", "{offer}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_role_that_is_no_longer_suppressed_is_offered_refused_resources() {
    rule(1, async |client| {
        let mut scheduler = client.subscribe(in_roles(&["a"])).await;
        let mut suppress = update(&scheduler, in_roles(&["a"]));
        let offer = scheduler.offer().await;
        suppress["update_framework"]["suppressed_roles"] = json!(["a"]);
        assert_eq!(scheduler.call(suppress).await.status, 200);
        let decline = json!({"offer_ids": [offer["id"]], "filters": {"refuse_seconds": 10000}});
        scheduler.accepted(json!({"type": "DECLINE", "decline": decline})).await;
        assert_eq!(scheduler.call(update(&scheduler, in_roles(&["a"]))).await.status, 200);
        assert_eq!(scheduler.offer().await["agent_id"], offer["agent_id"]);
    })
    .await;
}

#[tokio::test]
async fn an_invalid_framework_update_is_refused_and_changes_nothing() {
    rule(1, async |client| {
        let mut scheduler = client.subscribe(in_roles(&["a"])).await;
        for fields in [
            json!({"user": "somebody-else"}),
            json!({"checkpoint": true}),
            json!({"principal": "somebody-else"}),
            json!({"roles": ["a b"]}),
            json!({"role": "b"}),
            json!({"id": {"value": "another"}}),
        ] {
            // The principal of a token takes the place of any other.
            if client.is_secure && fields["principal"].is_string() {
                continue;
            }
            let mut call = update(&scheduler, in_roles(&["b"]));
            let info = &mut call["update_framework"]["framework_info"];
            *info = with(info.clone(), fields.clone());
            let answer = scheduler.call(call).await;
            assert_eq!(answer.status, 400, "{fields}: {answer:?}");
        }
        let mut call = update(&scheduler, in_roles(&["b"]));
        call["update_framework"]["suppressed_roles"] = json!(["c"]);
        assert_eq!(scheduler.call(call).await.status, 400);
        assert_eq!(scheduler.offer().await["allocation_info"]["role"], "a");
    })
    .await;
}
