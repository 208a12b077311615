//! Single decisions. `tests/sim/disks` combines them at random.

use std::time::Duration;

use super::*;
use crate::csi::{Provisioned, Publication, State};
use crate::{DiskCopy, History, Home, Mode, Status, Volume};

const DAY: Duration = Duration::from_secs(TRASH_SECONDS as u64);

fn home(host: &str) -> Home {
    Home { id: host.into(), hostname: host.into(), disk: host.into() }
}

/// The masters name the copy `a` on the host `1`.
fn ledger() -> Ledger {
    let status =
        Status { id: "a".into(), agent: Some(home("1")), generation: 1, ..Status::default() };
    Ledger { volume: Some(Named { status, ..Named::default() }), ..Ledger::default() }
}

/// Reads the ids from the first ancestor to the copy, then words: `ab unused`, `a >b` (sealed), `a retired`.
fn copy(text: &str) -> DiskCopy {
    let mut ancestors = Vec::from_iter(text.chars().take_while(|it| *it != ' ').map(String::from));
    let (lineage, generation) = (ancestors[0].clone(), ancestors.len() as u64);
    DiskCopy {
        id: ancestors.pop().unwrap(),
        history: History { lineage, generation, ancestors, ..History::default() },
        is_unused: text.contains("unused"),
        is_retired: text.contains("retired"),
        is_mounted: text.contains("mounted"),
        sealed_for: text.split_once('>').map(|it| it.1.to_owned()),
        ..DiskCopy::default()
    }
}

fn send(ledger: &mut Ledger, host: &str, copies: &[DiskCopy], is_after_loss: bool) -> Vec<String> {
    ledger.report(Report { agent: &home(host), copies, is_after_loss, new_id: "new" })
}

/// Sends reports such as `2:ab` or `1:`. Returns the volume's copy or `blocked`, and the trash.
fn outcome(ledger: &mut Ledger, reports: &str, is_after_loss: bool) -> String {
    for (host, text) in reports.split(", ").filter_map(|report| report.split_once(':')) {
        let copies = Vec::from_iter((!text.is_empty()).then(|| copy(text)));
        send(ledger, host, &copies, is_after_loss);
    }
    let volume = match ledger.volume.as_ref().map(|volume| &volume.status) {
        None => "none".to_owned(),
        Some(status) if status.conflict.is_some() => "blocked".to_owned(),
        Some(status) => format!("{}@{}", status.id, status.agent.as_ref().unwrap().disk),
    };
    let kept = ledger.trash.iter().filter(|(_, entry)| entry.is_kept(ledger.now));
    format!("{volume} [{}]", String::from_iter(kept.map(|(id, _)| id.as_str())))
}

fn status(ledger: &mut Ledger) -> &mut Status {
    &mut ledger.volume.as_mut().unwrap().status
}

#[test]
fn a_copy_wins_only_if_it_descends_from_the_other_and_that_is_unchanged() {
    for (reports, expected) in [
        ("1:a", "a@1 []"),
        ("2:ab", "blocked []"),
        ("2:ab, 1:a >b", "b@2 [a]"),
        ("1:a >b", "blocked []"),
        ("1:a >b, 2:ab", "b@2 [a]"),
        ("1:a retired, 2:ab", "b@2 [a]"),
        ("1:a retired", "blocked []"),
        ("2:ab, 1:", "b@2 [a]"),
        ("2:ab unused, 1:", "blocked []"),
        ("3:abc, 1:a >b", "c@3 [a]"),
        ("2:ab >c, 1:a retired", "blocked []"),
        ("2:ab >c, 1:a retired, 3:abc", "c@3 [ab]"),
        // It was written after the copy, or copied for another move.
        ("2:ab, 1:a", "blocked []"),
        ("2:ab, 1:a >c", "blocked []"),
        // A higher generation of another volume proves nothing.
        ("2:xyz, 1:a", "blocked []"),
        ("2:xyz, 1:", "blocked []"),
        ("2:ab unused, 1:a", "a@1 [b]"),
        ("2:x unused, 1:a", "blocked []"),
        ("2:xy unused, 1:a", "blocked []"),
        ("2:x retired", "a@1 [x]"),
    ] {
        assert_eq!(outcome(&mut ledger(), reports, true), expected, "{reports}");
    }
    assert_eq!(outcome(&mut ledger(), "1:a >b", false), "a@1 []", "that move was cancelled");
}

#[test]
fn restored_masters_take_an_apps_own_files_into_the_trash_and_block_no_name() {
    for (history, expected) in
        [(History::of_no_volume("a"), "none [a]"), (History::default(), "blocked []")]
    {
        let mut ledger = Ledger::default();
        send(&mut ledger, "1", &[DiskCopy { history, ..copy("a retired") }], true);
        assert_eq!(outcome(&mut ledger, "", true), expected);
    }
}

