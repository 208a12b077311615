//! Gives an image a network of its own if its file names none, as `app run` does.
//!
//! Marathon's API prescribes the host's network for such a definition, where every port of the image is open to all
//! other hosts. What runs there already stays there, because its clients depend on it.

use futures_util::future::try_join_all;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::app_ids::path_in;
use meros_cli_shared::failure::Failure;
use meros_draft::json::{items, text};
use meros_sdk::http::StatusCode;
use serde_json::{Value, json};

use super::Definitions;

/// How many existing definitions are read at a time.
const READS_MAX: usize = 16;

/// What a request does to the fields of an existing app that it leaves out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Omitted {
    Kept,
    Reset,
}

/// Adds `networks` to the definitions that need it.
///
/// # Errors
/// Marathon doesn't say whether one of them exists.
pub async fn keep_private(
    definitions: &mut Definitions,
    marathon: &Api,
    omitted: Omitted,
) -> Result<(), Failure> {
    let all = definitions.bodies_mut();
    let mut open = Vec::from_iter(all.filter(|(_, body)| leaves_open(&(**body).clone().into())));
    for some in open.chunks_mut(READS_MAX) {
        let completing = some.iter_mut().map(async |(id, body)| {
            let is_pod = body.contains_key("containers");
            // A pod is always replaced as a whole.
            let omitted = if is_pod { Omitted::Reset } else { omitted };
            let existing = read(marathon, id, is_pod).await?;
            if !keeps_network(&existing, omitted) {
                body.insert("networks".to_owned(), json!([{"mode": "container/auto"}]));
            }
            Ok::<(), Failure>(())
        });
        try_join_all(completing).await?;
    }
    Ok(())
}

/// Null if there is none.
async fn read(marathon: &Api, id: &str, is_pod: bool) -> Result<Value, Failure> {
    match marathon.get::<Value>(&path_in(if is_pod { "pods" } else { "apps" }, id)).await {
        Ok(pod) if is_pod => Ok(pod),
        Ok(mut answer) => Ok(answer["app"].take()),
        // The change itself gets the better answer for an invalid id.
        Err(failure)
            if failure.has_status(StatusCode::NOT_FOUND)
                || failure.has_status(StatusCode::UNPROCESSABLE_ENTITY) =>
        {
            Ok(Value::Null)
        }
        Err(failure) => Err(failure),
    }
}

/// Whether an app or pod has an image, and says nothing that decides its network.
fn leaves_open(definition: &Value) -> bool {
    let docker = &definition["container"]["docker"];
    let names_network = items(&definition["networks"]).next().is_some()
        || !definition["ipAddress"].is_null()
        || !docker["network"].is_null()
        || items(&docker["parameters"]).any(|it| ["net", "network"].contains(&text(&it["key"])));
    let mut endpoints = items(&definition["containers"]).flat_map(|it| items(&it["endpoints"]));
    let has_host_ports =
        ["portDefinitions", "ports"].iter().any(|key| items(&definition[key]).next().is_some())
            || endpoints.any(|endpoint| endpoint["containerPort"].is_null());
    has_image(definition) && !names_network && !has_host_ports
}

fn keeps_network(existing: &Value, omitted: Omitted) -> bool {
    has_image(existing) && (omitted == Omitted::Kept || existing["networks"][0]["mode"] == "host")
}

fn has_image(definition: &Value) -> bool {
    definition["container"]["docker"]["image"].is_string()
        || items(&definition["containers"]).any(|container| container["image"].is_object())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redis(mut fields: Value) -> Value {
        fields["container"]["docker"]["image"] = "redis".into();
        fields
    }

    #[test]
    fn an_image_is_private_unless_its_file_asks_for_a_network_or_for_ports_of_the_host() {
        let pod =
            |endpoints| json!({"containers": [{"image": {"id": "a"}, "endpoints": endpoints}]});
        for (definition, is_private) in [
            (redis(json!({})), true),
            (redis(json!({"networks": [], "portDefinitions": []})), true),
            (redis(json!({"container": {"portMappings": [{"containerPort": 80}]}})), true),
            (redis(json!({"networks": [{"mode": "host"}]})), false),
            (redis(json!({"container": {"docker": {"network": "HOST"}}})), false),
            (redis(json!({"portDefinitions": [{"port": 0}]})), false),
            (redis(json!({"ipAddress": {}})), false),
            (json!({"cmd": "true"}), false),
            (pod(json!([{"containerPort": 80}])), true),
            (pod(json!([{"hostPort": 0}])), false),
        ] {
            assert_eq!(leaves_open(&definition), is_private, "{definition}");
        }
    }

    #[test]
    fn an_existing_image_stays_on_the_network_of_the_host() {
        let on = |mode| json!({"networks": [{"mode": mode}]});
        for (existing, omitted, is_kept) in [
            (Value::Null, Omitted::Kept, false),
            (on("host"), Omitted::Kept, false),
            (redis(on("host")), Omitted::Reset, true),
            (redis(on("container")), Omitted::Reset, false),
            (redis(on("container")), Omitted::Kept, true),
        ] {
            assert_eq!(keeps_network(&existing, omitted), is_kept, "{existing} {omitted:?}");
        }
    }
}
