//! Finds the answers to a session's calls in the log. A call is a message or a sequenced query whose caller waits for an output of a service.
//!
//! 1. While there are calls, the connection to the leader carries a subscription. It begins at the oldest unanswered call, or at the end of the log.
//! 2. The acknowledgement tells the position of a call. Its answers are the outputs of the service with that cause and an accepted schema.
//! 3. The log contains a service's outputs in the order of their causes. So a call ends at an output with a later cause, or at a progress frame of a later
//!    position that directly follows the call's outputs.
//! 4. A node acknowledges a message before it sends the outputs, except for a message that was sent again. The subscription then begins again.
//! 5. The subscription ends when there was no call for a while.
//!
//! Invariant: the caller gets each answer once and in the order of the log, and no end of a call before all of its answers, however often frames are read.
//! Invariant: the subscription begins only while the session is open, so the leader has proved that its log contains the acknowledged messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sequencer_protocol::{Ask, Content, EndReason, FROM_END};
use sequencer_wire::{Frame, FrameKind, Frames, Position, Term};

use crate::error::Disconnect;
use crate::event::Event;
use crate::session::{Session, State, send};

/// Time without a call after which the subscription ends.
pub(crate) const LINGER_NS: u64 = 5_000_000_000;
const ASK_AGAIN_NS: u64 = 20_000_000;

/// The answer that a call waits for.
#[derive(Debug, Clone)]
pub struct Expected {
    /// Service that answers.
    pub service: u32,
    /// Schemas of the accepted answers.
    pub schemas: Vec<u16>,
    /// The first accepted answer ends the call. Otherwise the caller selects one, and cancels the call.
    pub takes_first: bool,
    /// Limit for message and answer together; `None` for none.
    pub timeout: Option<Duration>,
}

/// Why a call has ended without its final answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallEnd {
    /// The timeout is over. The message may take effect nevertheless.
    TimedOut,
    /// The log contains all outputs of the service for the message.
    Passed {
        /// Schema of the last one; `None` if the service has sent nothing.
        last_schema: Option<u16>,
    },
    /// The message is in the log, but the leader no longer knows where.
    PositionUnknown,
    /// The log cannot be read at the message.
    Unreadable(EndReason),
    /// The message was refused, or the session has ended; an earlier event has told the reason.
    Dropped,
}

#[derive(Debug)]
struct Call {
    expected: Expected,
    deadline_ns: Option<u64>,
    /// `None` until the acknowledgement.
    position: Option<Position>,
    last_output: Option<Output>,
}

#[derive(Debug, Clone, Copy)]
struct Output {
    at: Position,
    sequence: u64,
    schema: u16,
}

/// See the module's description.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// By the number of the record. Acknowledged calls come first, in the order of their positions.
    calls: BTreeMap<u64, Call>,
    /// Numbers of the acknowledged calls, by service and position.
    by_cause: BTreeMap<(u32, Position), u64>,
    deadlines: BTreeSet<(u64, u64)>,
    /// Records with lower numbers have left the window.
    settled: u64,
    /// Tag of the subscription whose frames count.
    tag: Option<u32>,
    /// The node serves a subscription, perhaps one whose frames no longer count.
    is_served: bool,
    /// The subscription may have passed outputs with causes below this position; `None` until the node has told the end of its log.
    horizon: Option<Position>,
    ask_ns: u64,
    idle_since_ns: Option<u64>,
}

impl Calls {
    pub(crate) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Waits for the answer to the record with this number, which was just published.
    pub(crate) fn push(&mut self, number: u64, expected: Expected, now_ns: u64) {
        let deadline_ns =
            expected.timeout.and_then(|timeout| now_ns.checked_add(timeout.as_nanos().try_into().ok()?));
        self.deadlines.extend(deadline_ns.map(|deadline_ns| (deadline_ns, number)));
        self.calls.insert(number, Call { expected, deadline_ns, position: None, last_output: None });
        self.idle_since_ns = None;
    }

