//! What Marathon says about itself, and the definitions that it has.

use meros_api::workload::{App, Workload};
use serde::Deserialize;

use super::app_ids::path_in;
use crate::client::api::Api;
use crate::failure::Failure;

pub const INFO: &str = "/v2/info";

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Info {
    #[serde(rename = "frameworkId")]
    pub framework_id: Option<String>,
    pub leader: Option<String>,
    pub version: String,
    #[serde(rename = "marathon_config")]
    pub config: Config,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Config {
    pub framework_name: Option<String>,
    pub mesos_role: Option<String>,
    pub master: Option<String>,
    pub mesos_leader_ui_url: Option<String>,
    pub features: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Answer {
    app: App,
}

#[derive(Deserialize)]
struct Apps {
    apps: Vec<Workload>,
}

impl Info {
    /// Empty if Marathon doesn't say: an ACL may hide it from those who can deploy.
    pub async fn ask(marathon: &Api) -> Self {
        marathon.get(INFO).await.unwrap_or_default()
    }

    pub fn has_feature(&self, name: &str) -> bool {
        self.config.features.iter().flatten().any(|feature| feature == name)
    }

    /// Whether it has volumes of the cluster. One that doesn't say is taken to: falling back to Docker's would give an
    /// app an empty volume.
    pub fn has_volumes(&self) -> bool {
        self.config.features.is_none() || self.has_feature("named_volumes")
    }
}

/// With its tasks.
pub async fn app(marathon: &Api, id: &str) -> Result<App, Failure> {
    marathon.get(&path_in("apps", id)).await.map(|Answer { app }| app)
}

/// All apps, and the pods that the user may view.
pub async fn definitions(marathon: &Api) -> Result<Vec<Workload>, Failure> {
    let Apps { mut apps } = marathon.get("/v2/apps").await?;
    apps.extend(marathon.get::<Vec<Workload>>("/v2/pods").await.unwrap_or_default());
    Ok(apps)
}
