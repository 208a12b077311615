//! All constraints of an app or a job, prepared for many offers.

use crate::{Agent, Condition, Constraint, PatternBudget, RuntimeNeeds, ValueCounts};

/// An app's constraints, prepared for many offers.
#[derive(Debug)]
pub struct Rules {
    rules: Vec<Rule>,
    /// Whether agents of other regions than the master's are of use.
    remote: bool,
    needs: RuntimeNeeds,
}

#[derive(Debug)]
struct Rule {
    field: String,
    condition: Condition,
}

/// The placement of an app's other instances, as far as its constraints need it.
#[derive(Debug)]
pub struct Neighbours {
    /// One for each rule.
    values: Vec<ValueCounts>,
}

impl Rules {
    /// Parses `constraints`.
    pub fn of(constraints: &[Constraint]) -> Self {
        let mut budget = PatternBudget::stored();
        let rule = |constraint: &Constraint| Rule {
            field: constraint.field.clone(),
            condition: Condition::of(constraint, &mut budget),
        };
        let remote = |constraint: &Constraint| matches!(&*constraint.field, "@region" | "@zone");
        Self {
            rules: constraints.iter().map(rule).collect(),
            remote: constraints.iter().any(remote),
            needs: RuntimeNeeds::default(),
        }
    }

    /// The same for tasks that need more than a plain command does.
    #[must_use]
    pub fn needing(self, needs: RuntimeNeeds) -> Self {
        Self { needs, ..self }
    }

    /// What its tasks need of an agent's runtimes.
    pub fn needs(&self) -> &RuntimeNeeds {
        &self.needs
    }

    /// Why the runtimes of `agent` can't run a task.
    pub fn unsupported(&self, agent: &Agent) -> Option<String> {
        self.needs.refusal(agent.runtimes.as_ref()?)
    }

    /// Why they can't at the moment. The agent keeps its tasks, and those that need this agent wait for it.
    pub fn outage<'a>(&self, agent: &'a Agent) -> Option<&'a str> {
        self.needs.outage(agent.runtimes.as_ref()?)
    }

    /// Whether an agent is of no use whatever the constraints say: too far away, or unable to run a task.
    pub fn excludes(&self, agent: &Agent, home: Option<&str>) -> bool {
        self.is_too_remote(agent, home) || self.unsupported(agent).is_some()
    }

    /// Where `others` are. The next one is added by [`Rules::add`].
    pub fn neighbours<'a>(&self, others: impl Iterator<Item = &'a Agent>) -> Neighbours {
        let values = self.rules.iter().map(|_| ValueCounts::default()).collect();
        let mut neighbours = Neighbours { values };
        if self.rules.iter().any(|rule| rule.condition.compares()) {
            for agent in others {
                self.add(&mut neighbours, agent);
            }
        }
        neighbours
    }

    /// Whether a UNIQUE or MAX_PER constraint leaves no room on `agent` beside `neighbours`.
    pub fn is_full(&self, agent: &Agent, neighbours: &Neighbours) -> bool {
        self.rules.iter().zip(&neighbours.values).any(|(rule, values)| {
            matches!(rule.condition, Condition::Unique | Condition::MaxPer(_))
                && !rule.holds(agent, values)
        })
    }

    /// Notes that an instance is placed on `agent`.
    pub fn add(&self, neighbours: &mut Neighbours, agent: &Agent) {
        for (rule, values) in self.rules.iter().zip(&mut neighbours.values) {
            if let Some(value) = agent.value(&rule.field).filter(|_| rule.condition.compares()) {
                values.add(value);
            }
        }
    }

    /// The first rule that keeps an instance off `agent`, by its place.
    pub fn broken(&self, agent: &Agent, neighbours: &Neighbours) -> Option<usize> {
        let rules = self.rules.iter().zip(&neighbours.values);
        rules.enumerate().find(|(_, (rule, values))| !rule.holds(agent, values)).map(|(at, _)| at)
    }

    /// Whether an agent is too far away: in another region than the master, and nothing in the
    /// rules speaks of regions or zones.
    pub fn is_too_remote(&self, agent: &Agent, home: Option<&str>) -> bool {
        let region = agent.region.as_deref();
        !self.remote && home.is_some() && region.is_some() && region != home
    }
}

impl Rule {
    fn holds(&self, agent: &Agent, others: &ValueCounts) -> bool {
        self.condition.holds(agent.value(&self.field), others)
    }
}

#[cfg(test)]
mod tests {
    use meros_proto::ids::AgentId;

    use super::*;
    use crate::Operator;

    /// The agent `h1`, without a rack if that is empty.
    fn on_rack(rack: &str) -> Agent {
        let attributes =
            (!rack.is_empty()).then(|| ("rack".into(), rack.into())).into_iter().collect();
        Agent {
            id: AgentId::parse("a").unwrap(),
            hostname: "h1".into(),
            region: None,
            zone: None,
            attributes,
            runtimes: None,
        }
    }

