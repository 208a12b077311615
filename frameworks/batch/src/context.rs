//! What the handlers of all three APIs share: access to the core, and authorisation.

use std::sync::Arc;

use http::StatusCode;
use meros_batch_core::spec::{Dialect, JobSpec};
use meros_batch_core::{Answer, Batch, Input, Job, Refusal};
use meros_plugin_api::authz::Action;
use meros_proto::error_code::ErrorCode;
use meros_proto::{docker_options, labels};
use meros_runtime::inbox::{Inbox, Refused};
use meros_service::http::{ApiError, Reply, Request};
use meros_service::json::{VALUES_FREE, WARNINGS_MAX};
use meros_service::{AwaitedClaims, PendingReplies, Term};
use serde::Deserialize;
use serde_json::Value;

use crate::config::Config;

/// The jobs that one input reads, so that a long list doesn't hold up the core.
const PAGE: usize = 500;

pub(crate) type Outcome<T = Reply> = Result<T, Failure>;

/// Why a request failed. Each API has its own response for a refusal.
#[derive(Debug)]
pub(crate) enum Failure {
    Refused(Refusal),
    Http(ApiError),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        Self::Http(error)
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Http(error) => error,
            Failure::Refused(Refusal::Invalid { path, message }) => Self::invalid(&path, message),
            Failure::Refused(Refusal::Conflict(message)) => {
                Self::Message(StatusCode::CONFLICT, message)
            }
            Failure::Refused(missing) => Self::not_found(missing.to_string()),
        }
    }
}

pub(crate) struct Api {
    pub(crate) inbox: Inbox<Input>,
    pub(crate) replies: PendingReplies<Answer>,
    pub(crate) term: Arc<Term>,
    pub(crate) config: Config,
}

/// How a body names its job.
#[derive(Default, Deserialize)]
pub(crate) struct Names {
    pub(crate) id: Option<String>,
    /// In Chronos.
    pub(crate) name: Option<String>,
}

/// One request, with access to the core.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) api: &'a Api,
    pub(crate) request: &'a Request,
}

