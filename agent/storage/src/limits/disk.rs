//! Counts the directories that tasks write to, and ends the writers that the judge names.
//!
//! A count comes once in an interval, and early when a disk has lost an eighth of its free space. The pause after it
//! is a multiple of its time, which bounds the cost.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::sandbox::look::{aside, view};
use meros_agent_base::sandbox::walk::Walk;
use meros_agent_base::sandbox::{paths, quota, sizes};
use meros_agent_core::Input;
use meros_agent_core::limits::disk::{
    Cause, Count, Disk, Judge, Kind, Quota, Size, Space, Verdict,
};
use meros_agent_core::limits::forecast::{Filling, Forecast};
use meros_agent_core::limits::{Eviction, Exhausted};
use meros_agent_core::view::View;
use meros_link::usage::{FillingDisk, Finding, Policy, VolumeSample};
use meros_proto::ids::ContainerId;
use meros_proto::task_state::is_terminal;
use meros_runtime::task_output;
use tokio::sync::Notify;

use super::consumers::{self, Consumer};
use super::host;
use super::places::{DaemonPaths, Place, Places, requested_disk, task_limit};
use super::state::{Counted, Limits, MIB, bytes, mib};

/// The entries of one tree that are read in one count.
const STEP_ENTRIES: usize = 50_000;
/// The pause after a count in multiples of its time, and the same while a disk is filling up.
const PAUSE_FACTOR: u32 = 20;
const URGENT_PAUSE_FACTOR: u32 = 1;

/// The loop that watches the disks.
pub struct DiskWatch {
    pub limits: Limits,
    pub places: Places,
    pub settings: quota::Settings,
    /// Has old sandboxes deleted now.
    pub sweep: Arc<Notify>,
    pub core: Mailbox,
}

/// What one count leaves to the next.
#[derive(Debug, Default)]
struct Counter {
    trees: BTreeMap<PathBuf, Tree>,
    daemon_paths: DaemonPaths,
    /// By device, each with a directory on it.
    disks: BTreeMap<u64, (PathBuf, Disk)>,
    judge: Judge,
    has_counted: bool,
    /// The sandboxes that evicted containers have filled.
    overfilled: Vec<(ContainerId, PathBuf)>,
}

#[derive(Debug)]
struct Tree {
    place: Place,
    walk: Walk,
    size: Option<Size>,
    /// It was there when the agent started, so its first size is no growth.
    is_inherited: bool,
}

/// A count with all that is known about it. `places` has the order of the count's spaces.
struct Outcome {
    consumers: Vec<Consumer>,
    places: Vec<Place>,
    count: Count,
    verdict: Verdict,
}

impl DiskWatch {
    /// Works until the agent stops.
    pub async fn run(self) -> Option<()> {
        let mut counter = Counter::default();
        let (started, mut forecast) = (Instant::now(), Forecast::default());
        let mut was_low = false;
        loop {
            // Before the view, which may lack the containers that start after it.
            let writers = self.limits.lock().gates.writers();
            let (view, policy) = (Arc::new(view(&self.core).await?), self.limits.policy());
            let tasks = view.tasks.iter().map(|task| task.container.root());
            let executors = view.executors.iter().map(|executor| executor.container.root());
            self.limits.lock().spared.update(tasks.chain(executors));
            let (began, places) = (Instant::now(), self.places.clone());
            let (own_view, own_policy) = (Arc::clone(&view), Arc::clone(&policy));
            let is_enforced = policy.enforce || self.settings.enforced;
            let counting = aside("disk usage", move || {
                if !is_enforced {
                    sizes::go_slowly();
                }
                let outcome = counter.count(&places, &own_view, &own_policy);
                (counter, outcome)
            });
            // Without a free thread, the next count begins anew.
            let Some((back, outcome)) = counting.await else {
                counter = Counter::default();
                self.limits.pause(self.settings.interval).await;
                continue;
            };
            counter = back;
            let took = began.elapsed();
            let filling = forecast.judge(started.elapsed(), &outcome.count.disks);
            self.publish(&outcome, &policy, counter.describe_disks(&filling));
            let is_low = outcome.count.disks.values().any(Disk::is_nearly_full);
            if std::mem::replace(&mut was_low, is_low) != is_low {
                self.core.send(Input::DiskLow(is_low)).await.ok()?;
            }
            // Mesos's rule comes first, so that a task which breaks both ends with Mesos's words.
            if self.settings.enforced {
                self.enforce_requests(&outcome).await;
            }
            self.end_writers(&outcome, &mut counter).await;
            self.update_gates(&outcome, &view, &writers);
            let has_more = self.places.find_in_daemon(&mut counter.daemon_paths).await
                || counter.trees.values().any(|it| it.walk.is_unfinished());
            self.until_due(&counter, took, has_more).await;
        }
    }

