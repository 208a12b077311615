//! Starts the work of one term.

use std::sync::Arc;

use meros_master_term::Term;
use tonic::service::Routes;

use crate::handle::{Service, Usage};
use crate::{rounds, sampling, stored, watch};

/// Starts the rounds, and adds the services of `meros.usage.v1`.
pub fn start(term: &Arc<Term>, usage: &Arc<Usage>, routes: Routes) -> Routes {
    term.spawn(rounds::run(Arc::clone(term), Arc::clone(usage)));
    let service = Service { term: Arc::clone(term), usage: Arc::clone(usage) };
    routes
        .add_service(sampling::server(service.clone()))
        .add_service(watch::server(service.clone()))
        .add_service(stored::server(service))
}
