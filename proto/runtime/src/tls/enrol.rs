//! Gets certificates from the masters: the first one with a join token, later ones with the
//! previous certificate.

use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use meros_proto::trust::enrolment_client::EnrolmentClient;
use meros_proto::trust::{EnrolRequest, Enrolled, PublicKey, RenewRequest};
use meros_proto::versions;
use tokio::time::{sleep, timeout};
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};
use tracing::warn;

use super::Party;
use super::connect::MasterConnector;
use super::identity::{Authority, Identity, IdentityError, Key};
use super::token::{Digest, Invitation};

/// With this metadata a request for renewal waits until the authority with that digest is replaced.
pub const AFTER_AUTHORITY: &str = "meros-after-authority";

/// The purpose of the signature with which a host proves that it had a certificate.
pub const PROOF: &str = "enrolment";

/// How long a request with [`AFTER_AUTHORITY`] waits at one master, which may be cut off from the others.
pub(super) const AUTHORITY_WAIT_MAX: Duration = Duration::from_secs(600);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a member that has a certificate tries to get another one with a token.
pub(super) const REJOIN_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Certificates are renewed this long before they expire. If no master is reachable for longer,
/// hosts have to join again.
const RENEWAL_MARGIN: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Timers don't notice that the clock is set, so the time of a renewal is computed again after this.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Loads the identity of a `party` in `path`, if there is one.
///
/// # Errors
/// The file is damaged, or that of another role.
pub fn load(path: &Path, party: Party) -> Result<Option<Identity>, JoinError> {
    match Identity::load(path)? {
        Some(other) if other.certificate().party() != party => {
            Err(JoinError::OtherRole(folder_of(path), other.certificate().party().as_str()))
        }
        identity => Ok(identity),
    }
}

/// Loads the identity in `path`, or gets one as [`enrol`] does and saves it there.
///
/// # Errors
/// The masters reject the token, or the file belongs to another cluster.
pub async fn join(
    path: &Path,
    party: Party,
    invitation: &Invitation,
    names: &[String],
) -> Result<Identity, JoinError> {
    if invitation.token.party != party.token() {
        return Err(JoinError::OtherToken(party));
    }
    if let Some(identity) = load(path, party)? {
        if identity.authorities().any(|one| one == invitation.token.authority) {
            return Ok(identity);
        }
        let next = catch_up(&identity, invitation, names).await?;
        let next = next.ok_or_else(|| JoinError::OtherCluster(folder_of(path)))?;
        next.save(path)?;
        return Ok(next);
    }
    let identity = enrol(party, invitation, names).await?;
    identity.save(path)?;
    Ok(identity)
}

/// Gets a certificate for a member that doesn't know the authority of `invitation`, because that was replaced while
/// it was away. `None`: those masters don't know the member either, or don't answer.
///
/// # Errors
/// The masters reject the token.
pub async fn catch_up(
    former: &Identity,
    invitation: &Invitation,
    names: &[String],
) -> Result<Option<Identity>, JoinError> {
    let (key, party) = (Key::new(), former.certificate().party());
    let asking = ask_in_turn(
        request(Some(former), party, &key, names),
        invitation.token.authority,
        invitation,
    );
    match timeout(REJOIN_TIMEOUT, asking).await.ok().transpose()? {
        Some(enrolled) if enrolled.is_known => Ok(Some(
            identity_of(key, enrolled)?
                .after(former.authorities())
                .after([invitation.token.authority]),
        )),
        _ => Ok(None),
    }
}

/// Gets a certificate with an invitation. Tries the masters in turn while they are unreachable. `names` are
/// the host names under which tools reach a server.
///
/// # Errors
/// The masters reject the token.
pub async fn enrol(
    party: Party,
    invitation: &Invitation,
    names: &[String],
) -> Result<Identity, JoinError> {
    enrol_after(None, party, invitation, names).await
}

