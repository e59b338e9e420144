//! Versions of the formats and rules that the members of a cluster share.

use std::fmt;

/// Version of the formats and rules that the members of a cluster share. `docs/internals/compatibility.md` lists the versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct ClusterVersion(pub u8);

impl ClusterVersion {
    /// Version of every log without a finalization.
    pub const FIRST: Self = Self(1);
    /// First version with the typed records of switches, and with the reports of replicas.
    pub const SWITCHES: Self = Self(3);
    /// First version with a hold for each store, and with the record of a restore.
    pub const STORES: Self = Self(4);
    /// First version with strict epochs; see [`Rules`](crate::Rules).
    pub const STRICT: Self = Self(5);
    /// First version with the fence of a site that has stood still, and with numbered rules for each epoch.
    pub const FENCE: Self = Self(6);
    /// First version with repairs, and with a switch to the version that is active.
    pub const REPAIRS: Self = Self(6);
    /// Newest version that this software supports.
    pub const NEWEST: Self = Self::FENCE;

    /// Reads the byte of a handshake. The first release sends 0 there.
    #[must_use]
    pub fn announced(byte: u8) -> Self {
        Self(byte).max(Self::FIRST)
    }

    /// Returns the version with this number, if this software supports it.
    #[must_use]
    pub fn supported(number: u32) -> Option<Self> {
        let version = Self(number.try_into().ok()?);
        (Self::FIRST..=Self::NEWEST).contains(&version).then_some(version)
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
