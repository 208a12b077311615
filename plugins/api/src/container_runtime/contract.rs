//! What every container runtime must do, as a test that an implementation runs against itself.
//!
//! Start at [`check`].

use std::sync::Arc;
use std::time::Duration;

use meros_proto::containers::{ContainerEvent, ContainerExit, ExitStatus, Recovered};
use meros_proto::ids::ContainerId;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{AtShutdown, ContainerLaunch, ContainerRuntime, Event, EventSink};
use crate::future::BoxFuture;

/// Nothing here takes longer, unless it hangs.
const PATIENCE: Duration = Duration::from_secs(60);

/// An implementation that is to be tested.
pub trait Subject {
    /// Makes the runtime for the next life of one agent.
    fn start(&mut self, events: EventSink) -> BoxFuture<'_, Arc<dyn ContainerRuntime>>;

    /// A container that runs a shell command.
    fn launch(&self, container: &ContainerId, command: &str) -> ContainerLaunch;
}

/// One life of the agent.
struct Life {
    runtime: Arc<dyn ContainerRuntime>,
    events: mpsc::UnboundedReceiver<ContainerEvent>,
}

/// Runs containers, ends them, and leaves some to the next life of the agent.
///
/// # Panics
/// When the runtime breaks a rule of [`ContainerRuntime`].
pub async fn check(mut subject: impl Subject) {
    let id = |name: &str| ContainerId::parse(name).expect("a valid id");
    let (ends, stays, stranger) = (id("ends"), id("stays"), id("stranger"));

    let mut life = Life::begin(&mut subject).await;
    let found = life.runtime.recover(vec![stranger.clone()]).await;
    assert_eq!(found, [], "nobody launched it");
    life.runtime.kill(stranger.clone(), Duration::ZERO);
    life.runtime.forget(stranger);

    life.runtime.launch(subject.launch(&ends, "exit 3"));
    assert_eq!(life.exit_of(&ends).await.status, ExitStatus::Code(3));
    life.runtime.forget(ends.clone());

    life.runtime.launch(subject.launch(&stays, "sleep 1000"));
    let pid = life.started(&stays).await;
    // Whether it can tell or not, it must answer.
    let usage = timeout(PATIENCE, life.runtime.usage(stays.clone())).await;
    usage.expect("usage is answered");
    life.runtime.shut_down(AtShutdown::Keep).await;

    let mut life = Life::begin(&mut subject).await;
    let found = life.runtime.recover(vec![ends, stays.clone()]).await;
    let running = found.iter().find(|(container, _)| *container == stays);
    match running.map(|(_, found)| found) {
        Some(Recovered::Running { pid: now, .. }) => assert_eq!(*now, pid, "it is the same"),
        other => panic!("it was to be kept running: {other:?}"),
    }
    assert_eq!(found.len(), 1, "an end that was forgotten is not kept: {found:?}");
    life.runtime.kill(stays.clone(), Duration::from_millis(200));
    assert_ne!(life.exit_of(&stays).await.status, ExitStatus::Code(0));
    life.runtime.forget(stays);
    life.runtime.shut_down(AtShutdown::End(Duration::ZERO)).await;
}

impl Life {
    async fn begin(subject: &mut impl Subject) -> Self {
        let (sender, events) = mpsc::unbounded_channel();
        let sink: EventSink = Arc::new(move |event| {
            if let Event::Container(event) = event {
                // The test may be over.
                let _ = sender.send(event);
            }
        });
        Self { runtime: subject.start(sink).await, events }
    }

    async fn next(&mut self) -> ContainerEvent {
        let event = timeout(PATIENCE, self.events.recv()).await.expect("an event in time");
        event.expect("the runtime reports for as long as it lives")
    }

    async fn started(&mut self, container: &ContainerId) -> i32 {
        match self.next().await {
            ContainerEvent::Started { container: started, pid, .. } if started == *container => pid,
            other => panic!("{container} was to start: {other:?}"),
        }
    }

    /// Its start may be reported before.
    async fn exit_of(&mut self, container: &ContainerId) -> ContainerExit {
        let mut event = self.next().await;
        if matches!(&event, ContainerEvent::Started { container: started, .. } if started == container)
        {
            event = self.next().await;
        }
        match event {
            ContainerEvent::Exited { container: exited, exit } if exited == *container => exit,
            other => panic!("{container} was to end: {other:?}"),
        }
    }
}
