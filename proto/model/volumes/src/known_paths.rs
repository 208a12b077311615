//! The paths in containers at which well-known servers only read.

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
