//! Divides the part of a framework's store that all namespaces have together.
//!
//! Their limits may add up to more than that. Half of it is therefore divided into equal shares, and a namespace grows
//! beyond its share only into what no other may claim. A new namespace makes the shares smaller while the others keep
//! what they have, so a small part is also set aside for each of the first [`PLANNED`] namespaces, before they exist.

use std::collections::BTreeMap;

use crate::{Limit, Rules};

/// So many namespaces divide a quarter of the whole among them, whenever they are created.
const PLANNED: u64 = 1_024;

/// What each namespace has of a store. Only a change in the size of shares visits them all.
#[derive(Debug, Clone)]
pub struct Shares {
    whole: u64,
    used: BTreeMap<String, u64>,
    least: Claims,
    equal: Claims,
}

/// The sum of what the namespaces use, in which each counts for at least `each`.
#[derive(Debug, Clone, Copy)]
struct Claims {
    each: u64,
    sum: u64,
}

impl Shares {
    /// For `whole` bytes.
    pub fn new(whole: u64) -> Self {
        let claims = |each| Claims { each, sum: 0 };
        let (least, equal) = (claims(whole / 4 / PLANNED), claims(whole / 2));
        Self { whole, used: BTreeMap::new(), least, equal }
    }

    /// Records what a namespace uses. `None`: it no longer exists.
    pub fn set(&mut self, name: &str, bytes: Option<u64>) {
        let bytes = bytes.map(|it| it.min(self.whole));
        let old = match (self.used.get_mut(name), bytes) {
            (Some(old), Some(bytes)) => Some(std::mem::replace(old, bytes)),
            (None, Some(bytes)) => self.used.insert(name.to_owned(), bytes),
            (_, None) => self.used.remove(name),
        };
        let equal = self.whole / 2 / self.used.len().next_power_of_two() as u64;
        let least = equal.min(self.whole / 4 / PLANNED);
        for (claims, each) in [(&mut self.least, least), (&mut self.equal, equal)] {
            let claim = |bytes: Option<u64>| bytes.map_or(0, |it| it.max(each));
            let sum = match claims.each == each {
                true => claims.sum + claim(bytes) - claim(old),
                false => self.used.values().map(|it| each.max(*it)).sum(),
            };
            *claims = Claims { each, sum };
        }
    }

    /// The most that a namespace may have now: its limit `store-bytes`, or what the others leave.
    pub fn room(&self, rules: &Rules) -> u64 {
        let own = self.used.get(&rules.name);
        let unborn = PLANNED.saturating_sub(self.used.len() as u64) * self.least.each;
        let left = |claims: Claims| {
            let others = claims.sum - own.map_or(0, |it| claims.each.max(*it));
            self.whole.saturating_sub(unborn + others)
        };
        let room = left(self.equal).max(left(self.least).min(self.equal.each));
        room.min(rules.spec.limit(Limit::StoreBytes))
    }

    /// Judges a namespace's change from `before` to `after` bytes. What is above its room may stay or shrink.
    ///
    /// # Errors
    /// It grows beyond its limit, or into the room of others.
    pub fn judge(&self, rules: &Rules, before: u64, after: u64) -> Result<(), String> {
        rules.judge_count(Limit::StoreBytes, before, after)?;
        let (name, room, whole) = (&rules.name, self.room(rules), self.whole);
        match after <= before.max(room) {
            true => Ok(()),
            false => Err(format!(
                "the namespace {name} has room for {room} store-bytes of the {whole} that all namespaces \
                 share, and this would make {after}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Namespace;

    const WHOLE: u64 = 384 << 20;

    fn rules(nth: u64) -> Rules {
        Rules { name: format!("team-{nth}"), spec: Namespace::default() }
    }

    fn fill(shares: &mut Shares, nth: u64) -> u64 {
        let room = shares.room(&rules(nth));
        shares.set(&rules(nth).name, Some(room));
        room
    }

    #[test]
    fn namespaces_that_take_all_they_can_leave_each_other_its_share() {
        for (count, share) in [(2, 64 << 20), (8, 24 << 20), (100, 3 << 19), (1_000, 192 << 10)] {
            let mut shares = Shares::new(WHOLE);
            (0..count).for_each(|nth| shares.set(&rules(nth).name, Some(0)));
            let taken = Vec::from_iter((0..count).map(|nth| fill(&mut shares, nth)));
            assert_eq!((taken[0], taken.iter().min()), (64 << 20, Some(&share)), "{count}");
            assert!(taken.iter().sum::<u64>() <= WHOLE, "{count}");
        }
    }

    #[test]
    fn a_namespace_that_comes_last_has_room_and_gets_what_others_give_up() {
        let (mut shares, mut sum) = (Shares::new(WHOLE), 0);
        for nth in 0..3_000 {
            shares.set(&rules(nth).name, Some(0));
            let room = fill(&mut shares, nth);
            sum += room;
            assert!(sum <= WHOLE && (room >= 96 << 10 || nth >= PLANNED), "{nth}: {room}");
        }
        let why = shares.judge(&rules(2_999), 0, 1_000).unwrap_err();
        assert!(why.contains("team-2999 has room for 0 store-bytes of the 402653184"), "{why}");
        assert_eq!(shares.judge(&rules(0), 64 << 20, 63 << 20), Ok(()));
        (0..2).for_each(|nth| shares.set(&rules(nth).name, None));
        assert_eq!(shares.judge(&rules(2_999), 0, 1_000), Ok(()));
    }
}
