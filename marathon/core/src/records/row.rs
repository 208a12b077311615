//! How records are written, and read back.
//!
//! A value is `{"format":1,"body":…}`. The bodies of apps are their own; the others are written
//! here, field by field, so that a change inside the core changes no row by accident.
//!
//! | format | of | since then |
//! | --- | --- | --- |
//! | 1 | all rows | |
//! | 2 | apps, and deployments of them | `container`, `networking` |
//! | 3 | the same | pods, persistent volumes, global apps, rollouts, executors' resources, IPv6 checks |
//! | 4 | the same | autoscaling, budgets, named volumes, ordered apps, placement, routes, secrets, and more |
//!
//! Rows are written in the newest format of their type. Each format only adds fields, so one reader takes them all.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_proto::ids::{AgentId, FrameworkId, TaskId};
use meros_proto::time::Timestamp;
use meros_proto::v1::TaskState;
use meros_service_core::clip;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::instance_body::{InstanceBody, StoredInstance};
use super::plan_body::PlanBody;
use super::restarts_body::RestartsBody;
use super::{Record, Row};
use crate::apps::RunSpec;
use crate::deployment::{DeploymentId, Plan};
use crate::groups::Group;
use crate::groups::history::Undo;
use crate::instances::restarts::RestartsOfApp;
use crate::instances::{Instance, InstanceId};
use crate::path_id::{PathId, PathIdError};
use crate::reconciler::Revisions;
use crate::reserves::FAILURE_BYTES_MAX;
use crate::version::Version;
use crate::view::TaskFailure;
use crate::volumes::{LeftPaths, Release};

/// The format of most rows.
const FIRST: u32 = 1;
/// The format of apps and deployments.
const WITH_POLICIES: u32 = 4;

/// Why a row can't be read.
#[derive(Debug, thiserror::Error)]
pub enum BadRow {
    /// Its type is not one of this release's.
    #[error("row {0:?} is of a type that this release doesn't know")]
    UnknownType(String),
    /// Its format is not one of this release's.
    #[error("row {key:?} has format {format}, this release knows up to {newest}")]
    UnknownFormat {
        /// The row.
        key: String,
        /// Its format.
        format: u32,
        /// The newest format of such rows that this release knows.
        newest: u32,
    },
    /// Its contents make no sense.
    #[error("row {key:?} makes no sense: {why}")]
    Malformed {
        /// The row.
        key: String,
        /// What is wrong.
        why: String,
    },
}

/// A decoded row.
#[derive(Debug)]
pub(crate) enum Stored {
    Framework(FrameworkId),
    Root(Version, BTreeMap<PathId, Group>),
    /// Releases before 0.3.0 store no revisions and no restarts.
    Current(PathId, Version, Option<Revisions>, Option<Box<RestartsOfApp>>),
    App(Arc<RunSpec>),
    Instance(Box<StoredInstance>),
    Deployment(Arc<Plan>),
    Failure(Arc<TaskFailure>),
    Release(InstanceId, Release),
    LeftPaths(InstanceId, LeftPaths),
    Undo(Arc<Undo>),
}

