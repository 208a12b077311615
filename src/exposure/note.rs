//! The file in a role's work directory that says whom the role served at its last start.

use std::ffi::OsStr;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use meros_runtime::{private, whole_file};
use tracing::debug;

const PREFIX: &str = "reach-v1.";
const LOOPBACK: &str = "loopback\n";
const NETWORK: &str = "network\n";

/// Roles of different kinds may share a work directory, so each kind has a note of its own.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Master,
    Agent,
    /// Marathon and the batch framework, whose files have the same names.
    Framework,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    Loopback,
    Network,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastStart {
    Never,
    /// The role has stored something, but no note.
    OfEarlierRelease,
    Noted(Reach),
}

pub(crate) fn read(kind: Kind, work_dir: &Path) -> LastStart {
    let state: &[&str] = match kind {
        Kind::Master => &["raft"],
        Kind::Agent => &["agent.log"],
        Kind::Framework => &["process-1", "state.redb"],
    };
    let has_state = state.iter().any(|name| work_dir.join(name).exists());
    match fs::read_to_string(path(kind, work_dir)) {
        Ok(text) if text == LOOPBACK => LastStart::Noted(Reach::Loopback),
        // A damaged note neither opens the role nor moves it to loopback.
        Ok(_) => LastStart::Noted(Reach::Network),
        Err(_) if !has_state => LastStart::Never,
        Err(error) if error.kind() == ErrorKind::NotFound => LastStart::OfEarlierRelease,
        Err(_) => LastStart::Noted(Reach::Network),
    }
}

/// A failure is left to the role, which either needs no work directory or says why it can't use this one.
pub(crate) fn write(kind: Kind, work_dir: &Path, reach: Reach) {
    let text = if reach == Reach::Loopback { LOOPBACK } else { NETWORK };
    let file = path(kind, work_dir);
    if fs::read_to_string(&file).is_ok_and(|noted| noted == text) {
        return;
    }
    // Each folder gets the mode that its role would give it.
    let created = match kind {
        Kind::Master => fs::create_dir_all(work_dir),
        Kind::Agent => private::make_folder_with_mode(work_dir, 0o755),
        Kind::Framework => private::make_folder_with_mode(work_dir, 0o700),
    };
    if let Err(error) = created.and_then(|()| whole_file::replace(&file, text.as_bytes(), 0o600)) {
        debug!(%error, file = %file.display(), "could not note whom this role serves");
    }
}

pub(crate) fn is_note(file_name: &OsStr) -> bool {
    file_name.as_encoded_bytes().starts_with(PREFIX.as_bytes())
}

fn path(kind: Kind, work_dir: &Path) -> PathBuf {
    let name = match kind {
        Kind::Master => "master",
        Kind::Agent => "agent",
        Kind::Framework => "framework",
    };
    work_dir.join(format!("{PREFIX}{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_of_the_format_can_be_read() {
        let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats/0.5.0");
        assert_eq!(read(Kind::Master, &samples), LastStart::Noted(Reach::Loopback));
    }
}
