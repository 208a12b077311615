//! `/sessions/copy-out`, `/sessions/copy-in` and `/sessions/port`: sessions for `meros cp` and `port-forward`.
//!
//! They are authorized as a command in the container is, and take their input by ATTACH_CONTAINER_INPUT.

use std::io;
use std::sync::Arc;

use http::{Method, StatusCode};
use meros_agent_containers::transfer::{self, Direction, PortError, Process, Reach, Rights};
use meros_archive::{Links, Unpacking};
use meros_plugin_api::authz::Action;
use meros_plugin_api::container_runtime::Session;
use meros_plugin_api::daemon_access::DaemonAccess;
use meros_proto::ids::ContainerId;
use meros_runtime::http::media;
use meros_runtime::spawn::spawn_blocking;
use rustix::process::geteuid;
use tracing::{debug, info};

use super::answer::invalid;
use super::sessions::{Purpose, output_encoding};
use super::target::{ContainerAccess, Target};
use super::{Answer, Api, Request};

pub(super) const ROOT: &str = "root";

/// What a request asks for.
enum Transfer {
    Copy(Direction),
    Port(u16),
}

impl Api {
    pub(super) async fn transfer(&self, kind: &str, request: &Request) -> Result<Answer, Answer> {
        let (access, id) = self.access(request, Some(&session_id(request)?.to_proto()))?;
        let (media_type, encoding) = output_encoding(request)?;
        let transfer = Transfer::of(kind, request)?;
        let (target, open) = self.admit(request, access, id, Purpose::Transfer).await?;
        if request.query.flag("check", false) {
            return Ok(Answer::empty(StatusCode::NO_CONTENT));
        }
        let (container, principal) = (&target.spec.container, &request.caller.principal);
        let session = match transfer {
            Transfer::Copy(direction) => {
                info!(%container, ?principal, ?direction, "copy");
                self.copy(request, access, target, direction).await.map_err(unreachable)?
            }
            Transfer::Port(port) => {
                debug!(%container, ?principal, port, "forward a port");
                connect(&target, port).await?
            }
        };
        let records = open.serve(session, false, encoding).await;
        Ok(Answer::events(media_type, records).with("message-content-type", encoding.media_type()))
    }

    /// As the container's root, like `docker cp`, but only where the caller could run a command as root.
    async fn copy(
        &self,
        request: &Request,
        access: &ContainerAccess,
        target: Target,
        mut direction: Direction,
    ) -> io::Result<Session> {
        let live = access.containerizer.get(&target.spec.container);
        let is_built_in = target.runtime.is_none();
        if is_built_in && !live.as_ref().is_some_and(|it| it.has_image()) {
            let (Direction::Out { path, .. } | Direction::In(Unpacking { path, .. })) =
                &mut direction;
            *path = target.spec.sandbox.join(&*path).to_string_lossy().into_owned();
        }
        let has_users_of_image =
            live.is_some_and(|it| it.is_remapped()) || target.spec.is_exempt_from_remapping();
        let runs_as_task = is_built_in && !has_users_of_image;
        let user = target.spec.user.clone().filter(|name| runs_as_task && name != ROOT);
        let may_be_root =
            self.permit_user(request, Action::ExecAsUser, &target, Some(ROOT)).is_ok();
        let start = move || {
            let process = main_process(&target)?;
            if let Some(access) = delegate(&target, &process) {
                return match may_be_root {
                    true => transfer::copy_through(access, target.spec.container, direction),
                    false => Err(io::Error::other(
                        "its runtime copies only as root, which ACLs forbid you",
                    )),
                };
            }
            let rights = match user {
                // All of its containers' users are the agent's user, or belong to it.
                _ if !geteuid().is_root() => Rights::of_root(&process),
                Some(name) => Rights::of_user(&name, &process),
                None if may_be_root => Rights::of_root(&process),
                None => Rights::of_process(&process),
            };
            transfer::copy(&process, rights?, direction)
        };
        spawn_blocking(start).await?
    }
}

impl Transfer {
    fn of(kind: &str, request: &Request) -> Result<Self, Answer> {
        let query = &request.query;
        let path = || required(request, "path").map(str::to_owned);
        Ok(match kind {
            "copy-out" => {
                let links = if query.flag("follow", false) { Links::Follow } else { Links::Keep };
                Self::Copy(Direction::Out { path: path()?, links })
            }
            "copy-in" => Self::Copy(Direction::In(Unpacking {
                path: path()?,
                name: query.filled("name").map(str::to_owned),
                keeps_owners: query.flag("owners", false),
            })),
            _ => {
                let port = required(request, "port")?.parse().ok().filter(|port| *port > 0);
                Self::Port(port.ok_or_else(|| invalid("'port' must be from 1 to 65535"))?)
            }
        })
    }
}

async fn connect(target: &Target, port: u16) -> Result<Session, Answer> {
    let process = main_process(target).map_err(unreachable)?;
    let reach = match delegate(target, &process) {
        Some(access) => {
            let addresses = access.addresses(&target.spec.container).await;
            Reach::Outside(addresses.map_err(|why| unreachable(io::Error::other(why)))?)
        }
        None => Reach::Inside,
    };
    let connected =
        transfer::connect(process, reach, port, target.spec.ports.has(port.into())).await;
    connected.map_err(|error| {
        let status = match error {
            PortError::Foreign(_) => StatusCode::CONFLICT,
            PortError::Closed(_) | PortError::Hidden(_) | PortError::Failed(_) => {
                StatusCode::BAD_GATEWAY
            }
        };
        Answer::text(status, error.to_string())
    })
}

fn main_process(target: &Target) -> io::Result<Process> {
    let pid = target.pid.filter(|pid| *pid > 0);
    let process = Process::open(pid.ok_or_else(|| io::Error::other("it is not running"))?)?;
    if target.runtime.is_some() {
        process.check_is_in(&target.spec.container)?;
    }
    Ok(process)
}

/// The runtime's way into a container that the agent can't reach itself.
fn delegate(target: &Target, process: &Process) -> Option<Arc<dyn DaemonAccess>> {
    target.runtime.as_ref()?.access().filter(|_| !process.is_reachable())
}

/// The id that a request to open a session gives it.
pub(super) fn session_id(request: &Request) -> Result<ContainerId, Answer> {
    if request.method != Method::POST {
        let refusal = media::unexpected_method("POST", &request.method);
        return Err(Answer::text(StatusCode::METHOD_NOT_ALLOWED, refusal).with("allow", "POST"));
    }
    ContainerId::parse(required(request, "id")?).map_err(invalid)
}

pub(super) fn required<'a>(request: &'a Request, name: &str) -> Result<&'a str, Answer> {
    request.query.filled(name).ok_or_else(|| invalid(format!("Expecting '{name}' in the query")))
}

fn unreachable(error: io::Error) -> Answer {
    let why = match error.kind() {
        io::ErrorKind::PermissionDenied if !geteuid().is_root() => {
            "the agent needs root".to_owned()
        }
        _ => error.to_string(),
    };
    Answer::text(StatusCode::SERVICE_UNAVAILABLE, format!("Can't reach into the container: {why}"))
}
