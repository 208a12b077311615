//! Stores that get an image from each other, and from peers that misbehave.

use std::sync::{Arc, Mutex};

use futures_util::future::{BoxFuture, join_all};
use meros_runtime::client::role::{Peer, RoleClient};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::servers::{Call, Front, Message, Registry};
use super::{assert_contains, id_of, pull, store};
use crate::peers::{LAST_HEADER, Peers, Piece, Question, Source, TICKET_HEADER, Tracker};
use crate::test_images::{TestStore, request};
use crate::{Credentials, PullRequest};

/// Several pieces.
const LAYER_BYTES: usize = 9 << 20;

#[derive(Debug, Clone, Copy)]
enum Manner {
    Honest,
    Silent,
    Forging,
    /// After the first piece of a part.
    Dying,
}

/// Names the last agent that has asked for the same key, and isn't avoided.
#[derive(Debug, Clone, Default)]
struct Chain(Arc<Mutex<Vec<(String, Source)>>>);

#[derive(Debug)]
struct Link(Chain, String);

impl Tracker for Link {
    fn locate(&self, question: Question) -> BoxFuture<'_, Result<Option<Source>, String>> {
        let (Question { key, ticket, avoided }, mut all) = (question, self.0.0.lock().unwrap());
        let earlier = all.iter().take_while(|it| it.1.ticket != ticket);
        let chosen = earlier.filter(|it| it.0 == key && !avoided.contains(&it.1.agent)).last();
        let source = chosen.map(|it| it.1.clone());
        let (agent, address) = (self.1.clone(), self.1.clone());
        all.push((key, Source { agent, peer: Peer::Unverified, address, ticket }));
        Box::pin(async { Ok(source) })
    }
}

impl Chain {
    async fn agent(&self, manner: Manner) -> (TestStore, Peers) {
        self.agent_with_headroom(manner, 0.0).await
    }

    async fn agent_with_headroom(&self, manner: Manner, headroom: f64) -> (TestStore, Peers) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let link = Link(self.clone(), listener.local_addr().unwrap().to_string());
        let client = RoleClient::new(tokio::sync::watch::channel(None).1);
        let peers = Peers::new(Box::new(link), client);
        let own = peers.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, own.clone(), manner));
            }
        });
        (store(|it| (it.peers, it.disk_headroom) = (peers.clone(), headroom)), peers)
    }
}

async fn answer(stream: TcpStream, peers: Peers, manner: Manner) -> Option<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut head).await.ok()? > 2 {}
    let after = |text: &str| head.split_once(text)?.1.split_whitespace().next();
    let (ticket, offset) = (after(&format!("{TICKET_HEADER}:"))?, after("offset=")?.parse().ok()?);
    let Piece { mut bytes, is_last } = peers.piece(ticket, offset).await?;
    match manner {
        Manner::Silent => std::future::pending().await,
        Manner::Dying if offset > 0 => return None,
        Manner::Forging => bytes.iter_mut().skip(700).take(1).for_each(|it| *it ^= 1),
        _ => {}
    }
    let end = if is_last { format!("{LAST_HEADER}: 1\r\n") } else { String::new() };
    let length = bytes.len();
    let head =
        format!("HTTP/1.1 200 OK\r\n{end}connection: close\r\ncontent-length: {length}\r\n\r\n");
    stream.write_all(&[head.as_bytes(), &bytes].concat()).await.ok()
}

/// Of manifests and of blobs, since the last call.
fn gets(front: &Front) -> [usize; 2] {
    let lines = front.take_lines();
    ["/manifests/", "/blobs/"]
        .map(|kind| lines.iter().filter(|it| it.starts_with("GET") && it.contains(kind)).count())
}

fn received(peers: &Peers) -> u64 {
    peers.numbers()[1].1
}