pub(super) fn encode(record: &Record) -> Row {
    match record {
        Record::Framework(id) => put("framework".into(), &id.as_str()),
        Record::Root(root) => put(
            "root".into(),
            &RootBody { version: root.version, groups: root.groups.clone(), undo: None },
        ),
        // The first release takes this for a root without groups, and so can still take over.
        Record::Undo(undo) => put(
            undo_key(undo),
            &RootBody {
                version: undo.version,
                groups: BTreeMap::new(),
                undo: Some(Arc::clone(undo)),
            },
        ),
        Record::UndoGone(undo) => delete(undo_key(undo)),
        Record::Release(id, Some(release)) => put(format!("release:{id}"), release),
        Record::Release(id, None) => delete(format!("release:{id}")),
        Record::LeftPaths(id, Some(left)) => put(format!("left:{id}"), left),
        Record::LeftPaths(id, None) => delete(format!("left:{id}")),
        Record::Current(app, version, revisions, restarts) => {
            let restarts = restarts.as_deref().map(RestartsBody::of);
            let row =
                Written { format: FIRST, body: version, revisions: Some(revisions), restarts };
            write(format!("current:{app}"), &row)
        }
        Record::CurrentGone(app) => delete(format!("current:{app}")),
        Record::App(spec) => {
            put_as(WITH_POLICIES, format!("app:{}@{}", spec.id, spec.version), &**spec)
        }
        Record::AppGone(app, version) => delete(format!("app:{app}@{version}")),
        Record::Instance(instance) => put(instance_key(instance), &InstanceBody::of(instance)),
        Record::InstanceGone(instance) => delete(instance_key(instance)),
        Record::Deployment(plan) => {
            put_as(WITH_POLICIES, format!("deployment:{}", plan.id), &PlanBody::of(plan))
        }
        Record::DeploymentGone(id) => delete(format!("deployment:{id}")),
        Record::Failure(failure) => {
            put(format!("failure:{}", failure.app), &FailureBody::of(failure))
        }
        Record::FailureGone(app) => delete(format!("failure:{app}")),
    }
}

fn undo_key(undo: &Undo) -> String {
    format!("root:{}{}", undo.version, undo.namespace.as_ref().map_or("", PathId::as_str))
}

fn instance_key(instance: &Instance) -> String {
    format!("{}:{}", if instance.spec.is_resident() { "resident" } else { "instance" }, instance.id)
}

/// Reads a row.
pub(crate) fn decode(key: &str, value: &[u8]) -> Result<Stored, BadRow> {
    let (kind, name) = key.split_once(':').unwrap_or((key, ""));
    let malformed = |why: String| BadRow::Malformed { key: key.into(), why };
    let instance_id = || InstanceId::parse(name).ok_or_else(|| malformed("no instance id".into()));
    Ok(match kind {
        "framework" => {
            let text: String = body(key, value)?;
            Stored::Framework(FrameworkId::parse(&text).map_err(|e| malformed(e.to_string()))?)
        }
        "root" => {
            let root: RootBody = body(key, value)?;
            root.undo.map_or(Stored::Root(root.version, root.groups), Stored::Undo)
        }
        "current" => {
            let app = PathId::parse(name).map_err(|error| malformed(error.to_string()))?;
            let version = body(key, value)?;
            let Beside { revisions, restarts } =
                serde_json::from_slice(value).map_err(|error| malformed(error.to_string()))?;
            let restarts = restarts.map(|it| it.read().map(Box::new)).transpose();
            let restarts = restarts.map_err(|error| malformed(error.to_string()))?;
            Stored::Current(app, version, revisions, restarts)
        }
        "app" => Stored::App(body(key, value)?),
        "release" => Stored::Release(instance_id()?, body(key, value)?),
        "left" => Stored::LeftPaths(instance_id()?, body(key, value)?),
        "instance" | "resident" => {
            let id = instance_id()?;
            let stored: InstanceBody = body(key, value)?;
            Stored::Instance(
                stored.read(id).map(Box::new).map_err(|error| malformed(error.to_string()))?,
            )
        }
        "deployment" => {
            let plan: PlanBody = body(key, value)?;
            let plan = plan.read(DeploymentId::from_text(name));
            Stored::Deployment(Arc::new(plan.ok_or_else(|| malformed("no instance id".into()))?))
        }
        "failure" => {
            let failure: FailureBody = body(key, value)?;
            Stored::Failure(Arc::new(failure.read(name).map_err(malformed)?))
        }
        _ => return Err(BadRow::UnknownType(key.into())),
    })
}

