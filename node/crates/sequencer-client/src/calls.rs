//! Finds the answers to a session's calls in the log. A call is a message or a sequenced query whose caller waits for an output of a service.
//!
//! 1. While there are calls, the connection to the leader carries a subscription with the filter of the session. On each connection it begins at the oldest
//!    unanswered call, or at the end of the log.
//! 2. The acknowledgement tells the position of a call. Its answers are the outputs of the service with that cause and an accepted schema.
//! 3. A call ends when the subscription reports that the service has passed its position.
//! 4. A node acknowledges a message before it sends the outputs, except for a message that was sent again. The subscription then begins again.
//! 5. The subscription ends when there was no call for a while.
//! 6. A call may name further services. Then each output that it gets is a further cause for all of them, and step 3 applies to all services and causes.
//!    Outputs of other services are not followed: nothing would tell when they are complete, so the result would depend on timing.
//! 7. An output without a schema is a notice or a failure. The caller gets it, but it is no part of a chain: that of a timer only shares the cause.
//! 8. If an acknowledgement lacks the position, `position_search` finds it in the log.
//! 9. A call outlasts the trim of its message if the client has read all that was trimmed behind it. The subscription then begins at the start of the log.
//!
//! Invariant: the caller gets each answer once and in the order of the log, and no end of a call before all of its answers, however often frames are read.
//! Invariant: the subscription begins only while the session is open, so the leader has proved that its log contains the acknowledged messages.

mod position_search;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sequencer_protocol::{Content, EndReason, Filter, Positions};
use sequencer_wire::{Frame, Position};

use crate::chain::{CHAIN_OUTPUTS_MAX, ChainEnd, ChainStop, Link};
use crate::event::Event;
use crate::session::{Opening, Session, State};

/// Time without a call after which the subscription ends.
const LINGER_NS: u64 = 5_000_000_000;
const ASK_AGAIN_NS: u64 = 20_000_000;

/// The answer that a call waits for.
#[derive(Debug, Clone)]
pub struct Expected {
    /// Service that answers.
    pub service: u32,
    /// The other services of a chain, at most [`crate::THROUGH_MAX`]; they may answer too. Empty for a direct answer.
    pub through: Vec<u32>,
    /// Schemas of the accepted answers.
    pub schemas: Vec<u16>,
    /// The first accepted answer ends the call. Otherwise the caller selects one, and cancels the call.
    pub takes_first: bool,
    /// With `takes_first`, an early answer ends the call too, unless it has a chain; see [`Event::Early`].
    pub is_early: bool,
    /// Limit for message and answer together; `None` for none.
    pub timeout: Option<Duration>,
}

impl Expected {
    fn services(&self) -> impl Iterator<Item = u32> {
        std::iter::once(self.service).chain(self.through.iter().copied())
    }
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
    /// Replaces the two reasons above for an acknowledged call with a chain.
    Chain(ChainEnd),
    /// The message is in the log, but the leader no longer knows where, and has trimmed or hides that part.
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
    /// `None` until the acknowledgement, or the end of the search.
    position: Option<Position>,
    /// Start of a frame that is not behind the message.
    floor: Position,
    /// Start of the log, if a trim has removed the message; the client had read up to there.
    resumes_at: Position,
    /// Position of the newest output that was read, with or without a schema.
    seen: Position,
    last_output: Option<Link>,
    /// Positions of the outputs of its chain, ascending.
    links: Vec<Position>,
}

/// The subscription of the calls.
#[derive(Debug)]
struct Reader {
    /// Where it has begun, or a later position; `None` until the node has told the end of its log.
    start: Option<Position>,
    /// It may have reported outputs with causes below this position.
    horizon: Position,
    /// It has to begin again.
    is_stale: bool,
    /// Records from this number on were first sent behind its request.
    unsent: u64,
    /// Opening up to which it searches for positions. It is stale meanwhile.
    search: Option<Opening>,
}

/// Change of the subscription that the engine has to make.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reading {
    /// Begin at a position, or at the end of the log.
    Begin(Option<Position>),
    End,
}

