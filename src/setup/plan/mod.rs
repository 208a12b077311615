//! Derives the roles of a host and their settings from what it has and what was asked for. Touches nothing.
//!
//! A role that has run before is *converted*: it gets what a secure cluster needs, and keeps its ports, addresses and
//! names. Defaults are chosen only once, so that later runs change only what their options name.

pub(super) mod moves;
pub(super) mod networks;

use std::collections::BTreeMap;
use std::net::IpAddr;

use clap::{Arg, Command};
use meros_cli::Failure;
use meros_runtime::tls::Party;
use meros_runtime::tls::token::Invitation;

use super::address::Move;
use super::flags::Options;
use super::role::{Role, Settings};
use super::users::TASK_USER;

/// Beside those of master and agent, so that 8080 is free for apps.
pub(super) const MARATHON_PORT: u16 = 5052;
pub(super) const BATCH_PORT: u16 = 5053;
/// A century: the scheduler API has no value for "never".
const FAILOVER_TIMEOUT_SECS: u64 = 100 * 365 * 24 * 3_600;

/// The variable with the users whose tasks have root's rights to host paths.
const TRUSTED_USERS: &str = "USERNS_TRUSTED_USERS";

/// Those of an agent with `--no-tasks`.
const NO_RESOURCES: &str = "cpus:0;mem:0;disk:0;ports:[]";

/// Flags that make the host a member, and aren't the user's to change.
const RESERVED_FLAGS: [&str; 5] = ["access", "init", "join", "node-role", "recover"];

/// What a role has on this host.
#[derive(Debug, Clone, Default)]
pub(super) struct Found {
    pub(super) operators: Settings,
    /// Those of an earlier `init` or `join`.
    pub(super) own: Option<Settings>,
    /// The owner of its work directory, if it has run there.
    pub(super) ran_as: Option<String>,
    pub(super) has_certificate: bool,
}

impl Found {
    /// Whether an agent has run with resources.
    fn runs_tasks(&self) -> bool {
        let resources = self.own.as_ref().and_then(|own| own.get("RESOURCES"));
        self.ran_as.is_some() && resources != Some(NO_RESOURCES)
    }
}

pub(super) struct Request<'a> {
    /// `None` for `init`.
    pub(super) invitation: Option<&'a Invitation>,
    pub(super) options: &'a Options,
    /// The host's address, unless the options or a role's settings name one.
    pub(super) route_address: IpAddr,
    /// Whether the host has worked as a member before.
    pub(super) is_ready: bool,
    pub(super) change: Option<Move>,
}

impl Request<'_> {
    /// The command that runs at each boot may be older than a change of the host, and must start its roles anyway.
    fn is_boot(&self) -> bool {
        self.is_ready && self.options.foreground
    }
}

/// Warnings of the options of a boot that have no effect.
pub(super) fn outdated_options(options: &Options, found: &BTreeMap<Role, Found>) -> Vec<String> {
    let all = [
        (options.no_agent && found[&Role::Agent].own.is_some(), "--no-agent", "has an agent"),
        (options.no_tasks && found[&Role::Agent].runs_tasks(), "--no-tasks", "runs tasks"),
        (
            options.no_gateway && found[&Role::Gateway].own.is_some(),
            "--no-gateway",
            "has a gateway",
        ),
    ];
    let outdated = all.into_iter().filter(|(is_outdated, ..)| *is_outdated);
    outdated.map(|(_, option, why)| format!("{option} has no effect: this host {why}")).collect()
}

