//! Hands out addresses, and follows each start until the leader has admitted it. Pure.
//!
//! Its methods collect what has to happen in a [`Batch`], which [`Ledger::take_batch`] completes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use meros_networks::{Change, View, net_of};
use meros_proto::ids::ContainerId;
use meros_proto::networks::{Member, Report, Update};

use super::journal::{Barriers, Entry, Own};

/// Another subnet is asked for when less than this part of one is free.
const RESERVE_DIVISOR: usize = 4;
/// In place of a report's number. A stream's first has no starts: the leader takes its members for running ones.
const UNREPORTED: u64 = u64::MAX;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// Has the own members once they are admitted.
    view: View,
    own: BTreeMap<Ipv4Addr, Own>,
    addresses: HashMap<ContainerId, Ipv4Addr>,
    /// Addresses are reused as late as possible, since clients remember them.
    last: u32,
    /// Starts without an address, oldest first.
    unplaced: Vec<(ContainerId, Member)>,
    /// Starts with one, and the report that has them.
    unadmitted: BTreeMap<Ipv4Addr, (ContainerId, u64)>,
    /// Running members that the leader has refused. They are reported again when it has nothing else to say.
    refused: BTreeSet<Ipv4Addr>,
    /// Own members that have changed in this batch.
    dirty: BTreeSet<Ipv4Addr>,
    /// Those of the view, as the journal has them.
    barriers: Barriers,
    stream: Option<Stream>,
    batch: Batch,
}

#[derive(Debug, Default)]
struct Stream {
    host: String,
    sent: u64,
    acknowledged: u64,
    /// How many subnets were asked for last, and in which report.
    asked: (usize, u64),
}

/// To be carried out in this order.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) entry: Entry,
    /// Addresses whose links are to go.
    pub(super) released: Vec<Ipv4Addr>,
    pub(super) report: Option<Report>,
    pub(super) changes: Vec<Change>,
    /// The errors are for the user.
    pub(super) answers: Vec<(ContainerId, Result<Ipv4Addr, String>)>,
    /// Running containers that the leader has refused for the first time, with its reasons.
    pub(super) refusals: Vec<(String, String)>,
}

impl Ledger {
    pub(super) fn recover(entries: Vec<Entry>) -> Self {
        let mut ledger = Self::default();
        for Entry { updates, members, removed, last, barriers, .. } in entries {
            updates.into_iter().for_each(|it| ledger.view.apply(it, &mut Vec::new()));
            removed.into_iter().for_each(|it| drop(ledger.own.remove(&it.into())));
            ledger.own.extend(members.into_iter().map(|it| (it.member.address.into(), it)));
            ledger.last = if last == 0 { ledger.last } else { last };
            barriers.into_iter().for_each(|it| ledger.barriers = it);
        }
        ledger.own.retain(|address, own| {
            let container = ContainerId::parse(&own.container);
            container.map(|it| ledger.addresses.insert(it, *address)).is_ok()
        });
        // As changes, so that readers of the view learn all of it.
        let leaders = std::mem::take(&mut ledger.view).to_update();
        ledger.view.apply(leaders, &mut ledger.batch.changes);
        for own in ledger.own.values() {
            ledger.view.put_own(own.member.clone(), &mut ledger.batch.changes);
        }
        ledger.barriers.restore(&mut ledger.view);
        ledger
    }

    pub(super) fn view(&self) -> &View {
        &self.view
    }

    pub(super) fn addresses(&self) -> &HashMap<ContainerId, Ipv4Addr> {
        &self.addresses
    }

    /// Whether the leader has answered the stream's first report.
    pub(super) fn is_current(&self) -> bool {
        self.stream.as_ref().is_some_and(|it| it.acknowledged > 0)
    }

    /// Why a start would get no address.
    pub(super) fn shortage(&self) -> Option<String> {
        let shortage = &self.view.assignment().shortage;
        (!shortage.is_empty() && self.free_address(None).is_none()).then(|| no_address(shortage))
    }

