//! Finds an app, a pod or a job whose definition names a volume, and would start on an empty one after its removal.
//!
//! The leader asks the frameworks behind the one address, so it stores nothing and knows a definition's removal at
//! once. A framework that is away may have any definition.

use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use meros_master_core::{Answer, Input};
use meros_master_term::Term;
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::known_agents::is_known;
use meros_master_term::own_calls::ask_as_master;
use meros_objects::Key;
use serde_json::Value;

/// The kind of a key by which a master asks the leader for such a definition.
pub const DEFINED_VOLUME: &str = "defined-volume";

const TIMEOUT: Duration = Duration::from_secs(3);
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// Describes the first one, as in `app /shop/db`. A volume of a removed agent has none: it is out of reach anyway.
pub async fn find_definition(term: &Term, volume: &Key) -> Option<String> {
    let home = term.objects.read(|it| it.table.volume(&volume.namespace, &volume.name))?.agent;
    if home
        .is_some_and(|home| !term.masters.read_state(|it| is_known(it, &home.id)).unwrap_or(true))
    {
        return None;
    }
    let is_own =
        |role: &str| term.objects.read(|it| it.table.namespace_of_role(role) == volume.namespace);
    let unknown =
        |name| Some(format!("framework {name}, which doesn't answer, may have a definition that"));
    let (Some(apps), Some(pods)) =
        tokio::join!(get(term, MARATHON, "/v2/apps"), get(term, MARATHON, "/v2/pods"))
    else {
        return unknown(MARATHON);
    };
    let of_marathon = |noun: &str, all: &Value, volumes: &str, instances: &str| {
        let user = items(all).find(|spec| {
            let count = spec.pointer(instances).and_then(Value::as_u64).unwrap_or(0);
            let numbers = spec["ordered"].is_object().then_some(count);
            spec.pointer(volumes).is_some_and(|all| names(all, numbers, &volume.name))
                && is_own(text(&spec["role"]))
        });
        user.map(|spec| format!("{noun} {}", text(&spec["id"])))
    };
    let found = of_marathon("app", &apps["apps"], "/container/volumes", "/instances")
        .or_else(|| of_marathon("pod", &pods, "/volumes", "/scaling/instances"));
    if found.is_some() {
        return found;
    }
    let mut after = String::new();
    loop {
        let path = format!("/v1/batch/jobs?limit=1000&after={after}");
        let Some(page) = get(term, BATCH, &path).await else { return unknown(BATCH) };
        // A job of a single run removes itself.
        let user = items(&page["jobs"]).find(|job| {
            job["deleteAfterSeconds"].is_null()
                && names(&job["task"]["docker"]["volumes"], None, &volume.name)
                && is_own(meros_namespaces::of_name(text(&job["id"])))
        });
        if let Some(job) = user {
            return Some(format!("job {}", text(&job["id"])));
        }
        after = form_urlencoded::byte_serialize(page["next"].as_str()?.as_bytes()).collect();
    }
}

/// `numbers` is the count of instances of an ordered app. One that is suspended may return with any count.
fn names(volumes: &Value, numbers: Option<u64>, wanted: &str) -> bool {
    let externals = items(volumes).map(|volume| &volume["external"]);
    externals.filter(|external| external["provider"] == meros_volumes::DRIVER).any(|external| {
        let name = text(&external["name"]);
        let Some(count) = numbers.filter(|_| external["shared"] != true) else {
            return name == wanted;
        };
        let number = wanted.strip_prefix(name).and_then(|rest| rest.strip_prefix('-'));
        number
            .and_then(|it| it.parse().ok())
            .is_some_and(|number: u64| count == 0 || number < count)
    })
}

/// `None`: the framework is away. Null: the cluster has none of this name that masters may ask.
async fn get(term: &Term, framework: &str, path: &str) -> Option<Value> {
    if term.directory.framework(framework).is_none() {
        let view = term.ask(false, |reply| Input::ViewWithoutTasks { reply }).await;
        let Ok(Answer::View(snapshot)) = view else { return None };
        let mut named =
            snapshot.frameworks.iter().filter(|it| &*it.spec.name == framework).peekable();
        return (named.peek().is_none() || named.any(|it| it.connected)).then_some(Value::Null);
    }
    let exchange = async {
        let answer = ask_as_master(term, framework, path).await?;
        if !answer.status().is_success() {
            return answer.status().is_client_error().then_some(Value::Null);
        }
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await.ok()?;
        serde_json::from_slice(&body.to_bytes()).ok()
    };
    tokio::time::timeout(TIMEOUT, exchange).await.ok()?
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
