//! Fetches a task's URIs and pulls its images before it is launched, when its framework asks for that.
//!
//! The core isn't involved, and nothing is recorded: a framework repeats its request until it has an answer.
//!
//! Such a request has no role, so Marathon itself marks those of namespaces as confined, and the master refuses
//! those of a namespace's own frameworks.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_agent_base::work_dir;
use meros_agent_containers::containerizer::{Containerizer, LaunchSpec};
use meros_agent_containers::fetcher::{Fetches, Stage};
use meros_agent_containers::runtimes::Runtimes;
use meros_namespaces::of_confined_fetch;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::v1::container_info::Type;
use meros_proto::wire::{self, Encoding};
use meros_proto::{link, v1};
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use meros_secrets::places::{self, Place};
use meros_secrets::split_grant;
use tokio_util::sync::CancellationToken;

use crate::executor::settings::CONFINED_USER;
use crate::link::{LinkHandle, Order};
use crate::prepare::secrets::SecretClient;

/// The requests that are worked on at once. Further ones are answered as unavailable.
const REQUESTS_MAX: usize = 64;
/// The share of one namespace, so that its slow registry leaves room for the others. Its further requests get no
/// answer, so that their updates wait and ask again.
const NAMESPACE_REQUESTS_MAX: usize = 16;
const DURATION_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub(crate) struct FetchAhead {
    directory: PathBuf,
    switches_user: bool,
    fetches: Fetches,
    built_in: Containerizer,
    others: Runtimes,
    secrets: Arc<SecretClient>,
    link: LinkHandle,
    /// By the ids of the framework and of the request.
    under_way: Mutex<HashMap<(String, String), UnderWay>>,
    done: CancellationToken,
}

#[derive(Debug)]
struct UnderWay {
    /// The one that confines it.
    namespace: Option<String>,
    withdrawn: CancellationToken,
}

impl FetchAhead {
    /// Removes what an earlier agent left. All work ends with `done`.
    pub(crate) fn new(
        (work_dir, switches_user): (&Path, bool),
        fetches: Fetches,
        (built_in, others): (Containerizer, Runtimes),
        secrets: Arc<SecretClient>,
        link: LinkHandle,
        done: CancellationToken,
    ) -> Arc<Self> {
        let (directory, under_way) = (work_dir.join(work_dir::FETCHED_AHEAD), Mutex::default());
        // It is tried again at the next start.
        let _ = meros_images::tree::remove(&directory);
        Arc::new(Self {
            directory,
            switches_user,
            fetches,
            built_in,
            others,
            secrets,
            link,
            under_way,
            done,
        })
    }

    /// Doesn't wait. A request that is repeated while it is worked on gets one answer. If the repetition names
    /// nothing to fetch, the work ends without one.
    pub(crate) fn start(self: &Arc<Self>, request: link::Fetch) {
        let key = (request.framework_id.clone(), request.request_id.clone());
        if request.command_info.is_empty()
            && request.container_info.is_empty()
            && let Some(earlier) = lock(&self.under_way).remove(&key)
        {
            return earlier.withdrawn.cancel();
        }
        let spec = match self.spec_of(request) {
            Ok(spec) => spec,
            Err(why) => return self.answer(key, Err(why), false),
        };
        let namespace = of_confined_fetch(&spec.command).map(str::to_owned);
        let mut under_way = lock(&self.under_way);
        if under_way.contains_key(&key) {
            return;
        }
        let of_namespace =
            under_way.values().filter(|other| namespace.is_some() && other.namespace == namespace);
        if of_namespace.count() >= NAMESPACE_REQUESTS_MAX {
            return;
        }
        if under_way.len() >= REQUESTS_MAX {
            let busy = "the agent is busy with other downloads".to_owned();
            return self.answer(key, Err(busy), true);
        }
        let (own, withdrawn) = (Arc::clone(self), self.done.child_token());
        under_way.insert(key.clone(), UnderWay { namespace, withdrawn: withdrawn.clone() });
        spawn(withdrawn.run_until_cancelled_owned(async move {
            let result = tokio::time::timeout(DURATION_MAX, own.fetch(spec)).await;
            lock(&own.under_way).remove(&key);
            let too_long = |_| Err(format!("it took more than {} s", DURATION_MAX.as_secs()));
            own.answer(key, result.unwrap_or_else(too_long), false);
        }));
    }

    async fn fetch(&self, mut spec: LaunchSpec) -> Result<(), String> {
        let (stage, stop) = (Stage::of(&spec), self.done.child_token());
        // Also ends what runs on other threads.
        let _stopping = stop.clone().drop_guard();
        // First, because one of them may be the registry's credentials.
        let has_uris = !spec.command.uris.is_empty();
        if has_uris {
            self.fetches.fetch_ahead(&spec, stop).await?;
        }
        if self.resolve_credentials(&mut spec).await?
            && let Some(info) = spec.info.as_deref()
        {
            let is_docker = info.r#type() == Type::Docker;
            match self.others.get(if is_docker { RuntimeKind::Docker } else { RuntimeKind::Mesos })
            {
                Some(runtime) if spec.is_confined => {
                    runtime.pull_confined(info, &spec.sandbox).await?;
                }
                Some(runtime) => runtime.pull(info, &spec.sandbox).await?,
                None => self.built_in.pull(&spec).await?,
            }
        }
        // A stage counts toward no quota, and belongs to no namespace.
        if has_uris && !spec.is_confined {
            self.fetches.keep(stage);
        }
        Ok(())
    }

    /// Adds their values to the references in the images of `spec`. False: the master hasn't granted one, because
    /// the request names no role. The images then wait for the launch.
    async fn resolve_credentials(&self, spec: &mut LaunchSpec) -> Result<bool, String> {
        let Some(info) = spec.info.as_deref_mut() else { return Ok(true) };
        for (place, secret) in Vec::from_iter(places::mutable::of_container(info)) {
            let (Place::Pull, Some(reference)) = (place, &secret.reference) else { continue };
            if split_grant(reference.name()).1.is_none() {
                return Ok(false);
            }
            let id = (reference.name().to_owned(), reference.key.clone());
            let (value, _) = self.secrets.get(&id, None).await?;
            secret.value = Some(v1::secret::Value { data: Some(value) });
        }
        Ok(true)
    }

    fn spec_of(&self, request: link::Fetch) -> Result<LaunchSpec, String> {
        let text = |error: wire::DecodeError| error.to_string();
        let command = wire::decode(Encoding::Protobuf, &request.command_info).map_err(text)?;
        let info = Some(&request.container_info).filter(|it| !it.is_empty());
        let info = info.map(|it| wire::decode::<v1::ContainerInfo>(Encoding::Protobuf, it));
        let name = uuid::Uuid::new_v4().to_string();
        let container = ContainerId::parse(&name).map_err(|error| error.to_string())?;
        let is_confined = of_confined_fetch(&command).is_some();
        let user = if is_confined { CONFINED_USER.to_owned() } else { request.user };
        Ok(LaunchSpec {
            info: info.transpose().map_err(text)?.map(Box::new),
            user: self.switches_user.then_some(user),
            is_confined,
            ..LaunchSpec::new(container, command, self.directory.join(name).join("files"))
        })
    }

    fn answer(&self, key: (String, String), result: Result<(), String>, unavailable: bool) {
        let ((framework_id, request_id), error) = (key, result.err());
        let fetched = link::Fetched { framework_id, request_id, error, unavailable };
        self.link.order(Order::Fetched(fetched));
    }
}
