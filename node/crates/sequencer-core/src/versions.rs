//! Two releases in one cluster: the finalization that ends an upgrade, and the checkpoints at which members compare their ledgers.
//!
//! 1. Each member announces the newest version that it supports in the handshake of every connection.
//! 2. The leader raises the version of the cluster by a `cluster_version` frame, if all listed members are alive and support it. If the log is
//!    archived, the archiver must support it too: it computes the ledger, and would stop at the frame. Every archiver supports version 2.
//! 3. A member may be downgraded just then, or an old one may be added later. A leader sends neither log nor snapshot to such a member.
//! 4. Before a member stores the frame, or a snapshot behind it, the runtime marks its data, so that older releases refuse to open them.
//! 5. A new cluster needs no finalization: its first leader appends that frame before it admits anything.
//!
//! Invariant: no member ever holds a log whose version it does not support. The first release would ignore the frame, and save snapshots without the version.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{Body, ClusterVersion, FrameKind, LogEnd, NodeId};

use crate::admission::{Head, Ruling};
use crate::core::Core;
use crate::effect::Outgoing;
use crate::election::NEW_TERM_FRAME_BYTES;
use crate::event::Now;
use crate::refusal::Refusal;
use crate::reply::Outcome;

/// Digest of a member's ledger. Members with equal log ends must have equal digests, whether that end is committed or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checkpoint {
    /// End of a `cluster_version` frame.
    pub end: LogEnd,
    /// See [`crate::Ledger::digest`].
    pub digest: u64,
}

impl Core {
    /// Records the version that a peer has announced. Call it before anything is sent on a new connection.
    pub fn note_version(&mut self, peer: NodeId, version: ClusterVersion) {
        self.announced.insert(peer, version);
    }

    /// Records the version that the sender of a report about the archive has announced.
    pub fn note_archiver(&mut self, version: ClusterVersion) {
        self.leadership.archiver = Some(version);
    }

    /// Newest version that a member supports; `None` if it has not been connected since this process started.
    pub fn version_of(&self, id: NodeId) -> Option<ClusterVersion> {
        if id == self.config.id { Some(ClusterVersion::NEWEST) } else { self.announced.get(&id).copied() }
    }

    /// Newest checkpoint that this process has appended. Those that it replayed at its start do not count, so each restart needs a new comparison.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        self.checkpoint
    }

    /// Lets a new cluster begin at the newest version that its founders have announced. A founder that has not connected yet counts as a later member does.
    ///
    /// Invariant: only a log of nothing but `new_term` frames gets a version without a request. So an upgrade, a restore and a member with an empty disk never
    /// raise one, and a leader that is lost between its first two frames leaves the decision to the next.
    pub(crate) fn begin_new_cluster(&mut self, now: Now) {
        if self.log.end().0 != (self.terms.len() * NEW_TERM_FRAME_BYTES) as u64 {
            return;
        }
        let announced = self.config.voters.iter().filter_map(|id| self.version_of(*id));
        let version = announced.fold(self.config.first_version, Ord::min);
        if version > self.ledger.version() {
            // Only thousands of terms without a commit leave no room. Such a cluster is finalized like an upgraded one.
            let _ = self.append_version(version, now);
        }
    }

    pub(crate) fn admit_finalization(&mut self, version: ClusterVersion, now: Now) -> Ruling {
        let current = self.ledger.version();
        if version <= current {
            return Ok(Outcome::AlreadyAdmitted { last: current.0.into() });
        }
        if !mutations::is_active(Bug::FinalizeEarly) {
            for id in self.members().as_slice().iter().map(|member| member.id) {
                let announced = self.version_of(id).filter(|_| self.is_alive(id, now));
                let supported = announced.ok_or(Refusal::MemberSilent { id })?;
                if supported < version {
                    return Err(Refusal::MemberOutdated { id, supported, version });
                }
            }
        }
        let has_archive = self.ledger.retention().archive_end().is_some();
        let archiver = self.leadership.archiver.unwrap_or(ClusterVersion::FIRST);
        if has_archive && version >= ClusterVersion::SWITCHES && archiver < version {
            return Err(Refusal::ArchiverOutdated { version });
        }
        self.append_version(version, now)
    }

    /// Appends a `cluster_version` frame. With the current version, it is only a checkpoint, which older releases ignore.
    pub(crate) fn append_version(&mut self, version: ClusterVersion, now: Now) -> Ruling {
        let head = Head { epoch: version.0.into(), ..Head::of(FrameKind::ClusterVersion, 0) };
        let outcome = self.append_control(&head, &Body::ClusterVersion(&[]), false, now)?;
        self.take_checkpoint();
        Ok(outcome)
    }

    /// Costs as much as a snapshot of the core, so it happens only on request.
    #[cold]
    pub(crate) fn take_checkpoint(&mut self) {
        self.checkpoint = Some(Checkpoint { end: self.end(), digest: self.ledger.digest() });
    }

    /// Whether a message carries log that its receiver does not support.
    pub(crate) fn is_too_new_for(&self, to: NodeId, message: &Outgoing) -> bool {
        matches!(message, Outgoing::Append { .. } | Outgoing::SnapshotChunk { .. })
            && self.version_of(to).unwrap_or(ClusterVersion::FIRST) < self.ledger.version()
            && !mutations::is_active(Bug::ReplicateToOutdated)
    }
}
