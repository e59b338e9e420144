//! A socket with or without TLS. Callers rely on the same two rules for both:
//!
//! 1. After a short read, no complete record waits here or in the socket, so the poll reports the next one.
//! 2. After a short write, the socket is full, so the poll reports when it has room. The caller then calls `flush`.

mod handshake;
mod records;
mod session;
#[cfg(test)]
mod tests;

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::sync::Arc;

pub(crate) use self::handshake::Side;
use self::records::HANDSHAKE;
use self::session::Session;
use crate::system::Watch;
use crate::{Certificates, Socket, Stream, Transport};

/// See the module's description.
pub struct Connection {
    pub(crate) socket: Socket,
    pub(crate) watch: Option<Watch>,
    layer: Layer,
}

enum Layer {
    Plain,
    /// The first byte of the other side decides: a plain connection begins with a size, which is a multiple of 8.
    Undecided(Arc<Certificates>),
    Tls(Box<Session>),
}

impl Layer {
    fn tls(side: Result<Side, rustls::Error>) -> io::Result<Self> {
        Session::new(side).map(|session| Self::Tls(Box::new(session)))
    }
}

impl Connection {
    /// Wraps an accepted socket. With certificates, the other side may use TLS.
    pub fn accepted(socket: Socket, certificates: Option<&Arc<Certificates>>) -> Self {
        Self { socket, watch: None, layer: certificates.cloned().map_or(Layer::Plain, Layer::Undecided) }
    }

    pub(crate) fn dialed(socket: Socket, certificates: Option<&Certificates>) -> io::Result<Self> {
        Ok(Self {
            socket,
            watch: None,
            layer: certificates.map_or(Ok(Layer::Plain), |own| Layer::tls(own.dial()))?,
        })
    }

    /// The socket below TLS.
    pub fn socket(&self) -> &Socket {
        &self.socket
    }

    fn has_unsent(&self) -> bool {
        matches!(&self.layer, Layer::Tls(session) if session.has_unsent())
    }

    fn want_room(&mut self, wants_room: bool) {
        if let Some(watch) = &mut self.watch {
            watch.want_room(&mut self.socket, wants_room);
        }
    }
}

impl Read for Connection {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if let Layer::Undecided(own) = &self.layer {
            self.layer =
                if self.socket.peek()? == HANDSHAKE { Layer::tls(own.accept())? } else { Layer::Plain };
        }
        let Layer::Tls(session) = &mut self.layer else { return self.socket.read(into) };
        let outcome = session.read(&mut self.socket, into);
        // Only a write ends the wish for room: the caller may be waiting for that event, although this read has sent the last records.
        if self.has_unsent() {
            self.want_room(true);
        }
        outcome
    }
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let outcome = match &mut self.layer {
            Layer::Tls(session) => session.write(&mut self.socket, slices),
            // A client that is about to use TLS would take a plain refusal for a node without TLS.
            Layer::Undecided(_) => Err(ErrorKind::NotConnected.into()),
            Layer::Plain => self.socket.write_vectored(slices),
        };
        let whole = slices.iter().map(|slice| slice.len()).sum();
        self.want_room(outcome.as_ref().ok() != Some(&whole) || self.has_unsent());
        outcome
    }

    fn flush(&mut self) -> io::Result<()> {
        if let Layer::Tls(session) = &mut self.layer { session.flush(&mut self.socket) } else { Ok(()) }
    }
}

impl Stream for Connection {
    fn peer_host(&self) -> Option<std::net::IpAddr> {
        self.socket.peer_host()
    }

    fn take_error(&self) -> io::Result<Option<io::Error>> {
        self.socket.take_error()
    }

    fn is_connected(&self) -> io::Result<bool> {
        self.socket.is_connected()
    }

    fn tls_failure(&self) -> Option<&str> {
        let Layer::Tls(session) = &self.layer else { return None };
        session.failure()
    }

    fn transport(&self) -> Transport {
        let Layer::Tls(session) = &self.layer else { return Transport::Plain };
        session.transport.clone()
    }
}
