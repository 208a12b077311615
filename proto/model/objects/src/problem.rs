//! An entry of the list of what needs attention. The leading master has the rules, and receivers of alerts select kinds.

/// Something that is wrong in a cluster, and won't get better by itself.
#[derive(Debug, Clone)]
pub struct Problem {
    /// What sort of thing has the problem.
    pub kind: ProblemKind,
    /// Identifies that thing within its kind, also when its name changes.
    pub subject: String,
    /// The subject's name for people.
    pub name: String,
    /// One or a few words. What follows a comma is progress, and no new state.
    pub state: String,
    /// The cause, and the remedy if there is one.
    pub detail: String,
}

/// Declares the kinds, so that none can lack a name or be missing from `ALL`.
macro_rules! kinds {
    ($($kind:ident = $name:literal,)*) => {
        /// What sort of thing has a problem.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ProblemKind {
            $(#[doc = $name] $kind,)*
        }

        impl ProblemKind {
            /// All kinds, in the order of their names.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$kind),*];

            /// The name for people and in APIs.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }
        }
    };
}

// Receivers and their alerts are stored with these names, so none may change.
kinds! {
    Agent = "agent",
    Alert = "alert",
    App = "app",
    Backup = "backup",
    Certificate = "certificate",
    Cluster = "cluster",
    Framework = "framework",
    Gateway = "gateway",
    Host = "host",
    Image = "image",
    Job = "job",
    Master = "master",
    Network = "network",
    Plugin = "plugin",
    Pod = "pod",
    Route = "route",
    TaskGroup = "task group",
    Token = "token",
    Usage = "usage",
    Volume = "volume",
}

impl Problem {
    /// The name is also the subject.
    pub fn new(kind: ProblemKind, name: &str, state: &str, detail: impl Into<String>) -> Self {
        let (name, state) = (name.to_owned(), state.to_owned());
        Self { kind, subject: name.clone(), name, state, detail: detail.into() }
    }

    /// Sets the subject of something that has an id beside its name.
    #[must_use]
    pub fn about(self, subject: impl Into<String>) -> Self {
        Self { subject: subject.into(), ..self }
    }
}

impl ProblemKind {
    /// Returns `None` for a misspelt name, and for a kind of a later release.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Whether its problems concern the cluster's own parts. A namespace's receiver gets those only if it names the
    /// kind, and as far as members see them.
    pub fn is_of_cluster(self) -> bool {
        use ProblemKind::{Agent, Cluster, Gateway, Host, Master, Network, Plugin};
        matches!(self, Agent | Cluster | Gateway | Host | Master | Network | Plugin)
    }
}
