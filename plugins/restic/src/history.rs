//! The snapshots of one volume: what the next one records, which ones may be deleted, and what to warn of.
//!
//! It is pure, and knows only the snapshots' tags, so its decisions outlast the masters.
//!
//! | tag after `meros:` | value |
//! | --- | --- |
//! | `bytes` | the size of the files |
//! | `created`, `restored` | those of the [`Policy`] |
//! | `empty`, `unprepared` | `true`: it has no data, or the command before it was skipped |
//! | `torn` | `files` or `database`: it doesn't hold one instant, and has that |
//! | `replaced-since`, `shrunk-since`, `restored-since` | the last sound snapshot before that change |
//!
//! restic deletes only the ids that it is given.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_objects::kinds::backup::{Concern, Keep, Warning};
use meros_proto::time::Timestamp;

use crate::{Policy, Snapshot};

/// No younger snapshot is deleted, and a sudden change is reported for so long.
const RECENT: Duration = Duration::from_hours(48);
const DAY_MILLIS: u64 = 86_400_000;

/// What has happened to a volume between two snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    /// A user has asked for it, so it causes no warning.
    Restored,
    Replaced,
    /// To less than half.
    Shrunk,
}

impl Change {
    const ALL: [Self; 3] = [Self::Restored, Self::Replaced, Self::Shrunk];

    fn tag(self) -> &'static str {
        match self {
            Self::Restored => "restored-since",
            Self::Replaced => "replaced-since",
            Self::Shrunk => "shrunk-since",
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Restored => "was restored",
            Self::Replaced => "was replaced by a new one",
            Self::Shrunk => "shrank to less than half",
        }
    }
}

/// What is about to be saved.
#[derive(Debug, Clone, Copy, Default)]
pub struct Contents {
    /// The size of the files.
    pub bytes: u64,
    /// The backup has a command before it, but no task could run that.
    pub is_unprepared: bool,
    /// Its files may change while they are read.
    pub torn: Option<Torn>,
}

/// What a snapshot has whose files may be of different moments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Torn {
    /// Each file is of use by itself.
    Files,
    /// The files of a database, which may not fit together.
    Database,
}

impl Torn {
    fn tag(self) -> &'static str {
        match self {
            Self::Files => "files",
            Self::Database => "database",
        }
    }
}

impl Snapshot {
    /// The first 8 digits, as restic shows them.
    pub fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }

    /// The size of its files. Snapshots of release 0.3.0 don't tell.
    pub fn bytes(&self) -> Option<u64> {
        self.tag("bytes")?.parse().ok()
    }

    pub(crate) fn add_tag(&mut self, name: &str, value: impl std::fmt::Display) {
        self.tags.push(format!("meros:{name}={value}"));
    }

    fn tag(&self, name: &str) -> Option<&str> {
        let mut all = self.tags.iter();
        all.find_map(|tag| tag.strip_prefix("meros:")?.strip_prefix(name)?.strip_prefix('='))
    }

    pub(crate) fn is_unprepared(&self) -> bool {
        self.tag("unprepared").is_some()
    }

    /// Whether it has a database whose files may be of different moments.
    pub fn has_torn_database(&self) -> bool {
        self.tag("torn") == Some(Torn::Database.tag())
    }

    /// Whether it had current and usable data when it was made.
    pub(crate) fn is_sound(&self) -> bool {
        self.tag("empty").is_none() && !self.is_unprepared() && !self.has_torn_database()
    }

    /// With the short id of the last sound snapshot before it.
    fn change(&self) -> Option<(Change, &str)> {
        Change::ALL.into_iter().find_map(|change| Some((change, self.tag(change.tag())?)))
    }

    /// A time that can't be read counts as recent.
    fn is_recent(&self, now: Timestamp) -> bool {
        Timestamp::parse(&self.time).is_none_or(|time| time + RECENT > now)
    }

    /// Equal for the snapshots of which a rule keeps only the last.
    fn period(&self, rule: Keep) -> String {
        let time = Timestamp::parse(&self.time).unwrap_or_default();
        let day = time.as_millis() / DAY_MILLIS;
        match rule {
            Keep::Last => self.id.clone(),
            Keep::Daily => day.to_string(),
            // Day 0 was a Thursday, and weeks begin on Mondays.
            Keep::Weekly => ((day + 3) / 7).to_string(),
            Keep::Monthly => format!("{:.7}", time.to_string()),
        }
    }
}

