//! `meros init` and `meros join`: from the command line to roles that work.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{env, fs};

use meros_agent::host_probes;
use meros_api::masters::Masters;
use meros_cli::{Failure, errln, join_token, login, outln};
use meros_master::backup::RecoveryKey;
use meros_runtime::tls::connect::{MasterConnector, is_untimely};
use meros_runtime::tls::enrol;
use meros_runtime::tls::identity::Identity;
use meros_runtime::tls::token::Invitation;
use meros_sdk::http::{StatusCode, trust_authorities};
use tokio::net::TcpStream;

use super::address::{self, Move};
use super::admin::Admin;
use super::equip::{check, equip, revoke_former_tokens, token_name};
use super::flags::{FollowAddress, Init, Join, Options};
use super::host::{self, Mark, at};
use super::plan::networks::{self, Abilities, POOL};
use super::plan::{self, Found, Request};
use super::ports::Ports;
use super::restore::Restore;
use super::role::{self, Role, Settings};
use super::services::{Services, require};
use super::supervisor::Supervisor;
use super::{contexts, systemd, users};
use crate::doctor;
use crate::exposure::note::{self, Kind, LastStart, Reach};

const AFTER_REMOVAL: &str =
    "A host that was removed joins again after `meros leave --force`, which ends its tasks";

/// One run of either command.
struct Start<'a> {
    /// `None` for `init`.
    invitation: Option<&'a Invitation>,
    options: &'a Options,
    services: Services,
    /// The role that has refused to start.
    refused: Cell<Option<Role>>,
}

/// A backup, and the file with its recovery key.
type Backup<'a> = (&'a Path, Option<&'a Path>);

pub(crate) async fn init(flags: Init) -> Result<(), Failure> {
    let backup = flags.restore.as_deref().map(|file| (file, flags.recovery_key_file.as_deref()));
    run(None, &flags.options, backup).await
}

pub(crate) async fn join(flags: Join) -> Result<(), Failure> {
    run(Some(&flags.invitation), &flags.options, None).await
}

/// Under systemd, does at each boot what the command with --foreground does about a changed address.
pub(crate) async fn follow_address(flags: FollowAddress) -> Result<(), Failure> {
    // Otherwise `init` or `join` is starting the roles.
    let Ok(_lock) = host::take("follow-address") else { return Ok(()) };
    if flags.finish {
        let options = &Options { timeout: Duration::from_secs(90), ..Options::default() };
        let start = Start {
            invitation: None,
            options,
            services: Services::Systemd,
            refused: Cell::default(),
        };
        return if Mark::Moved.is_set() { start.bring_up(false).await } else { Ok(()) };
    }
    if let Some(change) = address::find_move(None).await? {
        begin_move(change)?;
        // The first role says which address the host has, so it changes last.
        for role in host::roles().into_iter().rev() {
            let operators = host::operators_settings(role)?;
            host::change(role, |own| plan::moves::relocate(own, &operators, change))?;
        }
    }
    address::remember_interface()
}

fn begin_move(change: Move) -> Result<(), Failure> {
    outln!("This host moves from {} to {}.", change.from, change.to);
    if host::roles().contains(&Role::Master) {
        outln!("Agents that reach no other server need `sudo meros join TOKEN`, with a new token.");
    }
    contexts::remove(&contexts::name(change.from));
    Mark::Moved.set()
}

async fn run(
    invitation: Option<&Invitation>,
    options: &Options,
    backup: Option<Backup<'_>>,
) -> Result<(), Failure> {
    let lock = host::take(if invitation.is_some() { "join" } else { "init" })?;
    if Mark::Left.is_set() {
        return Err(Failure::new("this host has begun to leave its cluster")
            .hint("`meros leave` finishes that"));
    }
    let start =
        Start { invitation, options, services: services(options)?, refused: Cell::default() };
    let working = if Mark::Ready.is_set() { host::all_own_settings()? } else { BTreeMap::new() };
    start.configure(backup).await?;
    let Services::Own(supervisor) = &start.services else {
        return start.bring_up_or_go_back(true, &working).await;
    };
    let stop = crate::signal::shutdown().map_err(|error| Failure::new(error.to_string()))?;
    let supervise = async {
        if Mark::Ready.is_set() {
            // As at a boot: the other hosts may be down, and no failure of one role may stop the others.
            for role in host::roles() {
                supervisor.start(role).await;
            }
            drop(lock);
            start
                .bring_up_or_go_back(false, &working)
                .await
                .unwrap_or_else(|failure| errln!("warning: {failure}"));
        } else {
            start.bring_up(true).await?;
            drop(lock);
        }
        outln!("Ctrl-C stops the roles; tasks keep running");
        std::future::pending().await
    };
    let result = stop.run_until_cancelled(supervise).await;
    supervisor.stop().await;
    result.unwrap_or(Ok(()))
}

