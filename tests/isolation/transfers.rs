//! `meros cp` and `meros port-forward`.

use std::net::TcpListener;

use meros_test_kit::{until, within_patience};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::access::in_image;
use crate::host::{Host, RANGE, assert_contains, shell, with};
use crate::image::{Image, Layer};
use crate::marathon::{deploy, deployed, sleeper};
use crate::process::Process;

/// Port 81 serves a page on loopback only, and 82 counts its input until that ends.
const SERVERS: &str =
    "echo page > /tmp/index.html; httpd -p 127.0.0.1:81 -h /tmp; exec nc -ll -p 82 -e wc -c";

fn servers() -> Value {
    with(in_image("/web", SERVERS), "networks", json!([{"mode": "container/bridge"}]))
}

/// Sends a request, closes that direction, and returns the answer.
async fn exchange(port: u16, request: &[u8]) -> std::io::Result<String> {
    let (mut stream, mut answer) = (TcpStream::connect(("127.0.0.1", port)).await?, String::new());
    stream.write_all(request).await?;
    stream.shutdown().await?;
    within_patience("the answer", stream.read_to_string(&mut answer)).await.map(|_| answer)
}

async fn answers(port: u16, request: &[u8], end: &str) {
    until(&format!("{end:?} from port {port}"), async || match exchange(port, request).await {
        Ok(answer) if answer.ends_with(end) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

async fn forward(host: &Host, arguments: &[&str]) -> Process {
    let mut forwarder = Process::start(&host.home, &[&["port-forward"], arguments].concat());
    forwarder.says("Forwarding from 127.0.0.1:").await;
    forwarder
}

async fn stop(mut forwarder: Process) {
    forwarder.signal(Signal::TERM);
    forwarder.ended().await;
}

async fn check_image(host: Option<Host>) {
    let Some(mut host) = host else { return };
    let marathon = host.framework("marathon").await;
    let secret = host.home.write("secret", "of-the-host");
    let files = Layer::default().private_directory("data", 1000).file("data/db", "rows");
    Image::busybox().layer(files.symlink("out", &secret)).save(&host.home, "busybox");
    deploy(&marathon, &servers()).await;
    let script = "mkdir -p in/sub; head -c 700000 /dev/urandom > in/sub/big; chmod 640 in/sub/big; ln -s sub/big in/link; \
         chown 1000:1000 in/sub/big; meros cp in web:/data/new && meros exec web -- stat -c '%u %a' /data/new/sub/big; \
         meros cp web:data back && diff -r --no-dereference in back/new && cat back/db; echo; \
         meros cp -L web:/out . 2>&1; tar cz -C in link | meros cp - web:/etc && meros cp web:/etc/link - | tar t; \
         meros cp -a in/sub/big web:/owned && meros exec web -- stat -c %u /owned";
    assert_eq!(
        host.cli(script).await,
        "0 640 rows error: in web: /out: No such file or directory link 1000 0"
    );

    let forwarder = forward(&host, &["web", "8081:81", "82"]).await;
    answers(8081, b"GET / HTTP/1.0\r\n\r\n", "page\n").await;
    answers(82, &vec![b'x'; 1_000_000], "1000000\n").await;
    // The image is left without any program.
    let script = "meros exec web -- rm -r /bin; meros cp secret web:/ && meros cp web:/secret - | tar xO; echo";
    assert_eq!(host.cli(script).await, "of-the-host 0");
    stop(forwarder).await;
    host.stop().await;
}

#[tokio::test]
async fn files_and_ports_of_an_image_are_reached() {
    check_image(Host::start(&[]).await).await;
}

#[tokio::test]
async fn they_are_reached_in_a_remapped_user_namespace() {
    check_image(Host::start(&["--userns-remap=200000"]).await).await;
}

#[tokio::test]
async fn they_are_reached_without_root() {
    check_image(Host::start_rootless_with(RANGE, &[]).await).await;
}

#[tokio::test]
async fn a_copy_has_no_more_rights_than_the_task() {
    let Some(mut host) = Host::start(&["--userns-remap=200000"]).await else { return };
    let marathon = host.framework("marathon").await;
    let shared = host.home.join("shared");
    shell(&format!("mkdir {shared}; echo root > {shared}/secret; chmod 600 {shared}/secret"));
    let mut image = in_image("/image", "exec sleep 600");
    image["container"]["volumes"] =
        json!([{"hostPath": shared, "containerPath": "/shared", "mode": "RW"}]);
    deploy(&marathon, &image).await;
    deploy(&marathon, &with(sleeper("/plain", 1), "user", "nobody".into())).await;
    host.home.write("note", "hello");
    for (script, expected) in [
        ("meros cp note plain:. && meros exec plain -- stat -c %U note", "nobody 0"),
        ("meros cp plain:note copy && cat copy; echo", "hello 0"),
        (&format!("meros cp plain:{shared}/secret ."), "secret: Permission denied 1"),
        (&format!("meros cp note plain:{shared}"), "note: Permission denied 1"),
        ("meros cp -a note plain:.", "note: Operation not permitted 1"),
        ("meros cp plain:/proc/self/status .", "can't be copied 1"),
        ("meros cp image:/shared/secret .", "secret: Permission denied 1"),
        ("meros cp note image:/shared", "note: Permission denied 1"),
        ("meros cp note image:/etc/hosts", "mounted, and can't be replaced 1"),
        ("meros exec image -- grep -c ' /etc/hosts ' /proc/mounts", "1 0"),
        ("meros cp missing image:/", "error: missing: No such file or directory 1"),
        ("echo text | meros cp - image:/", "the archive is incomplete 1"),
    ] {
        let printed = host.cli(script).await;
        assert!(printed.ends_with(expected), "{script}: {printed}");
    }
    assert_eq!(shell(&format!("ls -A {shared}")), "secret");
    host.stop().await;
}

#[tokio::test]
async fn on_the_hosts_network_only_the_tasks_own_ports_are_forwarded() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    let stranger = TcpListener::bind("127.0.0.1:83").expect("the network is the test's");
    deploy(
        &marathon,
        &with(sleeper("/plain", 1), "cmd", "busybox nc -ll -p 82 -e wc -c; true".into()),
    )
    .await;
    let mut forwarder = forward(&host, &["plain", "8082:82", "8083:83", "8084:84"]).await;
    answers(8082, b"abc", "3\n").await;
    for (port, why) in
        [(8083, "port 83 belongs to another program"), (8084, "nothing listens on port 84")]
    {
        assert!(exchange(port, b"abc").await.is_err());
        forwarder.logs(why).await;
    }
    stranger.set_nonblocking(true).expect("a socket");
    stranger.accept().expect_err("nothing has connected");
    assert_contains(&host.cli("meros port-forward plain 8082:82").await, "listen on port 8082");

    // The next instance takes over. It writes without end, so only backpressure keeps that from filling the memory.
    let app = json!({
        "cmd": "exec busybox nc -ll -p 82 -e yes",
        "upgradeStrategy": {"minimumHealthCapacity": 0, "maximumOverCapacity": 0},
    });
    deployed(&marathon, &marathon.put("/v2/apps/plain", &app).await).await;
    let stream = until("the next instance", async || {
        let mut stream = TcpStream::connect("127.0.0.1:8082").await?;
        stream.read_u8().await.map(|_| stream)
    })
    .await;
    forwarder.logs("plain now means plain.").await;
    let writer = shell(
        "for it in $(pidof yes); do [ /proc/$it/ns/net -ef /proc/$$/ns/net ] && echo $it; done; true",
    );
    let written = || shell(&format!("grep wchar /proc/{writer}/io"));
    until("the task to wait for its reader", async || {
        let before = written();
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        if written() == before { Ok(()) } else { Err(before) }
    })
    .await;
    drop(stream);
    stop(forwarder).await;
    host.stop().await;
}
