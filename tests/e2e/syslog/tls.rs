//! Certificates, and settings that can't work.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use super::{FAILS, WithRsyslog};
use crate::home::Home;
use crate::process::Process;

/// Writes `NAME.pem` and `NAME.key`, for 127.0.0.1. Without an issuer it is an authority's.
fn issue(
    home: &Home,
    name: &str,
    issuer: Option<&Issuer<'_, KeyPair>>,
) -> Issuer<'static, KeyPair> {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a valid name");
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().expect("there are random bytes");
    let certificate = match issuer {
        Some(issuer) => params.signed_by(&key, issuer),
        None => {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.self_signed(&key)
        }
    };
    let certificate = certificate.expect("it is plain").der().to_vec();
    for (suffix, label, der) in
        [("pem", "CERTIFICATE", certificate), ("key", "PRIVATE KEY", key.serialize_der())]
    {
        let lines = String::from_iter(der.chunks(48).map(|it| BASE64_STANDARD.encode(it) + "\n"));
        home.write(
            &format!("{name}.{suffix}"),
            format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n"),
        );
    }
    Issuer::new(params, key)
}

#[tokio::test]
async fn output_waits_until_agent_and_receiver_trust_each_other() {
    let Some(mut cluster) = WithRsyslog::start().await else { return };
    let home = &cluster.roles.home;
    let (authority, stranger) = (issue(home, "ca", None), issue(home, "stranger", None));
    issue(home, "logs", Some(&stranger));
    issue(home, "own", Some(&stranger));
    let flags = [("authority", "ca.pem"), ("certificate", "own.pem"), ("key", "own.key")];
    let flags = flags.map(|(flag, file)| format!("--syslog-{flag}={}", home.join(file)));
    cluster.rsyslog.start_with_tls(home);
    let address = ("127.0.0.1", cluster.rsyslog.port);
    meros_test_kit::until("the receiver", async || tokio::net::TcpStream::connect(address).await)
        .await;
    cluster.start_agent("tls", &flags.each_ref().map(String::as_str)).await;
    cluster.deploy("/talker", "seq 3000; exec sleep 1000").await;
    let warning = cluster.agent().process.logs(FAILS).await;
    assert!(warning.contains("UnknownIssuer"), "{warning}");

    // Now it is the receiver that refuses.
    cluster.rsyslog.kill().await;
    issue(&cluster.roles.home, "logs", Some(&authority));
    cluster.rsyslog.start_with_tls(&cluster.roles.home);
    meros_test_kit::until("the receiver", async || tokio::net::TcpStream::connect(address).await)
        .await;
    let failures =
        cluster.agent().api.get("/metrics/snapshot").await["slave/syslog_failures"].as_f64();
    cluster.metric_is("failures", |count| Some(count - 2.0) >= failures).await;
    cluster.metric_is("messages", |count| count == 0.0).await;
    assert_eq!(cluster.rsyslog.messages(), []);

    // The agent needs no restart for a new certificate.
    issue(&cluster.roles.home, "own", Some(&authority));
    let lines = cluster.rsyslog.lines_until("/talker", "3000").await;
    assert!(lines == Vec::from_iter((1..=3_000).map(|number| number.to_string())));
    cluster.metric_is("messages", |count| count == 3_000.0).await;
    // That took several connections, and none of them failed.
    let log = cluster.agent().process.stderr();
    assert_eq!(log.matches(FAILS).count(), 1, "{log}");
    cluster.stop(&[], None).await;
}

#[tokio::test]
async fn a_bad_setting_stops_the_start_with_its_cause() {
    let home = Home::new();
    issue(&home, "a", None);
    issue(&home, "b", None);
    for (flags, cause) in [
        ("address=udp://127.0.0.1", "write tcp://HOST:PORT or tls://HOST:PORT"),
        ("address=tls://127.0.0.1:x", "'x' is not a port"),
        ("address=tcp://127.0.0.1 authority=~a.pem", "tcp:// uses no certificates"),
        ("authority=~none.pem", "No such file"),
        ("authority=a.pem", "write an absolute path"),
        ("authority=~a.key", "it has no certificate"),
        ("key=~a.pem", "it has no unencrypted private key"),
        (
            "address=tls://127.0.0.1 certificate=~a.pem",
            "--syslog-certificate: it needs --syslog-key",
        ),
        ("address=tls://127.0.0.1 certificate=~a.pem key=~b.key", "--syslog-key: it isn't the key"),
        ("facility=kern", "local0 to local7"),
        ("max-message-size=1KB", "from 2KB to 1MB"),
    ] {
        let flags =
            flags.split(' ').map(|flag| format!("--syslog-{}", flag.replace('~', &home.join(""))));
        let (flags, work_dir) = (Vec::from_iter(flags), home.join("agent"));
        let mut line =
            vec!["agent", "--master", "127.0.0.1:0", "--port", "0", "--work-dir", &work_dir];
        line.extend(flags.iter().map(String::as_str));
        let ended = Process::run(&home, &line).await;
        assert!(ended.code != Some(0) && ended.stderr.contains(cause), "{flags:?}: {ended:?}");
    }
}
