//! Connects hosts to masters, as members of the cluster or to join it, and members to other roles.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use rustix::net::sockopt;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;
use tonic::transport::{Channel, Endpoint};
use tower::util::BoxService;

use super::certificate::check_server;
use super::identity::{Identity, crypto};
use super::token::Digest;
use super::{Party, framed};

/// A connection's window holds those of so many streams, so that one that isn't read stops no other. An agent has
/// five to the leader: its link, usage, networks, volumes and CSI.
pub(crate) const SHARING_STREAMS: u32 = 6;
/// What a master may send on one stream before it is read.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;

pub type Stream = TokioIo<Either<TcpStream, Box<TlsStream<TcpStream>>>>;

/// A framed connection during its handshake.
pub type FramedStream = TlsStream<TcpStream>;

/// Connects to masters with a host's credentials.
#[derive(Debug, Clone)]
pub enum MasterConnector {
    /// Without TLS: the cluster has no certificates.
    Plaintext,
    /// To join: without a certificate, to a master whose authority has this digest.
    Joining(Digest),
    /// With the host's certificate.
    Member(Arc<Identity>),
    /// As `Member`, but with its own TLS sessions. For simulated hosts that share an identity.
    SharedIdentity(Arc<ClientConfig>),
}

/// TLS sessions for fast reconnects. Only needed by processes that simulate several hosts.
#[derive(Debug, Clone)]
pub struct Sessions(Resumption);

impl Default for Sessions {
    fn default() -> Self {
        // One session, because all masters have the same name in their certificates.
        Self(Resumption::in_memory_sessions(1))
    }
}

impl MasterConnector {
    /// Plain text if there is no identity.
    pub fn new(identity: Option<Arc<Identity>>) -> Self {
        identity.map_or(Self::Plaintext, Self::Member)
    }

    /// Uses separate TLS sessions.
    #[must_use]
    pub fn with_sessions(self, sessions: &Sessions) -> Self {
        let Self::Member(identity) = self else { return self };
        let mut config = ClientConfig::clone(&identity.client);
        config.resumption = sessions.0.clone();
        Self::SharedIdentity(Arc::new(config))
    }

    /// Does the TLS handshake on an open connection.
    ///
    /// # Errors
    /// The peer has no valid certificate of a master.
    pub async fn handshake(&self, stream: TcpStream) -> io::Result<Stream> {
        let Some(config) = self.config()? else {
            return Ok(TokioIo::new(Either::Left(stream)));
        };
        Ok(TokioIo::new(Either::Right(Box::new(connect_to_master(config, stream).await?))))
    }

    /// Opens a framed connection to the master at `address`, `host:port`. It breaks if sent data
    /// isn't acknowledged `within` this time.
    ///
    /// # Errors
    /// One line for the log.
    pub async fn connect_framed(
        &self,
        address: &str,
        within: Duration,
    ) -> Result<FramedStream, String> {
        let open = async {
            let config =
                self.config()?.ok_or_else(|| io::Error::other("there are no certificates"))?;
            let mut config = ClientConfig::clone(&config);
            config.alpn_protocols = vec![framed::PROTOCOL.to_vec()];
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            set_unacknowledged_max(&stream, within)?;
            connect_to_master(Arc::new(config), stream).await
        };
        match timeout(within, open).await {
            Ok(opened) => opened.map_err(|error| root_cause(&error)),
            Err(_) => Err(format!("no connection within {within:?}")),
        }
    }

    /// The TLS configuration, or `None` for plain text.
    fn config(&self) -> io::Result<Option<Arc<ClientConfig>>> {
        Ok(match self {
            Self::Plaintext => None,
            Self::Joining(authority) => Some(trusting(*authority)?),
            Self::Member(identity) => Some(Arc::clone(&identity.client)),
            Self::SharedIdentity(config) => Some(Arc::clone(config)),
        })
    }

    /// Connects to the gRPC port of the master at `address`, `host:port`.
    ///
    /// # Errors
    /// One line for the log.
    pub async fn connect(&self, address: &str, within: Duration) -> Result<Channel, String> {
        self.connect_with(address, within, None).await
    }

