//! Gets all values of a container, and puts each where it belongs.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use meros_agent_containers::additions::{AddedFile, Additions, SecretId, Text};
use meros_agent_containers::containerizer::{Containerizer, LaunchSpec};
use meros_agent_containers::runtimes::Runtimes;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use meros_secrets::{FileOptions, Reference, split_grant};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::client::SecretClient;
use super::folder::{Access, Folder, Followed, State};
use super::follow::Follower;
use crate::prepare::hook::{Hook, Job, Target};

/// The kernel's limit for `NAME=VALUE`.
const VARIABLE_BYTES_MAX: usize = 128 << 10;
/// All values of a container together. They don't count toward its memory.
const CONTAINER_BYTES_MAX: usize = 8 << 20;
/// The files that an agent replaces in place. Each has an open request at the master.
const FOLLOWED_MAX: usize = 8_192;
/// How long a container waits for a master's answers.
const WAIT_MAX: Duration = Duration::from_secs(300);
const REQUESTS_AT_ONCE: usize = 8;

pub(crate) struct Secrets {
    folder: Folder,
    follower: Follower,
    /// `--userns-remap`.
    id_offset: Option<u32>,
    following: Mutex<HashMap<ContainerId, Vec<Following>>>,
}

/// A file that is being kept current.
struct Following {
    file: Followed,
    _task: AbortOnDropHandle<()>,
}

struct Value {
    bytes: Bytes,
    /// `None` for an inline secret.
    id: Option<SecretId>,
    file: FileOptions,
    version: Option<String>,
}

impl Secrets {
    pub(crate) fn new(
        folder: Folder,
        client: Arc<SecretClient>,
        (built_in, others): (Containerizer, Runtimes),
        id_offset: Option<u32>,
    ) -> Self {
        Self {
            folder,
            follower: Follower { client, built_in, others },
            id_offset,
            following: Mutex::default(),
        }
    }

    async fn get_all(&self, job: &Job) -> Result<Vec<Value>, String> {
        let requests = Vec::from_iter(job.secrets.iter().map(|(_, secret)| self.get(secret)));
        let (mut values, mut all, mut bytes) =
            (stream::iter(requests).buffered(REQUESTS_AT_ONCE), Vec::new(), 0);
        while let Some(value) = values.try_next().await? {
            bytes += value.bytes.len();
            if bytes > CONTAINER_BYTES_MAX {
                return Err(format!(
                    "its secrets have more than {} MiB",
                    CONTAINER_BYTES_MAX >> 20
                ));
            }
            all.push(value);
        }
        Ok(all)
    }

    async fn get(&self, secret: &v1::Secret) -> Result<Value, String> {
        let Some(written) = &secret.reference else {
            let bytes = secret.value.as_ref().and_then(|it| it.data.clone()).unwrap_or_default();
            return Ok(Value { bytes, id: None, file: FileOptions::default(), version: None });
        };
        let (text, grant) = split_grant(written.name());
        grant.ok_or("the master has not granted the secret")?;
        let (reference, client): (Reference, _) = (text.parse()?, &self.follower.client);
        let id = (written.name().to_owned(), written.key.clone());
        let (bytes, version) = match reference.store.kind().is_some()
            && reference.file.signal.is_none()
        {
            true => (client.get_fixed(&id).await?, None),
            false => client.get(&id, None).await.map(|(bytes, version)| (bytes, Some(version)))?,
        };
        Ok(Value { bytes, id: Some(id), file: reference.file, version })
    }

