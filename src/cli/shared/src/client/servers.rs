//! Finds the server of a role that can answer: tries each given address, follows redirects to the
//! leader, and waits for an election.
//!
//! A change that was sent to a silent server can't be repeated, because it may still take effect.
//! So where there is a choice, a server first has to answer a probe.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;
use meros_proto::error_code::{ERROR_HEADER, ErrorCode};
use meros_runtime::host_name;
use meros_runtime::sync::lock;
use meros_sdk::http::{HttpClient, HttpError, Limits, Method, Response, StatusCode, Streaming};

/// Longer than Marathon's default `--leader-timeout`.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a command with a token waits for a server that is being restarted.
const RESTART_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(250);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Between the probes of a server whose answer is awaited.
const PROBE_PAUSE: Duration = Duration::from_secs(1);
/// A server that has answered within this time isn't probed.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Further ones aren't learned.
const SERVERS_MAX: usize = 32;
const REDIRECTS_MAX: usize = 3;
const REFUSAL_BYTES_MAX: usize = 16 << 20;

/// The servers that have answered no probe of this command, which may make several [`Servers`] for one role.
static SILENT: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The servers of one role.
pub struct Servers {
    http: HttpClient,
    /// The name that their certificates must have, if it isn't that of their host.
    name: Option<String>,
    /// `SCHEME://HOST:PORT` of each; the one that answered last comes first.
    bases: RefCell<Vec<String>>,
    /// A path that the role answers without work or a credential.
    probe_path: &'static str,
    /// The server that answered last, and when.
    heard: RefCell<Option<(String, Instant)>>,
    /// How long they may refuse connections. Without a token, that usually means that there is no cluster.
    patience: Duration,
}

/// Whether a server has to answer a probe before it gets a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Probing {
    First,
    Never,
}

pub struct Request<'a> {
    pub method: Method,
    pub path: &'a str,
    pub headers: &'a [(&'a str, &'a str)],
    pub body: Bytes,
}

/// Why a request failed.
pub enum SendError {
    Unreachable(HttpError),
    /// The server redirected to a leader that can't be reached.
    LeaderUnreachable(HttpError),
    /// The server answered no probe. That of a standby framework waits for its leader.
    Silent(HttpError),
    Refused(Box<Response>),
}

impl Servers {
    /// `addresses` are separated by commas; `port` is for those without one. A token leaves this host in plain text
    /// only for an address with `http://`.
    pub fn new(addresses: &str, port: u16, probe_path: &'static str, gets_token: bool) -> Self {
        let base = |address: &str| {
            let address = host_name::with_port(address.trim().trim_end_matches('/'), port);
            match address.contains("://") {
                true => address,
                false if gets_token && !is_loopback(&address) => format!("https://{address}"),
                false => format!("http://{address}"),
            }
        };
        let bases = addresses.trim_matches([',', ' ']).split(',').map(base).collect();
        Self {
            http: HttpClient::new(),
            name: None,
            bases: RefCell::new(bases),
            probe_path,
            heard: RefCell::default(),
            patience: if gets_token { RESTART_TIMEOUT } else { Duration::ZERO },
        }
    }

    /// Waits for answers for as long as the connection lasts.
    pub fn without_timeout(self) -> Self {
        let limits = Limits { answer: Duration::MAX, ..Limits::default() };
        let name = self.name.clone();
        Self { http: HttpClient::with_limits(limits), ..self }.named(name)
    }

    pub fn named(self, name: Option<String>) -> Self {
        let http = name.iter().fold(self.http, |http, name| http.expecting_name(name));
        Self { http, name, ..self }
    }

    /// The URL of each server, followed by `path`.
    pub(crate) fn bases_below(&self, path: &str) -> Vec<String> {
        self.bases.borrow().iter().map(|base| format!("{base}{path}")).collect()
    }

    /// Uses the servers with these URLs instead.
    pub fn replace(&self, bases: Vec<String>) {
        self.bases.replace(bases);
    }

