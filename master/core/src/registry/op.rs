//! Operations: changes of the registry, and their encoding.
//!
//! Each operation has a number, which is never reused, and a version of its layout. Layouts written
//! by earlier releases stay readable. Unknown ones are errors, and never skipped.

use meros_proto::ids::AgentId;
use meros_proto::record::{BadRecord, Record, RecordKind};

use crate::registry::field::{Field, Fields};
use crate::registry::ops::{
    AgentAdmitted, AgentBound, AgentDeactivated, AgentGone, AgentIdsTaken, AgentLabelled,
    AgentLocated, AgentReachable, AgentReactivated, AgentRemoved, AgentUnreachable,
    AuthorityRenewed, AuthorityStolen, CertificateRevoked, ClusterCreated, ClusterVersionRaised,
    DrainFinished, DrainStarted, DrainStartedUntil, DrainStopped, FrameworkIdsTaken,
    FrameworkRemoved, GoneTrimmed, JoinSecretsChanged, MachinesDown, MachinesUp,
    MaintenanceScheduled, PriorityClassSet, QuotaRemoved, QuotasSet, RecoveryKeySet,
    RemovedFrameworksTrimmed, StolenAuthorityLeft, TrustEstablished, UnreachableTrimmed,
    WeightsSet,
};
use crate::registry::{Rejected, State};

/// What every operation implements.
pub(super) trait Operation: Field {
    /// The version of the current layout.
    const VERSION: u16 = 1;
    /// The lowest cluster version in which the operation may be proposed. A leader raises its cluster to the oldest
    /// supported version first, so only later operations name one.
    const SINCE: u32 = 1;

    /// Checks whether the operation is valid in this state.
    fn check(&self, state: &State) -> Result<(), Rejected>;

    /// Applies the operation to a state for which [`Operation::check`] succeeded.
    fn apply(&self, state: &mut State);

    /// Decodes any version of the layout up to [`Operation::VERSION`]. Operations with several
    /// versions override this.
    fn take_version(version: u16, fields: &mut Fields<'_>) -> Option<Result<Self, BadRecord>> {
        (version == Self::VERSION).then(|| Self::take(fields))
    }
}

/// Declares the operations with their numbers.
macro_rules! operations {
    ($($number:literal $name:ident,)*) => {
        /// A change of the registry.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Op {
            $(
                #[doc = concat!("See [`", stringify!($name), "`].")]
                $name($name),
            )*
        }

        impl Op {
            /// The lowest cluster version in which the operation may be proposed.
            pub fn since(&self) -> u32 {
                match self {
                    $(Self::$name(_) => <$name as Operation>::SINCE,)*
                }
            }

            /// Checks whether the operation is valid in this state.
            ///
            /// # Errors
            /// [`Rejected`], if it isn't.
            pub fn check(&self, state: &State) -> Result<(), Rejected> {
                match self {
                    $(Self::$name(op) => op.check(state),)*
                }
            }

            /// Applies the operation to a state for which [`Op::check`] succeeded.
            pub(super) fn apply_checked(&self, state: &mut State) {
                match self {
                    $(Self::$name(op) => op.apply(state),)*
                }
            }
        }

        impl Record for Op {
            fn kind(&self) -> RecordKind {
                match self {
                    $(Self::$name(_) => RecordKind {
                        number: $number,
                        version: <$name as Operation>::VERSION,
                    },)*
                }
            }

            fn encode(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$name(op) => op.put(out),)*
                }
            }

            fn decode(kind: RecordKind, body: &[u8]) -> Result<Self, BadRecord> {
                let mut fields = Fields::new(kind, body);
                let read = match kind.number {
                    $($number => $name::take_version(kind.version, &mut fields)
                        .map(|op| op.map(Self::$name)),)*
                    _ => None,
                };
                let op = read.ok_or(BadRecord::Unknown(kind))??;
                fields.finish()?;
                Ok(op)
            }
        }

        $(
            impl From<$name> for Op {
                fn from(op: $name) -> Self {
                    Self::$name(op)
                }
            }
        )*
    };
}

operations! {
    1 AgentAdmitted,
    2 AgentUnreachable,
    3 AgentRemoved,
    4 FrameworkRemoved,
    5 WeightsSet,
    6 AgentReachable,
    7 AgentGone,
    8 DrainStarted,
    9 DrainFinished,
    10 DrainStopped,
    11 AgentDeactivated,
    12 AgentReactivated,
    13 QuotasSet,
    14 QuotaRemoved,
    15 MaintenanceScheduled,
    16 MachinesDown,
    17 MachinesUp,
    18 ClusterCreated,
    19 ClusterVersionRaised,
    20 FrameworkIdsTaken,
    21 AgentIdsTaken,
    22 UnreachableTrimmed,
    23 GoneTrimmed,
    24 RemovedFrameworksTrimmed,
    25 TrustEstablished,
    26 JoinSecretsChanged,
    27 AuthorityRenewed,
    28 AgentLabelled,
    29 PriorityClassSet,
    30 DrainStartedUntil,
    31 AgentBound,
    32 RecoveryKeySet,
    33 AgentLocated,
    34 AuthorityStolen,
    35 StolenAuthorityLeft,
    36 CertificateRevoked,
}

impl Op {
    /// The agent that the operation is about, if it is about one.
    pub fn agent(&self) -> Option<&AgentId> {
        match self {
            Self::AgentAdmitted(AgentAdmitted { agent, .. })
            | Self::AgentUnreachable(AgentUnreachable { agent, .. })
            | Self::AgentRemoved(AgentRemoved { agent, .. })
            | Self::AgentReachable(AgentReachable { agent, .. })
            | Self::AgentGone(AgentGone { agent, .. })
            | Self::DrainStarted(DrainStarted { agent, .. })
            | Self::DrainStartedUntil(DrainStartedUntil { agent, .. })
            | Self::DrainFinished(DrainFinished { agent, .. })
            | Self::DrainStopped(DrainStopped { agent, .. })
            | Self::AgentDeactivated(AgentDeactivated { agent, .. })
            | Self::AgentReactivated(AgentReactivated { agent, .. })
            | Self::AgentLabelled(AgentLabelled { agent, .. }) => Some(agent),
            _ => None,
        }
    }
}
