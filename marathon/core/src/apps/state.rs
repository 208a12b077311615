//! Which of a definition's files outside named and persistent volumes are *state*, and have to last.

use std::borrow::Cow;
use std::path::{Path, PathBuf};

use meros_objects::kinds::volume::known_paths::{is_scratch, may_hold_data};
use meros_objects::kinds::volume::{
    SentFiles, Writer, expected_database, is_same_server, is_server, named_data_directory,
};
use meros_placement::{Constraint, Operator};
use meros_proto::labels::{FILES, STATELESS};

use super::RunSpec;
use super::mounts::{HostMount, plain};

impl RunSpec {
    /// Whether its instances have no state, whatever they write.
    pub(crate) fn is_stateless(&self) -> bool {
        self.global || self.labels.get(STATELESS).is_some_and(|value| value == "true")
    }

    /// Whether no other instance could take the place of one of its instances.
    pub(crate) fn has_distinct_instances(&self) -> bool {
        self.ordered.is_some() || (self.instances_max() <= 1 && !self.runs_revisions_side_by_side())
    }

    /// Whether an update keeps an old instance beside a new one until a user approves that.
    pub(crate) fn runs_revisions_side_by_side(&self) -> bool {
        let rollout = self.rollout.as_ref().filter(|_| self.ordered.is_none());
        rollout.is_some_and(|rollout| rollout.blue_green || !rollout.steps.is_empty())
    }

    /// Where its containers have the writable host paths that may hold data.
    pub(crate) fn host_data(&self) -> impl Iterator<Item = String> {
        self.lasting_host_mounts().map(|mount| mount.target)
    }

    /// The same paths on the host.
    pub(crate) fn host_paths(&self) -> impl Iterator<Item = PathBuf> {
        self.lasting_host_mounts().map(|mount| plain(&mount.source))
    }

    fn lasting_host_mounts(&self) -> impl Iterator<Item = HostMount> {
        self.host_mounts().filter(|mount| may_hold_data(&mount.source.to_string_lossy()))
    }

    /// The host paths in which it is expected to keep a database.
    pub(crate) fn host_databases(&self) -> impl Iterator<Item = PathBuf> {
        self.host_mounts().filter(|mount| self.has_database_at(&mount.target)).map(|mount| {
            let directory = self.data_directory().unwrap_or_default();
            let within = directory.strip_prefix(&mount.target).unwrap_or(Path::new(""));
            plain(&mount.source.join(within))
        })
    }

    /// The data directory that the command line or a variable gives to a database.
    pub(crate) fn data_directory(&self) -> Option<PathBuf> {
        self.tasks().find_map(|task| {
            let repository = task.repository().unwrap_or_default();
            let variables = Vec::from_iter(task.env.clone());
            named_data_directory(&repository, &variables, &task.command_line()).map(PathBuf::from)
        })
    }

    fn command_line(&self) -> Vec<&str> {
        self.cmd.iter().chain(&self.args).map(String::as_str).collect()
    }

    /// Whether it keeps a database in a host path, so that a second instance on that host would damage it.
    pub(crate) fn has_host_database(&self) -> bool {
        !self.is_stateless() && self.host_databases().next().is_some()
    }

    /// Whether one of its images has the same server as one of `other`.
    pub(crate) fn shares_image_with(&self, other: &Self) -> bool {
        let name = |task: &Self| task.repository().unwrap_or_default();
        other
            .tasks()
            .any(|theirs| self.tasks().any(|own| is_same_server(&name(own), &name(theirs))))
    }

    /// Its constraints, and the one that such a database needs.
    pub(crate) fn all_constraints(&self) -> Cow<'_, [Constraint]> {
        let mut all = Cow::from(&self.constraints);
        if self.has_host_database() {
            let field = "hostname".to_owned();
            all.to_mut().push(Constraint { field, operator: Operator::Unique, value: None });
        }
        all
    }

    /// The sent files to whose copies its containers may write data.
    pub(crate) fn sent_data(&self) -> impl Iterator<Item = SentFiles> {
        let labels = self.tasks().filter_map(|task| task.labels.get(FILES));
        let all = labels.flat_map(|label| SentFiles::parse_all(label).unwrap_or_default());
        all.filter(|sent| sent.may_hold_data() && !is_scratch(&sent.target))
    }

    /// Whether one of its containers is expected to have a database at `path`.
    pub(crate) fn has_database_at(&self, path: &str) -> bool {
        self.tasks().any(|task| task.database_at(path).is_some())
    }

    /// The database that this app, or this container of a pod, is expected to have at `path`.
    pub(crate) fn database_at(&self, path: &str) -> Option<&'static str> {
        let repository = self.repository().unwrap_or_default();
        let variables = Vec::from_iter(self.env.clone());
        expected_database(&repository, path, &variables, &self.command_line())
    }

    /// Whether the name of one of its images is that of a database.
    pub(crate) fn has_database_image(&self) -> bool {
        self.tasks().filter_map(Self::repository).any(|repository| is_server(&repository))
    }

    pub(crate) fn repository(&self) -> Option<String> {
        self.container.as_ref()?.image().map(Writer::repository_of)
    }
}
