//! Kinds of frames and their bodies, each defined once. Encoder, decoder, the Python interface, the tables of `docs/reference/wire.md` and the constants in
//! `sequencer/types.py` are derived from these lists. `make gen` writes the generated files. Do not add a kind, because released programs stop at it: a new
//! fact is a typed [`Record`](crate::Record).
//!
//! Fields are little endian, reserved bytes are 0. `decode_frame` does not decode bodies, because messages and outputs on the hot path are opaque. Bodies are
//! decoded when a frame is applied.

pub(crate) mod definitions;
pub(crate) mod layout;
mod membership;
mod retention;
mod schema_owner;

use std::fmt;

use definitions::{body, choice, frames};
use layout::{BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Value, ValueError};

use crate::{NodeId, Position, Term};

pub use membership::{MEMBERS_MAX, Member, MemberRole, Members, Membership, VOTERS_MAX};
pub use retention::Retention;
pub use schema_owner::SchemaOwner;

/// Maximum length of a session's or service's name, in bytes.
pub const NAME_BYTES_MAX: usize = 64;
/// Maximum size of a body that is not opaque: a full list of members.
pub const BODY_BYTES_MAX: usize = 8 + MEMBERS_MAX * membership::MEMBER_BYTES;
/// Size of a new-term payload, in bytes.
pub const NEW_TERM_BYTES: usize = <NewTerm as Layout<'_>>::FIXED;
pub(crate) const NEW_TERM_RESERVED_AT: usize = 20;

/// Subject of a kind of frame.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The cluster and its log.
    Cluster,
    /// Sessions, and the services that handle their messages.
    Session,
    /// Services. Every replica needs these frames to know which outputs it must still send.
    Service,
}

impl Subject {
    /// Returns the kinds of frames with this subject, as a mask with a bit for each kind.
    #[must_use]
    pub const fn kinds(self) -> u64 {
        let (mut mask, mut index) = (0, 0);
        while index < FrameKind::ALL.len() {
            if FrameKind::ALL[index].subject() as u8 == self as u8 {
                mask |= 1 << FrameKind::ALL[index] as u8;
            }
            index += 1;
        }
        mask
    }
}

const _: () = assert!(FrameKind::ALL.len() < 64, "a mask has a bit for each kind");

/// Description of a kind of frame, for tools and documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindLayout {
    /// Kind of the frame.
    pub kind: FrameKind,
    /// Purpose of the frame, as one sentence.
    pub about: &'static str,
    /// Meaning of source, epoch, sequence and cause in the header, in this order.
    pub header: &'static str,
    /// Fields of the payload, ordered by offset.
    pub fields: Vec<FieldLayout>,
}

