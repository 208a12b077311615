//! A job of the batch framework's own API.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::field::part;
use super::{Fetch, Labels, Parameter, Secret, Volume};
use crate::jobs::JobStatus;

part! {
    Job {
        id: String,
        labels: Labels,
        task: JobTask,
        /// Only in answers.
        status: Value,
    }
}

part! {
    JobTask {
        env: BTreeMap<String, String>,
        fetch: Vec<Fetch>,
        secrets: Vec<Secret>,
        docker: JobDocker,
    }
}

part! {
    JobDocker {
        image: String,
        parameters: Vec<Parameter>,
        volumes: Vec<Volume>,
        /// A name, `bridge`, `host` or `none`.
        network: String,
        networks: Vec<String>,
    }
}

impl Job {
    /// Empty for a mere definition.
    pub fn state(&self) -> JobStatus {
        JobStatus::deserialize(&*self.status).unwrap_or_default()
    }
}

impl JobDocker {
    /// The names of the container networks that it joins.
    pub fn networks(&self) -> impl Iterator<Item = &str> {
        let single = self.network.text().filter(|name| !["bridge", "host", "none"].contains(name));
        single.into_iter().chain(self.networks.iter().map(String::as_str))
    }
}
