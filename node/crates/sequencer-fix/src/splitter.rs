//! Cuts a stream of bytes into messages, by BodyLength and CheckSum.
//!
//! Invariant: the pieces do not depend on how the stream was divided into packets, apart from the number of reports about
//! the same garbled bytes. The buffer holds at most one message of the allowed size, and what was fed behind it.

use crate::SOH;
use crate::values::read_count;

const BEGIN: &[u8] = b"8=FIX";
/// BeginString and BodyLength, even with leading zeros, fit into this.
const PREFIX_BYTES_MAX: usize = 40;
const TRAILER_BYTES: usize = b"10=000\x01".len();
/// What is kept of a message that is too large: enough for its header.
const HEAD_BYTES: usize = 512;
/// A larger BodyLength is taken for damage, because skipping it would swallow the rest of the session.
const BODY_BYTES_MAX: u64 = 64 << 20;

/// Why bytes are no message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Garble {
    /// The first three fields are missing or out of order.
    #[error("it does not begin with BeginString (8), BodyLength (9) and MsgType (35)")]
    Beginning,
    /// No checksum stands where the length points.
    #[error("its BodyLength (9) does not end in front of a CheckSum (10) of three digits")]
    Length,
    /// The checksum differs from that of the bytes.
    #[error("its CheckSum (10) is wrong")]
    Checksum,
}

/// The next part of a stream.
#[derive(Debug, PartialEq, Eq)]
pub enum Piece {
    /// A whole message with the right length and checksum.
    Message(Vec<u8>),
    /// A message above the limit, which was skipped.
    TooLarge {
        /// Its first fields.
        head: Vec<u8>,
        /// Its size.
        bytes: usize,
    },
    /// Bytes that were skipped.
    Garbled(Garble),
}

struct Skipping {
    head: Vec<u8>,
    bytes: usize,
    /// Bytes in front of the trailer that have not arrived yet.
    left: usize,
    sum: u8,
}

/// See the module's description.
pub struct Splitter {
    buffer: Vec<u8>,
    start: usize,
    bytes_max: usize,
    skipping: Option<Skipping>,
}

impl Splitter {
    /// Creates a splitter for messages of at most `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Self {
        Self { buffer: Vec::new(), start: 0, bytes_max, skipping: None }
    }

    /// Adds the next bytes of the stream.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.buffer.drain(..self.start);
        self.start = 0;
        if self.buffer.is_empty() {
            // One burst must not leave a large buffer behind for the rest of the day.
            self.buffer.shrink_to(bytes.len().max(4096));
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next piece, or `None` until more bytes arrive.
    pub fn next_piece(&mut self) -> Option<Piece> {
        if self.skipping.is_some() {
            return self.skip();
        }
        let rest = &self.buffer[self.start..];
        let end = match body_end(rest) {
            Ok(end) => end?,
            Err(why) => return Some(self.search(why)),
        };
        let bytes = end + TRAILER_BYTES;
        if bytes > self.bytes_max {
            let head = rest.get(..HEAD_BYTES.min(end))?;
            let whole = head.iter().rposition(|byte| *byte == SOH).map_or(0, |last| last + 1);
            self.skipping = Some(Skipping { head: head[..whole].to_vec(), bytes, left: end, sum: 0 });
            return self.skip();
        }
        let message = rest.get(..bytes)?;
        let Some(stated) = stated_checksum(&message[end..]).filter(|_| message[end - 1] == SOH) else {
            return Some(self.search(Garble::Length));
        };
        self.start += bytes;
        let is_intact = stated == u64::from(checksum(&message[..end]));
        Some(if is_intact { Piece::Message(message.to_vec()) } else { Piece::Garbled(Garble::Checksum) })
    }

    /// Skips to the next bytes that may begin a message.
    fn search(&mut self, why: Garble) -> Piece {
        let rest = &self.buffer[self.start..];
        self.start += (1..rest.len()).find(|at| may_begin(&rest[*at..], BEGIN)).unwrap_or(rest.len());
        Piece::Garbled(why)
    }

    fn skip(&mut self) -> Option<Piece> {
        let skipping = self.skipping.as_mut()?;
        let rest = &self.buffer[self.start..];
        let (body, rest) = rest.split_at(skipping.left.min(rest.len()));
        skipping.sum = skipping.sum.wrapping_add(checksum(body));
        skipping.left -= body.len();
        self.start += body.len();
        let stated = stated_checksum(rest.get(..TRAILER_BYTES)?);
        let Skipping { head, bytes, sum, .. } = self.skipping.take()?;
        let Some(stated) = stated else { return Some(Piece::Garbled(Garble::Length)) };
        self.start += TRAILER_BYTES;
        let is_intact = stated == u64::from(sum);
        Some(if is_intact { Piece::TooLarge { head, bytes } } else { Piece::Garbled(Garble::Checksum) })
    }
}

pub(crate) fn checksum(bytes: &[u8]) -> u8 {
    bytes.iter().fold(0, |sum, byte| sum.wrapping_add(*byte))
}

fn stated_checksum(trailer: &[u8]) -> Option<u64> {
    read_count(trailer.strip_prefix(b"10=")?.strip_suffix(&[SOH])?)
}

fn may_begin(bytes: &[u8], prefix: &[u8]) -> bool {
    bytes.iter().zip(prefix).all(|(found, wanted)| found == wanted)
}

/// Returns the offset of the trailer according to BodyLength; `None` if the first fields are incomplete.
fn body_end(bytes: &[u8]) -> Result<Option<usize>, Garble> {
    let prefix = &bytes[..bytes.len().min(PREFIX_BYTES_MAX)];
    let (mut at, mut value) = (0, prefix);
    for name in [BEGIN, b"9="] {
        let rest = &prefix[at..];
        match rest.iter().position(|byte| *byte == SOH) {
            _ if !may_begin(rest, name) => return Err(Garble::Beginning),
            Some(end) => (at, value) = (at + end + 1, &rest[name.len()..end]),
            None if prefix.len() < PREFIX_BYTES_MAX => return Ok(None),
            None => return Err(Garble::Beginning),
        }
    }
    let length = read_count(value).filter(|length| *length <= BODY_BYTES_MAX).ok_or(Garble::Length)?;
    match bytes.get(at..at + 3) {
        Some(b"35=") => Ok(Some(at + length as usize)),
        Some(_) => Err(Garble::Beginning),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buffer_keeps_neither_garbage_nor_a_large_message_nor_a_burst() {
        let starts: [&[u8]; 4] =
            [b"", b"8=FIX", b"8=FIX.4.4\x019=900\x0135=", b"8=FIX.4.4\x019=60000000\x0135="];
        for (start, filler) in starts.into_iter().flat_map(|it| [(it, &b"x"[..]), (it, b"8=FIX\x019=")]) {
            let mut splitter = Splitter::new(1000);
            let packet = filler.repeat(100 / filler.len());
            for bytes in [start].into_iter().chain([&packet[..]; 200]) {
                splitter.feed(bytes);
                assert!(splitter.buffer.len() <= 1000 + packet.len());
                while splitter.next_piece().is_some() {}
            }
        }
        let mut splitter = Splitter::new(1000);
        splitter.feed(&vec![b'x'; 1 << 20]);
        while splitter.next_piece().is_some() {}
        splitter.feed(b"8");
        assert!(splitter.buffer.capacity() <= 4096);
    }
}
