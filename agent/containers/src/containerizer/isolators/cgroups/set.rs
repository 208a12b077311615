//! The controllers of this host as one: what the launcher does for a container, and what they counted.

use std::{
    fs,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use meros_launcher::LAUNCHER_GROUP;
use meros_launcher::cgroups;
use meros_launcher::wire::Group;
use meros_proto::containers::Limits;
use meros_proto::v1::ResourceStatistics;
use tracing::debug;

use super::{
    controller::{Controller, Outcome, Settings, Setup},
    cpu::Cpu,
    hierarchy::{self, Hierarchy, Mount, Version},
    memory::Memory,
    on_demand::{self, OnDemand},
    processes::{self, Processes},
    sweep, systemd,
    totals::Totals,
};
use crate::containerizer::isolators::network;
use crate::containerizer::{ContainerizerConfig, WaitStatus};

/// What this host can isolate.
#[derive(Debug)]
pub struct Cgroups {
    instance: String,
    /// Holds containers' processes together. Without it there are no cgroups at all.
    processes: Option<Processes>,
    /// All others, in the order in which the launcher carries out what they ask for.
    others: Vec<Box<dyn Controller>>,
    on_demand: OnDemand,
    /// The roots of the hierarchies in which the launcher, and each task that needs it, has a group.
    mounts: Vec<PathBuf>,
    totals: Option<Totals>,
    notices: Vec<String>,
}

/// What the launcher does to isolate one container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Isolation {
    /// The first holds its processes together.
    pub groups: Vec<Group>,
    /// The files that [`Cgroups::outcome`] wants to know the contents of.
    pub reports: Vec<Vec<u8>>,
    /// The v1 memory cgroup to be watched.
    pub(crate) oom_watch: Option<Vec<u8>>,
}

/// Whose CPU and memory limits apply to a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sharing {
    Own,
    Parent,
}

/// What is left of a container's isolation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Remains {
    /// The first holds its processes together, if it has any.
    pub groups: Vec<PathBuf>,
    /// The files that [`Cgroups::outcome`] wants to know the contents of.
    pub reports: Vec<PathBuf>,
}

impl Cgroups {
    /// Looks at the host, and makes the agent's own groups where it can. Blocks.
    pub fn detect(instance: String, config: &ContainerizerConfig) -> Self {
        let mut found = Self::none(instance);
        if !rustix::process::geteuid().is_root() {
            found.notices.push(
                "not running as root: tasks are not limited in CPU and memory, and run as this \
                 user whatever user they ask for"
                    .to_owned(),
            );
        } else if !config.cgroups {
            found
                .notices
                .push("cgroups are off: tasks are not limited in CPU and memory".to_owned());
        } else {
            let mountinfo = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
            let mut mounts = hierarchy::mounts(&mountinfo);
            let placed = systemd::place(&mut mounts, &found.instance, config.flags.systemd_cgroup);
            found.notices.extend(placed.err());
            found.use_mounts(&mounts, config.cfs_quota);
        }
        found
    }

    fn none(instance: String) -> Self {
        Self {
            instance,
            processes: None,
            others: Vec::new(),
            on_demand: OnDemand::default(),
            mounts: Vec::new(),
            totals: None,
            notices: Vec::new(),
        }
    }

    fn use_mounts(&mut self, mounts: &[Mount], quota: bool) {
        let instance = self.instance.clone();
        let setup = Setup { mounts, instance: &instance, quota };
        match Processes::detect(&setup) {
            Ok(processes) => self.processes = Some(processes),
            Err(notice) => return self.notices.push(notice),
        }
        self.add(Cpu::detect(&setup));
        self.add(Memory::detect(&setup));
        let mut limiting = self.others.iter().filter_map(|it| it.hierarchy());
        match limiting.find(|it| it.version == Version::V2).map(|it| Totals::start(it, &instance)) {
            Some(Err(error)) => {
                self.notices.push(format!("{error}: the memory of tasks is not protected"));
            }
            started => self.totals = started.and_then(Result::ok),
        }
        self.on_demand = OnDemand::detect(mounts, &instance);
        let used: Vec<PathBuf> = self.hierarchies().map(|it| it.root.clone()).collect();
        for mount in used.into_iter().chain(hierarchy::service_manager(mounts)) {
            if !self.mounts.contains(&mount) {
                self.mounts.push(mount);
            }
        }
    }

