//! Benchmark of Docker containers: short ones through the runtime of `plugins/docker`, compared
//! with the plain Docker API at the same parallelism.
//!
//! Both create, start, await and remove each container. Neither has a network, so that the daemon
//! does as little as possible.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use bollard::Docker;
use bollard::models::{ContainerCreateBody, HostConfig};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, RemoveContainerOptionsBuilder, WaitContainerOptionsBuilder,
};
use clap::Parser;
use futures_util::{StreamExt, TryStreamExt, stream};
use meros_plugin_api::container_runtime::{
    AtShutdown, ContainerLaunch, ContainerRuntime, Event, RuntimeHost,
};
use meros_proto::containers::{ContainerEvent, Limits};
use meros_proto::ids::{AgentId, ContainerId, FrameworkId, TaskId};
use meros_proto::v1;
use meros_proto::v1::container_info::docker_info::Network;
use meros_proto::v1::container_info::{DockerInfo, Type};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::cluster::Place;
use crate::report::{Figure, Must, Report};

/// The least share of the plain API's rate.
const LIMIT_SHARE: f64 = 0.9;
/// Seconds that the daemon may take for one answer.
const ANSWER_LIMIT: Duration = Duration::from_mins(2);

/// The extent of the measurements.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The daemon's socket, such as the one that `tests/docker/daemon` prints
    #[arg(long, env = "MEROS_TEST_DOCKER", value_name = "PATH")]
    socket: PathBuf,
    /// An image with the program `true`, which the daemon has
    #[arg(long, default_value = "busybox")]
    image: String,
    /// Containers in a run
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    containers: u32,
    /// Containers at a time
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    at_once: u32,
    /// Runs of each kind, in turns
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    runs: u32,
}

/// The runtime's own flags, which it reads from a command line.
#[derive(Debug, Parser)]
struct RuntimeLine {
    #[command(flatten)]
    flags: meros_docker::Flags,
}

/// The runtime without an agent.
struct RuntimeUnderTest {
    runtime: Arc<dyn ContainerRuntime>,
    events: UnboundedReceiver<ContainerEvent>,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let socket = flags.socket.to_string_lossy();
    let docker = Docker::connect_with_host(&format!("unix://{socket}"))?.with_timeout(ANSWER_LIMIT);
    let version = docker.version().await.with_context(|| format!("ask the daemon at {socket}"))?;
    let (mut rates, mut limit) = (Vec::new(), Vec::new());
    for run in 0..flags.runs {
        let name = format!("meros-bench-{}-{run}", std::process::id());
        let rate = |time: Duration| f64::from(flags.containers) / time.as_secs_f64();
        limit.push(rate(run_plain(&docker, flags, &name).await?));
        let home = place.folder()?;
        let mut runtime = RuntimeUnderTest::start(flags, &name, home.path())?;
        let time = runtime.run(flags, &name, home.path()).await;
        runtime.runtime.shut_down(AtShutdown::End(Duration::ZERO)).await;
        rates.push(rate(time?));
    }
    let must = Must::RatioAtLeast(LIMIT_SHARE);
    report.add(Figure { name: "containers_per_s", unit: "1/s", runs: rates, limit, must });
    report.note("limit: the plain Docker API, with the same number at a time");
    report.note(format!(
        "Docker Engine {}, {} containers, {} at a time",
        version.version.unwrap_or_default(),
        flags.containers,
        flags.at_once
    ));
    Ok(())
}

