//! Rebalancing is a restart that keeps the instances that are well placed. So it has the limits, the
//! lock and the recovery of any other deployment.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use meros_placement::{Agent, Rules};

use super::Draft;
use crate::output::{ChangeError, Violation};
use crate::path_id::PathId;
use crate::state::Marathon;

impl Marathon {
    /// Deals the app's instances out to `agents` in turns, as far as its constraints allow. An instance
    /// that is already there takes the place.
    pub(super) fn rebalance(
        &self,
        draft: &mut Draft,
        app: &PathId,
        agents: &[Agent],
    ) -> Result<(), ChangeError> {
        let spec = &self.root.apps[app];
        if spec.global || spec.is_resident() {
            return Err(ChangeError::Invalid(vec![Violation::new(
                "/",
                "its instances are bound to their agents",
            )]));
        }
        if self.reconciler.of(app).other_stable(spec).is_some() {
            let message = "has an unfinished update: finish it or roll it back first";
            return Err(ChangeError::Invalid(vec![Violation::new("/", message)]));
        }
        let mut present = BTreeMap::<_, Vec<_>>::new();
        for instance in self
            .instances
            .of(app)
            .filter(|it| it.counts() && it.spec.version >= spec.version_info.last_config_change)
        {
            present
                .entry(instance.agent().map(|agent| &agent.id))
                .or_default()
                .push(instance.id.clone());
        }
        let rules = Rules::of(&spec.constraints);
        let mut agents: Vec<_> = agents
            .iter()
            .filter(|agent| !rules.is_too_remote(agent, self.connection.region()))
            .collect();
        agents.sort_by_key(|agent| Reverse(present.get(&Some(&agent.id)).map_or(0, Vec::len)));

        let (mut neighbours, mut left, mut refusals) =
            (rules.neighbours(std::iter::empty()), spec.instances as usize, 0);
        for agent in agents.iter().cycle() {
            if left == 0 || refusals == agents.len() {
                break;
            }
            if rules.broken(agent, &neighbours).is_some() {
                refusals += 1;
                continue;
            }
            rules.add(&mut neighbours, agent);
            draft.kept.extend(present.get_mut(&Some(&agent.id)).and_then(Vec::pop));
            (left, refusals) = (left - 1, 0);
        }
        // Without a better place they stay.
        draft.kept.extend(present.into_values().flatten().rev().take(left));
        draft.is_direct = true;
        Ok(())
    }
}