    /// Checks an agent on the rack `offered`, with other instances on the racks `placed`.
    #[track_caller]
    fn check(operator: Operator, value: &str, offered: &str, placed: &[&str], passes: bool) {
        let value = (!value.is_empty()).then(|| value.to_owned());
        let rules = Rules::of(&[Constraint { field: "rack".into(), operator, value }]);
        let others: Vec<_> = placed.iter().map(|rack| on_rack(rack)).collect();
        let mut one_by_one = rules.neighbours(std::iter::empty());
        others.iter().for_each(|agent| rules.add(&mut one_by_one, agent));
        for neighbours in [rules.neighbours(others.iter()), one_by_one] {
            let broken = rules.broken(&on_rack(offered), &neighbours);
            assert_eq!(
                broken.is_none(),
                passes,
                "{operator:?} offered {offered:?} placed {placed:?}"
            );
        }
    }

    #[test]
    fn unique_wants_a_value_that_no_other_has() {
        check(Operator::Unique, "", "a", &[], true);
        check(Operator::Unique, "", "a", &["b"], true);
        check(Operator::Unique, "", "a", &["b", "a"], false);
        check(Operator::Unique, "", "", &[], false);
    }

    #[test]
    fn cluster_wants_the_value_or_that_of_the_first() {
        check(Operator::Cluster, "a", "a", &[], true);
        check(Operator::Cluster, "a", "b", &[], false);
        check(Operator::Cluster, "", "b", &[], true);
        check(Operator::Cluster, "", "b", &["b"], true);
        check(Operator::Cluster, "", "b", &["a"], false);
        check(Operator::Cluster, "a", "", &[], false);
    }

    #[test]
    fn group_by_fills_new_values_first_and_then_the_emptiest() {
        check(Operator::GroupBy, "", "a", &[], true);
        check(Operator::GroupBy, "", "a", &["a"], true);
        check(Operator::GroupBy, "", "a", &["a", "b"], true);
        check(Operator::GroupBy, "", "a", &["a", "a", "b"], false);
        check(Operator::GroupBy, "3", "a", &["a"], false);
        check(Operator::GroupBy, "3", "b", &["a"], true);
        check(Operator::GroupBy, "3", "a", &["a", "b", "c"], true);
        check(Operator::GroupBy, "3", "d", &["a", "b", "c"], true);
        check(Operator::GroupBy, "3", "", &[], false);
        // Not the rewrite that was never released: it would fill a rack before it knows three,
        // and refuse a fourth.
        check(Operator::GroupBy, "3", "a", &["a", "b"], false);
        check(Operator::GroupBy, "3", "e", &["a", "b", "c", "d"], true);
        check(Operator::GroupBy, "3", "a", &["a", "b", "c", "d", "d"], true);
        check(Operator::GroupBy, "3", "d", &["a", "b", "c", "d", "d"], false);
    }

    #[test]
    fn like_matches_the_whole_text_and_unlike_lets_the_missing_pass() {
        check(Operator::Like, "r[1-3]", "r2", &[], true);
        check(Operator::Like, "r[1-3]", "r22", &[], false);
        check(Operator::Like, "a|b", "xa", &[], false);
        check(Operator::Like, "a|b", "", &[], false);
        check(Operator::Like, "(", "a", &[], false);
        check(Operator::Unlike, "r[1-3]", "r2", &[], false);
        check(Operator::Unlike, "r[1-3]", "r4", &[], true);
        check(Operator::Unlike, "r[1-3]", "", &[], true);
    }

    #[test]
    fn max_per_counts_those_with_the_same() {
        check(Operator::MaxPer, "2", "a", &["a", "b"], true);
        check(Operator::MaxPer, "2", "a", &["a", "b", "a"], false);
        check(Operator::MaxPer, "0", "a", &[], false);
    }

    #[test]
    fn is_compares_numbers_by_value() {
        check(Operator::Is, "a", "a", &[], true);
        check(Operator::Is, "a", "b", &[], false);
        check(Operator::Is, "0.80", "0.8", &[], true);
        check(Operator::Is, "1.0", "1", &[], true);
        check(Operator::Is, "a", "", &[], false);
    }

    #[test]
    fn all_rules_must_hold_and_the_first_broken_one_is_named() {
        let like = |text: &str| Constraint {
            field: "hostname".into(),
            operator: Operator::Like,
            value: Some(text.into()),
        };
        let constraints = [like("h.*"), like("x"), like("y")];
        let agent = &on_rack("");
        let rules = Rules::of(&constraints);
        assert_eq!(rules.broken(agent, &rules.neighbours(std::iter::empty())), Some(1));
    }

    #[test]
    fn another_region_is_too_remote_unless_a_rule_speaks_of_regions_or_zones() {
        let mut agent = on_rack("");
        let with_rule = |field: &str| {
            let (field, operator) = (field.into(), Operator::Unique);
            let constraints = [Constraint { field, operator, value: None }];
            Rules::of(&constraints)
        };
        for (region, home, field, remote) in [
            (Some("eu"), Some("us"), "hostname", true),
            (Some("us"), Some("us"), "hostname", false),
            (Some("eu"), Some("us"), "@region", false),
            (Some("eu"), Some("us"), "@zone", false),
            (None, Some("us"), "hostname", false),
            (Some("eu"), None, "hostname", false),
        ] {
            agent.region = region.map(str::to_owned);
            assert_eq!(with_rule(field).is_too_remote(&agent, home), remote, "{region:?} {field}");
        }
    }
}
