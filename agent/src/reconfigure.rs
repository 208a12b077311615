//! What may change about an agent between two starts under one id (Mesos:
//! `--reconfiguration_policy`).
//!
//! Tasks were placed by what the agent said of itself: one that comes back with less, or elsewhere,
//! makes a lie of that. So how it described itself is kept beside its log, and a start that doesn't
//! fit is refused with what to do about it. After a reboot nothing runs any more: then a host of
//! `meros init` or `join` keeps its id, and any other joins as a new agent, as in Mesos.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::path::Path;

use meros_agent_base::host::Host;
use meros_agent_core::Record;
use meros_proto::attributes::{Attribute, Attributes};
use meros_proto::resources::{Name, Resources, Scalar};
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};
use meros_runtime::durable::Durable;
use meros_runtime::whole_file;
use tracing::{info, warn};

use crate::config::Config;
use crate::error::RunError;
use crate::log::AgentLog;

/// What may have changed since the agent was admitted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum ReconfigurationPolicy {
    /// Nothing, except that an agent without GPUs may have some.
    #[default]
    Equal,
    /// It may have more resources, more attributes, and a domain where it had none.
    Additive,
    /// Anything: frameworks find out by its offers.
    Any,
}

impl fmt::Display for ReconfigurationPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Equal => "equal",
            Self::Additive => "additive",
            Self::Any => "any",
        })
    }
}

/// What was said about an agent, as far as tasks are placed by it.
struct Description {
    hostname: String,
    resources: Resources,
    attributes: BTreeSet<String>,
    domain: Option<v1::DomainInfo>,
}

impl Description {
    fn of(info: &v1::AgentInfo) -> Option<Self> {
        let attributes = Attributes::from_protos(&info.attributes).ok()?;
        Some(Self {
            hostname: info.hostname().to_owned(),
            resources: Resources::from_protos(&info.resources).ok()?,
            attributes: attributes.iter().map(comparable).collect(),
            domain: info.domain.clone(),
        })
    }

    /// What of `now` doesn't fit, said as the flag that it is about.
    fn objection(&self, now: &Self, policy: ReconfigurationPolicy) -> Option<String> {
        let additive = match policy {
            ReconfigurationPolicy::Any => return None,
            ReconfigurationPolicy::Additive => true,
            ReconfigurationPolicy::Equal => false,
        };
        if now.hostname != self.hostname {
            return Some(format!("--hostname was {}, and is {}", self.hostname, now.hostname));
        }
        if now.domain != self.domain && !(additive && self.domain.is_none()) {
            return Some("--domain is not what it was".to_owned());
        }
        // The first release measured a resource that was named as zero, so the same flags gave more.
        let is_zero = |name: &Name| {
            matches!(name, Name::Cpus | Name::Mem | Name::Disk | Name::Ports)
                && now.resources.names().all(|other| other != name)
        };
        // A host that has lost a GPU goes on with the others.
        let may_go = |name: &Name| is_zero(name) || additive && *name == Name::Gpus;
        let before: Resources =
            self.resources.iter().filter(|it| !may_go(it.name())).cloned().collect();
        let fits = match additive {
            true => now.resources.contains(&before),
            // The agent finds GPUs by itself, so it may gain them without a change of its flags.
            false if before.gpus().is_zero() => without_gpus(&now.resources) == before,
            false => now.resources == before,
        };
        if !fits {
            let (before, now) = (&self.resources, &now.resources);
            return Some(format!("--resources were {before}, and are {now}"));
        }
        let fits = match additive {
            true => self.attributes.difference(&now.attributes).all(|lost| is_of_gpus(lost)),
            false => {
                let mut gained = now.attributes.difference(&self.attributes);
                now.attributes.is_superset(&self.attributes) && gained.all(|new| is_of_gpus(new))
            }
        };
        let listed = |attributes: &BTreeSet<String>| {
            let all: Vec<_> = attributes.iter().map(ToString::to_string).collect();
            if all.is_empty() { "none".to_owned() } else { all.join(";") }
        };
        (!fits).then(|| {
            format!(
                "--attributes were {}, and are {}",
                listed(&self.attributes),
                listed(&now.attributes)
            )
        })
    }
}

fn without_gpus(resources: &Resources) -> Resources {
    resources.iter().filter(|resource| *resource.name() != Name::Gpus).cloned().collect()
}

fn is_of_gpus(attribute: &str) -> bool {
    attribute.starts_with("gpu_model:") || attribute.starts_with("gpu_memory:")
}

/// The same text for an attribute in all releases: the first one kept spaces and took negative
/// numbers as scalars.
fn comparable(attribute: &Attribute) -> String {
    let value = attribute.value.to_string().replace(' ', "");
    let number = value.parse().ok().and_then(|number| Scalar::from_f64(number).ok());
    format!("{}:{}", attribute.name, number.map_or(value, |number| number.to_string()))
}

