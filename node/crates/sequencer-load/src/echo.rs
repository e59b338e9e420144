//! Comparison of the received messages with the sent ones.

use std::collections::VecDeque;

use hdrhistogram::Histogram;
use sequencer_wire::{Frame, FrameKind, Frames, Position, Term};

use crate::load::Load;
use crate::report::histogram;

/// Size of the time and the number in each message, in bytes; they follow the prefix.
pub(crate) const HEADER_BYTES: usize = 16;
pub(crate) const FILLER: u8 = 7;
/// The filler of one message in this many is compared completely, as in the harness for other systems. The checksum of every message is verified before.
const FILLER_CHECK_EVERY: u64 = 64;

/// A service of the chain.
struct Hop {
    service: u32,
    /// Inputs without an answer so far: position, and header with time and number.
    asked: VecDeque<(Position, [u8; HEADER_BYTES])>,
    /// Position of the first input.
    first: Option<Position>,
}

/// See the module's description.
pub(crate) struct Echoes {
    /// Session of the load generator; frames of other sessions are skipped.
    session: u32,
    /// Empty when the messages themselves are measured.
    hops: Vec<Hop>,
    /// Position of the first message of this phase, once it is acknowledged.
    pub(crate) begin: Option<Position>,
    /// Origin of the newest answer that [`Self::take_copy`] has counted.
    answered: Position,
    /// Number of the next message.
    pub(crate) received: u64,
    pub(crate) damaged: u64,
    pub(crate) rtt_ns: Histogram<u64>,
    pub(crate) last_ns: u64,
    pub(crate) longest_gap_ns: u64,
    size: usize,
    prefix: Vec<u8>,
}

impl Echoes {
    pub(crate) fn new(session: u32, load: &Load) -> Self {
        let services = load.echo.iter().flat_map(|echo| &echo.services);
        Self {
            session,
            hops: services.map(|&service| Hop { service, asked: VecDeque::new(), first: None }).collect(),
            begin: None,
            answered: Position::START,
            received: 0,
            damaged: 0,
            rtt_ns: histogram(),
            last_ns: 0,
            longest_gap_ns: 0,
            size: load.size,
            prefix: load.prefix.clone(),
        }
    }

    /// Verifies and processes frames. The subscription does not verify them, so each checksum is computed once.
    pub(crate) fn take(&mut self, from: Position, previous: Term, frames: &[u8], now_ns: u64) {
        let before = self.received;
        for frame in Frames::new(frames, from, previous) {
            let Ok(frame) = frame else {
                self.damaged += 1;
                break;
            };
            let (kind, source) = (frame.fields.kind, frame.fields.source_id);
            if kind == FrameKind::Message && source == self.session {
                self.pass_on(0, &frame, now_ns);
            } else if kind == FrameKind::Output
                && let Some(hop) = self.hops.iter().position(|hop| hop.service == source)
            {
                self.note_answer(hop, &frame, now_ns);
            }
        }
        if self.received > before {
            self.end_gap(now_ns);
        }
    }

    /// Processes an early answer or its committed output, whichever arrives first. Returns whether it comes from the last service.
    pub(crate) fn take_copy(&mut self, service: u32, origin: Position, payload: &[u8], now_ns: u64) -> bool {
        let is_last = self.hops.last().is_some_and(|hop| hop.service == service);
        if is_last && origin > self.answered && self.begin.is_some_and(|begin| origin >= begin) {
            self.answered = origin;
            self.note(payload, now_ns);
            self.end_gap(now_ns);
        }
        is_last
    }

    fn end_gap(&mut self, now_ns: u64) {
        self.longest_gap_ns = self.longest_gap_ns.max(now_ns - self.last_ns.min(now_ns));
        self.last_ns = now_ns;
    }

    /// Expects an answer to the frame from a service, or counts the frame if the chain ends before that service.
    fn pass_on(&mut self, index: usize, frame: &Frame<'_>, now_ns: u64) {
        let header = self.header(frame.payload);
        let Some(hop) = self.hops.get_mut(index) else { return self.note(frame.payload, now_ns) };
        hop.first.get_or_insert(frame.at);
        hop.asked.push_back((frame.at, header));
    }

