//! Clients that send endless requests are disconnected, and the master's memory stays bounded.

use std::net::SocketAddr;

use meros_test_kit::within_patience;
use rustix::process::Pid;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::cluster::Roles;

/// Sends `begin`, and then `more` repeatedly until the server closes the connection. Returns the
/// number of bytes sent and the answer.
async fn flood(master: SocketAddr, begin: &str, more: &[u8]) -> (usize, String) {
    let stream = TcpStream::connect(master).await.expect("it listens");
    let (mut read, mut write) = stream.into_split();
    let answer = tokio::spawn(async move {
        let mut answer = Vec::new();
        // The connection may end or be reset, depending on the system.
        let _ = read.read_to_end(&mut answer).await;
        String::from_utf8_lossy(&answer).into_owned()
    });
    let mut sent = 0;
    let flooding = async {
        if write.write_all(begin.as_bytes()).await.is_err() {
            return;
        }
        while write.write_all(more).await.is_ok() {
            sent += more.len();
        }
    };
    within_patience("that it is cut off", flooding).await;
    (sent, within_patience("the answer", answer).await.expect("reading doesn't panic"))
}

/// The peak memory of a process in MB.
fn peak_mb(pid: Pid) -> usize {
    let path = format!("/proc/{}/status", pid.as_raw_nonzero());
    let status = std::fs::read_to_string(path).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("it has memory");
    let kilobytes = line.trim().trim_end_matches(" kB").parse::<usize>().expect("a number");
    kilobytes >> 10
}

#[tokio::test]
async fn endless_requests_are_cut_off_with_bounded_memory() {
    let roles = Roles::start(0).await;
    let master = roles.master.api.address;
    let before = peak_mb(roles.master.process.pid());
    let post = "POST /api/v1/scheduler HTTP/1.1\r\nHost: m\r\nContent-Type: application/json\r\n";

    let (sent, answer) =
        flood(master, post, format!("X-More: {}\r\n", "a".repeat(9_000)).as_bytes()).await;
    assert!(sent < 32 << 20, "{sent} bytes of headers");
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4"), "{answer}");

    let piece = [b"10000\r\n", &[b' '; 0x10000][..], b"\r\n"].concat();
    let (sent, answer) =
        flood(master, &format!("{post}Transfer-Encoding: chunked\r\n\r\n"), &piece).await;
    assert!(sent < 128 << 20, "{sent} bytes of a body");
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 413"), "{answer}");

    // Eight concurrent requests of the largest allowed size must share a memory limit.
    let whole = format!("{post}Content-Length: {}\r\n\r\n", 60 << 20);
    let many = (0..8).map(|_| flood(master, &whole, &piece));
    let answers = futures_util::future::join_all(many).await;
    assert_eq!(answers.len(), 8);
    let after = peak_mb(roles.master.process.pid());
    assert!(after < before + 700, "{before} MB before, {after} MB after");
    assert_eq!(roles.master.api.get("/state").await["activated_slaves"], 0.0);
    roles.stop().await;
}
