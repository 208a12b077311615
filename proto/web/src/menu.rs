//! The menu of the whole cluster. The master decides what a user sees of it, also on frameworks' pages.

use std::fmt;

use meros_runtime::http::Query;

use crate::page::{Site, User};

const MAIN: &[(&str, &str)] = &[
    ("Overview", "/ui"),
    ("Apps", "/ui/apps"),
    ("Jobs", "/ui/jobs"),
    ("Services", "/ui/services"),
    ("Routes", "/ui/routes"),
    ("Agents", "/ui/agents"),
    ("Namespaces", "/ui/namespaces"),
    ("Secrets and configs", "/ui/secrets"),
    ("Tokens", "/ui/tokens"),
];
const MORE: &[(&str, &str)] = &[
    ("Deployments", "/ui/deployments"),
    ("Runs", "/ui/runs"),
    ("Tasks", "/ui/tasks"),
    ("Volumes", "/ui/volumes"),
    ("Frameworks", "/ui/frameworks"),
    ("Roles", "/ui/roles"),
    ("Masters", "/ui/masters"),
    ("Maintenance", "/ui/maintenance"),
    ("Events", "/ui/events"),
    ("History", "/ui/history"),
    ("App events", "/ui/apps/events"),
];

/// Its text form is the value of [`MENU_HEADER`](crate::front::MENU_HEADER).
#[derive(Debug, PartialEq, Eq)]
pub struct Menu {
    pub cluster: String,
    /// The names of entries that are left out.
    pub hidden: Vec<String>,
    pub has_sessions: bool,
}

impl Menu {
    pub fn parse(text: &str) -> Self {
        let query = Query::parse(text);
        Self {
            cluster: query.get("cluster").unwrap_or_default().to_owned(),
            hidden: query.all("hide").map(str::to_owned).collect(),
            has_sessions: query.flag("sessions", false),
        }
    }

    /// `changes` is the path of the stream that its pages follow.
    pub fn site(self, user: User, changes: String) -> Site {
        let shown = |all: &[(&'static str, &'static str)]| {
            all.iter().filter(|it| !self.hidden.iter().any(|name| name == it.0)).copied().collect()
        };
        Site {
            sections: shown(MAIN),
            more: shown(MORE),
            has_search: true,
            has_sessions: self.has_sessions,
            changes,
            ..Site::new(self.cluster, &[], user)
        }
    }
}

impl fmt::Display for Menu {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair("cluster", &self.cluster);
        query.append_pair("sessions", &self.has_sessions.to_string());
        f.write_str(&query.extend_pairs(self.hidden.iter().map(|it| ("hide", it))).finish())
    }
}
