//! Filtered subscriptions: the filters, and the two messages that carry them.
//!
//! The node sends every frame that *may* match ([`Dispatcher`]), with a fixed amount of memory. The client decides ([`Selector`]), by the same code for a node
//! that does not filter at all.
//!
//! Invariant: the client delivers exactly the filter applied to the committed log, in order and once, whatever the batch boundaries, reconnects and catch-up,
//! and however late an output follows its cause. With a limited permission `read`, that log consists of the frames that the identity may read, and of its
//! own messages. `tests/filters.rs` checks this against a reference implementation.
//!
//! Invariant: an early answer goes only to a subscriber that has asked for it, and only after its cause was committed and sent to that subscriber. All earlier
//! outputs of that cause precede it, as frames or as early answers.

mod dispatcher;
mod lineage;
mod selector;

use sequencer_wire::bytes::{put, u16_at, u32_at, u64_at};
use sequencer_wire::{Frame, FrameFields, FrameKind, Position, Term, decode_frame, padded};

use crate::error::LinkError;
use crate::message::Kind;
use crate::message_decode::Reader;
use crate::message_encode::begin;
use crate::query::{Content, flag};

pub use dispatcher::{Dispatcher, DispatcherLimits, FedEarly, Shows};
pub use selector::{Match, Selector};

/// Largest number of schemas in a filter.
pub const FILTER_SCHEMAS_MAX: usize = 1024;

const REQUEST_HEAD_BYTES: usize = 32;
const SELECTED_HEAD_BYTES: usize = 40;

/// The frames that a subscriber wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Filter {
    /// Messages, sequenced queries and outputs with one of these schema ids.
    Schemas(Vec<u16>),
    /// Outputs that a message or sequenced query of this session has caused, directly or through other outputs.
    Session(u32),
    /// The same. In addition, a leader sends each of these outputs as an [`EarlyAnswer`], if it can.
    SessionEarly(u32),
}

impl Filter {
    /// Returns the id of the session; `None` for a filter of schemas.
    pub fn session(&self) -> Option<u32> {
        match *self {
            Self::Schemas(_) => None,
            Self::Session(id) | Self::SessionEarly(id) => Some(id),
        }
    }
}

/// Content of an output that the leader has admitted, and whose cause is committed. It is no frame: the log may never contain it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EarlyAnswer<'a> {
    /// Service that answers.
    pub service: u32,
    /// Position of the committed frame that it answers.
    pub cause: Position,
    /// Schema and payload.
    pub content: Content<'a>,
}

/// Whether a session has published the frame.
fn is_published(fields: &FrameFields) -> bool {
    matches!(fields.kind, FrameKind::Message | FrameKind::SequencedQuery)
}

/// Whether a filter of schemas applies to the frame.
fn has_schema(fields: &FrameFields) -> bool {
    is_published(fields) || fields.kind == FrameKind::Output
}

/// Request for a filtered subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FilteredRequest<'a> {
    /// Position of the first frame that may be sent, or [`crate::FROM_END`].
    pub from: Position,
    /// Position of the oldest unanswered message, or `from`. The node follows chains of outputs from here.
    pub start: Position,
    /// Outputs of messages before this position are not wanted. It need not be a frame boundary.
    pub oldest: Position,
    /// 0 for a filter of schemas.
    session: u32,
    is_early: bool,
    /// Ids of two bytes each.
    schemas: &'a [u8],
}

impl<'a> FilteredRequest<'a> {
    /// Returns the filter.
    pub fn filter(&self) -> Filter {
        match self.session {
            0 => Filter::Schemas(self.schemas.as_chunks::<2>().0.iter().map(|id| u16_at(id, 0)).collect()),
            session if self.is_early => Filter::SessionEarly(session),
            session => Filter::Session(session),
        }
    }

