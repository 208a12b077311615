//! Which agent gets a layer from which: a tree for each layer, in the order in which agents have asked.
//!
//! The first agent asks the registry and serves the second. Each later one serves two others.
//!
//! Invariant: an agent's source has asked before it, so no agents wait for each other.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::Mono;

/// Shorter than the time for which agents keep a layer.
const TREE_AGE_MAX: Duration = Duration::from_mins(10);
/// In all trees together. Beyond it, agents ask the registry.
const MEMBERS_MAX: usize = 200_000;

/// An agent that has a layer, or soon will.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Holder {
    pub(super) agent: AgentId,
    pub(super) ticket: String,
}

#[derive(Debug, Default)]
pub(super) struct Trees {
    by_key: HashMap<String, Tree>,
    /// When each has begun, the oldest first.
    ages: VecDeque<(Mono, String)>,
    members: usize,
}

#[derive(Debug, Default)]
struct Tree {
    /// The parent of a place is the place with half its number. `None`: its agent has failed another one.
    places: Vec<Option<Holder>>,
    /// Each agent's place and ticket. It has another ticket after a restart, and then gets a new place.
    by_agent: HashMap<AgentId, (usize, String)>,
}

impl Trees {
    /// Gives `holder` a place, and returns its source. `None`: the registry.
    pub(super) fn join(
        &mut self,
        now: Mono,
        key: &str,
        holder: &Holder,
        avoided: &[AgentId],
    ) -> Option<Holder> {
        self.expire(now);
        if self.members >= MEMBERS_MAX {
            return None;
        }
        let tree = self.by_key.entry(key.to_owned()).or_insert_with(|| {
            self.ages.push_back((now, key.to_owned()));
            Tree::default()
        });
        for (place, _) in avoided.iter().filter_map(|it| tree.by_agent.get(it)) {
            tree.places[*place] = None;
        }
        if let Some((place, ticket)) = tree.by_agent.get(&holder.agent)
            && *ticket != holder.ticket
        {
            tree.places[*place] = None;
            tree.by_agent.remove(&holder.agent);
        }
        let (own, _) = *tree.by_agent.entry(holder.agent.clone()).or_insert_with(|| {
            self.members += 1;
            tree.places.push(None);
            (tree.places.len() - 1, holder.ticket.clone())
        });
        tree.places[own] = Some(holder.clone());
        let parent = |place: &usize| (*place > 0).then_some(place / 2);
        std::iter::successors(parent(&own), parent).find_map(|place| tree.places[place].clone())
    }

    fn expire(&mut self, now: Mono) {
        while self.ages.front().is_some_and(|(began, _)| now.since(*began) >= TREE_AGE_MAX) {
            let tree = self.ages.pop_front().and_then(|(_, key)| self.by_key.remove(&key));
            self.members -= tree.map_or(0, |it| it.places.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(number: usize) -> AgentId {
        AgentId::parse(&number.to_string()).unwrap()
    }

    fn holder(number: usize) -> Holder {
        Holder { agent: agent(number), ticket: number.to_string() }
    }

    fn join(trees: &mut Trees, number: usize, avoided: &[usize]) -> Option<usize> {
        let avoided = Vec::from_iter(avoided.iter().copied().map(agent));
        let source = trees.join(Mono::default(), "layer", &holder(number), &avoided);
        source.map(|it| it.ticket.parse().unwrap())
    }

    #[test]
    fn one_of_a_hundred_asks_the_registry_and_none_serves_more_than_two() {
        let mut trees = Trees::default();
        let sources = Vec::from_iter((0..100).map(|number| join(&mut trees, number, &[])));
        let served = |source| sources.iter().filter(|it| **it == source).count();
        assert_eq!(served(None), 1);
        assert!((0..100).all(|number| served(Some(number)) <= 2));
        assert!(sources.iter().enumerate().all(|(number, source)| *source < Some(number)));
    }

    #[test]
    fn a_source_that_fails_is_replaced_by_its_own_source() {
        let mut trees = Trees::default();
        (0..5).for_each(|number| _ = join(&mut trees, number, &[]));
        assert_eq!(join(&mut trees, 4, &[2]), Some(1));
        assert_eq!(join(&mut trees, 5, &[]), Some(1), "later ones don't try it");
        assert_eq!(join(&mut trees, 1, &[0]), None);
        assert_eq!(join(&mut trees, 2, &[]), Some(1));
        assert_eq!(join(&mut trees, 4, &[]), Some(2), "it has asked again, so it is back");
    }

    #[test]
    fn the_first_agent_gets_the_layer_from_another_after_its_restart() {
        let mut trees = Trees::default();
        (0..3).for_each(|number| _ = join(&mut trees, number, &[]));
        let restarted = Holder { ticket: "new".to_owned(), ..holder(0) };
        assert_eq!(trees.join(Mono::default(), "layer", &restarted, &[]), Some(holder(1)));
        assert_eq!(join(&mut trees, 1, &[]), None, "they don't wait for each other");
    }

    #[test]
    fn an_old_tree_is_forgotten() {
        let mut trees = Trees::default();
        join(&mut trees, 0, &[]);
        let later = Mono::default() + TREE_AGE_MAX;
        assert_eq!(trees.join(later, "layer", &holder(1), &[]), None);
        assert_eq!(trees.members, 1);
    }
}
