//! What is wrong in a cluster, and won't get better by itself: for the first page, `meros status` and alerts.
//!
//! Apps and jobs are judged as their APIs show them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::Ipv4Addr;

use meros_api::gateways::GatewayView;
use meros_api::networks::{Host, Networks};
use meros_api::plugins::Health;
use serde::Serialize;
use serde_json::Value;

#[derive(Debug, Clone, Serialize)]
pub struct Problem {
    pub kind: &'static str,
    pub name: String,
    pub state: String,
    pub detail: String,
}

/// The pause of schedules after a restore.
pub fn of_pause(notice: String) -> Problem {
    problem("cluster", "schedules", "paused", notice)
}

pub fn of_master(address: &str, is_active: bool) -> Option<Problem> {
    let detail = "the leader gets no answer from it".to_owned();
    (!is_active).then(|| problem("master", address, "silent", detail))
}

/// For a master that says so itself, since no leader can.
pub fn of_lost_quorum(address: &str) -> Problem {
    let detail = "it finds no leader, so most masters are down or cut off from it; tasks keep running, but without \
        a leader nothing starts or changes";
    problem("master", address, "no quorum", detail.to_owned())
}

/// The brake on the replacement of dead hosts.
pub fn of_brake(silent: usize, agents: usize) -> Problem {
    let detail = format!(
        "{silent} of {agents} agents are silent, so the network or the masters may be at fault; their instances are \
         replaced only once the agents are unreachable"
    );
    problem("host", "dead hosts", "not replaced", detail)
}

/// `status` is that of the object with the cluster's version.
pub fn of_upgrade(status: &Value) -> Option<Problem> {
    let waiting = Vec::from_iter(status["waiting"].as_array()?.iter().map(text)).join("; ");
    let detail = format!("these wait for `meros upgrade --finalize`: {waiting}");
    (!waiting.is_empty()).then(|| problem("cluster", "upgrade", "not finalized", detail))
}

pub fn of_agent(id: &str, hostname: &str, state: &str) -> Option<Problem> {
    let name = if hostname.is_empty() { id } else { hostname };
    Some(problem("agent", name, state, agent_trouble(id, state)?))
}

/// What follows from an agent's state, and the way out. `None` if it is active.
pub fn agent_trouble(id: &str, state: &str) -> Option<String> {
    let ways_out = || {
        format!(
            "if it is lost for good: `meros agent remove {id}`; if it runs: `sudo meros join TOKEN` there"
        )
    };
    Some(match state {
        "active" | "no resources" => return None,
        "deactivated" | "drained" => format!("it gets no tasks until `meros agent reactivate {id}`"),
        "draining" => format!("`meros agent show {id}` says what its tasks wait for"),
        "disk full" => "it starts no tasks until its work directory has room".to_owned(),
        "Docker down" => {
            "its Docker daemon doesn't answer, so it neither starts, checks nor stops Docker containers"
                .to_owned()
        }
        "silent" => "its heartbeats have stopped".to_owned(),
        "unreachable" => format!("its tasks may still run; {}", ways_out()),
        _ => format!("the master waits for it; {}", ways_out()),
    })
}

/// The problems of hosts' networks, each with its agent's id. `agents` has the name and state of each id.
///
/// An agent that is absent has a problem of its own. So it doesn't count as disconnected from the networks, and what
/// other hosts say about its tunnel is left out.
pub fn of_networks<'a>(
    networks: &'a Networks,
    agents: &BTreeMap<&str, (String, String)>,
) -> Vec<(&'a str, Problem)> {
    let absent = networks
        .hosts
        .iter()
        .filter(|it| agents.get(&*it.agent).is_some_and(|it| is_absent(&it.1)));
    let absent = BTreeSet::from_iter(absent.filter_map(|it| it.address.as_deref()));
    let is_explained =
        |tunnels: &[&str]| !tunnels.is_empty() && tunnels.iter().all(|it| absent.contains(it));
    let of_host = |host: &'a Host| {
        let (hostname, agent_state) = agents.get(&*host.agent).filter(|it| !is_absent(&it.1))?;
        let state = match (host.connected, &host.shortage) {
            (false, _) if !matches!(&**agent_state, "active" | "no resources") => return None,
            (false, _) => "disconnected",
            (true, Some(_)) => "no subnet",
            (true, None) => "failing",
        };
        let explained = host.problems_with_tunnels().filter(|it| is_explained(&it.1));
        let explained = Vec::from_iter(explained.map(|it| it.0));
        let detail =
            Vec::from_iter(host.all_problems().filter(|it| !explained.contains(it))).join("; ");
        (!detail.is_empty()).then(|| (&*host.agent, problem("network", hostname, state, detail)))
    };
    networks.hosts.iter().filter_map(of_host).collect()
}

