//! What is asked of whom: HEAD before GET, platforms, mirrors and proxies.

use std::time::Duration;

use serde_json::json;

use super::servers::{Call, Message, Registry};
use super::{assert_contains, id_of, pull, store};
use crate::test_images::request;
use crate::{InsecureRegistries, Platform, PullRequest};

#[tokio::test]
async fn an_unchanged_image_costs_one_head_also_after_pruning() {
    let Some(registry) = Registry::start() else { return };
    let (front, store) = (registry.front(Call::forward), store(|_| ()));
    let name = format!("{}/a", front.host);
    for id in ["one", "two"] {
        registry.push("a", id, &[]);
        assert_eq!(pull(&store, &name).await, id);
        assert_eq!(front.take_lines().len(), 5);
        store.store.prune(vec![request(&name).name]).await.expect("it is ours");
        assert_eq!(pull(&store, &name).await, id);
        assert_eq!(front.take_lines(), ["HEAD /v2/a/manifests/latest"]);
    }
    let manifests = store.store.layers_directory().with_file_name("manifests");
    assert_eq!(std::fs::read_dir(manifests).expect("it exists").count(), 2);

    let front = registry
        .front(|call| if call.has("HEAD") { Message::status("405 No") } else { call.forward() });
    assert_eq!(pull(&store, &format!("{}/a", front.host)).await, "two");
}

#[tokio::test]
async fn a_platform_is_chosen_by_the_index_and_kept_apart_from_the_others() {
    let Some(registry) = Registry::start() else { return };
    let host = Platform::host().to_string().replace("linux/", "");
    let entry = |id, declared: &str, platform| {
        let mut entry = registry.push_image("a", id, &[], declared);
        entry["platform"] = platform;
        entry
    };
    let entries = [
        entry("newer", &host, json!({"os": "linux", "architecture": host, "variant": "v99"})),
        entry("other", "s390x", json!({"os": "linux", "architecture": "s390x"})),
        entry("careless", "mips", json!({"os": "linux", "architecture": host})),
    ];
    registry.push_index("a", &entries);
    let (front, store) = (registry.front(Call::forward), store(|_| ()));
    for (tag, platform, expected) in [
        ("latest", "", "careless"),
        ("latest", "linux/s390x", "other"),
        ("latest", "", "careless"),
        ("latest", "linux", "careless"),
        ("latest", "riscv64", "not available for linux/riscv64, only for linux/"),
        ("other", "", "other"),
        ("other", "mips", "not available for linux/mips, only for linux/s390x"),
    ] {
        let asked = request(&format!("{}/a:{tag}", front.host));
        let asked = PullRequest { platform: platform.parse().ok(), force: false, ..asked };
        assert_contains(&id_of(&store, &asked).await, expected);
    }
}

#[tokio::test]
async fn the_path_of_a_mirror_is_a_prefix_or_a_project() {
    let Some(registry) = Registry::start() else { return };
    registry.push("hub/library/a", "of-the-project", &[]);
    registry.push("library/a", "plain", &[]);
    // Harbor answers all other paths with its web page.
    let harbor = registry.front(|call| match call.has(" /v2/") {
        true => call.forward(),
        false => Message { body: b"<html>".to_vec(), ..Message::status("200 OK") },
    });
    let prefixed = registry.front(|call| call.rewritten("/hub/v2/", "/v2/").forward());
    for (front, expected) in [(harbor, "of-the-project"), (prefixed, "plain")] {
        let url = format!("http://{}/hub", front.host);
        let replaced = store(|settings| settings.default_source = url.parse().ok());
        let mirrored = store(|settings| settings.mirrors = vec![url.parse().expect("a URL")]);
        assert_eq!([pull(&replaced, "a").await, pull(&mirrored, "a").await], [expected; 2]);
    }
}

#[tokio::test]
async fn a_mirror_that_fails_gives_way_to_the_next_and_to_the_registry() {
    let Some(registry) = Registry::start() else { return };
    for repository in ["a", "cached", "half"] {
        registry.push(repository, repository, &[]);
    }
    let (origin, down) =
        (registry.front(Call::forward), registry.front(|_| Message::status("503 No")));
    let mirror = registry.front(|call| match call.has("/cached/") || call.has("/half/manifests") {
        true => call.forward(),
        false => Message::status("404 No"),
    });
    let store = store(|settings| {
        let mirrors = [&down, &mirror].map(|it| format!("{}=http://{}", origin.host, it.host));
        settings.mirrors = mirrors.map(|it| it.parse().expect("a mirror")).into();
        settings.retry_time = Duration::from_millis(200);
    });
    let at_origin = async |name| pull(&store, &format!("{}/{name}", origin.host)).await;
    assert_eq!(at_origin("cached").await, "cached");
    assert_eq!(origin.take_lines(), [""; 0]);
    assert_eq!(
        mirror.take_lines()[0],
        format!("HEAD /v2/cached/manifests/latest?ns={}", origin.host)
    );
    assert_eq!([at_origin("a").await, at_origin("half").await], ["a", "half"]);
    let failure = at_origin("missing").await;
    assert_contains(&failure, "missing:latest: the registry has no such image");
    assert_contains(&failure, &format!("; at the mirror {}: the registry failed (503", down.host));
}

#[tokio::test]
async fn a_proxy_is_used_for_all_but_loopback_and_named_in_errors() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "one", &[]);
    // "ann:secret"
    let proxy = registry.front(|call| match call.request.header("proxy-authorization") {
        _ if call.has("CONNECT") => Message::status("502 No"),
        "Basic YW5uOnNlY3JldA==" => call.rewritten("http://plain.test", "").forward(),
        _ => Message::status("407 No"),
    });
    let store = store(|settings| {
        let url = format!("http://ann:secret@{}", proxy.host);
        (settings.proxies.http, settings.proxies.https) = (url.clone(), url);
        settings.insecure_registries = InsecureRegistries::new(&["plain.test".to_owned()]);
        settings.retry_time = Duration::ZERO;
    });
    assert_eq!(pull(&store, &format!("{}/a", registry.front(Call::forward).host)).await, "one");
    assert_eq!(proxy.take_lines(), [""; 0]);
    assert_eq!(pull(&store, "plain.test/a").await, "one");
    let failure = pull(&store, "secure.test/a").await;
    assert_contains(&failure, &format!("read from secure.test through the proxy {}: ", proxy.host));
    assert!(!failure.contains("secret"), "{failure}");
}
