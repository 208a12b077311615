//! The cluster networks of a project: created by `up`. `down` removes them with its other objects.

use meros_api::previews::Change;
use meros_cli_shared::cluster::joining;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Objects, namespace_of};
use meros_compose::Stack;
use meros_draft::networks::DEFAULT;
use meros_objects::kinds::network::Network;
use meros_objects::{Object, Spec};
use meros_sdk::http::StatusCode;
use serde_json::{Value, json};

use super::values::PROJECT;

/// The networks that have to be created or changed.
#[derive(Default)]
pub(super) struct Pending {
    namespace: String,
    /// Each with the body of its request.
    networks: Vec<(String, Value)>,
}

impl Pending {
    /// Fails if a network that isn't the project's is missing, or differs from what the files say.
    pub(super) async fn read(master: &str, stack: &Stack) -> Result<Self, Failure> {
        if stack.networks.keys().all(|name| name == DEFAULT) {
            return Ok(Self::default());
        }
        let mut pending =
            Self { namespace: namespace_of(master, &stack.id).await?, ..Self::default() };
        let existing = pending.objects(master).all().await?;
        for (name, wanted) in stack.networks.iter().filter(|it| it.0 != DEFAULT) {
            let found = existing.iter().find(|it| it.key.name == *name);
            let mut object = match found {
                None if wanted.is_external => {
                    return Err(joining::missing(name, &pending.namespace));
                }
                None => Object::default(),
                Some(it)
                    if wanted.is_external
                        || (it.spec["internal"] == true) == wanted.is_internal =>
                {
                    continue;
                }
                Some(it) if it.labels.get(PROJECT) == Some(&stack.id) => it.clone(),
                Some(_) => {
                    let what = format!(
                        "the network {name} is not from this project, and differs in 'internal'"
                    );
                    return Err(Failure::new(what)
                        .hint("use it with `external: true`, or give it another `name`"));
                }
            };
            object.labels.insert(PROJECT.to_owned(), stack.id.clone());
            let spec = json!({"internal": wanted.is_internal});
            let body = json!({"version": object.version, "labels": object.labels, "spec": spec});
            pending.networks.push((name.clone(), body));
        }
        Ok(pending)
    }

    /// Only the missing networks are stored.
    pub(super) fn keep_existing(&mut self) {
        self.networks.retain(|(_, body)| body["version"] == 0);
    }

    /// A line for each.
    pub(super) fn changes(&self) -> impl Iterator<Item = Change> {
        self.networks.iter().map(|(name, body)| {
            Change::new(
                &format!("network {name}"),
                if body["version"] == 0 { "create" } else { "update" },
                None,
            )
        })
    }

    pub(super) async fn store(&self, master: &str) -> Result<(), Failure> {
        for (name, body) in &self.networks {
            self.objects(master).put(name, body).await.map_err(|failure| {
                match failure.has_status(StatusCode::CONFLICT) {
                    true => failure.or_hint("it was changed just now: run `up` again"),
                    false => failure,
                }
                .about(&format!("the network {name}"))
            })?;
        }
        Ok(())
    }

    fn objects(&self, master: &str) -> Objects {
        Objects::new(master, Network::KIND, Some(self.namespace.clone()))
    }
}