/// See the module's description.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// By the number of the record. Acknowledged calls come first, in the order of their positions.
    calls: BTreeMap<u64, Call>,
    /// Numbers of the acknowledged calls, by each service and cause whose outputs may still follow.
    by_cause: BTreeMap<(u32, Position), u64>,
    /// Sequences of the calls that were acknowledged without a position, by their numbers.
    unplaced: BTreeMap<u64, u64>,
    /// Floor of the next call.
    floor: Position,
    deadlines: BTreeSet<(u64, u64)>,
    /// Records with lower numbers have left the window.
    settled: u64,
    /// Position of the session's newest acknowledged message.
    acknowledged: Position,
    /// Records with lower numbers are acknowledged.
    admitted: u64,
    /// The calls with numbers below the first value have got all of their outputs in front of the position.
    read: (u64, Position),
    /// `None` if the client has no subscription, or one of the caller.
    reader: Option<Reader>,
    /// A call has asked for an early answer since the calls last had no subscription.
    wants_early: bool,
    ask_ns: u64,
    idle_since_ns: Option<u64>,
}

impl Calls {
    /// Whether the client's subscription belongs to the calls.
    pub(crate) fn is_reading(&self) -> bool {
        self.reader.is_some()
    }

    /// Whether [`Self::observe`] needs the events of the client.
    pub(crate) fn is_active(&self) -> bool {
        self.is_reading() || !self.calls.is_empty()
    }

    /// Waits for the answer to the record with this number, which was just published.
    pub(crate) fn push(&mut self, number: u64, mut expected: Expected, now_ns: u64) {
        // Early answers are in order only for each cause, so the first one of a chain might not be the first in the log.
        expected.is_early &= expected.through.is_empty();
        let deadline_ns =
            expected.timeout.and_then(|timeout| now_ns.checked_add(timeout.as_nanos().try_into().ok()?));
        self.deadlines.extend(deadline_ns.map(|deadline_ns| (deadline_ns, number)));
        if expected.is_early && !self.wants_early {
            self.wants_early = true;
            self.reader.iter_mut().for_each(|reader| reader.is_stale = true);
        }
        let call = Call {
            expected,
            deadline_ns,
            position: None,
            floor: self.floor.max(self.acknowledged),
            resumes_at: Position::START,
            seen: Position::START,
            last_output: None,
            links: Vec::new(),
        };
        self.calls.insert(number, call);
        self.idle_since_ns = None;
    }

    /// Forgets a call, and returns its position if it was acknowledged.
    pub(crate) fn remove(&mut self, number: u64) -> Option<Position> {
        let call = self.calls.remove(&number)?;
        self.unplaced.remove(&number);
        if let Some(deadline_ns) = call.deadline_ns {
            self.deadlines.remove(&(deadline_ns, number));
        }
        for cause in call.position.iter().chain(&call.links) {
            for service in call.expected.services() {
                self.by_cause.remove(&(service, *cause));
            }
        }
        call.position
    }

    /// Returns the position of the newest frame that a call waits to have answered: its message, or the end of its chain.
    pub(crate) fn front(&self, number: u64) -> Option<Position> {
        let call = self.calls.get(&number)?;
        call.links.last().copied().or(call.position)
    }

    /// Returns the state of a call's chain; `None` without a chain, or before the acknowledgement.
    fn chain_end(&self, number: u64, stop: ChainStop) -> Option<ChainEnd> {
        let call = self.calls.get(&number).filter(|call| !call.expected.through.is_empty())?;
        // A service passes causes in their order, so the newest one decides.
        let cause = self.front(number)?;
        let bits =
            call.expected.services().map(|service| u32::from(self.by_cause.contains_key(&(service, cause))));
        let behind = bits.enumerate().map(|(index, bit)| bit << index).sum();
        Some(ChainEnd { stop, newest: call.last_output, behind })
    }

    fn end(&mut self, number: u64, why: CallEnd, on_event: &mut dyn FnMut(Event<'_>)) {
        let position = self.remove(number);
        on_event(Event::CallEnded { number, position, why });
    }

    /// Consumes the events of the calls' subscription, and passes all others on.
    pub(crate) fn observe(&mut self, event: Event<'_>, now_ns: u64, on_event: &mut dyn FnMut(Event<'_>)) {
        match (&event, &mut self.reader) {
            (&Event::Admitted { first, sequence, positions }, _) => {
                on_event(event);
                self.on_admitted(first, sequence, positions);
            }
            (Event::Selected { frame, .. }, Some(reader)) => {
                reader.horizon = reader.horizon.max(frame.fields.cause.advanced(1));
                self.on_output(frame, on_event);
            }
            (&Event::Early { service, cause, content, .. }, Some(reader)) => {
                if !reader.is_stale {
                    self.on_early(service, cause, content, on_event);
                }
            }
            (&Event::Passed { service, before }, Some(reader)) => {
                reader.horizon = reader.horizon.max(before);
                self.on_passed(service, before, on_event);
            }
            (&Event::Reached { position, .. }, Some(reader)) => {
                reader.start = reader.start.or(Some(position));
                self.floor = self.floor.max(position);
                // A subscription that began again may not have come as far as the one before.
                if !reader.is_stale && position >= self.read.1 {
                    self.read = (self.admitted, position);
                }
            }
            (&Event::SubscriptionEnded { reason, position }, Some(_)) => {
                (self.reader, self.ask_ns) = (None, now_ns + ASK_AGAIN_NS);
                self.on_unreadable(reason, position, on_event);
            }
            _ => on_event(event),
        }
    }

