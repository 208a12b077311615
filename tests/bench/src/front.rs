//! What authentication, TLS and forwarding add to a request.
//!
//! Two clusters of three masters, an agent and Marathon run side by side. One is open, and each role is asked directly
//! in plain text. The other is asked through its leader and through a standby, with TLS and a member's token.

use anyhow::Context;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Place};
use crate::deploy::Marathon;
use crate::report::{Report, milliseconds};
use crate::requests::{Caller, medians};
use crate::secured::{self, TEAM};

const ADDED_MS_MAX: f64 = 1.0;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Requests of each kind on each way
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    requests: u32,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let mut open = place.three_masters().await?;
    let (_, open_agent) = add_agent(&mut open, &[]).await?;
    secured::add_team(&open).await?;
    let open = Marathon::start(open).await?;

    let mut cluster = secured::start(place).await?;
    cluster.masters.invite_two(&cluster.http).await?;
    let (agent, _) = add_agent(&mut cluster, &["--access=cluster", "--tls=require"]).await?;
    secured::add_team(&cluster).await?;
    let _marathon = secured::marathon(place, &mut cluster).await?;
    secured::trust(&[&cluster])?;
    let member = secured::member(&cluster).await?;
    let leader = cluster.masters.leader(&cluster.http).await?.0.to_string();
    let standby =
        cluster.masters.addresses().into_iter().find(|it| *it != leader).context("a standby")?;
    let ways = |direct: String, prefix: &str| {
        let through =
            |master| Caller::new(format!("https://{master}{prefix}"), Some(member.clone()));
        [Caller::new(format!("http://{direct}"), None), through(&leader), through(&standby)]
    };
    let master = ways(open.cluster.masters.leader(&cluster.http).await?.0.to_string(), "");
    let (marathon, agent) =
        (ways(open.address.to_string(), ""), ways(open_agent, &format!("/agent/{agent}")));

    let app = format!("/v2/apps/{TEAM}/web");
    for way in &marathon[..2] {
        way.call(Method::PUT, &app, &json!({"cmd": "sleep 1000", "instances": 0, "role": TEAM}))
            .await?;
    }
    for ([at_leader, at_standby], ways, path) in [
        (["master_added_at_leader", "master_added_at_standby"], &master, "/tasks"),
        (["marathon_added_at_leader", "marathon_added_at_standby"], &marathon, &app),
        (["agent_added_at_leader", "agent_added_at_standby"], &agent, "/containers"),
    ] {
        let get = async |way: &Caller, _| way.time(Method::GET, path, &Value::Null).await;
        let [direct, leader, standby] = medians(ways, flags.requests as usize, get).await?;
        report.add(milliseconds(at_leader, vec![leader - direct], ADDED_MS_MAX));
        report.add(milliseconds(at_standby, vec![standby - direct], ADDED_MS_MAX));
        report.note(format!(
            "GET {path}, p50: open {direct:.3} ms, at the leader {leader:.3} ms, at a standby {standby:.3} ms"
        ));
    }
    Ok(())
}

/// Starts a real agent. Returns its id and address.
async fn add_agent(cluster: &mut Cluster, flags: &[&str]) -> anyhow::Result<(String, String)> {
    let flags = [&["--no-cgroups", "--recovery-timeout=1secs"], flags].concat();
    cluster.agents = Some(cluster.start_agents(&flags)?.stopped_in_order());
    cluster.until_agents(1).await?;
    let all: Value = serde_json::from_slice(&cluster.get("/slaves").await?)?;
    let field = |name: &str| all["slaves"][0][name].as_str().context("the agent is listed");
    let (_, address) = field("pid")?.split_once('@').context("a pid has an address")?;
    Ok((field("id")?.to_owned(), address.to_owned()))
}