frames! {
    /// First frame of a term. Names the term, the previous term and the leader.
    1 NewTerm "new_term" Cluster ("the leader's node id") => NewTerm(body: NewTerm);
    /// Message that a client published.
    2 Message "message" Session ("session; epoch of the session or of its role; sequence; answered frame") => Message(body: &'a [u8]);
    /// Output of a service, caused by an earlier frame.
    3 Output "output" Service ("service; epoch; output sequence; frame that caused it") => Output(body: &'a [u8]);
    /// End of a service's epoch: the version that emitted it sends no more outputs in this epoch.
    4 OutputEnd "output_end" Service ("service; ending epoch; output sequence; start of the next epoch") => OutputEnd;
    /// Position up to which a service has applied the log, with the digest of its state there.
    5 Progress "progress" Service ("service; epoch; last output sequence; end of the applied log") => Progress(body: Progress);
    /// Report of a replica whose output or digest differs from the log, or the decision to abandon an epoch.
    6 DivergenceReport "divergence_report" Service ("service; epoch; output sequence; the cause") => Divergence(body: Divergence);
    /// Order of an operator to the services to skip one frame.
    7 Skip "skip" Service ("service; –; in a strict epoch, the id of a skipped timer or 0; skipped frame") => Skip;
    /// Query that a service answers from its state at exactly this position.
    8 SequencedQuery "sequenced_query" Service ("as `message`") => Query(body: Query<'a>);
    /// Opening of a client's session, for the first time or again with a higher epoch.
    9 SessionOpen "session_open" Cluster ("session; new epoch; last epoch known to the client, 0 for none") => SessionOpen(body: SessionOpen<'a>);
    /// End of a client's session.
    10 SessionClose "session_close" Cluster ("session; its epoch") => SessionClose(body: SessionClose);
    /// Time passed without other frames; limits the delay of timers.
    11 Tick "tick" Cluster ("–") => Tick;
    /// A gateway became active or warm, in a new epoch.
    12 RoleGranted "role_granted" Cluster ("session; the role's epoch") => RoleGranted(body: RoleGranted);
    /// Every replica of a service takes a snapshot of the position behind this frame; or a snapshot was verified.
    13 SnapshotMarker "snapshot_marker" Service ("service") => SnapshotMarker(body: SnapshotMarker);
    /// Voters and learners from this position on.
    14 Membership "membership" Cluster ("the leader's node id") => Membership(body: Membership);
    /// The log below the named position is no longer needed.
    15 TrimFloor "trim_floor" Cluster ("–") => TrimFloor(body: TrimFloor);
    /// Registration of a schema id and version, with their owner.
    16 SchemaRegistration "schema_registration" Cluster ("–") => Schema(body: Schema);
    /// Registration of a service, or a change of its settings.
    17 ServiceRegistration "service_registration" Service ("service") => Service(body: Service<'a>);
    /// The new version answers every cause from here on. With sequence 1, it continues the state of the one before.
    18 Promote "promote" Service ("service; the new epoch") => Promote(body: Promote);
    /// Cancellation of a prepared promotion.
    19 Cancel "cancel" Service ("service; the cancelled epoch") => Cancel;
    /// The previous version answers every cause again, from this position on.
    20 Rollback "rollback" Service ("service; the new epoch") => Rollback(body: Rollback);
    /// Cluster version from this position on, where members compare their ledgers; with version 0, a typed record.
    21 ClusterVersion "cluster_version" Cluster ("the service of a record, if any; the version") => ClusterVersion(body: &'a [u8]);
    /// Change of a hold on the trim floor: the position of an archive, a pin, or the removal of a hold.
    22 Retention "retention" Cluster ("–") => Retention(body: Retention);
}

body! {
    /// Body of the first frame of a term; the frame belongs to the term that it names.
    NewTerm {
        /// The term that starts here; more than `previous`.
        term: Term,
        /// The term of the frame before; 0 at the start of the log.
        previous: Term,
        /// The leader of the term.
        leader: NodeId [4 reserved],
    }
}

body! {
    /// Query that a service answers from its state at exactly this position.
    Query<'a> {
        /// Id of the service that answers.
        service: u32 [4 reserved],
        /// The query; opaque to the sequencer.
        request: &'a [u8],
    }
}

body! {
    /// Progress of a service; position and output sequence are in the header.
    Progress {
        /// Digest of the service's state at the applied position.
        digest: u64,
    }
}

choice! {
    /// Kind of a difference between a replica and the log.
    Diverged {
        /// The replica's output differs from the output in the log.
        Output = 0 "output",
        /// The replica's digest differs from the digest in a progress frame.
        Digest = 1 "digest",
    }
}

body! {
    /// Difference between a replica and the log; epoch, output sequence and cause are in the header.
    Divergence {
        /// Number of the replica. The record `take_over` reserves one number.
        replica: u32,
        /// Kind of the difference.
        what: Diverged [3 reserved],
        /// Value of the replica: its digest, or the hash of its output.
        expected: u64,
        /// Value in the log.
        actual: u64,
    }
}

body! {
    /// A session was opened; id and epoch are in the header.
    SessionOpen<'a> {
        /// Timeout in ns of log time, after which a silent session becomes idle.
        timeout_ns: u64,
        /// Role group; 0 for none.
        group: u32,
        /// Class of the session, which depends on its credentials.
        class: u16,
        /// Name of the session: 1 to 64 bytes of UTF-8.
        name: &'a str,
    }
}

choice! {
    /// Reason why a session was closed.
    CloseReason {
        /// The client closed the session, which is removed.
        Closed = 0 "closed",
        /// The session timed out; it is retained and can be opened again.
        Expired = 1 "expired",
        /// The session had been idle longest when a new one needed its place; it is removed.
        Evicted = 2 "evicted",
        /// An operator closed the session, which is removed.
        Revoked = 3 "revoked",
    }
}

body! {
    /// A session was closed; id and epoch are in the header.
    SessionClose {
        /// Reason for closing the session.
        reason: CloseReason [7 reserved],
    }
}

body! {
    /// A gateway was granted the role of its group; session and role epoch are in the header.
    RoleGranted {
        /// Id of the role group.
        group: u32 [not zero: "group"],
        /// Epoch of the session that was granted the role.
        session_epoch: u32,
    }
}

choice! {
    /// Step of a snapshot that all replicas take at the same position.
    SnapshotStep {
        /// A snapshot at the position of this frame is requested.
        Wanted = 0 "wanted",
        /// A snapshot has been stored and verified.
        Verified = 1 "verified",
    }
}

body! {
    /// Snapshot of the service in the header.
    SnapshotMarker {
        /// Step of the snapshot.
        what: SnapshotStep [7 reserved],
        /// Position of the verified snapshot; 0 in a request.
        position: Position,
    }
    require it => it.what == SnapshotStep::Verified || it.position == Position(0), "position", it.position.0;
}

body! {
    /// Removal of the beginning of the log.
    TrimFloor {
        /// First position that is retained.
        floor: Position,
    }
}

body! {
    /// Registration of a schema.
    Schema {
        /// Id of the schema.
        id: u16 [not zero: "schema id"],
        /// Newest version of the schema.
        version: u16,
        /// Owner of the schema.
        owner: SchemaOwner [4 reserved],
    }
}

body! {
    /// Registration of a service; its id is in the header.
    Service<'a> {
        /// Version that is active in the first epoch.
        version: u64,
        /// Whether the log is retained for the service from its registration on: 0 means no, any other value yes. The record `archive_reader` reserves one bit.
        hold_bytes_max: u64,
        /// Maximum time without a frame, in ns, after which the service needs a tick; 0 for none. The record `service_deleted` reserves one bit.
        tick_ns: u64,
        /// Number of replicas that must send an equal output before it is admitted.
        agree: u16 [not zero: "agree"],
        /// Name of the service: 1 to 64 bytes of UTF-8.
        name: &'a str [4 reserved],
    }
}

body! {
    /// Promotion of another version; service and epoch are in the header.
    Promote {
        /// Version that becomes active. The record `return` reserves the highest numbers.
        version: u64,
        /// Start of the new epoch, unless the frame's own position is later.
        at: Position,
    }
}

body! {
    /// Return to the previous version; service and epoch are in the header.
    Rollback {
        /// Start of the new epoch, unless the frame's own position is later.
        at: Position,
    }
}

impl NewTerm {
    #[inline]
    pub(crate) fn to_payload(self) -> [u8; NEW_TERM_BYTES] {
        let mut payload = [0; NEW_TERM_BYTES];
        self.write(&mut payload);
        payload
    }

    /// Decodes the payload; returns `None` if it has another size, or reserved bytes that are not zero.
    #[inline]
    pub(crate) fn from_payload(payload: &[u8]) -> Option<NewTerm> {
        Source { kind: FrameKind::NewTerm, bytes: payload }.body().ok()
    }
}

impl<'a> Query<'a> {
    /// Decodes the payload of a sequenced query. This is for the hot path of replicas: a [`Body`] is much larger.
    ///
    /// # Errors
    /// [`BodyError`]: the payload is not a valid body.
    #[inline]
    pub fn decode(payload: &'a [u8]) -> Result<Self, BodyError> {
        Source { kind: FrameKind::SequencedQuery, bytes: payload }.body()
    }
}

impl crate::Frame<'_> {
    /// Returns the body of a new-term frame; `None` for every other kind.
    #[must_use]
    pub fn new_term(&self) -> Option<NewTerm> {
        if self.fields.kind == FrameKind::NewTerm { NewTerm::from_payload(self.payload) } else { None }
    }
}

impl<'a> crate::Frame<'a> {
    /// Decodes the payload.
    ///
    /// # Errors
    /// [`BodyError`]: this software does not know the layout of the payload.
    pub fn body(&self) -> Result<Body<'a>, BodyError> {
        Body::decode(self.fields.kind, self.payload)
    }
}

impl fmt::Display for FrameKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl serde::Serialize for FrameKind {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl TryFrom<u8> for FrameKind {
    /// The unknown byte.
    type Error = u8;

    #[inline]
    fn try_from(byte: u8) -> Result<FrameKind, u8> {
        // Numbers are consecutive from 1, and thus index the table.
        FrameKind::ALL.get(usize::from(byte).wrapping_sub(1)).copied().ok_or(byte)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_is_one_kind_or_none() {
        for byte in 0..=u8::MAX {
            match FrameKind::try_from(byte) {
                Ok(kind) => assert_eq!(kind as u8, byte),
                Err(unknown) => {
                    assert!(unknown == byte && !(1..=FrameKind::ALL.len()).contains(&usize::from(byte)))
                }
            }
        }
    }

    #[test]
    fn names_differ() {
        let names: std::collections::BTreeSet<_> = FrameKind::ALL.iter().map(|kind| kind.name()).collect();
        assert_eq!(names.len(), FrameKind::ALL.len());
    }

    #[test]
    fn a_description_covers_the_fixed_part_without_a_gap() {
        for kind in FrameKind::ALL {
            let mut end = 0;
            for field in Body::describe(kind).fields {
                assert_eq!(field.at, end, "{kind}: {field:?}");
                end += field.bytes;
            }
        }
    }
}
