use rustls::pki_types::ServerName;

/// The kind of a cluster's member, according to its certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Party {
    /// May do everything that agents may do, too.
    Master,
    /// May register as an agent.
    Agent,
    /// May answer as Marathon. It has no rights at other roles.
    Marathon,
    /// The same for the batch framework.
    Batch,
    /// May read all routes, with the keys of their certificates.
    Gateway,
}

impl Party {
    pub(super) const ALL: [Self; 5] =
        [Self::Master, Self::Agent, Self::Marathon, Self::Batch, Self::Gateway];

    /// The name in tokens and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Agent => "agent",
            Self::Marathon => "marathon",
            Self::Batch => "batch",
            Self::Gateway => "gateway",
        }
    }

    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|party| party.as_str() == name)
    }

    /// The first host name in its certificate. It isn't resolvable.
    pub fn subject(self) -> &'static str {
        match self {
            Self::Master => "master.meros",
            Self::Agent => "agent.meros",
            Self::Marathon => "marathon.meros",
            Self::Batch => "batch.meros",
            Self::Gateway => "gateway.meros",
        }
    }

    /// The kind of token with which it joins: all roles of a server use that of masters.
    pub fn token(self) -> Self {
        match self {
            Self::Agent => Self::Agent,
            Self::Master | Self::Marathon | Self::Batch | Self::Gateway => Self::Master,
        }
    }

    pub fn may_act_as_agent(self) -> bool {
        matches!(self, Self::Master | Self::Agent)
    }

    pub(super) fn server_name(self) -> ServerName<'static> {
        ServerName::try_from(self.subject()).expect("it is the name of a host")
    }
}
