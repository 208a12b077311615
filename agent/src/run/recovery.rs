//! Makes the core from its records, and tells it what an earlier agent left.

use std::collections::HashSet;

use meros_agent_base::host::Host;
use meros_agent_base::sandbox::volumes;
use meros_agent_base::{random, work_dir};
use meros_agent_containers::containerizer::{self, Containerizer, Privileges};
use meros_agent_core::input::Found;
use meros_agent_core::record::Record;
use meros_agent_core::{Agent, Input};
use meros_plugin_api::Plugins;
use meros_proto::abilities::Ability;
use meros_proto::containers::{RuntimeKind, SEE_DOCTOR};
use meros_proto::docker_options::architecture_of;
use meros_proto::ids::ContainerId;
use meros_proto::root_options::RootOption;
use meros_proto::versions::{RUNTIME_FEATURE_CHARS_MAX, RUNTIME_PREFIX};
use meros_runtime::work_dir::WorkDir;

use super::runs_images;
use crate::config::Config;
use crate::dispatch::Expected;
use crate::error::RunError;
use crate::log::AgentLog;
use crate::{effects, health, reconfigure};

/// Also returns the types of containers that the built-in runtime takes.
pub(super) fn core(
    config: &Config,
    plugins: &Plugins,
    host: &Host,
    records: Vec<Record>,
) -> Result<(Agent, Vec<RuntimeKind>), RunError> {
    let mut kinds = config.runtimes(plugins.container_runtimes.iter().map(|one| one.kind()));
    let mut built_in_kinds = vec![RuntimeKind::Mesos];
    if runs_images() && kinds.insert(RuntimeKind::Docker) {
        built_in_kinds.push(RuntimeKind::Docker);
    }
    let core_config = meros_agent_core::Config {
        shutdown_grace: config.shutdown_grace_of_tasks(),
        kill_delay: config.kill_delay,
        executor_grace: config.shutdown_grace,
        executor_registration: config.executor_registration,
        executor_reregistration: config.executor_reregistration,
        resources: host.resources.clone(),
        runtimes: kinds,
        has_gpus: !config.gpus.0.is_empty(),
        concludes: true,
        without_namespaces: Privileges::obstacle().map(|why| format!("{why} {SEE_DOCTOR}")),
        ..meros_agent_core::Config::default()
    };
    let core = Agent::recover(core_config, random::seed(), records);
    if let Some(made) = core.made_of_too_little().filter(|_| !config.cleans_up()) {
        return Err(RunError::TooLittle { made: made.clone(), given: host.resources.clone() });
    }
    volumes::settle(&host.work_dir, &core.volumes(), core.destroyed_volumes())
        .map_err(RunError::Volumes)?;
    Ok((core, built_in_kinds))
}

