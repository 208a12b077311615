//! The signs of life of all hosts, and the troubles that follow from them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use meros_api::hosts::Trouble;
use meros_master_core::{AgentView, Snapshot};
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::objects::{system_host, system_user};
use meros_master_term::store::ABSENCE;
use meros_objects::kinds::token::Token;
use meros_objects::{DEFAULT_NAMESPACE, Spec};
use meros_proto::caller::Caller;
use meros_proto::time::Timestamp;
use meros_services::liveness::{Brake, Report};

use crate::api::{Api, attention};
use crate::vitals::Vitals;

/// A greater difference of clocks needs attention: schedules, tokens and logs go by them.
const SKEW_MAX_SECS: u64 = 60;
/// Renewals begin 30 days before a certificate's end, so they have failed for ten days by then.
const EXPIRY_WARNING: Duration = Duration::from_secs(20 * 24 * 3_600);
/// A duplicate tries again at least once a minute.
const DUPLICATE_SHOWN: Duration = Duration::from_secs(150);

pub(super) struct Signs {
    /// By the agent's id.
    pub(super) reports: BTreeMap<String, Report>,
    /// Those of servers without an agent, by their addresses.
    pub(super) servers: BTreeMap<String, Vitals>,
    pub(super) absent_frameworks: Vec<AbsentFramework>,
    /// The addresses of servers whose gateway has fallen silent, although their master hasn't.
    hung_gateways: Vec<String>,
    /// Set while dead hosts would be replaced, but for the silence of many.
    brake: Option<Brake>,
}

/// A Marathon or batch framework that is silent, although the master on its host isn't.
pub(super) struct AbsentFramework {
    pub(super) address: String,
    name: &'static str,
}

impl Signs {
    pub(super) async fn read(api: &Api, snapshot: &Snapshot) -> Self {
        let members = api.masters.members().map(|it| it.all).unwrap_or_default();
        let active = members.iter().filter(|it| it.is_active);
        let masters = Vec::from_iter(active.filter_map(|it| it.member.address.parse().ok()));
        let (reports, brake, servers) = tokio::join!(
            api.endpoints.reports(),
            api.endpoints.brake(),
            ask_servers(api, snapshot, &masters)
        );
        Self {
            reports: reports.into_iter().map(|it| (it.agent.to_string(), it)).collect(),
            servers,
            absent_frameworks: absent_frameworks(api, &masters),
            hung_gateways: hung_gateways(api, &masters),
            brake: brake.filter(|_| api.objects.read(|it| it.table.replaces_dead_hosts())),
        }
    }

    pub(super) fn troubles(&self, snapshot: &Snapshot) -> Vec<Trouble> {
        let now = snapshot.taken;
        let mut all = Vec::from_iter(self.brake.as_ref().map(attention::of_brake));
        for agent in &snapshot.agents {
            all.extend(of_duplicate(agent, now));
            if let Some(report) = self.reports.get(agent.id.as_str()).filter(|it| !it.is_suspect) {
                all.extend(of_vitals(
                    &agent.spec.hostname,
                    "agent",
                    Vitals::of_agent(report, now),
                    now,
                ));
                all.extend(of_syslog(&agent.spec.hostname, report));
            }
        }
        for (address, vitals) in &self.servers {
            all.extend(of_vitals(address, "master", *vitals, now));
        }
        all.extend(self.absent_frameworks.iter().map(|AbsentFramework { address, name }| {
            let detail = format!(
                "it hasn't reached the masters for {} s, and can't take over: `sudo meros init` there restarts it, or says why \
                 it fails",
                ABSENCE.as_secs()
            );
            trouble(address, &Trouble::down(name), detail)
        }));
        all.extend(self.hung_gateways.iter().map(|address| {
            let detail = "it has stopped reporting, and visitors of this server may get no answer: restart it there";
            trouble(address, &Trouble::down("gateway"), detail.to_owned())
        }));
        all
    }
}

async fn ask_servers(
    api: &Api,
    snapshot: &Snapshot,
    masters: &[SocketAddr],
) -> BTreeMap<String, Vitals> {
    // Without a certificate no master can be asked.
    if api.masters.identities().borrow().is_none() {
        return BTreeMap::new();
    }
    let with_agent = BTreeSet::from_iter(snapshot.agents.iter().map(|it| it.spec.ip_text()));
    let ask = async |master: &SocketAddr| {
        let address = Some(master.ip().to_string()).filter(|it| !with_agent.contains(it))?;
        Some((address, Vitals::of_master(&api.roles, &master.to_string()).await?))
    };
    join_all(masters.iter().map(ask)).await.into_iter().flatten().collect()
}

