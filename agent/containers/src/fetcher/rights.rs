//! Work with the rights of a container's user.
//!
//! The sandbox is the user's, who may have put links into it, and a `file://` may name anything on the
//! host: only the kernel can say what the user may read and write. On Linux each thread has rights of its
//! own, and one that gave them up never gets them back: hence a new thread for each piece of work.
//!
//! The thread becomes the user for file systems only. Were it the user altogether, the user's processes
//! could send it signals, and one that kills a thread kills the agent.

use std::{io, thread};

use meros_launcher::wire::Credentials;
use nix::unistd::{Gid, Uid, setfsgid, setfsuid};
use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities, set_thread_groups};
use tokio::sync::oneshot;

/// Whose rights; `None`: the agent's own.
pub type Rights = Option<Credentials>;

/// Does what may block, as `rights` permit.
///
/// # Errors
/// What the work says, or that there is no thread for it.
pub async fn with<T: Send + 'static>(
    rights: &Rights,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (rights, (done, outcome)) = (rights.clone(), oneshot::channel());
    thread::Builder::new().name("files".to_owned()).spawn(move || {
        let outcome = rights.map_or(Ok(()), |user| take_on(&user)).and_then(|()| work());
        // Fails when the agent stops.
        let _ = done.send(outcome);
    })?;
    outcome.await.unwrap_or_else(|_| Err(io::Error::other("it was given up")))
}

/// Gives this thread the rights of the user over files, and none beside them.
fn take_on(user: &Credentials) -> io::Result<()> {
    let groups = user.groups.iter().copied().map(rustix::fs::Gid::from_raw);
    set_thread_groups(&groups.collect::<Vec<_>>())?;
    let (uid, gid) = (Uid::from_raw(user.uid), Gid::from_raw(user.gid));
    // Both answer what was before, whether they worked or not.
    setfsgid(gid);
    setfsuid(uid);
    let nobody = u32::MAX;
    if (setfsuid(Uid::from_raw(nobody)), setfsgid(Gid::from_raw(nobody))) != (uid, gid) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let none = CapabilitySet::empty();
    let none = CapabilitySets { effective: none, permitted: none, inheritable: none };
    Ok(set_capabilities(None, none)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    #[tokio::test]
    async fn work_has_the_rights_of_its_user_and_the_agent_keeps_its_own() {
        let own = rustix::process::geteuid();
        if !own.is_root() {
            return;
        }
        let dir = tempfile::tempdir().expect("a temporary directory");
        let secret = dir.path().join("secret");
        fs::write(&secret, "").expect("writable");
        fs::set_permissions(&secret, PermissionsExt::from_mode(0o600)).expect("it is ours");
        fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o777)).expect("it is ours");
        let nobody = Some(Credentials { uid: 65_534, gid: 65_534, groups: vec![65_534] });
        let (read, made) = (secret.clone(), dir.path().join("made"));
        let refused = with(&nobody, move || fs::read(read)).await.expect_err("it is another's");
        assert_eq!(refused.kind(), io::ErrorKind::PermissionDenied);
        let path = made.clone();
        with(&nobody, move || fs::write(path, "")).await.expect("all may write here");
        assert_eq!(fs::metadata(made).expect("it was made").uid(), 65_534);
        with(&None, move || fs::read(secret)).await.expect("it is the agent's");
        let about = with(&nobody, || fs::read_to_string("/proc/thread-self/status")).await;
        let about = about.expect("all may read it");
        let has = |line: &str| about.lines().any(|one| one == line);
        assert!(has("Uid:\t0\t0\t0\t65534"), "nobody's processes can't kill it: {about}");
        assert!(has("CapEff:\t0000000000000000"), "{about}");
        assert_eq!(rustix::process::geteuid(), own);
    }
}
