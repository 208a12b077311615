//! Passes the work directory and the listening sockets from one process to the next.
//!
//! ```text
//! successor                      owner
//!   connects to takeover.sock →
//!                             ←  VERSION, with the descriptors: lock, takeover.sock, status port, public ports
//!                             ←  the length of an Update (4 bytes, big-endian), and that Update
//!   accepts too; SERVING      →
//!                             ←  CONFIRMED, and stops accepting; or REFUSED, if it has waited too long
//! ```
//!
//! The lock belongs to the open file that both then share, so it is never free in between.

use std::fs::{self, File, TryLockError};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::TcpListener;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use meros_link::gateway::Update;
use meros_runtime::private;
use prost::Message as _;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{Instant, sleep, timeout};

const VERSION: u8 = 1;
const SERVING: u8 = b'S';
const CONFIRMED: u8 = b'C';
const REFUSED: u8 = b'R';
const DESCRIPTORS_MAX: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long the lock may be held by a process that doesn't answer, because it is just starting or stopping.
const LOCK_WAIT: Duration = Duration::from_secs(5);

/// The right to write to the work directory.
pub(crate) struct Ownership {
    lock: File,
    listener: UnixListener,
}

/// What the previous process has passed on, if there is one.
#[derive(Default)]
pub(crate) struct Inheritance {
    pub(crate) predecessor: Option<Predecessor>,
    pub(crate) status: Option<TcpListener>,
    pub(crate) public: Vec<TcpListener>,
    pub(crate) routes: Option<Update>,
}

pub(crate) struct Predecessor(UnixStream);

pub(crate) struct Successor(UnixStream);

impl Ownership {
    pub(crate) async fn acquire(folder: &Path) -> io::Result<(Self, Inheritance)> {
        let lock = private::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(folder.join("lock"))?;
        // The path of a socket can't be longer than 107 bytes.
        let folder = File::open(folder)?;
        let path = format!("/proc/self/fd/{}/takeover.sock", folder.as_raw_fd());
        let deadline = Instant::now() + LOCK_WAIT;
        while let Err(error) = lock.try_lock() {
            if let TryLockError::Error(error) = error {
                return Err(error);
            }
            match timeout(TIMEOUT, inherit(&path)).await.unwrap_or_else(|late| Err(late.into())) {
                Ok(inherited) => return Ok(inherited),
                Err(error) if Instant::now() > deadline => {
                    let why = format!("it is in use by a process that doesn't hand over ({error})");
                    return Err(io::Error::other(why));
                }
                Err(_) => sleep(Duration::from_millis(100)).await,
            }
        }
        let _ = fs::remove_file(&path);
        let listener = UnixListener::bind(&path)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        Ok((Self { lock, listener }, Inheritance::default()))
    }

    pub(crate) async fn accept(&self) -> io::Result<Successor> {
        of_same_user(self.listener.accept().await?.0).map(Successor)
    }
}

impl Successor {
    /// Returns once the successor serves. `sockets` begin with the status port.
    pub(crate) async fn offer(
        &mut self,
        ownership: &Ownership,
        sockets: Vec<TcpListener>,
        routes: &Update,
    ) -> io::Result<()> {
        let stream = &mut self.0;
        let exchange = async {
            let mut all = vec![ownership.lock.as_fd(), ownership.listener.as_fd()];
            all.extend(sockets.iter().map(TcpListener::as_fd));
            stream.async_io(Interest::WRITABLE, || send_descriptors(stream, &all)).await?;
            let routes = routes.encode_to_vec();
            stream.write_u32(routes.len().try_into().map_err(io::Error::other)?).await?;
            stream.write_all(&routes).await?;
            stream.read_u8().await
        };
        match timeout(TIMEOUT, exchange).await {
            Ok(Ok(SERVING)) => Ok(()),
            Ok(Err(error)) => Err(error),
            Ok(Ok(_)) | Err(_) => {
                let _ = stream.try_write(&[REFUSED]);
                Err(io::Error::other("it didn't begin to serve"))
            }
        }
    }

    pub(crate) async fn confirm(mut self) {
        let _ = self.0.write_u8(CONFIRMED).await;
    }
}

impl Predecessor {
    /// Tells it to stop accepting, and waits until it has stopped writing to the work directory.
    pub(crate) async fn relieve(mut self) -> io::Result<()> {
        let _ = self.0.write_u8(SERVING).await;
        match timeout(TIMEOUT, self.0.read_u8()).await {
            Ok(Ok(REFUSED)) => Err(io::Error::other("the takeover took too long")),
            // Without an answer it has died or hangs, and this process is all the more needed.
            _ => Ok(()),
        }
    }
}

async fn inherit(path: &str) -> io::Result<(Ownership, Inheritance)> {
    let mut stream = of_same_user(UnixStream::connect(path).await?)?;
    let mut all =
        stream.async_io(Interest::READABLE, || receive_descriptors(&stream)).await?.into_iter();
    let (lock, listener) =
        all.next().zip(all.next()).ok_or_else(|| io::Error::other("it sent no sockets"))?;
    let mut routes = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut routes).await?;
    let inheritance = Inheritance {
        predecessor: Some(Predecessor(stream)),
        status: all.next().map(Into::into),
        public: all.map(Into::into).collect(),
        routes: Some(Update::decode(routes.as_slice())?),
    };
    Ok((
        Ownership { lock: lock.into(), listener: UnixListener::from_std(listener.into())? },
        inheritance,
    ))
}

fn of_same_user(stream: UnixStream) -> io::Result<UnixStream> {
    match stream.peer_cred()?.uid() {
        user if user == rustix::process::geteuid().as_raw() => Ok(stream),
        user => Err(io::Error::other(format!("it runs as another user, {user}"))),
    }
}

fn send_descriptors(stream: &UnixStream, all: &[BorrowedFd<'_>]) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(all));
    Ok(sendmsg(stream, &[IoSlice::new(&[VERSION])], &mut control, SendFlags::NOSIGNAL)?)
}

fn receive_descriptors(stream: &UnixStream) -> io::Result<Vec<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS_MAX))];
    let (mut control, mut version) = (RecvAncillaryBuffer::new(&mut space), [VERSION]);
    recvmsg(stream, &mut [IoSliceMut::new(&mut version)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    match (version, control.drain().next()) {
        ([VERSION], Some(RecvAncillaryMessage::ScmRights(all))) => Ok(all.collect()),
        ([VERSION], _) => Ok(Vec::new()),
        ([other], _) => Err(io::Error::other(format!("it has version {other} of the takeover"))),
    }
}
