//! The client's half of a filtered subscription: the exact filter, applied to what a node has selected or to the whole log.
//!
//! 1. The selector remembers the positions of the session's messages and of their outputs, until the caller no longer waits for them. An output matches if its
//!    cause is one of these.
//! 2. The log contains the outputs of a service in the order of their causes. So the service has *passed* the cause of its newest output, and the position of a
//!    progress frame whose outputs are all in the log.
//! 3. A node that does not filter shows no messages to an identity with a limited permission `read`. Every output with a cause in such a part of the log
//!    matches, and the caller compares the cause with its acknowledgements.

use std::collections::{BTreeMap, VecDeque};

use sequencer_wire::{Frame, FrameKind, Position};

use super::{EarlyAnswer, Entry, Filter, FilteredRequest, Newest, Selected, has_schema, is_published};
use crate::message::FROM_END;

/// What a filtered subscription delivers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Match<'a> {
    /// A committed frame.
    Frame(Frame<'a>),
    /// Only for [`Filter::SessionEarly`].
    Early(EarlyAnswer<'a>),
}

/// How far a service has come.
#[derive(Debug, Default)]
struct Service {
    output: Option<Newest>,
    progress: Option<Newest>,
    /// Position that [`Selector::passed`] has returned last.
    passed: Position,
}

/// See the module's description.
#[derive(Debug)]
pub struct Selector {
    filter: Filter,
    /// The schemas of the filter, as in a request.
    encoded: Vec<u8>,
    /// Outputs of messages before this position are not wanted.
    oldest: Position,
    /// Position of each message and output, and of the message at the start of its chain; ascending.
    chains: VecDeque<(Position, Position)>,
    /// The session's messages before this position may have been hidden.
    hidden_until: Position,
    services: BTreeMap<u32, Service>,
}

impl Selector {
    /// Creates the selector of a subscription that has delivered nothing yet.
    pub fn new(mut filter: Filter) -> Self {
        let mut encoded = Vec::new();
        if let Filter::Schemas(ids) = &mut filter {
            ids.sort_unstable();
            encoded.extend(ids.iter().flat_map(|id| id.to_le_bytes()));
        }
        let (oldest, hidden_until) = (Position::START, Position::START);
        Self { filter, encoded, oldest, chains: VecDeque::new(), hidden_until, services: BTreeMap::new() }
    }

    /// Lets a new subscription continue chains in front of its start, which may be trimmed. Each pair is the position of a message or an output, and
    /// of the message at the start of its chain.
    pub fn resume(&mut self, mut chains: Vec<(Position, Position)>) {
        chains.sort_unstable();
        self.oldest = chains.first().map_or(self.oldest, |(_, origin)| *origin);
        self.chains = chains.into();
    }

    /// Drops the session's messages before a position: their further outputs do not match. The position never decreases.
    pub fn forget_before(&mut self, position: Position) {
        self.oldest = self.oldest.max(position);
        while self.chains.front().is_some_and(|(_, origin)| *origin < self.oldest) {
            self.chains.pop_front();
        }
    }

    /// Returns the request that continues the subscription at a position, or begins it at the end of the committed log.
    pub fn request(&self, from: Option<Position>) -> FilteredRequest<'_> {
        let (session, is_early) = (self.filter.session().unwrap_or(0), self.is_early());
        let from = from.unwrap_or(FROM_END);
        let start = self.chains.front().map_or(from, |(at, _)| *at);
        let oldest = if self.oldest < self.hidden_until { self.oldest } else { start };
        FilteredRequest { from, start, oldest, session, is_early, schemas: &self.encoded }
    }

    /// Calls `on_match` with each match of the next message, and its origin as [`Self::take_frame`] returns it.
    pub fn take(&mut self, selected: &Selected<'_>, mut on_match: impl FnMut(Match<'_>, Position)) {
        for entry in selected.entries() {
            match entry {
                Entry::Frame(frame) => self
                    .take_frame(&frame)
                    .into_iter()
                    .for_each(|origin| on_match(Match::Frame(frame), origin)),
                Entry::Early(early) => {
                    if let Some(origin) = self.origin_of(early.cause).filter(|_| self.is_early()) {
                        on_match(Match::Early(early), origin);
                    }
                }
                Entry::Message(at) => self.note_message(at),
                Entry::Newest(newest) => self.note_newest(newest),
            }
        }
    }

    /// Returns the positions of the session's messages that were read and not forgotten, ascending.
    pub fn messages(&self) -> impl Iterator<Item = Position> {
        self.chains.iter().filter(|(at, origin)| at == origin).map(|(at, _)| *at)
    }

    /// Notes that the log up to `end` arrives without the session's messages.
    pub fn hide_until(&mut self, end: Position) {
        self.hidden_until = end;
    }

    /// Returns the origin of the next frame if it matches: the position of the message at the start of its chain, or its own position for a filter of schemas.
    pub fn take_frame(&mut self, frame: &Frame<'_>) -> Option<Position> {
        let fields = &frame.fields;
        let session = match &self.filter {
            Filter::Schemas(ids) => {
                return (has_schema(fields) && ids.binary_search(&fields.schema_id).is_ok())
                    .then_some(frame.at);
            }
            Filter::Session(session) | Filter::SessionEarly(session) => *session,
        };
        if is_published(fields) && fields.source_id == session {
            self.note_message(frame.at);
        }
        self.note_newest(Newest::of(fields)?);
        if fields.kind != FrameKind::Output {
            return None;
        }
        let Some(origin) = self.origin_of(fields.cause) else {
            return (self.oldest..self.hidden_until).contains(&fields.cause).then_some(fields.cause);
        };
        self.chains.push_back((frame.at, origin));
        Some(origin)
    }

    /// Returns each service that has come further since the last call, and the position before which all causes have their outputs.
    pub fn passed(&mut self) -> impl Iterator<Item = (u32, Position)> {
        self.services.iter_mut().filter_map(|(id, service)| {
            let output = service.output?;
            let progress = service.progress.filter(|it| (it.epoch, it.k) <= (output.epoch, output.k));
            let passed = progress.map_or(output.cause, |progress| progress.cause.max(output.cause));
            (passed > service.passed).then(|| {
                service.passed = passed;
                (*id, passed)
            })
        })
    }

    fn is_early(&self) -> bool {
        matches!(self.filter, Filter::SessionEarly(_))
    }

    /// Origin of a committed frame, if that is a wanted message or one of its outputs.
    fn origin_of(&self, frame: Position) -> Option<Position> {
        let index = self.chains.binary_search_by_key(&frame, |(at, _)| *at).ok()?;
        Some(self.chains[index].1).filter(|origin| *origin >= self.oldest)
    }

    fn note_message(&mut self, at: Position) {
        if at >= self.oldest {
            self.chains.push_back((at, at));
        }
    }

    fn note_newest(&mut self, newest: Newest) {
        let service = self.services.entry(newest.service).or_default();
        *(if newest.is_progress { &mut service.progress } else { &mut service.output }) = Some(newest);
    }
}
