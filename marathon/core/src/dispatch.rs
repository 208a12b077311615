//! Where every input goes, and what ends a batch.

use std::sync::Arc;

use meros_proto::machine::Core;
use meros_proto::time::{Mono, Now};

use crate::connection::Master;
use crate::input::{Input, MasterEvent};
use crate::output::{Answer, Effect};
use crate::path_id::PathId;
use crate::records::Record;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::volumes::state;

impl Core for Marathon {
    type Input = Input;
    type Record = Record;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, out: &mut Out) {
        if !matches!(input, Input::View { .. } | Input::ViewOfApp { .. } | Input::Space { .. }) {
            self.snapshot = None;
        }
        match input {
            Input::ResumeDeployment { reply, id } => {
                let result = self.resume_deployment(&id);
                out.effect(Effect::Reply { to: reply, answer: Answer::Changed(result) });
            }
            Input::Change { reply, force, change, .. } => {
                let result = self.change(now, &change, force, out);
                out.effect(Effect::Reply { to: reply, answer: Answer::Changed(result) });
            }
            Input::Kill { reply, targets, mode, .. } => {
                let result = self.kill_tasks(now, &targets, mode, out);
                out.effect(Effect::Reply { to: reply, answer: Answer::Killed(result) });
            }
            Input::CancelDeployment { reply, id, force, .. } => {
                let result = self.cancel_deployment(now, &id, force, out);
                out.effect(Effect::Reply { to: reply, answer: Answer::Changed(result) });
            }
            Input::ResetDelay { reply, app, .. } => {
                let result = self.reset_delay(&app);
                out.effect(Effect::Reply { to: reply, answer: Answer::DelayReset(result) });
            }
            Input::Adopt { reply, wish } => {
                let answer = Answer::Adopted(self.adopt_instance(now, wish, out));
                out.effect(Effect::Reply { to: reply, answer });
            }
            Input::Relocations { reply, agent } => {
                let answer = Answer::Relocations(self.relocations(now, &agent));
                out.effect(Effect::Reply { to: reply, answer });
            }
            Input::ViewOfApp { reply, app } => {
                let answer = Answer::View(Arc::new(self.view(now).only_with_instances_of(app)));
                out.effect(Effect::Reply { to: reply, answer });
            }
            Input::View { reply } => {
                let answer = Answer::View(self.view(now));
                out.effect(Effect::Reply { to: reply, answer });
            }
            Input::Space { reply, namespace } => {
                let answer = Answer::Space(self.space_of(&namespace));
                out.effect(Effect::Reply { to: reply, answer });
            }
            Input::Master(MasterEvent::Registered { framework, master, region }) => {
                self.registered(now, framework, Master { host: master, region }, out);
            }
            Input::Master(MasterEvent::Disconnected) => self.disconnected(now, out),
            Input::Master(MasterEvent::Extension(event)) => self.extension_event(now, event, out),
            Input::Master(MasterEvent::Objects(event)) => {
                if !self.objects.is_known() {
                    self.footprints.relieved.insert(PathId::root());
                }
                let changed = self.objects.apply(&event);
                self.secrets_changed(now, &event, &changed);
                self.namespaces_changed(&changed, out);
                self.volumes_changed(&changed);
                self.volume_facts_changed(&changed);
                state::note_objects(self, &changed);
                self.routes_changed(now, &event, &changed);
                crate::routes::closed_ports::follow(self, &changed);
            }
            Input::Master(MasterEvent::Offers(mut offers)) => {
                offers.iter_mut().for_each(|offer| self.agents.complete(&mut offer.agent));
                self.offers.extend(offers);
            }
            Input::Master(MasterEvent::Rescinded(offer)) => {
                self.offers.retain(|known| known.id != offer);
            }
            Input::Master(MasterEvent::CommandEnded(agent, result)) => {
                self.hook_ended(now, &agent, &result);
            }
            Input::Measured(app, measurement) => self.measured(now, &app, measurement, out),
            Input::RouteRefused(key, why) => self.routes.note_refusal(&key, &why),
            Input::Probed { id, outcome } => self.probed(now, id, outcome, out),
            Input::ReadinessProbed { id, outcome } => self.readiness_probed(now, id, outcome),
            Input::Master(MasterEvent::Status(update)) => self.status(now, update, out),
        }
    }

    fn round(&mut self, now: Now, out: &mut Out) {
        self.snapshot = None;
        self.kills.removed_in_round = 0;
        while let Some(timer) = self.timers.take_due(now.mono) {
            self.act_on(now, timer, out);
        }
        crate::instances::strays::review(self, out);
        self.settle(now, out);
        self.review_circles();
        self.refresh_demand(now);
        self.match_offers(now, out);
        self.admit_surveys();
        self.settle(now, out);
        self.reconciler.fetches.withdraw(out);
        self.reconciler.pulls_ahead.withdraw(now.mono, out);
        self.report_readiness(out);
        if self.connection.is_up() {
            self.keep_orders.send(&self.agents, out);
        }
        self.send_kills(now, out);
        self.answer_evictions(out);
        self.send_claims(now, out);
        self.send_routes(now, out);
        self.report_demand(now, out);
        self.revive_or_suppress(now, out);
    }

    fn deadline(&self) -> Option<Mono> {
        self.timers
            .next()
            .into_iter()
            .chain(self.demand.deadline())
            .chain(self.secrets.deadline())
            .chain(self.routes.deadline())
            .min()
    }
}

