//! Messages that arrive in front of their turn, and the ResendRequest for the gap before them.
//!
//! One request is open at a time, and asks for everything from the expected number on. If the resend stalls, or ends below
//! the highest number that was seen, another request follows. So a message that finds no room here may be dropped.

use std::collections::BTreeMap;

use super::SECOND_NS;
use crate::Message;

const KEPT_BYTES_MAX: usize = 1 << 20;
/// What an entry costs besides its text.
const ENTRY_BYTES: usize = 256;
/// Shortest wait for the next message of a resend.
const STALL_NS_MIN: u64 = 5 * SECOND_NS;

/// A message with a number above the expected one.
pub(super) struct Early {
    pub(super) message: Message,
    /// Size of a message that was too large; only its header is here.
    pub(super) excess: Option<usize>,
    /// Whether it had its effect already, so that only its number remains to be counted.
    pub(super) is_done: bool,
}

struct Request {
    /// The request is answered when this number was received.
    through: u64,
    expected: u64,
    /// When `expected` has last changed.
    moved_ns: u64,
}

#[derive(Default)]
pub(super) struct Gap {
    early: BTreeMap<u64, Early>,
    bytes: usize,
    highest: u64,
    request: Option<Request>,
}

impl Gap {
    pub(super) fn highest(&self) -> u64 {
        self.highest
    }

    pub(super) fn keep(&mut self, number: u64, early: Early) {
        self.highest = self.highest.max(number);
        if self.bytes < KEPT_BYTES_MAX && !self.early.contains_key(&number) {
            self.bytes += early.message.size() + ENTRY_BYTES;
            self.early.insert(number, early);
        }
    }

    /// Returns the first message, if its turn has come.
    ///
    /// A gap fill may have passed it. The counterparty has then withdrawn it, and it is dropped.
    pub(super) fn take(&mut self, expected: u64) -> Option<Early> {
        while let Some(first) = self.early.first_entry().filter(|first| *first.key() <= expected) {
            let (number, early) = first.remove_entry();
            self.bytes -= early.message.size() + ENTRY_BYTES;
            if number == expected {
                return Some(early);
            }
        }
        None
    }

    /// Returns whether a ResendRequest must be sent now, and if so takes it for sent.
    pub(super) fn ask(&mut self, expected: u64, now_ns: u64) -> bool {
        match &mut self.request {
            Some(request) if expected <= request.through => {
                if request.expected != expected {
                    (request.expected, request.moved_ns) = (expected, now_ns);
                }
                false
            }
            _ => {
                let request = Request { through: self.highest, expected, moved_ns: now_ns };
                self.request = (expected <= self.highest).then_some(request);
                self.request.is_some()
            }
        }
    }

    /// Gives up a request whose resend has stalled.
    pub(super) fn tick(&mut self, now_ns: u64, heartbeat_ns: u64) {
        self.request.take_if(|it| now_ns.saturating_sub(it.moved_ns) >= heartbeat_ns.max(STALL_NS_MIN));
    }

    /// States that the messages up to `received` may be missing again, and that the request may never have been sent.
    pub(super) fn reopen(&mut self, received: u64) {
        (self.highest, self.request) = (self.highest.max(received), None);
    }
}
