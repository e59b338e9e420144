//! The handshake of TLS 1.3. rustls runs it, checks the certificates, and then hands over the keys.
//!
//! Invariant: no byte behind the last record of the handshake is taken from the socket, so rustls never sees the caller's data.

use std::io::{self, Read};

use rustls::client::UnbufferedClientConnection;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{CommonState, Error, InvalidMessage};

use super::records::{HEADER_BYTES, Records, Schedule, record_bytes};
use crate::certificates::name_of;

/// Limit of the records of an incomplete message. rustls accepts messages of up to 64 KiB, but does not count the headers of their records.
const RECEIVED_BYTES_MAX: usize = 128 << 10;

/// The side that connects, or the side that accepts.
pub(crate) enum Side {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection),
}

/// See the module's description.
pub(super) struct Handshake {
    side: Side,
    /// Bytes that rustls still needs.
    received: Vec<u8>,
    /// Size of the incomplete record at the end of `received`.
    partial_bytes: usize,
}

impl Handshake {
    pub(super) fn new(side: Side) -> Self {
        Self { side, received: Vec::new(), partial_bytes: 0 }
    }

    /// Reads once, at most to the end of the next record. Returns 0 at the end of the stream.
    pub(super) fn read(&mut self, socket: &mut impl Read) -> io::Result<usize> {
        let held = self.received.len();
        let start = held - self.partial_bytes;
        let end =
            |received: &[u8]| start + received[start..].first_chunk().map_or(HEADER_BYTES, record_bytes);
        self.received.resize(end(&self.received), 0);
        let outcome = socket.read(&mut self.received[held..]);
        self.received.truncate(held + outcome.as_ref().unwrap_or(&0));
        let is_complete = self.received.len() == end(&self.received);
        self.partial_bytes = if is_complete { 0 } else { self.received.len() - start };
        outcome
    }

    /// Processes the received records, and appends the reply or an alert to `output`. Returns whether the handshake is complete.
    pub(super) fn advance(&mut self, output: &mut Vec<u8>) -> Result<bool, Error> {
        if self.received.len() > RECEIVED_BYTES_MAX {
            return Err(InvalidMessage::HandshakePayloadTooLarge.into());
        }
        loop {
            match self.step(output) {
                Ok(true) => {}
                Ok(false) => return Ok(!self.state().is_handshaking()),
                Err(error) => {
                    while self.state().wants_write() && self.step(output) == Ok(true) {}
                    return Err(error);
                }
            }
        }
    }

    /// Returns the keys of a complete handshake, and identity and domain of the other side.
    pub(super) fn finish(self) -> Result<(Records, (String, String)), Error> {
        let certificate = self.state().peer_certificates().and_then(<[_]>::first);
        let name = name_of(certificate.ok_or(Error::NoCertificatesPresented)?).unwrap_or_default();
        let records = match self.side {
            Side::Client(side) => {
                let (secrets, schedule) = side.dangerous_into_kernel_connection()?;
                Records::new(secrets, Schedule::Client(schedule))
            }
            Side::Server(side) => {
                let (secrets, schedule) = side.dangerous_into_kernel_connection()?;
                Records::new(secrets, Schedule::Server(schedule))
            }
        };
        Ok((records?, name))
    }

    fn state(&self) -> &CommonState {
        match &self.side {
            Side::Client(side) => side,
            Side::Server(side) => side,
        }
    }

    /// Returns whether rustls has more to do without new input.
    fn step(&mut self, output: &mut Vec<u8>) -> Result<bool, Error> {
        let (used, outcome) = match &mut self.side {
            Side::Client(side) => carry_out(side.process_tls_records(&mut self.received), output),
            Side::Server(side) => carry_out(side.process_tls_records(&mut self.received), output),
        };
        self.received.drain(..used);
        outcome
    }
}

/// Returns the number of bytes that rustls has used up, and the result of [`Handshake::step`].
fn carry_out<Data>(
    status: UnbufferedStatus<'_, '_, Data>,
    output: &mut Vec<u8>,
) -> (usize, Result<bool, Error>) {
    let outcome = status.state.and_then(|state| match state {
        ConnectionState::EncodeTlsData(mut record) => {
            let start = output.len();
            loop {
                match record.encode(&mut output[start..]) {
                    Ok(_) => return Ok(true),
                    Err(EncodeError::InsufficientSize(size)) => output.resize(start + size.required_size, 0),
                    Err(error) => return Err(Error::General(error.to_string())),
                }
            }
        }
        ConnectionState::TransmitTlsData(records) => {
            records.done();
            Ok(true)
        }
        ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => Ok(false),
        _ => Err(Error::HandshakeNotComplete),
    });
    (status.discard, outcome)
}