    fn place(
        &self,
        job: &Job,
        values: Vec<Value>,
        additions: &mut Additions,
    ) -> Result<(), String> {
        let (container, mut state, mut versions) =
            (&job.spec.container, State::default(), Vec::new());
        for (number, ((target, _), value)) in job.secrets.iter().zip(values).enumerate() {
            let text = match target {
                Target::Variable(name) => variable(name, &value.bytes)?,
                Target::Pull => String::from_utf8_lossy(&value.bytes).into_owned(),
                Target::File(path) => {
                    let access = self.access(&job.spec, value.file)?;
                    let file = self.folder.write_file(container, number, &value.bytes, access);
                    let file =
                        file.map_err(|error| format!("write the file for {path:?}: {error}"))?;
                    additions.files.push(AddedFile {
                        source: file.clone(),
                        container_path: path.clone(),
                        read_only: true,
                    });
                    if let Some((secret, signal)) = value.id.zip(value.file.signal) {
                        state.followed.push(Followed { secret, file, signal });
                        versions.push(value.version);
                    }
                    continue;
                }
            };
            state.values.extend(value.id.map(|id| (id, Text(text))));
        }
        let followed = || lock(&self.following).values().map(Vec::len).sum::<usize>();
        if !state.followed.is_empty() && followed() + state.followed.len() > FOLLOWED_MAX {
            return Err(format!("an agent replaces at most {FOLLOWED_MAX} files in place"));
        }
        if !state.values.is_empty() || !state.followed.is_empty() {
            self.folder
                .write_state(container, &state)
                .map_err(|error| format!("keep its secrets: {error}"))?;
        }
        self.take_on(container, state, versions, additions);
        Ok(())
    }

    fn take_on(
        &self,
        container: &ContainerId,
        state: State,
        versions: Vec<Option<String>>,
        additions: &mut Additions,
    ) {
        additions.values = state.values;
        let mut versions = versions.into_iter();
        let follow = |file: Followed| {
            let (follower, known) = (self.follower.clone(), versions.next().flatten());
            let task = spawn(follower.follow(container.clone(), file.clone(), known));
            Following { file, _task: AbortOnDropHandle::new(task) }
        };
        let tasks = Vec::from_iter(state.followed.into_iter().map(follow));
        if !tasks.is_empty() {
            lock(&self.following).insert(container.clone(), tasks);
        }
    }

    fn access(&self, spec: &LaunchSpec, file: FileOptions) -> Result<Access, String> {
        let info = spec.info.as_deref();
        let is_docker = info.is_some_and(|it| it.r#type() == v1::container_info::Type::Docker);
        let is_built_in = !is_docker || self.follower.others.get(RuntimeKind::Docker).is_none();
        let has_image =
            is_docker || info.iter().flat_map(|it| &it.mesos).any(|it| it.image.is_some());
        let on_host = |id: Option<u32>| match (
            self.id_offset.filter(|_| is_built_in && has_image && !spec.is_exempt_from_remapping()),
            id.unwrap_or(0),
        ) {
            (None, id) => Ok(id),
            (Some(offset), id @ ..=0xffff) => Ok(offset + id),
            (Some(_), id) => Err(format!("the container has no id {id} to give a secret to")),
        };
        let (owner, mode) = ((on_host(file.uid)?, on_host(file.gid)?), file.mode.unwrap_or(0o444));
        Ok(Access { owner, is_in_namespace: is_built_in, mode })
    }
}

impl Hook for Secrets {
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        additions: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            if job.secrets.is_empty() {
                return Ok(());
            }
            let values =
                tokio::time::timeout(WAIT_MAX, stop.run_until_cancelled(self.get_all(job))).await;
            let values = values.map_err(|_| "no master has sent its secrets in time")?;
            self.place(job, values.ok_or("it was stopped")??, additions)
        })
    }

    fn release<'a>(&'a self, container: &'a ContainerId) -> BoxFuture<'a, io::Result<()>> {
        let following = lock(&self.following).remove(container).unwrap_or_default();
        for file in following.into_iter().map(|it| it.file).filter(Followed::is_identity) {
            self.follower.client.report_end(file.secret);
        }
        Box::pin(std::future::ready(self.folder.remove(container)))
    }

    fn left(&self) -> Vec<ContainerId> {
        self.folder.containers()
    }

    fn recover(&self, container: &ContainerId, additions: &mut Additions) {
        self.take_on(
            container,
            self.folder.state(container).unwrap_or_default(),
            Vec::new(),
            additions,
        );
    }
}

fn variable(name: &str, value: &[u8]) -> Result<String, String> {
    let unfit = |why| format!("the secret for the variable {name} {why}: use a file");
    if name.len() + value.len() + 2 > VARIABLE_BYTES_MAX {
        return Err(unfit("is too large"));
    }
    let text = str::from_utf8(value).ok().filter(|it| !it.contains('\0'));
    text.map(str::to_owned).ok_or_else(|| unfit("is not text"))
}
