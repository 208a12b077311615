//! The names of actions. ACLs, policies and refusals all use those of Mesos's ACLs.

use meros_plugin_api::authz::Action;

macro_rules! rights {
    ($($action:ident => $name:literal,)*) => {
        /// All actions with their names.
        pub const RIGHTS: &[(Action, &str)] = &[$((Action::$action, $name)),*];

        pub(crate) fn name_of(action: Action) -> Option<&'static str> {
            match action {
                $(Action::$action => Some($name),)*
                _ => None,
            }
        }
    };
}

rights! {
    RegisterFramework => "register_frameworks",
    RunTask => "run_tasks",
    TeardownFramework => "teardown_frameworks",
    RegisterAgent => "register_agents",
    ViewFramework => "view_frameworks",
    ViewTask => "view_tasks",
    ViewExecutor => "view_executors",
    ViewContainer => "view_containers",
    ViewFlags => "view_flags",
    MarkAgentGone => "mark_agents_gone",
    LabelAgent => "label_agents",
    DrainAgent => "drain_agents",
    DeactivateAgent => "deactivate_agents",
    ReactivateAgent => "reactivate_agents",
    GetMaintenanceSchedule => "get_maintenance_schedules",
    UpdateMaintenanceSchedule => "update_maintenance_schedules",
    GetMaintenanceStatus => "get_maintenance_statuses",
    StartMaintenance => "start_maintenances",
    StopMaintenance => "stop_maintenances",
    ReserveResources => "reserve_resources",
    UnreserveResources => "unreserve_resources",
    CreateVolume => "create_volumes",
    DestroyVolume => "destroy_volumes",
    ResizeVolume => "resize_volumes",
    UpdateWeight => "update_weights",
    UpdatePriorityClass => "update_priority_classes",
    ViewRole => "view_roles",
    GetQuota => "get_quotas",
    UpdateQuota => "update_quotas",
    SetLogLevel => "set_log_level",
    AccessLog => "access_mesos_logs",
    AccessSandbox => "access_sandboxes",
    ExecInContainer => "launch_nested_container_sessions_under_parent_with_user",
    ExecAsUser => "launch_nested_container_sessions_as_user",
    AttachInput => "attach_containers_input",
    WaitForContainer => "wait_nested_containers",
    AttachOutput => "attach_containers_output",
    LaunchNestedContainer => "launch_nested_containers_under_parent_with_user",
    LaunchNestedContainerAsUser => "launch_nested_containers_as_user",
    KillContainer => "kill_nested_containers",
    RemoveContainer => "remove_nested_containers",
    LaunchStandaloneContainer => "launch_standalone_containers",
    WaitForStandaloneContainer => "wait_standalone_containers",
    KillStandaloneContainer => "kill_standalone_containers",
    RemoveStandaloneContainer => "remove_standalone_containers",
    ViewStandaloneContainer => "view_standalone_containers",
    PruneImages => "prune_images",
    GetEndpoint => "get_endpoints",
    UseState => "use_state",
    ViewObject => "view_objects",
    UpdateObject => "update_objects",
    CreateRunSpec => "create_apps",
    UpdateRunSpec => "update_apps",
    DeleteRunSpec => "delete_apps",
    ViewRunSpec => "view_apps",
    ViewSystem => "view_system",
    UpdateSystem => "update_system",
}

/// The name of the right to do `action`.
pub fn right(action: Action) -> &'static str {
    name_of(action).unwrap_or("(unnamed)")
}

/// The text of a 403 for a caller that tried to do `what`.
pub fn not_authorized(what: &str, action: Action) -> String {
    format!("Not authorized to {what}: missing right {}", right(action))
}
