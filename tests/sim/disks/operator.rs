//! The commands of users and operators, and the loss of the masters.

use meros_objects::kinds::volume::{
    Cause, CopyOrder, Discarded, DiskCopy, Found, Ledger, Named, Status, TRASH_SECONDS,
};
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::cluster::{Cluster, Folder, HOSTS, home, host_of};
use super::user::Data;

impl Cluster {
    pub(super) fn operate(&mut self, host: usize) {
        match self.chance.random_range(0..26) {
            0..5 => {
                let id = self.new_id();
                // It may be refused.
                let _ = self
                    .status()
                    .map(|status| status.begin_move(&id, &home(host).id, TRASH_SECONDS));
            }
            5..7 => self.cancel_move(),
            7..10 => {
                self.events.push(format!("saved: the masters as {}", self.backups.len()));
                self.backups.push((self.ledger.clone(), self.app.clone()));
                self.snapshots.extend((self.user.expected > 0).then_some(self.user.expected));
            }
            10..12 => self.lose_masters(),
            12..15 => self.choose(),
            // The other orders are for what the masters show, which is incomplete until all hosts have reported.
            _ if !self.absent.is_empty() => {}
            15 => self.remove(),
            16..18 => self.restore(host),
            18..20 => self.use_trash(),
            20 => self.adopt(),
            _ if self.app.is_adopted => self.import_for_adopter(host),
            _ => self.accept(),
        }
    }

    /// `meros namespace create --adopt --partly`. A running task stays.
    fn adopt(&mut self) {
        if !self.app.is_adopted && self.current_data().is_some_and(|data| data > 0) {
            self.app.remember(&self.ledger);
            self.app.is_adopted = true;
            self.events.push("adopted: the app".to_owned());
        }
    }

    /// Exports the volume, imports it in the app's namespace, and saves the masters. From then on the simulation is
    /// about the new volume.
    pub(super) fn import_for_adopter(&mut self, host: usize) {
        let (data, is_idle) = (self.user.expected, self.hosts.iter().all(|it| it.task.is_none()));
        if !self.app.is_adopted || !is_idle || self.current_data() != Some(data) {
            return;
        }
        let id = self.new_id();
        self.events.push(format!("imported: {data} as {id} on {host}"));
        let status =
            Status { id: id.clone(), agent: Some(home(host)), generation: 1, ..Status::default() };
        let copy = DiskCopy { id: id.clone(), history: status.history(), ..DiskCopy::default() };
        self.hosts.iter_mut().for_each(|it| it.folders.clear());
        self.hosts[host].folders.insert(id, Folder::of(copy, data));
        let volume = Some(Named { status, ..Named::default() });
        self.ledger = Ledger { volume, now: self.ledger.now, ..Ledger::default() };
        self.app.is_adopted = false;
        self.backups = vec![(self.ledger.clone(), self.app.clone())];
    }

    /// `meros volume accept`, if the volume has what the user wants.
    pub(super) fn accept(&mut self) {
        if self.app.is_adopted || self.current_data() != Some(self.user.expected) {
            return;
        }
        let Some(replaced) = self.app.awaited_volume(&self.ledger) else { return };
        self.events.push(format!("accepted: in the place of {replaced}"));
        let status = Status { id: self.new_id(), ..Status::default() };
        let volume = self.ledger.volume.get_or_insert(Named { status, ..Named::default() });
        volume.status.accept_in_place_of(&replaced);
    }

    /// What an export would show. A missing or new volume is empty.
    fn current_data(&self) -> Option<Data> {
        match &self.ledger.volume {
            Some(volume) if volume.status.trouble().is_some() => None,
            Some(volume) if volume.status.generation > 0 => self.data_of(&volume.own_copy()),
            _ => Some(0),
        }
    }

    /// Names the copy with the latest data, once that is among the candidates.
    pub(super) fn choose(&mut self) {
        let Some(volume) = self.ledger.volume.as_ref().filter(|it| it.status.conflict.is_some())
        else {
            return;
        };
        let is_latest = |found: &Found| self.data_of(found) == Some(self.user.expected);
        let Some(Found { agent, copy }) = volume.candidates().into_iter().find(is_latest) else {
            return;
        };
        let order = CopyOrder::Choose { id: copy.id, disk: Some(agent.disk) };
        if self.ledger.carry_out(&order).is_ok() {
            self.events.push(format!("chose: {}", order.id()));
            let all = self.hosts.iter().flat_map(|host| host.folders.keys());
            self.replaced.extend(all.filter(|id| *id != order.id()).cloned());
        }
    }

