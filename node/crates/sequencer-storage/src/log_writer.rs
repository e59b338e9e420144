//! Writes a log that was read elsewhere to a directory, in the format of a node.

use std::path::Path;

use sequencer_wire::{ClusterId, LogEnd, NodeId, Position};

use crate::error::StorageError;
use crate::file_disk::FileDisk;
use crate::log::Log;
use crate::options::{Durability, Options, SEGMENT_BYTES_DEFAULT};

/// A log for readers. No node owns it, so no node can continue it.
pub struct LogWriter(Log<FileDisk>);

impl LogWriter {
    /// Creates an empty log that begins at `start` in an empty directory, which is created if it does not exist.
    ///
    /// # Errors
    /// `AlreadyFormatted`, `NotEmpty`, `Full`, `Disk`.
    pub fn create(directory: &Path, cluster: ClusterId, start: LogEnd) -> Result<Self, StorageError> {
        let options = Options {
            cluster,
            node: NodeId(u32::MAX),
            segment_bytes: SEGMENT_BYTES_DEFAULT,
            durability: Durability::Memory,
            reserve_bytes: 0,
            boot_id: [0; 16],
        };
        let mut disk = FileDisk::open(directory)?;
        Log::format(&mut disk, &options, [0; 16])?;
        let (mut log, _) = Log::open(disk, options)?;
        if start.position > Position::START {
            log.install(start, &[])?;
        }
        Ok(Self(log))
    }

    /// Appends whole frames.
    ///
    /// # Errors
    /// `Full`, `NotFrames`: nothing was appended. `Disk`: the log is incomplete.
    pub fn append(&mut self, frames: &[u8]) -> Result<(), StorageError> {
        // The append writes the watermark, and limits the commit position in it to the end of the log.
        self.0.note_commit(Position(u64::MAX));
        self.0.append(&[frames])?;
        self.0.maintain()
    }

    /// Completes the log, durably.
    ///
    /// # Errors
    /// `Disk`: the log is incomplete.
    pub fn finish(self) -> Result<(), StorageError> {
        self.0.close().map(drop)
    }
}
