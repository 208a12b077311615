//! Checks that the clock is right: certificates and schedules depend on it.

use std::time::{Duration, SystemTime};

use super::{Finding, output_of};

/// File times from another host may be off by a time zone.
const TOLERANCE: Duration = Duration::from_secs(24 * 60 * 60);
const REMEDY: &str = "run `sudo timedatectl set-ntp true`, or install chrony";

pub(super) fn check() -> Finding {
    let built = std::env::current_exe().and_then(|it| it.metadata()?.modified());
    if built.is_ok_and(|built| SystemTime::now() + TOLERANCE < built) {
        return Finding::Problem(format!(
            "it is earlier than this program's file, so certificates won't be valid yet: {REMEDY}"
        ));
    }
    let effect = "jobs may start at the wrong time, and certificates be refused";
    match output_of("timedatectl", &["show", "--value", "--property=NTPSynchronized"]) {
        Some(answer) if answer.trim() == "yes" => Finding::Fine("synchronized".to_owned()),
        Some(_) => Finding::Warning(format!("not synchronized, so {effect}: {REMEDY}")),
        None => Finding::Warning(format!(
            "timedatectl can't tell whether it is synchronized. If it isn't, {effect}: run an NTP client"
        )),
    }
}
