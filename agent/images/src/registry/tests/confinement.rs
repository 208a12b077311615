//! What the pull of a namespace's task gets of other repositories, and of the host.

use super::servers::{Call, Message, Registry};
use super::{assert_contains, id_of, pull, store};
use crate::test_images::{Layer, request};
use crate::{Digest, InsecureRegistries, PullRequest};

fn confined(name: &str) -> PullRequest {
    PullRequest { is_confined: true, ..request(name) }
}

#[tokio::test]
async fn a_digest_alone_gives_no_layer_or_configuration_of_another_repository() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "private", &[]);
    let owner = registry.front(Call::forward);
    // They have the manifests, and deliver only so many blobs.
    let claimants = [0, 1].map(|blobs| {
        let delivered = std::sync::atomic::AtomicUsize::new(0);
        registry.front(move |call| {
            let next = || delivered.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
            match call.has("GET /v2/a/blobs") && next() >= blobs {
                true => Message::status("404 Not Found"),
                false => call.forward(),
            }
        })
    });
    let hosts = [&owner, &claimants[0], &claimants[1]].map(|it| it.host.clone());
    let store = store(|it| it.insecure_registries = InsecureRegistries::new(&hosts));
    let name = format!("{}/a", owner.host);
    assert_eq!(pull(&store, &name).await, "private");
    for claimant in &claimants {
        let name = format!("{}/a", claimant.host);
        assert_contains(&id_of(&store, &confined(&name)).await, "no such image");
        assert_eq!(pull(&store, &name).await, "private");
    }
    assert_eq!(id_of(&store, &confined(&name)).await, "private");
    owner.take();
    assert_eq!(id_of(&store, &confined(&name)).await, "private");
    assert_eq!(owner.take_lines(), ["HEAD /v2/a/manifests/latest"]);
}

#[tokio::test]
async fn the_text_behind_a_chain_id_gives_no_layer_of_another_repository() {
    let Some(registry) = Registry::start() else { return };
    let layers = ["base", "private"].map(|id| Layer::default().file("id", id));
    let text = format!("{} {}", Digest::of(&layers[0].0), Digest::of(&layers[1].0));
    registry.push_layers("a", "latest", &layers, "");
    registry.push_layers("b", "latest", &[Layer(text.into_bytes())], "");
    let front = registry.front(Call::forward);
    let hosts = [front.host.clone()];
    let store = store(|it| it.insecure_registries = InsecureRegistries::new(&hosts));
    assert_eq!(pull(&store, &format!("{}/a", front.host)).await, "private");
    let refusal = id_of(&store, &confined(&format!("{}/b", front.host))).await;
    assert_contains(&refusal, "not a tar archive");
}

#[tokio::test]
async fn a_registry_on_loopback_gets_no_request_unless_the_operator_names_it() {
    let Some(registry) = Registry::start() else { return };
    registry.push("a", "local", &[]);
    let front = registry.front(Call::forward);
    let refusal = id_of(&store(|_| ()), &confined(&format!("{}/a", front.host))).await;
    assert_contains(&refusal, "can't pull from 127.0.0.1");
    assert!(front.take().is_empty());
    let mirror = format!("{0}=http://{0}", front.host).parse().expect("a mirror");
    let mirrored = store(|it| it.mirrors = vec![mirror]);
    assert_eq!(id_of(&mirrored, &confined(&format!("{}/a", front.host))).await, "local");
}
