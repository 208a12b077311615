//! Says what to do about refusals whose words are Marathon's. Clients compare those, so they stay.

use meros_service::http::ApiError;

/// The beginning of a message, and its hint.
const HINTS: &[(&str, &str)] = &[
    (
        "AppDefinition must either contain",
        "give either cmd or args; only a container with an image may have neither",
    ),
    ("AppDefinition can contain at most one Mesos", "keep one MESOS_* check, or use a COMMAND"),
    ("AppDefinition must not use 'checks'", "use healthChecks, or a container of type MESOS"),
    ("Health check port indices must", PORT_INDEX),
    ("Check port indices must", PORT_INDEX),
    ("No port definition reference for portName", "give a port this name, or change portName"),
    ("Number of instances is limited to 1", "define an app and a volume for each instance"),
    ("unreachableStrategy must be disabled", "remove the field, or set it to \"disabled\""),
    ("unsupported docker network type NONE", "use BRIDGE without portMappings"),
    ("must not specify both container.docker.network", "remove container.docker.network"),
    ("must not specify both networks and ipAddress", "remove ipAddress"),
    ("cannot specify both an IP address and port", "use networks and container.portMappings"),
    ("cannot specify both ports and port definitions", "remove ports"),
    ("may not be set in conjunction with fetch", "move each of uris to fetch, as {\"uri\": ...}"),
    ("Persistent volumes can not be changed", NEW_APP),
    ("Applications and Pods may not share", "choose another id, or remove the other one first"),
    ("Groups and ", "choose another id: a group of this name has members"),
    ("Dependency graph has cyclic", "no app may wait for itself, also not through its group"),
    ("enforceRole cannot be modified", "change it alone, with PATCH /v2/groups/ID"),
];
const PORT_INDEX: &str = "portIndex counts from 0: add the port, or give its number as port";
const NEW_APP: &str = "create an app with another id, and copy the data";

/// Adds hints to the faults of `error` that have none.
pub(super) fn explained(error: ApiError) -> ApiError {
    let ApiError::NotValid(mut faults) = error else { return error };
    let hints: Vec<_> = faults
        .iter()
        .filter(|(path, _)| faults.hint(path).is_none())
        .filter_map(|(path, mut messages)| {
            Some((path.to_owned(), messages.find_map(|message| hint(path, message))?))
        })
        .collect();
    hints.iter().for_each(|(path, hint)| faults.explain(path, hint));
    ApiError::NotValid(faults)
}

fn hint(path: &str, message: &str) -> Option<&'static str> {
    if path.ends_with("/role") && message.starts_with("got ") {
        return Some("remove the field, or put the app into a top-level group named like the role");
    }
    if path.ends_with("Capacity") && message.ends_with("expected 0.0") {
        return Some(
            "set it to 0: two instances can't run at once, because of a volume or a label",
        );
    }
    HINTS.iter().find(|(begin, _)| message.starts_with(begin)).map(|(_, hint)| *hint)
}
