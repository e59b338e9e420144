//! The two clocks of a node, read once for each turn of the hot loop.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use sequencer_core::Now;

/// See the module's description.
#[derive(Clone, Copy)]
pub(crate) struct Clock {
    start: Instant,
    first_ns: u64,
}

impl Clock {
    pub(crate) fn new() -> Self {
        // Starts above 0, so that a past deadline differs from no deadline.
        Self { start: Instant::now(), first_ns: 1_000_000_000 }
    }

    pub(crate) fn monotonic_ns(&self) -> u64 {
        self.first_ns + self.start.elapsed().as_nanos() as u64
    }

    pub(crate) fn now(&self) -> Now {
        let monotonic_ns = self.monotonic_ns();
        // A wall clock before 1970 is handled like one that jumps.
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now { monotonic_ns, wall_ns: wall.as_nanos() as u64 }
    }
}
