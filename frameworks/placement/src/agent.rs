//! An agent as constraints see it: every field is text.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_proto::ids::AgentId;
use meros_proto::v1;

use crate::Runtimes;

/// An agent, as its offers describe it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Agent {
    /// Its id.
    pub id: AgentId,
    /// Its host name.
    pub hostname: String,
    /// Its region, where it has one.
    pub region: Option<String>,
    /// Its zone, where it has one.
    pub zone: Option<String>,
    /// Its attributes in the text form of constraints; the first where a name repeats.
    pub attributes: BTreeMap<String, String>,
    /// From the master's feed, and never stored. `None`: unknown.
    pub runtimes: Option<Arc<Runtimes>>,
}

impl Agent {
    /// From the fields that an offer and an `AgentInfo` both have.
    pub fn new(
        id: AgentId,
        hostname: &str,
        attributes: &[v1::Attribute],
        domain: Option<&v1::DomainInfo>,
    ) -> Self {
        let domain = domain.and_then(|domain| domain.fault_domain.as_ref());
        let attribute = |it: &v1::Attribute| Some((it.name.clone()?, text_of(it)?));
        Self {
            id,
            hostname: hostname.into(),
            region: domain.and_then(|domain| domain.region.as_ref()?.name.clone()),
            zone: domain.and_then(|domain| domain.zone.as_ref()?.name.clone()),
            attributes: attributes.iter().rev().filter_map(attribute).collect(),
            runtimes: None,
        }
    }
    /// The value of an agent's field. `None`: it has no such field.
    pub fn value(&self, field: &str) -> Option<&str> {
        match field {
            "hostname" | "@hostname" => Some(&self.hostname),
            "@region" => self.region.as_deref(),
            "@zone" => self.zone.as_deref(),
            name => self.attributes.get(name).map(String::as_str),
        }
    }
}

/// An attribute as constraints see it: a number with at most three decimals and no needless zeros,
/// a text as it is, `[1-3,7-9]` or `{a,b}`. `None`: it has no value.
pub(crate) fn text_of(attribute: &v1::Attribute) -> Option<String> {
    if let Some(scalar) = &attribute.scalar {
        return Some(number_text(scalar.value()));
    }
    if let Some(text) = &attribute.text {
        return Some(text.value().to_owned());
    }
    if let Some(ranges) = &attribute.ranges {
        return Some(ranges_text(
            ranges.range.iter().map(|range| (range.begin(), range.end())).collect(),
        ));
    }
    let mut items = attribute.set.as_ref()?.item.clone();
    items.sort_unstable();
    Some(format!("{{{}}}", items.join(",")))
}

/// Ranges in order and without spaces: `[1-3,7-9]`.
pub fn ranges_text(mut ranges: Vec<(u64, u64)>) -> String {
    ranges.sort_unstable();
    let ranges: Vec<String> =
        ranges.into_iter().map(|(begin, end)| format!("{begin}-{end}")).collect();
    format!("[{}]", ranges.join(","))
}

/// A number with at most three decimals, a half to the even one: 1.0 is `1`, 0.0625 is `0.062`.
pub(crate) fn number_text(number: f64) -> String {
    let text = format!("{number:.3}");
    let text = text.trim_end_matches('0').trim_end_matches('.');
    if text == "-0" { "0".into() } else { text.into() }
}

#[cfg(test)]
mod tests {
    use meros_proto::v1::value::{Range, Ranges, Scalar, Set, Text};

    use super::*;

    #[test]
    fn attributes_are_compared_by_their_text() {
        let scalar = |value| v1::Attribute {
            scalar: Some(Scalar { value: Some(value) }),
            ..Default::default()
        };
        let range = |begin, end| Range { begin: Some(begin), end: Some(end) };
        let text = Text { value: Some("r 1".into()) };
        let ranges = Ranges { range: vec![range(7, 9), range(1, 3)] };
        let set = Set { item: vec!["b".into(), "a".into()] };
        for (attribute, expected) in [
            (scalar(1.0), Some("1")),
            (scalar(0.80), Some("0.8")),
            (scalar(0.0625), Some("0.062")),
            (scalar(0.1875), Some("0.188")),
            (scalar(-0.0001), Some("0")),
            (scalar(100.0), Some("100")),
            (v1::Attribute { text: Some(text), ..Default::default() }, Some("r 1")),
            (v1::Attribute { ranges: Some(ranges), ..Default::default() }, Some("[1-3,7-9]")),
            (v1::Attribute { set: Some(set), ..Default::default() }, Some("{a,b}")),
            (v1::Attribute::default(), None),
        ] {
            assert_eq!(text_of(&attribute).as_deref(), expected, "{attribute:?}");
        }
    }
}