/// The own settings of each role that the host is to run. `found` has all roles.
pub(super) fn plan(
    request: &Request<'_>,
    found: &BTreeMap<Role, Found>,
) -> Result<BTreeMap<Role, Settings>, Failure> {
    let mut roles = roles(request, found)?;
    if request.options.gateway && !roles.contains(&Role::Gateway) {
        if !roles.contains(&Role::Master) {
            return Err(Failure::new("--gateway needs a server with a master"));
        }
        roles.push(Role::Gateway);
    }
    if request.options.no_tasks {
        check_no_tasks(request, &roles, &found[&Role::Agent])?;
        roles.extend(Some(Role::Agent).filter(|agent| !roles.contains(agent)));
    }
    let address = address(request, &roles, found);
    let is_server = roles.contains(&Role::Master);
    let master = &found[&Role::Master];
    let masters_port =
        master.operators.under(&master.own.clone().unwrap_or_default()).master_address().port();
    if !is_server && !request.options.servers.is_empty() {
        return Err(
            Failure::new("--servers is for servers").hint("an agent finds them in a new token")
        );
    }
    let mut all = BTreeMap::new();
    for role in Role::ALL {
        let given = given(request.options, role)?;
        if !roles.contains(&role) {
            if let Some((name, _)) = given.first() {
                let name = name.to_lowercase().replace('_', "-");
                return Err(Failure::new(format!(
                    "{name} is for {role}, which this host doesn't run"
                )));
            }
            continue;
        }
        let found = &found[&role];
        let mut own = found.own.clone().unwrap_or_else(|| defaults(role, found, is_server));
        let is_new =
            found.own.is_none() && (found.ran_as.is_none() || found.operators.is_on_loopback());
        if is_new || (request.options.advertise.is_some() && !request.is_ready) {
            place(&mut own, role, found, address);
        }
        // Outside of namespaces, whoever may run a task may also run it as root. The agent learns if its masters forbid that.
        let is_new_agent = role == Role::Agent && found.own.is_none() && found.ran_as.is_none();
        if is_new_agent && found.operators.get(TRUSTED_USERS).is_none() {
            own.set(TRUSTED_USERS, format!("{TASK_USER},root"));
        }
        if role == Role::Agent && request.options.no_tasks && !found.runs_tasks() {
            own.set("RESOURCES", NO_RESOURCES);
        }
        enrol(&mut own, role, found, request.invitation);
        if let Some(change) = request.change {
            moves::relocate(&mut own, &found.operators, change);
        }
        if !request.options.servers.is_empty() {
            moves::name_servers(&mut own, role, &request.options.servers, masters_port);
        }
        for (name, value) in given {
            if value.is_empty() { own.remove(&name) } else { own.set(&name, value) }
        }
        all.insert(role, own);
    }
    Ok(all)
}

fn roles(request: &Request<'_>, found: &BTreeMap<Role, Found>) -> Result<Vec<Role>, Failure> {
    let those =
        |is: fn(&Found) -> bool| Vec::from_iter(Role::ALL.into_iter().filter(|it| is(&found[it])));
    let (set_up, ran) = (those(|it| it.own.is_some()), those(|it| it.ran_as.is_some()));
    // A gateway that was started by hand makes no server.
    let ran = Vec::from_iter(ran.into_iter().filter(|it| *it != Role::Gateway));
    let has = if set_up.is_empty() { ran } else { set_up.clone() };
    let serves = has.iter().any(|role| *role != Role::Agent);
    let master = &found[&Role::Master];
    let refuse = |what: &str| {
        Err(Failure::new(format!("this host {what}"))
            .hint("`meros leave` removes what it has, so that it can begin anew"))
    };
    let has_own_master = match &master.own {
        Some(own) => own.get("INIT").is_some(),
        None => master.ran_as.is_some(),
    };
    match request.invitation.map(|it| it.token.party) {
        None if !has.is_empty() && !has.contains(&Role::Master) => Err(Failure::new(
            "this host belongs to a cluster already, and isn't one of its masters",
        )
        .hint("`meros join TOKEN` changes its settings; `meros leave` deletes all that it has")),
        Some(Party::Agent) if serves => refuse("is a server, and the token is for agents"),
        Some(Party::Agent) if request.options.no_agent => {
            Err(Failure::new("--no-agent needs the token for servers"))
        }
        Some(Party::Agent) => Ok(vec![Role::Agent]),
        Some(_) if set_up == [Role::Agent] => refuse("is an agent, and the token is for servers"),
        Some(_) if has_own_master && !master.has_certificate => {
            refuse("has the master of another cluster")
        }
        _ if serves && request.is_boot() => Ok(has),
        _ if request.options.no_agent && has.contains(&Role::Agent) => refuse("has an agent"),
        _ if request.options.no_gateway && has.contains(&Role::Gateway) => refuse("has a gateway"),
        _ if serves => Ok(has),
        _ => Ok(Role::ALL
            .into_iter()
            .filter(|it| *it != Role::Agent || !request.options.no_agent)
            .filter(|it| *it != Role::Gateway || !request.options.no_gateway)
            .collect()),
    }
}

