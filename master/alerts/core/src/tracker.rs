//! Turns the problems that last into alerts, and ends those that stay away.
//!
//! ```text
//!          lasts               taken             stays away           taken
//! nothing ───────▶ unsent ───────────▶ sent ────────────────▶ ended ───────▶ nothing
//!                    ▲ a new state lasts │
//!                    └───────────────────┘
//! ```
//!
//! An unsent alert can end too, and an ended one that wasn't taken can begin again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_objects::kinds::alert_receiver::Alert;
use meros_objects::problem::{Problem, ProblemKind};
use meros_proto::time::{Mono, Now};

/// With the default delay, these are sent within a minute of their cause.
const URGENT: [(ProblemKind, &str); 7] = [
    (ProblemKind::Agent, "disk full"),
    (ProblemKind::Agent, "silent"),
    (ProblemKind::Host, "gateway down"),
    (ProblemKind::Host, "disk hangs"),
    (ProblemKind::Master, "silent"),
    (ProblemKind::Framework, "unchecked"),
    (ProblemKind::Usage, "disk filling"),
];
const URGENT_DELAY: Duration = Duration::from_secs(20);
/// An operator has asked for these states of an agent. They are sent only once they seem to be forgotten.
const PLANNED: [&str; 3] = ["deactivated", "draining", "drained"];
const PLANNED_DELAY: Duration = Duration::from_hours(24);

/// The most alerts of a receiver. One more counts the others.
const ALERTS_MAX: usize = 100;
const NAME_CHARS_MAX: usize = 200;
const DETAIL_CHARS_MAX: usize = 400;

/// The list of what needs attention at one time.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    /// Causes come before their victims.
    pub problems: Vec<Problem>,
    /// The kinds of which some may be missing, so that their alerts can't end.
    pub incomplete: Vec<ProblemKind>,
}

/// What one leader has seen for one receiver.
#[derive(Debug)]
pub struct Tracker {
    delay: Duration,
    present: BTreeMap<Subject, Presence>,
    /// Since when the subjects of open alerts have had no problem.
    absent: BTreeMap<Subject, Mono>,
}

/// A kind and a subject.
type Subject = (String, String);

#[derive(Debug)]
struct Presence {
    /// Since when it has had any problem.
    since: Mono,
    /// Since when it has had each of its present ones.
    states: BTreeMap<String, Mono>,
}

impl Tracker {
    pub fn new(delay: Duration) -> Self {
        Self { delay, present: BTreeMap::new(), absent: BTreeMap::new() }
    }

    /// Brings `alerts` up to date.
    pub fn observe(&mut self, now: Now, observation: &Observation, alerts: &mut Vec<Alert>) {
        let (mut before, mut left_out) = (std::mem::take(&mut self.present), 0);
        for mut current in by_subject(&observation.problems) {
            let presence =
                Presence::after(before.remove(&subject_of(&current)), &current, now.mono);
            let delay = self.delay_of(&current);
            let has_lasted = |since: &Mono| now.mono.since(*since) >= delay;
            let lasting = presence.states.iter().filter(|(_, since)| has_lasted(since));
            let lasting = Vec::from_iter(lasting.map(|(state, _)| state));
            let subject = subject_of(&current);
            current.since = (now.wall - now.mono.since(presence.since)).to_string();
            match position(alerts, &current) {
                _ if !has_lasted(&presence.since) => {}
                Some(at) => update(&mut alerts[at], current, &lasting),
                None if alerts.len() < ALERTS_MAX => open(alerts, current, now),
                None => left_out += 1,
            }
            self.present.insert(subject, presence);
        }
        if left_out > 0 {
            self.count_others(now, left_out, alerts);
        }
        self.end_absent(now, &observation.incomplete, alerts);
    }

    /// The delay hides deployments and restarts, which neither stop a disk nor silence a role.
    fn delay_of(&self, alert: &Alert) -> Duration {
        let is_planned = |state: &String| PLANNED.contains(&state.as_str());
        if alert.kind == ProblemKind::Agent.name() && alert.states.iter().all(is_planned) {
            return self.delay.max(PLANNED_DELAY);
        }
        let is_urgent = URGENT.iter().any(|(kind, state)| {
            kind.name() == alert.kind && alert.states.iter().any(|own| own == state)
        });
        if is_urgent { self.delay.min(URGENT_DELAY).max(self.delay / 3) } else { self.delay }
    }