    async fn until_due(&self, counter: &Counter, took: Duration, has_more: bool) {
        let ended = Instant::now();
        loop {
            self.limits.pause(self.settings.interval).await;
            let has_shrunk = |(path, before): &(PathBuf, Disk)| {
                host::disk(path).is_some_and(|(_, now)| now.has_shrunk(before))
            };
            let is_urgent = self.limits.policy().enforce && counter.disks.values().any(has_shrunk);
            let (rested, mut state) = (ended.elapsed(), self.limits.lock());
            let is_wanted = has_more || state.wants_count || rested >= self.settings.interval;
            if is_urgent && rested >= took * URGENT_PAUSE_FACTOR
                || is_wanted && rested >= took * PAUSE_FACTOR
            {
                state.wants_count = false;
                return;
            }
        }
    }

    fn publish(&self, outcome: &Outcome, policy: &Policy, filling_disks: Vec<FillingDisk>) {
        let mut counted = Counted { filling_disks, ..Counted::default() };
        for (space, place) in outcome.count.spaces.iter().zip(&outcome.places) {
            let bytes = space.size.bytes;
            for writer in space.writers.iter().filter(|_| space.kind.is_of_task()) {
                *counted.containers.entry(writer.clone()).or_default() += bytes;
            }
            if let Some(namespace) = &space.namespace {
                *counted.namespaces.entry(namespace.clone()).or_default() += bytes;
            }
            let sample = |id| VolumeSample { id, disk_mib: bytes as f64 / MIB };
            counted.volumes.extend(place.volume_id.clone().map(sample));
        }
        let short = outcome.count.disks.iter().filter(|it| policy.enforce && it.1.is_short());
        for (device, disk) in short {
            self.sweep.notify_one();
            counted.shortages.extend(outcome.shortage(*device, disk));
        }
        self.limits.lock().counted = Arc::new(counted);
    }

    async fn end_writers(&self, outcome: &Outcome, counter: &mut Counter) {
        for (at, cause) in &outcome.verdict.offences {
            let (place, path) = (&outcome.places[*at], &outcome.count.spaces[*at].path);
            let detail = describe(place, *cause);
            let enforces = self.limits.policy().enforce
                && place.writers.iter().all(|writer| self.limits.enforces_on(writer));
            if let Some(gate) = place.gate.as_ref().filter(|_| enforces) {
                self.limits.lock().gates.close(gate, &detail);
            }
            let is_pressure = matches!(cause, Cause::Space { .. } | Cause::Inodes { .. });
            for consumer in outcome.writers_of(place) {
                let eviction = Eviction { resource: Exhausted::Disk, detail: detail.clone() };
                self.limits.evict(&self.core, consumer, eviction, is_pressure).await;
                if enforces && place.kind == Kind::Sandbox {
                    counter.overfilled.push((consumer.container.clone(), path.clone()));
                }
            }
        }
    }

    /// `writers` have started before `view` was taken.
    fn update_gates(&self, outcome: &Outcome, view: &View, writers: &BTreeSet<ContainerId>) {
        let full = outcome.verdict.full.iter().filter_map(|at| outcome.places[*at].gate.as_deref());
        let live = view.tasks.iter().filter(|it| !is_terminal(it.state));
        let live = BTreeSet::from_iter(live.map(|it| it.container.root()));
        let full = BTreeSet::from_iter(full);
        let has_ended = |it: &ContainerId| writers.contains(it) && !live.contains(it);
        self.limits.lock().gates.update(|volume| full.contains(volume), has_ended);
    }

