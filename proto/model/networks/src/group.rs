//! The sets of members that networks and rules refer to.

use meros_proto::networks::{Member, Selector};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Group {
    /// `NAMESPACE/NAME`.
    Network(String),
    /// `NAMESPACE:APP`.
    App(String),
}

impl Group {
    pub fn of_member(member: &Member) -> impl Iterator<Item = Self> {
        let app = (!member.app.is_empty()).then(|| format!("{}:{}", member.namespace, member.app));
        member.networks.iter().cloned().map(Self::Network).chain(app.map(Self::App))
    }

    pub fn of_selector(selector: &Selector) -> impl Iterator<Item = Self> {
        let networks = selector.networks.iter().cloned().map(Self::Network);
        networks.chain(selector.apps.iter().cloned().map(Self::App))
    }
}
