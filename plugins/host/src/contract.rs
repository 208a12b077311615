//! The tests that every plugin must pass. They run it as a role does.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use meros_plugin_api::secret_resolver::{Lookup, ResolveError, SecretResolver};
use meros_runtime::spawn::spawn;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::protocol::{
    AdmitRequest, Plugin, Point, SOCKET_VARIABLE, Task, VERSION, Verdict, description, handshake,
};
use crate::supervision::{
    Description, Order, Program, Protocol, START_TIMEOUT, STOP_GRACE, Socket, State, Status,
    Supervised,
};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const CALLS_AT_ONCE: usize = 8;
/// With the defaults that the frameworks add. `tests/e2e/plugins/contract.rs` compares them.
const DEFINITIONS: [(&str, &str); 4] = [
    ("app", include_str!("samples/app.json")),
    ("pod", include_str!("samples/pod.json")),
    ("job", include_str!("samples/job.json")),
    ("kind-of-a-later-release", r#"{"id": "test"}"#),
];

/// A test's result. The error says what was wrong.
pub type Outcome = Result<(), String>;

/// What the tests give a plugin, and where their results go.
#[derive(Debug, Clone)]
pub struct Contract {
    /// The value of a task's label.
    pub parameter: String,
    /// The namespace of tasks and secrets.
    pub namespace: String,
    /// The path of a secret that exists.
    pub secret: Option<String>,
    /// Takes the name and the result of each test.
    pub report: fn(&str, &Outcome),
    /// Takes each line of the plugin's output.
    pub output: fn(&str),
}

/// One run of the tests.
struct Run<'a> {
    contract: &'a Contract,
    folder: &'a Path,
    plugin: Arc<Supervised>,
    failures: usize,
}

impl Contract {
    /// Tests all points that the program names in its handshake, and returns the number of failures. `folder` is
    /// absolute, empty and private. `None`: `interrupted` came first. The program is ended either way.
    pub async fn run(
        &self,
        name: &str,
        program: Program,
        folder: &Path,
        interrupted: impl Future<Output = ()>,
    ) -> Option<usize> {
        let plugin = Supervised::new(name, folder.to_owned(), Order::Run(program));
        let supervisor = Arc::clone(&plugin).run(Arc::new(self.clone()));
        let _supervisor = AbortOnDropHandle::new(spawn(supervisor));
        let mut run = Run { contract: self, folder, plugin, failures: 0 };
        let has_started = tokio::select! {
            has_started = run.all_points() => Some(has_started),
            () = interrupted => None,
        };
        let began = Instant::now();
        run.plugin.order(Order::Stop);
        run.plugin.wait_for(|it| it.state == State::Stopped).await;
        if has_started? {
            run.note(
                "ends on SIGTERM",
                require(began.elapsed() < STOP_GRACE, "it had to be killed"),
            );
        }
        Some(run.failures)
    }
}

impl Protocol for Contract {
    fn socket_variable(&self) -> &str {
        SOCKET_VARIABLE
    }

    fn check<'a>(
        &'a self,
        _: &'a str,
        socket: &'a Socket,
    ) -> BoxFuture<'a, Result<Description, String>> {
        Box::pin(async { Ok(description(&handshake(socket, &[VERSION]).await?)) })
    }

    fn log(&self, _: &str, line: &str) {
        (self.output)(line);
    }
}

