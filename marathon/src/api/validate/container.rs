//! The rules on containers, their ports and their volumes.

use std::collections::BTreeSet;

use meros_marathon_core::apps::{RunSpec, VolumeSource};
use meros_service::json::Faults;

use crate::api::model::persistent_volume;

/// Notes every rule that the container of `app` breaks.
pub(super) fn container(app: &RunSpec, faults: &mut Faults) {
    port_mappings(app, faults);
    external_volumes(app, faults);
    persistent_volumes(app, faults);
    if app.docker().is_some() && app.check.is_some() {
        faults.add("/check", "AppDefinition must not use 'checks' if using docker");
    }
}

fn port_mappings(app: &RunSpec, faults: &mut Faults) {
    let networks = app.networking.containers();
    let listed = Vec::from_iter(networks.iter().map(|network| &*network.name)).join(", ");
    let known: BTreeSet<_> = networks.iter().map(|network| &*network.name).collect();
    let mut names = BTreeSet::new();
    for (index, mapping) in app.port_mappings().iter().enumerate() {
        let path = format!("/container/portMappings({index})");
        if mapping.name.as_ref().is_some_and(|name| !names.insert(name)) {
            faults.add("/container/portMappings", "Port names must be unique.");
        }
        for name in mapping.networks.iter().filter(|name| !known.contains(name.as_str())) {
            let message = format!("got {name}, expected one of: {listed:.1000}");
            faults.add(&format!("{path}/networkNames"), message);
        }
        if networks.len() > 1 && mapping.host_port.is_some() && mapping.networks.len() != 1 {
            faults.add(
                &path,
                "networkNames must be a single item list when hostPort is specified and more than \
                 1 container network is defined",
            );
        }
    }
}

/// A volume of a driver is used by one task at a time, so that no second one may run.
fn external_volumes(app: &RunSpec, faults: &mut Faults) {
    let volumes = app.container.iter().flat_map(|container| &container.volumes);
    let mut names = BTreeSet::new();
    for volume in volumes {
        let VolumeSource::External(external) = &volume.source else { continue };
        if !names.insert(&external.name) {
            faults.add("/container/volumes", "Volume names must be unique");
        }
    }
    if names.is_empty() {
        return;
    }
    if app.instances > 1 {
        faults.add(
            "/instances",
            format!(
                "Number of instances is limited to 1 when declaring DVDI volumes in app [{}]",
                app.id
            ),
        );
    }
    no_over_capacity(app, faults);
}

fn persistent_volumes(app: &RunSpec, faults: &mut Faults) {
    let mut names = BTreeSet::new();
    for (index, volume) in app.container.iter().flat_map(|container| &container.volumes).enumerate()
    {
        let VolumeSource::Persistent(persistent) = &volume.source else { continue };
        let (name, path) = (&*volume.container_path, format!("/container/volumes({index})"));
        let is_odd = matches!(name, "." | "..")
            || name.contains(|it: char| it.is_control() || it.is_whitespace() || it == '\\');
        let rules = [
            (name.contains('/'), "containerPath", "value must not contain \"/\""),
            (is_odd, "containerPath", "must be the name of a folder, without spaces"),
            // Both are part of the volume's id, which names a folder on the agent.
            (
                name.len() + app.id.as_str().len() > 218,
                "containerPath",
                "must have at most 218 bytes together with the app's id",
            ),
            (!names.insert(name), "containerPath", "must be unique"),
            (volume.read_only, "mode", "must be RW"),
        ];
        rules
            .into_iter()
            .filter(|rule| rule.0)
            .for_each(|(_, field, message)| faults.add(&format!("{path}/{field}"), message));
        persistent_volume::validate(persistent, &format!("{path}/persistent"), faults);
    }
}

pub(super) fn no_over_capacity(app: &RunSpec, faults: &mut Faults) {
    let over = app.upgrade.maximum_over_capacity;
    if over != 0.0 {
        let message = format!("got {over:?}, expected 0.0");
        faults.add("/upgradeStrategy/maximumOverCapacity", message);
    }
}
