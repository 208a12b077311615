//! Simulated users of named volumes: apps and jobs that have one, moves and removals.

use std::time::Duration;

use meros_marathon_core::apps::{Container, NamedVolume, RunSpec, Volume, VolumeSource};
use meros_objects::kinds::volume::Status;
use rand::RngExt;
use rand::seq::IteratorRandom;
use serde_json::json;

use super::{Volumes, later};
use crate::clock::Time;
use crate::kernel::Kernel;
use crate::world::World;

/// Each has a volume of its name. Those that share it with a job aren't ordered.
pub(crate) const APPS: [&str; 4] = ["/t/db", "/t/parallel-disk", "/t/files", "/t/disk"];
/// The same.
pub(crate) const JOBS: [&str; 2] = ["files", "disk"];

impl World {
    pub(crate) fn use_volumes(&mut self) {
        let choice = self.chance.random_range(0..20);
        match choice {
            0..9 => return self.use_ordered_apps(&APPS),
            9..12 => return self.run_job_with_volume(),
            _ if self.leader().is_none() => return,
            _ => {}
        }
        let Self { volumes: Some(volumes), kernel, agents, chance, .. } = self else { return };
        let moving = volumes.statuses.iter().find(|it| it.1.moving.is_some()).map(|it| it.0);
        let name = moving.filter(|_| choice >= 18).or(volumes.statuses.keys().choose(chance));
        let Some(name) = name.cloned() else { return };
        let now = kernel.now();
        kernel.trace.note(now, 9, &[], || format!("user: request {choice} for the volume {name}"));
        match (choice, agents.iter().filter_map(|it| it.home(kernel)).choose(chance)) {
            (12, _) => volumes.remove(kernel, &name),
            (13..18, Some(to)) => volumes.begin_move(&name, &to),
            _ => volumes.cancel_move(kernel, &name),
        }
    }

    fn run_job_with_volume(&mut self) {
        let id = JOBS[self.chance.random_range(0..JOBS.len())];
        let volume =
            json!({"containerPath": "/data", "external": {"name": id, "provider": "meros"}});
        let task = json!({"cmd": "run 9000 0", "cpus": 0.1, "mem": 8, "docker": {"image": "i", "volumes": [volume]}});
        let job = json!({"id": id, "task": task, "completions": 3, "parallelism": 2, "unreachableSeconds": 20});
        let job = serde_json::from_value(job).expect("it has the fields of a job");
        self.jobs.as_mut().expect("the seed has jobs").request(&mut self.kernel, move |batch| {
            batch.put_job(job, "".into()).expect("it is valid");
            // The last run may still be active.
            let _ =
                batch.start_run(id, serde_json::from_value(json!({})).expect("all are optional"));
        });
    }
}

impl Volumes {
    /// The masters refuse it while there is a claim.
    fn remove(&mut self, kernel: &mut Kernel, name: &str) {
        if self.statuses[name].claims.is_empty() {
            kernel.counts.add("a named volume was removed");
            self.cancel_move(kernel, name);
            let removed = self.statuses.remove(name).expect("it was read above");
            let identities =
                [removed.replaces.clone(), vec![removed.identity().to_owned()]].concat();
            self.acceptances.push((name.to_owned(), identities, later(kernel)));
            self.deletions.extend(removed.agent.map(|home| (home.disk, removed.id)));
            self.watch.record_removal(name);
        }
    }

    /// As `meros volume accept`: apps and jobs that remember a removed volume wait for it.
    pub(super) fn accept_replacements(&mut self, now: Time) {
        let due = Vec::from_iter(self.acceptances.extract_if(.., |(.., at)| *at <= now));
        for (name, identities, _) in due {
            let empty = Status { id: self.new_id(), ..Status::default() };
            let status = self.statuses.entry(name).or_insert(empty);
            identities.iter().for_each(|identity| status.accept_in_place_of(identity));
        }
    }
}

/// Makes one of [`APPS`] of a random ordered app.
pub(crate) fn with_named_volume(mut spec: RunSpec) -> RunSpec {
    let name = spec.id.as_str().trim_start_matches("/t/").to_owned();
    spec.ordered.iter_mut().for_each(|it| it.deletes_volumes = false);
    if JOBS.contains(&&*name) {
        (spec.ordered, spec.upgrade.minimum_health_capacity) = (None, 0.0);
    }
    spec.placement.rebalance = false;
    // Some tasks go on writing for so long after a move has stopped them.
    spec.kill_grace = Some(Duration::from_secs(8));
    let source = VolumeSource::Named(NamedVolume {
        name,
        options: Vec::new(),
        shared: false,
        written: None,
    });
    let volumes = vec![Volume { container_path: "data".into(), read_only: false, source }];
    RunSpec { container: Some(Container { volumes, ..Container::plain() }), ..spec }
}
