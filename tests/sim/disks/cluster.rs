//! The masters and the agents, as in `master/volumes/src` and `agent/storage/src/volumes`.

use std::collections::{BTreeMap, BTreeSet};

use meros_objects::kinds::volume::{
    Cause, Discarded, DiskCopy, Home, Ledger, Mode, Named, Report, Status, TRASH_SECONDS, Writer,
    WriterReport,
};
use meros_proto::time::Timestamp;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::app::App;
use super::user::{Breach, DAY, Data, User};

pub(super) const HOSTS: usize = 3;

/// A safeguard that a test leaves out, to show that the user notices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// Agents report nothing when they join.
    NoReports,
    /// Besides, they delete all that the masters take for the remains of a move.
    DeletesRemains,
    /// New volumes don't wait for the agents' reports.
    NoSurvey,
    /// Reports don't say that a task has a copy.
    HidesTasks,
    /// The day in the trash begins with the order.
    DayFromOrder,
    /// An app takes any volume that the name leads to.
    NoMemory,
    /// An agent with a claim gives a database's volume to any number of tasks.
    NoRuleForWriters,
}

pub(super) struct Cluster {
    fault: Option<Fault>,
    pub(super) chance: StdRng,
    pub(super) ledger: Ledger,
    pub(super) app: App,
    /// Backups of the masters. A member that lags has such a state too.
    pub(super) backups: Vec<(Ledger, App)>,
    /// After a loss: the hosts that haven't reported.
    pub(super) absent: BTreeSet<usize>,
    pub(super) hosts: [Host; HOSTS],
    /// Backups of the volume.
    pub(super) snapshots: Vec<Data>,
    /// The ids of copies that an order has removed or replaced.
    pub(super) replaced: BTreeSet<String>,
    pub(super) user: User,
    pub(super) events: Vec<String>,
    last_id: u64,
}

#[derive(Default)]
pub(super) struct Host {
    pub(super) is_joined: bool,
    /// The complete copies, by id.
    pub(super) folders: BTreeMap<String, Folder>,
    /// The id of the copy that a task has.
    pub(super) task: Option<String>,
}

#[derive(Default)]
pub(super) struct Folder {
    pub(super) copy: DiskCopy,
    pub(super) data: Data,
    is_written: bool,
    /// When the host has put it into the trash.
    learned: Option<Timestamp>,
}

pub(super) fn home(host: usize) -> Home {
    Home { id: host.to_string(), hostname: host.to_string(), disk: host.to_string() }
}

pub(super) fn host_of(agent: &Home) -> usize {
    agent.id.parse().expect("it is a number")
}

impl Cluster {
    pub(super) fn new(seed: u64, fault: Option<Fault>) -> Self {
        Self {
            fault,
            chance: StdRng::seed_from_u64(seed),
            ledger: Ledger::default(),
            app: App::default(),
            backups: vec![Default::default()],
            absent: BTreeSet::new(),
            hosts: Default::default(),
            snapshots: Vec::new(),
            replaced: BTreeSet::new(),
            user: User::default(),
            events: Vec::new(),
            last_id: 0,
        }
    }

    pub(super) fn step(&mut self) -> Result<(), Breach> {
        let host = self.chance.random_range(0..HOSTS);
        match self.chance.random_range(0..100) {
            0..12 if !self.hosts[host].is_joined => self.join(host),
            12..16 => self.hosts[host].is_joined = false,
            16..32 if self.hosts[host].task.is_some() => self.start_twin(host)?,
            16..32 => self.start_task(host)?,
            32..40 => self.hosts[host].task = None,
            40..60 => self.follow_duties(host)?,
            60..78 => self.advance_move(),
            78..80 => self.ledger.now = self.ledger.now + DAY / 2,
            80.. => self.operate(host),
            _ => {}
        }
        if self.fault == Some(Fault::DayFromOrder) {
            let now = self.ledger.now;
            self.ledger.trash.values_mut().for_each(|entry| entry.start_clock(now));
        }
        self.write()
    }

    /// All hosts return, and an operator resolves what is left. Then a task has to start.
    pub(super) fn settle(&mut self) -> Result<(), Breach> {
        for host in 0..HOSTS {
            self.hosts[host].task = None;
            self.join(host);
        }
        for _ in 0..4 {
            (0..HOSTS).try_for_each(|host| self.follow_duties(host))?;
            self.cancel_move();
            self.choose();
        }
        self.import_for_adopter(0);
        self.accept();
        (0..HOSTS).try_for_each(|host| self.start_task(host))?;
        let may_lack_data = self.user.expected == 0 || self.user.is_in_doubt();
        match may_lack_data || self.hosts.iter().any(|host| host.task.is_some()) {
            true => self.write(),
            false => Err(Breach::Unusable(format!("{:?}", self.ledger))),
        }
    }

    pub(super) fn status(&mut self) -> Option<&mut Status> {
        self.ledger.volume.as_mut().map(|volume| &mut volume.status)
    }

    pub(super) fn new_id(&mut self) -> String {
        self.last_id += 1;
        format!("c{}", self.last_id)
    }

