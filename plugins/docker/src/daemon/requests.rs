//! The requests that the runtime makes.

use std::collections::HashMap;
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::exec::{CreateExecOptions, ResizeExecOptions};
use bollard::models::{
    ContainerInspectResponse, ContainerStatsResponse, ContainerSummary, ContainerUpdateBody,
    EndpointSettings, EventMessage, ExecInspectResponse, ImageConfig, ImageInspect,
    NetworkConnectRequest,
};
use bollard::query_parameters::{
    CreateContainerOptions, CreateImageOptions, DownloadFromContainerOptions, EventsOptions,
    ImportImageOptions, InspectImageOptions, KillContainerOptions, ListContainersOptions,
    LogsOptions, RemoveContainerOptions, RemoveImageOptions, ResizeContainerTTYOptions,
    StatsOptions, StopContainerOptions, WaitContainerOptions,
};
use futures_util::stream::{self, BoxStream, StreamExt};
use futures_util::{Stream, TryStreamExt};
use meros_images::ImageName;
use meros_images::RegistryAuth;
use meros_plugin_api::container_runtime::{Output, TerminalSize};
use tokio::io::AsyncReadExt;

use super::streams::check_name;
use super::{Conversation, Daemon, Failure, Frames};
use crate::labels;
use crate::request::Request;

/// A pull may be silent for so long, while it unpacks a large layer for example.
const PULL_SILENCE_MAX: Duration = Duration::from_secs(600);
const ARCHIVE_BYTES_MAX: usize = 1 << 20;
const LOAD_PIECE_BYTES: usize = 256 << 10;

impl Daemon {
    /// Creating, starting and removing may have to wait for drivers of volumes and networks.
    pub(super) fn long_limit(&self) -> Duration {
        self.limit * 10
    }

    pub(super) async fn ping(&self) -> Result<(), Failure> {
        self.ask(self.limit, |docker| async move { docker.ping().await }).await.map(drop)
    }

    pub(crate) async fn create(&self, request: &Request) -> Result<(), Failure> {
        let options = CreateContainerOptions {
            name: Some(request.name.clone()),
            platform: request.platform.clone(),
        };
        let body = request.body.clone();
        let create = |docker: bollard::Docker| async move {
            docker.create_container(Some(options), body).await
        };
        self.ask(self.long_limit(), create).await.map(drop)
    }

    pub(crate) async fn connect_network(
        &self,
        name: &str,
        network: &str,
        endpoint: EndpointSettings,
    ) -> Result<(), Failure> {
        check_name(network)?;
        let request =
            NetworkConnectRequest { container: name.to_owned(), endpoint_config: Some(endpoint) };
        self.ask(self.long_limit(), |docker| async move {
            docker.connect_network(network, request).await
        })
        .await
    }

    pub(crate) async fn network_names(&self) -> Result<Vec<String>, Failure> {
        let all = self.ask(self.limit, |docker| async move { docker.list_networks(None).await });
        Ok(all.await?.into_iter().filter_map(|it| it.name).collect())
    }

    /// Is refused if the daemon lacks the image.
    pub(crate) async fn image_config(&self, name: &str) -> Result<ImageConfig, Failure> {
        Ok(self.inspect_image(name).await?.config.unwrap_or_default())
    }

    async fn inspect_image(&self, name: &str) -> Result<ImageInspect, Failure> {
        let options = None::<InspectImageOptions>;
        self.ask(self.limit, |docker| async move { docker.inspect_image(name, options).await })
            .await
    }

    pub(crate) async fn start(&self, name: &str) -> Result<(), Failure> {
        self.ask(
            self.long_limit(),
            |docker| async move { docker.start_container(name, None).await },
        )
        .await
        .map(drop)
    }

    pub(crate) async fn inspect(&self, name: &str) -> Result<ContainerInspectResponse, Failure> {
        self.ask(self.limit, |docker| async move { docker.inspect_container(name, None).await })
            .await
    }

    /// The beginning of a tar archive with one file of a container.
    pub(crate) async fn archive(&self, name: &str, path: &str) -> Result<Vec<u8>, Failure> {
        let options = DownloadFromContainerOptions { path: path.to_owned() };
        let download = |docker: bollard::Docker| async move {
            let mut pieces = docker.download_from_container(name, Some(options)).boxed();
            let mut archive = Vec::new();
            while archive.len() < ARCHIVE_BYTES_MAX
                && let Some(piece) = pieces.try_next().await?
            {
                archive.extend_from_slice(&piece);
            }
            Ok(archive)
        };
        self.ask(self.long_limit(), download).await
    }

