//! The options that `meros app run` and `meros app update` share, named as in `docker service create`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use meros_draft::Draft;
use meros_draft::constraints::{Constraint, constraint};
use meros_draft::ports::{Published, published};
use meros_draft::units::{cpus, mebibytes, seconds, span};
use serde_json::{Value, json};

use super::health::HealthFlags;
use super::mounts::{Mount, mount, volume};
use super::placement::PlacementFlags;
use super::upgrade::UpgradeFlags;
use crate::failure::Failure;

/// What an app is to be like.
#[derive(Debug, clap::Args)]
pub(super) struct Settings {
    /// Number of instances
    #[arg(long, visible_alias = "instances", value_name = "N")]
    replicas: Option<u32>,
    /// Publish a port of the container on all agents: PUBLISHED:PORT, with /udp or ranges.
    /// published=PUBLISHED,target=PORT,mode=host publishes it only where an instance runs, and PORT alone
    /// on any free port there
    #[arg(short, long, visible_alias = "publish-add", value_name = "PORT", value_parser = published)]
    publish: Vec<Published>,
    /// Set an environment variable; NAME alone takes its value from this shell
    #[arg(short, long, visible_alias = "env-add", value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Set the environment variables of a file with a NAME=VALUE on each line
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Set a label
    #[arg(short, long, visible_alias = "label-add", value_name = "NAME=VALUE")]
    label: Vec<String>,
    /// Run only on agents with such an attribute: rack==r1, rack!=r1, or Marathon's FIELD:OPERATOR[:VALUE]
    #[arg(long, visible_alias = "constraint-add", value_name = "CONSTRAINT", value_parser = constraint)]
    constraint: Vec<Constraint>,
    /// Run at most so many instances on one agent
    #[arg(long, value_name = "N")]
    replicas_max_per_node: Option<u32>,
    #[command(flatten)]
    placement: PlacementFlags,
    /// Mount a directory of the agent, or a Docker volume by its name
    #[arg(short, long, value_name = "SOURCE:TARGET[:ro]", value_parser = volume)]
    volume: Vec<Mount>,
    /// Mount something: type=bind|volume|tmpfs,source=SOURCE,target=PATH,readonly
    #[arg(long, visible_alias = "mount-add", value_name = "MOUNT", value_parser = mount)]
    mount: Vec<Mount>,
    /// CPUs that each instance gets
    #[arg(long, visible_aliases = ["limit-cpu", "reserve-cpu"], value_name = "N", value_parser = cpus)]
    cpus: Option<f64>,
    /// Memory that each instance gets, such as 512m: one that uses more is ended
    #[arg(short, long, visible_aliases = ["limit-memory", "reserve-memory"], value_name = "SIZE", value_parser = mebibytes)]
    memory: Option<f64>,
    /// Disk space that each instance gets, such as 1g
    #[arg(long, value_name = "SIZE", value_parser = mebibytes)]
    disk: Option<f64>,
    /// Priority class, as `meros priorities` lists them
    #[arg(long, value_name = "NAME", value_parser = crate::commands::priorities::name)]
    priority_class: Option<String>,
    /// User to run as
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "PATH")]
    workdir: Option<String>,
    /// Program to run in place of the image's entry point
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// Host name in the container
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Time that an instance has to end after SIGTERM
    #[arg(long, value_name = "TIME", value_parser = span)]
    stop_grace_period: Option<Duration>,
    #[command(flatten)]
    health: HealthFlags,
    #[command(flatten)]
    upgrade: UpgradeFlags,
}

