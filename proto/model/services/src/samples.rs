//! Endpoints for tests.

use meros_proto::services::endpoint::Readiness;
use meros_proto::services::{Endpoint, Port, VirtualAddress};

/// A ready task of the app `/shop/db`, without ports.
pub(crate) fn task(id: u32, agent: u32) -> Endpoint {
    Endpoint {
        key: format!("t{id}"),
        id: format!("t{id}"),
        name: "db.shop".into(),
        discovery_name: Some("db.shop".into()),
        framework_name: "marathon".into(),
        agent_id: format!("c-S{agent}"),
        host_addresses: vec![format!("192.0.2.{agent}")],
        readiness: Readiness::Ready.into(),
        ..Endpoint::default()
    }
}

/// The same on a default bridge, with a mapped port behind a virtual address.
pub(crate) fn bridged(agent: u32) -> Endpoint {
    let port = Port {
        name: "sql".into(),
        protocol: "tcp".into(),
        host_port: 31_000,
        container_port: 5_432,
        discoverable: true,
        virtual_addresses: vec![VirtualAddress { host: "shop/db".into(), port: 5_432 }],
        weight: 1,
        ..Port::default()
    };
    Endpoint {
        container_addresses: vec!["172.30.0.2".into()],
        host_local_network: true,
        resource_ports: vec![31_000],
        ports: vec![port],
        ..task(1, agent)
    }
}
