//! This host's part of backups: it [`save`]s a volume under a claim, between two [`commands`] in its tasks, and
//! [`restore`]s one under a new id. Without a command before it, [`save_instant`] saves one [`instant`] of all volumes
//! that a task writes. The leader orders each.
//!
//! | path in the folder of volumes | contents |
//! | --- | --- |
//! | `backups/cache` | restic's |
//! | `backups/after/NAMESPACE.NAME` | a command that is owed to quiesced tasks, also by the next agent |
//! | `backups/restores/RUN/ID` | a [`stage`]: an unfinished restore, the scratch volume of a verification, or the copy of an instant. Each start of the agent has another `RUN` |

mod commands;
mod holes;
mod instant;
mod restore;
mod save;
mod save_instant;
mod stage;
mod survey;

use std::path::PathBuf;
use std::sync::Arc;

use meros_agent_containers::containerizer::Privileges;
use meros_restic::{Found, Order, Restic, Work};
use meros_runtime::tls::token::Digest;
use meros_volumes::{Home, Reference};
use serde_json::{Value, json};

use super::state::Volumes;

pub use self::commands::{Exec, Tasks};
pub(super) use self::instant::Writers;
pub(super) use self::survey::Survey;

impl Volumes {
    /// The caller may act as root of this host. Dropping it ends the work.
    pub async fn work_on_backup(
        self: &Arc<Self>,
        Order { repository, work }: Order,
        hostname: &str,
        tasks: &impl Tasks,
    ) -> Result<Value, String> {
        let mut restic = Restic::new(repository, &self.of_backups("cache")).await?;
        if let Some(ids) = Privileges::get().subordinate_ids() {
            restic = restic.prepared_by(move |command| ids.run_inside(command));
        }
        self.make_key().await?;
        Ok(match work {
            Work::Save { volume, grant, is_confined, backup, policy } => {
                let reference = Reference::parse(&volume, [("grant", &*grant)])?;
                json!(self.save(restic, reference, is_confined, *backup, policy, tasks).await?)
            }
            Work::Group { namespace, volumes } => {
                json!(self.group_by_writers(&namespace, volumes).await?)
            }
            Work::SaveInstant { sources, is_confined, backup } => {
                json!(
                    Box::pin(self.save_instant(restic, sources, is_confined, &backup, tasks))
                        .await?
                )
            }
            Work::Check => restic.check().await.map(|()| Value::Null)?,
            Work::TryRestore { volume } => json!(self.try_restore(&restic, &volume).await?),
            Work::List => {
                let disk = Digest::of(self.key.wait().await).to_string();
                let by = Home { hostname: hostname.to_owned(), disk, ..Home::default() };
                json!(Found { by, snapshots: restic.snapshots().await? })
            }
            Work::Restore { snapshot, volume, id } => {
                self.restore(&restic, &snapshot, volume, id).await.map(|()| Value::Null)?
            }
        })
    }

    /// Ends what an earlier agent has left unfinished.
    pub async fn recover_backups(&self, tasks: &impl Tasks) {
        tokio::join!(self.run_owed_commands(tasks), self.sweep_stages());
    }

    fn of_backups(&self, name: &str) -> PathBuf {
        self.folder.path.join("backups").join(name)
    }
}