    fn count_others(&mut self, now: Now, count: usize, alerts: &mut Vec<Alert>) {
        let current = Alert {
            kind: ProblemKind::Cluster.name().to_owned(),
            subject: "alerts".to_owned(),
            name: "alerts".to_owned(),
            states: vec!["too many".to_owned()],
            detail: format!("{count} more need attention: see `meros status -o wide`"),
            since: now.wall.to_string(),
            ..Alert::default()
        };
        self.present.insert(subject_of(&current), Presence::after(None, &current, now.mono));
        match position(alerts, &current) {
            Some(at) => update(&mut alerts[at], current, &[]),
            None => open(alerts, current, now),
        }
    }

    fn end_absent(&mut self, now: Now, incomplete: &[ProblemKind], alerts: &mut [Alert]) {
        let before = std::mem::take(&mut self.absent);
        for alert in alerts.iter_mut().filter(|it| it.ended.is_none()) {
            let subject = subject_of(alert);
            let is_unknown = incomplete.iter().any(|kind| kind.name() == alert.kind);
            if self.present.contains_key(&subject) || is_unknown {
                continue;
            }
            let since = before.get(&subject).copied().unwrap_or(now.mono);
            match now.mono.since(since) {
                absence if absence < self.delay => _ = self.absent.insert(subject, since),
                absence => {
                    (alert.ended, alert.sent) = (Some((now.wall - absence).to_string()), false);
                }
            }
        }
    }
}

impl Presence {
    fn after(before: Option<Self>, current: &Alert, now: Mono) -> Self {
        let since = |state| before.as_ref().and_then(|it| it.states.get(state).copied());
        let states = current.states.iter().map(|it| (it.clone(), since(it).unwrap_or(now)));
        Self { states: states.collect(), since: before.as_ref().map_or(now, |it| it.since) }
    }
}

/// Notes that the receiver has taken all of `alerts`.
pub fn mark_sent(alerts: &mut Vec<Alert>) {
    alerts.retain(|it| it.ended.is_none());
    for alert in alerts {
        (alert.sent, alert.detail) = (true, String::new());
    }
}

/// An alert without id and times for each subject, in the order of the list.
fn by_subject(problems: &[Problem]) -> Vec<Alert> {
    let (mut places, mut all) = (BTreeMap::new(), Vec::<Alert>::new());
    for Problem { kind, subject, name, state, detail } in problems {
        let subject = line(subject, NAME_CHARS_MAX);
        let at = *places.entry((*kind, subject.clone())).or_insert(all.len());
        if at == all.len() {
            let (kind, name) = (kind.name().to_owned(), line(name, NAME_CHARS_MAX));
            all.push(Alert { kind, subject, name, ..Alert::default() });
        }
        let Alert { states, detail: details, .. } = &mut all[at];
        states.push(line(state.split(',').next().unwrap_or_default(), NAME_CHARS_MAX));
        *states = BTreeSet::from_iter(states.drain(..)).into_iter().collect();
        let separator = if details.is_empty() { "" } else { "; " };
        *details = line(&format!("{details}{separator}{detail}"), DETAIL_CHARS_MAX);
    }
    all
}

fn open(alerts: &mut Vec<Alert>, current: Alert, now: Now) {
    alerts.push(Alert { id: format!("{}-{}", now.wall.as_millis(), alerts.len()), ..current });
}

/// `lasting` are those of the current states that have lasted for the delay.
fn update(alert: &mut Alert, current: Alert, lasting: &[&String]) {
    if alert.ended.is_some() || lasting.iter().any(|state| !alert.states.contains(state)) {
        *alert = Alert { id: alert.id.clone(), since: alert.since.clone(), ..current };
    } else if !lasting.is_empty() {
        // A problem that has gone is news if it returns.
        alert.states.retain(|state| current.states.contains(state));
    }
}