/// Whether the master hears nothing from an agent in this state.
pub fn is_absent(state: &str) -> bool {
    matches!(state, "silent" | "disconnected" | "reconnecting" | "unreachable")
}

/// Whether requests from gateways to apps have to go through tunnels.
pub fn needs_tunnels(networks: &Networks) -> bool {
    networks.encrypted && networks.hosts.iter().any(|host| host.members > 0)
}

/// For an active gateway that would send requests to members in clear. Only one that is named by its address, as after
/// `meros init`, can be matched with a tunnel.
pub fn of_missing_tunnel(gateway: &GatewayView, networks: &Networks) -> Option<Problem> {
    let name = &gateway.hostname;
    let is_exposed = gateway.state == "active"
        && needs_tunnels(networks)
        && name.parse().is_ok_and(|address: Ipv4Addr| !address.is_loopback())
        && networks.hosts.iter().all(|host| host.name() != name);
    let detail = "its host has no tunnel, so requests to apps cross the network in clear; on a server without an \
        agent, `meros init --no-tasks` adds one";
    is_exposed.then(|| problem("gateway", name, "unencrypted", detail.to_owned()))
}

/// For one of Marathon's. The plugins of other Marathons have no state.
pub fn of_plugin(Health { name, state, error, .. }: &Health) -> Option<Problem> {
    let detail = format!("no app can be changed: {}", error.as_deref().unwrap_or_default());
    (!state.is_empty() && state != "running").then(|| problem("plugin", name, state, detail))
}

/// `trouble` says why a receiver of alerts takes nothing.
pub fn of_receiver(name: &str, trouble: Option<String>) -> Option<Problem> {
    Some(problem("alert", name, "failing", trouble?))
}

pub fn of_framework(id: &str, name: &str, is_connected: bool) -> Option<Problem> {
    let detail = "nothing replaces its tasks until it is back".to_owned();
    let name = if name.is_empty() { id } else { name };
    (!is_connected).then(|| problem("framework", name, "disconnected", detail))
}

/// For alerts, which would otherwise say nothing about the apps or jobs of a connected framework.
pub fn of_unread(framework: &str, why: impl Display) -> Problem {
    let detail =
        format!("the leading master can't ask it, so no alert tells of its apps or jobs: {why}");
    problem("framework", framework, "unchecked", detail)
}

/// `warning` names the tasks that write to a volume which should have only one writer.
pub fn of_writers(volume: &str, warning: Option<String>) -> Option<Problem> {
    Some(problem("volume", volume, "several writers", warning?))
}

/// For a framework that is disconnected. `system_tokens` are the names of the cluster's own tokens, which begin
/// with that of their holder. A cluster that `meros init` hasn't set up has none.
pub fn of_missing_token(framework: &str, system_tokens: &[String]) -> Option<Problem> {
    let prefix = format!("{framework}-");
    let is_missing = matches!(framework, "marathon" | "batch")
        && !system_tokens.is_empty()
        && !system_tokens.iter().any(|name| name.starts_with(&prefix));
    let detail =
        "the framework has none: `sudo meros init` on its server creates another".to_owned();
    is_missing.then(|| problem("token", framework, "missing", detail))
}

pub fn is_troubled_app(state: &str) -> bool {
    matches!(state, "failed" | "failing" | "unhealthy" | "paused" | "waiting")
}

/// `app` is one of `/v2/statuses`.
pub fn of_app(app: &Value) -> Option<Problem> {
    let kind = ["app", "pod"].into_iter().find(|kind| app["kind"] == *kind)?;
    let absent = Vec::from_iter(app["absentHosts"].as_array().into_iter().flatten().map(text));
    let state = match text(&app["state"]) {
        state if is_troubled_app(state) => state,
        // Otherwise nobody would learn of it for over a minute, or for ten after a failover.
        _ if !absent.is_empty() => "silent",
        // The loss of a host is a failure, but counts as no restart.
        "starting"
            if app["up"] == 0
                && (app["restarts"].as_u64() > Some(0) || app["lastTaskFailure"].is_object()) =>
        {
            "restarting"
        }
        _ => return None,
    };
    let mut detail = format!("{} of {} up", app["up"], app["wanted"]);
    if let Some(count @ 1..) = app["restarts"].as_u64() {
        detail += &format!(", {count} {}", if count == 1 { "restart" } else { "restarts" });
    }
    if let Some((first, others)) = absent.split_first() {
        detail += &format!("; its host {first} doesn't answer");
        if !others.is_empty() {
            detail += &format!(", nor do {} more", others.len());
        }
    }
    if let Some(host) = app["lastTaskFailure"]["host"].as_str().filter(|_| state == "restarting") {
        detail += &format!("; its last task ended on {host}");
    }
    let of_update = app["progress"]["failure"]["message"].as_str();
    let cause = match state {
        "failed" | "failing" | "restarting" => {
            of_update.or(app["lastTaskFailure"]["message"].as_str())
        }
        _ => of_update.or(app["progress"]["waitsFor"].as_str()),
    };
    if let Some(cause) = cause {
        detail += &format!("; {cause}");
    }
    if let Some(why) = app["waitsForVolume"].as_str() {
        detail += &format!("; {why}");
    }
    let state = match ["updated", "instances"].map(|it| app["progress"][it].as_u64().unwrap_or(0)) {
        [_, 0] => state.to_owned(),
        [updated, all] => format!("{state}, {updated} of {all} updated"),
    };
    Some(problem(kind, text(&app["id"]), &state, detail))
}

