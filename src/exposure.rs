//! Decides whether a role may serve other hosts.
//!
//! It may if it has credentials or `--allow-anonymous`. Otherwise it listens on loopback, and refuses to start if its
//! flags or its last start show that it is meant for other hosts. Earlier releases listened on all addresses, so a role
//! with their work directory is *left open*: it goes on like that, and the masters refuse to finalize the upgrade.
//!
//! A [`note`] in the work directory tells these cases apart. It is written before the role stores anything else.

pub(crate) mod note;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use meros_access::GuardFlags;
use meros_agent::config::Recover;
use meros_marathon::ServiceFlags;
use meros_runtime::tls::token::Invitation;
use tracing::{info, warn};

use self::note::{Kind, LastStart, Reach};

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// What a role's flags say about its clients.
struct Wishes {
    ip: Option<IpAddr>,
    /// It has credentials or `--allow-anonymous`.
    may_serve_others: bool,
    /// A flag that involves other hosts, even if the role listens on loopback.
    outward_flag: Option<String>,
    /// A flag that makes no sense on loopback, unless `--ip` asks for that.
    hinting_flag: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Serves(Reach),
    LeftOpen,
    /// With what shows that it is meant for other hosts.
    Refused(String),
}

/// The decision for one start of a role.
pub(crate) struct Exposure {
    kind: Kind,
    work_dir: PathBuf,
    verdict: Verdict,
    /// It listens on loopback although no flag says so.
    defaults_to_loopback: bool,
    /// It only ends the tasks of an earlier agent, which nothing may prevent.
    cleans_up: bool,
}

impl Exposure {
    /// Completes the flags with the address. `has_passwords`: all changes need one of the credentials' file.
    pub(crate) fn of_master(flags: &mut meros_master::Flags, has_passwords: bool) -> Self {
        let hints = [
            flags.init.then(|| "--init".to_owned()),
            flags.join.is_some().then(|| "--join".to_owned()),
            outside("--advertise-ip", flags.advertise_ip),
            remote("--hostname", flags.hostname.as_deref()),
        ];
        let wishes = Wishes {
            ip: flags.ip,
            may_serve_others: has_passwords || permits_others(&flags.guard),
            outward_flag: outside("--plain-address", flags.plain_address.map(|it| it.ip())),
            hinting_flag: hints.into_iter().flatten().next(),
        };
        let exposure = Self::new(Kind::Master, &flags.work_dir, &wishes);
        exposure.complete(&mut flags.ip, &mut flags.guard);
        exposure
    }

    /// The same for an agent. It runs what its master says, so a remote one counts wherever the agent listens.
    pub(crate) fn of_agent(flags: &mut meros_agent::Flags, has_passwords: bool) -> Self {
        let wishes = Wishes {
            ip: flags.ip,
            may_serve_others: has_passwords || permits_others(&flags.guard),
            outward_flag: remote_master(&flags.master, flags.join.as_ref()),
            hinting_flag: outside("--advertise-ip", flags.advertise_ip),
        };
        let cleans_up = flags.recover != Recover::Reconnect;
        let exposure = Self { cleans_up, ..Self::new(Kind::Agent, &flags.work_dir, &wishes) };
        exposure.complete(&mut flags.ip, &mut flags.guard);
        if exposure.defaults_to_loopback {
            // It publishes its containers' ports only there.
            flags.hostname.get_or_insert_with(|| LOOPBACK.to_string());
        }
        exposure
    }

    /// The same for Marathon or the batch framework.
    pub(crate) fn of_framework(
        flags: &mut ServiceFlags,
        work_dir: &Path,
        has_passwords: bool,
    ) -> Self {
        let has_passwords = has_passwords || flags.http.http_credentials.is_some();
        let wishes = Wishes {
            ip: flags.ip,
            may_serve_others: has_passwords || permits_others(&flags.http.guard),
            outward_flag: outside("--plain-address", flags.tls.plain_address.map(|it| it.ip())),
            hinting_flag: remote_master(&flags.master, flags.tls.join.as_ref())
                .or_else(|| remote("--hostname", flags.hostname.as_deref())),
        };
        let exposure = Self::new(Kind::Framework, work_dir, &wishes);
        exposure.complete(&mut flags.ip, &mut flags.http.guard);
        exposure
    }

    fn new(kind: Kind, work_dir: &Path, wishes: &Wishes) -> Self {
        let verdict = decide(wishes, note::read(kind, work_dir));
        Self {
            kind,
            work_dir: work_dir.to_owned(),
            defaults_to_loopback: wishes.ip.is_none()
                && verdict == Verdict::Serves(Reach::Loopback),
            verdict,
            cleans_up: false,
        }
    }