    pub(crate) fn encode(&self, into: &mut Vec<u8>, tag: u32) {
        let at = begin(into, Kind::SubscribeFiltered, tag, REQUEST_HEAD_BYTES + self.schemas.len());
        put(into, at, self.from.0.to_le_bytes());
        put(into, at + 8, self.start.0.to_le_bytes());
        put(into, at + 16, self.oldest.0.to_le_bytes());
        put(into, at + 24, self.session.to_le_bytes());
        put(into, at + 28, ((self.schemas.len() / 2) as u16).to_le_bytes());
        into[at + 30] = u8::from(self.is_early);
        into[at + REQUEST_HEAD_BYTES..][..self.schemas.len()].copy_from_slice(self.schemas);
    }

    pub(crate) fn decode(body: &Reader<'a>) -> Result<Self, LinkError> {
        body.at_least(REQUEST_HEAD_BYTES)?;
        let bytes = body.bytes;
        let (session, count) = (u32_at(bytes, 24), usize::from(u16_at(bytes, 28)));
        let is_early = flag(body, 30, "the flag for early answers")?;
        if count > if session == 0 { FILTER_SCHEMAS_MAX } else { 0 } {
            return Err(body.wrong("the number of schemas", count as u64));
        }
        body.exactly(REQUEST_HEAD_BYTES + 2 * count)?;
        let [from, start, oldest] = [0, 8, 16].map(|at| Position(u64_at(bytes, at)));
        if start > from {
            return Err(body.wrong("the start", start.0));
        }
        Ok(Self {
            from,
            start,
            oldest,
            session,
            is_early,
            schemas: &bytes[REQUEST_HEAD_BYTES..][..2 * count],
        })
    }
}

/// What a node has selected from a part of the committed log. Each message begins where the last one ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Selected<'a> {
    /// Start of the part.
    pub from: Position,
    /// Term of the frame before `from`.
    pub previous: Term,
    /// Commit position, as far as the node knows.
    pub commit: Position,
    /// End of the part.
    pub end: Position,
    /// Term of the frame before `end`.
    pub term: Term,
    /// Valid entries, in the order of the log.
    entries: &'a [u8],
}

impl<'a> Selected<'a> {
    fn entries(&self) -> impl Iterator<Item = Entry<'a>> + use<'a> {
        let mut rest = self.entries;
        std::iter::from_fn(move || Entry::take(&mut rest))
    }

    pub(crate) fn encode(&self, into: &mut Vec<u8>, tag: u32) {
        let at = begin(into, Kind::Selected, tag, SELECTED_HEAD_BYTES);
        let words = [self.from.0, self.previous.0, self.commit.0, self.end.0, self.term.0];
        for (index, word) in words.into_iter().enumerate() {
            put(into, at + 8 * index, word.to_le_bytes());
        }
        into.extend_from_slice(self.entries);
    }

    pub(crate) fn decode(body: &Reader<'a>) -> Result<Self, LinkError> {
        body.at_least(SELECTED_HEAD_BYTES)?;
        let (head, entries) = body.bytes.split_at(SELECTED_HEAD_BYTES);
        let [from, commit, end] = [0, 16, 24].map(|at| Position(u64_at(head, at)));
        let (mut rest, mut next) = (entries, from);
        while !rest.is_empty() {
            let offset = (entries.len() - rest.len()) as u64;
            next = match Entry::take(&mut rest) {
                Some(Entry::Frame(frame)) if frame.at >= next => frame.end(),
                Some(Entry::Message(at)) if at >= next && at < end => at.advanced(1),
                Some(Entry::Newest(_)) => next,
                Some(Entry::Early(early)) if early.cause < end => next,
                _ => return Err(body.wrong("the offset of an invalid entry", offset)),
            };
        }
        if end < next {
            return Err(body.wrong("the end", end.0));
        }
        Ok(Self { from, previous: Term(u64_at(head, 8)), commit, end, term: Term(u64_at(head, 32)), entries })
    }
}

