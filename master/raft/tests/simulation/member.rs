//! A member's process and disk, with the simplest possible driver.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use meros_master_raft::truncate_and_append;
use meros_master_raft::{Committed, Group, MemberId, PersistedState, Ready, Role, Settings, Write};
use meros_proto::raft::Message;
use meros_proto::time::Mono;

use crate::invariants::InvariantChecker;
use crate::linearizable::Told;
use crate::replica::Replica;

pub(crate) const SETTINGS: Settings = Settings {
    tick: Duration::from_micros(1),
    heartbeat_ticks: 3,
    election_ticks: 20,
    message_bytes_max: 64,
    uncommitted_bytes_max: 4_096,
};

/// A member: persistent state and, while it runs, the process.
pub(crate) struct Member {
    pub(crate) disk: PersistedState,
    /// A state machine with a database of its own. It may be newer than the log's snapshot, and is
    /// sent to other members instead. `None`: the snapshot contains the state machine.
    pub(crate) database: Option<Replica>,
    pub(crate) process: Option<Process>,
}

/// A running process.
pub(crate) struct Process {
    pub(crate) group: Group,
    has_database: bool,
    pub(crate) inbox: VecDeque<Message>,
    replica: Replica,
    /// The data being written, and when it will be durable.
    writing: Option<(u64, Write)>,
    /// Data proposed by this member, by the expected index.
    asked: BTreeMap<u64, Bytes>,
    /// For each read, the index that any member had applied when it was requested.
    reads: BTreeMap<u64, u64>,
    /// Reads that wait until an index is applied.
    waiting: Vec<(u64, u64)>,
    /// Answers by request number.
    pub(crate) answers: Vec<(u64, Told)>,
}

impl Member {
    pub(crate) fn new(disk: PersistedState, has_database: bool) -> Self {
        let database = has_database.then(|| Replica::new(disk.snapshot.index));
        Self { disk, database, process: None }
    }

    pub(crate) fn start(&mut self, seed: u64, checker: &InvariantChecker) {
        let group = Group::new(SETTINGS, self.disk.clone(), seed).expect("the disk is sound");
        let first = self.disk.snapshot.index;
        let replica = self.database.clone().unwrap_or_else(|| checker.replica(first));
        assert!(replica.applied >= first, "the log begins after the database ends");
        self.process = Some(Process {
            group,
            has_database: self.database.is_some(),
            inbox: VecDeque::new(),
            replica,
            writing: None,
            asked: BTreeMap::new(),
            reads: BTreeMap::new(),
            waiting: Vec::new(),
            answers: Vec::new(),
        });
    }

    /// Kills the process. The last write may be durable or lost.
    pub(crate) fn die(&mut self, luck: bool) {
        if let Some(Process { writing: Some((_, write)), .. }) = self.process.take()
            && luck
        {
            store(&mut self.disk, write);
        }
    }

    /// Does everything that is possible before the next write is durable. Returns the messages to
    /// send.
    pub(crate) fn work(
        &mut self,
        now: u64,
        write_takes: u64,
        checker: &mut InvariantChecker,
    ) -> Vec<Message> {
        let Some(process) = &mut self.process else { return Vec::new() };
        let mut sent = Vec::new();
        if let Some((until, _)) = &process.writing {
            if *until > now {
                return sent;
            }
            let (_, write) = process.writing.take().expect("it was just there");
            write.entries.iter().for_each(|entry| checker.writes(entry));
            store(&mut self.disk, write);
            process.finish(&mut sent, checker);
        }
        for message in process.inbox.drain(..) {
            process.group.step(message).expect("members say what makes sense");
        }
        while let Some(Ready { messages, committed, write, reads }) = process.group.ready() {
            for (number, index) in reads {
                let applied = process.reads.remove(&number).expect("it was asked for in this life");
                assert!(index >= applied, "a read misses what was applied before it");
                checker.reads += 1;
                process.waiting.push((number, index));
            }
            sent.extend(messages);
            process.apply(committed, checker);
            match write {
                Some(write) => {
                    if let Some(snapshot) = &write.snapshot {
                        process.replica = checker.replica(index_in(&snapshot.data));
                        // Durable even if the member crashes before the log is.
                        if let Some(database) = &mut self.database {
                            database.clone_from(&process.replica);
                        }
                        process.asked.clear();
                    }
                    process.writing = Some((now + write_takes, write));
                    break;
                }
                None => process.finish(&mut sent, checker),
            }
        }
        if process.group.role() == Role::Leader {
            checker.leads(process.group.id(), process.group.term());
        }
        if self.database.is_some() {
            for snapshot in sent.iter_mut().filter_map(|message| message.snapshot.as_mut()) {
                snapshot.data = named(process.replica.applied);
            }
        }
        process.answer_reads();
        sent
    }

