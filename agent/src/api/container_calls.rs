//! LAUNCH_, WAIT_, KILL_ and REMOVE_CONTAINER, their older `_NESTED_` forms, and PRUNE_IMAGES.

use http::StatusCode;
use meros_agent_base::sandbox::paths;
use meros_agent_containers::containerizer::{LaunchSpec, Nesting};
use meros_launcher::LAUNCHER_GROUP;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_proto::v1::agent::call::{LaunchContainer, Type};
use meros_proto::v1::agent::response::{self, WaitContainer, get_containers};
use meros_proto::v1::agent::{Call, Response, call};
use meros_proto::wire;
use meros_runtime::clock::Clock;
use meros_runtime::spawn::spawn_blocking;
use rustix::process::{Pid, Signal, kill_process};
use tracing::info;

use super::answer::{invalid, lacks};
use super::operator::{answer_encoding, missing, of};
use super::target::ContainerAccess;
use super::{Answer, Api, Request};
use crate::api_containers::{Record, exited, termination};

/// With an ending, an id still makes a file name.
const ID_BYTES_MAX: usize = 242;

impl Api {
    /// `None` if it is another call.
    pub(super) async fn container_call(
        &self,
        request: &Request,
        call: &mut Call,
    ) -> Result<Option<Answer>, Answer> {
        let kind = call.r#type();
        let absent = || missing(&kind.as_str_name().to_ascii_lowercase());
        let nested = |id: Option<v1::ContainerId>| {
            id.filter(|it| it.parent.is_some())
                .map(Some)
                .ok_or_else(|| missing("container_id.parent"))
        };
        let answer = match kind {
            Type::LaunchNestedContainerSession => {
                self.launch_session(
                    request,
                    &call.launch_nested_container_session.take().ok_or_else(absent)?,
                )
                .await
            }
            Type::AttachContainerOutput => {
                self.attach_output(
                    request,
                    call.attach_container_output.take().ok_or_else(absent)?.container_id,
                )
                .await
            }
            Type::AttachContainerInput => Err(Answer::text(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "Expecting 'Content-Type' of application/recordio",
            )),
            Type::LaunchContainer => {
                self.launch(request, call.launch_container.take().ok_or_else(absent)?).await
            }
            Type::LaunchNestedContainer => {
                let call::LaunchNestedContainer { container_id, command, container } =
                    call.launch_nested_container.take().ok_or_else(absent)?;
                self.launch(
                    request,
                    LaunchContainer {
                        container_id: nested(container_id)?,
                        command,
                        container,
                        ..Default::default()
                    },
                )
                .await
            }
            Type::WaitContainer => {
                self.wait(
                    request,
                    kind,
                    call.wait_container.take().ok_or_else(absent)?.container_id,
                )
                .await
            }
            Type::WaitNestedContainer => {
                self.wait(
                    request,
                    kind,
                    nested(call.wait_nested_container.take().ok_or_else(absent)?.container_id)?,
                )
                .await
            }
            Type::KillContainer => {
                let kill = call.kill_container.take().ok_or_else(absent)?;
                self.kill(request, kill.container_id, kill.signal).await
            }
            Type::KillNestedContainer => {
                let kill = call.kill_nested_container.take().ok_or_else(absent)?;
                self.kill(request, nested(kill.container_id)?, kill.signal).await
            }
            Type::RemoveContainer => {
                self.remove(request, call.remove_container.take().ok_or_else(absent)?.container_id)
                    .await
            }
            Type::RemoveNestedContainer => {
                self.remove(
                    request,
                    nested(call.remove_nested_container.take().ok_or_else(absent)?.container_id)?,
                )
                .await
            }
            Type::PruneImages => {
                self.prune(request, &call.prune_images.take().unwrap_or_default().excluded_images)
                    .await
            }
            _ => return Ok(None),
        };
        answer.map(Some)
    }

