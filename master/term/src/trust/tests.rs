//! Connections of members, new hosts and strangers to a master's port.

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use meros_master_core::TrustOrder;
use meros_master_core::registry::{FormerAuthority, Trust};
use meros_proto::time::Timestamp;
use meros_runtime::client::role::{self, Peer, RoleClient, RoleError};
use meros_runtime::server::{self, Connection};
use meros_runtime::tls::Party;
use meros_runtime::tls::accept::Security;
use meros_runtime::tls::connect::MasterConnector;
use meros_runtime::tls::framed::{self, FrameReader, FrameWriter, FramedConnection};
use meros_runtime::tls::identity::{Identities, Identity, IdentityError, Key};
use meros_runtime::tls::token::Digest;
use rustls::HandshakeKind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

use super::authority::{certify, create_authority, replacement};
use super::renewal::{CertificateRenewer, identity_authority};
use super::tokens;

fn member(trust: &Trust, party: Party) -> Identity {
    member_named(trust, party, &[])
}

fn member_named(trust: &Trust, party: Party, names: &[String]) -> Identity {
    let key = Key::new();
    let issued = certify(trust, party, &key.public(), names).expect("a valid key");
    Identity::new(key, issued.certificate, identity_authority(trust), issued.until)
        .expect("they fit")
}

/// A master's identity in the cluster that all tests share.
pub(crate) fn master() -> Identities {
    static TRUST: LazyLock<Trust> = LazyLock::new(create_authority);
    watch::Sender::new(Some(Arc::new(member(&TRUST, Party::Master)))).subscribe()
}

/// A server that answers each request with the client's role according to its certificate.
async fn port(identity: Identity, tls_only: bool) -> (String, CancellationToken) {
    let identities = watch::Sender::new(Some(Arc::new(identity))).subscribe();
    port_with(Security::new(identities, tls_only)).await
}

async fn port_with(security: Security) -> (String, CancellationToken) {
    let any = ([127, 0, 0, 1], 0).into();
    let (listener, bound) = server::listen(any).await.expect("a free port");
    let service = tower::service_fn(|request: http::Request<Incoming>| async move {
        let party = request.extensions().get::<Connection>().expect("it is put there").party;
        Ok::<_, Infallible>(http::Response::new(Full::new(Bytes::from(format!("{party:?}")))))
    });
    let shutdown = CancellationToken::new();
    tokio::spawn(server::serve(
        listener,
        service,
        Default::default(),
        Some(security),
        shutdown.clone(),
    ));
    (bound.address.to_string(), shutdown)
}

/// The server's answer, or why the connection failed.
async fn ask(address: &str, connector: &MasterConnector) -> Result<String, String> {
    let stream = TcpStream::connect(address).await.expect("it listens");
    let stream = connector.handshake(stream).await.map_err(|error| error.to_string())?;
    let mut stream = stream.into_inner();
    let request = "GET / HTTP/1.0\r\n\r\n";
    stream.write_all(request.as_bytes()).await.map_err(|error| error.to_string())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.map_err(|error| error.to_string())?;
    answer.rsplit("\r\n").next().map(str::to_owned).ok_or(answer)
}

#[tokio::test]
async fn a_port_identifies_members_by_their_certificates() {
    let (trust, other) = (create_authority(), create_authority());
    let (at, done) = port(member(&trust, Party::Master), false).await;
    let as_member = |trust, party| MasterConnector::Member(Arc::new(member(trust, party)));
    let authority = tokens(&trust, None)[0].authority;
    for (connector, expected) in [
        (as_member(&trust, Party::Master), "Some(Master)"),
        (as_member(&trust, Party::Agent), "Some(Agent)"),
        (MasterConnector::Joining(authority), "None"),
        (MasterConnector::Plaintext, "None"),
    ] {
        assert_eq!(ask(&at, &connector).await.as_deref(), Ok(expected), "{connector:?}");
    }
    for stranger in
        [as_member(&other, Party::Master), MasterConnector::Joining(Digest::of(&other.certificate))]
    {
        ask(&at, &stranger).await.expect_err("another cluster's");
    }
    // An agent's certificate doesn't work for a master.
    let (trap, trapped) = port(member(&trust, Party::Agent), false).await;
    for connector in [as_member(&trust, Party::Agent), MasterConnector::Joining(authority)] {
        ask(&trap, &connector).await.expect_err("it is no master");
    }
    done.cancel();
    trapped.cancel();
}

