//! Starts the runtimes beside the built-in one.

use std::sync::{Arc, OnceLock, Weak};

use meros_agent_base::host::Host;
use meros_agent_containers::runtimes::{Entry, Runtimes};
use meros_agent_core::Input;
use meros_plugin_api::container_runtime::{
    ContainerRuntime, EventSink, RuntimeFactory, RuntimeHost,
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::driver::Driver;
use super::events;
use crate::error::RunError;
use crate::executor::settings::LaunchSettings;

/// Makes a runtime by each factory. `inputs` takes what they report.
///
/// # Errors
/// [`RunError::Runtime`] when a runtime's configuration is wrong.
pub(crate) fn start_runtimes(
    factories: &[Arc<dyn RuntimeFactory>],
    agent: &RuntimeHost,
    (host, settings): (&Arc<Host>, &Arc<LaunchSettings>),
    inputs: &mpsc::UnboundedSender<Input>,
) -> Result<(Runtimes, Vec<Driver>), RunError> {
    let mut entries = Vec::new();
    let mut drivers = Vec::new();
    for factory in factories {
        let (kind, sink) = (factory.kind(), inputs.clone());
        let created = Arc::new(OnceLock::<Weak<dyn ContainerRuntime>>::new());
        let source = Arc::clone(&created);
        let events: EventSink = Arc::new(move |event| {
            let runtime = source.get().and_then(Weak::upgrade);
            let inputs = events::inputs_of(kind, runtime.as_deref(), event);
            // The receiver lives as long as the agent takes inputs.
            inputs.into_iter().for_each(|it| drop(sink.send(it)));
        });
        let runtime = factory
            .create(agent.clone(), events)
            .map_err(|reason| RunError::Runtime { kind, reason })?;
        created.get_or_init(|| Arc::downgrade(&runtime));
        // The host's containers bound the queue: each causes a few orders.
        let (sender, orders) = mpsc::unbounded_channel();
        let hurry = CancellationToken::new();
        drivers.push(Driver {
            runtime: Arc::clone(&runtime),
            host: Arc::clone(host),
            settings: Arc::clone(settings),
            orders,
            hurry: hurry.clone(),
            inputs: inputs.clone(),
        });
        entries.push(Entry { runtime, orders: sender, hurry });
    }
    Ok((Runtimes::new(entries), drivers))
}
