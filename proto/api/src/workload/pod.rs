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
        networks: Vec<Network>,
        volumes: Vec<Volume>,
        secrets: BTreeMap<String, Secret>,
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
        id: String,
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
    Scaling {
        instances: u64,
    }
}
