//! All that one container's command brings along, one URI after another, each noted in the `stderr` of
//! the sandbox.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meros_proto::v1::command_info::Uri;
use meros_runtime::spawn::spawn_blocking;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::archive::{self, Archive};
use super::cache::{Cache, Miss, Room};
use super::reach::Reach;
use super::rights::{self, Rights};
use super::settings::Settings;
use super::source::{Content, Sources};
use super::stages::Stages;
use super::uri::{Item, Then, is_inline, shown};
use crate::containerizer::{LaunchSpec, lay_out};

/// Archives that need much memory, a quarter of a GiB, are unpacked one after another beyond so many.
const HEAVY_MAX: usize = 4;

/// What all jobs share.
#[derive(Debug)]
pub(super) struct Tools {
    frameworks_home: Option<PathBuf>,
    sources: Sources,
    confined_sources: Sources,
    pub(super) reach: Reach,
    /// `None`: there is none, and all is fetched anew.
    pub(super) cache: Option<Cache>,
    pub(super) stages: Arc<Stages>,
    /// For archives that need much memory to be unpacked.
    heavy: Semaphore,
}

/// One container's.
struct Job<'a> {
    tools: &'a Tools,
    sandbox: &'a Path,
    rights: Rights,
    /// It shares no stage or cache with others, and follows no link.
    is_confined: bool,
    stop: CancellationToken,
}

impl Tools {
    /// The agent works in `work_dir`.
    pub(super) fn new(settings: Settings, work_dir: &Path) -> Self {
        let cache = Cache::open(settings.cache_of(work_dir), settings.cache_bytes);
        let cache = cache.inspect_err(|error| {
            warn!(error = error as &dyn std::error::Error, "nothing that is fetched can be kept");
        });
        let reach = Reach::new(settings.shared_servers);
        Self {
            frameworks_home: settings.frameworks_home,
            sources: Sources::new(settings.stall_timeout),
            confined_sources: Sources::confined(settings.stall_timeout, reach.clone()),
            reach,
            cache: cache.ok(),
            stages: Arc::default(),
            heavy: Semaphore::new(HEAVY_MAX),
        }
    }

    /// Makes the sandbox, and fetches everything into it until `stop` is cancelled.
    ///
    /// # Errors
    /// What could not be fetched, and why, for the framework.
    pub(super) async fn fetch_all(
        &self,
        spec: &LaunchSpec,
        stop: CancellationToken,
    ) -> Result<(), String> {
        let (job, mut log) = self.begin(spec, stop).await?;
        if !spec.is_confined
            && let Some(stage) = self.stages.take(spec)
        {
            let sandbox = spec.sandbox.clone();
            // If that fails, everything is fetched again.
            if job.work(move || stage.move_into(&sandbox)).await.is_ok() {
                for uri in spec.command.uris.iter().filter(|uri| !is_inline(uri)) {
                    let _ = writeln!(log, "Fetched '{}': ahead of the launch", shown(uri));
                }
                return Ok(());
            }
        }
        let container = &spec.container;
        let fetched = job.fetch_each(&spec.command.uris, log).await;
        fetched
            .map_err(|why| format!("Failed to fetch all URIs for container '{container}': {why}"))
    }

    /// The same for a stage, which takes nothing from an earlier one.
    pub(super) async fn fetch_ahead(
        &self,
        spec: &LaunchSpec,
        stop: CancellationToken,
    ) -> Result<(), String> {
        let (job, log) = self.begin(spec, stop).await?;
        let fetched = job.fetch_each(&spec.command.uris, log).await;
        fetched.map_err(|why| format!("Failed to fetch {why}"))
    }

    /// Makes the sandbox, and opens its `stderr`.
    async fn begin<'a>(
        &'a self,
        spec: &'a LaunchSpec,
        stop: CancellationToken,
    ) -> Result<(Job<'a>, File), String> {
        let rights = make_sandbox(spec.clone()).await?;
        let job = Job {
            tools: self,
            sandbox: &spec.sandbox,
            rights,
            is_confined: spec.is_confined,
            stop,
        };
        let path = spec.sandbox.join("stderr");
        let log = job.work(|| File::options().create(true).append(true).open(path)).await;
        Ok((job, log.map_err(|error| format!("open stderr in the sandbox: {error}"))?))
    }
}

/// An empty sandbox, whatever an earlier life of the agent has fetched into it; and whose it is.
async fn make_sandbox(spec: LaunchSpec) -> Result<Rights, String> {
    let made = spawn_blocking(move || {
        meros_agent_base::sandbox::paths::remove(&spec.sandbox, &spec.container)
            .map_err(|error| format!("empty the sandbox {}: {error}", spec.sandbox.display()))?;
        lay_out(&spec)
    });
    made.await.unwrap_or_else(|error| Err(error.to_string()))
}

