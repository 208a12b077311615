//! Load on the cluster: many short tasks a second, and a record of how each ended.
//!
//! Each task adds its name to a file of starts and exits with a status that is known beforehand. The
//! reported states and that file must agree. It is on no agent's disk: a full one loses its sandboxes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use meros_proto::ids::TaskId;
use meros_proto::resources::{Resources, Role};
use meros_proto::task_state::is_terminal;
use meros_proto::v1;
use meros_sdk::matching::Want;
use meros_sdk::offers::Offer;
use meros_sdk::scheduler::{Cluster, Handler, HandlerResult, RunError, Scheduler, command_task};
use meros_sdk::state::File;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The number of concurrent tasks.
const AT_ONCE: usize = 30;
/// The number of tasks that are launched on one offer, if it is large enough.
const TOGETHER: usize = 4;

/// The load, until it is told to stop.
pub(crate) struct Tasks {
    book: Arc<Mutex<TaskRecords>>,
    enough: watch::Sender<bool>,
    running: JoinHandle<()>,
    starts: PathBuf,
}

/// The launched tasks with their exit statuses and the terminal states that were reported.
#[derive(Debug, Default)]
struct TaskRecords(BTreeMap<String, Launched>);

#[derive(Debug)]
struct Launched {
    returns: i32,
    /// The reported terminal states. A task that ran must have exactly one.
    ends: BTreeSet<String>,
    /// Reconciliation reported that it has ended. How it ended is reported separately.
    over: bool,
}

impl Tasks {
    /// Starts to launch tasks whose names begin with `name`. `folder` holds the scheduler's own
    /// state, and the file of starts.
    pub(crate) fn begin(masters: &str, folder: &Path, name: &'static str, seed: u64) -> Self {
        let (enough, told) = watch::channel(false);
        let book = Arc::new(Mutex::new(TaskRecords::default()));
        let starts = folder.join(format!("{name}.starts"));
        let short =
            ShortTasks { name, book: Arc::clone(&book), enough: told, starts: starts.clone() };
        let running = tokio::spawn(schedule(masters.to_owned(), folder.join(name), seed, short));
        Self { book, enough, running, starts }
    }

    /// Launches no more tasks.
    pub(crate) fn stop_load(&self) {
        self.enough.send_replace(true);
    }

    /// A task that has not ended yet, or that the scheduler itself hasn't.
    pub(crate) fn find_difference(&self) -> Option<String> {
        if self.running.is_finished() {
            return Some("the scheduler of short tasks ended".to_owned());
        }
        let book = self.book.lock().expect("nobody panics with it");
        let open: Vec<_> =
            book.0.iter().filter(|(_, task)| task.ends.is_empty()).map(|(id, _)| id).collect();
        (!open.is_empty()).then(|| format!("{} tasks have no end: {open:?}", open.len()))
    }

    /// Compares the reported states with the starts. Returns how often each state was reported, and
    /// all contradictions.
    pub(crate) fn compare_with_starts(&self) -> (BTreeMap<String, u32>, Vec<String>) {
        let text = fs::read_to_string(&self.starts).expect("some task has started");
        let mut starts = BTreeMap::<&str, u32>::new();
        text.lines().for_each(|id| *starts.entry(id).or_default() += 1);
        let book = self.book.lock().expect("nobody panics with it");
        let (mut told, mut wrong) = (BTreeMap::new(), Vec::new());
        for (id, task) in &book.0 {
            let count = starts.get(id.as_str()).copied().unwrap_or_default();
            let returned = format!("Command exited with status {}", task.returns);
            let good = match count {
                _ if task.ends.is_empty() => false,
                // A task that never ran may be reported in several ways.
                0 => !task.ends.iter().any(|end| end.contains("exited")),
                1 => task.ends.iter().all(|end| end.ends_with(&returned)),
                _ => false,
            };
            if !good {
                wrong.push(format!(
                    "{id}: returns {}, {count} starts, {:?}",
                    task.returns, task.ends
                ));
            }
            for end in &task.ends {
                *told.entry(end.clone()).or_default() += 1;
            }
        }
        (told, wrong)
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.running.abort();
    }
}

