//! Secrets and configs of the cluster in a definition, and Swarm's notation for them. A definition has only names.

use meros_api::workload::{App, JobTask, Secret, Variable, Volume};
use meros_proto::docker_values::fields;
use meros_secrets::{Reference, Store};

use crate::{Draft, push};

/// The folder of secrets in a container with an image.
const FOLDER: &str = "/run/secrets/";

/// A secret or config, and where a task gets it.
#[derive(Debug, Clone)]
pub struct Attachment {
    pub reference: Reference,
    /// A field of the value.
    pub key: Option<String>,
    pub target: Target,
}

#[derive(Debug, Clone)]
pub enum Target {
    /// A relative path is where Swarm has it; without an image, in the sandbox.
    File(String),
    Variable(String),
    Pull,
}

/// Parses `--secret`.
pub fn secret(text: &str) -> Result<Attachment, String> {
    attachment(text, "")
}

/// Parses `--config` with a config of the cluster.
pub fn config(text: &str) -> Result<Attachment, String> {
    attachment(text, "config:")
}

fn attachment(text: &str, store: &str) -> Result<Attachment, String> {
    let (mut source, mut file, mut variable, mut key) = (None, None, None, None);
    let mut options = Vec::new();
    for field in fields(text)? {
        let (name, value) = field.split_once('=').unwrap_or(("source", &field));
        let given = Some(value.to_owned());
        match &*name.to_ascii_lowercase() {
            "source" | "src" => source = given,
            "target" => file = given,
            "env" => variable = given,
            "key" => key = given,
            name @ ("uid" | "gid" | "mode" | "signal") => options.push(format!("{name}={value}")),
            // It may be a value that was typed by mistake.
            _ => {
                return Err(
                    "use the parts source, target, env, key, uid, gid, mode and signal".into()
                );
            }
        }
    }
    let source = source.ok_or("source=NAME is missing")?;
    let separator = if options.is_empty() { "" } else { "?" };
    let reference: Reference =
        format!("{store}{source}{separator}{}", options.join("&")).parse()?;
    let target = match (variable, file) {
        (Some(name), None) if options.is_empty() => Target::Variable(name),
        (Some(_), _) => {
            return Err("target, uid, gid, mode and signal are for files, not for env".into());
        }
        (None, file) => Target::File(file.unwrap_or_else(|| base_name(&reference).to_owned())),
    };
    Ok(Attachment { reference, key, target })
}

impl Attachment {
    /// Adds it in the place of what the target had.
    pub fn add_to(&self, draft: &mut Draft, option: &str) {
        let name = self.declare(draft, option);
        match &self.target {
            Target::Variable(variable) => {
                draft.edit(option).env.insert(variable.clone(), Variable::Secret { secret: name });
            }
            Target::Pull => draft.edit(option).container.docker.pull_config.secret.set(name),
            Target::File(path) => {
                let path = full_path(draft, &self.reference.store, path);
                let container = &mut draft.edit(option).container;
                if !container.is_given() {
                    container.engine.set("MESOS");
                }
                let volumes = &mut container.volumes;
                let old = volumes
                    .iter()
                    .position(|it| *it.container_path == path && it.secret.is_given());
                let volume = Volume {
                    container_path: path.into(),
                    secret: name.into(),
                    ..Volume::default()
                };
                match old {
                    Some(index) => volumes[index] = volume,
                    None => _ = push(volumes, volume),
                }
            }
        }
    }

    /// Finds or makes its entry in `secrets`, and returns its name.
    fn declare(&self, draft: &mut Draft, option: &str) -> String {
        let mut entry = Secret { source: self.reference.to_string().into(), ..Secret::default() };
        entry.key.set_if_some(self.key.clone());
        let base = base_name(&self.reference);
        let mut names =
            [base.to_owned()].into_iter().chain((2..u32::MAX).map(|it| format!("{base}-{it}")));
        let all = &mut draft.edit(option).secrets;
        let name =
            names.find(|name| all.get(name).is_none_or(|old| *old == entry)).unwrap_or_default();
        all.insert(name.clone(), entry);
        name
    }
}

