//! A pod of Marathon.

use std::collections::BTreeMap;

use super::field::part;
use super::{Labels, Network, Secret, Variable, Volume};

part! {
    Pod {
        id: String,
        labels: Labels,
        environment: BTreeMap<String, Variable>,
        containers: Vec<PodContainer>,
        scaling: Scaling,
        scheduling: Scheduling,
        networks: Vec<Network>,
        volumes: Vec<Volume>,
        secrets: BTreeMap<String, Secret>,
        role: String,
        version: String,
    }
}

part! {
    PodContainer {
        name: String,
        image: Image,
        exec: Exec,
        environment: BTreeMap<String, Variable>,
        endpoints: Vec<Endpoint>,
    }
}

part! {
    Image {
        kind: String,
        id: String,
        force_pull: bool,
    }
}

part! {
    Exec {
        command: Command,
    }
}

part! {
    Command {
        shell: String,
        argv: Vec<String>,
    }
}

part! {
    Endpoint {
        name: String,
        container_port: u16,
        host_port: u16,
        protocol: Vec<String>,
        labels: Labels,
    }
}

part! {
    Scheduling {
        placement: Placement,
    }
}

part! {
    Placement {
        constraints: Vec<PodConstraint>,
    }
}

part! {
    PodConstraint {
        field_name: String,
        operator: String,
        value: String,
    }
}

part! {
    Scaling {
        instances: u64,
    }
}
