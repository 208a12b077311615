//! What runs on this agent and what it uses: `/containers`, `/monitor/statistics`, GET_CONTAINERS.
//!
//! There is one container for each executor; a command is its own. Those of a task group's tasks lie
//! within that of their executor.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use meros_agent_base::executor_id::executor_of;
use meros_agent_base::host::Host;
use meros_agent_base::sandbox::paths;
use meros_agent_base::sandbox::role::role_of;
use meros_agent_base::sandbox::sizes::Sizes;
use meros_agent_containers::containerizer::{Cgroups, measure_network};
use meros_agent_containers::runtimes::Runtimes;
use meros_agent_core::executors::ExecutorKey;
use meros_agent_core::task::TaskSpec;
use meros_agent_core::view::{TaskView, View};
use meros_plugin_api::authz::Action;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::labels::CLUSTER_NETWORK;
use meros_proto::resources::{Resources, Scalar};
use meros_proto::v1;
use meros_proto::v1::agent::response::{GetContainers, get_containers};
use meros_proto::wire::{self, Encoding};
use meros_runtime::clock::Clock;
use meros_runtime::spawn::spawn_blocking;
use serde_json::{Value, json};

use super::model::executor_name;
use super::viewer::user_of_task;
use super::{Api, Request};
use crate::link::translate::{place_of, status as full_status};

/// How long a runtime may take to report what a container uses.
const USAGE_PATIENCE: Duration = Duration::from_secs(2);

/// A container whose first process runs.
pub(super) struct Running {
    container: ContainerId,
    framework: meros_proto::ids::FrameworkId,
    executor: String,
    name: String,
    source: String,
    resources: Resources,
    pid: u32,
    runtime: RuntimeKind,
    /// Its own, or its host's.
    networks: Vec<v1::NetworkInfo>,
    /// Its sandbox, once the agent has a name.
    directory: Option<PathBuf>,
    /// Who it runs as, where that isn't who its framework does.
    user: Option<String>,
}

impl Api {
    /// The containers that the caller may see, each with what it uses.
    pub(super) async fn containers(
        &self,
        request: &Request,
        view: &View,
        nested: bool,
    ) -> Vec<(Running, v1::ResourceStatistics)> {
        let viewer = self.viewer(request);
        let seen = |one: &Running| {
            let framework = view.frameworks.iter().find(|known| known.id == one.framework);
            framework.map_or(!viewer.is_confined(), |framework| {
                viewer.sees_as(Action::ViewContainer, framework, role_of(&one.resources), || {
                    one.user.clone()
                })
            })
        };
        let running = running(&self.host, view, nested);
        let is = |name, id: &str| request.query.filled(name).is_none_or(|wanted| wanted == id);
        let is_wanted = |one: &Running| {
            is("container_id", one.container.as_str())
                && is("framework_id", one.framework.as_str())
                && is("executor_id", &one.executor)
        };
        let mut running: Vec<_> = running.into_iter().filter(seen).filter(is_wanted).collect();
        let is_built_in = |one: &&mut Running| {
            self.access.iter().any(|it| it.containerizer.get(&one.container).is_some())
        };
        running.iter_mut().filter(is_built_in).for_each(|one| one.runtime = RuntimeKind::Mesos);
        let reported = reported(&self.runtimes, &running).await;
        let (cgroups, sizes) = (self.cgroups.clone(), self.sizes.clone());
        let measured = move || measured(cgroups.as_deref(), &sizes, running, reported);
        let measured = spawn_blocking(measured).await;
        // An error would be a panic, and reading doesn't panic.
        measured.unwrap_or_default()
    }
}

/// What containers use, by the word of runtimes beside the built-in one.
async fn reported(
    runtimes: &Runtimes,
    running: &[Running],
) -> HashMap<ContainerId, v1::ResourceStatistics> {
    let usages = running.iter().filter_map(|one| {
        let runtime = runtimes.get(one.runtime)?;
        Some(async {
            let usage = runtime.usage(one.container.clone());
            let usage = tokio::time::timeout(USAGE_PATIENCE, usage).await;
            Some((one.container.clone(), usage.ok().flatten()?))
        })
    });
    join_all(usages).await.into_iter().flatten().collect()
}

