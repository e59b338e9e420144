//! Sizes, offsets and checksum of peer messages.

use std::fmt;

use crate::{TERM_STARTS_MAX, bytes};

/// Size of the envelope before the body, in bytes.
pub const ENVELOPE_BYTES: usize = 48;
/// Maximum size of a message: 4 MiB of frames, plus space for envelope and body. It limits the buffer that a connection needs before it can decode.
pub const PEER_MESSAGE_BYTES_MAX: usize = (4 << 20) + (1 << 10);
/// Maximum size of the frames in one append, in bytes.
pub const APPEND_FRAMES_BYTES_MAX: usize = PEER_MESSAGE_BYTES_MAX - ENVELOPE_BYTES - APPEND_BODY_BYTES;
/// Maximum size of a snapshot's part in one message, in bytes.
pub const SNAPSHOT_CHUNK_BYTES_MAX: usize = 1 << 20;
/// Version that this code writes, and the only one that it reads.
pub const PEER_VERSION: u8 = 1;

pub(super) const LENGTH_AT: usize = 0;
pub(super) const CRC_AT: usize = 4;
pub(super) const VERSION_AT: usize = 8;
pub(super) const KIND_AT: usize = 9;
pub(super) const FLAGS_AT: usize = 10;
pub(super) const FROM_AT: usize = 12;
pub(super) const TO_AT: usize = 16;
pub(super) const RESERVED_AT: usize = 20;
pub(super) const CLUSTER_AT: usize = 24;
pub(super) const TERM_AT: usize = 40;
const COVERED_FROM: usize = 8;

pub(super) const APPEND_BODY_BYTES: usize = 32;
pub(super) const CHUNK_BODY_BYTES: usize = 40;
pub(super) const REJECTED_BODY_BYTES: usize = 32;
pub(super) const TERM_START_BYTES: usize = 16;
// Invariant: the largest body of any other message fits into the space that an append has beside its frames.
const _: () = assert!(ENVELOPE_BYTES + REJECTED_BODY_BYTES + TERM_STARTS_MAX * TERM_START_BYTES <= 1 << 10);

/// Kind of a peer message. The number is the kind byte of the envelope, and never changes its meaning.
#[repr(u8)]
#[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, PartialOrd, Ord)]
pub enum PeerKind {
    /// Pre-vote request: would the receiver vote for the sender?
    PreVoteRequest = 1,
    /// Answer to a pre-vote request.
    PreVoteResponse = 2,
    /// Request for a vote.
    VoteRequest = 3,
    /// Answer to a vote request.
    VoteResponse = 4,
    /// Frames, or a heartbeat.
    Append = 5,
    /// Acceptance of an append.
    AppendAccepted = 6,
    /// Rejection of an append, because the log lacks the frames before it.
    AppendRejected = 7,
    /// Request to start an election immediately.
    TimeoutNow = 8,
    /// Request for the condition of a log.
    StatusRequest = 9,
    /// Answer to a status request.
    StatusResponse = 10,
    /// Part of a snapshot.
    SnapshotChunk = 11,
    /// Acknowledgement of a snapshot's part.
    SnapshotReceived = 12,
}

impl PeerKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [PeerKind; 12] = [
        PeerKind::PreVoteRequest,
        PeerKind::PreVoteResponse,
        PeerKind::VoteRequest,
        PeerKind::VoteResponse,
        PeerKind::Append,
        PeerKind::AppendAccepted,
        PeerKind::AppendRejected,
        PeerKind::TimeoutNow,
        PeerKind::StatusRequest,
        PeerKind::StatusResponse,
        PeerKind::SnapshotChunk,
        PeerKind::SnapshotReceived,
    ];

    /// Returns the name for logs, metrics and documents.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            PeerKind::PreVoteRequest => "pre_vote_request",
            PeerKind::PreVoteResponse => "pre_vote_response",
            PeerKind::VoteRequest => "vote_request",
            PeerKind::VoteResponse => "vote_response",
            PeerKind::Append => "append",
            PeerKind::AppendAccepted => "append_accepted",
            PeerKind::AppendRejected => "append_rejected",
            PeerKind::TimeoutNow => "timeout_now",
            PeerKind::StatusRequest => "status_request",
            PeerKind::StatusResponse => "status_response",
            PeerKind::SnapshotChunk => "snapshot_chunk",
            PeerKind::SnapshotReceived => "snapshot_received",
        }
    }

    /// Returns the size of the body's fixed part in bytes: without the frames of an append, the term starts of a rejection, and the bytes of a snapshot's
    /// part.
    pub(super) const fn body_bytes(self) -> usize {
        match self {
            PeerKind::PreVoteRequest | PeerKind::TimeoutNow | PeerKind::VoteResponse => 16,
            PeerKind::PreVoteResponse | PeerKind::StatusRequest => 8,
            PeerKind::VoteRequest | PeerKind::SnapshotReceived => 24,
            PeerKind::SnapshotChunk => CHUNK_BODY_BYTES,
            PeerKind::Append => APPEND_BODY_BYTES,
            PeerKind::AppendRejected => REJECTED_BODY_BYTES,
            PeerKind::StatusResponse | PeerKind::AppendAccepted => 32,
        }
    }
}

impl fmt::Display for PeerKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl TryFrom<u8> for PeerKind {
    /// The unknown byte.
    type Error = u8;

    fn try_from(byte: u8) -> Result<PeerKind, u8> {
        // Numbers are consecutive from 1, and thus index the table.
        PeerKind::ALL.get(usize::from(byte).wrapping_sub(1)).copied().ok_or(byte)
    }
}

/// Computes the CRC32C of the length as 8 bytes, followed by the covered bytes: the whole message after the checksum. It excludes the frames of an append,
/// which have checksums of their own. A message of an unknown kind is covered completely, so that a newer kind can be distinguished from damage.
///
/// `message` contains at least the envelope and the covered part of the body; `length` is the length of the whole message.
pub(super) fn checksum(length: usize, message: &[u8]) -> u32 {
    let is_append = message[KIND_AT] == PeerKind::Append as u8;
    let covered_to = if is_append { length.min(ENVELOPE_BYTES + APPEND_BODY_BYTES) } else { length };
    let mut seed = [0; 8];
    bytes::put(&mut seed, 0, (length as u64).to_le_bytes());
    crate::crc::append(crate::crc::append(0, &seed), &message[COVERED_FROM..covered_to])
}
