//! Tells a framework that a task's successor should run on this agent, which keeps the volumes of its image.

use meros_proto::labels::IMAGE_VOLUMES;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::status::Status;
use crate::task::Task;

impl Task {
    /// The status with the label that says so.
    pub(crate) fn with_image_volumes(&self, status: Status) -> Status {
        match &self.image_volumes {
            Some(paths) => self.with_label(status, IMAGE_VOLUMES, paths),
            None => status,
        }
    }

    pub(crate) fn with_label(&self, status: Status, key: &str, value: &str) -> Status {
        let label = v1::Label { key: Some(key.into()), value: Some(value.into()) };
        let labelled = v1::TaskStatus {
            // Required.
            task_id: Some(self.spec.key.task.to_proto()),
            state: Some(status.state.into()),
            labels: Some(v1::Labels { labels: vec![label] }),
            ..v1::TaskStatus::default()
        };
        // Protobuf merges messages that follow each other.
        let mut more = Vec::from(status.more.unwrap_or_default());
        more.extend(wire::encode(Encoding::Protobuf, &labelled));
        Status { more: Some(more.into()), ..status }
    }
}
