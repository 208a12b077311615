//! Gets a container its volumes: claim, create, mount, admit as a writer.

use std::sync::Arc;

use meros_agent_containers::additions::Mount;
use meros_agent_containers::containerizer::{Flags, LaunchSpec};
use meros_images::{Seed, owner};
use meros_link::volumes::confirmation::Step;
use meros_link::volumes::{Claim, Claimed, Created};
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use meros_volumes::{Reference, Storage};
use tokio_util::sync::CancellationToken;

use super::drivers::{Creation, Scope};
use super::folder::{Name, Record};
use super::owners::{self, Shift};
use super::servers::Newcomer;
use super::state::{Opened, Slot, Volumes};
use super::writers::writer_of;

/// One of a container's volumes.
pub(super) struct Wish {
    pub(super) container: ContainerId,
    pub(super) name: Name,
    pub(super) reference: Reference,
    pub(super) is_confined: bool,
    pub(super) is_docker: bool,
    pub(super) is_root_on_host: bool,
    /// A task will have it writable.
    pub(super) is_writer: bool,
    /// The agent itself will use the files, with its own rights.
    pub(super) needs_directory: bool,
}

impl Volumes {
    /// Ends when `stop` is cancelled. In any case the container has to be released.
    ///
    /// # Errors
    /// For its framework.
    pub async fn acquire(
        self: &Arc<Self>,
        spec: &LaunchSpec,
        stop: &CancellationToken,
    ) -> Result<Vec<Mount>, String> {
        let volumes = spec.info.iter().flat_map(|it| &it.volumes);
        let wishes = volumes.filter_map(|volume| {
            Some(
                Reference::of(volume)?
                    .and_then(|it| Wish::of(spec, volume, it, &self.drivers.containers))
                    .map(|it| (volume, it)),
            )
        });
        let wishes = wishes.collect::<Result<Vec<_>, _>>()?;
        if wishes.is_empty() {
            return Ok(Vec::new());
        }
        lock(&self.uses).add(&spec.container, wishes.iter().map(|it| it.1.name.clone()).collect());
        let mut mounts = Vec::new();
        for (volume, wish) in wishes {
            let (name, copies) = (wish.name.clone(), !wish.reference.nocopy);
            // A task of its own, so that a kill interrupts no step of a driver.
            let opening = spawn(Arc::clone(self).open_for(wish));
            let opened = stop.run_until_cancelled(opening).await.ok_or("it was killed")?;
            let opened = opened.unwrap_or_else(|panic| Err(panic.to_string()));
            let opened = opened.map_err(|why| format!("volume '{}': {why}", name.1))?;
            let read_only = volume.mode() == v1::volume::Mode::Ro;
            let mut mount = Mount {
                volume: name,
                source: opened.path,
                container_path: volume.container_path().to_owned(),
                read_only,
                is_host_path: opened.is_host_path,
                seed: opened.is_new.then_some(copies),
                writer: (!read_only).then(|| writer_of(spec, volume.container_path())),
            };
            let taken = self.take_over(spec, &mut mount, stop).await;
            taken.map_err(|why| format!("volume '{}': {why}", mount.volume.1))?;
            let admitted = stop.run_until_cancelled(self.admit_writer(&spec.container, &mount));
            let admitted = admitted.await.ok_or("it was killed")?;
            admitted.map_err(|why| format!("volume '{}': {why}", mount.volume.1))?;
            let checked = stop.run_until_cancelled(self.check_server(spec, &mount));
            checked.await.ok_or("it was killed")??;
            mounts.push(mount);
        }
        lock(&self.uses).served.insert(spec.container.clone());
        let container = spec.container.clone();
        let written =
            self.folder.run(move |it| it.write_container(&container, &mounts).map(|()| mounts));
        written.await.map_err(|why| format!("record its volumes: {why}"))
    }

    async fn check_server(&self, spec: &LaunchSpec, mount: &Mount) -> Result<(), String> {
        let newcomer = Newcomer::of(spec, &mount.source, &mount.container_path);
        let Some(newcomer) = newcomer.filter(|_| !mount.read_only) else { return Ok(()) };
        let allows_others = self.writers.allows_other_servers(&mount.volume);
        let check = move || {
            newcomer.check_files()?;
            if allows_others { Ok(()) } else { newcomer.check_servers() }
        };
        let checked = self.folder.run(move |_| owner::act(|| Ok(check()))).await.flatten();
        checked.map_err(|why| format!("volume '{}': {why}", mount.volume.1))
    }