/// The snapshots of one volume, oldest first.
#[derive(Debug)]
pub struct History {
    volume: String,
    snapshots: Vec<Snapshot>,
}

impl History {
    /// `all` are those of a repository, oldest first.
    pub fn of(volume: &str, all: &[Snapshot]) -> Self {
        let snapshots = all.iter().filter(|it| it.volume == volume).cloned().collect();
        Self { volume: volume.to_owned(), snapshots }
    }

    pub(crate) fn push(&mut self, snapshot: Snapshot) {
        self.snapshots.push(snapshot);
    }

    /// The snapshot with which the next one is compared.
    pub(crate) fn last_sound(&mut self) -> Option<&mut Snapshot> {
        self.snapshots.iter_mut().rfind(|it| it.is_sound())
    }

    /// The next snapshot, without its id and time.
    pub fn next(&self, policy: &Policy, contents: Contents) -> Snapshot {
        let mut next = Snapshot { volume: self.volume.clone(), ..Snapshot::default() };
        next.add_tag("bytes", contents.bytes);
        let is_empty = contents.bytes == 0 && !policy.may_shrink;
        for (name, value) in [
            ("created", policy.created.as_deref()),
            ("restored", policy.restored.as_deref()),
            ("empty", is_empty.then_some("true")),
            ("unprepared", contents.is_unprepared.then_some("true")),
            ("torn", contents.torn.map(Torn::tag)),
        ] {
            value.into_iter().for_each(|value| next.add_tag(name, value));
        }
        if let Some(last) = self.snapshots.iter().rfind(|it| it.is_sound())
            && let Some(change) = change_since(last, policy, contents.bytes)
        {
            next.add_tag(change.tag(), last.short_id());
        }
        next
    }

    /// The snapshots that may be deleted, oldest first.
    pub fn expired(&self, rules: &BTreeMap<Keep, u16>, now: Timestamp) -> Vec<&Snapshot> {
        if rules.is_empty() {
            return Vec::new();
        }
        let mut kept = self.kept_for_changes();
        for (rule, count) in rules {
            // The second pass keeps empty and stale snapshots from pushing out the sound ones.
            for only_sound in [false, true] {
                let newest_first = self.snapshots.iter().rev();
                let mut periods = BTreeSet::new();
                let last_of_periods = newest_first
                    .filter(|it| !only_sound || it.is_sound())
                    .filter(|it| periods.insert(it.period(*rule)));
                kept.extend(last_of_periods.take((*count).into()).map(Snapshot::short_id));
            }
        }
        let all = self.snapshots.iter();
        all.filter(|it| !it.is_recent(now) && !kept.contains(it.short_id())).collect()
    }

    /// For each change: the last sound snapshot, the last of any kind, and the first after it, which has the tag.
    fn kept_for_changes(&self) -> BTreeSet<&str> {
        let ids = BTreeSet::from_iter(self.snapshots.iter().map(Snapshot::short_id));
        let (mut kept, mut seen) = (BTreeSet::new(), BTreeSet::new());
        for pair in self.snapshots.windows(2) {
            if let Some((_, sound)) = pair[1].change()
                && ids.contains(sound)
                && seen.insert(sound)
            {
                kept.extend([sound, pair[0].short_id(), pair[1].short_id()]);
            }
        }
        kept
    }

