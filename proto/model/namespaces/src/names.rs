//! The names and ports under which a task is found. A namespace owns the DNS names that end with its own.
//!
//! The app `/shop/web` is `web.shop`, but not `web-shop`, which could be another namespace's app.

use std::net::Ipv4Addr;

use meros_proto::labels::CONFINED;
use meros_proto::services::Port;
use meros_proto::v1;
use meros_services::{labels, names};

use crate::judge::{Verdict, pairs};
use crate::{Privilege, Rules};

/// The namespace that the name of a job or of a store would be in, if that exists.
pub fn of_name(name: &str) -> &str {
    name.split(['.', '/']).next().unwrap_or_default()
}

/// The name that a member's framework gets. Its DNS names, and those of its tasks, then end with the namespace.
pub fn framework_name(name: &str, namespace: &str) -> String {
    match name.rsplit('.').next() == Some(namespace) {
        true => name.to_owned(),
        false => format!("{name}.{namespace}"),
    }
}

/// The discovery name of a confined task in a framework that others use too. It ends with the task's namespace and
/// with a dot, so it gets no flat form: `a-b-shop` would be that of both `/shop/a-b` and `/b-shop/a`.
pub fn exact_name(task: &v1::TaskInfo, framework: &str) -> Option<String> {
    let namespace = pairs(&task.labels).find(|it| it.0 == CONFINED)?.1;
    if framework.rsplit('.').next() == Some(namespace) {
        return None;
    }
    let own = task.discovery.as_ref().map(|it| it.name()).filter(|it| !it.is_empty());
    let name = names::of_path(own.unwrap_or(task.name()));
    // A job's name begins with its namespace.
    let rest = name.strip_suffix(&format!(".{namespace}"));
    let rest = rest.or_else(|| name.strip_prefix(&format!("{namespace}."))).unwrap_or(&name);
    Some(format!("{rest}.{namespace}."))
}

impl Rules {
    pub(crate) fn judge_names(&self, task: &v1::TaskInfo, framework: &str) -> Verdict {
        if self.spec.has(Privilege::Host) {
            return Ok(());
        }
        let is_own_framework = framework.rsplit('.').next() == Some(&*self.name);
        let judge = |name: &str| {
            let full = names::of_path(name);
            match is_own_framework || full.rsplit_once('.').is_some_and(|it| it.1 == self.name) {
                true => Ok(()),
                false => Err(format!("the name '{name:.200}' is outside /{}", self.name)),
            }
        };
        let judge_address = |value: &str| match labels::virtual_address(value) {
            Some(it) if it.host.parse::<Ipv4Addr>().is_ok() => {
                self.need(Privilege::Host, "a virtual address that isn't a name")
            }
            address => address.map_or(Ok(()), |it| judge(&it.host)),
        };
        let own = task.discovery.as_ref().map(|it| it.name()).filter(|it| !it.is_empty());
        own.map_or(Ok(()), judge)?;
        for (key, value) in pairs(&task.labels) {
            if key == labels::ALIASES {
                // A short alias is in the group of the task's own name.
                let aliases = labels::aliases(value).unwrap_or_default();
                let is_judged = |it: &&String| it.starts_with('/') || own.is_none();
                for alias in aliases.iter().filter(is_judged) {
                    judge(alias)?;
                }
            } else if let Some((_, address)) =
                value.split_once("://").filter(|_| labels::is_virtual_address(key))
            {
                judge_address(address)?;
            }
        }
        for described in task.discovery.iter().flat_map(|it| &it.ports).flat_map(|it| &it.ports) {
            let mut port = Port::default();
            for (key, value) in pairs(&described.labels) {
                if labels::is_virtual_address(key) {
                    judge_address(value)?;
                }
                // The same value has no effect later either.
                let _ = labels::apply(&mut port, key, value);
            }
            // Marathon gives every port a service port. Without groups, `confine` takes that away.
            let is_served = port.service_port != 0 && !port.service_port_groups.is_empty();
            let served = is_served.then_some(&port.service_port);
            let mut all = port.published_ports.iter().chain(&port.loopback_ports).chain(served);
            if let Some(number) = all.find(|it| !self.spec.owns_port(**it)) {
                let remedy = format!("`meros namespace update {} --ports {number}`", self.name);
                return Err(self.lacks(&format!(
                    "port {number} to publish; the cluster's admin gives it ports with {remedy}"
                )));
            }
        }
        Ok(())
    }
}
