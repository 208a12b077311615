//! Starts the work of one term.

use std::sync::Arc;

use meros_master_services::Hub;
use meros_master_term::Term;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::handle::{Gateways, RETRY_PAUSE};
use crate::{acme, certificates, files, routed_tasks, sources};

/// Keeps `gateways` current while this master leads. Call it before the endpoint table's feed starts.
pub fn start(term: &Term, gateways: Arc<Gateways>, hub: Hub) {
    let membership = term.masters.membership();
    let derived = hub.next_derivation();
    term.spawn(async move {
        let objects = gateways.secrets.objects();
        objects.until_founded().await;
        // Otherwise gateways would lose what the last leader has sent them.
        while objects.catch_up().await.is_err() {
            sleep(RETRY_PAUSE).await;
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(sources::follow_masters(Arc::clone(&gateways), membership));
        tasks.spawn(sources::follow_objects(Arc::clone(&gateways)));
        tasks.spawn(sources::follow_endpoints(Arc::clone(&gateways), hub, derived));
        tasks.spawn(certificates::follow(Arc::clone(&gateways)));
        tasks.spawn(files::follow(Arc::clone(&gateways)));
        tasks.spawn(routed_tasks::distribute(Arc::clone(&gateways)));
        tasks.spawn(acme::keep_certificates(gateways));
        while tasks.join_next().await.is_some() {}
    });
}
