//! Gets certificates from the masters: the first one with a join token, later ones with the
//! previous certificate.

use std::path::Path;
use std::time::{Duration, SystemTime};

use meros_proto::trust::enrolment_client::EnrolmentClient;
use meros_proto::trust::{EnrolRequest, Enrolled, PublicKey, RenewRequest};
use meros_proto::versions;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};
use tracing::warn;

use super::connect::MasterConnector;
use super::identity::{Authority, Identity, IdentityError, Key};
use super::token::Invitation;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Certificates are renewed this long before they expire. If no master is reachable for longer,
/// hosts have to join again.
const RENEWAL_MARGIN: Duration = Duration::from_secs(30 * 24 * 3_600);

/// Loads the identity in `path`, or gets one with an invitation and saves it there.
///
/// Tries the masters in turn while they are unreachable. `names` are the host names under which tools reach this
/// host. Also returns the addresses of the masters if they were contacted.
///
/// # Errors
/// The masters reject the token, or the file belongs to another cluster.
pub async fn join(
    path: &Path,
    invitation: &Invitation,
    names: &[String],
) -> Result<(Identity, Vec<String>), JoinError> {
    if let Some(identity) = Identity::load(path)? {
        if !identity.authorities().any(|one| one == invitation.token.authority) {
            return Err(JoinError::OtherCluster(
                path.parent().unwrap_or(path).display().to_string(),
            ));
        }
        return Ok((identity, Vec::new()));
    }
    let (token, mut masters) = (&invitation.token, invitation.masters().cycle());
    let (key, connector) = (Key::new(), MasterConnector::Joining(token.authority));
    let request = EnrolRequest {
        hello: Some(versions::hello()),
        party: token.party.as_str().to_owned(),
        secret: token.secret.clone(),
        key: Some(PublicKey { point: key.public().into(), names: names.to_vec() }),
    };
    let mut was_logged = false;
    let enrolled = loop {
        let master = masters.next().unwrap_or_default();
        let why = match request_certificate(&connector, master, async |client| {
            client.enrol(request.clone()).await
        })
        .await
        {
            Ok(enrolled) => break enrolled,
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
    };
    let masters = enrolled.masters.clone();
    // The token may name a previous authority.
    let identity = identity_of(key, enrolled)?.after([token.authority]);
    identity.save(path)?;
    Ok((identity, masters))
}

/// Gets a new certificate from the first of `masters` that issues one.
///
/// # Errors
/// None does: one line for the log.
pub async fn renew(identity: &Identity, masters: &[String]) -> Result<Identity, String> {
    let connector = MasterConnector::Member(identity.clone().into());
    let mut why = "no master is known".to_owned();
    for master in masters {
        let key = Key::new();
        let point = key.public().into();
        let request = RenewRequest { key: Some(PublicKey { point, names: Vec::new() }) };
        match request_certificate(&connector, master, async |client| client.renew(request).await)
            .await
        {
            Ok(enrolled) => {
                let renewed = identity_of(key, enrolled).map_err(|error| error.to_string())?;
                return Ok(renewed.after(identity.authorities()));
            }
            Err(EnrolError::Permanent(error) | EnrolError::Temporary(error)) => {
                why = format!("{master}: {error}");
            }
        }
    }
    Err(why)
}

/// How long to wait before renewing a certificate.
pub fn renewal_after(identity: &Identity) -> Duration {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    identity.until().saturating_sub(now).saturating_sub(RENEWAL_MARGIN)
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
    call: impl AsyncFnOnce(
        &mut EnrolmentClient<tonic::transport::Channel>,
    ) -> Result<tonic::Response<Enrolled>, Status>,
) -> Result<Enrolled, EnrolError> {
    let channel = connector.connect(master, ANSWER_TIMEOUT).await.map_err(EnrolError::Temporary)?;
    let mut client = EnrolmentClient::new(channel);
    match timeout(ANSWER_TIMEOUT, call(&mut client)).await {
        Ok(Ok(enrolled)) => Ok(enrolled.into_inner()),
        Ok(Err(status)) => Err(match status.code() {
            Code::PermissionDenied | Code::InvalidArgument | Code::FailedPrecondition => {
                EnrolError::Permanent(status.message().to_owned())
            }
            _ => EnrolError::Temporary(status.message().to_owned()),
        }),
        Err(_) => Err(EnrolError::Temporary(format!("no answer within {ANSWER_TIMEOUT:?}"))),
    }
}

fn identity_of(key: Key, enrolled: Enrolled) -> Result<Identity, IdentityError> {
    let Enrolled { certificate, authority, bridge, until, .. } = enrolled;
    let bridge = Some(bridge.to_vec()).filter(|bridge| !bridge.is_empty());
    let authority = Authority { certificate: authority.to_vec(), bridge, former: None };
    Identity::new(key, certificate.to_vec(), authority, Duration::from_secs(until))
}
