//! What a node remembers of the frames that it has filtered: the session behind each one, and how far each service has come.
//!
//! Invariant: the memory is bounded, and a forgotten cause yields [`Owner::Unknown`], never a wrong owner. So a late output is sent to too many subscribers
//! rather than to none.

use std::collections::{BTreeMap, VecDeque};

use sequencer_wire::{Frame, FrameFields, FrameKind, Position, Term};

use super::{Newest, is_published};

/// Origin of the chain of causes that leads to a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    /// A message or sequenced query of this session.
    Session(u32),
    /// Another kind of frame, such as a tick.
    Nobody,
    /// The chain leads to this position, which is forgotten or was never read.
    Unknown(Position),
}

/// See the module's description.
#[derive(Debug)]
pub(super) struct Lineage {
    /// End of the frames that were read.
    pub(super) at: Position,
    /// Term of the frame before `at`.
    pub(super) term: Term,
    /// Start and owner of each run of adjacent frames with one owner, ascending.
    runs: VecDeque<(Position, Owner)>,
    runs_max: usize,
    /// Position and header of the newest output (false) and the newest progress frame (true) of each service.
    newest: BTreeMap<(u32, bool), (Position, FrameFields)>,
}

impl Lineage {
    pub(super) fn new(at: Position, term: Term, runs_max: usize) -> Self {
        Self { at, term, runs: VecDeque::new(), runs_max, newest: BTreeMap::new() }
    }

    /// Returns the owner of the frame at a position.
    pub(super) fn owner(&self, at: Position) -> Owner {
        match self.runs.partition_point(|(start, _)| *start <= at) {
            behind if behind > 0 && at < self.at => self.runs[behind - 1].1,
            _ => Owner::Unknown(at),
        }
    }

    /// Adds the next frame, and returns its owner.
    #[inline]
    pub(super) fn add(&mut self, frame: &Frame<'_>) -> Owner {
        let fields = &frame.fields;
        let owner = match fields.kind {
            FrameKind::Output => self.owner(fields.cause),
            _ if is_published(fields) => Owner::Session(fields.source_id),
            _ => Owner::Nobody,
        };
        if self.runs.back().is_none_or(|(_, last)| *last != owner) {
            if self.runs.len() >= self.runs_max {
                self.runs.pop_front();
            }
            self.runs.push_back((frame.at, owner));
        }
        if let Some(Newest { service, is_progress, .. }) = Newest::of(fields) {
            self.newest.insert((service, is_progress), (frame.at, *fields));
        }
        (self.at, self.term) = (frame.end(), frame.term);
        owner
    }

    /// Headers of the newest output and progress frame of each service, if they are not before `since`.
    pub(super) fn newest(&self, since: Position) -> impl Iterator<Item = &FrameFields> {
        self.newest.values().filter(move |(at, _)| *at >= since).map(|(_, fields)| fields)
    }
}
