//! What Marathon says of itself: `/ping`, `/v2/info`, `/v2/leader`, `/v2/plugins`.

use std::time::Duration;

use http::StatusCode;
use meros_api::plugins::{Health, MarathonPlugin, MarathonPlugins};
use meros_plugin_api::authz::Action;
use meros_proto::versions::MARATHON_VERSION;
use meros_runtime::spawn::spawn;
use meros_service::http::{ApiError, Reply, Request};
use serde_json::{Map, Value, json};

use super::context::Api;

/// How long the client has to read the answer.
const ABDICATES_AFTER: Duration = Duration::from_millis(500);

/// GET `/ping`, in the first of text, HTML and JSON that the client names.
pub(crate) fn ping(request: &Request) -> Reply {
    let forms = [("text/plain", "pong"), ("text/html", "pong"), ("application/json", "\"pong\"")];
    let is_text = |accepted: &str| matches!(accepted, "" | "*/*") || accepted.starts_with("text/");
    let takes_text = request.accepted().next().is_none() || request.accepted().any(is_text);
    let named = forms.into_iter().find(|(media_type, _)| request.accepts(media_type));
    match named.or(takes_text.then_some(forms[0])) {
        Some((media_type, body)) => Reply::typed(StatusCode::OK, media_type, body),
        None => Reply::empty(StatusCode::NO_CONTENT),
    }
}

/// GET `/v2/leader`
pub(crate) fn leader(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::ViewSystem, "/v2/leader")?;
    Ok(Reply::ok(&json!({"leader": api.term.leader})))
}

/// DELETE `/v2/leader`: another may lead, once this answer is out.
pub(crate) fn abdicate(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::UpdateSystem, "/v2/leader")?;
    let Some(abdicated) = api.term.abdicated.clone() else {
        return Err(ApiError::not_found(
            "This Marathon keeps its state in a file: there is no other to lead.",
        ));
    };
    spawn(async move {
        tokio::time::sleep(ABDICATES_AFTER).await;
        abdicated.cancel();
    });
    Ok(Reply::ok(&json!({"message": "Leadership abdicated"})))
}

/// GET `/config`. Marathon shows the settings of its libraries here; these are the ones in effect.
pub(crate) fn config(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::ViewSystem, "/config")?;
    Ok(Reply::ok(&json!({"marathon": marathon_config(api)})))
}

/// GET `/v2/plugins`
pub(crate) fn plugins(api: &Api) -> Reply {
    let shown =
        api.term.plugins.health().into_iter().map(Health::from).map(|info| MarathonPlugin {
            id: info.name.clone(),
            plugin: info.point.clone(),
            implementation: info.name.clone(),
            tags: Vec::new(),
            info,
        });
    Reply::ok(&MarathonPlugins { plugins: shown.collect() })
}

/// GET `/v2/info`
///
/// The keys of the three `*_config` objects are exactly Marathon's: clients construct from them.
pub(crate) async fn info(api: &Api, request: &Request) -> Result<Reply, ApiError> {
    api.term.gate.check(&request.caller, Action::ViewSystem, "/v2/info")?;
    let view = api.view().await?;
    Ok(Reply::ok(&json!({
        "name": "marathon",
        "version": MARATHON_VERSION,
        "buildref": "unknown",
        "elected": true,
        "leader": api.term.leader,
        "frameworkId": view.framework.as_ref().map(|id| id.as_str()),
        "marathon_config": marathon_config(api),
        "zookeeper_config": zookeeper_config(),
        "http_config": {"http_port": api.term.address.port(), "https_port": null},
    })))
}

fn marathon_config(api: &Api) -> Value {
    let config = &api.config;
    let core = &config.core;
    let origins = &config.service.http.access_control_allow_origin;
    let millis = |span: Duration| u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
    let prefix = (!core.env_prefix.is_empty()).then_some(core.env_prefix.as_str());
    let lacks_volumes = api.term.objects.read(|it| it.is_known() && !it.has_objects());
    let features = if lacks_volumes { &["secrets"][..] } else { &["secrets", "named_volumes"] };
    json!({
        "access_control_allow_origin": (!origins.is_empty()).then_some(origins),
        "checkpoint": true,
        "decline_offer_duration": millis(core.decline_offer),
        "default_network_name": config.default_network_name,
        "env_vars_prefix": prefix,
        "executor": "//cmd",
        "failover_timeout": config.service.failover_timeout.as_secs(),
        "features": features,
        "framework_name": config.service.framework_name,
        "ha": api.term.abdicated.is_some(),
        "hostname": config.service.hostname,
        "launch_token": core.launch_tokens,
        "launch_token_refresh_interval": millis(core.launch_token_refresh),
        "leader_proxy_connection_timeout_ms": 5_000,
        "leader_proxy_read_timeout_ms": 10_000,
        "local_port_max": core.service_ports.end(),
        "local_port_min": core.service_ports.start(),
        "master": config.service.masters.join(","),
        "max_instances_per_offer": core.max_instances_per_offer,
        "mesos_bridge_name": core.bridge_name,
        "mesos_heartbeat_failure_threshold": 5,
        "mesos_heartbeat_interval": 15_000,
        "mesos_leader_ui_url": api.term.calls.link().map(|link| link.master.url("")),
        "mesos_role": core.role,
        "mesos_user": config.service.mesos_user,
        "new_group_enforce_role": if core.new_groups_enforce_role { "top" } else { "off" },
        "min_revive_offers_interval": millis(core.min_revive_interval),
        "offer_matching_timeout": 3_000,
        "on_elected_prepare_timeout": 180_000,
        "reconciliation_initial_delay": millis(core.reconcile_after),
        "reconciliation_interval": millis(core.reconcile_every),
        "scale_apps_initial_delay": 15_000,
        "scale_apps_interval": millis(core.scale_check_every),
        "store_cache": true,
        "task_launch_confirm_timeout": millis(core.launch_confirm_timeout),
        "task_launch_timeout": millis(core.launch_timeout),
        "task_lost_expunge_initial_delay": 300_000,
        "task_lost_expunge_interval": 30_000,
        "task_reservation_timeout": millis(core.reservation_timeout),
        "webui_url": config.service.http.webui_url,
        "maintenance_mode": core.maintenance_mode,
    })
}

/// There is no ZooKeeper: every key is there, and null.
fn zookeeper_config() -> Value {
    let keys = [
        "zk",
        "zk_compression",
        "zk_compression_threshold",
        "zk_connection_timeout",
        "zk_max_node_size",
        "zk_max_versions",
        "zk_session_timeout",
        "zk_timeout",
    ];
    Value::Object(keys.map(|key| (key.to_owned(), Value::Null)).into_iter().collect::<Map<_, _>>())
}