fn check_no_tasks(request: &Request<'_>, roles: &[Role], agent: &Found) -> Result<(), Failure> {
    if !roles.contains(&Role::Master) {
        return Err(Failure::new("--no-tasks needs a server with a master"));
    }
    if agent.runs_tasks() && !request.is_boot() {
        return Err(Failure::new("this host's agent may have tasks and volumes").hint(
            "an agent keeps its resources; instead, `meros agent drain` keeps all tasks off it",
        ));
    }
    Ok(())
}

fn address(request: &Request<'_>, roles: &[Role], found: &BTreeMap<Role, Found>) -> IpAddr {
    let known = roles.iter().map(|role| &found[role]).find_map(|it| match &it.own {
        Some(own) => it.operators.under(own).advertised_ip(),
        None => it.operators.advertised_ip().filter(|ip| !ip.is_loopback()),
    });
    let wanted = request.options.advertise.or(request.change.map(|change| change.to));
    wanted.or(known).unwrap_or(request.route_address)
}

fn defaults(role: Role, found: &Found, is_server: bool) -> Settings {
    let mut own = Settings::default();
    let mut prefer = |name: &str, value: &dyn ToString| {
        if found.operators.get(name).is_none() {
            own.set(name, value.to_string());
        }
    };
    if role == Role::Agent {
        // A converted agent gains `node.role`.
        prefer("RECONFIGURATION_POLICY", &"additive");
    } else if role.is_framework() {
        // A converted framework's tasks keep their user, unless that can read a master's keys.
        let user = found.ran_as.as_deref().filter(|it| *it != super::users::SERVICE_USER);
        prefer("MESOS_USER", &user.unwrap_or(TASK_USER));
        prefer("FAILOVER_TIMEOUT", &FAILOVER_TIMEOUT_SECS);
        prefer("MESOS_AUTHENTICATION_PRINCIPAL", &role.name());
        if found.ran_as.is_none() {
            prefer("PORT", if role == Role::Marathon { &MARATHON_PORT } else { &BATCH_PORT });
        }
        if found.ran_as.is_none() && role == Role::Marathon {
            prefer("GPU_SCHEDULING_BEHAVIOR", &"sparing");
        }
        // Chronos's default would become the limit of a job that names no disk.
        if found.ran_as.is_none() && role == Role::Batch {
            prefer("MESOS_TASK_DISK", &0);
        }
    }
    match role {
        // It has no API.
        Role::Gateway => return own,
        Role::Master => own.set("TLS", "require"),
        Role::Agent => {
            own.set("AGENT_TLS", "require");
            own.set("NODE_ROLE", if is_server { "manager" } else { "worker" });
        }
        Role::Marathon | Role::Batch => own.set("API_TLS", "require"),
    }
    own.set("ACCESS", "cluster");
    own
}

/// Has the role listen on all addresses, and be known by `address`: other hosts may not resolve this one's name.
fn place(own: &mut Settings, role: Role, found: &Found, address: IpAddr) {
    if role != Role::Gateway {
        own.set("IP", if address.is_ipv4() { "0.0.0.0" } else { "::" });
    }
    if matches!(role, Role::Master | Role::Agent) {
        own.set("ADVERTISE_IP", address);
    }
    let is_named = match found.operators.get("HOSTNAME") {
        Some(name) => name != "localhost" && !name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()),
        None => found.ran_as.is_some() && found.own.is_none() && !found.operators.is_on_loopback(),
    };
    if !is_named {
        own.set("HOSTNAME", address);
        if role == Role::Agent && found.ran_as.is_some() {
            own.set("RECONFIGURATION_POLICY", "any");
        }
    }
}

/// Says how the role gets its certificate, as far as that is known before the master runs.
fn enrol(own: &mut Settings, role: Role, found: &Found, invitation: Option<&Invitation>) {
    match (role, invitation) {
        (Role::Master, _) if found.has_certificate => {}
        (Role::Master, None) if own.get("JOIN").is_none() => own.set("INIT", true),
        (Role::Master, Some(invitation)) => own.set("JOIN", invitation),
        (Role::Agent, Some(invitation)) if invitation.token.party == Party::Agent => {
            invite(own, role, invitation);
        }
        (Role::Marathon | Role::Batch, Some(invitation))
            if !found.has_certificate || own.get("API_JOIN").is_none() =>
        {
            invite(own, role, invitation);
        }
        _ => {}
    }
}

