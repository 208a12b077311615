//! What each operator means.
//!
//! GROUP_BY is the rule of Marathon's releases, also where a number of groups is given, and not the
//! rewrite that was never released: a value that no instance has yet is always accepted; one that
//! some have, only once there are as many values as asked for, and then only if it has the fewest
//! instances. So it never refuses a rack for being one too many, which the documentation doesn't
//! say either, and an app without a number needs no other rule than one with.

use std::collections::BTreeMap;

use regex::Regex;

use crate::agent::number_text;
use crate::{Constraint, Operator, Pattern, PatternBudget};

/// A compiled value of LIKE or UNLIKE.
pub trait Matcher {
    /// Whether all of `text` matches.
    fn matches(&self, text: &str) -> bool;
}

impl Matcher for Pattern {
    fn matches(&self, text: &str) -> bool {
        self.is_match(text)
    }
}

impl Matcher for &Regex {
    fn matches(&self, text: &str) -> bool {
        self.is_match(text)
    }
}

/// An [`Operator`] with its parsed value. `P` is an owned or a borrowed pattern.
#[derive(Debug)]
pub enum Condition<P = Pattern> {
    /// No other instance has the value.
    Unique,
    /// The value is this one, or else that of the first instance.
    Cluster(Option<String>),
    /// Instances are spread over at least so many values.
    GroupBy(usize),
    /// The value matches. `None`: the pattern is invalid or too complex, and no value passes.
    Like(Option<P>),
    /// The value doesn't match, or is missing. `None`: as for `Like`.
    Unlike(Option<P>),
    /// Fewer than so many other instances have the value.
    MaxPer(usize),
    /// The value is this one.
    Is(String),
}

impl Condition {
    pub(crate) fn of(constraint: &Constraint, budget: &mut PatternBudget) -> Self {
        let text = constraint.value.as_deref().unwrap_or_default();
        let number = || text.parse().unwrap_or(0);
        match constraint.operator {
            Operator::Unique => Self::Unique,
            Operator::Cluster => Self::Cluster((!text.is_empty()).then(|| text.to_owned())),
            Operator::GroupBy => Self::GroupBy(number()),
            Operator::Like => Self::Like(budget.compile(text).ok()),
            Operator::Unlike => Self::Unlike(budget.compile(text).ok()),
            Operator::MaxPer => Self::MaxPer(number()),
            Operator::Is => Self::is(text),
        }
    }
}

impl<P: Matcher> Condition<P> {
    /// `IS text`. Numbers are compared as attributes write them, so `0.80` is `0.8`.
    pub fn is(text: &str) -> Self {
        Self::Is(match text.parse::<f64>() {
            Ok(number) if number.is_finite() => number_text(number),
            _ => text.to_owned(),
        })
    }

    /// Whether it asks where the others are.
    pub fn compares(&self) -> bool {
        matches!(self, Self::Unique | Self::Cluster(None) | Self::GroupBy(_) | Self::MaxPer(_))
    }

    /// Whether an agent with the value `offered` passes, given the values of the `others`.
    pub fn holds(&self, offered: Option<&str>, others: &ValueCounts) -> bool {
        let Some(offered) = offered else { return matches!(self, Self::Unlike(_)) };
        match self {
            Self::Unique => others.count(offered) == 0,
            Self::Cluster(Some(value)) => value == offered,
            Self::Cluster(None) => others.first.as_deref().is_none_or(|first| first == offered),
            Self::GroupBy(groups) => match others.count(offered) {
                0 => true,
                count => others.counts.len() >= *groups && count == others.least(),
            },
            Self::Like(pattern) => pattern.as_ref().is_some_and(|like| like.matches(offered)),
            Self::Unlike(pattern) => pattern.as_ref().is_some_and(|like| !like.matches(offered)),
            Self::MaxPer(most) => others.count(offered) < *most,
            Self::Is(value) => value == offered,
        }
    }
}

/// A pattern that has to match the whole text. Users' input needs a [`PatternBudget`] instead.
///
/// # Errors
/// When the text is no regular expression of this release. What Java knows beyond that (looking
/// around, referring back) isn't supported.
pub fn pattern(text: &str) -> Result<Regex, regex::Error> {
    Regex::new(&format!("^(?:{text})$"))
}

/// How many instances have each value of one field.
#[derive(Debug, Default)]
pub struct ValueCounts {
    counts: BTreeMap<String, usize>,
    /// How many values have each count.
    by_count: BTreeMap<usize, usize>,
    /// That of the first one.
    first: Option<String>,
}

impl ValueCounts {
    /// Counts one more instance.
    pub fn add(&mut self, value: &str) {
        self.first.get_or_insert_with(|| value.to_owned());
        let count = self.counts.entry(value.to_owned()).or_default();
        if let Some(values) = self.by_count.get_mut(count) {
            *values -= 1;
            if *values == 0 {
                self.by_count.remove(count);
            }
        }
        *count += 1;
        *self.by_count.entry(*count).or_default() += 1;
    }

    fn count(&self, value: &str) -> usize {
        self.counts.get(value).copied().unwrap_or(0)
    }

    /// The count of the value that fewest have.
    fn least(&self) -> usize {
        self.by_count.keys().next().copied().unwrap_or(0)
    }
}
