//! Outputs of a service's replica, encoded once and kept until the socket has accepted them.
//!
//! 1. When a leader is found, a *transmission* begins, and the caller is notified. The caller sends every output that it has not read in the log, from the
//!    first on.
//! 2. Consecutive outputs form one batch. A batch counts as sent when the socket has accepted it. The caller reads the result in the log.
//! 3. The first refusal of a transmission is reported and ends it, because the outputs behind it would only leave a gap. The loss of the leader ends it as
//!    well. The next transmission begins when the caller rewinds, or when a leader is found.
//!
//! ```text
//!   0        sent                     open                  end
//!   | gone     | whole messages         | a batch that grows |
//! ```
//! All messages of a transmission carry the same tag, which distinguishes its refusals from those of earlier transmissions.

use std::collections::VecDeque;

use sequencer_protocol::{
    Ask, BatchKind, BatchWriter, Command, HEAD_BYTES, RECORD_HEAD_BYTES, Record, Reply, encode_ask,
    record_bytes,
};
use sequencer_wire::bytes::{put, u32_at};
use sequencer_wire::{FrameKind, LogEnd, PAYLOAD_BYTES_MAX, Position, Term};

use crate::error::ClientError;
use crate::event::Event;
use crate::refusals::refusal_of;
use crate::session::next_tag;
use crate::settings::OutputSettings;

/// A batch above this size gets no further record: the leader starts to process a batch only when it is complete.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Transmissions of one connection whose late replies are recognized. Replies arrive in order, so those of older transmissions have arrived.
const TAGS_MAX: usize = 64;
/// Offset of the tag in the header of a message.
const TAG_AT: usize = 12;

/// The unfinished batch at the end of the buffer.
struct OpenBatch {
    writer: BatchWriter,
    start: usize,
    epoch: u32,
    /// Output sequence that continues the batch.
    next_k: u64,
    basis: Option<LogEnd>,
}

/// See the module's description.
pub(crate) struct Outputs {
    pub(crate) settings: OutputSettings,
    buffer: Vec<u8>,
    sent: usize,
    open: Option<OpenBatch>,
    /// Tags of the transmissions on this connection; the last one is the current one.
    tags: VecDeque<u32>,
    /// The caller was notified of the leader.
    is_told: bool,
    is_sending: bool,
}

impl Outputs {
    pub(crate) fn new(settings: OutputSettings) -> Self {
        let buffer = Vec::with_capacity(2 * settings.window_bytes);
        Self {
            settings,
            buffer,
            sent: 0,
            open: None,
            tags: VecDeque::with_capacity(TAGS_MAX),
            is_told: false,
            is_sending: false,
        }
    }

