//! Kills the leader of a full cluster, and watches its tasks and endpoints.

use std::cell::Cell;
use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures_util::stream;
use meros_proto::services::endpoints_client::EndpointsClient;
use meros_proto::services::{Filter, Update, WatchRequest};
use meros_runtime::tls::connect::MasterConnector;
use meros_sdk::driver::{Credential, Event};
use meros_sdk::http::Method;
use tokio::time::{sleep, timeout};

use super::INSTANCES_PER_APP;
use super::fleet::{Fleet, PROGRESS_EVERY, app};
use crate::failover::{ELECTION_TIMEOUT, offered, subscribe};
use crate::report::{Figure, Must, Report};
use crate::secured;

const PATIENCE: Duration = Duration::from_secs(600);
const AGAIN: Duration = Duration::from_secs(1);

/// The endpoints of one app, as a subscriber keeps them.
#[derive(Default)]
struct Endpoints {
    /// By key: the agent, and whether it was sent since the last reset.
    known: HashMap<String, (String, bool)>,
}

pub(super) async fn run(fleet: &mut Fleet, report: &mut Report) -> anyhow::Result<()> {
    let masters = &fleet.cluster.masters;
    let (standby, admin) =
        (masters.addresses().remove(1), masters.admin.clone().context("a token")?);
    let fewest = Cell::new(None);
    let watching = async {
        let mut endpoints = Endpoints::default();
        loop {
            // The stream ends while there is no leader.
            let _ = endpoints.follow(&standby, &admin, &fewest).await;
            sleep(AGAIN).await;
        }
    };
    tokio::select! {
        ended = kill_leader(fleet, report) => ended?,
        () = watching => {}
    }
    let lost = f64::from(INSTANCES_PER_APP) - fewest.get().context("no endpoints came")? as f64;
    report
        .add(Figure { must: Must::AtMost(0.0), ..Figure::alone("endpoints_lost", "", vec![lost]) });
    Ok(())
}

async fn kill_leader(fleet: &mut Fleet, report: &mut Report) -> anyhow::Result<()> {
    let tasks = fleet.running().await?;
    let cluster = &mut fleet.cluster;
    let secret = secured::token(cluster, "waits", "system-framework").await?;
    let (calls, mut events) =
        subscribe(cluster, Some(Credential { principal: "waits".to_owned(), secret }))?;
    offered(&mut events).await?;
    while timeout(AGAIN, events.next()).await.is_ok() {}

    let began = Instant::now();
    cluster.masters.lose(cluster.address, false)?;
    while !matches!(events.next().await, Some(Event::Subscribed { .. }) | None) {}
    offered(&mut events).await?;
    let offer = Figure::alone("kill_to_offer", "s", vec![began.elapsed().as_secs_f64()]);
    let limit = vec![ELECTION_TIMEOUT.as_secs_f64()];
    report.add(Figure { limit, must: Must::RatioAtMost(2.0), ..offer });
    drop((calls, events));
    let mut shown = began;
    loop {
        fleet.cluster.address = fleet.cluster.masters.leader(&fleet.cluster.http).await?.0;
        let running = fleet.running().await.unwrap_or_default();
        if running >= tasks {
            break;
        }
        if shown.elapsed() > PROGRESS_EVERY {
            shown = Instant::now();
            eprintln!("{:.0?} after the failover: {running} tasks are known", began.elapsed());
        }
        ensure!(began.elapsed() < PATIENCE, "only {running} of {tasks} tasks came back");
        sleep(AGAIN).await;
    }
    let known = Figure::alone("kill_to_all_tasks", "s", vec![began.elapsed().as_secs_f64()]);
    report.add(Figure { must: Must::AtMost(30.0), ..known });
    // If Marathon's lease has run out meanwhile, it reads all instances again.
    while let Err(error) = secured::admin(&fleet.cluster).until("/v2/deployments", "[]").await {
        ensure!(began.elapsed() < PATIENCE, "Marathon didn't come back: {error}");
    }
    fleet.change(Method::POST, "apps", &app("/all/after", 1)).await?;
    report.add(Figure::alone("kill_to_next_app", "s", vec![began.elapsed().as_secs_f64()]));
    let ended = fleet.cluster.metric("master/tasks_killed").await?;
    let restarted = vec![(fleet.running().await? - tasks - 1.0).abs() + ended];
    report
        .add(Figure { must: Must::AtMost(0.0), ..Figure::alone("tasks_restarted", "", restarted) });
    Ok(())
}

impl Endpoints {
    async fn follow(
        &mut self,
        master: &str,
        admin: &str,
        fewest: &Cell<Option<usize>>,
    ) -> anyhow::Result<()> {
        let channel = MasterConnector::Plaintext.connect(master, PATIENCE).await;
        let mut client = EndpointsClient::new(channel.map_err(anyhow::Error::msg)?);
        let mut request = tonic::Request::new(stream::iter([WatchRequest {
            filter: Some(Filter::default()),
            names: vec!["app-0.all.marathon.mesos.".to_owned()],
            ..WatchRequest::default()
        }]));
        request.metadata_mut().insert("authorization", admin.parse()?);
        let mut updates = client.watch(request).await?.into_inner();
        while let Some(update) = updates.message().await? {
            self.apply(update);
            fewest.set(Some(self.known.len().min(fewest.get().unwrap_or(usize::MAX))));
        }
        Ok(())
    }

    fn apply(&mut self, update: Update) {
        if update.reset {
            self.known.retain(|_, (agent, is_new)| {
                *is_new = false;
                update.awaited_agents.contains(agent)
            });
        }
        self.known.extend(update.endpoints.into_iter().map(|it| (it.key, (it.agent_id, true))));
        self.known.retain(|key, (agent, is_new)| {
            !update.removed.contains(key) && (*is_new || !update.settled_agents.contains(agent))
        });
    }
}
