//! Which actions of a deployment may begin: each waits only for the apps that it needs.

use std::collections::{BTreeMap, BTreeSet};

use crate::groups::Root;
use crate::path_id::PathId;

/// Apps that wait for each other. Apps without an action pass a wait on.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// The apps whose action has yet to begin.
    members: BTreeSet<PathId>,
    /// For how many others each app waits.
    waits: BTreeMap<PathId, usize>,
    followers: BTreeMap<PathId, Vec<PathId>>,
    ready: Vec<PathId>,
}

type Edges<'a> = BTreeMap<&'a PathId, BTreeSet<&'a PathId>>;

impl Order {
    /// Each of `members` comes after what it depends on in `root`.
    pub(super) fn of_starts(members: BTreeSet<PathId>, root: &Root) -> Self {
        let needs = if members.len() > 1 { root.dependencies() } else { Edges::new() };
        Self::new(members, &needs)
    }

    /// Each of `members` comes after what depends on it in `root`.
    pub(super) fn of_stops(members: BTreeSet<PathId>, root: impl FnOnce() -> Root) -> Self {
        // Removed apps and the dependencies that came later may form a circle.
        let root = (members.len() > 1).then(root).filter(|root| root.layers().is_some());
        let mut needs = Edges::new();
        for (app, on) in root.iter().flat_map(Root::dependencies) {
            on.into_iter().for_each(|other| _ = needs.entry(other).or_default().insert(app));
        }
        Self::new(members, &needs)
    }

    fn new(members: BTreeSet<PathId>, needs: &Edges<'_>) -> Self {
        let (mut order, mut free) = (Self::default(), Vec::new());
        let mut seen: BTreeSet<&PathId> = members.iter().collect();
        let mut unvisited: Vec<&PathId> = members.iter().collect();
        while let Some(app) = unvisited.pop() {
            let Some(needed) = needs.get(app).filter(|it| !it.is_empty()) else {
                free.push(app.clone());
                continue;
            };
            order.waits.insert(app.clone(), needed.len());
            for &other in needed {
                order.followers.entry(other.clone()).or_default().push(app.clone());
                unvisited.extend(seen.insert(other).then_some(other));
            }
        }
        order.members = members;
        order.release(free);
        order
    }

    /// The apps whose action may begin, and that weren't taken yet.
    pub(super) fn ready(&self) -> &[PathId] {
        &self.ready
    }

    pub(super) fn take_ready(&mut self) -> Vec<PathId> {
        std::mem::take(&mut self.ready)
    }

    /// The action on an app is done.
    pub(super) fn finish(&mut self, app: &PathId) {
        self.release(vec![app.clone()]);
    }

    fn release(&mut self, mut free: Vec<PathId>) {
        while let Some(app) = free.pop() {
            if self.members.remove(&app) {
                self.ready.push(app);
                continue;
            }
            for follower in self.followers.remove(&app).unwrap_or_default() {
                match self.waits.remove(&follower) {
                    Some(count @ 2..) => _ = self.waits.insert(follower, count - 1),
                    _ => free.push(follower),
                }
            }
        }
    }
}