    async fn launch(&self, request: &Request, call: LaunchContainer) -> Result<Answer, Answer> {
        let (access, id) = self.access(request, call.container_id.as_ref())?;
        validate(&id, &call).map_err(invalid)?;
        let user = call.command.as_ref().and_then(|it| it.user.clone());
        let mut record = Record {
            call,
            sandbox: self.host.work_dir.join("containers").join(id.as_str()),
            user,
            end: None,
        };
        let spec = match id.parent() {
            Some(parent) => self.nest(request, access, [&parent, &id], &mut record).await?,
            None => {
                self.permit(request, Action::LaunchStandaloneContainer, record.user(), None)?;
                access.spec_of(&id, &record)?
            }
        };
        info!(container = %id, principal = ?request.caller.principal, "launch by API");
        // A task may have this id and no container yet.
        let is_new = self.target(request, access, &id).await.is_err()
            && access.launched.launch(record, spec).await.map_err(invalid)?;
        Ok(Answer::empty(if is_new { StatusCode::OK } else { StatusCode::ACCEPTED }))
    }

    /// Gives a container its parent's user and ports, and a place in its sandbox.
    async fn nest(
        &self,
        request: &Request,
        access: &ContainerAccess,
        [parent, id]: [&ContainerId; 2],
        record: &mut Record,
    ) -> Result<LaunchSpec, Answer> {
        let parent = self.target(request, access, parent).await?;
        self.permit(request, Action::LaunchNestedContainer, &parent.user, parent.role.as_deref())?;
        self.permit_user(
            request,
            Action::LaunchNestedContainerAsUser,
            &parent,
            record.user.as_deref(),
        )?;
        if parent.runtime.is_some() {
            return Err(invalid("Docker containers have no nested containers"));
        }
        record.sandbox =
            paths::nested_dir(paths::split(&parent.spec.sandbox, &parent.spec.container).0, id);
        record.user.get_or_insert(parent.user);
        let (own, parent) = (access.spec_of(id, record)?, parent.spec);
        Ok(LaunchSpec {
            nesting: Nesting::Child { parent_volumes: parent.volumes },
            ports: parent.ports,
            is_nested_by_api: true,
            ..own
        })
    }

    async fn wait(
        &self,
        request: &Request,
        kind: Type,
        id: Option<v1::ContainerId>,
    ) -> Result<Answer, Answer> {
        let encoding = answer_encoding(request)?;
        let response = match (self.end_of(request, id).await?, kind) {
            (end, Type::WaitContainer) => {
                Response { wait_container: Some(end), ..of(response::Type::WaitContainer) }
            }
            (WaitContainer { exit_status, state, reason, limitation, message }, _) => Response {
                wait_nested_container: Some(response::WaitNestedContainer {
                    exit_status,
                    state,
                    reason,
                    limitation,
                    message,
                }),
                ..of(response::Type::WaitNestedContainer)
            },
        };
        Ok(Answer::of(StatusCode::OK, encoding.media_type(), wire::encode(encoding, &response)))
    }

    async fn end_of(
        &self,
        request: &Request,
        id: Option<v1::ContainerId>,
    ) -> Result<WaitContainer, Answer> {
        let (access, id) = self.access(request, id.as_ref())?;
        if let Some(container) = access.launched.get(&id) {
            let action = id
                .parent()
                .map_or(Action::WaitForStandaloneContainer, |_| Action::WaitForContainer);
            self.permit(request, action, container.record.user(), None)?;
            return Ok(container.end.wait().await.clone());
        }
        // A client that was attached asks when the task is gone already.
        while let Some(session) = self.session(request, Action::WaitForContainer, &id)? {
            let end = exited(*session.exit.wait().await);
            if session.is_exec() || end.exit_status.is_some() {
                return Ok(end);
            }
        }
        let (live, target) =
            (access.containerizer.get(&id), self.target(request, access, &id).await?);
        self.permit(request, Action::WaitForContainer, &target.user, target.role.as_deref())?;
        Ok(match live {
            Some(live) => termination(live.end.wait().await),
            None => exited(access.attach(&target).await?.wait().await),
        })
    }

    async fn kill(
        &self,
        request: &Request,
        id: Option<v1::ContainerId>,
        signal: Option<i32>,
    ) -> Result<Answer, Answer> {
        let (access, id) = self.access(request, id.as_ref())?;
        let signal = Signal::from_named_raw(signal.unwrap_or(libc::SIGKILL))
            .ok_or_else(|| invalid("'signal' is not a signal"))?;
        let launched = access.launched.get(&id);
        let action = if launched.is_some() && id.parent().is_none() {
            Action::KillStandaloneContainer
        } else {
            Action::KillContainer
        };
        if let Some(session) = self.session(request, action, &id)?.filter(|it| it.is_exec()) {
            session.signal(signal);
            return Ok(Answer::empty(StatusCode::OK));
        }
        let target = self.target(request, access, &id).await?;
        self.permit(request, action, &target.user, target.role.as_deref())?;
        match (target.pid.and_then(Pid::from_raw), launched) {
            (Some(pid), _) => kill_process(pid, signal).map_err(invalid)?,
            (None, Some(container)) if !container.end.initialized() => container.destroy.cancel(),
            _ => {
                return Err(Answer::text(
                    StatusCode::NOT_FOUND,
                    format!("Container {id} is not running"),
                ));
            }
        }
        Ok(Answer::empty(StatusCode::OK))
    }

