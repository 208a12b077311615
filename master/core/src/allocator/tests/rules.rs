//! Rules of Mesos's allocator other than shares and quotas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::resources::Resources;

use super::{Bench, options, resources, role, settings};
use crate::allocator::{AllocatorInput, FrameworkOptions, Settings};
use crate::arena::AgentIx;
use crate::constraints::OfferConstraints;
use crate::constraints::tests::message;
use crate::model::{AgentSpec, Capabilities, FaultDomain};
use crate::testing::agent_spec;
use crate::{Dense, PatternLimits};

const HOUR: Duration = Duration::from_secs(3_600);

/// What a framework with these options is offered of an agent.
fn offered(total: Resources, options: FrameworkOptions) -> Option<Resources> {
    let mut bench = Bench::new();
    bench.agent_with(0, total);
    bench.framework_with(0, options);
    let offers = bench.round();
    assert!(offers.len() <= 1, "{offers:?}");
    offers.first().map(|offer| Resources::clone(&offer.resources))
}

fn able(capabilities: Capabilities) -> FrameworkOptions {
    FrameworkOptions { capabilities, ..options(0, &["eng/web"]) }
}

#[test]
fn reservations_are_offered_to_their_role_and_those_under_it() {
    for (reserved, is_offered) in
        [("eng/web", true), ("eng", true), ("eng/web/ads", false), ("ops", false)]
    {
        let total = resources(&format!("cpus({reserved}):1"));
        let offer = offered(total.clone(), options(0, &["eng/web"]));
        assert_eq!(offer, is_offered.then_some(total), "{reserved}");
    }
}

#[test]
fn offers_contain_only_resources_that_capabilities_allow() {
    let plain = resources("cpus:1");
    let revocable: Resources =
        resources("cpus:2").into_iter().map(|one| one.with_revocable(true)).collect();
    let all = plain.clone() + &revocable;
    let knowing = Capabilities { revocable_resources: true, ..Capabilities::default() };
    assert_eq!(offered(all.clone(), able(Capabilities::default())), Some(plain));
    assert_eq!(offered(all.clone(), able(knowing)), Some(all));
    assert_eq!(offered(revocable, able(Capabilities::default())), None);
}

#[test]
fn gpu_agents_need_the_gpu_resources_capability_unless_disabled() {
    let knowing = Capabilities { gpu_resources: true, ..Capabilities::default() };
    for (capabilities, filter_gpu_resources, is_offered) in [
        (Capabilities::default(), true, false),
        (Capabilities::default(), false, true),
        (knowing, true, true),
    ] {
        let mut bench = Bench::with(Settings { filter_gpu_resources, ..settings() });
        bench.agent(0, "cpus:1;gpus:1");
        bench.framework_with(0, able(capabilities));
        assert_eq!(bench.round().len(), usize::from(is_offered), "{capabilities:?}");
    }
}

#[test]
fn an_offer_contains_a_minimum_set_of_the_role_or_the_master() {
    let sets = |texts: &[&str]| texts.iter().map(|text| resources(text).quantities()).collect();
    for (total, own, is_offered) in [
        ("cpus:0.01", None, true),
        ("mem:32", None, true),
        ("cpus:0.005;mem:31;ports:[1-2]", None, false),
        ("cpus:0.005", Some(vec![]), true),
        ("cpus:2;mem:10", Some(sets(&["cpus:2;mem:11"])), false),
        ("cpus:2;mem:10", Some(sets(&["cpus:2;mem:11", "mem:10"])), true),
    ] {
        let min_allocatable = sets(&["cpus:0.01", "mem:32"]);
        let mut bench = Bench::with(Settings { min_allocatable, ..settings() });
        bench.agent(0, total);
        let own = own.map(|sets| (role("eng"), sets)).into_iter().collect::<BTreeMap<_, _>>();
        bench.framework_with(0, FrameworkOptions { min_allocatable: own, ..options(0, &["eng"]) });
        assert_eq!(bench.round().len(), usize::from(is_offered), "{total}");
    }
}

