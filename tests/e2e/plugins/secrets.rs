//! Plugins as resolvers of secrets.

use serde_json::{Value, json};

use super::{app, event, fails, health, home, install, runs};
use crate::cluster::Dev;
use crate::marathon::{deploy, ids};
use crate::secret_tasks::prints;

fn with_secrets(id: &str, source: &str, count: usize) -> Value {
    let mut app = app(id, json!({}));
    for number in 0..count {
        let name = if number == 0 { "PREPARED".to_owned() } else { format!("V{number}") };
        app["secrets"][&name] = json!({"source": source});
        app["env"][&name] = json!({"secret": name});
    }
    app
}

#[tokio::test]
async fn a_task_gets_its_secret_from_a_plugin_while_another_resolver_hangs() {
    let Some(home) = home().await else { return };
    install(&home, "secrets/patient", 0o755);
    install(&home, "secrets/future", 0o755);
    let directory = home.join("plugins");
    let dev = Dev::start_in(home, &["--agents", "1", "--plugins-dir", &directory]).await;
    let (home, api) = (&dev.home, &dev.marathon);
    install(home, "secrets/safe", 0o755);
    health(&dev.master, "/plugins", "safe", runs).await;
    health(&dev.master, "/plugins", "patient", runs).await;
    health(&dev.master, "/plugins", "future", |it| {
        it["error"].as_str().is_some_and(|it| it.contains("speaks version 2 of the protocol"))
    })
    .await;
    std::fs::remove_file(home.join("plugins/secrets/future")).expect("it is there");

    api.post("/v2/apps", &with_secrets("/stuck", "patient:hang", 8)).await.expect(201);
    event(home, "patient hangs").await;
    let task = ids(&deploy(api, &with_secrets("/a", "safe:db", 1)).await).remove(0);
    prints(home, &task, "got password of default").await;
    fails(
        api,
        &with_secrets("/b", "safe:other", 1),
        "the plugin 'safe' reports: there is no other",
    )
    .await;
    dev.stop_allowing(&["a plugin has failed"]).await;
}
