//! Constraints as users write them and frameworks store them.

use serde::{Deserialize, Serialize};

/// The constraints of one app, pod or job: each is checked for each offer.
pub const CONSTRAINTS_MAX: usize = 100;

/// A placement constraint.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Constraint {
    /// What of an agent is looked at: `hostname`, `@hostname`, `@region`, `@zone`, or the name of
    /// an attribute.
    pub field: String,
    /// How it is looked at.
    pub operator: Operator,
    /// What it is compared with, where the operator needs it.
    pub value: Option<String>,
}

/// The operator of a constraint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Operator {
    /// No two instances have the same.
    Unique,
    /// All instances have the same: the value, or whatever the first one has.
    Cluster,
    /// Instances are spread evenly over the values.
    GroupBy,
    /// It matches a pattern.
    Like,
    /// It doesn't match a pattern, or is missing.
    Unlike,
    /// At most so many instances have the same.
    MaxPer,
    /// It is the value.
    Is,
}

impl Operator {
    /// As Marathon writes it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unique => "UNIQUE",
            Self::Cluster => "CLUSTER",
            Self::GroupBy => "GROUP_BY",
            Self::Like => "LIKE",
            Self::Unlike => "UNLIKE",
            Self::MaxPer => "MAX_PER",
            Self::Is => "IS",
        }
    }

    /// Reads what Marathon writes.
    pub fn parse(text: &str) -> Option<Self> {
        [
            Self::Unique,
            Self::Cluster,
            Self::GroupBy,
            Self::Like,
            Self::Unlike,
            Self::MaxPer,
            Self::Is,
        ]
        .into_iter()
        .find(|operator| operator.as_str() == text)
    }
}