    /// The answer is in a later batch. `member` has the address that it asks for, or 0.
    pub(super) fn attach(&mut self, container: ContainerId, member: Member) {
        self.unplaced.push((container, member));
    }

    /// Also gives up a start, which is then not answered.
    pub(super) fn release(&mut self, container: &ContainerId) {
        self.unplaced.retain(|it| it.0 != *container);
        let Some(address) = self.addresses.remove(container) else { return };
        self.own.remove(&address);
        self.unadmitted.remove(&address);
        self.refused.remove(&address);
        self.view.remove_own(address, &mut self.batch.changes);
        self.dirty.insert(address);
        self.batch.released.push(address);
    }

    pub(super) fn set_ready(&mut self, container: &ContainerId, is_ready: bool) {
        let address = self.addresses.get(container).filter(|it| !self.unadmitted.contains_key(it));
        if let Some(Own { member, .. }) = address.and_then(|it| self.own.get_mut(it))
            && std::mem::replace(&mut member.ready, is_ready) != is_ready
        {
            self.view.put_own(member.clone(), &mut self.batch.changes);
            self.dirty.insert(member.address.into());
        }
    }

    /// A new stream begins, for the agent with this id.
    pub(super) fn open(&mut self, host: String) {
        self.stream = Some(Stream { host, ..Stream::default() });
        self.unadmitted.values_mut().for_each(|(_, sequence)| *sequence = UNREPORTED);
    }

    pub(super) fn close(&mut self) {
        self.stream = None;
    }

    pub(super) fn take_update(&mut self, mut update: Update) {
        let Some(stream) = &mut self.stream else { return };
        let (refusals, acknowledged) =
            (std::mem::take(&mut update.refusals), std::mem::take(&mut update.acknowledged));
        if update == Update::default() && refusals.is_empty() && acknowledged <= stream.acknowledged
        {
            self.dirty.extend(&self.refused);
        }
        stream.acknowledged = stream.acknowledged.max(acknowledged);
        if update != Update::default() {
            self.view.apply(update.clone(), &mut self.batch.changes);
            self.batch.entry.updates.push(update);
        }
        for refusal in refusals {
            let address = refusal.address.into();
            if let Some((container, _)) = self.unadmitted.remove(&address) {
                self.release(&container);
                self.batch.answers.push((container, Err(refusal.reason)));
            } else if let Some(own) =
                self.own.get(&address).filter(|_| self.refused.insert(address))
            {
                self.batch.refusals.push((own.container.clone(), refusal.reason));
            }
        }
        let admitted = self.unadmitted.extract_if(.., |_, (_, sequence)| *sequence <= acknowledged);
        for (address, (container, _)) in admitted {
            self.view.put_own(self.own[&address].member.clone(), &mut self.batch.changes);
            self.batch.answers.push((container, Ok(address)));
        }
    }

    /// `report` has what else the leader is to learn. It is told everything if [`Self::starts_over`].
    pub(super) fn take_batch(&mut self, mut report: Report) -> Batch {
        self.place();
        for address in std::mem::take(&mut self.dirty) {
            match self.own.get(&address) {
                Some(own) => self.batch.entry.members.push(own.clone()),
                None => self.batch.entry.removed.push(address.into()),
            }
        }
        let barriers = Barriers::of(&self.view);
        if barriers != self.barriers {
            (self.batch.entry.barriers, self.barriers) = (Some(barriers.clone()), barriers);
        }
        let (mut batch, wanted) = (std::mem::take(&mut self.batch), self.subnets_wanted());
        let Some(stream) = &mut self.stream else { return batch };
        if stream.sent == 0 {
            (report.reset, report.host) = (true, stream.host.clone());
            let running = self.own.iter().filter(|it| !self.unadmitted.contains_key(it.0));
            report.members = running.map(|it| it.1.member.clone()).collect();
            report.subnets.clone_from(&self.view.assignment().subnets);
            report.known_hosts = self.view.peers().keys().cloned().collect();
        } else {
            report.members = batch.entry.members.iter().map(|it| it.member.clone()).collect();
            report.removed.clone_from(&batch.entry.removed);
        }
        if wanted > stream.asked.0 {
            stream.asked = (wanted, stream.sent + 1);
        } else if report == Report::default() {
            return batch;
        }
        stream.sent += 1;
        let subnets_wanted = stream.asked.0.try_into().unwrap_or(u32::MAX);
        batch.report = Some(Report { sequence: stream.sent, subnets_wanted, ..report });
        batch
    }

