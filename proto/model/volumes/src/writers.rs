//! Which containers may write to a volume at the same time.
//!
//! An agent knows its own writers, and sends a [`WriterReport`] before it gives the volume to another one. The status
//! adds the mode and the writers of other agents. It lists writers only while the volume has a limit.
//!
//! An agent admits a volume's writable mounts one at a time. Marathon reads the writers from the status, to wait
//! instead of failing, and to stop first.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Home, Status};

/// The most writers in a report.
const REPORTED_MAX: usize = 8;
/// The most writers in a status.
const RECORDED_MAX: usize = 32;
/// Longer texts of a report are cut.
const TEXT_CHARS_MAX: usize = 256;

/// How many instances may write to a volume.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// Any number. For a database, only one of each app and of each image repository, and none that may be a second server.
    #[default]
    Auto,
    /// Any number.
    Shared,
    /// One.
    SingleWriter,
}

/// A container that has a volume writable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Writer {
    /// The id of its outermost container, so the containers of a pod are one writer.
    pub instance: String,
    /// The id of its app, pod or job, if its framework names that.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub app: String,
    /// The registry and repository of its image, if it has one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image: String,
    /// Where it has the volume.
    pub path: String,
    /// The [database](crate::expected_database) that it will keep there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expects: Option<String>,
    /// The work directory of its agent, as in [`Home`]. The masters set it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub disk: String,
}

/// The part of a volume's status that limits its writers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Writing {
    /// What a user has set.
    #[serde(skip_serializing_if = "Mode::is_auto")]
    pub mode: Mode,
    /// The database that an agent has recognized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    /// Only those of agents with a claim count: see [`Status::forget_ended_writers`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub writers: Vec<Writer>,
}

/// What an agent says of the writers of one volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WriterReport {
    database: Option<String>,
    running: Vec<Writer>,
    candidate: Option<Writer>,
}

/// A writer that keeps another one from a volume. Its text is for users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriterConflict {
    writer: String,
    /// `None` in the mode single-writer.
    database: Option<String>,
}

impl Mode {
    fn is_auto(&self) -> bool {
        *self == Self::Auto
    }

    /// As in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Shared => "shared",
            Self::SingleWriter => "single-writer",
        }
    }
}

impl Writer {
    /// The value of [`Writer::image`] for an image with any tag or digest.
    pub fn repository_of(image: &str) -> String {
        match meros_proto::image_name::ImageName::parse(image) {
            Ok(name) if name.is_of_default_registry() => name.repository(),
            Ok(name) => format!("{}/{}", name.registry(), name.repository()),
            Err(_) => image.to_owned(),
        }
    }

    /// Whether `other` is another instance of the same app, image repository or database server.
    pub fn is_twin_of(&self, other: &Self) -> bool {
        let has_same_app = !self.app.is_empty() && self.app == other.app;
        let has_same_image =
            !self.image.is_empty() && crate::is_same_server(&self.image, &other.image);
        self.instance != other.instance && (has_same_app || has_same_image)
    }

    /// Only the path is known of a container that release 0.3.0 has started.
    fn may_be_twin_of(&self, other: &Self) -> bool {
        let is_unknown = |writer: &Self| writer.app.is_empty() && writer.image.is_empty();
        let has_same_path = self.instance != other.instance && self.path == other.path;
        self.is_twin_of(other) || (has_same_path && (is_unknown(self) || is_unknown(other)))
    }

    /// Whether both may be servers of the database. An image of any name may have one, so it counts beside a known server
    /// if it has the volume at the data directory of a database without locks, or anywhere if the volume is only for
    /// PostgreSQL.
    fn excludes(&self, other: &Self) -> bool {
        let is_server_for = |server: &Self, other: &Self| {
            let usual = crate::expected_database(&server.image, &server.path, &[], &[]);
            let expected = other.expects.as_deref().filter(|name| crate::lacks_locks(name));
            let database = usual.filter(|name| *name == crate::POSTGRESQL).or(expected);
            server.expects.is_some()
                && database.is_some()
                && crate::server_of(&server.image) == database
        };
        let is_rival = is_server_for(self, other) || is_server_for(other, self);
        self.may_be_twin_of(other) || (self.instance != other.instance && is_rival)
    }

    fn title(&self) -> String {
        match self.app.is_empty() {
            true => format!("the container {}", self.instance),
            false => self.app.clone(),
        }
    }

    fn bounded(&self, disk: &str) -> Self {
        Self {
            instance: bounded(&self.instance),
            app: bounded(&self.app),
            image: bounded(&self.image),
            path: bounded(&self.path),
            expects: self.expects.as_deref().map(bounded),
            disk: disk.to_owned(),
        }
    }
}

fn bounded(text: &str) -> String {
    text.chars().filter(|it| !it.is_control()).take(TEXT_CHARS_MAX).collect()
}

