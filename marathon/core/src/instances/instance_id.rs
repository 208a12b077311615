//! Names of instances, and of the tasks that they are run by.
//!
//! `shop_db.instance-<uuid>` is the instance, `shop_db.instance-<uuid>._app.3` its third task.

use std::fmt;
use std::sync::Arc;

use meros_proto::ids::TaskId;

use crate::path_id::PathId;

/// Names an instance. Stays the same while its tasks are replaced.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceId {
    app: PathId,
    /// The eight bytes of `text` from the last letter of `instance` on. They nearly always decide a comparison, which
    /// then reads no text: with many instances, each would be a miss of the cache.
    head: u64,
    text: Arc<str>,
}

impl InstanceId {
    /// `unique` is what follows the `-` of `.instance-` or `.marathon-`.
    fn of(app: PathId, text: &str, unique: &str) -> Self {
        let mut head = [0; 8];
        let bytes = text.bytes().skip(text.len() - unique.len() - 2);
        head.iter_mut().zip(bytes).for_each(|(place, byte)| *place = byte);
        Self { app, head: u64::from_be_bytes(head), text: text.into() }
    }

    /// The id of an instance of `app`, unique by `bits`, which become a version 4 UUID.
    pub(crate) fn new(app: PathId, bits: u128) -> Self {
        let unique = uuid(bits);
        let text = format!("{}.instance-{unique}", app.safe());
        Self::of(app, &text, &unique)
    }

    /// Reads an instance id. `None` when it doesn't name an instance of an app.
    pub fn parse(text: &str) -> Option<Self> {
        let (safe, rest) =
            text.rsplit_once(".instance-").or_else(|| text.rsplit_once(".marathon-"))?;
        let valid = !rest.is_empty() && !rest.contains('.');
        let app = PathId::from_safe(safe).ok().filter(|_| valid && !safe.is_empty())?;
        Some(Self::of(app, text, rest))
    }

    /// Reads the id of an instance that may get tasks: its unique part has to be a UUID.
    pub fn parse_foreign(text: &str) -> Option<Self> {
        Self::parse(text)
            .filter(|it| it.uuid().len() == 36 && uuid::Uuid::try_parse(it.uuid()).is_ok())
    }

    /// The instance whose task is called `task`: `<instance>._app.<incarnation>`, or
    /// `<instance>._app`.
    pub fn of_task(task: &str) -> Option<Self> {
        let (head, tail) = task.rsplit_once('.')?;
        let is_number = !tail.is_empty() && tail.bytes().all(|b| b.is_ascii_digit());
        let container = if is_number { head } else { task };
        Self::parse(container.rsplit_once('.')?.0)
    }

    /// Which launch of its instance a task is.
    pub(crate) fn incarnation_of(task: &TaskId) -> Option<u32> {
        task.as_str().rsplit('.').next()?.parse().ok()
    }

    /// The task of its `incarnation`th launch, counted from 1.
    pub fn task(&self, incarnation: u32) -> TaskId {
        self.container_task("_app", incarnation)
    }

    /// The same for a container of a pod.
    pub(crate) fn container_task(&self, container: &str, incarnation: u32) -> TaskId {
        TaskId::parse(&format!("{}.{container}.{incarnation}", self.text))
            .expect("an instance id holds no character that a task id may not")
    }

    /// The part that makes it unique.
    pub fn uuid(&self) -> &str {
        self.text
            .rsplit('.')
            .next()
            .and_then(|last| last.split_once('-'))
            .map_or("", |(_, uuid)| uuid)
    }

    /// The id of its persistent volume at `path`.
    pub fn volume(&self, path: &str) -> String {
        format!("{}#{path}#{}", self.app.safe(), self.uuid())
    }

    /// The app that it is an instance of.
    pub fn app(&self) -> &PathId {
        &self.app
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The text form of a version 4 UUID made of `bits`.
pub(crate) fn uuid(bits: u128) -> String {
    uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_names_its_instance_and_app() {
        let id = InstanceId::new(PathId::parse("/shop/v1.2/db").unwrap(), u128::MAX);
        assert_eq!(id.as_str(), "shop_v1.2_db.instance-ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(id.task(3).as_str(), format!("{id}._app.3"));
        assert_eq!(InstanceId::of_task(id.task(3).as_str()), Some(id.clone()));
        assert_eq!(InstanceId::of_task(&format!("{id}._app")), Some(id.clone()));
        assert_eq!(InstanceId::parse(id.as_str()), Some(id));
    }

    #[test]
    fn the_ids_of_an_app_sort_like_their_texts() {
        let ends =
            ["instance-1", "instance-1234567a", "instance-1234567b", "instance-2", "marathon-0"];
        let ids = ends.map(|it| InstanceId::parse(&format!("a.{it}")).unwrap());
        assert!(ids.is_sorted_by(|a, b| a < b && a.as_str() < b.as_str()));
    }

    #[test]
    fn an_id_from_outside_needs_a_uuid() {
        let id = InstanceId::new(PathId::parse("/a").unwrap(), 1);
        assert_eq!(InstanceId::parse_foreign(id.as_str()), Some(id));
        assert_eq!(InstanceId::parse_foreign("a.instance-x/ y"), None);
    }

    #[test]
    fn what_names_no_instance_is_refused() {
        for text in ["", "a", "a.instance-", ".instance-1", "A.instance-1", "a.instance-1.2"] {
            assert_eq!(InstanceId::parse(text), None, "{text}");
            assert_eq!(InstanceId::of_task(&format!("{text}._app.1")), None, "{text}");
        }
    }
}