fn services(options: &Options) -> Result<Services, Failure> {
    if options.foreground {
        return Supervisor::open().map(Services::Own);
    }
    let services = Services::present()?.ok_or_else(|| {
        Failure::new("systemd doesn't run this host")
            .hint("add --foreground, and have that command run at each boot")
    })?;
    if matches!(services, Services::Systemd) {
        systemd::check_program()?;
    }
    Ok(services)
}

impl Start<'_> {
    /// Checks what can be checked, and only then changes the host's files.
    async fn configure(&self, backup: Option<Backup<'_>>) -> Result<(), Failure> {
        let mut found = BTreeMap::new();
        for role in Role::ALL {
            found.insert(role, find(role, self.options)?);
        }
        let is_first_run = found.values().all(|it| it.own.is_none());
        let mut restore = None;
        if let Some(backup) = backup {
            let work_dir = host::settings(Role::Master)?.work_dir(Role::Master);
            restore = Restore::unless_done(backup, &work_dir, &self.services)?;
            // Whatever an interrupted restore has left, the master is converted only together with other roles.
            let ran_as = Role::ALL[1..].iter().find_map(|role| found[role].ran_as.clone());
            let master = found.entry(Role::Master).or_default();
            master.ran_as = ran_as;
            master.has_certificate &= restore.is_none();
            master.own.iter_mut().for_each(|own| own.remove("JOIN"));
        }
        let known = || found.values().find_map(|it| it.own.as_ref()?.advertised_ip());
        let is_ready = Mark::Ready.is_set();
        let change =
            if is_ready { address::find_move(self.options.advertise).await? } else { None };
        let advertised = self.options.advertise.or_else(known).filter(|_| !is_ready);
        // Behind NAT that is right, so it isn't refused.
        if let Some(address) = advertised.filter(|it| !address::is_own(*it)) {
            errln!(
                "warning: {address} isn't an address of this host. Unless it is forwarded here, no other host \
                 reaches this one: repeat the command with another --advertise"
            );
        }
        let route_address = match self.invitation {
            Some(invitation) => {
                role::route_address(&Vec::from_iter(invitation.masters().map(str::to_owned)))
            }
            None => role::default_route_address(),
        };
        let (invitation, options) = (self.invitation, self.options);
        let request = Request { invitation, options, route_address, is_ready, change };
        let mut all = plan::plan(&request, &found)?;
        let wanted = options.network_pool.as_deref();
        let abilities = Abilities {
            agent: host_probes::cluster_network(),
            wireguard: host_probes::wireguard(),
            // A later boot must not fail for a route that has come since. The agent reports that.
            pool: (backup.is_none() && !(request.is_ready && options.foreground))
                .then(|| host_probes::network_pool(wanted)),
        };
        let mut warnings = networks::add(&request, &found, abilities, &mut all)?;
        warnings.extend(plan::outdated_options(options, &found));
        if let Some(invitation) = invitation {
            self.check_invitation(invitation).await?;
        }
        let is_stranded =
            !all.contains_key(&Role::Master) && all.keys().any(|it| it.is_framework());
        if is_stranded && !Mark::Ready.is_set() && env::var_os("MEROS_TOKEN").is_none() {
            return Err(Failure::new(
                "this host has a framework but no master, so it needs an administrator's token",
            )
            .hint(format!(
                "set MEROS_TOKEN to what a server has in {}",
                host::token_file(contexts::TOKEN_HOLDER).display()
            )));
        }
        if is_first_run {
            users::create(found[&Role::Agent].ran_as.is_none())?;
        } else if options.gateway {
            users::create(false)?;
        }
        options.files().try_for_each(|file| users::require_readable(file))?;
        if let Some(restore) = restore {
            let master = found[&Role::Master].operators.under(&all[&Role::Master]);
            restore.run(&master.work_dir(Role::Master), &self.services)?;
        }
        change.map(begin_move).transpose()?;
        host::store(&all)?;
        address::remember_interface()?;
        warnings.extend(doctor::firewall_advice(&Ports::of_host()));
        warnings.iter().for_each(|warning| errln!("warning: {warning}"));
        if matches!(self.services, Services::Systemd) {
            systemd::prepare(&host::roles())?;
        }
        Ok(())
    }

    /// A host without a certificate tries the token, so that a wrong one leaves nothing behind.
    async fn check_invitation(&self, invitation: &Invitation) -> Result<(), Failure> {
        let mut certified: Option<Identity> = None;
        // The gateway's user must not choose the authority that this command trusts.
        for role in Role::ALL.into_iter().filter(|it| *it != Role::Gateway) {
            let Some(identity) = host::identity(role)? else { continue };
            if identity.authorities().any(|it| it == invitation.token.authority) {
                certified = Some(identity);
                continue;
            }
            // The roles beside a master get their tokens from it.
            if certified.iter().flat_map(Identity::authorities).any(|it| it == identity.digest()) {
                continue;
            }
            let next = enrol::catch_up(&identity, invitation, &[]).await.map_err(refused_token)?;
            let next = next.ok_or_else(|| {
                Failure::new(format!("{role} of this host belongs to another cluster, or no server of the token answers"))
                    .hint("`meros leave` removes it from its cluster")
            })?;
            // The other roles have the token in their settings. A master that has joined has none.
            if role == Role::Master {
                replace_masters_identity(&next)?;
            }
            certified = Some(next);
        }
        let identity = match certified {
            Some(identity) => identity,
            None => self.try_invitation(invitation).await?,
        };
        trust_authorities(identity.authority().to_pem().as_bytes()).map_err(Failure::new)
    }

    async fn try_invitation(&self, invitation: &Invitation) -> Result<Identity, Failure> {
        let enrolling = enrol::enrol(invitation.token.party, invitation, &[]);
        let enrolled = tokio::select! {
            enrolled = tokio::time::timeout(self.options.timeout, enrolling) => enrolled,
            Some(failure) = wrong_clock(invitation) => return Err(failure),
        };
        match enrolled {
            Ok(enrolled) => enrolled.map_err(refused_token),
            Err(_) => Err(Failure::new(format!(
                "no server of the token's cluster answers at {}",
                invitation.master
            ))
            .hint("check that this host reaches that port, and that the token is whole")),
        }
    }

    /// If a role refuses new settings, the host gets those back with which it was `working`.
    async fn bring_up_or_go_back(
        &self,
        reports: bool,
        working: &BTreeMap<Role, Settings>,
    ) -> Result<(), Failure> {
        let Err(failure) = self.bring_up(reports).await else { return Ok(()) };
        let is_changed = |role: &Role| {
            working
                .get(role)
                .is_some_and(|old| host::own_settings(*role).is_ok_and(|it| it != *old))
        };
        let Some(role) = self.refused.get().filter(is_changed) else { return Err(failure) };
        host::store(working)?;
        // A role that refuses again is the greater trouble.
        self.bring_up(false).await?;
        let log = self.services.log_of(role);
        Err(failure.hint(format!("see {log}; the host runs with its earlier settings again")))
    }

    /// Starts each role once it has what it needs, and waits until all work. `reports` is false at a later boot.
    async fn bring_up(&self, reports: bool) -> Result<(), Failure> {
        let roles = host::roles();
        let admin = match (roles.contains(&Role::Master), self.invitation) {
            (true, _) => Some(self.bring_up_master().await?),
            (false, Some(invitation))
                if roles != [Role::Agent] && env::var_os("MEROS_TOKEN").is_some() =>
            {
                Some(Admin::at(invitation.masters()))
            }
            (false, _) => None,
        };
        let others = Vec::from_iter(roles.iter().copied().filter(|it| *it != Role::Master));
        // A process that hangs passes all checks of its own host.
        if let Some(admin) = admin.as_ref().filter(|_| reports && roles.contains(&Role::Master)) {
            let address = host::settings(Role::Master)?.master_address().ip();
            for role in admin.silent_frameworks(address).await {
                outln!("{role} is silent, and is restarted.");
                Mark::Restart(role).set()?;
            }
        }
        for role in &others {
            self.start_beside_master(*role, admin.as_ref()).await?;
        }
        for role in &others {
            let works = async || {
                // An agent that was removed a moment ago may have ended since it was found running.
                if *role == Role::Agent && self.services.has_agent_left()? {
                    self.start_beside_master(*role, admin.as_ref()).await?;
                }
                check(*role, admin.as_ref()).await
            };
            self.until(*role, works).await?;
        }
        if let Some(admin) = admin.as_ref().filter(|_| roles.contains(&Role::Master)) {
            self.create_pool(admin).await?;
        }
        if let Some(admin) = admin.as_ref().filter(|_| Mark::Moved.is_set()) {
            self.until(Role::Master, async || revoke_former_tokens(admin).await).await?;
            if host::token_file(contexts::TOKEN_HOLDER).exists() {
                store_context(&self.until(Role::Master, async || admin.masters().await).await?)?;
            }
        }
        Mark::Moved.clear()?;
        Mark::Ready.set()?;
        if let Some(admin) = admin.as_ref().filter(|_| reports && roles.contains(&Role::Master)) {
            wait_for_images(admin).await?;
        }
        match &admin {
            Some(admin) if reports && self.invitation.is_none() => self.welcome(admin).await?,
            _ if roles == [Role::Agent] => outln!("This host is an agent of the cluster."),
            _ => outln!("This host is a server of the cluster."),
        }
        Ok(())
    }

    async fn start_beside_master(&self, role: Role, admin: Option<&Admin>) -> Result<(), Failure> {
        if let Some(admin) = admin {
            self.until(Role::Master, async || equip(role, admin).await).await?;
        }
        self.services.start(role).await
    }

    async fn bring_up_master(&self) -> Result<Admin, Failure> {
        self.services.start(Role::Master).await?;
        let address = host::settings(Role::Master)?.master_address();
        let with_valid_key = async || {
            // The master replaces an expired certificate at its start, and this process reads it only once.
            let has_lapsed =
                host::identity(Role::Master)?.is_some_and(|it| it.time_left().is_none());
            require(!has_lapsed, "its certificate isn't valid at this host's time")?;
            Admin::of_own_master()
        };
        let admin = self.until(Role::Master, with_valid_key).await?;
        // A leader that isn't converted yet takes neither tokens nor this master's key.
        let must_lead = self.invitation.is_none() && !Mark::Ready.is_set();
        let is_up = async || {
            let masters = match admin.masters().await {
                Err(failure) if must_lead && failure.has_status(StatusCode::UNAUTHORIZED) => {
                    return take_lead_with_password(&admin, &address.to_string())
                        .await
                        .and(Err(failure));
                }
                masters => masters?,
            };
            let own = masters.at(address).ok_or_else(|| {
                Failure::new(format!("no master has the address {address}. {AFTER_REMOVAL}"))
            })?;
            require(own.active && own.votes(), "it hasn't caught up with the others")?;
            if must_lead && !own.leads() {
                admin.order("transfer", own).await?;
                return Err(Failure::new("it doesn't lead"));
            }
            Ok(())
        };
        self.until(Role::Master, is_up).await?;
        // With it, a master that has lost its disk would begin another cluster.
        host::drop_from_master("INIT")?;
        Ok(admin)
    }

    /// Only once, so that a pool that an administrator removes stays away.
    async fn create_pool(&self, admin: &Admin) -> Result<(), Failure> {
        let (own, asked) =
            (host::own_settings(Role::Master)?, self.options.network_pool.as_deref());
        let Some(wanted) = asked.or(own.get(POOL)) else { return Ok(()) };
        let pools = self.until(Role::Master, async || admin.offer_pool(wanted).await).await?;
        host::drop_from_master(POOL)?;
        let refusal = format!("--network-pool: the cluster has {} already", pools.join(" and "));
        require(asked.is_none() || pools.iter().any(|it| it == wanted), &refusal)
            .map_err(|it| it.hint("leave the option out; `meros network pool add` adds another"))
    }

    /// Stores the administrator's context, and prints what the first user needs.
    async fn welcome(&self, admin: &Admin) -> Result<(), Failure> {
        let address = host::settings(Role::Master)?.master_address();
        let (file, context) =
            (host::token_file(contexts::TOKEN_HOLDER), contexts::name(address.ip()));
        let ask = async || {
            if admin.name_of_token(&file).await?.is_none() {
                let name = token_name(contexts::TOKEN_HOLDER, address.ip());
                host::write(
                    &file,
                    &(admin.create_token(&name, "admin", "cluster-admin").await? + "\n"),
                    0o600,
                )?;
            }
            Ok((admin.masters().await?, admin.join_tokens().await?))
        };
        let (masters, tokens) = self.until(Role::Master, ask).await?;
        let authority = host::identity_file(Role::Master)?.with_file_name(contexts::AUTHORITY);
        let authority = fs::read_to_string(&authority).map_err(at(&authority))?;
        host::write(&host::file(contexts::AUTHORITY), &authority, 0o644)?;
        store_context(&masters)?;

        outln!("This host is a server of the cluster.\n");
        outln!("web UI   https://{address}");
        outln!("sign-in  with the token in {}", file.display());
        if let Some(identity) = host::identity(Role::Master)? {
            let fingerprint =
                login::Authority(identity.authority().certificate.clone()).fingerprint();
            outln!("laptop   meros login {address} --token-file - --fingerprint {fingerprint}");
        }
        outln!("context  {context}, which commands now use\n");
        if address.ip().is_loopback() {
            errln!(
                "warning: no other host reaches {}; repeat the command with --advertise",
                address.ip()
            );
        }
        join_token::print(&tokens);
        // Last, and printed at once: no later run can show it.
        let key = RecoveryKey::generate();
        if self.until(Role::Master, async || admin.offer_recovery_key(&key).await).await? {
            outln!(
                "\nOnly this recovery key restores backups. It isn't shown again, so keep it, away from the hosts:\n"
            );
            outln!("    {}\n", key.reveal());
        } else {
            outln!(
                "\nThe cluster has its recovery key. If that is lost: meros master recovery-key --replace"
            );
        }
        Ok(())
    }

    async fn until<T>(
        &self,
        role: Role,
        attempt: impl AsyncFn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let patience = self.options.timeout.max(Duration::from_secs(1));
        self.services.until(role, patience, attempt, || self.refused.set(Some(role))).await
    }
}

