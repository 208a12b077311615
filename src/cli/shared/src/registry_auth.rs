//! `--with-registry-auth`: the user's login to an image's registry becomes a secret, with which agents pull it.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use meros_draft::secrets::{Attachment, Target};
use meros_objects::Spec;
use meros_objects::kinds::secret::Secret;
use meros_proto::image_name::{ImageName, same_registry};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::objects::{Objects, namespace_of};

pub const OPTION: &str = "--with-registry-auth";
/// What `docker login` calls Docker Hub.
const HUB: &str = "https://index.docker.io/v1/";

/// A login for one app or job.
pub struct Login {
    /// The id of that, which decides the namespace.
    owner: String,
    name: String,
    config: Value,
}

impl Login {
    /// Reads the login for `image` as Docker's client does. Without one there is a warning.
    pub fn find(owner: &str, image: Option<&str>) -> Result<Option<Self>, Failure> {
        let failure = |why: String| Failure::new(format!("{OPTION}: {why}"));
        let image = ImageName::parse(image.ok_or_else(|| failure("it needs an image".into()))?)
            .map_err(failure)?;
        let Some(entry) = entry(&image).map_err(failure)? else {
            errln!(
                "warning: {OPTION}: there is no login to {}; `docker login` makes one",
                image.registry()
            );
            return Ok(None);
        };
        let name = format!("registry-auth.{}", owner.trim_start_matches('/').replace('/', "_"));
        let config = json!({"auths": {image.registry(): entry}});
        Ok(Some(Self { owner: owner.to_owned(), name, config }))
    }

    pub fn attachment(&self) -> Result<Attachment, Failure> {
        Ok(Attachment {
            reference: self.name.parse().map_err(Failure::new)?,
            key: None,
            target: Target::Pull,
        })
    }

    /// Creates or replaces its secret.
    pub async fn store(&self, master: &str) -> Result<(), Failure> {
        let secrets =
            Objects::new(master, Secret::KIND, Some(namespace_of(master, &self.owner).await?));
        let body = json!({"spec": {"text": self.config.to_string()}});
        secrets.put(&self.name, &body).await.map(drop).map_err(|failure| failure.about(OPTION))
    }
}

/// The entry of `config.json` for the image's registry, or what its credential helper says.
fn entry(image: &ImageName) -> Result<Option<Value>, String> {
    let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    let folder = variable("DOCKER_CONFIG").or_else(|| Some(variable("HOME")?.join(".docker")));
    let Some(path) = folder.map(|it| it.join("config.json")).filter(|it| it.exists()) else {
        return Ok(None);
    };
    let text = meros_runtime::text_file::read(&path)
        .map_err(|error| format!("{}: {error}", path.display()))?;
    // An error of the parser may quote the text.
    let config: Value =
        serde_json::from_str(&text).map_err(|_| format!("{} is not JSON", path.display()))?;
    let within = |section: &str| {
        let is_for_it = |key: &str| {
            let address = key.split_once("://").map_or(key, |it| it.1);
            same_registry(address.split('/').next().unwrap_or_default(), image.registry())
        };
        config[section].as_object()?.iter().find(|it| is_for_it(it.0)).map(|it| it.1)
    };
    let helper = within("credHelpers").unwrap_or(&config["credsStore"]).as_str();
    match helper.filter(|it| !it.is_empty()) {
        Some(helper) => {
            ask_helper(helper, if image.is_of_default_registry() { HUB } else { image.registry() })
        }
        None => Ok(within("auths").filter(|it| **it != json!({})).cloned()),
    }
}

fn ask_helper(name: &str, registry: &str) -> Result<Option<Value>, String> {
    let program = format!("docker-credential-{name}");
    let run = || {
        let mut child = Command::new(&program)
            .arg("get")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        // It may answer without reading.
        let _ = child.stdin.take().map(|mut input| input.write_all(registry.as_bytes()));
        child.wait_with_output()
    };
    let output = run().map_err(|error| format!("{program}: {error}"))?;
    if String::from_utf8_lossy(&output.stdout).starts_with("credentials not found") {
        return Ok(None);
    }
    let answer =
        serde_json::from_slice::<Value>(&output.stdout).ok().filter(|_| output.status.success());
    let answer = answer.ok_or_else(|| format!("{program} has failed"))?;
    Ok(Some(match answer["Username"] == "<token>" {
        true => json!({"identitytoken": answer["Secret"]}),
        false => json!({"username": answer["Username"], "password": answer["Secret"]}),
    }))
}