/// Header of a service's newest output or progress frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Newest {
    service: u32,
    is_progress: bool,
    epoch: u32,
    k: u64,
    cause: Position,
}

impl Newest {
    fn of(fields: &FrameFields) -> Option<Self> {
        let is_progress = fields.kind == FrameKind::Progress;
        let FrameFields { source_id: service, epoch, source_sequence: k, cause, .. } = *fields;
        (is_progress || fields.kind == FrameKind::Output).then_some(Self {
            service,
            is_progress,
            epoch,
            k,
            cause,
        })
    }
}

/// Part of a [`Selected`].
///
/// ```text
/// frame:    0 u32 1 | 4 four zeros  | 8 u64 position | 16 u64 term | 24 the frame
/// message:  0 u32 2 | 4 four zeros  | 8 u64 position
/// newest:   0 u32 3 (output) or 4 (progress) | 4 u32 service | 8 u64 cause | 16 u64 output sequence | 24 u32 epoch | 28 four zeros
/// early:    0 u32 5 | 4 u32 service | 8 u64 cause | 16 u16 schema id | 18 u16 schema version | 20 u32 size | 24 payload, padded to a multiple of 8
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entry<'a> {
    /// A frame that may match.
    Frame(Frame<'a>),
    /// Position of a message or sequenced query of the filter's session.
    Message(Position),
    /// How far a service has come.
    Newest(Newest),
    /// An output that is not committed.
    Early(EarlyAnswer<'a>),
}

impl<'a> Entry<'a> {
    fn encode(&self, into: &mut Vec<u8>) {
        let mut words = |words: &[u64]| words.iter().for_each(|word| into.extend(word.to_le_bytes()));
        match self {
            Self::Frame(frame) => {
                words(&[1, frame.at.0, frame.term.0]);
                into.extend_from_slice(frame.bytes);
            }
            Self::Message(at) => words(&[2, at.0]),
            Self::Early(EarlyAnswer { service, cause, content }) => {
                let schema = u64::from(content.schema_id) | u64::from(content.schema_version) << 16;
                words(&[
                    5 | u64::from(*service) << 32,
                    cause.0,
                    schema | (content.payload.len() as u64) << 32,
                ]);
                into.extend_from_slice(content.payload);
                into.resize(padded(into.len()), 0);
            }
            Self::Newest(Newest { service, is_progress, epoch, k, cause }) => {
                let kind = 3 + u64::from(*is_progress);
                words(&[kind | u64::from(*service) << 32, cause.0, *k, u64::from(*epoch)]);
            }
        }
    }

    /// Removes the first entry from `rest`; `None` if it is missing or invalid.
    fn take(rest: &mut &'a [u8]) -> Option<Self> {
        let bytes = *rest;
        let at = Position(u64_at(bytes.get(..16)?, 8));
        let (entry, size) = match u32_at(bytes, 0) {
            1 => {
                let frame = decode_frame(bytes.get(24..)?, at, Term(u64_at(bytes, 16))).ok()?;
                (Self::Frame(frame), 24 + frame.bytes.len())
            }
            2 => (Self::Message(at), 16),
            kind @ (3 | 4) if bytes.len() >= 32 => {
                let (service, k, epoch) = (u32_at(bytes, 4), u64_at(bytes, 16), u32_at(bytes, 24));
                (Self::Newest(Newest { service, is_progress: kind == 4, epoch, k, cause: at }), 32)
            }
            5 => {
                let size = u32_at(bytes.get(..24)?, 20) as usize;
                let payload = &bytes.get(24..24 + padded(size))?[..size];
                let content =
                    Content { schema_id: u16_at(bytes, 16), schema_version: u16_at(bytes, 18), payload };
                (
                    Self::Early(EarlyAnswer { service: u32_at(bytes, 4), cause: at, content }),
                    24 + padded(size),
                )
            }
            _ => return None,
        };
        *rest = &bytes[size..];
        Some(entry)
    }
}
