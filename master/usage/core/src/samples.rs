//! The latest samples of tasks, and their sums. Memory and disk are in MiB.

/// All that the leader keeps for a task.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Sample {
    key: u64,
    pub cpus: Option<f32>,
    pub mem: f32,
    pub disk: f32,
}

const _: () = assert!(size_of::<Sample>() == 24);
/// How far from its expected place a sample is looked for first.
const NEAR: usize = 8;

impl Sample {
    /// `None` if a number can't be a measurement.
    pub fn new(key: u64, cpus: Option<f32>, mem: f32, disk: f32) -> Option<Self> {
        let is_valid = cpus.iter().chain([&mem, &disk]).all(is_amount);
        is_valid.then_some(Self { key, cpus, mem, disk })
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Allocation {
    pub cpus: f64,
    pub mem: f64,
}

/// An agent's latest samples. The leader looks up only the tasks that it knows to be on that agent.
#[derive(Debug)]
pub struct AgentReport {
    tasks: Box<[Sample]>,
    executors: Box<[(u64, Allocation)]>,
    /// CPUs and memory.
    pub host: [Option<f32>; 2],
}

impl AgentReport {
    /// Each executor has the key of one of its tasks.
    pub fn new(
        mut tasks: Vec<Sample>,
        mut executors: Vec<(u64, Allocation)>,
        host: [Option<f32>; 2],
    ) -> Self {
        tasks.sort_unstable_by_key(|it| it.key);
        executors.retain(|(_, it)| [it.cpus as f32, it.mem as f32].iter().all(is_amount));
        executors.sort_unstable_by_key(|it| it.0);
        let host = host.map(|it| it.filter(is_amount));
        // Copied, because shrinking in place may keep the larger allocation.
        Self { tasks: tasks[..].into(), executors: executors[..].into(), host }
    }

    pub fn task(&self, key: u64) -> Option<&Sample> {
        // Keys are hashes, so each is near its share of the list. A search there misses the cache less often.
        let guess = ((u128::from(key) * self.tasks.len() as u128) >> u64::BITS) as usize;
        let near = &self.tasks[guess.saturating_sub(NEAR)..self.tasks.len().min(guess + NEAR)];
        let found = near.iter().find(|it| it.key == key);
        found.or_else(|| self.tasks.get(self.tasks.binary_search_by_key(&key, |it| it.key).ok()?))
    }

    /// Zero for all but one of an executor's tasks.
    pub fn executor(&self, key: u64) -> Allocation {
        let found = self.executors.binary_search_by_key(&key, |it| it.0);
        found.map(|at| self.executors[at].1).unwrap_or_default()
    }
}

/// Small enough that no sum overflows.
fn is_amount(value: &f32) -> bool {
    (0.0..1e12).contains(value)
}

/// Adds up what running tasks use.
#[derive(Debug, Clone, Copy, Default)]
pub struct TaskSum {
    tasks: u64,
    unreported: u64,
    cpus: Option<f64>,
    mem: Option<f64>,
}

impl TaskSum {
    /// Adds a task whose agent reports. One that has just started has no sample.
    pub fn add(&mut self, sample: Option<&Sample>) {
        self.tasks += 1;
        let Some(sample) = sample else { return };
        *self.mem.get_or_insert(0.0) += f64::from(sample.mem);
        if let Some(cpus) = sample.cpus {
            *self.cpus.get_or_insert(0.0) += f64::from(cpus);
        }
    }

    /// Adds a task whose agent is silent.
    pub fn add_unreported(&mut self) {
        self.tasks += 1;
        self.unreported += 1;
    }

    /// CPUs and memory. Without more than a tenth of the tasks, a sum would look like a drop in use.
    pub fn used(&self) -> [Option<f64>; 2] {
        match self.tasks {
            0 => [Some(0.0); 2],
            tasks if self.unreported * 10 > tasks => [None; 2],
            _ => [self.cpus, self.mem],
        }
    }
}
