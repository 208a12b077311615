//! Samples of what tasks use: from agents to the leader, and on to frameworks, the history and `top`.

mod demand;
mod history;
mod quotas;
mod rights;
mod samples;

use futures_util::stream;
use meros_link::usage::usage_client::UsageClient;
use meros_link::usage::{AppKey, AppUsage, UsageUpdate, WatchRequest};
use meros_test_kit::{until, within_patience};
use serde_json::Value;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

use crate::cluster::{Role, Roles, registered};
use crate::home::Home;
use crate::http::{Api, list};

const INTERVAL: [&str; 2] = ["--usage-interval", "300ms"];
const SIMULATED: [&str; 4] = ["--simulate", "1", "--resources", "cpus:4;mem:2048;disk:1024"];

/// A master, an agent with these arguments, and Marathon.
async fn start(agent: &[&str]) -> (Roles, Role) {
    let mut roles = Roles::with_master(Home::new(), &INTERVAL).await;
    roles.agents.push(roles.agent(1, agent).await);
    let marathon = roles.marathon().await;
    registered(&roles.master.api, 1).await;
    crate::cluster::subscribed(&roles.master.api).await;
    (roles, marathon)
}

async fn connect(master: &Api) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{}", master.address));
    endpoint.expect("a URL").connect().await.expect("it listens")
}

struct Watcher(Streaming<UsageUpdate>);

impl Watcher {
    /// Watches an app of Marathon. An empty `authorization` is left out.
    async fn open(
        master: &Api,
        authorization: &str,
        namespace: &str,
        app: &str,
    ) -> Result<Self, Status> {
        let key =
            AppKey { namespace: namespace.into(), framework: "marathon".into(), app: app.into() };
        let mut request = tonic::Request::new(stream::iter([WatchRequest { apps: vec![key] }]));
        if !authorization.is_empty() {
            request.metadata_mut().insert("authorization", authorization.parse().expect("ASCII"));
        }
        Ok(Self(UsageClient::new(connect(master).await).watch(request).await?.into_inner()))
    }

    async fn until(&mut self, what: &str, holds: impl Fn(&AppUsage) -> bool) -> AppUsage {
        until(what, async || {
            let update = within_patience("an update", self.0.message()).await;
            let usage = update.expect("no error").expect("no end").apps.remove(0);
            if holds(&usage) { Ok(usage) } else { Err(format!("{usage:?}")) }
        })
        .await
    }
}

/// The values of a series, without its gaps.
fn values(history: &Value, name: &str) -> Vec<f64> {
    list(&history["series"][name]).iter().filter_map(Value::as_f64).collect()
}

/// Waits until the sum of a series is above `least`.
async fn recorded(master: &Api, query: &str, name: &str, least: f64) -> Value {
    until(&format!("{name} of '{query}'"), async || {
        let history = master.get(&format!("/usage/history?{query}")).await;
        if values(&history, name).iter().sum::<f64>() > least { Ok(history) } else { Err(history) }
    })
    .await
}
