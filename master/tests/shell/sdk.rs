//! The state store and leader election, used through the SDK.

use std::time::Duration;

use meros_sdk::election::{Election, Leader};
use meros_sdk::state::{Expect, Masters, StateError, Transaction, contract};
use meros_test_kit::PATIENCE;

use crate::master::TestMaster;

fn store(master: &TestMaster) -> Masters {
    Masters::new(&[master.address.to_string()], "test", None).expect("an address")
}

#[tokio::test]
async fn the_masters_store_passes_the_contract() {
    let master = TestMaster::start().await;
    let store = store(&master);
    let checked = tokio::task::spawn_blocking(move || contract::check(&store));
    checked.await.expect("it keeps every rule");
    master.stop().await;
}

#[tokio::test]
async fn writes_of_a_replaced_leader_are_rejected() {
    let master = TestMaster::start().await;
    let store = store(&master);
    // The first leader never renews its lease.
    let ttl = Duration::from_secs(1);
    let office = Transaction::new().put_expecting("office", "first", Expect::Absent);
    let lease = store.begin_lease(ttl, office).await.expect("nobody leads");
    let first = store.under(lease);
    first.commit(Transaction::new().put("k", "by the first")).await.expect("it leads");

    let election = Election::new(store.clone(), "office", ttl);
    let mut seen = Vec::new();
    let campaign = election.campaign("second", |leader| seen.push(leader.cloned()));
    let second = tokio::time::timeout(PATIENCE, campaign).await.expect("in time");
    let second = second.expect("it is elected");
    assert_eq!(seen[0].as_ref().map(|leader| &*leader.name), Some("first"));
    assert!(second.token() > lease.id, "later leaders have greater tokens");
    second.store().commit(Transaction::new().put("k", "by the second")).await.expect("it leads");
    let late = first.commit(Transaction::new().put("k", "too late")).await;
    assert!(matches!(late, Err(StateError::LeaseEnded(_))), "{late:?}");
    let (row, _) = store.get("k").await.expect("it answers");
    assert_eq!(row.expect("it is there").value, "by the second");

    // Longer than the lease's time to live.
    tokio::time::sleep(2 * ttl).await;
    assert!(!second.lost().is_cancelled() && second.holds().await);
    second.resign().await.expect("the master answers");
    master.stop().await;
}

#[tokio::test]
async fn a_leader_that_resigns_has_not_lost_its_lease_however_late_the_answer_is() {
    let master = TestMaster::start().await;
    let (store, ttl) = (store(&master), Duration::from_secs(3));
    let election = Election::new(store.clone(), "office", ttl);
    let leadership = election.campaign("first", |_| {}).await.expect("nobody leads");
    let (lost, id) = (leadership.lost().clone(), leadership.token());
    let mut resigning = Box::pin(leadership.resign());
    _ = tokio::time::timeout(Duration::ZERO, &mut resigning).await;
    // The request may have ended it already.
    _ = store.end_lease(meros_sdk::state::Lease { id, ttl }).await;
    // A renewal would be due meanwhile.
    tokio::time::sleep(ttl / 2).await;
    assert!(!lost.is_cancelled());
    master.stop().await;
}

#[tokio::test]
async fn a_waiting_candidate_leads_as_soon_as_the_leader_resigns() {
    let master = TestMaster::start().await;
    // The test must not depend on a lease's expiry.
    let election = Election::new(store(&master), "office", 10 * PATIENCE);
    let first = election.campaign("first", |_| {}).await.expect("nobody leads");
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    let second = tokio::spawn(async move {
        let report = |leader: Option<&Leader>| {
            // The test reads only the first value.
            let _ = sender.send(leader.map(|leader| leader.name.clone()));
        };
        election.campaign("second", report).await
    });
    assert_eq!(receiver.recv().await.flatten().as_deref(), Some("first"));
    first.resign().await.expect("the master answers");
    let second = tokio::time::timeout(PATIENCE, second).await.expect("in time");
    drop(second.expect("no panic").expect("it is elected"));
    master.stop().await;
}
