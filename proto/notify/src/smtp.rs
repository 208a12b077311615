//! Connects to a mail server, and trusts the same certificates as all other clients.

use std::error::Error;
use std::net::{IpAddr, SocketAddr};

use lettre::transport::smtp;
use lettre::transport::smtp::client::{AsyncSmtpConnection, CertificateStore, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use meros_runtime::tls::public::Trust;

/// When a connection is encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encryption {
    Never,
    FromTheStart,
    StartTls,
}

#[derive(Debug)]
pub(crate) enum Failure {
    Smtp(smtp::Error),
    Certificate(rustls::Error),
}

/// lettre takes no verifier, so the certificates are checked after the handshake, which has proved that the server
/// holds their key. Until then only this host's name is sent.
pub(crate) async fn connect(
    (host, addresses): (&str, &[SocketAddr]),
    own_name: &str,
    encryption: Encryption,
    trust: impl FnOnce() -> &'static Trust,
) -> Result<AsyncSmtpConnection, Failure> {
    let hello = match own_name.parse() {
        Ok(IpAddr::V4(address)) => ClientId::Ipv4(address),
        Ok(IpAddr::V6(address)) => ClientId::Ipv6(address),
        Err(_) => ClientId::Domain(own_name.to_owned()),
    };
    let tls = || {
        let builder = TlsParameters::builder(host.into()).certificate_store(CertificateStore::None);
        builder
            .dangerous_accept_invalid_certs(true)
            .dangerous_accept_invalid_hostnames(true)
            .build()
    };
    let at_once = (encryption == Encryption::FromTheStart).then(tls).transpose()?;
    let mut connection =
        AsyncSmtpConnection::connect_tokio1(addresses, None, &hello, at_once, None).await?;
    if encryption == Encryption::StartTls {
        connection.starttls(tls()?, &hello).await?;
    }
    if encryption != Encryption::Never {
        trust().check(host, connection.certificate_chain()?).map_err(Failure::Certificate)?;
    }
    Ok(connection)
}

impl Failure {
    /// The code of the server's reply.
    pub(crate) fn status(&self) -> Option<u16> {
        let Self::Smtp(error) = self else { return None };
        error.status().map(u16::from)
    }

    pub(crate) fn is_permanent(&self) -> bool {
        matches!(self, Self::Smtp(error) if error.is_permanent() || error.is_client())
    }

    pub(crate) fn cause(&self) -> &dyn Error {
        match self {
            Self::Smtp(error) => error,
            Self::Certificate(error) => error,
        }
    }
}

impl From<smtp::Error> for Failure {
    fn from(error: smtp::Error) -> Self {
        Self::Smtp(error)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read, Write};
    use std::net::TcpListener;
    use std::sync::Arc;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use rustls::{ServerConfig, ServerConnection, StreamOwned};

    use super::*;

    /// Answers the next line.
    fn reply(stream: &mut (impl Read + Write), text: &str) -> io::Result<()> {
        let mut byte = [0];
        while byte != *b"\n" {
            stream.read_exact(&mut byte)?;
        }
        stream.write_all(text.as_bytes())
    }

    fn greet(listener: &TcpListener, tls: ServerConnection, is_late: bool) -> io::Result<()> {
        let (mut plain, _) = listener.accept()?;
        if is_late {
            plain.write_all(b"220 mail\r\n")?;
            reply(&mut plain, "250-mail\r\n250 STARTTLS\r\n")?;
            reply(&mut plain, "220 go on\r\n")?;
        }
        let mut encrypted = StreamOwned::new(tls, plain);
        encrypted.write_all(if is_late { b"" } else { b"220 mail\r\n" })?;
        reply(&mut encrypted, "250 mail\r\n")?;
        encrypted.read_to_end(&mut Vec::new()).map(drop)
    }

    #[tokio::test]
    async fn a_self_signed_certificate_is_accepted_only_if_it_is_trusted_and_has_the_name() {
        let key = KeyPair::generate().expect("a key");
        let mut parameters = CertificateParams::new(["mail.test".to_owned()]).expect("a name");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = parameters.self_signed(&key).expect("a certificate").der().clone();
        let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
        let server = ServerConfig::builder_with_provider(meros_runtime::tls::provider().into())
            .with_safe_default_protocol_versions()
            .expect("it has suites for both versions")
            .with_no_client_auth();
        let server =
            Arc::new(server.with_single_cert(vec![certificate.clone()], key).expect("its key"));
        let [own, others] =
            [vec![certificate], Vec::new()].map(|it| &*Box::leak(Box::new(Trust::of_host(it))));
        for encryption in [Encryption::FromTheStart, Encryption::StartTls] {
            for (host, trust, expected) in [
                ("mail.test", own, "connected"),
                ("other.test", own, "not valid for name"),
                ("mail.test", others, "UnknownIssuer"),
            ] {
                let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
                let address = listener.local_addr().expect("an address");
                let tls =
                    ServerConnection::new(Arc::clone(&server)).expect("a valid configuration");
                std::thread::spawn(move || {
                    greet(&listener, tls, encryption == Encryption::StartTls)
                });
                let result = connect((host, &[address]), "own", encryption, || trust).await;
                let result =
                    result.map_or_else(|it| it.cause().to_string(), |_| "connected".into());
                assert!(result.contains(expected), "{encryption:?} {host}: {result}");
            }
        }
    }
}