impl WriterReport {
    /// `found` is the database whose files the volume has, and `candidate` asks to join the `running` writers.
    pub fn new(found: Option<&str>, running: &[&Writer], candidate: Option<&Writer>) -> Self {
        let mut all = running.iter().copied().chain(candidate);
        let database = found.or_else(|| all.find_map(|writer| writer.expects.as_deref()));
        let mut running = running.to_vec();
        // Those that may be in the candidate's way must not be cut off.
        running.sort_by_key(|writer| {
            candidate.map(|new| (!writer.excludes(new), new.instance == writer.instance))
        });
        Self {
            database: database.map(str::to_owned),
            running: running.iter().take(REPORTED_MAX).map(|writer| writer.bounded("")).collect(),
            candidate: candidate.map(|writer| writer.bounded("")),
        }
    }

    /// Whether the volume holds a database, or will.
    pub fn has_database(&self) -> bool {
        self.database.is_some()
    }
}

impl Writing {
    /// Whether an app can have only one instance that writes to the volume.
    pub fn is_limited(&self) -> bool {
        self.mode == Mode::SingleWriter || (self.mode == Mode::Auto && self.database.is_some())
    }

    /// Why `candidate` can't write beside `running`.
    pub fn conflict(&self, running: &Writer, candidate: &Writer) -> Option<WriterConflict> {
        let database = match self.mode {
            Mode::SingleWriter if running.instance != candidate.instance => None,
            Mode::Auto if running.excludes(candidate) => Some(self.database.clone()?),
            _ => return None,
        };
        Some(WriterConflict { writer: running.title(), database })
    }
}

impl Status {
    /// Takes the report of the agent with the work directory `disk`, and adds its candidate.
    ///
    /// # Errors
    /// The candidate is refused. The rest of the report is taken.
    pub fn note_writers(
        &mut self,
        disk: &str,
        report: &WriterReport,
    ) -> Result<(), WriterConflict> {
        self.forget_ended_writers();
        let writing = &mut self.writing;
        writing.writers.retain(|writer| writer.disk != disk);
        // Without a writer the agent hasn't looked at the files. Another agent may know more.
        let has_looked = !report.running.is_empty() || report.candidate.is_some();
        if report.database.is_some() || (has_looked && writing.writers.is_empty()) {
            writing.database = report.database.as_deref().map(bounded);
        }
        if !writing.is_limited() {
            writing.writers.clear();
            return Ok(());
        }
        let running = report.running.iter().take(REPORTED_MAX);
        writing.writers.extend(running.map(|writer| writer.bounded(disk)));
        let candidate = report.candidate.as_ref().map(|writer| writer.bounded(disk));
        let conflict = candidate.as_ref().and_then(|candidate| {
            writing.writers.iter().find_map(|running| writing.conflict(running, candidate))
        });
        writing.writers.extend(candidate.filter(|_| conflict.is_none()));
        writing.writers.truncate(RECORDED_MAX);
        conflict.map_or(Ok(()), Err)
    }

    /// Drops the writers of agents whose claims have ended.
    pub fn forget_ended_writers(&mut self) {
        let claims = &self.claims;
        self.writing.writers.retain(|writer| claims.iter().any(|claim| claim.disk == writer.disk));
    }

    /// The host name of the agent that keeps `agent` from a claim. In the mode single-writer only one agent has a
    /// shared volume, because its writers may not be listed: they can be older than the mode.
    pub fn sole_user_other_than(&self, agent: &Home) -> Option<&str> {
        let is_exclusive = self.shared
            && self.writing.mode == Mode::SingleWriter
            && self.claim_of(&agent.disk).is_none();
        self.claims.first().filter(|_| is_exclusive).map(|claim| claim.hostname.as_str())
    }

    /// A warning of writers that run side by side although no new one could, as after an upgrade.
    pub fn writer_warning(&self) -> Option<String> {
        let is_running = |writer: &&Writer| self.claim_of(&writer.disk).is_some();
        let running = || self.writing.writers.iter().filter(is_running);
        running().find_map(|first| {
            let mut others = running();
            others.find_map(|second| {
                let conflict = self.writing.conflict(first, second)?;
                Some(format!("{conflict}, and so does {}: stop one of them", second.title()))
            })
        })
    }
}

impl WriterConflict {
    /// The whole reason for a refusal, with the remedies.
    pub fn explain(&self, namespace: &str, volume: &str) -> String {
        format!(
            "{self}. Only one may: stop that one, or mount the volume read-only. If several writers are safe: \
             `meros volume update {volume} --namespace {namespace} --mode shared`"
        )
    }
}

impl fmt::Display for WriterConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.database {
            Some(database) => write!(f, "it holds a database ({database})")?,
            None => f.write_str("it has the mode single-writer")?,
        }
        write!(f, ", and {} writes to it", self.writer)
    }
}

impl std::error::Error for WriterConflict {}

#[cfg(test)]
mod tests {
    use super::*;

    fn home(disk: &str) -> Home {
        Home { id: disk.into(), hostname: disk.into(), disk: disk.into() }
    }

