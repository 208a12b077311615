//! The process of `meros batch`, with the jobs of [`crate::invariants::jobs`] already stored, and
//! the user of [`crate::job_users`].

use std::time::Duration;

use meros_batch_core::{Batch, Effect, Input, Row};
use meros_proto::machine::{Core, Outputs};
use meros_service_core::{MasterEvent, ReplyTo};
use rand::RngExt;

use super::gate::{Gate, Released};
use super::subscription::Subscription;
use crate::disk::Rows;
use crate::invariants::job_runs::RunWatch;
use crate::invariants::jobs::definitions;
use crate::job_users::{last_edit, random_edit};
use crate::kernel::Kernel;
use crate::network::{Arrival, Node};
use crate::schedule::Timer;
use crate::volumes::Statuses;

pub(crate) struct JobsProcess {
    pub(crate) node: Node,
    running: Option<(Gate<Batch>, Subscription)>,
    rows: Rows,
    watch: RunWatch,
    /// Counts the moments before each commit and before each call.
    pub(crate) crash_points: u32,
    pub(crate) crash_at: Option<u32>,
}

impl JobsProcess {
    pub(crate) fn new(kernel: &Kernel, node: Node) -> Self {
        let (now, mut out, mut rows) =
            (kernel.read_clock(node), Outputs::default(), Rows::default());
        let mut core = Batch::recover("*", 0, now, []).expect("there are no rows");
        for spec in definitions(core.now()) {
            core.put_job(spec, "".into()).expect("the job is valid");
        }
        core.round(now, &mut out);
        out.records.into_iter().for_each(|(key, value)| rows.write(key, value));
        Self {
            node,
            running: None,
            rows,
            watch: RunWatch::default(),
            crash_points: 0,
            crash_at: None,
        }
    }

    pub(crate) fn core(&self) -> Option<&Batch> {
        self.running.as_ref().map(|(gate, _)| &gate.core)
    }

    pub(crate) fn start(&mut self, kernel: &mut Kernel) {
        match Batch::recover(
            "*",
            kernel.chance.random(),
            kernel.read_clock(self.node),
            self.rows.0.clone(),
        ) {
            Ok(core) => {
                let subscription = Subscription::start(
                    kernel,
                    self.node,
                    "jobs",
                    core.framework(),
                    vec!["*".into()],
                );
                self.running
                    .insert((Gate::new(self.node, core, |_| false), subscription))
                    .0
                    .schedule_turn(kernel);
                kernel.after(Duration::from_secs(1), self.node, Timer::Tick);
            }
            Err(error) => {
                kernel.report_violation("what is stored can be read again", error.to_string());
            }
        }
    }

    pub(crate) fn crash(&mut self, kernel: &mut Kernel) {
        let Some((gate, _)) = self.running.take() else { return };
        let records = gate.crash_in_transaction(kernel);
        self.commit(kernel, records);
    }

    fn commit(&mut self, kernel: &mut Kernel, records: Vec<Row>) {
        let keys: Vec<_> = records.iter().map(|(key, _)| key.clone()).collect();
        records.into_iter().for_each(|(key, value)| self.rows.write(key, value));
        if let Some((invariant, how)) = self.watch.committed(&keys, &self.rows) {
            kernel.report_violation(invariant, how);
        }
    }

    fn edit_jobs(&mut self, kernel: &mut Kernel) {
        let Some((gate, _)) = &mut self.running else { return };
        let jobs = match kernel.injects_faults {
            true => random_edit(&mut kernel.chance, gate.core.now()),
            false => last_edit(&gate.core),
        };
        if jobs.is_empty() {
            return;
        }
        self.request(kernel, |batch| {
            jobs.into_iter().for_each(|job| batch.put_job(job, "".into()).expect("it is valid"));
        });
        let pause = kernel.micros(1_000..30_000_000);
        kernel.after(pause, self.node, Timer::Tick);
    }

    /// Sends a user's request, if the process runs.
    pub(crate) fn request(
        &mut self,
        kernel: &mut Kernel,
        request: impl FnOnce(&mut Batch) + Send + 'static,
    ) {
        let Some((gate, _)) = &mut self.running else { return };
        let answered = |batch: &mut Batch| {
            request(batch);
            Box::new(()) as _
        };
        gate.feed(kernel, Input::Request(ReplyTo(0), Box::new(answered)));
    }

    pub(crate) fn show_volumes(&mut self, kernel: &mut Kernel, statuses: &Statuses) {
        let Some((gate, subscription)) = &mut self.running else { return };
        for event in subscription.volumes.update(statuses, gate.is_idle()) {
            gate.feed(kernel, event.into());
        }
    }

    pub(crate) fn arrived(&mut self, kernel: &mut Kernel, arrival: Arrival) {
        self.exchange(kernel, |subscription, kernel| subscription.arrived(kernel, arrival));
    }

    pub(crate) fn timer(&mut self, kernel: &mut Kernel, timer: &Timer) {
        let Some((gate, _)) = &mut self.running else { return };
        let released = match timer {
            Timer::Turn => gate.turn(kernel),
            Timer::Wake(number) if gate.is_deadline(*number) => {
                gate.deadline_passed();
                gate.turn(kernel)
            }
            Timer::Wake(_) => None,
            Timer::Tick => return self.edit_jobs(kernel),
            Timer::Synced if kernel.process(self.node).disk_full => {
                return kernel.died.push(self.node);
            }
            Timer::Synced => {
                let synced = gate.synced();
                self.release(kernel, synced);
                self.running.as_mut().and_then(|(gate, _)| gate.go_on(kernel))
            }
            _ => {
                return self
                    .exchange(kernel, |subscription, kernel| subscription.timer(kernel, timer));
            }
        };
        self.release(kernel, released);
    }

    fn release(&mut self, kernel: &mut Kernel, released: Option<Released<Batch>>) {
        let Some(Released { records, effects }) = released else { return };
        if !records.is_empty() && !self.survives(kernel) {
            return;
        }
        self.commit(kernel, records);
        for effect in effects {
            if let Effect::Call(call) = effect
                && self.survives(kernel)
            {
                self.exchange(kernel, |subscription, kernel| subscription.call(kernel, call));
            }
        }
    }

    fn survives(&mut self, kernel: &mut Kernel) -> bool {
        self.crash_points += 1;
        if self.crash_at == Some(self.crash_points) {
            kernel.died.push(self.node);
        }
        let survives = kernel.survives_effect(self.node);
        // No later batch may reach the disk.
        self.running.take_if(|_| !survives);
        survives
    }

    fn exchange(
        &mut self,
        kernel: &mut Kernel,
        step: impl FnOnce(&mut Subscription, &mut Kernel) -> Vec<MasterEvent>,
    ) {
        if let Some((gate, subscription)) = &mut self.running {
            step(subscription, kernel)
                .into_iter()
                .for_each(|event| gate.feed(kernel, event.into()));
        }
    }
}
