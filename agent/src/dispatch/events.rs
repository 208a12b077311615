//! What container runtimes report, as inputs of the core.

use meros_agent_core::Input;
use meros_agent_core::exit::Exit;
use meros_agent_core::input::{ContainerEvent, Overrun};
use meros_plugin_api::container_runtime::{ContainerRuntime, Event, NOT_FOUND};
use meros_proto::containers::{self, ContainerExit, ExitStatus, Recovered, RuntimeKind};
use meros_proto::ids::ContainerId;
use tokio::runtime::Handle;
use tracing::debug;

/// The inputs that an event of the runtime `kind` makes, in order. There is no `runtime` while it is created.
pub(super) fn inputs_of(
    kind: RuntimeKind,
    runtime: Option<&dyn ContainerRuntime>,
    event: Event,
) -> Vec<Input> {
    use containers::ContainerEvent as Reported;
    match event {
        Event::Capabilities(capabilities) => {
            vec![Input::Capabilities { runtime: kind, capabilities }]
        }
        Event::Container(Reported::Started { container, pid, addresses }) => {
            found(runtime, &container, Recovered::Running { pid, addresses })
        }
        Event::Container(Reported::LaunchFailed { container, message }) => {
            found(runtime, &container, Recovered::LaunchFailed { message })
        }
        Event::Container(Reported::Exited { container, exit }) => {
            found(runtime, &container, Recovered::Exited(exit))
        }
    }
}

/// The inputs for what became of a container, in order.
pub(super) fn found(
    runtime: Option<&dyn ContainerRuntime>,
    container: &ContainerId,
    found: Recovered,
) -> Vec<Input> {
    let events = match found {
        Recovered::Running { pid, addresses } => {
            if !addresses.is_empty() {
                allow_hairpin(pid.unsigned_abs());
            }
            let started = ContainerEvent::Started { pid: pid.unsigned_abs() };
            let connected =
                (!addresses.is_empty()).then_some(ContainerEvent::Connected { addresses });
            let check = runtime.and_then(|it| it.image_check(container));
            let check = check.map(|it| ContainerEvent::ImageCheck(Box::new(it)));
            connected.into_iter().chain(check).chain([started]).collect()
        }
        Recovered::Exited(exit) => vec![exited(exit)],
        Recovered::LaunchFailed { message } if message == NOT_FOUND => vec![ContainerEvent::Lost],
        Recovered::LaunchFailed { message } => vec![ContainerEvent::LaunchFailed { message }],
        Recovered::Unknown => Vec::new(),
    };
    events.into_iter().map(|event| Input::Container(container.clone(), event)).collect()
}

/// The start doesn't wait for it: a first packet that is lost meanwhile is sent again.
fn allow_hairpin(pid: u32) {
    let Ok(runtime) = Handle::try_current() else { return };
    runtime.spawn_blocking(move || {
        // It has ended already, or the agent isn't root.
        if let Err(error) = meros_agent_network::allow_hairpin(pid) {
            debug!(%error, pid, "a container's port stays without hairpin mode");
        }
    });
}

fn exited(exit: ContainerExit) -> ContainerEvent {
    let ContainerExit { status, out_of_memory, mem_peak_bytes } = exit;
    ContainerEvent::Exited {
        exit: exit_of(status),
        overrun: out_of_memory.then_some(Overrun::Memory { peak_bytes: mem_peak_bytes }),
    }
}

/// An exit in the core's terms.
pub(crate) fn exit_of(status: ExitStatus) -> Exit {
    match status {
        ExitStatus::Code(code) => Exit::Code(code),
        ExitStatus::Signal(signal) => Exit::Signal(signal),
        ExitStatus::Unknown => Exit::Unknown,
    }
}