/// What frameworks are told of the runtimes, as `Agent.runtimes` in `extension.proto` describes it.
pub(super) fn runtime_features(
    config: &Config,
    plugins: &Plugins,
    containerizer: &Containerizer,
) -> Vec<String> {
    let kinds = config.runtimes(plugins.container_runtimes.iter().map(|one| one.kind()));
    let is_root = rustix::process::geteuid().is_root();
    let has = [
        (kinds.contains(&RuntimeKind::Mesos), Ability::Commands.name()),
        (runs_images(), Ability::Images.name()),
        (!config.gpus.0.is_empty(), Ability::Gpus.name()),
        (true, Ability::Jobs.name()),
        (true, meros_volumes::AGENT_RUNTIME),
        (kinds.contains(&RuntimeKind::Docker), Ability::Docker.name()),
        (config.networks.cluster_network, meros_namespaces::CLUSTER_NETWORK),
        (config.switch_user || !is_root, meros_namespaces::CONFINES),
        (true, meros_namespaces::CONFINES_FETCHES),
        (true, meros_namespaces::CONFINES_EXECUTORS),
        (config.containers.userns_remap.is_some() || !is_root, meros_namespaces::MAPS_ROOT),
        (config.guard.is_left_open, meros_access::LEFT_OPEN),
    ];
    let has = has.into_iter().filter(|(has, _)| *has).map(|(_, name)| name.to_owned());
    let architecture =
        architecture_of(std::env::consts::ARCH).map(|it| Ability::Arch.with_text(it));
    let obstacle = Privileges::obstacle()
        .map(|why| Ability::Obstacle.with_text(&format!("{why} {SEE_DOCTOR}")));
    let cgroups = containerizer.cgroups();
    let lacking =
        ["cpu", "hugetlb", "io", "pids"].into_iter().filter(|it| cgroups.version(it).is_none());
    let networks = config.containers.container_networks.iter().map(|(name, _)| name.as_str());
    let cni_networks = Vec::from_iter(containerizer.cni_networks());
    let networks = networks.chain(cni_networks.iter().copied());
    let forbidden = plugins.container_runtimes.iter().flat_map(|it| it.forbidden());
    let lists = [
        Ability::Lacks.with_list(lacking),
        Ability::Networks.with_list(networks),
        Ability::RootOnly.with_list(root_options(config)),
        Ability::TrustedUsers.with_list(config.containers.userns_trusted_users.clone()),
        Ability::Forbids.with_list(forbidden),
    ];
    let cni = (!cni_networks.is_empty()).then(|| Ability::CniNetworks.with_list(cni_networks));
    // A list that the master has cut would rule the agent out for the wrong tasks.
    let lists = lists.into_iter().chain(cni).filter(|it| it.len() <= RUNTIME_FEATURE_CHARS_MAX);
    let all = has.chain(architecture).chain(obstacle).chain(lists);
    all.map(|it| format!("{RUNTIME_PREFIX}{it}")).collect()
}

/// The options that the built-in runtime is sure to refuse to tasks of other users than root.
fn root_options(config: &Config) -> impl Iterator<Item = &'static str> {
    let flags = &config.containers;
    let switches = config.switch_user && rustix::process::geteuid().is_root();
    let has_list = flags.bounding_capabilities.is_some() || flags.effective_capabilities.is_some();
    let is_listed = move |it: &RootOption| has_list && *it == RootOption::CapAdd;
    let all = RootOption::ALL.into_iter().filter(move |it| switches && !is_listed(it));
    all.filter(|it| it.needs_root(flags.userns_remap.is_some())).map(RootOption::name)
}

/// The containers that an earlier agent left to any runtime.
pub(super) fn existing(
    found: &[containerizer::Found],
    expected: &Expected,
) -> HashSet<ContainerId> {
    found.iter().map(|it| it.container()).chain(expected.values().flatten()).cloned().collect()
}

/// `found` are the containers of the built-in runtime, and `expected` those of the others.
pub(super) fn first_inputs(
    host: &Host,
    containerizer: &Containerizer,
    found: Vec<containerizer::Found>,
    expected: &Expected,
    built_in_kinds: Vec<RuntimeKind>,
) -> Vec<Input> {
    let found = health::end_old_commands(containerizer, found);
    let facts: Vec<_> =
        found.iter().flat_map(|it| effects::facts_of(containerizer, it.container())).collect();
    // Containers of other runtimes are reported once their daemon answers, which isn't waited for.
    let others = expected.values().flatten().map(|container| (container.clone(), Found::Unknown));
    let found = found.into_iter().map(effects::found_of).chain(others).collect();
    let capabilities = built_in_kinds.into_iter().map(|runtime| Input::Capabilities {
        runtime,
        capabilities: Privileges::get().capabilities(),
    });
    // The facts first: the start reports tasks that began meanwhile.
    let start = Input::Start { boot_id: host.boot_id.clone(), found };
    facts.into_iter().chain([start]).chain(capabilities).collect()
}

pub(super) fn open_log(
    config: &Config,
    work_dir: &WorkDir,
    host: &Host,
) -> Result<(AgentLog, Vec<Record>), RunError> {
    let (mut log, mut records) = AgentLog::open(&work_dir.file(work_dir::LOG))?;
    let described = work_dir.file(work_dir::DESCRIPTION);
    // To end what another agent left, this one needn't be like it.
    if !config.cleans_up() {
        reconfigure::admit(config, &described, host, &mut log, &mut records)?;
    }
    log.assign_ports(config.resolver.private_ports(), &records);
    Ok((log, records))
}
