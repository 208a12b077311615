//! Meros: a master, Marathon, the batch framework, and an agent with its own runtime or Docker. Or what `meros init` starts.

use meros_sdk::http::Method;
use serde_json::{Value, json};

use super::catalog::System;
use super::docker::Docker;
use super::orchestrator::{Orchestrator, items, local_api, spawn, until};
use crate::namespace::shell;
use crate::peers::isolation::Setup;
use crate::peers::progress::{self, FIFO_DIR, Progress};
use crate::peers::work::{
    INSTANCE_MIB, INSTANCE_MILLICPUS, Kind, NODE_MIB, REAL_NODE_CPUS, SIMULATED_NODE_CPUS, Work,
};
use crate::requests::Caller;
use crate::role::Role;

const METRICS: &str = "/metrics/snapshot";
/// Of a range for documentation.
const INIT_ADDRESS: &str = "198.51.100.1";
const INSTANCE_CPUS: f64 = INSTANCE_MILLICPUS as f64 / 1e3;

/// The processes end in this order.
pub(in crate::peers) struct Meros {
    _frameworks: Vec<Role>,
    agent: Option<Role>,
    docker: Option<Docker>,
    /// The master, or `meros init` with all roles.
    _server: Role,
    marathon: Caller,
    batch: Caller,
    is_simulated: bool,
}

impl Orchestrator for Meros {
    async fn start(setup: &Setup) -> anyhow::Result<Self> {
        if setup.system == System::MerosInit {
            return Self::init(setup).await;
        }
        let master = spawn(&setup.binary, "master --ip=127.0.0.1 --work-dir=master")?;
        until(&local_api(5050), METRICS, |it| it["master/elected"] == 1.0).await?;
        let frameworks =
            vec![start_role(setup, "marathon", &[])?, start_role(setup, "batch", &[])?];
        let (marathon, batch) = (local_api(8080), local_api(4400));
        marathon.until("/v2/deployments", "[]").await?;
        batch.until("/v1/batch/jobs", "{").await?;
        Ok(Self {
            _frameworks: frameworks,
            agent: None,
            docker: None,
            _server: master,
            marathon,
            batch,
            is_simulated: false,
        })
    }

    async fn add_real_node(&mut self, setup: &Setup) -> anyhow::Result<()> {
        match setup.system {
            System::MerosInit => return Ok(()),
            System::MerosDocker => self.docker = Some(Docker::start(setup).await?),
            _ => {}
        }
        let resources = format!("--resources=cpus:{REAL_NODE_CPUS};mem:{NODE_MIB}");
        let images = format!("--docker-registry={}", setup.dir.display());
        let agent = start_role(setup, "agent", &[&resources, &images, "--recovery-timeout=1secs"])?;
        // It then removes its cgroups.
        self.agent = Some(agent.stopped_in_order());
        Ok(())
    }

    async fn add_simulated_nodes(
        &mut self,
        setup: &Setup,
        count: usize,
    ) -> anyhow::Result<Progress> {
        self.is_simulated = true;
        let master = local_api(5050);
        // Real agents would subscribe, which makes the master derive endpoints.
        master.read("/services").await?;
        let resources = format!("--resources=cpus:{SIMULATED_NODE_CPUS};mem:{NODE_MIB}");
        let flags = ["--simulate", &count.to_string(), "--port=0", &resources];
        self.agent = Some(start_role(setup, "agent", &flags)?);
        until(&master, METRICS, |it| it["master/slaves_connected"] == count as f64).await?;
        let running = |it: &Value| it["master/tasks_running"].as_f64().unwrap_or(0.0);
        Ok(progress::from_api(master, METRICS, running))
    }

    async fn submit(&self, work: &Work) -> anyhow::Result<()> {
        if work.kind == Kind::Jobs {
            let path = format!("/v1/batch/jobs/{}", work.name);
            self.batch.call(Method::PUT, &path, &self.job(work)).await?;
            return self.batch.call(Method::POST, &(path + "/runs"), &json!({})).await.map(drop);
        }
        let path = format!("/v2/apps/{}", work.name);
        self.marathon.call(Method::PUT, &path, &self.app(work)).await.map(drop)
    }

