//! Admission of requests: the hot path of a leader.
//!
//! 1. A leader answers requests only after it has committed a frame of its own term.
//! 2. The rules for the kind of request are checked against the ledger at the end of the log. A repeated request is answered, and nothing is appended.
//! 3. There must be room in the window of uncommitted bytes, on the disks, and in one frame.
//! 4. The frame is encoded at the end of the log and applied to the ledger.
//!
//! Cost of one message: one lookup of the session's record, one copy into the log buffer, one checksum over it, one entry in the journal. There is no
//! allocation and no system call. The bytes leave the node with the next [`crate::Event::Flush`], together with everything admitted before.
//!
//! Invariant: a refusal changes nothing.
//! Invariant: the frames that an answer depends on are committed before the answer is sent.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{Body, FrameFields, FrameKind, Position, encode_frame, frame_bytes};

use crate::core::Core;
use crate::event::Now;
use crate::peer::Peer;
use crate::refusal::Refusal;
use crate::reply::{Answer, Outcome};
use crate::request::{Message, Request};
use crate::status::Role;

mod abandonment;
mod catalogue;
mod control;
mod conversion;
mod exports;
mod members;
mod outputs;
mod readers;
mod records;
mod retention;
mod sessions;
mod starts;
mod stores;
mod strict;
mod switches;
mod violations;

pub use strict::ReplicaBuild;

/// Result of the admission rules for one request.
pub(crate) type Ruling = Result<Outcome, Refusal>;

/// Header fields of a frame to append; the body is passed separately.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Head {
    pub(crate) kind: FrameKind,
    pub(crate) source_id: u32,
    pub(crate) sequence: u64,
    pub(crate) epoch: u32,
    pub(crate) cause: Position,
    pub(crate) schema_id: u16,
    pub(crate) schema_version: u16,
}

impl Head {
    /// A header that names only the frame kind and its source.
    pub(crate) fn of(kind: FrameKind, source_id: u32) -> Self {
        Self { kind, source_id, sequence: 0, epoch: 0, cause: Position(0), schema_id: 0, schema_version: 0 }
    }
}

impl Core {
    /// Handles one request. The frames that it appends leave the node with the next [`crate::Event::Flush`].
    pub fn request(&mut self, request: &Request<'_>, now: Now) -> Answer {
        let is_leading = self.check_leading();
        let result =
            is_leading.and_then(|()| self.fence_silence(now)).and_then(|()| self.rule_on(request, now));
        // Answers that do not depend on the ledger may be sent at once.
        let after = match &result {
            Ok(Outcome::Repeat { .. }) if mutations::is_active(Bug::AnswerFromOverlay) => Position(0),
            Ok(Outcome::Repeat { first }) => Position(first.0 + 1),
            Ok(Outcome::Voted { .. }) => Position(0),
            Err(
                Refusal::NotLeader { .. }
                | Refusal::NotReady { .. }
                | Refusal::HandingOver { .. }
                | Refusal::Backpressure { .. }
                | Refusal::LogFull
                | Refusal::TooLarge { .. }
                | Refusal::ReservedKind { .. }
                | Refusal::Malformed(_)
                | Refusal::OutOfRange { .. },
            ) => Position(0),
            // The request's own frame, and every other frame that the answer may depend on.
            Ok(_) | Err(_) => self.log.end(),
        };
        if let Err(refusal) = &result {
            *self.refusals.entry(refusal.kind()).or_default() += 1;
        }
        let round = match &result {
            // These answers hold under any leader, or the caller's next request corrects them.
            Ok(Outcome::Voted { .. } | Outcome::Admitted { .. } | Outcome::Opened { .. })
            | Ok(Outcome::Repeat { .. } | Outcome::AlreadyAdmitted { .. })
            | Err(Refusal::SequenceGap { .. } | Refusal::OutputGap { .. }) => 0,
            Err(_) if after == Position(0) => 0,
            Ok(Outcome::Alive) | Err(_) => self.round + 1,
        };
        Answer { result, after, round, term: self.term }
    }

