//! The definitions of apps, pods and jobs, for clients.
//!
//! Only what a command reads or changes has a field. The rest is kept in `other`, so a definition survives reading
//! and writing, also one of a later release. The servers have their own readers, which check and explain mistakes. So a
//! user's file goes to them as it is, and these types are for what servers return and commands make.

mod app;
mod container;
mod field;
mod job;
pub mod own_fields;
mod pod;
mod rule;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value;

pub use self::app::{
    App, Autoscale, Fetch, HealthCheck, HealthResult, Network, Query, Secret, Strategy, Task,
    Variable, Window,
};
pub use self::container::{Container, Docker, External, Parameter, Port, SecretName, Volume};
pub use self::field::{Amount, Field};
pub use self::job::{Job, JobDocker, JobTask};
pub use self::pod::{Endpoint, Pod, PodConstraint, PodContainer};
pub use self::rule::{Login, Rule};

pub type Labels = BTreeMap<String, String>;

/// An app, a pod or a job.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Workload {
    App(Box<App>),
    Pod(Box<Pod>),
    Job(Box<Job>),
}

impl Workload {
    pub fn id(&self) -> &str {
        match self {
            Self::App(app) => &app.id,
            Self::Pod(pod) => &pod.id,
            Self::Job(job) => &job.id,
        }
    }

    pub fn labels(&self) -> &Field<Labels> {
        match self {
            Self::App(app) => &app.labels,
            Self::Pod(pod) => &pod.labels,
            Self::Job(job) => &job.labels,
        }
    }

    /// Empty for a job, whose role follows from its name.
    pub fn role(&self) -> &str {
        match self {
            Self::App(app) => &app.role,
            Self::Pod(pod) => &pod.role,
            Self::Job(_) => "",
        }
    }

    /// The number of instances that an app or pod is to have.
    pub fn instances(&self) -> Option<u64> {
        match self {
            Self::App(app) => app.instances.given().copied(),
            Self::Pod(pod) => pod.scaling.instances.given().copied(),
            Self::Job(_) => None,
        }
    }

    pub fn volumes(&self) -> &[Volume] {
        match self {
            Self::App(app) => &app.container.volumes,
            Self::Pod(pod) => &pod.volumes,
            Self::Job(job) => &job.task.docker.volumes,
        }
    }

    /// Its options of `docker run`.
    pub fn parameters(&self) -> &[Parameter] {
        match self {
            Self::App(app) => &app.container.docker.parameters,
            Self::Pod(_) => &[],
            Self::Job(job) => &job.task.docker.parameters,
        }
    }

    pub fn fetch(&self) -> &[Fetch] {
        match self {
            Self::App(app) => &app.fetch,
            Self::Pod(_) => &[],
            Self::Job(job) => &job.task.fetch,
        }
    }

    pub fn images(&self) -> Vec<&str> {
        let all = match self {
            Self::App(app) => vec![&app.container.docker.image],
            Self::Pod(pod) => pod.containers.iter().map(|container| &container.image.id).collect(),
            Self::Job(job) => vec![&job.task.docker.image],
        };
        all.into_iter().filter_map(Field::text).collect()
    }

    /// The references to its secrets and configs.
    pub fn secrets(&self) -> Vec<&str> {
        let all: Vec<&Secret> = match self {
            Self::App(app) => app.secrets.values().collect(),
            Self::Pod(pod) => pod.secrets.values().collect(),
            Self::Job(job) => job.task.secrets.iter().collect(),
        };
        all.into_iter().filter_map(|secret| secret.source.text()).collect()
    }

    /// The names of the container networks that it joins.
    pub fn networks(&self) -> Vec<&str> {
        let networks = match self {
            Self::App(app) => &app.networks,
            Self::Pod(pod) => &pod.networks,
            Self::Job(job) => return job.task.docker.networks().collect(),
        };
        networks.iter().filter_map(|network| network.name.text()).collect()
    }

    pub fn as_app(&self) -> Option<&App> {
        if let Self::App(app) = self { Some(app) } else { None }
    }

    pub fn as_job(&self) -> Option<&Job> {
        if let Self::Job(job) = self { Some(job) } else { None }
    }
}

impl From<App> for Workload {
    fn from(app: App) -> Self {
        Self::App(app.into())
    }
}

impl From<Job> for Workload {
    fn from(job: Job) -> Self {
        Self::Job(job.into())
    }
}

impl From<Pod> for Workload {
    fn from(pod: Pod) -> Self {
        Self::Pod(pod.into())
    }
}

impl<'de> Deserialize<'de> for Workload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(deserializer)?;
        let read = match (json.get("task"), json.get("containers")) {
            (Some(_), _) => serde_json::from_value(json).map(Self::Job),
            (None, Some(_)) => serde_json::from_value(json).map(Self::Pod),
            (None, None) => serde_json::from_value(json).map(Self::App),
        };
        read.map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_definition_keeps_unknown_fields_nulls_empty_lists_and_whole_numbers() {
        let later = json!({"a": [1, null]});
        let volumes = json!([{"external": {"name": "db", "later": later}, "mode": "RW"}]);
        let docker = json!({"image": "x", "parameters": [], "later": later});
        for definition in [
            json!({"id": "/a", "cpus": 1, "mem": 0.5, "cmd": null, "args": [], "later": later}),
            json!({"id": "/a", "container": {"docker": docker, "volumes": volumes}, "labels": {}}),
            json!({"env": {"A": "b", "C": {"secret": "d"}}, "routes": [{"login": null}]}),
            json!({"id": "/p", "containers": [{"later": later}], "volumes": volumes}),
            json!({"id": "j", "task": {"docker": docker, "later": later}, "schedules": []}),
        ] {
            assert_eq!(json!(Workload::deserialize(&definition).unwrap()), definition);
        }
    }

    #[test]
    fn a_change_below_an_absent_field_creates_it_and_marks_it() {
        let mut app = App::deserialize(json!({"id": "/a", "cpus": 1})).unwrap();
        assert!(app.container.docker.image.is_empty() && app.edited_fields().is_empty());
        app.container.docker.image.set("x");
        app.require_ports.set(true);
        let container = json!({"docker": {"image": "x"}});
        assert_eq!(
            json!(app),
            json!({"id": "/a", "cpus": 1, "container": container, "requirePorts": true})
        );
        assert_eq!(app.edited_fields(), ["container", "requirePorts"]);
    }
}
