//! Where the deployed apps answer.

use meros_api::workload::App;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::marathon;
use meros_cli_shared::cluster::routes::Routes;
use meros_cli_shared::output::terminal::escape;
use meros_draft::ports::{ingress_ports, local_ports};
use meros_proto::labels::PRIVATE;

/// Those of SSH, mail, databases and brokers.
const NOT_HTTP: [u16; 10] = [22, 25, 1433, 1883, 3306, 5432, 5672, 6379, 9092, 27017];

/// The deployment has succeeded, so what can't be read is left out.
pub(super) async fn print(cluster: &Cluster, apps: &[String]) {
    let (master, marathon, mut is_reachable) =
        (Api::master(&cluster.master), Api::marathon(&cluster.marathon), false);
    for id in apps {
        let app = marathon::app(&marathon, id).await.unwrap_or_default();
        let routed = Routes::of_app(&master, id).await.lines(id);
        let published = of_ports(&app);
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
fn of_ports(app: &App) -> Vec<String> {
    let Some(task) = app.tasks.iter().find(|task| task.is_running()) else {
        return Vec::new();
    };
    let host = match task.host.as_str() {
        host if host.contains(':') => format!("[{host}]"),
        host => host.to_owned(),
    };
    let mappings =
        app.container.port_mappings.iter().filter(|mapping| mapping.host_port.is_given());
    let mut all = Vec::new();
    for (mapping, host_port) in mappings.zip(&*task.ports) {
        let is_http = *mapping.protocol != "udp" && !NOT_HTTP.contains(&mapping.container_port);
        let scheme = match (is_http, *mapping.container_port == 443) {
            (false, _) => "",
            (true, true) => "https://",
            (true, false) => "http://",
        };
        let mut ports = Vec::from_iter(ingress_ports(mapping).map(|it| it.to_string()));
        let is_private =
            mapping.labels.of(PRIVATE) == Some("true") || local_ports(mapping).next().is_some();
        ports.extend((ports.is_empty() && !is_private).then(|| host_port.to_string()));
        all.extend(ports.iter().map(|port| format!("{scheme}{host}:{port}")));
    }
    all
}
