//! `--access cluster`: tokens, policies, and what the members of a namespace can reach.

mod front;
mod namespaces;
mod planted;
mod routes;
mod space;
mod tokens;

use std::path::Path;

use meros_access::{Assertions, Audience, Subject};
use meros_runtime::tls::identity::Identity;
use meros_sdk::http::Streaming;

use crate::cluster::Role;
use crate::home::Home;
use crate::http::Api;
use crate::process::{Ended, Process};

const LOOPBACK: [&str; 6] = ["--ip", "127.0.0.1", "--port", "0", "--hostname", "127.0.0.1"];

/// Starts a role with `--access cluster`. Its work directory and audit log have `name`.
pub(crate) async fn start(home: &Home, verb: &str, name: &str, more: &str) -> Role {
    let directory = home.join(name);
    let line = format!(
        "{verb} --access cluster --work-dir {directory} --audit-log {directory}.audit {more}"
    );
    Role::listening(Process::start(home, &Vec::from_iter(line.split(' ').chain(LOOPBACK)))).await
}

/// Runs a command with `token`, or else with the first master's key.
pub(crate) async fn run(home: &Home, master: &Role, token: Option<&str>, line: &str) -> Ended {
    let identity = home.join("master/identity.pem");
    let credential = token.map_or(("MEROS_IDENTITY", &*identity), |it| ("MEROS_TOKEN", it));
    let variables = [credential, ("MEROS_MASTER", &*master.address())];
    Process::start_with(home, &Vec::from_iter(line.split(' ')), &variables).ended().await
}

/// The output of a command of the cluster's admin.
pub(crate) async fn admin(home: &Home, master: &Role, line: &str) -> String {
    let ended = run(home, master, None, line).await;
    assert_eq!(ended.code, Some(0), "{line}: {}", ended.stderr);
    ended.stdout.trim().to_owned()
}

/// Makes assertions with the key of the role that has the work directory `name`.
fn assertions(home: &Home, name: &str) -> Assertions {
    let identity = Identity::load(&Path::new(&home.join(name)).join("identity.pem"));
    Assertions::of(identity.expect("it is readable").expect("it exists"))
}

fn asserted(assertions: &Assertions, audience: Audience, grant: &str) -> String {
    let subject =
        Subject { principal: "ann".into(), groups: Vec::new(), grants: vec![grant.into()] };
    assertions.header(audience, subject).expect("there is a key")
}

/// Sends `METHOD PATH`. An empty `authorization` is left out.
async fn open(api: &Api, authorization: &str, request: &str, body: &str) -> Streaming {
    let (method, path) = request.split_once(' ').expect("two words");
    let accept = if path.ends_with("events") && !path.starts_with("/ui") {
        "text/event-stream"
    } else {
        "application/json"
    };
    let mut headers = vec![("Content-Type", "application/json"), ("Accept", accept)];
    headers.extend(Some(("Authorization", authorization)).filter(|it| !it.1.is_empty()));
    let (method, url) =
        (method.parse().expect("a method"), format!("http://{}{path}", api.address));
    api.http.stream(method, &url, &headers, body.to_owned()).await.expect("an answer")
}

pub(crate) async fn send(
    api: &Api,
    authorization: &str,
    request: &str,
    body: &str,
) -> (u16, String) {
    let answer = open(api, authorization, request, body).await;
    (answer.status.as_u16(), answer.whole(usize::MAX).await.expect("a body").text())
}
