//! What the user expects of the volume. It knows only the user's own orders, the writes, and what the disks hold.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use meros_proto::time::Timestamp;

/// The number of the last write that a copy has. 0 is an empty one.
pub(super) type Data = u64;

pub(super) const DAY: Duration = Duration::from_secs(24 * 3_600);

/// The invariant that is broken.
#[derive(Debug)]
pub(super) enum Breach {
    WrongStart { found: Data, expected: Data },
    SecondWriter(Vec<usize>),
    LastCopyDeleted(Data),
    DeletedEarly(String),
    Unusable(String),
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WrongStart { found, expected } => {
                write!(f, "an unrequested empty or older start: with {found}, not {expected}")
            }
            Self::SecondWriter(hosts) => write!(f, "a second writer: on the hosts {hosts:?}"),
            Self::LastCopyDeleted(data) => write!(f, "the last copy of {data} is deleted"),
            Self::DeletedEarly(id) => {
                write!(f, "{id} is deleted before its day in the trash is over")
            }
            Self::Unusable(ledger) => write!(f, "no task can start in the end: {ledger}"),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct User {
    /// What the next task has to find.
    pub(super) expected: Data,
    writes: Data,
    /// What the volume had before the orders since the last write.
    before_orders: BTreeSet<Data>,
    /// The masters have lost their state since such an order, and so perhaps the order.
    may_be_undone: BTreeSet<Data>,
    /// They have lost it while the volume was removed, so any of its data may return.
    may_return: bool,
    /// The ids of copies that may be deleted at once.
    pub(super) purged: BTreeSet<String>,
}

impl User {
    /// The user has removed, restored, reinstated or chosen.
    pub(super) fn order(&mut self, wanted: Data) {
        self.before_orders.insert(std::mem::replace(&mut self.expected, wanted));
    }

    pub(super) fn lose_masters(&mut self) {
        self.may_be_undone.extend(&self.before_orders);
        self.may_return |= self.expected == 0;
    }

    /// A task starts, and writes. Returns what its copy has then.
    pub(super) fn start(&mut self, found: Data) -> Result<Data, Breach> {
        if found != self.expected && !self.may_be_undone.contains(&found) && !self.may_return {
            return Err(Breach::WrongStart { found, expected: self.expected });
        }
        Ok(self.write())
    }

    pub(super) fn write(&mut self) -> Data {
        self.writes += 1;
        (self.expected, self.may_return) = (self.writes, false);
        self.before_orders.clear();
        self.may_be_undone.clear();
        self.expected
    }

    /// Whether the masters may have lost the last order.
    pub(super) fn is_in_doubt(&self) -> bool {
        !self.may_be_undone.is_empty()
    }

    /// Data that an order has brought back is in a snapshot, or was in the trash. A lost order may leave it there.
    pub(super) fn check_disks(&self, mut all: impl Iterator<Item = Data>) -> Result<(), Breach> {
        let is_dispensable = self.expected == 0 || self.is_in_doubt();
        match is_dispensable || all.any(|data| data == self.expected) {
            true => Ok(()),
            false => Err(Breach::LastCopyDeleted(self.expected)),
        }
    }

    /// A copy that tasks have written to is deleted. Its host has known of its removal since `learned`.
    pub(super) fn check_deletion(
        &self,
        id: &str,
        learned: Option<Timestamp>,
        now: Timestamp,
    ) -> Result<(), Breach> {
        match self.purged.contains(id) || learned.is_some_and(|time| time + DAY <= now) {
            true => Ok(()),
            false => Err(Breach::DeletedEarly(id.to_owned())),
        }
    }
}
