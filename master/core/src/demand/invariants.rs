//! Invariants of demand and holds. They check the whole state: for tests, after every step.

use crate::demand::Demands;

impl Demands {
    /// Each hold belongs to a framework that reports demand, or is a place of an absent one. A demand
    /// has no more holds than tasks, and one in back-off has only places.
    pub(crate) fn broken(&self) -> Option<String> {
        let orphan = self.holds.iter().find(|(_, record)| {
            let entry = record.demand().map(|demand| self.queue.get(demand));
            let is_kept = record.is_place() && self.absent.contains_key(&record.framework);
            !(is_kept || self.keep_places.contains_key(&record.framework))
                || entry.is_some_and(|it| {
                    it.is_none_or(|it| it.demand.is_delayed && !record.is_place())
                })
        });
        let excess = self.queue.iter().find(|(id, it)| self.holds.count_of(*id) > it.demand.count);
        let orphan = orphan.map(|(_, record)| format!("nothing needs {record:?}"));
        orphan.or_else(|| excess.map(|(_, entry)| format!("too many holds for {entry:?}")))
    }
}
