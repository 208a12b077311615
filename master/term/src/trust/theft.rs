//! Leaves an authority whose key a thief has, as every stolen server's disk does.
//!
//! The thief can sign any certificate of that authority, so showing one proves nothing, and neither does a master's.
//! Each member gets its new certificate by a way that the thief doesn't have:
//!
//! | member | way |
//! | --- | --- |
//! | a master | signs its own, with the key from the replicated log. The stolen master must have been removed before |
//! | an agent | gets a [token](token_for_agents) over the link on which it had registered with its recorded certificate. One that has no link asks the master on its own host |
//! | Marathon, the batch framework, a gateway | asks the master on its own host |
//!
//! After [`LEAVING_TIME`] the leader ends all trust in the old authority (`proto/runtime/src/tls/shut_out.rs`). A
//! member that has missed its way then needs a new join token, with which it keeps its id.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use meros_master_core::registry::ops::StolenAuthorityLeft;
use meros_master_core::registry::{Theft, Trust};
use meros_master_core::{Answer, Input, TrustOrder};
use meros_runtime::tls::identity::Authority;
use meros_runtime::tls::token::JoinToken;
use tokio::time::sleep;
use tracing::info;

use super::authority::{new_secrets, successor};
use super::join_tokens::tokens;
use super::renewal::identity_authority;
use crate::log::raft::Registry;
use crate::term::Term;

/// Frameworks and gateways ask their master at least every 10 seconds.
const LEAVING_TIME: Duration = Duration::from_secs(20);
/// Long enough for a master whose clock is ahead.
const TOKEN_LIFETIME: Duration = Duration::from_secs(600);

/// The order that replaces the authority and the join secrets of `trust`.
///
/// # Errors
/// The old authority's key is unusable.
pub fn replacement(trust: &Trust) -> Result<TrustOrder, String> {
    let (certificate, key, bridge) = successor(trust)?;
    Ok(TrustOrder::ReplaceStolen { certificate, key, bridge, secrets: new_secrets() })
}

/// The certificate of the current authority alone, in PEM.
pub fn current_authority(trust: &Trust) -> String {
    Authority { former: None, ..identity_authority(trust) }.to_pem()
}

/// `None` unless the cluster is leaving a stolen authority.
pub fn token_for_agents(trust: &Trust) -> Option<JoinToken> {
    let until = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default() + TOKEN_LIFETIME;
    let [_, for_agents] = tokens(trust, Some(until));
    (trust.theft() == Some(Theft::Leaving)).then_some(for_agents)
}

/// Identifies the latest theft, from the time on when the thief can no longer ask a master for a new key of secrets.
pub fn time_of_theft(trust: &Trust) -> Option<String> {
    let former = trust.former.as_ref().filter(|it| it.theft == Some(Theft::Left))?;
    Some(former.until.to_string())
}

/// Completes each replacement, also one that an earlier leader has begun.
pub async fn leave_stolen_authorities(term: Arc<Term>) {
    let Ok(mut trust) = term.masters.read_state(Registry::trust) else { return };
    loop {
        let former = trust.borrow_and_update().as_ref().and_then(|it| it.former.clone());
        let Some(stolen) = former.filter(|it| it.theft == Some(Theft::Leaving)) else {
            match trust.changed().await {
                Ok(()) => continue,
                Err(_) => return,
            }
        };
        sleep(LEAVING_TIME).await;
        let order =
            TrustOrder::LeaveStolen(StolenAuthorityLeft { certificate: stolen.certificate });
        if let Ok(Answer::Done) = term.ask(true, |reply| Input::OrderTrust { reply, order }).await {
            info!("certificates of the stolen authority no longer work");
        }
    }
}
