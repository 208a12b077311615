//! Demand and holds: places, overtaken demand, and their bounds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::extension::{self, Feature, KeepPlaces};
use meros_proto::machine::Core;
use meros_proto::v1::TaskState;

use crate::allocator::Obstacle;
use crate::testing::{
    Cluster, Effects, Scheduler, TestAgent, accept, aware, decline, launch, refuse, resources, task,
};
use crate::tests::extension::opted_in;
use crate::{
    AgentOrder, Answer, DemandReport, DemandState, Explanation, ExtensionCall, FrameworkSpec,
    Input, Offer, ReplyTo, SchedulerCall,
};

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const MOMENT: Duration = Duration::from_millis(30);

pub(super) fn demand(id: &str, count: u32, cpus: f64) -> extension::Demand {
    let scalars = [("cpus".to_owned(), cpus)].into_iter().collect();
    extension::Demand { id: id.into(), role: "*".into(), count, scalars, ..Default::default() }
}

pub(super) fn send(
    cluster: &mut Cluster,
    from: &Scheduler,
    report: extension::DemandReport,
) -> Effects {
    let call = ExtensionCall::ReportDemand(DemandReport::from_proto(report).expect("it is valid"));
    cluster.call(from, SchedulerCall::Extension(Box::new(call)))
}

pub(super) fn want(cluster: &mut Cluster, from: &Scheduler, demand: extension::Demand) -> Effects {
    send(cluster, from, extension::DemandReport { demands: vec![demand], ..Default::default() })
}

fn claim(cluster: &mut Cluster, from: &Scheduler, task: &str, it: extension::Demand) -> Effects {
    let places = vec![extension::PlaceClaim { task_id: task.into(), demand_id: it.id.clone() }];
    send(cluster, from, extension::DemandReport { demands: vec![it], places, settings: None })
}

/// A framework that gets no ordinary offers, and may be away for an hour.
fn quiet() -> FrameworkSpec {
    let spec = opted_in(&[Feature::Evictions]);
    let suppressed = spec.roles.iter().cloned().collect();
    FrameworkSpec { suppressed, failover_timeout: 3_600 * SECOND, ..spec }
}

/// Subscribes a framework that reports demand, and gets no ordinary offers.
pub(super) fn reporter(cluster: &mut Cluster, keep: KeepPlaces) -> Scheduler {
    let (scheduler, _) = cluster.subscribe(quiet());
    let settings = Some(extension::DemandSettings { keep_places: keep.into() });
    send(cluster, &scheduler, extension::DemandReport { settings, ..Default::default() });
    scheduler
}

/// Launches tasks on the idle resources of `agent`, and suppresses offers again.
pub(super) fn fill(
    cluster: &mut Cluster,
    owner: &Scheduler,
    agent: &TestAgent,
    tasks: Vec<crate::LaunchTask>,
) {
    let mut offers = cluster.call(owner, SchedulerCall::Revive { roles: vec![] }).offers();
    offers.extend(cluster.wait(SECOND).offers());
    cluster.call(owner, SchedulerCall::Suppress { roles: vec![] });
    let (own, others): (Vec<_>, Vec<_>) = offers.into_iter().partition(|it| it.agent == agent.id);
    cluster.call(owner, decline(&others, refuse(0.0)));
    cluster.call(owner, accept(&own, vec![launch(tasks)], refuse(0.0)));
}

pub(super) fn why(cluster: &mut Cluster, of: &Scheduler) -> Arc<Explanation> {
    let reply = ReplyTo(cluster.number());
    match cluster
        .input(Input::Explain { reply, framework: of.id.clone(), has_roles: true })
        .answer(reply)
    {
        Some(Answer::Explanation(why)) => why,
        other => panic!("{other:?}"),
    }
}

pub(super) fn end(
    cluster: &mut Cluster,
    agent: &TestAgent,
    owner: &Scheduler,
    id: &str,
) -> Vec<Arc<Offer>> {
    let mut offers = cluster.update(agent, &owner.id, id, TaskState::TaskFailed).offers();
    offers.extend(cluster.wait(MOMENT).offers());
    offers
}

