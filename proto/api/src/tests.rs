//! Each body has the fields of its OpenAPI description, with their types.

use std::collections::BTreeSet;

use schemars::{JsonSchema, schema_for};
use serde_json::{Value, json};

use crate::{
    agents, apps, backups, gateways, history, hosts, images, jobs, masters, networks, offers,
    plugins, previews, problems, services, sessions, space, store, upgrades, usage,
};

/// Stands for a reason, whose other fields aren't described.
#[derive(JsonSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct WithKind {
    kind: String,
}

fn description(role: &str) -> Value {
    let text = match role {
        "agent" => include_str!("../../../docs/openapi/agent.yaml"),
        "batch" => include_str!("../../../docs/openapi/batch.yaml"),
        "marathon" => include_str!("../../../docs/openapi/marathon.yaml"),
        _ => include_str!("../../../docs/openapi/master.yaml"),
    };
    serde_saphyr::from_str(text).unwrap()
}

fn request(method: &str, path: &str) -> String {
    format!(
        "/paths/{}/{method}/requestBody/content/application~1json/schema",
        path.replace('/', "~1")
    )
}

fn answer(method: &str, path: &str) -> String {
    request(method, path).replace("requestBody", "responses/200")
}

/// Adds a line such as `.masters[].id: string` for each place in a schema.
fn add_places(root: &Value, schema: &Value, place: &str, all: &mut BTreeSet<String>) {
    if let Some(reference) = schema["$ref"].as_str() {
        return add_places(root, root.pointer(&reference[1..]).unwrap(), place, all);
    }
    let types = match &schema["type"] {
        Value::Array(types) => types.clone(),
        _ if schema["enum"].is_array() => vec![json!("string")],
        one => vec![one.clone()],
    };
    let types =
        types.iter().filter_map(Value::as_str).filter(|it| !["null", "object"].contains(it));
    all.extend(types.map(|it| format!("{place}: {it}")).chain([place.to_owned()]));
    for choice in schema["anyOf"].as_array().into_iter().flatten() {
        add_places(root, choice, place, all);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        add_places(root, field, &format!("{place}.{name}"), all);
    }
    for inner in [&schema["items"], &schema["additionalProperties"]] {
        if inner.is_object() {
            add_places(root, inner, &format!("{place}[]"), all);
        }
    }
}

#[track_caller]
fn check<T: JsonSchema>(role: &str, pointer: &str) {
    let (file, of_type) = (description(role), schema_for!(T).to_value());
    let (mut described, mut declared) = (BTreeSet::new(), BTreeSet::new());
    add_places(&file, file.pointer(pointer).expect(pointer), "", &mut described);
    add_places(&of_type, &of_type, "", &mut declared);
    let (extra, missing) = (&described - &declared, &declared - &described);
    assert!(
        described == declared,
        "{role}.yaml#{pointer} lacks {missing:?}, and the type {extra:?}"
    );
}

#[test]
fn bodies_of_masters_are_as_described() {
    check::<images::Copies>("master", &answer("get", "/images/copies"));
    check::<images::Import>("master", &request("post", "/images/import"));
    check::<images::CurrentDigest>("master", &answer("get", "/images/digest"));
    check::<images::DigestQuestion>("agent", &request("post", images::DigestQuestion::PATH));
    check::<images::Pruned>("master", &answer("post", "/images/prune"));
    check::<images::Digests>("marathon", &answer("get", "/v2/digests"));
    check::<masters::Masters>("master", &answer("get", "/masters"));
    check::<masters::MemberOrder>("master", &request("post", "/masters/remove"));
    check::<masters::TokenOrder>("master", &request("post", "/masters/tokens"));
    check::<masters::JoinTokens>("master", &answer("post", "/masters/tokens"));
    check::<masters::RecoveryKeyOrder>("master", &request("post", "/masters/recovery-key"));
    check::<masters::ShutOut>("master", &answer("post", "/masters/shut-out"));
    check::<masters::RenewedAuthority>("master", &answer("post", "/masters/renew-ca"));
    check::<masters::Upgrade>("master", &answer("get", "/masters/upgrade"));
    check::<history::History>("master", &answer("get", "/history"));
    check::<hosts::Hosts>("master", &answer("get", "/hosts"));
    check::<problems::Problems>("master", &answer("get", "/problems"));
    check::<masters::FinalizeOrder>("master", &request("post", "/masters/finalize"));
}

#[test]
fn bodies_of_agents_are_as_described() {
    check::<agents::SetLabels>("master", &request("post", "/agents/labels"));
    check::<agents::StartDrain>("master", &request("post", "/agents/drain"));
    check::<agents::CancelDrain>("master", &request("post", "/agents/cancel-drain"));
    check::<agents::Drains>("master", &answer("get", "/agents/drains"));
}

