//! Finds the positions of a table's entries by a name's hash.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;

use crate::NameHash;

/// A name with more positions gets a bitmap, in which each takes two bytes or less.
const FEW_MAX: usize = 16;

/// Most names of a task are those of its whole app. Invariant: no name is in both parts.
#[derive(Debug, Default)]
pub(crate) struct Index {
    few: BTreeSet<(NameHash, u32)>,
    many: BTreeMap<NameHash, RoaringBitmap>,
}

impl Index {
    pub(crate) fn insert(&mut self, name: NameHash, position: u32) {
        if let Some(positions) = self.many.get_mut(&name) {
            positions.insert(position);
            return;
        }
        self.few.insert((name, position));
        if self.among_few(name).count() > FEW_MAX {
            let positions = RoaringBitmap::from_iter(self.among_few(name));
            positions.iter().for_each(|it| _ = self.few.remove(&(name, it)));
            self.many.insert(name, positions);
        }
    }

    pub(crate) fn remove(&mut self, name: NameHash, position: u32) {
        let Some(positions) = self.many.get_mut(&name) else {
            self.few.remove(&(name, position));
            return;
        };
        positions.remove(position);
        if positions.is_empty() {
            self.many.remove(&name);
        }
    }

    /// In ascending order.
    pub(crate) fn positions(&self, name: NameHash) -> impl Iterator<Item = u32> {
        self.among_few(name).chain(self.many.get(&name).into_iter().flatten())
    }

    fn among_few(&self, name: NameHash) -> impl Iterator<Item = u32> {
        self.few.range((name, 0)..).take_while(move |it| it.0 == name).map(|it| it.1)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn it_has_the_positions_of_a_plain_set_while_names_grow_and_shrink() {
        let names = ["a", "b", "c"].map(NameHash::of);
        let (mut index, mut model) = (Index::default(), BTreeSet::new());
        let mut rng = StdRng::seed_from_u64(1);
        for share_of_inserts in [0.9, 0.0, 0.3, 0.0] {
            for _ in 0..3_000 {
                let (name, at) = (names[rng.random_range(0..3)], rng.random_range(0..40) * 9_000);
                if rng.random_bool(share_of_inserts) {
                    index.insert(name, at);
                    model.insert((name, at));
                } else {
                    index.remove(name, at);
                    model.remove(&(name, at));
                }
                let expected = model.iter().filter(|it| it.0 == name).map(|it| it.1);
                assert!(index.positions(name).eq(expected));
            }
            assert!(share_of_inserts < 0.9 || index.many.len() == names.len());
        }
        assert!(index.few.is_empty() && index.many.is_empty());
    }
}