/// A service with 3 of an agent's 4 CPUs, and a rival whose task has the rest and who wants more.
fn service_and_rival() -> (Cluster, TestAgent, Scheduler, Scheduler) {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("cpus:4");
    let service = reporter(&mut cluster, KeepPlaces::All);
    fill(&mut cluster, &service, &agent, vec![task("web", &agent.id, "cpus:3")]);
    let (rival, seen) = cluster.subscribe(aware());
    let job = launch(vec![task("job", &agent.id, "cpus:1")]);
    cluster.call(&rival, accept(&seen.offers(), vec![job], refuse(0.0)));
    (cluster, agent, service, rival)
}

#[test]
fn a_place_is_kept_through_a_back_off_and_then_offered_to_its_demand() {
    let (mut cluster, agent, service, rival) = service_and_rival();
    assert_eq!(end(&mut cluster, &agent, &service, "web"), []);
    let delayed = extension::Demand { delayed: true, ..demand("/web", 1, 3.0) };
    assert_eq!(claim(&mut cluster, &service, "web", delayed).offers(), []);
    assert_eq!(cluster.wait(20 * SECOND).offers(), []);
    assert_eq!(why(&mut cluster, &service).holds[0].held, resources("cpus:3"));
    assert_eq!(why(&mut cluster, &service).roles[0].share, 0.75);
    assert_eq!(why(&mut cluster, &rival).roles[0].obstacles, [(Obstacle::Held, 1)].into());

    let offer = want(&mut cluster, &service, demand("/web", 1, 3.0)).offer();
    assert_eq!((&offer.framework, offer.held_for.as_deref()), (&service.id, Some("/web")));
    assert_eq!(offer.resources.unallocated(), resources("cpus:3"));
}

#[test]
fn a_place_goes_to_others_when_it_is_released_unclaimed_withdrawn_or_its_framework_is_removed() {
    let delayed = || extension::Demand { delayed: true, ..demand("/web", 1, 3.0) };
    for way in 0..5 {
        let (mut cluster, agent, service, rival) = service_and_rival();
        end(&mut cluster, &agent, &service, "web");
        if way > 2 {
            assert_eq!(claim(&mut cluster, &service, "web", delayed()).offers(), []);
        }
        let seen = match way {
            0 => claim(&mut cluster, &service, "web", demand("/web", 0, 3.0)),
            1 => cluster.wait(5 * SECOND),
            // No agent could run that.
            2 => claim(&mut cluster, &service, "web", demand("/web", 1, 5.0)),
            3 => want(&mut cluster, &service, demand("/web", 0, 3.0)),
            _ => cluster.call(&service, SchedulerCall::Teardown),
        };
        assert_eq!(seen.offer().framework, rival.id, "way {way}");
    }
}

#[test]
fn a_framework_can_keep_only_the_places_of_tasks_that_failed() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("cpus:2");
    let jobs = reporter(&mut cluster, KeepPlaces::Failed);
    fill(&mut cluster, &jobs, &agent, ["a", "b"].map(|id| task(id, &agent.id, "cpus:1")).into());
    cluster.update(&agent, &jobs.id, "a", TaskState::TaskFinished);
    cluster.update(&agent, &jobs.id, "b", TaskState::TaskFailed);
    let reasons = Vec::from_iter(why(&mut cluster, &jobs).holds.iter().map(|it| it.reason.clone()));
    assert_eq!(reasons, [crate::HoldReason::Ended(vec![crate::testing::task_id("b")])]);
}

/// [`service_and_rival`] after the service's task has ended, and its place was claimed for later.
fn place_in_back_off() -> (Cluster, TestAgent, Scheduler, Scheduler) {
    let (mut cluster, agent, service, rival) = service_and_rival();
    end(&mut cluster, &agent, &service, "web");
    claim(
        &mut cluster,
        &service,
        "web",
        extension::Demand { delayed: true, ..demand("/", 1, 3.0) },
    );
    (cluster, agent, service, rival)
}

