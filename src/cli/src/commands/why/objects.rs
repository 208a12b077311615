//! Explains namespaces, secrets, configs, volumes, tokens, and networks with their rules and pools. It prints no value.

use meros_api::workload::Workload;
use meros_cli_objects::{namespace, quota};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::marathon;
use meros_cli_shared::cluster::namespace::chosen;
use meros_cli_shared::objects::{Objects, cell};
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::numbers::age_of;
use meros_draft::json::text;
use meros_namespaces::Namespace;
use meros_objects::kinds::alert_receiver::{ClusterReceiver, Receiver};
use meros_objects::kinds::network::Network;
use meros_objects::kinds::network_pool::NetworkPool;
use meros_objects::kinds::network_rule::NetworkRule;
use meros_objects::kinds::secret::{Config, Secret};
use meros_objects::kinds::token::Token;
use meros_objects::kinds::volume::Volume;
use meros_objects::{DEFAULT_NAMESPACE, Kind, Object, Spec};
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use meros_secrets::Reference;
use serde_json::json;

const KINDS: [Kind; 10] = [
    Namespace::KIND,
    Secret::KIND,
    Config::KIND,
    Volume::KIND,
    Token::KIND,
    Network::KIND,
    NetworkRule::KIND,
    NetworkPool::KIND,
    Receiver::KIND,
    ClusterReceiver::KIND,
];

/// Shows all that are called `NAME` or `NAMESPACE/NAME`, as far as the caller may see them. Returns whether there is one.
pub(super) async fn run(cluster: &Cluster, wanted: &str, format: Format) -> bool {
    let (namespace, name) =
        wanted.split_once('/').map_or((None, wanted), |(own, name)| (Some(own), name));
    let mut found = Vec::new();
    for kind in KINDS {
        let all = all_of(cluster, kind).await.into_iter();
        let is_meant = |it: &Object| {
            let namespace = namespace.or(chosen().filter(|_| kind.is_namespaced));
            it.key.name == name && namespace.is_none_or(|own| it.key.namespace == own)
        };
        found.extend(all.filter(is_meant).map(|it| (kind, it)));
    }
    if wanted == DEFAULT_NAMESPACE && found.is_empty() {
        print_default(format);
        return true;
    }
    if format.is_data() && !found.is_empty() {
        format.print(&found.iter().map(|(_, it)| json!(it)).collect());
        return true;
    }
    for (index, (kind, object)) in found.iter().enumerate() {
        if index > 0 {
            outln!();
        }
        print(cluster, *kind, object).await;
    }
    !found.is_empty()
}

/// Adds the namespace `name`, if there is one, to the explanation of its apps.
pub(super) async fn print_namespace(cluster: &Cluster, name: &str) {
    if let Ok(object) = Objects::new(&cluster.master, Namespace::KIND, None).get(name).await {
        outln!();
        print(cluster, Namespace::KIND, &object).await;
    }
}

/// This namespace is no object.
fn print_default(format: Format) {
    let kind = Namespace::KIND.name;
    match format.is_data() {
        true => format.print(&json!([{ "kind": kind, "name": DEFAULT_NAMESPACE }])),
        false => facts::print([
            (kind, DEFAULT_NAMESPACE.to_owned()),
            ("state", "active; it has all that is in no other namespace, and no limits".to_owned()),
        ]),
    }
}

async fn all_of(cluster: &Cluster, kind: Kind) -> Vec<Object> {
    Objects::new(&cluster.master, kind, None).all().await.unwrap_or_default()
}

async fn print(cluster: &Cluster, kind: Kind, object: &Object) {
    facts::print([
        (kind.name, object.key.name.clone()),
        ("namespace", object.key.namespace.clone()),
    ]);
    if kind.name == Namespace::KIND.name {
        print_use(cluster, object).await;
    } else {
        let shown = json!(object);
        for (heading, place) in kind.columns {
            facts::print([(
                &*heading.to_lowercase(),
                shown.pointer(place).map(cell).unwrap_or_default(),
            )]);
        }
        if kind.name == Token::KIND.name {
            facts::print([("state", token_state(object).to_owned())]);
        } else if kind.name == Volume::KIND.name {
            let status = object.volume_status();
            facts::print([("state", meros_cli_objects::volume::state_of(&status))]);
            facts::print([(
                "writers",
                meros_cli_objects::volume::settings::describe_writers(&status),
            )]);
            facts::print([("reason", object.volume_trouble().unwrap_or_default())]);
            facts::print([("last move", status.move_failure.unwrap_or_default())]);
        } else if [Secret::KIND.name, Config::KIND.name].contains(&kind.name) {
            facts::print([("used by", users(cluster, object).await)]);
        } else if let Some(trouble) = object.receiver_trouble() {
            facts::print([("state", "failing".to_owned()), ("reason", trouble)]);
        }
    }
    facts::print([("changed", format!("{} ago", age_of(&object.updated)))]);
}

async fn print_use(cluster: &Cluster, object: &Object) {
    let spec: Namespace = object.spec().unwrap_or_default();
    let used = namespace::used(cluster)
        .await
        .unwrap_or_default()
        .remove(&object.key.name)
        .unwrap_or_default();
    let full = spec.quota.iter().filter(|(name, most)| used.get(*name).unwrap_or(&0.0) >= *most);
    let state = match Vec::from_iter(full.map(|(name, _)| name.as_str())).join(", ") {
        _ if spec.removing => "being removed".to_owned(),
        full if full.is_empty() => "active".to_owned(),
        full => format!("its quota of {full} is used up"),
    };
    facts::print([
        ("state", state),
        ("used", quota::text(&used)),
        ("quota", quota::text(&spec.quota)),
        ("task size", quota::text(&spec.default_task)),
        ("largest", quota::text(&spec.max_task)),
        ("privileges", Vec::from_iter(spec.privileges.iter().map(ToString::to_string)).join(", ")),
    ]);
}

fn token_state(token: &Object) -> &'static str {
    match Timestamp::parse(text(&token.status["expires"])) {
        Some(end) if end <= Clock::start().now().wall => "expired",
        _ => "valid",
    }
}

/// The apps and pods that name a secret or config.
async fn users(cluster: &Cluster, object: &Object) -> String {
    let (marathon, key) = (Api::marathon(&cluster.marathon), &object.key);
    let all = match marathon::definitions(&marathon).await {
        Ok(all) => all,
        Err(failure) => return format!("unknown: {}", failure.what()),
    };
    let namespaces = all_of(cluster, Namespace::KIND).await;
    let is_meant = |source: &str| {
        source.parse::<Reference>().is_ok_and(|it| {
            it.store.kind() == Some(&*key.kind) && it.name_in(&key.namespace) == key.name
        })
    };
    let uses = |app: &&Workload| {
        let group = app.id().trim_start_matches('/').split_once('/').map(|it| it.0);
        let own = group.filter(|name| namespaces.iter().any(|it| it.key.name == *name));
        own.unwrap_or(DEFAULT_NAMESPACE) == key.namespace && app.secrets().into_iter().any(is_meant)
    };
    let ids = Vec::from_iter(all.iter().filter(uses).map(Workload::id));
    if ids.is_empty() { "no app or pod".to_owned() } else { ids.join("\n") }
}