    /// The rule of Mesos's isolator disk/du, which knows neither Docker's layers nor the volumes of images.
    async fn enforce_requests(&self, outcome: &Outcome) {
        let (mut own, mut exceeded) = (HashMap::<_, u64>::new(), Vec::new());
        for Space { kind, size, bytes_max, writers, .. } in &outcome.count.spaces {
            for writer in writers {
                match kind {
                    Kind::Sandbox | Kind::Layer => *own.entry(writer).or_default() += size.bytes,
                    Kind::PersistentVolume => exceeded.push((writer, size.bytes, *bytes_max)),
                    _ => {}
                }
            }
        }
        for consumer in &outcome.consumers {
            let used = own.get(&consumer.container).copied().unwrap_or(0);
            exceeded.push((&consumer.container, used, requested_disk(consumer)));
        }
        exceeded.retain(|(_, used, most)| most.is_some_and(|most| *used > most));
        for (container, used_bytes, _) in exceeded {
            // It fails when the agent stops.
            let _ =
                self.core.send(Input::OverDisk { container: container.clone(), used_bytes }).await;
        }
    }
}

impl Counter {
    /// Blocks.
    fn count(&mut self, places: &Places, view: &View, policy: &Policy) -> Outcome {
        for (_, sandbox) in self.overfilled.extract_if(.., |it| !consumers::exists(view, &it.0)) {
            keep_only_output(&sandbox);
        }
        let consumers = consumers::all(view, policy);
        let listing = places.list(view, &consumers, policy, &self.daemon_paths);
        let (listed, daemon_paths) = (listing.places, listing.daemon_paths);
        self.daemon_paths = daemon_paths;
        self.replace_places(listed);
        // Without access, the sizes stay as they were.
        let _ = meros_images::owner::act(|| {
            for (path, tree) in &mut self.trees {
                tree.size = tree.walk.step(path, STEP_ENTRIES).or(tree.size);
            }
            Ok(())
        });
        let (mut count, places) = self.spaces(&places.work_dir);
        let limits =
            consumers.iter().filter_map(|it| Some((it.container.clone(), task_limit(it, policy)?)));
        count.task_limits = limits.collect();
        for (name, limits) in &policy.namespaces {
            let quota =
                |most| Quota { most: bytes(most), elsewhere: bytes(limits.disk_elsewhere_mib) };
            count.quotas.extend(limits.disk_quota_mib.map(|most| (name.clone(), quota(most))));
        }
        let verdict = self.judge.judge(&count);
        Outcome { consumers, places, count, verdict }
    }

    fn describe_disks(&self, filling: &[Filling]) -> Vec<FillingDisk> {
        let describe = |Filling { device, left }: &Filling| {
            let (path, disk) = self.disks.get(device)?;
            Some(FillingDisk {
                path: path.display().to_string(),
                free_mib: disk.free.bytes as f64 / MIB,
                seconds_left: left.map(|it| it.as_secs()),
            })
        };
        filling.iter().filter_map(describe).collect()
    }

    fn replace_places(&mut self, places: BTreeMap<PathBuf, Place>) {
        // The volumes of an image wait for the next task.
        self.trees.retain(|path, tree| {
            tree.place.writers.clear();
            places.contains_key(path) || tree.place.kind == Kind::ImageVolume && path.exists()
        });
        let is_inherited = !std::mem::replace(&mut self.has_counted, true);
        for (path, place) in places {
            let tree = match self.trees.remove(&path) {
                Some(tree) => Tree { place, ..tree },
                None => Tree { place, walk: Walk::default(), size: None, is_inherited },
            };
            self.trees.insert(path, tree);
        }
    }

    /// The trees that have a size, and their disks.
    fn spaces(&mut self, work_dir: &Path) -> (Count, Vec<Place>) {
        let (mut count, mut places) = (Count::default(), Vec::new());
        let read =
            |path: &Path| host::disk(path).map(|(device, disk)| (device, (path.to_owned(), disk)));
        self.disks = read(work_dir).into_iter().collect();
        let own_device = self.disks.keys().next().copied().unwrap_or_default();
        for (path, tree) in &mut self.trees {
            let Some(size) = tree.size else { continue };
            if std::mem::take(&mut tree.is_inherited) {
                self.judge.begin_at(path.clone(), size);
            }
            let device = fs::metadata(path).map_or(own_device, |it| it.dev());
            if !self.disks.contains_key(&device) {
                self.disks.extend(read(path));
            }
            let Place { kind, namespace, bytes_max, writers, .. } = tree.place.clone();
            count.spaces.push(Space {
                path: path.clone(),
                kind,
                device,
                namespace,
                size,
                bytes_max,
                writers,
            });
            places.push(tree.place.clone());
        }
        count.disks = self.disks.iter().map(|(device, it)| (*device, it.1)).collect();
        (count, places)
    }
}

