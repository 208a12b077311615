//! Conversion of operations from and to protobuf messages, for requests and for the log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::record::{BadRecord, Record, RecordKind};
use meros_proto::state::{self as wire, change, commit_request, entry};
use prost::Message;

use crate::{Change, Commit, LeaseId, LeaseMode, Op, Precondition, Refused};

/// Transactions, and the ends of leases.
const ENTRY: RecordKind = RecordKind { number: 1, version: 1 };
/// The revision in 8 bytes, the lowest first, and the namespace.
const COMPACT: RecordKind = RecordKind { number: 2, version: 1 };

impl Commit {
    /// Converts a request of `principal`.
    ///
    /// # Errors
    /// [`Refused::Malformed`].
    pub fn from_wire(
        principal: Option<Arc<str>>,
        request: wire::CommitRequest,
    ) -> Result<Self, Refused> {
        let id = match &*request.id {
            [] => 0,
            id => u128::from_be_bytes(id.try_into().map_err(|_| {
                Refused::Malformed(format!("an id has 16 bytes, not {}", id.len()))
            })?),
        };
        let lease_mode = match request.lease {
            None => LeaseMode::Nothing,
            Some(commit_request::Lease::Under(lease)) => LeaseMode::Under(LeaseId(lease)),
            Some(commit_request::Lease::BeginMs(ttl)) => {
                LeaseMode::Begin { ttl: Duration::from_millis(ttl) }
            }
        };
        let changes = request.changes.into_iter().map(change_from).collect();
        Ok(Self { namespace: request.namespace.into(), principal, id, lease_mode, changes })
    }

    /// Converts to a request, without the principal.
    pub fn to_wire(&self) -> wire::CommitRequest {
        let id = match self.id {
            0 => Bytes::new(),
            id => Bytes::copy_from_slice(&id.to_be_bytes()),
        };
        let lease = match self.lease_mode {
            LeaseMode::Nothing => None,
            LeaseMode::Under(lease) => Some(commit_request::Lease::Under(lease.0)),
            LeaseMode::Begin { ttl } => {
                let ttl = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
                Some(commit_request::Lease::BeginMs(ttl))
            }
        };
        let changes = self.changes.iter().map(change_to).collect();
        wire::CommitRequest { namespace: self.namespace.to_string(), id, lease, changes }
    }
}

fn change_from(message: wire::Change) -> Change {
    let key = message.key.into();
    let precondition = match message.expect {
        None | Some(change::Expect::Absent(false)) => Precondition::Any,
        Some(change::Expect::Absent(true)) => Precondition::Absent,
        Some(change::Expect::Version(version)) => Precondition::Version(version),
    };
    match message.action {
        None => Change::Check { key, precondition },
        Some(change::Action::Delete(_)) => Change::Delete { key, precondition },
        Some(change::Action::Put(wire::Put { value, leased })) => {
            Change::Put { key, value, precondition, leased }
        }
    }
}

fn change_to(change: &Change) -> wire::Change {
    let action = match change {
        Change::Check { .. } => None,
        Change::Delete { .. } => Some(change::Action::Delete(wire::Delete {})),
        Change::Put { value, leased, .. } => {
            Some(change::Action::Put(wire::Put { value: value.clone(), leased: *leased }))
        }
    };
    let expect = match change.precondition() {
        Precondition::Any => None,
        Precondition::Absent => Some(change::Expect::Absent(true)),
        Precondition::Version(version) => Some(change::Expect::Version(version)),
    };
    wire::Change { key: change.key().to_string(), expect, action }
}

impl Record for Op {
    fn kind(&self) -> RecordKind {
        if matches!(self, Self::Compact { .. }) { COMPACT } else { ENTRY }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let (principal, operation) = match self {
            Self::Commit(commit) => {
                (commit.principal.as_ref(), entry::Operation::Commit(commit.to_wire()))
            }
            Self::End { namespace, principal, lease } => {
                let end =
                    wire::EndLeaseRequest { namespace: namespace.to_string(), lease: lease.0 };
                (principal.as_ref(), entry::Operation::End(end))
            }
            Self::Expire { lease } => (None, entry::Operation::Expire(lease.0)),
            Self::Compact { namespace, through } => {
                return out.extend(through.to_le_bytes().into_iter().chain(namespace.bytes()));
            }
        };
        let principal = principal.map(ToString::to_string);
        let entry = wire::Entry { principal, operation: Some(operation) };
        entry.encode(out).expect("a vector grows");
    }

    fn decode(kind: RecordKind, body: &[u8]) -> Result<Self, BadRecord> {
        let bad = |why: String| BadRecord::Body { kind, why };
        if kind == COMPACT {
            let (through, name) =
                body.split_first_chunk().ok_or_else(|| bad("it is cut".into()))?;
            let namespace = str::from_utf8(name).map_err(|error| bad(error.to_string()))?.into();
            return Ok(Self::Compact { namespace, through: u64::from_le_bytes(*through) });
        }
        if kind != ENTRY {
            return Err(BadRecord::Unknown(kind));
        }
        let entry = wire::Entry::decode(body).map_err(|error| bad(error.to_string()))?;
        let principal = entry.principal.map(Arc::from);
        match entry.operation.ok_or_else(|| bad("it does nothing".to_owned()))? {
            entry::Operation::Commit(request) => Commit::from_wire(principal, request)
                .map(Self::Commit)
                .map_err(|refused| bad(refused.to_string())),
            entry::Operation::End(wire::EndLeaseRequest { namespace, lease }) => {
                Ok(Self::End { namespace: namespace.into(), principal, lease: LeaseId(lease) })
            }
            entry::Operation::Expire(lease) => Ok(Self::Expire { lease: LeaseId(lease) }),
        }
    }
}
