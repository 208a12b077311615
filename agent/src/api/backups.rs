//! `/sessions/backup`: the leader's orders for backups.
//!
//! An order names a path that root writes to, so the caller needs the rights of the cluster's admin.

use std::collections::BTreeSet;
use std::sync::Arc;

use http::{Method, StatusCode};
use meros_agent_containers::containerizer::Freezable;
use meros_agent_storage::volumes::backups::{Exec, Tasks};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::ids::ContainerId;
use meros_runtime::spawn::spawn_blocking;

use super::answer::{invalid, lacks};
use super::target::Target;
use super::transfers::ROOT;
use super::{Answer, Api, Request};

impl Api {
    pub(super) async fn backup(&self, request: &Request) -> Result<Answer, Answer> {
        if request.method != Method::POST {
            return Err(Answer::empty(StatusCode::METHOD_NOT_ALLOWED).with("allow", "POST"));
        }
        // No executor has this container.
        self.access(
            request,
            Some(&ContainerId::parse("backups").expect("it is plain").to_proto()),
        )?;
        let stored = Object::Stored { kind: "backup-destination", namespace: None, name: "" };
        for (action, object) in [
            (Action::UpdateObject, stored),
            (Action::LaunchStandaloneContainer, Object::User(ROOT)),
            (Action::ExecInContainer, Object::User(ROOT)),
        ] {
            if !self.may(request, action, &object) {
                return Err(lacks(action, "order backups"));
            }
        }
        let volumes = self.volumes.as_ref().ok_or_else(|| invalid("This agent has no volumes"))?;
        // The parser's error may quote a secret.
        let order = serde_json::from_slice(&request.body).map_err(|_| invalid("It is no order"))?;
        let work = volumes.work_on_backup(order, &self.host.hostname, self);
        let done = request.stopping.run_until_cancelled(work).await;
        match done.unwrap_or_else(|| Err("the agent is stopping".to_owned())) {
            Ok(result) => Ok(Answer::json(&result, None)),
            Err(why) => Err(Answer::text(StatusCode::CONFLICT, why)),
        }
    }

    pub(crate) async fn recover_backups(self: Arc<Self>) {
        if let Some(volumes) = &self.volumes {
            volumes.recover_backups(&*self).await;
        }
    }
}

impl Tasks for Api {
    async fn enter(&self, all: &BTreeSet<String>) -> Result<Vec<Exec>, String> {
        let access = self.access.as_ref().ok_or("this agent has no containers")?;
        let view = self.view_for(Caller::anonymous(None)).await.map_err(|_| "the agent is busy")?;
        let of_tasks = view.tasks.iter().map(|it| &it.container);
        let known = of_tasks.chain(view.executors.iter().map(|it| &it.container));
        let ids = BTreeSet::from_iter(known.filter(|it| all.contains(it.as_str())));
        let targets = ids.into_iter().filter_map(|id| self.find_in(&view, &access.settings, id));
        let way_into = |Target { spec, runtime, .. }| -> Result<Exec, String> {
            let containerizer = access.containerizer.clone();
            match (containerizer.get(&spec.container), runtime) {
                (None, Some(runtime)) => Ok(Box::new(move |command| {
                    let (runtime, container) = (Arc::clone(&runtime), spec.container.clone());
                    Box::pin(async move { runtime.exec(container, command).await })
                })),
                (Some(live), _) if spec.is_confined && !live.has_image() => {
                    Err("a container without an image can't run its commands".to_owned())
                }
                _ => Ok(Box::new(move |command| {
                    let (containerizer, spec) = (containerizer.clone(), spec.clone());
                    Box::pin(async move { Ok(containerizer.exec(spec, command).await?.0) })
                })),
            }
        };
        targets.map(way_into).collect()
    }

    async fn freezable(&self, all: &BTreeSet<String>) -> Result<Freezable, String> {
        let access = self.access.as_ref().ok_or("this agent has no containers")?;
        let view = self.view_for(Caller::anonymous(None)).await.map_err(|_| "the agent is busy")?;
        let with_process = |id: ContainerId| {
            let pid = self.find_in(&view, &access.settings, &id).and_then(|target| target.pid);
            (id, pid)
        };
        let containers =
            all.iter().flat_map(|id| ContainerId::parse(id)).map(with_process).collect();
        let containerizer = access.containerizer.clone();
        let found = spawn_blocking(move || containerizer.freezable(containers)).await;
        found.map_err(|panic| panic.to_string())?
    }
}
