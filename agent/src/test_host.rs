//! The host of unit tests.

use std::path::PathBuf;
use std::sync::Arc;

use meros_agent_base::host::Host;
use meros_proto::attributes::Attributes;
use meros_proto::resources::Resources;
use meros_proto::time::Timestamp;

/// A host that has nothing.
pub(crate) fn host() -> Host {
    Host {
        number: 1,
        hostname: "host".to_owned(),
        address: ([127, 0, 0, 1], 5051).into(),
        resources: Resources::new(),
        attributes: Attributes::default(),
        domain: None,
        work_dir: PathBuf::new(),
        boot_id: String::new(),
        incarnation: String::new(),
        started: Timestamp::default(),
        flags: Arc::new([]),
    }
}
