//! The state store's gRPC API.

use std::time::Duration;

use meros_proto::state::commit_response::Result as Outcome;
use meros_proto::state::state_store_client::StateStoreClient;
use meros_proto::state::{
    Change, CommitRequest, Conflict, EndLeaseRequest, GetRequest, KeepAliveRequest, ListRequest,
    Put, WatchRequest, change, commit_request,
};
use meros_test_kit::PATIENCE;
use tonic::Code;
use tonic::transport::Channel;

use crate::master::TestMaster;

async fn client(master: &TestMaster) -> StateStoreClient<Channel> {
    let url = format!("http://{}", master.address);
    let channel = Channel::from_shared(url).expect("a URI").connect().await;
    StateStoreClient::new(channel.expect("it listens"))
}

fn put(key: &str, value: &str, lease: Option<commit_request::Lease>) -> CommitRequest {
    let leased = matches!(lease, Some(commit_request::Lease::BeginMs(_)));
    let action = change::Action::Put(Put { value: value.to_owned().into(), leased });
    let change = Change { key: key.to_owned(), action: Some(action), expect: None };
    let namespace = "test".to_owned();
    CommitRequest { namespace, lease, changes: vec![change], ..CommitRequest::default() }
}

async fn commit(client: &mut StateStoreClient<Channel>, request: CommitRequest) -> Outcome {
    let answer = client.commit(request).await.expect("it is carried out").into_inner();
    answer.result.expect("it says what came of it")
}

#[tokio::test]
async fn rows_are_written_read_listed_and_watched() {
    let master = TestMaster::start().await;
    let mut client = client(&master).await;
    let namespace = || "test".to_owned();
    let watch = WatchRequest { namespace: namespace(), prefix: "a".to_owned(), after: 0 };
    let mut changes = client.watch(watch).await.expect("it begins").into_inner();
    for (number, key) in (1..).zip(["a1", "b", "a2"]) {
        assert_eq!(commit(&mut client, put(key, key, None)).await, Outcome::Revision(number));
    }
    let mut stale = put("b", "new", None);
    stale.changes[0].expect = Some(change::Expect::Version(1));
    let conflict = Conflict { key: "b".to_owned(), version: 2 };
    assert_eq!(commit(&mut client, stale).await, Outcome::Conflict(conflict));

    let get = GetRequest { namespace: namespace(), key: "b".to_owned() };
    let row = client.get(get).await.expect("it answers").into_inner().row.expect("it is there");
    assert_eq!((&*row.value, row.version), (&b"b"[..], 2));
    let mut list = ListRequest { namespace: namespace(), limit: 2, ..ListRequest::default() };
    let first = client.list(list.clone()).await.expect("it answers").into_inner();
    assert_eq!((first.rows.len(), first.more, first.revision), (2, true, 3));
    commit(&mut client, put("c", "after the first page", None)).await;
    (list.after, list.revision) = ("a2".to_owned(), first.revision);
    let second = client.list(list).await.expect("it answers").into_inner();
    let keys: Vec<&str> = second.rows.iter().map(|row| &*row.key).collect();
    assert_eq!((keys, second.more), (vec!["b"], false), "both pages are one view");

    for (revision, key) in [(1, "a1"), (3, "a2")] {
        let change = tokio::time::timeout(PATIENCE, changes.message()).await.expect("in time");
        let change = change.expect("it goes on").expect("it goes on");
        assert_eq!((change.revision, &*change.changes[0].key), (revision, key));
    }
    master.stop().await;
}

#[tokio::test]
async fn writes_with_an_expired_lease_are_rejected() {
    let master = TestMaster::start().await;
    let mut client = client(&master).await;
    let begin = Some(commit_request::Lease::BeginMs(60_000));
    assert_eq!(commit(&mut client, put("held", "", begin)).await, Outcome::Revision(1));
    let under = Some(commit_request::Lease::Under(1));
    assert_eq!(commit(&mut client, put("k", "in time", under)).await, Outcome::Revision(2));
    let keep = KeepAliveRequest { namespace: "test".to_owned(), lease: 1 };
    let kept = client.keep_alive(keep.clone()).await.expect("it lives").into_inner();
    assert_eq!(Duration::from_millis(kept.ttl_ms), Duration::from_secs(60));
    let end = EndLeaseRequest { namespace: "test".to_owned(), lease: 1 };
    client.end_lease(end).await.expect("it lives");
    let late = client.commit(put("k", "too late", under)).await.expect_err("it has ended");
    assert_eq!(late.code(), Code::FailedPrecondition, "{late}");
    let kept = client.keep_alive(keep).await.expect_err("it has ended");
    assert_eq!(kept.code(), Code::FailedPrecondition, "{kept}");
    let malformed = client.commit(put("", "", None)).await.expect_err("no key");
    assert_eq!(malformed.code(), Code::InvalidArgument, "{malformed}");
    master.stop().await;
}
