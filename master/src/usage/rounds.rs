//! Starts a survey in each sample interval, and when a watcher names further apps.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_master_core::{Answer, Input, Snapshot};
use meros_runtime::sync::lock;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until};

use super::events::{self, Event};
use super::quotas::{self, Cluster, Quotas, Stored};
use super::stored;
use super::survey::Survey;
use crate::api::Api;

/// The pause before a survey for a watcher, in multiples of the last one's time.
const PAUSE_FACTOR: u32 = 50;
/// For this long a new leader records nothing while it awaits agents, whose tasks would seem to have ended.
const RECOVERY_MAX: Duration = Duration::from_secs(60);

/// Never returns.
pub(crate) async fn run(api: Arc<Api>) {
    let events = Mutex::default();
    tokio::join!(
        events::collect(&api, &events),
        repeat(&api, &events),
        async {
            if api.usage.enforces_at_first {
                quotas::create_first_policy(api.objects()).await;
            }
        },
        stored::keep_saving(&api.usage)
    );
}

async fn repeat(api: &Arc<Api>, events: &Mutex<Vec<Event>>) {
    let usage = &api.usage;
    let mut ticks = interval_at(Instant::now() + usage.interval, usage.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut intervals, mut rested) = (0, Instant::now());
    loop {
        let requested = async move {
            sleep_until(rested).await;
            usage.watchers.survey_wanted.notified().await;
        };
        let is_due = tokio::select! {
            _ = ticks.tick() => true,
            () = requested => false,
        };
        let Ok(Answer::View(snapshot)) = api.ask(false, |reply| Input::View { reply }).await else {
            continue;
        };
        intervals += u64::from(is_due);
        let recovers =
            !snapshot.recovered_agents.is_empty() && usage.began.elapsed() < RECOVERY_MAX;
        let events = (is_due && !recovers).then(|| std::mem::take(&mut *lock(events)));
        let classes = match is_due {
            true => api.ask(false, |reply| Input::ViewPriorityClasses { reply }).await.ok(),
            false => None,
        };
        let (api, began) = (Arc::clone(api), Instant::now());
        // It fails only while the runtime stops.
        let surveying = spawn_blocking(move || {
            survey(&api, &snapshot, events.as_deref(), intervals);
            if let Some(Answer::PriorityClasses(classes)) = classes {
                let stored = api.objects().read(|it| Stored::of(&it.table));
                let (cluster, samples) =
                    (Cluster::of(&snapshot, &stored), api.usage.recent_limits());
                let quotas = Quotas::survey(&cluster, &stored, &classes, &samples);
                api.usage.quotas.send_replace(Some(Arc::new(quotas)));
            }
        });
        let _ = surveying.await;
        rested = Instant::now() + began.elapsed() * PAUSE_FACTOR;
    }
}

/// Without `events`, the result is only for watchers. Blocks.
fn survey(api: &Api, snapshot: &Snapshot, events: Option<&[Event]>, intervals: u64) {
    let usage = &api.usage;
    usage.with_history(|history| {
        let mut survey = Survey::new(api, history, snapshot.frameworks.len());
        survey.add_tasks(snapshot);
        survey.add_events(events.unwrap_or_default());
        let (mut round, tasks) = survey.finish(snapshot);
        usage.watchers.publish(intervals, snapshot, tasks);
        if events.is_none() {
            return;
        }
        let traffic = lock(&usage.gateways).take_requests(usage.now());
        if let Some((secs, requests)) = traffic {
            round.traffic_secs = Some(secs);
            for (app, requests) in requests {
                round.apps.entry(app).or_default().requests = Some(requests);
            }
        }
        history.record(round);
    });
}