    /// The diff ids of an image. Is refused if the daemon lacks it.
    pub(crate) async fn image_layers(&self, name: &str) -> Result<Vec<String>, Failure> {
        Ok(self.inspect_image(name).await?.root_fs.and_then(|it| it.layers).unwrap_or_default())
    }

    pub(crate) async fn remove_image(&self, name: &str) -> Result<(), Failure> {
        let remove = |docker: bollard::Docker| async move {
            docker.remove_image(name, None::<RemoveImageOptions>, None).await
        };
        self.ask(self.long_limit(), remove).await.map(drop)
    }

    /// Loads an archive in the format of `docker save`.
    pub(crate) async fn load(&self, archive: std::fs::File) -> Result<(), Failure> {
        let pieces = stream::try_unfold(tokio::fs::File::from_std(archive), |mut file| async {
            let mut piece = Vec::with_capacity(LOAD_PIECE_BYTES);
            let length = file.read_buf(&mut piece).await?;
            Ok((length > 0).then(|| (piece.into(), file)))
        });
        let (options, body) = (ImportImageOptions::default(), bollard::body_try_stream(pieces));
        let mut progress = self.client()?.import_image(options, body, None).boxed();
        loop {
            match tokio::time::timeout(PULL_SILENCE_MAX, progress.next()).await {
                Ok(Some(Ok(_))) => self.note_answer(),
                Ok(Some(Err(error))) => return Err(error.into()),
                Ok(None) => return Ok(()),
                Err(_) => return Err(Failure::NoAnswer("the load makes no progress".to_owned())),
            }
        }
    }

    /// All containers of an agent.
    pub(crate) async fn list(&self, instance: &str) -> Result<Vec<ContainerSummary>, Failure> {
        let label = format!("{}={instance}", labels::AGENT);
        let filters = Some(HashMap::from([("label".to_owned(), vec![label])]));
        let options =
            ListContainersOptions { all: true, filters, ..ListContainersOptions::default() };
        self.ask(
            self.long_limit(),
            |docker| async move { docker.list_containers(Some(options)).await },
        )
        .await
    }

    pub(crate) async fn kill(&self, name: &str, signal: &str) -> Result<(), Failure> {
        let options = KillContainerOptions { signal: signal.to_owned() };
        self.ask(
            self.limit,
            |docker| async move { docker.kill_container(name, Some(options)).await },
        )
        .await
    }

    /// Ends a container by its stop signal, and by SIGKILL after `grace`.
    pub(crate) async fn stop(&self, name: &str, grace: Duration) -> Result<(), Failure> {
        let seconds = i32::try_from(grace.as_secs()).unwrap_or(i32::MAX);
        let options = StopContainerOptions { signal: None, t: Some(seconds) };
        let limit = self.long_limit() + grace;
        self.ask(limit, |docker| async move { docker.stop_container(name, Some(options)).await })
            .await
            .map(drop)
    }