    async fn list(&self, work: &Work) -> anyhow::Result<Vec<String>> {
        if work.kind == Kind::Jobs {
            // A run succeeds when all its tasks have.
            let job = self.batch.read(&format!("/v1/batch/jobs/{}", work.name)).await?;
            let succeeded = if job["status"]["successes"] == 1 { work.instances } else { 0 };
            return Ok(vec![String::new(); succeeded]);
        }
        let app = &self.marathon.read(&format!("/v2/apps/{}", work.name)).await?["app"];
        let own = items(&app["tasks"]).filter(|it| it["version"] == app["version"]);
        let running = own.filter(|it| it["state"] == "TASK_RUNNING");
        Ok(running.map(|it| it["slaveId"].to_string()).collect())
    }
}

impl Meros {
    /// With TLS, users, a gateway and networks. What it writes to /etc and /var/lib stays in the phase's folder.
    async fn init(setup: &Setup) -> anyhow::Result<Self> {
        shell(&format!(
            "mkdir etc work lib; mount --bind lib /var/lib
            mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=work etc /etc
            ip link add lan up type bridge; ip address add {INIT_ADDRESS}/24 dev lan"
        ))?;
        let images = format!("--agent-flag=docker-registry={}", setup.dir.display());
        let arguments = [
            "init",
            "--foreground",
            "--advertise",
            INIT_ADDRESS,
            "--plain-address=127.0.0.1:5080",
            "--agent-flag=recovery-timeout=1secs",
            &images,
        ];
        let server = Role::start(&setup.binary, &arguments)?.stopped_in_order();
        let create =
            format!("'{}' token create bench --policy cluster-admin", setup.binary.display());
        let token = shell(&format!("timeout 60 sh -c \"until {create}; do sleep 0.05; done\""))?;
        let api = Caller::new("http://127.0.0.1:5080".to_owned(), Some(format!("Bearer {token}")));
        api.until("/v2/deployments", "[]").await?;
        Ok(Self {
            _frameworks: Vec::new(),
            agent: None,
            docker: None,
            _server: server,
            marathon: api.clone(),
            batch: api,
            is_simulated: false,
        })
    }

    fn app(&self, work: &Work) -> Value {
        let mut app = json!({
            "cmd": work.script(),
            "instances": work.instances,
            "cpus": INSTANCE_CPUS,
            "mem": INSTANCE_MIB,
            "backoffSeconds": 0,
            // As in Nomad and Swarm, an old instance stops before its successor starts.
            "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
            "rollout": {"parallelism": work.at_once},
        });
        // Simulated agents refuse images.
        if !self.is_simulated {
            let runtime = if self.docker.is_some() { "DOCKER" } else { "MESOS" };
            app["container"] =
                json!({"type": runtime, "docker": {"image": work.image}, "volumes": volumes()});
        }
        if work.kind == Kind::BridgedApp {
            app["networks"] = json!([{"mode": "container/bridge"}]);
            app["container"]["portMappings"] = json!([]);
        } else {
            app["portDefinitions"] = json!([]);
        }
        app
    }

    fn job(&self, work: &Work) -> Value {
        let task = json!({
            "cmd": work.script(),
            "cpus": INSTANCE_CPUS,
            "mem": INSTANCE_MIB,
            "docker": {"image": work.image, "builtIn": self.docker.is_none(), "volumes": volumes()},
        });
        json!({"task": task, "completions": work.instances, "parallelism": work.at_once})
    }
}

fn volumes() -> Value {
    json!([{"hostPath": FIFO_DIR, "containerPath": FIFO_DIR, "mode": "RW"}])
}

fn start_role(setup: &Setup, role: &str, flags: &[&str]) -> anyhow::Result<Role> {
    let work_dir = format!("--work-dir={}", setup.dir.join(role).display());
    let common = [role, "--ip=127.0.0.1", "--master=127.0.0.1:5050", &work_dir];
    Role::start(&setup.binary, &[&common, flags].concat())
}
