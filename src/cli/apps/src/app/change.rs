//! Sends a change of apps, and waits until they are as requested.

use std::time::Duration;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::app_ids::absolute_id;
use meros_cli_shared::cluster::apps::AppState;
use meros_cli_shared::cluster::follower::{Follower, Progress};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::format::Format;
use meros_cli_tasks::priorities;
use meros_draft::json::text;
use meros_proto::spans;
use meros_sdk::http::Method;
use serde_json::Value;

use super::published::{PublishedPorts, REPORT_DELAY};

/// Arguments of all verbs that change something.
#[derive(Debug, Clone, clap::Args)]
pub struct Change {
    /// Override running deployments of the app
    #[arg(long)]
    force: bool,
    /// Don't wait until the app is as requested
    #[arg(short = 'd', long, visible_alias = "detach", value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value_t = false, hide_default_value = true, hide_possible_values = true)]
    no_wait: bool,
    #[arg(skip)]
    is_quiet: bool,
    /// `meros deploy` prints the addresses of all its apps itself, and quotes those that have failed.
    #[arg(skip)]
    pub is_of_deploy: bool,
    /// It makes the apps equal to files, and so replaces a deployment of theirs that can't go on.
    #[arg(skip)]
    pub is_of_files: bool,
    /// Fail if the app isn't as requested after this time, such as 5m. The deployment continues
    #[arg(long, value_name = "TIME", value_parser = spans::parse_typed)]
    timeout: Option<Duration>,
    /// How long all tasks must stay up before the change counts as done
    #[arg(long, value_name = "TIME", value_parser = spans::parse_typed, default_value = "2s")]
    monitor: Duration,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub cluster: Cluster,
    #[command(flatten)]
    pub format: Format,
}

/// A request that starts a deployment.
pub struct ChangeRequest<'a> {
    pub method: Method,
    pub path: String,
    pub body: Option<Value>,
    /// The absolute ids of the apps.
    pub apps: Vec<String>,
    /// Names a field of the body as the user knows it.
    pub name_field: &'a dyn Fn(&str) -> Option<String>,
}

impl ChangeRequest<'_> {
    /// A request to the path of one app.
    pub fn for_app(method: Method, id: &str, body: Option<Value>) -> Self {
        let apps = vec![absolute_id("/", id)];
        Self { method, path: super::path(id), body, apps, name_field: &|_| None }
    }
}

/// Has Marathon remove those of its own labels that a definition lacks, or each of a list. Otherwise it keeps them.
pub(super) fn replace_labels(body: &mut Value) {
    match body {
        Value::Array(definitions) => definitions.iter_mut().for_each(replace_labels),
        Value::Object(fields) => _ = fields.insert("replaceLabels".to_owned(), true.into()),
        _ => {}
    }
}

impl Change {
    /// For a command without these options.
    pub fn with_defaults(cluster: Cluster, format: Format) -> Self {
        let (timeout, monitor, confirmation) = Default::default();
        Self {
            force: false,
            no_wait: false,
            is_quiet: false,
            is_of_deploy: false,
            is_of_files: false,
            timeout,
            monitor,
            confirmation,
            cluster,
            format,
        }
    }

    /// Whether the apps run once [`Self::make`] has succeeded.
    pub fn waits(&self) -> bool {
        !self.no_wait
    }

    /// Waits in spite of `--no-wait`, if something else depends on the change.
    pub fn waiting_if(self, is_needed: bool) -> Self {
        Self { no_wait: self.no_wait && !is_needed, ..self }
    }

    pub fn detached(self) -> Self {
        Self { no_wait: true, ..self }
    }

    pub fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// Without progress, if `is_quiet`.
    pub fn quiet(self, is_quiet: bool) -> Self {
        Self { is_quiet, ..self }
    }

    pub fn is_silent(&self) -> bool {
        self.format.is_data() || self.is_quiet
    }

    pub fn is_forced(&self) -> bool {
        self.force
    }

    pub fn forced(self) -> Self {
        Self { force: true, ..self }
    }

    pub(crate) fn unforced(self) -> Self {
        Self { force: false, ..self }
    }

    /// Fails if another program has a port that these new `definitions` of the apps `ids` publish.
    pub async fn check_ports(&self, ids: &[String], definitions: &Value) -> Result<(), Failure> {
        let ports = PublishedPorts::of(&self.cluster, ids, definitions).await;
        ports.check_free(&Api::marathon(&self.cluster.marathon)).await
    }

