//! The agent from start to end: what is opened, in which order, and closed in the opposite one.

mod end;
mod networks;
mod recovery;
mod serving;
mod upkeep;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use meros_access::{Audience, Guard, Member, Tokens};
use meros_agent_base::registration::Leader;
use meros_agent_base::{random, work_dir};
use meros_agent_containers::containerizer::{Containerizer, ContainerizerConfig, Privileges};
use meros_agent_containers::fetcher::Fetches;
use meros_agent_core::Input;
use meros_agent_members::Networks;
use meros_agent_services::AgentContext;
use meros_agent_storage::limits::Places;
use meros_agent_storage::volumes::{Drivers, Volumes};
use meros_plugin_api::Plugins;
use meros_plugin_api::container_runtime::RuntimeHost;
use meros_plugin_host::Point;
use meros_runtime::inbox::Bounds;
use meros_runtime::runner::Runner;
use meros_runtime::server::Bound;
use meros_runtime::tls::Party;
use meros_runtime::tls::accept::{Security, TlsMode};
use meros_runtime::tls::membership::Membership;
use meros_runtime::work_dir::WorkDir;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use self::end::{End, StopSignals, until_end};
use self::serving::Listeners;
use self::upkeep::Upkeep;
use crate::api::tokenless::Tokenless;
use crate::api::{Api, ContainerAccess};
use crate::api_containers::ApiContainers;
use crate::config::{Config, OnShutdown, Recover};
use crate::dispatch::{Router, Standby, start_runtimes};
use crate::effects::{self, Performer};
use crate::error::RunError;
use crate::executor::settings::LaunchSettings;
use crate::executor::streams::Streams;
use crate::fetch_ahead::FetchAhead;
use crate::health::Checker;
use crate::link::{Dialling, Link, Masters};
use crate::log::AgentLog;
use crate::prepare::secrets::{Folder, SecretClient, Secrets};
use crate::prepare::{Hook, Preparer, TaskPlugins};
use crate::usage::{self, Meter, Source};
use crate::{background, describe, oversubscription, reconfigure, simulate};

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
    config: Config,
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
    let recovery_began = std::time::Instant::now();
    let (mut log, mut records) = AgentLog::open(&work_dir.file(work_dir::LOG))?;
    let described = work_dir.file(work_dir::DESCRIPTION);
    // To end what another agent left, this one needn't be like it.
    let cleans_up = config.recover != Recover::Reconnect;
    if !cleans_up {
        reconfigure::admit(config.reconfiguration, &described, &host, &mut log, &mut records)?;
    }

    log.assign_ports(config.resolver.private_ports(), &records);

    let identity = work_dir.file(work_dir::IDENTITY);
    let join = config.join.as_ref().filter(|_| !cleans_up);
    let joining = Membership::open(&identity, Party::Agent, join, Vec::new());
    let Some(membership) = shutdown.run_until_cancelled(joining).await else { return Ok(()) };
    let membership = membership?;
    if config.tls != TlsMode::Off && membership.identity().is_none() && !cleans_up {
        return Err(meros_agent_base::flag_value::bad(
            "tls",
            "the agent has no certificate: it needs --join",
        )
        .into());
    }

    let mut tokenless = Tokenless::default();
    if config.guard.is_cluster() && plugins.secret_generator.is_none() {
        let path = work_dir.file(work_dir::EXECUTORS_KEY);
        let (noted, present) = (work_dir.file(work_dir::TOKENLESS_EXECUTORS), log.present());
        let mut require_tokens = || {
            if !path.exists() {
                Tokenless::note(&noted, &present)?;
            }
            Tokens::require(&mut plugins, &path).and_then(|()| Tokenless::read(&noted, &present))
        };
        tokenless = require_tokens().map_err(|error| RunError::ExecutorsKey { path, error })?;
    }
    let (audience, identities) = (Audience::Agent(host.address), membership.identities());
    let guard =
        Guard::open(&plugins, &config.guard, Member { audience, identities, tokens: None })?;
    let mut standby = Standby::take(&mut plugins);
    let (mut core, mut built_in_kinds) = recovery::core(&config, &plugins, &host, records)?;
    standby.survey(&core, &host);

    let file = work_dir.file(work_dir::MASTERS);
    let masters = match membership.identities().borrow().is_some() {
        true => Masters::kept_in(config.masters.clone(), file.clone()),
        false => Masters::new(config.masters.clone()),
    };
    let (opened, networks) = networks::open(&config, &host, bound.address)?;
    let runs_networks = opened.is_some();
    // Before the containerizer, whose bridges need the DNS server.
    let agent = AgentContext {
        address: host.address,
        publish_address: publish_address(bound.address),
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
    let for_volumes = leader.clone();
    let own = networks.as_ref().map(|it| it.networks.clone());
    let (containerizer, mut found, events) =
        Containerizer::start(containers(&config, &work_dir, bound.address, own.clone())).await?;
    for factory in standby.needed(&found) {
        core.add_runtime(factory.kind());
        built_in_kinds.retain(|it| *it != factory.kind());
        plugins.container_runtimes.push(factory);
    }
    Standby::note_runtimes(&plugins, &host);
    // They are about the host, which the agents of `meros dev` share.
    static NOTICES: std::sync::Once = std::sync::Once::new();
    NOTICES.call_once(|| {
        for notice in containerizer.isolation_notices() {
            warn!("{notice}");
        }
    });

    // The core's inbox exists once it runs, and it runs once its effects can be carried out: the
    // link's task gets its way in afterwards.
    let (stopped, mut has_stopped) = oneshot::channel();
    let (tell, told) = mpsc::unbounded_channel();
    let authority = masters.authority();
    let (link, link_handle) =
        Link::new(masters, Arc::clone(&host), StdRng::from_seed(random::seed()));
    let dialling = Dialling {
        identities: Some(membership.identities()),
        membership: Some(membership.clone()),
        ..Dialling::default()
    };
    let link = link.announcing(Vec::from_iter(config.tls.feature()));
    let link = link.dialling(dialling).announcing(recovery::runtime_features(
        &config,
        &plugins,
        &containerizer,
    ));
    let settings = LaunchSettings { networks: networks.clone(), ..config.launch_settings(socket) };
    let limits = settings.limits.clone();
    limits.recover(work_dir.path());
    let settings = Arc::new(settings);
    let agent = RuntimeHost {
        instance: containerizer.instance().to_owned(),
        work_dir: work_dir.path().to_owned(),
        networks: networks.clone().map(|it| it as _),
    };
    let factories = &plugins.container_runtimes;
    let started = start_runtimes(factories, &agent, (&host, &settings), &tell);
    let (runtimes, drivers) = match started {
        Ok(started) => started,
        Err(error) => {
            containerizer.detach().await;
            return Err(error);
        }
    };
    let of_volumes = Drivers {
        runtimes: runtimes.clone(),
        plugins_dir: config.volume_plugins_dir.clone(),
        userns_remap: config.containers.userns_remap,
        csi: meros_csi::Drivers::start(config.plugins_dir.as_ref(), work_dir.path()),
    };
    let volumes = match Volumes::open(work_dir.file(work_dir::VOLUMES), of_volumes, limits.clone())
    {
        Ok(volumes) => volumes,
        Err(error) => {
            containerizer.detach().await;
            return Err(RunError::Volumes(error));
        }
    };
    let streams = Streams::default();
    let places = (containerizer.clone(), runtimes.clone());
    let (router, expected) =
        Router::new((Arc::clone(&host), Arc::clone(&settings)), places.clone(), &core);
    let (checker, checker_handle) =
        Checker::new(Arc::clone(&host), Arc::clone(&settings), places.clone(), tell.clone());
    let fetches = Fetches::new(config.fetcher.clone(), work_dir.path())
        .in_cluster(config.resolver.clone(), config.services.virtual_ip_range);
    let folder = Folder::choose(config.secrets_dir.as_deref(), containerizer.instance());
    let client = SecretClient::new(link_handle.clone());
    let link = link.asking(Arc::clone(&client));
    let secrets =
        Secrets::new(folder, Arc::clone(&client), places.clone(), config.containers.userns_remap);
    let programs =
        meros_plugin_host::Host::start(Point::Task, config.plugins_dir.as_ref(), work_dir.path());
    let steps = TaskPlugins::new(programs.clone(), work_dir.file(work_dir::PLUGIN_TASKS));
    // Downloads last: a missing secret, volume or plugin spares them.
    let hooks: Vec<Box<dyn Hook>> = vec![
        Box::new(secrets),
        Box::new(Arc::clone(&volumes)),
        Box::new(steps.clone()),
        Box::new(fetches.clone()),
    ];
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
    let image_volumes = settings.image_volumes.clone();
    image_volumes.recover(work_dir.path(), |it| existing.contains(it));
    drop(existing);
    let link_done = CancellationToken::new();
    let link = link.fetching(FetchAhead::new(
        (work_dir.path(), config.switch_user),
        fetches.clone(),
        places,
        client,
        link_handle.clone(),
        link_done.clone(),
    ));
    let access = ContainerAccess {
        launched: ApiContainers::recover(
            work_dir.path(),
            containerizer.clone(),
            fetches.clone(),
            &mut found,
        ),
        containerizer: containerizer.clone(),
        settings: Arc::clone(&settings),
        userns_remap: config.containers.userns_remap,
        is_anonymous_allowed: config.anonymous_exec,
    };
    let mut performer = Performer {
        host: Arc::clone(&host),
        settings,
        secrets: plugins.secret_generator.clone(),
        router,
        link: link_handle,
        preparations,
        checker: checker_handle.clone(),
        streams: streams.clone(),
        told: tell,
        stopped: Some(stopped),
    };
    let room = log.watch_room();
    let started = Runner::spawn("agent", core, Bounds::default(), log, move |effect| {
        performer.perform(effect);
    });
    let mut runner = match started {
        Ok(runner) => runner,
        Err(error) => {
            containerizer.detach().await;
            return Err(RunError::Write(error));
        }
    };
    let inbox = runner.inbox();
    tokio::spawn(effects::follow_room(room, inbox.clone()));
    for input in recovery::first_inputs(&host, &containerizer, found, &expected, built_in_kinds) {
        // The inbox is open: it was made a moment ago.
        let _ = inbox.send(input).await;
    }
    let expected = Arc::new(expected);
    for driver in drivers {
        tokio::spawn(driver.run(Arc::clone(&expected)));
    }

    if cleans_up {
        link_done.cancel();
        let keeps_id = config.recover == Recover::Stop;
        let _ = inbox.send(if keeps_id { Input::StopForHost } else { Input::CleanUp }).await;
    }
    let observer = tokio::spawn(effects::observe(
        events,
        told,
        containerizer.clone(),
        checker_handle,
        own,
        image_volumes.clone(),
        inbox.clone(),
    ));
    let mut upkeep = Upkeep::default();
    upkeep.spawn("health checks", |done| checker.run(done));
    let csi = Arc::clone(&volumes).serve_csi(inbox.clone().into());
    upkeep.spawn("CSI", async |done| _ = done.run_until_cancelled(csi).await);
    upkeep.spawn("preparation", |done| preparer.run(done));
    let tending =
        Arc::clone(&volumes).run(for_volumes, host.hostname.clone(), inbox.clone().into());
    upkeep.spawn("volumes", async |done| _ = done.run_until_cancelled(tending).await);
    if let Some(opened) = opened {
        upkeep.spawn("networks", |done| opened.run(leader, inbox.clone(), done));
    }
    upkeep.spawn("oversubscription", |done| {
        oversubscription::run(config.oversubscription.clone(), inbox.clone(), done)
    });
    let deleting = image_volumes.clone().run(config.gc.delay, runtimes.clone());
    upkeep.spawn("image volumes", async |done| _ = done.run_until_cancelled(deleting).await);
    let meter = Meter::new(containerizer.clone(), runtimes.clone(), limits.clone());
    let samples = Source::Measured(Box::new(meter));
    let reporting = usage::report(link.registration(), inbox.clone().into(), samples);
    upkeep.spawn("usage", async |done| _ = done.run_until_cancelled(reporting).await);
    let places = Places {
        work_dir: work_dir.path().to_owned(),
        volumes: Arc::clone(&volumes),
        image_volumes: image_volumes.clone(),
        runtimes: runtimes.clone(),
    };
    let gc_metrics = upkeep.tend_sandboxes(&config, &limits, places, &inbox.clone().into());
    let link = tokio::spawn(link.run(inbox.clone(), link_done.clone()));
    let api = Api::new(Arc::clone(&host), inbox.clone(), guard, plugins.disabled_endpoints)
        .hearing_over(streams.clone())
        .measuring(containerizer.cgroups(), runner.metrics())
        .asking(runtimes.clone())
        .accessing(access)
        .admitting(tokenless)
        .reporting(gc_metrics, recovery_began.elapsed())
        .fetching(fetches)
        .with_plugins(programs)
        .with_volumes(Arc::clone(&volumes));
    let serving = listeners.serve(
        api,
        &host.hostname,
        Security::for_mode(membership.identities(), config.tls),
    );
    info!(address = %bound.address, announced = %host.address, resources = %host.resources, "agent started");
    // Fails when the caller isn't interested.
    let _ = ready.send(bound);

    let given = config.masters.clone();
    let masters = move || Masters::kept_in(given.clone(), file.clone()).all().cloned().collect();
    let renewing = tokio::spawn(async move { membership.keep(masters, authority).await });

    let signals =
        StopSignals { keep: config.on_shutdown == OnShutdown::Keep, shutdown, leave: config.leave };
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
    runtimes.shut_down(end.containers()).await;
    if matches!(end, End::Stopped(Ok(()))) && config.recover != Recover::Stop {
        image_volumes.delete_all(&runtimes).await;
    }
    match end {
        End::Stopped(_) => containerizer.stop().await,
        End::Kept | End::Failed(_) => containerizer.detach().await,
    }
    drop(containerizer);
    match end {
        End::Stopped(_) => _ = tokio::join!(steps.stop(), volumes.close_csi()),
        End::Kept | End::Failed(_) => steps.detach().await,
    }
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

fn containers(
    config: &Config,
    work_dir: &WorkDir,
    bound: SocketAddr,
    networks: Option<Networks>,
) -> ContainerizerConfig {
    ContainerizerConfig {
        launcher_args: config.launcher.args.clone(),
        recovery_timeout: config.recovery_timeout,
        cgroups: config.cgroups,
        cfs_quota: config.cfs_quota,
        flags: config.containers.clone(),
        sandbox_directory: config.sandbox_directory.clone().into(),
        enforce_disk_quota: config.quota.enforced,
        publish_address: publish_address(bound),
        resolver: config.resolver.clone(),
        networks,
        ..ContainerizerConfig::new(
            work_dir.path().to_owned(),
            config.launcher.exe.clone(),
            name_on_host(bound),
        )
    }
}

/// Agents in containers of one host can have the same port and the same paths, and may see each other's processes.
/// Under one name, each would end the other's tasks as its own leftovers.
fn name_on_host(bound: SocketAddr) -> String {
    let network = rustix::fs::stat("/proc/thread-self/ns/net").map_or(0, |it| it.st_ino);
    format!("agent-{}-{network:x}", bound.port())
}

/// An agent on loopback is for trying things out, and publishes nothing to other hosts.
fn publish_address(bound: SocketAddr) -> Ipv4Addr {
    match bound.ip() {
        IpAddr::V4(own) if own.is_loopback() => own,
        _ => Ipv4Addr::UNSPECIFIED,
    }
}