    /// Why the latest snapshot may not have the data that its user expects.
    pub fn warning(&self) -> Option<Warning> {
        let latest = self.snapshots.last()?;
        let now = Timestamp::parse(&latest.time)?;
        let recent = self.snapshots.iter().rev().take_while(|it| it.is_recent(now));
        let changed = recent.filter_map(Snapshot::change).find_map(|(change, id)| {
            Some((change, self.snapshots.iter().find(|it| it.short_id() == id)?))
        });
        let kept = changed.map_or(String::new(), |(_, before)| {
            let minute = format!("{:.16}", before.time.replace('T', " "));
            format!("; snapshot {} of {minute} UTC is the last before that", before.short_id())
        });
        let (concern, what) = match changed.map(|it| it.0) {
            _ if latest.tag("empty").is_some() => (Concern::Empty, "is empty"),
            Some(change @ Change::Replaced) => (Concern::Replaced, change.description()),
            Some(change @ Change::Shrunk) => (Concern::Shrunk, change.description()),
            Some(Change::Restored) | None => return None,
        };
        let hint = match concern {
            Concern::Empty if kept.is_empty() => ": is it mounted where the program writes?",
            _ => "",
        };
        Some(Warning { concern, detail: format!("it {what}{kept}{hint}") })
    }

    /// What a user should know who chooses among the snapshots, by their ids.
    pub fn notes(&self) -> BTreeMap<String, String> {
        let newest_first = self.snapshots.iter().rev().filter_map(Snapshot::change);
        let changes = BTreeMap::from_iter(newest_first.map(|(change, id)| (id, change)));
        let note = |snapshot: &Snapshot| match changes.get(snapshot.short_id()) {
            _ if snapshot.has_torn_database() => {
                Some("not of one instant: its database may be damaged".to_owned())
            }
            Some(change) => Some(format!("kept: the last before it {}", change.description())),
            None if snapshot.is_unprepared() => Some("--before was skipped".to_owned()),
            None if snapshot.tag("torn").is_some() => Some("not of one instant".to_owned()),
            None => snapshot.tag("empty").map(|_| "empty".to_owned()),
        };
        self.snapshots.iter().filter_map(|it| Some((it.id.clone(), note(it)?))).collect()
    }
}

