//! Sockets of the operating system, with a poll of mio.

use std::io::{self, IoSlice, Read, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use mio::event::Event;
use mio::net::{TcpStream, UnixStream};
use mio::{Interest, Registry, Token};
use rustix::net::{RecvFlags, recv, sockopt};

use crate::{Certificates, Connection, Network, Ready, Stream, local};

/// Connections that are registered with one poll.
#[derive(Debug)]
pub struct Sockets {
    registry: Arc<Registry>,
    prefers_local: bool,
    /// Certificates for new connections.
    pub certificates: Option<Arc<Certificates>>,
}

/// One connection.
#[derive(Debug)]
pub enum Socket {
    /// Between any two hosts.
    Tcp(TcpStream),
    /// Between a client and a node or a tunnel on its host.
    Local(UnixStream),
}

macro_rules! either {
    ($socket:expr, $stream:ident => $call:expr) => {
        match $socket {
            Socket::Tcp($stream) => $call,
            Socket::Local($stream) => $call,
        }
    };
}

/// Registration of a socket with a poll.
pub(crate) struct Watch {
    registry: Arc<Registry>,
    token: Token,
    wants_room: bool,
}

impl Watch {
    /// Sets whether the poll reports room for writes. A Unix socket reports it after each read of the other side, which would wake the sender of each message.
    pub(crate) fn want_room(&mut self, socket: &mut Socket, wants_room: bool) {
        if std::mem::replace(&mut self.wants_room, wants_room) != wants_room {
            // The poll also reports room that has come in the meantime. The call allocates nothing, and fails only for an unregistered socket.
            let _registered =
                either!(socket, stream => self.registry.reregister(stream, self.token, interest(wants_room)));
        }
    }
}

fn interest(wants_room: bool) -> Interest {
    if wants_room { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE }
}

impl Sockets {
    /// Creates a network that connects by TCP.
    pub fn tcp(registry: Registry) -> Self {
        Self { registry: Arc::new(registry), certificates: None, prefers_local: false }
    }

    /// Creates a network that connects by the Unix socket of a node where that is possible, and otherwise by TCP.
    pub fn nearest(registry: Registry) -> Self {
        Self { prefers_local: local::is_local_enabled(), ..Self::tcp(registry) }
    }
}

impl Socket {
    /// Returns the next byte without consuming it; 0 at the end of the stream.
    pub(crate) fn peek(&self) -> io::Result<u8> {
        let mut byte = [0];
        either!(self, stream => recv(stream, &mut byte[..], RecvFlags::PEEK))?;
        Ok(byte[0])
    }
}

impl Read for Socket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        either!(self, stream => stream.read(into))
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        either!(self, stream => sequencer_platform::send(stream, slices))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Stream for Socket {
    fn peer_host(&self) -> Option<std::net::IpAddr> {
        let Self::Tcp(stream) = self else { return None };
        stream.peer_addr().ok().map(|address| address.ip().to_canonical())
    }

    fn take_error(&self) -> io::Result<Option<io::Error>> {
        either!(self, stream => stream.take_error())
    }

    fn is_connected(&self) -> io::Result<bool> {
        match either!(self, stream => stream.peer_addr().map(drop)) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl Network for Sockets {
    type Stream = Connection;

    fn connect(&mut self, to: SocketAddr) -> io::Result<Connection> {
        Connection::dialed(self.connect_plain(to)?.socket, self.certificates.as_deref())
    }

    fn connect_plain(&mut self, to: SocketAddr) -> io::Result<Connection> {
        let socket = match self.prefers_local.then(|| local::connect(to)).flatten() {
            Some(stream) => Socket::Local(stream),
            None => Socket::Tcp(TcpStream::connect(to)?),
        };
        Connection::dialed(socket, None)
    }

    fn connect_through(&mut self, tunnel: &Path, to: &str) -> io::Result<Connection> {
        // A Unix socket connects at once, and its empty buffer takes the whole line.
        let mut socket = Socket::Local(UnixStream::connect(tunnel)?);
        socket.write_all(format!("{to}\n").as_bytes())?;
        Connection::dialed(socket, self.certificates.as_deref())
    }

    fn secure(&mut self, certificates: Arc<Certificates>) {
        self.certificates = Some(certificates);
    }

    fn watch(&mut self, Connection { socket, watch, .. }: &mut Connection, token: usize) -> io::Result<()> {
        match socket {
            // The callers build the batches, so a small one must not wait for the next (Nagle's algorithm).
            Socket::Tcp(stream) => stream.set_nodelay(true)?,
            Socket::Local(stream) => sockopt::set_socket_send_buffer_size(stream, local::BUFFER_BYTES)?,
        }
        either!(socket, stream => self.registry.register(stream, Token(token), interest(true)))?;
        *watch = Some(Watch { registry: Arc::clone(&self.registry), token: Token(token), wants_room: true });
        Ok(())
    }

    fn unwatch(&mut self, Connection { socket, watch, .. }: &mut Connection) {
        *watch = None;
        // Deregistration fails only for an unregistered socket, which needs none.
        let _unregistered = either!(socket, stream => self.registry.deregister(stream));
    }
}

impl From<&Event> for Ready {
    fn from(event: &Event) -> Self {
        Self {
            token: event.token().0,
            is_readable: event.is_readable() || event.is_read_closed() || event.is_error(),
            is_writable: event.is_writable() || event.is_write_closed() || event.is_error(),
            is_finished: event.is_read_closed(),
        }
    }
}