    fn on_admitted(&mut self, first: u64, sequence: u64, positions: Positions<'_>) {
        for (index, position) in (0..).zip(positions.iter()) {
            self.acknowledged = self.acknowledged.max(position);
            self.admitted = self.admitted.max(first + index + 1);
            if position != Position::START {
                self.place(first + index, position);
            } else if self.calls.contains_key(&(first + index)) {
                self.unplaced.insert(first + index, sequence + index);
                self.reader.iter_mut().for_each(|reader| reader.is_stale = true);
            }
        }
    }

    /// Notes the position of a record, if it is a call.
    fn place(&mut self, number: u64, position: Position) {
        let Some(call) = self.calls.get_mut(&number) else { return };
        call.position = Some(position);
        for service in call.expected.services() {
            self.by_cause.insert((service, position), number);
        }
        if let Some(reader) = &mut self.reader {
            reader.is_stale |= reader.start.is_none_or(|start| position < start.max(reader.horizon));
        }
    }

    fn on_output(&mut self, frame: &Frame<'_>, on_event: &mut dyn FnMut(Event<'_>)) {
        let (service, schema_id, cause) =
            (frame.fields.source_id, frame.fields.schema_id, frame.fields.cause);
        let Some(&number) = self.by_cause.get(&(service, cause)) else { return };
        let call = self.calls.get_mut(&number).expect("the index names calls");
        let position = call.position.expect("the index names acknowledged calls");
        // A stale subscription may have passed earlier outputs of the call.
        let is_stale = self.reader.as_ref().is_some_and(|reader| reader.is_stale);
        if is_stale || frame.at <= call.seen {
            return;
        }
        call.seen = frame.at;
        if schema_id != 0 {
            call.last_output = Some(Link { at: frame.at, service, schema_id, cause });
        }
        let is_accepted = call.expected.schemas.contains(&schema_id);
        let is_last = is_accepted && call.expected.takes_first;
        if !is_last && schema_id != 0 && !call.expected.through.is_empty() {
            call.links.push(frame.at);
            self.by_cause.extend(call.expected.services().map(|service| ((service, frame.at), number)));
        }
        let is_too_long = !is_last && call.links.len() > CHAIN_OUTPUTS_MAX;
        if is_last {
            self.remove(number);
        }
        if is_accepted || schema_id == 0 {
            let content =
                Content { schema_id, schema_version: frame.fields.schema_version, payload: frame.payload };
            on_event(Event::CallAnswered { number, position, service, cause, content, is_last });
        }
        if is_too_long && let Some(end) = self.chain_end(number, ChainStop::TooLong) {
            self.end(number, CallEnd::Chain(end), on_event);
        }
    }

    fn on_early(
        &mut self,
        service: u32,
        position: Position,
        content: Content<'_>,
        on_event: &mut dyn FnMut(Event<'_>),
    ) {
        let Some(&number) = self.by_cause.get(&(service, position)) else { return };
        let Expected { schemas, takes_first, is_early, .. } = &self.calls[&number].expected;
        if *is_early && *takes_first && schemas.contains(&content.schema_id) {
            self.remove(number);
            on_event(Event::CallAnswered {
                number,
                position,
                service,
                cause: position,
                content,
                is_last: true,
            });
        }
    }

    fn on_passed(&mut self, service: u32, before: Position, on_event: &mut dyn FnMut(Event<'_>)) {
        while self.reader.as_ref().is_some_and(|reader| !reader.is_stale)
            && let Some((&key, &number)) =
                self.by_cause.range((service, Position::START)..(service, before)).next()
        {
            self.by_cause.remove(&key);
            let why = match self.chain_end(number, ChainStop::Passed) {
                Some(end) if end.behind != 0 => continue,
                Some(end) => CallEnd::Chain(end),
                None => CallEnd::Passed {
                    last_schema: self.calls[&number].last_output.map(|last| last.schema_id),
                },
            };
            self.end(number, why, on_event);
        }
    }

    fn on_unreadable(&mut self, reason: EndReason, position: Position, on_event: &mut dyn FnMut(Event<'_>)) {
        let is_trimmed = reason == EndReason::Trimmed;
        if is_trimmed {
            self.search_behind(position);
        }
        let mut lost = Vec::new();
        for (&number, call) in &mut self.calls {
            match call.position {
                Some(at) if is_trimmed && at >= position => break,
                Some(_) if is_trimmed && number < self.read.0 && position <= self.read.1 => {
                    call.resumes_at = position;
                }
                Some(_) => lost.push(number),
                None if !is_trimmed && self.unplaced.contains_key(&number) => lost.push(number),
                None => {}
            }
        }
        for number in lost {
            self.end(number, CallEnd::Unreadable(reason), on_event);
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
                .filter(|(number, call)| call.position.is_none() && !self.unplaced.contains_key(number))
                .map(|(number, _)| *number)
                .collect()
        } else {
            self.calls.keys().copied().collect()
        };
        for number in dropped {
            self.end(number, CallEnd::Dropped, on_event);
        }
        while let Some(&(_, number)) = self.deadlines.first().filter(|first| first.0 <= now_ns) {
            let why = self.chain_end(number, ChainStop::TimedOut).map_or(CallEnd::TimedOut, CallEnd::Chain);
            self.end(number, why, on_event);
        }
    }

    /// Position of the oldest call, if it is acknowledged.
    fn oldest(&self) -> Option<Position> {
        self.calls.values().next()?.position
    }

    /// Where the subscription has to begin for the oldest call, if that is acknowledged.
    fn resume_position(&self) -> Option<Position> {
        let call = self.calls.values().next()?;
        Some(call.position?.max(call.resumes_at))
    }

    /// Returns the messages and outputs of calls in front of a subscription's start, each with the message at the start of its chain.
    pub(crate) fn chains_before(&self, start: Position) -> Vec<(Position, Position)> {
        // A search counts the messages that it reads, and delivers no answers.
        let calls = self.calls.values().filter(|_| self.unplaced.is_empty());
        let placed = calls.map_while(|call| Some((call.position.filter(|at| *at < start)?, &call.links)));
        placed
            .flat_map(|(origin, links)| {
                let earlier = links.iter().copied().take_while(move |at| *at < start);
                std::iter::once(origin).chain(earlier).map(move |at| (at, origin))
            })
            .collect()
    }

    /// No call, present or future, has a message before this position.
    pub(crate) fn wanted_from(&self) -> Position {
        self.oldest().unwrap_or(self.acknowledged.advanced(1))
    }

    /// The next change of the subscription, and when it is due.
    pub(crate) fn next_reading(&self, session: &Session) -> Option<(Reading, u64)> {
        if self.calls.is_empty() {
            self.reader.as_ref()?;
            return Some((
                Reading::End,
                if session.is_alive() { self.idle_since_ns? + LINGER_NS } else { 0 },
            ));
        }
        let is_missing = match self.unplaced.is_empty() {
            true => self.reader.as_ref().is_none_or(|reader| reader.is_stale),
            false => !self.is_searching(),
        };
        (is_missing && session.state == State::Open)
            .then(|| (Reading::Begin(self.search_start().or(self.resume_position())), self.ask_ns))
    }

    /// Filter of the next subscription.
    pub(crate) fn filter(&self, session: u32) -> Filter {
        if self.wants_early { Filter::SessionEarly(session) } else { Filter::Session(session) }
    }

    /// Notes that the engine has begun the subscription of the calls.
    pub(crate) fn on_subscribed(&mut self, start: Option<Position>, opening: Opening, unsent: u64) {
        let search = (!self.unplaced.is_empty()).then_some(opening);
        self.reader =
            Some(Reader { start, horizon: Position::START, is_stale: search.is_some(), unsent, search });
        self.raise_floors(unsent.., opening.position);
    }

    /// Notes that the client's subscription has ended.
    pub(crate) fn on_unsubscribed(&mut self) {
        self.reader = None;
        self.wants_early &= !self.calls.is_empty();
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.calls.is_empty() && self.by_cause.is_empty() && self.unplaced.is_empty()
    }

    /// Next deadline of [`Self::expire`].
    pub(crate) fn due_ns(&self) -> u64 {
        self.deadlines.first().map_or(u64::MAX, |first| first.0)
    }
}
