//! The messages that the session layer sends.

use crate::{Body, Fault, Message, Reason, Timestamp, tag};

/// A reply repeats at most this much of a value.
const ECHO_BYTES_MAX: usize = 1024;

/// A message without a number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// MsgType.
    pub code: &'static [u8],
    /// The fields outside the envelope.
    pub body: Body,
}

impl Reply {
    pub(super) fn with(code: &'static [u8], fill: impl FnOnce(&mut Body) -> &mut Body) -> Self {
        let mut body = Body::default();
        fill(&mut body);
        Self { code, body }
    }

    pub(super) fn heartbeat(test: Option<&[u8]>) -> Self {
        Self::with(b"0", |body| optional(body, tag::TEST_REQ_ID, test))
    }

    pub(super) fn test_request(now_ns: i64) -> Self {
        Self::with(b"1", |body| {
            body.text(tag::TEST_REQ_ID, &Timestamp::from_unix_ns(now_ns).text()[..Timestamp::width(false)])
        })
    }

    pub(super) fn resend_request(begin: u64) -> Self {
        Self::with(b"2", |body| body.count(tag::BEGIN_SEQ_NO, begin).count(tag::END_SEQ_NO, 0))
    }

    pub(super) fn logout(text: &str) -> Self {
        Self::with(b"5", |body| optional(body, tag::TEXT, Some(text.as_bytes())))
    }

    pub(super) fn reject(message: &Message, fault: Fault, text: &str) -> Self {
        Self::with(b"3", |body| {
            refer_to(body, message);
            if fault.tag > 0 {
                body.count(tag::REF_TAG_ID, fault.tag.into());
            }
            optional(body, tag::REF_MSG_TYPE, Some(message.code()));
            // FIX 4.2 does not have the later reasons.
            let reason = fault.reason as u64;
            if reason <= Reason::InvalidType as u64 || message.get(tag::BEGIN_STRING) != Some(b"FIX.4.2") {
                body.count(tag::SESSION_REJECT_REASON, reason);
            }
            body.text(tag::TEXT, text.as_bytes())
        })
    }

    /// Returns a BusinessMessageReject with a value of BusinessRejectReason (380).
    pub fn business_reject(message: &Message, reason: u64, text: &[u8]) -> Self {
        Self::with(b"j", |body| {
            refer_to(body, message).text(tag::REF_MSG_TYPE, message.code());
            optional(body, tag::BUSINESS_REJECT_REF_ID, message.get(tag::CL_ORD_ID));
            optional(body.count(tag::BUSINESS_REJECT_REASON, reason), tag::TEXT, Some(text))
        })
    }
}

fn optional<'a>(body: &'a mut Body, tag: u32, value: Option<&[u8]>) -> &'a mut Body {
    match value {
        None | Some([]) => body,
        Some(value) => body.text(tag, &value[..value.len().min(ECHO_BYTES_MAX)]),
    }
}

/// Routes a reply back to the desk or third party that has sent a message, and names its number.
fn refer_to<'a>(body: &'a mut Body, message: &Message) -> &'a mut Body {
    for (one, other) in tag::MIRRORED {
        optional(optional(body, one, message.get(other)), other, message.get(one));
    }
    body.count(tag::REF_SEQ_NUM, message.count(tag::MSG_SEQ_NUM).unwrap_or(0))
}