fn change_since(last: &Snapshot, policy: &Policy, bytes: u64) -> Option<Change> {
    let created = last.tag("created").zip(policy.created.as_deref());
    if policy.restored.as_deref().is_some_and(|time| last.tag("restored") != Some(time)) {
        Some(Change::Restored)
    } else if created.is_some_and(|(old, new)| old != new) {
        Some(Change::Replaced)
    } else {
        let has_shrunk = last.bytes().is_some_and(|old| bytes.saturating_mul(2) < old);
        (has_shrunk && !policy.may_shrink).then_some(Change::Shrunk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Monday, 2027-01-04, 00:00 UTC.
    const START: Timestamp = Timestamp::from_millis(1_799_020_800_000);

    /// A backup whose retention runs after each snapshot. A snapshot's id is its hour.
    struct Model {
        history: History,
        policy: Policy,
    }

    impl Model {
        fn keeping(rules: &[(Keep, u16)]) -> Self {
            let (keep, created) = (rules.iter().copied().collect(), Some("first".to_owned()));
            let policy = Policy { keep, created, ..Policy::default() };
            Self { history: History::of("db", &[]), policy }
        }

        fn save(&mut self, hour: u64, contents: Contents) {
            let now = START + Duration::from_hours(hour);
            let next = self.history.next(&self.policy, contents);
            self.history.push(Snapshot { id: hour.to_string(), time: now.to_string(), ..next });
            let expired = self.history.expired(&self.policy.keep, now);
            let expired = Vec::from_iter(expired.into_iter().map(|it| it.id.clone()));
            self.history.snapshots.retain(|it| !expired.contains(&it.id));
        }

        fn save_daily(&mut self, days: std::ops::Range<u64>, bytes: u64) {
            days.for_each(|day| self.save(day * 24, Contents { bytes, ..Contents::default() }));
        }

        fn days(&self) -> Vec<u64> {
            self.history.snapshots.iter().map(|it| it.id.parse::<u64>().unwrap() / 24).collect()
        }

        fn concern(&self) -> Option<Concern> {
            self.history.warning().map(|it| it.concern)
        }
    }

    #[test]
    fn each_rule_keeps_the_last_snapshot_of_its_periods() {
        for (rules, days) in [
            (&[(Keep::Last, 3)][..], &[57, 58, 59][..]),
            (&[(Keep::Daily, 4)], &[56, 57, 58, 59]),
            (&[(Keep::Weekly, 3)], &[48, 55, 58, 59]),
            (&[(Keep::Monthly, 3), (Keep::Last, 1)], &[27, 55, 58, 59]),
            (&[], &Vec::from_iter(0..60)),
        ] {
            let mut model = Model::keeping(rules);
            model.save_daily(0..60, 100);
            assert_eq!(model.days(), days, "{rules:?}");
            assert_eq!(model.concern(), None);
        }
    }

    #[test]
    fn no_rule_deletes_a_snapshot_of_the_last_two_days() {
        let mut model = Model::keeping(&[(Keep::Daily, 1)]);
        (0..100).for_each(|hour| model.save(hour, Contents { bytes: 1, ..Contents::default() }));
        assert_eq!(model.history.snapshots.len(), 48);
    }

    #[test]
    fn the_last_snapshot_before_a_sudden_change_stays_for_ever() {
        for (created, restored, bytes, concern) in [
            ("second", None, 100, Some(Concern::Replaced)),
            ("first", None, 49, Some(Concern::Shrunk)),
            ("first", None, 0, Some(Concern::Empty)),
            ("first", Some("today"), 10, None),
            ("second", Some("today"), 100, None),
        ] {
            let mut model = Model::keeping(&[(Keep::Last, 1)]);
            model.save_daily(0..5, 100);
            model.policy.created = Some(created.to_owned());
            model.policy.restored = restored.map(str::to_owned);
            model.save_daily(5..7, bytes);
            assert_eq!(model.concern(), concern);
            assert!(model.history.warning().is_none_or(|it| it.detail.contains("snapshot 96 ")));
            model.save_daily(7..400, 100);
            assert_eq!((model.days(), model.concern()), (vec![4, 5, 398, 399], None));

            // An operator deletes it with restic.
            model.history.snapshots.remove(0);
            model.save_daily(400..401, 100);
            assert_eq!(model.days(), [399, 400]);
        }
    }

    #[test]
    fn slow_or_allowed_shrinking_is_no_sudden_change() {
        let mut model = Model::keeping(&[(Keep::Weekly, 2)]);
        (0..14).for_each(|day| model.save_daily(day..day + 1, 1 << (20 - day)));
        model.policy.may_shrink = true;
        model.save_daily(14..21, 0);
        assert_eq!((model.days(), model.concern()), (vec![13, 19, 20], None));
    }

    #[test]
    fn stale_snapshots_push_out_no_sound_one() {
        for (is_unprepared, torn, days) in [
            (true, None, &[0, 1, 2, 27, 28, 29][..]),
            (false, Some(Torn::Database), &[0, 1, 2, 27, 28, 29]),
            (false, Some(Torn::Files), &[27, 28, 29]),
        ] {
            let mut model = Model::keeping(&[(Keep::Daily, 3)]);
            model.save_daily(0..3, 100);
            let contents = Contents { bytes: 100, is_unprepared, torn };
            (3..30).for_each(|day| model.save(day * 24, contents));
            assert_eq!(model.days(), days);
        }
    }

    #[test]
    fn the_stored_tags_are_understood() {
        let sample = include_str!("../../../tests/formats/0.4.0/backup-snapshots.json");
        let all: Vec<Snapshot> = serde_json::from_str(sample).unwrap();
        let history = History::of("db", &all);
        assert_eq!(
            Vec::from_iter(history.notes().into_values()),
            [
                "kept: the last before it shrank to less than half",
                "empty",
                "kept: the last before it was replaced by a new one",
                "--before was skipped",
            ]
        );
        assert_eq!(history.warning().unwrap().concern, Concern::Replaced);
        assert_eq!(all[0].bytes(), Some(9_000));
        assert_eq!(all[2].tag("restored"), Some("2027-01-02T10:00:00.000Z"));

        let sample = include_str!("../../../tests/formats/0.5.0/backup-snapshots.json");
        let all: Vec<Snapshot> = serde_json::from_str(sample).unwrap();
        assert_eq!(
            Vec::from_iter(History::of("db", &all).notes().into_values()),
            ["not of one instant", "not of one instant: its database may be damaged"]
        );
    }
}
