//! The rules of an app, and the ports that they lead to.

use meros_objects::kinds::route::Rule;
use meros_placement::HostPort;
use meros_proto::labels::FORMER_ROUTES;
use serde_json::Value;

use super::haproxy;
use crate::apps::{Protocol, RunSpec};
use crate::ports::PortRequest;

impl RunSpec {
    /// A quick test that most apps without rules fail.
    pub(crate) fn may_have_rules(&self) -> bool {
        !self.routes.is_empty()
            || self.labels.contains_key(FORMER_ROUTES)
            || haproxy::labels(self).any(|it| it.0.ends_with("_VHOST"))
    }

    /// The protected rules that it had before it lost its last domain.
    pub fn former_rules(&self) -> Option<Vec<Rule>> {
        let written: Vec<Value> = serde_json::from_str(self.labels.get(FORMER_ROUTES)?).ok()?;
        Rule::read_all(&written).ok()
    }

    /// The rules of its route. The app that a login asks may be named relative to its group.
    pub fn gateway_rules(&self) -> Vec<Rule> {
        let (mut rules, of_labels) = (self.routes.clone(), haproxy::read(self).rules);
        // marathon-lb's labels protect a port, under whichever name it is reached.
        for rule in &mut rules {
            let port = self.position_of(rule);
            for other in of_labels.iter().filter(|it| self.position_of(it) == port) {
                rule.restrict_like(other);
            }
        }
        rules.extend(of_labels);
        // Each container is a task with its own ports, so a position would select one in each.
        for rule in rules.iter_mut().filter(|_| self.pod.is_some()) {
            let name = self.port_of(rule).and_then(|it| it.name).unwrap_or_default();
            (rule.port_name, rule.port_index) = (name.to_owned(), 0);
        }
        let apps = rules.iter_mut().filter_map(|it| Some(&mut it.login.as_mut()?.app));
        for app in apps.filter(|it| !it.is_empty() && !it.starts_with('/')) {
            let own = self.id.to_string();
            *app = format!("{}/{app}", own.rsplit_once('/').unwrap_or_default().0);
        }
        rules
    }

    /// A sentence for each of marathon-lb's labels that gateways don't follow.
    pub fn label_notes(&self) -> Vec<String> {
        haproxy::read(self).notes
    }

    /// Checks that gateways can reach the port that `rule` names.
    ///
    /// # Errors
    /// For the user.
    pub fn check_port_of(&self, rule: &Rule) -> Result<(), String> {
        match self.port_of(rule).map(|it| it.host_port) {
            Some(HostPort::None) => {
                Err("gateways need a host port: give the port \"hostPort\": 0".to_owned())
            }
            Some(_) => Ok(()),
            None if rule.port_name.is_empty() => {
                Err(format!("there is no TCP port with the index {}", rule.port_index))
            }
            None => Err(format!("there is no TCP port with the name {:?}", rule.port_name)),
        }
    }

    fn port_of(&self, rule: &Rule) -> Option<PortRequest<'_>> {
        self.tcp_ports().nth(self.position_of(rule)?)
    }

    /// The position of the port of `rule` among the TCP ports.
    pub fn position_of(&self, rule: &Rule) -> Option<usize> {
        match &*rule.port_name {
            "" => Some(rule.port_index.into()),
            name => self.tcp_ports().position(|it| it.name == Some(name)),
        }
    }

    fn tcp_ports(&self) -> impl Iterator<Item = PortRequest<'_>> {
        self.port_requests().filter(|it| it.protocol != Protocol::Udp)
    }
}
