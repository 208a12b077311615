//! Users of the host by name and by number, as its name service knows them.
//!
//! May block (LDAP, for instance), so never called in the launcher nor on an async thread.

use std::ffi::CString;
use std::io;

use nix::unistd::{self, Gid, getgrouplist};

/// A user to run as.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// Numeric user id.
    pub uid: u32,
    /// Its first group.
    pub gid: u32,
    /// All its groups, the first included.
    pub groups: Vec<u32>,
}

/// Why a user can't be run as.
#[derive(Debug, thiserror::Error)]
pub enum UserError {
    /// The host has no such user.
    #[error("no such user: {0}")]
    Unknown(String),
    /// The name service failed.
    #[error("look up user {name}")]
    Lookup {
        /// The user's name.
        name: String,
        /// What it said.
        source: io::Error,
    },
}

/// Finds a user by name.
///
/// # Errors
/// See [`UserError`].
pub fn find(name: &str) -> Result<User, UserError> {
    let unknown = || UserError::Unknown(name.to_owned());
    // No user's name has a NUL byte, and it must not get to the name service.
    let wanted = CString::new(name).map_err(|_| unknown())?;
    let found = unistd::User::from_name(name)
        .map_err(|errno| UserError::Lookup { name: name.to_owned(), source: errno.into() })?;
    let unistd::User { uid, gid, .. } = found.ok_or_else(unknown)?;
    // Only the primary group where the name service fails.
    let groups = getgrouplist(&wanted, gid).unwrap_or_else(|_| vec![gid]);
    let groups = groups.into_iter().map(Gid::as_raw).collect();
    Ok(User { uid: uid.as_raw(), gid: gid.as_raw(), groups })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_is_found_by_name() {
        let root = find("root").expect("every host has it");
        assert_eq!((root.uid, root.gid), (0, 0));
        assert!(root.groups.contains(&0));
    }

    #[test]
    fn an_unknown_user_is_an_error() {
        for name in ["no-such-user-here", "", "a\0b"] {
            assert!(matches!(find(name), Err(UserError::Unknown(_))), "{name:?}");
        }
    }
}
