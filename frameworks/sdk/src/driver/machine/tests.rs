//! Tests the state machine with a simulated clock and without sockets.

use std::time::Duration;

use bytes::Bytes;
use meros_proto::time::Timestamp;
use meros_proto::v1::scheduler::{call, event};

use super::*;
use crate::driver::event::Event;

mod endings;

const MS: u64 = 1_000_000;

/// A state machine with its outputs and the current time.
struct TestMachine {
    machine: Machine,
    now_ms: u64,
    did: Vec<Effect>,
}

impl TestMachine {
    fn new(masters: &[&str], id: Option<&str>) -> Self {
        let framework = v1::FrameworkInfo {
            id: id.map(|id| v1::FrameworkId { value: Some(id.to_owned()) }),
            ..v1::FrameworkInfo::default()
        };
        let options = Options::new(masters.iter().copied(), framework);
        let machine = Machine::new(options, now(0), 1).expect("the masters are addresses");
        let mut test = Self { machine, now_ms: 0, did: Vec::new() };
        test.round();
        test
    }

    fn round(&mut self) {
        let mut out = Out::default();
        self.machine.round(now(self.now_ms), &mut out);
        self.did.extend(out.effects);
    }

    fn send_input(&mut self, input: Input) {
        let mut out = Out::default();
        self.machine.handle(now(self.now_ms), input, &mut out);
        self.machine.round(now(self.now_ms), &mut out);
        self.did.extend(out.effects);
    }

    /// Advances time and wakes the machine only at its deadlines.
    fn pass(&mut self, span_ms: u64) {
        let end = self.now_ms + span_ms;
        for _ in 0..100_000 {
            let next = self.machine.deadline().map_or(u64::MAX, |at| at.as_nanos().div_ceil(MS));
            if next > end {
                self.now_ms = end;
                return;
            }
            self.now_ms = self.now_ms.max(next);
            self.round();
        }
        panic!("the machine wants to be woken all the time");
    }

    /// New attempts with their numbers.
    fn asked_masters(&mut self) -> Vec<(u64, String)> {
        self.did
            .drain(..)
            .filter_map(|effect| match effect {
                Effect::Subscribe { attempt, master, .. } => Some((attempt, master.to_string())),
                _ => None,
            })
            .collect()
    }

    /// All other new outputs as text.
    fn outputs(&mut self) -> Vec<String> {
        self.did
            .drain(..)
            .filter_map(|effect| match effect {
                Effect::Subscribe { .. } => None,
                Effect::Close { attempt } => Some(format!("close {attempt}")),
                Effect::Link(Some(link)) => {
                    Some(format!("link {} {}", link.master, link.stream_id))
                }
                Effect::Link(None) => Some("unlink".to_owned()),
                Effect::Disconnected { why, .. } => Some(format!("disconnected: {why}")),
                Effect::Tell(event) => Some(match *event {
                    Event::Subscribed(s) => {
                        format!("subscribed {} again={}", s.framework_id, s.again)
                    }
                    Event::Error { message } => format!("error: {message}"),
                    Event::Removed { message } => format!("removed: {message}"),
                    Event::Unknown(raw) => format!("unknown: {raw:?}"),
                    other => format!("{other:?}"),
                }),
            })
            .collect()
    }

    fn open(&mut self, attempt: u64) {
        self.send_input(Input::Opened { attempt, stream_id: Some(format!("stream-{attempt}")) });
    }

    fn event(&mut self, attempt: u64, event: v1::scheduler::Event) {
        self.send_input(Input::Event {
            attempt,
            event: Box::new(event),
            record: Bytes::from("raw"),
        });
    }

    /// Opens the stream of `attempt` and subscribes with a heartbeat interval of a second.
    fn subscribe(&mut self, attempt: u64) {
        self.open(attempt);
        self.event(attempt, subscribed("F", Some(1.0)));
        self.did.clear();
    }

    fn unsubscribe(&mut self, attempt: u64, call: call::Type) {
        self.send_input(Input::Unsubscribed { attempt, call, why: "403".into() });
    }

    fn close(&mut self, attempt: u64) {
        self.send_input(Input::Closed { attempt, why: "broken".into() });
    }

