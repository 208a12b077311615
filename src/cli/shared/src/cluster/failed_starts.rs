//! Decides when the tasks of an app that can't be started aren't worth waiting for.
//!
//! Marathon tries other agents first, so it returns to one only if no other is left.

use std::collections::BTreeMap;

/// For one instance: on one agent, and on all together.
const ON_AGENT_MAX: usize = 3;
const IN_ALL_MAX: usize = 5;

/// By app: the tasks and their agents.
#[derive(Default)]
pub(super) struct FailedStarts(BTreeMap<String, Vec<(String, String)>>);

impl FailedStarts {
    pub(super) fn note(&mut self, app: &str, task: &str, agent: &str) {
        let name = task.rsplit_once('.').map_or(task, |(name, _incarnation)| name);
        self.0.entry(app.to_owned()).or_default().push((name.to_owned(), agent.to_owned()));
    }

    /// A global app has a new instance for each try on an agent.
    pub(super) fn is_hopeless(&self, app: &str, is_global: bool) -> bool {
        let mut counts = BTreeMap::<_, usize>::new();
        let mut reaches = |key, most| {
            let count = counts.entry(key).or_default();
            *count += 1;
            *count >= most
        };
        self.0.get(app).into_iter().flatten().any(|(task, agent)| {
            let instance = if is_global { agent } else { task };
            reaches((instance, Some(agent)), ON_AGENT_MAX) || reaches((instance, None), IN_ALL_MAX)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_instance_has_to_fail_repeatedly_on_one_agent_or_on_many() {
        for (tries, is_global, wanted) in [
            ("a1 a1", false, false),
            ("a1 a2 a1 a1", false, true),
            ("a1 b1 c1 d1 e1", false, false),
            ("a1 a2 a3 a4 a5", false, true),
            ("a1 b1 c1", true, true),
            ("a1 b2 c3 d4 e5", true, false),
        ] {
            let mut starts = FailedStarts::default();
            for (nth, (instance, agent)) in tries.split(' ').map(|it| it.split_at(1)).enumerate() {
                starts.note("/web", &format!("web.instance-{instance}._app.{nth}"), agent);
            }
            assert_eq!(starts.is_hopeless("/web", is_global), wanted, "{tries}");
        }
    }
}
