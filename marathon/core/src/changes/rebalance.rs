//! Chooses the instances that move when a user has an app evened out.
//!
//! The reconciler replaces them within the disruption budget, like any other move. A deployment only
//! locks the app and reports the end. The agents come with the request, because not every master
//! sends its list.
//!
//! The choice doesn't consider free resources, unlike automatic rebalancing, which waits for an offer with
//! room. A move whose replacement finds no room is given up later, in `rebalancing.rs`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use meros_placement::Agent;

use crate::instances::InstanceId;
use crate::output::{ChangeError, Violation};
use crate::path_id::PathId;
use crate::state::Marathon;
use crate::volumes::state;

impl Marathon {
    /// Deals the app's instances out to `agents` in turns, as far as its constraints allow. An instance
    /// that is already there takes the place, and the others move.
    pub(super) fn choose_moves(
        &self,
        app: &PathId,
        agents: &[Agent],
    ) -> Result<Vec<InstanceId>, ChangeError> {
        let spec = &self.root.apps[app];
        let refuse = |why| Err(ChangeError::Invalid(vec![Violation::new("/", why)]));
        if spec.global || spec.is_bound_by_volumes() || state::has_any(self, app) {
            return refuse("its instances are bound to their agents");
        }
        if spec.keeps_files() {
            return refuse(
                "a move would discard the files that its instances keep (MEROS_KEEP_FILES)",
            );
        }
        // The new deployment takes the update over, which spreads the new instances.
        if self.is_between_revisions(app) {
            return Ok(Vec::new());
        }
        let mut present = BTreeMap::<_, Vec<_>>::new();
        for instance in self.instances.of(app).filter(|it| it.counts() && it.leaving.is_none()) {
            if let Some(task) = &instance.task {
                present.entry(&task.agent.id).or_default().push(instance.id.clone());
            }
        }
        let rules = self.queue.known_rules_of(spec);
        let mut agents: Vec<_> = agents
            .iter()
            .filter(|agent| !rules.excludes(agent, self.connection.region()))
            .collect();
        agents.sort_by_key(|agent| Reverse(present.get(&agent.id).map_or(0, Vec::len)));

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
            present.get_mut(&agent.id).and_then(Vec::pop);
            (left, refusals) = (left - 1, 0);
        }
        // Without a better place they stay.
        let moves: Vec<_> = present.into_values().flatten().rev().skip(left).collect();
        match moves.first() {
            Some(first) if !self.may_move(first) => {
                refuse("its disruption budget lets no instance stop")
            }
            _ => Ok(moves),
        }
    }
}