/// As [`enrol`], for a host that may have a `former` certificate. An agent then keeps its id.
pub(super) async fn enrol_after(
    former: Option<&Identity>,
    party: Party,
    invitation: &Invitation,
    names: &[String],
) -> Result<Identity, JoinError> {
    let (key, named) = (Key::new(), invitation.token.authority);
    // An authority that this host has left may have been stolen.
    let has_left = |former: &&Identity| former.authorities().any(|it| it == named);
    let trusted = former.filter(has_left).map_or(named, Identity::digest);
    let enrolled = ask_in_turn(request(former, party, &key, names), trusted, invitation).await?;
    // The token may name a previous authority.
    Ok(identity_of(key, enrolled)?.after([named]))
}

/// Sends `request` with the token's secret, until a master of the `trusted` authority answers.
async fn ask_in_turn(
    request: EnrolRequest,
    trusted: Digest,
    invitation: &Invitation,
) -> Result<Enrolled, JoinError> {
    let (connector, mut masters) =
        (MasterConnector::Joining(trusted), invitation.masters().cycle());
    let request = EnrolRequest { secret: invitation.token.secret.clone(), ..request };
    let mut was_logged = false;
    loop {
        let master = masters.next().unwrap_or_default();
        let why = match request_certificate(&connector, master, ANSWER_TIMEOUT, async |client| {
            client.enrol(request.clone()).await
        })
        .await
        {
            Ok(enrolled) => return Ok(enrolled),
            Err(EnrolError::Permanent(why)) => {
                return Err(JoinError::Refused(master.to_owned(), why));
            }
            Err(EnrolError::Temporary(why)) => why,
        };
        if !was_logged {
            warn!(master, why, "can't join the cluster yet; trying until it works");
            was_logged = true;
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Replaces a certificate that isn't valid any more, or whose authority has just been reported stolen, without a token, which only a master on the same host does.
///
/// # Errors
/// None of `masters` does: one line for the log.
pub(super) async fn enrol_beside_master(
    former: &Identity,
    names: &[String],
    masters: &[String],
) -> Result<Identity, String> {
    let (key, connector) = (Key::new(), MasterConnector::Joining(former.digest()));
    let request = request(Some(former), former.certificate().party(), &key, names);
    let mut why = "no master runs on this host".to_owned();
    for master in masters.iter().filter(|master| is_on_this_host(master)) {
        let enrolling = request_certificate(&connector, master, ANSWER_TIMEOUT, async |client| {
            client.enrol(request.clone()).await
        });
        match enrolling.await {
            Ok(enrolled) => return identity_of(key, enrolled).map_err(|error| error.to_string()),
            Err(EnrolError::Permanent(error) | EnrolError::Temporary(error)) => why = error,
        }
    }
    Err(why)
}

pub(super) fn is_on_this_host(master: &str) -> bool {
    master.parse().is_ok_and(|address: SocketAddr| UdpSocket::bind((address.ip(), 0)).is_ok())
}

/// Lacks the token's secret.
fn request(former: Option<&Identity>, party: Party, key: &Key, names: &[String]) -> EnrolRequest {
    let point = key.public();
    EnrolRequest {
        hello: Some(versions::hello()),
        party: party.as_str().to_owned(),
        secret: String::new(),
        proof: former.map(|former| former.sign(PROOF, &point)).unwrap_or_default().into(),
        key: Some(PublicKey { point: point.into(), names: names.to_vec() }),
    }
}

/// Gets a new certificate with `names` from the first of `masters` that issues one.
///
/// # Errors
/// None does: one line for the log.
pub async fn renew(
    identity: &Identity,
    names: &[String],
    masters: &[String],
) -> Result<Identity, String> {
    let mut why = "no master is known".to_owned();
    for master in masters {
        match renew_at(identity, names, master, MetadataMap::new(), ANSWER_TIMEOUT).await {
            Ok(renewed) => return Ok(renewed),
            Err(error) => why = format!("{master}: {error}"),
        }
    }
    Err(why)
}

/// As [`renew`], but `master` answers only once the authority of `identity` has been replaced.
pub(super) async fn renew_with_next_authority(
    identity: &Identity,
    names: &[String],
    master: &str,
) -> Result<Identity, String> {
    let mut metadata = MetadataMap::new();
    let digest = identity.digest().to_string().parse().expect("it is Base64");
    metadata.insert(AFTER_AUTHORITY, digest);
    renew_at(identity, names, master, metadata, AUTHORITY_WAIT_MAX).await
}

async fn renew_at(
    identity: &Identity,
    names: &[String],
    master: &str,
    metadata: MetadataMap,
    within: Duration,
) -> Result<Identity, String> {
    let (key, connector) = (Key::new(), MasterConnector::Member(identity.clone().into()));
    let public = PublicKey { point: key.public().into(), names: names.to_vec() };
    let mut request = tonic::Request::new(RenewRequest { key: Some(public) });
    *request.metadata_mut() = metadata;
    let renewing =
        request_certificate(&connector, master, within, async |client| client.renew(request).await);
    let enrolled =
        renewing.await.map_err(|(EnrolError::Permanent(why) | EnrolError::Temporary(why))| why)?;
    let renewed = identity_of(key, enrolled).map_err(|error| error.to_string())?;
    Ok(renewed.after(identity.authorities()))
}

/// Returns when a certificate is to be renewed.
pub async fn until_due(identity: &Identity) {
    while let Some(left) = identity.time_left().and_then(|it| it.checked_sub(RENEWAL_MARGIN)) {
        sleep(left.min(CLOCK_CHECK_INTERVAL)).await;
    }
}

/// Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error("the master at {0} refuses this host: {1}")]
    Refused(String, String),
    #[error(
        "{0} belongs to a host of another cluster: choose another with --work-dir, or remove it"
    )]
    OtherCluster(String),
    #[error("{0} has the certificate of another role, {1}: choose another with --work-dir")]
    OtherRole(String, &'static str),
    #[error("{}", match .0 {
        Party::Agent => "--join has a token for masters: agents join with the other one",
        Party::Master => "--join has a token for agents: masters join with the other one",
        _ => "--join has a token for agents: frameworks join with the one for masters",
    })]
    OtherToken(Party),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

