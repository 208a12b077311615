//! Chooses the container to end when a host runs short of processes and threads.

use std::collections::BTreeMap;

/// What a host has of something that isn't a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Supply {
    /// How much there is.
    pub total: u64,
    /// How much of that isn't in use.
    pub free: u64,
}

/// A container with its processes and threads.
#[derive(Debug, Clone, Copy)]
pub struct Holder<'a> {
    /// `None` for the namespace `default`, which has no share.
    pub namespace: Option<&'a str>,
    /// Their number.
    pub count: u64,
}

/// The most that one container of a namespace gets, so that the agent has time to end it.
pub fn container_max(table: Supply) -> u64 {
    table.total / 4
}

/// Whether [`victim`] could choose anybody.
pub fn is_crowded(table: Supply) -> bool {
    table.free < table.total / 2
}

/// The largest container of the namespace that has the most, with the number of all that this namespace has.
///
/// A namespace may have half of the table. When a tenth is left, having a tenth is enough to be chosen, also for
/// `default`. If nobody has that, the tasks aren't the cause.
pub fn victim(table: Supply, holders: &[Holder<'_>]) -> Option<(usize, u64)> {
    let mut sums = BTreeMap::<_, u64>::new();
    for holder in holders {
        *sums.entry(holder.namespace).or_default() += holder.count;
    }
    let is_short = table.free < table.total / 10;
    sums.retain(|namespace, sum| {
        namespace.is_some() && *sum > table.total / 2 || is_short && *sum > table.total / 10
    });
    let (namespace, sum) = sums.into_iter().max_by_key(|it| it.1)?;
    let own = holders.iter().enumerate().filter(|it| it.1.namespace == namespace);
    Some((own.max_by_key(|it| it.1.count)?.0, sum))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_container_of_the_largest_namespace_ends() {
        let (blog, shop) = (Some("blog"), Some("shop"));
        for (free, holders, expected) in [
            (400, &[(blog, 250), (blog, 250)][..], None),
            (400, &[(blog, 200), (shop, 20), (blog, 250), (blog, 100)], Some((2, 550))),
            (200, &[(None, 700)], None),
            (50, &[(None, 700), (shop, 200)], Some((0, 700))),
            (50, &[(shop, 240), (blog, 150), (blog, 160)], Some((2, 310))),
            // Something else has filled the table.
            (0, &[(shop, 20), (blog, 90)], None),
        ] {
            let all = holders.iter().map(|&(namespace, count)| Holder { namespace, count });
            let table = Supply { total: 1_000, free };
            assert_eq!(victim(table, &Vec::from_iter(all)), expected, "{free} {holders:?}");
            assert!(expected.is_none() || is_crowded(table));
        }
    }
}