fn position(alerts: &[Alert], wanted: &Alert) -> Option<usize> {
    alerts.iter().position(|it| it.kind == wanted.kind && it.subject == wanted.subject)
}

fn subject_of(alert: &Alert) -> Subject {
    (alert.kind.clone(), alert.subject.clone())
}

/// Names and details are users' text, which must not add lines to a message.
fn line(text: &str, chars_max: usize) -> String {
    let is_break = |it: char| it.is_control() || matches!(it, '\u{2028}' | '\u{2029}');
    text.chars().take(chars_max).map(|it| if is_break(it) { ' ' } else { it }).collect()
}

#[cfg(test)]
mod tests {
    use meros_proto::time::Timestamp;

    use super::*;

    const DELAY: Duration = Duration::from_secs(2);

    fn at(second: usize) -> Now {
        let time = Duration::from_secs(second as u64);
        Now { mono: Mono::default() + time, wall: Timestamp::default() + time }
    }

    fn problem(subject: &str, state: &str) -> Problem {
        Problem::new(ProblemKind::App, subject, state, "why")
    }

    /// Each character of `seen` is one second of an app: `.` is well, `a` and `b` are states, `2` is both, and `?` is
    /// unknown. In `events`, `L` is a new leader and `x` a receiver that is down. Returns what the receiver takes in
    /// each second: the states, or `E` for the end.
    fn taken(seen: &str, events: &str) -> String {
        let (mut tracker, mut alerts) = (Tracker::new(DELAY), Vec::new());
        let seconds = seen.chars().zip(events.chars().chain(std::iter::repeat(' '))).enumerate();
        let results = seconds.map(|(second, (seen, event))| {
            if event == 'L' {
                tracker = Tracker::new(DELAY);
            }
            let states = match seen {
                '.' | '?' => Vec::new(),
                '2' => vec!['a', 'b'],
                state => vec![state],
            };
            let problem = |state| problem("/web", &format!("{state}, {second} of 99 updated"));
            let observation = Observation {
                problems: states.into_iter().map(problem).collect(),
                incomplete: if seen == '?' { vec![ProblemKind::App] } else { Vec::new() },
            };
            tracker.observe(at(second), &observation, &mut alerts);
            assert!(alerts.len() <= 1, "{alerts:?}");
            let Some(alert) = alerts.iter().find(|it| !it.sent && event != 'x').cloned() else {
                return ".".to_owned();
            };
            mark_sent(&mut alerts);
            match &alert.states[..] {
                _ if alert.ended.is_some() => "E".to_owned(),
                [state] => state.clone(),
                states => states.len().to_string(),
            }
        });
        results.collect()
    }

    #[test]
    fn what_lasts_is_sent_once_and_so_is_its_end() {
        for (what, [seen, events, expected]) in [
            ("a problem", ["aaaaa.....", "", "..a....E.."]),
            ("blips", ["aa.aa.aa..", "", ".........."]),
            ("short recoveries", ["aaa..a..a.", "", "..a......."]),
            ("a second time", ["aaa...aaa.", "", "..a..E..a."]),
            ("changing states", ["ababababab", "", "..a......."]),
            ("a new state that lasts", ["aaaabbbbbb", "", "..a...b..."]),
            ("a second problem, twice", ["aaa222a222", "", "..a..2...2"]),
            ("an unreadable framework", ["aaa????...", "", "..a......E"]),
            ("a failover", ["aaaaaaaaaa", "    L", "..a......."]),
            ("a leader that learns late", ["aaa???aaaa", "   L", "..a......."]),
            ("an end during a failover", ["aaaa......", "     L", "..a....E.."]),
            ("a receiver that is down", ["aaaaaaaaaa", "xxxxx", ".....a...."]),
            ("the same with a failover", ["aaaaaaaaaa", "xxxxL", "....a....."]),
            ("all while it is down", ["aaa.......", "xxxxxxxx", "........E."]),
            ("a return before the end is taken", ["aaa...aaaa", "   xxxxxx", "..a......a"]),
        ] {
            assert_eq!(taken(seen, events), expected, "{what}");
        }
    }