    /// Changes the framework's role.
    fn change_role(&mut self, attempt: u64, role: &str, taken: bool) {
        let framework = v1::FrameworkInfo { roles: vec![role.into()], ..Default::default() };
        let update = Box::new(call::UpdateFramework {
            framework_info: Some(framework),
            suppressed_roles: vec![role.into()],
            offer_constraints: None,
        });
        self.send_input(Input::FrameworkChanged { attempt, update, taken });
    }

    /// New attempts with the roles that they contain.
    fn asked_for(&mut self) -> Vec<(u64, Vec<String>)> {
        let described = self.did.drain(..).filter_map(|effect| match effect {
            Effect::Subscribe { attempt, call, .. } => Some((attempt, call.subscribe?)),
            _ => None,
        });
        described
            .map(|(attempt, body)| {
                let roles = body.framework_info.unwrap_or_default().roles;
                assert_eq!(roles, body.suppressed_roles);
                (attempt, roles)
            })
            .collect()
    }

    fn fail(&mut self, attempt: u64) {
        self.send_input(Input::Failed { attempt, why: "refused".into() });
    }

    fn answer(&mut self, attempt: u64, status: u16, location: Option<&str>) {
        let location = location.map(str::to_owned);
        self.send_input(Input::Answered {
            attempt,
            status,
            location,
            body: format!("says {status}"),
        });
    }
}

fn now(ms: u64) -> Now {
    Now { mono: Mono::from_nanos(ms * MS), wall: Timestamp::default() }
}

fn subscribed(id: &str, heartbeat: Option<f64>) -> v1::scheduler::Event {
    v1::scheduler::Event {
        r#type: Some(event::Type::Subscribed.into()),
        subscribed: Some(event::Subscribed {
            framework_id: Some(v1::FrameworkId { value: Some(id.to_owned()) }),
            heartbeat_interval_seconds: heartbeat,
            master_info: None,
        }),
        ..v1::scheduler::Event::default()
    }
}