    pub async fn make(mut self, request: ChangeRequest<'_>) -> Result<(), Failure> {
        let ChangeRequest { method, path, mut body, apps, name_field } = request;
        if path.contains("partialUpdate=false") {
            body.iter_mut().for_each(replace_labels);
        }
        let marathon = Api::marathon(&self.cluster.marathon);
        if self.is_of_files && !self.force {
            self.force = super::deployments::are_held_up(&marathon, &apps).await;
        }
        if self.force {
            super::removal::confirm_override(&marathon, self.confirmation, &apps).await?;
        }
        if let Some(body) = &body {
            priorities::warn_of_unknown(&Api::master(&self.cluster.master), body).await;
        }
        // Always sent, since DELETE defaults to true.
        let path =
            format!("{path}{}force={}", if path.contains('?') { '&' } else { '?' }, self.force);
        let is_removal = method == Method::DELETE && !path.starts_with("/v2/deployments");
        let (kept, sent) =
            (if is_removal { &[][..] } else { &apps }, body.as_ref().unwrap_or(&Value::Null));
        let ports = PublishedPorts::of(&self.cluster, kept, sent).await;
        match ports.check_free(&marathon).await {
            // The program that has the port may be about to be stopped.
            Err(failure) if self.no_wait => errln!("warning: {failure}"),
            result => result?,
        }
        let is_silent = self.is_silent();
        let shown = if is_silent { Progress::Silent } else { Progress::Shown };
        let follower = match self.no_wait {
            true => None,
            false => Some(Follower::start(&marathon, &self.cluster.master, &apps, shown).await),
        };
        // A resumed deployment is older than the live settings that were changed during its pause.
        let paused = match path.starts_with("/v2/deployments") && method == Method::POST {
            true => AppState::read(&marathon, &apps.iter().cloned().collect()).await?,
            false => Vec::new(),
        };
        let answer = marathon.deploy(method.clone(), &path, body.as_ref()).await;
        marathon.print_warnings(name_field);
        let (ref id, answer) = match answer {
            Ok(answer) => answer,
            Err(failure) => {
                let failure = failure.name_fields(name_field);
                return Err(super::collision::explain(&marathon, failure, &path, &apps).await);
            }
        };
        if self.format.is_data() {
            self.format.print(&answer);
        }
        let Some(mut follower) = follower else {
            if !is_silent {
                outln!("deployment {id} is under way");
            }
            return Ok(());
        };
        // A time limit says how long to wait.
        if self.is_of_deploy && self.timeout.is_none() {
            follower.give_up_at_crashes();
        }
        let waiting = async {
            if !follower.follow(&marathon, id).await? {
                return Ok(false);
            }
            if !is_removal {
                let versions = paused.iter().map(|it| it.status.version.as_str());
                let version = versions.fold(text(&answer["version"]), Ord::max);
                follower.verify(&marathon, version, self.monitor).await?;
            }
            if !ports.is_empty() {
                tokio::time::sleep(REPORT_DELAY.saturating_sub(self.monitor)).await;
            }
            Ok(true)
        };
        let waiting = async {
            tokio::select! {
                result = waiting => result,
                failure = ports.until_failure() => Err(failure),
            }
        };
        let limit = self.timeout.unwrap_or(Duration::MAX);
        let result = tokio::time::timeout(
            limit,
            meros_cli_shared::output::print::with_progress("deploying", waiting),
        )
        .await;
        if self.is_of_deploy && !is_silent && !matches!(result, Ok(Ok(_))) {
            super::why::quote_failed(&self.cluster, &apps, text(&answer["version"])).await;
        }
        let is_done = result.map_err(|_| {
            follower
                .giving_up(&format!("not as requested after {}", spans::text(limit)))
                .timed_out()
        })??;
        if is_done {
            let addresses = meros_cli_shared::output::print::with_progress(
                "checking ports",
                ports.verify(shown),
            )
            .await?;
            let urls = super::routed::verify(&self.cluster, kept, sent).await?;
            follower.say_done(id);
            for line in addresses.iter().chain(&urls).filter(|_| !is_silent && !self.is_of_deploy) {
                outln!("{line}");
            }
        }
        Ok(())
    }
}
