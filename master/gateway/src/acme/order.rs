//! One order, from the request over the challenge at the gateways to the certificate.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use instant_acme::{
    Account, AuthorizationStatus, ChallengeHandle, ChallengeType, Error, Identifier, NewOrder,
};
use meros_link::gateway::{Certificate, Challenge};
use meros_master_routing::orders::{Failure, Order};
use meros_master_routing::pem::Bundle;
use meros_objects::Object;
use meros_objects::kinds::acme::ChallengeKind;
use rcgen::{CertificateParams, CustomExtension, DistinguishedName, KeyPair};
use tokio::time::{Instant, timeout, timeout_at};

use super::client::Client;
use super::{account, lego, polling};
use crate::handle::{Gateways, now};

/// Longer than it takes to drop a silent gateway.
const APPLY_TIMEOUT: Duration = Duration::from_secs(30);
const ORDER_TIMEOUT: Duration = Duration::from_mins(10);
/// Some providers take most of this time to publish a record.
const DNS_ORDER_TIMEOUT: Duration = Duration::from_mins(70);

pub(super) struct Issued {
    /// The chain and the key.
    pub(super) pem: String,
    pub(super) bundle: Bundle,
}

pub(super) async fn place(
    gateways: &Gateways,
    account: &Object,
    order: &Order,
) -> Result<Issued, Failure> {
    let credentials = account::credentials_of(&gateways.secrets, account).await;
    let credentials = credentials.map_err(|it| it.to_string())?;
    let pem = if order.challenge == ChallengeKind::Dns {
        let ordering = lego::obtain(&gateways.secrets, account, &credentials, &order.domain);
        timeout(DNS_ORDER_TIMEOUT, ordering)
            .await
            .map_err(|_| "lego hasn't ended in time".to_owned())??
    } else {
        let client = Client::new(&account.spec().unwrap_or_default()).await?;
        let ordering =
            async { obtain(gateways, &account::open(&client, &credentials).await?, order).await };
        let outcome = timeout(ORDER_TIMEOUT, ordering).await.unwrap_or(Err(Error::Timeout(None)));
        gateways.change(|it| it.set_challenge(&order.domain, None));
        outcome.map_err(|it| client.failure(&it))?
    };
    let bundle = Bundle::parse(&pem)?;
    bundle.check_dates(now())?;
    match bundle.names.contains(&order.domain) {
        true => Ok(Issued { pem, bundle }),
        false => Err("the authority has sent a certificate for other names".to_owned().into()),
    }
}

async fn obtain(gateways: &Gateways, account: &Account, wanted: &Order) -> Result<String, Error> {
    let names = [Identifier::Dns(wanted.domain.clone())];
    let mut order = account.new_order(&NewOrder::new(&names)).await?;
    answer_challenge(gateways, &mut order, wanted).await?;
    polling::until_ready(&mut order).await?;
    let (mut params, key) = new_key(&wanted.domain)?;
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&key).map_err(other)?;
    let chain = polling::finalize(&mut order, request.der()).await?;
    let key = BASE64_STANDARD.encode(key.serialize_der());
    Ok(format!("{chain}\n-----BEGIN PRIVATE KEY-----\n{key}\n-----END PRIVATE KEY-----\n"))
}

/// The authority may remember an earlier one, and ask for none.
async fn answer_challenge(
    gateways: &Gateways,
    order: &mut instant_acme::Order,
    wanted: &Order,
) -> Result<(), Error> {
    let mut all = order.authorizations();
    let first = all.next().await.transpose()?;
    let Some(mut open) = first.filter(|it| it.status == AuthorizationStatus::Pending) else {
        return Ok(());
    };
    let offered = open.challenge(match wanted.challenge {
        ChallengeKind::Http => ChallengeType::Http01,
        ChallengeKind::TlsAlpn => ChallengeType::TlsAlpn01,
        ChallengeKind::Dns => ChallengeType::Dns01,
    });
    let mut challenge =
        offered.ok_or_else(|| other("the authority doesn't offer this kind of challenge"))?;
    let answer = answer_to(&challenge, wanted)?;
    let (mut reported, latest) = (gateways.reported.subscribe(), Instant::now() + APPLY_TIMEOUT);
    gateways.change(|it| it.set_challenge(&wanted.domain, Some(answer)));
    loop {
        let applied = gateways.routing().check_challenge(&wanted.domain);
        match applied {
            Ok(()) => return challenge.set_ready().await,
            Err(why) if Instant::now() >= latest => return Err(other(why)),
            Err(_) => _ = timeout_at(latest, reported.changed()).await,
        }
    }
}

fn answer_to(challenge: &ChallengeHandle<'_>, order: &Order) -> Result<Challenge, Error> {
    let (domain, proof) = (order.domain.clone(), challenge.key_authorization());
    if order.challenge == ChallengeKind::Http {
        let (token, key_authorization) = (challenge.token.clone(), proof.as_str().to_owned());
        return Ok(Challenge { domain, token, key_authorization, certificate: None });
    }
    // RFC 8737, 3.
    let (mut params, key) = new_key(&domain)?;
    params.custom_extensions = vec![CustomExtension::new_acme_identifier(proof.digest().as_ref())];
    let certificate = Some(Certificate {
        key: domain.clone(),
        names: vec![domain.clone()],
        chain: vec![params.self_signed(&key).map_err(other)?.der().to_vec()],
        private_key: key.serialize_der(),
    });
    Ok(Challenge { domain, certificate, ..Challenge::default() })
}

fn new_key(domain: &str) -> Result<(CertificateParams, KeyPair), Error> {
    Ok((
        CertificateParams::new([domain.to_owned()]).map_err(other)?,
        // With P-384, the default, each of the gateway's handshakes would take many times as long.
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(other)?,
    ))
}

fn other(why: impl ToString) -> Error {
    Error::Other(why.to_string().into())
}
