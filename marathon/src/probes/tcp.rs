//! Whether a task takes connections.

use std::time::Duration;

use meros_marathon_core::health::ProbeOutcome;
use tokio::net::TcpStream;

/// A proxy in front of a container accepts each connection, and closes it within this time if nothing listens there.
const CLOSE_LIMIT: Duration = Duration::from_millis(200);

/// Runs a TCP health check: healthy when `host` accepts a connection on `port` in time.
pub(super) async fn check(host: &str, port: u16, within: Duration) -> ProbeOutcome {
    match tokio::time::timeout(within, TcpStream::connect((host, port))).await {
        Ok(Ok(_)) => ProbeOutcome::Healthy,
        Ok(Err(error)) => ProbeOutcome::Unhealthy { cause: format!("connect: {error}") },
        Err(_) => ProbeOutcome::Unhealthy { cause: super::http::late(within) },
    }
}

/// Healthy when `host` accepts a connection on `port` in time, and then greets or keeps it open.
pub(super) async fn listens(host: &str, port: u16, within: Duration) -> ProbeOutcome {
    let cause = match tokio::time::timeout(within, TcpStream::connect((host, port))).await {
        Ok(Ok(stream)) => match tokio::time::timeout(CLOSE_LIMIT, stream.peek(&mut [0])).await {
            Ok(Ok(0) | Err(_)) => "the connection was closed at once".to_owned(),
            _ => return ProbeOutcome::Healthy,
        },
        Ok(Err(error)) => format!("connect: {error}"),
        Err(_) => super::http::late(within),
    };
    ProbeOutcome::Unhealthy { cause }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_task_that_takes_connections_is_healthy_and_one_that_refuses_them_is_not() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port is free");
        let port = listener.local_addr().expect("it is bound").port();
        assert_eq!(check("127.0.0.1", port, Duration::from_secs(5)).await, ProbeOutcome::Healthy);
        drop(listener);
        let refused = check("127.0.0.1", port, Duration::from_secs(5)).await;
        let ProbeOutcome::Unhealthy { cause } = refused else { panic!("{refused:?}") };
        assert!(cause.to_lowercase().contains("refused"), "{cause}");
    }

    #[tokio::test]
    async fn a_proxy_that_closes_each_connection_is_no_listener() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port is free");
        let port = listener.local_addr().expect("it is bound").port();
        let probe = || listens("127.0.0.1", port, Duration::from_secs(5));
        let (closed, ()) = tokio::join!(probe(), async { drop(listener.accept().await) });
        assert!(matches!(closed, ProbeOutcome::Unhealthy { .. }), "{closed:?}");
        assert_eq!(probe().await, ProbeOutcome::Healthy);
    }

    #[tokio::test]
    async fn a_host_that_has_no_address_is_unhealthy() {
        let unknown = check("no host", 80, Duration::from_secs(5)).await;
        assert!(matches!(unknown, ProbeOutcome::Unhealthy { .. }), "{unknown:?}");
    }
}