    pub(super) fn add_entry(&mut self, entry: Discarded) {
        self.ledger.trash.insert(entry.status.id.clone(), entry);
    }

    pub(super) fn join(&mut self, host: usize) {
        let reports = !matches!(self.fault, Some(Fault::NoReports | Fault::DeletesRemains));
        if reports && !self.hosts[host].folders.is_empty() {
            self.report(host);
        }
        self.hosts[host].is_joined = true;
        self.absent.remove(&host);
    }

    fn report(&mut self, host: usize) {
        let (new_id, Host { folders, task, .. }) = (self.new_id(), &self.hosts[host]);
        let describe = |(id, folder): (&String, &Folder)| DiskCopy {
            is_mounted: task.as_ref() == Some(id) && self.fault != Some(Fault::HidesTasks),
            ..folder.copy.clone()
        };
        let (copies, before) = (Vec::from_iter(folders.iter().map(describe)), self.ledger.clone());
        let is_after_loss = !self.absent.is_empty();
        self.ledger.report(Report {
            agent: &home(host),
            copies: &copies,
            is_after_loss,
            new_id: &new_id,
        });
        if self.ledger != before {
            let state = self.status().map(|it| it.trouble().unwrap_or_else(|| it.id.clone()));
            self.events.push(format!("found: by {host}, then {state:?}"));
        }
    }

    fn write(&mut self) -> Result<(), Breach> {
        let writers = Vec::from_iter((0..HOSTS).filter(|host| self.hosts[*host].task.is_some()));
        if writers.len() > 1 {
            return Err(Breach::SecondWriter(writers));
        }
        for Host { folders, task, .. } in &mut self.hosts {
            if let Some(folder) = task.as_ref().and_then(|id| folders.get_mut(id)) {
                folder.data = self.user.write();
            }
        }
        let folders = self.hosts.iter().flat_map(|host| host.folders.values());
        self.user.check_disks(folders.map(|folder| folder.data))
    }

    fn start_task(&mut self, host: usize) -> Result<(), Breach> {
        let is_new = self.status().is_none_or(|status| status.generation == 0);
        // The survey.
        let has_to_wait = is_new && !self.absent.is_empty() && self.fault != Some(Fault::NoSurvey);
        if has_to_wait || !self.hosts[host].is_joined || self.hosts[host].task.is_some() {
            return Ok(());
        }
        if self.fault != Some(Fault::NoMemory) && self.app.awaited_volume(&self.ledger).is_some() {
            return Ok(());
        }
        if self.app.is_adopted {
            // The task creates a volume in its new namespace.
            return self.user.start(0).map(drop);
        }
        let status = Status { id: self.new_id(), ..Status::default() };
        let volume = self.ledger.volume.get_or_insert(Named { status, ..Named::default() });
        let (status, Host { folders, task, .. }) = (&mut volume.status, &mut self.hosts[host]);
        if status.claim(&home(host)).is_err() {
            return Ok(());
        }
        if is_new {
            folders.entry(status.id.clone()).or_default().copy.id.clone_from(&status.id);
            status.set_created(&home(host).disk, false);
        }
        // Otherwise the task fails: its data is missing.
        if let Some(folder) = folders.get_mut(&status.id).filter(|it| !it.copy.is_retired) {
            self.events.push(format!("started: on {host} with {} in {}", folder.data, status.id));
            folder.copy.reinstate(status.history());
            (*task, folder.is_written) = (Some(status.id.clone()), true);
            if let Some(other) = (0..HOSTS).find(|it| *it != host && self.hosts[*it].task.is_some())
            {
                return Err(Breach::SecondWriter(vec![other, host]));
            }
            let id = &self.ledger.volume.as_ref().expect("it was claimed").status.id;
            let folder = self.hosts[host].folders.get_mut(id).expect("it was found");
            folder.data = self.user.start(folder.data)?;
            self.app.remember(&self.ledger);
        }
        Ok(())
    }

    /// A second server asks for the database beside the first: the app was scaled, or renamed with another tag.
    fn start_twin(&mut self, host: usize) -> Result<(), Breach> {
        let writer = |instance: &str, app: &str, image| Writer {
            instance: instance.to_owned(),
            app: app.to_owned(),
            image: Writer::repository_of(image),
            ..Writer::default()
        };
        let twin = match self.chance.random_bool(0.5) {
            true => writer("second", "/db", "postgis"),
            false => writer("second", "/renamed", "docker.io/library/postgres:18"),
        };
        let running = writer("first", "/db", "postgres:17");
        let report = WriterReport::new(Some("PostgreSQL"), &[&running], Some(&twin));
        let (has_no_rule, is_joined) =
            (self.fault == Some(Fault::NoRuleForWriters), self.hosts[host].is_joined);
        let Some(status) = self.status().filter(|_| is_joined) else { return Ok(()) };
        if status.claim(&home(host)).is_err() {
            return Ok(());
        }
        if has_no_rule {
            status.writing.mode = Mode::Shared;
        }
        match status.note_writers(&home(host).disk, &report) {
            Ok(()) => return Err(Breach::SecondWriter(vec![host, host])),
            Err(conflict) => self.events.push(format!("refused: {conflict}")),
        }
        Ok(())
    }

