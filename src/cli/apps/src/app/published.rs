//! Checks that the ports that a change publishes lead to its apps.
//!
//! Marathon refuses a port of another app. Before the change, a connection tells whether another program has it.
//! After the change, the agents' reports do. A port that no agent could open is a failure; one that only some
//! couldn't, a warning.

use std::collections::BTreeSet;
use std::fmt;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use meros_api::services::{Balancer, Service};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::follower::Progress;
use meros_cli_shared::cluster::marathon::{self, Info};
use meros_cli_shared::cluster::services::{self, Services};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::{items, text};
use meros_services::labels::{PUBLISH, PUBLISH_LOCAL};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// An agent's report of a port reaches the leader within this time after a task has started.
pub(super) const REPORT_DELAY: Duration = Duration::from_secs(1);
/// Agents try a port again within this time.
const RETRY_DELAY: Duration = Duration::from_secs(3);
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// A proxy accepts each connection, and closes it within this time if no task does.
const CLOSE_LIMIT: Duration = Duration::from_millis(300);
/// How long a task without a health check may need to listen.
const LISTEN_LIMIT: Duration = Duration::from_secs(10);
/// Of many ports or agents, the first ones are tried.
const TRIED_MAX: usize = 8;
/// The usual ports of SSH, mail, DNS, databases and queues.
const NOT_HTTP: [u64; 15] =
    [21, 22, 25, 53, 389, 1_433, 1_883, 2_181, 3_306, 4_222, 5_432, 5_672, 6_379, 9_092, 11_211];