/// Removes the variables and files of the secret or config `meant`, which may also be a file's path. Returns whether
/// there was one.
pub fn remove(draft: &mut Draft, is_config: bool, meant: &str, option: &str) -> bool {
    let sources = draft.secrets.clone();
    let path = full_path(draft, if is_config { &Store::Config } else { &Store::Secret }, meant);
    let is_meant = |name: Option<&str>, has_path: bool| {
        let reference = name.and_then(|name| sources.get(name)?.source.parse::<Reference>().ok());
        reference.is_some_and(|it| {
            let is_named = it.path == meant.trim_start_matches('/') || base_name(&it) == meant;
            (it.store == Store::Config) == is_config && (is_named || has_path)
        })
    };
    let is_file = |volume: &Volume| is_meant(volume.secret.text(), *volume.container_path == path);
    let has_file = draft.container.volumes.iter().any(is_file);
    if has_file {
        draft.edit(option).container.volumes.retain(|volume| !is_file(volume));
    }
    let has_variable = draft.env.values().any(|value| is_meant(value.secret(), false));
    if has_variable {
        draft.edit(option).env.retain(|_, value| !is_meant(value.secret(), false));
    }
    let has_pull = is_meant(draft.container.docker.pull_config.secret.text(), false);
    if has_pull {
        draft.edit(option).container.docker.pull_config.unset();
    }
    has_file || has_variable || has_pull
}

/// Removes the entries of `secrets` that something used in `before`, and nothing does now.
pub fn drop_unused(draft: &mut Draft, before: &App) {
    for (name, _) in uses(before) {
        if uses(draft).all(|(other, _)| other != name) {
            draft.edit("--secret-rm").secrets.remove(name);
        }
    }
}

/// Gives the `task` of a job the variables and the secrets of an app. The task has the app's volumes already.
pub fn move_to_task(app: &App, task: &mut JobTask) {
    for (name, target) in uses(app) {
        let mut entry = app.secrets.get(name).cloned().unwrap_or_default();
        match target {
            Target::Variable(name) => entry.env.set(name),
            Target::File(path) => entry.file.set(path),
            Target::Pull => entry.pull.set(true),
        }
        push(&mut task.secrets, entry);
    }
    if let Some(all) = app.env.given() {
        task.env.extend(
            all.iter().filter_map(|(name, value)| Some((name.clone(), value.text()?.to_owned()))),
        );
    }
    if let Some(all) = task.docker.given_mut().and_then(|docker| docker.volumes.given_mut()) {
        all.retain(|volume| !volume.secret.is_given());
    }
}

/// Each use in an app, with its secret's name.
fn uses(app: &App) -> impl Iterator<Item = (&str, Target)> {
    let env = app.env.iter().map(|(name, value)| (value.secret(), Target::Variable(name.clone())));
    let volumes = app.container.volumes.iter();
    let files = volumes.map(|it| (it.secret.text(), Target::File(it.container_path.to_string())));
    let pull = (app.container.docker.pull_config.secret.text(), Target::Pull);
    env.chain(files).chain([pull]).filter_map(|(name, target)| Some((name?, target)))
}

fn base_name(reference: &Reference) -> &str {
    reference.path.rsplit('/').next().unwrap_or_default()
}

fn full_path(draft: &Draft, store: &Store, path: &str) -> String {
    match store {
        _ if path.starts_with('/') || !draft.has_image() => path.to_owned(),
        Store::Config => format!("/{path}"),
        Store::Secret | Store::Identity | Store::External(_) => format!("{FOLDER}{path}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_added_replaced_and_removed_as_in_swarm() {
        let mut draft = Draft::of(&json!({"container": {"docker": {"image": "x"}}})).unwrap();
        for it in ["db", "src=db,env=PW,key=k", "source=tls,target=key,uid=7,mode=400,signal=HUP"] {
            secret(it).unwrap().add_to(&mut draft, "");
        }
        config("db").unwrap().add_to(&mut draft, "");
        let (before, mut task) = (App::clone(&draft), JobTask::default());
        move_to_task(&before, &mut task);
        let wanted = json!([
            {"source": "db", "key": "k", "env": "PW"},
            {"source": "db", "file": "/run/secrets/db"},
            {"source": "tls?uid=7&mode=0400&signal=1", "file": "/run/secrets/key"},
            {"source": "config:db", "file": "/db"},
        ]);
        assert_eq!(json!(task.secrets), wanted);

        assert!(remove(&mut draft, false, "db", "") && !remove(&mut draft, false, "db", ""));
        assert!(remove(&mut draft, true, "/db", ""));
        secret("source=new,target=key").unwrap().add_to(&mut draft, "");
        drop_unused(&mut draft, &before);
        assert_eq!(draft.definition()["secrets"], json!({"new": {"source": "new"}}));
        let volumes = json!([{"containerPath": "/run/secrets/key", "secret": "new"}]);
        assert_eq!(json!([draft.container.volumes, draft.env]), json!([volumes, {}]));
    }
}