#[test]
fn bodies_of_offers_are_as_described() {
    check::<offers::Explanation>("master", &answer("get", "/why"));
    check::<Vec<offers::Class>>("master", &answer("get", "/priority-classes"));
    check::<offers::ClassOrder>("master", &request("put", "/priority-classes"));
}

#[test]
fn bodies_of_networks_are_as_described() {
    check::<networks::Networks>("master", &answer("get", "/networks"));
    check::<networks::Explanation>("master", &answer("get", "/networks/why"));
}

#[test]
fn bodies_of_services_are_as_described() {
    check::<services::Services>("master", &answer("get", "/services"));
}

#[test]
fn bodies_of_gateways_are_as_described() {
    check::<gateways::View>("master", &answer("get", "/gateways"));
}

#[test]
fn bodies_of_usage_are_as_described() {
    check::<usage::History>("master", &answer("get", "/usage/history"));
    check::<usage::TaskSamples>("master", &answer("get", "/usage/tasks"));
    check::<usage::QuotaUse>("master", &answer("get", "/usage/quotas"));
}

#[test]
fn bodies_of_sessions_are_as_described() {
    check::<sessions::Identity>("master", &answer("get", "/auth/whoami"));
    check::<sessions::Permission>("master", &answer("get", "/auth/can-i"));
    check::<sessions::Options>("master", &answer("get", "/session/options"));
    check::<sessions::Order>("master", &request("post", "/session/token"));
    check::<sessions::Authorization>("master", &answer("post", "/session/authorize"));
    check::<sessions::DeviceCodes>("master", &answer("post", "/session/device"));
    check::<sessions::SignIn>("master", &answer("post", "/session/token"));
    check::<sessions::SignOut>("master", &answer("post", "/session/revoke"));
}

#[test]
fn bodies_of_jobs_are_as_described() {
    check::<jobs::JobStatus>("batch", "/components/schemas/Job/properties/status");
    check::<jobs::Runs>("batch", &answer("get", "/v1/batch/jobs/{job}/runs"));
    check::<jobs::Run>("batch", &answer("get", "/v1/batch/runs/{run}"));
}

#[test]
fn bodies_of_apps_are_as_described() {
    check::<apps::Statuses>("marathon", &answer("get", "/v2/statuses"));
    check::<apps::Revisions>("marathon", &answer("get", "/v2/revisions/{app}"));
    check::<apps::Rollback>("marathon", &answer("get", "/v2/rollbacks/{app}"));
    check::<apps::Relocations>("marathon", &answer("get", "/v2/relocations"));
    check::<apps::Orphans>("marathon", &answer("get", "/v2/orphans"));
    check::<apps::AdoptOrder>("marathon", &request("post", "/v2/orphans/adopt"));
    check::<apps::Orphan>("marathon", &answer("post", "/v2/orphans/adopt"));
}

#[test]
fn bodies_of_backups_are_as_described() {
    check::<Vec<backups::ListedSnapshot>>("master", &answer("get", "/backups/snapshots"));
    check::<backups::Wish>("master", &request("post", "/backups/restore"));
    check::<backups::Restored>("master", &answer("post", "/backups/restore"));
}

#[test]
fn bodies_of_hosts_are_as_described() {
    check::<hosts::PullEvent>("agent", "/components/schemas/PullEvent");
    check::<hosts::DockerVolume>("agent", &answer("get", "/docker-volume"));
    check::<upgrades::Installation>("agent", &answer("get", upgrades::PATH));
}

#[test]
fn bodies_of_previews_are_as_described() {
    check::<previews::Preview>("batch", &answer("post", "/v1/batch/preview"));
}

#[test]
fn bodies_of_space_are_as_described() {
    check::<space::Space>("batch", &answer("get", "/v1/batch/space/{namespace}"));
    check::<space::Space>("marathon", &answer("get", "/v2/space/{namespace}"));
}

#[test]
fn bodies_of_plugins_are_as_described() {
    check::<plugins::Plugins>("master", &answer("get", "/plugins"));
}

#[test]
fn bodies_of_the_store_are_as_described() {
    check::<store::Get>("master", &request("post", "/store/get"));
    check::<store::List>("master", &request("post", "/store/list"));
    check::<store::Rows>("master", &answer("post", "/store/list"));
    check::<store::Watch>("master", &request("post", "/store/watch"));
    check::<store::Commit>("master", &request("post", "/store/commit"));
    check::<store::Committed>("master", &answer("post", "/store/commit"));
    check::<store::Conflict>("master", &answer("post", "/store/commit").replace("200", "409"));
    check::<store::Lease>("master", &request("post", "/store/keep-alive"));
}
