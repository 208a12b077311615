//! Finds an app, a pod or a job whose definition names a volume, and would start on an empty one after its removal.
//!
//! The leader asks the frameworks behind the one address, so it stores nothing and knows a definition's removal at
//! once.
//!
//! While a framework doesn't answer, only `--force` removes a volume with data. Jobs of a single
//! run don't count.

use std::time::Duration;

use meros_master_term::Term;
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::framework_reader::{FrameworkReader, Silent};
use meros_master_term::known_agents::is_known;
use meros_objects::Key;
use serde_json::Value;

/// The kind of a key by which a master asks the leader for such a definition.
pub const DEFINED_VOLUME: &str = "defined-volume";

const TIMEOUT: Duration = Duration::from_secs(3);

/// Describes the first one, as in `app /shop/db`. A volume of a removed agent has none: it is out of reach anyway.
pub async fn find_definition(term: &Term, volume: &Key) -> Option<String> {
    let home = term.objects.read(|it| it.table.volume(&volume.namespace, &volume.name))?.agent;
    if home
        .is_some_and(|home| !term.masters.read_state(|it| is_known(it, &home.id)).unwrap_or(true))
    {
        return None;
    }
    search(term, volume).await.unwrap_or_else(|Silent(name)| {
        Some(format!("framework {name}, which doesn't answer, may have a definition that"))
    })
}

async fn search(term: &Term, volume: &Key) -> Result<Option<String>, Silent> {
    let is_own =
        |role: &str| term.objects.read(|it| it.table.namespace_of_role(role) == volume.namespace);
    let reader = FrameworkReader { term, patience: TIMEOUT };
    let (apps, pods) =
        tokio::try_join!(reader.get(MARATHON, "/v2/apps"), reader.get(MARATHON, "/v2/pods"))?;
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
        return Ok(found);
    }
    let of_batch = reader.find_job(BATCH, |job| {
        // A job of a single run removes itself.
        let is_user = job["deleteAfterSeconds"].is_null()
            && names(&job["task"]["docker"]["volumes"], None, &volume.name)
            && is_own(meros_namespaces::of_name(text(&job["id"])));
        is_user.then(|| format!("job {}", text(&job["id"])))
    });
    of_batch.await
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

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