/// Gives an agent or a framework its token, and the token's masters.
pub(super) fn invite(own: &mut Settings, role: Role, invitation: &Invitation) {
    let scheme = if role.is_framework() { "https://" } else { "" };
    let masters = Vec::from_iter(invitation.masters().map(|master| format!("{scheme}{master}")));
    own.set("MASTER", masters.join(","));
    own.set(role.join_variable(), invitation);
}

/// The settings that the options name for `role`.
pub(super) fn named_by(options: &Options, role: Role) -> Result<Settings, Failure> {
    let mut settings = Settings::default();
    for (name, value) in given(options, role)?.iter().filter(|it| !it.1.is_empty()) {
        settings.set(name, value);
    }
    Ok(settings)
}

/// The variables that the options set for `role`. An empty value removes one.
fn given(options: &Options, role: Role) -> Result<Vec<(String, String)>, Failure> {
    let (named, flags) = match role {
        Role::Master => (
            vec![
                ("TLS_NAMES", Some(options.tls_names.join(",")).filter(|it| !it.is_empty())),
                ("TLS_CERTIFICATE", options.tls_certificate.clone()),
                ("TLS_KEY", options.tls_key.clone()),
                ("PLAIN_ADDRESS", options.plain_address.map(|it| it.to_string())),
                ("VAULT_ADDRESS", options.vault_address.clone()),
                ("VAULT_TOKEN_FILE", options.vault_token_file.clone()),
                ("VAULT_AUTHORITY", options.vault_authority.clone()),
                ("VAULT_MOUNT", options.vault_mount.clone()),
                ("VAULT_PREFIX", options.vault_prefix.clone()),
            ],
            &options.master_flag,
        ),
        Role::Agent => (vec![("HOSTNAME", options.hostname.clone())], &options.agent_flag),
        Role::Marathon => (Vec::new(), &options.marathon_flag),
        Role::Batch => (Vec::new(), &options.batch_flag),
        Role::Gateway => (Vec::new(), &options.gateway_flag),
    };
    let named = named.into_iter().filter_map(|(name, value)| Some(Ok((name.to_owned(), value?))));
    let flags = flags.iter().map(|flag| {
        let name = flag.split('=').next().unwrap_or_default();
        variable(role, flag)
            .map_err(|why| Failure::new(format!("--{}-flag {name}: {why}", role.name())))
    });
    named.chain(flags).collect()
}

/// The variable for `NAME=VALUE`, with a value that the role accepts: a wrong one would stop a running role.
fn variable(role: Role, flag: &str) -> Result<(String, String), String> {
    let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
    let name = name.trim_start_matches('-').replace('_', "-");
    let mut command = crate::role_line::command(role.name()).expect("each role is a command");
    command.build();
    let has_name = |it: &&Arg| {
        it.get_long()
            .into_iter()
            .chain(it.get_all_aliases().unwrap_or_default())
            .any(|it| it == name)
    };
    let unknown = || format!("`meros {} --help` lists no such flag", role.name());
    let option = command.get_arguments().find(has_name).ok_or_else(unknown)?;
    if RESERVED_FLAGS.contains(&&*name) {
        return Err("`meros init` and `join` decide that".to_owned());
    }
    let variable = option.get_env().and_then(|it| it.to_str()?.strip_prefix("MEROS_"));
    let variable = variable.ok_or("it has no variable, so no service can have it")?;
    let alone =
        Arg::new("value").allow_hyphen_values(true).value_delimiter(option.get_value_delimiter());
    let parser = Command::new("meros").arg(alone.value_parser(option.get_value_parser().clone()));
    match parser.try_get_matches_from(["meros", "--", value]) {
        Err(error) if !value.is_empty() => {
            let why = std::error::Error::source(&error).map(|why| format!(": {why}"));
            Err(format!("its value is invalid{}", why.unwrap_or_default()))
        }
        _ => Ok((variable.to_owned(), value.to_owned())),
    }
}

#[cfg(test)]
mod tests;
