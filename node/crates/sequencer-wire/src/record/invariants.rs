//! Fields of the records about the invariants of a service. The service is the source id of the frame.

use crate::body::definitions::body;
use crate::body::layout::{
    BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Text, Value, ValueError,
};
use crate::{FrameKind, Position};

body! {
    /// Result of a replica's check. The log gets only a result that differs from the one before.
    InvariantsChecked<'a> {
        /// Position of the checked state.
        position: Position,
        /// Newest position at which the replica has seen the violated invariants hold; 0 for none.
        held_at: Position,
        /// Epoch of that state.
        epoch: u32,
        /// 1 if the replicas halt at this frame, because a violation is not accepted. The leader sets it.
        halts: u16,
        /// Names of the violated invariants, separated by commas; empty if all hold.
        violated: Text<'a>,
    }
    require it => it.halts <= 1, "halts", u64::from(it.halts);
}

body! {
    /// Consent to go on with the violated invariants of a report.
    ViolationAccepted {
        /// Position of the record `invariants_checked` at which the replicas have halted.
        report: Position,
    }
}
