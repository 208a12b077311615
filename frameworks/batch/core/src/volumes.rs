//! Where the volumes of the cluster let a job's tasks run.

use meros_placement::Agent;
use meros_proto::ids::TaskId;
use meros_service_core::{VolumePlace, VolumeUse};

use crate::machine::Batch;
use crate::spec::{ExternalVolume, JobSpec, Template};

impl Template {
    pub(crate) fn volume_uses(&self) -> Vec<VolumeUse> {
        let of = |it: &ExternalVolume| {
            VolumeUse::new(it.name.clone(), it.options.iter().map(|it| (&*it.key, &*it.value)))
        };
        self.named_volumes().map(of).collect()
    }
}

impl Batch {
    pub(crate) fn volume_place(&self, spec: &JobSpec) -> VolumePlace {
        let namespace = self.objects.table().namespace_of_role(self.role_of(spec));
        self.volumes.place_among(&self.agent_feed, namespace, &spec.task.volume_uses())
    }

    /// A task of `spec` is being launched.
    pub(crate) fn pin_volumes(&mut self, spec: &JobSpec, task: &TaskId, agent: &Agent) {
        let names = spec.task.volume_names();
        if names.is_empty() {
            return;
        }
        let namespace = self.objects.table().namespace_of_role(self.role_of(spec)).to_owned();
        if self.volumes.note_launch(task, agent, &namespace, &names) {
            self.queue.review_volumes();
        }
    }
}
