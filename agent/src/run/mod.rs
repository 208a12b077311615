//! The agent from start to end: what is opened, in which order, and closed in the opposite one.

mod built_in;
mod end;
mod features;
mod networks;
mod recovery;
mod serving;
mod troubles;
mod trust;
mod upkeep;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use meros_access::{Audience, Guard, Member};
use meros_agent_base::registration::Leader;
use meros_agent_base::work_dir;
use meros_agent_containers::containerizer::{Containerizer, Privileges};
use meros_agent_core::Input;
use meros_agent_services::AgentContext;
use meros_agent_syslog::Forwarder;
use meros_plugin_api::Plugins;
use meros_runtime::inbox::Bounds;
use meros_runtime::runner::Runner;
use meros_runtime::server::Bound;
use meros_runtime::spawn::spawn;
use meros_runtime::tls::accept::Security;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tracing::info;

use self::end::{End, StopSignals, until_end};
use self::features::Features;
use self::serving::Listeners;
use self::upkeep::Upkeep;
use crate::api::Api;
use crate::config::{Config, OnShutdown, Recover};
use crate::dispatch::{Router, Standby};
use crate::effects::{self, Performer};
use crate::error::RunError;
use crate::executor::settings::LaunchSettings;
use crate::executor::streams::Streams;
use crate::fetch_ahead::FetchAhead;
use crate::health::Checker;
use crate::layer_tracker;
use crate::link::{Dialling, Link};
use crate::prepare::Preparer;
use crate::prepare::secrets::SecretClient;
use crate::{background, describe, oversubscription, simulate};

/// Runs an agent, or a herd of hollow ones, until `shutdown` is cancelled, or it was asked to leave
/// and all its tasks have ended.
///
/// `ready` gets the address once the agent listens; it may not be registered yet then.
///
/// # Errors
/// See [`RunError`].
pub fn run(
    config: Config,
    plugins: Plugins,
    shutdown: CancellationToken,
    ready: oneshot::Sender<Bound>,
) -> BoxFuture<'static, Result<(), RunError>> {
    // Boxed, so that the role is compiled in this crate and not in each one that runs it.
    Box::pin(run_role(config, plugins, shutdown, ready))
}

/// Whether an agent in this process can run images without Docker.
pub fn runs_images() -> bool {
    Privileges::get() != Privileges::NoNamespaces
}