    fn writer(instance: &str, app: &str, image: &str) -> Writer {
        let image = if image.is_empty() { String::new() } else { Writer::repository_of(image) };
        Writer { instance: instance.into(), app: app.into(), image, ..Writer::default() }
    }

    fn claimed(mode: Mode, disks: &[&str]) -> Status {
        let mut status = Status { shared: true, ..Status::default() };
        disks.iter().for_each(|disk| _ = status.claim(&home(disk)).unwrap());
        status.writing.mode = mode;
        status
    }

    #[test]
    fn the_mode_and_the_files_decide_who_may_write_beside_a_running_writer() {
        let running = writer("1", "/db", "postgres:17");
        let candidates = [
            writer("2", "/db", "other"),
            writer("2", "/renamed", "docker.io/library/postgres:18"),
            writer("2", "/sidecar", "example.com/library/pgbackrest"),
            writer("1", "/db", "postgres:17"),
        ];
        for (mode, found, admitted) in [
            (Mode::Auto, None, [true; 4]),
            (Mode::Auto, Some("PostgreSQL"), [false, false, true, true]),
            (Mode::Shared, Some("PostgreSQL"), [true; 4]),
            (Mode::SingleWriter, None, [false, false, false, true]),
        ] {
            let is_admitted = |candidate| {
                let mut status = claimed(mode, &["a"]);
                let report = WriterReport::new(found, &[&running], Some(candidate));
                let result = status.note_writers("a", &report);
                assert_eq!(status.writer_warning(), None);
                result.is_ok()
            };
            assert_eq!(candidates.each_ref().map(is_admitted), admitted, "{mode:?} {found:?}");
        }
    }

    #[test]
    fn an_image_of_any_name_may_be_a_second_server_whichever_starts_first() {
        let writing = Writing { database: Some("any".to_owned()), ..Writing::default() };
        for (server, path, database, other_expects_it, is_refused) in [
            ("postgres", "/var/lib/postgresql", "PostgreSQL", false, true),
            ("postgres", "/shared", "PostgreSQL", false, false),
            ("postgres", "/shared", "PostgreSQL", true, true),
            ("valkey/valkey", "/data", "Redis", false, false),
            ("valkey/valkey", "/data", "Redis", true, true),
            ("mysql", "/var/lib/mysql", "MySQL", true, false),
        ] {
            let expects = Some(database.to_owned());
            let other = Writer {
                expects: expects.clone().filter(|_| other_expects_it),
                ..writer("2", "/other", "team/own")
            };
            let server = Writer { expects, path: path.to_owned(), ..writer("1", "/db", server) };
            for (first, second) in [(&server, &other), (&other, &server)] {
                assert_eq!(
                    writing.conflict(first, second).is_some(),
                    is_refused,
                    "{first:?} {second:?}"
                );
            }
        }
    }

    #[test]
    fn a_twin_is_found_on_an_empty_volume_and_among_many_other_writers() {
        let first = Writer { expects: Some("Redis".into()), ..writer("1", "/db", "redis") };
        let other = writer("2", "/other", "busybox");
        let running = [vec![&other; 20], vec![&first]].concat();
        let report = WriterReport::new(None, &running, Some(&writer("3", "/db", "redis")));
        let refusal = claimed(Mode::Auto, &["a"]).note_writers("a", &report).unwrap_err();
        assert_eq!(refusal.to_string(), "it holds a database (Redis), and /db writes to it");
    }

    #[test]
    fn a_writer_on_another_agent_counts_until_its_claim_ends() {
        let mut status = claimed(Mode::Auto, &["a", "b"]);
        let ask = |id| WriterReport::new(Some("etcd"), &[], Some(&writer(id, "/db", "")));
        status.note_writers("a", &ask("1")).unwrap();
        assert!(status.note_writers("b", &ask("2")).is_err());
        status.end_claims(|claim| claim.disk == "a");
        status.note_writers("b", &ask("2")).unwrap();

        assert_eq!(status.sole_user_other_than(&home("a")), None);
        status.writing.mode = Mode::SingleWriter;
        assert_eq!(status.sole_user_other_than(&home("a")), Some("b"));
        assert_eq!(status.sole_user_other_than(&home("b")), None);
    }

    #[test]
    fn writers_from_before_an_upgrade_stay_and_are_warned_of() {
        let (first, second) = (writer("1", "", ""), writer("2", "/db", "mysql"));
        let mut status = claimed(Mode::Auto, &["a"]);
        let report = WriterReport::new(Some("MySQL"), &[&first], Some(&second));
        assert!(status.clone().note_writers("a", &report).is_err());
        status
            .note_writers("a", &WriterReport::new(Some("MySQL"), &[&first, &second], None))
            .unwrap();
        let warning = status.writer_warning().unwrap();
        assert!(warning.contains("the container 1 writes to it, and so does /db"), "{warning}");
        status.note_writers("a", &WriterReport::new(None, &[], None)).unwrap();
        assert_eq!(status.writer_warning(), None);
        assert!(status.writing.is_limited(), "the files are still there");
    }
}
