//! The settings of a namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use meros_proto::resources::Scalar;
use meros_proto::spelling::suggestion;
use serde::{Deserialize, Serialize};

use crate::UnixUser;

/// The longest description.
const DESCRIPTION_BYTES_MAX: usize = 1 << 10;
/// The most entries of each list in a namespace's spec.
const ENTRIES_MAX: usize = 64;
/// The most principals with a Unix user.
const USERS_MAX: usize = 500;
/// The longest entry.
const ENTRY_BYTES_MAX: usize = 255;
/// The resources that a definition can leave out.
const DEFAULTED: [&str; 3] = ["cpus", "mem", "disk"];

/// Any other name may be that of a custom resource.
const MISNAMED: [(&str, &str); 4] =
    [("cpu", "cpus"), ("gpu", "gpus"), ("memory", "mem"), ("ram", "mem")];

/// Scalar resources by name. Memory and disk are in MiB.
pub type Amounts = BTreeMap<String, f64>;

/// The spec of a namespace. The default is a restricted one without a quota.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Namespace {
    /// What it is for.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// The most that its tasks and reservations have together.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub quota: Amounts,
    /// What apps and jobs get that name no size.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub default_task: Amounts,
    /// The most that one task has, or may burst to.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub max_task: Amounts,
    /// Those that differ from their defaults.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<Limit, u64>,
    /// The classes that its tasks may name.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub priority_classes: BTreeSet<String>,
    /// Its exceptions from the restrictions.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub privileges: BTreeSet<Privilege>,
    /// The networks of hosts that its tasks may join, beside the default bridge.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub networks: BTreeSet<String>,
    /// The ports that it may publish. No other namespace has them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub ports: BTreeSet<Ports>,
    /// The beginnings of the URLs, and the `@DOMAIN`s, that its jobs may notify.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub notify: BTreeSet<String>,
    /// The users of the hosts as which its members' jobs run, by principal.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, UnixUser>,
    /// It may take over what exists under its name. Only a request has this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub adopt: bool,
    /// It takes nothing new, and its removal includes its objects.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub removing: bool,
    /// Only its name is left, under which nothing runs.
    #[serde(skip)]
    pub removed: bool,
}

/// Defines an enum with the names that JSON and commands have for it.
macro_rules! named {
    ($(#[$doc:meta])* $type:ident { $($(#[$own:meta])* $variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum $type { $($(#[$own])* #[serde(rename = $name)] $variant,)* }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$variant => $name,)* })
            }
        }

        impl FromStr for $type {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                let names = [$($name),*];
                match text {
                    $($name => Ok(Self::$variant),)*
                    _ => Err(format!("it is none of {}{}", names.join(", "), suggestion(text, names))),
                }
            }
        }
    };
}

named! {
    /// An exception from the restrictions.
    Privilege {
        /// All others, and tasks and executors without an image, and privileged containers. It amounts to root on
        /// every agent.
        Host = "host",
        /// Paths of the host, and volumes that Docker keeps by name.
        HostPaths = "host-paths",
        /// The host's network.
        HostNetwork = "host-network",
        /// The host's PID, IPC, UTS and cgroup namespaces.
        HostNamespaces = "host-namespaces",
        /// The host's devices.
        Devices = "devices",
        /// Added capabilities, and other security profiles.
        Capabilities = "capabilities",
        /// Images that an agent has, without asking their registry.
        CachedImages = "cached-images",
        /// The seccomp profile for builds, which allows user namespaces and mounts in them.
        Build = "build",
    }
}

named! {
    /// Something of which a namespace has a limited number.
    Limit {
        /// Apps and pods.
        Apps = "apps",
        /// The instances of all of them.
        Instances = "instances",
        /// The frameworks of its members.
        Frameworks = "frameworks",
        /// The tasks of each of them.
        Tasks = "tasks",
        /// The processes and threads of one container.
        Processes = "processes",
        /// The ports of one agent that its tasks and reservations have.
        HostPorts = "host-ports",
        /// Jobs.
        Jobs = "jobs",
        /// Secrets and configs.
        Secrets = "secrets",
        /// The bytes of all their versions.
        SecretBytes = "secret-bytes",
        /// Networks across hosts.
        Networks = "networks",
        /// Their rules.
        NetworkRules = "network-rules",
        /// API tokens.
        Tokens = "tokens",
        /// Names in the state store.
        Stores = "stores",
        /// The bytes of their keys and values.
        StoreBytes = "store-bytes",
        /// The bytes of its images and sent files.
        ImageBytes = "image-bytes",
    }
}

/// A port, or a range as in `8000-8099`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Ports(u16, u16);