fn of_type(kind: event::Type) -> v1::scheduler::Event {
    v1::scheduler::Event { r#type: Some(kind.into()), ..v1::scheduler::Event::default() }
}

fn error(message: &str) -> v1::scheduler::Event {
    v1::scheduler::Event {
        error: Some(event::Error { message: Some(message.to_owned()) }),
        ..of_type(event::Type::Error)
    }
}

#[test]
fn without_a_framework_id_one_master_is_asked_at_a_time() {
    let mut test = TestMachine::new(&["a:1", "b:1"], None);
    assert_eq!(test.asked_masters(), [(1, "a:1".to_owned())]);
    test.pass(10_000);
    assert_eq!(test.asked_masters(), [], "the first hasn't answered: two frameworks might be made");
    test.fail(1);
    assert_eq!(test.asked_masters(), [(2, "b:1".to_owned())]);
}

#[test]
fn with_a_framework_id_all_masters_are_asked_at_once_and_the_first_stream_wins() {
    let mut test = TestMachine::new(&["a:1", "b:1", "c:1", "a:1"], Some("F"));
    assert_eq!(test.asked_masters().len(), 3, "a master named twice is asked once");
    test.open(2);
    assert_eq!(test.outputs(), ["close 1", "close 3"]);
    test.event(2, subscribed("F", None));
    assert_eq!(test.outputs(), ["link b:1 stream-2", "subscribed F again=false"]);
}

#[test]
fn a_redirect_is_followed() {
    let mut test = TestMachine::new(&["a:1"], None);
    test.did.clear();
    test.answer(1, 307, Some("//leader:5050/api/v1/scheduler"));
    assert_eq!(test.asked_masters(), [(2, "leader:5050".to_owned())]);
    test.subscribe(2);
    test.pass(1_500);
    test.send_input(Input::Closed { attempt: 2, why: "broken".into() });
    let asked_masters: Vec<String> =
        test.asked_masters().into_iter().map(|(_, master)| master).collect();
    assert_eq!(asked_masters, ["leader:5050", "a:1"], "the last leader and those configured");
}

#[test]
fn a_master_that_redirects_to_itself_is_asked_again_at_once() {
    let mut test = TestMachine::new(&["a:1"], Some("F"));
    test.did.clear();
    test.answer(1, 307, Some("//a:1/api/v1/scheduler"));
    assert_eq!(test.asked_masters(), [(2, "a:1".to_owned())]);
}

#[test]
fn a_loop_of_redirects_ends() {
    let mut test = TestMachine::new(&["a:1"], None);
    for attempt in 1..=6 {
        assert_eq!(test.asked_masters().len(), 1, "attempt {attempt}");
        let leader = if attempt % 2 == 1 { "//b:1" } else { "//a:1" };
        test.answer(attempt, 307, Some(leader));
    }
    assert_eq!(test.asked_masters(), [], "it waits for its back-off");
    test.pass(2_000);
    assert!(!test.asked_masters().is_empty());
}

#[test]
fn masters_that_do_not_lead_are_asked_again_with_backoff() {
    for (status, location) in [(503, None), (500, None), (404, None), (307, None), (307, Some("/"))]
    {
        let mut test = TestMachine::new(&["a:1"], None);
        test.did.clear();
        test.answer(1, status, location);
        assert_eq!(test.outputs(), [] as [&str; 0], "{status} {location:?}");
        test.pass(1_100);
        assert!(
            test.asked_masters().iter().any(|(attempt, _)| *attempt == 2),
            "{status} {location:?}"
        );
    }
}

#[test]
fn attempts_back_off_to_15_s() {
    let mut test = TestMachine::new(&["a:1"], None);
    let mut times = Vec::new();
    while test.now_ms < 600_000 {
        for (attempt, _) in test.asked_masters() {
            times.push(test.now_ms);
            test.send_input(Input::Failed { attempt, why: "refused".into() });
        }
        test.pass(10);
    }
    let gaps: Vec<u64> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(gaps.iter().all(|gap| *gap <= 15_020), "{gaps:?}");
    assert!(gaps[0] <= 1_020 && gaps[1] <= 2_020 && gaps[2] <= 4_020, "{gaps:?}");
    let late = &gaps[5..];
    let mean = late.iter().sum::<u64>() / late.len() as u64;
    assert!((5_500..9_500).contains(&mean), "full jitter: half of 15 s on average, not {mean} ms");
}

#[test]
fn a_known_framework_keeps_asking_masters_that_were_converted_to_tls() {
    for id in [Some("F"), None] {
        let mut test = TestMachine::new(&["a:1"], id);
        let body = "This port speaks TLS only: ask with https://".to_owned();
        test.send_input(Input::Answered { attempt: 1, status: 400, location: None, body });
        test.pass(1_500);
        let asks_again = |effect: &Effect| matches!(effect, Effect::Subscribe { attempt: 2, .. });
        assert_eq!(test.did.iter().any(asks_again), id.is_some());
        assert_eq!(test.machine.is_ended(), id.is_none());
    }
}

#[test]
fn a_rejection_by_status_or_event_ends_the_driver() {
    for status in [400, 401, 403, 415] {
        let mut test = TestMachine::new(&["a:1"], None);
        test.answer(1, status, None);
        assert_eq!(test.outputs(), [format!("error: says {status}")]);
        assert!(test.machine.is_ended() && test.machine.deadline().is_none());
    }
    let mut test = TestMachine::new(&["a:1"], None);
    test.open(1);
    test.event(1, error("Role 'x y' is invalid"));
    assert_eq!(test.outputs(), ["close 1", "error: Role 'x y' is invalid"]);
    assert!(test.machine.is_ended());
}

#[test]
fn a_removed_framework_gets_the_event_removed() {
    let mut test = TestMachine::new(&["a:1"], Some("F"));
    test.open(1);
    test.event(1, error("Framework has been removed"));
    assert_eq!(test.outputs(), ["close 1", "removed: Framework has been removed"]);
}

#[test]
fn a_silent_master_is_lost_after_two_heartbeat_intervals() {
    let mut test = TestMachine::new(&["a:1"], None);
    test.subscribe(1);
    test.pass(1_999);
    assert_eq!(test.outputs(), [] as [&str; 0]);
    test.event(1, of_type(event::Type::Heartbeat));
    test.pass(1_999);
    assert_eq!(test.outputs(), [] as [&str; 0], "a heartbeat is enough");
    test.pass(1);
    let silent = "disconnected: the master was silent for 2s";
    assert_eq!(test.outputs(), ["close 1", "unlink", silent]);
}

#[test]
fn any_event_counts_as_a_heartbeat_and_invalid_intervals_are_corrected() {
    for (interval, silence_ms) in
        [(None, 30_000), (Some(f64::NAN), 30_000), (Some(-1.0), 30_000), (Some(1e300), 30_000)]
    {
        let mut test = TestMachine::new(&["a:1"], None);
        test.open(1);
        test.event(1, subscribed("F", interval));
        test.did.clear();
        test.pass(silence_ms - 1);
        test.event(1, of_type(event::Type::Unknown));
        assert_eq!(test.outputs(), ["unknown: b\"raw\""], "{interval:?}");
        test.pass(silence_ms - 1);
        assert_eq!(test.outputs(), [] as [&str; 0], "{interval:?}");
        test.pass(1);
        assert_eq!(test.outputs().len(), 3, "{interval:?}");
    }
}

#[test]
fn after_a_lost_leader_all_masters_are_asked_at_once_then_one_every_100_ms() {
    let mut test = TestMachine::new(&["a:1", "b:1", "c:1"], None);
    test.subscribe(1);
    test.pass(1_500);
    test.send_input(Input::Closed { attempt: 1, why: "broken".into() });
    let at_once = test.asked_masters();
    assert_eq!(at_once.len(), 3);
    for (attempt, _) in at_once {
        test.fail(attempt);
    }
    for tenth in 1..=19 {
        test.pass(100);
        let asked_masters = test.asked_masters();
        assert_eq!(asked_masters.len(), 1, "after {tenth}00 ms");
        test.fail(asked_masters[0].0);
    }
    test.pass(100);
    assert_eq!(test.asked_masters(), [], "two election time-outs are over");
}

#[test]
fn a_master_in_flight_is_not_asked_twice() {
    let mut test = TestMachine::new(&["a:1", "b:1"], None);
    test.subscribe(1);
    test.pass(1_500);
    test.send_input(Input::Closed { attempt: 1, why: "broken".into() });
    let at_once = test.asked_masters();
    test.fail(at_once[1].0);
    test.pass(1_000);
    assert!(
        test.asked_masters().iter().all(|(_, master)| master == "b:1"),
        "a:1 holds its request"
    );
}

#[test]
fn a_delayed_request_times_out_and_its_late_answer_is_ignored() {
    let mut test = TestMachine::new(&["a:1"], None);
    test.did.clear();
    test.pass(15_000);
    assert_eq!(test.outputs()[0], "close 1");
    test.open(1);
    test.event(1, subscribed("F", None));
    assert_eq!(test.outputs(), [] as [&str; 0]);
}

#[test]
fn a_stream_without_subscribed_times_out() {
    let mut test = TestMachine::new(&["a:1"], None);
    test.open(1);
    test.event(1, of_type(event::Type::Heartbeat));
    test.pass(14_999);
    assert_eq!(test.outputs(), [] as [&str; 0]);
    test.pass(1);
    assert_eq!(test.outputs(), ["close 1"]);
}

#[test]
fn an_answer_without_a_stream_id_and_events_before_subscribed_are_no_subscription() {
    let mut test = TestMachine::new(&["a:1"], None);
    test.send_input(Input::Opened { attempt: 1, stream_id: None });
    assert_eq!(test.outputs(), ["close 1"]);
    let mut test = TestMachine::new(&["a:1"], None);
    test.open(1);
    test.event(
        1,
        v1::scheduler::Event {
            offers: Some(event::Offers::default()),
            ..of_type(event::Type::Offers)
        },
    );
    assert_eq!(test.outputs(), ["close 1"]);
}

#[test]
fn a_master_that_drops_every_stream_is_asked_with_backoff() {
    let mut test = TestMachine::new(&["a:1"], None);
    let mut attempts = 0;
    while test.now_ms < 60_000 {
        for (attempt, _) in test.asked_masters() {
            attempts += 1;
            test.subscribe(attempt);
            test.send_input(Input::Closed { attempt, why: "broken".into() });
        }
        test.pass(10);
    }
    assert!((8..40).contains(&attempts), "{attempts} subscriptions in a minute");
}

#[test]
fn a_stream_that_was_closed_for_slow_reading_is_reopened() {
    let mut test = TestMachine::new(&["a:1"], None);
    test.subscribe(1);
    test.event(1, error("The event stream was closed because it was read too slowly"));
    assert_eq!(test.outputs()[1], "unlink");
    assert!(!test.machine.is_ended());
}

#[test]
fn the_framework_id_is_kept_and_sent_in_both_places() {
    let mut test = TestMachine::new(&["a:1"], None);
    test.subscribe(1);
    test.unsubscribe(1, call::Type::Kill);
    let call = test.did.iter().find_map(|effect| match effect {
        Effect::Subscribe { call, .. } => Some(call.clone()),
        _ => None,
    });
    let call = call.expect("it asks again at once");
    assert_eq!(call.framework_id.as_ref().map(|id| id.value()), Some("F"));
    let info = call.subscribe.and_then(|body| body.framework_info).expect("a framework");
    assert_eq!(info.id, call.framework_id);
}

#[test]
fn inputs_of_earlier_subscriptions_are_ignored() {
    let mut test = TestMachine::new(&["a:1"], None);
    test.subscribe(1);
    test.pass(1_500);
    test.send_input(Input::Closed { attempt: 1, why: "broken".into() });
    test.subscribe(2);
    test.send_input(Input::Closed { attempt: 1, why: "late".into() });
    test.unsubscribe(1, call::Type::Kill);
    test.send_input(Input::TornDown { attempt: 1 });
    test.event(1, error("late"));
    assert_eq!(test.outputs(), [] as [&str; 0]);
}

#[test]
fn options_without_a_valid_master_are_rejected() {
    let framework = v1::FrameworkInfo::default();
    for masters in [vec![], vec!["nonsense"]] {
        let options = Options::new(masters, framework.clone());
        assert!(Machine::new(options, now(0), 1).is_err());
    }
}

#[test]
fn no_history_of_inputs_causes_a_busy_loop_or_leaks_an_attempt() {
    use rand::RngExt;
    for seed in 0..300 {
        let mut rng = StdRng::seed_from_u64(seed);
        let id = (seed % 2 == 0).then_some("F");
        let mut test = TestMachine::new(&["a:1", "b:1", "c:1"], id);
        let mut newest = 3;
        for step in 0..200 {
            let attempt = rng.random_range(1..=newest);
            match rng.random_range(0..12) {
                0 => test.open(attempt),
                1 => test.event(attempt, subscribed("F", Some(1.0))),
                2 => test.fail(attempt),
                3 => test.answer(attempt, 307, Some("//b:1")),
                4 => test.answer(attempt, 503, None),
                5 => test.send_input(Input::Closed { attempt, why: "broken".into() }),
                6 => test.event(attempt, of_type(event::Type::Offers)),
                7 => test.event(attempt, of_type(event::Type::Heartbeat)),
                8 => test.change_role(attempt, "new", rng.random()),
                9 => test.send_input(Input::TearingDown { attempt }),
                10 => test.unsubscribe(attempt, call::Type::Teardown),
                _ => test.pass(rng.random_range(0..3_000)),
            }
            for effect in test.did.drain(..) {
                if let Effect::Subscribe { attempt, .. } = effect {
                    newest = newest.max(attempt);
                }
            }
            let machine = &test.machine;
            assert!(machine.deadline().is_some(), "seed={seed} step={step}: nothing to wait for");
            let one = id.is_some() || machine.framework_id.is_some();
            assert!(one || machine.attempts.len() <= 1, "seed={seed} step={step}");
        }
        test.pass(Duration::from_secs(60).as_millis() as u64);
    }
}

#[test]
fn a_framework_that_opted_in_gets_one_hello_with_every_master() {
    use meros_proto::extension::{self, Feature, Hello, event::Message};
    let of = |kind: event::Type, message| v1::scheduler::Event {
        r#type: Some(kind.into()),
        message,
        ..Default::default()
    };
    let hello = Message::Hello(Hello { features: vec![Feature::Agents.into()] });
    let greeting = of(event::Type::Message, Some(extension::wrap_event(hello.clone())));
    for (opts_in, first, expected) in [
        (true, greeting, vec![hello]),
        (true, of(event::Type::Heartbeat, None), vec![Message::Hello(Hello::default())]),
        (false, of(event::Type::Heartbeat, None), vec![]),
    ] {
        let mut test = TestMachine::new(&["a:1"], None);
        if opts_in {
            extension::opt_in(&mut test.machine.options.framework, &[Feature::Agents]);
        }
        let (attempt, _) = test.asked_masters().remove(0);
        test.subscribe(attempt);
        test.event(attempt, first);
        test.event(attempt, of(event::Type::Heartbeat, None));
        let told = test.did.iter().filter_map(|effect| match effect {
            Effect::Tell(event) => event.extension(),
            _ => None,
        });
        assert_eq!(told.collect::<Vec<_>>(), expected);
    }
}
