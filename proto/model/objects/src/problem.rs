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

/// What sort of thing has a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "docs/alerts.md describes the kinds")]
pub enum ProblemKind {
    Agent,
    Alert,
    App,
    Backup,
    Certificate,
    Cluster,
    Framework,
    Gateway,
    Host,
    Image,
    Job,
    Master,
    Network,
    Plugin,
    Pod,
    Route,
    TaskGroup,
    Token,
    Usage,
    Volume,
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
    /// All kinds, in the order of their names.
    pub const ALL: [Self; 20] = [
        Self::Agent,
        Self::Alert,
        Self::App,
        Self::Backup,
        Self::Certificate,
        Self::Cluster,
        Self::Framework,
        Self::Gateway,
        Self::Host,
        Self::Image,
        Self::Job,
        Self::Master,
        Self::Network,
        Self::Plugin,
        Self::Pod,
        Self::Route,
        Self::TaskGroup,
        Self::Token,
        Self::Usage,
        Self::Volume,
    ];

    /// Receivers and their alerts are stored with these names, so none may change.
    pub fn name(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::Alert => "alert",
            Self::App => "app",
            Self::Backup => "backup",
            Self::Certificate => "certificate",
            Self::Cluster => "cluster",
            Self::Framework => "framework",
            Self::Gateway => "gateway",
            Self::Host => "host",
            Self::Image => "image",
            Self::Job => "job",
            Self::Master => "master",
            Self::Network => "network",
            Self::Plugin => "plugin",
            Self::Pod => "pod",
            Self::Route => "route",
            Self::TaskGroup => "task group",
            Self::Token => "token",
            Self::Usage => "usage",
            Self::Volume => "volume",
        }
    }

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