async fn run_role(
    mut config: Config,
    mut plugins: Plugins,
    shutdown: CancellationToken,
    ready: oneshot::Sender<Bound>,
) -> Result<(), RunError> {
    if let Some(simulation) = config.simulation.clone() {
        return simulate::run(config, simulation, plugins, shutdown, ready).await;
    }
    let work_dir = work_dir::take(&config.work_dir)?;
    let socket = config.executor_socket.path(work_dir.path());
    let (listeners, bound) = Listeners::open(&config, socket.as_deref()).await?;
    let host = Arc::new(describe::host(&config, &work_dir, bound.address).await?);
    crate::boots::note(work_dir.path(), &host.boot_id);
    let recovery_began = std::time::Instant::now();
    let (log, records) = recovery::open_log(&config, &work_dir, &host)?;

    let joining = trust::join(&config, &work_dir);
    let Some(membership) = shutdown.run_until_cancelled(joining).await else { return Ok(()) };
    let membership = membership?;
    let tokenless = trust::require_tokens(&config, &mut plugins, &work_dir, &log)?;
    let (audience, identities) = (Audience::Agent(host.address), membership.identities());
    let guard =
        Guard::open(&plugins, &config.guard, Member { audience, identities, tokens: None })?;
    let mut standby = Standby::take(&mut plugins);
    let (mut core, mut built_in_kinds) = recovery::core(&config, &plugins, &host, records)?;
    standby.survey(&core, &host);

    let masters = trust::masters(&config, &work_dir, &membership);
    config.containers.cluster_registry.open(masters.follow(), membership.identities());
    let (opened, networks) = networks::open(&config, &host, bound.address)?;
    let runs_networks = opened.is_some();
    // Before the containerizer, whose bridges need the DNS server.
    let agent = AgentContext {
        address: host.address,
        publish_address: networks::publish_address(bound.address),
        offered_ports: config.unpublished_ports.clone().unwrap_or_else(|| host.resources.ports()),
        work_dir: work_dir.path().to_owned(),
        checkpoint: work_dir.file(work_dir::ENDPOINTS),
        fallback: networks::dns_fallback(&config, &host).filter(|_| networks.is_some()),
        masters: masters.follow(),
        lost_leader: masters.losses(),
        identities: membership.identities(),
        authorizer: Arc::new(guard.clone()),
        resolver: config.resolver.clone(),
    };
    let services = meros_agent_services::start(config.services.clone(), agent).await;

    let leader =
        Leader { registration: masters.registration(), identities: membership.identities() };
    if config.containers.share_layers {
        config.containers.peers = layer_tracker::peers(&leader);
    }
    let own = networks.as_ref().map(|it| it.networks.clone());
    let built_in = built_in::config(&config, &work_dir, bound.address, own.clone());
    let (containerizer, mut found, events) = Containerizer::start(built_in).await?;
    for factory in standby.needed(&found) {
        core.add_runtime(factory.kind());
        built_in_kinds.retain(|it| *it != factory.kind());
        plugins.container_runtimes.push(factory);
    }
    Standby::note_runtimes(&plugins, &host);
    built_in::warn_of_missing_isolation(&containerizer);

    // The core's inbox exists once it runs, and it runs once its effects can be carried out: the
    // link's task gets its way in afterwards.
    let (stopped, mut has_stopped) = oneshot::channel();
    // The core's orders bound the queue: it has their results, and the runtimes' events of containers.
    let (tell, told) = mpsc::unbounded_channel();
    let authority = masters.authority();
    let (link, link_handle) = Link::new(masters, Arc::clone(&host));
    let dialling = Dialling {
        identities: Some(membership.identities()),
        membership: Some(membership.clone()),
        ..Dialling::default()
    };
    let link = link.noting(Arc::clone(&config.containers.master_allows_root));
    let link = link.announcing(Vec::from_iter(config.tls.feature()));
    let link = link.dialling(dialling).announcing(recovery::runtime_features(
        &config,
        &plugins,
        &containerizer,
    ));
    let settings = LaunchSettings { networks: networks.clone(), ..config.launch_settings(socket) };
    let settings = Arc::new(settings);
    let opening = Features::open(&config, &plugins, &host, &settings, &containerizer, &tell);
    let (features, drivers) = or_detach(opening, &containerizer).await?;
    let streams = Streams::default();
    let (router, expected) =
        Router::new((Arc::clone(&host), Arc::clone(&settings)), features.places(), &core);
    let (checker, checker_handle) =
        Checker::new(Arc::clone(&host), Arc::clone(&settings), features.places(), tell.clone());
    let client = SecretClient::new(link_handle.clone());
    let link = link.asking(Arc::clone(&client));
    let hooks = features.hooks(&config, Arc::clone(&client), &tell);
    let existing = recovery::existing(&found, &expected);
    let (preparer, preparations) =
        Preparer::new(hooks, settings.additions.clone(), |it| existing.contains(it), tell.clone());
    let opened = match &config.shared_networks {
        Some(shared) => {
            shared.keep(&existing);
            opened
        }
        None => opened.map(|it| it.keeping_only(|it| existing.contains(it))),
    };
    settings.image_volumes.recover(work_dir.path(), |it| existing.contains(it));
    drop(existing);
    let link_done = CancellationToken::new();
    let link = link.fetching(FetchAhead::new(
        (work_dir.path(), config.switch_user),
        features.fetches.clone(),
        features.places(),
        client,
        link_handle.clone(),
        link_done.clone(),
    ));
    let access = features.access(&config, &mut found);
    let (forwarder, syslog) = config.syslog.clone().map(|it| Forwarder::new(it, &host)).unzip();
    let syslog = syslog.unwrap_or_default();
    let mut performer = Performer {
        host: Arc::clone(&host),
        settings,
        secrets: plugins.secret_generator.clone(),
        router,
        link: link_handle,
        preparations: preparations.clone(),
        conclusions: features.conclusions(&config, &tell),
        checker: checker_handle.clone(),
        streams: streams.clone(),
        syslog: syslog.clone(),
        cluster_volumes: Arc::clone(&features.volumes),
        told: tell,
        stopped: Some(stopped),
    };
    let room = log.watch_room();
    let started = Runner::spawn("agent", core, Bounds::default(), log, move |effect| {
        performer.perform(effect);
    });
    let mut runner = or_detach(started.map_err(RunError::Write), &containerizer).await?;
    let inbox = runner.inbox();
    spawn(effects::follow_room(room, inbox.clone()));
    for input in recovery::first_inputs(&host, &containerizer, found, &expected, built_in_kinds) {
        // The inbox is open: it was made a moment ago.
        let _ = inbox.send(input).await;
    }
    let expected = Arc::new(expected);
    for driver in drivers {
        spawn(driver.run(Arc::clone(&expected)));
    }

    if config.cleans_up() {
        link_done.cancel();
        let keeps_id = config.recover == Recover::Stop;
        let _ = inbox.send(if keeps_id { Input::StopForHost } else { Input::CleanUp }).await;
    }
    let observer = spawn(effects::observe(
        events,
        told,
        containerizer.clone(),
        checker_handle,
        own,
        (features.settings.image_volumes.clone(), preparations),
        inbox.clone(),
    ));
    let mut upkeep = Upkeep::default();
    upkeep.spawn("health checks", |done| checker.run(done));
    upkeep.spawn("preparation", |done| preparer.run(done));
    let gc_metrics = features.tend(&mut upkeep, &config, &leader, &inbox.clone().into());
    if let Some(opened) = opened {
        upkeep.spawn("networks", |done| opened.run(leader, inbox.clone(), done));
    }
    if let Some(forwarder) = forwarder {
        upkeep.spawn("syslog", |done| forwarder.run(inbox.clone().into(), done));
    }
    if let Some(services) = &services {
        let (folder, heartbeats) = (work_dir.path().to_owned(), services.heartbeats());
        upkeep.spawn_until_stop("troubles", troubles::watch(folder, syslog.clone(), heartbeats));
    }
    upkeep.spawn("oversubscription", |done| {
        oversubscription::run(config.oversubscription.clone(), inbox.clone(), done)
    });
    let registration = link.registration();
    let link = spawn(link.run(inbox.clone(), link_done.clone()));
    let api = Api::new(Arc::clone(&host), inbox.clone(), guard, plugins.disabled_endpoints)
        .hearing_over(streams.clone())
        .measuring(containerizer.cgroups(), runner.metrics())
        .asking(features.runtimes.clone())
        .accessing(access)
        .admitting(tokenless)
        .following(registration)
        .reporting(gc_metrics, recovery_began.elapsed())
        .fetching(features.fetches.clone())
        .sharing(config.containers.peers.clone())
        .forwarding(syslog)
        .upgrading(config.upgrades_host)
        .with_plugins(features.programs.clone())
        .with_volumes(Arc::clone(&features.volumes));
    let serving = listeners.serve(
        api,
        &host.hostname,
        Security::for_mode(membership.identities(), config.tls),
    );
    info!(address = %bound.address, announced = %host.address, resources = %host.resources, "agent started");
    // Fails when the caller isn't interested.
    let _ = ready.send(bound);

    let masters = trust::latest_masters(&config, &work_dir);
    let renewing = spawn(async move { membership.keep(masters, authority).await });

    let signals = StopSignals {
        keep: config.on_shutdown == OnShutdown::Keep,
        shutdown,
        leave: config.leave.clone(),
    };
    let end = until_end(&mut runner, &mut has_stopped, signals).await;
    renewing.abort();
    link_done.cancel();
    background::joined("link", link.await);
    let written = match end {
        // Its thread has ended.
        End::Failed(_) => Ok(()),
        // What waits in the inbox is recorded and carried out before the launcher is let go of.
        End::Kept | End::Stopped(_) => runner.stop().await.map_err(RunError::of_write),
    };
    upkeep.stop().await;
    features.stop(&config, &end).await;
    if let Some(it) = networks.filter(|_| runs_networks) {
        it.networks.clone().close(matches!(end, End::Stopped(_))).await;
    }
    if let Some(services) = services {
        services.stop(matches!(end, End::Stopped(_))).await;
    }
    background::joined("observer", observer.await);
    streams.close_all();
    serving.stop().await;
    drop(work_dir);
    match end {
        End::Stopped(outcome) => outcome.and(written),
        End::Failed(error) => Err(error),
        End::Kept => {
            info!("agent stopped; its tasks run on for the recovery timeout");
            written
        }
    }
}

/// An agent that can't start leaves its containers running.
async fn or_detach<T>(
    outcome: Result<T, RunError>,
    containerizer: &Containerizer,
) -> Result<T, RunError> {
    if outcome.is_err() {
        containerizer.detach().await;
    }
    outcome
}
