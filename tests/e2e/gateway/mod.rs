//! Routes, domains and certificates, from the command line through the leader and real gateways to `curl`.

mod acme;
mod frameworks;
mod logins;
mod open_requests;
mod pebble;
mod protected_site;
mod routes;
mod site;
mod supplied;

pub(crate) use supplied::self_signed;