#[test]
fn a_refusal_lets_more_or_other_resources_pass_and_nothing_less() {
    for used in ["cpus:1", "disk:1", "mem:1"] {
        let mut bench = Bench::new();
        bench.agent(0, "cpus:3;mem:100;disk:1");
        let busy = bench.framework(0, "*");
        let first = bench.round().remove(0);
        let rest = Resources::clone(&first.resources) - &resources(used);
        bench.tell(AllocatorInput::Suppressed { framework: busy, role: role("*") });
        bench.leave_over(&first, &rest, HOUR);
        bench.framework(1, "*");
        let second = bench.round().remove(0);
        bench.give_back(&second, HOUR);
        assert_eq!(bench.round(), []);
        // What was used is free again: more than was refused.
        bench.leave_over(&first, &resources(used), HOUR);
        let again = bench.round();
        assert_eq!(again.len(), 1, "{used}");
        // Now all of it is refused, so a part of it is refused too.
        bench.give_back(&again[0], HOUR);
        bench.tell(AllocatorInput::Revived { framework: busy, role: role("*") });
        let first = bench.round().remove(0);
        bench.leave_over(&first, &rest, HOUR);
        assert_eq!(bench.round(), []);
    }
}

#[test]
fn refusals_are_void_once_the_role_is_revived_the_stream_breaks_or_the_agent_changes() {
    let (framework, agent) = (crate::FrameworkIx::of(0), AgentIx::of(0));
    let total = resources("cpus:2");
    for inputs in [
        vec![AllocatorInput::Revived { framework, role: role("eng") }],
        vec![
            AllocatorInput::FrameworkDeactivated { framework },
            AllocatorInput::FrameworkActivated { framework },
        ],
        vec![
            AllocatorInput::Suppressed { framework, role: role("eng") },
            AllocatorInput::FrameworkDescribed {
                framework,
                options: Box::new(options(0, &["eng"])),
            },
        ],
        vec![AllocatorInput::AgentChanged { agent, total }],
        vec![AllocatorInput::OfferDetailsChanged { agent }],
    ] {
        let mut bench = Bench::new();
        bench.agent(0, "cpus:2");
        bench.framework(0, "eng");
        let offer = bench.round().remove(0);
        bench.give_back(&offer, HOUR);
        assert_eq!(bench.round(), []);
        let text = format!("{inputs:?}");
        inputs.into_iter().for_each(|input| bench.tell(input));
        assert_eq!(bench.round().len(), 1, "{text}");
    }
}

#[test]
fn a_refusal_is_of_one_agent_and_for_one_role() {
    let mut bench = Bench::new();
    bench.framework_with(0, options(0, &["eng", "ops"]));
    bench.agent(0, "cpus:2");
    let first = bench.round().remove(0);
    bench.give_back(&first, HOUR);
    let second = bench.round().remove(0);
    assert_ne!(first.role, second.role);
    bench.give_back(&second, HOUR);
    assert_eq!(bench.round(), []);
    bench.agent(1, "cpus:2");
    assert_eq!(bench.round().len(), 1);
}

#[test]
fn disconnected_frameworks_and_agents_get_no_offers() {
    let mut bench = Bench::new();
    let framework = bench.framework(0, "eng");
    bench.tell(AllocatorInput::FrameworkDeactivated { framework });
    let agent = bench.agent(0, "cpus:1");
    assert_eq!(bench.round(), []);
    bench.tell(AllocatorInput::AgentDeactivated { agent });
    bench.tell(AllocatorInput::FrameworkActivated { framework });
    assert_eq!(bench.round(), []);
    bench.tell(AllocatorInput::AgentActivated { agent });
    assert_eq!(bench.round().len(), 1);
}

