//! Which application messages the counterparty is known to have, and when to ask it.
//!
//! A socket takes bytes for a dead line too. But an engine processes messages in the order of their numbers, so its
//! answer to a TestRequest proves that it has all earlier ones.

use std::collections::VecDeque;

use super::{SECOND_NS, Stored};

/// Longest time between a message and the TestRequest for it, also without heartbeats.
const ASK_NS_MAX: u64 = 30 * SECOND_NS;
/// So many bytes cause a TestRequest at once, because the caller keeps only a megabyte of unproven messages.
const ASK_BYTES: usize = 256 << 10;
const QUESTIONS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Delivery {
    /// The counterparty has all messages below this number.
    proven_below: u64,
    /// Number of the last application message without a proof.
    unproven: Option<u64>,
    /// The same among those of earlier connections, until this one has resent it.
    unwritten: Option<u64>,
    /// Number and body of the TestRequests that were written, and have no answer.
    questions: VecDeque<(u64, Vec<u8>)>,
    /// Since when nobody has asked for a proof, and how many bytes were written in that time.
    unasked: (u64, usize),
}

impl Delivery {
    pub(super) fn new(unproven: Option<u64>, now_ns: u64) -> Self {
        Self { unproven, unwritten: unproven, unasked: (now_ns, 0), ..Self::default() }
    }

    pub(super) fn proven_below(&self) -> u64 {
        self.proven_below
    }

    pub(super) fn lacks_proof(&self) -> bool {
        self.unproven.is_some()
    }

    /// Returns whether a TestRequest is due, and if so takes it for sent.
    pub(super) fn ask(&mut self, heartbeat_ns: u64, now_ns: u64) -> bool {
        let every_ns = if heartbeat_ns == 0 { ASK_NS_MAX } else { heartbeat_ns.min(ASK_NS_MAX) };
        let (since_ns, bytes) = self.unasked;
        let is_due = self.lacks_proof() && (now_ns >= since_ns + every_ns || bytes >= ASK_BYTES);
        if is_due {
            self.unasked = (now_ns, 0);
        }
        is_due
    }

    pub(super) fn on_written(&mut self, stored: Stored<'_>, is_resent: bool, now_ns: u64) {
        match stored.code {
            _ if is_resent => self.unwritten = self.unwritten.filter(|last| *last != stored.number),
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
            self.prove(self.questions[index].0);
            self.questions.drain(..=index);
        }
    }

    /// The counterparty has read all that this connection has written, which ends below this number.
    pub(super) fn on_all_read(&mut self, below: u64) {
        if self.unwritten.is_none() {
            self.prove(below);
        }
    }

    fn prove(&mut self, below: u64) {
        (self.proven_below, self.unwritten) = (below, None);
        self.unproven.take_if(|last| *last < below);
    }
}
