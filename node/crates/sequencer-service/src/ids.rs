//! Ids that handlers take. They come from the position of the input, so every replica gives the same ones.
//!
//! Invariant: ids increase. If the handlers at one frame reach the ids of the next one, the following frames continue the count, and snapshots carry it.
//!
//! Each byte of log stands for 1,024 ids, so the gap of a second restore would take them beyond 2^53, where JSON needs text. Dense ids avoid that: behind
//! [`Ids::DENSE_FROM`], a byte stands for one id.

const IDS_PER_CALL_BITS: u32 = 10;

/// Source of the ids of one service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ids {
    /// Lower bound of the next id.
    next: u64,
    /// Position at which ids were last taken.
    at: u64,
    /// Number of ids taken there since the last [`Self::renewed`].
    taken: u64,
    is_dense: bool,
}

impl Ids {
    /// 6 TiB: behind the start of a first restore, and low enough to leave dense ids below 2^53 for 2 PiB more.
    pub const DENSE_FROM: u64 = 3 << 41;

    /// Returns a source whose ids are at least `next`.
    #[must_use]
    pub fn new(next: u64, is_dense: bool) -> Self {
        Self { next, at: 0, taken: 0, is_dense }
    }

    /// Returns a new id for the input at a position; `None` if it has taken 1,024.
    pub fn take(&mut self, position: u64) -> Option<u64> {
        if self.at != position {
            (self.at, self.taken) = (position, 0);
        }
        if self.taken >> IDS_PER_CALL_BITS != 0 {
            return None;
        }
        let id = self.next.max(self.first_at(position));
        (self.next, self.taken) = (id + 1, self.taken + 1);
        Some(id)
    }

    /// Returns the source for the next handler at the same frame, which may take 1,024 ids again.
    #[must_use]
    pub fn renewed(self) -> Self {
        Self { taken: 0, ..self }
    }

    /// Returns a source that has 1,024 ids for each byte again, for good. Up to [`Self::DENSE_FROM`] all sources have that, so nothing changes there.
    #[must_use]
    pub fn widened_at(self, position: u64) -> Self {
        Self { is_dense: self.is_dense && position <= Self::DENSE_FROM, ..self }
    }

    /// Returns whether the ids at a position differ from those of earlier releases.
    #[must_use]
    pub fn is_dense_at(&self, position: u64) -> bool {
        self.is_dense && position > Self::DENSE_FROM
    }

    /// Returns the next id if the input at a position would otherwise repeat one; 0 if not.
    #[must_use]
    pub fn carried_to(self, position: u64) -> u64 {
        if self.next > self.first_at(position) { self.next } else { 0 }
    }

    fn first_at(&self, position: u64) -> u64 {
        let wide = if self.is_dense { position.min(Self::DENSE_FROM) } else { position };
        (wide << IDS_PER_CALL_BITS) + (position - wide)
    }
}
