//! Builds the `TaskInfo` of a task: command, environment, container, checks and discovery.

use meros_proto::labels::REVISION;
use meros_proto::resources::{ReservationFormat, Resources};
use meros_proto::v1;
use meros_proto::v1::discovery_info::Visibility;
use meros_services::labels::{INSTANCE_NUMBER, NETWORK_SCOPE, REPORTS_READINESS};
use meros_task::{Command, Template, labels};

use crate::apps::{Networking, RunSpec, Secrets, sum_amounts};
use crate::instances::Task;
use crate::ports::{self, AssignedPort};

mod checks;
mod container;
mod env;
pub(crate) mod pod;
pub(crate) mod preview;
pub mod services;
pub(crate) mod templates;

pub(crate) use container::runtime_needs;

/// The label of a port in discovery that names the container network that it is on.
const NETWORK_NAME: &str = "network-name";

/// Everything that the description of a new task depends on.
pub(crate) struct Launch<'a> {
    pub(crate) spec: &'a RunSpec,
    pub(crate) task: &'a Task,
    /// That of its instance in an ordered app.
    pub(crate) number: Option<u32>,
    pub(crate) resources: &'a Resources,
    /// Put before `HOST` and `PORT*`.
    pub(crate) env_prefix: &'a str,
    /// The network that containers of the agent's own runtime are bridged by.
    pub(crate) bridge_name: &'a str,
    /// Whether the app's top-level group gives it its role.
    pub(crate) enforces_role: bool,
    /// Whether its role belongs to a namespace.
    pub(crate) is_in_namespace: bool,
    /// Whether load balancers wait for Marathon's report on the task.
    pub(crate) reports_readiness: bool,
    /// That of the app or of the whole pod.
    pub(crate) priority_class: Option<&'a str>,
    /// The variables for the apps that it links to.
    pub(crate) link_variables: &'a [(String, String)],
    /// Those of the app or of the whole pod.
    pub(crate) secrets: &'a Secrets,
}

/// Builds the `TaskInfo` of a new task.
pub(crate) fn task_info(launch: &Launch<'_>) -> v1::TaskInfo {
    let Launch { spec, task, resources, .. } = launch;
    let ports = ports::assigned(spec, &task.id, &task.ports);
    let listens: Vec<u16> = ports.iter().map(|port| port.container).collect();
    let template = Template {
        name: spec.id.hostname(),
        app: spec.id.as_str(),
        command: command(spec),
        user: spec.user.clone(),
        env: env::of(launch, &ports),
        secrets: &spec.secrets.resolved(launch.secrets),
        secret_versions: &launch.secrets.versions,
        fetch: spec.fetch.clone(),
        container: container::of(launch, &ports),
        labels: &spec.labels,
        priority_class: launch.priority_class,
        limits: spec.limits,
        kill_grace: spec.kill_grace,
        time_limit: None,
    };
    let mut info = v1::TaskInfo {
        discovery: Some(Box::new(discovery(launch, &ports))),
        health_check: checks::health_check(spec, &listens).map(Box::new),
        check: checks::status_check(spec, &listens).map(Box::new),
        ..template.into_task_info(&task.id, &task.agent.id, resources)
    };
    info.container.iter_mut().for_each(|it| container::complete(it, &task.id));
    info.container.iter_mut().for_each(|it| it.hostname = container::hostname(launch));
    // The app's own checks replace its image's.
    if let Some(all) = info.labels.as_mut().filter(|_| !spec.health_checks.is_empty()) {
        all.labels.retain(|label| label.key() != meros_proto::labels::IMAGE_HEALTHCHECK);
        all.labels.extend(spec.retries_for_agent().map(|retries| v1::Label {
            key: Some(meros_proto::labels::IMAGE_HEALTHCHECK.to_owned()),
            value: Some(format!("retries={retries}")),
        }));
    }
    label_revision(spec, &mut info);
    if let Some(path) = spec.custom_executor() {
        use_executor(&mut info, path, launch);
        meros_task::name_volume_user(&mut info, spec.id.as_str());
    }
    info
}

