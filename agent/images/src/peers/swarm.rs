//! What one pull gets from other agents, and when it gives up on them.
//!
//! If a peer is dead or slow, the download goes on at that peer's own source. After three such
//! peers, or without a leading master, the pull uses only the registry.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use meros_runtime::client::role;
use meros_runtime::sync::lock;
use rustix::fs::{MemfdFlags, memfd_create};
use tokio::time::{Instant, timeout};
use tracing::{debug, info};

use super::shelf::{GROWTH_WAIT, PIECE_BYTES_MAX};
use super::{
    Key, LAST_HEADER, Member, Offer, PIECES_PATH, Peers, Piece, Question, Source, TICKET_HEADER,
};
use crate::digest::Digest;

const TRACKER_WAIT: Duration = Duration::from_secs(2);
/// For an answer to begin, and again for its piece: a peer that is slower than that is left.
const ANSWER_WAIT: Duration = GROWTH_WAIT.saturating_add(Duration::from_secs(2));
/// A peer that gets nothing for so long may have a worse way to the registry than this agent.
const STALL_MAX: Duration = Duration::from_secs(10);
/// After so many have failed it, a pull asks only the registry.
const FAILED_PEERS_MAX: usize = 3;
const DOCUMENT_BYTES_MAX: usize = 64 << 10;

/// The default asks nobody and offers nothing.
#[derive(Default)]
pub(crate) struct Swarm {
    member: Option<Arc<Member>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    failed: BTreeSet<String>,
    has_given_up: bool,
    has_received: bool,
    /// The tickets of its layers.
    offered: Vec<String>,
}

/// The leader wasn't asked, or has refused.
struct Unanswered;

/// Reads one part, from one peer after the other.
pub(crate) struct Reader<'a> {
    swarm: &'a Swarm,
    key: &'a Key,
    source: Option<Source>,
    /// When the source last had something.
    progressed: Instant,
    /// The leader names this agent to others that ask for the part.
    is_announced: bool,
}

impl Swarm {
    pub(crate) fn new(peers: &Peers) -> Self {
        Self { member: peers.0.clone(), state: Mutex::default() }
    }

    pub(crate) fn is_member(&self) -> bool {
        self.member.is_some()
    }

    /// Call it before [`Self::reader`], which makes this agent known as a source.
    pub(crate) fn offer(&self, key: &Key, file: File) -> Option<Offer> {
        let member = self.member.as_ref()?;
        lock(&self.state).offered.push(member.ticket(key));
        Some(member.shelf.offer(member.ticket(key), file))
    }

    pub(crate) fn reader<'a>(&'a self, key: &'a Key) -> Reader<'a> {
        Reader { swarm: self, key, source: None, progressed: Instant::now(), is_announced: false }
    }

    /// A verified manifest or configuration: from a peer, or else from the `registry`.
    pub(crate) async fn document(
        &self,
        key: &Key,
        digest: &Digest,
        registry: impl Future<Output = io::Result<Vec<u8>>>,
    ) -> io::Result<Vec<u8>> {
        let Some(member) = &self.member else { return registry.await };
        let mut file = File::from(memfd_create("document", MemfdFlags::CLOEXEC)?);
        let offer = member.shelf.offer(member.ticket(key), file.try_clone()?);
        let bytes = match self.reader(key).next(0).await {
            Some(piece) if Digest::of(&piece.bytes) == *digest => piece.bytes,
            _ => registry.await?,
        };
        // Larger ones would take much memory. Each agent gets them from the registry.
        if bytes.len() <= DOCUMENT_BYTES_MAX {
            file.write_all(&bytes)?;
            offer.complete(bytes.len() as u64);
        }
        Ok(bytes)
    }

