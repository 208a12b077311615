//! The metrics for tools that add hosts.

use meros_test_kit::until;
use serde_json::json;

use super::{SIMULATED, start};

#[tokio::test]
async fn demand_is_unmet_as_far_as_its_quota_goes_until_a_host_is_added() {
    let (mut roles, marathon) = start(&SIMULATED).await;
    let master = crate::http::Api::new(roles.master.api.address);
    let unmet = async |expected: [f64; 5]| {
        until(&format!("unmet demand of {expected:?}"), async || {
            let all = master.get("/metrics/snapshot").await;
            let names = ["tasks", "cpus", "mem", "disk", "gpus"];
            let found = names.map(|name| all[format!("master/unmet_demand/{name}")].as_f64());
            if found == expected.map(Some) { Ok(()) } else { Err(format!("{found:?}")) }
        })
        .await;
    };
    let app = json!({
        "id": "/web/large", "role": "web", "cmd": "true", "portDefinitions": [],
        "instances": 5, "cpus": 3, "mem": 100, "disk": 10,
    });
    marathon.api.post("/v2/apps", &app).await.expect(201);
    unmet([4.0, 12.0, 400.0, 40.0, 0.0]).await;
    let set = roles.run(&marathon.address(), "quota set web --limit cpus:10").ended().await;
    assert_eq!(set.code, Some(0), "{set:?}");
    unmet([2.0, 6.0, 200.0, 20.0, 0.0]).await;
    roles.agents.push(roles.agent(2, &["--simulate", "2", SIMULATED[2], SIMULATED[3]]).await);
    crate::marathon::running(&marathon.api, "/web/large", 3).await;
    unmet([0.0; 5]).await;
    marathon.stop().await;
    roles.stop().await;
}
