//! Placement constraints: a field, an operator and an argument.

use std::fmt;

use meros_placement::{Condition, ValueCounts, pattern};
use regex::Regex;

use super::site::{Field, Site};

/// A rule for where something may run.
#[derive(Debug, Clone)]
pub struct Constraint {
    /// The field to check.
    pub field: Field,
    /// The condition for its value.
    pub operator: Operator,
}

/// A constraint's condition.
#[derive(Debug, Clone)]
pub enum Operator {
    /// `IS`, `EQ`, or `CLUSTER` with a value: the value is equal.
    Equal(String),
    /// `CLUSTER` without a value: the value is the same for all instances.
    Cluster,
    /// `LIKE`: the whole value matches.
    Like(Regex),
    /// `UNLIKE`: the value doesn't match or doesn't exist.
    Unlike(Regex),
    /// `UNIQUE`: the value is different for each instance.
    Unique,
    /// `GROUP_BY`: instances are spread evenly over at least this number of values.
    GroupBy(usize),
    /// `MAX_PER`: at most this number of instances have the same value.
    MaxPer(usize),
}

/// Why a constraint is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConstraintError {
    /// It doesn't consist of a field, an operator and at most one argument.
    #[error("a constraint has a field, an operator and at most one argument")]
    Shape,
    /// The operator is unknown.
    #[error("{0:?} is no operator: use IS, CLUSTER, LIKE, UNLIKE, UNIQUE, GROUP_BY or MAX_PER")]
    Operator(String),
    /// The argument is missing.
    #[error("{0} needs an argument")]
    NoArgument(&'static str),
    /// The argument isn't a number above 0.
    #[error("{operator} needs a number from 1, not {argument:?}")]
    Number {
        /// The operator.
        operator: &'static str,
        /// The argument.
        argument: String,
    },
    /// The argument isn't a regular expression.
    #[error("{0:?} is no regular expression")]
    Regex(String),
}

impl Constraint {
    /// Parses `[field, operator]` or `[field, operator, argument]`. The operator's case doesn't
    /// matter.
    ///
    /// # Errors
    /// See [`ConstraintError`].
    pub fn parse(parts: &[impl AsRef<str>]) -> Result<Self, ConstraintError> {
        let parts: Vec<&str> = parts.iter().map(AsRef::as_ref).collect();
        let (field, operator, argument) = match parts.as_slice() {
            [field, operator] => (field, operator, None),
            [field, operator, argument] => (field, operator, Some(*argument)),
            _ => return Err(ConstraintError::Shape),
        };
        let operator = match operator.to_ascii_uppercase().as_str() {
            "IS" | "EQ" => Operator::Equal(required("IS", argument)?.to_owned()),
            "CLUSTER" => match argument.filter(|value| !value.is_empty()) {
                Some(value) => Operator::Equal(value.to_owned()),
                None => Operator::Cluster,
            },
            "LIKE" => Operator::Like(whole(required("LIKE", argument)?)?),
            "UNLIKE" => Operator::Unlike(whole(required("UNLIKE", argument)?)?),
            "UNIQUE" => Operator::Unique,
            "GROUP_BY" => Operator::GroupBy(match argument.filter(|text| !text.is_empty()) {
                Some(argument) => number("GROUP_BY", argument)?,
                None => 1,
            }),
            "MAX_PER" => Operator::MaxPer(number("MAX_PER", required("MAX_PER", argument)?)?),
            _ => return Err(ConstraintError::Operator((*operator).to_owned())),
        };
        Ok(Self { field: Field::parse(field), operator })
    }

    /// Whether an instance may run at `site` if others run at `placed`.
    pub fn allows(&self, site: &Site, placed: &[Site]) -> bool {
        let value = site.value(&self.field);
        let condition = match &self.operator {
            // Also a text that looks like a number.
            Operator::Equal(wanted) if value.as_ref() == Some(wanted) => return true,
            Operator::Equal(wanted) => Condition::is(wanted),
            Operator::Like(regex) => Condition::Like(Some(regex)),
            Operator::Unlike(regex) => Condition::Unlike(Some(regex)),
            Operator::Cluster => Condition::Cluster(None),
            Operator::Unique => Condition::Unique,
            Operator::MaxPer(most) => Condition::MaxPer(*most),
            Operator::GroupBy(groups) => Condition::GroupBy(*groups),
        };
        let mut others = ValueCounts::default();
        if condition.compares() {
            placed
                .iter()
                .filter_map(|site| site.value(&self.field))
                .for_each(|value| others.add(&value));
        }
        condition.holds(value.as_deref(), &others)
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.field)?;
        match &self.operator {
            Operator::Equal(value) => write!(f, "IS {value}"),
            Operator::Cluster => f.write_str("CLUSTER"),
            Operator::Like(regex) => write!(f, "LIKE {}", inside(regex)),
            Operator::Unlike(regex) => write!(f, "UNLIKE {}", inside(regex)),
            Operator::Unique => f.write_str("UNIQUE"),
            Operator::GroupBy(groups) => write!(f, "GROUP_BY {groups}"),
            Operator::MaxPer(most) => write!(f, "MAX_PER {most}"),
        }
    }
}

/// The expression without what `whole` added.
fn inside(regex: &Regex) -> &str {
    let text = regex.as_str();
    text.strip_prefix("^(?:").and_then(|text| text.strip_suffix(")$")).unwrap_or(text)
}

