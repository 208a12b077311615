//! Waits at other masters for the leader's successor. See [`meros_proto::succession`].

use std::time::Duration;

use futures_util::future::select_all;
use meros_proto::succession::{ANSWER_TIMEOUT, PAUSE, TERM_HEADER, is_later, path_after};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tower::ServiceExt;

use super::Dialling;

/// After an election all agents connect to the new leader. These connections come later.
const START_DELAY: Duration = Duration::from_secs(2);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns when one of `members` knows the leader of a later term than `term`, in which `leader` leads.
pub(super) async fn replaced(
    leader: &str,
    term: u64,
    mut members: watch::Receiver<Vec<String>>,
    dialling: &Dialling,
) {
    sleep(START_DELAY).await;
    loop {
        let shares = shares(&members.borrow_and_update(), leader);
        let waits = shares.iter().map(|masters| Box::pin(wait_at_one_of(masters, term, dialling)));
        tokio::select! {
            _ = async { select_all(waits).await }, if !shares.is_empty() => return,
            Ok(()) = members.changed() => {}
            else => std::future::pending().await,
        }
    }
}

/// Divides the other masters into pairs, so that every majority has a master that is asked: one of
/// three, two of five. The designated successor, which is first, is asked last.
fn shares(members: &[String], leader: &str) -> Vec<Vec<String>> {
    let others = Vec::from_iter(members.iter().rev().filter(|it| *it != leader).cloned());
    // A leader that was reached by another name is among them. Then all are asked.
    let size = if others.len() == members.len() { 1 } else { 2 };
    others.chunks(size).map(<[String]>::to_vec).collect()
}

/// Stays with a master for as long as it answers.
async fn wait_at_one_of(masters: &[String], term: u64, dialling: &Dialling) {
    for master in masters.iter().cycle() {
        if let Ok(channel) = dialling.connect(master, CONNECT_TIMEOUT).await
            && wait_at(channel, term).await.is_some()
        {
            return;
        }
        sleep(PAUSE).await;
    }
}

/// `None`: the master has stopped answering, or knows no leader.
async fn wait_at(channel: Channel, term: u64) -> Option<()> {
    loop {
        let request = http::Request::get(path_after(term)).body(tonic::body::Body::empty()).ok()?;
        let answer = timeout(ANSWER_TIMEOUT, channel.clone().oneshot(request)).await.ok()?.ok()?;
        if is_later(answer.headers().get(TERM_HEADER)?.to_str().ok(), term) {
            return Some(());
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_other_masters_are_asked_at_a_time() {
        for (members, leader, expected) in [
            ("a", "a", ""),
            ("a b c", "a", "c,b"),
            ("a b c d e", "b", "e,d c,a"),
            ("a b c d", "d", "c,b a"),
            ("a b c", "a.example", "c b a"),
        ] {
            let members = Vec::from_iter(members.split(' ').map(str::to_owned));
            let found = Vec::from_iter(shares(&members, leader).iter().map(|it| it.join(",")));
            assert_eq!(found.join(" "), expected, "{members:?} led by {leader}");
        }
    }
}
