//! What a change of the root means for the data of its apps.

mod databases;
mod layouts;
pub(super) mod location;
pub(super) mod state;

use meros_objects::kinds::volume::Home;
use meros_proto::ids::AgentId;

use super::Draft;
use crate::apps::RunSpec;
use crate::output::{ChangeError, Violation};
use crate::secrets::versions;
use crate::state::Marathon;

impl Marathon {
    /// Refuses a definition whose instances could never start with their volumes, before the old ones are stopped.
    /// Undoing a deployment is always possible: its instances would wait.
    pub(super) fn validate_volumes(&self, draft: &Draft) -> Result<(), ChangeError> {
        // A preview may be of a change that follows the other writer's removal, as in `compose up --prune`.
        let root = (!draft.dry_run).then_some(&draft.root);
        let put = draft.put.iter().filter_map(|(id, _)| draft.root.apps.get(id));
        for new in put.filter(|spec| spec.has_named_volumes() && draft.undoes.is_none()) {
            let old = self.root.apps.get(&new.id).map(AsRef::as_ref);
            let left_behind = old.and_then(|old| self.volume_left_behind(old, new));
            let faults = [
                ("/role", left_behind.map(|why| format!("can't be changed yet: {why}"))),
                (
                    if new.instances_max() > 1 { "/instances" } else { "/" },
                    self.second_writer(root, old, new),
                ),
                ("/", old.and_then(|old| self.other_volume_in_update(old, new))),
                ("/", old.and_then(|old| self.renamed_database(old, new))),
                ("/", old.map_or_else(|| renumbered_volume(self, new), |_| None)),
                ("/constraints", old.and_then(|old| self.excluded_home(old, new))),
            ];
            if let Some((path, why)) = faults.into_iter().find_map(|(path, why)| Some((path, why?)))
            {
                return Err(ChangeError::Invalid(vec![Violation::new(path, why)]));
            }
        }
        validate_adoptions(self, draft)?;
        state::validate(self, draft)?;
        databases::validate(self, draft)
    }

    /// Names an agent that has the volume of a running instance of `old`, and that the constraints of `new` exclude.
    fn excluded_home(&self, old: &RunSpec, new: &RunSpec) -> Option<String> {
        if new.instances == 0 || !new.config_differs(old) {
            return None;
        }
        let (namespace, rules) = (self.namespace_of(new), self.queue.known_rules_of(new));
        let alone = rules.neighbours(std::iter::empty());
        let running = self.instances.of(&old.id).filter(|it| it.counts() && it.task.is_some());
        let staying = running.filter(|it| it.number().is_none_or(|number| number < new.instances));
        let mut names = staying.take(new.distinct_volume_users()).flat_map(|instance| {
            new.named_volumes().map(move |volume| volume.name_for(instance.number()))
        });
        names.find_map(|name| {
            let home = home_of_volume(self, namespace, &name)?;
            let agent = self.agents.get(&AgentId::parse(&home.id).ok()?)?.agent.as_ref()?;
            rules.broken(agent, &alone).map(|_| {
                format!(
                    "they exclude {}, which has the volume {name}, so no new instance could start: first run \
                     `meros volume move {name} --namespace {namespace} --to AGENT --force`",
                    agent.hostname
                )
            })
        })
    }
}

/// The agent that has the data of a volume, or to which it is moving. `None`: its users can run on any agent.
fn home_of_volume(marathon: &Marathon, namespace: &str, name: &str) -> Option<Home> {
    let status = marathon.objects.table().volume(namespace, name).filter(|it| !it.movable)?;
    status.moving.map(|moving| moving.to).or(status.agent)
}

/// Why a new app is refused whose data has a name with a number where it needs none, or the other way round.
fn renumbered_volume(marathon: &Marathon, new: &RunSpec) -> Option<String> {
    let (own, other) = if new.ordered.is_some() { (Some(0), None) } else { (None, Some(0)) };
    let (app, namespace) = (&new.id, marathon.namespace_of(new));
    new.named_volumes().find_map(|volume| {
        let (to, from) = (volume.name_for(own), volume.name_for(other));
        let is_missing = marathon.objects.table().volume(namespace, &to).is_none();
        (is_missing && marathon.volume_facts.has_data(namespace, &from)).then(|| {
            format!(
                "{app} would start empty on the new volume {to}, although {from} has data: only the volumes of \
                 ordered apps have numbers. Copy it with `meros volume export` and `import`. To start empty, \
                 first run `meros volume create {to} --namespace {namespace}`"
            )
        })
    })
}

/// Secrets and configs stay in their namespace, as volumes do.
fn validate_adoptions(marathon: &Marathon, draft: &Draft) -> Result<(), ChangeError> {
    let put = draft.put.iter().filter_map(|(id, _)| draft.root.apps.get(id));
    let why = put.filter(|_| draft.undoes.is_none()).find_map(|new| {
        let old = marathon.root.apps.get(&new.id).filter(|old| old.role != new.role)?;
        versions::left_behind(marathon.objects.table(), old, new)
    });
    let violation = why.map(|why| Violation::new("/role", format!("can't be changed yet: {why}")));
    violation.map_or(Ok(()), |violation| Err(ChangeError::Invalid(vec![violation])))
}
