//! `meros app update`: changes what was named of an app, and nothing else.

use meros_draft::Draft;
use meros_draft::constraints::{Constraint, constraint};
use meros_draft::ports::unpublish;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use super::change::ChangeRequest;
use super::mounts::unmount;
use super::settings::Settings;
use super::{Change, read_app};
use crate::client::api::Api;
use crate::failure::Failure;

/// What changes.
#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// The app's id
    id: String,
    /// Run another image
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    /// Run another shell command
    #[arg(long, value_name = "COMMAND", conflicts_with = "command")]
    cmd: Option<String>,
    #[command(flatten)]
    settings: Settings,
    /// Publish a port no longer: the one that the app listens on
    #[arg(long, value_name = "PORT")]
    publish_rm: Vec<u16>,
    /// Unset an environment variable
    #[arg(long, value_name = "NAME")]
    env_rm: Vec<String>,
    /// Remove a label
    #[arg(long, value_name = "NAME")]
    label_rm: Vec<String>,
    /// Remove a constraint
    #[arg(long, value_name = "CONSTRAINT", value_parser = constraint)]
    constraint_rm: Vec<Constraint>,
    /// Remove what is mounted at a path in the container
    #[arg(long, value_name = "PATH")]
    mount_rm: Vec<String>,
    /// Remove all health checks
    #[arg(long)]
    no_healthcheck: bool,
    /// Print the JSON of the changed fields for Marathon, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    change: Change,
    /// Arguments for the image's entry point, in place of all earlier ones
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Fields that Marathon resets in a partial update that doesn't name them.
const RESET_FIELDS: [&str; 2] = ["executorResources", "resourceLimits"];

/// Changes the app.
pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let app = match flags.dry_run {
        true => super::find(&Api::marathon(&flags.change.cluster.marathon), &flags.id).await?.app,
        false => flags.change.app(&flags.id).await?,
    };
    let id = app["id"].as_str().unwrap_or(&flags.id).to_owned();
    let mut draft = Draft::of(app);
    flags.apply(&mut draft)?;
    if !draft.is_changed() {
        return Err(Failure::new("nothing to change was named")
            .hint("`meros app update --help` shows what can be changed"));
    }
    let changes = keeping_reset_fields(draft.changes(), |field| draft.get(field));
    if flags.dry_run {
        flags.change.format.print(&changes);
        return Ok(());
    }
    let request = ChangeRequest::for_app(Method::PATCH, &id, Some(changes));
    flags.change.make(ChangeRequest { name_field: &|path| draft.option(path), ..request }).await
}

/// The partial update that changes only an app's number of instances.
pub(crate) async fn scaling(change: &Change, id: &str, instances: u32) -> Result<Value, Failure> {
    let app = read_app(&Api::marathon(&change.cluster.marathon), id).await?;
    Ok(keeping_reset_fields(json!({"instances": instances}), |field| &app[field]))
}

fn keeping_reset_fields<'a>(
    mut changes: Value,
    current: impl Fn(&'static str) -> &'a Value,
) -> Value {
    for field in RESET_FIELDS.into_iter().filter(|field| !current(field).is_null()) {
        changes[field] = current(field).clone();
    }
    changes
}

impl Flags {
    fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        if let Some(image) = &self.image {
            let container = draft.edit("container", "--image");
            if container.is_null() {
                *container = json!({ "type": "DOCKER" });
            }
            container["docker"]["image"] = image.clone().into();
        }
        if let Some(cmd) = &self.cmd {
            draft.set("cmd", cmd.clone(), "--cmd");
        }
        if !self.command.is_empty() {
            draft.set("args", self.command.clone(), "COMMAND");
        }
        // Removed first, so that something can be removed and added anew in one go.
        self.remove(draft)?;
        self.settings.apply(draft)
    }

    fn remove(&self, draft: &mut Draft) -> Result<(), Failure> {
        self.publish_rm.iter().try_for_each(|port| unpublish(draft, *port))?;
        self.mount_rm.iter().try_for_each(|target| unmount(draft, target))?;
        for (names, field, option) in
            [(&self.env_rm, "env", "--env-rm"), (&self.label_rm, "labels", "--label-rm")]
        {
            for name in names {
                let option = format!("{option} {name}");
                let entries = draft.edit(field, &option).as_object_mut();
                if entries.is_none_or(|entries| entries.remove(name).is_none()) {
                    return Err(Failure::new(format!("{option}: the app doesn't have it")));
                }
            }
        }
        for Constraint { text, value, .. } in &self.constraint_rm {
            let option = format!("--constraint-rm {text}");
            let all = draft.edit("constraints", &option).as_array_mut();
            let place = all.as_ref().and_then(|all| all.iter().position(|one| one == value));
            match (all, place) {
                (Some(all), Some(place)) => drop(all.remove(place)),
                _ => return Err(Failure::new(format!("{option}: the app doesn't have it"))),
            }
        }
        if self.no_healthcheck {
            draft.set("healthChecks", json!([]), "--no-healthcheck");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn changes(line: &str) -> Result<serde_json::Value, String> {
        let words = ["update", "web"].into_iter().chain(line.split_whitespace());
        let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
        let mut draft = Draft::of(json!({
            "id": "/web",
            "instances": 5,
            "env": {"A": "1", "B": "2"},
            "labels": {},
            "constraints": [["rack", "IS", "r1"]],
            "networks": [{"mode": "container/bridge"}],
            "container": {
                "type": "DOCKER",
                "docker": {"image": "nginx:1", "forcePullImage": true},
                "portMappings": [{"containerPort": 80, "hostPort": 80, "servicePort": 10_000}],
            },
        }));
        line.flags.apply(&mut draft).map_err(|failure| failure.to_string())?;
        Ok(draft.changes())
    }

    #[test]
    fn only_what_was_named_changes() {
        let container = json!({
            "type": "DOCKER",
            "docker": {"image": "nginx:2", "forcePullImage": true},
            "portMappings": [{"containerPort": 80, "hostPort": 80, "servicePort": 10_000}],
        });
        let strategy = json!({"minimumHealthCapacity": 0.6, "maximumOverCapacity": 0.0});
        for (line, wanted) in [
            ("--image nginx:2", json!({"container": container})),
            ("--parallelism 2", json!({"upgradeStrategy": strategy})),
            ("-e C=3 --env-rm A", json!({"env": {"B": "2", "C": "3"}})),
            (
                "--constraint-rm rack==r1 --constraint-add rack!=r2",
                json!({"constraints": [["rack", "UNLIKE", "r2"]]}),
            ),
            ("-- sleep -v", json!({"args": ["sleep", "-v"]})),
            ("", json!({})),
        ] {
            assert_eq!(changes(line), Ok(wanted), "{line}");
        }
    }

    #[test]
    fn what_the_app_does_not_have_cannot_be_removed() {
        for line in [
            "--env-rm C",
            "--label-rm l",
            "--constraint-rm rack==r2",
            "--publish-rm 81",
            "--mount-rm /data",
        ] {
            let error = changes(line).expect_err(line);
            assert!(error.starts_with(line), "{line}: {error}");
        }
    }
}
