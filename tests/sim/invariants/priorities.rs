//! The demand with the highest priority that can fit starts in bounded time.
//!
//! Judged by what really runs on the hosts, and by what the users have asked for. Neither the
//! master's holds nor its explanations are consulted.

use std::time::Duration;

use crate::world::World;

/// Several times the longest task that ends by itself, and the time that a failover takes.
pub(crate) const START_WITHIN: Duration = Duration::from_secs(150);

/// An app with one instance, or a job.
#[derive(Debug, Clone)]
pub(crate) struct Workload {
    /// The ids of its tasks begin with this and a dot.
    pub(crate) name: String,
    pub(crate) cpus: f64,
    pub(crate) priority: i32,
    pub(crate) preempts: bool,
    pub(crate) kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Its budget allows no preemption.
    App,
    /// Its tasks don't end unless they are preempted.
    LongJob,
    ShortJobs,
}

impl Workload {
    /// The number of its tasks on each host.
    pub(crate) fn tasks(&self, world: &World) -> Vec<usize> {
        let prefix = format!("{}.", self.name);
        let hosts = world.agents.iter().map(|agent| agent.launcher.running());
        hosts.map(|all| all.filter(|key| key.task.as_str().starts_with(&prefix)).count()).collect()
    }

    pub(crate) fn runs(&self, world: &World) -> bool {
        self.tasks(world).iter().any(|count| *count > 0)
    }

    /// Whether a host has room for it beside the tasks that neither end nor can be preempted.
    fn can_fit(&self, world: &World, all: &[Workload]) -> bool {
        let stays = |other: &&Workload| match other.kind {
            Kind::App => true,
            Kind::LongJob => !(self.preempts && other.priority < self.priority),
            Kind::ShortJobs => false,
        };
        let staying: Vec<_> =
            all.iter().filter(stays).map(|it| (it.cpus, it.tasks(world))).collect();
        world.agents.iter().enumerate().any(|(host, agent)| {
            let used: f64 = staying.iter().map(|(cpus, tasks)| cpus * tasks[host] as f64).sum();
            agent.host.resources.cpus().as_f64() - used >= self.cpus
        })
    }
}

/// An app that waits although it can fit. Call this once nothing has changed for
/// [`START_WITHIN`] for each app that waited, so that each has had its turn as the highest.
pub(crate) fn find_starved(world: &World, all: &[Workload]) -> Option<String> {
    let waiting = all.iter().filter(|it| it.kind == Kind::App && !it.runs(world));
    let starved = waiting.filter(|it| it.can_fit(world, all)).max_by_key(|it| it.priority)?;
    Some(format!("{starved:?} can fit and doesn't run"))
}