fn running(host: &Host, view: &View, nested: bool) -> Vec<Running> {
    let work_dir = &host.work_dir;
    // Statuses have the networks of the task's container.
    let networks = |task: &TaskView| {
        let update = task.updates.last();
        let place = place_of(&task.spec, &task.container);
        let container = update.and_then(|it| full_status(host, None, place, it).container_status);
        container.map_or_else(|| vec![host.network()], |container| container.network_infos)
    };
    let directory = |key: &ExecutorKey, container: &ContainerId| {
        let agent = view.agent.as_ref()?;
        Some(paths::run_dir(work_dir, agent, &key.framework, &key.executor, container))
    };
    let commands = view.tasks.iter().filter(|task| task.spec.executor.is_none());
    let commands = commands.filter_map(|task| {
        let info = info(task);
        Some(Running {
            container: task.container.clone(),
            framework: task.spec.key.framework.clone(),
            executor: task.spec.key.task.to_string(),
            name: executor_name(&task.spec.key, info.command.as_ref()),
            source: task.spec.key.task.to_string(),
            resources: task.spec.resources.clone(),
            pid: task.pid?,
            runtime: task.spec.needs.runtime,
            networks: networks(task),
            directory: directory(&executor_key(&task.spec), &task.container),
            user: info.command.and_then(|command| command.user),
        })
    });
    let executors = view.executors.iter().filter_map(|one| {
        let info: v1::ExecutorInfo =
            wire::decode(Encoding::Protobuf, &one.spec.encoded).unwrap_or_default();
        let own = view.tasks.iter().filter(|task| task.container.root() == one.container);
        Some(Running {
            container: one.container.clone(),
            framework: one.spec.key.framework.clone(),
            executor: one.spec.key.executor.to_string(),
            name: info.name().to_owned(),
            source: info.source().to_owned(),
            resources: own.fold(one.spec.resources.clone(), |sum, task| sum + &task.spec.resources),
            pid: one.pid?,
            runtime: one.spec.runtime,
            networks: vec![host.network()],
            directory: directory(&one.spec.key, &one.container),
            user: info.command.and_then(|command| command.user),
        })
    });
    let within = view.tasks.iter().filter(|task| nested && task.container.root() != task.container);
    let within = within.filter_map(|task| {
        let executor = task.spec.executor.as_ref()?;
        let outer = directory(&executor.key, &task.container.root());
        Some(Running {
            container: task.container.clone(),
            framework: task.spec.key.framework.clone(),
            executor: executor.key.executor.to_string(),
            name: info(task).name().to_owned(),
            source: String::new(),
            resources: task.spec.resources.clone(),
            pid: task.pid?,
            runtime: task.spec.needs.runtime,
            networks: networks(task),
            directory: outer.map(|outer| paths::nested_dir(&outer, &task.container)),
            user: user_of_task(&task.spec),
        })
    });
    commands.chain(executors).chain(within).collect()
}

/// A command has an executor of its own name.
fn executor_key(task: &TaskSpec) -> ExecutorKey {
    ExecutorKey { framework: task.key.framework.clone(), executor: executor_of(task) }
}

fn info(task: &TaskView) -> v1::TaskInfo {
    wire::decode(Encoding::Protobuf, &task.spec.encoded).unwrap_or_default()
}