    fn complete(&self, ip: &mut Option<IpAddr>, guard: &mut GuardFlags) {
        guard.is_left_open = self.verdict == Verdict::LeftOpen;
        match self.verdict {
            Verdict::Serves(Reach::Loopback) => ip.get_or_insert(LOOPBACK),
            Verdict::Refused(_) => ip.insert(LOOPBACK),
            Verdict::Serves(Reach::Network) | Verdict::LeftOpen => {
                ip.get_or_insert(Ipv4Addr::UNSPECIFIED.into())
            }
        };
    }

    /// Logs and notes the decision. To be called when all flags are checked, just before the role starts.
    ///
    /// # Errors
    /// The refusal, in a line for the operator.
    pub(crate) fn admit(&self) -> Result<(), String> {
        let credentials = credentials_of(self.kind);
        match &self.verdict {
            _ if self.cleans_up => {}
            Verdict::Serves(reach) => {
                if self.defaults_to_loopback {
                    info!(
                        "without credentials this role listens only on {LOOPBACK}; --allow-anonymous opens it"
                    );
                }
                note::write(self.kind, &self.work_dir, *reach);
            }
            Verdict::LeftOpen => warn!(
                "this role serves everybody, as it did with the previous release. Before `meros upgrade --finalize`, \
                 give it {credentials}, or --allow-anonymous"
            ),
            Verdict::Refused(cause) => {
                return Err(format!(
                    "this role has no credentials, but is meant for other hosts ({cause}), so everybody on the network \
                     could use it: give it {credentials}; keep the cluster on this host with --ip {LOOPBACK}; or open \
                     it with --allow-anonymous (MEROS_ALLOW_ANONYMOUS=true)"
                ));
            }
        }
        Ok(())
    }
}

fn decide(wishes: &Wishes, last: LastStart) -> Verdict {
    let cause = outside("--ip", wishes.ip).or_else(|| wishes.outward_flag.clone());
    if cause.is_none() && wishes.ip.is_some() {
        return Verdict::Serves(Reach::Loopback);
    }
    if wishes.may_serve_others {
        return Verdict::Serves(Reach::Network);
    }
    match (cause.or_else(|| wishes.hinting_flag.clone()), last) {
        (_, LastStart::OfEarlierRelease) => Verdict::LeftOpen,
        (Some(cause), _) => Verdict::Refused(cause),
        (None, LastStart::Noted(Reach::Network)) => {
            Verdict::Refused("by its work directory".to_owned())
        }
        (None, _) => Verdict::Serves(Reach::Loopback),
    }
}

fn permits_others(guard: &GuardFlags) -> bool {
    guard.is_cluster() || guard.allow_anonymous
}

fn credentials_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Master => {
            "--access cluster, or --credentials with --authenticate-http-readwrite and --authenticate-http-frameworks"
        }
        Kind::Agent => "--access cluster, or --http-credentials with --authenticate-http-readwrite",
        Kind::Framework => "--access cluster, --credentials or --http-credentials",
    }
}

/// The flag with its value, unless that is on loopback.
fn outside(flag: &str, ip: Option<IpAddr>) -> Option<String> {
    ip.filter(|ip| !ip.to_canonical().is_loopback()).map(|ip| format!("{flag} {ip}"))
}

fn remote_master(masters: &[String], join: Option<&Invitation>) -> Option<String> {
    let invited = || remote("--join at", join.into_iter().flat_map(Invitation::masters));
    remote("--master", masters.iter().map(String::as_str)).or_else(invited)
}

/// The flag with the first of `addresses` that isn't on loopback.
fn remote<'a>(flag: &str, addresses: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let address = addresses.into_iter().find(|address| !is_loopback(address))?;
    Some(format!("{flag} {address}"))
}