/// The time for all containers by the API alone.
async fn run_plain(docker: &Docker, flags: &Flags, name: &str) -> anyhow::Result<Duration> {
    let began = Instant::now();
    let one = async |number: u32| {
        let name = format!("{name}-plain-{number}");
        let body = ContainerCreateBody {
            image: Some(flags.image.clone()),
            cmd: Some(vec!["true".to_owned()]),
            host_config: Some(HostConfig {
                network_mode: Some("none".to_owned()),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        };
        let options = CreateContainerOptionsBuilder::new().name(&name).build();
        docker.create_container(Some(options), body).await?;
        docker.start_container(&name, None).await?;
        let options = WaitContainerOptionsBuilder::new().condition("not-running").build();
        docker.wait_container(&name, Some(options)).try_collect::<Vec<_>>().await?;
        let options = RemoveContainerOptionsBuilder::new().v(true).build();
        docker.remove_container(&name, Some(options)).await
    };
    let at_once = flags.at_once as usize;
    let ends = stream::iter(0..flags.containers).map(one).buffer_unordered(at_once);
    ends.try_collect::<Vec<()>>().await.context("run a container by the plain API")?;
    Ok(began.elapsed())
}

impl RuntimeUnderTest {
    fn start(flags: &Flags, name: &str, home: &Path) -> anyhow::Result<Self> {
        let socket = format!("--docker-socket={}", flags.socket.display());
        // The plain API removes containers at once, too.
        let line = RuntimeLine::try_parse_from(["docker", &socket, "--docker-remove-delay=0secs"])?;
        let (sender, events) = unbounded_channel();
        let sink = move |event| {
            if let Event::Container(event) = event {
                // After the last run nobody listens.
                let _ = sender.send(event);
            }
        };
        let host =
            RuntimeHost { instance: name.to_owned(), work_dir: home.to_owned(), networks: None };
        let factory = line.flags.factory().map_err(|reason| anyhow!(reason))?;
        let runtime = factory.create(host, Arc::new(sink)).map_err(|reason| anyhow!(reason))?;
        Ok(Self { runtime, events })
    }

    /// The time for all containers, to the report of the last end.
    async fn run(&mut self, flags: &Flags, name: &str, home: &Path) -> anyhow::Result<Duration> {
        let began = Instant::now();
        let mut numbers = 0..flags.containers;
        for number in numbers.by_ref().take(flags.at_once as usize) {
            self.launch(flags, &format!("{name}-{number}"), home)?;
        }
        for _ in 0..flags.containers {
            let ended = self.next_end().await?;
            self.runtime.forget(ended);
            if let Some(number) = numbers.next() {
                self.launch(flags, &format!("{name}-{number}"), home)?;
            }
        }
        Ok(began.elapsed())
    }

    fn launch(&self, flags: &Flags, id: &str, home: &Path) -> anyhow::Result<()> {
        let sandbox = home.join(id);
        std::fs::create_dir(&sandbox).context("make a sandbox")?;
        self.runtime.launch(container_launch(&flags.image, id, sandbox)?);
        Ok(())
    }

    async fn next_end(&mut self) -> anyhow::Result<ContainerId> {
        loop {
            match self.events.recv().await.context("the runtime has ended")? {
                ContainerEvent::Started { .. } => {}
                ContainerEvent::Exited { container, .. } => return Ok(container),
                ContainerEvent::LaunchFailed { message, .. } => bail!(message),
            }
        }
    }
}

fn container_launch(image: &str, id: &str, sandbox: PathBuf) -> anyhow::Result<ContainerLaunch> {
    Ok(ContainerLaunch {
        container: ContainerId::parse(id)?,
        agent: AgentId::parse("agent")?,
        framework: FrameworkId::parse("framework")?,
        task: TaskId::parse(id)?,
        command: v1::CommandInfo {
            shell: Some(false),
            value: Some("true".to_owned()),
            ..v1::CommandInfo::default()
        },
        info: v1::ContainerInfo {
            r#type: Some(Type::Docker as i32),
            docker: Some(DockerInfo {
                image: Some(image.to_owned()),
                network: Some(Network::None as i32),
                ..DockerInfo::default()
            }),
            ..v1::ContainerInfo::default()
        },
        env: Vec::new(),
        sandbox,
        volumes: Vec::new(),
        limits: Limits::default(),
        resources: Vec::new(),
        user: None,
        kill_grace: Duration::ZERO,
        is_confined: false,
        image_volumes: None,
    })
}
