//! Finds the time of a cause from its position.
//!
//! The newest frames are kept exactly. For older ones, each level keeps one frame for each step of log time; the steps grow from level to level. So the age
//! of an old cause is too low by at most 0.1 ms or 0.1 %, and never too high.

use std::collections::VecDeque;

/// Newest frames that are kept exactly: 12 MiB.
pub(crate) const RECENT_MAX: usize = 1 << 18;
/// Entries of a level. It reaches 1,024 steps of the next level into the past.
const LEVEL_MAX: usize = 1 << 14;
const FIRST_STEP_NS: u64 = 100_000;
const STEP_FACTOR: u64 = 16;
/// The last level reaches further than a timestamp.
const LEVELS: usize = 10;

/// A frame, with the start of its chain of causes.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) at: u64,
    pub(crate) time_ns: u64,
    pub(crate) root: u64,
    pub(crate) root_ns: u64,
    /// Number of causes in front of the frame.
    pub(crate) depth: u8,
    pub(crate) schema: u16,
    /// Number of a message or output among those of its schema, from 1; 0 for other frames, and for old ones.
    pub(crate) number: u64,
}

impl Link {
    /// Returns a frame that starts a chain.
    pub(crate) fn first(at: u64, time_ns: u64) -> Self {
        Self { at, time_ns, root: at, root_ns: time_ns, depth: 0, schema: 0, number: 0 }
    }
}

#[derive(Default)]
pub(crate) struct Causes {
    recent: VecDeque<Link>,
    /// Position and time. Invariant: the frames between two entries are less than a step newer than the first of them.
    levels: [VecDeque<(u64, u64)>; LEVELS],
}

fn steps_ns() -> impl Iterator<Item = u64> {
    (0..LEVELS as u32).map(|level| FIRST_STEP_NS * STEP_FACTOR.pow(level))
}

impl Causes {
    /// Adds the next frame of the log.
    pub(crate) fn add(&mut self, link: Link) {
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(link);
        for (level, step_ns) in self.levels.iter_mut().zip(steps_ns()) {
            // Steps are aligned, so a frame in the same step of this level is also in the same step of all further ones.
            if level.back().is_some_and(|&(_, time_ns)| time_ns / step_ns == link.time_ns / step_ns) {
                break;
            }
            if level.len() == LEVEL_MAX {
                level.pop_front();
            }
            level.push_back((link.at, link.time_ns));
        }
    }

    /// Returns whether a position lies before the frames that are kept exactly.
    pub(crate) fn is_old(&self, at: u64) -> bool {
        self.recent.front().is_none_or(|oldest| at < oldest.at)
    }

    /// Returns the next message or output with the schema of another one, if it is among the newest frames.
    pub(crate) fn next_of_schema(&self, link: Link) -> Option<Link> {
        let mut later = self.recent.range(self.recent.partition_point(|one| one.at <= link.at)..);
        later.find(|one| (one.schema, one.number) == (link.schema, link.number + 1)).copied()
    }

    /// Returns the frame at a position; `None` before the first frame, and where no frame is known to begin. An old frame has lost its own causes.
    pub(crate) fn find(&self, at: u64) -> Option<Link> {
        let oldest = self.recent.front()?;
        if at >= oldest.at {
            return self
                .recent
                .binary_search_by_key(&at, |link| link.at)
                .ok()
                .map(|index| self.recent[index]);
        }
        self.levels.iter().zip(steps_ns()).find_map(|(level, step_ns)| {
            let (known, time_ns) = level[level.partition_point(|&(known, _)| known <= at).checked_sub(1)?];
            let latest_ns =
                if known == at { time_ns } else { (time_ns - time_ns % step_ns).saturating_add(step_ns) };
            Some(Link::first(at, latest_ns.min(oldest.time_ns)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_cause_is_never_older_than_it_was_and_nearly_as_old() {
        // A million frames per second, and a frame per minute for a year.
        for pause_ns in [1_003, 60_000_000_007] {
            let (mut causes, count) = (Causes::default(), 2 * RECENT_MAX as u64);
            (1..=count).for_each(|number| causes.add(Link::first(number * 64, number * pause_ns)));
            assert_eq!(causes.recent.len(), RECENT_MAX);
            assert!(causes.levels.iter().all(|level| level.len() <= LEVEL_MAX));
            for number in (1..=count).step_by(997) {
                let error_ns =
                    causes.find(number * 64).unwrap().time_ns.checked_sub(number * pause_ns).unwrap();
                assert!(
                    error_ns <= FIRST_STEP_NS.max((count - number) * pause_ns / 1000),
                    "{number}: {error_ns}"
                );
            }
            assert_eq!([0, count * 64 - 8, count * 64 + 64].map(|at| causes.find(at)), [None; 3]);
        }
    }
}
