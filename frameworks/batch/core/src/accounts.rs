//! Adds what attempts have had and used to the ledger.

use meros_jobs::{Account, Ledger, Rates};

use crate::Millis;
use crate::machine::Batch;
use crate::rows::Key;
use crate::run::{Attempt, RunId, RunInfo};

impl Batch {
    /// The ledger with the attempts that haven't ended yet.
    pub fn usage(&self) -> Ledger {
        let mut ledger = self.ledger.clone();
        for (id, index) in self.tasks.values() {
            let run = &self.runs[id];
            add(
                &mut ledger,
                self.namespace_of(&run.info.spec.id),
                &run.info,
                &run.live[index],
                self.now(),
            );
        }
        ledger
    }

    /// Call this once for an attempt that ends now.
    pub(crate) fn account_for(&mut self, id: RunId, index: u32) {
        let (run, now) = (&self.runs[&id], self.now());
        let namespace = self.namespace_of(&run.info.spec.id);
        for account in add(&mut self.ledger, namespace, &run.info, &run.live[&index], now) {
            self.changes.mark(Key::Usage(account));
        }
    }
}

fn add(
    ledger: &mut Ledger,
    namespace: &str,
    run: &RunInfo,
    attempt: &Attempt,
    now: Millis,
) -> Vec<Account> {
    let Some(launched) = attempt.launched_at else { return Vec::new() };
    let (task, end) = (&run.spec.task, now.max(launched + 1));
    let used_cpus = attempt.cpu_seconds.unwrap_or(0.0) / ((end - launched) as f64 / 1e3);
    let rates = Rates { cpus: task.cpus, memory_mib: task.mem, gpus: task.gpus.into(), used_cpus };
    let user = run.submitter.as_deref().or(run.spec.owner.as_deref());
    ledger.add(namespace, user.unwrap_or_default(), (launched, end), rates)
}
