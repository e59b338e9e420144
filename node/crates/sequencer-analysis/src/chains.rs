//! Keeps the slowest chains of causes, one for each incident.
//!
//! One pause of a service delays thousands of inputs. So two chains count as the same if they start with the same frame, or if they overlap in time and
//! end at the same source.

use serde::Serialize;

use crate::causes::Link;

/// Chains that are kept. A report shows fewer, because a chain can displace another one before it merges with a third.
const CHAINS_MAX: usize = 32;
/// A longer chain starts anew. Otherwise two services that answer each other for ever would always be the slowest.
const DEPTH_MAX: u8 = 12;

#[derive(Copy, Clone, Debug, Serialize)]
pub(crate) struct Chain {
    root: u64,
    last: u64,
    #[serde(skip)]
    source: u32,
    #[serde(skip)]
    from_ns: u64,
    #[serde(skip)]
    until_ns: u64,
}

impl Chain {
    fn total_ns(&self) -> u64 {
        self.until_ns - self.from_ns
    }

    fn is_same_incident(&self, other: &Self) -> bool {
        self.root == other.root
            || self.source == other.source && self.from_ns <= other.until_ns && other.from_ns <= self.until_ns
    }
}

/// The slowest first.
#[derive(Default, Serialize)]
pub(crate) struct Chains(Vec<Chain>);

impl Chains {
    /// Extends the chain of a cause by its effect, and returns the link of the effect.
    pub(crate) fn extend(&mut self, cause: Link, at: u64, time_ns: u64, source: u32) -> Link {
        let cause = if cause.depth < DEPTH_MAX { cause } else { Link::first(cause.at, cause.time_ns) };
        let new = Chain { root: cause.root, last: at, source, from_ns: cause.root_ns, until_ns: time_ns };
        if self.0.get(CHAINS_MAX - 1).is_none_or(|fastest| fastest.total_ns() <= new.total_ns()) {
            self.insert(new);
        }
        Link { at, time_ns, depth: cause.depth + 1, ..cause }
    }

    fn insert(&mut self, new: Chain) {
        // A chain that has grown by a hop without a delay replaces its shorter form.
        let is_slower = |old: &Chain| old.total_ns() + u64::from(old.root != new.root) > new.total_ns();
        let place = self.0.iter().take_while(|old| old.total_ns() >= new.total_ns()).count();
        if self.0[..place].iter().any(|old| old.is_same_incident(&new) && is_slower(old)) {
            return;
        }
        self.0.retain(|old| !old.is_same_incident(&new));
        self.0.insert(self.0.partition_point(|old| old.total_ns() >= new.total_ns()), new);
        self.0.truncate(CHAINS_MAX);
    }
}
