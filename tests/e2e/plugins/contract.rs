//! `meros plugin test`.

use super::{home, install};
use crate::leftovers::processes_of;
use crate::process::Process;

#[tokio::test]
async fn the_contract_tests_pass_a_good_plugin_and_name_the_faults_of_others() {
    let Some(home) = home().await else { return };
    for (name, more, code, line) in [
        ("good", "--parameter=a", 0, "ok      task: releases what was prepared before that"),
        ("good", "--secret=db", 1, "FAILED  secrets: keeps it from another namespace"),
        ("forgetful", "--parameter=a", 1, "FAILED  task: releases the same task again"),
        (
            "future",
            "--parameter=a",
            1,
            "FAILED  starts and answers the handshake: it speaks version 2",
        ),
    ] {
        let file = install(&home, &format!("any/{name}"), 0o755);
        let ended = Process::run(&home, &["plugin", "test", &file.to_string_lossy(), more]).await;
        assert!(ended.code == Some(code) && ended.stdout.contains(line), "{ended:?}");
        assert!(processes_of(&file).is_empty(), "{name} is left");
    }
}
