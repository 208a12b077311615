//! Explains why the agent can't create namespaces, and what to do about it.

use rustix::io::Errno;

const APPARMOR: &str = "kernel/apparmor_restrict_unprivileged_userns";

/// `error`: that of the attempt. `setting` reads a file below `/proc/sys`.
pub(super) fn explain(
    error: Option<Errno>,
    is_root: bool,
    setting: impl Fn(&str) -> Option<String>,
) -> String {
    let is = |name, value| !is_root && setting(name).is_some_and(|it| it.trim() == value);
    let release = setting("kernel/osrelease").unwrap_or_default();
    let version = Vec::from_iter(release.split(['.', '-']).map_while(|it| it.parse::<u32>().ok()));
    if version.len() >= 2 && version < vec![5, 12] {
        return format!("Linux {} is older than 5.12: upgrade it, or use Docker", release.trim());
    }
    let reason = if is("user/max_user_namespaces", "0") || (!is_root && error == Some(Errno::NOSPC))
    {
        "the limit user.max_user_namespaces allows no further user namespace: raise it with `sudo sysctl \
         user.max_user_namespaces=16384`, or run Meros as root"
    } else if is("kernel/unprivileged_userns_clone", "0") {
        "user namespaces are turned off for ordinary users: run `sudo sysctl kernel.unprivileged_userns_clone=1`, or \
         run Meros as root"
    } else if is(APPARMOR, "1") {
        "AppArmor restricts user namespaces (kernel.apparmor_restrict_unprivileged_userns): allow them for Meros with \
         `meros doctor --apparmor-profile | sudo tee /etc/apparmor.d/meros-local | sudo apparmor_parser --replace`, \
         or run it as root"
    } else if is_root {
        "root lacks CAP_SYS_ADMIN here, or a filter refuses mounts, as in most containers: run the agent on the host"
    } else {
        "the kernel or a security policy refuses user namespaces, as in most containers: run the agent on the host, \
         or as root"
    };
    reason.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_that_is_in_the_way_is_named() {
        for (error, is_root, (name, value), expected) in [
            (Errno::NOSPC, false, ("user/max_user_namespaces", "0\n"), "sysctl user.max_user_"),
            // The limit of an outer namespace can't be read.
            (Errno::NOSPC, false, ("user/max_user_namespaces", "9\n"), "sysctl user.max_user_"),
            (Errno::PERM, false, ("kernel/unprivileged_userns_clone", "0\n"), "userns_clone=1"),
            (Errno::PERM, false, (APPARMOR, "1\n"), "meros doctor --apparmor-profile"),
            (Errno::PERM, false, (APPARMOR, "0\n"), "a security policy"),
            (Errno::PERM, true, (APPARMOR, "1\n"), "CAP_SYS_ADMIN"),
            (Errno::NOSYS, true, ("kernel/osrelease", "5.4.0-1-amd64\n"), "5.4.0-1-amd64 is older"),
            (Errno::PERM, true, ("kernel/osrelease", "5.12.0\n"), "CAP_SYS_ADMIN"),
        ] {
            let found = explain(Some(error), is_root, |it| (it == name).then(|| value.to_owned()));
            assert!(found.contains(expected), "{name}={value}: {found}");
        }
    }
}