    /// The same, and the connection breaks if the master's host acknowledges nothing for
    /// `unacknowledged_max`. A master that is only busy still does.
    ///
    /// # Errors
    /// One line for the log.
    pub async fn connect_with(
        &self,
        address: &str,
        within: Duration,
        unacknowledged_max: Option<Duration>,
    ) -> Result<Channel, String> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        let endpoint = endpoint.map_err(|error| error.to_string())?;
        let connector = self.clone();
        let dial = tower::service_fn(move |to: Uri| {
            let connector = connector.clone();
            async move {
                // A URI contains IPv6 addresses in brackets.
                let host = to.host().unwrap_or_default().trim_matches(['[', ']']);
                let stream = TcpStream::connect((host, to.port_u16().unwrap_or(80))).await?;
                set_options(&stream)?;
                if let Some(time) = unacknowledged_max {
                    set_unacknowledged_max(&stream, time)?;
                }
                connector.handshake(stream).await
            }
        });
        match timeout(within, open_channel(endpoint, BoxService::new(dial))).await {
            Ok(connected) => connected.map_err(|error| root_cause(&error)),
            Err(_) => Err(format!("no connection within {within:?}")),
        }
    }
}

async fn connect_to_master(
    config: Arc<ClientConfig>,
    stream: TcpStream,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = TlsConnector::from(config).connect(Party::Master.server_name(), stream).await?;
    check_server(stream.get_ref().1, Party::Master, None).map(|()| stream)
}

/// Does the handshake with the member that has `name`: that of a role, or of one agent.
pub(crate) async fn connect_to_role(
    identity: &Identity,
    name: &str,
    stream: TcpStream,
) -> io::Result<TlsStream<TcpStream>> {
    let role = Party::ALL.into_iter().find(|party| party.subject() == name);
    let server = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    let config =
        if role == Some(Party::Master) { &identity.master_client } else { &identity.role_client };
    let stream = TlsConnector::from(Arc::clone(config)).connect(server, stream).await?;
    let agent = role.is_none().then_some(name);
    check_server(stream.get_ref().1, role.unwrap_or(Party::Agent), agent).map(|()| stream)
}

/// Sets the options of a connection to another member.
///
/// A host that has restarted resets its old connections only when a packet arrives, so the kernel
/// sends one every few seconds. It gives a silent host up later than the streams' own timeouts do.
///
/// # Errors
/// The kernel refused an option.
pub fn set_options(stream: &TcpStream) -> io::Result<()> {
    const PROBE_INTERVAL: Duration = Duration::from_secs(3);
    const PROBES_MAX: u32 = 127;
    stream.set_nodelay(true)?;
    sockopt::set_tcp_keepidle(stream, PROBE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(stream, PROBE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(stream, PROBES_MAX)?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

fn set_unacknowledged_max(stream: &TcpStream, time: Duration) -> io::Result<()> {
    let millis = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
    Ok(sockopt::set_tcp_user_timeout(stream, millis)?)
}

/// Opens a gRPC channel. Boxed and not generic, so that the HTTP/2 client is compiled once.
pub fn open_channel(
    endpoint: Endpoint,
    dial: BoxService<Uri, Stream, io::Error>,
) -> BoxFuture<'static, Result<Channel, tonic::transport::Error>> {
    let endpoint = endpoint
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(STREAM_WINDOW_BYTES * SHARING_STREAMS);
    Box::pin(async move { endpoint.connect_with_connector(dial).await })
}

/// The innermost cause of an error, in one line. The outer errors of tonic and hyper contain no
/// details.
pub fn root_cause(error: &dyn Error) -> String {
    let mut root = error;
    while let Some(source) = root.source() {
        root = source;
    }
    root.to_string()
}

/// Whether a [handshake](MasterConnector::handshake) has failed because the peer's certificate isn't valid at this
/// host's time.
pub fn is_untimely(error: &io::Error) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    matches!(
        error.get_ref().and_then(|cause| cause.downcast_ref()),
        Some(rustls::Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }
        ))
    )
}

fn trusting(authority: Digest) -> io::Result<Arc<ClientConfig>> {
    let mut config = ClientConfig::builder_with_provider(crypto())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(TrustedDigest(authority)))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

/// Trusts the authority whose certificate has this digest.
#[derive(Debug)]
struct TrustedDigest(Digest);

impl ServerCertVerifier for TrustedDigest {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let authority = intermediates.iter().find(|certificate| Digest::of(certificate) == self.0);
        let authority = authority.ok_or(CertificateError::UnknownIssuer)?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), crypto());
        let verifier =
            verifier.build().map_err(|error| rustls::Error::General(error.to_string()))?;
        // The intermediates may include a cross-signed certificate that leads to a newer authority.
        verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = crypto().signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signature, &algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = crypto().signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signature, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        crypto().signature_verification_algorithms.supported_schemes()
    }
}
