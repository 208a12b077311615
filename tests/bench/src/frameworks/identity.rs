//! Starts tasks with and without an identity in turn, on a real agent. It needs root.

use std::time::{Duration, Instant};

use anyhow::ensure;
use meros_proto::ids::TaskId;
use meros_proto::resources::Role;
use meros_proto::task_state::is_terminal;
use meros_proto::v1::{self, TaskState};
use meros_sdk::driver::Credential;
use meros_sdk::http::Method;
use meros_sdk::offers::Offer;
use meros_sdk::scheduler::{Cluster, Handler, HandlerResult, Scheduler};
use meros_sdk::task::Task;
use serde_json::json;

use crate::cluster::Place;
use crate::report::{Figure, Must, Report, since};
use crate::secured::{self, TEAM};
use crate::statistics::median;

const STARTS: usize = 300;
/// Lets the agent finish with the last task.
const PAUSE: Duration = Duration::from_millis(20);
const EXTRA_MS_MAX: f64 = 2.0;

#[derive(Default)]
struct InTurn {
    /// Milliseconds from ACCEPT to TASK_RUNNING: of plain tasks, those with a secret file, and those with an identity.
    times: [Vec<f64>; 3],
    count: usize,
    began: Option<Instant>,
    failure: Option<String>,
}

pub(super) async fn run(runs: u32, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let (mut extra, mut beside_file) = (Vec::new(), Vec::new());
    for _ in 0..runs {
        let [plain, with_file, with_identity] = once(place).await?.map(|it| median(&it));
        extra.push(with_identity - plain);
        beside_file.push(with_identity - with_file);
        report.note(format!("p50 of a plain start: {plain:.2} ms"));
    }
    let must = Must::AtMost(EXTRA_MS_MAX);
    report.add(Figure { must, ..Figure::alone("identity_adds", "ms", extra) });
    report.add(Figure::alone("identity_adds_to_a_secret_file", "ms", beside_file));
    Ok(())
}

async fn once(place: &Place) -> anyhow::Result<[Vec<f64>; 3]> {
    let mut cluster = secured::start(place).await?;
    secured::add_team(&cluster).await?;
    for (kinds, spec) in
        [("identities", json!({"policies": ["viewer"]})), ("secrets", json!({"text": "a"}))]
    {
        let path = format!("/objects/{kinds}/a?namespace={TEAM}");
        secured::admin(&cluster).call(Method::PUT, &path, &json!({"spec": spec})).await?;
    }
    cluster.masters.invite(&cluster.http).await?;
    cluster.agents = Some(secured::agent_with_images(place, &cluster, cluster.dir.path())?);
    cluster.until_agents(1).await?;
    let (path, policy) = (format!("bench?namespace={TEAM}"), format!("framework:{TEAM}"));
    let secret = secured::token(&cluster, &path, &policy).await?;
    let mut scheduler =
        Scheduler::ephemeral(&cluster.address.to_string(), "bench").roles(&[Role::parse(TEAM)?]);
    scheduler.options.credential = Some(Credential { principal: "bench".to_owned(), secret });
    (scheduler.policy.refuse_for, scheduler.policy.jitter) = (PAUSE, 0.0);
    let mut handler = InTurn::default();
    scheduler.run(&mut handler).await?;
    ensure!(
        handler.failure.is_none(),
        "a task has failed: {}",
        handler.failure.unwrap_or_default()
    );
    Ok(handler.times)
}

impl Handler for InTurn {
    async fn offers(&mut self, cluster: &mut Cluster, mut offers: Vec<Offer>) -> HandlerResult {
        let Some(offer) = offers.pop().filter(|_| self.began.is_none()) else { return Ok(()) };
        let task = match (self.count % 3, Task::command("").arguments(["/bin/true"])) {
            (0, task) => task,
            (1, task) => task.secret("./a", "a"),
            (_, task) => task.identity("a"),
        };
        let resources = offer.resources().find(&task.needs()?).ok_or("the offer is too small")?;
        let id = TaskId::parse(&format!("task-{}", self.count))?;
        let info = task.info("task", &id, offer.agent(), &resources);
        tokio::time::sleep(PAUSE).await;
        self.began = Some(Instant::now());
        Ok(cluster.launch(offer, vec![info]).await?)
    }

    async fn update(&mut self, cluster: &mut Cluster, status: &v1::TaskStatus) -> HandlerResult {
        match status.state() {
            TaskState::TaskRunning => self.times[self.count % 3].extend(self.began.map(since)),
            TaskState::TaskFinished => (self.count, self.began) = (self.count + 1, None),
            state if is_terminal(state) => self.failure = Some(status.message().to_owned()),
            _ => {}
        }
        if self.count == STARTS || self.failure.is_some() {
            cluster.finish();
        }
        Ok(())
    }
}
