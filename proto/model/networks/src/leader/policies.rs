//! Changes of networks and rules, and what follows from them for a host that gains or loses a group.

use std::collections::BTreeSet;

use meros_proto::networks::rule::Effect;
use meros_proto::networks::{Network, Rule};

use super::audience::Step;
use super::{HostId, Leader};
use crate::Group;

impl Leader {
    /// `None` removes it. Its members stay, and it connects nothing.
    pub fn set_network(&mut self, name: &str, network: Option<Network>) {
        if self.networks.get(name) == network.as_ref() {
            return;
        }
        match network {
            Some(network) => self.networks.insert(name.to_owned(), network),
            None => self.networks.remove(name),
        };
        for host in self.audience.hosts_of(&Group::Network(name.to_owned())) {
            self.outboxes.mark(host, |it| _ = it.networks.insert(name.to_owned()));
        }
    }

    /// `None` removes it.
    pub fn set_rule(&mut self, name: &str, rule: Option<Rule>) {
        if self.rules.get(name) == rule.as_ref() {
            return;
        }
        let old = self.rules.remove(name);
        for group in old.iter().flat_map(groups_of) {
            let names = self.rules_of.entry(group.clone()).or_default();
            names.remove(name);
            if names.is_empty() {
                self.rules_of.remove(&group);
            }
        }
        // The new one first, so that hosts aren't sent again what both let them see.
        if let Some(rule) = rule {
            self.count_rule(Step::Add, &rule);
            for group in groups_of(&rule) {
                self.rules_of.entry(group).or_default().insert(name.to_owned());
            }
            self.rules.insert(name.to_owned(), rule);
        }
        old.inspect(|old| self.count_rule(Step::Remove, old));
    }

    /// `host` has its first member of `group`, or has lost the last.
    pub(super) fn count_group(&mut self, step: Step, group: &Group, host: &HostId) {
        self.mark_policies(group, host);
        for watched in self.watched_by(group) {
            self.audience.count_reason(step, &watched, host, &mut self.outboxes);
        }
    }

    pub(super) fn mark_policies(&mut self, group: &Group, host: &HostId) {
        self.outboxes.mark(host, |pending| {
            if let Group::Network(name) = group {
                pending.networks.insert(name.clone());
            }
            pending.rules.extend(self.rules_of.get(group).into_iter().flatten().cloned());
        });
    }

    /// The groups that a host with members of `group` watches, once for each reason.
    pub(super) fn watched_by(&self, group: &Group) -> Vec<Group> {
        let own = matches!(group, Group::Network(_)).then(|| group.clone());
        let rules = self.rules_of.get(group).into_iter().flatten();
        rules.flat_map(|name| opposite(&self.rules[name], group)).chain(own).collect()
    }

    fn count_rule(&mut self, step: Step, rule: &Rule) {
        for group in groups_of(rule) {
            let watched = opposite(rule, &group);
            for host in Vec::from_iter(self.audience.hosts_of(&group).cloned()) {
                self.outboxes.mark(&host, |it| _ = it.rules.insert(rule.name.clone()));
                for watched in &watched {
                    self.audience.count_reason(step, watched, &host, &mut self.outboxes);
                }
            }
        }
    }
}

pub(super) fn groups_of(rule: &Rule) -> BTreeSet<Group> {
    rule.from.iter().chain(&rule.to).flat_map(Group::of_selector).collect()
}

/// The groups that `rule` lets talk with `group`, in either direction.
fn opposite(rule: &Rule, group: &Group) -> BTreeSet<Group> {
    let (Effect::Allow, Some(from), Some(to)) = (rule.effect(), &rule.from, &rule.to) else {
        return BTreeSet::new();
    };
    let sides = [(from, to), (to, from)].into_iter();
    let sides = sides.filter(|(own, _)| Group::of_selector(own).any(|it| it == *group));
    sides.flat_map(|(_, other)| Group::of_selector(other)).collect()
}
