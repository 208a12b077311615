//! The rules that keep event-driven rounds from making too many or too small offers.

use std::time::Duration;

use meros_proto::resources::Resources;

use super::{Bench, resources};
use crate::allocator::{AllocatorInput, NewOffer, ReturnReason};
use crate::arena::{Dense, FrameworkIx};

const SECOND: Duration = Duration::from_secs(1);

fn end(bench: &mut Bench, offer: &NewOffer, task: &str) {
    bench.tell(AllocatorInput::Returned {
        framework: offer.framework,
        role: offer.role.clone(),
        agent: offer.agent,
        resources: resources(task).allocated_to(&offer.role),
        reason: ReturnReason::TaskEnded,
    });
}

#[test]
fn declined_resources_are_offered_to_others_at_once_and_again_after_the_interval() {
    let mut bench = Bench::new();
    bench.agent(0, "cpus:4");
    let first = bench.framework(0, "*");
    let offer = bench.round().remove(0);
    bench.give_back(&offer, Duration::ZERO);
    assert_eq!(bench.round(), []);
    let second = bench.framework(1, "*");
    let offer = bench.round().remove(0);
    assert_eq!(offer.framework, second);
    bench.give_back(&offer, Duration::ZERO);
    bench.wait(SECOND - Duration::from_millis(10));
    assert_eq!(bench.round(), []);
    bench.wait(Duration::from_millis(10));
    assert_eq!(bench.round()[0].framework, first);
}

#[test]
fn a_role_that_is_revived_in_a_loop_is_offered_the_same_once_an_interval() {
    let mut bench = Bench::new();
    bench.agent(0, "cpus:4");
    let framework = bench.framework(0, "*");
    let mut offers = bench.round();
    let mut count = 0;
    for _ in 0..1_000 {
        for offer in offers {
            count += 1;
            bench.give_back(&offer, 60 * SECOND);
        }
        bench.tell(AllocatorInput::Revived { framework, role: super::role("*") });
        bench.wait(Duration::from_millis(10));
        offers = bench.round();
    }
    assert!((10..=12).contains(&count), "{count} offers in ten seconds");
}

/// The number of offers in one second to a framework that declines and revives every millisecond.
fn offers_in_a_loop(agents: u32, uses_before: usize, keeps_using: bool) -> usize {
    let mut bench = Bench::new();
    (0..agents).for_each(|number| _ = bench.agent(number, "cpus:4"));
    let (framework, role) = (bench.framework(0, "*"), super::role("*"));
    let used = AllocatorInput::OfferUsed { framework, role: role.clone() };
    (0..uses_before).for_each(|_| bench.tell(used.clone()));
    let mut count = 0;
    for _ in 0..999 {
        for offer in bench.round() {
            count += 1;
            bench.give_back(&offer, 60 * SECOND);
        }
        if keeps_using {
            bench.tell(used.clone());
        }
        bench.wait(Duration::from_millis(1));
        bench.tell(AllocatorInput::Revived { framework, role: role.clone() });
    }
    count
}

#[test]
fn each_used_offer_earns_one_early_revival_and_few_can_be_saved() {
    assert_eq!(offers_in_a_loop(1, 0, false), 2);
    assert_eq!(offers_in_a_loop(1, 3, false), 2 + 3);
    assert_eq!(offers_in_a_loop(1, 500, false), 2 + 16);
    assert_eq!(offers_in_a_loop(1, 0, true), 999);
}

#[test]
fn early_revivals_are_paced_by_the_number_of_refused_agents() {
    let count = offers_in_a_loop(100, 0, true);
    assert!((20_000..=25_200).contains(&count), "{count} offers in a second");
}

#[test]
fn resources_of_several_ended_tasks_are_offered_together() {
    let mut bench = Bench::new();
    bench.agent(0, "cpus:4");
    bench.framework(0, "*");
    let offer = bench.round().remove(0);
    for _ in 0..4 {
        end(&mut bench, &offer, "cpus:1");
        assert_eq!(bench.round(), []);
        bench.wait(Duration::from_millis(3));
    }
    bench.wait(Duration::from_millis(2));
    assert_eq!(*bench.round()[0].resources, resources("cpus:4"));
}

/// A hundred frameworks keep half of the cluster busy with short tasks, and one needs more than
/// half of an agent. Free resources are offered whole, to the client with the lowest share first,
/// so the large task starts as soon as any agent has enough: also when its framework keeps offers
/// that are too small until they time out.
#[test]
fn a_framework_with_large_tasks_is_served_among_a_hundred_with_small_ones() {
    for offer_timeout in [None, Some(5)] {
        let mut bench = Bench::new();
        for number in 0..10 {
            bench.agent(number, "cpus:20");
        }
        for number in 0..100 {
            bench.framework(number, "*");
        }
        let (small, large) = (resources("cpus:1"), resources("cpus:12"));
        let hungry = FrameworkIx::of(100);
        let mut running: Vec<(u32, NewOffer)> = Vec::new();
        let mut kept: Vec<(u32, NewOffer)> = Vec::new();
        let served = (0..100).find(|round| {
            if *round == 20 {
                bench.framework(100, "*");
            }
            for offer in bench.round() {
                if offer.framework == hungry {
                    if offer.resources.contains(&large) {
                        return true;
                    }
                    match offer_timeout {
                        Some(rounds) => kept.push((round + rounds, offer)),
                        None => bench.give_back(&offer, Duration::ZERO),
                    }
                } else if running.iter().any(|(_, busy)| busy.framework == offer.framework) {
                    bench.give_back(&offer, 5 * SECOND);
                } else {
                    let rest = Resources::clone(&offer.resources) - &small;
                    bench.leave_over(&offer, &rest, 5 * SECOND);
                    running.push((round + 1 + offer.framework.at() as u32 % 9, offer));
                }
            }
            for (_, offer) in running.extract_if(.., |(until, _)| *until <= *round) {
                end(&mut bench, &offer, "cpus:1");
            }
            for (_, offer) in kept.extract_if(.., |(until, _)| *until <= *round) {
                bench.withdraw(&offer);
            }
            bench.wait(Duration::from_millis(100));
            false
        });
        assert!(served.is_some_and(|round| round <= 40), "{offer_timeout:?}: {served:?}");
    }
}
