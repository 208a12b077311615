//! What uses an object that is to be removed. Only the leader knows, and looks when it is asked: launches keep no index.

use futures_util::future::BoxFuture;
use meros_master_core::{Answer, Input, Task};
use meros_master_secrets::FindUser;
use meros_master_term::convert::kept;
use meros_master_term::framework_reader::Silent;
use meros_master_term::log::raft::redirect_to_leader;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::network::Network;
use meros_objects::kinds::network_pool::NetworkPool;
use meros_objects::kinds::volume::Volume;
use meros_objects::{Key, Spec};
use meros_proto::task_state::is_terminal;
use meros_proto::v1;
use meros_runtime::spawn::spawn_blocking;
use meros_secrets::{places, split_grant};
use tonic::Status;

use crate::api::Api;

impl FindUser for Api {
    fn find_user(&self, key: Key) -> BoxFuture<'_, Result<Option<String>, Status>> {
        Box::pin(find_user(self, key))
    }
}

async fn find_user(api: &Api, key: Key) -> Result<Option<String>, Status> {
    let objects = &api.objects;
    if [Network::KIND.name, NetworkPool::KIND.name].contains(&&*key.kind) {
        return crate::networks::user_of(&api.networks, key).await;
    }
    if key.kind == meros_master_volumes::DEFINED_VOLUME {
        return Ok(meros_master_volumes::find_definition(api, &key).await);
    }
    // A namespace that is being removed goes anyway: its held name stops what is left.
    let is_closed = || {
        objects
            .read(|it| it.table.rules(&key.name))
            .is_some_and(|it| it.spec.removing && !it.spec.removed)
    };
    if key.kind == Namespace::KIND.name && !is_closed() {
        let found = crate::namespaces::definition(api, &key.name).await.map_err(|Silent(name)| {
            Status::unavailable(format!(
                "the framework {name} doesn't answer, and may have apps or jobs of that name: start it first"
            ))
        })?;
        if found.is_some() {
            return Ok(found);
        }
    }
    let answer = api.ask(false, |reply| Input::View { reply }).await;
    let Ok(Answer::View(snapshot)) = answer else { return Err(redirect_to_leader(None)) };
    if let Some(agent) = snapshot.recovered_agents.first() {
        let message =
            format!("the agent {} has not reported its tasks to this leader yet", agent.id);
        return Err(Status::unavailable(message));
    }
    let objects = objects.clone();
    let search = move || {
        if key.kind == Namespace::KIND.name {
            let is_new = objects.read(|it| !it.table.has_namespace(&key.name));
            return crate::namespaces::occupant(&snapshot, &key.name, is_new);
        }
        let is_in_namespace = |task: &Task| {
            objects.read(|it| it.table.namespace_of_role(task.role.as_str()) == key.namespace)
        };
        let mut tasks = snapshot.frameworks.iter().flat_map(|it| it.tasks.iter());
        let user =
            tasks.find(|it| !is_terminal(it.state) && names(it, &key) && is_in_namespace(it));
        user.map(|task| task.id.to_string())
    };
    spawn_blocking(search).await.map_err(|it| Status::internal(it.to_string()))
}

fn names(task: &Task, key: &Key) -> bool {
    // Most tasks need not be decoded. In a reference, a dot may be a slash.
    let part = key.name.split('.').next().unwrap_or_default().as_bytes();
    let raw = task.info.unpack();
    if !raw.windows(part.len().max(1)).any(|window| window == part) {
        return false;
    }
    let info: v1::TaskInfo = kept(&raw);
    if key.kind == Volume::KIND.name {
        return meros_volumes::Reference::of_task(&info).flatten().any(|it| it.name == key.name);
    }
    places::of_task(&info).iter().filter_map(|it| it.1.reference.as_ref()).any(|reference| {
        let reference = split_grant(reference.name()).0.parse();
        reference.is_ok_and(|it| Key::of_reference(&it, &key.namespace).as_ref() == Some(key))
    })
}