enum EnrolError {
    Permanent(String),
    Temporary(String),
}

async fn request_certificate(
    connector: &MasterConnector,
    master: &str,
    within: Duration,
    call: impl AsyncFnOnce(
        &mut EnrolmentClient<tonic::transport::Channel>,
    ) -> Result<tonic::Response<Enrolled>, Status>,
) -> Result<Enrolled, EnrolError> {
    let channel = connector.connect(master, ANSWER_TIMEOUT).await.map_err(EnrolError::Temporary)?;
    let mut client = EnrolmentClient::new(channel);
    match timeout(within, call(&mut client)).await {
        Ok(Ok(enrolled)) => Ok(enrolled.into_inner()),
        Ok(Err(status)) => Err(match status.code() {
            Code::PermissionDenied | Code::InvalidArgument | Code::FailedPrecondition => {
                EnrolError::Permanent(status.message().to_owned())
            }
            _ => EnrolError::Temporary(status.message().to_owned()),
        }),
        Err(_) => Err(EnrolError::Temporary(format!("no answer within {within:?}"))),
    }
}

fn folder_of(path: &Path) -> String {
    path.parent().unwrap_or(path).display().to_string()
}

fn identity_of(key: Key, enrolled: Enrolled) -> Result<Identity, IdentityError> {
    let Enrolled { certificate, authority, bridge, until, .. } = enrolled;
    let bridge = Some(bridge.to_vec()).filter(|bridge| !bridge.is_empty());
    let authority = Authority { certificate: authority.to_vec(), bridge, ..Authority::default() };
    Identity::new(key, certificate.to_vec(), authority, Duration::from_secs(until))
}