    /// Starts a transmission and notifies the caller, if the leader is new or may have lost earlier outputs.
    pub(crate) fn begin(&mut self, term: Term, tags: &mut u32, on_event: &mut dyn FnMut(Event<'_>)) {
        if !self.is_told {
            self.is_told = true;
            self.rewind(tags);
            on_event(Event::OutputsWanted { term });
        }
    }

    /// Restarts the transmission. Does nothing without a leader.
    pub(crate) fn rewind(&mut self, tags: &mut u32) {
        if self.is_told {
            self.discard();
            if self.tags.len() == TAGS_MAX {
                self.tags.pop_front();
            }
            self.tags.push_back(next_tag(tags));
            self.is_sending = true;
        }
    }

    /// Ends the transmission, because sent outputs may be lost.
    pub(crate) fn void(&mut self) {
        self.end();
        self.is_told = false;
    }

    fn end(&mut self) {
        self.discard();
        self.is_sending = false;
    }

    /// Handles the loss of the connection: its pending replies will not arrive.
    pub(crate) fn forget(&mut self) {
        self.void();
        self.tags.clear();
    }

    fn discard(&mut self) {
        self.buffer.clear();
        self.sent = 0;
        self.open = None;
    }

    /// Free room for records, in bytes; 0 while no transmission is active.
    pub(crate) fn room(&self) -> usize {
        if self.is_sending {
            self.settings.window_bytes.saturating_sub(self.buffer.len() - self.sent)
        } else {
            0
        }
    }

    /// Queues an output; returns false when there is no room or no leader.
    ///
    /// # Errors
    /// [`ClientError::TooLarge`].
    #[inline]
    pub(crate) fn push(
        &mut self,
        epoch: u32,
        k: u64,
        record: &Record<'_>,
        basis: Option<LogEnd>,
        limit_bytes: usize,
    ) -> Result<bool, ClientError> {
        let bytes = record.payload.len();
        let limit_bytes = limit_bytes.min(PAYLOAD_BYTES_MAX);
        if bytes > limit_bytes {
            return Err(ClientError::TooLarge { bytes, limit_bytes });
        }
        // An output that is larger than the window is sent alone.
        let room = self.room();
        if record_bytes(bytes) > room && room < self.settings.window_bytes || room == 0 {
            return Ok(false);
        }
        let Self { settings, buffer, open, tags, .. } = self;
        let continues = open.as_ref().is_some_and(|open| {
            (open.epoch, open.next_k, open.basis) == (epoch, k, basis)
                && buffer.len() - open.start + record_bytes(bytes) <= BATCH_BYTES_MAX
        });
        if !continues {
            seal(open, buffer);
            let start = buffer.len();
            let kind = BatchKind::Outputs;
            let mut writer = BatchWriter::begin(buffer, kind, settings.service, epoch, k, settings.replica);
            if let Some(basis) = basis {
                writer.name_basis(buffer, basis);
            }
            put(buffer, start + TAG_AT, tags.back().copied().unwrap_or(0).to_le_bytes());
            *open = Some(OpenBatch { writer, start, epoch, next_k: k, basis });
        }
        let open = open.as_mut().expect("the batch was just opened");
        open.writer.push(buffer, record);
        open.next_k += 1;
        Ok(true)
    }

    /// Queues the last output of an epoch; the next epoch begins at `at`. Returns false when there is no room or no leader.
    pub(crate) fn push_end(&mut self, epoch: u32, k: u64, at: Position) -> bool {
        if self.room() < RECORD_HEAD_BYTES {
            return false;
        }
        seal(&mut self.open, &mut self.buffer);
        let command = Command {
            kind: FrameKind::OutputEnd as u8,
            source_id: self.settings.service,
            epoch,
            sequence: k,
            cause: at,
            replica: self.settings.replica,
            body: &[],
        };
        let tag = self.tags.back().copied().unwrap_or(0);
        encode_ask(&mut self.buffer, tag, &Ask::Command(command));
        true
    }

    /// Next complete message; it counts as sent.
    pub(crate) fn next_message(&mut self) -> Option<&[u8]> {
        if self.sent == self.buffer.len() {
            self.buffer.clear();
            self.sent = 0;
            return None;
        }
        // Otherwise the buffer would keep sent messages for as long as others wait behind them.
        let is_heavy = self.sent >= self.settings.window_bytes;
        if is_heavy || self.open.as_ref().is_some_and(|open| open.start == self.sent) {
            seal(&mut self.open, &mut self.buffer);
        }
        if is_heavy {
            self.buffer.drain(..self.sent);
            self.sent = 0;
        }
        let start = self.sent;
        debug_assert!(self.buffer.len() - start >= HEAD_BYTES, "the buffer contains whole messages");
        self.sent += u32_at(&self.buffer, start) as usize;
        Some(&self.buffer[start..self.sent])
    }

    /// Whether a reply belongs to a transmission. Reports the first refusal of the current transmission, and ends it.
    pub(crate) fn on_answer(&mut self, tag: u32, reply: &Reply, on_event: &mut dyn FnMut(Event<'_>)) -> bool {
        if !self.tags.contains(&tag) {
            return false;
        }
        if self.is_sending
            && self.tags.back() == Some(&tag)
            && let Some(refusal) = refusal_of(reply)
        {
            self.end();
            let k = match reply {
                Reply::Refused { sequence, .. } => sequence.unwrap_or(0),
                Reply::Done(_) => 0,
            };
            on_event(Event::OutputsRefused { k, refusal });
        }
        true
    }
}

/// Completes the unfinished batch.
fn seal(open: &mut Option<OpenBatch>, buffer: &mut [u8]) {
    if let Some(open) = open.take() {
        open.writer.seal(buffer);
    }
}

#[cfg(test)]
mod tests {
    use sequencer_protocol::{Batch, decode_ask, peek_message};
    use serde_json::Map;

    use super::*;

    fn outputs(window_bytes: usize) -> (Outputs, u32) {
        let mut tags = 6;
        let settings = OutputSettings { window_bytes, ..OutputSettings::new(9, 2) };
        let mut outputs = Outputs::new(settings);
        let mut told = 0;
        for _ in 0..2 {
            outputs.begin(Term(1), &mut tags, &mut |_| told += 1);
        }
        assert_eq!(told, 1);
        (outputs, tags)
    }

    fn record(payload: &[u8]) -> Record<'_> {
        Record { schema_id: 3, schema_version: 1, cause: Position(72), payload }
    }

    fn push(outputs: &mut Outputs, epoch: u32, k: u64, payload: &[u8]) -> bool {
        outputs.push(epoch, k, &record(payload), None, 1 << 20).expect("it is small enough")
    }

    /// All messages that leave now: for a batch its epoch, first output sequence and payloads; for an end its epoch, output sequence and position.
    fn sent(outputs: &mut Outputs) -> Vec<(u32, u64, Vec<Vec<u8>>)> {
        let mut found = Vec::new();
        while let Some(message) = outputs.next_message() {
            let (head, ask) = decode_ask(message).expect("it was sealed");
            assert_eq!((head.tag, peek_message(message).expect("whole")), (7, Some(message)));
            found.push(match ask {
                Ask::Batch(batch @ Batch { kind: BatchKind::Outputs, source: 9, extra: 2, .. }) => {
                    let payloads = batch.records().map(|record| record.expect("good").payload.to_vec());
                    (batch.epoch, batch.first, payloads.collect())
                }
                Ask::Command(end) if end.kind == FrameKind::OutputEnd as u8 => {
                    (end.epoch, end.sequence, vec![end.cause.0.to_le_bytes().to_vec()])
                }
                other => panic!("{other:?}"),
            });
        }
        found
    }

    #[test]
    fn outputs_that_follow_each_other_leave_in_one_batch_and_an_end_between_two() {
        let (mut outputs, _) = outputs(4096);
        assert!(push(&mut outputs, 1, 5, b"five") && push(&mut outputs, 1, 6, b""));
        assert!(outputs.push_end(1, 7, Position(800)));
        assert!(push(&mut outputs, 2, 1, b"one") && push(&mut outputs, 2, 4, b"four"));
        let expected = [
            (1, 5, vec![b"five".to_vec(), Vec::new()]),
            (1, 7, vec![800u64.to_le_bytes().to_vec()]),
            (2, 1, vec![b"one".to_vec()]),
            (2, 4, vec![b"four".to_vec()]),
        ];
        assert_eq!(sent(&mut outputs), expected);
        assert!(outputs.next_message().is_none());
    }

    #[test]
    fn the_window_bounds_what_waits_and_a_record_that_exceeds_it_goes_alone() {
        let (mut outputs, _) = outputs(256);
        assert!(push(&mut outputs, 1, 1, &[1; 100]));
        let room = outputs.room();
        assert!(room < 256 - 100);
        assert!(!push(&mut outputs, 1, 2, &[2; 120]), "there is no room for it");
        assert_eq!(outputs.room(), room);
        assert_eq!(sent(&mut outputs).len(), 1);
        assert!(push(&mut outputs, 1, 2, &[2; 1000]), "alone");
        assert!(!push(&mut outputs, 1, 3, b""));
        assert_eq!(sent(&mut outputs).len(), 1);
        let large = outputs.push(1, 3, &record(&[0; 200]), None, 199);
        assert!(matches!(large, Err(ClientError::TooLarge { bytes: 200, limit_bytes: 199 })));
    }

    #[test]
    fn messages_leave_whole_while_more_is_taken() {
        let (mut outputs, _) = outputs(300);
        let mut next = 1;
        let mut left = Vec::new();
        for turn in 0..200 {
            while push(&mut outputs, 1 + u32::from(turn % 7 == 0), next, &next.to_le_bytes()) {
                next += 1;
            }
            // The socket accepts one message at a time.
            let message = outputs.next_message().expect("some wait").to_vec();
            let (_, Ask::Batch(batch)) = decode_ask(&message).expect("whole") else { panic!("a batch") };
            left.extend(batch.records().map(|record| record.expect("good").payload.to_vec()));
            assert!(outputs.buffer.len() <= 1000, "what is gone is not kept");
        }
        let expected: Vec<Vec<u8>> =
            (1..).take(left.len()).map(|number: u64| number.to_le_bytes().to_vec()).collect();
        assert_eq!(left, expected);
    }

    #[test]
    fn the_first_refusal_of_a_sending_is_told_and_ends_it() {
        let (mut outputs, mut tags) = outputs(4096);
        push(&mut outputs, 1, 1, b"one");
        let refused = |sequence| Reply::Refused {
            refusal: "output_gap".to_owned(),
            message: String::new(),
            is_retryable: false,
            sequence: Some(sequence),
            facts: Map::new(),
        };
        let mut told = Vec::new();
        let mut hear = |outputs: &mut Outputs, tag, sequence| {
            outputs.on_answer(tag, &refused(sequence), &mut |event| match event {
                Event::OutputsRefused { k, refusal } => told.push((k, refusal.kind.to_owned())),
                other => panic!("{other:?}"),
            })
        };
        assert!(hear(&mut outputs, 7, 4) && hear(&mut outputs, 7, 9) && !hear(&mut outputs, 8, 1));
        assert_eq!((outputs.room(), outputs.next_message()), (0, None));
        assert!(!push(&mut outputs, 1, 2, b"two"));
        outputs.rewind(&mut tags);
        assert!(hear(&mut outputs, 7, 9), "of the one before");
        assert!(outputs.room() > 0);
        assert!(hear(&mut outputs, 8, 5));
        outputs.forget();
        assert!(!hear(&mut outputs, 8, 5), "of another connection");
        assert_eq!(told, [(4, "output_gap".to_owned()), (5, "output_gap".to_owned())]);
    }
}