    fn data_of(&self, Found { agent, copy }: &Found) -> Option<Data> {
        Some(self.hosts[host_of(agent)].folders.get(&copy.id)?.data)
    }

    fn lose_masters(&mut self) {
        let back = self.chance.random_range(0..self.backups.len().min(4));
        let number = self.backups.len() - 1 - back;
        self.events.push(format!("lost: the masters, back to {number}"));
        let (ledger, app) = self.backups[number].clone();
        (self.ledger, self.app) = (Ledger { now: self.ledger.now, ..ledger }, app);
        // The later ones have orders that this restore takes back.
        self.backups.truncate(number + 1);
        self.absent = (0..HOSTS).collect();
        self.hosts.iter_mut().for_each(|host| host.is_joined = false);
        self.user.lose_masters();
        // Nothing on the disk of a copy says that it was replaced while its host was away. Only the other hosts'
        // reports tell, so they have to come within the time for which restored masters grant no claim.
        let mut copies =
            self.hosts.iter().flat_map(|host| host.folders.values()).map(|it| &it.copy);
        if copies
            .any(|it| !it.is_retired && it.sealed_for.is_none() && self.replaced.contains(&it.id))
        {
            (0..HOSTS).for_each(|host| self.join(host));
        }
    }

    fn remove(&mut self) {
        let purges = self.chance.random_bool(0.3);
        let Some(volume) = self.ledger.volume.clone().filter(|it| it.status.claims.is_empty())
        else {
            return;
        };
        let ids = Vec::from_iter(volume.candidates().into_iter().map(|found| found.copy.id));
        self.events.push(format!("removed: {ids:?}, purged {purges}"));
        self.user.purged.extend(ids.iter().filter(|_| purges).cloned());
        self.replaced.extend(ids);
        self.ledger.remove(if purges { 0 } else { TRASH_SECONDS });
        self.user.order(0);
    }

    /// `meros backup restore --replace`, which may fail after the copy.
    fn restore(&mut self, host: usize) {
        let (id, snapshot) = (self.new_id(), self.snapshots.choose(&mut self.chance).copied());
        let (Some(volume), Some(data)) = (self.ledger.volume.clone(), snapshot) else { return };
        let status = &volume.status;
        let is_idle =
            status.claims.is_empty() && status.moving.is_none() && status.conflict.is_none();
        if !is_idle || status.generation == 0 || !self.hosts[host].is_joined {
            return;
        }
        let copy = DiskCopy { id: id.clone(), is_unused: true, ..DiskCopy::default() };
        self.hosts[host].folders.insert(id.clone(), Folder::of(copy, data));
        if self.chance.random_bool(0.2) {
            self.events.push(format!("failed: to restore {data} as {id} on {host}"));
            return self.add_entry(volume.unfinished(&id, home(host)));
        }
        self.events.push(format!("restored: {data} as {id} on {host}"));
        self.add_entry(Discarded::of(volume.own_copy(), Cause::Replaced, TRASH_SECONDS));
        self.replaced.insert(status.id.clone());
        let status = self.status().expect("it was cloned");
        status.switch_copy(&id);
        status.agent = Some(home(host));
        self.user.order(data);
    }

    fn use_trash(&mut self) {
        let Some((id, entry)) = self.ledger.trash.iter().choose(&mut self.chance) else { return };
        let (id, folders) = (id.clone(), &self.hosts[host_of(&entry.agent)].folders);
        let Some(data) = folders.get(&id).map(|folder| folder.data) else { return };
        let replaced = Vec::from_iter(self.ledger.volume.iter().flat_map(|it| it.candidates()));
        if self.chance.random_bool(0.3) && data != self.user.expected {
            self.events.push(format!("purged: {id}"));
            self.ledger.carry_out(&CopyOrder::Purge { id: id.clone() }).expect("it has an entry");
            self.user.purged.insert(id);
        } else if self
            .ledger
            .carry_out(&CopyOrder::Reinstate { id: id.clone(), replace: true })
            .is_ok()
        {
            self.events.push(format!("reinstated: {id} with {data}"));
            self.replaced.extend(replaced.into_iter().map(|found| found.copy.id));
            self.user.order(data);
        }
    }
}
