//! Quotas: validation, storage, display and their effect on offers.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::caller::Caller;
use meros_proto::resources::{Name, Quantities, Scalar};

use crate::registry::Quota;
use crate::testing::{Cluster, agent_spec, aware, config, resources, role, spec_in};
use crate::{Answer, Input, QuotaOrder, ReplyTo, Snapshot};

fn quota(guarantee: &str, limit: &str) -> Quota {
    let limits = resources(limit).quantities();
    let limits = limits.iter().map(|(name, limit)| (name.clone(), limit)).collect();
    Quota { guarantees: resources(guarantee).quantities(), limits }
}

fn update(quotas: &[(&str, Quota)], force: bool) -> QuotaOrder {
    let quotas = quotas.iter().map(|(name, quota)| (role(name), quota.clone())).collect();
    QuotaOrder::Update { quotas, force }
}

#[track_caller]
fn order(cluster: &mut Cluster, order: QuotaOrder) -> Result<(), (u16, String)> {
    let reply = ReplyTo(cluster.number());
    let seen = cluster.input(Input::OrderQuota { caller: Caller::default(), reply, order });
    match seen.answer(reply) {
        Some(Answer::Done) => Ok(()),
        Some(Answer::Refused(refusal)) => Err((refusal.status(), refusal.to_string())),
        other => panic!("{other:?}"),
    }
}

fn quotas(view: &Snapshot) -> BTreeMap<String, Quota> {
    let set = view.roles.iter().filter_map(|one| Some((one.role.to_string(), one.quota.clone()?)));
    set.collect()
}

#[test]
fn a_quota_above_the_capacity_is_refused_unless_forced() {
    let mut cluster = Cluster::new();
    cluster.running(aware());
    let set = |name, guarantee, limit| update(&[(name, quota(guarantee, limit))], false);
    for (wanted, refused) in [
        (set("web", "cpus:5", ""), Some("total quota guarantees 'cpus:5' exceed")),
        (set("web", "cpus:3", "cpus:2"), Some("guarantees more than it allows")),
        (set("web/shop", "cpus:1", ""), Some("only top-level roles")),
        (set("*", "", "cpus:1"), Some("the role '*' can have none")),
        (set("web", "cpus:3", "cpus:4"), None),
        (set("db", "cpus:2", ""), Some("total quota guarantees 'cpus:5' exceed")),
        (set("web", "cpus:4", ""), None),
    ] {
        let before = quotas(&cluster.view());
        let answer = order(&mut cluster, wanted.clone());
        match (answer, refused) {
            (Ok(()), None) => {}
            (Err((400, message)), Some(words)) => {
                assert!(message.contains(words), "{wanted:?}: {message}");
                assert_eq!(quotas(&cluster.view()), before, "{wanted:?}");
            }
            (answer, _) => panic!("{wanted:?}: {answer:?}"),
        }
    }
    order(&mut cluster, update(&[("db", quota("cpus:100", ""))], true)).expect("it is forced");
    let mut restarted = Cluster::with(config(), cluster.log.clone());
    for cluster in [&mut cluster, &mut restarted] {
        let expected = [("db", quota("cpus:100", "")), ("web", quota("cpus:4", ""))];
        let expected = expected.map(|(name, quota)| (name.to_owned(), quota));
        assert_eq!(quotas(&cluster.view()), BTreeMap::from(expected));
    }
    let none = update(&[("db", Quota::default()), ("web", Quota::default())], false);
    order(&mut cluster, none).expect("quotas can be taken away");
    assert_eq!(quotas(&cluster.view()), BTreeMap::new());
}

#[test]
fn a_limit_below_the_current_consumption_is_refused_unless_forced() {
    let mut cluster = Cluster::new();
    cluster.running(crate::testing::spec_in("web/shop"));
    let low = |force| update(&[("web", quota("", "cpus:0.5"))], force);
    let (status, message) = order(&mut cluster, low(false)).expect_err("a task holds 1 cpu");
    assert_eq!(status, 400);
    assert!(message.contains("'web' is already consuming 'cpus:1; mem:128'"), "{message}");
    order(&mut cluster, low(true)).expect("it is forced");
    let view = cluster.view();
    let web = view.roles.iter().find(|one| one.role == role("web")).expect("it has a quota");
    assert_eq!(web.consumed, resources("cpus:1;mem:128").quantities());
}

