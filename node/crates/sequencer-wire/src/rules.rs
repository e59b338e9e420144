//! The number of the rules by which the replicas of a service compute an epoch.

use crate::ClusterVersion;

/// Rules of an epoch. Later ones include the earlier ones; `docs/internals/strict-epochs.md` has the table.
///
/// The number is the schema version in the header of the frame that begins the epoch: the first registration, `promote`, `rollback` or `converted`.
///
/// Invariant: the meaning of a released number never changes, so old log replays as it ran.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Rules {
    /// An input that cannot be decoded is dropped.
    #[default]
    Lenient = 0,
    /// Each input is handled, gets a notice, or halts the service.
    Strict = 1,
    /// Decimals are exact, an atomic service refuses a message that fails, and a violated invariant halts the service.
    Exact = 2,
}

impl Rules {
    /// Decodes a number. Each release reads one that it does not know as 0.
    #[must_use]
    pub const fn read(number: u16) -> Self {
        match number {
            1 => Self::Strict,
            2 => Self::Exact,
            _ => Self::Lenient,
        }
    }

    /// Returns the number.
    #[must_use]
    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Returns the newest rules that a cluster or a replica with this version has.
    #[must_use]
    pub fn newest_of(version: ClusterVersion) -> Self {
        if version >= ClusterVersion::FENCE {
            Self::Exact
        } else if version >= ClusterVersion::STRICT {
            Self::Strict
        } else {
            Self::Lenient
        }
    }

    /// Returns whether no input is dropped without a notice.
    #[inline]
    #[must_use]
    pub const fn is_strict(self) -> bool {
        !matches!(self, Self::Lenient)
    }
}