#[derive(Serialize)]
struct Written<'a, B> {
    format: u32,
    body: &'a B,
    /// Beside the body, where earlier releases pass over it. They find the rest in the deployment.
    #[serde(skip_serializing_if = "Option::is_none")]
    revisions: Option<&'a Revisions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restarts: Option<RestartsBody>,
}

#[derive(Deserialize)]
struct Beside {
    revisions: Option<Revisions>,
    restarts: Option<RestartsBody>,
}

#[derive(Deserialize)]
struct Format {
    format: u32,
}

#[derive(Deserialize)]
struct Read<B> {
    body: B,
}

fn put(key: String, body: &impl Serialize) -> Row {
    put_as(FIRST, key, body)
}

fn put_as(format: u32, key: String, body: &impl Serialize) -> Row {
    write(key, &Written { format, body, revisions: None, restarts: None })
}

fn write(key: String, row: &impl Serialize) -> Row {
    let value = serde_json::to_vec(row)
        .expect("rows are made of strings, finite numbers and maps with string keys");
    Row { key, value: Some(value) }
}

fn delete(key: String) -> Row {
    Row { key, value: None }
}

fn body<B: DeserializeOwned>(key: &str, value: &[u8]) -> Result<B, BadRow> {
    let malformed =
        |error: serde_json::Error| BadRow::Malformed { key: key.into(), why: error.to_string() };
    // The format first: the body of another may be read wrongly.
    let Format { format } = serde_json::from_slice(value).map_err(malformed)?;
    let has_apps = key.starts_with("app:") || key.starts_with("deployment:");
    let newest = if has_apps { WITH_POLICIES } else { FIRST };
    if !(FIRST..=newest).contains(&format) {
        return Err(BadRow::UnknownFormat { key: key.into(), format, newest });
    }
    let Read { body } = serde_json::from_slice(value).map_err(malformed)?;
    Ok(body)
}

#[derive(Serialize, Deserialize)]
struct RootBody {
    version: Version,
    groups: BTreeMap<PathId, Group>,
    #[serde(skip_serializing_if = "Option::is_none")]
    undo: Option<Arc<Undo>>,
}

#[derive(Serialize, Deserialize)]
struct FailureBody {
    task: String,
    state: String,
    message: String,
    host: String,
    agent: String,
    version: Version,
    at: u64,
}

impl FailureBody {
    fn of(failure: &TaskFailure) -> Self {
        Self {
            task: failure.task.to_string(),
            state: failure.state.as_str_name().into(),
            message: clip(&failure.message, FAILURE_BYTES_MAX).into(),
            host: failure.host.clone(),
            agent: failure.agent.to_string(),
            version: failure.version,
            at: failure.at.as_nanos(),
        }
    }

