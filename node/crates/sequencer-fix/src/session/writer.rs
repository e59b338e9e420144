//! The one way out for live and resent messages. It has a cursor into the stored messages, and no queue of them.
//!
//! A resend comes first, and ends in front of the cursor, so no message leaves as a duplicate before it leaves as an
//! original. Invariant: a gap fill passes only over stored session messages and over numbers that were never used.

use std::collections::VecDeque;
use std::ops::Range;

use crate::{Body, Envelope, Route, tag};

/// Further requests are merged with the last one.
const RESENDS_MAX: usize = 8;

/// A numbered message, or a range of numbers that were skipped.
#[derive(Clone, Copy, Debug)]
pub struct Stored<'a> {
    /// The first number.
    pub number: u64,
    /// How many numbers it takes; 1 for a message.
    pub count: u64,
    /// Time of its frame in the log.
    pub time_ns: i64,
    /// MsgType; empty for skipped numbers.
    pub code: &'a [u8],
    /// The fields outside the envelope.
    pub body: &'a [u8],
}

#[derive(Default)]
pub(super) struct Writer {
    /// Number of the next live message; 0 before `open`.
    cursor: u64,
    resends: VecDeque<Range<u64>>,
    /// First number and time of the session messages that the current resend has passed since it last wrote.
    unfilled: Option<(u64, i64)>,
    /// The number that the counterparty has said it expects, in its Logon.
    expected_by_peer: Option<u64>,
    has_logged_out: bool,
    pub(super) output: Vec<u8>,
}

impl Writer {
    /// Stops until the next `open`.
    pub(super) fn begin(&mut self, expected_by_peer: Option<u64>) {
        *self = Self { expected_by_peer, output: std::mem::take(&mut self.output), ..Self::default() };
    }

    pub(super) fn open(&mut self, number: u64) {
        self.cursor = number;
    }

    pub(super) fn has_logged_out(&self) -> bool {
        self.has_logged_out
    }

    pub(super) fn is_resending(&self) -> bool {
        !self.resends.is_empty()
    }

    /// Returns the highest number that the counterparty can know of.
    pub(super) fn last_written(&self) -> u64 {
        self.cursor.saturating_sub(1)
    }

    /// Resends from `first` to `last`, which must not exceed `last_written`.
    pub(super) fn resend(&mut self, first: u64, last: u64) {
        let mut range = first..last + 1;
        if self.resends.len() >= RESENDS_MAX
            && let Some(other) = self.resends.pop_back()
        {
            range = range.start.min(other.start)..range.end.max(other.end);
        }
        self.resends.push_back(range);
    }

    pub(super) fn cancel_resends(&mut self) {
        self.resends.clear();
        self.unfilled = None;
    }

    pub(super) fn wanted(&self) -> Option<u64> {
        let live = Some(self.cursor).filter(|cursor| *cursor > 0 && !self.has_logged_out);
        self.resends.front().map(|range| range.start).or(live)
    }

    pub(super) fn write(&mut self, stored: Stored<'_>, route: &Route, now_ns: i64) -> bool {
        let end = stored.number + stored.count;
        let Some(number) = self.wanted().filter(|number| (stored.number..end).contains(number)) else {
            return false;
        };
        let Stored { code, time_ns, body, .. } = stored;
        let envelope = Envelope { code, number, sending_ns: now_ns.max(time_ns), original_ns: None };
        let Some(range) = self.resends.front_mut() else {
            self.cursor = end;
            if code.is_empty() {
                self.unfilled = Some((number, time_ns));
                self.fill(end, route, now_ns);
            } else {
                route.seal(envelope, body, &mut self.output);
            }
            self.has_logged_out = code == b"5";
            if let Some(first) = self.expected_by_peer.take().filter(|first| *first < number) {
                self.resend(first, number);
            }
            return true;
        };
        range.start = end.min(range.end);
        let range = range.clone();
        // Of the session messages, only a Reject is repeated.
        if matches!(code, b"" | b"0" | b"1" | b"2" | b"4" | b"5" | b"A") {
            self.unfilled.get_or_insert((number, time_ns));
        } else {
            self.fill(number, route, now_ns);
            route.seal(Envelope { original_ns: Some(time_ns), ..envelope }, body, &mut self.output);
        }
        if range.is_empty() {
            self.fill(range.end, route, now_ns);
            self.resends.pop_front();
        }
        true
    }

    fn fill(&mut self, next: u64, route: &Route, now_ns: i64) {
        if let Some((number, time_ns)) = self.unfilled.take() {
            let envelope =
                Envelope { code: b"4", number, sending_ns: now_ns.max(time_ns), original_ns: Some(time_ns) };
            let mut body = Body::default();
            body.text(tag::GAP_FILL_FLAG, b"Y").count(tag::NEW_SEQ_NO, next);
            route.seal(envelope, &body.0, &mut self.output);
        }
    }
}
