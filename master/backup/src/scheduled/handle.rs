//! What runs and requests share during one term.

use std::sync::Arc;

use meros_master_secrets::Secrets;
use meros_master_term::Term;

use super::repository::Turns;
use super::restorer::run_restores;
use super::schedule::start_runs;

pub struct Backups {
    pub(super) term: Arc<Term>,
    pub(super) secrets: Arc<Secrets>,
    /// For users' restores and lists of snapshots.
    pub(super) turns: Turns,
}

impl Backups {
    /// Runs each backup when it is due, and each restore, until the term ends.
    pub fn start(term: &Arc<Term>, secrets: Arc<Secrets>) -> Arc<Self> {
        let backups = Arc::new(Self { term: Arc::clone(term), secrets, turns: Turns::default() });
        term.spawn(start_runs(Arc::clone(&backups)));
        term.spawn(run_restores(Arc::clone(&backups)));
        backups
    }
}