    /// Processes an answer. Each input has one answer, in the order of the inputs.
    fn note_answer(&mut self, index: usize, frame: &Frame<'_>, now_ns: u64) {
        let (cause, answered) = (frame.fields.cause, self.header(frame.payload));
        let hop = &mut self.hops[index];
        if hop.first.is_none_or(|first| cause < first) {
            // The answer belongs to a message from before this phase.
            return;
        }
        match hop.asked.front() {
            Some((at, header)) if *at == cause => {
                self.damaged += u64::from(*header != answered);
                hop.asked.pop_front();
                self.pass_on(index + 1, frame, now_ns);
            }
            // An earlier message has no answer, this message has two, or the answer belongs to no message.
            _ => {
                self.damaged += 1;
                hop.asked.retain(|(at, _)| *at > cause);
            }
        }
    }

    /// Header of a message: time and number.
    fn header(&self, payload: &[u8]) -> [u8; HEADER_BYTES] {
        let at = self.prefix.len();
        payload
            .get(at..at + HEADER_BYTES)
            .map_or([0xff; HEADER_BYTES], |bytes| bytes.try_into().expect("the header has this length"))
    }

    fn note(&mut self, payload: &[u8], now_ns: u64) {
        let header = u128::from_le_bytes(self.header(payload));
        let (intended_ns, sequence) = (header as u64, (header >> 64) as u64);
        let is_due = self.received.is_multiple_of(FILLER_CHECK_EVERY);
        let is_filler = |filler: &[u8]| !is_due || filler.iter().all(|byte| *byte == FILLER);
        let is_whole = payload.len() == self.size
            && payload.starts_with(&self.prefix)
            && payload.get(self.prefix.len() + HEADER_BYTES..).is_some_and(is_filler);
        self.damaged += u64::from(sequence != self.received || !is_whole);
        self.rtt_ns.saturating_record(now_ns.saturating_sub(intended_ns).max(1));
        self.received += 1;
    }
}

#[cfg(test)]
mod tests {
    use sequencer_wire::{FrameFields, encode_frame, frame_bytes};

    use super::*;
    use crate::load::{Echo, Idle};

    const SESSION: u32 = 3;
    const SERVICE: u32 = 9;

    fn echoes() -> Echoes {
        let load = Load {
            size: 40,
            rate: 0.0,
            window: 8,
            seconds: 1.0,
            warmup_seconds: 0.0,
            idle: Idle::Wait,
            prefix: vec![0x91],
            echo: Some(Echo { services: vec![SERVICE], schema_id: 1, schema_version: 1, is_early: false }),
        };
        Echoes::new(SESSION, &load)
    }

    fn payload(number: u64) -> Vec<u8> {
        let mut payload = vec![0x91; 1];
        payload.extend(5u64.to_le_bytes());
        payload.extend(number.to_le_bytes());
        payload.resize(40, FILLER);
        payload
    }

    /// Reads a log of messages (without a cause) and of answers to the frame with the given index.
    fn run(log: &[(Option<u64>, u64)]) -> Echoes {
        let frame_size = frame_bytes(40);
        let mut bytes = Vec::new();
        for (cause, number) in log {
            let at = Position(bytes.len() as u64);
            let fields = FrameFields {
                kind: if cause.is_some() { FrameKind::Output } else { FrameKind::Message },
                flags: 0,
                source_id: if cause.is_some() { SERVICE } else { SESSION },
                source_sequence: 1,
                timestamp_ns: 0,
                cause: Position(cause.unwrap_or(0) * frame_size as u64),
                schema_id: 1,
                schema_version: 1,
                epoch: 1,
            };
            let start = bytes.len();
            bytes.resize(start + frame_size, 0);
            encode_frame(&mut bytes[start..], at, Term(1), &fields, &payload(*number)).expect("it fits");
        }
        let mut echoes = echoes();
        echoes.take(Position(0), Term(1), &bytes, 10);
        echoes
    }

    #[test]
    fn one_equal_answer_for_each_message_is_right_and_nothing_else() {
        let asked = [(None, 0), (None, 1)];
        let good = run(&[asked[0], asked[1], (Some(0), 0), (Some(1), 1)]);
        assert_eq!((good.received, good.damaged), (2, 0));
        let twice = run(&[asked[0], asked[1], (Some(0), 0), (Some(0), 0), (Some(1), 1)]);
        assert_eq!((twice.received, twice.damaged), (2, 1));
        let left_out = run(&[asked[0], asked[1], (Some(1), 1)]);
        assert_eq!((left_out.received, left_out.damaged), (0, 1));
        let changed = run(&[asked[0], (Some(0), 7)]);
        assert!(changed.damaged > 0);
    }
}
