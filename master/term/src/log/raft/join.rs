//! Joins an existing group.

use std::time::Duration;

use meros_master_raft::MemberId;
use meros_proto::raft::raft_link_client::RaftLinkClient;
use meros_proto::raft::{JoinRequest, Member, ReplaceRequest};
use meros_proto::versions;
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::identity::Identities;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;
use tracing::{info, warn};

use super::REGISTRY;
use super::node::{MemberInfo, Node, RaftStatus};
use super::state_machine::StateMachine;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(500);
const WARNING_INTERVAL: Duration = Duration::from_secs(15);

/// Asks the masters to add this one as a learner, starting with the one at `through`. Returns once
/// their leader has contacted this master.
///
/// One that knows members has joined before, and doesn't ask: it may have been removed since.
///
/// # Errors
/// The masters refuse it permanently.
pub async fn join<M: StateMachine>(
    node: &Node<M>,
    me: Member,
    registry_version: u32,
    through: &str,
    identities: &Identities,
) -> Result<(), String> {
    if !node.membership().borrow().votes.is_empty() {
        return Ok(());
    }
    let mut status = node.status();
    let mut masters = through.split(',').cycle().map(str::to_owned);
    let mut asked = masters.next().unwrap_or_default();
    let mut was_logged = false;
    while *status.borrow_and_update() == RaftStatus::Electing {
        let connector = MasterConnector::new(identities.borrow().clone());
        match request(&connector, &asked, me.clone(), registry_version, None).await {
            Ok(None) => {
                info!(through = asked, "the masters accepted this one");
                let contacted = status.wait_for(|status| *status != RaftStatus::Electing);
                // A leader that failed meanwhile may not have committed the change, so ask again.
                let _ = timeout(ANSWER_TIMEOUT, contacted).await;
            }
            Ok(Some(leader)) => asked = leader,
            Err(Refusal::Permanent(reason)) => {
                return Err(format!("{asked} refuses this master: {reason}"));
            }
            Err(Refusal::Temporary(reason)) => {
                if !was_logged {
                    warn!(
                        through = asked,
                        reason, "can't join the masters yet; trying until it works"
                    );
                    was_logged = true;
                }
                asked = masters.next().unwrap_or_default();
                sleep(RETRY_DELAY).await;
            }
        }
    }
    Ok(())
}

/// Asks the masters at `peers` until their leader has added `successor` and removed `damaged`.
///
/// # Errors
/// The masters refuse it permanently.
pub(super) async fn replace(
    damaged: MemberId,
    successor: Member,
    info: &MemberInfo,
    peers: &[String],
) -> Result<(), String> {
    let connector = MasterConnector::new(info.identities.borrow().clone());
    let (mut peers, mut leader, mut warned) = (peers.iter().cycle().cloned(), None, Instant::now());
    loop {
        let asked = leader.take().or_else(|| peers.next()).unwrap_or_default();
        let version = info.registry_version;
        match request(&connector, &asked, successor.clone(), version, Some(damaged)).await {
            Ok(None) => return Ok(()),
            // The others may still take this master for their leader.
            Ok(named) => leader = named.filter(|address| *address != successor.address),
            Err(Refusal::Permanent(reason)) => {
                return Err(format!("{asked} refuses to replace this master: {reason}"));
            }
            Err(Refusal::Temporary(reason)) if warned.elapsed() >= WARNING_INTERVAL => {
                warn!(
                    through = asked,
                    reason,
                    "no leader replaces this master, so it waits: start the others, or restore a \
                     backup if they are lost"
                );
                warned = Instant::now();
            }
            Err(Refusal::Temporary(_)) => {}
        }
        sleep(RETRY_DELAY).await;
    }
}

enum Refusal {
    Permanent(String),
    Temporary(String),
}

/// Sends the request to one master. Returns the leader's address if that is another one.
async fn request(
    connector: &MasterConnector,
    at: &str,
    me: Member,
    registry_version: u32,
    damaged: Option<MemberId>,
) -> Result<Option<String>, Refusal> {
    let asking = async {
        let mut client = RaftLinkClient::new(
            connector.connect(at, ANSWER_TIMEOUT).await.map_err(Refusal::Temporary)?,
        );
        let (hello, group) = (Some(versions::hello()), REGISTRY.to_owned());
        let request = JoinRequest { hello, group, member: Some(me), knows: registry_version };
        let reply = match damaged {
            Some(damaged) => {
                client.replace(ReplaceRequest { successor: Some(request), damaged }).await
            }
            None => client.join(request).await,
        };
        let reply = reply.map_err(|status| match status.code() {
            Code::FailedPrecondition | Code::InvalidArgument | Code::PermissionDenied => {
                Refusal::Permanent(status.message().to_owned())
            }
            _ => Refusal::Temporary(status.message().to_owned()),
        })?;
        Ok(Some(reply.into_inner().leader).filter(|leader| !leader.is_empty()))
    };
    let no_answer = || Refusal::Temporary(format!("no answer within {ANSWER_TIMEOUT:?}"));
    timeout(ANSWER_TIMEOUT, asking).await.unwrap_or_else(|_| Err(no_answer()))
}