    /// Returns the answer that [`Core::request`] would give to a message, without admitting it; `None` if the message is the next one of its session.
    ///
    /// Tools that change the cluster use this to carry out a command only once. Each command carries the tool's session and the next sequence of that
    /// session. The caller checks the message, carries out the command, and then admits the message. So a replaced tool is refused, and a repeated command
    /// has no effect.
    ///
    /// # Errors
    /// The refusal for the message's session, epoch or sequence. Schema, size and room are not checked.
    pub fn check_message(&self, message: &Message<'_>) -> Result<Option<Outcome>, Refusal> {
        self.check_leading()?;
        self.judge_message(message).map(|(_, repeat)| repeat)
    }

    /// Number of refusals since this process started, by kind.
    pub fn refusals(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.refusals.iter().map(|(kind, count)| (*kind, *count))
    }

    fn rule_on(&mut self, request: &Request<'_>, now: Now) -> Ruling {
        match request {
            Request::Message(message) => self.admit_message(message, now),
            Request::Query { service, message } => self.admit_query(*service, message, now),
            Request::Open(open) => self.admit_open(open, now),
            Request::Close { session, epoch } => self.admit_close(*session, *epoch, now),
            Request::KeepAlive { session, epoch } => self.hear_session(*session, *epoch, now),
            Request::Output(output) => self.admit_output(output, self.commit, Position::START, now),
            Request::OutputAhead { output, basis } => self.admit_output_ahead(output, *basis, now),
            Request::OutputEnd(end) => self.admit_output_end(end, now),
            Request::Progress(progress) => {
                let outcome = self.admit_progress(progress, now)?;
                if let Outcome::Admitted { .. } = outcome {
                    self.hold_again(progress.service, now);
                }
                Ok(outcome)
            }
            Request::Member(change) => self.admit_member_change(change, now),
            other => self.admit_control(other, now),
        }
    }

    pub(crate) fn check_leading(&self) -> Result<(), Refusal> {
        if self.role != Role::Leader {
            return Err(Refusal::NotLeader { leader: self.leader });
        }
        if !self.is_ready() {
            return Err(Refusal::NotReady { term: self.term });
        }
        Ok(())
    }

    /// Whether a frame of the current term is committed.
    pub(crate) fn is_ready(&self) -> bool {
        self.commit > self.term_start
    }

    /// Checks that no other cluster has replaced this one, or may have, before an output or a tick. The replacement answers all open inputs itself.
    #[inline]
    pub(crate) fn check_open(&self) -> Result<(), Refusal> {
        if self.ledger.retention.is_replaced() && !mutations::is_active(Bug::AnswerWhenReplaced) {
            return Err(Refusal::Closed);
        }
        // An output never waits: its replica may have to report about the stores on the same connection.
        self.ledger.fence().map_or(Ok(()), |_| Err(Refusal::SiteFenced))
    }

    /// Checks that no other cluster has replaced this one, before an order about versions. The replacement would lack that order.
    pub(crate) fn check_not_replaced(&self) -> Result<(), Refusal> {
        if self.ledger.retention.is_replaced() { Err(Refusal::Replaced) } else { Ok(()) }
    }

    /// Whether a frame of this size may be appended. Ingress frames are refused when the disks are full; the others are needed to free space.
    pub(crate) fn check_room(&self, payload_bytes: usize, is_ingress: bool) -> Result<(), Refusal> {
        self.check_room_for(payload_bytes, 0, is_ingress)
    }

