//! The messages between an agent and a fallback, which may be of different releases.
//!
//! Each has two bytes: its kind, and for sockets the length of their subnet's prefix.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::{IpAddr, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use ipnet::Ipv4Net;
use rustix::io::retry_on_intr;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

use crate::dns::listener::Sockets;

const SOCKETS: u8 = 1;

pub(super) struct Channel(pub(super) UnixStream);

pub(super) enum Message {
    Sockets(Sockets),
    Signal(Signal),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Signal {
    /// The agent asks for all sockets.
    List = 2,
    /// The fallback has sent them.
    Listed = 3,
    /// The fallback is to end.
    Quit = 4,
}

impl Channel {
    pub(super) fn signal(&self, signal: Signal) -> io::Result<()> {
        self.send([signal as u8, 0], &[])
    }

    pub(super) fn share(&self, sockets: &Sockets) -> io::Result<()> {
        self.send([SOCKETS, sockets.own.prefix_len()], &[sockets.udp.as_fd(), sockets.tcp.as_fd()])
    }

    /// # Errors
    /// Also if the other side has closed the channel.
    pub(super) fn receive(&self) -> io::Result<Message> {
        let mut bytes = [0; 2];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        retry_on_intr(|| {
            let mut buffers = [IoSliceMut::new(&mut bytes)];
            recvmsg(&self.0, &mut buffers, &mut control, RecvFlags::CMSG_CLOEXEC)
        })?;
        let mut descriptors = Vec::new();
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(all) = message {
                descriptors.extend(all);
            }
        }
        let [kind, prefix_length] = bytes;
        if let (SOCKETS, Ok([udp, tcp])) = (kind, <[OwnedFd; 2]>::try_from(descriptors)) {
            let udp = UdpSocket::from(udp);
            let IpAddr::V4(address) = udp.local_addr()?.ip() else {
                return Err(io::ErrorKind::InvalidData.into());
            };
            let own = Ipv4Net::new(address, prefix_length).map_err(io::Error::other)?;
            return Ok(Message::Sockets(Sockets { own, udp, tcp: tcp.into() }));
        }
        let signal =
            [Signal::List, Signal::Listed, Signal::Quit].into_iter().find(|it| *it as u8 == kind);
        signal.map(Message::Signal).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn send(&self, bytes: [u8; 2], descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if !descriptors.is_empty() {
            control.push(SendAncillaryMessage::ScmRights(descriptors));
        }
        let buffers = [IoSlice::new(&bytes)];
        retry_on_intr(|| sendmsg(&self.0, &buffers, &mut control, SendFlags::NOSIGNAL))?;
        Ok(())
    }
}
