//! The tasks that have one name in a framework other than Marathon and the batch framework, and wait or fail.

use super::demand::Demands;
use super::frameworks::{Framework, Frameworks};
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
    /// Those among `frameworks` that the current namespace has.
    pub async fn all(master: &Api, frameworks: &Frameworks) -> Vec<Self> {
        let is_own =
            |it: &Framework| ["marathon", "batch"].iter().any(|own| it.name.starts_with(own));
        let all = frameworks.frameworks.iter().map(|it| &it.typed);
        let mut found = Vec::new();
        for Framework { id, name, .. } in
            all.filter(|it| !is_own(it) && it.is_listed()).take(FRAMEWORKS_MAX)
        {
            found.push(Self {
                demands: Demands::read(master, id).await,
                id: id.clone(),
                name: name.clone(),
            });
        }
        found
    }
}
