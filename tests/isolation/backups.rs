//! The namespaces in which restic reads a tenant's volume.

use std::process::Command;

use meros_agent::containerizer::follow_no_links;
use serde_json::json;

use crate::host::{Host, RANGE, assert_contains, enter, shell};
use crate::namespaces::create;

#[test]
fn a_backups_program_follows_no_link_of_a_volume_and_writes_nothing() {
    let Some(home) = enter() else { return };
    let (volume, outside) = (home.join("volume"), home.write("outside", "secret"));
    shell(&format!("mkdir {volume}; printf own > {volume}/file; ln -s {outside} {volume}/link"));
    let mut command = Command::new("sh");
    command.args(["-c", "cat volume/file volume/link; touch volume/new"]).current_dir(home.path());
    follow_no_links(&mut command, volume.as_ref());
    let output = command.output().expect("it starts");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "own", "{output:?}");
    assert_eq!(shell(&format!("ls {volume}; cat {volume}/link")), "file link secret");
}

#[tokio::test]
async fn an_agent_without_root_saves_a_tenants_files_of_subordinate_ids() {
    let Some(mut host) = Host::start_rootless_with(RANGE, &[]).await else { return };
    let marathon = host.framework("marathon").await;
    create(&host, &marathon, "shop", json!({})).await;
    let (vault, password) = (host.home.join("vault"), host.home.write("password", "planted"));
    shell(&format!("install -d -o nobody {vault} {}", host.home.join("tmp")));
    let script = "echo kept > /data/file; chown guest /data/file; chmod 600 /data/file";
    let printed = host.cli(&format!(
        "meros app run --name shop/db --monitor 0s --stop-grace-period 0s -v data:/data busybox sleep 600 &&
        meros exec shop/db -- sh -ec '{script}' &&
        meros backup destination set vault {vault} --password-file {password} --namespaces shop &&
        meros backup create nightly -n shop --to vault -v data --cron @yearly && meros backup run nightly -n shop"
    )).await;
    assert_contains(&printed, "data is saved as snapshot");
    let dump = format!(
        "restic --no-cache -q -r {vault}/shop/nightly -p {password} dump latest /data/file"
    );
    assert_eq!(shell(&dump), "kept");
    host.stop().await;
}