impl Namespace {
    /// Checks what the type doesn't.
    ///
    /// # Errors
    /// The field and what is wrong with it.
    pub fn check(&self) -> Result<(), String> {
        if self.description.len() > DESCRIPTION_BYTES_MAX {
            return Err(format!("description: it has more than {DESCRIPTION_BYTES_MAX} bytes"));
        }
        let sizes = [
            ("quota", &self.quota),
            ("defaultTask", &self.default_task),
            ("maxTask", &self.max_task),
        ];
        for (field, amounts) in sizes {
            check_entries(field, amounts.keys())?;
            if let Some((wrong, right)) =
                MISNAMED.iter().find(|(name, _)| amounts.contains_key(*name))
            {
                return Err(format!(
                    "{field}: '{wrong}' would limit nothing: the resource is '{right}'"
                ));
            }
            let is_valid = |it: f64| Scalar::from_f64(it).is_ok_and(|it| !it.is_negative());
            if let Some((name, _)) = amounts.iter().find(|it| !is_valid(*it.1) || it.0 == "ports") {
                return Err(format!("{field}: '{name}' must be a scalar resource, and at least 0"));
            }
        }
        for (name, amount) in &self.default_task {
            if !DEFAULTED.contains(&name.as_str()) {
                return Err(format!("defaultTask: '{name}' is none of {}", DEFAULTED.join(", ")));
            }
            if let Some(most) = self.largest(name).filter(|most| amount > most) {
                return Err(format!("defaultTask: a task can have at most {name}:{most}"));
            }
        }
        check_entries("priorityClasses", self.priority_classes.iter())?;
        check_entries("networks", self.networks.iter())?;
        check_entries("notify", self.notify.iter())?;
        if self.users.len() > USERS_MAX {
            return Err(format!("users: there are more than {USERS_MAX}"));
        }
        for (principal, user) in &self.users {
            check_entries("users", std::iter::once(principal))?;
            user.check().map_err(|why| format!("users: {why}"))?;
        }
        // Without the slash, a URL could continue with another host.
        let is_closed = |url: &str| url.split_once("://").is_some_and(|it| it.1.contains('/'));
        if let Some(entry) = self.notify.iter().find(|it| !it.starts_with('@') && !is_closed(it)) {
            return Err(format!("notify: write '{entry}' as in https://HOST/PATH or @DOMAIN"));
        }
        match self.ports.len() <= ENTRIES_MAX {
            true => Ok(()),
            false => Err(format!("ports: there are more than {ENTRIES_MAX}")),
        }
    }

    /// Whether it has a privilege, also as a part of `host`.
    pub fn has(&self, privilege: Privilege) -> bool {
        self.privileges.contains(&privilege) || self.privileges.contains(&Privilege::Host)
    }

    /// The most of a resource that one task can have.
    pub fn largest(&self, resource: &str) -> Option<f64> {
        [&self.max_task, &self.quota]
            .iter()
            .filter_map(|it| it.get(resource))
            .copied()
            .reduce(f64::min)
    }

    /// The most that it may have of something.
    pub fn limit(&self, limit: Limit) -> u64 {
        self.limits.get(&limit).copied().unwrap_or(match limit {
            Limit::Apps | Limit::Jobs | Limit::Secrets => 1_000,
            Limit::Instances | Limit::Tasks => 10_000,
            Limit::Frameworks => 20,
            Limit::HostPorts => 500,
            Limit::Processes => 8_192,
            Limit::SecretBytes => self.limit(Limit::StoreBytes),
            Limit::Networks | Limit::NetworkRules => 200,
            Limit::Tokens => 100,
            Limit::Stores => 4,
            Limit::StoreBytes => 16 << 20,
            Limit::ImageBytes => 20 << 30,
        })
    }

    /// A range of its ports that `other` has too, wholly or in part.
    pub fn shared_ports(&self, other: &Self) -> Option<Ports> {
        let overlaps = |own: &Ports| other.ports.iter().any(|it| it.0 <= own.1 && own.0 <= it.1);
        self.ports.iter().copied().find(overlaps)
    }

    pub(crate) fn owns_port(&self, port: u32) -> bool {
        self.ports.iter().any(|it| (u32::from(it.0)..=u32::from(it.1)).contains(&port))
    }
}

fn check_entries<'a>(
    field: &str,
    mut entries: impl ExactSizeIterator<Item = &'a String>,
) -> Result<(), String> {
    if entries.len() > ENTRIES_MAX {
        return Err(format!("{field}: there are more than {ENTRIES_MAX}"));
    }
    let is_word = |it: &String| {
        (1..=ENTRY_BYTES_MAX).contains(&it.len()) && it.bytes().all(|it| it.is_ascii_graphic())
    };
    let rule =
        || format!("{field}: a name has 1 to {ENTRY_BYTES_MAX} printable characters, and no space");
    entries.all(is_word).then_some(()).ok_or_else(rule)
}

impl FromStr for Ports {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (first.parse(), last.parse()) {
            (Ok(first @ 1..), Ok(last)) if first <= last => Ok(Self(first, last)),
            _ => Err(format!("'{text:.40}' is neither a port nor a range such as 8000-8099")),
        }
    }
}

impl TryFrom<String> for Ports {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 == self.1 {
            true => write!(f, "{}", self.0),
            false => write!(f, "{}-{}", self.0, self.1),
        }
    }
}

impl From<Ports> for String {
    fn from(ports: Ports) -> Self {
        ports.to_string()
    }
}