/// Checks that the agent may go on under the id that `records` gives it, and remembers how it
/// describes itself now. Of an agent that may not, since the host was rebooted, the records are
/// ended: it starts anew.
///
/// # Errors
/// [`RunError::Changed`], or the disk's.
pub(crate) fn admit(
    config: &Config,
    file: &Path,
    host: &Host,
    log: &mut AgentLog,
    records: &mut Vec<Record>,
) -> Result<(), RunError> {
    let info = host.info(None);
    if let Some(objection) = objection(config, file, &info, records) {
        let last_boot = records.iter().rev().find_map(|record| match record {
            Record::Booted(boot_id) => Some(boot_id),
            _ => None,
        });
        if last_boot.is_none_or(|boot_id| *boot_id == host.boot_id) {
            return Err(RunError::Changed(objection));
        }
        if config.keeps_id_after_reboot {
            info!("the host was rebooted and changed, and keeps its id; {objection}");
        } else {
            warn!("the host was rebooted and changed: it joins as a new agent; {objection}");
            log.commit(vec![Record::Left]).map_err(RunError::Write)?;
            records.push(Record::Left);
        }
    }
    remember(file, &info).map_err(RunError::Write)
}

fn objection(
    config: &Config,
    file: &Path,
    info: &v1::AgentInfo,
    records: &[Record],
) -> Option<String> {
    let since_left = records.iter().rev().take_while(|record| **record != Record::Left);
    let is_member = since_left.into_iter().any(|record| matches!(record, Record::Admitted(_)));
    if !is_member {
        return None;
    }
    // An agent that joined before there was such a file may have changed as it likes, once.
    let before: v1::AgentInfo =
        wire::decode(Encoding::Protobuf, &std::fs::read(file).ok()?).ok()?;
    let (mut before, now) = (Description::of(&before)?, Description::of(info)?);
    // A joined host that is named by its address may move without a reboot.
    let is_address = |description: &Description| description.hostname.parse::<IpAddr>().is_ok();
    if config.keeps_id_after_reboot && is_address(&before) && is_address(&now) {
        before.hostname.clone_from(&now.hostname);
    }
    before.objection(&now, config.reconfiguration)
}

fn remember(file: &Path, info: &v1::AgentInfo) -> io::Result<()> {
    let encoded = wire::encode(Encoding::Protobuf, info);
    if std::fs::read(file).is_ok_and(|held| held == encoded) {
        return Ok(());
    }
    whole_file::replace(file, &encoded, 0o600)
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_proto::resources::Role;

    fn description(hostname: &str, resources: &str, attributes: &str) -> Description {
        let attributes = Attributes::parse(attributes).expect("attributes of a test");
        Description {
            hostname: hostname.to_owned(),
            resources: Resources::parse(resources, &Role::star()).expect("resources of a test"),
            attributes: attributes.iter().map(comparable).collect(),
            domain: None,
        }
    }

    #[test]
    fn each_policy_allows_what_it_says() {
        use ReconfigurationPolicy::{Additive, Any, Equal};
        let before = description("a", "cpus:4;mem:64", "rack:r1");
        for (now, fitting) in [
            (description("a", "mem:64;cpus:4", "rack:r1"), vec![Equal, Additive, Any]),
            (description("a", "cpus:8;mem:64;disk:1", "rack:r1;zone:z"), vec![Additive, Any]),
            (
                description("a", "cpus:4;mem:64;gpus:2", "rack:r1;gpu_memory:80"),
                vec![Equal, Additive, Any],
            ),
            (description("a", "cpus:2;mem:64", "rack:r1"), vec![Any]),
            (description("a", "cpus:4;mem:64", "rack:r2"), vec![Any]),
            (description("a", "cpus:4;mem:64", ""), vec![Any]),
            (description("b", "cpus:4;mem:64", "rack:r1"), vec![Any]),
            (
                Description {
                    domain: Some(v1::DomainInfo::default()),
                    ..description("a", "cpus:4;mem:64", "rack:r1")
                },
                vec![Additive, Any],
            ),
        ] {
            for policy in [Equal, Additive, Any] {
                let objection = before.objection(&now, policy);
                assert_eq!(objection.is_none(), fitting.contains(&policy), "{objection:?}");
            }
        }
    }

    #[test]
    fn unchanged_flags_fit_what_the_first_release_made_of_them() {
        use meros_proto::attributes::AttributeValue;
        let described = |resources, attributes| {
            let resources =
                Resources::parse(resources, &meros_proto::resources::Role::star()).unwrap();
            Description::of(&Host { resources, attributes, ..crate::test_host::host() }.info(None))
                .unwrap()
        };
        let old = [
            ("os", AttributeValue::Text("Debian 12".into())),
            ("t", AttributeValue::Scalar(Scalar::from_millis(-5_000))),
        ];
        let old =
            old.into_iter().map(|(name, value)| Attribute { name: name.into(), value }).collect();
        let now = described("cpus:1;disk:0", Attributes::parse("os:Debian 12;t:-5.0").unwrap());
        assert_eq!(
            described("cpus:1;disk:900", old).objection(&now, ReconfigurationPolicy::Equal),
            None
        );
    }
}