    fn read(self, app: &str) -> Result<TaskFailure, String> {
        Ok(TaskFailure {
            app: PathId::parse(app).map_err(|error: PathIdError| error.to_string())?,
            task: TaskId::parse(&self.task).map_err(|error| error.to_string())?,
            state: TaskState::from_str_name(&self.state)
                .ok_or_else(|| format!("{:?} is no task state", self.state))?,
            message: self.message,
            host: self.host,
            agent: AgentId::parse(&self.agent).map_err(|error| error.to_string())?,
            version: self.version,
            at: Timestamp::from_nanos(self.at),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apps::tests::app;
    use crate::deployment::plan::tests::root;
    use crate::groups::Root;
    use crate::instances::tests::with_task;
    use crate::instances::{Condition, IpAddress};
    use crate::ports::tests::networked;

    #[track_caller]
    fn decoded(record: &Record) -> Stored {
        let row = record.row();
        decode(&row.key, &row.value.unwrap()).unwrap()
    }

    #[test]
    fn an_instance_reads_back_with_its_task() {
        let mut instance = Instance::clone(&with_task(
            "/a/b",
            Condition::Running,
            "h1",
            Timestamp::from_nanos(1_234_567_891),
        ));
        let task = instance.task.as_mut().unwrap();
        task.ports = vec![31_000];
        task.addresses = vec![IpAddress { address: "::1".into(), v6: true }];
        Arc::make_mut(&mut task.agent).attributes.insert("rack".into(), "r1".into());
        let instance = Arc::new(instance);
        let Stored::Instance(stored) = decoded(&Record::Instance(Arc::clone(&instance))) else {
            panic!("not an instance")
        };
        assert_eq!(stored.id, instance.id);
        assert_eq!(stored.task, instance.task);
        assert_eq!((stored.goal, stored.incarnation), (instance.goal, instance.incarnation));
    }

    #[test]
    fn a_plan_reads_back_whole() {
        let current = root(&[("/a", 1, 1, ""), ("/b", 1, 1, ""), ("/c", 1, 1, "")]);
        let target = root(&[("/b", 2, 1, ""), ("/c", 1, 2, "/b"), ("/d", 1, 2, "")]);
        let victims = BTreeMap::from([(
            PathId::parse("/b").unwrap(),
            vec![InstanceId::new(PathId::parse("/b").unwrap(), 7)],
        )]);
        let groups = [PathId::root()].into();
        let plan = Plan::between(&current, &target, DeploymentId::new(3), victims, groups);
        let plan = Arc::new(plan);
        let Stored::Deployment(stored) = decoded(&Record::Deployment(Arc::clone(&plan))) else {
            panic!("not a deployment")
        };
        assert_eq!(stored, plan);
    }

    #[test]
    fn what_this_release_does_not_know_is_refused() {
        for (key, value, expected) in [
            ("secret:a", r#"{"format":1,"body":1}"#, "type"),
            ("current:/a", r#"{"format":2,"body":1}"#, "format 2, this release knows up to 1"),
            ("app:/a@1", r#"{"format":5,"body":1}"#, "format 5, this release knows up to 4"),
            ("app:/a@1", r#"{"format":0,"body":1}"#, "format 0"),
            ("current:/a", r#"{"format":1,"body":1}"#, "makes no sense"),
            ("current:a", r#"{"format":1,"body":"2014-03-01T23:12:45.123Z"}"#, "makes no sense"),
            ("instance:a", r#"{"format":1,"body":1}"#, "makes no sense"),
            ("framework", "", "makes no sense"),
        ] {
            let error = decode(key, value.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(expected), "{key}: {error}");
        }
    }

    #[test]
    fn apps_and_deployments_are_written_in_format_4() {
        let text = |record: Record| String::from_utf8(record.row().value.unwrap()).unwrap();
        let plain = text(Record::App(Arc::new(app("/a", 1))));
        assert!(
            plain.starts_with(r#"{"format":4,"body":{"id":"/a","cmd":"sleep 1000","args":[],"#)
        );
        assert!(!plain.contains("container") && !plain.contains("networking"), "{plain}");

        let contained = Arc::new(networked(&[(80, Some(0)), (81, None)]));
        let Stored::App(stored) = decoded(&Record::App(Arc::clone(&contained))) else {
            panic!("not an app")
        };
        assert_eq!(stored, contained);

        let mut target = Root::default();
        target.put_app(contained);
        let (id, none) = (DeploymentId::new(3), BTreeMap::new());
        let plan = Plan::between(&Root::default(), &target, id, none, [].into());
        assert!(text(Record::Deployment(Arc::new(plan))).starts_with(r#"{"format":4,"#));
    }

    #[test]
    fn the_written_form_of_a_row_stays_as_it_is() {
        let app = PathId::parse("/a").unwrap();
        let row = Record::Current(app, Version::from_millis(0), Revisions::default(), None).row();
        assert_eq!(row.key, "current:/a");
        let text = String::from_utf8(row.value.unwrap()).unwrap();
        assert_eq!(text, r#"{"format":1,"body":"1970-01-01T00:00:00.000Z","revisions":{}}"#);
    }
}