#[test]
fn a_volume_that_the_masters_have_lost_returns_with_its_lineage_and_its_tasks() {
    assert_eq!(outcome(&mut Ledger::default(), "1:a retired", true), "blocked []");
    assert_eq!(outcome(&mut Ledger::default(), "1:a retired, 2:ab", true), "b@2 [a]");
    let mut ledger = Ledger::default();
    assert_eq!(outcome(&mut ledger, "2:ab mounted", true), "b@2 []");
    let found = status(&mut ledger);
    assert_eq!((&*found.lineage, found.generation, found.claims.len()), ("a", 2, 1));
    assert_eq!(outcome(&mut ledger, "3:x, 2:ab", true), "blocked []");
    assert!(status(&mut ledger).claim(&home("2")).unwrap_err().contains("volume choose"));

    let choose = |id: &str| CopyOrder::Choose { id: id.into(), disk: None };
    assert!(matches!(ledger.carry_out(&choose("x")), Err(Refusal::InUse { .. })));
    assert_eq!(ledger.carry_out(&choose("y")), Err(Refusal::NoSuchCopy));
    status(&mut ledger).end_claims(|_| true);
    ledger.carry_out(&choose("x")).unwrap();
    assert_eq!(outcome(&mut ledger, "2:ab", true), "x@3 [b]");
    assert_eq!(ledger.carry_out(&choose("x")), Err(Refusal::NoConflict));
}

#[test]
fn the_target_of_a_cancelled_move_keeps_what_it_has_completed() {
    for (reports, expected) in [
        ("2:ab, 1:a retired", "b@2 [a]"),
        ("2:ab unused, 1:a retired >b", "b@2 [a]"),
        ("2:ab unused, 1:", "blocked []"),
        ("2:ab, 1:a", "blocked []"),
        ("2:ab unused, 1:a", "a@1 [b]"),
    ] {
        let mut ledger = ledger();
        let entry = ledger.volume.as_ref().unwrap().unfinished("b", home("2"));
        ledger.trash.insert("b".into(), entry);
        assert_eq!(outcome(&mut ledger, reports, false), expected, "{reports}");
        assert!(ledger.trash.values().all(|entry| !entry.is_unfinished()));
    }
}

#[test]
fn the_day_in_the_trash_begins_when_the_agent_learns_of_it() {
    let mut ledger = ledger();
    ledger.remove(TRASH_SECONDS);
    let (entry, later) = (ledger.trash.get_mut("a").unwrap(), ledger.now + 10 * DAY);
    assert!(entry.is_kept(later));
    entry.start_clock(later);
    entry.start_clock(later + DAY);
    assert!(entry.is_kept(later + DAY / 2) && !entry.is_kept(later + DAY));
    ledger.now = later + DAY;
    let order = CopyOrder::Reinstate { id: "a".into(), replace: false };
    assert_eq!(ledger.carry_out(&order), Err(Refusal::NotKept));
}

#[test]
fn a_reinstated_copy_keeps_its_lineage_and_outlasts_its_restored_entry() {
    let mut ledger = ledger();
    status(&mut ledger).writing.mode = Mode::SingleWriter;
    status(&mut ledger).switch_copy("b");
    ledger.remove(TRASH_SECONDS);
    let mut restored = ledger.clone();
    assert_eq!(outcome(&mut ledger, "1:ab, 2:x", false), "x@2 [b]");
    let order = |replace| CopyOrder::Reinstate { id: "b".into(), replace };
    assert_eq!(ledger.carry_out(&order(false)), Err(Refusal::HasData));
    ledger.carry_out(&order(true)).unwrap();
    assert_eq!(outcome(&mut ledger, "1:ab retired", false), "b@1 [x]");
    assert!(status(&mut ledger).claim(&home("1")).is_err(), "its agent has yet to act");

    let mut revived = copy("ab");
    revived.reinstate(status(&mut ledger).history());
    for ledger in [&mut ledger, &mut restored] {
        send(ledger, "1", &[revived.clone()], false);
        assert!(!ledger.trash.contains_key("b"));
        let Status { lineage, replaces, writing, .. } = status(ledger);
        assert_eq!((&**lineage, &*replaces[0], writing.mode), ("a", "x", Mode::SingleWriter));
        status(ledger).claim(&home("1")).unwrap();
    }
}

#[test]
fn csi_storage_is_found_again_only_after_a_loss_and_stays_for_a_day() {
    let volume = Some(Provisioned { handle: "h".into(), ..Provisioned::default() });
    let nodes = vec![Publication { id: "n".into(), disk: "2".into() }];
    let spec = Volume { driver: "csi:disk".into(), ..Volume::default() };
    let unmounted = State { volume, ..State::default() };
    let note = |state: &State| {
        [DiskCopy { spec: spec.clone(), is_movable: true, csi: Some(state.clone()), ..copy("a") }]
    };
    let mut ledger = Ledger::default();
    assert_eq!(send(&mut ledger, "1", &note(&unmounted), false), ["a"], "it was removed");
    assert_eq!(ledger.volume, None);
    let mounted = State { nodes, ..unmounted.clone() };
    send(&mut ledger, "1", &note(&unmounted), true);
    send(&mut ledger, "2", &note(&mounted), true);
    let found = status(&mut ledger);
    assert_eq!((&found.agent, found.movable, found.csi.as_ref()), (&None, true, Some(&mounted)));

    ledger.remove(TRASH_SECONDS);
    assert_eq!(ledger.trash["a"].after, Some(ledger.now + DAY));
    ledger.carry_out(&CopyOrder::Reinstate { id: "a".into(), replace: false }).unwrap();
    assert_eq!(status(&mut ledger).csi, Some(mounted));
    status(&mut ledger).claim(&home("3")).unwrap();
}
