//! The sets of members that networks and rules refer to.

use meros_proto::networks::{Member, Selector};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Group {
    /// `NAMESPACE/NAME`.
    Network(String),
    /// `NAMESPACE:APP`. With `/` at its end, all apps below that path.
    App(String),
}

impl Group {
    pub fn of_member(member: &Member) -> impl Iterator<Item = Self> {
        let slashes = member.app.match_indices('/').filter(|(at, _)| *at > 0);
        let paths = slashes.map(|(at, _)| &member.app[..=at]);
        let ids = Some(&*member.app).filter(|app| !app.is_empty()).into_iter().chain(paths);
        let apps = ids.map(|id| Self::App(format!("{}:{id}", member.namespace)));
        member.networks.iter().cloned().map(Self::Network).chain(apps)
    }

    pub fn of_selector(selector: &Selector) -> impl Iterator<Item = Self> {
        let networks = selector.networks.iter().cloned().map(Self::Network);
        networks.chain(selector.apps.iter().cloned().map(Self::App))
    }
}