impl Context<'_> {
    /// Runs `work` on the core's thread, and returns once its changes are durable. Nothing is rolled
    /// back, so `work` has to check before it changes anything.
    pub(crate) async fn ask<T: Send + 'static>(
        self,
        work: impl FnOnce(&mut Batch) -> Outcome<T> + Send + 'static,
    ) -> Outcome<T> {
        let work =
            |batch: &mut Batch| -> Answer { Box::new((work(batch), batch.take_awaited_claims())) };
        let answer = self.send(Box::new(work)).await?;
        let (outcome, claims): (Outcome<T>, AwaitedClaims) =
            *answer.downcast().expect("the answer is what `work` returned");
        // The job is stored, so it is no error if its claim comes later.
        self.api.term.objects.until_claimed(&claims).await;
        outcome
    }

    async fn send(
        self,
        work: Box<dyn FnOnce(&mut Batch) -> Answer + Send>,
    ) -> Result<Answer, ApiError> {
        let answer =
            self.api.replies.ask(|to| self.api.inbox.try_send(Input::Request(to, work))).await;
        answer.map_err(|refused| match refused {
            Refused::Full => ApiError::overloaded(),
            Refused::Stopped => ApiError::Named(
                StatusCode::SERVICE_UNAVAILABLE,
                ErrorCode::LeaderSilent,
                "The leader is stopping: ask again.".into(),
            ),
        })
    }

    /// The same for an authorised `action` on a job that the API `through` shows.
    pub(crate) async fn with_job<T: Send + 'static>(
        self,
        through: Dialect,
        action: Action,
        id: &str,
        work: impl FnOnce(&mut Batch, &str) -> Outcome<T> + Send + 'static,
    ) -> Outcome<T> {
        self.authorize(action, id)?;
        let id = id.to_owned();
        self.ask(move |batch| {
            job_of(batch, through, &id)?;
            work(batch, &id)
        })
        .await
    }

    /// The same for a report of an unfinished task. `work` gets the task's id.
    pub(crate) async fn with_task(
        self,
        through: Dialect,
        task: &str,
        work: impl FnOnce(&mut Batch, &str) -> Outcome<()> + Send + 'static,
    ) -> Outcome<()> {
        let (wanted, task) = (task.to_owned(), task.to_owned());
        let job = self.ask(move |batch| Ok(batch.run_of_task(&wanted)?.spec.id.clone())).await?;
        self.with_job(through, Action::UpdateRunSpec, &job, move |batch, _| work(batch, &task))
            .await
    }

    /// Takes the body `{"statusCode": N}` as the result of a task's work.
    pub(crate) async fn report_result(self, through: Dialect, task: &str) -> Outcome<()> {
        let code = self.json()?["statusCode"].as_i64().and_then(|code| i32::try_from(code).ok());
        let code =
            code.ok_or(Refusal::invalid("/statusCode", "must be a whole number; 0 is success"))?;
        self.with_task(through, task, move |batch, task| Ok(batch.report_result(task, code)?)).await
    }

    /// Reads up to `limit` jobs after the id `after`, of those that the caller may see.
    pub(crate) async fn list<T: Send + 'static>(
        self,
        through: Dialect,
        mut after: String,
        limit: usize,
        read: impl Fn(&Batch, &Job) -> T + Copy + Send + 'static,
    ) -> Outcome<Vec<T>> {
        let mut all = Vec::new();
        while all.len() < limit {
            let page: Vec<_> = self
                .ask(move |batch| {
                    let read = |job: &Job| {
                        (job.spec.id.clone(), shows(through, job).then(|| read(batch, job)))
                    };
                    Ok(batch.jobs_after(&after).take(limit.min(PAGE)).map(read).collect())
                })
                .await?;
            let Some((last, _)) = page.last() else { break };
            after = last.clone();
            let permitted =
                page.into_iter().filter(|(id, _)| self.authorize(Action::ViewRunSpec, id).is_ok());
            all.extend(permitted.filter_map(|(_, item)| item));
        }
        all.truncate(limit);
        Ok(all)
    }

    pub(crate) fn authorize(self, action: Action, id: &str) -> Result<(), ApiError> {
        self.api.term.gate.check(&self.request.caller, action, id)
    }

    /// For a request that creates or replaces a job.
    pub(crate) fn authorize_put(self, id: &str) -> Result<(), ApiError> {
        self.authorize(Action::CreateRunSpec, id).and(self.authorize(Action::UpdateRunSpec, id))
    }

    /// Warns of labels and options of Docker that may not work, after `first`.
    pub(crate) fn warn_of(self, spec: &JobSpec, first: Option<String>) {
        let path = match spec.api {
            Dialect::Native => "/task/docker/parameters",
            Dialect::Chronos => "/container/parameters",
            Dialect::Metronome => "/run/docker/parameters",
        };
        let options = spec.task.docker.iter().flat_map(|docker| &docker.parameters);
        let user = spec.task.docker.as_ref().and(spec.task.user.as_deref());
        let user = meros_placement::user_warning(user, options.clone().map(|it| &*it.key));
        let options = docker_options::warnings(options.map(|it| (&*it.key, &*it.value)));
        let image =
            spec.task.docker.iter().filter_map(|it| docker_options::image_warning(&it.image));
        let all = (first.into_iter())
            .chain(image)
            .chain(user.map(|text| format!("the task's user: {text}")))
            .chain(options.into_iter().map(|text| format!("{path}: {text}")))
            .chain(
                labels::warnings(&spec.labels, labels::Owner::Job)
                    .map(|text| format!("/labels: {text}")),
            );
        self.request.warnings.get_or_init(|| all.take(WARNINGS_MAX).collect());
    }

    /// The body. A definition is small, but may come with the history that a client has read.
    pub(crate) fn json(self) -> Result<Value, ApiError> {
        self.request.json_within(VALUES_FREE)
    }

    /// Gives the sizes that `task` leaves out the defaults of the namespace of the job `id`.
    pub(crate) fn fill_sizes(self, id: &str, task: Option<&mut Value>) {
        let rules =
            self.api.term.objects.read(|it| it.table().rules(meros_namespaces::of_name(id)));
        let Some((rules, task)) = rules.zip(task.and_then(Value::as_object_mut)) else { return };
        for (name, amount) in rules.spec.default_task {
            task.entry(name).or_insert(amount.into());
        }
    }

    /// The ids in the body, to authorize a request before the rest is read.
    pub(crate) fn names(self) -> Names {
        self.request.json_within(VALUES_FREE).unwrap_or_default()
    }

    /// A whole number in the query.
    pub(crate) fn number(self, name: &str, default: usize) -> Result<usize, ApiError> {
        let number = self.request.query.filled(name).map_or(Ok(default), str::parse);
        number.map_err(|_| {
            ApiError::bad_request(format!("{name} must be a whole number, such as 10"))
        })
    }

    pub(crate) fn unknown_route(self) -> Failure {
        let body =
            serde_json::json!({"message": "Unknown route.", "requestPath": self.request.uri});
        ApiError::Body(StatusCode::NOT_FOUND, body).into()
    }
}

/// The job `id`, if the API `through` shows it.
pub(crate) fn job_of<'a>(batch: &'a Batch, through: Dialect, id: &str) -> Outcome<&'a Job> {
    let job = Some(batch.job(id)?).filter(|job| shows(through, job));
    job.ok_or_else(|| Refusal::NoJob(id.to_owned()).into())
}

fn shows(api: Dialect, job: &Job) -> bool {
    api == Dialect::Native || api == job.spec.api
}