/// Otherwise an operator would reinstall the next server while this one is no copy yet. It has no limit, since the time
/// depends on the images and the network.
async fn wait_for_images(admin: &Admin) -> Result<(), Failure> {
    let address = host::settings(Role::Master)?.master_address();
    if admin.lacks_images(address).await {
        outln!("This server works, and fetches the cluster's images if its disk has room.");
        while admin.lacks_images(address).await {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
    Ok(())
}

fn store_context(masters: &Masters) -> Result<(), Failure> {
    let name = contexts::name(host::settings(Role::Master)?.master_address().ip());
    contexts::store(&name, &Admin::at(masters.masters.iter().map(|it| &it.address)).servers)
}

fn find(role: Role, options: &Options) -> Result<Found, Failure> {
    let mut operators = host::operators_settings(role)?;
    let own = host::roles().contains(&role).then(|| host::own_settings(role)).transpose()?;
    let settings =
        operators.under(&own.clone().unwrap_or_default()).under(&plan::named_by(options, role)?);
    let work_dir = settings.work_dir(role);
    let kind = match role {
        Role::Master => Kind::Master,
        Role::Agent => Kind::Agent,
        Role::Marathon | Role::Batch | Role::Gateway => Kind::Framework,
    };
    let is_default = own.is_none() && operators.get("IP").is_none();
    if is_default && note::read(kind, &work_dir) == LastStart::Noted(Reach::Loopback) {
        operators.set("IP", "127.0.0.1");
    }
    Ok(Found {
        operators,
        own,
        ran_as: host::has_state(&work_dir).then(|| users::owner(&work_dir)),
        has_certificate: work_dir.join("identity.pem").exists(),
    })
}

fn replace_masters_identity(identity: &Identity) -> Result<(), Failure> {
    let file = host::identity_file(Role::Master)?;
    Mark::Restart(Role::Master).set()?;
    identity.save(&file).map_err(|error| Failure::new(error.to_string()))?;
    let (user, files) = (users::service_user()?, [file.with_file_name(contexts::AUTHORITY), file]);
    files.iter().try_for_each(|it| users::give_tree(it, &user).map_err(at(it)))
}

fn refused_token(error: enrol::JoinError) -> Failure {
    Failure::new(error.to_string()).hint("`meros join-token` on a server prints valid commands")
}

/// Whether a server's certificate isn't valid at this host's time, which no further try changes.
async fn wrong_clock(invitation: &Invitation) -> Option<Failure> {
    let (master, within) = (invitation.masters().next()?, Duration::from_secs(5));
    let connector = MasterConnector::Joining(invitation.token.authority);
    let handshake = async { connector.handshake(TcpStream::connect(master).await?).await };
    let why = tokio::time::timeout(within, handshake).await.ok()?.err().filter(is_untimely)?;
    let what = format!("by this host's clock, the certificate of {master} isn't valid: {why}");
    Some(Failure::new(what).hint("compare `date` on both hosts, and run an NTP client on each"))
}

/// Asks a leader that has Mesos's credential files to hand over, with the operator's password.
async fn take_lead_with_password(admin: &Admin, address: &str) -> Result<(), Failure> {
    let needed = "the leader isn't converted yet, and asks for a password: set MEROS_CREDENTIAL to an operator's";
    require(env::var_os("MEROS_CREDENTIAL").is_some(), needed)?;
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.args(["master", "transfer", address, "--master", &admin.servers]).stdin(Stdio::null());
    command.env(
        "SSL_CERT_FILE",
        host::identity_file(Role::Master)?.with_file_name(contexts::AUTHORITY),
    );
    let done = command.output().await.map_err(at("meros"))?;
    require(done.status.success(), String::from_utf8_lossy(&done.stderr).trim())
}