    pub(super) fn follow_duties(&mut self, host: usize) -> Result<(), Breach> {
        let (disk, Host { is_joined: true, folders, task }) =
            (home(host).disk, &mut self.hosts[host])
        else {
            return Ok(());
        };
        if let Some(Named { status, .. }) = &mut self.ledger.volume {
            if status.is_stopped() && status.conflict.is_none() && status.is_at(&disk) {
                *task = None;
            }
            status.end_claims(|claim| claim.disk == disk && task.is_none());
            if let Some(folder) =
                folders.get_mut(&status.id).filter(|_| status.reinstating && status.is_at(&disk))
            {
                folder.copy.reinstate(status.history());
                (folder.copy.is_retired, folder.learned) = (false, None);
            }
            if status.asks(&disk) {
                self.report(host);
            }
        }
        let own = self.ledger.trash.iter().filter(|(_, entry)| entry.agent.disk == disk);
        Vec::from_iter(own.map(|(id, _)| id.clone()))
            .iter()
            .try_for_each(|id| self.tend_entry(host, id))
    }

    fn tend_entry(&mut self, host: usize, id: &str) -> Result<(), Breach> {
        let (now, Some(entry)) = (self.ledger.now, self.ledger.trash.get_mut(id)) else {
            return Ok(());
        };
        let folder = self.hosts[host].folders.get_mut(id);
        if entry.is_kept(now) {
            if let Some(folder) = folder.filter(|folder| !folder.copy.is_retired) {
                (folder.copy.is_retired, folder.learned) = (true, Some(now));
                self.events.push(format!("retired: {id} on {host}"));
            }
            entry.start_clock(now);
        } else if entry.is_unfinished()
            && self.fault != Some(Fault::DeletesRemains)
            && folder.is_some_and(|it| !it.copy.is_disposable(true))
        {
            self.events.push(format!("withheld: {id} on {host}"));
            self.report(host);
        } else {
            self.ledger.trash.remove(id);
            if let Some(folder) = self.hosts[host].folders.remove(id).filter(|it| it.is_written) {
                self.events.push(format!("deleted: {id} on {host}"));
                self.user.check_disks(
                    self.hosts.iter().flat_map(|it| it.folders.values()).map(|it| it.data),
                )?;
                self.user.check_deletion(id, folder.learned, now)?;
            }
        }
        Ok(())
    }

    /// One step. A failure of either agent cancels the move.
    fn advance_move(&mut self) {
        let Some(volume) = self.ledger.volume.clone().filter(|it| it.status.conflict.is_none())
        else {
            return;
        };
        let (Some(moving), Some(source)) = (&volume.status.moving, &volume.status.agent) else {
            return;
        };
        let (from, to, id) = (host_of(source), host_of(&moving.to), &moving.id);
        if !self.hosts[from].is_joined || !self.hosts[to].is_joined {
            return;
        }
        let arrived = self.hosts[to]
            .folders
            .get(id)
            .map(|it| (it.copy.is_unused && !it.copy.is_retired, it.data));
        let source =
            self.hosts[from].folders.get_mut(&volume.status.id).filter(|it| !it.copy.is_retired);
        let (Some(source), None | Some((true, _))) = (source, arrived) else {
            return self.cancel_move();
        };
        let status = &mut self.ledger.volume.as_mut().expect("it was cloned").status;
        if moving.round == 0 {
            status.begin_round(&home(to)).expect("it is the target");
        } else if !status.is_frozen() {
            status.stop_for_move(id).expect("it has a round");
        } else if source.copy.sealed_for.as_ref() != Some(id) {
            source.copy.sealed_for = Some(id.clone());
        } else if arrived != Some((true, source.data)) {
            let (history, data) = (status.history_of_successor(), source.data);
            let copy = DiskCopy { id: id.clone(), history, is_unused: true, ..DiskCopy::default() };
            self.hosts[to].folders.insert(id.clone(), Folder::of(copy, data));
        } else {
            status.switch(id, &moving.to.disk, moving.round).expect("it is frozen");
            self.add_entry(Discarded::of(volume.own_copy(), Cause::Moved, TRASH_SECONDS));
            self.events.push(format!("moved: {} on {from} to {id} on {to}", volume.status.id));
        }
    }

    pub(super) fn cancel_move(&mut self) {
        let Some(volume) = self.ledger.volume.as_mut().filter(|it| it.status.conflict.is_none())
        else {
            return;
        };
        if let Some(entry) = volume.status.moving.take().and_then(|ended| volume.remains_of(ended))
        {
            self.events.push(format!("cancelled: {}", entry.status.id));
            self.add_entry(entry);
        }
    }
}

impl Folder {
    pub(super) fn of(copy: DiskCopy, data: Data) -> Self {
        Self { copy, data, ..Self::default() }
    }
}
