//! The frameworks that the master knows, and how users name them.

use serde::Deserialize;

use super::amounts::Amounts;
use super::names::GENERATED_PART_MIN;
use super::tasks::Task;
use crate::client::api::Api;
use crate::client::with_json::WithJson;
use crate::failure::Failure;

/// The default names of the built-in frameworks.
pub const MARATHON: &str = "marathon";
pub const BATCH: &str = "batch";
/// Masters of Mesos include the tasks anyway.
pub(crate) const WITHOUT_TASKS: &str = "/frameworks?tasks=false";

/// The master's answer to `/frameworks` or `/state-summary`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Frameworks {
    pub frameworks: Vec<WithJson<Framework>>,
    pub completed_frameworks: Vec<WithJson<Framework>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Framework {
    pub id: String,
    pub name: String,
    pub user: String,
    pub principal: Option<String>,
    pub webui_url: Option<String>,
    /// In seconds.
    pub failover_timeout: f64,
    pub active: bool,
    connected: bool,
    role: Option<String>,
    roles: Vec<String>,
    pub tasks: Vec<Task>,
    pub completed_tasks: Vec<Task>,
    pub used_resources: Amounts,
}

impl Framework {
    pub fn roles(&self) -> Vec<&str> {
        self.role.iter().chain(&self.roles).map(String::as_str).collect()
    }

    /// Whether it has a role in the namespace to which lists are limited.
    pub fn is_listed(&self) -> bool {
        super::namespace::chosen().is_none()
            || self.roles().into_iter().any(|it| {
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

    fn names(&self) -> Vec<&str> {
        vec![&self.id, &self.name, self.id.rsplit('-').next().unwrap_or(&self.id)]
    }
}

impl Frameworks {
    pub async fn without_tasks(master: &Api) -> Result<Self, Failure> {
        master.get(WITHOUT_TASKS).await
    }

    /// Active ones come before completed ones.
    pub fn find(&self, wanted: &str) -> Result<&WithJson<Framework>, Failure> {
        let completed = self
            .completed_frameworks
            .iter()
            .filter(|one| one.id == wanted || !self.runs(&one.name));
        let all = self.frameworks.iter().chain(completed).collect();
        super::names::find(("framework", "framework list"), wanted, all, |one| one.names())
    }

    /// The same, unless `wanted` is only the beginning of a name.
    pub fn named(&self, wanted: &str) -> Option<&Framework> {
        let found = self.find(wanted).ok()?;
        found.names().iter().any(|name| name.eq_ignore_ascii_case(wanted)).then_some(found)
    }

    /// Whether a word that may stand for any kind of thing is short for a framework.
    pub fn is_short_name(&self, word: &str) -> bool {
        self.find(word).is_ok_and(|one| {
            word.len() >= GENERATED_PART_MIN
                || one.names()[1..].iter().any(|name| name.starts_with(word))
        })
    }

    /// Whether a framework of this name is there, connected or not.
    pub fn runs(&self, name: &str) -> bool {
        self.frameworks.iter().any(|one| one.name == name)
    }

    /// The same by its id.
    pub fn has(&self, id: &str) -> bool {
        self.frameworks.iter().any(|one| one.id == id)
    }

    pub fn has_ended(&self, name: &str) -> bool {
        self.completed_frameworks.iter().any(|one| one.name == name)
    }
}

/// Resolves the id or unique name of a framework that hasn't ended to its id.
pub async fn id_of(master: &Api, wanted: &str) -> Result<String, Failure> {
    let all = Frameworks::without_tasks(master).await?;
    let id = all.find(wanted).map(|found| found.id.clone());
    let is_active = all.runs(wanted) || id.as_ref().is_ok_and(|id| all.has(id));
    // A framework that was run twice has its name twice among the ended ones.
    if (id.is_ok() || all.has_ended(wanted)) && !is_active {
        return Err(Failure::new(format!("the framework {wanted} has ended"))
            .hint("`meros task list --all` lists what it ran"));
    }
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_that_begins_an_id_by_chance_is_no_short_name() {
        let all = serde_json::json!({"frameworks": [{"id": "db3f09c2-0000", "name": MARATHON}]});
        let all = Frameworks::deserialize(all).unwrap();
        for (word, is_short) in [("db", false), ("db3f", true), ("ma", true), ("other", false)] {
            assert_eq!(all.is_short_name(word), is_short, "{word}");
        }
    }
}