    fn add<I: Controller + 'static>(&mut self, detected: Result<I, String>) {
        match detected {
            Ok(controller) => self.others.push(Box::new(controller)),
            Err(notice) => self.notices.push(notice),
        }
    }

    fn all(&self) -> impl Iterator<Item = &dyn Controller> {
        let processes = self.processes.iter().map(|it| it as &dyn Controller);
        processes.chain(self.others.iter().map(|it| &**it))
    }

    fn hierarchies(&self) -> impl Iterator<Item = &Hierarchy> {
        self.all().filter_map(Controller::hierarchy).chain(self.on_demand.0.values())
    }

    /// Names the agent whose tasks these are for.
    pub fn instance(&self) -> &str {
        &self.instance
    }

    /// One line for each thing that can't be isolated.
    pub(crate) fn notices(&self) -> &[String] {
        &self.notices
    }

    /// Where the launcher is to have a group of its own.
    pub fn mounts(&self) -> &[PathBuf] {
        &self.mounts
    }

    /// Lays out what the launcher does for a container. Nothing is made yet.
    ///
    /// A container nested in a task's has groups below the task's, which limit both together.
    pub(crate) fn isolate(&self, container: &str, limits: &Limits, sharing: Sharing) -> Isolation {
        let is_nested = sharing == Sharing::Parent;
        let mut isolation = Isolation::default();
        for controller in self.all() {
            let (Some(hierarchy), Some(settings)) =
                (controller.hierarchy(), controller.settings(limits))
            else {
                continue;
            };
            let dir = self.group_dir(hierarchy, container);
            isolation.add(&dir, if is_nested { Vec::new() } else { settings });
            // What the kernel killed for the memory of both is counted in the group itself in v1, above in v2.
            let counted = match is_nested && hierarchy.version == Version::V2 {
                true => self.group_dir(hierarchy, container.split('.').next().unwrap_or_default()),
                false => dir.clone(),
            };
            let reports = controller.reports().iter().map(|file| bytes_of(&counted.join(file)));
            isolation.reports.extend(reports);
            if controller.watches_memory() && !is_nested {
                isolation.oom_watch = Some(bytes_of(&dir));
            }
        }
        if container.contains('.') {
            for hierarchy in self.on_demand.0.values() {
                let top = self.top(hierarchy);
                let dir = on_demand::directory(&top, container);
                if dir.parent() != Some(&top) {
                    isolation.add(&dir, Vec::new());
                }
            }
        }
        isolation
    }

    /// The version of a controller's hierarchy, if the agent can use it.
    pub fn version(&self, controller: &str) -> Option<Version> {
        self.on_demand.0.get(controller).map(|hierarchy| hierarchy.version)
    }

    /// The container's cgroup in the v2 tree, if it gets one.
    pub(crate) fn unified(&self, container: &str) -> Option<PathBuf> {
        let Processes(hierarchy) = self.processes.as_ref()?;
        (hierarchy.version == Version::V2).then(|| self.group_dir(hierarchy, container))
    }

    /// The cgroup that holds all processes of a container.
    pub(crate) fn holding(&self, container: &str) -> Option<PathBuf> {
        self.processes.as_ref().map(|Processes(hierarchy)| self.group_dir(hierarchy, container))
    }

    /// The cgroups in which a process can be frozen, v1's first. Blocks.
    pub(crate) fn of_process(pid: i32) -> Vec<PathBuf> {
        let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
        hierarchy::freezers(&read("/proc/self/mountinfo"), &read(&format!("/proc/{pid}/cgroup")))
    }

    /// Adds settings of a controller. Blocks.
    ///
    /// # Errors
    /// For the user.
    pub fn limit(
        &self,
        isolation: &mut Isolation,
        container: &str,
        controller: &str,
        settings: Settings,
    ) -> Result<(), String> {
        let hierarchy =
            self.on_demand.0.get(controller).ok_or_else(|| {
                format!("this agent can't use the cgroup controller {controller}")
            })?;
        let top = self.top(hierarchy);
        let dir = on_demand::directory(&top, container);
        on_demand::enable(hierarchy, &top, &dir, controller)
            .map_err(|error| format!("enable the cgroup controller {controller}: {error}"))?;
        isolation.add(&dir, settings);
        Ok(())
    }

    /// The cgroups with a container's CPU and memory limits, each with the mount point of its hierarchy.
    pub(crate) fn with_limits<'a>(
        &'a self,
        isolation: &'a Isolation,
    ) -> impl Iterator<Item = (&'a Path, &'a Path)> {
        isolation.groups.iter().filter_map(|group| {
            let dir = cgroups::path(&group.dir);
            let mut hierarchies = self.others.iter().filter_map(|it| it.hierarchy());
            Some((dir, &*hierarchies.find(|it| dir.starts_with(&it.mount))?.mount))
        })
    }

    /// Gives a running container other limits.
    pub fn resize(&self, container: &str, limits: &Limits) {
        for controller in self.all() {
            let (Some(hierarchy), Some(settings)) =
                (controller.hierarchy(), controller.settings(limits))
            else {
                continue;
            };
            let dir = self.group_dir(hierarchy, container);
            for (file, contents) in settings {
                let file = dir.join(file);
                if controller.only_raises(&file) && !is_higher(&file, &contents) {
                    continue;
                }
                if let Err(error) = cgroups::write(&file, contents.as_bytes()) {
                    // It may have ended meanwhile.
                    debug!(error = &error as &dyn std::error::Error, file = %file.display(), "not resized");
                }
            }
        }
    }

    /// Takes note that a container was started, found, resized or removed.
    pub fn changed(&self) {
        self.totals.iter().for_each(Totals::changed);
    }

    /// What the files of [`Isolation::reports`] say of a container that ended so.
    pub fn outcome(&self, status: WaitStatus, reports: &[Vec<u8>]) -> Outcome {
        // Those of memory come first, for containers that it limits.
        let reporting = self.all().find(|it| !it.reports().is_empty() && !reports.is_empty());
        let cpu_micros = reports.iter().find_map(|it| super::cpu::micros_in(it));
        Outcome {
            cpu_micros,
            ..reporting.map_or_else(Outcome::default, |it| it.outcome(status, reports))
        }
    }

    /// What a container uses at this moment, as the kernel counts it; without time and limits of the agent's making.
    /// What isn't counted is left out. `pid`: the container's first process. Blocks.
    pub fn usage(&self, container: &str, pid: u32) -> ResourceStatistics {
        let mut usage = ResourceStatistics::default();
        for controller in self.all() {
            let dir = controller.hierarchy().map(|it| self.group_dir(it, container));
            controller.measure(&mut usage, &dir.unwrap_or_default(), pid);
        }
        network::measure(&mut usage, pid);
        if usage.cpus_user_time_secs.is_none() || usage.mem_rss_bytes.is_none() {
            processes::count(&mut usage, pid);
        }
        usage
    }

    /// Ends every process and removes every group that is left of this instance.
    /// Blocks until they are gone.
    ///
    /// `mark` is how the environment of each of its tasks' processes begins a variable.
    pub fn sweep(&self, mark: &[u8]) {
        sweep::sweep(&self.mounts, &self.instance, mark, &|_| false);
        sweep::remove_instance(&self.mounts, &self.instance);
    }

    /// The same, but for the launcher itself and the tasks that `is_kept` names.
    pub(crate) fn sweep_others(&self, mark: &[u8], is_kept: impl Fn(&str) -> bool) {
        let is_kept = |name: &[u8]| {
            name == LAUNCHER_GROUP.as_bytes() || std::str::from_utf8(name).is_ok_and(&is_kept)
        };
        sweep::sweep(&self.mounts, &self.instance, mark, &is_kept);
    }

    /// Removes the groups that hold the others, where they hold none.
    pub fn withdraw(&self) {
        for mount in &self.mounts {
            let launcher = cgroups::instance_dir(mount, &self.instance).join(LAUNCHER_GROUP);
            // Not while a launcher is in it.
            let _ = fs::remove_dir(launcher);
        }
        sweep::remove_instance(&self.mounts, &self.instance);
    }

    /// Whether each container has a group with all its processes.
    pub(crate) fn tracks_processes(&self) -> bool {
        self.processes.is_some()
    }

    /// The containers that have a group, with the processes in it.
    pub(crate) fn tracked(&self) -> Vec<(String, Vec<i32>)> {
        self.processes.as_ref().map(|it| it.tracked(&self.instance)).unwrap_or_default()
    }

    /// What a container was isolated with, as far as it is there: for one that others started.
    pub(crate) fn remains(&self, container: &str) -> Remains {
        let mut remains = Remains::default();
        for controller in self.all() {
            let Some(hierarchy) = controller.hierarchy() else { continue };
            let dir = self.group_dir(hierarchy, container);
            if dir.is_dir() {
                remains.reports.extend(controller.reports().iter().map(|file| dir.join(file)));
                if !remains.groups.contains(&dir) {
                    remains.groups.push(dir);
                }
            }
        }
        for hierarchy in self.on_demand.0.values() {
            let dir = on_demand::directory(&self.top(hierarchy), container);
            if dir.is_dir() && !remains.groups.contains(&dir) {
                remains.groups.push(dir);
            }
        }
        remains
    }

    fn top(&self, hierarchy: &Hierarchy) -> PathBuf {
        cgroups::instance_dir(&hierarchy.root, &self.instance)
    }

    fn group_dir(&self, hierarchy: &Hierarchy, container: &str) -> PathBuf {
        container.split('.').fold(self.top(hierarchy), |dir, name| dir.join(name))
    }
}

