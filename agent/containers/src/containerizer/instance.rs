//! Names an agent among those of its host. Blocks.

use std::{fs, os::unix::ffi::OsStrExt};

use super::config::{ContainerizerConfig, StartError};

/// Holds the instance's name in the work directory.
const INSTANCE_FILE: &str = "launcher.instance";

/// The launcher works from `/`, so that it needs absolute paths.
pub(super) fn absolute(config: ContainerizerConfig) -> Result<ContainerizerConfig, StartError> {
    match config.work_dir.canonicalize() {
        Ok(work_dir) => Ok(ContainerizerConfig { work_dir, ..config }),
        Err(source) => Err(StartError::WorkDir { path: config.work_dir, source }),
    }
}

/// The name under which an agent's cgroups and marks are known: the agent's own, and a digest of its
/// work directory, so that no two agents of a host share it.
///
/// Kept in the work directory: an agent that comes back under another name, having another port
/// say, finds what it left under the first.
pub(super) fn instance_name(config: &ContainerizerConfig) -> Result<String, StartError> {
    let failed = |source| StartError::WorkDir { path: config.work_dir.clone(), source };
    let digest = format!("-{:08x}", digest(config.work_dir.as_os_str().as_bytes()));
    let file = config.work_dir.join(INSTANCE_FILE);
    // In a copied directory it is the original's, and not ours to use.
    if let Ok(kept) = fs::read_to_string(&file)
        && kept.ends_with(&digest)
        && kept.chars().all(is_plain)
    {
        return Ok(kept);
    }
    let name: String =
        config.name.chars().map(|c| if is_plain(c) { c } else { '-' }).take(64).collect();
    let instance = format!("{name}{digest}");
    meros_runtime::private::write(&file, &instance).map_err(failed)?;
    Ok(instance)
}

/// Whether a character may be in a cgroup's name as it is.
fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '-' || c == '_'
}

/// FNV-1a, 32 bits: short, and the same in every release.
fn digest(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_is_named_after_the_agent_and_its_work_directory() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let name = |agent: &str, below: &str| {
            let work_dir = dir.path().join(below);
            std::fs::create_dir_all(&work_dir).expect("writable");
            let config = ContainerizerConfig::new(work_dir, "/x".into(), agent.to_owned());
            instance_name(&config).expect("the directory exists")
        };
        let first = name("agent-1", "a");
        assert!(first.starts_with("agent-1-") && first.len() == 16, "{first}");
        assert_eq!(first, name("agent-2", "a"), "it keeps its first name");
        assert_ne!(first, name("agent-1", "b"));
        assert!(name("../x y", "c").starts_with("---x-y-"));
        std::fs::copy(dir.path().join("a").join(INSTANCE_FILE), dir.path().join("copied"))
            .expect("writable");
        std::fs::create_dir(dir.path().join("d")).expect("writable");
        std::fs::rename(dir.path().join("copied"), dir.path().join("d").join(INSTANCE_FILE))
            .expect("writable");
        assert_ne!(first, name("agent-1", "d"), "a copy is another agent's");
        assert_eq!(digest(b""), 0x811c_9dc5);
        assert_eq!(digest(b"a"), 0xe40c_292c);
    }
}
