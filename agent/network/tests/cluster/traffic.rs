//! Echo servers, and clients that find out what reaches them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use meros_test_kit::PATIENCE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, UdpSocket};
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::namespace::Namespace;

type Task = AbortOnDropHandle<()>;

const RESEND: Duration = Duration::from_millis(100);

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());
static NEXT_TOKEN: AtomicU64 = AtomicU64::new(1);
/// The tokens that a server has received, and from where.
static ARRIVED: Mutex<BTreeMap<u64, IpAddr>> = Mutex::new(BTreeMap::new());

/// Echoes TCP and UDP until it is dropped.
pub(crate) struct Server {
    _tasks: [Task; 2],
}

/// Sends its token, again and again, through one connection.
pub(crate) struct Client {
    pub(crate) name: String,
    token: Arc<AtomicU64>,
    echoed: Arc<AtomicU64>,
    _task: Task,
}

impl Server {
    pub(crate) fn new(namespace: &Namespace, address: impl Into<SocketAddr>) -> Self {
        let (address, runtime) = (address.into(), &*RUNTIME);
        let bind = async { (TcpListener::bind(address).await, UdpSocket::bind(address).await) };
        let (tcp, udp) = namespace.enter(|| runtime.block_on(bind));
        let (tcp, udp) = (tcp.unwrap(), udp.unwrap());
        let streams = spawn(async move {
            let mut connections = Vec::new();
            while let Ok((mut stream, client)) = tcp.accept().await {
                connections.push(spawn(async move {
                    while let Ok(token) = stream.read_u64().await {
                        ARRIVED.lock().unwrap().insert(token, client.ip());
                        let _ = stream.write_u64(token).await;
                    }
                }));
            }
        });
        let datagrams = spawn(async move {
            let mut token = [0; 8];
            while let Ok((_, client)) = udp.recv_from(&mut token).await {
                ARRIVED.lock().unwrap().insert(u64::from_be_bytes(token), client.ip());
                let _ = udp.send_to(&token, client).await;
            }
        });
        Self { _tasks: [streams, datagrams] }
    }
}

impl Client {
    pub(crate) fn new(namespace: &Namespace, to: impl Into<SocketAddr>, is_udp: bool) -> Self {
        Self::from(namespace, Ipv4Addr::UNSPECIFIED, to, is_udp)
    }

    pub(crate) fn from(
        namespace: &Namespace,
        source: Ipv4Addr,
        to: impl Into<SocketAddr>,
        is_udp: bool,
    ) -> Self {
        let (to, source, runtime) = (to.into(), SocketAddr::from((source, 0)), &*RUNTIME);
        let (token, echoed) = (Arc::new(AtomicU64::new(next_token())), Arc::<AtomicU64>::default());
        let (current, answer) = (Arc::clone(&token), Arc::clone(&echoed));
        let _task = if is_udp {
            let socket = namespace.enter(|| runtime.block_on(UdpSocket::bind(source))).unwrap();
            spawn(async move {
                loop {
                    let mut bytes = current.load(Ordering::SeqCst).to_be_bytes();
                    let _ = socket.send_to(&bytes, to).await;
                    let receive = async {
                        while socket.recv(&mut bytes).await.is_ok() {
                            answer.store(u64::from_be_bytes(bytes), Ordering::SeqCst);
                        }
                        std::future::pending::<()>().await;
                    };
                    let _ = timeout(RESEND, receive).await;
                }
            })
        } else {
            let socket = namespace.enter(|| TcpSocket::new_v4().unwrap());
            socket.bind(source).unwrap();
            spawn(async move {
                let Ok(mut stream) = socket.connect(to).await else { return };
                while stream.write_u64(current.load(Ordering::SeqCst)).await.is_ok()
                    && let Ok(token) = stream.read_u64().await
                {
                    answer.store(token, Ordering::SeqCst);
                    tokio::time::sleep(RESEND).await;
                }
            })
        };
        let name = format!("{} to {to}", if is_udp { "UDP" } else { "TCP" });
        Self { name, token, echoed, _task }
    }

    /// The source that the server saw.
    pub(crate) fn arrived_from(&self) -> Option<IpAddr> {
        ARRIVED.lock().unwrap().get(&self.token.load(Ordering::SeqCst)).copied()
    }

    fn renew(&self) {
        self.token.store(next_token(), Ordering::SeqCst);
    }

    fn is_answered(&self) -> bool {
        self.echoed.load(Ordering::SeqCst) == self.token.load(Ordering::SeqCst)
    }
}

/// Counts only what is sent from now on. The blocked clients have as long as the open ones need for three answers.
#[track_caller]
pub(crate) fn check<'a>(
    open: impl IntoIterator<Item = &'a Client>,
    blocked: impl IntoIterator<Item = &'a Client>,
) {
    let (open, blocked, start) = (Vec::from_iter(open), Vec::from_iter(blocked), Instant::now());
    assert!(!open.is_empty(), "nothing shows that the blocked clients have had time");
    blocked.iter().for_each(|it| it.renew());
    for _ in 0..3 {
        open.iter().for_each(|it| it.renew());
        while !open.iter().all(|it| it.is_answered()) {
            let waiting = || {
                open.iter().filter(|it| !it.is_answered()).map(|it| (&it.name, it.arrived_from()))
            };
            assert!(start.elapsed() < PATIENCE, "no answer: {:#?}", Vec::from_iter(waiting()));
            std::thread::sleep(Duration::from_millis(10));
        }
    }
    let passed =
        Vec::from_iter(blocked.iter().filter(|it| it.arrived_from().is_some()).map(|it| &it.name));
    assert!(passed.is_empty(), "not blocked: {passed:#?}");
}

fn next_token() -> u64 {
    // The first bytes make it recognizable in a capture.
    u64::from_be_bytes(*b"TOKN\0\0\0\0") + NEXT_TOKEN.fetch_add(1, Ordering::SeqCst)
}

fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Task {
    AbortOnDropHandle::new(RUNTIME.spawn(work))
}