/// The ports of one change.
pub(super) struct PublishedPorts {
    wanted: Vec<Publication>,
    master: Api,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Publication {
    app: String,
    port: Port,
    /// Only on each agent's 127.0.0.1.
    is_local: bool,
    /// The port that the app listens on; 0 if it is given one.
    target: u64,
    /// The stored app doesn't have it.
    is_new: bool,
    /// The stored app exists, and may itself listen on the port until it is replaced.
    replaces: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Port {
    number: u16,
    protocol: &'static str,
}

impl PublishedPorts {
    /// Those of the apps `ids` after a request with `body`.
    pub(super) async fn of(cluster: &Cluster, ids: &[String], body: &Value) -> Self {
        let (marathon, master) = (Api::marathon(&cluster.marathon), Api::master(&cluster.master));
        let definitions = body.as_array().map_or(std::slice::from_ref(body), Vec::as_slice);
        let mut wanted =
            Vec::from_iter(ids.iter().zip(definitions).flat_map(|(id, it)| publications(id, it)));
        if let [id] = ids
            && !body.is_array()
            && ["container", "containers", "portDefinitions"].iter().all(|key| body[key].is_null())
        {
            // Scaling, restarts and partial changes keep the ports.
            let stored = marathon::app(&marathon, id).await.unwrap_or_default();
            let kept = |it| Publication { is_new: false, replaces: true, ..it };
            return Self {
                wanted: publications(id, &json!(stored)).into_iter().map(kept).collect(),
                master,
            };
        }
        if wanted.is_empty() {
            return Self { wanted, master };
        }
        for definition in marathon::definitions(&marathon).await.unwrap_or_default() {
            let id = definition.id();
            for own in wanted.iter_mut().filter(|it| it.app == id) {
                own.replaces = true;
                own.is_new =
                    publications(id, &json!(definition)).iter().all(|it| it.port != own.port);
            }
        }
        Self { wanted, master }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// # Errors
    /// Another program answers at a new app's port on all agents.
    pub(super) async fn check_free(&self, marathon: &Api) -> Result<(), Failure> {
        let new = self.wanted.iter().filter(|it| !it.replaces && it.port.protocol == "tcp");
        let new = Vec::from_iter(new.take(TRIED_MAX));
        if new.is_empty() {
            return Ok(());
        }
        let read = Services::read_complete(&self.master).await;
        let Some(services) = read.ok().filter(Services::is_complete) else { return Ok(()) };
        let balancers = Vec::from_iter(services.balancers().take(TRIED_MAX));
        let is_taken = async |it: &Publication| {
            let answers = balancers.iter().map(|balancer| is_taken_at(balancer, it));
            !balancers.is_empty()
                && it.service(&services).is_none()
                && !join_all(answers).await.contains(&false)
        };
        let found = join_all(new.iter().map(|it| is_taken(it))).await;
        let Some((taken, _)) = new.iter().zip(found).find(|(_, is_taken)| *is_taken) else {
            return Ok(());
        };
        // `--master` may be the default address, and belong to another cluster.
        let framework = Info::ask(marathon).await.framework_id.unwrap_or_default();
        let cluster = |id| str::rsplit_once(id, '-').map(|(cluster, _)| cluster);
        // An agent may still have the port of an app that was just removed.
        sleep(CLOSE_LIMIT).await;
        if cluster(&framework) != cluster(&balancers[0].agent_id) || !is_taken(taken).await {
            return Ok(());
        }
        let hosts = BTreeSet::from_iter(
            balancers.iter().filter_map(|it| Some(taken.address_at(it)?.ip().to_string())),
        );
        let is_marathons = balancers
            .iter()
            .filter_map(|it| taken.address_at(it))
            .any(|it| it.to_string() == marathon.address());
        let Publication { app, port, .. } = taken;
        let what = format!(
            "port {port} of {app} is taken: {} listens on it at {}",
            match (is_marathons, self.master.is_authenticated()) {
                (true, _) => "Marathon",
                (false, true) => "another program, or an app whose tasks you may not view,",
                (false, false) => "another program",
            },
            Vec::from_iter(hosts).join(", ")
        );
        Err(Failure::new(what)
            .hint(format!("publish another port, as in {}, or stop that program", taken.example())))
    }

    /// Returns as soon as no agent could open a new app's port.
    pub(super) async fn until_failure(&self) -> Failure {
        let new = || self.wanted.iter().filter(|it| !it.replaces);
        while new().next().is_some() {
            sleep(REPORT_DELAY).await;
            let Ok(services) = Services::read(&self.master).await else { continue };
            if let Some(failure) = new().find_map(|it| it.failure(&services)) {
                return failure;
            }
        }
        std::future::pending().await
    }

    /// Call it once the apps run. Returns a line for each new port that answers.
    ///
    /// # Errors
    /// No agent could open one of the ports.
    pub(super) async fn verify(&self, progress: Progress) -> Result<Vec<String>, Failure> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        let mut read = Services::read_complete(&self.master).await;
        if read
            .as_ref()
            .is_ok_and(|all| self.wanted.iter().any(|it| it.replaces && it.problem(all).is_some()))
        {
            sleep(RETRY_DELAY).await;
            read = Services::read(&self.master).await;
        }
        let services = match read {
            Ok(services) => services,
            Err(failure) => {
                errln!(
                    "warning: can't check that agents have opened the published ports: {failure}"
                );
                return Ok(Vec::new());
            }
        };
        if let Some(failure) = self.wanted.iter().find_map(|it| it.failure(&services)) {
            return Err(failure);
        }
        for problem in self.wanted.iter().filter_map(|it| it.problem(&services)).take(TRIED_MAX) {
            errln!("warning: {}", escape(&problem));
        }
        let shown = self.wanted.iter().filter(|it| it.is_new && it.port.protocol == "tcp");
        let lines =
            join_all(shown.take(TRIED_MAX).map(|it| it.answering(&services, progress))).await;
        Ok(lines.into_iter().flatten().collect())
    }
}

/// Of an app or a pod, also as a file has it.
fn publications(id: &str, definition: &Value) -> Vec<Publication> {
    let of_pod = items(&definition["containers"]).flat_map(|it| items(&it["endpoints"]));
    let container = &definition["container"];
    let mappings =
        items(&container["portMappings"]).chain(items(&container["docker"]["portMappings"]));
    let mut all = Vec::<Publication>::new();
    for port in mappings.chain(items(&definition["portDefinitions"])).chain(of_pod) {
        // A pod has a list.
        let protocols = port["protocol"].to_string();
        let has = |protocol: &&str| {
            protocols.contains(protocol) || (*protocol == "tcp" && !protocols.contains("udp"))
        };
        for (label, is_local) in [(PUBLISH, false), (PUBLISH_LOCAL, true)] {
            let numbers =
                text(&port["labels"][label]).split(',').filter_map(|it| it.trim().parse().ok());
            all.extend(numbers.flat_map(|number| {
                ["tcp", "udp"].into_iter().filter(has).map(move |protocol| Publication {
                    app: id.to_owned(),
                    port: Port { number, protocol },
                    is_local,
                    target: port["containerPort"].as_u64().unwrap_or(0),
                    is_new: true,
                    replaces: false,
                })
            }));
        }
    }
    all
}

impl Publication {
    fn service<'a>(&self, services: &'a Services) -> Option<&'a Service> {
        let host = if self.is_local { "127.0.0.1" } else { "*" };
        services.all().find(|it| {
            it.host == host && it.port == self.port.number && it.protocol == self.port.protocol
        })
    }