#[tokio::test]
async fn five_stores_at_once_get_each_part_from_the_registry_once() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[LAYER_BYTES]);
    let (front, chain) = (registry.front(Call::forward), Chain::default());
    let agents = join_all([Manner::Honest; 5].map(|it| chain.agent(it))).await;
    let name = format!("{}/a", front.host);
    assert_eq!(join_all(agents.iter().map(|it| pull(&it.0, &name))).await, ["one"; 5]);
    assert_eq!(gets(&front), [2, 3]);
}

#[tokio::test]
async fn the_registry_makes_up_for_a_peer_that_is_silent_dies_or_forges() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[LAYER_BYTES, LAYER_BYTES + 1]);
    for manner in [Manner::Silent, Manner::Dying, Manner::Forging] {
        let (front, chain) = (registry.front(Call::forward), Chain::default());
        let ((first, _), (second, _)) =
            (chain.agent(manner).await, chain.agent(Manner::Honest).await);
        let name = format!("{}/a", front.host);
        assert_eq!(
            [pull(&first, &name).await, pull(&second, &name).await],
            ["one"; 2],
            "{manner:?}"
        );
        let has_resumed = front.take().iter().any(|it| !it.header("range").is_empty());
        assert_eq!(has_resumed, matches!(manner, Manner::Dying), "{manner:?}");
    }
}

#[tokio::test]
async fn pruning_frees_what_was_kept_for_peers() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    let (front, chain) = (registry.front(Call::forward), Chain::default());
    let ((first, _), (second, peers)) =
        (chain.agent(Manner::Honest).await, chain.agent(Manner::Honest).await);
    let name = format!("{}/a", front.host);
    assert_eq!(pull(&first, &name).await, "one");
    first.store.prune(Vec::new()).await.unwrap();
    assert_eq!((pull(&second, &name).await.as_str(), received(&peers)), ("one", 0));
}

#[tokio::test]
async fn an_agent_that_is_short_of_disk_keeps_nothing_for_others() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    let (front, chain) = (registry.front(Call::forward), Chain::default());
    let (first, _) = chain.agent_with_headroom(Manner::Honest, 1.0).await;
    let (second, peers) = chain.agent(Manner::Honest).await;
    let name = format!("{}/a", front.host);
    assert_eq!(pull(&first, &name).await, "one");
    assert_eq!((pull(&second, &name).await.as_str(), received(&peers)), ("one", 0));
}

#[tokio::test]
async fn a_private_image_reaches_only_those_with_its_login() {
    let Some(registry) = Registry::start() else { return };
    registry.push("private", "secret", &[]);
    // `copied` has the manifest of `private`, as anybody could write it, but none of its blobs.
    let front = registry.front(|call| match (call.has("/copied/"), call.has("/blobs/")) {
        (true, true) => Message::status("404 No"),
        (true, false) => call.rewritten("/copied/", "/private/").forward(),
        _ if call.authorization().is_empty() => {
            Message::status("401 No").with("www-authenticate", "Basic realm=\"test\"")
        }
        _ => call.forward(),
    });
    let (chain, name) = (Chain::default(), format!("{}/private", front.host));
    let ((first, _), (second, peers)) =
        (chain.agent(Manner::Honest).await, chain.agent(Manner::Honest).await);
    let login = json!({"auths": {&front.host: {"username": "ann", "password": "a"}}});
    let with_login =
        PullRequest { credentials: Credentials::parse(&login.to_string()).ok(), ..request(&name) };
    assert_eq!(id_of(&first, &with_login).await, "secret");

    assert_contains(&pull(&second, &name).await, "needs credentials");
    assert_contains(&pull(&second, &format!("{}/copied", front.host)).await, "pull the image");
    assert_eq!(received(&peers), 0);

    let (third, _) = chain.agent(Manner::Honest).await;
    front.take();
    assert_eq!(id_of(&third, &with_login).await, "secret");
    assert_eq!(gets(&front), [2, 0], "no peer offers its manifests");
}
