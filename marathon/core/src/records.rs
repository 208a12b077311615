//! What outlives the process: rows of a key-value store.
//!
//! A key begins with the row's type; a value is a format number and a body. A type or a format that
//! this release doesn't know stops the recovery: a row is never skipped. States seen on the wire
//! are kept too, so that a restart shows them at once, and are made sure of by reconciliation.

use std::sync::Arc;

use meros_proto::ids::FrameworkId;

use crate::apps::RunSpec;
use crate::deployment::{DeploymentId, Plan};
use crate::groups::Root;
use crate::groups::history::Undo;
use crate::instances::restarts::RestartsOfApp;
use crate::instances::{Instance, InstanceId};
use crate::path_id::PathId;
use crate::reconciler::Revisions;
use crate::version::Version;
use crate::view::TaskFailure;
use crate::volumes::{LeftPaths, Release};

pub(crate) mod instance_body;
mod plan_body;
mod restarts_body;
pub(crate) mod row;

pub use row::BadRow;

/// A row to write or to remove.
#[derive(Debug, Clone, PartialEq)]
pub enum Record {
    /// The id that the framework goes by, until the master removes it.
    Framework(FrameworkId),
    /// The root's version and its groups.
    Root(Arc<Root>),
    /// Which version of an app is current, its stable revision and allowance, and its restarts.
    Current(PathId, Version, Revisions, Option<Box<RestartsOfApp>>),
    /// There is no such app any more; versions of it stay while instances of them do.
    CurrentGone(PathId),
    /// A version of an app.
    App(Arc<RunSpec>),
    /// A version of an app is no longer kept.
    AppGone(PathId, Version),
    /// An instance: its goal, and with a task also the intent to launch it.
    Instance(Arc<Instance>),
    /// An instance is no more.
    InstanceGone(Arc<Instance>),
    /// An instance's volumes are to be destroyed, or that is done.
    Release(InstanceId, Option<Release>),
    /// An instance of a removed app has left data on its host, or that is forgotten.
    LeftPaths(InstanceId, Option<LeftPaths>),
    /// What a change of the root replaced.
    Undo(Arc<Undo>),
    /// That is no longer kept.
    UndoGone(Arc<Undo>),
    /// A running deployment.
    Deployment(Arc<Plan>),
    /// A deployment has ended.
    DeploymentGone(DeploymentId),
    /// The last failure of an app.
    Failure(Arc<TaskFailure>),
    /// An app's last failure is no longer kept.
    FailureGone(PathId),
}

/// A row of the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// Its key.
    pub key: String,
    /// Its value. `None`: the row is to be removed.
    pub value: Option<Vec<u8>>,
}

impl Record {
    /// The row to write. The caller encodes it outside the core's thread.
    pub fn row(&self) -> Row {
        row::encode(self)
    }
}

/// Whether the row `key` is void once the master has removed the framework and ended its tasks.
/// Without these rows Marathon subscribes as a new framework and starts all apps again. Instances with
/// volumes have other keys, and stay.
pub fn ends_with_framework(key: &str) -> bool {
    key == "framework" || key.starts_with("instance:")
}
