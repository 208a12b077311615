//! Where the volumes of the cluster let a job's tasks run. A job remembers its volumes, and its runs wait while
//! a name leads to another one.

use meros_placement::Agent;
use meros_proto::ids::TaskId;
use meros_service_core::{VolumePlace, VolumeUse, VolumeUsers};

use crate::machine::Batch;
use crate::rows::Key;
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
        if let Some(why) = self.other_volume(spec) {
            return VolumePlace::Nowhere(why);
        }
        let namespace = self.objects.table().namespace_of_role(self.role_of(spec));
        self.volumes.place_among(&self.agent_feed, namespace, &spec.task.volume_uses())
    }

    /// Why no task of `spec` may start with the volumes that its names lead to.
    pub(crate) fn other_volume(&self, spec: &JobSpec) -> Option<String> {
        spec.task.named_volumes().find_map(|volume| {
            let namespace = self.objects.table().namespace_of_role(self.role_of(spec));
            let memory = &self.jobs.get(&spec.id)?.state.volumes;
            self.volume_facts.mismatch(namespace, &volume.name, memory)
        })
    }

    /// The mirror has `changed` these objects.
    pub(crate) fn volume_facts_changed(&mut self, changed: &[meros_objects::Key]) {
        let jobs = match self.volume_facts.follow(&self.objects, changed) {
            VolumeUsers::Only(jobs) => jobs,
            VolumeUsers::All => {
                let specs = self.jobs.values().map(|job| &job.spec);
                let users = specs.filter(|spec| spec.task.named_volumes().next().is_some());
                users.map(|spec| spec.id.clone()).collect()
            }
        };
        for id in jobs {
            self.remember_volumes(&id);
            let runs = self.jobs.get(&id).map(|job| job.active.clone()).unwrap_or_default();
            runs.into_iter().for_each(|run| self.update_queue(run));
        }
    }

    /// Has the volumes of a job's definition remembered, and those forgotten that it no longer names.
    pub(crate) fn remember_volumes(&mut self, id: &str) {
        let names = self.jobs.get(id).map(|job| job.spec.task.volume_names()).unwrap_or_default();
        self.volume_facts.set_names(&id.to_owned(), names.iter().cloned().collect());
        let Some(job) = self.jobs.get_mut(id) else { return };
        let namespace = self.objects.table().namespace_of_role(self.queue.roles.of_job(id));
        let mut memory = job.state.volumes.clone();
        memory.retain(|name| names.iter().any(|named| named == name));
        names.iter().for_each(|name| self.volume_facts.remember(namespace, name, &mut memory));
        if memory != job.state.volumes {
            job.state.volumes = memory;
            self.changes.mark(Key::JobState(id.into()));
        }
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