/// The service has lost its connection, and its task has ended before or after that.
fn absent_service(ends_before: bool) -> (Cluster, TestAgent, Scheduler, Scheduler) {
    let (mut cluster, agent, service, rival) =
        if ends_before { place_in_back_off() } else { service_and_rival() };
    assert_eq!(cluster.input(Input::StreamClosed { stream: service.stream }).offers(), []);
    if !ends_before {
        assert_eq!(end(&mut cluster, &agent, &service, "web"), []);
    }
    (cluster, agent, service, rival)
}

fn come_back(cluster: &mut Cluster, service: &Scheduler) -> Scheduler {
    let (service, seen) = cluster.resubscribe(&service.id, quiet());
    let settings = Some(extension::DemandSettings { keep_places: KeepPlaces::All.into() });
    let after = send(cluster, &service, extension::DemandReport { settings, ..Default::default() });
    assert_eq!((seen.offers(), after.offers()), (vec![], vec![]));
    service
}

#[test]
fn a_place_outlasts_a_restart_of_its_framework_also_if_the_task_ends_meanwhile() {
    for ends_before in [true, false] {
        let (mut cluster, agent, service, _) = absent_service(ends_before);
        for _ in 0..6 {
            cluster.pong(&agent);
            assert_eq!(cluster.wait(10 * SECOND).offers(), []);
        }
        let service = come_back(&mut cluster, &service);
        let offer = match ends_before {
            true => want(&mut cluster, &service, demand("/", 1, 3.0)).offer(),
            false => claim(&mut cluster, &service, "web", demand("/", 1, 3.0)).offer(),
        };
        assert_eq!((&offer.framework, offer.held_for.as_deref()), (&service.id, Some("/")));
    }
}

#[test]
fn a_place_goes_to_others_if_its_framework_stays_away_or_returns_without_need_of_it() {
    for (ends_before, returns) in [(true, true), (true, false), (false, true), (false, false)] {
        let (mut cluster, agent, service, rival) = absent_service(ends_before);
        if returns {
            come_back(&mut cluster, &service);
        }
        let offers = (1..30).map(|step| {
            cluster.pong(&agent);
            (step * 5, cluster.wait(5 * SECOND).offers())
        });
        let (seconds, offers) = offers.into_iter().find(|(_, it)| !it.is_empty()).expect("it ends");
        assert_eq!((seconds, &offers[0].framework), (if returns { 5 } else { 120 }, &rival.id));
    }
}

#[test]
fn a_place_is_bounded_in_time() {
    let (mut cluster, agent, _, rival) = place_in_back_off();
    let offers = (0..61).map(|_| {
        cluster.pong(&agent);
        cluster.wait(10 * SECOND).offers()
    });
    let first = offers.enumerate().find(|(_, offers)| !offers.is_empty()).expect("it ends");
    assert_eq!((first.0, &first.1[0].framework), (59, &rival.id));
}

#[test]
fn a_larger_successor_waits_for_a_job_and_a_smaller_one_frees_the_rest() {
    let (mut cluster, agent, service, rival) = service_and_rival();
    end(&mut cluster, &agent, &service, "web");
    assert_eq!(claim(&mut cluster, &service, "web", demand("/web", 1, 3.5)).offers(), []);
    let offers = end(&mut cluster, &agent, &rival, "job");
    let offers = offers.iter().map(|it| (&it.framework, it.resources.cpus().as_f64()));
    assert_eq!(Vec::from_iter(offers), [(&service.id, 3.5), (&rival.id, 0.5)]);

    let (mut cluster, agent, service, rival) = service_and_rival();
    end(&mut cluster, &agent, &service, "web");
    let offers = claim(&mut cluster, &service, "web", demand("/web", 1, 1.0)).offers();
    let offers = offers.iter().map(|it| (&it.framework, it.resources.cpus().as_f64()));
    assert_eq!(Vec::from_iter(offers), [(&service.id, 1.0), (&rival.id, 2.0)]);
}