    async fn remove(
        &self,
        request: &Request,
        id: Option<v1::ContainerId>,
    ) -> Result<Answer, Answer> {
        let (access, id) = self.access(request, id.as_ref())?;
        if let Some(container) = access.launched.get(&id) {
            let action =
                id.parent().map_or(Action::RemoveStandaloneContainer, |_| Action::RemoveContainer);
            self.permit(request, action, container.record.user(), None)?;
            if !container.end.initialized() {
                return Err(failed("Container has not terminated yet"));
            }
            access.launched.remove(&id, &container).await.map_err(failed)?;
        }
        Ok(Answer::empty(StatusCode::OK))
    }

    async fn prune(&self, request: &Request, kept: &[v1::Image]) -> Result<Answer, Answer> {
        if !self.may(request, Action::PruneImages, &Object::Any) {
            return Err(lacks(Action::PruneImages, "prune images"));
        }
        if let Some(access) = &self.access {
            access.containerizer.prune_images(kept).await.map_err(failed)?;
        }
        Ok(Answer::empty(StatusCode::OK))
    }

    /// Their part of GET_CONTAINERS.
    pub(super) async fn launched_containers(
        &self,
        request: &Request,
        wanted: call::GetContainers,
    ) -> Vec<get_containers::Container> {
        let Some(access) = &self.access else { return Vec::new() };
        let mut shown = self.visible_launched(request, access);
        shown.retain(|id, _| {
            (wanted.show_standalone() || access.launched.get(&id.root()).is_none())
                && (wanted.show_nested() || id.parent().is_none())
        });
        let containerizer = access.containerizer.clone();
        let describe = move |id: ContainerId| {
            let live = containerizer.get(&id)?;
            let (pid, container_id) = (live.pid()?.unsigned_abs(), Some(id.to_proto()));
            let address = live.address().map(|it| v1::network_info::IpAddress {
                ip_address: Some(it.to_string()),
                protocol: None,
            });
            let network_infos = address
                .map(|it| v1::NetworkInfo { ip_addresses: vec![it], ..Default::default() })
                .into_iter()
                .collect();
            let status = v1::ContainerStatus {
                container_id: container_id.clone(),
                executor_pid: Some(pid),
                network_infos,
                ..Default::default()
            };
            let usage = v1::ResourceStatistics {
                timestamp: Some(Clock::start().now().wall.as_secs_f64()),
                ..containerizer.cgroups().usage(id.as_str(), pid)
            };
            Some(get_containers::Container {
                container_id,
                container_status: Some(status),
                resource_statistics: Some(usage),
                ..Default::default()
            })
        };
        spawn_blocking(|| shown.into_keys().filter_map(describe).collect())
            .await
            .unwrap_or_default()
    }
}

fn validate(id: &ContainerId, call: &LaunchContainer) -> Result<(), String> {
    let text = id.as_str();
    if text.len() > ID_BYTES_MAX
        || !text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
    {
        return Err(format!(
            "A container id has at most {ID_BYTES_MAX} letters, digits, '-' and '_'"
        ));
    }
    if text == LAUNCHER_GROUP {
        return Err(format!("The container id '{text}' is reserved"));
    }
    let variables = call.command.iter().flat_map(|it| &it.environment).flat_map(|it| &it.variables);
    if variables.into_iter().any(|it| it.secret.is_some())
        || call.resources.iter().any(|it| it.disk.is_some() || it.name() == "gpus")
    {
        return Err(
            "Secrets, GPUs and persistent volumes are not supported in this call".to_owned()
        );
    }
    if id.parent().is_none() && call.resources.is_empty() {
        return Err("A standalone container needs 'resources'".to_owned());
    }
    Ok(())
}

fn failed(why: impl ToString) -> Answer {
    Answer::text(StatusCode::INTERNAL_SERVER_ERROR, why.to_string())
}
