//! The fence of a site that has stood still. The ledger has it since cluster version 6; `crate::fence` has the rules.

use sequencer_wire::{ClusterVersion, Position};

use super::Ledger;
use super::journal::Before;
use crate::bytes::{Reader, Writer};

/// The newest record `fenced`, until a report lifts it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct Fence {
    /// Position of the record.
    pub position: Position,
    /// Its timestamp, in ns since the Unix epoch.
    pub time_ns: u64,
}

impl Ledger {
    /// The fence at the end of the log.
    #[inline]
    pub fn fence(&self) -> Option<Fence> {
        self.fence
    }

    pub(super) fn set_fence(&mut self, at: Position, fence: Option<Fence>) {
        self.journal.push(at, Before::Fence(std::mem::replace(&mut self.fence, fence)));
    }
}

/// No log begins with a fence, so position 0 stands for none.
pub(super) fn put_fence(writer: &mut Writer<'_>, ledger: &Ledger) {
    if ledger.version >= ClusterVersion::FENCE {
        writer.u64(ledger.fence.map_or(0, |it| it.position.0));
        writer.u64(ledger.fence.map_or(0, |it| it.time_ns));
    }
}

pub(super) fn take_fence(reader: &mut Reader<'_>, ledger: &mut Ledger) -> Option<()> {
    if ledger.version >= ClusterVersion::FENCE {
        let (position, time_ns) = (Position(reader.u64()?), reader.u64()?);
        ledger.fence = (position > Position::START).then_some(Fence { position, time_ns });
    }
    Some(())
}
