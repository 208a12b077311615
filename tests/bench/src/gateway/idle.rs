//! The memory of a new process with many HTTP/1.1 connections that have each had one request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::proxies::{HOST, Lab, Proxy, get};
use crate::machine;
use crate::report::{Figure, Must, Report};

pub(super) async fn run(count: u32, lab: &Lab, report: &mut Report) -> anyhow::Result<()> {
    let mut roots = RootCertStore::empty();
    roots.add(lab.certificate.chain[0].clone().into())?;
    let tls = TlsConnector::from(Arc::new(
        ClientConfig::builder_with_provider(meros_runtime::tls::provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth(),
    ));
    for (name, tls) in [("idle_plain_to_haproxy", None), ("idle_tls_to_haproxy", Some(&tls))] {
        let [own_start, own] = mebibytes(lab.meros(1).await?.0, count, tls).await?;
        let [other_start, other] = mebibytes(lab.haproxy().await?, count, tls).await?;
        report.add(Figure {
            name,
            unit: "MiB",
            runs: vec![own],
            limit: vec![other],
            must: Must::RatioAtMost(2.0),
        });
        report.note(format!(
            "{name}: before the connections {own_start:.1} MiB, and HAProxy {other_start:.1} MiB"
        ));
    }
    Ok(())
}

/// Without and with the connections.
async fn mebibytes(
    proxy: Proxy,
    count: u32,
    tls: Option<&TlsConnector>,
) -> anyhow::Result<[f64; 2]> {
    let before = machine::private_bytes(proxy.pid)?;
    let open = async |_| {
        let mut stream =
            TcpStream::connect(if tls.is_some() { proxy.https } else { proxy.http }).await?;
        stream.set_nodelay(true)?;
        match tls {
            Some(tls) => get(&mut tls.connect(HOST.try_into()?, &mut stream).await?, HOST).await?,
            None => get(&mut stream, HOST).await?,
        }
        anyhow::Ok(stream)
    };
    let _streams: Vec<_> =
        stream::iter(0..count).map(&open).buffer_unordered(16).try_collect().await?;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let after = machine::private_bytes(proxy.pid)?;
    let files = std::fs::read_dir(format!("/proc/{}/fd", proxy.pid))?.count();
    anyhow::ensure!(files > count as usize, "the proxy has closed idle connections");
    // The side that closes first keeps its ports for a minute.
    drop(proxy);
    Ok([before, after].map(|it| it as f64 / f64::from(1 << 20)))
}