#[test]
fn a_suppressed_role_is_offered_nothing_and_others_of_the_framework_are() {
    let mut bench = Bench::new();
    let suppressed = [role("eng")].into();
    let framework =
        bench.framework_with(0, FrameworkOptions { suppressed, ..options(0, &["eng", "ops"]) });
    bench.agent(0, "cpus:1");
    assert_eq!(bench.round()[0].role, role("ops"));
    bench.tell(AllocatorInput::Suppressed { framework, role: role("ops") });
    bench.agent(1, "cpus:1");
    assert_eq!(bench.round(), []);
    bench.tell(AllocatorInput::Revived { framework, role: role("eng") });
    assert_eq!(bench.round()[0].role, role("eng"));
}

#[test]
fn constraints_and_regions_choose_agents() {
    let constraints = r#"{"role_constraints":{"eng":{"groups":[{"attribute_constraints":[{
        "selector":{"pseudoattribute_type":"HOSTNAME"},
        "predicate":{"text_equals":{"value":"here"}}}]}]}}}"#;
    let constraints = OfferConstraints::from_proto(&message(constraints), PatternLimits::default());
    let constraints = constraints.expect("constraints of a test");
    let domain = |region: &str| FaultDomain { region: region.into(), zone: "z".into() };
    let spec = |hostname: &str, region: &str| AgentSpec {
        hostname: hostname.into(),
        domain: Some(domain(region)),
        ..agent_spec("cpus:1")
    };
    let aware = Capabilities { region_aware: true, ..Capabilities::default() };
    for (spec, capabilities, is_offered) in [
        (spec("here", "home"), Capabilities::default(), true),
        (spec("there", "home"), Capabilities::default(), false),
        (spec("here", "abroad"), Capabilities::default(), false),
        (spec("here", "abroad"), aware, true),
    ] {
        let mut bench = Bench::with(Settings { region: Some("home".into()), ..settings() });
        let agent = bench.agent(0, "cpus:1");
        bench.tell(AllocatorInput::AgentDescribed { agent, spec: Arc::new(spec) });
        let constraints = constraints.clone();
        bench.framework_with(
            0,
            FrameworkOptions { capabilities, constraints, ..options(0, &["eng"]) },
        );
        assert_eq!(bench.round().len(), usize::from(is_offered));
    }
}

#[test]
fn a_whitelist_keeps_all_other_hosts_out_of_offers() {
    let mut bench = Bench::new();
    bench.framework(0, "eng");
    let list = |hosts: &[&str]| {
        let hosts = Some(hosts.iter().map(|host| (*host).to_owned()).collect());
        AllocatorInput::Whitelisted { hosts }
    };
    bench.tell(list(&["there"]));
    for number in 0..3 {
        let agent = bench.agent(number, "cpus:1");
        let hostname = ["here", "there", "elsewhere"][agent.at()].into();
        let spec = Arc::new(AgentSpec { hostname, ..agent_spec("cpus:1") });
        bench.tell(AllocatorInput::AgentDescribed { agent, spec });
    }
    assert_eq!(bench.round()[0].agent.at(), 1);
    bench.tell(list(&["here"]));
    assert_eq!(bench.round()[0].agent.at(), 0);
    bench.tell(AllocatorInput::Whitelisted { hosts: None });
    assert_eq!(bench.round()[0].agent.at(), 2);
}

#[test]
fn old_agents_are_not_offered_to_several_or_nested_roles() {
    let several = Capabilities { multi_role: true, ..Capabilities::default() };
    for (name, capabilities, multi_role, hierarchical_role, is_offered) in [
        ("eng", Capabilities::default(), false, false, true),
        ("eng", several, false, true, false),
        ("eng", several, true, false, true),
        ("eng/web", several, true, false, false),
        ("eng/web", several, true, true, true),
    ] {
        let mut bench = Bench::new();
        let (agent, total) = (AgentIx::of(0), resources("cpus:1"));
        bench.tell(AllocatorInput::AgentAdded { agent, total, multi_role, hierarchical_role });
        bench.tell(AllocatorInput::AgentActivated { agent });
        bench.framework_with(0, FrameworkOptions { capabilities, ..options(0, &[name]) });
        assert_eq!(bench.round().len(), usize::from(is_offered), "{name}");
    }
}

