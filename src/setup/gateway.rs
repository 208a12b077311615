//! Gives the host's gateway its certificate. The gateway never sees the servers' token, with which it could
//! become a master.

use std::os::unix::fs::lchown;

use meros_cli::Failure;
use meros_runtime::tls::token::Invitation;
use meros_runtime::tls::{Party, enrol};

use super::admin::Admin;
use super::host::{self, Mark, at};
use super::role::Role;
use super::{contexts, users};

/// Does nothing if it has a valid certificate and knows the masters.
pub(super) async fn equip(admin: &Admin) -> Result<(), Failure> {
    let (file, user) = (host::identity_file(Role::Gateway)?, users::of_role(Role::Gateway)?);
    let is_certified = matches!(host::identity(Role::Gateway), Ok(Some(it)) if it.time_left().is_some() && !host::is_shut_out(&it));
    if !is_certified || host::own_settings(Role::Gateway)?.get("MASTER").is_none() {
        let invitation = admin.join_tokens().await?.master.parse::<Invitation>();
        let invitation = invitation.map_err(at("a join token"))?;
        let identity = enrol::enrol(Party::Gateway, &invitation, &[]).await.map_err(at(&file))?;
        users::give_work_dir(Role::Gateway, &file.with_file_name(""))?;
        Mark::Restart(Role::Gateway).set()?;
        identity.save(&file).map_err(|error| Failure::new(error.to_string()))?;
        let masters = Vec::from_iter(invitation.masters()).join(",");
        host::change(Role::Gateway, |own| own.set("MASTER", masters))?;
    }
    // Not the whole tree, which a running gateway could change meanwhile.
    let owner = (Some(user.uid.as_raw()), Some(user.gid.as_raw()));
    let files = [file.with_file_name(contexts::AUTHORITY), file];
    files
        .iter()
        .filter(|it| it.exists())
        .try_for_each(|it| lchown(it, owner.0, owner.1).map_err(at(it)))
}