impl Isolation {
    /// Has its CPU time read at its end. Which group counts it depends on how the host has mounted them.
    pub(crate) fn report_cpu_time(&mut self) {
        let files = self.groups.iter().flat_map(|it| {
            ["/cpuacct.stat", "/cpu.stat"].map(|name| [&it.dir[..], name.as_bytes()].concat())
        });
        self.reports.extend(files);
    }

    /// Gives up the groups of a nested container. Returns those with its parent's processes in their place. Blocks.
    pub(crate) fn take_parents(&mut self) -> Vec<PathBuf> {
        let groups = std::mem::take(self).groups;
        let parents = groups.iter().filter_map(|group| cgroups::path(&group.dir).parent());
        let with_processes = |parent: &Path| {
            Some(parent.join(on_demand::LEAF)).filter(|it| it.is_dir()).unwrap_or(parent.into())
        };
        parents.map(with_processes).collect()
    }

    /// One group for each directory: in the v2 tree all controllers share one.
    fn add(&mut self, dir: &Path, settings: Vec<(&'static str, String)>) {
        let dir = bytes_of(dir);
        let settings = settings
            .into_iter()
            .map(|(file, contents)| (file.as_bytes().to_vec(), contents.into_bytes()));
        match self.groups.iter_mut().find(|group| group.dir == dir) {
            Some(group) => group.settings.extend(settings),
            None => self.groups.push(Group { dir, settings: settings.collect() }),
        }
    }
}

/// Whether a number is above the one in a file. `max` is no number, and above all.
fn is_higher(file: &Path, wanted: &str) -> bool {
    let number = |text: &str| text.trim().parse::<u64>().ok();
    let held = fs::read_to_string(file).ok();
    matches!((number(wanted), held.as_deref().and_then(number)), (Some(wanted), Some(held)) if wanted > held)
}

fn bytes_of(path: &Path) -> Vec<u8> {
    path.as_os_str().as_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn controllers(tracking: &str, cpu: (Version, &str), memory: (Version, &str)) -> Cgroups {
        let at = |(version, mount): (Version, &str)| Hierarchy::at(version, mount);
        Cgroups {
            processes: Some(Processes(at((Version::V2, tracking)))),
            others: vec![
                Box::new(Cpu { hierarchy: at(cpu), quota: false }),
                Box::new(Memory(at(memory))),
            ],
            ..Cgroups::none("a-1".to_owned())
        }
    }

    fn dirs(isolation: &Isolation) -> Vec<String> {
        isolation.groups.iter().map(|g| String::from_utf8_lossy(&g.dir).into_owned()).collect()
    }

    const LIMITS: Limits = Limits {
        cpus: Some(1.0),
        cpus_max: None,
        cpus_are_revocable: false,
        mem_bytes: Some(64 << 20),
        mem_soft_bytes: None,
        disk_bytes: None,
    };

    #[test]
    fn each_v1_controller_has_its_group_and_v2_one_for_all() {
        let v1 = controllers("/u", (Version::V1, "/cpu"), (Version::V1, "/mem"));
        let isolation = v1.isolate("c", &LIMITS, Sharing::Own);
        assert_eq!(dirs(&isolation), ["/u/meros/a-1/c", "/cpu/meros/a-1/c", "/mem/meros/a-1/c"]);
        assert_eq!(isolation.oom_watch.as_deref(), Some(b"/mem/meros/a-1/c".as_slice()));

        let v2 = controllers("/u", (Version::V2, "/u"), (Version::V2, "/u"));
        let isolation = v2.isolate("c", &LIMITS, Sharing::Own);
        assert_eq!(dirs(&isolation), ["/u/meros/a-1/c"]);
        assert_eq!(isolation.groups[0].settings.len(), 4);
        assert_eq!(isolation.oom_watch, None);
    }

    #[test]
    fn what_is_left_of_a_task_is_found_by_its_groups() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mount = |name: &str| dir.path().join(name).display().to_string();
        let (unified, cpu, memory) = (mount("u"), mount("cpu"), mount("mem"));
        let host = controllers(&unified, (Version::V1, &cpu), (Version::V1, &memory));
        assert_eq!((host.tracked(), host.remains("c")), (Vec::new(), Remains::default()));
        for (mount, name) in [(&unified, "launcher"), (&unified, "c"), (&memory, "c")] {
            fs::create_dir_all(Path::new(mount).join("meros/a-1").join(name)).expect("writable");
        }
        fs::write(Path::new(&unified).join("meros/a-1/c/cgroup.procs"), "7\n9\n")
            .expect("writable");
        assert_eq!(host.tracked(), [("c".to_owned(), vec![7, 9])]);
        let remains = host.remains("c");
        assert_eq!(remains.groups, [&unified, &memory].map(|m| Path::new(m).join("meros/a-1/c")));
        assert_eq!(remains.reports.len(), 3);
        assert_eq!(host.remains("d"), Remains::default());
    }

    #[test]
    fn only_the_groups_that_a_task_asks_for_are_made() {
        let host = controllers("/u", (Version::V1, "/cpu"), (Version::V1, "/mem"));
        assert_eq!(dirs(&host.isolate("c", &Limits::default(), Sharing::Own)), ["/u/meros/a-1/c"]);
        let nested = host.isolate("c.x", &LIMITS, Sharing::Parent);
        assert_eq!(dirs(&nested), ["/u/meros/a-1/c/x", "/cpu/meros/a-1/c/x", "/mem/meros/a-1/c/x"]);
        assert!(nested.groups.iter().all(|group| group.settings.is_empty()));
        assert_eq!((nested.reports.len(), nested.oom_watch), (3, None), "the watch is the task's");
        let none = Cgroups::none("a-1".to_owned());
        assert_eq!((none.tracked(), none.remains("c")), (Vec::new(), Remains::default()));
        assert_eq!(none.isolate("c", &LIMITS, Sharing::Own), Isolation::default());
        assert_eq!(none.outcome(WaitStatus::Signaled(9), &[]), Outcome::default());
    }
}
