//! Checks the CNI networks of a host without attaching a container.

use std::fs;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use meros_agent_base::work_dir::CNI;
use serde_json::json;

use super::catalog::{Catalog, Definition, program_of};
use super::flags::CniFlags;
use super::networks::failure_file;
use super::plugin;

const VERSION_TIMEOUT: Duration = Duration::from_secs(10);

/// What an agent would make of its CNI networks.
#[derive(Debug, Default)]
pub struct CniReport {
    /// The networks whose plugins answer, and have their version.
    pub usable: Vec<String>,
    /// Why the others can't be used.
    pub problems: Vec<String>,
    /// The failures of the agent's calls, for the networks that no container has joined since.
    pub failures: Vec<String>,
}

impl CniReport {
    /// Reads the files, and asks each plugin for its versions. `work_dir` is the agent's.
    pub async fn of(flags: &CniFlags, work_dir: &Path) -> Self {
        let catalog = Catalog::read(flags, &[]);
        let network_cni_timeout = Some(flags.timeout().min(VERSION_TIMEOUT));
        let flags = CniFlags { network_cni_timeout, ..flags.clone() };
        let answers = join_all(catalog.usable().map(|it| ask_versions(&flags, it))).await;
        let mut report = Self { problems: catalog.problems.clone(), ..Self::default() };
        for (Definition { name, .. }, answer) in catalog.usable().zip(answers) {
            match (answer, fs::read_to_string(failure_file(&work_dir.join(CNI), name))) {
                (Err(why), _) => report.problems.push(format!("network {name}: {why}")),
                (_, Ok(why)) => report.failures.push(format!("network {name}: {why}")),
                _ => report.usable.push(name.clone()),
            }
        }
        report
    }
}

async fn ask_versions(flags: &CniFlags, network: &Definition) -> Result<(), String> {
    let version = network.version.as_str();
    for program in network.plugins.iter().map(program_of) {
        let input = json!({"cniVersion": version});
        let answer = plugin::call(flags, (program, "VERSION"), &[], &input).await?;
        let supported = &answer["supportedVersions"];
        if supported.as_array().is_some_and(|all| !all.contains(&input["cniVersion"])) {
            return Err(format!(
                "the CNI plugin {program} lacks version {version}: set \"cniVersion\" to one of {supported}"
            ));
        }
    }
    Ok(())
}