#[test]
fn excluded_resources_do_not_affect_shares() {
    for (excluded, next) in [(vec![], 1), (vec!["gpus".into()], 0)] {
        let mut bench =
            Bench::with(Settings { excluded, filter_gpu_resources: false, ..settings() });
        bench.agent(0, "cpus:1;gpus:4");
        let first = bench.framework(0, "a");
        assert_eq!(bench.round()[0].framework, first);
        bench.agent(1, "cpus:2");
        let second = bench.framework(1, "b");
        assert_eq!(bench.round()[0].framework, second);
        // Of cpus, the first framework has one third and the second two thirds; of gpus the first
        // has all.
        bench.agent(2, "cpus:1");
        assert_eq!(bench.round()[0].framework.at(), next);
    }
}

#[test]
fn a_revival_in_a_large_cluster_offers_a_sample_and_then_the_rest_if_that_is_still_wanted() {
    for (suppresses, rest) in [(true, 0), (false, 344)] {
        let mut bench = Bench::new();
        (0..600).for_each(|number| _ = bench.agent(number, "cpus:1;mem:100"));
        let framework = bench.framework(0, "*");
        bench.round().iter().for_each(|offer| bench.give_back(offer, HOUR));
        bench.tell(AllocatorInput::Suppressed { framework, role: role("*") });
        assert_eq!(bench.round(), []);
        bench.tell(AllocatorInput::Revived { framework, role: role("*") });
        let sample = bench.round();
        sample.iter().for_each(|offer| bench.give_back(offer, HOUR));
        assert_eq!((sample.len(), bench.round().len()), (256, 0));
        let pause = Duration::from_millis(100);
        assert_eq!(bench.allocator.deadline(), Some(bench.now.mono + pause));
        if suppresses {
            bench.tell(AllocatorInput::Suppressed { framework, role: role("*") });
        }
        bench.wait(pause);
        assert_eq!(bench.round().len(), rest);
    }
}

/// Revives a framework among 4,000 agents, and counts its offers after each pause, in milliseconds.
fn offers_after_revive<const N: usize>(pauses: [u64; N], uses_offers: bool) -> [usize; N] {
    let mut bench = Bench::new();
    (0..4_000).for_each(|number| _ = bench.agent(number, "cpus:1;mem:100"));
    let framework = bench.framework(0, "*");
    bench.round().iter().for_each(|offer| bench.give_back(offer, HOUR));
    assert_eq!(bench.round(), []);
    bench.tell(AllocatorInput::Revived { framework, role: role("*") });
    pauses.map(|millis| {
        bench.wait(Duration::from_millis(millis));
        let offers = bench.round();
        offers.iter().for_each(|offer| bench.give_back(offer, HOUR));
        if uses_offers {
            bench.tell(AllocatorInput::OfferUsed { framework, role: role("*") });
        }
        offers.len()
    })
}

#[test]
fn a_very_large_cluster_offers_a_second_sample_before_the_rest() {
    let counts = offers_after_revive([0, 100, 399, 1], false);
    assert_eq!((counts[0], counts[2], counts.iter().sum::<usize>()), (256, 0, 4_000));
    assert!((1_280..=1_536).contains(&counts[1]), "{counts:?}");
}

#[test]
fn a_framework_that_uses_its_samples_gets_a_third_and_all_agents_within_a_second() {
    let counts = offers_after_revive([0, 100, 400, 499, 1], true);
    assert_eq!((counts[3], counts.iter().sum::<usize>()), (0, 4_000));
    assert!((1..=1_536).contains(&counts[2]) && counts[4] > 0, "{counts:?}");
}