impl Job<'_> {
    /// The error begins with the URI.
    async fn fetch_each(&self, uris: &[Uri], mut log: File) -> Result<(), String> {
        for uri in uris {
            let fetched = tokio::select! {
                fetched = self.fetch(uri) => fetched,
                () = self.stop.cancelled() => Err("it was stopped".to_owned()),
            };
            let said = match &fetched {
                Ok(_) if is_inline(uri) => continue,
                Ok(said) => format!("Fetched '{}': {said}\n", shown(uri)),
                Err(why) => format!("Failed to fetch '{}': {why}\n", shown(uri)),
            };
            // The task's last status has the error, too.
            let _ = log.write_all(said.as_bytes());
            fetched.map_err(|why| format!("{}: {why}", shown(uri)))?;
        }
        Ok(())
    }

    /// Fetches one thing; what was done.
    async fn fetch(&self, uri: &Uri) -> Result<String, String> {
        let item = Item::of(uri, self.tools.frameworks_home.as_deref())?;
        if self.is_confined {
            // An earlier archive may have left one.
            let (sandbox, name) = (self.sandbox.to_owned(), item.name.clone());
            let has_link = move || Ok(name.ancestors().any(|it| sandbox.join(it).is_symlink()));
            return match self.work(has_link).await? {
                true => Err("its output file is behind a link".to_owned()),
                false => self.fetch_directly(&item).await,
            };
        }
        if item.cache
            && let Some(cache) = &self.tools.cache
        {
            match self.cached(cache, uri, &item).await {
                Ok(room) => return self.take_from(&room, &item).await,
                Err(Miss::Failed(why)) => return Err(why),
                Err(Miss::Unkept(why)) => {
                    let done = self.fetch_directly(&item).await?;
                    return Ok(format!("{done}, past the cache: {why}"));
                }
            }
        }
        self.fetch_directly(&item).await
    }

    async fn fetch_directly(&self, item: &Item) -> Result<String, String> {
        let sources =
            if self.is_confined { &self.tools.confined_sources } else { &self.tools.sources };
        let content = sources.open(&item.source, &self.rights).await?;
        let at = self.sandbox.join(&item.name);
        let path = at.clone();
        let file = self.work(move || archive::make(&path)).await?;
        let bytes = content.save(file, &self.rights, &self.stop).await?;
        let saved = format!("{bytes} bytes in {}", item.name.display());
        let done = self.finish(item, move || File::open(at)).await?;
        Ok(done.map_or_else(|| saved.clone(), |done| format!("{saved}, {done}")))
    }

    /// The item as the cache has it, or will have it in a moment.
    async fn cached(&self, cache: &Cache, uri: &Uri, item: &Item) -> Result<Arc<Room>, Miss> {
        let user = self.rights.as_ref().map(|user| user.uid);
        let fetch = async || {
            let content = self.tools.sources.open(&item.source, &self.rights).await;
            self.keep(cache, content.map_err(Miss::Failed)?).await.map_err(Miss::Unkept)
        };
        cache.get((user, uri.value().to_owned()), fetch).await
    }

    /// Puts something into the cache.
    async fn keep(&self, cache: &Cache, content: Content) -> Result<Room, String> {
        let size = content.size.ok_or("its size isn't known beforehand")?;
        let room = cache.reserve(size).ok_or("the cache has no room for it")?;
        let file = room.create().map_err(|error| error.to_string())?;
        match content.save(file, &None, &self.stop).await? {
            saved if saved == room.bytes() => Ok(room),
            // A file may be written to while it is copied.
            saved => Err(format!("it had {saved} bytes and not {size}")),
        }
    }

    /// Puts what the cache has into the sandbox: the contents of an archive, or a copy.
    async fn take_from(&self, room: &Arc<Room>, item: &Item) -> Result<String, String> {
        let held = || room.open().map_err(|error| format!("open it in the cache: {error}"));
        if item.then == Then::Extract && Archive::named(&item.name).is_some() {
            let file = held()?;
            let done = self.finish(item, move || Ok(file)).await?;
            return Ok(format!("{} from the cache", done.unwrap_or_default()));
        }
        let (file, stop) = (held()?, self.stop.clone());
        let at = self.sandbox.join(&item.name);
        let copy = at.clone();
        let bytes =
            self.work(move || archive::copy(file, &mut archive::make(&copy)?, &stop)).await?;
        self.finish(item, move || File::open(at)).await?;
        Ok(format!("{bytes} bytes in {} from the cache", item.name.display()))
    }

    /// Does what is to be done with the item once it is there; `open` gives its bytes.
    async fn finish(
        &self,
        item: &Item,
        open: impl FnOnce() -> io::Result<File> + Send + 'static,
    ) -> Result<Option<&'static str>, String> {
        let (name, sandbox, stop) = (item.name.clone(), self.sandbox.to_owned(), self.stop.clone());
        match item.then {
            Then::Nothing => Ok(None),
            Then::MakeExecutable => {
                let done = self.work(move || {
                    let file = open()?;
                    let mode = file.metadata()?.permissions().mode();
                    file.set_permissions(PermissionsExt::from_mode(mode | 0o111))
                });
                done.await.map(|()| Some("made executable"))
            }
            Then::Extract => match Archive::named(&name) {
                None => Ok(Some("and not unpacked, since it is no archive by its name")),
                Some(archive) => {
                    let opened = self.work(move || {
                        let file = open()?;
                        Ok((archive.by_content(&file)?, file))
                    });
                    let (archive, file) =
                        opened.await.map_err(|why| format!("unpack it: {why}"))?;
                    let _turn = match archive.is_heavy() {
                        true => self.tools.heavy.acquire().await.ok(),
                        false => None,
                    };
                    let done = self.work(move || archive.unpack(file, &name, &sandbox, &stop));
                    done.await.map(|()| Some("unpacked")).map_err(|why| format!("unpack it: {why}"))
                }
            },
        }
    }

    /// Does what may block, with the rights of the container's user.
    async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        rights::with(&self.rights, work).await.map_err(|error| error.to_string())
    }
}
