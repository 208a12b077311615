//! The cluster that a rule is tested on: a new one, or the one in `MESOS_MASTER` and `MESOS_AGENT`.
//!
//! The latter must be as new, without frameworks, and with one agent that has the attribute `rack:a` and the resources
//! `cpus:4;mem:2048;disk:4096`.

use crate::cluster::Roles;
use crate::http::Api;

pub(crate) struct Subject {
    pub(crate) master: Api,
    pub(crate) agents: Vec<Api>,
    /// `None`: the cluster is given.
    pub(crate) own: Option<Roles>,
}

impl Subject {
    /// With at least so many agents, 0 or 1.
    pub(crate) async fn start(agents: usize) -> Self {
        if let Ok(master) = std::env::var("MESOS_MASTER") {
            let agent = std::env::var("MESOS_AGENT").expect("MESOS_AGENT is set with MESOS_MASTER");
            return Self { master: Api::at(&master), agents: vec![Api::at(&agent)], own: None };
        }
        let mut roles = Roles::start(0).await;
        for number in 1..=agents {
            roles.agents.push(roles.agent(number, &["--attributes", "rack:a"]).await);
        }
        crate::cluster::registered(&roles.master.api, agents).await;
        Self {
            master: Api::new(roles.master.api.address),
            agents: roles.agents.iter().map(|it| Api::new(it.api.address)).collect(),
            own: Some(roles),
        }
    }

    /// The port that the master has for itself, which isn't that of a proxy in front of it.
    pub(crate) fn master_port(&self) -> u16 {
        if self.own.is_some() { self.master.address.port() } else { 5050 }
    }

    pub(crate) async fn stop(self) {
        if let Some(roles) = self.own {
            roles.stop().await;
        }
    }
}