impl Settings {
    /// Changes what was named; everything else stays.
    ///
    /// # Errors
    /// An option that can't be honoured for this app.
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        if let Some(replicas) = self.replicas {
            draft.set("instances", replicas, "--replicas");
        }
        self.apply_resources(draft);
        self.apply_environment(draft)?;
        for constraint in &self.constraint {
            let option = format!("--constraint {}", constraint.text);
            draft.append("constraints", constraint.value.clone(), &option);
        }
        if let Some(most) = self.replicas_max_per_node {
            let option = "--replicas-max-per-node";
            if let Value::Array(all) = draft.edit("constraints", option) {
                all.retain(|one| one[0] != "hostname" || one[1] != "MAX_PER");
            }
            draft.append("constraints", json!(["hostname", "MAX_PER", most.to_string()]), option);
        }
        self.placement.apply(draft);
        self.apply_container(draft)?;
        self.publish.iter().try_for_each(|published| published.add_to(draft))?;
        self.health.apply(draft)?;
        self.upgrade.apply(draft);
        Ok(())
    }

    fn apply_resources(&self, draft: &mut Draft) {
        for (option, field, value) in [
            ("--cpus", "cpus", self.cpus),
            ("--memory", "mem", self.memory),
            ("--disk", "disk", self.disk),
        ] {
            if let Some(value) = value {
                draft.set(field, value, option);
            }
        }
        if let Some(class) = &self.priority_class {
            draft.set("priorityClass", class.as_str(), "--priority-class");
        }
        if let Some(time) = self.stop_grace_period {
            draft.set("taskKillGracePeriodSeconds", seconds(time), "--stop-grace-period");
        }
    }

    fn apply_environment(&self, draft: &mut Draft) -> Result<(), Failure> {
        let mut variables = Vec::new();
        for file in &self.env_file {
            variables.extend(read_variables(file)?);
        }
        variables.extend(self.env.iter().map(|text| {
            // Values may be secret, and an error may end up in a log.
            let name = text.split('=').next().unwrap_or_default();
            (format!("--env {name}"), text.clone())
        }));
        for (option, text) in variables {
            let (name, value) = match text.split_once('=') {
                Some((name, value)) => (name, value.to_owned()),
                None => match std::env::var(&text) {
                    Ok(value) => (text.as_str(), value),
                    // As with Docker, a variable that isn't set here is left out.
                    Err(_) => continue,
                },
            };
            set_entry(draft, "env", name, value, &option)?;
        }
        for text in &self.label {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            set_entry(draft, "labels", name, value.to_owned(), &format!("--label {text}"))?;
        }
        Ok(())
    }

    fn apply_container(&self, draft: &mut Draft) -> Result<(), Failure> {
        for mount in self.volume.iter().chain(&self.mount) {
            mount.add_to(draft)?;
        }
        for (option, key, value) in [
            ("--user", "user", &self.user),
            ("--workdir", "workdir", &self.workdir),
            ("--entrypoint", "entrypoint", &self.entrypoint),
            ("--hostname", "hostname", &self.hostname),
        ] {
            match value {
                Some(user) if key == "user" && !draft.has_image() => {
                    draft.set("user", user.clone(), option);
                }
                Some(value) => draft.set_parameter(key, value, option)?,
                None => {}
            }
        }
        Ok(())
    }
}

fn set_entry(
    draft: &mut Draft,
    field: &'static str,
    name: &str,
    value: String,
    option: &str,
) -> Result<(), Failure> {
    if name.is_empty() {
        return Err(Failure::new(format!("{option}: the name is missing")));
    }
    draft.edit(field, option)[name] = value.into();
    draft.name(format!("/{field}/{name}"), option);
    Ok(())
}

/// The `NAME=VALUE` or `NAME` lines of a file, each with its place; comments and empty lines are left out.
fn read_variables(file: &Path) -> Result<Vec<(String, String)>, Failure> {
    let text = meros_runtime::text_file::read(file)
        .map_err(|error| Failure::new(format!("--env-file {}: {error}", file.display())))?;
    let lines = text.lines().enumerate();
    let lines = lines.map(|(index, line)| (index + 1, line.trim_start()));
    let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let named = lines.map(|(number, line)| {
        (format!("--env-file {}, line {number}", file.display()), line.to_owned())
    });
    Ok(named.collect())
}
