//! Removes a namespace with what it owns. It is closed first, so the command can be repeated after an interruption.

use std::time::{Duration, Instant};

use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_namespaces::Namespace;
use meros_objects::kinds;
use meros_proto::error_code::ErrorCode;
use meros_proto::v1::Resource;
use meros_proto::v1::master::response::GetAgents;
use meros_proto::v1::resource::reservation_info::Type as Reserved;
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::contents::{Addresses, Contents, counted};
use super::{change, namespaces};

/// How long its tasks may take to end.
const WAIT_MAX: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_millis(250);

pub(super) async fn remove(
    name: &str,
    confirmation: Confirmation,
    addresses: Addresses<'_>,
) -> Result<(), Failure> {
    let (cluster, batch) = addresses;
    let master = Api::master(&cluster.master);
    namespaces(cluster).get(name).await?;
    let mut contents = Contents::of(name, addresses).await?;
    contents.failures.pop().map_or(Ok(()), Err)?;
    let mut owned = contents.summary();
    for kind in kinds::ALL.iter().filter(|it| it.is_namespaced) {
        let all = Objects::new(&cluster.master, *kind, Some(name.to_owned())).all().await?;
        owned.extend(counted(all.len(), kind.name, kind.plural));
    }
    let path = format!("/objects/namespaces/{name}");
    if owned.is_empty() {
        match master.call(Method::DELETE, &path, None).await {
            Err(failure) if is_occupied(&failure) => {
                owned.push(format!("what remains ({})", failure.what()));
            }
            Err(failure) => return Err(failure),
            Ok(_) => return remove_group(&contents, name).await,
        }
    }
    let owned = owned.join(", ");
    confirmation.require(&format!(
        "this removes the namespace {name} with {owned}, and all of their data"
    ))?;
    change(cluster, name, |spec| Namespace { removing: true, ..spec }).await?;
    // Again, for what was created until then.
    let mut contents = Contents::of(name, addresses).await?;
    contents.failures.pop().map_or(Ok(()), Err)?;
    remove_group(&contents, name).await?;
    remove_jobs(&batch.api(), contents.jobs.iter().map(|job| job.id().to_owned()).collect())
        .await?;
    for id in contents.frameworks {
        master.operator_call("teardown", json!({"framework_id": {"value": id}})).await?;
    }
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        match master.call(Method::DELETE, &path, None).await {
            Err(failure) if is_occupied(&failure) && Instant::now() < deadline => {
                if failure.has_code(ErrorCode::HasReservation) {
                    release(&master, name).await?;
                }
                tokio::time::sleep(PAUSE).await;
            }
            removed => {
                return removed
                    .map(drop)
                    .map_err(|it| it.or_hint("the same command continues the removal"));
            }
        }
    }
}

/// Frees the name of a removed namespace, unless apps or jobs would then run unrestricted.
pub(super) async fn release_name(name: &str, addresses: Addresses<'_>) -> Result<(), Failure> {
    (<Namespace as meros_objects::Spec>::KIND.check_name)(name).map_err(Failure::new)?;
    let mut contents = Contents::of(name, addresses).await?;
    contents.failures.pop().map_or(Ok(()), Err)?;
    if let found @ [_, ..] = &contents.summary()[..] {
        return Err(Failure::new(format!("{name} still has {}", found.join(", ")))
            .hint("remove them first: they would run without restrictions"));
    }
    let path = format!("/objects/namespaces/{name}?removed=true");
    Api::master(&addresses.0.master).call(Method::DELETE, &path, None).await?;
    outln!("the name {name} is released");
    Ok(())
}

fn is_occupied(failure: &Failure) -> bool {
    failure.has_status(StatusCode::CONFLICT) && !failure.has_code(ErrorCode::HasOutsideMembers)
}

async fn remove_group(contents: &Contents, name: &str) -> Result<(), Failure> {
    let Some(marathon) = contents.marathon.as_ref().filter(|_| contents.has_group) else {
        return Ok(());
    };
    marathon.call(Method::DELETE, &format!("/v2/groups/{name}?force=true"), None).await.map(drop)
}

/// A parent can go only after its children.
async fn remove_jobs(batch: &Api, mut jobs: Vec<String>) -> Result<(), Failure> {
    while !jobs.is_empty() {
        let (mut refused, mut why) = (Vec::new(), None);
        for id in &jobs {
            let path = format!("/v1/batch/jobs/{}?force=true", encoded(id));
            match batch.call(Method::DELETE, &path, None).await {
                Err(failure) if !failure.has_status(StatusCode::NOT_FOUND) => {
                    refused.push(id.clone());
                    why = Some(failure);
                }
                _ => {}
            }
        }
        why.filter(|_| refused.len() == jobs.len()).map_or(Ok(()), Err)?;
        jobs = refused;
    }
    Ok(())
}

/// Destroys the volumes in the roles of `name`, and removes one level of its other reservations.
async fn release(master: &Api, name: &str) -> Result<(), Failure> {
    let GetAgents { agents, .. } = master.operator_query("get_agents", Value::Null).await?;
    let is_own = |resource: &&Resource| {
        resource.reservations.last().is_some_and(|it| {
            it.r#type() == Reserved::Dynamic && it.role().split('/').next() == Some(name)
        })
    };
    for agent in agents {
        let id = agent.agent_info.unwrap_or_default().id.unwrap_or_default();
        for resource in agent.total_resources.iter().filter(is_own) {
            let (call, field) =
                match resource.disk.as_ref().is_some_and(|it| it.persistence.is_some()) {
                    true => ("destroy_volumes", "volumes"),
                    false => ("unreserve_resources", "resources"),
                };
            let message = json!({"agent_id": id, field: [resource]});
            // Marathon releases its own at the same time. What stays is tried again, and named at the end.
            let _ = master.operator_call(call, message).await;
        }
    }
    Ok(())
}