    /// Removes a container and the volumes that end with it, even if it runs.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), Failure> {
        let options = RemoveContainerOptions { v: true, force: true, link: false };
        self.ask(self.long_limit(), |docker| async move {
            docker.remove_container(name, Some(options)).await
        })
        .await
    }

    /// Waits for the end of a container, however long it runs.
    pub(crate) async fn wait(&self, name: &str) -> Result<i64, Failure> {
        let options = WaitContainerOptions { condition: "not-running".to_owned() };
        let mut answers = self.client()?.wait_container(name, Some(options));
        let answer = answers.next().await;
        match answer {
            Some(Ok(exit)) => Ok(exit.status_code),
            // Any status but 0 comes as an error, and an error of the daemon comes as a status.
            Some(Err(Error::DockerContainerWaitError { error, code })) if error.is_empty() => {
                Ok(code)
            }
            Some(Err(Error::DockerContainerWaitError { error, .. })) => {
                Err(Failure::NoAnswer(error))
            }
            Some(Err(error)) => Err(error.into()),
            None => Err(Failure::NoAnswer("the connection was closed".to_owned())),
        }
    }

    /// Connects to a container's first process. Output from then on is complete: the process waits for its reader.
    ///
    /// The daemon is asked whether there is a terminal if `has_terminal` doesn't say it.
    pub(crate) async fn attach(
        &self,
        name: &str,
        with_input: bool,
        has_terminal: Option<bool>,
    ) -> Result<Conversation, Failure> {
        check_name(name)?;
        let has_terminal = match has_terminal {
            Some(has_terminal) => has_terminal,
            None => self.inspect(name).await?.config.and_then(|config| config.tty) == Some(true),
        };
        let input = u8::from(with_input);
        let path = format!("/containers/{name}/attach?stream=1&stdin={input}&stdout=1&stderr=1");
        self.converse(&path, "", has_terminal).await
    }

    pub(crate) async fn resize(&self, name: &str, size: TerminalSize) -> Result<(), Failure> {
        let options = ResizeContainerTTYOptions { h: size.rows.into(), w: size.columns.into() };
        self.ask(
            self.limit,
            |docker| async move { docker.resize_container_tty(name, options).await },
        )
        .await
    }

    /// What the daemon has kept of a container's output, each piece after its time and a space.
    pub(crate) fn logs(&self, name: &str, since_secs: i32) -> Result<Frames, Failure> {
        let options = LogsOptions {
            stdout: true,
            stderr: true,
            timestamps: true,
            since: since_secs,
            tail: "all".to_owned(),
            ..LogsOptions::default()
        };
        Ok(frames(self.client()?.logs(name, Some(options))))
    }

    pub(crate) async fn stats(&self, name: &str) -> Result<ContainerStatsResponse, Failure> {
        let options = StatsOptions { stream: false, one_shot: true };
        let stats = |docker: bollard::Docker| async move {
            docker
                .stats(name, Some(options))
                .next()
                .await
                .unwrap_or(Err(Error::RequestTimeoutError))
        };
        self.ask(self.limit, stats).await
    }

    pub(crate) async fn update(
        &self,
        name: &str,
        body: ContainerUpdateBody,
    ) -> Result<(), Failure> {
        self.ask(self.limit, |docker| async move { docker.update_container(name, body).await })
            .await
    }

    /// Pulls an image, however long it takes, as long as there is progress.
    pub(crate) async fn pull(
        &self,
        image: &ImageName,
        platform: &str,
        auth: Option<&RegistryAuth>,
        mut note: impl FnMut(bollard::models::CreateImageInfo),
    ) -> Result<(), Failure> {
        let (name, reference) = image.to_pull();
        let options = CreateImageOptions {
            from_image: Some(name.to_owned()),
            tag: Some(reference.to_owned()),
            platform: platform.to_owned(),
            ..CreateImageOptions::default()
        };
        let mut docker = self.client()?;
        if let Some(auth) = auth.cloned() {
            // bollard encodes credentials with another alphabet than the daemon decodes.
            docker = docker.with_request_modifier(move |mut request| {
                if let Ok(value) = auth.as_header().parse() {
                    request.headers_mut().insert("x-registry-auth", value);
                }
                request
            });
        }
        let mut progress = docker.create_image(Some(options), None, None);
        loop {
            match tokio::time::timeout(PULL_SILENCE_MAX, progress.next()).await {
                Ok(Some(Ok(message))) => {
                    self.note_answer();
                    note(message);
                }
                Ok(Some(Err(error))) => return Err(error.into()),
                Ok(None) => return Ok(()),
                Err(_) => return Err(Failure::NoAnswer("the pull makes no progress".to_owned())),
            }
        }
    }

    pub(crate) async fn create_exec(
        &self,
        name: &str,
        options: CreateExecOptions<String>,
    ) -> Result<String, Failure> {
        let created = self
            .ask(self.limit, |docker| async move { docker.create_exec(name, options).await })
            .await?;
        Ok(created.id)
    }

    pub(crate) async fn start_exec(
        &self,
        id: &str,
        has_terminal: bool,
    ) -> Result<Conversation, Failure> {
        check_name(id)?;
        let options = serde_json::json!({"Detach": false, "Tty": has_terminal});
        self.converse(&format!("/exec/{id}/start"), &options.to_string(), has_terminal).await
    }

    pub(crate) async fn inspect_exec(&self, id: &str) -> Result<ExecInspectResponse, Failure> {
        self.ask(self.limit, |docker| async move { docker.inspect_exec(id).await }).await
    }

    pub(crate) async fn resize_exec(&self, id: &str, size: TerminalSize) -> Result<(), Failure> {
        let options = ResizeExecOptions { height: size.rows, width: size.columns };
        self.ask(self.limit, |docker| async move { docker.resize_exec(id, options).await }).await
    }

    /// Events of the daemon itself, which are few.
    pub(super) fn daemon_events(
        &self,
    ) -> Result<BoxStream<'static, Result<EventMessage, Error>>, Failure> {
        let filters = Some(HashMap::from([("type".to_owned(), vec!["daemon".to_owned()])]));
        let options = EventsOptions { filters, ..EventsOptions::default() };
        Ok(self.client()?.events(Some(options)).boxed())
    }
}

fn frames(output: impl Stream<Item = Result<LogOutput, Error>> + Send + 'static) -> Frames {
    let convert = |frame| match frame {
        LogOutput::StdErr { message } => Output::Stderr(message),
        LogOutput::StdOut { message }
        | LogOutput::StdIn { message }
        | LogOutput::Console { message } => Output::Stdout(message),
    };
    output.map_ok(convert).boxed()
}
