//! The context that all HTTP handlers share.

use std::ops::Deref;
use std::sync::Arc;

use meros_master_alerts::Alerts;
use meros_master_backup::scheduled::Backups;
use meros_master_blobs::Blobs;
use meros_master_core::PatternLimits;
use meros_master_gateway::Gateways;
use meros_master_secrets::Secrets;
use meros_master_services::{Hub, Reports};
use meros_master_term::Term;
use meros_master_usage::Usage;

use crate::api::subscriptions::Subscriptions;
use crate::api::views::Views;
use crate::namespaces::NamespaceFeed;
use crate::networks::Networks;

/// The [`Term`], with the features that requests read or change.
pub(crate) struct Api {
    pub(crate) term: Arc<Term>,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) views: Views,
    /// Limits for the patterns of offer constraints.
    pub(crate) pattern_limits: PatternLimits,
    pub(crate) usage: Arc<Usage>,
    pub(crate) endpoints: Hub,
    pub(crate) readiness: Reports,
    pub(crate) gateways: Arc<Gateways>,
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) namespaces: Arc<NamespaceFeed>,
    pub(crate) networks: Arc<Networks>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) blobs: Arc<Blobs>,
    pub(crate) alerts: Arc<Alerts>,
}

impl Deref for Api {
    type Target = Term;

    fn deref(&self) -> &Term {
        &self.term
    }
}