    /// As [`Self::check_room`], for a request that also appends `more` registrations of schemas or `promote` frames.
    #[inline]
    fn check_room_for(&self, payload_bytes: usize, more: usize, is_ingress: bool) -> Result<(), Refusal> {
        let limit_bytes = self.config.block_bytes - frame_bytes(0);
        if payload_bytes > limit_bytes {
            return Err(Refusal::TooLarge { bytes: payload_bytes, limit_bytes });
        }
        if let Some(transfer) = &self.transfer
            && !mutations::is_active(Bug::TransferWithoutStop)
        {
            return Err(Refusal::HandingOver { target: transfer.target });
        }
        if is_ingress && self.is_log_full() {
            return Err(Refusal::LogFull);
        }
        // Committed bytes that were not yet handed to this node's storage still occupy the log buffer.
        let uncommitted_bytes = self.log.end().0 - self.commit.min(self.written).0;
        let limit_bytes = self.config.uncommitted_bytes_max;
        if uncommitted_bytes + (frame_bytes(payload_bytes) + more * frame_bytes(16)) as u64 > limit_bytes {
            return Err(Refusal::Backpressure { uncommitted_bytes, limit_bytes });
        }
        Ok(())
    }

    /// Whether the log is full: the leader's disk has reached its reserve, or another voter's disk has and fewer voters than a majority have room.
    ///
    /// Invariant: while a disk is at its reserve, messages are admitted only if a majority can store them without that disk. A silent voter therefore counts
    /// as a voter without room: if it is dead, the full disk has to store every byte in its place.
    fn is_log_full(&self) -> bool {
        let voters = || self.peers.iter().filter(|peer| peer.is_voter);
        if self.low_space || !voters().any(|peer| peer.low_space) {
            return self.low_space;
        }
        let may_store = |peer: &&Peer| !peer.is_silent || mutations::is_active(Bug::SilentHaveRoom);
        let with_room = voters().filter(may_store).filter(|peer| !peer.low_space).count();
        with_room + 1 < self.majority()
    }

    /// Encodes a frame at the end of the log. The caller checks the room before, and applies the frame to the ledger afterwards.
    #[inline]
    pub(crate) fn append(&mut self, head: &Head, payload: &[u8], now: Now) -> (Position, u64) {
        let at = self.log.end();
        let timestamp_ns = self.clock.stamp(now);
        let fields = head.at_time(timestamp_ns);
        let room = self.log.reserve(frame_bytes(payload.len()), self.written);
        let bytes = encode_frame(room, at, self.term, &fields, payload)
            .expect("the size was checked and the space reserved");
        self.log.advance(bytes);
        self.last_frame_ns = timestamp_ns;
        self.leadership.ticks.note_frame(head, at..self.log.end());
        if matches!(head.kind, FrameKind::Message | FrameKind::Output | FrameKind::SequencedQuery) {
            let schema = usize::from(head.schema_id);
            if schema >= self.arrivals.len() {
                self.arrivals.resize(schema + 1, (0, Position(0)));
            }
            self.arrivals[schema] = (self.arrivals[schema].0 + 1, at);
        }
        (at, timestamp_ns)
    }

    /// Appends and applies a frame that is neither a message nor an output.
    pub(crate) fn append_control(
        &mut self,
        head: &Head,
        body: &Body<'_>,
        is_ingress: bool,
        now: Now,
    ) -> Ruling {
        let mut payload = [0; sequencer_wire::BODY_BYTES_MAX];
        let payload = &mut payload[..body.payload_bytes()];
        body.encode(payload);
        self.append_encoded(head, body, payload, is_ingress, now)
    }

    /// As [`Self::append_control`], with the encoded body.
    fn append_encoded(
        &mut self,
        head: &Head,
        body: &Body<'_>,
        payload: &[u8],
        is_ingress: bool,
        now: Now,
    ) -> Ruling {
        self.check_room(payload.len(), is_ingress)?;
        let (at, timestamp_ns) = self.append(head, payload, now);
        let fields = head.at_time(timestamp_ns);
        self.ledger
            .apply_control(at, self.log.end(), &fields, body)
            .expect("the admission rules have checked the body");
        self.follow_members();
        Ok(Outcome::Admitted { at, timestamp_ns })
    }
}

impl Head {
    fn at_time(&self, timestamp_ns: u64) -> FrameFields {
        let Self { kind, source_id, sequence, epoch, cause, schema_id, schema_version } = *self;
        FrameFields {
            kind,
            flags: 0,
            source_id,
            source_sequence: sequence,
            timestamp_ns,
            cause,
            schema_id,
            schema_version,
            epoch,
        }
    }
}
