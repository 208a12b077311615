//! Where the deployed apps answer.

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::routes::Routes;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::{items, text};
use meros_draft::ports::{ingress_ports, local_ports};
use meros_proto::labels::PRIVATE;
use serde_json::Value;

/// Those of SSH, mail, databases and brokers.
const NOT_HTTP: [u64; 10] = [22, 25, 1433, 1883, 3306, 5432, 5672, 6379, 9092, 27017];

/// The deployment has succeeded, so what can't be read is left out.
pub(super) async fn print(cluster: &Cluster, apps: &[String]) {
    let (master, marathon, mut is_reachable) =
        (Api::master(&cluster.master), Api::marathon(&cluster.marathon), false);
    for id in apps {
        let app: Value = marathon.get(&format!("/v2/apps{id}")).await.unwrap_or_default();
        let routed = Routes::of_app(&master, id).await.lines(id);
        let published = of_ports(&app["app"]);
        for line in published.iter().map(|it| format!("{id} is at {}", escape(it))).chain(routed) {
            outln!("{line}");
            is_reachable = true;
        }
    }
    if !is_reachable && !apps.is_empty() {
        errln!(
            "only other apps reach it. `meros port-forward {} PORT` does from here, and --domain NAME publishes a web site",
            apps[0]
        );
    }
}

/// Names each port that is open, also beside a domain.
fn of_ports(app: &Value) -> Vec<String> {
    let Some(task) = items(&app["tasks"]).find(|it| it["state"] == "TASK_RUNNING") else {
        return Vec::new();
    };
    let host = match text(&task["host"]) {
        host if host.contains(':') => format!("[{host}]"),
        host => host.to_owned(),
    };
    let mappings = items(&app["container"]["portMappings"]).filter(|it| !it["hostPort"].is_null());
    let mut all = Vec::new();
    for (mapping, host_port) in mappings.zip(items(&task["ports"])) {
        let is_http = mapping["protocol"] != "udp"
            && mapping["containerPort"].as_u64().is_some_and(|it| !NOT_HTTP.contains(&it));
        let scheme = match (is_http, mapping["containerPort"] == 443) {
            (false, _) => "",
            (true, true) => "https://",
            (true, false) => "http://",
        };
        let mut ports = Vec::from_iter(ingress_ports(mapping).map(|it| it.to_string()));
        let is_private =
            mapping["labels"][PRIVATE] == "true" || local_ports(mapping).next().is_some();
        ports.extend((ports.is_empty() && !is_private).then(|| host_port.to_string()));
        all.extend(ports.iter().map(|port| format!("{scheme}{host}:{port}")));
    }
    all
}
