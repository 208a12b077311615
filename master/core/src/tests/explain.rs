//! The explanation of offers for users.

use std::sync::Arc;

use crate::allocator::{Obstacle, SubscriptionState};
use crate::testing::{Cluster, Scheduler, decline, refuse, spec_in};
use crate::{Answer, Explanation, Input, ReplyTo, SchedulerCall};

fn explained(cluster: &mut Cluster, scheduler: &Scheduler) -> Arc<Explanation> {
    let reply = ReplyTo(cluster.number());
    let framework = scheduler.id.clone();
    match cluster.input(Input::Explain { reply, framework, has_roles: true }).answer(reply) {
        Some(Answer::Explanation(why)) => why,
        other => panic!("a known framework is explained, not by {other:?}"),
    }
}

#[test]
fn the_obstacle_of_each_agent_is_explained() {
    let mut cluster = Cluster::new();
    let (scheduler, _) = cluster.subscribe(spec_in("eng"));
    let obstacles = |cluster: &mut Cluster| {
        let why = explained(cluster, &scheduler);
        assert_eq!(why.roles.len(), 1);
        why.roles[0].obstacles.clone().into_iter().collect::<Vec<_>>()
    };
    assert_eq!(obstacles(&mut cluster), []);

    let (_, seen) = cluster.agent("cpus:1;mem:64");
    assert_eq!(obstacles(&mut cluster), [(Obstacle::Full, 1)]);
    assert_eq!(explained(&mut cluster, &scheduler).offers, 1);

    cluster.call(&scheduler, decline(&seen.offers(), refuse(60.0)));
    let until = cluster.now.mono + std::time::Duration::from_secs(60);
    assert_eq!(obstacles(&mut cluster), [(Obstacle::Refused { until }, 1)]);

    cluster.agent("cpus:1;gpus:1");
    cluster.agent("cpus(ops):1");
    cluster.agent("cpus:0.001");
    let expected = [
        (Obstacle::Gpus, 1),
        (Obstacle::Reserved, 1),
        (Obstacle::TooLittle, 1),
        (Obstacle::Refused { until }, 1),
    ];
    assert_eq!(obstacles(&mut cluster), expected);

    cluster.call(&scheduler, SchedulerCall::Suppress { roles: Vec::new() });
    assert_eq!(explained(&mut cluster, &scheduler).roles[0].state, SubscriptionState::Suppressed);
}

#[test]
fn frameworks_that_want_no_offers_have_none_coming() {
    let mut cluster = Cluster::new();
    let (scheduler, _) = cluster.subscribe(spec_in("eng"));
    let (_, seen) = cluster.agent("cpus:1;mem:64");
    // The refusal's end would bring no offer either.
    cluster.call(&scheduler, decline(&seen.offers(), refuse(60.0)));
    cluster.call(&scheduler, SchedulerCall::Suppress { roles: Vec::new() });
    let (_, seen) = cluster.agent("cpus:1;mem:64");
    assert!(seen.offers().is_empty());
    let check = |cluster: &mut Cluster, state| {
        let why = explained(cluster, &scheduler);
        assert_eq!((why.roles[0].state, why.roles[0].offerable), (state, 0));
        assert_eq!(why.roles[0].obstacles, [(Obstacle::Unwanted, 2)].into());
    };
    check(&mut cluster, SubscriptionState::Suppressed);
    cluster.input(Input::StreamClosed { stream: scheduler.stream });
    check(&mut cluster, SubscriptionState::Disconnected);
}

#[test]
fn unknown_frameworks_are_not_explained() {
    let mut cluster = Cluster::new();
    let reply = ReplyTo(cluster.number());
    let framework = meros_proto::ids::FrameworkId::parse("nobody").expect("a valid id");
    let seen = cluster.input(Input::Explain { reply, framework, has_roles: true });
    assert!(matches!(seen.answer(reply), Some(Answer::Refused(_))));
}
