//! Starts a survey in each sample interval, and when a watcher names further apps.
//!
//! One thread adds up the samples of all tasks, which limits the size of a cluster. A longer
//! `--usage-interval` lowers that cost.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_master_core::{Answer, Input, Snapshot};
use meros_master_term::Term;
use meros_objects::Table;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep_until};

use super::events::{self, Event};
use super::handle::Usage;
use super::quotas::{Cluster, Quotas, Samples, Stored};
use super::stored;
use super::survey::Survey;

/// The pause before a survey for a watcher, in multiples of the last one's time.
const PAUSE_FACTOR: u32 = 50;
/// For this long a new leader records nothing while it awaits agents, whose tasks would seem to have ended.
const RECOVERY_MAX: Duration = Duration::from_secs(60);

/// Never returns.
pub(super) async fn run(term: Arc<Term>, usage: Arc<Usage>) {
    let events = Mutex::default();
    tokio::join!(
        events::collect(&term, &events),
        send_first_policy(&term, &usage),
        repeat(&term, &usage, &events),
        stored::keep_saving(&usage)
    );
}

/// The agents of a new cluster enforce its limits before the first survey.
async fn send_first_policy(term: &Term, usage: &Usage) {
    if term.objects.catch_up().await.is_err() {
        return;
    }
    let read = |table: &Table| table.enforces_quotas().then(|| Stored::of(table));
    let (mut stored, mut changes) = term.objects.subscribe(|it| read(&it.table));
    while stored.is_none() && changes.recv().await.is_ok() {
        stored = term.objects.read(|it| read(&it.table));
    }
    let Some(stored) = stored.filter(Stored::is_empty) else { return };
    let asked = term.ask(false, |reply| Input::ViewPriorityClasses { reply }).await;
    let Ok(Answer::PriorityClasses(classes)) = asked else { return };
    let first = Arc::new(Quotas::survey(&Cluster::default(), &stored, &classes, &Samples::new()));
    usage.quotas.send_if_modified(|quotas| quotas.is_none() && quotas.replace(first).is_none());
}

async fn repeat(term: &Arc<Term>, usage: &Arc<Usage>, events: &Mutex<Vec<Event>>) {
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
        let Ok(Answer::View(snapshot)) = term.ask(false, |reply| Input::View { reply }).await
        else {
            continue;
        };
        intervals += u64::from(is_due);
        let recovers =
            !snapshot.recovered_agents.is_empty() && usage.began.elapsed() < RECOVERY_MAX;
        let events = (is_due && !recovers).then(|| std::mem::take(&mut *lock(events)));
        let classes = match is_due {
            true => term.ask(false, |reply| Input::ViewPriorityClasses { reply }).await.ok(),
            false => None,
        };
        let (term, usage, began) = (Arc::clone(term), Arc::clone(usage), Instant::now());
        // It fails only while the runtime stops.
        let surveying = spawn_blocking(move || {
            survey(&term, &usage, &snapshot, events.as_deref(), intervals);
            if let Some(Answer::PriorityClasses(classes)) = classes {
                let stored = term.objects.read(|it| Stored::of(&it.table));
                let (cluster, samples) = (Cluster::of(&snapshot, &stored), usage.recent_limits());
                let quotas = Quotas::survey(&cluster, &stored, &classes, &samples);
                usage.quotas.send_replace(Some(Arc::new(quotas)));
            }
        });
        let _ = surveying.await;
        rested = Instant::now() + began.elapsed() * PAUSE_FACTOR;
    }
}

/// Without `events`, the result is only for watchers. Blocks.
fn survey(
    term: &Term,
    usage: &Usage,
    snapshot: &Snapshot,
    events: Option<&[Event]>,
    intervals: u64,
) {
    usage.with_history(|history| {
        let mut survey = Survey::new(&term.objects, usage, history, snapshot.frameworks.len());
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
        *lock(&usage.last_round) = Arc::new(round.clone());
        history.record(round);
        super::accounts::record(term, usage, snapshot, &mut history.ledger);
    });
}
