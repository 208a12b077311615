//! Turns a launch into an order for the launcher, and releases what that needed. Blocks, except for pulls.

use std::collections::HashSet;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use meros_agent_base::sandbox::paths;
use meros_agent_members::Wish;
use meros_images::{Image, tree};
use meros_launcher::setup::{Setup, SetupStep};
use meros_launcher::wire::Hello;
use meros_launcher::wire::Start;
use meros_proto::containers::{DEFAULT_BRIDGE, Limits, SEE_DOCTOR};
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_runtime::spawn::spawn_blocking;
use rustix::fs::OFlags;
use tokio::sync::Semaphore;
use tracing::warn;

use super::cni::Cni;
use super::config::{ContainerizerConfig, StartError};
use super::freezing::Freezes;
use super::images::Images;
use super::isolators::{
    self, Cgroups, Container, INIT_PATH, Isolator, Plan, Privileges, Sharing, c_text,
    default_hostname,
};
use super::live::{LiveContainer, LiveContainers, Provision};
use super::process_user::{Mapping, Users};
use super::request::{Network, Request};
use super::spec::{LaunchSpec, Nesting};
use super::state::State;
use super::{command, entrypoint, layout, program};

/// So many isolated containers are prepared at a time.
const PARALLEL: usize = 4;
/// Runs its arguments and discards their output.
const DISCARD_OUTPUT: [&str; 3] = ["/bin/sh", "-c", r#"exec "$0" "$@" >/dev/null 2>&1"#];

#[derive(Debug)]
pub(super) struct Provisioner {
    pub(super) images: Arc<Images>,
    pub(super) cni: Arc<Cni>,
    pub(super) live: LiveContainers,
    /// The launcher knows no setups: it is of 0.1.0, and could not be upgraded so far.
    pub(super) has_first_launcher: AtomicBool,
    pub(super) freezes: Freezes,
    config: ContainerizerConfig,
    cgroups: Arc<Cgroups>,
    isolators: Vec<Box<dyn Isolator>>,
    directory: PathBuf,
    slots: Semaphore,
}

/// A valid launch.
#[derive(Debug)]
pub(super) struct Launch {
    pub(super) spec: LaunchSpec,
    pub(super) request: Request,
    pub(super) live: Arc<LiveContainer>,
}

impl Provisioner {
    pub(super) fn new(
        config: ContainerizerConfig,
        cgroups: Arc<Cgroups>,
    ) -> Result<Self, StartError> {
        let directory = paths::provisions_dir(&config.work_dir);
        // Users of the host must not reach the setuid programs of containers.
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.map_err(|source| StartError::WorkDir { path: directory.clone(), source })?;
        Ok(Self {
            images: Images::new(&config, cgroups.instance()),
            cni: Cni::new(&config),
            live: LiveContainers::default(),
            has_first_launcher: AtomicBool::new(false),
            freezes: Freezes::default(),
            isolators: isolators::all(&config, cgroups.instance())
                .map_err(StartError::Isolation)?,
            config,
            cgroups,
            directory,
            slots: Semaphore::new(PARALLEL),
        })
    }

    pub(super) fn note_launcher(&self, hello: &Hello) {
        self.has_first_launcher.store(hello.version == "0.1.0", Ordering::Relaxed);
        self.freezes.are_possible.store(hello.can_freeze(), Ordering::Relaxed);
    }

    pub(super) async fn pull_and_prepare(
        self: Arc<Self>,
        mut launch: Launch,
    ) -> Result<Start, String> {
        let pull = async {
            let mut images = Vec::new();
            for image in launch.request.images().filter(|_| launch.spec.exec().is_none()) {
                images.push(self.images.get(image, &launch.spec).await?);
            }
            let joined = self.attach(&launch).await?;
            Ok::<_, String>((images, joined, self.slots.acquire().await))
        };
        let (images, joined, _slot) =
            launch.live.killed.run_until_cancelled(pull).await.ok_or("it was killed")??;
        if let Some(network) = joined {
            launch.request.set_network(network);
        }
        let provisioner = Arc::clone(&self);
        let prepare = move || provisioner.prepare(&launch, images, &mut Users::default());
        spawn_blocking(prepare).await.map_err(|error| error.to_string())?
    }

    /// Joins the networks of CNI or of the cluster, if the container means those.
    async fn attach(&self, launch: &Launch) -> Result<Option<Network>, String> {
        let Launch { spec, request, live } = launch;
        if let Network::Named { names, ports, .. } = &request.network
            && spec.exec().is_none()
            && names.iter().any(|it| self.cni.is_meant(spec, it))
        {
            self.close_private_ports(spec).await?;
            return Ok(Some(Network::Cni(self.cni.attach((spec, live), names, ports).await?)));
        }
        let applicant = spec.applicant.as_deref().filter(|_| spec.exec().is_none());
        let (Some(networks), Some(applicant), Some(wish)) =
            (&self.config.networks, applicant, request.network.wish())
        else {
            return Ok(None);
        };
        let default = (!request.shares_hostname).then(|| default_hostname(&spec.container));
        let hostname = request.hostname.as_deref().or(default).map(str::to_owned);
        let bridges = &self.config.flags.container_networks;
        let host_has = |name: &str| name == DEFAULT_BRIDGE || bridges.iter().any(|it| it.0 == name);
        self.close_private_ports(spec).await?;
        let wish = Wish { hostname, ..wish };
        let attachment = networks.attach(&spec.container, (applicant, wish), host_has).await?;
        Ok(attachment.map(Network::Cluster))
    }

    /// Call it before the container's host ports are forwarded.
    async fn close_private_ports(&self, spec: &LaunchSpec) -> Result<(), String> {
        let (private_ports, ports) =
            (self.config.resolver.private_ports().clone(), spec.ports.clone());
        let closing = spawn_blocking(move || private_ports.close_for_launch(&ports));
        closing.await.map_err(|error| error.to_string())?.map(drop)
    }

    /// `images` are those of [`Request::images`]. The error is for the user.
    pub(super) fn prepare(
        &self,
        Launch { spec, request, live }: &Launch,
        images: Vec<Arc<Image>>,
        users: &mut Users,
    ) -> Result<Start, String> {
        let running = |id| {
            self.live
                .get(&id)
                .and_then(|it| Some((it.pid()?, it)))
                .ok_or("its parent container is not running")
        };
        let (parent, plain) =
            (spec.container.parent().map(running).transpose()?, Provision::default());
        let parent = parent
            .as_ref()
            .map(|(pid, live)| (*pid, live.provision.get().map_or(&plain, |it| &**it)));
        let (has_image, all_images, id_offset) = match parent.zip(spec.exec()) {
            Some(((_, parent), _)) => {
                (parent.state.has_image, &parent.images, parent.state.id_offset)
            }
            None => (request.image.is_some(), &images, self.images.id_offset_of(spec)),
        };
        let (image, volume_images) = all_images
            .split_at_checked(has_image.into())
            .ok_or("its image is not in this agent's store")?;
        let image = image.first().map(|image| &**image);
        let parent = parent.map(|(pid, parent)| (pid, &parent.state));
        let task = (spec, self.config.flags.trusts(spec));
        let container = Container {
            config: &self.config,
            cgroups: &self.cgroups,
            store: self.images.opened(id_offset),
            spec,
            request,
            live,
            parent,
            image,
            volume_images,
            user: &users.choose(task, request, image, id_offset, Mapping::of(parent))?,
            directory: &self.directory.join(spec.container.as_str()),
        };
        let mut plan = Plan::default();
        (plan.state.has_image, plan.state.images) =
            (has_image, images.iter().map(|it| it.id.clone()).collect());
        let mut start =
            self.isolate(&container, &mut plan).and_then(|()| self.order(&container, &mut plan));
        // No later agent needs the state of an exec: it ends those.
        if plan.state != State::default() && spec.exec().is_none() {
            start = start.and_then(|start| {
                plan.state
                    .write(container.directory)
                    .map(|()| start)
                    .map_err(|error| format!("record the container: {error}"))
            });
            let until_started = Mutex::new(plan.until_started);
            live.provision
                .get_or_init(|| Box::new(Provision { state: plan.state, images, until_started }));
        }
        start
    }

    fn isolate(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let Container { spec, request, .. } = container;
        let is_exec = spec.exec().is_some();
        let shares = container.parent.is_some() && (is_exec || request.linux.share_cgroups());
        let sharing = if shares { Sharing::Parent } else { Sharing::Own };
        plan.cgroups = self.cgroups.isolate(spec.container.as_str(), &spec.limits, sharing);
        if spec.has_label(meros_proto::labels::ENDING) && !is_exec {
            plan.cgroups.report_cpu_time();
        }
        let of_image = container.image.and_then(|image| {
            meros_proto::signals::parse(image.process.stop_signal.as_ref()?).ok()
        });
        plan.state.stop_signal = request.stop_signal.or(of_image).filter(|it| *it != libc::SIGTERM);
        // What a user's command leaves running becomes a process of the container, and ends with that.
        if matches!(spec.nesting, Nesting::Exec { is_session: true, .. })
            && container.parent.is_some_and(|(_, it)| it.has_image && it.has(libc::CLONE_NEWPID))
        {
            for group in plan.cgroups.take_parents() {
                plan.setup.steps.push(SetupStep::JoinCgroup(c_text(group)?));
            }
        }
        match is_exec {
            true => plan.share_namespaces(container, !0),
            false => {
                layout::seed_volumes(container)?;
                layout::make(spec, container.user.owner())?;
                let owner = container.user.subordinate_owner();
                owner.map_or(Ok(()), |owner| layout::share(spec, owner))?;
            }
        }
        self.isolators
            .iter()
            .filter(|it| !is_exec || it.prepares_exec())
            .try_for_each(|it| it.prepare(container, plan))
    }

    fn order(&self, container: &Container<'_>, plan: &mut Plan) -> Result<Start, String> {
        let spec = container.spec;
        let mut setup = plan.take_setup(container)?;
        let command = command_of(container, setup.as_deref_mut())?;
        if let (Some(image), Some(why)) = (container.image, Privileges::get().single_user())
            && spec.exec().is_none()
            && !command.shell()
            && entrypoint::needs_second_user(image, &command.arguments)
        {
            return Err(format!(
                "the image's start script needs another user than root, but {why}, and restart the agent {SEE_DOCTOR}"
            ));
        }
        let mark = format!("{}/{}", self.cgroups.instance(), spec.container);
        let mut program =
            program::program(&command, &command::environment(container, &plan.state), &mark)
                .map_err(|error| error.to_string())?;
        if !plan.supervisor.is_empty() {
            super::isolators::supervisor::prefix(&plan.supervisor, &mut program);
        }
        if plan.has_init {
            let own = std::mem::replace(&mut program.program, INIT_PATH.into());
            program.argv.splice(..1, [INIT_PATH.into(), own]);
        }
        let cgroups = std::mem::take(&mut plan.cgroups);
        Ok(Start {
            container: spec.container.as_str().to_owned(),
            program: program.program,
            argv: program.argv,
            env: program.env,
            sandbox: spec.sandbox.as_os_str().as_bytes().to_vec(),
            user: container.user.on_host(),
            groups: cgroups.groups,
            reports: cgroups.reports,
            oom_watch: cgroups.oom_watch,
            deadline_ms: u64::try_from(self.config.start_deadline.as_millis()).unwrap_or(u64::MAX),
            marker: program.marker,
            setup,
        })
    }

    /// Takes over the containers that run. Returns those that only have files left.
    pub(super) fn recover(&self, running: &HashSet<ContainerId>) -> Vec<ContainerId> {
        let (mut kept, mut ended) = (Vec::new(), Vec::new());
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let Ok(id) = ContainerId::parse(&entry.file_name().to_string_lossy()) else { continue };
            if !running.contains(&id) {
                ended.push(id);
                continue;
            }
            // An image that can't be found refuses exec, which would otherwise run on the host.
            let state =
                State::read(&entry.path()).unwrap_or(State { has_image: true, ..State::default() });
            let id_offset =
                if state.has_image { state.id_offset } else { self.config.flags.userns_remap };
            let find = |id| self.images.open(id_offset).ok()?.by_id(id);
            let images = state.images.iter().map_while(find).collect();
            let provision = Box::new(Provision { state, images, ..Provision::default() }).into();
            kept.push(
                self.live.get_or_add(&id, LiveContainer { provision, ..LiveContainer::default() }),
            );
        }
        self.isolators.iter().for_each(|isolator| isolator.recover(&kept));
        self.cni.recover(&self.live);
        ended
    }

    pub(super) fn update(&self, id: &ContainerId, limits: &Limits) {
        self.cgroups.resize(id.as_str(), limits);
        self.cgroups.changed();
        if let Some(state) = self.live.get(id).as_ref().and_then(|live| live.state()) {
            self.isolators.iter().for_each(|isolator| isolator.update(state, limits));
        }
    }

    pub(super) fn release(&self, id: &ContainerId, state: &State) {
        self.isolators.iter().rev().for_each(|isolator| isolator.release(state));
        if let Err(error) = tree::remove(&self.directory.join(id.as_str())) {
            warn!(error = &error as &dyn std::error::Error, container = %id, "could not remove a container's files");
        }
    }

    pub(super) fn shut_down(&self) {
        self.cni.shut_down();
        self.isolators.iter().for_each(|isolator| isolator.shut_down());
    }
}

/// A plain command gets no setup just to discard its output, so that an older launcher can run it.
fn command_of(
    container: &Container<'_>,
    setup: Option<&mut Setup>,
) -> Result<v1::CommandInfo, String> {
    let (spec, request) = (container.spec, container.request);
    let Nesting::Exec { command, stdio, .. } = &spec.nesting else {
        return container.image.map_or_else(
            || Ok(spec.command.clone()),
            |image| {
                // Such a job has named an image for Docker.
                let is_moved = spec.is_supervised() || spec.runs_as_owner();
                let as_docker = request.is_docker || (is_moved && spec.command.value.is_none());
                command::with_image(&spec.command, (request, as_docker), &image.process)
            },
        );
    };
    let mut argv = command.argv.clone();
    match (&stdio[1], setup) {
        (Some(_), _) => {}
        (None, Some(setup)) => setup.stdio.fill(Some((c"/dev/null".into(), OFlags::RDWR.bits()))),
        (None, None) => drop(argv.splice(..0, DISCARD_OUTPUT.map(str::to_owned))),
    }
    Ok(command::of_argv(argv))
}
