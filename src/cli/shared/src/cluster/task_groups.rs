//! The tasks that have one name in a framework other than Marathon and the batch framework, and wait or fail.

use meros_api::offers::Demand;
use meros_draft::json::items;
use meros_web::attention::Problem;
use serde::Deserialize;
use serde_json::Value;

use super::demand::Demands;
use super::frameworks::Framework;
use crate::client::api::Api;

/// Each is asked for its demands, so a command looks at no more.
const FRAMEWORKS_MAX: usize = 20;

/// An outside framework, with what it waits for.
pub struct Outside {
    pub id: String,
    pub name: String,
    pub demands: Demands,
}

impl Outside {
    /// Those in the master's answer to `/frameworks` or `/state-summary` that the current namespace has.
    pub async fn all(master: &Api, frameworks: &Value) -> Vec<Self> {
        let is_own =
            |it: &Framework| ["marathon", "batch"].iter().any(|own| it.name.starts_with(own));
        let all = items(&frameworks["frameworks"]).filter_map(|it| Framework::deserialize(it).ok());
        let mut found = Vec::new();
        for Framework { id, name, .. } in
            all.filter(|it| !is_own(it) && it.is_listed()).take(FRAMEWORKS_MAX)
        {
            found.push(Self { demands: Demands::read(master, &id).await, id, name });
        }
        found
    }

    /// The groups that back off, and those that no agent can take.
    pub fn problems(&self) -> impl Iterator<Item = Problem> {
        self.demands.0.demands.iter().filter_map(|Demand { id, state, message, .. }| {
            let (state, detail) = match state.as_str() {
                "DELAYED" => {
                    let cause = self
                        .demands
                        .refusal_of(id)
                        .unwrap_or("it waits before it starts another task");
                    ("failing", format!("in {}: {cause}", self.name))
                }
                "IMPOSSIBLE" => ("waiting", format!("in {}: {message}", self.name)),
                _ => return None,
            };
            Some(Problem { kind: "task group", name: id.clone(), state: state.to_owned(), detail })
        })
    }
}
