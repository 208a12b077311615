//! Sends the volumes that the leader wants elsewhere.
//!
//! The tasks get their grace period, and end with `REASON_AGENT_DRAINING`. A running backup delays
//! their stop, and a running export delays their start. The rate isn't limited.
//!
//! In a drain, a task that fails during the copy starts again only on the new agent. If a
//! disruption budget keeps one of the volume's tasks running, the move waits for the drain's
//! deadline, or for `meros volume move` to the same agent.

use std::collections::HashMap;
use std::convert::identity;
use std::io::{self, BufWriter};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use http::{Request, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt, Limited, StreamBody};
use meros_agent_containers::fetcher::rights;
use meros_agent_containers::transfer::{Reader, Writer};
use meros_archive::changes::{Sender, is_broken};
use meros_images::Seed;
use meros_link::volumes::move_report::Progress;
use meros_link::volumes::{Move, Target, Ticket, Volume};
use meros_proto::ids::AgentId;
use meros_proto::recordio::Decoder;
use meros_runtime::client::role::{Answer, Peer, RoleClient, pieces};
use meros_runtime::spawn::spawn;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

use super::exchange::{MOVE_MEDIA_TYPE, PIECES_QUEUED, TICKET_HEADER, open_tree};
use crate::volumes::folder::{Folder, Record};
use crate::volumes::leader::name_of;
use crate::volumes::state::Volumes;

/// A move is cancelled when its target hasn't answered for this long, or after that many connections.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const ATTEMPTS_MAX: usize = 100;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// While the tasks run, a round is followed by another if it took this long and sent this much.
const LONG_ROUND: (Duration, u64) = (Duration::from_secs(60), 256 << 20);
const EARLY_ROUNDS_MAX: usize = 3;
/// The sender has a lower limit.
const ANSWER_BYTES_MAX: usize = 2 << 30;
const PIECE_BYTES: usize = 128 << 10;

/// For the rounds while tasks run.
static TURNS: Semaphore = Semaphore::const_new(4);

/// One move.
struct Departure {
    volumes: Arc<Volumes>,
    client: RoleClient,
    volume: Volume,
    /// The same with the id that it has on the target.
    copy: Volume,
}

enum Setback {
    /// Another connection may succeed.
    Passing(String),
    Final(String),
}

impl Volumes {
    /// Keeps a task for each move among the duties.
    pub(in crate::volumes) async fn send_moving(self: &Arc<Self>, client: RoleClient) {
        let (mut duties, mut running) = (self.leader.duties.subscribe(), HashMap::new());
        loop {
            let moves = duties.borrow_and_update().moves.clone();
            running.retain(|id, _| moves.iter().any(|it| it.copy == *id));
            for Move { volume, copy: id, .. } in moves {
                running.entry(id.clone()).or_insert_with(|| {
                    let (volumes, client, volume) =
                        (Arc::clone(self), client.clone(), volume.unwrap_or_default());
                    let copy = Volume { id, spec: String::new(), ..volume.clone() };
                    AbortOnDropHandle::new(spawn(Departure { volumes, client, volume, copy }.run()))
                });
            }
            if duties.changed().await.is_err() {
                return;
            }
        }
    }
}

