//! Secrets and configs of the cluster in a definition, and Swarm's notation for them. A definition has only names.

use meros_proto::docker_values::fields;
use meros_secrets::{Reference, Store};
use serde_json::{Value, json};

use crate::json::{items, text};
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
                draft.edit("env", option)[variable] = json!({"secret": name});
            }
            Target::Pull => {
                draft.edit("container", option)["docker"]["pullConfig"] = json!({"secret": name});
            }
            Target::File(path) => {
                let path = full_path(draft, &self.reference.store, path);
                let container = draft.edit("container", option);
                if container.is_null() {
                    container["type"] = "MESOS".into();
                }
                let volumes = &mut container["volumes"];
                let old = items(volumes)
                    .position(|it| it["containerPath"] == path && it["secret"].is_string());
                let volume = json!({"containerPath": path, "secret": name});
                match old {
                    Some(index) => volumes[index] = volume,
                    None => drop(push(volumes, volume)),
                }
            }
        }
    }

    /// Finds or makes its entry in `secrets`, and returns its name.
    fn declare(&self, draft: &mut Draft, option: &str) -> String {
        let mut entry = json!({"source": self.reference.to_string()});
        if let Some(key) = &self.key {
            entry["key"] = key.clone().into();
        }
        let base = base_name(&self.reference);
        let mut names =
            [base.to_owned()].into_iter().chain((2..u32::MAX).map(|it| format!("{base}-{it}")));
        let all = draft.edit("secrets", option);
        let name = names.find(|it| all[it].is_null() || all[it] == entry).unwrap_or_default();
        all[&name] = entry;
        name
    }
}

/// Removes the variables and files of the secret or config `meant`, which may also be a file's path. Returns whether
/// there was one.
pub fn remove(draft: &mut Draft, is_config: bool, meant: &str, option: &str) -> bool {
    let sources = draft.get("secrets").clone();
    let path = full_path(draft, if is_config { &Store::Config } else { &Store::Secret }, meant);
    let is_meant = |user: &Value| {
        let reference = text(&sources[text(&user["secret"])]["source"]).parse::<Reference>();
        reference.is_ok_and(|it| {
            let is_named = it.path == meant.trim_start_matches('/') || base_name(&it) == meant;
            (it.store == Store::Config) == is_config && (is_named || user["containerPath"] == path)
        })
    };
    let has_file = items(&draft.get("container")["volumes"]).any(is_meant);
    if has_file && let Value::Array(all) = &mut draft.edit("container", option)["volumes"] {
        all.retain(|it| !is_meant(it));
    }
    let has_variable = variables(draft.get("env")).any(|it| is_meant(it.1));
    if has_variable && let Value::Object(all) = draft.edit("env", option) {
        all.retain(|_, it| !is_meant(it));
    }
    let has_pull = is_meant(&draft.get("container")["docker"]["pullConfig"]);
    if has_pull && let Value::Object(docker) = &mut draft.edit("container", option)["docker"] {
        docker.remove("pullConfig");
    }
    has_file || has_variable || has_pull
}

/// Removes the entries of `secrets` that something used in `before`, and nothing does now.
pub fn drop_unused(draft: &mut Draft, before: &Value) {
    let now = draft.definition();
    for name in uses(before).map(|it| it.0).filter(|name| uses(&now).all(|it| it.0 != *name)) {
        if let Value::Object(all) = draft.edit("secrets", "--secret-rm") {
            all.remove(name);
        }
    }
}

/// Moves the secrets of an app's definition to the `task` of a job, which has the app's variables and volumes.
pub fn move_to_task(app: &Value, task: &mut Value) {
    for (name, field, target) in uses(app) {
        let mut entry = app["secrets"][name].clone();
        entry[field] = target;
        push(&mut task["secrets"], entry);
    }
    if let Some(Value::Object(all)) = task.get_mut("env") {
        all.retain(|_, it| !it.is_object());
    }
    if let Some(Value::Array(all)) = task.pointer_mut("/docker/volumes") {
        all.retain(|it| it["secret"].is_null());
    }
}

/// Each use in an app: its secret's name, and the field and value that a job has for the target.
fn uses(app: &Value) -> impl Iterator<Item = (&str, &'static str, Value)> {
    let container = &app["container"];
    let env = variables(&app["env"]).map(|(name, it)| (it, "env", json!(name)));
    let files = items(&container["volumes"]).map(|it| (it, "file", it["containerPath"].clone()));
    let all = env.chain(files).chain([(&container["docker"]["pullConfig"], "pull", json!(true))]);
    all.filter_map(|(user, field, target)| Some((user["secret"].as_str()?, field, target)))
}

fn variables(env: &Value) -> impl Iterator<Item = (&String, &Value)> {
    env.as_object().into_iter().flatten()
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
    use super::*;

    #[test]
    fn secrets_are_added_replaced_and_removed_as_in_swarm() {
        let mut draft = Draft::of(json!({"container": {"docker": {"image": "x"}}}));
        for it in ["db", "src=db,env=PW,key=k", "source=tls,target=key,uid=7,mode=400,signal=HUP"] {
            secret(it).unwrap().add_to(&mut draft, "");
        }
        config("db").unwrap().add_to(&mut draft, "");
        let (before, mut task) = (draft.definition(), json!({}));
        move_to_task(&before, &mut task);
        let wanted = json!([
            {"source": "db", "key": "k", "env": "PW"},
            {"source": "db", "file": "/run/secrets/db"},
            {"source": "tls?uid=7&mode=0400&signal=1", "file": "/run/secrets/key"},
            {"source": "config:db", "file": "/db"},
        ]);
        assert_eq!(task["secrets"], wanted);

        assert!(remove(&mut draft, false, "db", "") && !remove(&mut draft, false, "db", ""));
        assert!(remove(&mut draft, true, "/db", ""));
        secret("source=new,target=key").unwrap().add_to(&mut draft, "");
        drop_unused(&mut draft, &before);
        assert_eq!(*draft.get("secrets"), json!({"new": {"source": "new"}}));
        let volumes = json!([{"containerPath": "/run/secrets/key", "secret": "new"}]);
        assert_eq!((&draft.get("container")["volumes"], draft.get("env")), (&volumes, &json!({})));
    }
}