    /// A layer has turned out wrong, so the pull offers its layers no longer. Returns whether a peer may be to
    /// blame, and then asks none again.
    pub(crate) fn withdraw(&self) -> bool {
        let mut state = lock(&self.state);
        let offered = std::mem::take(&mut state.offered);
        self.member.iter().for_each(|it| it.shelf.withdraw(&offered));
        state.has_given_up |= state.has_received;
        std::mem::take(&mut state.has_received)
    }

    async fn locate(&self, member: &Member, key: &Key) -> Result<Option<Source>, Unanswered> {
        let avoided = {
            let state = lock(&self.state);
            if state.has_given_up {
                return Err(Unanswered);
            }
            Vec::from_iter(state.failed.iter().cloned())
        };
        let question =
            Question { key: key.as_str().to_owned(), ticket: member.ticket(key), avoided };
        let located = timeout(TRACKER_WAIT, member.tracker.locate(question)).await;
        located.unwrap_or_else(|_| Err("it doesn't answer".to_owned())).map_err(|why| {
            debug!(why, "the leading master names no agents that have the image");
            lock(&self.state).has_given_up = true;
            Unanswered
        })
    }

    fn note_failure(&self, source: Source, why: &str) {
        let mut state = lock(&self.state);
        info!(agent = source.agent, why, "a part of an image doesn't come from this agent");
        state.failed.insert(source.agent);
        state.has_given_up |= state.failed.len() >= FAILED_PEERS_MAX;
    }
}

impl Reader<'_> {
    /// The unverified bytes from `offset` on. `None`: the registry has to send the rest.
    pub(crate) async fn next(&mut self, offset: u64) -> Option<Piece> {
        let member = self.swarm.member.as_deref()?;
        loop {
            let source = match self.source.take() {
                Some(source) => source,
                None => {
                    let source = self.locate(member).await?;
                    self.progressed = Instant::now();
                    let has_failed = lock(&self.swarm.state).failed.contains(&source.agent);
                    (!has_failed).then_some(source)?
                }
            };
            match ask(member, &source, offset).await {
                Ok(piece) if piece.is_last || !piece.bytes.is_empty() => {
                    member.bytes_received.fetch_add(piece.bytes.len() as u64, Ordering::Relaxed);
                    lock(&self.swarm.state).has_received = true;
                    (self.source, self.progressed) = (Some(source), Instant::now());
                    return Some(piece);
                }
                Ok(_) if self.progressed.elapsed() < STALL_MAX => self.source = Some(source),
                Ok(_) => self.swarm.note_failure(source, "its own download stalls"),
                Err(why) => self.swarm.note_failure(source, &why),
            }
        }
    }

    /// A part for which no agent will ask doesn't stay on the disk.
    async fn locate(&mut self, member: &Member) -> Option<Source> {
        let located = self.swarm.locate(member, self.key).await;
        self.is_announced |= located.is_ok();
        if !self.is_announced {
            member.shelf.withdraw(&[member.ticket(self.key)]);
        }
        located.ok()?
    }
}

async fn ask(member: &Member, source: &Source, offset: u64) -> Result<Piece, String> {
    let request = http::Request::get(format!("{PIECES_PATH}?offset={offset}"));
    let request = request.header(TICKET_HEADER, &source.ticket).body(role::whole(""));
    let sent =
        member.client.send(&source.peer, &source.address, request.map_err(|it| it.to_string())?);
    let answer = timeout(ANSWER_WAIT, sent).await.map_err(|_| "it doesn't answer")?;
    let answer = answer.map_err(|error| error.to_string())?;
    if answer.status() != StatusCode::OK {
        return Err(format!("it answers {}", answer.status()));
    }
    let is_last = answer.headers().contains_key(LAST_HEADER);
    let body = Limited::new(answer.into_body(), PIECE_BYTES_MAX as usize).collect();
    let body = timeout(ANSWER_WAIT, body).await.map_err(|_| "it is slow")?;
    Ok(Piece { bytes: body.map_err(|error| error.to_string())?.to_bytes().into(), is_last })
}
