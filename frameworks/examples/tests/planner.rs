//! The SDK's level without offers, on a real master and real agents.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use meros_proto::v1::TaskState;
use meros_sdk::framework::{Change, Framework, Gang, Plan, Planner};
use meros_sdk::matching::Constraint;
use meros_sdk::scheduler::{HandlerResult, Scheduler, Waker};
use meros_sdk::task::{Check, Task};
use meros_sdk::testing::{LocalCluster, wait_for};
use tokio::runtime::Runtime;

type Order = Box<dyn FnOnce(&mut Plan) + Send>;
/// The group, key and last state of each task that has ended.
type Ends = Arc<Mutex<Vec<(String, Option<String>, TaskState)>>>;

struct Obedient(mpsc::Receiver<Order>, Ends);

impl Planner for Obedient {
    async fn woken(&mut self, plan: &mut Plan) -> HandlerResult {
        self.0.try_iter().for_each(|order| order(plan));
        Ok(())
    }

    async fn changed(&mut self, _: &mut Plan, change: Change<'_>) -> HandlerResult {
        let end = (change.group.to_owned(), change.key.map(str::to_owned), change.state);
        self.1.lock().expect("no holder panics").extend(change.has_ended.then_some(end));
        Ok(())
    }
}

struct Running {
    _runtime: Runtime,
    cluster: LocalCluster,
    orders: mpsc::Sender<Order>,
    waker: Waker,
    ends: Ends,
}

impl Running {
    fn start() -> Self {
        let (cluster, runtime) = (LocalCluster::start(2), Runtime::new().expect("it starts"));
        let context = cluster.context();
        let scheduler = runtime.block_on(Scheduler::elected(&context, "test")).expect("it leads");
        let ((orders, received), ends, waker) =
            (mpsc::channel(), Ends::default(), scheduler.waker());
        let mut planner = Obedient(received, Arc::clone(&ends));
        runtime.spawn(async move { Framework::new(scheduler).run(&mut planner).await });
        wait_for("the framework", || {
            cluster.meros(&["framework", "list"]).contains("test").then_some(())
        });
        Self { _runtime: runtime, cluster, orders, waker, ends }
    }

    fn order(&self, order: impl FnOnce(&mut Plan) + Send + 'static) {
        self.orders.send(Box::new(order)).expect("it runs");
        self.waker.wake();
    }

    fn want(&self, group: &'static str, task: Task, count: usize) {
        self.order(move |plan| plan.want(group, &task, count).expect("it is valid"));
    }

    fn wait_for_places(&self, group: &str, expected: &[&str]) -> BTreeMap<String, String> {
        wait_for(&format!("{group} on {expected:?}"), || {
            let found = self.cluster.running(group);
            let mut agents = Vec::from_iter(found.values());
            agents.sort();
            (agents == expected).then(|| found.clone())
        })
    }

    fn wait_for_ends(&self, group: &str, count: usize) -> Vec<(Option<String>, TaskState)> {
        wait_for(&format!("{count} ends of {group}"), || {
            let all = self.ends.lock().expect("no holder panics").clone();
            let own = all.into_iter().filter(|it| it.0 == group).map(|it| (it.1, it.2));
            Some(Vec::from_iter(own)).filter(|it| it.len() >= count)
        })
    }

    fn wait_for_words(&self, command: &[&str], words: &str) {
        wait_for(words, || self.cluster.meros(command).contains(words).then_some(()));
    }

    fn wait_for_demand(&self, group: &str, is_there: bool) {
        let is_listed = || self.cluster.meros(&["why", "test"]).contains(group);
        wait_for("the demand", || (is_listed() == is_there).then_some(()));
    }
}

fn sleeper(constraint: &[&str]) -> Task {
    let constraint = Constraint::parse(constraint).expect("it is valid");
    Task::command("exec sleep 999").mem(32.0).constraint(constraint)
}

#[test]
fn a_pool_follows_its_count_its_constraints_and_a_drain_and_says_what_waits() {
    let mut running = Running::start();
    running.want("spread", sleeper(&["hostname", "UNIQUE"]), 3);
    running.wait_for_places("spread", &["agent-0", "agent-1"]);
    running.wait_for_demand("spread", true);
    running.wait_for_words(&["why", "spread"], "no agent meets its constraints");
    running.cluster.add_agent("rack:r1");
    running.wait_for_places("spread", &["agent-0", "agent-1", "agent-2"]);

    running.want("packed", sleeper(&["rack", "LIKE", "r."]), 5);
    let before = running.wait_for_places("packed", &["agent-2"; 5]);
    running.want("packed", sleeper(&["hostname", "UNLIKE", "agent-1"]), 2);
    let after = running.wait_for_places("packed", &["agent-2"; 2]);
    assert!(after.keys().all(|id| before.contains_key(id)));

    running.cluster.meros(&["agent", "drain", "agent-2"]);
    running.wait_for_places("packed", &["agent-0"; 2]);
    running.wait_for_places("spread", &["agent-0", "agent-1"]);
}

