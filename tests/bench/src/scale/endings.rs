//! All instances end at once, and other requests must still be answered.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::ensure;
use meros_sdk::http::Method;
use serde_json::Value;
use tokio::time::sleep;

use super::fleet::{Fleet, app};
use crate::report::{Figure, Must, Report, since};

const PATIENCE: Duration = Duration::from_secs(900);
const PAUSE: Duration = Duration::from_millis(200);
const SLOW_MS: f64 = 1_000.0;
/// Marathon may still be reading its events.
const AFTERMATH: Duration = Duration::from_secs(20);

/// `starting`: the seconds that their start took.
pub(super) async fn remove_apps(
    fleet: &Fleet,
    starting: f64,
    report: &mut Report,
) -> anyhow::Result<()> {
    let removal = fleet.change(Method::DELETE, "groups/all", &Value::Null);
    let removing = with_requests(fleet, removal, report).await? / 1e3;
    fleet.expect_running(0).await?;
    let removal = Figure::alone("removal", "s", vec![removing]);
    report.add(Figure { limit: vec![starting], must: Must::RatioAtMost(1.5), ..removal });
    Ok(())
}

pub(super) async fn lose_agents(fleet: &Fleet, report: &mut Report) -> anyhow::Result<()> {
    fleet.agents.iter().for_each(|process| process.end(false));
    let began = Instant::now();
    let loss = async {
        while fleet.running().await? > 0.0 {
            ensure!(began.elapsed() < PATIENCE, "the master doesn't give the agents up");
            sleep(Duration::from_secs(2)).await;
        }
        let took = began.elapsed().as_secs_f64();
        sleep(AFTERMATH).await;
        Ok(took)
    };
    let took = with_requests(fleet, loss, report).await?;
    report.add(Figure::alone("kill_to_all_unreachable", "s", vec![took]));
    Ok(())
}

/// Reads a small app while `work` goes on. Reports the slowest answer, and the schedulers' streams that overflowed.
async fn with_requests(
    fleet: &Fleet,
    work: impl Future<Output = anyhow::Result<f64>>,
    report: &mut Report,
) -> anyhow::Result<f64> {
    fleet.change(Method::POST, "apps", &app("/other", 0)).await?;
    let has_ended = Cell::new(false);
    let asking = async {
        let (first, mut slowest) = (Instant::now(), 0.0_f64);
        while !has_ended.get() {
            let began = Instant::now();
            fleet.call(Method::GET, "apps/other", &Value::Null).await?;
            let took = since(began);
            if took > SLOW_MS {
                eprintln!(
                    "{:.0?} after the beginning, an answer took {took:.0} ms",
                    first.elapsed()
                );
            }
            slowest = slowest.max(took);
            sleep(PAUSE).await;
        }
        anyhow::Ok(slowest)
    };
    let working = async { work.await.inspect(|_| has_ended.set(true)) };
    let (took, slowest) = tokio::try_join!(working, asking)?;
    let closed = fleet.cluster.metric("master/dropped_scheduler_streams").await?;
    for (name, unit, value, most) in
        [("slowest_other_request", "ms", slowest, SLOW_MS), ("closed_streams", "", closed, 0.0)]
    {
        report.add(Figure { must: Must::AtMost(most), ..Figure::alone(name, unit, vec![value]) });
    }
    Ok(took)
}