    /// The same, once a task of the app runs.
    fn own_service<'a>(&self, services: &'a Services) -> Option<&'a Service> {
        self.service(services).filter(|service| services::leads_to(service, &self.app))
    }

    fn problem(&self, services: &Services) -> Option<String> {
        services::problem(self.own_service(services)?)
    }

    fn failure(&self, services: &Services) -> Option<Failure> {
        let service = self.own_service(services).filter(|it| services.is_open_nowhere(it))?;
        let Self { app, target, .. } = self;
        let hint = format!(
            "publish another port, as in `meros app update {app} --publish-rm {target} --publish {}`; agents keep trying this one",
            self.example()
        );
        Some(Failure::new(format!("{app} runs, but {}", services::problem(service)?)).hint(hint))
    }

    /// A value of `--publish` with a port that needs no root and that agents don't offer.
    fn example(&self) -> String {
        let other = if self.port.number == 8_000 { 8_001 } else { 8_000 };
        let address = if self.is_local { "127.0.0.1:" } else { "" };
        let protocol = if self.port.protocol == "udp" { "/udp" } else { "" };
        format!("{address}{other}:{}{protocol}", self.target)
    }

    /// `None`: only clients on the agent's host reach it, which this one may not be.
    fn address_at(&self, balancer: &Balancer) -> Option<SocketAddr> {
        let agent = balancer.agent.parse::<SocketAddr>().ok()?.ip();
        let published: IpAddr = balancer.publish_address.parse().ok()?;
        let ip = match self.is_local {
            true => {
                std::net::UdpSocket::bind((agent, 0)).ok().map(|_| Ipv4Addr::LOCALHOST.into())?
            }
            false if published.is_unspecified() => agent,
            false => published,
        };
        Some(SocketAddr::new(ip, self.port.number))
    }

    /// Waits until the port answers.
    async fn answering(&self, services: &Services, mut progress: Progress) -> Option<String> {
        let service = self.own_service(services)?;
        let limit = services::limited_to(service);
        let is_open = |it: &&Balancer| {
            service.failures.iter().all(|failure| failure.agent_id != it.agent_id)
                && limit.as_ref().is_none_or(|agents| agents.contains(it.agent_id.as_str()))
        };
        let Self { app, port, target, .. } = self;
        if services.balancers().next().is_none() {
            errln!(
                "warning: no agent reports a load balancer, which port {port} of {} needs",
                escape(app)
            );
        }
        let addresses = services.balancers().filter(is_open).filter_map(|it| self.address_at(it));
        let addresses = Vec::from_iter(addresses.take(TRIED_MAX));
        let scheme = match target {
            443 | 8_443 => "https",
            _ if NOT_HTTP.contains(target) => "tcp",
            _ => "http",
        };
        if addresses.is_empty() && self.is_local && services.balancers().next().is_some() {
            let (app, port) = (escape(app), port.number);
            return Some(format!(
                "{app} is published at {scheme}://127.0.0.1:{port} on each agent's host"
            ));
        }
        let (first, began) = (addresses.first()?, Instant::now());
        loop {
            let found = join_all(addresses.iter().map(|it| answers(*it))).await;
            if let Some(index) = found.iter().position(|it| *it == Some(true)) {
                return Some(format!("{} answers at {scheme}://{}", escape(app), addresses[index]));
            }
            if !found.contains(&Some(false)) || began.elapsed() > LISTEN_LIMIT {
                errln!(
                    "warning: {} doesn't answer at {scheme}://{first} from here yet",
                    escape(app)
                );
                return None;
            }
            if began.elapsed() > CONNECT_LIMIT
                && std::mem::replace(&mut progress, Progress::Silent) == Progress::Shown
            {
                let (app, limit) = (escape(app), LISTEN_LIMIT.as_secs());
                outln!(
                    "    waiting  {app}: nothing listens behind port {port} yet (up to {limit} s)"
                );
            }
            sleep(CLOSE_LIMIT).await;
        }
    }
}

/// The agent's own port must answer too, or else its address may be that of a tunnel on this machine.
async fn is_taken_at(balancer: &Balancer, publication: &Publication) -> bool {
    let accepts = async |address: Option<SocketAddr>| match address {
        Some(address) => {
            matches!(timeout(CONNECT_LIMIT, TcpStream::connect(address)).await, Ok(Ok(_)))
        }
        None => false,
    };
    accepts(publication.address_at(balancer)).await && accepts(balancer.agent.parse().ok()).await
}

/// Sends nothing. `None`: the address can't be reached from here.
async fn answers(address: SocketAddr) -> Option<bool> {
    match timeout(CONNECT_LIMIT, TcpStream::connect(address)).await.ok()? {
        Ok(stream) => {
            Some(!matches!(timeout(CLOSE_LIMIT, stream.peek(&mut [0])).await, Ok(Ok(0) | Err(_))))
        }
        Err(error) => (error.kind() == ErrorKind::ConnectionRefused).then_some(false),
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol)
    }
}