#[tokio::test]
async fn a_session_with_one_master_resumes_at_another() {
    let trust = create_authority();
    let master = || {
        let master = member(&trust, Party::Master);
        master.share_sessions(&trust.key.0);
        master
    };
    let ((first, done), (second, over)) =
        (port(master(), false).await, port(master(), false).await);
    let agent = MasterConnector::Member(Arc::new(member(&trust, Party::Agent)));
    for at in [&first, &second] {
        assert_eq!(ask(at, &agent).await.as_deref(), Ok("Some(Agent)"));
    }
    for at in [&second, &first] {
        let stream = TcpStream::connect(at).await.expect("it listens");
        let stream = agent.handshake(stream).await.expect("it is a member").into_inner();
        let Either::Right(stream) = stream else { panic!("it speaks TLS") };
        assert_eq!(stream.get_ref().1.handshake_kind(), Some(HandshakeKind::Resumed));
    }
    done.cancel();
    over.cancel();
}

#[tokio::test]
async fn a_tls_only_port_rejects_plain_text() {
    let trust = create_authority();
    let (at, done) = port(member(&trust, Party::Master), true).await;
    let answer = ask(&at, &MasterConnector::Plaintext).await;
    assert_eq!(answer.as_deref(), Ok("This port speaks TLS only: ask with https://"));
    let joining = MasterConnector::Joining(tokens(&trust, None)[0].authority);
    assert_eq!(ask(&at, &joining).await.as_deref(), Ok("None"));
    done.cancel();
}

#[test]
fn an_identity_file_is_private_and_a_damaged_one_is_rejected() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("identity.pem");
    assert!(Identity::load(&path).expect("no file is no error").is_none());
    let trust = create_authority();
    let identity = member(&trust, Party::Agent);
    identity.save(&path).expect("room on the disk");
    let mode = std::fs::metadata(&path).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let read = Identity::load(&path).expect("it was just written").expect("it is there");
    assert_eq!((read.authority(), read.until()), (identity.authority(), identity.until()));
    assert_eq!(read.authorities().collect::<Vec<_>>(), [identity.digest()]);
    assert!(read.until() > Duration::from_secs(80 * 24 * 3_600));
    let text = std::fs::read_to_string(&path).expect("it is text");
    std::fs::write(&path, &text[..text.len() / 2]).expect("it is ours");
    assert!(matches!(Identity::load(&path), Err(IdentityError::NotAnIdentity(_))));
}

#[test]
fn certificates_require_a_valid_key_and_valid_host_names() {
    let trust = create_authority();
    let point = Key::new().public();
    let names = ["10.0.0.1".to_owned(), "host.example".to_owned()];
    certify(&trust, Party::Master, &point, &names).expect("they are names");
    certify(&trust, Party::Master, &point[1..], &names).err().expect("no point");
    certify(&trust, Party::Master, &point, &["ö".to_owned()]).err().expect("no name");
}

/// The registry's trust after the authority was replaced. The previous one remains valid for
/// `good_for`.
fn renewed(trust: &Trust, good_for: Duration) -> Trust {
    let order = replacement(trust).expect("a valid key");
    let TrustOrder::Renew { certificate, key, bridge, .. } = order else { panic!("{order:?}") };
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("it is later");
    let until = Timestamp::default() + now + good_for;
    let former = Some(FormerAuthority {
        certificate: trust.certificate.clone(),
        bridge,
        until,
        theft: None,
    });
    Trust { certificate, key, secrets: trust.secrets.clone(), former }
}

