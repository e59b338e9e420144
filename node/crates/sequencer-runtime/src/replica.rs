//! One member: a core, and its log on one disk.
//!
//! Turn of the owner's loop: pass in the received messages ([`Replica::receive`], [`Replica::propose`]), then call [`Replica::turn`]. That call handles
//! finished syncs and deadlines, sends and writes the admitted frames, and starts the next sync. In `fsync` mode a sync therefore runs while the next batch
//! gathers.
//!
//! Invariant: effects are carried out in the order of the core. In particular, no message is sent before an earlier hard state is durable.
//!
//! When the disk is full, or no file can be opened, unwritten frames stay in the core's log buffer. The replica does not acknowledge these frames, because
//! they are not durable. [`Replica::maintain`] writes them when there is room again.

mod effects;
mod maintenance;

use sequencer_core::{
    Admitted, Answer, ClaimMismatch, Core, Effects, Event, Now, PeerRefusal, Proposal, Refusal, Request,
    Restored, Snapshot, Status, TransferError,
};
use sequencer_storage::{Disk, Log, Recovered, RecoveryReport, StorageError};
use sequencer_wire::{
    ClusterVersion, LogEnd, MEMBERS_MAX, NodeId, PeerMessage, Position, TermTable, WireError, decode_peer,
};

use crate::error::ReplicaError;
use crate::host::Host;
use crate::settings::Settings;

/// Size of the pieces in which a node replays its own log at the start, in bytes.
const REPLAY_BYTES: usize = 1 << 20;
/// Delay between two attempts to save a snapshot while the disk has no room: taking a snapshot costs time on the owner's thread.
const SNAPSHOT_RETRY_NS: u64 = 1_000_000_000;

/// A read for a follower that the core has requested.
#[derive(Debug, Clone, Copy)]
enum PendingRead {
    Log { peer: NodeId, id: u64, from: Position, limit_bytes: usize },
    Snapshot { peer: NodeId, id: u64, offset: u64, limit_bytes: usize },
}

/// See the module's description.
pub struct Replica<D: Disk> {
    core: Core,
    log: Log<D>,
    effects: Effects,
    /// One encoded message header; reused.
    message: Vec<u8>,
    /// Bytes read from segments; reused.
    read: Vec<u8>,
    /// Pending reads, at most one for each peer.
    reads: Vec<PendingRead>,
    /// Reads for which no file could be opened; [`Replica::maintain`] retries them.
    late_reads: Vec<PendingRead>,
    /// The disk had no room for frames that are still in the core's log buffer.
    is_full: bool,
    /// An earlier end of the log, and the time from which the segments before it are synced with memory durability.
    next_sync: (Position, u64),
    /// Earliest time of the next snapshot.
    snapshot_at_ns: u64,
    /// Size of the log between two snapshots of the core, in bytes.
    snapshot_every_bytes: u64,
    failed: bool,
}

impl<D: Disk> Replica<D> {
    /// Opens the log on `disk`, recovers it and starts as a follower.
    ///
    /// # Errors
    /// [`ReplicaError::Storage`] when the log belongs to another node, or is damaged beyond repair by peers.
    pub fn open(disk: D, settings: Settings, now: Now) -> Result<(Self, RecoveryReport), ReplicaError> {
        settings.validate()?;
        let terms_of = |bytes: &[u8]| Snapshot::decode(bytes).ok().map(|snapshot| snapshot.terms);
        let (mut log, recovered) = Log::open_at_snapshot(disk, settings.storage, &terms_of)?;
        let report = recovered.report.clone();
        let restored = restore(&mut log, recovered)?;
        let mut config = settings.core;
        config.data = log.data_uuid();
        let core = Core::new(config, restored, now)?;
        let replica = Self {
            core,
            log,
            effects: Effects::new(),
            message: Vec::with_capacity(4096),
            read: Vec::new(),
            reads: Vec::with_capacity(MEMBERS_MAX),
            late_reads: Vec::with_capacity(MEMBERS_MAX),
            is_full: false,
            snapshot_at_ns: 0,
            next_sync: (Position::START, 0),
            snapshot_every_bytes: settings.snapshot_every_bytes,
            failed: false,
        };
        Ok((replica, report))
    }

    /// Handles one peer message. All resulting messages and writes happen in this call or in the next [`Replica::turn`].
    ///
    /// A message that cannot be decoded is reported as the inner error and changes nothing: its sender repeats important messages.
    ///
    /// # Errors
    /// [`ReplicaError`] when this replica's disk failed.
    pub fn receive(
        &mut self,
        bytes: &[u8],
        now: Now,
        host: &mut impl Host,
    ) -> Result<Result<(), WireError>, ReplicaError> {
        match decode_peer(bytes, self.core.config().cluster) {
            Ok((_, PeerMessage::SnapshotChunk { total_bytes, .. }, _))
                if !self.log.can_install(total_bytes)? =>
            {
                // The leader sends the chunk again.
                Ok(Ok(()))
            }
            Ok((envelope, message, _)) => self.step(Event::Receive { envelope, message }, now, host).map(Ok),
            Err(error) => Ok(Err(error)),
        }
    }