    pub(super) async fn open_for(self: Arc<Self>, wish: Wish) -> Result<Opened, String> {
        self.make_key().await?;
        let mut slot = self.slot(&wish.name).await;
        if !lock(&self.uses).has_container(&wish.container) {
            return Err("its container has ended".to_owned());
        }
        // Other kinds need a privilege, which the leader checks for each task.
        let kept = slot.claimed.as_ref().filter(|_| wish.reference.spec.is_directory());
        let kept = kept.filter(|_| !self.leader.stopped().contains(&wish.name));
        let record = match kept.filter(|it| it.0.strong_count() > 0) {
            Some((_, record)) => record.clone(),
            None => self.claim(&wish).await?,
        };
        if record.spec.is_directory() {
            slot.claimed = self
                .leader
                .session
                .borrow()
                .as_ref()
                .map(|it| (Arc::downgrade(it), record.clone()));
        } else if wish.needs_directory {
            return Err("it has a driver or options".to_owned());
        }
        if record.spec.is_directory() && wish.is_writer {
            let shift = Shift::for_docker_tasks(&self.drivers).filter(|_| wish.is_docker);
            let directory = self.folder.data(&record.id);
            let adapted = self.folder.run(move |_| owners::adapt(&directory, shift)).await;
            adapted.map_err(|why| format!("give its files to the container's users: {why}"))?;
        }
        self.mount(&mut slot, record).await
    }

    pub(super) async fn make_key(&self) -> Result<(), String> {
        let _turn = self.making_key.lock().await;
        if !self.key.initialized() {
            // The turn rules out another.
            let _ = self.key.set(self.folder.run(|it| it.create()).await?);
        }
        Ok(())
    }

    /// Returns a volume whose storage exists.
    async fn claim(&self, wish: &Wish) -> Result<Record, String> {
        let Claimed { claim, is_new, is_shared, deletions, history } =
            self.leader.claim(&wish.reference).await?;
        let Some(Claim { volume: Some(volume), .. }) = claim else {
            return Err("the leader has sent no claim".to_owned());
        };
        let record = Record::of(&volume)?;
        if let Storage::Plugin(_) = record.spec.storage()? {
            // A plugin knows a volume only by its name.
            for earlier in &deletions {
                self.delete(earlier).await?;
            }
        }
        let removed = Vec::from_iter(deletions.into_iter().map(|it| it.id));
        let (may_adopt, needs_daemon) = (!wish.is_confined, wish.is_docker);
        let creates_path = wish.is_root_on_host && record.spec.creates_path();
        let creation =
            Creation { is_new, is_shared, may_adopt, needs_daemon, creates_path, removed };
        let scope = self.drivers.of(self, &record)?.create(&creation).await?;
        let (own, history) = (record.clone(), serde_json::from_str(&history).ok());
        self.folder.run(move |it| it.note_claim(&own, history, scope == Scope::Global)).await?;
        if is_new {
            let created = Created { is_movable: scope == Scope::Global };
            self.leader.confirm(&volume, Step::Created(created)).await?;
        }
        Ok(record)
    }

    async fn mount(&self, slot: &mut Slot, record: Record) -> Result<Opened, String> {
        let driver = self.drivers.of(self, &record)?;
        if !driver.has_mounts() {
            return driver.mount().await;
        }
        let is_same = slot.mounted.as_ref().is_some_and(|it| it.id == record.id);
        if let Some(opened) = slot.opened.as_mut().filter(|_| is_same) {
            // An earlier container may have filled it.
            if opened.is_new {
                let path = opened.path.clone();
                opened.is_new = self.folder.run(move |_| Seed::is_due(&path)).await?;
            }
            return Ok(opened.clone());
        }
        self.unmount(slot).await?;
        lock(&self.uses).mounted.insert(record.key());
        self.note_mount(slot, record.clone()).await?;
        let opened = driver.mount().await?;
        let mount_point = Some(opened.path.clone());
        self.note_mount(slot, Record { mount_point, ..record.clone() }).await?;
        Ok(slot.opened.insert(opened).clone())
    }

    async fn note_mount(&self, slot: &mut Slot, record: Record) -> Result<(), String> {
        slot.mounted = Some(record.clone());
        self.folder.run(move |it| it.write(&record)).await
    }

    /// Undoes a mount, also one that has failed or was interrupted.
    pub(super) async fn unmount(&self, slot: &mut Slot) -> Result<(), String> {
        slot.opened = None;
        if let Some(record) = slot.mounted.clone() {
            self.drivers.of(self, &record)?.unmount().await?;
            self.folder.run(move |it| it.remove(&record.id)).await?;
        }
        slot.mounted = None;
        Ok(())
    }
}

impl Wish {
    fn of(
        spec: &LaunchSpec,
        volume: &v1::Volume,
        reference: Reference,
        flags: &Flags,
    ) -> Result<Self, String> {
        let namespace =
            granted_namespace(&reference).ok_or("the master has not granted the volume")?;
        Ok(Self {
            container: spec.container.clone(),
            name: (namespace.to_owned(), reference.name.clone()),
            is_confined: spec.is_confined,
            is_docker: spec.info.iter().any(|it| it.r#type() == v1::container_info::Type::Docker),
            is_root_on_host: flags.gives_root_to_files(spec),
            is_writer: volume.mode() != v1::volume::Mode::Ro,
            needs_directory: false,
            reference,
        })
    }
}

/// What the reference's grant says. Only the leader can verify it.
pub fn granted_namespace(reference: &Reference) -> Option<&str> {
    reference.grant.as_deref()?.split_once(':').map(|it| it.0)
}