#[test]
fn a_hold_ends_with_its_agents_activity() {
    let (mut cluster, agent, service, _) = place_in_back_off();
    cluster.order(&agent.id, AgentOrder::Deactivate);
    assert_eq!(why(&mut cluster, &service).holds, []);
}

/// A framework without demand that fills every offer with tasks of one CPU.
struct Stream {
    scheduler: Scheduler,
    agents: Vec<TestAgent>,
    /// Oldest first.
    running: Vec<(String, TestAgent)>,
    launched: usize,
    /// The offers to other frameworks.
    others: Vec<Arc<Offer>>,
}

impl Stream {
    fn start(cluster: &mut Cluster, agents: Vec<TestAgent>) -> Self {
        let (scheduler, seen) = cluster.subscribe(aware());
        let mut stream = Self { scheduler, agents, running: vec![], launched: 0, others: vec![] };
        stream.use_offers(cluster, seen.offers());
        stream
    }

    fn use_offers(&mut self, cluster: &mut Cluster, offers: Vec<Arc<Offer>>) {
        for offer in offers {
            if offer.framework != self.scheduler.id {
                self.others.push(offer);
                continue;
            }
            let agent = self.agents.iter().find(|it| it.id == offer.agent).expect("known").clone();
            let tasks = (0..offer.resources.cpus().as_millis() / 1_000).map(|_| {
                self.launched += 1;
                self.running.push((format!("t{}", self.launched), agent.clone()));
                task(&format!("t{}", self.launched), &agent.id, "cpus:1")
            });
            let call = accept(&[offer], vec![launch(tasks.collect())], refuse(0.0));
            let offers = cluster.call(&self.scheduler, call).offers();
            self.use_offers(cluster, offers);
        }
    }

    /// Ends the oldest task.
    fn step(&mut self, cluster: &mut Cluster) {
        let (id, agent) = self.running.remove(0);
        let offers = end(cluster, &agent, &self.scheduler, &id);
        self.use_offers(cluster, offers);
    }
}

#[test]
fn a_large_task_gets_room_beside_a_stream_of_small_ones_also_above_its_fair_share() {
    for has_larger_share in [false, true] {
        let mut cluster = Cluster::new();
        let (agent, _) = cluster.agent(if has_larger_share { "cpus:12" } else { "cpus:4" });
        let service = reporter(&mut cluster, KeepPlaces::All);
        if has_larger_share {
            fill(&mut cluster, &service, &agent, vec![task("db", &agent.id, "cpus:8")]);
        }
        let mut stream = Stream::start(&mut cluster, vec![agent]);
        (0..20).for_each(|_| stream.step(&mut cluster));
        assert_eq!(stream.others, []);
        want(&mut cluster, &service, demand("/big", 1, 3.0));
        let steps = (1..30).find(|_| {
            stream.step(&mut cluster);
            !stream.others.is_empty()
        });
        assert!(steps.is_some_and(|steps| steps < 20), "{steps:?}");
        assert_eq!(stream.others[0].resources.unallocated(), resources("cpus:3"));
        assert_eq!(stream.running.len(), 1, "the rest stays in use");
    }
}

#[test]
fn demand_above_its_fair_share_gets_a_tenth_of_what_becomes_free() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("cpus:100");
    let greedy = reporter(&mut cluster, KeepPlaces::None);
    fill(&mut cluster, &greedy, &agent, vec![task("big", &agent.id, "cpus:80")]);
    let mut stream = Stream::start(&mut cluster, vec![agent]);
    want(&mut cluster, &greedy, demand("array", 1_000, 1.0));
    (0..50).for_each(|_| stream.step(&mut cluster));
    assert!((4..=6).contains(&stream.others.len()), "{}", stream.others.len());
}