fn absent_frameworks(api: &Api, masters: &[SocketAddr]) -> Vec<AbsentFramework> {
    let tokens = api.objects.read(|it| {
        let all = it.table.list(Token::KIND.name, Some(DEFAULT_NAMESPACE));
        Vec::from_iter(all.filter(|token| system_user(token).is_some()).cloned())
    });
    let absent = tokens.iter().filter_map(|token| {
        let name = [MARATHON, BATCH].into_iter().find(|it| token.key.name.starts_with(it))?;
        let ip = system_host(token).filter(|ip| masters.iter().any(|it| it.ip() == *ip))?;
        // With a long `--leader-timeout` the leader seldom calls the store.
        let leader =
            api.directory.framework(name).and_then(|it| it.address.parse::<SocketAddr>().ok());
        let is_absent = leader.is_none_or(|it| it.ip() != ip)
            && api.store.is_absent(token.status["hash"].as_str()?);
        is_absent.then(|| AbsentFramework { address: ip.to_string(), name })
    });
    absent.collect()
}

/// After `meros init`, a gateway is named by its address.
fn hung_gateways(api: &Api, masters: &[SocketAddr]) -> Vec<String> {
    let hung = api.gateways.hung();
    let servers = BTreeSet::from_iter(masters.iter().map(|master| master.ip().to_string()));
    if hung.is_disjoint(&servers) {
        return Vec::new();
    }
    // The old connection of a host that has rebooted falls silent after the new one has begun.
    let view = api.gateways.view(&api.guard, &Caller::default(), None).unwrap_or_default();
    let is_back = |name: &String| view.gateways.iter().any(|gateway| gateway.hostname == *name);
    hung.intersection(&servers).filter(|name| !is_back(name)).cloned().collect()
}

fn of_duplicate(agent: &AgentView, now: Timestamp) -> Option<Trouble> {
    let duplicate = agent.duplicate.filter(|it| it.seen + DUPLICATE_SHOWN > now)?;
    let (from, own) = (
        duplicate.address.map_or("another host".to_owned(), |it| it.to_string()),
        agent.spec.ip_text(),
    );
    let detail = format!(
        "{from} has a copy of the disk of {own}, and is refused: run `meros leave` there, or switch {own} off if that is the \
         wrong one"
    );
    Some(trouble(&agent.spec.hostname, "duplicate", detail))
}

fn of_syslog(host: &str, report: &Report) -> Option<Trouble> {
    let detail =
        "the output of its tasks doesn't reach `--syslog-address`: the agent's log says why";
    report.heartbeat.syslog_fails.then(|| trouble(host, "syslog failing", detail.to_owned()))
}

fn of_vitals(
    host: &str,
    role: &str,
    vitals: Vitals,
    now: Timestamp,
) -> impl Iterator<Item = Trouble> {
    let of_clock = vitals.skew_seconds.filter(|it| it.unsigned_abs() > SKEW_MAX_SECS).map(|skew| {
        let direction = if skew > 0 { "ahead of" } else { "behind" };
        let detail = format!(
            "it is {} s {direction} the leading master's: run an NTP client on both",
            skew.unsigned_abs()
        );
        trouble(host, "wrong clock", detail)
    });
    let of_certificate =
        vitals.certificate_until.filter(|it| *it < now + EXPIRY_WARNING).map(|until| {
            trouble(
                host,
                "certificate",
                format!("it expires at {until}, and isn't renewed: the {role}'s log says why"),
            )
        });
    let of_disk = vitals.disk_hangs.then(|| {
        let detail = format!(
            "a disk of the {role}'s work directory takes no writes, so all that writes to it waits: the kernel's log \
             there may say why"
        );
        trouble(host, "disk hangs", detail)
    });
    of_disk.into_iter().chain(of_clock).chain(of_certificate)
}

fn trouble(name: &str, state: &str, detail: String) -> Trouble {
    Trouble { name: name.to_owned(), state: state.to_owned(), detail }
}