impl Marathon {
    fn act_on(&mut self, now: Now, timer: Timer, out: &mut Out) {
        match timer {
            Timer::DelayOver(app, _) | Timer::ShareHosts(app) => self.request_offers(&app),
            Timer::MissingSecret(app, _) => self.request_offers(&app),
            Timer::Claim(app) => self.mark(&app),
            Timer::Survey(app, revision) => self.survey_due(now, app, revision),
            Timer::DelayForgotten(app, config) => self.expire_delay(&app, config),
            Timer::HealthCheck(instance, at) => self.health_check_due(now, &instance, at, out),
            Timer::Readiness(instance, at) => self.readiness_due(now, &instance, at, out),
            Timer::LaunchOverdue(instance) => self.launch_overdue(now, &instance),
            Timer::Inactive(instance) => self.replace_unreachable(now, &instance, out),
            Timer::Expunge(instance) => self.give_up_unreachable(now, &instance, out),
            Timer::Home(instance) => self.home_overdue(now, &instance),
            Timer::KillRetry(task) => self.kills.retry(task),
            Timer::Reconcile => self.reconcile(now, out),
            Timer::ScaleCheck => self.check_all_apps(now),
            Timer::RefillTokens => self.refill_tokens(now),
            Timer::TokensBack => self.use_returned_tokens(),
            Timer::EndedDrains if self.connection.is_settled(now.mono) => {
                self.forget_ended_drains(now, out);
            }
            Timer::EndedDrains | Timer::Revive(_) => {}
            Timer::NoRoom(app, _)
            | Timer::Rebalance(app)
            | Timer::Successor(app)
            | Timer::Ordered(app) => {
                self.mark(&app);
            }
            Timer::Review(app) | Timer::Fetch(app, _) | Timer::Vacancy(app) => self.mark(&app),
            Timer::ReservationOverdue(instance) => self.reservation_overdue(now, &instance, out),
            Timer::ReviveAgain(role) => self.connection.demand.repeat(role),
        }
    }

    /// Compares every app that something happened to with what is wanted of it, until nothing is
    /// left to do.
    fn settle(&mut self, now: Now, out: &mut Out) {
        self.trim_crowded(out);
        self.wake_relieved();
        while let Some(app) = self.dirty.pop_first() {
            self.footprints.waiting.remove(&app);
            self.expire_vacancies(now, &app);
            if let Some(target) = self.root.apps.get(&app).cloned() {
                state::review(self, now, &target, out);
            }
            self.review(now, &app, out);
            self.remember_volumes(&app);
            self.review_writers(&app);
            self.stop_without_replacement(now, &app, out);
            self.review_balance(now, &app, out);
            self.review_serving(&app);
            self.review_secrets(now, &app, out);
            self.review_route(now, &app);
            self.review_interest(&app, out);
            if self.dirty.is_empty() {
                self.dirty = self.reconciler.take_woken();
                self.trim_crowded(out);
                self.wake_relieved();
            }
        }
        self.save_revisions(out);
    }

    /// Has all apps looked at, though nothing happened: the net under the changes.
    fn check_all_apps(&mut self, now: Now) {
        self.timers.set(Timer::ScaleCheck, now.mono + self.config.scale_check_every);
        let apps = self.root.apps.keys().chain(self.instances.by_app().keys());
        self.dirty.extend(apps.cloned());
        self.instances.all().for_each(|instance| self.keep_orders.keep(instance));
        for top in Vec::from_iter(self.footprints.each.keys().cloned()) {
            self.footprints.note_shrinking_within(top);
        }
    }
}