#[test]
fn waiting_holds_take_at_most_a_tenth_of_the_cluster() {
    let mut cluster = Cluster::new();
    let agents: Vec<_> = (0..20).map(|_| cluster.agent("cpus:4").0).collect();
    let service = reporter(&mut cluster, KeepPlaces::All);
    let mut stream = Stream::start(&mut cluster, agents);
    want(&mut cluster, &service, demand("/big", 20, 4.0));
    let mut most = 0;
    for _ in 0..300 {
        // Each agent loses one task in turn, so that many are candidates at a time.
        let mut seen = BTreeMap::new();
        stream.running.sort_by_cached_key(|(_, agent)| {
            *seen.entry(agent.id.clone()).and_modify(|count| *count += 1).or_insert(0)
        });
        stream.step(&mut cluster);
        most = most.max(why(&mut cluster, &service).holds.len());
        if stream.running.is_empty() {
            break;
        }
    }
    assert_eq!(most, 2);
    assert!(stream.others.len() > 2);
}

#[test]
fn nothing_is_held_for_demand_that_can_never_fit_or_that_only_older_tasks_block() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("cpus:4");
    let service = reporter(&mut cluster, KeepPlaces::All);
    let jobs = reporter(&mut cluster, KeepPlaces::None);
    fill(&mut cluster, &jobs, &agent, vec![task("long", &agent.id, "cpus:2")]);
    let mut stream = Stream::start(&mut cluster, vec![agent.clone()]);
    let elsewhere = extension::Demand { agents: vec![agent.id.to_string()], ..demand("c", 1, 1.0) };
    for it in [demand("a", 1, 5.0), demand("b", 1, 3.0), elsewhere] {
        want(&mut cluster, &service, it);
    }
    (0..30).for_each(|_| stream.step(&mut cluster));
    assert_eq!((stream.launched, stream.others.len()), (32, 0));
    let states = why(&mut cluster, &service).demands.iter().map(|it| it.state).collect::<Vec<_>>();
    assert_eq!(states, [DemandState::Impossible, DemandState::Blocked, DemandState::Impossible]);
    assert_eq!(cluster.master.demands.deadline(), None, "an idle cluster does no work for them");
    assert!(cluster.master.deadline().is_some());
}

#[test]
fn a_hold_that_waits_in_vain_expires_and_is_not_placed_again_for_the_same_tasks() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("cpus:4");
    let service = reporter(&mut cluster, KeepPlaces::All);
    let mut stream = Stream::start(&mut cluster, vec![agent]);
    want(&mut cluster, &service, demand("/big", 1, 4.0));
    while why(&mut cluster, &service).holds.is_empty() {
        stream.step(&mut cluster);
    }
    assert_eq!(cluster.wait(29 * SECOND).offers(), []);
    let offer = cluster.wait(2 * SECOND).offer();
    assert_eq!(offer.framework, stream.scheduler.id);
    assert_eq!(why(&mut cluster, &service).holds, []);
}

#[test]
fn an_offer_that_another_framework_sits_on_is_rescinded_after_a_while() {
    let mut cluster = Cluster::new();
    cluster.agent("cpus:4");
    let (_, seen) = cluster.subscribe(aware());
    let service = reporter(&mut cluster, KeepPlaces::All);
    want(&mut cluster, &service, demand("/web", 1, 3.0));
    assert_eq!(cluster.wait(SECOND).rescinded(), []);
    let later = cluster.wait(12 * SECOND);
    assert_eq!(later.rescinded(), [seen.offer().id.clone()]);
    assert!(later.offers().iter().any(|offer| offer.held_for.as_deref() == Some("/web")));
}

