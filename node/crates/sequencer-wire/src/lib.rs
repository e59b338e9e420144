//! Encoding of everything that nodes store on disk and send to each other: frames of the log, the term table derived from them, and the messages of the
//! consensus protocol. This crate encodes, decodes, and makes the checks that need only the bytes. It accesses no files or sockets, and makes no decisions
//! for the cluster.
//!
//! `docs/reference/wire.md` documents each layout.

#![deny(unsafe_code)]

mod body;
pub mod bytes;
mod cluster_version;
pub mod crc;
mod error;
mod frame;
mod frame_decode;
mod frame_encode;
mod frame_seal;
mod frame_walk;
mod hard_state;
mod identity;
pub mod mutations;
pub mod peer;
mod position;
mod record;
mod reserved;
mod rules;
mod term_starts;
mod term_table;

pub use body::layout::{BodyError, FieldLayout, Given, Shape, TEXT_BYTES_MAX, Text, Value, ValueError};
pub use body::{
    BODY_BYTES_MAX, Body, CloseReason, Diverged, Divergence, FrameKind, KindLayout, MEMBERS_MAX, Member,
    MemberRole, Members, Membership, NAME_BYTES_MAX, NEW_TERM_BYTES, NewTerm, Progress, Promote, Query,
    Retention, RoleGranted, Rollback, Schema, SchemaOwner, Service, SessionClose, SessionOpen,
    SnapshotMarker, SnapshotStep, Subject, TrimFloor, VOTERS_MAX,
};
pub use cluster_version::ClusterVersion;
pub use error::WireError;
pub use frame::{
    ALIGNMENT, FRAME_BYTES_MAX, FRAME_VERSION, Frame, FrameFields, HEADER_BYTES, PAYLOAD_BYTES_MAX,
    frame_bytes, padded,
};
pub use frame_decode::{decode_frame, header_kind, header_timestamp_ns, peek_length, skim_frames};
pub use frame_encode::{encode_frame, encode_new_term};
pub use frame_walk::Frames;
pub use hard_state::{Claim, HardState};
pub use identity::{ClusterId, NodeId};
pub use peer::{
    APPEND_FRAMES_BYTES_MAX, ENVELOPE_BYTES, Envelope, LogHealth, PEER_MESSAGE_BYTES_MAX, PEER_VERSION,
    PeerKind, PeerMessage, SNAPSHOT_CHUNK_BYTES_MAX, decode_peer, encode_append_header, encode_peer,
    peek_peer_length,
};
pub use position::{LogEnd, Position, Term};
pub use record::{
    ActiveImage, Carrier, Continuation, Converted, Encoded, ExportPart, ExportPlace, ExportPurpose,
    ExportWanted, Exported, GatewayTrouble, Lease, Named, NamedRequest, Objection, Record, RecordEnvelope,
    RestoreMode, RestoreRecord, Return, SchemaLimit, ServiceName, StartState, StoreName, Stored, SwitchKind,
    SwitchMethod, SwitchRecord, Variant, Void, VoidReason, Withdrawal,
};
pub use record::{Build, Declared, DeclaredEntry, PartKind, SchemaReleased, Undeclared};
pub use record::{Expectation, FenceReport, ServiceStart};
pub use record::{InvariantsChecked, RepairWanted, ViolationAccepted};
pub use record::{
    Lookup, OrderKind, READER_DATA_BYTES_MAX, READER_NAME_BYTES_MAX, ReaderCursor, ReaderOrder, ReaderState,
    group_id,
};
pub use reserved::{
    Agreement, EndSequence, LogVersion, OutputSender, PinId, Reporter, ServiceHold, TickInterval,
};
pub use rules::Rules;
pub use term_starts::{TERM_STARTS_MAX, TermStarts};
pub use term_table::{TermStart, TermTable};
