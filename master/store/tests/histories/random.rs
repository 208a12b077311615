//! Random operations that are usually valid and often affect the same rows.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_master_store::{Change, Commit, LeaseId, LeaseMode, Op, Precondition};
use rand::rngs::StdRng;
use rand::{Rng, RngExt};

use crate::model::Model;

pub(crate) fn op(rng: &mut StdRng, model: &Model) -> Op {
    match rng.random_range(0..50) {
        0 => Op::Expire { lease: lease(rng, model) },
        1 => Op::End { namespace: name(rng), principal: principal(rng), lease: lease(rng, model) },
        2 => {
            let through = (model.revision() + 1).saturating_sub(rng.random_range(0..6));
            Op::Compact { namespace: name(rng), through }
        }
        _ => Op::Commit(commit(rng, model)),
    }
}

fn commit(rng: &mut StdRng, model: &Model) -> Commit {
    let namespace = name(rng);
    let lease_mode = match rng.random_range(0..8) {
        0 => LeaseMode::Begin { ttl: Duration::from_secs(rng.random_range(1..11)) },
        1..=4 => LeaseMode::Under(lease(rng, model)),
        _ => LeaseMode::Nothing,
    };
    let count = *pick(rng, &[0, 1, 1, 1, 2, 2, 3, 4]);
    let rows = model.rows_at(&namespace, u64::MAX);
    let changes = (0..count).map(|_| {
        let key: Arc<str> = match rng.random_range(0..200) {
            0 => Arc::from(""),
            1 => Arc::from("far too long"),
            _ => Arc::from(*pick(rng, &["a", "ab", "b", "c", "d", "e", "f"])),
        };
        let precondition = match (rng.random_range(0..8), rows.get(&*key)) {
            (0, _) => Precondition::Version(rng.random_range(0..9)),
            (1, _) => Precondition::Absent,
            (2 | 3, Some(row)) => Precondition::Version(row.0),
            (2 | 3, None) => Precondition::Absent,
            _ => Precondition::Any,
        };
        match rng.random_range(0..6) {
            0 => Change::Check { key, precondition },
            1 | 2 => Change::Delete { key, precondition },
            _ => {
                let value = Bytes::from(vec![
                    b'v';
                    rng.random_range(0..14).min(13)
                        * rng.random_range(0..2)
                ]);
                let leased = lease_mode != LeaseMode::Nothing && rng.random_range(0..3) > 0;
                Change::Put { key, value, precondition, leased }
            }
        }
    });
    let changes = changes.collect();
    let id = if rng.random_range(0..3) == 0 { u128::from(rng.next_u32() % 20) } else { 0 };
    Commit { namespace, principal: principal(rng), id, lease_mode, changes }
}

fn name(rng: &mut StdRng) -> Arc<str> {
    Arc::from(*pick(rng, &["one", "one", "one", "two", "two", "three"]))
}

fn principal(rng: &mut StdRng) -> Option<Arc<str>> {
    match rng.random_range(0..12) {
        0 => Some(Arc::from("ann")),
        1 => Some(Arc::from("bob")),
        _ => None,
    }
}

fn lease(rng: &mut StdRng, model: &Model) -> LeaseId {
    let known: Vec<LeaseId> = model.leases.keys().copied().collect();
    match known.is_empty() || rng.random_range(0..8) == 0 {
        true => LeaseId(rng.random_range(0..9)),
        false => *pick(rng, &known),
    }
}

fn pick<'a, T>(rng: &mut StdRng, from: &'a [T]) -> &'a T {
    &from[rng.random_range(0..from.len())]
}
