use meros_networks::prefix_of;
use meros_proto::networks::{Assignment, Peer, PeerUpdate, Refusal};

use super::super::journal::Journal;
use super::*;

fn id(name: &str) -> ContainerId {
    ContainerId::parse(name).unwrap()
}

fn address(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, last)
}

/// The first subnets of 10.0.0.0/24, with six addresses each.
fn assigning(subnets: usize, shortage: &str) -> Update {
    let all = Ipv4Net::new_assert(address(0), 24).subnets(29).unwrap();
    let subnets = all.take(subnets).map(prefix_of).collect();
    let assignment = Assignment { subnets, shortage: shortage.into(), ..Assignment::default() };
    Update { assignment: Some(assignment), ..Update::default() }
}

fn batch(ledger: &mut Ledger) -> Batch {
    ledger.take_batch(Report::default())
}

/// Sends a report, which the leader answers with `update`.
fn round(ledger: &mut Ledger, update: Update) -> (Report, Batch) {
    let report = batch(ledger).report.expect("something to report");
    ledger.take_update(Update { acknowledged: report.sequence, ..update });
    (report, batch(ledger))
}

fn joined() -> Ledger {
    let mut ledger = Ledger::default();
    ledger.open("host".into());
    round(&mut ledger, assigning(1, ""));
    ledger
}

fn start(ledger: &mut Ledger, name: &str) -> Ipv4Addr {
    ledger.attach(id(name), Member::default());
    round(ledger, Update::default()).1.answers.remove(0).1.unwrap()
}

#[test]
fn starts_share_a_report_and_get_rules_only_when_it_is_acknowledged() {
    let mut ledger = joined();
    ["a", "b"].into_iter().for_each(|it| ledger.attach(id(it), Member::default()));
    let first = batch(&mut ledger);
    assert_eq!((first.entry.members.len(), first.report.unwrap().members.len()), (2, 2));
    ledger.take_update(Update { acknowledged: 1, ..Update::default() });
    assert!(batch(&mut ledger).answers.is_empty() && ledger.view().members().is_empty());

    ledger.close();
    ledger.open("host".into());
    let refusals = vec![Refusal { address: address(3).into(), reason: "no such network".into() }];
    let (reset, again) = round(&mut ledger, Update::default());
    assert!(reset.reset && reset.members.is_empty() && again.answers.is_empty());
    assert_eq!(again.report.unwrap().members.len(), 2);
    ledger.take_update(Update { acknowledged: 2, refusals, ..Update::default() });
    let second = batch(&mut ledger);
    assert_eq!(
        second.answers,
        [(id("b"), Err("no such network".into())), (id("a"), Ok(address(2)))]
    );
    assert_eq!(Vec::from_iter(ledger.view().members().keys()), [&address(2)]);
    assert_eq!(second.report.unwrap().removed, [u32::from(address(3))]);
}

#[test]
fn an_address_is_reused_last_also_after_a_restart() {
    let mut ledger = joined();
    assert_eq!([start(&mut ledger, "a"), start(&mut ledger, "b")], [2, 3].map(address));
    ledger.release(&id("a"));
    let mut ledger = Ledger::recover(vec![ledger.snapshot()]);
    ledger.open("host".into());
    round(&mut ledger, Update::default());
    assert_eq!(["c", "d", "e", "f"].map(|it| start(&mut ledger, it)), [4, 5, 6, 2].map(address));
}

#[test]
fn only_new_members_are_kept_from_an_unconfirmed_host_also_after_a_restart() {
    let peer = |host: &str| {
        let (host, peer) = (host.to_owned(), Some(Peer::default()));
        PeerUpdate { host, peer, reset: true, ..PeerUpdate::default() }
    };
    let rejoin = |ledger: &mut Ledger, peers: Vec<PeerUpdate>| {
        ledger.open("host".into());
        round(ledger, Update { reset: true, peers, ..Update::default() }).1.entry
    };
    let barriers = |ledger: &Ledger| {
        Vec::from_iter(
            ledger.view().barriers().map(|it| format!("{:?} {:?}", it.hosts, it.members)),
        )
    };
    let mut ledger = joined();
    rejoin(&mut ledger, vec![peer("x"), peer("y")]);
    start(&mut ledger, "old");
    rejoin(&mut ledger, vec![peer("y")]);
    ledger.attach(id("new"), Member::default());
    let sequence = batch(&mut ledger).report.unwrap().sequence;
    let mut entries = vec![ledger.snapshot()];
    ledger.take_update(Update { acknowledged: sequence, ..Update::default() });
    entries.push(batch(&mut ledger).entry);

    let mut ledger = Ledger::recover(entries);
    assert_eq!(barriers(&ledger), [r#"{"x"} {10.0.0.3}"#]);
    rejoin(&mut ledger, Vec::new());
    start(&mut ledger, "last");
    assert_eq!(barriers(&ledger), [r#"{"x"} {10.0.0.3, 10.0.0.4}"#, r#"{"y"} {10.0.0.4}"#]);
    let entries = vec![ledger.snapshot(), rejoin(&mut ledger, vec![peer("x")])];
    assert_eq!(barriers(&Ledger::recover(entries)), [r#"{"y"} {10.0.0.4}"#]);
}

#[test]
fn subnets_are_asked_for_ahead_of_need_and_a_shortage_fails_only_the_surplus() {
    let mut ledger = joined();
    (0..5).for_each(|it| ledger.attach(id(&format!("c{it}")), Member::default()));
    assert_eq!(round(&mut ledger, assigning(2, "")).0.subnets_wanted, 2);
    (5..12).for_each(|it| ledger.attach(id(&format!("c{it}")), Member::default()));
    let (report, last) = round(&mut ledger, assigning(2, "the pool is full"));
    assert_eq!((report.members.len(), report.subnets_wanted), (6, 3));
    let failed = Vec::from_iter(last.answers.into_iter().filter(|it| it.1.is_err()));
    assert_eq!(failed, [(id("c11"), Err("no address is free: the pool is full".into()))]);
}

#[test]
fn a_requested_address_must_be_free_and_of_this_host() {
    let mut ledger = joined();
    for (name, last) in [("a", 5), ("taken", 5), ("gateway", 1), ("foreign", 9)] {
        ledger.attach(id(name), Member { address: address(last).into(), ..Member::default() });
    }
    let failed = batch(&mut ledger).answers;
    assert_eq!(
        Vec::from_iter(failed.iter().map(|it| it.0.as_str())),
        ["taken", "gateway", "foreign"]
    );
    assert_eq!(failed[2].1, Err("10.0.0.9 is in use or not in this host's 10.0.0.0/29".into()));
    assert_eq!(ledger.addresses()[&id("a")], address(5));
}

#[test]
fn the_sample_of_version_1_is_read() {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats/0.3.0/network-journal");
    let ledger = Ledger::recover(Journal::open(sample.as_ref()).unwrap().1);
    let (own, members) = (ledger.addresses(), ledger.view().members());
    assert_eq!((own.len(), members.len(), ledger.view().peers().len()), (1, 3, 1));
    assert!(own.values().all(|it| members[it].member.ready && members[it].host.is_none()));
}