impl Departure {
    /// It is dropped when the move has ended.
    async fn run(self) {
        let (mut last_heard, mut attempts) = (Instant::now(), 0);
        let reason = loop {
            attempts += 1;
            match self.attempt(&mut last_heard).await {
                Setback::Passing(_)
                    if last_heard.elapsed() < SILENCE_MAX && attempts < ATTEMPTS_MAX =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                Setback::Passing(why) | Setback::Final(why) => break why,
            }
        };
        info!(
            namespace = self.copy.namespace,
            name = self.copy.name,
            reason,
            "cancel a volume's move"
        );
        while self
            .volumes
            .leader
            .report(&self.copy, Progress::Failed(reason.clone()))
            .await
            .is_err()
        {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns only if it fails. The target keeps the connection until the switch.
    async fn attempt(&self, last_heard: &mut Instant) -> Setback {
        let (output, body) = mpsc::channel(PIECES_QUEUED);
        let (answers, input) = mpsc::channel(PIECES_QUEUED);
        let mut answer = match self.connect(body).await {
            Ok(answer) => pieces(answer.into_body()),
            Err(setback) => return setback,
        };
        let listening = async {
            let mut records = Decoder::new(ANSWER_BYTES_MAX);
            while let Ok(Some(Ok(piece))) = timeout(SILENCE_MAX, answer.next()).await {
                *last_heard = Instant::now();
                records.push(&piece);
                loop {
                    match records.next() {
                        Ok(Some(heartbeat)) if heartbeat.is_empty() => {}
                        // It fails if the sender has.
                        Ok(Some(record)) => _ = answers.send(record).await,
                        Ok(None) => break,
                        Err(_) => return,
                    }
                }
            }
        };
        tokio::select! {
            () = listening => Setback::Passing("the target has stopped answering".to_owned()),
            Err(error) = self.send(input, output.clone()) => match is_broken(&error) {
                true => Setback::Passing(error.to_string()),
                false => Setback::Final(error.to_string()),
            },
        }
    }

    async fn connect(&self, body: mpsc::Receiver<Bytes>) -> Result<Answer, Setback> {
        let secret = uuid::Uuid::new_v4().simple().to_string();
        let ticket = Ticket { agent: None, copy: Some(self.copy.clone()), secret };
        let Target { id, address, has_tls } =
            self.volumes.leader.depart(&ticket).await.map_err(Setback::Passing)?;
        let id = AgentId::parse(&id).map_err(|it| Setback::Final(it.to_string()))?;
        let peer = if has_tls { Peer::Agent(id) } else { Peer::Unverified };
        let Volume { id, namespace, name, .. } = &self.copy;
        let frames = ReceiverStream::new(body).map(|piece| Ok(Frame::data(piece)));
        let request =
            Request::post(format!("/volumes/incoming?namespace={namespace}&name={name}&copy={id}"))
                .header("content-type", MOVE_MEDIA_TYPE)
                .header(TICKET_HEADER, ticket.secret)
                .body(StreamBody::new(frames).boxed_unsync())
                .map_err(|it| Setback::Final(it.to_string()))?;
        let about = |what: &dyn std::fmt::Display| format!("the target at {address}: {what}");
        let answered = async {
            let answer = self.client.send(&peer, &address, request).await;
            let answer = answer.map_err(|it| Setback::Passing(about(&it)))?;
            match answer.status() {
                StatusCode::OK => Ok(answer),
                status => {
                    let text = Limited::new(answer.into_body(), 4 << 10).collect().await;
                    let text = text.map(|it| it.to_bytes()).unwrap_or_default();
                    let text = format!("{status} {}", String::from_utf8_lossy(&text));
                    Err(Setback::Passing(about(&text)))
                }
            }
        };
        timeout(SILENCE_MAX, answered).await.map_err(|_| Setback::Passing(about(&"no answer")))?
    }

    async fn send(
        &self,
        input: mpsc::Receiver<Bytes>,
        output: mpsc::Sender<Bytes>,
    ) -> io::Result<()> {
        let (folder, id) =
            (self.volumes.folder.clone(), Record::of(&self.volume).map_err(io::Error::other)?.id);
        let is_urgent = self.current().is_stopped;
        let turn = if is_urgent { None } else { TURNS.acquire().await.ok() };
        let copy_early = move || {
            let (_turn, tree) = (turn, open_tree(&movable_data(&folder, &id)?, output.clone())?);
            let output = BufWriter::with_capacity(PIECE_BYTES, Writer(output, identity));
            let mut sender = Sender::begin(tree, Box::new(Reader::of(input)), Box::new(output))?;
            for _ in (0..EARLY_ROUNDS_MAX).filter(|_| !is_urgent) {
                let began = Instant::now();
                if sender.send_round()? < LONG_ROUND.1 || began.elapsed() < LONG_ROUND.0 {
                    break;
                }
            }
            Ok(sender)
        };
        let sender = rights::with(&None, copy_early).await?;
        // The tasks have to outlast a backup, which may have quiesced them.
        let _turn = self.volumes.backup_turn(&name_of(&self.volume)).await;
        self.report_readiness_until(|it| it.is_frozen).await;
        let (record, copy) =
            (Record::of(&self.volume).map_err(io::Error::other)?, self.copy.id.clone());
        let seal =
            self.volumes.folder.run(move |it| it.update(&record, |it| it.sealed_for = Some(copy)));
        // The disk may be full. Without the seal, restored masters ask an operator.
        let _ = seal.await;
        rights::with(&None, || sender.finish()).await?;
        self.report_readiness_until(|_| false).await;
        Ok(())
    }

    /// Each report lets the leader take the next step, which may have waited for a claim or another volume.
    async fn report_readiness_until(&self, is_over: fn(&Move) -> bool) {
        let (leader, mut duties) = (&self.volumes.leader, self.volumes.leader.duties.subscribe());
        while !is_over(&self.current()) {
            // A failed one is repeated with the next duties, whose sender outlives this.
            let _ = leader.report(&self.copy, Progress::Ready(true)).await;
            let _ = duties.changed().await;
        }
    }

    fn current(&self) -> Move {
        let duties = self.volumes.leader.duties.borrow();
        duties.moves.iter().find(|it| it.copy == self.copy.id).cloned().unwrap_or_default()
    }
}

fn movable_data(folder: &Folder, id: &str) -> io::Result<PathBuf> {
    let data = folder.data(id);
    let why = match folder.read(id)? {
        None => "its data is missing on this agent",
        Some(it) if it.is_adopted => {
            "its data is in a volume of Docker: export and import it instead"
        }
        Some(_) if Seed::is_due(&data)? => "it has no data yet",
        Some(_) => return Ok(data),
    };
    Err(io::Error::other(why))
}
