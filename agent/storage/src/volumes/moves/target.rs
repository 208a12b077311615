//! Receives a volume from another agent.

use std::io::BufReader;
use std::sync::Arc;
use std::{fs, io};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use meros_agent_containers::fetcher::rights;
use meros_agent_containers::transfer::{PIECE_BYTES, Reader, Writer};
use meros_archive::changes::{is_broken, receive};
use meros_link::volumes::move_report::Progress;
use meros_link::volumes::{Move, Ticket, Volume};
use meros_proto::recordio;
use meros_runtime::private;
use meros_runtime::spawn::spawn;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::sleep;
use tracing::info;

use super::exchange::{HEARTBEAT_INTERVAL, PIECES_QUEUED, open_tree};
use crate::volumes::folder::Record;
use crate::volumes::state::Volumes;

/// For the tickets that the leader is checking. Anybody can show one.
static CHECKS: Semaphore = Semaphore::const_new(4);

impl Volumes {
    /// Returns the answer's body once the leader has accepted the ticket.
    pub async fn receive(
        self: &Arc<Self>,
        ticket: Ticket,
        mut body: BoxStream<'static, Bytes>,
    ) -> Result<mpsc::Receiver<Bytes>, String> {
        let check = CHECKS.acquire().await;
        self.make_key().await?;
        let id = self.leader.attend(&ticket).await?.copy;
        drop(check);
        let ((orders, input), (output, answer)) = (mpsc::channel(PIECES_QUEUED), mpsc::channel(1));
        let (own, heartbeats, (fail, failed)) =
            (Arc::clone(self), output.clone(), oneshot::channel());
        // A task of its own, so that the folder stays locked until its thread has ended.
        spawn(async move {
            if own.alone_in(&id, own.take_copy(&ticket, input, output)).await.is_none() {
                let _ = fail.send(());
            }
        });
        spawn(async move {
            let reading = async {
                while let Some(piece) = body.next().await {
                    // It fails while a failure is being reported.
                    let _ = orders.send(piece).await;
                }
            };
            let beating = async {
                while heartbeats.send(record(Bytes::new())).await.is_ok() {
                    sleep(HEARTBEAT_INTERVAL).await;
                }
            };
            tokio::select! {
                () = reading => {}
                () = beating => {}
                Ok(()) = failed => {}
            }
        });
        Ok(answer)
    }

    /// `None`: the leader has heard of no result, so the source has to connect again.
    async fn take_copy(
        &self,
        ticket: &Ticket,
        input: mpsc::Receiver<Bytes>,
        output: mpsc::Sender<Bytes>,
    ) -> Option<()> {
        // While this waited, the copy may have been deleted, or have become the volume.
        let Move { volume, copy, round, history, .. } = self.leader.attend(ticket).await.ok()?;
        let copy = Volume { id: copy, ..volume? };
        let (folder, stored) = (self.folder.clone(), Record::of(&copy));
        let arrival = self.arrival(None);
        let write = move || {
            let stored = stored.map_err(io::Error::other)?;
            // Restored masters may repeat a move that has ended.
            if folder.copy(&stored.id)?.is_some_and(|(_, it)| !it.is_unused || it.is_retired) {
                return Err(io::Error::other("the target has had this copy as the volume already"));
            }
            let data = folder.data(&stored.id);
            private::make_folder(&data.with_file_name(""))?;
            fs::create_dir_all(&data)?;
            let tree = open_tree(&data, output.clone())?;
            let mut input = BufReader::with_capacity(PIECE_BYTES, arrival.limit(Reader::of(input)));
            receive(tree, &mut input, &mut Writer(output, record))?;
            folder.note_arrival(&stored, serde_json::from_str(&history).unwrap_or_default())?;
            folder.write(&stored)
        };
        let progress = match rights::with(&None, write).await {
            Ok(()) => Progress::Completed(round),
            Err(error) if is_broken(&error) => return None,
            Err(error) => Progress::Failed(error.to_string()),
        };
        info!(namespace = copy.namespace, name = copy.name, ?progress, "received a volume");
        self.leader.report(&copy, progress).await.ok()
    }
}

fn record(bytes: Bytes) -> Bytes {
    recordio::encode_record(&bytes)
}
