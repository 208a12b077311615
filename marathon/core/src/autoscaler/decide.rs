//! Decides on an app's number of instances after each measurement.
//!
//! An app doesn't become idle while a gateway is silent. During an update, the number keeps the
//! waiting canaries and one old instance.

use std::sync::Arc;

use meros_autoscale::{History, Restraint, Select};
use meros_proto::spans;
use meros_proto::time::{Mono, Now};

use super::metrics::Metrics;
use super::state::Observed;
use super::{Decision, Measurement, Requests, Usage};
use crate::apps::{Autoscale, RunSpec};
use crate::health;
use crate::path_id::PathId;
use crate::state::{Marathon, Out};

impl Marathon {
    pub(crate) fn measured(&mut self, now: Now, app: &PathId, news: Measurement, out: &mut Out) {
        let Some(target) = self.root.apps.get(app).cloned() else { return };
        if let Measurement::Usage(Ok(Usage { canary: Some((revision, totals)), .. })) = &news {
            self.note_answers(&target, revision, *totals);
        }
        let Some(settings) = target.active_autoscale() else { return };
        let mut seen = self.autoscaler.observed.remove(app).unwrap_or_default();
        match news {
            Measurement::Usage(usage) => {
                let up = self.instances.of(app).filter(|it| health::is_up(it));
                let up = up.filter_map(|it| Some(it.task.as_ref()?.id.clone())).collect();
                (seen.usage, seen.warm) = (Some(usage), std::mem::replace(&mut seen.up, up));
            }
            Measurement::Query(text, result)
                if settings.query.as_ref().is_some_and(|it| it.text == text) =>
            {
                seen.result = Some(result);
            }
            // The definition has changed meanwhile.
            Measurement::Query(..) => {}
        }
        let decision = self.decide(now, &target, settings, &mut seen);
        if decision.to != decision.from {
            match decision.from.min(decision.to) {
                0 => seen.history = History::default(),
                _ => seen.history.note_change(
                    now.mono.since(Mono::default()),
                    decision.from,
                    decision.to,
                ),
            }
            self.set_number(&target, decision.to, out);
        }
        self.autoscaler.observed.insert(app.clone(), seen);
        self.autoscaler.report(app, decision);
    }

    fn decide(
        &mut self,
        now: Now,
        target: &RunSpec,
        settings: &Autoscale,
        seen: &mut Observed,
    ) -> Decision {
        let is_quiet = seen.requests() == Ok(Requests::default())
            && (settings.query.is_none() || seen.result == Some(Ok(0.0)))
            && self.may_become_idle(target, settings)
            && self.works(now, target);
        seen.quiet_since = seen.quiet_since.or(Some(now.mono)).filter(|_| is_quiet);
        let (mut to, mut reasons) = match seen.quiet_since {
            _ if target.is_idle => wake(seen),
            Some(since) if now.mono.since(since) >= settings.idle_after => {
                (0, vec![format!("no request for {}", spans::text(settings.idle_after))])
            }
            _ => self.follow_load(now, target, settings, seen),
        };
        let from = target.instances;
        if to > from
            && let Some((most, limit)) = self.limit_growth(target, to - from)
        {
            to = from + most;
            reasons.push(format!("limited by the namespace's {limit}"));
        }
        if to < from
            && let fewest = self.fewest_for_update(target, to)
            && fewest > to
        {
            to = fewest;
            reasons.push(format!("the update's step needs {fewest}"));
        }
        Decision { at: now.wall, from, to, reason: reasons.join("; ") }
    }

    /// Not during a deployment, and only if a request would start it again.
    fn may_become_idle(&self, target: &RunSpec, settings: &Autoscale) -> bool {
        let route = || self.routes.stored(self.objects.table(), &target.id);
        settings.min == 0
            && !target.is_idle
            && settings.behavior.down.select != Select::Disabled
            && self.deployments.lock_of(&target.id).is_none()
            && !self.reconciler.of(&target.id).is_unfinished()
            && route().is_some_and(|it| it.backends.iter().any(|it| it.starts_on_demand))
    }

    /// An app that doesn't work must not look idle, and the next request would wait for it in vain.
    fn works(&self, now: Now, target: &RunSpec) -> bool {
        let is_looping =
            |task| self.restarts.of(target).is_some_and(|it| it.is_looping(task, now.wall));
        let up = self.instances.of(&target.id).filter(|it| health::is_up(it));
        up.filter_map(|it| it.task.as_ref()).any(|task| !is_looping(task))
    }

    fn follow_load(
        &self,
        now: Now,
        target: &RunSpec,
        settings: &Autoscale,
        seen: &mut Observed,
    ) -> (u32, Vec<String>) {
        let (current, standby) = (target.instances, self.reconciler.of(&target.id).standby(target));
        let all = self.instances.of(&target.id).map(Arc::as_ref);
        let instances = Vec::from_iter(
            all.filter(|it| it.counts() && standby.is_none_or(|from| it.spec.version < from)),
        );
        let (counts, mut reasons) =
            Metrics { settings, current, instances: &instances, seen }.recommend();
        let (at, bounds) = (now.mono.since(Mono::default()), settings.min.max(1)..=settings.max);
        let proposal = seen.history.propose(at, current, &counts, bounds, &settings.behavior);
        reasons.extend(proposal.restraint.map(|it| match it {
            Restraint::Unknown => "none is removed while a metric is unknown".to_owned(),
            Restraint::Window(span) => {
                format!("held by the stabilisation window of {}", spans::text(span))
            }
            Restraint::Rate => "limited by the scaling policies".to_owned(),
            Restraint::Minimum if settings.min == 0 => format!(
                "the last one stops after {} without requests",
                spans::text(settings.idle_after)
            ),
            Restraint::Minimum => format!("the minimum is {}", settings.min),
            Restraint::Maximum => format!("the maximum is {}", settings.max),
        }));
        let blind = seen.requests().err().filter(|_| settings.min == 0);
        reasons.extend(blind.map(|why| format!("it can't become idle: {why}")));
        (proposal.count, reasons)
    }

    fn set_number(&mut self, target: &RunSpec, instances: u32, out: &mut Out) {
        let app = &target.id;
        let spec = Arc::new(RunSpec { instances, is_idle: instances == 0, ..target.clone() });
        Arc::make_mut(&mut self.root).apps.insert(app.clone(), Arc::clone(&spec));
        self.remember(&spec, out);
        self.reconciler.change(app, |it| it.autoscale(instances));
        self.footprints.note_shrinking(app);
        self.mark(app);
    }
}

/// The number for an idle app.
fn wake(seen: &Observed) -> (u32, Vec<String>) {
    let (count, reason) = match (seen.requests(), &seen.result) {
        (Ok(Requests { waiting: waiting @ 1.., .. }), _) => {
            (1, format!("waiting requests: {waiting}"))
        }
        (_, Some(Ok(value))) if *value > 0.0 => {
            (1, format!("the query's result is {}", *value as f32))
        }
        (Ok(_), _) => (0, "the next request starts it".to_owned()),
        (Err(why), _) => (0, format!("requests are unknown: {why}")),
    };
    (count, vec![reason])
}
