//! The stored form of an app's count of restarts.

use std::time::Duration;

use meros_proto::ids::{IdError, TaskId};
use meros_proto::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::instances::restarts::RestartsOfApp;
use crate::version::Version;

#[derive(Serialize, Deserialize)]
pub(super) struct RestartsBody {
    revision: Version,
    count: u64,
    task: String,
    at: u64,
    lasted: Duration,
    short_lives: u32,
}

impl RestartsBody {
    pub(super) fn of(restarts: &RestartsOfApp) -> Self {
        let RestartsOfApp { revision, count, ref task, at, lasted, short_lives } = *restarts;
        Self { revision, count, task: task.to_string(), at: at.as_nanos(), lasted, short_lives }
    }

    pub(super) fn read(self) -> Result<RestartsOfApp, IdError> {
        let Self { revision, count, task, at, lasted, short_lives } = self;
        let (task, at) = (TaskId::parse(&task)?, Timestamp::from_nanos(at));
        Ok(RestartsOfApp { revision, count, task, at, lasted, short_lives })
    }
}