#[tokio::test]
async fn members_of_the_former_and_the_new_authority_trust_each_other_until_the_former_expires() {
    let before = create_authority();
    let after = renewed(&before, Duration::from_secs(60));
    let long_after = Trust { former: None, ..after.clone() };
    let as_agent = |trust| MasterConnector::Member(Arc::new(member(trust, Party::Agent)));
    let joining = |trust: &Trust| MasterConnector::Joining(tokens(trust, None)[1].authority);
    let (known, nobody) = (Some("Some(Agent)"), Some("None"));
    for (master, connector, expected) in [
        (&after, as_agent(&before), known),
        (&after, as_agent(&after), known),
        (&after, joining(&before), nobody),
        (&after, joining(&after), nobody),
        // A member that hasn't heard of the new authority yet.
        (&before, as_agent(&after), known),
        (&long_after, as_agent(&before), None),
        (&long_after, joining(&before), None),
        (&long_after, as_agent(&long_after), known),
    ] {
        let (at, done) = port(member(master, Party::Master), false).await;
        let answer = ask(&at, &connector).await;
        assert_eq!(answer.as_deref().ok(), expected, "{connector:?}: {answer:?}");
        done.cancel();
    }
}

#[tokio::test]
async fn a_master_renews_its_certificate_when_the_authority_changes_and_when_the_former_expires() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("identity.pem");
    let first = create_authority();
    let (registry, trust) = watch::channel(Some(Arc::new(first.clone())));
    let renewer = CertificateRenewer::open(path.clone(), Vec::new()).expect("no file is no error");
    let mut identities = renewer.identities();
    let renewing = tokio::spawn(renewer.run(trust));
    let mut next = async || {
        identities.changed().await.expect("it is kept");
        identities.borrow_and_update().clone().expect("it has one")
    };
    assert_eq!(next().await.digest(), Digest::of(&first.certificate));
    let second = renewed(&first, Duration::from_secs(2));
    registry.send_replace(Some(Arc::new(second.clone())));
    let identity = next().await;
    assert_eq!(identity.authority().former.as_deref(), Some(&first.certificate[..]));
    let identity = next().await;
    assert_eq!(
        (identity.digest(), &identity.authority().former),
        (Digest::of(&second.certificate), &None)
    );
    let read = Identity::load(&path).expect("it was written").expect("it is there");
    assert_eq!(
        read.authorities().collect::<Vec<_>>(),
        [&second, &first].map(|it| Digest::of(&it.certificate))
    );
    renewing.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_framed_connection_delivers_all_frames_and_reports_its_end() {
    const SOON: Duration = Duration::from_secs(20);
    let (security, mut accepted) = Security::new(master(), true).with_framed();
    let (at, done) = port_with(security).await;
    let connector = MasterConnector::new(master().borrow().clone());
    let mut opened = connector.connect_framed(&at, SOON).await.expect("it is opened");
    let FramedConnection { party, mut stream, .. } = accepted.recv().await.expect("it comes");
    assert_eq!(party, Some(Party::Master));
    framed::write_frame(&mut opened, b"hello").await.expect("it is open");
    assert_eq!(framed::read_frame(&mut stream).await.expect("it is open"), b"hello");
    framed::write_frame(&mut stream, b"welcome").await.expect("it is open");
    assert_eq!(framed::read_frame(&mut opened).await.expect("it is open"), b"welcome");

    let (mut writer, ended) = FrameWriter::new(opened).expect("there is room");
    let mut reader = FrameReader::new(*stream).expect("there is room");
    // More than the system buffers while nobody reads. The last piece is empty, which is valid,
    // too.
    let frames: Vec<Vec<u8>> = (1..=40).rev().map(|n| vec![n; usize::from(n - 1) << 16]).collect();
    for frame in &frames {
        writer.write(frame).expect("there is room");
    }
    let count = frames.len();
    let receiving = tokio::task::spawn_blocking(move || {
        let received: Vec<_> = (0..count).map(|_| reader.read().expect("it is open")).collect();
        (received, reader)
    });
    while !receiving.is_finished() {
        writer.flush().expect("it is open");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let (received, reader) = receiving.await.expect("no panic");
    assert!(received == frames, "{} pieces, not as they were said", received.len());
    drop(reader);
    tokio::time::timeout(SOON, ended.wait()).await.expect("the end is reported");
    done.cancel();
}

/// Release 0.2.0 signed such names.
#[tokio::test]
async fn a_role_in_another_spelling_among_an_agents_names_counts_for_nothing() {
    let trust = create_authority();
    let names = ["other.holder.MEROS", "c-S1.agent.MEROS", "master.MEROS"].map(str::to_owned);
    let agent = member_named(&trust, Party::Agent, &names);
    assert_ne!(agent.certificate().holder(), "other");
    assert_eq!(agent.certificate().agent_name(), None);
    let (at, done) = port(member(&trust, Party::Master), false).await;
    let connector = MasterConnector::Member(Arc::new(agent.clone()));
    assert_eq!(ask(&at, &connector).await.as_deref(), Ok("Some(Agent)"));
    let (trap, trapped) = port(agent, false).await;
    ask(&trap, &connector).await.expect_err("it is no master");
    done.cancel();
    trapped.cancel();
}

#[test]
fn a_signature_proves_the_role_of_its_signer_also_across_a_renewal_of_the_authority() {
    let before = create_authority();
    let (after, foreign) = (renewed(&before, Duration::from_secs(60)), create_authority());
    let verifier = member(&before, Party::Agent);
    let verify = |purpose, message: &[u8], blob: &[u8]| {
        verifier.verify(Party::Master, purpose, message, blob).is_ok()
    };
    for (trust, party, is_valid) in [
        (&before, Party::Master, true),
        (&after, Party::Master, true),
        (&before, Party::Marathon, false),
        (&foreign, Party::Master, false),
    ] {
        let blob = member(trust, party).sign("test", b"message");
        assert_eq!(verify("test", b"message", &blob), is_valid, "{party:?}");
        assert!(!verify("other", b"message", &blob) && !verify("test", b"other", &blob));
        assert!((0..blob.len()).all(|cut| !verify("test", b"message", &blob[..cut])));
    }
}

#[tokio::test]
async fn a_role_client_keeps_its_connection_and_tells_plain_text_from_a_wrong_certificate() {
    let trust = create_authority();
    let client = RoleClient::new(watch::channel(Some(Arc::new(member(&trust, Party::Master)))).1);
    let ask = async |party, at: &str| {
        let request = http::Request::new(role::whole(""));
        let answer = client.send(&Peer::Role(party), at, request).await?;
        Ok(http_body_util::BodyExt::collect(answer.into_body())
            .await
            .expect("it is whole")
            .to_bytes())
    };
    let identities = watch::Sender::new(Some(Arc::new(member(&trust, Party::Batch))));
    let (at, done) = port_with(Security::new(identities.subscribe(), true)).await;
    assert_eq!(ask(Party::Batch, &at).await.expect("it is that role"), "Some(Master)");
    assert!(matches!(ask(Party::Marathon, &at).await, Err(RoleError::WrongPeer(_))));
    // New connections get no TLS from now on.
    identities.send_replace(None);
    assert!(matches!(ask(Party::Marathon, &at).await, Err(RoleError::NoTls(_))));
    assert_eq!(ask(Party::Batch, &at).await.expect("its connection is open"), "Some(Master)");
    done.cancel();
}

#[test]
fn a_signature_proves_an_earlier_certificate_only_of_this_cluster_and_role() {
    let (trust, other) = (create_authority(), create_authority());
    let (agent, authority) = (member(&trust, Party::Agent), identity_authority(&trust));
    let proof = agent.sign("proof", b"key");
    let holder = |party, key: &[u8], proof: &[u8]| {
        authority
            .verify_at_any_time(party, "proof", key, proof)
            .ok()
            .map(|it| it.holder().to_owned())
    };
    assert_eq!(holder(Party::Agent, b"key", &proof).as_deref(), Some(agent.certificate().holder()));
    assert_eq!(holder(Party::Marathon, b"key", &proof), None);
    assert_eq!(holder(Party::Agent, b"another key", &proof), None);
    assert_eq!(
        holder(Party::Agent, b"key", &member(&other, Party::Agent).sign("proof", b"key")),
        None
    );
    assert_eq!(holder(Party::Agent, b"key", &[]), None);
}
