//! Shuts out a stolen server: what `--stolen` adds to `meros host remove` and `meros master renew-ca`.

use std::time::Duration;

use meros_api::hosts::{Host, Hosts};
use meros_api::masters::{Masters, ShutOut, TokenOrder};
use meros_cli_objects::{context, token};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::credential::Credential;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::{items, text};
use meros_sdk::http::{Method, trust_authorities};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

const PATH: &str = "/masters/shut-out";
/// The leader needs 20 seconds, and begins again after an election.
const COMPLETION_WAIT_MAX: Duration = Duration::from_secs(120);
/// By then the masters have closed the connections that a change of the authority ends.
const CLOSING_TIME: Duration = Duration::from_secs(2);
const RETURN_WAIT_MAX: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(500);

/// What a theft reveals, and only its owners can change.
const REVEALED: [(&str, &str); 6] = [
    ("secrets", "secret"),
    ("backup-destinations", "password and the keys of the backup destination"),
    ("cluster-alert-receivers", "URL or the mail server's password of the alert receiver"),
    ("alert-receivers", "URL, if it has one, of the alert receiver"),
    ("certificates", "key of the certificate"),
    ("identity-providers", "client secret of the identity provider"),
];

/// Refuses unless the cluster can shut a server out, and this command keeps its credential. Then stops new hosts
/// from joining, since that server has a join token.
pub(super) async fn prepare(master: &Api, stolen_tokens: &[String]) -> Result<(), Failure> {
    if matches!(Credential::chosen(), Some(Credential::Key(_))) {
        return Err(Failure::new("the key of --identity would stop working halfway")
            .hint("use an administrator's token"));
    }
    // A refusal has to come before anything is changed.
    master.get::<ShutOut>(PATH).await?;
    if let Some(name) = token::own_name(master).await?.filter(|it| stolen_tokens.contains(it)) {
        return Err(Failure::new(format!(
            "this command uses the token {name}, which is on the stolen server"
        ))
        .hint("run `sudo meros init` on another server, and then this command there"));
    }
    errln!("note: if this command is interrupted, `meros master renew-ca --stolen` does the rest");
    let order = json!(TokenOrder { change: true, ..TokenOrder::default() });
    master.call(Method::POST, "/masters/tokens", Some(&order)).await.map(drop)
}

/// Replaces the authority and the key of secrets. `known` are the hosts before this command, and `removed` the
/// addresses of the masters that it has removed.
pub(super) async fn shut_out(
    master: &Api,
    known: &[Host],
    removed: &[String],
) -> Result<(), Failure> {
    let Masters { masters, .. } = master.get("/masters").await?;
    let addresses = Vec::from_iter(masters.into_iter().map(|it| it.address));
    let ShutOut { authority, .. } = match master.post(PATH, None).await {
        Ok(begun) => begun,
        // The new authority ends the connection of a master that has forwarded the request.
        Err(_) => {
            sleep(CLOSING_TIME).await;
            master.post(PATH, None).await?
        }
    };
    trust_authorities(authority.as_bytes()).map_err(Failure::new)?;
    outln!("the cluster has a new authority, and the hosts are getting its certificates");
    for name in context::follow_masters(&addresses, removed, Some(&authority))? {
        outln!("context {} trusts only the new authority", escape(&name));
    }
    wait_until(master, |it| it.is_complete, "left the stolen authority").await?;
    outln!("certificates and join tokens from before no longer work");
    let hosts = wait_for_hosts(master, known).await?;
    wait_until(master, |it| it.is_key_replaced, "replaced the key of secrets").await?;
    outln!("all secrets and configs are encrypted with a new key");
    print_next_steps(master, &hosts).await?;
    let is_new = |host: &&Host| {
        let is_known =
            |id: &String| known.iter().any(|it| it.agents.contains(id) || it.masters.contains(id));
        !host.agents.iter().chain(&host.masters).all(is_known)
    };
    match hosts.iter().find(is_new) {
        None => Ok(()),
        Some(host) => {
            Err(Failure::new(format!("the host {} has joined while this command ran", host.name))
                .hint("unless it is yours, run `meros host remove --stolen` for it too"))
        }
    }
}

async fn wait_until(master: &Api, is_done: fn(ShutOut) -> bool, done: &str) -> Result<(), Failure> {
    let deadline = Instant::now() + COMPLETION_WAIT_MAX;
    // Requests can fail while the masters connect again.
    while !master.get::<ShutOut>(PATH).await.is_ok_and(is_done) {
        if Instant::now() > deadline {
            return Err(Failure::new(format!("the masters haven't {done}"))
                .hint("they keep trying: `meros master list` shows whether one leads, and its log says why"));
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Returns all hosts, once those that were up are up again or the time is over.
async fn wait_for_hosts(master: &Api, known: &[Host]) -> Result<Vec<Host>, Failure> {
    let was_up = |host: &Host| known.iter().any(|it| it.address == host.address && it.is_up());
    sleep(CLOSING_TIME).await;
    let deadline = Instant::now() + RETURN_WAIT_MAX;
    loop {
        let hosts = master.get::<Hosts>("/hosts").await.map(|it| it.hosts);
        let are_back =
            hosts.as_ref().is_ok_and(|all| all.iter().all(|it| it.is_up() || !was_up(it)));
        if are_back || Instant::now() > deadline {
            return hosts;
        }
        sleep(PAUSE).await;
    }
}

async fn print_next_steps(master: &Api, hosts: &[Host]) -> Result<(), Failure> {
    outln!("\nWhat is left to you:");
    for host in hosts.iter().filter(|it| !it.is_up()) {
        outln!(
            "- {} is away: run `sudo meros join TOKEN` there, with a token from `meros join-token`",
            escape(&host.name)
        );
    }
    outln!(
        "- Run `sudo meros init` on each server, and give its new /etc/meros/cluster/authority.pem to all clients."
    );
    outln!(
        "- Replace the API tokens of clients that can still reach the stolen server: they trust it until then."
    );
    outln!("- Look for the thief's changes in `meros token list` and the audit log.");
    outln!("- Make a backup. Restoring an earlier one brings back the stolen authority.");
    outln!("- Change the passwords and tokens in the servers' settings, such as Vault's.");
    for (plural, noun) in REVEALED {
        let objects: Value = master.get(&format!("/objects/{plural}")).await?;
        for object in items(&objects) {
            let name = [text(&object["namespace"]), text(&object["name"])].join("/");
            outln!("- Change the {noun} {}.", escape(name.trim_start_matches('/')));
        }
    }
    Ok(())
}
