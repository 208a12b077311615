//! When backups are due, and one task for each that waits for that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::ZonedDateTime;
use jiff::tz::TimeZoneDatabase;
use meros_objects::kinds::backup::{Backup, Status, Verification};
use meros_objects::kinds::pause::Pause;
use meros_objects::{Event, Key, Table};
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use meros_runtime::spawn::spawn;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::Backups;
use super::repository::Turns;

/// A run is overdue at the schedule's next time, but not before it has taken so long.
const OVERDUE_MIN: Duration = Duration::from_secs(600);
/// The wall clock may be set meanwhile, and then the backup counts as overdue until it wakes.
const SLEEP_MAX: Duration = Duration::from_secs(60);
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What a backup does when it is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Save,
    Verify,
}

/// The fields of a status that concern one [`Task`].
pub(super) struct Progress<'a> {
    pub(super) due: &'a mut String,
    pub(super) is_by_hand: &'a mut bool,
    pub(super) runs: u64,
}

impl Task {
    pub(super) fn progress(self, status: &mut Status) -> Progress<'_> {
        let Status { due, is_by_hand, runs, verification, .. } = status;
        let (due, is_by_hand, runs) = match self {
            Self::Save => (due, is_by_hand, *runs),
            Self::Verify => {
                (&mut verification.due, &mut verification.is_by_hand, verification.runs)
            }
        };
        Progress { due, is_by_hand, runs }
    }
}

impl Progress<'_> {
    /// When the task starts, unless none is planned or the cluster's pause holds it.
    pub(super) fn start(&self, table: &Table) -> Option<Timestamp> {
        Timestamp::parse(self.due).filter(|_| *self.is_by_hand || table.pause().is_none())
    }
}

/// # Errors
/// The field of the spec and what is wrong with it.
pub fn plan_next_run(spec: &Backup, status: &mut Status, now: Timestamp) -> Result<(), String> {
    let after = |time| time_after(("cron", &spec.cron), &spec.time_zone, time);
    let due = after(now)?;
    status.overdue = after(due)?.max(due + OVERDUE_MIN).to_string();
    status.due = due.to_string();
    Ok(())
}

/// # Errors
/// The field of the spec and what is wrong with it.
pub fn plan_next_verification(
    spec: &Backup,
    verification: &mut Verification,
    now: Timestamp,
) -> Result<(), String> {
    verification.due = match spec.verify_cron.as_str() {
        "" => String::new(),
        cron => time_after(("verifyCron", cron), &spec.time_zone, now)?.to_string(),
    };
    Ok(())
}

/// By the rules of jobs.
fn time_after(
    (field, cron): (&str, &str),
    time_zone: &str,
    time: Timestamp,
) -> Result<Timestamp, String> {
    let zone = TimeZoneDatabase::bundled().get(time_zone);
    let zone = zone
        .map_err(|_| format!("unknown time zone '{time_zone:.80}'; an example is Europe/Berlin"))?;
    let second = jiff::Timestamp::from_second((time.as_millis() / 1_000).cast_signed());
    let start = ZonedDateTime::new(second.map_err(|it| it.to_string())?, zone);
    let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed);
    let parser = parser.sloppy_ranges(true).fixed_time_rule(FixedTimeRule::NoWildcard).build();
    let next = parser.parse(cron).and_then(|it| it.find_next_occurrence(&start, false));
    next.map(|it| Timestamp::from_millis(it.timestamp().as_millisecond().cast_unsigned())).map_err(
        |error| {
            let why = error
                .to_string()
                .replace("CronScheduler time search limit exceeded", "that time never comes");
            format!("{field}: {}; an example is 30 2 * * MON-FRI", why.trim_end_matches('.'))
        },
    )
}

/// Works while this master leads. Removing a backup ends its run.
pub(crate) async fn start_runs(backups: Arc<Backups>) {
    let (turns, mut all) = (Arc::new(Turns::default()), BTreeMap::new());
    let wake = |all: &mut BTreeMap<_, _>, key: &Key| {
        let (changed, _) = all.entry(key.clone()).or_insert_with(|| {
            let changed = Arc::new(Notify::new());
            let task =
                follow(Arc::clone(&backups), Arc::clone(&turns), key.clone(), Arc::clone(&changed));
            (changed, AbortOnDropHandle::new(spawn(task)))
        });
        changed.notify_one();
    };
    loop {
        let (keys, mut events) = backups.term.objects.subscribe(|it| {
            all.retain(|key, _| it.table.get(key).is_some());
            Vec::from_iter(it.table.backups().map(|it| it.key.clone()))
        });
        keys.iter().for_each(|key| wake(&mut all, key));
        loop {
            match events.recv().await {
                Ok(Event::Put(object)) if object.backup().is_some() => wake(&mut all, &object.key),
                Ok(Event::Put(_)) => {}
                Ok(Event::Remove(key)) if key == Pause::key() => break,
                Ok(Event::Remove(key)) => drop(all.remove(&key)),
                Ok(Event::All(_)) | Err(_) => break,
            }
        }
    }
}

async fn follow(backups: Arc<Backups>, turns: Arc<Turns>, key: Key, changed: Arc<Notify>) {
    // The task that is due, or else how long to wait.
    let due_task = || {
        let (start, task) =
            backups.term.objects.read(|it| next_task(&it.table, &key)).ok_or(SLEEP_MAX)?;
        match start.as_nanos().saturating_sub(Clock::start().now().wall.as_nanos()) {
            0 => Ok(task),
            left => Err(Duration::from_nanos(left).min(SLEEP_MAX)),
        }
    };
    loop {
        if let Err(time_left) = due_task() {
            // Either way it is looked up again.
            let _ = timeout(time_left, changed.notified()).await;
        } else if backups.term.objects.catch_up().await.is_err() {
            sleep(RETRY_PAUSE).await;
        } else {
            let _turn = turns.take(&key.namespace).await;
            match due_task() {
                Ok(Task::Save) => super::run::run(&backups, &key).await,
                Ok(Task::Verify) => super::verify::verify(&backups, &key).await,
                Err(_) => {}
            }
        }
    }
}

fn next_task(table: &Table, key: &Key) -> Option<(Timestamp, Task)> {
    let mut status = table.get(key)?.backup_status();
    let start = |task: Task| Some((task.progress(&mut status).start(table)?, task));
    [Task::Save, Task::Verify].into_iter().filter_map(start).min()
}