    /// Forgets a call, and returns its position if it was acknowledged.
    pub(crate) fn remove(&mut self, number: u64) -> Option<Position> {
        let call = self.calls.remove(&number)?;
        if let Some(deadline_ns) = call.deadline_ns {
            self.deadlines.remove(&(deadline_ns, number));
        }
        self.by_cause.remove(&(call.expected.service, call.position?));
        call.position
    }

    fn end(&mut self, number: u64, why: CallEnd, on_event: &mut dyn FnMut(Event<'_>)) {
        let position = self.remove(number);
        on_event(Event::CallEnded { number, position, why });
    }

    /// Passes an event of the session on, and notes the positions of acknowledged calls.
    #[inline]
    pub(crate) fn observe(&mut self, event: Event<'_>, on_event: &mut dyn FnMut(Event<'_>)) {
        let (&Event::Admitted { first, positions, .. }, false) = (&event, self.calls.is_empty()) else {
            return on_event(event);
        };
        on_event(event);
        for (number, position) in (first..).zip(positions.iter()) {
            let Some(call) = self.calls.get_mut(&number) else { continue };
            if position == Position::START {
                self.end(number, CallEnd::PositionUnknown, on_event);
                continue;
            }
            call.position = Some(position);
            self.by_cause.insert((call.expected.service, position), number);
            if self.horizon.is_none_or(|horizon| position < horizon) {
                self.tag = None;
            }
        }
    }

