//! A container runtime that starts nothing: the test sees what it is asked for and says what becomes of it.

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_plugin_api::Plugins;
use meros_plugin_api::container_runtime::{
    AtShutdown, BoxFuture, ContainerLaunch, ContainerRuntime, Event, EventSink, ExecCommand,
    RuntimeFactory, RuntimeHost, Session,
};
use meros_proto::containers::{
    Capabilities, ContainerEvent, ContainerExit, ExitStatus, Feature, Limits, Recovered,
    RuntimeKind,
};
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_test_kit::PATIENCE;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

/// What a runtime is asked for.
#[derive(Debug)]
pub(crate) enum Call {
    Recover(Vec<ContainerId>),
    Launch(Box<ContainerLaunch>),
    Kill(ContainerId, Duration),
    Forget(ContainerId),
    Exec(ExecCommand),
    ShutDown(AtShutdown),
}

/// The daemon behind the runtimes of all lives of an agent.
pub(crate) struct Daemon {
    shared: Arc<Shared>,
    calls: mpsc::UnboundedReceiver<Call>,
    answers: watch::Sender<bool>,
}

struct Shared {
    calls: mpsc::UnboundedSender<Call>,
    answers: watch::Receiver<bool>,
    found: Mutex<HashMap<ContainerId, Recovered>>,
    events: Mutex<Option<EventSink>>,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Shared")
    }
}

#[derive(Debug)]
struct Factory(Arc<Shared>);

#[derive(Debug)]
struct Runtime(Arc<Shared>);

impl Daemon {
    pub(crate) fn start() -> Self {
        let (sender, calls) = mpsc::unbounded_channel();
        let (answers, is_there) = watch::channel(true);
        let shared = Shared {
            calls: sender,
            answers: is_there,
            found: Mutex::default(),
            events: Mutex::default(),
        };
        Self { shared: Arc::new(shared), calls, answers }
    }

    pub(crate) fn plugins(&self) -> Plugins {
        let factory: Arc<dyn RuntimeFactory> = Arc::new(Factory(Arc::clone(&self.shared)));
        Plugins { container_runtimes: vec![factory], ..Plugins::default() }
    }

    /// Whether the daemon answers an agent that recovers its containers.
    pub(crate) fn set_answering(&self, answers: bool) {
        self.answers.send_replace(answers);
    }

    /// What the next agent finds of a container.
    pub(crate) fn keep(&self, container: &ContainerId, found: Recovered) {
        self.shared.found.lock().expect("no panic").insert(container.clone(), found);
    }

    pub(crate) async fn call(&mut self) -> Call {
        let call = timeout(PATIENCE, self.calls.recv()).await.expect("a call in time");
        call.expect("the sender is shared")
    }

    /// The next launch, recoveries apart.
    pub(crate) async fn launched(&mut self) -> ContainerLaunch {
        loop {
            match self.call().await {
                Call::Recover(_) => {}
                Call::Launch(launch) => return *launch,
                other => panic!("not a launch: {other:?}"),
            }
        }
    }

    pub(crate) fn report(&self, event: ContainerEvent) {
        let events = self.shared.events.lock().expect("no panic").clone();
        events.expect("an agent was there")(Event::Container(event));
    }

    pub(crate) fn started(&self, container: &ContainerId, addresses: &[IpAddr]) {
        let (container, addresses) = (container.clone(), addresses.to_vec());
        self.report(ContainerEvent::Started { container, pid: 4711, addresses });
    }

    pub(crate) fn exited(&self, container: &ContainerId, code: i32) {
        self.report(ContainerEvent::Exited { container: container.clone(), exit: exit(code) });
    }
}

pub(crate) fn exit(code: i32) -> ContainerExit {
    ContainerExit { status: ExitStatus::Code(code), out_of_memory: false, mem_peak_bytes: None }
}

impl RuntimeFactory for Factory {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    fn create(
        &self,
        _host: RuntimeHost,
        events: EventSink,
    ) -> Result<Arc<dyn ContainerRuntime>, String> {
        events(Event::Capabilities(Capabilities([Feature::Images, Feature::Networks].into())));
        *self.0.events.lock().expect("no panic") = Some(events);
        Ok(Arc::new(Runtime(Arc::clone(&self.0))))
    }
}

impl Runtime {
    fn note(&self, call: Call) {
        // The test may be over.
        let _ = self.0.calls.send(call);
    }
}

impl ContainerRuntime for Runtime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    fn recover(&self, expected: Vec<ContainerId>) -> BoxFuture<'_, Vec<(ContainerId, Recovered)>> {
        self.note(Call::Recover(expected));
        let mut answers = self.0.answers.clone();
        Box::pin(async move {
            // An error says that the test is over.
            let _ = answers.wait_for(|answers| *answers).await;
            self.0.found.lock().expect("no panic").clone().into_iter().collect()
        })
    }

    fn launch(&self, launch: ContainerLaunch) {
        self.note(Call::Launch(Box::new(launch)));
    }

    fn update(&self, _container: ContainerId, _limits: Limits) {}

    fn kill(&self, container: ContainerId, grace: Duration) {
        self.note(Call::Kill(container, grace));
    }

    fn forget(&self, container: ContainerId) {
        self.note(Call::Forget(container));
    }

    /// Whatever is run writes more than anybody keeps, and ends with status 0.
    fn exec(
        &self,
        _container: ContainerId,
        command: ExecCommand,
    ) -> BoxFuture<'_, Result<Session, String>> {
        self.note(Call::Exec(command));
        let (output, written) = mpsc::channel(1);
        let (exit, ended) = oneshot::channel();
        tokio::spawn(async move {
            for _ in 0..10 {
                let piece = meros_plugin_api::container_runtime::Output::Stdout("x".into());
                if output.send(piece).await.is_err() {
                    return;
                }
            }
            let _ = exit.send(ExitStatus::Code(0));
        });
        let resize = mpsc::unbounded_channel().0;
        Box::pin(async move { Ok(Session { input: None, output: written, resize, exit: ended }) })
    }

    fn attach(&self, _container: ContainerId) -> BoxFuture<'_, Result<Session, String>> {
        Box::pin(async { Err("nothing runs here".to_owned()) })
    }

    fn usage(&self, _container: ContainerId) -> BoxFuture<'_, Option<v1::ResourceStatistics>> {
        let usage = v1::ResourceStatistics { mem_rss_bytes: Some(4096), ..Default::default() };
        Box::pin(async move { Some(usage) })
    }

    fn shut_down(&self, containers: AtShutdown) -> BoxFuture<'_, ()> {
        self.note(Call::ShutDown(containers));
        Box::pin(async {})
    }
}