#[test]
fn the_deprecated_calls_only_add_and_remove_quotas() {
    let mut cluster = Cluster::new();
    cluster.agent("cpus:4;mem:1024");
    let guarantee = |cpus: i64| -> Quantities {
        [(Name::Cpus, Scalar::from_millis(cpus * 1_000))].into_iter().collect()
    };
    let set =
        |cpus, force| QuotaOrder::Set { role: role("web"), guarantee: guarantee(cpus), force };
    let remove = || QuotaOrder::Remove { role: role("web") };
    let status = |answer: Result<(), (u16, String)>| answer.map_err(|(status, _)| status);
    assert_eq!(status(order(&mut cluster, remove())), Err(400));
    assert_eq!(status(order(&mut cluster, set(5, false))), Err(409));
    assert_eq!(status(order(&mut cluster, set(5, true))), Ok(()));
    assert_eq!(status(order(&mut cluster, set(1, false))), Err(400), "it has one");
    let expected = quota("cpus:5", "cpus:5");
    assert_eq!(quotas(&cluster.view()), BTreeMap::from([("web".to_owned(), expected)]));
    assert_eq!(status(order(&mut cluster, remove())), Ok(()));
    assert_eq!(quotas(&cluster.view()), BTreeMap::new());
}

#[test]
fn offers_that_violate_a_new_quota_are_rescinded() {
    let mut cluster = Cluster::new();
    cluster.agent("cpus:4;mem:100");
    let (_, seen) = cluster.subscribe(spec_in("eng"));
    let before = seen.offer();
    for (set, offered) in [
        (update(&[("web", quota("cpus:3", ""))], false), Some("cpus:1;mem:100")),
        (update(&[("web", quota("cpus:2", ""))], false), None),
        (update(&[("eng", quota("", "cpus:0.5"))], false), Some("cpus:0.5;mem:100")),
    ] {
        let (caller, reply) = (Caller::default(), ReplyTo(cluster.number()));
        let seen = cluster.input(Input::OrderQuota { caller, reply, order: set.clone() });
        assert!(matches!(seen.answer(reply), Some(Answer::Done)), "{set:?}");
        assert_eq!(seen.rescinded().is_empty(), offered.is_none(), "{set:?}");
        if let Some(offered) = offered {
            let offer = seen.offer();
            assert_eq!(offer.resources.unallocated(), resources(offered), "{set:?}");
            assert_ne!(offer.id, before.id);
        }
    }
}

#[test]
fn a_master_with_quotas_makes_no_offers_until_its_agents_have_reregistered() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("cpus:4;mem:100");
    let (scheduler, _) = cluster.subscribe(spec_in("eng"));
    order(&mut cluster, update(&[("web", quota("cpus:1", ""))], false)).expect("it can be kept");
    cluster.restart();
    let (_, seen) = cluster.resubscribe(&scheduler.id, spec_in("eng"));
    assert_eq!(seen.offers().len(), 0);
    let (_, seen) = cluster.register(Some(&agent.id), agent_spec("cpus:4;mem:100"), vec![], vec![]);
    assert_eq!(seen.offer().resources.unallocated(), resources("cpus:3;mem:100"));
}

#[test]
fn a_lost_agent_holds_up_offers_only_for_seconds_if_nothing_is_guaranteed() {
    for (guarantee, offers) in [("", 1), ("cpus:1", 0)] {
        let mut cluster = Cluster::new();
        let [(agent, _), _lost] = [(); 2].map(|()| cluster.agent("cpus:4;mem:100"));
        let (scheduler, _) = cluster.subscribe(spec_in("eng"));
        let limited = update(&[("web", quota(guarantee, "cpus:1"))], false);
        order(&mut cluster, limited).expect("it can be kept");
        cluster.restart();
        cluster.resubscribe(&scheduler.id, spec_in("eng"));
        let spec = agent_spec("cpus:4;mem:100");
        assert_eq!(cluster.register(Some(&agent.id), spec, vec![], vec![]).1.offers().len(), 0);
        assert_eq!(cluster.wait(Duration::from_secs(6)).offers().len(), offers, "{guarantee}");
    }
}