/// `job` is one of `/v1/batch/jobs`, and `when` shows its times. Somebody has attended to a suspended job, and
/// has seen how a single command ended.
pub fn of_job(job: &Value, when: fn(&str) -> String) -> Option<Problem> {
    // The start of the next run mends nothing.
    let failed = Some(&job["status"]["previousRun"]).filter(|run| run["state"] == "failed");
    let run = failed.unwrap_or(&job["status"]["lastRun"]);
    let (number, state) = (&run["id"], text(&run["state"]));
    let detail = match state {
        _ if job["suspended"] == true => return None,
        "failed" if job["deleteAfterSeconds"].is_number() => return None,
        "failed" => {
            format!("run {number}, {}: {}", when(text(&run["endedAt"])), text(&run["message"]))
        }
        "waiting" => format!("run {number} was created {}", when(text(&run["createdAt"]))),
        _ => return None,
    };
    Some(problem("job", text(&job["id"]), state, detail))
}

pub fn problem(kind: &'static str, name: &str, state: &str, detail: String) -> Problem {
    Problem { kind, name: name.to_owned(), state: state.to_owned(), detail }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_has_failed_until_a_later_run_has_ended() {
        for (previous, last, expected) in [
            ("failed", "running", Some("failed")),
            ("succeeded", "running", None),
            ("succeeded", "waiting", Some("waiting")),
        ] {
            let job = serde_json::json!({"status": {"previousRun": {"state": previous}, "lastRun": {"state": last}}});
            assert_eq!(of_job(&job, str::to_owned).map(|it| it.state).as_deref(), expected);
        }
    }

    #[test]
    fn an_app_that_starts_needs_attention_only_if_it_has_failed_and_nothing_serves() {
        let detail = |up: u32, failure: &Value| {
            let app = serde_json::json!({
                "kind": "app", "state": "starting", "wanted": 2, "up": up, "restarts": 0, "lastTaskFailure": failure
            });
            of_app(&app).map(|it| it.detail)
        };
        let failure = serde_json::json!({"host": "b", "message": "The host was rebooted"});
        assert_eq!(
            detail(0, &failure).unwrap(),
            "0 of 2 up; its last task ended on b; The host was rebooted"
        );
        assert_eq!((detail(1, &failure), detail(0, &Value::Null)), (None, None));
        let restarted = serde_json::json!({"kind": "app", "state": "starting", "wanted": 2, "up": 0, "restarts": 1});
        assert_eq!(of_app(&restarted).unwrap().detail, "0 of 2 up, 1 restart");
    }

    #[test]
    fn a_dead_host_is_no_problem_of_the_other_hosts_networks() {
        let host = |agent: &str, number: u8, named: &str| Host {
            agent: agent.to_owned(),
            address: Some(format!("10.0.0.{number}:51871")),
            connected: true,
            problems: vec![format!("The tunnel gets no answer from {named}. The host is down.")],
            ..Host::default()
        };
        let hosts = vec![
            host("dead", 1, "10.0.0.2:51871"),
            host("blocked", 2, "10.0.0.1:51871, 10.0.0.3:51871"),
            host("older", 3, "10.0.0.1:51871"),
            Host {
                problem_tunnels: vec![vec!["10.0.0.1:51871".to_owned()]],
                ..host("fine", 4, "one host")
            },
            Host { problem_tunnels: vec![Vec::new()], ..host("leaking", 5, "10.0.0.1:51871") },
        ];
        let networks = Networks { hosts, ..Networks::default() };
        for (state, expected) in [
            ("silent", &["blocked", "leaking"][..]),
            ("active", &["dead", "blocked", "older", "fine", "leaking"]),
        ] {
            let state_of = |id| if id == "dead" { state } else { "active" };
            let ids = networks.hosts.iter().map(|it| &*it.agent);
            let agents = ids.map(|id| (id, (id.to_owned(), state_of(id).to_owned()))).collect();
            assert_eq!(
                Vec::from_iter(of_networks(&networks, &agents).into_iter().map(|it| it.0)),
                expected
            );
        }
    }
}
