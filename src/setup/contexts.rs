//! The administrator's context, for root and for the user who ran `sudo`.
//!
//! `meros context` writes it as each of them, so that root follows no link in another user's home.

use std::io::{self, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::fchown;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::{env, fs};

use meros_cli::{Failure, errln};
use nix::unistd::{Uid, User};

use super::host::{self, at};

pub(super) const TOKEN_HOLDER: &str = "admin";
pub(super) const AUTHORITY: &str = "authority.pem";

pub(super) fn name(server: IpAddr) -> String {
    format!("admin@{server}")
}

/// Stores the context, and makes it the current one. A home that can't be written is only warned of.
pub(super) fn store(name: &str, servers: &str) -> Result<(), Failure> {
    let file = host::token_file(TOKEN_HOLDER);
    let token = fs::read_to_string(&file).map_err(at(&file))?;
    let authority = host::file(AUTHORITY).display().to_string();
    let set = ["set", name, "--master", servers, "--token-file", "-", "--authority", &authority];
    for user in users() {
        let stored = context(user.as_ref(), &set, &token);
        if let Err(why) = stored.and_then(|()| context(user.as_ref(), &["use", name], "")) {
            errln!(
                "warning: {} got no context: {why}",
                user.map_or("root".to_owned(), |it| it.name)
            );
        }
    }
    Ok(())
}

pub(super) fn remove(name: &str) {
    for user in users() {
        // The user may not have it.
        let _ = context(user.as_ref(), &["remove", name], "");
    }
}

/// The user who ran `sudo`.
pub(super) fn invoking_user() -> Option<User> {
    let id = env::var("SUDO_UID").ok()?.parse().ok().filter(|id| *id != 0)?;
    User::from_uid(Uid::from_raw(id)).ok()?
}

/// `None` is this process's user with its environment, which under `sudo` may have the other one's home.
fn users() -> Vec<Option<User>> {
    match invoking_user() {
        Some(user) => User::from_uid(Uid::from_raw(0))
            .ok()
            .flatten()
            .into_iter()
            .chain([user])
            .map(Some)
            .collect(),
        None => vec![None],
    }
}

fn context(user: Option<&User>, arguments: &[&str], input: &str) -> io::Result<()> {
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(input.as_bytes())?;
    drop(writer);
    // The link works also where the user can't enter the program's folder.
    let mut command = Command::new("/proc/self/exe");
    if let Some(user) = user {
        // It opens its input anew.
        fchown(&reader, Some(user.uid.as_raw()), None)?;
        command.env_clear().env("HOME", &user.dir).uid(user.uid.as_raw()).gid(user.gid.as_raw());
    }
    let done =
        command.arg("context").args(arguments).stdin(reader).stdout(Stdio::null()).output()?;
    match done.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&done.stderr).trim().to_owned())),
    }
}