impl Outcome {
    fn writers_of<'a>(&'a self, place: &'a Place) -> impl Iterator<Item = &'a Consumer> {
        self.consumers.iter().filter(|it| place.writers.contains(&it.container))
    }

    /// Names the largest directory of a short disk, unless that is too small to matter.
    fn shortage(&self, device: u64, disk: &Disk) -> Option<Finding> {
        let all = self.count.spaces.iter().zip(&self.places).filter(|it| it.0.device == device);
        let (space, place) = all.max_by_key(|it| it.0.size.bytes)?;
        let subject = match self.writers_of(place).next().filter(|_| place.kind != Kind::Volume) {
            Some(writer) => writer.title.clone(),
            None => place.title.clone(),
        };
        (space.size.bytes >= disk.total.bytes / 10).then(|| Finding {
            namespace: place.namespace.clone().unwrap_or_default(),
            subject,
            detail: format!(
                "the host's disk has only {} MiB and {} inodes left, and {} is its largest user, with {} MiB",
                mib(disk.free.bytes),
                disk.free.inodes,
                place.title,
                mib(space.size.bytes)
            ),
            is_evicted: false,
            is_pressure: true,
        })
    }
}

fn describe(Place { title, namespace, .. }: &Place, cause: Cause) -> String {
    match cause {
        Cause::TaskLimit { used, most } => format!(
            "it used {} MiB of disk, mostly in {title}, and its limit is {} MiB",
            mib(used),
            mib(most)
        ),
        Cause::VolumeSize { used, most } => {
            format!("{title} grew to {} MiB, and its limit is {} MiB", mib(used), mib(most))
        }
        Cause::Quota { used, most, growth } => format!(
            "{title} grew by {} MiB while the namespace {} used {} MiB of disk, and its quota is {} MiB",
            mib(growth),
            namespace.as_deref().unwrap_or_default(),
            mib(used),
            mib(most)
        ),
        Cause::Space { free, growth } => format!(
            "{title} grew by {} MiB while the host's disk had only {} MiB left",
            mib(growth),
            mib(free)
        ),
        Cause::Inodes { free, growth } => {
            format!(
                "{title} grew by {growth} files while the host's disk had only {free} inodes left"
            )
        }
    }
}

/// Otherwise each restart would leave another full sandbox for a week. Follows no link, so no volume is touched.
fn keep_only_output(sandbox: &Path) {
    for entry in fs::read_dir(sandbox).into_iter().flatten().flatten() {
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        let (stream, number) = name.split_once('.').unwrap_or((&name, "0"));
        let is_output = task_output::STREAMS.contains(&stream) && number.parse::<u8>().is_ok()
            || task_output::is_hidden_file(&name);
        // What can't be deleted now goes with the sandbox.
        match entry.file_type().is_ok_and(|it| it.is_dir()) {
            true if name == paths::NESTED => {
                paths::directories(&path).for_each(|it| keep_only_output(&it));
            }
            true => drop(meros_images::tree::remove(&path)),
            false if is_output => {}
            false => drop(fs::remove_file(&path)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overfilled_sandbox_keeps_its_output_and_its_volumes_their_data() {
        let home = tempfile::tempdir().expect("a temporary directory");
        let kept = ["s/stdout", "s/stderr.2", "s/containers/a/stdout", "volume/data"];
        let deleted = ["s/big", "s/stdout.big", "s/cache/big", "s/containers/a/big"];
        for path in kept.iter().chain(&deleted).map(|it| home.path().join(it)) {
            fs::create_dir_all(path.with_file_name(""))
                .and_then(|()| fs::write(path, "x"))
                .expect("writable");
        }
        for link in ["s/data", "s/cache/data", "s/containers/b"] {
            std::os::unix::fs::symlink(home.path().join("volume"), home.path().join(link))
                .expect("a link");
        }
        keep_only_output(&home.path().join("s"));
        let exists = |path: &str| home.path().join(path).exists();
        assert_eq!((kept.map(exists), deleted.map(exists)), ([true; 4], [false; 4]));
    }
}