/// Runs the scheduler. It dies now and then and continues from its stored state.
async fn schedule(masters: String, store: PathBuf, seed: u64, mut short: ShortTasks) {
    /// For so long the last SUBSCRIBE of a dead scheduler may be on its way. It takes the framework from the next one.
    const IN_FLIGHT: Duration = Duration::from_secs(5);
    let (mut rng, mut death) = (StdRng::seed_from_u64(seed), None::<Instant>);
    loop {
        let store = match File::open(&store, "chaos") {
            Ok(store) => store,
            // A thread of the previous scheduler may still be writing.
            Err(error) => {
                println!("         the scheduler waits: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let mut scheduler = Scheduler::with_store(&masters, short.name, store);
        scheduler.policy.refuse_for = Duration::from_millis(100);
        let lives = match *short.enough.borrow() {
            true => Duration::MAX,
            false => Duration::from_secs(rng.random_range(5..30)),
        };
        match tokio::time::timeout(lives, scheduler.run(&mut short)).await {
            Ok(Err(RunError::Refused(why)))
                if why == "Framework failed over"
                    && death.take().is_some_and(|it| it.elapsed() < IN_FLIGHT) =>
            {
                println!("         the dead scheduler subscribed last, so the next begins again");
            }
            Ok(ended) => return println!("         the scheduler ended: {ended:?}"),
            Err(_) => {
                println!("         the scheduler died and begins again");
                death = Some(Instant::now());
            }
        }
    }
}

/// The scheduler.
struct ShortTasks {
    name: &'static str,
    book: Arc<Mutex<TaskRecords>>,
    enough: watch::Receiver<bool>,
    starts: PathBuf,
}

impl ShortTasks {
    /// How many more tasks may run.
    fn room(&self) -> usize {
        if *self.enough.borrow() {
            return 0;
        }
        let book = self.book.lock().expect("nobody panics with it");
        AT_ONCE.saturating_sub(book.0.values().filter(|task| task.ends.is_empty()).count())
    }

    /// Creates a task that fits into `offer`, and records it.
    fn task(&self, offer: &Offer, resources: &Resources) -> v1::TaskInfo {
        let mut book = self.book.lock().expect("nobody panics with it");
        let number = book.0.len();
        let id = TaskId::parse(&format!("{}-{number}", self.name)).expect("a good name");
        let returns = i32::try_from(number % 5).expect("it is small");
        // Most end at once, some outlast a fault.
        let takes = ["0", "0.1", "0", "0.5", "0", "3"][number % 6];
        book.0.insert(id.to_string(), Launched { returns, ends: BTreeSet::new(), over: false });
        let starts = self.starts.display();
        let command = format!("echo {id} >> '{starts}'; sleep {takes}; exit {returns}");
        command_task(&id, offer, resources, &command)
    }
}

impl Handler for ShortTasks {
    /// A task that wasn't stored was never launched.
    async fn subscribed(&mut self, cluster: &mut Cluster) -> HandlerResult {
        let known: BTreeSet<&str> = cluster.tasks().map(|(id, _)| id.as_str()).collect();
        let mut book = self.book.lock().expect("nobody panics with it");
        for (id, task) in book.0.iter_mut().filter(|(_, task)| task.ends.is_empty()) {
            if !task.over && !known.contains(id.as_str()) {
                task.ends.insert("not launched: the scheduler died".to_owned());
            }
        }
        Ok(())
    }

    async fn offers(&mut self, cluster: &mut Cluster, offers: Vec<Offer>) -> HandlerResult {
        let want = |text| Resources::parse(text, &Role::star());
        let one = Want { resources: want("cpus:0.1;mem:32")?, ..Want::default() };
        let several = Want { resources: want("cpus:0.4;mem:128")?, ..Want::default() };
        let share = self.room().div_ceil(offers.len().max(1));
        for offer in offers {
            let Ok(fit) = one.try_offer(&offer, &[]) else { continue };
            let fits = if several.try_offer(&offer, &[]).is_ok() { TOGETHER } else { 1 };
            let count = share.min(self.room()).min(fits);
            let tasks = (0..count).map(|_| self.task(&offer, &fit.resources)).collect::<Vec<_>>();
            if !tasks.is_empty() {
                let ids: Vec<String> = tasks.iter().map(|task| task.name().to_owned()).collect();
                if let Err(error) = cluster.launch(offer, tasks).await {
                    let mut book = self.book.lock().expect("nobody panics with it");
                    for id in ids {
                        let task = book.0.get_mut(&id).expect("it was entered");
                        task.ends.insert(format!("not launched: {error}"));
                    }
                }
            }
        }
        cluster.want(self.room() as u64);
        Ok(())
    }

    async fn update(&mut self, cluster: &mut Cluster, status: &v1::TaskStatus) -> HandlerResult {
        let state = status.state();
        if is_terminal(state) || state == v1::TaskState::TaskUnknown {
            let id = status.task_id.as_ref().map(|id| id.value()).unwrap_or_default();
            let mut book = self.book.lock().expect("nobody panics with it");
            let task = book.0.get_mut(id).ok_or_else(|| format!("{id} isn't ours"))?;
            match status.message() {
                "Reconciliation: Latest task state" => task.over = true,
                message => drop(task.ends.insert(format!("{} {message}", state.as_str_name()))),
            }
        }
        cluster.want(self.room() as u64);
        Ok(())
    }
}
