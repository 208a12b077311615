//! Who asks for which networks, and the member that results. Pure.

use std::net::Ipv4Addr;
use std::sync::Arc;

use meros_agent_base::sandbox::role::role_of;
use meros_proto::labels::{CONFINED, CONFINED_NETWORK};
use meros_proto::networks::{Member, PortMapping};
use meros_proto::resources::Resources;
use meros_proto::v1;
use meros_services::{labels, names};

/// Of one member. Those of a pod's tasks add up.
const NAMES_MAX: usize = 64;
const OWN_NAMES_MAX: usize = 256;

/// What a container's tasks say about it. Only containers that name a network have one.
#[derive(Debug)]
pub struct Applicant {
    /// Without what a [`Wish`] adds.
    member: Member,
    /// Of its first task: the master's say which of the host's networks it may join.
    labels: Vec<v1::Label>,
}

/// What a container's description asks for.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Wish {
    pub networks: Vec<String>,
    pub address: Option<Ipv4Addr>,
    pub ports: Vec<PortMapping>,
    pub hostname: Option<String>,
}

impl Applicant {
    pub fn of_task(task: &v1::TaskInfo, resources: &Resources) -> Option<Arc<Self>> {
        let id = task.task_id.as_ref().map_or("", |it| it.value());
        names_network(task.container.as_deref()).then(|| Self::new(id, &[task], resources))
    }

    /// `tasks` are called for only if it names a network.
    pub fn of_executor(
        executor: &v1::ExecutorInfo,
        resources: &Resources,
        tasks: impl Iterator<Item = v1::TaskInfo>,
    ) -> Option<Arc<Self>> {
        let id = executor.executor_id.as_ref().map_or("", |it| it.value());
        names_network(executor.container.as_deref()).then(|| {
            let tasks = Vec::from_iter(tasks.chain(marks_of(executor)));
            Self::new(id, &Vec::from_iter(&tasks), resources)
        })
    }

    fn new(id: &str, tasks: &[&v1::TaskInfo], resources: &Resources) -> Arc<Self> {
        let first = tasks.first();
        let labels = first.and_then(|it| it.labels.clone()).unwrap_or_default().labels;
        let derived = || meros_services::task::app_of(first?.task_id.as_ref()?.value());
        let app = label(&labels, meros_proto::labels::APP).map(str::to_owned).or_else(derived);
        let mut names = Vec::new();
        for name in tasks.iter().flat_map(|it| names_of(it)) {
            if names.len() < NAMES_MAX && names::is_valid(&name) && !names.contains(&name) {
                names.push(name);
            }
        }
        let own_names = label(&labels, meros_proto::labels::DNS_OWN_NAMES).unwrap_or_default();
        let own_names = own_names.split(',').map(|it| it.trim().to_ascii_lowercase());
        let own_names = own_names.filter(|it| names::is_valid(it)).take(OWN_NAMES_MAX).collect();
        let namespace = meros_namespaces::of_task(&labels, role_of(resources).unwrap_or_default());
        let member = Member {
            namespace: namespace.unwrap_or(meros_networks::policy::UNRESTRICTED).to_owned(),
            app: app.unwrap_or_default(),
            task: id.to_owned(),
            names,
            own_names,
            ..Member::default()
        };
        Arc::new(Self { member, labels })
    }

    /// Whether its namespace lets it use a bridge or a CNI network of this name.
    pub fn may_join_host_network(&self, name: &str) -> bool {
        meros_namespaces::may_join_host_network(&self.labels, name)
    }

    /// The member to admit, with the address that it asks for or 0. `None`: the name means a network of the host.
    ///
    /// # Errors
    /// For the user.
    pub fn member(
        &self,
        wish: Wish,
        host_has: impl Fn(&str) -> bool,
    ) -> Result<Option<Member>, String> {
        let is_of_host = |name: &&String| host_has(name) && self.may_join_host_network(name);
        if let Some(name) = wish.networks.iter().find(is_of_host) {
            let why =
                format!("{name:?} is a network of this host: a container in it can join no other");
            return if wish.networks.len() == 1 { Ok(None) } else { Err(why) };
        }
        if let Some(name) = wish.networks.iter().find(|it| it.is_empty() || it.contains('/')) {
            return Err(format!("{name:?} is not the name of a network"));
        }
        let namespace = &self.member.namespace;
        let mut networks =
            Vec::from_iter(wish.networks.iter().map(|it| format!("{namespace}/{it}")));
        networks.sort();
        networks.dedup();
        let hostname = wish.hostname.map(|it| it.trim_end_matches('.').to_ascii_lowercase());
        Ok(Some(Member {
            address: wish.address.map_or(0, u32::from),
            networks,
            ports: wish.ports,
            hostname: hostname.filter(|it| names::is_valid(it)).unwrap_or_default(),
            ..self.member.clone()
        }))
    }
}

