//! Sends callers to the leader of a group.

use meros_proto::versions::LEADER_HEADER;
use tokio::sync::watch;
use tonic::Status;

use crate::log::raft::MasterAddress;

/// The address of the leader once it serves requests. `None`: there is none.
pub type LeaderAddress = watch::Receiver<Option<MasterAddress>>;

/// The error that redirects an agent or framework to the leader.
pub fn redirect_to_leader(leader: Option<&str>) -> Status {
    let Some(leader) = leader else { return Status::unavailable("no master leads at the moment") };
    let mut status = Status::unavailable(format!("the master at {leader} leads"));
    if let Ok(leader) = leader.parse() {
        status.metadata_mut().insert(LEADER_HEADER, leader);
    }
    status
}
