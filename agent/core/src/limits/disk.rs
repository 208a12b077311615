//! Chooses the writers to end when a task, a volume or a namespace exceeds its limit, or a disk fills up.
//!
//! Start at [`Judge::judge`], which takes each count of the directories.
//!
//! Apart from a task's own limit, only growth is punished: ending a task frees nothing of a volume, and a task that
//! reads or cleans up does no harm. Growth is measured from a *mark*. That follows a directory's size while all is
//! well, and stays behind while one of its limits is exceeded, so slow growth adds up too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use meros_proto::ids::ContainerId;

const MIB: u64 = 1 << 20;
/// Less is the noise of logs and temporary files.
const GROWTH_MIN: Size = Size { bytes: MIB, inodes: 100 };
/// A disk is short when less than a tenth and less than this is free.
const RESERVE_MAX: Size = Size { bytes: 2 << 30, inodes: 200_000 };
/// A disk of any size is nearly full when less than a fiftieth is free.
const NEARLY_FULL_DIVISOR: u64 = 50;

/// An amount of a disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Size {
    /// In whole blocks.
    pub bytes: u64,
    /// Files and directories.
    pub inodes: u64,
}

/// A file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Disk {
    /// Its capacity. Some file systems have no fixed number of inodes, and name 0.
    pub total: Size,
    /// What tasks can still take.
    pub free: Size,
}

/// What a directory is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A container's sandbox, with its output.
    Sandbox,
    /// A container's changes to its image, in the built-in runtime.
    Layer,
    /// The same in a daemon's runtime.
    DaemonLayer,
    /// The `VOLUME`s of an image.
    ImageVolume,
    /// A persistent volume of Mesos.
    PersistentVolume,
    /// A volume of the cluster.
    Volume,
}

/// A directory that tasks write to.
#[derive(Debug, Clone)]
pub struct Space {
    /// Identifies it from one count to the next.
    pub path: PathBuf,
    /// What it is for.
    pub kind: Kind,
    /// The key of its [`Disk`].
    pub device: u64,
    /// Whose quota it counts toward.
    pub namespace: Option<String>,
    /// What it holds.
    pub size: Size,
    /// Its own limit.
    pub bytes_max: Option<u64>,
    /// The running containers that can write to it.
    pub writers: Vec<ContainerId>,
}

/// A namespace's quota, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct Quota {
    /// For all hosts together.
    pub most: u64,
    /// What the namespace uses on other hosts.
    pub elsewhere: u64,
}

/// One count, with the limits at that time.
#[derive(Debug, Clone, Default)]
pub struct Count {
    /// All directories.
    pub spaces: Vec<Space>,
    /// By device.
    pub disks: BTreeMap<u64, Disk>,
    /// The bytes that each container may have outside of volumes, if they are limited.
    pub task_limits: BTreeMap<ContainerId, u64>,
    /// By namespace.
    pub quotas: BTreeMap<String, Quota>,
}

/// Why the writers of a directory have to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are bytes, or inodes where the variant says so")]
pub enum Cause {
    /// All directories of the container together exceed its limit.
    TaskLimit { used: u64, most: u64 },
    /// The directory has grown above its own limit.
    VolumeSize { used: u64, most: u64 },
    /// It has grown while its namespace is above its quota.
    Quota { used: u64, most: u64, growth: u64 },
    /// It has grown while its disk is short of space.
    Space { free: u64, growth: u64 },
    /// It has grown while its disk is short of inodes.
    Inodes { free: u64, growth: u64 },
}

/// The result of a count. Directories are named by their place in [`Count::spaces`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Those whose writers have to end, each with the first cause.
    pub offences: BTreeMap<usize, Cause>,
    /// Those that must not grow.
    pub full: BTreeSet<usize>,
}

/// Remembers the marks.
#[derive(Debug, Default)]
pub struct Judge {
    /// `None` before the first count, in which nothing has grown.
    marks: Option<BTreeMap<PathBuf, Size>>,
    /// What was free on each device when its directories were marked.
    free: BTreeMap<u64, Size>,
}

/// Selects bytes or inodes.
type Unit = fn(Size) -> u64;
const BYTES: Unit = |it| it.bytes;
const INODES: Unit = |it| it.inodes;

impl Kind {
    /// Whether it counts toward its task's `disk`.
    pub fn is_of_task(self) -> bool {
        !matches!(self, Self::PersistentVolume | Self::Volume)
    }
}

impl Disk {
    /// Whether it is nearly out of space or inodes.
    pub fn is_short(&self) -> bool {
        self.lacks(BYTES) || self.lacks(INODES)
    }

    /// Whether somebody should make room. A large disk is nearly full long before it is short.
    pub fn is_nearly_full(&self) -> bool {
        let is_low = |unit: &Unit| unit(self.free) < unit(self.total) / NEARLY_FULL_DIVISOR;
        self.is_short() || [BYTES, INODES].iter().any(is_low)
    }

    /// Whether so much was taken since `before` that the directories should be counted early.
    pub fn has_shrunk(&self, before: &Self) -> bool {
        [BYTES, INODES].iter().any(|unit| {
            let lost = unit(before.free).saturating_sub(unit(self.free));
            lost >= unit(GROWTH_MIN).max(unit(before.free) / 8)
        })
    }

    fn lacks(&self, unit: Unit) -> bool {
        unit(self.free) < unit(RESERVE_MAX).min(unit(self.total) / 10)
    }
}

impl Judge {
    /// Notes a directory that was there before, and whose first count has taken longer than those of the others.
    pub fn begin_at(&mut self, path: PathBuf, size: Size) {
        if let Some(marks) = &mut self.marks {
            marks.insert(path, size);
        }
    }

