//! Notifications survive failovers, and are given up in the end.

use meros_batch_core::Input;
use meros_batch_core::notices::Undelivered::{self, Permanent, Temporary};
use meros_batch_core::spec::JobEvent::{self, Failed, Suspended};
use serde_json::json;

use crate::world::World;

fn after_runs(codes: &[i32]) -> World {
    let mut world =
        World::with(&[json!({"notify": {"mail": ["a@b.test"]}, "suspendAfterFailures": 2})]);
    for code in codes {
        world.start("a");
        world.exit_all(*code);
    }
    world
}

fn answer(world: &mut World, result: &Result<(), Undelivered>) -> Vec<JobEvent> {
    let sent = std::mem::take(&mut world.notices);
    sent.iter().for_each(|notice| world.handle(Input::Notified(notice.id, result.clone())));
    world.pass(1);
    sent.iter().map(|notice| notice.event).collect()
}

#[test]
fn a_new_leader_sends_only_what_was_not_delivered() {
    let mut world = after_runs(&[1, 0, 1, 1]);
    assert!(world.batch.job("a").unwrap().spec.suspended);
    for expected in [&[Failed, Failed, Failed, Suspended][..], &[]] {
        world.notices.clear();
        world.restart();
        world.pass(1);
        assert_eq!(answer(&mut world, &Ok(())), expected);
    }
}

#[test]
fn only_temporary_failures_are_repeated_and_only_for_an_hour() {
    for (result, expected) in
        [(Err(Permanent("no".into())), 1..2), (Err(Temporary("no".into())), 12..20)]
    {
        let mut world = after_runs(&[1]);
        let tries: usize = (0..5_000).map(|_| answer(&mut world, &result).len()).sum();
        assert!(expected.contains(&tries) && !world.rows.contains_key("notice:1"), "{tries}");
        assert_eq!(world.batch.job("a").unwrap().state.last_undelivered.as_ref().unwrap().1, "no");
    }
}

#[test]
fn waiting_notifications_of_a_job_are_limited() {
    assert_eq!(after_runs(&[1, 0].repeat(210)).notices.len(), 200);
}
