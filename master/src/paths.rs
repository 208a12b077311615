//! The paths of a master's port.
//!
//! Old tools use several aliases of a path: with the prefix `/master`, with `.json` at the end,
//! with a trailing slash. [`canonical`] removes them.

use meros_master_backup::scheduled;
use meros_master_usage::routes as usage;
use meros_runtime::http::endpoint_of;

/// Followed by a role.
pub(crate) const QUOTA_OF: &str = "/quota/";

// Features with a crate have their own lists: see `has_endpoint`.
meros_runtime::routes! {
    with_all_below {
        Operator = "/api/v1",
        Scheduler = "/api/v1/scheduler",
        CreateVolumes = "/create-volumes",
        DestroyVolumes = "/destroy-volumes",
        FilesBrowse = "/files/browse",
        FilesDebug = "/files/debug",
        FilesDownload = "/files/download",
        FilesRead = "/files/read",
        Flags = "/flags",
        Frameworks = "/frameworks",
        Health = "/health",
        LoggingToggle = "/logging/toggle",
        MachineDown = "/machine/down",
        MachineUp = "/machine/up",
        MaintenanceSchedule = "/maintenance/schedule",
        MaintenanceStatus = "/maintenance/status",
        MetricsSnapshot = "/metrics/snapshot",
        Reserve = "/reserve",
        Roles = "/roles",
        Slaves = "/slaves",
        State = "/state",
        StateSummary = "/state-summary",
        Store = "/store",
        SystemStats = "/system/stats",
        Tasks = "/tasks",
        Teardown = "/teardown",
        Ui = "/ui",
        Unreserve = "/unreserve",
        Version = "/version",
        Weights = "/weights",
    }
    exact {
        AgentsCancelDrain = "/agents/cancel-drain",
        AgentsDrain = "/agents/drain",
        AgentsDrains = "/agents/drains",
        AgentsLabels = "/agents/labels",
        AlertsTest = "/alerts/test",
        AuthCanI = "/auth/can-i",
        AuthWhoami = "/auth/whoami",
        Gateways = "/gateways",
        GatewaysRequests = "/gateways/requests",
        History = "/history",
        Hosts = "/hosts",
        ImagesCopies = "/images/copies",
        ImagesDigest = "/images/digest",
        ImagesImport = "/images/import",
        ImagesPrune = "/images/prune",
        Masters = "/masters",
        MastersBackup = "/masters/backup",
        MastersFinalize = "/masters/finalize",
        MastersPromote = "/masters/promote",
        MastersRecoveryKey = "/masters/recovery-key",
        MastersRemove = "/masters/remove",
        MastersRenewCa = "/masters/renew-ca",
        MastersShutOut = "/masters/shut-out",
        MastersTokens = "/masters/tokens",
        MastersTransfer = "/masters/transfer",
        MastersUpgrade = "/masters/upgrade",
        Metrics = "/metrics",
        MetricsCluster = "/metrics/cluster",
        Networks = "/networks",
        NetworksWhy = "/networks/why",
        Plugins = "/plugins",
        PriorityClasses = "/priority-classes",
        Problems = "/problems",
        Quota = "/quota",
        Redirect = "/redirect",
        Services = "/services",
        SignIn = "/sign-in",
        Why = "/why",
    }
}

impl Route {
    /// `path` may be any alias.
    pub(crate) fn of(path: &str) -> Option<Self> {
        Self::at(canonical(path))
    }
}

/// Whether a master answers at `path`, so that a firewall rule for it has an effect.
pub fn has_endpoint(path: &str) -> bool {
    let (route, path) = (Route::of(path), canonical(path));
    route.is_some()
        || path.starts_with(QUOTA_OF)
        || scheduled::PATHS.contains(&path)
        || usage::PATHS.contains(&path)
}

/// Removes the prefix `/master`, the suffix `.json`, trailing slashes, and what follows an endpoint.
/// Authentication and firewall rules go by the result, too.
pub(crate) fn canonical(path: &str) -> &str {
    // Most requests have this path, and each asks several times.
    if path == Route::Scheduler.path() {
        return path;
    }
    let path = path.trim_end_matches('/');
    let path = match path.strip_prefix("/master") {
        Some(rest) if rest.starts_with('/') => rest,
        _ if path.is_empty() => Route::Ui.path(),
        _ => path,
    };
    endpoint_of(path, WITH_ALL_BELOW).or(path.strip_suffix(".json")).unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn firewall_rules_know_the_routes_of_all_masters_and_of_features() {
        for path in ["/plugins", "/master/state.json", "/quota/web", "/usage/tasks", "/backups/run"]
        {
            assert!(has_endpoint(path), "{path}");
        }
        for path in ["/plugin", "/masters/none", "/why/not"] {
            assert!(!has_endpoint(path), "{path}");
        }
    }

    #[test]
    fn one_thing_has_many_paths() {
        for path in [
            "/state",
            "/state/",
            "/state.json",
            "/master/state",
            "/master/state.json",
            "/master/state/",
        ] {
            assert_eq!(canonical(path), "/state", "{path}");
        }
        for (path, canonical_path) in [
            ("/master", "/master"),
            ("/masterpiece/state", "/masterpiece/state"),
            ("/", "/ui"),
            ("/ui/tasks", "/ui"),
            ("/master/api/v1/scheduler", "/api/v1/scheduler"),
            ("/metrics/snapshot", "/metrics/snapshot"),
        ] {
            assert_eq!(canonical(path), canonical_path, "{path}");
        }
    }
}
