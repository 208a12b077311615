//! Records and snapshots written by earlier releases.

use bytes::Bytes;
use meros_proto::ids::{AgentId, FrameworkId};
use meros_proto::record::{BadRecord, Record, RecordKind};
use meros_proto::resources::Role;
use meros_proto::time::Timestamp;

use crate::registry::field::Field;
use crate::registry::ops::{
    AgentAdmitted, AgentRemoved, AgentUnreachable, FrameworkRemoved, PriorityClassSet, WeightsSet,
};
use crate::registry::{Op, PriorityClass, State};

fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u32).to_le_bytes()[..], text.as_bytes()].concat()
}

/// The five record types of the first release, as it wrote them.
fn first_release() -> Vec<(u16, Vec<u8>, Op)> {
    let agent = AgentId::parse("m-S0").expect("a valid id");
    let framework = FrameworkId::parse("m-0000").expect("a valid id");
    let web = Role::parse("eng/web").expect("a valid role");
    vec![
        (1, [text("m-S0"), text("info")].concat(), {
            let info = Bytes::from_static(b"info");
            AgentAdmitted { agent: agent.clone(), info }.into()
        }),
        (2, [text("m-S0"), 7_000_000_u64.to_le_bytes().to_vec()].concat(), {
            let since = Timestamp::from_millis(7);
            AgentUnreachable { agent: agent.clone(), since }.into()
        }),
        (1, [text("m-S0"), text("")].concat(), {
            AgentAdmitted { agent: agent.clone(), info: Bytes::new() }.into()
        }),
        (3, text("m-S0"), AgentRemoved { agent }.into()),
        (4, text("m-0000"), FrameworkRemoved { framework, at: Timestamp::default() }.into()),
        (5, [text("eng/web"), 2.5_f64.to_bits().to_le_bytes().to_vec()].concat(), {
            WeightsSet { weights: [(web, 2.5)].into() }.into()
        }),
    ]
}

#[test]
fn records_of_the_first_release_can_be_read_and_applied() {
    let mut state = State::default();
    for (number, body, op) in first_release() {
        let read = Op::decode(RecordKind { number, version: 1 }, &body).expect("it is known");
        assert_eq!(read, op);
        assert_eq!(state.apply(&read), Ok(()), "{read:?}");
    }
    assert!(state.admitted().is_empty() && state.weights().len() == 1);
    assert_eq!(state.cluster(), None);
}

#[test]
fn records_of_newer_releases_are_refused() {
    for (number, body, op) in first_release() {
        let newer = RecordKind { number, version: op.kind().version + 1 };
        assert!(matches!(Op::decode(newer, &body), Err(BadRecord::Unknown(_))), "{op:?}");
    }
    for number in [0, 999, State::SNAPSHOT.number] {
        let unknown = RecordKind { number, version: 1 };
        assert!(matches!(Op::decode(unknown, &[]), Err(BadRecord::Unknown(_))), "{number}");
    }
    let newer = RecordKind { version: State::SNAPSHOT.version + 2, ..State::SNAPSHOT };
    let bytes = State::default().encode();
    assert!(matches!(State::decode(newer, &bytes), Err(BadRecord::Unknown(_))));
}

#[test]
fn snapshots_without_certificates_can_be_read() {
    let mut state = State::default();
    for (_, _, op) in first_release() {
        assert_eq!(state.apply(&op), Ok(()), "{op:?}");
    }
    let mut bytes = Vec::new();
    Field::put(&state, &mut bytes);
    let (none, earlier) = bytes.split_last().expect("it isn't empty");
    assert_eq!(*none, 0);
    let kind = RecordKind { version: 1, ..State::SNAPSHOT };
    assert_eq!(State::decode(kind, earlier).expect("it is known"), state);
    let kind = RecordKind { version: 2, ..State::SNAPSHOT };
    assert_eq!(State::decode(kind, &bytes).expect("it is known"), state);
}

#[test]
fn invalid_ids_are_refused() {
    let removed = RecordKind { number: 3, version: 1 };
    for body in [&[1, 0, 0, 0, 0xff][..], &[1, 0, 0, 0, b'/'], &[0, 0, 0, 0]] {
        assert!(matches!(Op::decode(removed, body), Err(BadRecord::Body { .. })), "{body:?}");
    }
}

#[test]
fn a_snapshot_with_priority_classes_can_be_read() {
    let roles = [Role::parse("eng/web").expect("a valid role")].into();
    let mut state = State::default();
    for (name, class) in [
        ("high", PriorityClass { priority: 100, preempts: true, roles }),
        ("spare", PriorityClass { priority: -10, ..PriorityClass::default() }),
    ] {
        let set = PriorityClassSet { name: name.to_owned(), class: Some(class) };
        assert_eq!(state.apply(&set.into()), Ok(()));
    }
    let kind = RecordKind { version: 4, ..State::SNAPSHOT };
    let sample = include_bytes!("../../../../../tests/formats/0.3.0/registry-snapshot");
    assert_eq!(State::decode(kind, sample).expect("it is known"), state);
}

#[test]
fn a_snapshot_with_holders_and_a_recovery_key_can_be_read() {
    let kind = RecordKind { version: 5, ..State::SNAPSHOT };
    let sample = include_bytes!("../../../../../tests/formats/0.3.0/registry-snapshot-5");
    let state = State::decode(kind, sample).expect("it is known");
    assert_eq!(
        state.admitted().keys().map(|it| state.holders().of(it)).collect::<Vec<_>>(),
        [Some("kept")]
    );
    assert!(state.holders().revoked().contains_key("revoked"));
    assert_eq!(state.recovery_key().map(|it| &it[..]), Some(&[9; 32][..]));
    assert_eq!(State::decode(State::SNAPSHOT, &state.encode()).expect("it is known"), state);
}

#[test]
fn a_snapshot_with_the_location_of_an_agent_can_be_read() {
    let kind = RecordKind { version: 6, ..State::SNAPSHOT };
    let sample = include_bytes!("../../../../../tests/formats/0.4.0/registry-snapshot-6");
    let state = State::decode(kind, sample).expect("it is known");
    let location =
        state.location(&AgentId::parse("c-S1").expect("a valid id")).expect("it has one");
    assert_eq!((&*location.hostname, &*location.ip), ("db.example.com", "10.0.0.2"));
    assert_eq!(location.boot, "boot");
    assert_eq!((state.snapshot_kind(), &state.encode()[..]), (kind, &sample[..]));
}

#[test]
fn a_snapshot_with_a_stolen_authority_can_be_read() {
    let kind = RecordKind { version: 7, ..State::SNAPSHOT };
    let sample = include_bytes!("../../../../../tests/formats/0.4.0/registry-snapshot-7");
    let state = State::decode(kind, sample).expect("it is known");
    let former = state.trust().and_then(|it| it.former.as_ref()).expect("it has one");
    assert_eq!(
        (&*former.certificate, former.theft),
        (&b"old"[..], Some(crate::registry::Theft::Left))
    );
    assert_eq!((state.snapshot_kind(), &state.encode()[..]), (kind, &sample[..]));
}
