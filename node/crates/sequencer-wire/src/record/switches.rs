//! Fields of the records with which a service changes its version. The service is the source id of the frame.

use crate::body::definitions::{body, choice};
use crate::body::layout::{
    BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Text, Value, ValueError,
};
use crate::bytes::u16_at;
use crate::{FrameKind, Position};

choice! {
    /// Direction of a switch.
    SwitchKind {
        /// Newer code continues.
        Promotion = 0 "promotion",
        /// Older code continues.
        Rollback = 1 "rollback",
        /// The version before returns with its own state. This stands for a `rollback` frame; no `switch` record has it.
        Rewind = 2 "rewind",
        /// The next version, which may be the active one, has computed the state again, and exports it itself. Since cluster version 6.
        Repair = 3 "repair",
    }
}

choice! {
    /// How the next version gets its state.
    SwitchMethod {
        /// The old replicas export their state, and the new ones convert it.
        Transfer = 0 "transfer",
        /// The new replicas have computed the old state with the old code, and convert it in place.
        InProcess = 1 "in_process",
        /// A `promote` frame that continues the state follows; the record only describes it.
        FrameContinued = 2 "frame_continued",
        /// A `promote` frame follows whose version computes its own state; the record only describes it.
        FrameRecomputed = 3 "frame_recomputed",
    }
}

impl SwitchMethod {
    /// Whether a `promote` frame makes the switch. Otherwise `converted` or `void` decides it.
    #[must_use]
    pub const fn is_frame(self) -> bool {
        matches!(self, Self::FrameContinued | Self::FrameRecomputed)
    }
}

body! {
    /// Start of a switch, which uses up the epoch `seen + 1`.
    SwitchRecord<'a> {
        /// Newest epoch that the caller has seen.
        seen: u32,
        /// Direction of the switch.
        kind: SwitchKind,
        /// How the new version gets its state.
        method: SwitchMethod,
        /// Number of different replicas that must send an equal `converted`.
        votes: u16,
        /// Version that becomes active, as `LogVersion` encodes it.
        version: u64,
        /// Version of the code that is active now.
        continues: u64,
        /// Log time after which the leader makes the switch void, in ns.
        timeout_ns: u64,
        /// Digest of the code that was approved.
        code: Text<'a>,
        /// Image of the new version.
        image: Text<'a>,
        /// Image of the active version.
        previous_image: Text<'a>,
        /// Attributes that the conversion may drop, with commas between them; `*` for all.
        may_lose: Text<'a>,
        /// Three u16 for each schema that the new version handles: its id, the highest version that it reads, and the version from which the leader has
        /// lowered it, or 0.
        schemas: &'a [u8],
    }
    require it => it.schemas.len().is_multiple_of(SchemaLimit::BYTES), "size of the schemas", it.schemas.len() as u64;
}

body! {
    /// Request to the replicas of a version to compute the state again. It replaces the request before it.
    RepairWanted {
        /// Version of the code; 0 only ends the request before.
        version: u64,
        /// Position of the base of the epoch.
        position: Position,
        /// The wrong epoch.
        epoch: u32,
        /// 1 if an active replica can export the present state, for a comparison.
        compares: u16 [2 reserved],
    }
}

/// Highest version of a schema that the target of a switch reads.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct SchemaLimit {
    /// Id of the schema.
    pub id: u16,
    /// Highest version that the target reads.
    pub version: u16,
    /// Version that was registered before the leader lowered it; 0 if it did not.
    pub lowered_from: u16,
}

impl SchemaLimit {
    /// Encoded size in bytes.
    pub const BYTES: usize = 6;

    /// Decodes a list of limits.
    pub fn read_all(bytes: &[u8]) -> impl Iterator<Item = Self> {
        bytes.as_chunks::<{ Self::BYTES }>().0.iter().map(|it| Self {
            id: u16_at(it, 0),
            version: u16_at(it, 2),
            lowered_from: u16_at(it, 4),
        })
    }

    /// Encodes a list of limits.
    #[must_use]
    pub fn encode_all(limits: &[Self]) -> Vec<u8> {
        limits.iter().flat_map(|it| [it.id, it.version, it.lowered_from]).flat_map(u16::to_le_bytes).collect()
    }
}

