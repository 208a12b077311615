//! Credentials that change, their helpers, and token services.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::servers::{Call, Front, Message, Registry};
use super::{assert_contains, id_of, pull, store};
use crate::test_images::request;
use crate::{Credentials, Keychain, PullRequest};

fn basic(password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("ann:{password}")))
}

fn entry(password: &str) -> Value {
    json!({"username": "ann", "password": password})
}

/// All repositories but `public` need the password that is current.
fn protected(registry: &Registry) -> (Front, Arc<Mutex<&'static str>>) {
    let password = Arc::new(Mutex::new("first"));
    let current = Arc::clone(&password);
    let front = registry.front(move |call| {
        match call.has("/public/")
            || call.authorization() == basic(&current.lock().expect("no panic"))
        {
            true => call.forward(),
            false => Message::status("401 No").with("www-authenticate", "Basic realm=\"test\""),
        }
    });
    (front, password)
}

/// A shell writes it: a file that another thread of this process had open at a fork can't be run.
fn write_helper(directory: &Path, name: &str, script: &str) {
    let write = r#"printf '#!/bin/sh\n%s\n' "$1" >"$0"; chmod +x "$0""#;
    let file = directory.join(format!("docker-credential-{name}"));
    assert!(
        Command::new("sh")
            .args(["-ec", write])
            .arg(file)
            .arg(script)
            .status()
            .expect("a shell")
            .success()
    );
}

#[tokio::test]
async fn the_file_is_read_at_each_pull() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    let ((front, password), directory) =
        (protected(&registry), tempfile::tempdir().expect("a directory"));
    let (file, name) = (directory.path().join("config.json"), format!("{}/a", front.host));
    let write =
        |password| fs::write(&file, json!({"auths": {&front.host: entry(password)}}).to_string());
    write("first").expect("it is ours");
    let keychain = Keychain::from_flag(&file.to_string_lossy()).expect("a valid file");
    let store = store(|settings| settings.keychain = keychain);
    assert_eq!(pull(&store, &name).await, "one");
    *password.lock().expect("no panic") = "second";
    assert_contains(&pull(&store, &name).await, "needs other credentials");
    write("second").expect("it is ours");
    assert_eq!(pull(&store, &name).await, "one");
    fs::write(&file, "{\"auths\": {").expect("it is ours");
    assert_eq!(pull(&store, &name).await, "one");
    fs::write(&file, "{}").expect("it is ours");
    assert_contains(&pull(&store, &name).await, "needs credentials");
}

#[tokio::test]
async fn only_the_helpers_of_the_operator_are_run() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    registry.push("public", "open", &[]);
    let ((front, _), helpers) = (protected(&registry), tempfile::tempdir().expect("a directory"));
    let host = &front.host;
    let good = format!(
        r#"read -r server; [ "$1 $server" = "get {host}" ] && echo '{{"Username":"ann","Secret":"first"}}'"#
    );
    write_helper(helpers.path(), "good", &good);
    write_helper(helpers.path(), "empty", "echo credentials not found in native keychain; exit 1");
    write_helper(helpers.path(), "broken", "echo the secret is first; exit 1");
    let none = json!({});
    for (operators, tasks, repository, expected) in [
        (json!({"credHelpers": {host: "good"}, "credsStore": "broken"}), &none, "a", "one"),
        (json!({"credsStore": "good", "auths": {host: entry("stale")}}), &none, "a", "one"),
        (json!({"credsStore": "empty", "auths": {host: entry("first")}}), &none, "a", "one"),
        (json!({"credsStore": "good", "credHelpers": {host: ""}}), &none, "a", "needs credentials"),
        (
            json!({"credsStore": "good"}),
            &json!({"auths": {host: entry("own")}}),
            "a",
            "other credentials",
        ),
        (json!({"credsStore": "good"}), &json!({"auths": {host: {}}}), "a", "one"),
        (json!({"credsStore": "missing"}), &none, "public", "open"),
        (
            json!({"credsStore": "missing"}),
            &none,
            "a",
            "\"docker-credential-missing\" is not in the agent's PATH",
        ),
        (
            json!({"credsStore": "broken"}),
            &none,
            "a",
            "\"docker-credential-broken\" failed: the agent's log",
        ),
        (json!({"credsStore": "../good"}), &none, "a", "is not the name of a program"),
        (
            json!({}),
            &json!({"credsStore": "good"}),
            "a",
            "names the credential helper \"good\", but only",
        ),
    ] {
        let mut keychain = Keychain::from_flag(&operators.to_string()).expect("valid JSON");
        keychain.helper_path = Some(helpers.path().into());
        let credentials = Credentials::parse(&tasks.to_string()).ok();
        let asked = PullRequest { credentials, ..request(&format!("{host}/{repository}")) };
        let result = id_of(&store(|settings| settings.keychain = keychain), &asked).await;
        assert!(
            result == expected || (expected.contains(' ') && result.contains(expected)),
            "{operators}: {result}"
        );
        assert!(!result.contains("first"), "{result}");
    }
}

