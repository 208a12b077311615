//! A volume of a plugin that speaks Docker's protocol on a Unix socket. No daemon is involved.
//!
//! The agent looks for the socket `NAME.sock`, or for a file `NAME.spec` that contains
//! `unix://PATH`. If the plugin already has a volume of the wanted name, that one is used.

use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use meros_runtime::client::outside;
use serde_json::{Value, json};

use super::{Creation, Driver, Opened, STEP_WAIT_MAX, Scope, Step, is_mount_point};
use crate::volumes::dead_mounts::device_of;
use crate::volumes::folder::Record;

/// Where Docker looks for plugins.
const DIRECTORIES: [&str; 3] =
    ["/run/docker/plugins", "/etc/docker/plugins", "/usr/lib/docker/plugins"];
const MEDIA_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";
const ANSWER_BYTES_MAX: usize = 16 << 20;

pub(super) struct Plugin<'a> {
    pub(super) name: &'a str,
    pub(super) record: &'a Record,
    pub(super) directory: Option<&'a Path>,
}

/// What the plugin has answered. The outer error of a call means that it hasn't.
type Answer = Result<Value, String>;

impl Driver for Plugin<'_> {
    fn create<'a>(&'a self, creation: &'a Creation) -> Step<'a, Scope> {
        Box::pin(async move {
            let activated = self.call("Plugin.Activate", json!({})).await??;
            if !activated["Implements"]
                .as_array()
                .is_some_and(|it| it.contains(&json!("VolumeDriver")))
            {
                return Err(format!("the plugin '{}' has no volumes", self.name));
            }
            // The call is optional.
            let capabilities = self.call("VolumeDriver.Capabilities", json!({})).await?;
            let is_global = capabilities.is_ok_and(|it| it["Capabilities"]["Scope"] == "global");
            match self.call("VolumeDriver.Get", json!({"Name": self.volume()})).await? {
                Ok(_) => {}
                // Each host's plugin has to learn of a shared volume.
                Err(_) if creation.is_new || creation.is_shared && !is_global => {
                    let request = json!({"Name": self.volume(), "Opts": self.record.spec.options});
                    self.call("VolumeDriver.Create", request).await??;
                }
                Err(why) => return Err(format!("its data is missing: {why}")),
            }
            Ok(if is_global { Scope::Global } else { Scope::Host })
        })
    }

    fn has_mounts(&self) -> bool {
        true
    }

    fn mount(&self) -> Step<'_, Opened> {
        Box::pin(async {
            let mounted = self.call("VolumeDriver.Mount", self.mounting()).await??;
            let path = mounted["Mountpoint"].as_str().filter(|it| it.starts_with('/'));
            let path = path.ok_or_else(|| format!("the plugin '{}' names no path", self.name))?;
            Ok(Opened { device: device_of(path.into()).await, ..Opened::at(path.into()) })
        })
    }

    fn unmount(&self) -> Step<'_, ()> {
        Box::pin(async {
            let answer = self.call("VolumeDriver.Unmount", self.mounting()).await?;
            // Plugins refuse to unmount what they haven't mounted, each in its own words.
            match (answer, &self.record.mount_point) {
                (Err(why), Some(path)) if is_mount_point(path).await? => Err(why),
                _ => Ok(()),
            }
        })
    }

    fn delete(&self) -> Step<'_, ()> {
        Box::pin(async {
            let name = self.volume();
            let Err(why) = self.call("VolumeDriver.Remove", json!({"Name": name})).await? else {
                return Ok(());
            };
            let all = self.call("VolumeDriver.List", json!({})).await??;
            let mut volumes = all["Volumes"].as_array().into_iter().flatten();
            if volumes.any(|it| it["Name"] == name) { Err(why) } else { Ok(()) }
        })
    }
}

impl Plugin<'_> {
    /// In `default` it has its own name, so that the plugin's existing volumes can be used.
    fn volume(&self) -> String {
        match &*self.record.namespace {
            "default" => self.record.name.clone(),
            namespace => format!("{namespace}_{}", self.record.name),
        }
    }

    fn mounting(&self) -> Value {
        json!({"Name": self.volume(), "ID": self.record.id})
    }

    async fn call(&self, method: &str, request: Value) -> Result<Answer, String> {
        let about = |what: &str| format!("the plugin '{}' {what:.500}", self.name);
        let socket = self.socket().await.ok_or_else(|| about("is not installed on this agent"))?;
        let (is_success, body) =
            post(socket, method, &request).await.map_err(|error| match error {
                error if error.is_timeout() => {
                    about(&format!("has not answered within {} s", STEP_WAIT_MAX.as_secs()))
                }
                _ => about("can't be reached"),
            })?;
        let answer: Option<Value> = serde_json::from_slice(&body).ok();
        let refusal = answer.as_ref().and_then(|it| it["Err"].as_str()).filter(|it| !it.is_empty());
        let refusal = refusal.map(|why| about(&format!("reports: {}", why.escape_debug())));
        Ok(match (refusal, answer) {
            (Some(why), _) => Err(why),
            (None, Some(answer)) if is_success => Ok(answer),
            (None, None) if is_success && body.is_empty() => Ok(Value::Null),
            _ => Err(about(&format!("gives no valid answer to {method}"))),
        })
    }

    /// `NAME.sock`, or the socket that `NAME.spec` names.
    async fn socket(&self) -> Option<PathBuf> {
        let usual = DIRECTORIES.map(Path::new);
        let directories = self.directory.map_or_else(|| usual.to_vec(), |it| vec![it]);
        for folder in directories.into_iter().flat_map(|it| [it.to_owned(), it.join(self.name)]) {
            let socket = folder.join(format!("{}.sock", self.name));
            if tokio::fs::metadata(&socket).await.is_ok_and(|it| it.file_type().is_socket()) {
                return Some(socket);
            }
            let spec = tokio::fs::read_to_string(folder.join(format!("{}.spec", self.name))).await;
            if let Some(path) = spec.unwrap_or_default().trim().strip_prefix("unix://") {
                return Some(path.into());
            }
        }
        None
    }
}

/// Returns whether the status means success, and the body. One that is too long is cut.
async fn post(socket: PathBuf, method: &str, request: &Value) -> reqwest::Result<(bool, Vec<u8>)> {
    let client = outside::builder(meros_runtime::tls::public::client_config())
        .unix_socket(socket)
        .no_proxy()
        .timeout(STEP_WAIT_MAX)
        .build()?;
    let sent = client.post(format!("http://plugin/{method}")).body(request.to_string());
    let mut answer =
        sent.header("accept", MEDIA_TYPE).header("content-type", MEDIA_TYPE).send().await?;
    let mut body = Vec::new();
    while body.len() < ANSWER_BYTES_MAX
        && let Some(piece) = answer.chunk().await?
    {
        body.extend_from_slice(&piece);
    }
    Ok((answer.status().is_success(), body))
}
