//! Gives the DNS fallback the view that its agent has left in the journal.

use std::ffi::OsString;
use std::io;
use std::path::Path;

use super::journal::Journal;
use super::ledger::Ledger;

/// The process that answers DNS queries while the agent is down. `words` follow [`super::FALLBACK_VERB`].
///
/// # Errors
/// It wasn't started by an agent, or can't serve.
pub fn run_dns_fallback(words: impl Iterator<Item = OsString>) -> io::Result<()> {
    meros_agent_services::run_fallback(words, |journal: &Path| {
        Ok(Ledger::recover(Journal::open(journal)?.1).view().clone())
    })
}
