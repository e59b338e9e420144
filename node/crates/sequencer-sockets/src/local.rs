//! Unix sockets between a node and the clients on its host. They carry the same protocol as TCP, with less work for the kernel.
//!
//! The name of a node's socket follows from its TCP address. It is abstract, so it needs no file, ends with the process, and belongs to the network
//! namespace: pods on the host network find it without a mount.
//!
//! Invariant: both ends run as the same user. No firewall protects an abstract socket, and any local process could bind the name of a node.

use std::io;
use std::net::SocketAddr;
use std::os::unix::net;

use mio::net::{UnixListener, UnixStream};
use mio::{Interest, Registry, Token};
use sequencer_platform::{abstract_address, has_shortcuts, is_same_user};

use crate::Socket;

/// Requested send buffer, in bytes. Unlike that of TCP, it does not grow by itself.
pub(crate) const BUFFER_BYTES: usize = 1 << 20;

/// The Unix socket of a node.
#[derive(Debug)]
pub struct LocalListener(UnixListener);

impl LocalListener {
    /// Listens for clients of the node at `address`. `None` if that is turned off or impossible; clients then use TCP.
    pub fn bind(address: SocketAddr, registry: &Registry, token: usize) -> Option<Self> {
        let mut listener = UnixListener::bind_addr(&name_of(address).filter(|_| is_local_enabled())?).ok()?;
        registry.register(&mut listener, Token(token), Interest::READABLE).ok()?;
        Some(Self(listener))
    }

    /// Accepts the next connection of this user.
    ///
    /// # Errors
    /// Same as [`crate::Listener::accept`].
    pub fn accept(&self) -> io::Result<Socket> {
        loop {
            let (stream, _) = self.0.accept()?;
            if is_same_user(&stream) {
                return Ok(Socket::Local(stream));
            }
        }
    }
}

/// Whether the system and the environment allow shortcuts between processes of one host.
pub fn is_local_enabled() -> bool {
    has_shortcuts()
        && std::env::var_os("SEQUENCER_TCP_ONLY").is_none_or(|value| value.is_empty() || value == "0")
}

pub(crate) fn connect(to: SocketAddr) -> Option<UnixStream> {
    UnixStream::connect_addr(&name_of(to)?).ok().filter(is_same_user)
}

fn name_of(address: SocketAddr) -> Option<net::SocketAddr> {
    abstract_address(&format!("sequencer/{address}"))
}