choice! {
    /// Reason for an export outside of a switch.
    ExportPurpose {
        /// A standby wants to try the conversion.
        Rehearsal = 0 "rehearsal",
        /// Replicas without state will start from this export.
        Base = 1 "base",
        /// A standby wants the answers to sampled queries.
        Samples = 2 "samples",
    }
}

body! {
    /// Request to the active replicas to export their state.
    ExportWanted {
        /// Reason for the export.
        purpose: ExportPurpose [7 reserved],
        /// Version of the code whose shape of the state is wanted. 0 means the active one, and announces a switch.
        version: u64,
    }
}

body! {
    /// Part of an export.
    ExportPart<'a> {
        /// Position of the `switch` or `export_wanted` record.
        request: Position,
        /// Number of the replica that sends the export.
        replica: u32 [4 reserved],
        /// Hash of the whole export.
        hash: u64,
        /// Offset of the data in the export. A part with offset 0 replaces all earlier parts for the request.
        offset: u64,
        /// Bytes of the export.
        data: &'a [u8],
    }
}

choice! {
    /// Place of an export's bytes.
    ExportPlace {
        /// In `export_part` records before the `exported` record.
        Log = 0 "log",
        /// In the object stores.
        Store = 1 "store",
        /// Nowhere: the state stays in the process, or the export failed.
        None = 2 "none",
    }
}

body! {
    /// End of an export.
    Exported<'a> {
        /// Position of the `switch` or `export_wanted` record.
        request: Position,
        /// Number of the replica that has exported its state.
        replica: u32,
        /// Epoch of the state.
        epoch: u32,
        /// The state includes all frames before this position.
        position: Position,
        /// Last output sequence at that position.
        k: u64,
        /// Digest of the state; 0 if it was not computed.
        digest: u64,
        /// Size of the export, in bytes.
        size: u64,
        /// Hash of the export.
        hash: u64,
        /// Time that the export took, in ns.
        seconds_ns: u64,
        /// Place of the export.
        place: ExportPlace [5 reserved],
        /// Reason why the export failed; empty if it did not.
        problem: Text<'a>,
    }
}

body! {
    /// Decision that the new version has the state.
    Converted {
        /// Position of the `switch` record.
        request: Position,
        /// The epoch that begins.
        epoch: u32 [4 reserved],
        /// Its version, as `LogVersion` encodes it.
        version: u64,
        /// First position of the epoch: the position of the exported state.
        start: Position,
        /// Digest of the converted state.
        digest: u64,
    }
}

choice! {
    /// Reason why a switch did not happen.
    VoidReason {
        /// The export or the conversion failed.
        Failed = 0 "failed",
        /// The switch was not decided within its timeout, or the cluster was restored meanwhile.
        Deadline = 1 "deadline",
        /// An administrator cancelled it.
        Cancelled = 2 "cancelled",
        /// Replicas of the new version computed different states.
        Differs = 3 "differs",
    }
}

body! {
    /// Decision that a switch does not happen.
    Void<'a> {
        /// Position of the `switch` record.
        request: Position,
        /// Reason for the decision.
        reason: VoidReason [5 reserved],
        /// Explanation for people.
        text: Text<'a>,
    }
}

body! {
    /// Findings of a canary.
    Objection<'a> {
        /// Version of the canary.
        version: u64,
        /// Number of findings so far.
        count: u64,
        /// Position of the first input with a finding.
        cause: Position,
        /// Active epoch, with which the canary was compared.
        epoch: u32,
        /// Digest of the canary's code, environment and expectations.
        code: Text<'a>,
        /// Description without user data.
        text: Text<'a>,
    }
}

body! {
    /// Withdrawal of a version, or its end.
    Withdrawal<'a> {
        /// Version of the code.
        version: u64,
        /// 1 if the version is withdrawn, 0 if it is allowed again.
        is_withdrawn: u16 [4 reserved],
        /// Image of the version. If a version is allowed again, an empty text stands for all of its images.
        image: Text<'a>,
    }
    require it => it.is_withdrawn <= 1, "is_withdrawn", u64::from(it.is_withdrawn);
}

body! {
    /// Image of the version that answers.
    ActiveImage<'a> {
        /// The current epoch.
        epoch: u32 [2 reserved],
        /// Image in which the replicas of that epoch run.
        image: Text<'a>,
    }
}
