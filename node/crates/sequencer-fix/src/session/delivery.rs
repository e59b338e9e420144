//! Which application messages the counterparty is known to have, and when to ask it.
//!
//! A socket takes bytes for a dead line too. But an engine processes messages in the order of their numbers, so its
//! answer to a TestRequest proves that it has all earlier ones.

use std::collections::VecDeque;

use super::Stored;

/// So many bytes cause a TestRequest at once, because the caller keeps only a megabyte of unproven messages.
const ASK_BYTES: usize = 256 << 10;
const QUESTIONS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Delivery {
    /// The counterparty has all messages below this number.
    proven_below: u64,
    /// Number of the last application message without a proof.
    unproven: Option<u64>,
    /// Whether an order has come since the last proof. Its report may get in front of a Logout that is decided now.
    has_order: bool,
    /// Number and body of the TestRequests that were written, and have no answer.
    questions: VecDeque<(u64, Vec<u8>)>,
    /// Since when nobody has asked for a proof, and how many bytes were written in that time.
    unasked: (u64, usize),
}

impl Delivery {
    pub(super) fn new(unproven: Option<u64>, now_ns: u64) -> Self {
        Self { unproven, unasked: (now_ns, 0), ..Self::default() }
    }

    pub(super) fn proven_below(&self) -> u64 {
        self.proven_below
    }

    pub(super) fn lacks_proof(&self) -> bool {
        self.unproven.is_some() || self.has_order
    }

    pub(super) fn is_settled(&self) -> bool {
        !self.lacks_proof() && self.questions.is_empty()
    }

    pub(super) fn on_order(&mut self) {
        self.has_order = true;
    }

    /// Returns whether a TestRequest is due, and if so takes it for sent.
    pub(super) fn ask(&mut self, every_ns: u64, now_ns: u64) -> bool {
        let (since_ns, bytes) = self.unasked;
        let is_due = self.unproven.is_some() && (now_ns >= since_ns + every_ns || bytes >= ASK_BYTES);
        if is_due {
            self.unasked = (now_ns, 0);
        }
        is_due
    }

    /// A message was written for the first time.
    pub(super) fn on_written(&mut self, stored: Stored<'_>, now_ns: u64) {
        match stored.code {
            b"1" => {
                if self.questions.len() == QUESTIONS_MAX {
                    self.questions.pop_back();
                }
                self.questions.push_back((stored.number, stored.body.to_vec()));
            }
            b"" | b"0" | b"2" | b"3" | b"4" | b"5" | b"A" => {}
            _ => {
                if self.unproven.replace(stored.number).is_none() {
                    self.unasked = (now_ns, 0);
                }
                self.unasked.1 += stored.body.len();
            }
        }
    }

    /// The counterparty has a gap. Some engines answer a TestRequest that lies behind it.
    pub(super) fn on_gap(&mut self) {
        self.questions.clear();
    }

    /// The counterparty has sent a Heartbeat with this TestReqID.
    pub(super) fn on_answer(&mut self, id: &[u8]) {
        let body = [b"112=", id, b"\x01"].concat();
        if let Some(index) = self.questions.iter().position(|(_, asked)| *asked == body) {
            (self.proven_below, self.has_order) = (self.questions[index].0, false);
            self.unproven.take_if(|last| *last < self.proven_below);
            self.questions.drain(..=index);
        }
    }
}
