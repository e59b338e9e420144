//! TLS on one socket: the handshake, and then records.
//!
//! A read takes many records into the caller's buffer, and decrypts them there. A write copies the caller's bytes once, into a buffer of the thread, and
//! encrypts them there. The session keeps only an incomplete record, the data that a read had no room for, and the records that a full socket has refused.

use std::cell::RefCell;
use std::io::{self, ErrorKind, IoSlice, Read, Write};

use rustls::{AlertDescription as Alert, Error};

use super::handshake::{Handshake, Side};
use super::records::{CONTENT_BYTES_MAX, RECORD_BYTES_MAX, Records};
use crate::Transport;

/// Limit of the data in one write to the socket, and so of the data that waits for a full socket or for the handshake.
pub(super) const BATCH_BYTES: usize = 256 << 10;

thread_local! {
    /// Records of the current write. All connections share it, so it stays in the processor's cache.
    static SEALED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

pub(super) enum Phase {
    /// With the data that the caller has written so far.
    Handshake(Box<Handshake>, Vec<u8>),
    Open(Box<Records>),
    /// With the explanation.
    Failed(String),
}

/// See the module's description.
pub(super) struct Session {
    pub(super) phase: Phase,
    pub(super) transport: Transport,
    /// Start of a record whose end has not arrived.
    partial: Vec<u8>,
    /// Decrypted data that the caller has not read.
    unread: Vec<u8>,
    /// Records that the socket has not accepted.
    unsent: Vec<u8>,
}

/// State of the socket after a read.
#[derive(PartialEq, Eq)]
enum Input {
    More,
    Drained,
    Ended,
}

impl Session {
    pub(super) fn new(side: Result<Side, Error>) -> io::Result<Self> {
        let (mut handshake, mut unsent) = (Handshake::new(side.map_err(io::Error::other)?), Vec::new());
        handshake.advance(&mut unsent).map_err(io::Error::other)?;
        let phase = Phase::Handshake(Box::new(handshake), Vec::new());
        Ok(Self { phase, transport: Transport::Handshake, partial: Vec::new(), unread: Vec::new(), unsent })
    }

    /// Returns why TLS has failed, if the other side uses it.
    pub(super) fn failure(&self) -> Option<&str> {
        let Phase::Failed(why) = &self.phase else { return None };
        (self.transport != Transport::Unsupported).then_some(why)
    }

    pub(super) fn read(&mut self, socket: &mut (impl Read + Write), into: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        let outcome = self.fill(socket, into, &mut filled);
        // Sends the next step of the handshake, or the alert that explains a failure.
        let _later = self.flush(socket);
        match &self.phase {
            // No event would announce the failure to a caller that got data now.
            Phase::Failed(why) => Err(failed(why)),
            _ if filled > 0 => Ok(filled),
            _ => outcome.map(|()| 0),
        }
    }

    /// Decrypts into a buffer until it is full, or no more follows now.
    fn fill(&mut self, socket: &mut impl Read, into: &mut [u8], filled: &mut usize) -> io::Result<()> {
        let mut input = Input::More;
        loop {
            let room = &mut into[*filled..];
            if !self.unread.is_empty() && !room.is_empty() {
                let bytes = self.unread.as_slice().read(room)?;
                self.unread.drain(..bytes);
                *filled += bytes;
            // Without any data to return, the end of the stream must not be missed.
            } else if room.is_empty() || input == Input::Ended || (input == Input::Drained && *filled > 0) {
                return Ok(());
            } else if let Phase::Handshake(..) = self.phase {
                input = self.shake_hands(socket, room)?;
            } else if room.len() >= RECORD_BYTES_MAX {
                let bytes;
                (bytes, input) = self.read_records(socket, room)?;
                *filled += bytes;
            } else {
                let mut buffer = [0; RECORD_BYTES_MAX];
                let bytes;
                (bytes, input) = self.read_records(socket, &mut buffer)?;
                self.unread.extend_from_slice(&buffer[..bytes]);
            }
        }
    }

    /// Reads once, and continues the handshake.
    fn shake_hands(&mut self, socket: &mut impl Read, spare: &mut [u8]) -> io::Result<Input> {
        let Phase::Handshake(handshake, _) = &mut self.phase else {
            unreachable!("the caller has checked it")
        };
        if handshake.read(socket)? == 0 {
            return Ok(Input::Ended);
        }
        let outcome = handshake.advance(&mut self.unsent);
        if let Err(error) = outcome.and_then(|is_complete| if is_complete { self.open() } else { Ok(()) }) {
            if matches!(error, Error::InvalidMessage(_)) {
                self.transport = Transport::Unsupported;
            }
            self.fail(&error);
            // Closing a socket with unread bytes resets the connection, and the alert could be lost.
            let _dropped = socket.read(spare);
        }
        Ok(Input::More)
    }

    fn open(&mut self) -> Result<(), Error> {
        let Phase::Handshake(handshake, early) =
            std::mem::replace(&mut self.phase, Phase::Failed(String::new()))
        else {
            unreachable!("only a handshake completes")
        };
        let (mut records, (identity, domain)) = handshake.finish()?;
        for data in early.chunks(CONTENT_BYTES_MAX) {
            records.seal(&mut self.unsent, |content| content.extend_from_slice(data));
        }
        self.phase = Phase::Open(Box::new(records));
        self.transport = Transport::Certified { identity, domain };
        Ok(())
    }

    /// Reads once into a buffer with room for any record, and returns the size of the data at its start.
    fn read_records(&mut self, socket: &mut impl Read, buffer: &mut [u8]) -> io::Result<(usize, Input)> {
        let records = match &mut self.phase {
            Phase::Open(records) if !records.is_closed => records,
            _ => return Ok((0, Input::Ended)),
        };
        let held = self.partial.len();
        let end = held + socket.read(&mut buffer[held..])?;
        if end == held {
            return Ok((0, Input::Ended));
        }
        buffer[..held].copy_from_slice(&self.partial);
        self.partial.clear();
        match records.open(&mut buffer[..end]) {
            Ok((bytes, _)) if records.is_closed => Ok((bytes, Input::Ended)),
            Ok((bytes, used)) => {
                self.partial.extend_from_slice(&buffer[used..end]);
                Ok((bytes, if end < buffer.len() { Input::Drained } else { Input::More }))
            }
            Err(error) => {
                self.fail(&error);
                Ok((0, Input::Ended))
            }
        }
    }

    fn fail(&mut self, error: &Error) {
        if let Phase::Open(records) = std::mem::replace(&mut self.phase, Phase::Failed(explain(error))) {
            records.abort(error, &mut self.unsent);
        }
    }

    #[cfg(test)]
    pub(super) fn held_bytes(&self) -> usize {
        self.partial.capacity() + self.unread.capacity() + self.unsent.capacity()
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub(super) fn flush(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.has_unsent() {
            let sent = socket.write(&self.unsent)?;
            self.unsent.drain(..sent);
        }
        self.unsent.shrink_to_fit();
        Ok(())
    }

    pub(super) fn write(&mut self, socket: &mut impl Write, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.flush(socket)?;
        let whole = slices.iter().map(|slice| slice.len()).sum();
        let mut data = Gather { slices, taken: 0 };
        match &mut self.phase {
            Phase::Failed(why) => return Err(failed(why)),
            Phase::Handshake(_, early) => data.copy(BATCH_BYTES - early.len(), early),
            Phase::Open(records) => SEALED.with_borrow_mut(|sealed| {
                while data.taken < whole && self.unsent.is_empty() {
                    sealed.clear();
                    let end = whole.min(data.taken + BATCH_BYTES);
                    while data.taken < end {
                        records.seal(sealed, |content| data.copy(CONTENT_BYTES_MAX, content));
                    }
                    // An error after bytes were taken appears at the next call.
                    let sent = socket.write(sealed).unwrap_or(0);
                    self.unsent.extend_from_slice(&sealed[sent..]);
                }
            }),
        }
        if data.taken == 0 && whole > 0 { Err(ErrorKind::WouldBlock.into()) } else { Ok(data.taken) }
    }
}

/// The slices of one write, as one run of bytes.
struct Gather<'a> {
    slices: &'a [IoSlice<'a>],
    taken: usize,
}

impl Gather<'_> {
    /// Appends the next bytes to `into`, at most `limit`.
    fn copy(&mut self, limit: usize, into: &mut Vec<u8>) {
        let (end, mut start) = (self.taken + limit, 0);
        for slice in self.slices {
            let rest = slice.get(self.taken.saturating_sub(start)..).unwrap_or_default();
            let part = &rest[..rest.len().min(end - self.taken)];
            into.extend_from_slice(part);
            self.taken += part.len();
            start += slice.len();
        }
    }
}

fn failed(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

/// Says which side has refused which certificate.
fn explain(error: &Error) -> String {
    match error {
        // TLS has one alert for both.
        Error::AlertReceived(Alert::CertificateExpired) => {
            "the other side refuses this certificate: by its clock, it has expired or is not valid yet"
                .to_owned()
        }
        Error::AlertReceived(alert @ (Alert::UnknownCA | Alert::DecryptError)) => {
            format!("the other side refuses this certificate: no CA that it trusts has signed it ({alert:?})")
        }
        Error::InvalidCertificate(why) => format!("the certificate of the other side is invalid: {why}"),
        other => other.to_string(),
    }
}