    /// Makes the applied state durable.
    pub(crate) fn sync(&mut self) {
        if let (Some(database), Some(process)) = (&mut self.database, &self.process) {
            database.clone_from(&process.replica);
        }
    }

    /// Replaces entries by a snapshot. The process may crash halfway.
    pub(crate) fn compact(&mut self, keep: u64, dies: bool) -> bool {
        let Some(process) = self.process.as_mut().filter(|process| process.writing.is_none())
        else {
            return false;
        };
        let mut snapshot = process.group.snapshot_metadata();
        if snapshot.index <= self.disk.snapshot.index {
            return false;
        }
        match &mut self.database {
            Some(database) => database.clone_from(&process.replica),
            None => {
                assert_eq!(snapshot.index, process.replica.applied);
                snapshot.data = named(snapshot.index);
            }
        }
        self.disk.snapshot = snapshot.clone();
        if dies {
            self.process = None;
        } else {
            (self.disk.ballot, self.disk.entries) = process.group.compact(snapshot, keep);
        }
        true
    }

    /// Whether the member may act as the leader.
    pub(crate) fn acts(&self, now: Mono) -> bool {
        let process = self.process.as_ref();
        process.is_some_and(|process| process.group.leads_until().is_some_and(|until| now < until))
    }

    pub(crate) fn leads(&self) -> Option<MemberId> {
        let process = self.process.as_ref()?;
        (process.group.role() == Role::Leader).then(|| process.group.id())
    }
}

impl Process {
    /// Returns whether the proposal was accepted.
    pub(crate) fn propose(&mut self, data: Bytes) -> bool {
        if self.writing.is_some() {
            return false;
        }
        let index = self.group.propose(data.clone());
        index.is_ok_and(|index| {
            self.asked.insert(index, data);
            true
        })
    }

    /// Requests a read that must see everything `applied` by any member. Returns whether it was
    /// accepted.
    pub(crate) fn read(&mut self, number: u64, applied: u64) -> bool {
        let is_taken = self.writing.is_none() && self.group.read(number).is_ok();
        if is_taken {
            self.reads.insert(number, applied);
        }
        is_taken
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.writing.is_none()
    }

    pub(crate) fn applied(&self) -> u64 {
        self.replica.applied
    }

    fn answer_reads(&mut self) {
        let replica = &self.replica;
        for (number, _) in self.waiting.extract_if(.., |(_, index)| *index <= replica.applied) {
            self.answers.push((number, Told::Rows(replica.rows.clone())));
        }
    }

    fn finish(&mut self, sent: &mut Vec<Message>, checker: &mut InvariantChecker) {
        let done = self.group.written();
        sent.extend(done.messages);
        self.apply(done.committed, checker);
    }

    fn apply(&mut self, committed: Vec<Committed>, checker: &mut InvariantChecker) {
        for entry in committed {
            // A database newer than its snapshot already contains the entry.
            if self.has_database && entry.index <= self.replica.applied {
                continue;
            }
            let told = checker.applies(&mut self.replica, &entry);
            // Another leader may have written a different entry at this index.
            if let Some(data) = self.asked.remove(&entry.index)
                && entry.data.as_ref() == Some(&data)
            {
                self.answers.extend(told.map(|told| (index_in(&data), told)));
                checker.acknowledges(data);
            }
        }
    }
}

fn store(disk: &mut PersistedState, write: Write) {
    if let Some(snapshot) = write.snapshot {
        disk.snapshot = snapshot;
        disk.entries.clear();
    }
    disk.ballot = write.ballot;
    truncate_and_append(&mut disk.entries, write.entries);
}

/// In this simulation, a snapshot's data is only its index. [`InvariantChecker`] knows the state
/// at that index.
fn named(index: u64) -> Bytes {
    Bytes::copy_from_slice(&index.to_le_bytes())
}

fn index_in(data: &[u8]) -> u64 {
    data.try_into().map_or(0, u64::from_le_bytes)
}