/// A regular expression that must match the whole value.
fn whole(text: &str) -> Result<Regex, ConstraintError> {
    pattern(text).map_err(|_| ConstraintError::Regex(text.to_owned()))
}

fn required<'a>(
    operator: &'static str,
    argument: Option<&'a str>,
) -> Result<&'a str, ConstraintError> {
    argument.filter(|text| !text.is_empty()).ok_or(ConstraintError::NoArgument(operator))
}

fn number(operator: &'static str, argument: &str) -> Result<usize, ConstraintError> {
    argument
        .parse()
        .ok()
        .filter(|number| *number > 0)
        .ok_or_else(|| ConstraintError::Number { operator, argument: argument.to_owned() })
}

#[cfg(test)]
mod tests {
    use meros_proto::attributes::Attributes;

    use super::*;

    fn site(text: &str) -> Site {
        let (hostname, attributes) = text.split_once(' ').unwrap_or((text, ""));
        Site {
            hostname: hostname.to_owned(),
            zone: Some(format!("zone-of-{hostname}")),
            attributes: Attributes::parse(attributes).expect("attributes"),
            ..Site::default()
        }
    }

    #[test]
    fn operators_behave_as_in_marathon() {
        for (constraint, here, placed, allowed) in [
            ("rack IS r1", "h1 rack:r1", vec![], true),
            ("rack EQ r1", "h1 rack:r2", vec![], false),
            ("rack IS r1", "h1", vec![], false),
            ("hostname CLUSTER h1", "h1", vec![], true),
            ("hostname CLUSTER h1", "h2", vec![], false),
            ("rack CLUSTER", "h1 rack:r1", vec![], true),
            ("rack CLUSTER", "h1 rack:r1", vec!["h2 rack:r1"], true),
            ("rack CLUSTER", "h1 rack:r1", vec!["h2 rack:r2"], false),
            ("rack LIKE r[12]", "h1 rack:r2", vec![], true),
            ("rack LIKE r[12]", "h1 rack:r22", vec![], false),
            ("rack LIKE r1|r2", "h1 rack:r2", vec![], true),
            ("rack LIKE r1|r2", "h1 rack:r2x", vec![], false),
            ("rack LIKE .*", "h1", vec![], false),
            ("rack UNLIKE r[12]", "h1 rack:r3", vec![], true),
            ("rack UNLIKE r[12]", "h1 rack:r1", vec![], false),
            ("rack UNLIKE r[12]", "h1", vec![], true),
            ("hostname UNIQUE", "h1", vec!["h2", "h3"], true),
            ("@hostname unique", "h1", vec!["h2", "h1"], false),
            ("@zone UNIQUE", "h1", vec!["h1"], false),
            ("@region UNIQUE", "h1", vec![], false),
            ("rack MAX_PER 2", "h1 rack:a", vec!["h1 rack:a", "h1 rack:b"], true),
            ("rack MAX_PER 2", "h1 rack:a", vec!["h1 rack:a", "h2 rack:a"], false),
            ("rack GROUP_BY", "h1 rack:a", vec!["h1 rack:a"], true),
            ("rack GROUP_BY", "h1 rack:a", vec!["h1 rack:a", "h1 rack:a", "h2 rack:b"], false),
            ("rack GROUP_BY", "h1 rack:b", vec!["h1 rack:a", "h1 rack:a", "h2 rack:b"], true),
            ("rack GROUP_BY 3", "h1 rack:a", vec!["h1 rack:a", "h2 rack:b"], false),
            ("rack GROUP_BY 3", "h3 rack:c", vec!["h1 rack:a", "h2 rack:b"], true),
            ("size IS 4.0", "h1 size:4", vec![], true),
            ("free IS [1-3,7-9]", "h1 free:[7-9,1-3]", vec![], true),
            ("rack CLUSTER", "h1 rack:a", vec!["h2 rack:a", "h3 rack:b"], true),
            ("size IS 4", "h1 size:4", vec![], true),
        ] {
            let parts: Vec<&str> = constraint.split(' ').collect();
            let parsed = Constraint::parse(&parts).expect(constraint);
            let others: Vec<Site> = placed.iter().map(|text| site(text)).collect();
            let judged = parsed.allows(&site(here), &others);
            assert_eq!(judged, allowed, "{constraint} at {here} with {placed:?}");
        }
    }

    #[test]
    fn invalid_constraints_are_rejected_with_the_reason() {
        for (parts, error) in [
            (vec!["rack"], "a constraint has a field, an operator and at most one argument"),
            (vec!["rack", "IS"], "IS needs an argument"),
            (vec!["rack", "MAX_PER", "0"], "MAX_PER needs a number from 1, not \"0\""),
            (vec!["rack", "GROUP_BY", "x"], "GROUP_BY needs a number from 1, not \"x\""),
            (vec!["rack", "LIKE", "("], "\"(\" is no regular expression"),
        ] {
            assert_eq!(Constraint::parse(&parts).expect_err(error).to_string(), error);
        }
        let unknown = Constraint::parse(&["rack", "NEAR", "x"]).expect_err("no such operator");
        assert!(unknown.to_string().starts_with("\"NEAR\" is no operator"));
    }

    #[test]
    fn a_constraint_prints_as_it_was_written() {
        for text in ["rack IS r1", "hostname UNIQUE", "rack LIKE r1|r2", "@zone MAX_PER 2"] {
            let parts: Vec<&str> = text.split(' ').collect();
            assert_eq!(Constraint::parse(&parts).expect(text).to_string(), text);
        }
    }
}
