//! Fields of the records about object stores and restores. They concern no service, so the source id of the frame is 0.

use crate::body::definitions::{body, choice};
use crate::body::layout::{
    BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Text, Value, ValueError,
};
use crate::{FrameKind, Position};

body! {
    /// Name of an object store.
    StoreName<'a> {
        /// URL of the store, without credentials. In `store_released`, an empty text stands for the hold that `archived` reports have left.
        store: Text<'a>,
    }
}

body! {
    /// Part of the log that a store has.
    Stored<'a> {
        /// The store has the log without a gap from this position on. It may have older log, too.
        first: Position,
        /// End of that log.
        end: Position,
        /// URL of the store, without credentials.
        store: Text<'a>,
    }
    require it => it.first <= it.end, "first", it.first.0;
}

body! {
    /// What a program has read in the stores of a fenced cluster.
    FenceReport<'a> {
        /// Position of the record `fenced`.
        fence: Position,
        /// Log time at which the leader named that fence, in ns. The stores were read afterwards.
        asked_ns: u64,
        /// URLs of the stores that an administrator has given up, separated by spaces. They were not read.
        skipped: Text<'a>,
    }
}

choice! {
    /// Purpose of a restored cluster.
    RestoreMode {
        /// Its gateways stay off until somebody activates it.
        Copy = 0 "copy",
        /// It takes the place of its ancestor.
        Replacement = 1 "replacement",
        /// It only tests the backup, and can never be activated.
        Drill = 2 "drill",
    }
}

body! {
    /// Origin of a restored log.
    RestoreRecord<'a> {
        /// End of the log that was restored. Whatever the ancestor had behind it is lost.
        position: Position,
        /// First position of the new log.
        start: Position,
        /// Purpose of the restored cluster.
        mode: RestoreMode [5 reserved],
        /// UUID of the cluster that was restored.
        ancestor: Text<'a>,
    }
    require it => it.position <= it.start, "position", it.position.0;
}