    /// Whether the next report is a stream's first.
    pub(super) fn starts_over(&self) -> bool {
        self.stream.as_ref().is_some_and(|it| it.sent == 0)
    }

    pub(super) fn snapshot(&self) -> Entry {
        let mut entry = Entry::default();
        entry.updates.push(self.view.to_update());
        entry.members.extend(self.own.values().cloned());
        entry.last = self.last;
        entry.barriers = Some(Barriers::of(&self.view));
        entry
    }

    /// Only with the present leader's assignment: the journal's may be that of an agent that was removed.
    fn place(&mut self) {
        let Some(stream) = self.stream.as_ref().filter(|it| it.acknowledged > 0) else { return };
        let (sequence, shortage) = (stream.sent + 1, self.view.assignment().shortage.clone());
        let is_exhausted = !shortage.is_empty() && stream.asked.1 <= stream.acknowledged;
        for (address, start) in self.unadmitted.iter_mut().filter(|it| it.1.1 == UNREPORTED) {
            start.1 = sequence;
            self.dirty.insert(*address);
        }
        for (container, member) in std::mem::take(&mut self.unplaced) {
            let wanted = Some(Ipv4Addr::from(member.address)).filter(|it| !it.is_unspecified());
            let why = match (self.free_address(wanted), wanted) {
                (Some(address), _) => {
                    (self.last, self.batch.entry.last) = (address.into(), address.into());
                    let member = Member { address: address.into(), ..member };
                    self.own.insert(address, Own { container: container.to_string(), member });
                    self.addresses.insert(container.clone(), address);
                    self.unadmitted.insert(address, (container, sequence));
                    self.dirty.insert(address);
                    continue;
                }
                (None, Some(wanted)) => {
                    let subnets = Vec::from_iter(self.subnets().map(|it| it.to_string()));
                    format!("{wanted} is in use or not in this host's {}", subnets.join(", "))
                }
                (None, None) if is_exhausted => no_address(&shortage),
                (None, None) => {
                    self.unplaced.push((container, member));
                    continue;
                }
            };
            self.batch.answers.push((container, Err(why)));
        }
    }

    fn free_address(&self, wanted: Option<Ipv4Addr>) -> Option<Ipv4Addr> {
        let all = || self.subnets().flat_map(|it| it.hosts()).skip(1);
        let later = all().skip_while(|it| it.to_bits() != self.last).skip(1);
        let mut candidates = later.chain(all());
        candidates.find(|it| !self.own.contains_key(it) && wanted.is_none_or(|own| own == *it))
    }

    fn subnets_wanted(&self) -> usize {
        let sizes = Vec::from_iter(self.subnets().map(|it| it.hosts().count().max(1)));
        let Some(size) = sizes.last() else { return 1 };
        // The host has an address too.
        let needed = 1 + self.own.len() + self.unplaced.len() + size / RESERVE_DIVISOR;
        sizes.len() + needed.saturating_sub(sizes.iter().sum()).div_ceil(*size)
    }

    fn subnets(&self) -> impl Iterator<Item = Ipv4Net> {
        self.view.assignment().subnets.iter().filter_map(net_of)
    }
}

fn no_address(shortage: &str) -> String {
    format!("no address is free: {shortage}")
}

#[cfg(test)]
mod tests;