    /// Adds the masters that the server which answered last has named, separated by commas.
    pub(crate) fn add_masters(&self, masters: &str) {
        let current = self.current();
        let Some((scheme, rest)) = current.split_once("//") else { return };
        let below = rest.find('/').map_or("", |start| &rest[start..]);
        let mut bases = self.bases.borrow_mut();
        for master in masters.split(',').filter(|it| it.contains(':') && !it.contains(['/', '@'])) {
            let base = format!("{scheme}//{master}{below}");
            if !bases.contains(&base) && bases.len() < SERVERS_MAX {
                bases.push(base);
            }
        }
    }

    /// Tries the server that answered last after all others.
    pub(crate) fn rotate(&self) {
        self.bases.borrow_mut().rotate_left(1);
    }

    /// The URL of the server that answered last.
    pub fn current(&self) -> String {
        self.bases.borrow()[0].clone()
    }

    /// Whether the server that is tried first has `https://` and no port.
    pub(crate) fn lacks_port(&self) -> bool {
        self.current().strip_prefix("https://").is_some_and(|rest| !rest.contains(':'))
    }

    /// Sends a request until a server handles it. One that may have had an effect isn't repeated.
    pub async fn send(&self, request: &Request<'_>) -> Result<Streaming, SendError> {
        let began = Instant::now();
        loop {
            match self.send_once(request).await {
                Err(error) if error.is_election(request) && began.elapsed() < ELECTION_TIMEOUT => {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(error) if error.is_restart(request) && began.elapsed() < self.patience => {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                // They may only be slow.
                Err(SendError::Silent(_)) => {
                    return self.send_to_each(request, Probing::Never).await;
                }
                result => return result,
            }
        }
    }

    /// The same without waiting for an election.
    pub(crate) async fn send_once(&self, request: &Request<'_>) -> Result<Streaming, SendError> {
        let has_choice = self.bases.borrow().len() > 1;
        self.send_to_each(request, if has_choice { Probing::First } else { Probing::Never }).await
    }

    async fn send_to_each(
        &self,
        request: &Request<'_>,
        probing: Probing,
    ) -> Result<Streaming, SendError> {
        let mut bases = self.bases.borrow().clone();
        with_silent(|silent| bases.sort_by_key(|base| rank_of(base, silent)));
        let mut failure: Option<SendError> = None;
        for base in bases {
            let sending = async {
                if probing == Probing::First {
                    self.probe(&base).await.map_err(SendError::Silent)?;
                }
                let is_repeatable = probing == Probing::First && request.method.is_safe();
                tokio::select! {
                    biased;
                    answer = self.send_to(base.clone(), request) => answer,
                    // It may have gone silent since its last answer.
                    error = self.silence_of(&base), if is_repeatable => Err(SendError::Silent(error)),
                }
            };
            let error = match sending.await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let may_repeat = match &error {
                SendError::Unreachable(error) => error.is_unsent() || request.method.is_safe(),
                other => other.is_election(request),
            };
            if !may_repeat {
                return Err(error);
            }
            failure = failure.filter(|it| it.is_election(request)).or(Some(error));
        }
        Err(failure.expect("splitting a text gives at least one address"))
    }

    /// Ends when the server that has answered last by now has gone silent, if there is another one.
    pub(crate) fn silenced(&self) -> impl Future<Output = ()> {
        let base = self.current();
        async move {
            if self.bases.borrow().len() == 1 {
                return std::future::pending().await;
            }
            self.silence_of(&base).await;
        }
    }

    /// Probes a server until it is silent.
    async fn silence_of(&self, base: &str) -> HttpError {
        loop {
            tokio::time::sleep(PROBE_PAUSE).await;
            if let Err(error) = self.probe(base).await {
                return error;
            }
        }
    }

    /// Fails if the server is silent. The request itself reports other failures.
    async fn probe(&self, base: &str) -> Result<(), HttpError> {
        let is_recent =
            |(last, at): &(String, Instant)| last == base && at.elapsed() < PROBE_INTERVAL;
        if self.heard.borrow().as_ref().is_some_and(is_recent) {
            return Ok(());
        }
        // A master lets nobody through to an agent without a credential, and would log each refusal.
        let server = base.split_once("/agent/").filter(|it| !it.0.ends_with('/'));
        let url = format!("{}{}", server.map_or(base, |it| it.0), self.probe_path);
        if tokio::time::timeout(PROBE_TIMEOUT, self.http.get(&url)).await.is_ok() {
            return Ok(());
        }
        with_silent(|silent| {
            silent.retain(|other| other != base);
            silent.push(base.to_owned());
        });
        let authority = base.split_once("//").map_or(base, |(_, authority)| authority).to_owned();
        Err(HttpError::TimedOut { authority, within: PROBE_TIMEOUT })
    }

    async fn send_to(
        &self,
        mut base: String,
        request: &Request<'_>,
    ) -> Result<Streaming, SendError> {
        let Request { method, path, headers, body } = request;
        let mut redirects = 0;
        loop {
            let url = format!("{base}{path}");
            let answer = match self.http.stream(method.clone(), &url, headers, body.clone()).await {
                Err(error) if redirects > 0 && error.is_unsent() => {
                    return Err(SendError::LeaderUnreachable(error));
                }
                answer => answer.map_err(SendError::Unreachable)?,
            };
            if answer.status.is_success() {
                with_silent(|silent| silent.retain(|other| *other != base));
                let mut bases = self.bases.borrow_mut();
                bases.retain(|other| *other != base);
                self.heard.replace(Some((base.clone(), Instant::now())));
                bases.insert(0, base);
                return Ok(answer);
            }
            match leader_in(&answer, &base, path) {
                Some(leader) if redirects < REDIRECTS_MAX => {
                    self.probe(&leader).await.map_err(SendError::LeaderUnreachable)?;
                    (base, redirects) = (leader, redirects + 1);
                }
                _ => {
                    let answer = answer.whole(REFUSAL_BYTES_MAX).await;
                    return Err(SendError::Refused(Box::new(
                        answer.map_err(SendError::Unreachable)?,
                    )));
                }
            }
        }
    }
}

impl SendError {
    fn is_restart(&self, request: &Request<'_>) -> bool {
        match self {
            Self::Unreachable(error) if error.is_untrusted() => false,
            Self::Unreachable(HttpError::Connect { .. }) => true,
            Self::Unreachable(HttpError::Broken { .. }) => request.method.is_safe(),
            _ => false,
        }
    }

    fn is_election(&self, request: &Request<'_>) -> bool {
        match self {
            Self::Unreachable(_) => false,
            Self::LeaderUnreachable(_) | Self::Silent(_) => true,
            Self::Refused(answer) => match code_of(answer) {
                Some(ErrorCode::NoLeader) => true,
                Some(ErrorCode::LeaderSilent) => request.method.is_safe(),
                _ => false,
            },
        }
    }
}

pub(super) fn code_of(answer: &Response) -> Option<ErrorCode> {
    ErrorCode::of(answer.status.as_u16(), answer.header(ERROR_HEADER), &answer.text())
}

pub(super) fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback())
}

