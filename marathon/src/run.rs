//! Connects Marathon's core, probes and API to the shell that all frameworks share.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use meros_marathon_core::input::Input;
use meros_marathon_core::output::Effect;
use meros_marathon_core::records::{self, Record};
use meros_marathon_core::{Marathon, RecoverError};
use meros_objects::kinds::domain::Domain;
use meros_objects::kinds::network_pool::NetworkPool;
use meros_objects::kinds::pause::Pause;
use meros_objects::kinds::route::Route;
use meros_objects::{Kind, Spec};
use meros_plugin_api::Plugins;
use meros_proto::ids::FrameworkId;
use meros_proto::time::Now;
use meros_runtime::inbox::Bounds;
use meros_runtime::runner::Runner;
use meros_runtime::server::Bound;
use meros_service::{
    CallSender, Framework, Names, PendingReplies, RecordStore, RunError, Started, Term,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::api::context::Api;
use crate::api::metrics::DeploymentCounts;
use crate::api::model::event_view;
use crate::config::Config;
use crate::probes::prober::{self, Limits, Prober, Question};
use crate::recent_events::RecentEvents;
use crate::{measuring, route_writer};

/// Runs a Marathon until `shutdown`, or until it can't go on. Says where it listens on `ready`.
///
/// # Errors
/// See [`RunError`].
pub fn run(
    config: Config,
    plugins: Plugins,
    shutdown: CancellationToken,
    ready: oneshot::Sender<Bound>,
) -> BoxFuture<'static, Result<(), RunError>> {
    let service = config.service.clone();
    let framework = MarathonFramework { config: Arc::new(config), deployments: Arc::default() };
    // Boxed, so that the role is compiled in this crate and not in each one that runs it.
    Box::pin(meros_service::run(framework, service, plugins, shutdown, ready))
}

struct MarathonFramework {
    config: Arc<Config>,
    deployments: Arc<DeploymentCounts>,
}

impl Framework for MarathonFramework {
    const NAMES: Names = Names {
        party: meros_runtime::tls::Party::Marathon,
        audience: meros_service::Audience::Marathon,
        title: "Marathon",
        kind: "marathon",
        via_header: "x-marathon-via",
        leader_header: "x-marathon-leader",
        events_path: "/v2/events",
        preview_path: "/v2/preview/",
    };
    const USES_GPUS: bool = true;
    const OPTIONAL_KINDS: &'static [Kind] =
        &[Route::KIND, Domain::KIND, NetworkPool::KIND, Pause::KIND];

    type Core = Marathon;
    type Input = Input;
    type Record = Record;
    type RecoverError = RecoverError;

    fn recover(
        &self,
        seed: u64,
        now: Now,
        rows: impl Iterator<Item = (String, Vec<u8>)>,
    ) -> Result<Marathon, RecoverError> {
        Marathon::recover(self.config.core.clone(), seed, now, rows)
    }

    fn row(record: Record) -> (String, Option<Vec<u8>>) {
        let row = record.row();
        (row.key, row.value)
    }

    fn ends_with_framework(key: &str) -> bool {
        records::ends_with_framework(key)
    }

    fn subscription(core: &Marathon) -> (Option<FrameworkId>, BTreeSet<String>) {
        (core.framework().cloned(), core.roles())
    }

    fn start(
        &self,
        term: Arc<Term>,
        mut core: Marathon,
        store: RecordStore<Record>,
        mut calls: CallSender,
    ) -> io::Result<Started<Input>> {
        if self.config.service.state != meros_service::StateIn::File {
            core.await_objects();
        }
        let (replies, responder) = PendingReplies::new();
        let (prober, asked) = Prober::new();
        let (routes, writes) = mpsc::channel(route_writer::WAITING_MAX);
        let (interests, wanted) = watch::channel(measuring::Interests::new());
        let (event_hub, changes) = (term.event_hub.clone(), term.changes.clone());
        let recent_events = Arc::new(RecentEvents::default());
        let recorder = Arc::clone(&recent_events);
        // It only queues, and never waits.
        let perform = move |effect| match effect {
            Effect::Call(call) => {
                changes.notify();
                calls.perform(call);
            }
            Effect::Reply { to, answer } => responder.answer(to, answer),
            Effect::Publish(event) => {
                recorder.add(&event);
                changes.notify();
                event_hub.publish_with(move || event_view::of_core(&event));
            }
            Effect::Probe(probe) => prober.ask(Question::Health(probe)),
            Effect::ReadinessProbe(probe) => prober.ask(Question::Readiness(probe)),
            Effect::Route(write) => _ = routes.try_send(*write),
            Effect::Measure(app, interest) => interests.send_modify(|all| match interest {
                Some(interest) => _ = all.insert(app, interest),
                None => _ = all.remove(&app),
            }),
        };
        let runner = Runner::spawn("marathon", core, Bounds::default(), store, perform)?;
        let limits = Limits::at_once(self.config.health_checks_at_once_max);
        term.tasks.spawn(prober::run(asked, runner.inbox(), limits, term.stopping.clone()));
        let writing = route_writer::run(term.objects.clone(), writes, runner.inbox());
        term.tasks.spawn(term.stopping.clone().run_until_cancelled_owned(writing));
        let measuring =
            measuring::run(Arc::clone(&self.config), term.calls.clone(), wanted, runner.inbox());
        term.tasks.spawn(term.stopping.clone().run_until_cancelled_owned(measuring));
        let api = Api {
            inbox: runner.inbox(),
            replies,
            term,
            recent_events,
            deployments: Arc::clone(&self.deployments),
            config: Arc::clone(&self.config),
        };
        Ok(Started { runner, handler: Arc::new(api) })
    }
}
