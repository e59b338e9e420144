//! Connections of nodes and clients as traits, implemented with TCP and Unix sockets. The simulator implements the same traits with a network of its own, so it runs the
//! code that ships: connecting, the handshake, backpressure, and the handling of lost connections.
//!
//! What belongs here: the socket operations that both nodes and clients need. What does not: the bytes that are sent (`sequencer-protocol`,
//! `sequencer-wire`), and the decisions to connect or to give up.

#![forbid(unsafe_code)]

mod certificates;
mod local;
mod system;
mod tls;
mod validity;

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

pub use crate::certificates::{CertificateError, Certificates, MEMBERS};
pub use crate::local::{LocalListener, is_local_enabled};
pub use crate::system::{Socket, Sockets};
pub use crate::tls::Connection;

/// Protection of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transport {
    /// No TLS.
    Plain,
    /// The TLS handshake is not complete.
    Handshake,
    /// The other side has answered the TLS handshake with something else.
    Unsupported,
    /// The other side has a valid certificate. Both names are empty if it has no DNS name.
    Certified {
        /// First label of the name.
        identity: String,
        /// Rest of the name.
        domain: String,
    },
}

/// A connection that never blocks.
pub trait Stream: Read + Write {
    /// Returns the error that broke the connection, if there is one; only once.
    ///
    /// # Errors
    /// The state of the connection is not available.
    fn take_error(&self) -> io::Result<Option<io::Error>>;

    /// Whether an attempt to connect has succeeded.
    ///
    /// # Errors
    /// The attempt has failed.
    fn is_connected(&self) -> io::Result<bool>;

    /// Returns the address of the other side; `None` for a Unix socket, whose other side is on this host.
    fn peer_host(&self) -> Option<IpAddr> {
        None
    }

    /// Returns the protection of the connection.
    fn transport(&self) -> Transport {
        Transport::Plain
    }

    /// Returns why TLS has failed, if the other side uses it.
    fn tls_failure(&self) -> Option<&str> {
        None
    }
}

/// Opens connections, and registers them with the poll of their owner.
pub trait Network {
    /// One connection.
    type Stream: Stream;

    /// Starts to connect. The stream is [connected](Stream::is_connected) some time after it has become writable.
    ///
    /// # Errors
    /// There is no route to the address, or no free descriptor.
    fn connect(&mut self, to: SocketAddr) -> io::Result<Self::Stream>;

    /// Like [`Network::connect`], but never with TLS.
    ///
    /// # Errors
    /// Same as [`Network::connect`].
    fn connect_plain(&mut self, to: SocketAddr) -> io::Result<Self::Stream> {
        self.connect(to)
    }

    /// Like [`Network::connect`], but through a tunnel: a Unix socket that takes the line `host:port`, and then carries the bytes of a connection to there.
    ///
    /// # Errors
    /// Nobody listens on the socket, or this network has no tunnels.
    fn connect_through(&mut self, _tunnel: &Path, _to: &str) -> io::Result<Self::Stream> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Uses TLS with these certificates for new connections. The simulator's network has no TLS.
    fn secure(&mut self, _certificates: Arc<Certificates>) {}

    /// Registers the connection with the owner's poll, which reports each change of its readiness once, under `token`. After a complete write, it may omit
    /// that the connection is writable, until a write is short or would block. Written bytes leave without delay.
    ///
    /// # Errors
    /// The connection broke at once, or there is no memory for the registration.
    fn watch(&mut self, stream: &mut Self::Stream, token: usize) -> io::Result<()>;

    /// Reverts [`Network::watch`]. Dropping the stream closes the connection.
    fn unwatch(&mut self, stream: &mut Self::Stream);
}

/// A network that also accepts connections.
pub trait Listener: Network {
    /// Accepts the next connection.
    ///
    /// # Errors
    /// `WouldBlock`: no connection waits, and the poll reports the next one. Others: a connection waits and cannot be accepted now, for lack of descriptors
    /// for example. The poll does not report it again.
    fn accept(&mut self) -> io::Result<Self::Stream>;
}

/// Readiness of one connection, as reported by a poll.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ready {
    /// Token that was passed to [`Network::watch`].
    pub token: usize,
    /// There may be bytes to read, or the end of the stream, or an error.
    pub is_readable: bool,
    /// The socket may accept bytes, or have an error.
    pub is_writable: bool,
    /// The other side has closed the stream; earlier bytes are still to be read.
    pub is_finished: bool,
}
