//! A socket with or without TLS. Callers rely on the same two rules for both:
//!
//! 1. After a short read, no complete record waits here or in the socket, so the poll reports the next one.
//! 2. After a short write, the socket is full, so the poll reports when it has room. The caller then calls `flush`.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::ops::Range;
use std::sync::Arc;

use crate::certificates::name_of;
use crate::{Certificates, Socket, Stream, Transport};

/// First byte of a TLS handshake. A plain connection begins with a size, which is a multiple of 8.
const HANDSHAKE: u8 = 22;
/// Size of one read from the socket, and of the records that wait for it. By itself, rustls reads 4 KiB per system call.
const BUFFER_BYTES: usize = 256 << 10;

/// See the module's description.
pub struct Connection {
    pub(crate) socket: Socket,
    layer: Layer,
}

enum Layer {
    Plain,
    /// The first byte of the other side decides.
    Undecided(Arc<Certificates>),
    Tls(Box<Session>),
}

struct Session {
    tls: rustls::Connection,
    input: Box<[u8]>,
    unread: Range<usize>,
    is_unsupported: bool,
    failure: Option<String>,
}

impl Connection {
    /// Wraps an accepted socket. With certificates, the other side may use TLS.
    pub fn accepted(socket: Socket, certificates: Option<&Arc<Certificates>>) -> Self {
        Self { socket, layer: certificates.cloned().map_or(Layer::Plain, Layer::Undecided) }
    }

    pub(crate) fn dialed(socket: Socket, certificates: Option<&Certificates>) -> io::Result<Self> {
        Ok(Self { socket, layer: certificates.map_or(Ok(Layer::Plain), |own| Session::layer(own.dial()))? })
    }

    /// The socket below TLS.
    pub fn socket(&self) -> &Socket {
        &self.socket
    }
}

impl Session {
    fn layer(tls: Result<rustls::Connection, rustls::Error>) -> io::Result<Layer> {
        let mut tls = tls.map_err(io::Error::other)?;
        tls.set_buffer_limit(Some(BUFFER_BYTES));
        Ok(Layer::Tls(Box::new(Self {
            tls,
            input: vec![0; BUFFER_BYTES].into(),
            unread: 0..0,
            is_unsupported: false,
            failure: None,
        })))
    }

    /// Decrypts into a buffer until it is full, or returns why no more follows now.
    fn fill(&mut self, socket: &mut Socket, into: &mut [u8], filled: &mut usize) -> io::Result<()> {
        let mut is_drained = false;
        while *filled < into.len() {
            match self.tls.reader().read(&mut into[*filled..]) {
                Ok(0) => return Ok(()),
                Ok(bytes) => *filled += bytes,
                Err(_) if !self.unread.is_empty() => {
                    self.unread.start += self.tls.read_tls(&mut &self.input[self.unread.clone()])?;
                    if let Err(error) = self.tls.process_new_packets() {
                        self.is_unsupported =
                            self.tls.is_handshaking() && matches!(error, rustls::Error::InvalidMessage(_));
                        *filled = 0;
                        let failure = self.failure.insert(explain(&error)).clone();
                        return Err(io::Error::new(ErrorKind::InvalidData, failure));
                    }
                }
                // Without any bytes to return, the end of the stream must not be missed.
                Err(error) if is_drained && *filled > 0 => return Err(error),
                Err(_) => match socket.read(&mut self.input)? {
                    0 => return Ok(()),
                    bytes => (self.unread, is_drained) = (0..bytes, bytes < BUFFER_BYTES),
                },
            }
        }
        Ok(())
    }

    fn flush(&mut self, socket: &mut Socket) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(socket)?;
        }
        Ok(())
    }

    fn write(&mut self, socket: &mut Socket, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.flush(socket)?;
        let whole: usize = slices.iter().map(|slice| slice.len()).sum();
        let mut taken = self.tls.writer().write_vectored(slices)?;
        // An error after bytes were taken appears at the next call.
        while self.flush(socket).is_ok() && taken < whole && !self.tls.is_handshaking() {
            let mut copy = slices.to_vec();
            let mut rest = &mut copy[..];
            IoSlice::advance_slices(&mut rest, taken);
            taken += self.tls.writer().write_vectored(rest)?;
        }
        if taken == 0 && whole > 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(taken) }
    }
}

/// Says which side has refused which certificate.
fn explain(error: &rustls::Error) -> String {
    use rustls::AlertDescription as Alert;
    use rustls::Error::{AlertReceived, InvalidCertificate};
    match error {
        // TLS has one alert for both.
        AlertReceived(Alert::CertificateExpired) => {
            "the other side refuses this certificate: by its clock, it has expired or is not valid yet"
                .to_owned()
        }
        AlertReceived(alert @ (Alert::UnknownCA | Alert::DecryptError)) => {
            format!("the other side refuses this certificate: no CA that it trusts has signed it ({alert:?})")
        }
        InvalidCertificate(why) => format!("the certificate of the other side is invalid: {why}"),
        other => other.to_string(),
    }
}

impl Read for Connection {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if let Layer::Undecided(own) = &self.layer {
            self.layer =
                if self.socket.peek()? == HANDSHAKE { Session::layer(own.accept())? } else { Layer::Plain };
        }
        let Layer::Tls(session) = &mut self.layer else { return self.socket.read(into) };
        let mut filled = 0;
        let outcome = session.fill(&mut self.socket, into, &mut filled);
        // Sends the next step of the handshake, or the alert that explains a failure.
        let _later = session.flush(&mut self.socket);
        if filled > 0 { Ok(filled) } else { outcome.map(|()| 0) }
    }
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &mut self.layer {
            Layer::Tls(session) => session.write(&mut self.socket, slices),
            // A client that is about to use TLS would take a plain refusal for a node without TLS.
            Layer::Undecided(_) => Err(ErrorKind::NotConnected.into()),
            Layer::Plain => self.socket.write_vectored(slices),
        }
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
        session.failure.as_deref().filter(|_| !session.is_unsupported)
    }

    fn transport(&self) -> Transport {
        let Layer::Tls(session) = &self.layer else { return Transport::Plain };
        match session.tls.peer_certificates().and_then(<[_]>::first) {
            Some(certificate) if !session.tls.is_handshaking() => {
                let (identity, domain) = name_of(certificate).unwrap_or_default();
                Transport::Certified { identity, domain }
            }
            _ if session.is_unsupported => Transport::Unsupported,
            _ => Transport::Handshake,
        }
    }
}
