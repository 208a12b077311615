//! A directory in the agent's folder, or the Docker volume of the same name that was there before.

use std::sync::Arc;

use meros_agent_containers::runtimes::Runtimes;
use meros_images::Seed;
use meros_plugin_api::daemon_volumes::{DaemonVolume, DaemonVolumes};
use meros_proto::containers::RuntimeKind;

use super::{Creation, Driver, Opened, Scope, Step};
use crate::volumes::folder::{Folder, Record};

const LOST: &str = "its data is missing on this agent";
const CROWDED: &str = "the agent's disk is nearly full, and has volumes in the trash: \
    `meros volume list --removed` shows them, and `meros volume remove --purge ID` deletes one";

pub(super) struct Directory<'a> {
    pub(super) folder: &'a Folder,
    /// As the leader has it.
    pub(super) record: &'a Record,
    pub(super) runtimes: &'a Runtimes,
}

impl Driver for Directory<'_> {
    fn create<'a>(&'a self, creation: &'a Creation) -> Step<'a, Scope> {
        Box::pin(async move {
            if creation.is_new && self.stored().await?.is_none() {
                self.make(creation).await?;
            }
            Ok(Scope::Host)
        })
    }

    fn mount(&self) -> Step<'_, Opened> {
        Box::pin(async {
            if self.stored().await?.ok_or(LOST)?.is_adopted {
                return match self.daemon()?.find_volume(&self.record.name).await? {
                    Some(DaemonVolume::Directory(path)) => Ok(Opened::at(path)),
                    _ => Err(format!("{LOST}: Docker's volume of that name was removed")),
                };
            }
            let path = self.folder.data(&self.record.id);
            let opened = self
                .folder
                .run(|_| Ok(Opened { is_new: Seed::is_due(&path)?, ..Opened::at(path) }));
            opened.await.map_err(|why| format!("{LOST}: {why}"))
        })
    }

    fn delete(&self) -> Step<'_, ()> {
        Box::pin(async {
            let id = self.record.id.clone();
            if self.folder.run(move |it| it.read_any(&id)).await?.is_some_and(|it| it.is_adopted) {
                self.daemon()?.remove_volume(&self.record.name).await?;
            }
            let id = self.record.id.clone();
            self.folder.run(move |it| it.remove(&id)).await
        })
    }
}

impl Directory<'_> {
    async fn stored(&self) -> Result<Option<Record>, String> {
        let id = self.record.id.clone();
        self.folder.run(move |it| it.read(&id)).await
    }

    async fn make(&self, creation: &Creation) -> Result<(), String> {
        let (name, own) = (self.record.name.clone(), self.record.clone());
        let all = self.folder.run(move |it| Ok(it.records_named(&name))).await?;
        // Nobody has removed it, so the masters have lost it: they were restored from a backup, for example.
        let forgotten = all.iter().find(|it| {
            it.key() == own.key()
                && it.spec.is_directory()
                && !it.is_retired
                && !creation.removed.contains(&it.id)
        });
        if let Some(Record { id, .. }) = forgotten.cloned() {
            return self.folder.run(move |it| it.rename(&id, &own.id)).await;
        }
        if self.folder.run(Folder::is_crowded_by_trash).await? {
            return Err(CROWDED.to_owned());
        }
        let is_taken = all.iter().any(|it| it.is_adopted);
        let is_adopted = creation.may_adopt && !is_taken && self.is_in_docker(creation).await?;
        let write = move |folder: &Folder| {
            // Before the record, which says that the volume is complete.
            if !is_adopted {
                let data = folder.data(&own.id);
                meros_runtime::private::make_folder(&data.with_file_name(""))?;
                Seed::expect(&data)?;
            }
            folder.write(&Record { is_adopted, ..own })
        };
        self.folder.run(write).await
    }

    async fn is_in_docker(&self, creation: &Creation) -> Result<bool, String> {
        let runtime = self.runtimes.get(RuntimeKind::Docker);
        let is_up = runtime.and_then(|it| it.availability()).is_some_and(|it| *it.borrow());
        let Some(daemon) = self.daemon().ok().filter(|_| is_up || creation.needs_daemon) else {
            return Ok(false);
        };
        match daemon.find_volume(&self.record.name).await {
            Ok(Some(DaemonVolume::Other)) => Err(
                "Docker has a volume of that name with a driver or options: give it the same, or another name".to_owned(),
            ),
            Err(why) if creation.needs_daemon => Err(why),
            found => Ok(found.is_ok_and(|it| it.is_some())),
        }
    }

    fn daemon(&self) -> Result<Arc<dyn DaemonVolumes>, &'static str> {
        let daemon = self.runtimes.get(RuntimeKind::Docker).and_then(|it| it.volumes());
        daemon.ok_or("its data is in a volume of Docker, which this agent doesn't use any more")
    }
}