    /// Ends the calls whose time is over, whose messages were refused, or whose session has ended.
    #[inline]
    pub(crate) fn expire(&mut self, session: &Session, now_ns: u64, on_event: &mut dyn FnMut(Event<'_>)) {
        let oldest = session.window.oldest();
        let left = std::mem::replace(&mut self.settled, oldest)..oldest;
        if self.calls.is_empty() {
            self.idle_since_ns.get_or_insert(now_ns);
            return;
        }
        let dropped: Vec<u64> = if session.is_alive() {
            self.calls
                .range(left)
                .filter(|(_, call)| call.position.is_none())
                .map(|(number, _)| *number)
                .collect()
        } else {
            self.calls.keys().copied().collect()
        };
        for number in dropped {
            self.end(number, CallEnd::Dropped, on_event);
        }
        while let Some(&(_, number)) = self.deadlines.first().filter(|first| first.0 <= now_ns) {
            self.end(number, CallEnd::TimedOut, on_event);
        }
    }

    /// Appends the request that begins or ends the subscription, if one is due.
    pub(crate) fn ask(&mut self, session: &Session, into: &mut Vec<u8>, tags: &mut u32, now_ns: u64) {
        if now_ns < self.ask_due_ns(session) {
            return;
        }
        if let Some(oldest) = self.calls.values().next() {
            (self.horizon, self.is_served) = (oldest.position, true);
            self.tag = Some(send(into, tags, &Ask::Subscribe { from: oldest.position.unwrap_or(FROM_END) }));
        } else {
            send(into, tags, &Ask::Unsubscribe);
            self.on_lost();
        }
    }

    fn ask_due_ns(&self, session: &Session) -> u64 {
        match self.idle_since_ns {
            Some(since_ns) if self.is_served => since_ns + LINGER_NS,
            None if self.tag.is_none() && !self.calls.is_empty() && session.state == State::Open => {
                self.ask_ns
            }
            _ => u64::MAX,
        }
    }

    /// Next deadline of [`Self::expire`], and of [`Self::ask`] if that can be called.
    pub(crate) fn due_ns(&self, session: &Session, may_ask: bool) -> u64 {
        let expiry_ns = self.deadlines.first().map_or(u64::MAX, |first| first.0);
        if may_ask { expiry_ns.min(self.ask_due_ns(session)) } else { expiry_ns }
    }

    /// Handles the loss of the subscription: with its connection, or to another one.
    pub(crate) fn on_lost(&mut self) {
        (self.tag, self.is_served) = (None, false);
    }

    /// Whether a message with this tag continues the subscription.
    pub(crate) fn expects(&self, tag: u32) -> bool {
        self.tag == Some(tag)
    }

    /// Handles the end of the subscription at the node.
    pub(crate) fn on_ended(
        &mut self,
        reason: EndReason,
        position: Position,
        now_ns: u64,
        on_event: &mut dyn FnMut(Event<'_>),
    ) {
        self.on_lost();
        self.ask_ns = now_ns + ASK_AGAIN_NS;
        let is_unreadable = |at: Position| match reason {
            EndReason::Trimmed => at < position,
            EndReason::NotPermitted | EndReason::Restored => true,
            // The node repairs its log or stops leading.
            EndReason::Damaged | EndReason::NoSuchPosition => false,
        };
        while let Some((&number, call)) = self.calls.first_key_value()
            && call.position.is_some_and(is_unreadable)
        {
            self.end(number, CallEnd::Unreadable(reason), on_event);
        }
    }

    /// Handles frames of the subscription. The node may leave out frames between two messages.
    ///
    /// # Errors
    /// A frame is damaged.
    pub(crate) fn on_frames(
        &mut self,
        from: Position,
        previous: Term,
        frames: &[u8],
        on_event: &mut dyn FnMut(Event<'_>),
    ) -> Result<(), Disconnect> {
        self.horizon.get_or_insert(from);
        for frame in Frames::new(frames, from, previous) {
            let frame = frame.map_err(Disconnect::Frame)?;
            match frame.fields.kind {
                FrameKind::Output => self.on_output(&frame, on_event),
                FrameKind::Progress => self.on_progress(&frame, on_event),
                _ => {}
            }
        }
        Ok(())
    }

    fn on_output(&mut self, frame: &Frame<'_>, on_event: &mut dyn FnMut(Event<'_>)) {
        let (service, cause, schema) = (frame.fields.source_id, frame.fields.cause, frame.fields.schema_id);
        self.horizon = self.horizon.max(Some(cause.advanced(1)));
        while let Some((position, number)) = self.oldest_of(service).filter(|oldest| oldest.0 <= cause) {
            let call = self.calls.get_mut(&number).expect("the index names calls");
            if position < cause {
                let last_schema = call.last_output.map(|output| output.schema);
                self.end(number, CallEnd::Passed { last_schema }, on_event);
                continue;
            }
            if call.last_output.is_some_and(|output| frame.at <= output.at) {
                return;
            }
            call.last_output = Some(Output { at: frame.at, sequence: frame.fields.source_sequence, schema });
            let is_accepted = call.expected.schemas.contains(&schema);
            let is_last = is_accepted && call.expected.takes_first;
            if is_last {
                self.remove(number);
            }
            // An output without a schema may report that the answering method has failed.
            if is_accepted || schema == 0 {
                let schema_version = frame.fields.schema_version;
                let content = Content { schema_id: schema, schema_version, payload: frame.payload };
                on_event(Event::CallAnswered { number, position, content, is_last });
            }
            return;
        }
    }

    /// Only the oldest call of a service can have outputs: one for a later call would have ended it.
    fn on_progress(&mut self, frame: &Frame<'_>, on_event: &mut dyn FnMut(Event<'_>)) {
        if let Some((position, number)) = self.oldest_of(frame.fields.source_id)
            && let Some(output) = self.calls[&number].last_output
            && position < frame.fields.cause
            && frame.fields.source_sequence <= output.sequence
        {
            self.end(number, CallEnd::Passed { last_schema: Some(output.schema) }, on_event);
        }
    }

    /// Position and number of the oldest acknowledged call to a service.
    fn oldest_of(&self, service: u32) -> Option<(Position, u64)> {
        let (&(found, position), &number) = self.by_cause.range((service, Position::START)..).next()?;
        (found == service).then_some((position, number))
    }
}
