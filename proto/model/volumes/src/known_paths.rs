//! The paths that hold no data of an app: those at which well-known servers only read, and those of the system.

use std::path::Path;

/// Images only read what is mounted there.
const SETTINGS: [&str; 13] = [
    "/docker-entrypoint-initdb.d",
    "/docker-entrypoint.d",
    "/etc/apache2",
    "/etc/caddy",
    "/etc/grafana",
    "/etc/mysql",
    "/etc/nginx/conf.d",
    "/etc/nginx/nginx.conf",
    "/etc/nginx/sites-available",
    "/etc/nginx/sites-enabled",
    "/etc/nginx/templates",
    "/etc/prometheus",
    "/usr/local/etc",
];
/// Likewise.
const PAGES: [&str; 2] = ["/usr/local/apache2/htdocs", "/usr/share/nginx/html"];

/// Whether a server reads its settings at `path`.
pub fn has_settings(path: &str) -> bool {
    SETTINGS.iter().any(|top| Path::new(path).starts_with(top))
}

/// Whether a web server reads its pages at `path`.
pub fn has_pages(path: &str) -> bool {
    PAGES.iter().any(|top| Path::new(path).starts_with(top))
}

/// Nothing below these has to last, in a container or on a host.
const SCRATCH: [&str; 6] = ["/tmp", "/run", "/var/run", "/var/tmp", "/var/log", "/var/cache"];
/// Each host has its own, with no data of an app.
const OF_SYSTEM: [&str; 11] = [
    "/bin",
    "/boot",
    "/dev",
    "/etc",
    "/lib",
    "/lib64",
    "/proc",
    "/sbin",
    "/sys",
    "/usr",
    "/var/lib/docker",
];

/// Whether a path is for temporary files, logs or caches.
pub fn is_scratch(path: &str) -> bool {
    SCRATCH.iter().any(|top| Path::new(path).starts_with(top))
}

/// Whether a path of a host may have the data of an app.
pub fn may_hold_data(host_path: &str) -> bool {
    let path = Path::new(host_path);
    path.is_absolute()
        && path.parent().is_some()
        && path.extension().is_none_or(|extension| extension != "sock")
        && !is_scratch(host_path)
        && !OF_SYSTEM.iter().any(|top| path.starts_with(top))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_absolute_host_paths_outside_the_systems_folders_may_hold_data() {
        for path in ["/srv/db", "/var/lib/app", "/home/me/site", "/tmpfiles", "/data.db"] {
            assert!(may_hold_data(path), "{path}");
        }
        for path in ["/", "data", "/etc/ssl", "/var/cache/app", "/tmp/a", "/srv/app.sock"] {
            assert!(!may_hold_data(path), "{path}");
        }
    }
}