/// Resolves no name, so that the answer is the same at each start.
fn is_loopback(address: &str) -> bool {
    let address = address.trim().trim_end_matches('/');
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    let bare = address.trim_matches(['[', ']']).parse::<IpAddr>();
    match address.parse::<SocketAddr>().map(|it| it.ip()).or(bare) {
        Ok(ip) => ip.to_canonical().is_loopback(),
        Err(_) => address.split(':').next().is_some_and(|it| it.eq_ignore_ascii_case("localhost")),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::{Cli, Verb};

    /// Starts the role of `line` as far as this module goes. Returns its address, with a `!` if it is left open.
    fn start(line: &str, work_dir: &Path) -> Result<String, String> {
        let line = format!("meros {line} --work-dir {}", work_dir.display());
        let (exposure, ip, guard) = match Cli::parse_from(line.split(' ')).verb {
            Verb::Master(mut line) => {
                (line.flags.expose(), line.flags.role.ip, line.flags.role.guard)
            }
            Verb::Agent(mut line) => {
                (line.flags.expose(), line.flags.role.ip, line.flags.role.guard)
            }
            Verb::Marathon(mut line) => {
                let has_passwords = line.has_passwords();
                let service = &mut line.role.service;
                let exposure = Exposure::of_framework(service, work_dir, has_passwords);
                (exposure, service.ip, service.http.guard.clone())
            }
            other => panic!("{other:?}"),
        };
        exposure.admit()?;
        Ok(format!("{}{}", ip.expect("it is completed"), if guard.is_left_open { "!" } else { "" }))
    }

    #[test]
    fn a_new_role_serves_other_hosts_only_with_credentials_or_the_flag() {
        let changes = "master --credentials x --authenticate-http-readwrite";
        for (line, expected) in [
            ("master", Ok("127.0.0.1")),
            ("master --ip ::1 --init", Ok("::1")),
            ("master --allow-anonymous", Ok("0.0.0.0")),
            ("master --init --access cluster", Ok("0.0.0.0")),
            (&format!("{changes} --authenticate-http-frameworks"), Ok("0.0.0.0")),
            (&format!("{changes} --ip 10.0.0.1"), Err("--ip 10.0.0.1")),
            ("master --ip 0.0.0.0", Err("--ip 0.0.0.0")),
            ("master --init", Err("--init")),
            ("master --hostname m1", Err("--hostname m1")),
            ("master --advertise-ip 10.0.0.1", Err("--advertise-ip 10.0.0.1")),
            ("master --ip 127.0.0.1 --plain-address 0.0.0.0:80", Err("--plain-address 0.0.0.0")),
            ("agent --master localhost:1,[::1],127.0.0.2:5050", Ok("127.0.0.1")),
            ("agent --master m1 --allow-anonymous", Ok("0.0.0.0")),
            ("agent --master m1 --http-credentials x --authenticate-http-readwrite", Ok("0.0.0.0")),
            ("agent --master m1 --recover stop", Ok("127.0.0.1")),
            ("agent --master 127.0.0.1,m1", Err("--master m1")),
            ("agent --master m1 --ip 127.0.0.1", Err("--master m1")),
            ("agent --master localhost.example.com", Err("--master localhost.example.com")),
            ("marathon --master https://127.0.0.1:5050", Ok("127.0.0.1")),
            ("marathon --master m1 --ip 127.0.0.1", Ok("127.0.0.1")),
            ("marathon --master m1 --credentials x", Ok("0.0.0.0")),
            ("marathon --master m1 --http-credentials a:b", Ok("0.0.0.0")),
            ("marathon --master m1", Err("--master m1")),
        ] {
            let work_dir = tempfile::tempdir().expect("a folder");
            match (start(line, work_dir.path()), expected) {
                (Ok(found), Ok(ip)) => assert_eq!(found, ip, "{line}"),
                (Err(refusal), Err(cause)) => {
                    assert!(refusal.contains(&format!("({cause})")), "{line}: {refusal}");
                    assert!(refusal.contains("--allow-anonymous"), "{refusal}");
                }
                (found, _) => panic!("{line}: {found:?}"),
            }
        }
    }

    #[test]
    fn only_the_work_directory_of_an_earlier_release_is_left_open() {
        for (line, state) in [
            ("master", "raft"),
            ("agent --master 127.0.0.1", "agent.log"),
            ("marathon --master 127.0.0.1", "process-1"),
        ] {
            let [new, old] = [(); 2].map(|()| tempfile::tempdir().expect("a folder"));
            let (new, old) = (new.path(), old.path());
            assert_eq!(start(line, new).as_deref(), Ok("127.0.0.1"));
            for work_dir in [new, old] {
                std::fs::write(work_dir.join(state), "").expect("it is ours");
            }
            assert_eq!(start(line, new).as_deref(), Ok("127.0.0.1"));
            for _ in 0..2 {
                assert_eq!(start(line, old).as_deref(), Ok("0.0.0.0!"));
            }
            assert_eq!(start(&format!("{line} --allow-anonymous"), old).as_deref(), Ok("0.0.0.0"));
            // Without the flag it neither stays open nor falls back to loopback.
            assert!(start(line, old).expect_err(line).contains("by its work directory"));
            assert_eq!(start(&format!("{line} --ip 127.0.0.1"), old).as_deref(), Ok("127.0.0.1"));
        }
    }
}
