//! Writes messages. A body is encoded once, and gets a new envelope each time that it is sent.

use crate::splitter::checksum;
use crate::{SOH, Timestamp, tag};

/// The fields of a message outside its envelope. Fields of the header must come first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Body(pub Vec<u8>);

impl Body {
    /// Adds a field. A separator in the value becomes `?`, so that no value can add a field of its own.
    pub fn text(&mut self, tag: u32, value: &[u8]) -> &mut Self {
        put_tag(&mut self.0, tag);
        self.0.extend(value.iter().map(|byte| if *byte == SOH { b'?' } else { *byte }));
        self.0.push(SOH);
        self
    }

    /// Adds a field with a number.
    pub fn count(&mut self, tag: u32, value: u64) -> &mut Self {
        put_tag(&mut self.0, tag);
        put_digits(&mut self.0, value);
        self.0.push(SOH);
        self
    }

    /// Adds a data field, with its length in front of it.
    pub fn data(&mut self, length_tag: u32, tag: u32, value: &[u8]) -> &mut Self {
        self.count(length_tag, value.len() as u64);
        put_tag(&mut self.0, tag);
        self.0.extend_from_slice(value);
        self.0.push(SOH);
        self
    }
}

/// What all outgoing messages of a session have in common.
#[derive(Clone, Debug, Default)]
pub struct Route {
    /// BeginString.
    pub version: Vec<u8>,
    /// SenderCompID.
    pub sender: Vec<u8>,
    /// TargetCompID.
    pub target: Vec<u8>,
    /// SenderSubID and TargetSubID of messages that have none of their own; empty for none.
    pub sub_ids: [Vec<u8>; 2],
    /// Whether times have six decimals, instead of three.
    pub has_microseconds: bool,
}

/// What differs between two transmissions.
#[derive(Clone, Copy, Debug)]
pub struct Envelope<'a> {
    /// MsgType.
    pub code: &'a [u8],
    /// MsgSeqNum.
    pub number: u64,
    /// SendingTime, in nanoseconds since the Unix epoch.
    pub sending_ns: i64,
    /// OrigSendingTime of a possible duplicate.
    pub original_ns: Option<i64>,
}

impl Route {
    /// Appends a whole message to `out`.
    pub fn seal(&self, envelope: Envelope<'_>, body: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        out.reserve(body.len() + 160);
        let mut all = Body(std::mem::take(out));
        all.text(tag::BEGIN_STRING, &self.version).0.extend_from_slice(b"9=");
        let length_at = all.0.len();
        all.text(tag::MSG_TYPE, envelope.code).count(tag::MSG_SEQ_NUM, envelope.number);
        all.text(tag::SENDER_COMP_ID, &self.sender).text(tag::TARGET_COMP_ID, &self.target);
        for (start, id) in [b"50=", b"57="].into_iter().zip(&self.sub_ids) {
            if !id.is_empty() && !body.split(|byte| *byte == SOH).any(|field| field.starts_with(start)) {
                all.0.extend(start.iter().chain(id).chain(&[SOH]));
            }
        }
        let width = Timestamp::width(self.has_microseconds);
        all.text(tag::SENDING_TIME, &Timestamp::from_unix_ns(envelope.sending_ns).text()[..width]);
        if let Some(original_ns) = envelope.original_ns {
            all.text(tag::POSS_DUP_FLAG, b"Y");
            all.text(tag::ORIG_SENDING_TIME, &Timestamp::from_unix_ns(original_ns).text()[..width]);
        }
        *out = all.0;
        let header_end = out.len();
        put_digits(out, (header_end - length_at + body.len()) as u64);
        out.push(SOH);
        let length_bytes = out.len() - header_end;
        out[length_at..].rotate_right(length_bytes);
        out.extend_from_slice(body);
        let sum = checksum(&out[start..]);
        out.extend_from_slice(&[
            b'1',
            b'0',
            b'=',
            b'0' + sum / 100,
            b'0' + sum / 10 % 10,
            b'0' + sum % 10,
            SOH,
        ]);
    }
}

fn put_tag(out: &mut Vec<u8>, tag: u32) {
    put_digits(out, tag.into());
    out.push(b'=');
}

fn put_digits(out: &mut Vec<u8>, value: u64) {
    if value >= 10 {
        put_digits(out, value / 10);
    }
    out.push(b'0' + (value % 10) as u8);
}
