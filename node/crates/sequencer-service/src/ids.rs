//! Ids that handlers take. They come from the position of the input, so every replica gives the same ones.
//!
//! Invariant: ids increase. A frame has at least 48 bytes, so the handlers at one frame can take 49,152 ids before they reach those of the next frame.
//! Beyond that, the following frames continue the count, and snapshots carry it.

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
}

impl Ids {
    /// Returns a source whose ids are at least `next`.
    #[must_use]
    pub fn from(next: u64) -> Self {
        Self { next, at: 0, taken: 0 }
    }

    /// Returns a new id for the input at a position; `None` if it has taken 1,024.
    pub fn take(&mut self, position: u64) -> Option<u64> {
        if self.at != position {
            (self.at, self.taken) = (position, 0);
        }
        if self.taken >> IDS_PER_CALL_BITS != 0 {
            return None;
        }
        let id = self.next.max(position << IDS_PER_CALL_BITS);
        (self.next, self.taken) = (id + 1, self.taken + 1);
        Some(id)
    }

    /// Returns the source for the next handler at the same frame, which may take 1,024 ids again.
    #[must_use]
    pub fn renewed(self) -> Self {
        Self { taken: 0, ..self }
    }

    /// Returns the next id if the input at a position would otherwise repeat one; 0 if not.
    #[must_use]
    pub fn carried_to(self, position: u64) -> u64 {
        if self.next > position << IDS_PER_CALL_BITS { self.next } else { 0 }
    }
}
