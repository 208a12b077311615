//! The file with the sources and their confirmed positions. Blocks.
//!
//! Format 1 is a JSON list of [`Record`]s. Whether a container has ended is for the agent's core to say.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use meros_proto::ids::ContainerId;
use meros_runtime::whole_file;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::origin::Origin;
use crate::stream::Position;

/// In the work directory.
const FILE: &str = "syslog-v1.json";

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    #[serde(serialize_with = "write_id", deserialize_with = "read_id")]
    pub(crate) container: ContainerId,
    pub(crate) origin: Arc<Origin>,
    /// Of standard output and standard error.
    pub(crate) positions: [Position; 2],
}

pub(crate) fn load(work_dir: &Path) -> io::Result<Vec<Record>> {
    match fs::read(work_dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

pub(crate) fn save(work_dir: &Path, records: &[Record]) -> io::Result<()> {
    whole_file::replace(&work_dir.join(FILE), &serde_json::to_vec(records)?, 0o600)
}

fn write_id<S: Serializer>(id: &ContainerId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(id.as_str())
}

fn read_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ContainerId, D::Error> {
    ContainerId::parse(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_of_format_1_is_read_and_written() {
        let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/formats/0.4.0");
        let origin = Origin {
            namespace: "shop".into(),
            app: "/shop/pod".into(),
            task: "shop_pod.instance-1.web.1".into(),
            sandbox: "slaves/S0/frameworks/F0/executors/instance-shop_pod.1/runs/outer".into(),
        };
        let stdout =
            Position { file: 2, offset: 17, total: 20_971_537, time: 1_798_934_400_000_000_001 };
        let expected = [Record {
            container: ContainerId::parse("outer.inner").expect("an id"),
            origin: Arc::new(origin),
            positions: [stdout, Position::default()],
        }];
        assert_eq!(load(&samples).expect("it is readable"), expected);
        let dir = tempfile::tempdir().expect("a temporary directory");
        save(dir.path(), &expected).expect("writable");
        let text = |folder: &Path| fs::read_to_string(folder.join(FILE)).expect("it exists");
        assert_eq!(text(dir.path()), text(&samples).trim_end());
    }
}