/// Takes only `Bearer TOKEN`, which its service has under another host name.
fn with_tokens(
    registry: &Registry,
    token: &'static str,
    serve: impl Fn(Call) -> Message + Send + Sync + 'static,
) -> (Front, Front) {
    let body = json!({"token": "", "access_token": token}).to_string().into_bytes();
    let service =
        registry.front(move |_| Message { body: body.clone(), ..Message::status("200 OK") });
    let realm = service.host.replace("127.0.0.1", "localhost");
    let challenge = format!(
        r#"Bearer realm="http://{realm}/token",service="s",scope="repository:renamed:pull""#
    );
    let front = registry.front(move |call| match call.authorization().strip_prefix("Bearer ") {
        Some(shown) if shown == token => serve(call),
        _ => Message::status("401 No")
            .with("www-authenticate", "Basic")
            .with("www-authenticate", &challenge),
    });
    (front, service)
}

#[tokio::test]
async fn a_token_is_asked_for_both_scopes_with_a_password_or_a_refresh_token() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    let (front, service) = with_tokens(&registry, "t", Call::forward);
    let (renamed, own) = ("repository%3Arenamed%3Apull", "repository%3Aa%3Apull");
    let get = format!("GET /token?service=s&scope={renamed}&scope={own}");
    let form = format!(
        "service=s&scope={renamed}+{own}&grant_type=refresh_token&refresh_token=r&client_id=meros"
    );
    for (entry, expected) in [
        (json!({"email": "ann@a.test"}), [&get, "", ""]),
        (entry("first"), [&get, &basic("first"), ""]),
        (json!({"identitytoken": "r"}), ["POST /token", "", &form]),
    ] {
        let keychain = Keychain::from_flag(&json!({"auths": {&front.host: entry}}).to_string());
        let store = store(|settings| settings.keychain = keychain.expect("valid JSON"));
        assert_eq!(pull(&store, &format!("{}/a", front.host)).await, "one");
        let [asked] = &service.take()[..] else { panic!("one token serves a pull") };
        let body = String::from_utf8_lossy(&asked.body);
        assert_eq!([&asked.first_line, asked.header("authorization"), &body], expected);
    }
}

#[tokio::test]
async fn after_a_redirect_each_host_gets_only_its_own_credentials() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    let (second, second_service) = with_tokens(&registry, "second", Call::forward);
    let target = second.host.clone();
    let (first, _) = with_tokens(&registry, "first", move |call| {
        let path = call.request.first_line.split(' ').nth(1).unwrap_or_default();
        Message::status("307 Moved").with("location", &format!("http://{target}{path}"))
    });
    for (auths, shown) in [
        (json!({&first.host: entry("first")}), String::new()),
        (json!({&first.host: entry("first"), &second.host: entry("second")}), basic("second")),
    ] {
        let keychain = Keychain::from_flag(&json!({"auths": auths}).to_string());
        let store = store(|settings| settings.keychain = keychain.expect("valid JSON"));
        assert_eq!(pull(&store, &format!("{}/a", first.host)).await, "one");
        assert!(
            second
                .take()
                .iter()
                .all(|it| ["", "Bearer second"].contains(&it.header("authorization")))
        );
        let asked = second_service.take();
        assert_eq!(Vec::from_iter(asked.iter().map(|it| it.header("authorization"))), [&shown]);
    }
}