/// A confined custom executor has the master's marks itself. It gets no names by its other labels.
fn marks_of(executor: &v1::ExecutorInfo) -> Option<v1::TaskInfo> {
    let mut marks = executor.labels.clone().filter(|_| executor.command.is_some())?;
    marks.labels.retain(|it| [CONFINED, CONFINED_NETWORK].contains(&it.key()));
    Some(v1::TaskInfo { labels: Some(marks), ..v1::TaskInfo::default() })
}

fn names_network(container: Option<&v1::ContainerInfo>) -> bool {
    container.iter().flat_map(|it| &it.network_infos).any(|it| it.name.is_some())
}

/// `web.shop` for the service `/shop/web`, and then its aliases with their groups: `www.shop`, `next.front`.
fn names_of(task: &v1::TaskInfo) -> Vec<String> {
    let name = task.discovery.as_ref().map(|it| it.name()).filter(|it| !it.is_empty());
    let full = names::of_path(name.unwrap_or(task.name()));
    let group = full.split_once('.').map_or("", |it| it.1);
    let aliases = task.labels.as_ref().and_then(|it| label(&it.labels, labels::ALIASES));
    let aliases = aliases.and_then(|it| labels::aliases(it).ok()).unwrap_or_default();
    let whole = |alias: &String| match alias.starts_with('/') {
        true => names::of_path(alias),
        false => names::of_path(&format!("{alias}.{group}")),
    };
    std::iter::once(full.clone()).chain(aliases.iter().map(whole)).collect()
}

fn label<'a>(labels: &'a [v1::Label], key: &str) -> Option<&'a str> {
    labels.iter().find(|it| it.key() == key).map(v1::Label::value)
}

#[cfg(test)]
mod tests {
    use meros_proto::json;
    use meros_proto::resources::Role;
    use serde_json::json;

    use super::*;

    fn applicant(role: &str, labels: &[(&str, &str)]) -> Arc<Applicant> {
        let labels = labels.iter().map(|(key, value)| json!({"key": key, "value": value}));
        let task = json!({
            "name": "web", "task_id": {"value": "shop_web.instance-1"}, "discovery": {"name": "web.shop"},
            "labels": {"labels": Vec::from_iter(labels)}, "container": {"network_infos": [{"name": "a"}]},
        });
        let task = json::from_slice(task.to_string().as_bytes()).unwrap();
        let resources = Resources::parse("cpus:1", &Role::star()).unwrap();
        Applicant::of_task(&task, &resources.allocated_to(&Role::parse(role).unwrap())).unwrap()
    }

    fn networks(applicant: &Applicant, names: &[&str]) -> Result<Option<Vec<String>>, String> {
        let networks = names.iter().map(|it| (*it).to_owned()).collect();
        let member = applicant.member(Wish { networks, ..Wish::default() }, |it| it == "bridged");
        Ok(member?.map(|it| it.networks))
    }

    #[test]
    fn a_member_has_the_names_and_the_app_of_its_task() {
        let member = &applicant("*", &[(labels::ALIASES, "WWW,/front/next,web")]).member;
        assert_eq!(member.names, ["web.shop", "www.shop", "next.front"]);
        assert_eq!((&*member.namespace, &*member.app), ("default", "/shop/web"));
        assert_eq!(applicant("*", &[(meros_proto::labels::APP, "a.b")]).member.app, "a.b");
    }

    #[test]
    fn a_network_of_the_host_wins_unless_the_task_is_confined() {
        let free = applicant("shop", &[]);
        assert_eq!(networks(&free, &["bridged"]), Ok(None));
        let both = ["default/a", "default/b"].map(str::to_owned).into();
        assert_eq!(networks(&free, &["b", "a", "b"]), Ok(Some(both)));
        assert!(networks(&free, &["a", "bridged"]).unwrap_err().contains("of this host"));
        assert!(networks(&free, &["blog/a"]).unwrap_err().contains("not the name"));
        let forged = applicant("blog", &[("MEROS_NAMESPACE", "shop")]);
        assert_eq!(networks(&forged, &["a"]), Ok(Some(vec!["default/a".to_owned()])));
        let confined = applicant("shop/eu", &[(meros_proto::labels::CONFINED, "shop")]);
        assert_eq!(networks(&confined, &["bridged"]), Ok(Some(vec!["shop/bridged".to_owned()])));
    }
}