#[test]
fn a_demand_whose_offer_was_used_or_declined_gets_no_second_one_by_mistake() {
    for is_used in [true, false] {
        let mut cluster = Cluster::new();
        let (agent, _) = cluster.agent("cpus:4");
        let service = reporter(&mut cluster, KeepPlaces::All);
        want(&mut cluster, &service, demand("/web", 1, 1.0));
        let offers = cluster.wait(2 * SECOND).offers();
        assert_eq!(offers.len(), 1);
        if is_used {
            let web = launch(vec![task("web", &agent.id, "cpus:1")]);
            assert_eq!(
                cluster.call(&service, accept(&offers, vec![web], refuse(0.0))).offers(),
                []
            );
            assert_eq!(want(&mut cluster, &service, demand("/web", 0, 1.0)).offers(), []);
        } else {
            assert_eq!(cluster.call(&service, decline(&offers, refuse(0.0))).offers(), []);
            assert_eq!(want(&mut cluster, &service, demand("/web", 1, 1.0)).offers(), []);
        }
        assert_eq!(cluster.wait(10 * SECOND).offers(), []);
    }
}

#[test]
fn demand_that_ordinary_offers_serve_gets_no_hold() {
    let mut cluster = Cluster::new();
    cluster.agent("cpus:40");
    let service = reporter(&mut cluster, KeepPlaces::All);
    for count in (1..10).rev() {
        assert_eq!(want(&mut cluster, &service, demand("/web", count, 1.0)).offers(), []);
        assert_eq!(cluster.wait(SECOND).offers(), []);
    }
    assert_eq!(cluster.wait(2 * SECOND).offers().len(), 1);
}

#[test]
fn an_agent_that_joins_is_left_to_ordinary_offers_at_first() {
    let mut cluster = Cluster::new();
    let service = reporter(&mut cluster, KeepPlaces::All);
    want(&mut cluster, &service, demand("/web", 3, 1.0));
    cluster.wait(10 * SECOND);
    assert_eq!(cluster.agent("cpus:4").1.offers(), []);
    assert_eq!(cluster.wait(2 * SECOND).offers().len(), 3);
}

#[test]
fn invalid_demand_is_refused() {
    let good = || demand("a", 1, 1.0);
    let parse = |it| {
        DemandReport::from_proto(extension::DemandReport {
            demands: vec![it],
            ..Default::default()
        })
    };
    assert!(parse(good()).is_ok());
    for bad in [
        demand("", 1, 1.0),
        demand("a\n", 1, 1.0),
        demand(&"a".repeat(1_025), 1, 1.0),
        demand("a", 1, 0.0),
        demand("a", 1, -1.0),
        demand("a", 1, f64::NAN),
        demand("a", 1, 1e300),
        extension::Demand { role: "a b".into(), ..good() },
        extension::Demand { priority_class: "High".into(), ..good() },
        extension::Demand { agents: vec![String::new()], ..good() },
        extension::Demand { ports: vec![0; 1_025], ..good() },
        extension::Demand { reservation_roles: vec!["*".into(); 33], ..good() },
    ] {
        assert!(parse(bad.clone()).is_err(), "{bad:?}");
    }
}

#[test]
fn demands_beyond_the_limit_are_left_out() {
    let mut cluster = Cluster::new();
    let service = reporter(&mut cluster, KeepPlaces::All);
    let demands = (0..=10_000).map(|number| demand(&format!("d{number}"), 1, 1.0)).collect();
    let seen =
        send(&mut cluster, &service, extension::DemandReport { demands, ..Default::default() });
    assert!(format!("{seen:?}").contains("demand 'd10000' exceeds the limit of 10000"));
}

#[test]
fn a_framework_that_has_many_held_offers_gets_more_only_after_it_has_answered() {
    let mut cluster = Cluster::new();
    (0..100).for_each(|_| drop(cluster.agent("cpus:40")));
    let slow = reporter(&mut cluster, KeepPlaces::All);
    for id in ["a", "b"] {
        want(&mut cluster, &slow, demand(id, 1_000, 1.0));
    }
    let offers = cluster.wait(5 * SECOND).offers();
    assert_eq!(offers.len(), 1_000);
    want(&mut cluster, &slow, demand("a", 0, 1.0));
    cluster.call(&slow, decline(&offers, refuse(0.0)));
    assert_eq!(cluster.wait(5 * SECOND).offers().len(), 1_000);
}
