//! Checks the labels for DNS, load balancing and links, which would otherwise have no effect.

use std::collections::BTreeMap;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::links::{LINKS, links};
use meros_proto::services::Port;
use meros_service::json::Faults;
use meros_services::labels;

pub(super) fn validate(app: &RunSpec, faults: &mut Faults) {
    let mut check = |place: String, key: &str, result: Result<(), String>| {
        if let Err(why) = result {
            faults.add(&format!("{place}/labels({key})"), why);
        }
    };
    let mut check_all = |place: String, all: &BTreeMap<String, String>| {
        for (key, value) in all {
            let result = match &**key {
                labels::PUBLISH
                | labels::PUBLISH_LOCAL
                | labels::PUBLISH_MODE
                | labels::PRIVATE
                    if place.is_empty() =>
                {
                    Err("is a label of a port, not of the app".to_owned())
                }
                labels::ALIASES => labels::aliases(value).map(drop),
                labels::SEARCH => labels::groups(value).map(drop),
                LINKS => links(app).map(drop),
                _ => labels::apply(&mut Port::default(), key, value),
            };
            check(place.clone(), key, result);
        }
    };
    check_all(String::new(), &app.labels);
    for (nth, port) in app.ports.iter().enumerate() {
        check_all(format!("/portDefinitions({nth})"), &port.labels);
    }
    for (nth, mapping) in app.port_mappings().iter().enumerate() {
        check_all(format!("/container/portMappings({nth})"), &mapping.labels);
    }
}