impl Run<'_> {
    /// Returns whether the program has started.
    async fn all_points(&mut self) -> bool {
        let status = self.plugin.wait_for(|it| it.state != State::Starting).await;
        let started = status.error.map_or(Ok(()), Err);
        if !self.note("starts and answers the handshake", started) {
            return false;
        }
        let points = self.points(&[VERSION]).await;
        self.note("repeats the handshake, and names a point", points.clone().map(drop));
        let later = self.points(&[VERSION + 1_000, VERSION]).await;
        self.note("chooses a version that it knows", later.map(drop));
        let points = points.unwrap_or_default();
        for &point in &points {
            let plugin = Plugin { supervised: Arc::clone(&self.plugin), point };
            match point {
                Point::Task => self.task_steps(&plugin).await,
                Point::Secrets => self.secrets(&plugin).await,
                Point::Admission => self.admission(&plugin).await,
            }
        }
        let Status { restarts, state, error, .. } = self.plugin.status();
        let has_lasted = restarts == 0 && state == State::Running;
        self.note("keeps running", require(has_lasted, &error.unwrap_or_default()));
        let steps = Plugin { supervised: Arc::clone(&self.plugin), point: Point::Task };
        let has_task =
            points.contains(&Point::Task) && steps.prepare(self.task("kept")).await.is_ok();
        let restarted = self.restart().await;
        self.note("starts again after SIGKILL", restarted);
        if has_task {
            let released = steps.release(self.task("kept")).await;
            self.note("task: releases what was prepared before that", released.map_err(text));
        }
        true
    }

    async fn points(&self, offered: &[u32]) -> Result<Vec<Point>, String> {
        let answer = timeout(HANDSHAKE_TIMEOUT, handshake(&self.plugin.socket(), offered)).await;
        let named = answer.map_err(|_| "it has not answered")??.points;
        let points = Vec::from_iter(Point::ALL.into_iter().filter(|it| it.is_among(&named)));
        require(!points.is_empty(), "it names no point").map(|()| points)
    }

    async fn restart(&self) -> Outcome {
        let before = self.plugin.status();
        let pid = before.pid.and_then(Pid::from_raw).ok_or("it doesn't run")?;
        kill_process(pid, Signal::KILL).map_err(text)?;
        let is_back = |it: &Status| it.restarts > before.restarts && it.state == State::Running;
        let waited = timeout(START_TIMEOUT, self.plugin.wait_for(is_back)).await;
        waited.map(drop).map_err(|_| self.plugin.status().error.unwrap_or_default())
    }

    async fn task_steps(&mut self, plugin: &Plugin) {
        let task = self.task("first");
        let first = plugin.prepare(task.clone()).await.map_err(text);
        let exists = first.as_ref().map_err(String::clone).and_then(|answer| {
            let missing = answer.mounts.iter().find(|it| !Path::new(&it.host_path).exists());
            missing.map_or(Ok(()), |it| Err(format!("{} doesn't exist", it.host_path)))
        });
        if self.note("task: prepares", exists) {
            let again = plugin.prepare(task.clone()).await.map(drop).map_err(text);
            self.note("task: prepares the same task again", again);
        }
        for name in ["task: releases", "task: releases the same task again"] {
            let released = plugin.release(task.clone()).await;
            self.note(name, released.map_err(text));
        }
        let unknown = plugin.release(self.task("unknown")).await;
        self.note("task: releases a task that it has not prepared", unknown.map_err(text));
        if first.is_ok() {
            let both =
                (0..CALLS_AT_ONCE).map(|it| self.task(&it.to_string())).map(|task| async move {
                    let prepared = plugin.prepare(task.clone()).await;
                    plugin.release(task).await.and(prepared.map(drop)).map_err(text)
                });
            let all = join_all(both).await.into_iter().collect();
            self.note("task: takes several tasks at once", all);
        }
    }

    async fn secrets(&mut self, plugin: &Plugin) {
        let (contract, mut lookup) = (self.contract, Lookup::default());
        (lookup.namespace, lookup.path) = (&contract.namespace, "contract-test/no-such-secret");
        let missing = match plugin.resolve(lookup).await {
            Err(ResolveError::Missing(_)) => Ok(()),
            Err(error) => Err(reason(error)),
            Ok(_) => Err("it has returned a value".to_owned()),
        };
        self.note("secrets: answers NOT_FOUND for a missing secret", missing);
        let Some(path) = &contract.secret else { return };
        lookup.path = path;
        let found = plugin.resolve(lookup).await.map(drop).map_err(reason);
        self.note("secrets: reads the named secret", found);
        lookup.namespace = "contract-test-stranger";
        let is_hidden = plugin.resolve(lookup).await.is_err();
        self.note(
            "secrets: keeps it from another namespace",
            require(is_hidden, "it has returned a value"),
        );
    }

    async fn admission(&mut self, plugin: &Plugin) {
        for (kind, sample) in DEFINITIONS {
            let definition = serde_json::from_str(sample).expect("the samples are JSON");
            let outcome = settles(plugin, kind, definition).await;
            self.note(&format!("admission: {kind}: answers, and changes it at most once"), outcome);
        }
    }

    fn task(&self, name: &str) -> Task {
        let (id, parameter) = (format!("contract-test-{name}"), self.contract.parameter.clone());
        Task {
            sandbox: self.folder.join(&id).display().to_string(),
            task_id: id.clone(),
            container_id: id,
            framework_id: "contract-test".to_owned(),
            role: self.contract.namespace.clone(),
            confined: false,
            labels: [(format!("meros.plugin.{}", self.plugin.name()), parameter.clone())].into(),
            parameter,
        }
    }

    /// Returns whether it has passed.
    fn note(&mut self, name: &str, outcome: Outcome) -> bool {
        (self.contract.report)(name, &outcome);
        self.failures += usize::from(outcome.is_err());
        outcome.is_ok()
    }
}

/// A partial update shows a plugin its own changes.
async fn settles(plugin: &Plugin, kind: &str, definition: Value) -> Outcome {
    let ask = async |definition: &Value, previous: String| {
        let request = AdmitRequest {
            kind: kind.to_owned(),
            id: definition["id"].as_str().unwrap_or_default().to_owned(),
            definition: definition.to_string(),
            previous,
            principal: String::new(),
            dry_run: true,
        };
        plugin.admit(request).await.map_err(text)
    };
    let parse = |json: &str| {
        serde_json::from_str::<Value>(json).map_err(|it| format!("its answer is no JSON: {it}"))
    };
    let Verdict::Changed(changed) = ask(&definition, String::new()).await? else { return Ok(()) };
    let first = parse(&changed)?;
    require(first["id"] == definition["id"], "it has changed the id")?;
    match ask(&first, changed).await? {
        Verdict::Accepted => Ok(()),
        Verdict::Refused(why) => Err(format!("it refuses its own change: {why}")),
        Verdict::Changed(again) => require(parse(&again)? == first, "it changes its own change"),
    }
}

fn require(condition: bool, otherwise: &str) -> Outcome {
    condition.then_some(()).ok_or_else(|| otherwise.to_owned())
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn reason(error: ResolveError) -> String {
    match error {
        ResolveError::Missing(why) | ResolveError::Failed(why) => why,
        other => format!("{other:?}"),
    }
}