/// Lets gateways tell a canary from other instances. One that waits at a step may get its route later.
fn label_revision(spec: &RunSpec, info: &mut v1::TaskInfo) {
    let is_needed =
        spec.may_have_rules() || spec.rollout.as_ref().is_some_and(|it| !it.steps.is_empty());
    if let Some(discovery) = info.discovery.as_mut().filter(|_| is_needed) {
        let all = &mut discovery.labels.get_or_insert_default().labels;
        // A container has no revision of its own, and gets its pod's afterwards.
        all.retain(|it| it.key() != REVISION);
        all.push(v1::Label {
            key: Some(REVISION.into()),
            value: Some(spec.revision().to_string()),
        });
    }
}

fn command(spec: &RunSpec) -> Command {
    match &spec.cmd {
        Some(cmd) => Command::Shell(cmd.clone()),
        None if spec.container.as_ref().is_some_and(|it| it.uses_entrypoint()) => {
            Command::Exec(None, spec.args.clone())
        }
        None => Command::Exec(spec.args.first().cloned(), spec.args.clone()),
    }
}

/// Takes the resources of one task out of those of its instance.
fn share_of(rest: &mut Resources, task: &RunSpec, ports: &[u16]) -> Resources {
    let share = meros_placement::select(
        &rest.filter(|it| it.disk().is_none()),
        &sum_amounts([task.task_amounts()]),
        ports,
    );
    *rest -= &share;
    share
}

/// Moves command and container to an executor from a path in the sandbox, which is made executable.
fn use_executor(task: &mut v1::TaskInfo, path: &str, launch: &Launch<'_>) {
    let words = match &launch.spec.cmd {
        Some(cmd) => cmd.clone(),
        None => launch.spec.args.join(" "),
    };
    let path = path.replace('\'', r"'\''");
    let mut rest = launch.resources.clone();
    task.resources =
        share_of(&mut rest, launch.spec, &launch.task.ports).to_protos(ReservationFormat::Refined);
    task.executor = Some(Box::new(v1::ExecutorInfo {
        r#type: Some(v1::executor_info::Type::Custom.into()),
        executor_id: Some(v1::ExecutorId { value: Some(format!("marathon-{}", launch.task.id)) }),
        command: Some(v1::CommandInfo {
            shell: Some(true),
            value: Some(format!("chmod ug+rx '{path}' && exec '{path}' {words}")),
            arguments: Vec::new(),
            ..task.command.take().unwrap_or_default()
        }),
        container: task.container.take(),
        resources: rest.to_protos(ReservationFormat::Refined),
        ..Default::default()
    }));
}

fn discovery(launch: &Launch<'_>, assigned: &[AssignedPort<'_>]) -> v1::DiscoveryInfo {
    let (spec, mut ports) = (launch.spec, Vec::new());
    let waits = launch.reports_readiness.then(|| (REPORTS_READINESS.to_owned(), "true".to_owned()));
    let number = launch.number.map(|it| (INSTANCE_NUMBER.to_owned(), it.to_string()));
    for (index, port) in assigned.iter().enumerate() {
        let scopes = scopes(spec, port);
        for transport in port.request.protocol.transports() {
            ports.extend(scopes.iter().map(|scope| {
                let mut all = services::port_labels(spec, index, launch.is_in_namespace);
                all.extend(port.request.labels.clone());
                all.extend(scope.iter().cloned());
                v1::Port {
                    number: Some(u32::from(port.number())),
                    name: port.request.name.map(str::to_owned),
                    protocol: Some(transport.into()),
                    visibility: None,
                    labels: labels(&all),
                }
            }));
        }
    }
    v1::DiscoveryInfo {
        visibility: Some(Visibility::Framework.into()),
        name: Some(spec.id.hostname()),
        labels: labels(&waits.into_iter().chain(number).collect()),
        ports: (!ports.is_empty()).then_some(v1::Ports { ports }),
        ..Default::default()
    }
}