    /// Notes that a peer has closed its last connection to this node.
    ///
    /// # Errors
    /// [`ReplicaError`] when this replica's disk failed.
    pub fn disconnected(&mut self, peer: NodeId, now: Now, host: &mut impl Host) -> Result<(), ReplicaError> {
        self.step(Event::Disconnected { peer }, now, host)
    }

    /// Whether to accept messages from this node; see [`Core::check_peer`].
    ///
    /// # Errors
    /// [`PeerRefusal`] with the reason.
    pub fn check_peer(&mut self, id: NodeId, data: [u8; 16]) -> Result<(), PeerRefusal> {
        self.core.check_peer(id, data)
    }

    /// Records the version that a peer has announced; see [`Core::note_version`].
    pub fn note_version(&mut self, peer: NodeId, version: ClusterVersion) {
        self.core.note_version(peer, version);
    }

    /// See [`Core::note_archiver`].
    pub fn note_archiver(&mut self, version: ClusterVersion) {
        self.core.note_archiver(version);
    }

    /// See [`Core::note_builds`].
    pub fn note_builds(&mut self, builds: Vec<sequencer_core::ReplicaBuild>) {
        self.core.note_builds(builds);
    }

    /// See [`Core::note_timer`].
    pub fn note_timer(&mut self, service: u32, applied: Position, due_ns: u64) {
        self.core.note_timer(service, applied, due_ns);
    }

    /// See [`Core::check_current`].
    ///
    /// # Errors
    /// [`Refusal`] when the cluster is fenced or closed.
    pub fn check_current(&mut self, now: Now) -> Result<(), Refusal> {
        self.core.check_current(now)
    }

    /// See [`Core::tick_for_query`].
    pub fn tick_for_query(&mut self, now: Now) -> Position {
        self.core.tick_for_query(now)
    }

    /// Cluster version that a release must support to open the data of this member.
    pub fn required_version(&self) -> ClusterVersion {
        self.log.required_version()
    }

    /// Handles one request; see [`Core::request`]. The next [`Replica::turn`] sends and writes the appended frames.
    pub fn request(&mut self, request: &Request<'_>, now: Now) -> Answer {
        self.core.request(request, now)
    }

    /// Returns the position that a read of the latest state requires; see [`Core::read_point`]. The next [`Replica::turn`] sends the heartbeats that confirm
    /// the leadership.
    ///
    /// # Errors
    /// [`Refusal`] when this node does not lead.
    pub fn read_point(&mut self) -> Result<(Position, Answer), Refusal> {
        self.core.read_point()
    }

    /// Appends one frame to the leader's log without further rules of admission; the next [`Replica::turn`] sends and writes it.
    ///
    /// # Errors
    /// [`Refusal`]. The replica is unchanged.
    pub fn propose(&mut self, proposal: &Proposal<'_>, now: Now) -> Result<Admitted, Refusal> {
        self.core.propose(proposal, now)
    }

    /// Starts to hand leadership to `target`.
    ///
    /// # Errors
    /// The inner error when the transfer cannot start, the outer one when this replica's disk failed.
    pub fn transfer_leadership(
        &mut self,
        target: NodeId,
        now: Now,
        host: &mut impl Host,
    ) -> Result<Result<(), TransferError>, ReplicaError> {
        let outcome = self.core.transfer_leadership(target, now, &mut self.effects);
        self.carry_out(&[], now, host)?;
        Ok(outcome)
    }

    /// Ends one turn of the owner's loop; see the module's description.
    ///
    /// # Errors
    /// [`ReplicaError`] when this replica's disk failed: the replica is out of action.
    pub fn turn(&mut self, now: Now, host: &mut impl Host) -> Result<(), ReplicaError> {
        self.turn_holding(false, now, host)
    }

    /// As [`Replica::turn`]. With `holds`, the admitted frames are neither sent nor written, so that later ones can share their sync.
    ///
    /// # Errors
    /// As for [`Replica::turn`].
    pub fn turn_holding(&mut self, holds: bool, now: Now, host: &mut impl Host) -> Result<(), ReplicaError> {
        self.take_durable(now, host)?;
        if now.monotonic_ns >= self.core.next_deadline_ns() {
            self.step(Event::Tick, now, host)?;
        }
        if !holds {
            self.step(Event::Flush, now, host)?;
        }
        let started = self.log.start_sync();
        self.or_fail(started, now, host)?;
        // Without syncs, and where no other node has to acknowledge, the frames just written count at once.
        self.take_durable(now, host)
    }