    /// Judges a count, and moves the marks. A directory that the last count didn't have has grown from nothing.
    pub fn judge(&mut self, count: &Count) -> Verdict {
        let mark = |space: &Space| match &self.marks {
            Some(marks) => marks.get(&space.path).copied().unwrap_or_default(),
            None => space.size,
        };
        let marks = Vec::from_iter(count.spaces.iter().map(mark));
        let mut trial = Trial { count, marks, verdict: Verdict::default() };
        trial.judge_tasks();
        trial.judge_volumes();
        trial.judge_quotas();
        let (before, mut settled) = (std::mem::take(&mut self.free), BTreeSet::new());
        for (device, disk) in &count.disks {
            let mark = before.get(device).copied().unwrap_or(disk.free);
            if trial.judge_disk(*device, disk, mark) {
                settled.insert(*device);
            }
            let stays = disk.is_short() && !settled.contains(device);
            self.free
                .insert(*device, if stays { each(u64::max, mark, disk.free) } else { disk.free });
        }
        let Trial { marks, verdict, .. } = trial;
        let next = count.spaces.iter().enumerate().map(|(at, space)| {
            let stays = verdict.full.contains(&at)
                && !verdict.offences.contains_key(&at)
                && !settled.contains(&space.device);
            let mark = if stays { each(u64::min, marks[at], space.size) } else { space.size };
            (space.path.clone(), mark)
        });
        self.marks = Some(next.collect());
        verdict
    }
}

struct Trial<'a> {
    count: &'a Count,
    marks: Vec<Size>,
    verdict: Verdict,
}

impl Trial<'_> {
    fn judge_tasks(&mut self) {
        let mut by_container = BTreeMap::<_, Vec<usize>>::new();
        for at in self.those(|it| it.kind.is_of_task()) {
            for writer in &self.count.spaces[at].writers {
                by_container.entry(writer).or_default().push(at);
            }
        }
        for (container, &most) in &self.count.task_limits {
            let own = by_container.remove(container).unwrap_or_default();
            let used = own.iter().map(|at| self.bytes(*at)).sum();
            if let Some(largest) = own.into_iter().max_by_key(|at| self.bytes(*at))
                && used > most
            {
                self.blame(largest, Cause::TaskLimit { used, most });
            }
        }
    }

    fn judge_volumes(&mut self) {
        for (at, space) in self.count.spaces.iter().enumerate() {
            let used = space.size.bytes;
            let Some(most) = space.bytes_max.filter(|most| used > *most) else { continue };
            self.verdict.full.insert(at);
            if self.growth(at, BYTES) >= GROWTH_MIN.bytes {
                self.blame(at, Cause::VolumeSize { used, most });
            }
        }
    }

    fn judge_quotas(&mut self) {
        for (namespace, &Quota { most, elsewhere }) in &self.count.quotas {
            let own = self.those(|it| it.namespace.as_ref() == Some(namespace));
            let used = own.iter().fold(elsewhere, |sum, at| sum.saturating_add(self.bytes(*at)));
            if used > most {
                for (at, growth) in self.fastest(&own, BYTES) {
                    self.blame(at, Cause::Quota { used, most, growth });
                }
                self.verdict.full.extend(own);
            }
        }
    }

    /// Acts on a short disk each time that half of its free space has gone, and returns whether that was now.
    fn judge_disk(&mut self, device: u64, disk: &Disk, mark: Size) -> bool {
        if !disk.is_short() {
            return false;
        }
        let (own, mut is_settled) = (self.those(|it| it.device == device), false);
        let of_space: fn(u64, u64) -> Cause = |free, growth| Cause::Space { free, growth };
        let of_inodes: fn(u64, u64) -> Cause = |free, growth| Cause::Inodes { free, growth };
        for (unit, cause) in [(BYTES, of_space), (INODES, of_inodes)] {
            let free = unit(disk.free);
            let lost = unit(mark).saturating_sub(free);
            if !disk.lacks(unit) || lost < free.max(unit(GROWTH_MIN)) {
                continue;
            }
            is_settled = true;
            // Otherwise something else fills the disk, and ending a task wouldn't stop that.
            if own.iter().map(|at| self.growth(*at, unit)).sum::<u64>() >= lost / 2 {
                for (at, growth) in self.fastest(&own, unit) {
                    self.blame(at, cause(free, growth));
                }
            }
        }
        self.verdict.full.extend(own);
        is_settled
    }

    /// The directory that has grown most, and those with at least half its growth, such as other instances of its app.
    fn fastest(&self, among: &[usize], unit: Unit) -> Vec<(usize, u64)> {
        let mut all = Vec::from_iter(among.iter().map(|at| (*at, self.growth(*at, unit))));
        let most = all.iter().map(|it| it.1).max().unwrap_or(0);
        all.retain(|it| it.1 >= unit(GROWTH_MIN).max(most / 2));
        all
    }

    fn those(&self, is_meant: impl Fn(&Space) -> bool) -> Vec<usize> {
        (0..self.count.spaces.len()).filter(|at| is_meant(&self.count.spaces[*at])).collect()
    }

    fn bytes(&self, at: usize) -> u64 {
        self.count.spaces[at].size.bytes
    }

    fn growth(&self, at: usize, unit: Unit) -> u64 {
        unit(self.count.spaces[at].size).saturating_sub(unit(self.marks[at]))
    }

    fn blame(&mut self, at: usize, cause: Cause) {
        self.verdict.offences.entry(at).or_insert(cause);
    }
}

fn each(choose: fn(u64, u64) -> u64, a: Size, b: Size) -> Size {
    Size { bytes: choose(a.bytes, b.bytes), inodes: choose(a.inodes, b.inodes) }
}

#[cfg(test)]
mod tests;
