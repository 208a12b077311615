//! A job of the batch framework's own API.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::field::part;
use super::{Amount, Fetch, Labels, Parameter, Secret, Volume};
use crate::jobs::JobStatus;

part! {
    Job {
        id: String,
        description: String,
        labels: Labels,
        task: JobTask,
        /// `native`, `chronos` or `metronome`.
        api: String,
        suspended: bool,
        after: Parents,
        completions: u64,
        every_agent: bool,
        retry: Value,
        overlap: String,
        history_limit: u64,
        delete_after_seconds: Amount,
        /// Only in answers.
        status: Value,
    }
}

part! {
    Parents {
        /// `all` or `any`.
        need: String,
    }
}

part! {
    JobTask {
        cmd: String,
        args: Vec<String>,
        shell: bool,
        user: String,
        gpus: u32,
        inputs: Vec<Value>,
        outputs: Vec<String>,
        keep_logs: bool,
        time_limit_seconds: Amount,
        time_limit_grace_seconds: Amount,
        cpus: Amount,
        mem: Amount,
        resource_limits: BTreeMap<String, Value>,
        constraints: Vec<Vec<String>>,
        kill_grace_seconds: Amount,
        env: BTreeMap<String, String>,
        fetch: Vec<Fetch>,
        secrets: Vec<Secret>,
        docker: JobDocker,
    }
}

part! {
    JobDocker {
        image: String,
        force_pull_image: bool,
        privileged: bool,
        built_in: bool,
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
