//! A further command in a running container: a nested container with all namespaces and limits of its parent.

use std::ffi::CString;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use meros_plugin_api::container_runtime::{ExecCommand, Output, Session, SessionEnd};
use meros_proto::ids::ContainerId;
use meros_runtime::process_tree::kill_descendants;
use meros_runtime::spawn::spawn;
use rustix::fs::{Mode, OFlags};
use rustix::pipe::{PipeFlags, pipe_with};

use super::streams::{self, Stream};
use crate::containerizer::handle::Containerizer;
use crate::containerizer::isolators::{fd_path, open_terminal};
use crate::containerizer::live::LiveContainer;
use crate::containerizer::spec::{LaunchSpec, Nesting};

struct Descriptors {
    stdin: OwnedFd,
    outputs: Vec<(OwnedFd, Stream)>,
    /// The command's ends, with the flags to open them.
    theirs: [(OwnedFd, OFlags); 3],
}

impl Containerizer {
    /// `spec` describes the running container.
    pub async fn exec(
        &self,
        spec: LaunchSpec,
        command: ExecCommand,
    ) -> Result<(Session, Arc<LiveContainer>), String> {
        let parent = self.get(&spec.container).ok_or("the container is not running")?;
        let descriptors = Descriptors::open(&parent, &command)
            .map_err(|error| format!("create its input and output: {error}"))?;
        let id = spec
            .container
            .child(&format!("exec-{}", uuid::Uuid::new_v4()))
            .map_err(|error| error.to_string())?;
        let nesting = Nesting::Exec {
            command: Box::new(command),
            stdio: descriptors.paths().map(Some),
            is_session: true,
        };
        let live = self.launch_private(LaunchSpec { container: id.clone(), nesting, ..spec });
        let (session, end) = Session::open();
        spawn(self.clone().serve(id, [parent, Arc::clone(&live)], descriptors, end));
        live.started().await.map(|()| (session, live))
    }

    /// Kills a further command of a container, with all that it has started and still waits for.
    pub async fn kill_command(&self, id: ContainerId) {
        if let Some(pid) = self.get(&id).and_then(|live| live.pid()) {
            kill_descendants(pid).await;
        }
        self.kill(id, Duration::ZERO);
    }

    async fn serve(
        self,
        id: ContainerId,
        [parent, live]: [Arc<LiveContainer>; 2],
        descriptors: Descriptors,
        end: SessionEnd,
    ) {
        let Descriptors { stdin, outputs, theirs } = descriptors;
        // Until the launcher has opened them, their numbers must not be reused.
        let _ = live.started().await;
        drop(theirs);
        // Closing a terminal ends its shell, whose background jobs could then no longer be found.
        let kept_open = Vec::from_iter(outputs.iter().map(|(source, _)| source.try_clone()));
        let copy = async {
            join_all(outputs.into_iter().map(|(source, stream)| {
                streams::read_output_until(live.end.wait(), source, stream, &end.output)
            }))
            .await;
            live.end.wait().await;
        };
        tokio::select! {
            () = copy => {}
            () = end.output.closed() => {}
            _ = parent.end.wait() => {}
            never = streams::write_input(Some(stdin), end.input, end.resize) => match never {},
        }
        self.kill_command(id.clone()).await;
        drop(kept_open);
        if let Ok(exit) = live.end.wait().await {
            let _ = end.exit.send(exit.status);
        }
        self.forget(id);
    }
}

impl Descriptors {
    fn open(container: &LiveContainer, command: &ExecCommand) -> io::Result<Self> {
        let Some(size) = command.terminal else {
            // The command opens its ends anew, so they block.
            let pipe = || pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK);
            let (input, output, errors) = (pipe()?, pipe()?, pipe()?);
            // Any user of the container may open them again, as `/dev/stdout`. They have no other name.
            for end in [&input.0, &output.1, &errors.1] {
                rustix::fs::fchmod(end, Mode::from(0o666))?;
            }
            let theirs =
                [(input.0, OFlags::RDONLY), (output.1, OFlags::WRONLY), (errors.1, OFlags::WRONLY)];
            return Ok(Self {
                stdin: input.1,
                outputs: vec![(output.0, Output::Stdout), (errors.0, Output::Stderr)],
                theirs,
            });
        };
        let root = container
            .pid()
            .filter(|_| container.has_image())
            .map(|pid| PathBuf::from(format!("/proc/{pid}/root")));
        let (master, terminal) = open_terminal(root.as_deref(), size)?;
        rustix::io::ioctl_fionbio(&master, true)?;
        let theirs =
            [terminal.try_clone()?, terminal.try_clone()?, terminal].map(|it| (it, OFlags::RDWR));
        Ok(Self { stdin: master.try_clone()?, outputs: vec![(master, Output::Stdout)], theirs })
    }

    fn paths(&self) -> [(CString, u32); 3] {
        self.theirs.each_ref().map(|(descriptor, flags)| (fd_path(descriptor), flags.bits()))
    }
}
