//! Which agents can have a CSI volume.

use std::collections::BTreeMap;
use std::fmt;

use super::options::{Options, PREFIX, TOPOLOGY};
use super::state::State;
use crate::reference::OPTION_PREFIX;

/// Begins a driver's entry in an agent's list of runtimes.
const ENTRY: &str = "csi=";

/// A place, such as a region and a zone in it.
pub type Segments = BTreeMap<String, String>;

/// A driver that works on an agent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Node {
    /// Its name.
    pub driver: String,
    /// Where it says that the agent is.
    pub topology: Segments,
}

/// What a volume asks of an agent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Need {
    driver: String,
    /// The agent must be within one of them, unless there is none.
    places: Vec<Segments>,
}

impl Node {
    /// Reads an entry of an agent's list of runtimes.
    pub fn parse(entry: &str) -> Option<Self> {
        let (driver, topology) = entry.strip_prefix(ENTRY)?.split_once(':')?;
        Some(Self { driver: driver.to_owned(), topology: parse_segments(topology).ok()? })
    }

    /// What [`Node::parse`] reads.
    pub fn entry(&self) -> String {
        format!("{ENTRY}{}:{}", self.driver, text_of(&self.topology))
    }
}

impl Need {
    /// That of a volume. Once its driver has said where it is, that replaces the user's wish.
    pub fn of(options: &Options, state: &State) -> Self {
        let mut places = match (&state.volume, &state.request) {
            (Some(volume), _) => volume.topology.clone(),
            (None, Some(request)) => vec![request.topology.clone()],
            (None, None) => Vec::new(),
        };
        if places.iter().all(Segments::is_empty) {
            places = Vec::from_iter(Some(options.topology.clone()).filter(|it| !it.is_empty()));
        }
        Self { driver: options.driver.clone(), places }
    }

    /// That of the volume which a task with these options would create.
    pub fn of_reference<'a>(
        mut options: impl Iterator<Item = (&'a str, &'a str)> + Clone,
    ) -> Option<Self> {
        let driver = options.clone().find(|it| it.0 == "driver")?.1.strip_prefix(PREFIX)?;
        let place = options.find(|it| it.0.strip_prefix(OPTION_PREFIX) == Some(TOPOLOGY));
        let places = Vec::from_iter(place.and_then(|it| parse_segments(it.1).ok()));
        Some(Self { driver: driver.to_owned(), places })
    }

    /// Whether an agent with these drivers can have the volume. In CSI, the case of keys doesn't matter.
    pub fn is_met_by(&self, nodes: &[Node]) -> bool {
        nodes.iter().filter(|it| it.driver == self.driver).any(|node| {
            let has = |(key, value): (&String, &String)| {
                node.topology.iter().any(|it| it.0.eq_ignore_ascii_case(key) && it.1 == value)
            };
            self.places.is_empty() || self.places.iter().any(|it| it.iter().all(has))
        })
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the CSI driver {}", self.driver)?;
        match Vec::from_iter(self.places.iter().map(text_of)).join(" or ") {
            places if places.is_empty() => Ok(()),
            places => write!(f, " in {:.500}", places.replace(char::is_control, " ")),
        }
    }
}

pub(super) fn parse_segments(text: &str) -> Result<Segments, &'static str> {
    let pairs = text.split_terminator(',').map(|it| {
        let pair = it.split_once('=').filter(|it| !it.0.is_empty());
        pair.map(|(key, value)| (key.to_owned(), value.to_owned()))
    });
    Option::from_iter(pairs).ok_or("write it as KEY=VALUE,KEY=VALUE")
}

fn text_of(segments: &Segments) -> String {
    Vec::from_iter(segments.iter().map(|(key, value)| format!("{key}={value}"))).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_needs_the_driver_and_all_segments_of_one_place() {
        let places = ["region=1,zone=a", "region=2"].map(|it| parse_segments(it).unwrap());
        let need = Need { driver: "disk".into(), places: places.into() };
        for (entry, expected) in [
            ("csi=disk:Zone=a,host=h,region=1", true),
            ("csi=disk:region=2,zone=b", true),
            ("csi=disk:region=1,zone=b", false),
            ("csi=disk:", false),
            ("csi=other:region=2", false),
        ] {
            let node = Node::parse(entry).unwrap();
            assert_eq!((&*node.entry(), need.is_met_by(&[node])), (entry, expected));
        }
    }
}
