//! The options of `namespace create` and `namespace update`.

use std::collections::BTreeSet;
use std::str::FromStr;

use meros_namespaces::{Limit, Namespace, Ports, Privilege, UnixUser};

use crate::quota::AmountChanges;

/// An option changes only what it names, and an empty value clears its setting.
#[derive(Debug, clap::Args)]
pub struct Settings {
    /// What it is for
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// The most that its tasks and reservations have together, as in 'cpus:8;mem:16g'. The others stay; mem:none removes one
    #[arg(long, value_name = "AMOUNTS", value_parser = AmountChanges::parse)]
    quota: Option<AmountChanges>,
    /// The size of apps and jobs that name none
    #[arg(long, value_name = "AMOUNTS", value_parser = AmountChanges::parse)]
    default_task: Option<AmountChanges>,
    /// The most that one task has
    #[arg(long, value_name = "AMOUNTS", value_parser = AmountChanges::parse)]
    max_task: Option<AmountChanges>,
    /// The most apps, instances, jobs, frameworks, tasks, processes, host-ports, secrets, secret-bytes, networks, network-rules, tokens, stores, store-bytes or image-bytes, as in
    /// apps:20,store-bytes:64m. The others stay
    #[arg(long, value_name = "NAME:NUMBER", value_delimiter = ',', value_parser = limit)]
    limit: Vec<(Limit, u64)>,
    /// Its privileges: host-paths, host-network, host-namespaces, devices, capabilities, cached-images, build, or host for
    /// all, which amounts to root on every agent
    #[arg(long, value_name = "PRIVILEGES", value_parser = list::<Privilege>)]
    allow: Option<BTreeSet<Privilege>>,
    /// The priority classes that its tasks may have, separated by commas
    #[arg(long, value_name = "NAMES", value_parser = list::<String>)]
    priority_classes: Option<BTreeSet<String>>,
    /// The agents' own networks that its tasks may join, beside the default bridge
    #[arg(long, value_name = "NAMES", value_parser = list::<String>)]
    networks: Option<BTreeSet<String>>,
    /// The ports that it may publish, as in 443,8000-8099
    #[arg(long, value_name = "PORTS", value_parser = list::<Ports>)]
    ports: Option<BTreeSet<Ports>>,
    /// Whom its jobs may notify, as in `https://chat.example/hooks/shop/,@shop.example`
    #[arg(long, value_name = "RECIPIENTS", value_parser = list::<String>)]
    notify: Option<BTreeSet<String>>,
    /// Let a member's jobs run as a user of the hosts, and mount these folders, as in ann=ann:/home/ann,/data. `ann=`
    /// undoes it. The others stay
    #[arg(long, value_name = "PRINCIPAL=USER[:FOLDERS]", value_parser = unix_user)]
    unix_user: Vec<(String, UnixUser)>,
}

impl Settings {
    pub(super) fn apply(self, mut old: Namespace) -> Namespace {
        old.limits.extend(self.limit);
        old.users.extend(self.unix_user);
        old.users.retain(|_, user| !user.name.is_empty());
        Namespace {
            description: self.description.unwrap_or(old.description),
            quota: AmountChanges::apply(self.quota, old.quota),
            default_task: AmountChanges::apply(self.default_task, old.default_task),
            max_task: AmountChanges::apply(self.max_task, old.max_task),
            privileges: self.allow.unwrap_or(old.privileges),
            priority_classes: self.priority_classes.unwrap_or(old.priority_classes),
            networks: self.networks.unwrap_or(old.networks),
            ports: self.ports.unwrap_or(old.ports),
            notify: self.notify.unwrap_or(old.notify),
            ..old
        }
    }
}

fn list<T: FromStr<Err: ToString> + Ord>(text: &str) -> Result<BTreeSet<T>, String> {
    let items = text.split(',').map(str::trim).filter(|it| !it.is_empty());
    items.map(|it| it.parse().map_err(|error: T::Err| error.to_string())).collect()
}

fn unix_user(text: &str) -> Result<(String, UnixUser), String> {
    let (principal, user) = text.split_once('=').ok_or("write it as in ann=ann:/home/ann")?;
    let (name, folders) = user.split_once(':').unwrap_or((user, ""));
    Ok((principal.to_owned(), UnixUser { name: name.to_owned(), folders: list(folders)? }))
}

fn limit(text: &str) -> Result<(Limit, u64), String> {
    let (name, number) = text.split_once(':').ok_or("write it as in apps:20")?;
    let number = match name.ends_with("bytes") {
        true => meros_proto::docker_values::bytes(number)?.unsigned_abs(),
        false => number.parse().map_err(|_| format!("'{number}' is not a whole number"))?,
    };
    Ok((name.parse()?, number))
}