    #[test]
    fn a_hung_disk_is_sent_sooner_than_a_silent_app() {
        let problems = vec![
            Problem::new(ProblemKind::Host, "node1", "disk hangs", "why"),
            problem("/web", "silent"),
        ];
        let observation = Observation { problems, incomplete: Vec::new() };
        for (delay, expected) in [(5, [5, 5]), (60, [20, 60]), (600, [200, 600])] {
            let (mut tracker, mut alerts) = (Tracker::new(Duration::from_secs(delay)), Vec::new());
            let mut opened = Vec::new();
            for second in 0..=600 {
                tracker.observe(at(second), &observation, &mut alerts);
                opened.resize(alerts.len(), second);
            }
            assert_eq!((opened, &*alerts[0].name), (expected.to_vec(), "node1"));
        }
    }

    #[test]
    fn a_drain_is_sent_only_after_a_day() {
        let (mut tracker, mut alerts) = (Tracker::new(Duration::from_secs(60)), Vec::new());
        for (hour, state, expected) in [
            (0, "draining", 0),
            (1, "drained", 0),
            (2, "drained, unreachable", 0),
            (23, "drained", 0),
            (25, "drained", 1),
        ] {
            let problems = vec![Problem::new(ProblemKind::Agent, "node1", state, "why")];
            let observation = Observation { problems, incomplete: Vec::new() };
            tracker.observe(at(hour * 3600), &observation, &mut alerts);
            assert_eq!(alerts.len(), expected, "{hour}");
        }
    }

    #[test]
    fn an_alert_has_the_times_of_its_problem_and_keeps_its_id() {
        let (mut tracker, mut alerts) = (Tracker::new(DELAY), Vec::new());
        let mut ids = BTreeSet::new();
        for (second, state) in ".aaabbb...".chars().enumerate() {
            let problems = Vec::from_iter((state != '.').then(|| problem("a", &state.to_string())));
            tracker.observe(at(second), &Observation { problems, incomplete: vec![] }, &mut alerts);
            ids.extend(alerts.iter().map(|it| it.id.clone()));
        }
        assert_eq!(ids.len(), 1);
        assert_eq!(alerts[0].since, at(1).wall.to_string());
        assert_eq!(alerts[0].ended, Some(at(7).wall.to_string()));
    }

    #[test]
    fn one_alert_counts_those_beyond_the_limit_until_there_is_room() {
        let (mut tracker, mut alerts) = (Tracker::new(DELAY), Vec::new());
        let mut observe = |seconds: std::ops::Range<usize>, first: usize| {
            let apps = (first..ALERTS_MAX + 5).map(|it| problem(&it.to_string(), "failing"));
            let observation = Observation { problems: apps.collect(), incomplete: Vec::new() };
            let mut taken = Vec::new();
            for second in seconds {
                tracker.observe(at(second), &observation, &mut alerts);
                taken.extend(alerts.iter().filter(|it| !it.sent).cloned());
                mark_sent(&mut alerts);
            }
            taken
        };
        let first = observe(0..9, 0);
        assert_eq!(BTreeSet::from_iter(first.iter().map(|it| &it.id)).len(), ALERTS_MAX + 1);
        assert_eq!(first.len(), ALERTS_MAX + 1);
        assert!(first[ALERTS_MAX].detail.starts_with("5 more"));
        let (ended, opened): (Vec<_>, Vec<_>) =
            observe(9..20, 10).into_iter().partition(|it| it.ended.is_some());
        assert_eq!((ended.len(), opened.len()), (10 + 1, 5));
    }

    #[test]
    fn users_text_is_one_short_line() {
        let detail = format!("a\r\nBcc: b\u{2028}{}", "ä".repeat(9_000));
        let [alert] = &by_subject(&[Problem { detail, ..problem("a\nb", "failed") }])[..] else {
            panic!("one subject");
        };
        assert!(alert.name == "a b" && alert.detail.starts_with("a  Bcc: b ä"));
        assert_eq!(alert.detail.chars().count(), DETAIL_CHARS_MAX);
    }
}
