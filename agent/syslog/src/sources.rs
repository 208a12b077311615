//! The containers whose output is forwarded, how far each has got, and whose turn is next. Pure.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use meros_proto::ids::ContainerId;

use crate::origin::Origin;
use crate::stored::Record;
use crate::stream::Position;
use crate::turn::{Batch, Turn};

#[derive(Debug, Default)]
pub(crate) struct Sources {
    all: BTreeMap<ContainerId, Source>,
    /// Those that may have new output, each once.
    queue: VecDeque<ContainerId>,
    /// Those with messages that the receiver isn't known to have read.
    unconfirmed: BTreeSet<ContainerId>,
    /// The records differ from those that were taken last.
    has_changed: bool,
}

#[derive(Debug)]
struct Source {
    origin: Arc<Origin>,
    confirmed: [Position; 2],
    sent: [Position; 2],
    is_queued: bool,
    has_ended: bool,
    /// It has ended, and `sent` is the end of its output.
    is_complete: bool,
}

impl Sources {
    /// Does nothing if the container is known.
    pub(crate) fn add(&mut self, Record { container, origin, positions }: Record) {
        if let Entry::Vacant(entry) = self.all.entry(container) {
            let source = Source {
                origin,
                confirmed: positions,
                sent: positions,
                is_queued: false,
                has_ended: false,
                is_complete: false,
            };
            entry.insert(source);
            self.has_changed = true;
        }
    }

    /// Gives a source a turn after those that wait already.
    pub(crate) fn enqueue(&mut self, container: &ContainerId) {
        if let Some(source) = self.all.get_mut(container).filter(|source| !source.is_queued) {
            source.is_queued = true;
            self.queue.push_back(container.clone());
        }
    }

    /// Notes that a container writes no more.
    pub(crate) fn end(&mut self, container: &ContainerId) {
        self.all.get_mut(container).into_iter().for_each(|source| source.has_ended = true);
        self.enqueue(container);
    }

    pub(crate) fn remove(&mut self, container: &ContainerId) {
        if let Some(source) = self.all.remove(container) {
            if source.is_queued {
                self.queue.retain(|queued| queued != container);
            }
            self.unconfirmed.remove(container);
            self.has_changed = true;
        }
    }

    pub(crate) fn next_turn(&mut self) -> Option<Turn> {
        let container = self.queue.pop_front()?;
        let source = self.all.get_mut(&container).expect("a removed source leaves the queue");
        source.is_queued = false;
        let (origin, has_ended) = (Arc::clone(&source.origin), source.has_ended);
        Some(Turn { container, origin, positions: source.sent, has_ended })
    }

    /// Notes a turn, whose messages are sent before the next [`confirm`](Self::confirm).
    pub(crate) fn finish_turn(&mut self, turn: &Turn, batch: &Batch) {
        let Some(source) = self.all.get_mut(&turn.container) else { return };
        source.sent = turn.positions;
        source.is_complete = turn.has_ended && !batch.has_more && !batch.is_postponed;
        if batch.messages > 0 {
            self.unconfirmed.insert(turn.container.clone());
        } else if source.is_complete && !self.unconfirmed.contains(&turn.container) {
            self.remove(&turn.container);
        }
        if batch.has_more {
            self.enqueue(&turn.container);
        }
    }

    /// The receiver has read all that was sent.
    pub(crate) fn confirm(&mut self) {
        for container in std::mem::take(&mut self.unconfirmed) {
            let Some(source) = self.all.get_mut(&container) else { continue };
            source.confirmed = source.sent;
            self.has_changed = true;
            if source.is_complete {
                self.remove(&container);
            }
        }
    }

    /// What was sent since the last confirmation may be lost.
    pub(crate) fn rewind(&mut self) {
        for container in std::mem::take(&mut self.unconfirmed) {
            let Some(source) = self.all.get_mut(&container) else { continue };
            (source.sent, source.is_complete) = (source.confirmed, false);
            self.enqueue(&container);
        }
    }

    /// What has to be stored, if that has changed since the last call.
    pub(crate) fn take_records(&mut self) -> Option<Vec<Record>> {
        let record = |(container, source): (&ContainerId, &Source)| Record {
            container: container.clone(),
            origin: Arc::clone(&source.origin),
            positions: source.confirmed,
        };
        std::mem::take(&mut self.has_changed).then(|| self.all.iter().map(record).collect())
    }

    /// The records that were taken last weren't stored.
    pub(crate) fn mark_changed(&mut self) {
        self.has_changed = true;
    }

    pub(crate) fn has_changed(&self) -> bool {
        self.has_changed
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn ended(&self) -> impl Iterator<Item = (&ContainerId, &Origin)> {
        self.all.iter().filter(|it| it.1.has_ended).map(|(id, source)| (id, &*source.origin))
    }

    /// How many may have output that the receiver lacks.
    pub(crate) fn waiting(&self) -> usize {
        let queued = self.queue.iter().filter(|container| !self.unconfirmed.contains(*container));
        self.unconfirmed.len() + queued.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> ContainerId {
        ContainerId::parse(name).expect("an id")
    }

    fn queued(names: &[&str]) -> Sources {
        let mut sources = Sources::default();
        for name in names {
            let [namespace, app, task] = Default::default();
            let origin = Arc::new(Origin { namespace, app, task, sandbox: "".into() });
            sources.add(Record { container: id(name), origin, positions: Default::default() });
            sources.enqueue(&id(name));
        }
        sources
    }

    /// Sends `messages` bytes. Returns whose turn it was, and where that began.
    fn send(sources: &mut Sources, messages: u64, has_more: bool) -> String {
        let mut turn = sources.next_turn().expect("a source waits");
        let began = format!("{}{}", turn.container, turn.positions[0].offset);
        turn.positions[0].offset += messages;
        sources.finish_turn(&turn, &Batch { messages, has_more, ..Batch::default() });
        began
    }

    fn stored(sources: &mut Sources) -> Vec<u64> {
        let records = sources.take_records().expect("they have changed");
        records.iter().map(|record| record.positions[0].offset).collect()
    }

    #[test]
    fn a_source_with_more_output_waits_for_all_others() {
        let mut sources = queued(&["a", "b", "c"]);
        sources.enqueue(&id("a"));
        let turns = [true, false, false, true].map(|has_more| send(&mut sources, 1, has_more));
        assert_eq!(turns, ["a0", "b0", "c0", "a1"]);
        assert_eq!(sources.waiting(), 3);
    }

    #[test]
    fn a_source_stays_until_all_of_its_output_is_confirmed() {
        let mut sources = queued(&["a"]);
        send(&mut sources, 1, true);
        sources.confirm();
        send(&mut sources, 2, false);
        sources.end(&id("a"));
        assert_eq!(send(&mut sources, 0, false), "a3");
        assert_eq!(stored(&mut sources), [1]);
        sources.rewind();
        assert_eq!(send(&mut sources, 2, false), "a1");
        sources.confirm();
        assert_eq!((stored(&mut sources), sources.waiting()), (vec![], 0));
    }

    #[test]
    fn an_end_during_a_turn_leads_to_one_more() {
        let mut sources = queued(&["a"]);
        let turn = sources.next_turn().expect("it waits");
        sources.end(&id("a"));
        sources.finish_turn(&turn, &Batch::default());
        assert_eq!(send(&mut sources, 0, false), "a0");
        assert_eq!(sources.len(), 0);
    }
}