/// Blocks.
fn measured(
    cgroups: Option<&Cgroups>,
    sizes: &Sizes,
    running: Vec<Running>,
    mut reported: HashMap<ContainerId, v1::ResourceStatistics>,
) -> Vec<(Running, v1::ResourceStatistics)> {
    // Where nothing really runs there is nothing on the disk either.
    let sandboxes = running.iter().filter(|_| cgroups.is_some());
    let sandboxes: Vec<&Path> = sandboxes.filter_map(|one| one.directory.as_deref()).collect();
    let sized: HashMap<PathBuf, Option<u64>> =
        sandboxes.iter().map(|one| one.to_path_buf()).zip(sizes.of(&sandboxes)).collect();
    let megabytes = |amount: Scalar| (amount.as_f64() * f64::from(1 << 20)) as u64;
    let measure = |one: Running| {
        let usage = match one.runtime {
            RuntimeKind::Mesos => cgroups.map(|host| host.usage(one.container.as_str(), one.pid)),
            _ => reported.remove(&one.container),
        };
        let mut usage = usage.unwrap_or_default();
        let mut labels = one.networks.iter().flat_map(|it| &it.labels).flat_map(|it| &it.labels);
        // A daemon counts only the devices that it has made.
        if one.runtime != RuntimeKind::Mesos && labels.any(|it| it.key() == CLUSTER_NETWORK) {
            measure_network(&mut usage, one.pid);
        }
        usage.timestamp = Some(Clock::start().now().wall.as_secs_f64());
        usage.cpus_limit = Some(one.resources.cpus().as_f64());
        usage.cpus_soft_limit = usage.cpus_limit;
        usage.mem_soft_limit_bytes = Some(megabytes(one.resources.mem()));
        // A limit that the kernel doesn't keep is still what the task was sized for.
        usage.mem_limit_bytes = usage.mem_limit_bytes.or(Some(megabytes(one.resources.mem())));
        // Volumes lie elsewhere.
        let disk = one.resources.clone() - &one.resources.persistent_volumes();
        usage.disk_limit_bytes = Some(megabytes(disk.disk())).filter(|limit| *limit > 0);
        let size = one.directory.as_ref().and_then(|directory| sized.get(directory));
        usage.disk_used_bytes = size.copied().flatten();
        (one, usage)
    };
    running.into_iter().map(measure).collect()
}

/// `/containers`.
pub(super) fn list(all: &[(Running, v1::ResourceStatistics)], launched: Vec<Value>) -> Value {
    let one = |(one, usage): &(Running, v1::ResourceStatistics)| {
        json!({
            "container_id": one.container.as_str(),
            "executor_id": one.executor,
            "executor_name": one.name,
            "framework_id": one.framework.as_str(),
            "source": one.source,
            "statistics": usage,
            "status": status(one),
        })
    };
    all.iter().map(one).chain(launched).collect()
}

/// `/containerizer/debug`: what the containerizer is still at.
pub(super) fn pending(view: &View) -> Value {
    let tasks = view.tasks.iter().filter(|task| task.launching && task.spec.executor.is_none());
    let executors = view.executors.iter().filter(|executor| executor.pid.is_none());
    let containers =
        tasks.map(|task| &task.container).chain(executors.map(|executor| &executor.container));
    let launch = |container: &ContainerId| json!({"operation": "launch", "args": {"containerId": container.as_str()}});
    json!({"pending": containers.map(launch).collect::<Vec<_>>()})
}

/// `/monitor/statistics`.
pub(super) fn statistics(all: &[(Running, v1::ResourceStatistics)]) -> Value {
    let one = |(one, usage): &(Running, v1::ResourceStatistics)| {
        json!({
            "executor_id": one.executor,
            "executor_name": one.name,
            "framework_id": one.framework.as_str(),
            "source": one.source,
            "statistics": usage,
        })
    };
    all.iter().map(one).collect()
}

/// GET_CONTAINERS.
pub(super) fn message(all: Vec<(Running, v1::ResourceStatistics)>) -> GetContainers {
    let one = |(one, usage): (Running, v1::ResourceStatistics)| get_containers::Container {
        framework_id: Some((&one.framework).into()),
        executor_id: Some(v1::ExecutorId { value: Some(one.executor.clone()) }),
        executor_name: Some(one.name.clone()),
        container_id: Some(one.container.to_proto()),
        container_status: Some(status(&one)),
        resource_statistics: Some(usage),
    };
    GetContainers { containers: all.into_iter().map(one).collect() }
}

fn status(one: &Running) -> v1::ContainerStatus {
    v1::ContainerStatus {
        container_id: Some(one.container.to_proto()),
        executor_pid: Some(one.pid),
        network_infos: one.networks.clone(),
        ..Default::default()
    }
}