fn with_silent(act: impl FnOnce(&mut Vec<String>)) {
    act(&mut lock(&SILENT));
}

/// Sorts a server last if it was silent, and before those if another role on its host was.
fn rank_of(base: &str, silent: &[String]) -> (Option<usize>, bool) {
    let host = |base: &'_ str| base.rsplit_once(':').map(|(host, _)| host.to_owned());
    (silent.iter().position(|it| it == base), silent.iter().any(|it| host(it) == host(base)))
}

/// The server to which a standby redirects the same path. The scheme stays, so TLS is never dropped.
fn leader_in(answer: &Streaming, base: &str, path: &str) -> Option<String> {
    let is_redirect = [StatusCode::TEMPORARY_REDIRECT, StatusCode::FOUND].contains(&answer.status);
    let (_, location) = answer.header("Location").filter(|_| is_redirect)?.split_once("//")?;
    let (scheme, _) = base.split_once("//")?;
    Some(format!("{scheme}//{}", location.strip_suffix(path)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_gets_tls_unless_it_stays_on_the_host_or_plain_text_is_asked_for() {
        let given = "a, 10.0.0.1:1,http://b:2,127.0.0.2,localhost,[::1]:3,localhost.example.com";
        let schemes = |gets_token| {
            let bases = Servers::new(given, 5050, "", gets_token).bases_below("");
            Vec::from_iter(bases.iter().map(|it| it.starts_with("https://")))
        };
        assert_eq!(schemes(true), [true, true, false, false, false, false, true]);
        assert_eq!(schemes(false), [false; 7]);
    }
}
