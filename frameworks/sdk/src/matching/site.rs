//! The properties of agents that constraints check.

use std::fmt;

use meros_placement::ranges_text;
use meros_proto::attributes::{AttributeError, AttributeValue, Attributes};
use meros_proto::v1;

/// The location of an offer or a task.
#[derive(Debug, Clone, Default)]
pub struct Site {
    /// The agent's host name.
    pub hostname: String,
    /// The agent's region, if it has one.
    pub region: Option<String>,
    /// The agent's zone, if it has one.
    pub zone: Option<String>,
    /// The agent's attributes.
    pub attributes: Attributes,
}

/// A field that constraints can check.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    /// `hostname` or `@hostname`.
    Hostname,
    /// `@region`.
    Region,
    /// `@zone`.
    Zone,
    /// Any other name: an agent's attribute.
    Attribute(String),
}

impl Field {
    /// The field with this name.
    pub fn parse(name: &str) -> Self {
        match name {
            "hostname" | "@hostname" => Self::Hostname,
            "@region" => Self::Region,
            "@zone" => Self::Zone,
            other => Self::Attribute(other.to_owned()),
        }
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hostname => "hostname",
            Self::Region => "@region",
            Self::Zone => "@zone",
            Self::Attribute(name) => name,
        })
    }
}

impl Site {
    /// From the fields of an offer or an agent.
    pub(crate) fn of(
        hostname: &str,
        domain: Option<&v1::DomainInfo>,
        attributes: &[v1::Attribute],
    ) -> Result<Self, AttributeError> {
        let domain = domain.and_then(|it| it.fault_domain.as_ref());
        Ok(Self {
            hostname: hostname.to_owned(),
            region: domain.and_then(|it| it.region.as_ref()?.name.clone()),
            zone: domain.and_then(|it| it.zone.as_ref()?.name.clone()),
            attributes: Attributes::from_protos(attributes)?,
        })
    }

    /// The field's value as text, or `None` if the agent has no such attribute.
    pub fn value(&self, field: &Field) -> Option<String> {
        match field {
            Field::Hostname => Some(self.hostname.clone()),
            Field::Region => self.region.clone(),
            Field::Zone => self.zone.clone(),
            Field::Attribute(name) => self.attributes.get(name).map(|value| match value {
                AttributeValue::Scalar(number) => number.to_string(),
                AttributeValue::Ranges(ranges) => {
                    ranges_text(ranges.iter().map(|range| (range.begin(), range.end())).collect())
                }
                AttributeValue::Text(text) => text.to_string(),
            }),
        }
    }
}
