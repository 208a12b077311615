//! Authorisation: one question, asked before an input is sent to a core and when a view is filtered.

use meros_proto::caller::Caller;
use meros_proto::v1;

/// The claim of a caller of [`Action::RegisterAgent`] that has a certificate of the cluster, which it got
/// for a join token. Its value is `agent`.
pub const CERTIFICATE_CLAIM: &str = "certificate";

/// Answers whether a caller may do something to an object.
///
/// Must not block: it is asked on the path of every call.
pub trait Authorizer: Send + Sync {
    /// Whether `caller` may do `action` to `object`.
    fn authorize(&self, caller: &Caller, action: Action, object: &Object<'_>) -> Decision;

    /// Whether everybody may do everything. Then nobody is asked about each of a hundred thousand
    /// tasks.
    fn permits_all(&self) -> bool {
        false
    }
}

/// What is asked for, under the names of Mesos's ACLs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// `register_frameworks`: subscribe with a role.
    RegisterFramework,
    /// `run_tasks`: launch as a user.
    RunTask,
    /// `teardown_frameworks`.
    TeardownFramework,
    /// `register_agents`.
    RegisterAgent,
    /// `view_frameworks`.
    ViewFramework,
    /// `view_tasks`.
    ViewTask,
    /// `view_executors`.
    ViewExecutor,
    /// `view_containers`.
    ViewContainer,
    /// `view_flags`.
    ViewFlags,
    /// `mark_agents_gone`.
    MarkAgentGone,
    /// `drain_agents`.
    DrainAgent,
    /// `deactivate_agents`.
    DeactivateAgent,
    /// `reactivate_agents`.
    ReactivateAgent,
    /// `get_maintenance_schedules`.
    GetMaintenanceSchedule,
    /// `update_maintenance_schedules`.
    UpdateMaintenanceSchedule,
    /// `get_maintenance_statuses`.
    GetMaintenanceStatus,
    /// `start_maintenances`.
    StartMaintenance,
    /// `stop_maintenances`.
    StopMaintenance,
    /// `reserve_resources`: for a role.
    ReserveResources,
    /// `unreserve_resources`: that a principal reserved.
    UnreserveResources,
    /// `create_volumes`: for a role.
    CreateVolume,
    /// `destroy_volumes`: that a principal created.
    DestroyVolume,
    /// `resize_volumes`: for a role.
    ResizeVolume,
    /// `update_weights`.
    UpdateWeight,
    /// `view_roles`.
    ViewRole,
    /// `get_quotas`.
    GetQuota,
    /// `update_quotas`.
    UpdateQuota,
    /// `set_log_level`.
    SetLogLevel,
    /// `access_mesos_logs`.
    AccessLog,
    /// `access_sandboxes`.
    AccessSandbox,
    /// `get_endpoints`: an endpoint that shows nothing of one object, such as metrics.
    GetEndpoint,
    /// `use_state`: read and change a namespace of the state store, which is given as a path. That it is the
    /// caller's own is looked after by the store.
    UseState,
    /// Marathon: create, change, view or delete an app, a pod or a group.
    CreateRunSpec,
    /// See [`Action::CreateRunSpec`].
    UpdateRunSpec,
    /// See [`Action::CreateRunSpec`].
    DeleteRunSpec,
    /// See [`Action::CreateRunSpec`].
    ViewRunSpec,
    /// Marathon: leader, info, events.
    ViewSystem,
    /// Marathon: abdicate.
    UpdateSystem,
    /// Set or remove labels of an agent.
    LabelAgent,
    /// `launch_nested_container_sessions_under_parent_with_user`: run a command in a task's container.
    ExecInContainer,
    /// `launch_nested_container_sessions_as_user`: the user of that command.
    ExecAsUser,
    /// `attach_containers_input`.
    AttachInput,
    /// `wait_nested_containers`.
    WaitForContainer,
    /// `attach_containers_output`.
    AttachOutput,
    /// `launch_nested_containers_under_parent_with_user`.
    LaunchNestedContainer,
    /// `launch_nested_containers_as_user`.
    LaunchNestedContainerAsUser,
    /// `kill_nested_containers`.
    KillContainer,
    /// `remove_nested_containers`.
    RemoveContainer,
    /// `launch_standalone_containers`.
    LaunchStandaloneContainer,
    /// `wait_standalone_containers`.
    WaitForStandaloneContainer,
    /// `kill_standalone_containers`.
    KillStandaloneContainer,
    /// `remove_standalone_containers`.
    RemoveStandaloneContainer,
    /// `view_standalone_containers`.
    ViewStandaloneContainer,
    /// `prune_images`.
    PruneImages,
    /// `update_priority_classes`: set or remove a priority class.
    UpdatePriorityClass,
    /// `view_objects`: read a cluster object.
    ViewObject,
    /// `update_objects`: create, change or remove a cluster object.
    UpdateObject,
}

/// What it is asked of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Object<'a> {
    /// Anything, or nothing in particular.
    Any,
    /// A role's name.
    Role(&'a str),
    /// A user of the agents' operating systems.
    User(&'a str),
    /// A framework, or something of it: a task, an executor, a container, a sandbox.
    Framework {
        /// The framework's id.
        id: &'a str,
        /// Who it, or that thing, runs as.
        user: &'a str,
        /// Who registered the framework.
        principal: Option<&'a str>,
    },
    /// Who made something: a reservation, a volume.
    Principal(&'a str),
    /// An agent's id.
    Agent(&'a str),
    /// A path: an endpoint, or a run spec's id.
    Path(&'a str),
    /// A cluster object.
    Stored {
        /// Its kind, in the singular.
        kind: &'a str,
        /// `None` if the kind belongs to the whole cluster.
        namespace: Option<&'a str>,
        /// Its name.
        name: &'a str,
    },
}

/// The answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// The action may go on.
    Permit,
    /// It is refused: 403 for a call, left out of a view.
    Refuse,
}

/// Reduces the resources of roles that the caller may not view to their amounts: without roles, reservations
/// and volumes. For objects that the caller may view, such as a task.
pub fn hide_roles(resources: &mut [v1::Resource], may_view: impl Fn(&str) -> bool) {
    for resource in resources {
        let reserved = resource.reservations.iter().map(|reservation| reservation.role());
        let allocated = resource.allocation_info.as_ref().map(|info| info.role());
        let mut roles = reserved.chain(allocated).chain(resource.role.as_deref());
        if !roles.all(|role| role == "*" || may_view(role)) {
            let v1::Resource { name, r#type, scalar, ranges, set, .. } = std::mem::take(resource);
            *resource = v1::Resource { name, r#type, scalar, ranges, set, ..Default::default() };
        }
    }
}

/// Permits everything: authorisation is off.
#[derive(Debug, Clone, Copy, Default)]
pub struct PermitAll;

impl Authorizer for PermitAll {
    fn authorize(&self, _: &Caller, _: Action, _: &Object<'_>) -> Decision {
        Decision::Permit
    }

    fn permits_all(&self) -> bool {
        true
    }
}
