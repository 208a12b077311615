//! The tasks that a framework launches.

use meros_proto::v1::{self, TaskState};
use meros_sdk::http::{HttpClient, Method};

const SECRET: &str = "bench";

/// Identical tasks.
#[derive(Debug, Clone)]
pub(crate) struct Workload {
    /// The number of tasks.
    pub(crate) tasks: usize,
    /// The properties of each.
    pub(crate) shape: Shape,
    /// The largest number of tasks in one ACCEPT.
    pub(crate) per_accept: usize,
    /// The largest number of tasks that haven't reached `until`.
    pub(crate) at_once: usize,
    /// A task is complete when the acknowledgement of this state is answered.
    pub(crate) until: TaskState,
}

/// The properties of a task.
#[derive(Debug, Clone)]
pub(crate) struct Shape {
    pub(crate) cpus: f64,
    pub(crate) mem: f64,
    /// A program, run without a shell.
    pub(crate) program: &'static str,
    pub(crate) arguments: &'static [&'static str],
    /// The number of labels.
    pub(crate) labels: usize,
    /// A variable has the secret that [`Shape::store_secret`] stores.
    pub(crate) has_secret: bool,
    /// It runs in a container, without an image, in this network.
    pub(crate) network: Option<&'static str>,
}

impl Shape {
    /// How many of these tasks fit into the offered resources.
    pub(crate) fn fits(&self, offered: &[v1::Resource]) -> usize {
        let sum = |name: &str| {
            let named = offered.iter().filter(|resource| resource.name() == name);
            named.filter_map(|resource| resource.scalar.as_ref()?.value).sum::<f64>()
        };
        // The master counts thousandths. Sums of floating-point numbers may be smaller by less than
        // that.
        let times = |offered: f64, wanted: f64| ((offered + 0.0005) / wanted) as usize;
        times(sum("cpus"), self.cpus).min(times(sum("mem"), self.mem))
    }

    /// Stores the secret that the tasks refer to, if they have one.
    pub(crate) async fn store_secret(&self, master: std::net::SocketAddr) -> anyhow::Result<()> {
        if self.has_secret {
            let (url, body) = (
                format!("http://{master}/objects/secrets/{SECRET}"),
                r#"{"spec":{"text":"value"}}"#,
            );
            let answer = HttpClient::new().request(Method::PUT, &url, &[], body.to_owned()).await?;
            anyhow::ensure!(answer.status.is_success(), "{}", answer.text());
        }
        Ok(())
    }

    /// The task without its id and agent.
    pub(crate) fn task(&self) -> v1::TaskInfo {
        let labels = (0..self.labels).map(|n| v1::Label {
            key: Some(format!("label-{n}")),
            value: Some(format!("value-{n}")),
        });
        let mut resources = vec![scalar("cpus", self.cpus), scalar("mem", self.mem)];
        // As Marathon does. Only then does the master look the secret up at ACCEPT.
        for resource in resources.iter_mut().filter(|_| self.has_secret) {
            resource.allocation_info.get_or_insert_default().role = Some("*".to_owned());
        }
        v1::TaskInfo {
            resources,
            command: Some(v1::CommandInfo {
                shell: Some(false),
                value: Some(self.program.to_owned()),
                arguments: self.arguments.iter().map(|text| (*text).to_owned()).collect(),
                environment: self.has_secret.then(secret_variable),
                ..v1::CommandInfo::default()
            }),
            container: self.network.map(container_in).map(Box::new),
            labels: (self.labels > 0).then(|| v1::Labels { labels: labels.collect() }),
            ..v1::TaskInfo::default()
        }
    }
}

fn container_in(network: &str) -> v1::ContainerInfo {
    let network = v1::NetworkInfo { name: Some(network.to_owned()), ..v1::NetworkInfo::default() };
    v1::ContainerInfo {
        r#type: Some(v1::container_info::Type::Mesos.into()),
        network_infos: vec![network],
        ..v1::ContainerInfo::default()
    }
}

fn secret_variable() -> v1::Environment {
    let secret = v1::Secret {
        r#type: Some(v1::secret::Type::Reference.into()),
        reference: Some(v1::secret::Reference { name: Some(SECRET.to_owned()), key: None }),
        value: None,
    };
    let variable = v1::environment::Variable {
        name: Some("SECRET".to_owned()),
        r#type: Some(v1::environment::variable::Type::Secret.into()),
        value: None,
        secret: Some(secret),
    };
    v1::Environment { variables: vec![variable] }
}

fn scalar(name: &str, value: f64) -> v1::Resource {
    v1::Resource {
        name: Some(name.to_owned()),
        r#type: Some(v1::value::Type::Scalar as i32),
        scalar: Some(v1::value::Scalar { value: Some(value) }),
        ..v1::Resource::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_fit_as_the_scarcer_resource_allows() {
        let shape = Shape {
            cpus: 0.1,
            mem: 32.0,
            program: "x",
            arguments: &[],
            labels: 0,
            has_secret: false,
            network: None,
        };
        for (cpus, mem, fit) in
            [(1.0, 1_000.0, 10), (0.3, 1_000.0, 3), (1.0, 64.0, 2), (0.05, 64.0, 0)]
        {
            assert_eq!(
                shape.fits(&[scalar("cpus", cpus), scalar("mem", mem)]),
                fit,
                "{cpus} {mem}"
            );
        }
        assert_eq!(shape.fits(&[]), 0);
    }
}
