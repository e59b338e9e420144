//! Finds the positions of calls that a leader has acknowledged without one. It does that for repeated messages, except for the last few of a session.
//!
//! 1. Each call has a *floor*: the start of a frame that was committed before its message was first sent.
//! 2. The reply to an opening names the position of its frame, and the last sequence in front of it. Repeated messages lie in front of the newest opening.
//! 3. The subscription of the calls reads from the floor to that opening. The filter of a session reports the positions of its messages, without sequences.
//! 4. The sequences of a session have no gaps in the log, so counting backwards from the opening assigns them.
//! 5. The subscription begins again at the oldest call, to read the answers. Until then, no call gets one.
//!
//! A new leader restarts the search. After a trim it begins at the new start of the log.
//!
//! Invariant: a call gets the position of its own message or none, wherever the search begins: only the unbroken part of the log in front of the opening
//! counts. It gets none only if its message was trimmed, or if a node without filters hides messages from the identity.

use std::ops::RangeFrom;

use sequencer_wire::Position;

use super::{CallEnd, Calls};
use crate::event::Event;
use crate::session::{Opening, Session};
use crate::subscription::Subscription;

impl Calls {
    /// Notes a committed frame that precedes the messages with these numbers, and all future ones.
    pub(super) fn raise_floors(&mut self, numbers: RangeFrom<u64>, position: Position) {
        self.floor = self.floor.max(position);
        self.calls.range_mut(numbers).for_each(|(_, call)| call.floor = call.floor.max(position));
    }

    /// Where a search has to begin; `None` if no position is missing.
    pub(super) fn search_start(&self) -> Option<Position> {
        self.unplaced.keys().next().map(|number| self.calls[number].floor)
    }

    /// Whether the subscription belongs to a search.
    pub(crate) fn is_searching(&self) -> bool {
        self.reader.as_ref().is_some_and(|reader| reader.search.is_some())
    }

    /// Continues the search after a message of the leader. With `is_hidden`, that node does not show the session's messages.
    pub(crate) fn search(
        &mut self,
        session: &Session,
        subscription: Option<&mut Subscription>,
        is_hidden: bool,
        on_event: &mut dyn FnMut(Event<'_>),
    ) {
        while let Some((&number, &sequence)) = self.unplaced.last_key_value()
            && (is_hidden || sequence > session.opening.last_sequence)
        {
            self.end(number, CallEnd::PositionUnknown, on_event);
        }
        let (Some(reader), Some(subscription)) = (&mut self.reader, subscription) else { return };
        let unsent = reader.unsent;
        let has_reached = |opening: &mut Opening| subscription.is_confirmed_up_to(opening.position);
        if let Some(opening) = reader.search.take_if(has_reached) {
            let messages = subscription.selector.iter().flat_map(|selector| selector.messages());
            let messages: Vec<Position> = messages.take_while(|at| *at < opening.position).collect();
            self.assign(opening, &messages, on_event);
        }
        // Otherwise the first calls after a long pause would search all the log of that pause.
        if let Some(start) = subscription.found_start.take() {
            self.raise_floors(unsent.., start);
        }
    }

    /// Assigns the positions of the session's last messages in front of an opening.
    fn assign(&mut self, opening: Opening, messages: &[Position], on_event: &mut dyn FnMut(Event<'_>)) {
        while let Some((&number, &sequence)) = self.unplaced.first_key_value()
            && let Some(later) = opening.last_sequence.checked_sub(sequence)
        {
            self.unplaced.remove(&number);
            match usize::try_from(later).ok().and_then(|later| messages.iter().nth_back(later)) {
                Some(position) => self.place(number, *position),
                None => self.end(number, CallEnd::PositionUnknown, on_event),
            }
        }
    }

    /// Lets the next search begin at the start of a trimmed log.
    pub(super) fn search_behind(&mut self, start: Position) {
        for number in self.unplaced.keys() {
            let call = self.calls.get_mut(number).expect("the index names calls");
            call.floor = call.floor.max(start);
        }
    }
}