/// The labels that say where a port is to be found, one set for each entry that it gets: at its
/// agent's address, or at the task's own on each network that it is for.
fn scopes(spec: &RunSpec, port: &AssignedPort<'_>) -> Vec<Vec<(String, String)>> {
    let scope = |name: &str| (NETWORK_SCOPE.to_owned(), name.to_owned());
    match &spec.networking {
        Networking::Host => vec![Vec::new()],
        _ if port.host.is_some() => vec![vec![scope("host")]],
        networking => {
            let all = networking.containers().iter().map(|network| &network.name);
            let names: Vec<&String> = match port.request.networks {
                [] => all.collect(),
                own => own.iter().collect(),
            };
            let on = |name: &String| vec![scope("container"), (NETWORK_NAME.into(), name.clone())];
            names.into_iter().map(on).collect()
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::time::Duration;

    use meros_proto::resources::Role;
    use meros_proto::time::Timestamp;

    use super::*;
    use crate::apps::tests::app;
    use crate::apps::{Limit, Protocol};
    use crate::instances::tests::with_task;
    use crate::instances::{Condition, Instance};
    use crate::ports::tests::{bridged, networked};

    fn info(spec: RunSpec) -> v1::TaskInfo {
        info_with_ports(&spec, &vec![31001; spec.ports.len()])
    }

    /// Describes a task of `spec` that got `host_ports`.
    pub(crate) fn info_with_ports(spec: &RunSpec, host_ports: &[u16]) -> v1::TaskInfo {
        let mut instance = Instance::clone(&with_task(
            "/shop/db",
            Condition::Provisioned,
            "h1",
            Timestamp::default(),
        ));
        let task = instance.task.as_mut().unwrap();
        task.ports = host_ports.to_vec();
        task_info(&Launch {
            spec,
            task,
            resources: &Resources::parse("cpus:1;mem:64", &Role::star()).unwrap(),
            env_prefix: "",
            is_in_namespace: false,
            bridge_name: "mesos-bridge",
            enforces_role: false,
            reports_readiness: false,
            priority_class: None,
            link_variables: &[],
            number: None,
            secrets: &spec.secrets,
        })
    }

    #[test]
    fn a_command_is_run_by_a_shell_and_arguments_are_not() {
        let with_cmd = info(app("/shop/db", 1));
        assert_eq!(with_cmd.name.as_deref(), Some("db.shop"));
        assert_eq!(with_cmd.resources.len(), 2);
        let command = with_cmd.command.unwrap();
        assert_eq!((command.shell, command.value.as_deref()), (Some(true), Some("sleep 1000")));
        assert!(command.arguments.is_empty());

        let mut spec = app("/shop/db", 1);
        spec.cmd = None;
        spec.args = vec!["sleep".into(), "9".into()];
        spec.user = Some("web".into());
        let command = info(spec).command.unwrap();
        assert_eq!((command.shell, command.value.as_deref()), (Some(false), Some("sleep")));
        assert_eq!(command.arguments, ["sleep", "9"]);
        assert_eq!(command.user.as_deref(), Some("web"));
    }

    #[test]
    fn discovery_names_a_port_once_for_each_transport() {
        let mut spec = app("/shop/db", 1);
        spec.ports[0].protocol = Protocol::UdpTcp;
        spec.ports[0].labels.insert("a".into(), "b".into());
        let discovery = info(spec).discovery.unwrap();
        assert_eq!(discovery.name.as_deref(), Some("db.shop"));
        let ports = discovery.ports.unwrap().ports;
        let protocols: Vec<_> =
            ports.iter().map(|port| port.protocol.as_deref().unwrap()).collect();
        assert_eq!(protocols, ["udp", "tcp"]);
        assert!(ports.iter().all(|port| port.number == Some(31001) && port.labels.is_some()));
    }

    #[test]
    fn an_image_has_its_own_program_unless_the_app_has_a_command() {
        let of = |cmd: Option<&str>, args: &[&str]| {
            let mut spec = bridged(&[]);
            spec.cmd = cmd.map(str::to_owned);
            spec.args = args.iter().map(|arg| (*arg).to_owned()).collect();
            let command = info(spec).command.unwrap();
            (command.shell.unwrap(), command.value, command.arguments)
        };
        assert_eq!(of(Some("run it"), &[]), (true, Some("run it".into()), vec![]));
        assert_eq!(of(None, &["-x", "1"]), (false, None, vec!["-x".into(), "1".into()]));
        assert_eq!(of(None, &[]), (false, None, vec![]));
    }

    #[test]
    fn discovery_says_at_whose_address_a_port_is() {
        let shown = |spec: &RunSpec, host_ports: &[u16]| -> Vec<(u32, Vec<String>)> {
            let ports = info_with_ports(spec, host_ports).discovery.unwrap().ports.unwrap().ports;
            let labels = |port: &v1::Port| -> Vec<String> {
                let labels = port.labels.iter().flat_map(|labels| &labels.labels);
                labels.map(|label| format!("{}={}", label.key(), label.value())).collect()
            };
            ports.iter().map(|port| (port.number(), labels(port))).collect()
        };
        let mut spec = bridged(&[(80, Some(0))]);
        let mappings = &mut spec.container.as_mut().unwrap().port_mappings;
        mappings[0].labels.insert("VIP_0".into(), "/web:80".into());
        let at_host = vec!["VIP_0=/web:80".into(), "network-scope=host".into()];
        assert_eq!(shown(&spec, &[31_000]), [(31_000, at_host)]);
        let at_task = vec!["network-name=blue".into(), "network-scope=container".into()];
        assert_eq!(shown(&networked(&[(80, None)]), &[]), [(80, at_task)]);
    }

    #[test]
    fn grace_limits_and_labels_are_passed_on() {
        let mut spec = app("/shop/db", 1);
        spec.kill_grace = Some(Duration::from_secs(7));
        spec.limits.cpus = Some(Limit::Amount(2.0));
        spec.limits.mem = Some(Limit::Unlimited);
        spec.labels.insert("tier".into(), "back".into());
        let info = info(spec);
        let grace = info.kill_policy.unwrap().grace_period.unwrap();
        assert_eq!(grace.nanoseconds, Some(7_000_000_000));
        assert_eq!(info.limits["cpus"].value, Some(2.0));
        assert_eq!(info.limits["mem"].value, Some(f64::INFINITY));
        assert_eq!(info.labels.unwrap().labels[0].key.as_deref(), Some("tier"));
    }

    #[test]
    fn only_a_task_in_container_networks_names_its_app_and_its_definition_cannot_name_another() {
        let named = |spec: &RunSpec| {
            let labels = info_with_ports(spec, &[]).labels.unwrap_or_default().labels;
            let own = labels.iter().filter(|it| it.key() == meros_proto::labels::APP);
            Vec::from_iter(own.map(|it| it.value().to_owned()))
        };
        let mut spec = networked(&[]);
        spec.labels.insert(meros_proto::labels::APP.into(), "/other".into());
        assert_eq!(named(&spec), [spec.id.as_str()]);
        assert!(named(&bridged(&[])).is_empty());
    }

    #[test]
    fn a_custom_executor_is_made_executable_and_gets_the_command() {
        let mut spec = app("/shop/db", 1);
        spec.executor = "/bin/exec".into();
        let info = info(spec);
        assert!(info.command.is_none());
        let executor = info.executor.unwrap();
        let task = info.task_id.unwrap().value.unwrap();
        assert_eq!(executor.executor_id.unwrap().value, Some(format!("marathon-{task}")));
        assert_eq!(
            executor.command.unwrap().value.as_deref(),
            Some("chmod ug+rx '/bin/exec' && exec '/bin/exec' sleep 1000")
        );
    }
}
