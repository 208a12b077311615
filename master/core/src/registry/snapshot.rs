//! Snapshots: the whole state as bytes, with which a log begins after compaction.

use std::sync::Arc;

use meros_proto::record::{BadRecord, RecordKind};

use crate::registry::field::{Field, Fields, field_struct};
use crate::registry::{FormerAuthority, Rejected, State};

/// The record number of snapshots in a log, which no operation has.
const NUMBER: u16 = 1_000;
/// The layout of a state without labels.
const FORMAT: u16 = 2;
/// The labels of agents, followed by [`FORMAT`].
const WITH_LABELS: u16 = 3;
/// As [`WITH_LABELS`], with what version 5 of the registry adds: deadlines of drains, and priority
/// classes after the labels.
const LAYOUT_4: u16 = 4;
/// As [`LAYOUT_4`], with the holders of certificates and the recovery key after the priority classes.
const LAYOUT_5: u16 = 5;
/// As [`LAYOUT_5`], with the locations of agents after the recovery key.
const LAYOUT_6: u16 = 6;
/// As [`LAYOUT_6`], with the state of a theft after the former authority.
const LAYOUT_7: u16 = 7;

field_struct!(State {
    cluster,
    framework_ids,
    agent_ids,
    admitted,
    unreachable,
    gone,
    removed_frameworks,
    weights,
    quotas,
    maintenance,
    trust,
} without labels, priority_classes, holders, recovery_key, locations);

impl<T: Field> Field for Arc<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn take(fields: &mut Fields<'_>) -> Result<Self, BadRecord> {
        T::take(fields).map(Self::new)
    }
}

impl State {
    /// The record type of snapshots without a stolen authority.
    pub const SNAPSHOT: RecordKind = RecordKind { number: NUMBER, version: LAYOUT_6 };

    /// The record type of this state's snapshot in a log.
    pub fn snapshot_kind(&self) -> RecordKind {
        let has_theft = self.trust.as_ref().is_some_and(|it| it.theft().is_some());
        RecordKind { number: NUMBER, version: if has_theft { LAYOUT_7 } else { LAYOUT_6 } }
    }

    /// Encodes the state. Equal states give equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.labels.put(&mut bytes);
        self.priority_classes.put(&mut bytes);
        self.holders.put(&mut bytes);
        self.recovery_key.put(&mut bytes);
        self.locations.put(&mut bytes);
        self.put(&mut bytes);
        if let Some(former) = self.trust.as_ref().and_then(|trust| trust.former.as_ref()) {
            former.put(&mut bytes);
            former.theft.iter().for_each(|theft| theft.put(&mut bytes));
        }
        bytes
    }

    /// Decodes a snapshot of this release or an earlier one.
    ///
    /// # Errors
    /// [`BadRecord`], if the layout is unknown or the state invalid.
    pub fn decode(kind: RecordKind, bytes: &[u8]) -> Result<Self, BadRecord> {
        // The first layout ended before `trust`: add an empty one.
        let without_trust = [bytes, &[0]].concat();
        let bytes = match (kind.number, kind.version) {
            (NUMBER, 1) => &without_trust,
            (NUMBER, FORMAT..=LAYOUT_7) => bytes,
            _ => return Err(BadRecord::Unknown(kind)),
        };
        let mut fields = Fields::new(kind, bytes);
        let labels = (kind.version >= WITH_LABELS).then(|| Field::take(&mut fields)).transpose()?;
        let classes = (kind.version >= LAYOUT_4).then(|| Field::take(&mut fields)).transpose()?;
        let added = (kind.version >= LAYOUT_5).then(|| Field::take(&mut fields)).transpose()?;
        let (holders, recovery_key) = added.unwrap_or_default();
        let locations = (kind.version >= LAYOUT_6).then(|| Field::take(&mut fields)).transpose()?;
        let mut state = Self {
            locations: locations.unwrap_or_default(),
            labels: labels.unwrap_or_default(),
            priority_classes: classes.unwrap_or_default(),
            holders,
            recovery_key,
            ..Self::take(&mut fields)?
        };
        if let Some(trust) = state.trust.as_mut().filter(|_| !fields.is_at_end()) {
            let former = FormerAuthority::take(&mut fields)?;
            let theft = (kind.version >= LAYOUT_7).then(|| Field::take(&mut fields)).transpose()?;
            Arc::make_mut(trust).former = Some(FormerAuthority { theft, ..former });
        }
        if let Some(why) = state.contradiction() {
            return Err(fields.bad(why));
        }
        fields.finish()?;
        Ok(state)
    }

    /// Returns a violated invariant, which no sequence of operations can cause.
    fn contradiction(&self) -> Option<String> {
        let elsewhere = |agent: &_| self.unreachable.get(agent).is_some() || self.is_gone(agent);
        let twice = self.admitted.keys().find(|agent| elsewhere(agent));
        let twice = twice.or_else(|| {
            self.unreachable.iter().map(|(agent, _)| agent).find(|agent| self.is_gone(agent))
        });
        if let Some(agent) = twice {
            return Some(format!("agent {agent} is in two places"));
        }
        let weight = self.weights.iter().find(|(_, weight)| !is_weight(**weight));
        if let Some((role, weight)) = weight {
            return Some(
                Rejected::InvalidWeight { role: role.clone(), weight: *weight }.to_string(),
            );
        }
        let quota = self.quotas.iter().find(|(_, quota)| !quota.is_consistent());
        quota.map(|(role, _)| format!("the quota of role '{role}' guarantees more than it allows"))
    }
}

/// Whether this is a valid weight.
pub(super) fn is_weight(weight: f64) -> bool {
    weight.is_finite() && weight > 0.0
}
