//! Fields of the records about readers, which follow the log with a cursor of their own. The source id of the frame is the reader's role group.

use crate::body::definitions::{body, choice};
use crate::body::layout::{
    BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Text, Value, ValueError,
};
use crate::{FrameKind, Position};

/// Largest size of a reader's name, in bytes. The name of a session must also hold that of the instance.
pub const READER_NAME_BYTES_MAX: usize = 40;
/// Largest size of the data that a reader stores with its cursor, in bytes.
pub const READER_DATA_BYTES_MAX: usize = 16 << 10;

/// Returns the id of the role group with this name: its CRC-32 as zlib computes it, but never 0.
#[must_use]
pub fn group_id(name: &str) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0xedb8_8320);
    (!name.bytes().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(byte), shift))).max(1)
}

choice! {
    /// What the active instance of a reader is doing.
    ReaderState {
        /// It handles messages, or waits for them.
        Running = 0 "running",
        /// An attempt has failed, and it tries again by itself.
        Retrying = 1 "retrying",
        /// It waits for an order.
        Stopped = 2 "stopped",
    }
}

body! {
    /// Report of the active instance of a reader.
    ReaderCursor<'a> {
        /// Session of the instance.
        session: u32,
        /// Epoch in which that session holds the role.
        role_epoch: u32,
        /// Position of the newest order `rewind` that the instance knows; 0 for none.
        rewind: Position,
        /// Position of the newest order of any kind on which the instance has acted; 0 for none.
        obeyed: Position,
        /// The reader needs no log before this position.
        cursor: Position,
        /// Log time of the oldest message that the instance has seen and not finished, in ns; 0 for none.
        waiting_ns: u64,
        /// Position of the message that has the problem; 0 for none.
        problem_at: Position,
        /// What the instance is doing.
        state: ReaderState [1 reserved],
        /// 1 if the instances also read archived log, otherwise 0.
        reads_archive: u16,
        /// Name of the reader.
        name: Text<'a>,
        /// Reason why the instance retries or has stopped.
        problem: Text<'a>,
        /// Data for the next instance, which the cluster does not interpret.
        data: &'a [u8],
    }
    require it => it.reads_archive <= 1, "reads_archive", it.reads_archive.into();
}

choice! {
    /// What an administrator asks of a reader.
    OrderKind {
        /// The reader is about to be deployed. If it is unknown, its cursor is at this record.
        Expect = 0 "expect",
        /// It shall leave out the message at the position.
        Skip = 1 "skip",
        /// It shall try again.
        Retry = 2 "retry",
        /// It shall read the log again from the position on.
        Rewind = 3 "rewind",
        /// The cluster forgets the reader, and releases its hold.
        Delete = 4 "delete",
        /// The reader keeps its cursor, but holds no log until an instance reports again. This needs cluster version 5.
        Retire = 5 "retire",
    }
}

body! {
    /// Order of an administrator to a reader.
    ReaderOrder<'a> {
        /// Position for `skip` and `rewind`; otherwise 0.
        position: Position,
        /// What the reader shall do.
        kind: OrderKind [5 reserved],
        /// Name of the reader.
        name: Text<'a>,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_group_id_is_the_checksum_of_zlib() {
        assert_eq!((super::group_id("123456789"), super::group_id("")), (0xcbf4_3926, 1));
    }
}