    /// Appends complete committed frames from `from` on to `into`: at most `limit_bytes`, but at least one frame if there is one. Returns the number of bytes
    /// added.
    ///
    /// # Errors
    /// [`ReplicaError`] when the stored bytes are damaged or unreadable.
    pub fn read_committed(
        &mut self,
        from: Position,
        limit_bytes: usize,
        into: &mut Vec<u8>,
    ) -> Result<usize, ReplicaError> {
        let readable = self.core.readable_end();
        if from >= readable {
            return Ok(0);
        }
        let limit_bytes = limit_bytes.min((readable.0 - from.0) as usize);
        self.read_stored(from, limit_bytes, into)
    }

    /// Appends complete stored frames from `from` on to `into`, committed or not. For tools and checkers, never for readers.
    ///
    /// # Errors
    /// [`ReplicaError`] when the stored bytes are damaged or unreadable.
    pub fn read_stored(
        &mut self,
        from: Position,
        limit_bytes: usize,
        into: &mut Vec<u8>,
    ) -> Result<usize, ReplicaError> {
        if self.failed {
            return Err(ReplicaError::Failed);
        }
        let outcome = self.log.read(from, limit_bytes, into);
        // A reader may request a position that does not exist; that is harmless. A node that cannot read its own log has to stop.
        if let Err(
            StorageError::Disk(_) | StorageError::DamagedFrame { .. } | StorageError::Corruption { .. },
        ) = outcome
        {
            self.failed = true;
        }
        Ok(outcome?)
    }

    /// Gives up a claim by decision of an operator; see [`Core::give_up_claim`].
    ///
    /// # Errors
    /// The inner error when there is no claim or a different one, the outer one when this replica's disk failed.
    pub fn give_up_claim(
        &mut self,
        end: LogEnd,
        now: Now,
        host: &mut impl Host,
    ) -> Result<Result<(), ClaimMismatch>, ReplicaError> {
        let outcome = self.core.give_up_claim(end, &mut self.effects);
        self.carry_out(&[], now, host)?;
        Ok(outcome)
    }

    /// Stops cleanly: the whole log is synced, and marked as cleanly closed for the next start.
    ///
    /// # Errors
    /// [`ReplicaError`] when the disk failed; the stop then counts as unclean.
    pub fn close(self) -> Result<(), ReplicaError> {
        if self.failed {
            return Err(ReplicaError::Failed);
        }
        self.log.close()?;
        Ok(())
    }

    /// Durations of the recent syncs of the log.
    pub fn sync_times(&self) -> sequencer_storage::SyncTimes {
        self.log.sync_times()
    }

    /// The consensus state.
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// Summary of the consensus state.
    pub fn status(&self) -> Status {
        self.core.status()
    }

    /// Monotonic time at which the next [`Replica::turn`] is due even if no message arrives.
    pub fn next_deadline_ns(&self) -> u64 {
        self.core.next_deadline_ns()
    }

    fn take_durable(&mut self, now: Now, host: &mut impl Host) -> Result<(), ReplicaError> {
        let polled = self.log.poll_sync();
        let position = self.or_fail(polled, now, host)?;
        self.step(Event::Durable { position }, now, host)
    }

    fn step(&mut self, event: Event<'_>, now: Now, host: &mut impl Host) -> Result<(), ReplicaError> {
        if self.failed {
            return Err(ReplicaError::Failed);
        }
        self.core.step(event, now, &mut self.effects);
        let bytes = match event {
            Event::LogRead { frames, .. } => frames,
            Event::SnapshotRead { bytes, .. } => bytes,
            _ => &[],
        };
        self.carry_out(bytes, now, host)
    }
}

/// Restores the ledger at the end of the recovered log: from the saved snapshot, and by replaying the frames after it.
fn restore<D: Disk>(log: &mut Log<D>, recovered: Recovered) -> Result<Restored, ReplicaError> {
    let Recovered { hard_state, terms, last_timestamp_ns, committed, snapshot, .. } = recovered;
    let mut base = match &snapshot {
        Some((_, bytes)) => Snapshot::decode(bytes)?,
        None => Snapshot::default(),
    };
    if let Some((end, bytes)) = &snapshot
        && end.position > log.end()
    {
        // Damage has truncated the log below its own snapshots, which are committed. The log restarts from the oldest one.
        log.install(*end, bytes)?;
    }
    let end = log.end();
    base.ledger.note_committed(committed.min(end));
    let mut at = base.end.position;
    let mut bytes = Vec::new();
    let terms = TermTable::splice(&base.terms, at, &terms);
    while at < end {
        bytes.clear();
        let read = log.read(at, REPLAY_BYTES, &mut bytes)?;
        base.ledger.replay(&bytes, at, terms.term_before(at))?;
        at = at.advanced(read as u64);
    }
    Ok(Restored {
        hard_state,
        terms,
        start: log.start(),
        end,
        last_timestamp_ns: last_timestamp_ns.max(base.last_timestamp_ns),
        committed: committed.max(base.end.position),
        snapshot: log.snapshot().map_or(Position(0), |snapshot| snapshot.end.position),
        ledger: base.ledger,
    })
}