#[test]
fn more_tasks_than_fit_run_once_each_and_failures_back_off() {
    let running = Running::start();
    running.cluster.meros(&["secret", "create", "word", "--from-literal", "planted"]);
    let words = ["sh", "-c", r#"test "$WORD $PLAIN" = "planted a b""#];
    let part =
        Task::command("").arguments(words).cpus(0.5).env("PLAIN", "a b").secret("WORD", "word");
    running.order(move |plan| {
        (0..30).for_each(|key| plan.run_once("part", &format!("{key:02}"), &part).unwrap());
        plan.run_once("large", "a", &part.cpus(99.0)).unwrap();
    });
    let mut ends = running.wait_for_ends("part", 30);
    ends.sort();
    assert_eq!(
        ends,
        Vec::from_iter((0..30).map(|key| (Some(format!("{key:02}")), TaskState::TaskFinished)))
    );
    running.wait_for_demand("large", true);
    running.order(|plan| plan.cancel("large", "a"));
    running.wait_for_demand("large", false);

    let (began, mut check) = (Instant::now(), Check::command("false"));
    (check.0.grace_period_seconds, check.0.consecutive_failures) = (Some(0.0), Some(1));
    running.want("sick", Task::command("exec sleep 999").check(check), 1);
    running.wait_for_ends("sick", 3);
    assert!(began.elapsed() > Duration::from_secs(1 + 2));

    running.want("broken", Task::command("echo no table; exit 3"), 1);
    running.wait_for_ends("broken", 1);
    running.wait_for_words(&["why", "broken"], "status 3");
    running.wait_for_words(&["why", "broken"], "| no table");
    running.wait_for_words(&["why", "sick"], "unhealthy");
    running.want("refused", Task::command("true").secret("WORD", "missing"), 1);
    running.wait_for_words(&["why", "test"], "no secret missing");
    running.wait_for_words(&["why", "refused"], "the master has refused a task");
    running.want("ken", Task::command("echo whole name; exec sleep 999"), 1);
    running.wait_for_words(&["tasks"], "\nken");
    running.wait_for_words(&["why", "ken"], "1 running");
    running.wait_for_words(&["logs", "ken"], "whole name");
    let is_failing = |line: &str| line.starts_with("broken") && line.contains("failing");
    wait_for("a report", || {
        running.cluster.meros(&["status"]).lines().any(is_failing).then_some(())
    });
}

#[test]
fn a_gang_waits_as_a_whole_and_ends_with_its_first_failure() {
    let mut running = Running::start();
    let rank =
        Task::command(r#"[ "$RANK/$WORLD_SIZE" = 2/3 ] && exit 3; exec sleep 999"#).mem(32.0);
    running.order(move |plan| plan.run_gang("ring", &rank, &Gang::of(3).spread()).unwrap());
    running.wait_for_words(&["why", "test"], "have room for 2");
    running.wait_for_places("ring", &[]);
    running.cluster.add_agent("rack:r1");
    let mut ends = running.wait_for_ends("ring", 3);
    ends.sort();
    let states = [TaskState::TaskKilled, TaskState::TaskKilled, TaskState::TaskFailed];
    assert_eq!(ends, Vec::from_iter((0..3).map(|it| (Some(format!("rank-{it}")), states[it]))));
}

#[test]
fn tasks_go_to_their_volume() {
    if !std::fs::metadata("/proc/self").is_ok_and(|it| it.uid() == 0) {
        return println!("skipped: needs root");
    }
    let running = Running::start();
    let user = Task::command("echo >>data/runs").mem(32.0).volume("data", "cache");
    for number in 1..=8 {
        let user = user.clone();
        running.order(move |plan| plan.run_once("user", &number.to_string(), &user).unwrap());
        let ends = running.wait_for_ends("user", number);
        assert_eq!(ends.last().map(|it| it.1), Some(TaskState::TaskFinished), "{number}");
    }
}
