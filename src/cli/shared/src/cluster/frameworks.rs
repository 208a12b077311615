//! The frameworks that the master knows, and how users name them.

use meros_draft::json::{items, text};
use serde::Deserialize;
use serde_json::Value;

use super::amounts::Amounts;
use super::names::GENERATED_PART_MIN;
use crate::client::api::Api;
use crate::failure::Failure;

/// The default names of the built-in frameworks.
pub const MARATHON: &str = "marathon";
pub const BATCH: &str = "batch";
/// Masters of Mesos include the tasks anyway.
pub const WITHOUT_TASKS: &str = "/frameworks?tasks=false";

/// The master's answer to `/frameworks`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Frameworks {
    pub frameworks: Vec<Framework>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Framework {
    pub id: String,
    pub name: String,
    active: bool,
    connected: bool,
    role: Option<String>,
    roles: Vec<String>,
    pub tasks: Vec<Value>,
    pub used_resources: Amounts,
}

impl Framework {
    pub fn roles(&self) -> String {
        let all = self.role.iter().chain(&self.roles).cloned();
        all.collect::<Vec<_>>().join(",")
    }

    /// Whether it has a role in the namespace to which lists are limited.
    pub fn is_listed(&self) -> bool {
        let mut roles = self.role.iter().chain(&self.roles);
        super::namespace::chosen().is_none()
            || roles.any(|it| {
                super::namespace::lists_objects_of(meros_objects::kinds::namespace::of_role(it))
            })
    }

    pub fn state(&self) -> &'static str {
        match (self.connected, self.active) {
            (true, true) => "active",
            (true, false) => "inactive",
            (false, _) => "disconnected",
        }
    }
}

/// Finds a framework in the answer to `/frameworks`. Active ones come before completed ones.
pub fn find<'a>(all: &'a Value, wanted: &str) -> Result<&'a Value, Failure> {
    let list = |name| all[name].as_array().into_iter().flatten();
    let is_taken = |name: &Value| list("frameworks").any(|active| active["name"] == *name);
    let completed =
        list("completed_frameworks").filter(|one| one["id"] == wanted || !is_taken(&one["name"]));
    super::names::find(
        ("framework", "framework list"),
        wanted,
        list("frameworks").chain(completed).collect(),
        |one| names_of(one),
    )
}

/// The same, unless `wanted` is only the beginning of a name.
pub fn named<'a>(all: &'a Value, wanted: &str) -> Option<&'a Value> {
    let is_whole = |one: &&Value| names_of(one).iter().any(|it| it.eq_ignore_ascii_case(wanted));
    find(all, wanted).ok().filter(is_whole)
}

/// Whether a word that may stand for any kind of thing is short for a framework.
pub fn is_short_name(all: &Value, word: &str) -> bool {
    let begins_name = |one| names_of(one)[1..].iter().any(|it| it.starts_with(word));
    find(all, word).is_ok_and(|one| word.len() >= GENERATED_PART_MIN || begins_name(one))
}

fn names_of(framework: &Value) -> Vec<&str> {
    let id = text(&framework["id"]);
    vec![id, framework["name"].as_str().unwrap_or(id), id.rsplit('-').next().unwrap_or(id)]
}

/// Resolves the id or unique name of a framework that hasn't ended to its id.
pub async fn id_of(master: &Api, wanted: &str) -> Result<String, Failure> {
    let all: Value = master.get(WITHOUT_TASKS).await?;
    let id = find(&all, wanted).map(|found| text(&found["id"]));
    let is_active =
        |one: &Value| one["name"] == wanted || id.as_ref().is_ok_and(|id| one["id"] == *id);
    // A framework that was run twice has its name twice among the ended ones.
    let is_known = id.is_ok() || items(&all["completed_frameworks"]).any(|it| it["name"] == wanted);
    if is_known && !items(&all["frameworks"]).any(is_active) {
        return Err(Failure::new(format!("the framework {wanted} has ended"))
            .hint("`meros task list --all` lists what it ran"));
    }
    id.map(str::to_owned)
}

/// Whether the master's answer lists a framework of this name, connected or not.
pub fn runs(all: &Value, name: &str) -> bool {
    meros_draft::json::items(&all["frameworks"]).any(|it| it["name"] == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_that_begins_an_id_by_chance_is_no_short_name() {
        let all = serde_json::json!({"frameworks": [{"id": "db3f09c2-0000", "name": MARATHON}]});
        for (word, is_short) in [("db", false), ("db3f", true), ("ma", true), ("other", false)] {
            assert_eq!(is_short_name(&all, word), is_short, "{word}");
        }
    }
}
