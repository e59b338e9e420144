//! State of a replica within its service: epochs, outputs to send, and differences from the log.

use std::collections::{BTreeMap, VecDeque};

use blake2b_simd::Params;
use sequencer_protocol::Record;
use sequencer_wire::{Body, Diverged, FrameKind, Position, Rules};

use crate::epochs::Epochs;
use crate::frame_header::Head;
use crate::outbox::{Outbox, OutputBatch};

const REPORTED_MAX: usize = 64;
const TAKEN_MAX: usize = 64;

/// Progress of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// Number of the epoch.
    pub epoch: u32,
    /// All frames before this position have been applied.
    pub applied: u64,
    /// Output sequence of the last output computed in that epoch; 0 for none.
    pub k: u64,
    /// Digest of state, timers, random numbers and outbox at `applied`.
    pub digest: u64,
}

/// Difference between a replica and the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Divergence {
    /// Epoch of the output, or of the progress.
    pub epoch: u32,
    /// Output sequence; for a digest, that of the last computed output.
    pub k: u64,
    /// Cause of the output; for a digest, the position of the state.
    pub cause: u64,
    /// Number of the replica.
    pub replica: u32,
    /// Kind of the difference.
    pub what: Diverged,
    /// Value of this replica: hash of its output (0 without an output), or its digest.
    pub expected: u64,
    /// Value in the log.
    pub actual: u64,
}

/// Output of this replica, if it has one, and the different output in the log: each with schema id, schema version and payload.
pub type DifferingOutputs = (Option<(u16, u16, Vec<u8>)>, (u16, u16, Vec<u8>));

/// Start of an epoch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Switch {
    pub(crate) version: u64,
    pub(crate) start: u64,
}

/// Reason for which a digest is computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The regular progress.
    Regular,
    /// The progress of a silent log, which is worth a frame only if something has changed.
    Silence,
    /// A marker in the log.
    Marker,
}

/// Digest that is being computed, and the progress frames for its position that were read meanwhile.
#[derive(Debug, Clone)]
struct Expected {
    /// The digest is still 0.
    progress: Progress,
    purpose: Purpose,
    seen: Vec<Progress>,
}

/// Epochs of the service, with the progress and the differences of one replica.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaState {
    pub(crate) epochs: Epochs,
    pub(crate) replica: u32,
    pub(crate) divergence: Option<Divergence>,
    pub(crate) differing: Option<DifferingOutputs>,
    /// Number of differences after the first one, which causes the others.
    pub(crate) following: u64,
    /// First divergence report of each replica in the log; it may belong to an earlier epoch.
    reported: BTreeMap<u32, Divergence>,
    /// Progress measured by this replica, for comparison with progress frames.
    taken: VecDeque<Progress>,
    expected: VecDeque<Expected>,
    /// Newest progress frame of the service.
    pub(crate) progress_seen: Option<Progress>,
    /// Epoch and output sequence of the service's newest output in the log; (0, 0) for none.
    pub(crate) admitted: (u32, u64),
}

impl ReplicaState {
    pub(crate) fn new(epochs: Epochs, replica: u32) -> Self {
        Self {
            epochs,
            replica,
            divergence: None,
            differing: None,
            following: 0,
            reported: BTreeMap::new(),
            taken: VecDeque::new(),
            expected: VecDeque::new(),
            progress_seen: None,
            admitted: (0, 0),
        }
    }

    /// Returns the outputs of the current epoch.
    #[inline]
    pub(crate) fn outbox(&mut self) -> &mut Outbox {
        let Epochs { known, index, .. } = &mut self.epochs;
        &mut known[*index].records
    }

    /// Returns the epoch that a frame of this service announces.
    pub(crate) fn announced(&self, head: &Head<'_>) -> Option<Switch> {
        let (version, at) = match Body::decode_known(head.kind, head.payload).ok()? {
            Body::Service(service) if self.epochs.known.is_empty() => (service.version, 0),
            Body::Promote(_) | Body::Rollback(_) if self.is_stale(head) => return None,
            Body::Promote(promote) => (promote.version, promote.at.0),
            Body::Rollback(rollback) => (self.epochs.version_before()?, rollback.at.0),
            _ => return None,
        };
        Some(Switch { version, start: head.at.max(at) })
    }

    fn is_stale(&self, head: &Head<'_>) -> bool {
        !self.epochs.known.is_empty() && !self.epochs.is_news(head.epoch)
    }

    /// Processes a typed record of this service. Returns whether it has begun an epoch.
    pub(crate) fn see_record(&mut self, head: &Head<'_>) -> bool {
        let Ok(body) = Body::decode_known(head.kind, head.payload) else { return false };
        match sequencer_wire::Record::of(&body, head.epoch, head.sequence) {
            Some(sequencer_wire::Record::Converted(it)) if self.epochs.is_news(it.epoch) => {
                self.epochs.pass_to(it.epoch, head.at, Rules::read(head.schema.version));
                true
            }
            _ => false,
        }
    }

    /// Processes a frame of this service that is not an output.
    pub(crate) fn note(&mut self, head: &Head<'_>) {
        if let Some(Switch { version, start }) = self.announced(head) {
            let number = if head.kind == FrameKind::ServiceRegistration { 1 } else { head.epoch };
            self.epochs.begin(number, version, start, Rules::read(head.schema.version));
            return;
        }
        let Ok(body) = Body::decode_known(head.kind, head.payload) else { return };
        match body {
            Body::Cancel => self.epochs.cancel(head.epoch, head.at),
            Body::Progress(progress) => self.see_progress(head, progress.digest),
            Body::Divergence(report) => self.see_report(head, report),
            _ => {}
        }
    }

    /// Fast path for an output of this service that equals the next one computed here; returns false for any other output.
    #[inline]
    pub(crate) fn see_next(&mut self, open: usize, head: &Head<'_>) -> bool {
        let epoch = &mut self.epochs.known[open];
        let is_next = head.epoch == epoch.number && head.sequence == epoch.dropped + epoch.head as u64 + 1;
        if !is_next || epoch.records.record(epoch.head) != Some(head.record()) {
            return false;
        }
        epoch.admitted = head.sequence;
        self.admitted = (head.epoch, head.sequence);
        epoch.head += 1;
        epoch.sent = epoch.sent.max(epoch.head);
        true
    }

    /// Processes an output of this service, or the end of one of its epochs; it need not be sent any more.
    pub(crate) fn see_output(&mut self, head: &Head<'_>) {
        let is_end = head.kind == FrameKind::OutputEnd;
        let Some(epoch) = self.epochs.find(head.epoch) else { return };
        let k = head.sequence;
        epoch.admitted = k;
        self.admitted = (head.epoch, k);
        epoch.is_closed |= is_end;
        if !epoch.is_own {
            return;
        }
        // The log contains outputs without gaps or repeats, so this is the only possible number.
        let next_k = epoch.dropped + epoch.head as u64 + 1;
        if is_end {
            if (epoch.end_at, epoch.emitted(), next_k) != (Some(head.cause), k, k) {
                let expected = epoch.end_at.map_or(0, hash_end);
                self.diverge(head, expected, hash_end(head.cause));
            }
            return;
        }
        let own = epoch.records.record(epoch.head);
        let expected = own.as_ref().map_or(0, hash);
        let is_same = k == next_k && own == Some(head.record());
        if !is_same && self.divergence.is_none() {
            let owned =
                |record: Record<'_>| (record.schema_id, record.schema_version, record.payload.to_vec());
            self.differing = Some((own.map(owned), owned(head.record())));
        }
        let read = usize::try_from(k.saturating_sub(epoch.dropped)).unwrap_or(usize::MAX);
        epoch.head = read.max(epoch.head).min(epoch.records.len());
        epoch.sent = epoch.sent.max(epoch.head);
        if !is_same {
            self.diverge(head, expected, hash(&head.record()));
        }
    }

    /// Returns the next outputs for the epoch that is open in the log.
    pub(crate) fn take(&mut self, limit_bytes: usize) -> Option<OutputBatch<'_>> {
        if self.divergence.is_some() || self.epochs.is_observer {
            return None;
        }
        let open = self.epochs.open_own()?;
        let epoch = &mut self.epochs.known[open];
        let first = epoch.sent;
        let count = epoch.records.fitting(first, limit_bytes);
        epoch.sent = first + count;
        let is_end_due = epoch.sent == epoch.records.len() && !epoch.is_end_sent;
        let end_at = epoch.end_at.filter(|_| is_end_due);
        epoch.is_end_sent |= end_at.is_some();
        if count == 0 && end_at.is_none() {
            return None;
        }
        let records = epoch.records.records(first..first + count);
        let first_k = epoch.dropped + first as u64 + 1;
        Some(OutputBatch { epoch: epoch.number, first_k, count, records, end_at })
    }

    /// Returns the first divergence report of each replica in the current epoch.
    pub(crate) fn reported(&self) -> impl Iterator<Item = &Divergence> {
        let present = self.epochs.current().map_or(0, |epoch| epoch.number);
        self.reported.values().filter(move |report| report.epoch == present)
    }

    /// Restores the reports from a snapshot.
    pub(crate) fn load_reported(&mut self, reported: Vec<Divergence>) {
        self.reported = reported.into_iter().map(|report| (report.replica, report)).collect();
    }

    /// Stores measured progress, for comparison.
    pub(crate) fn remember(&mut self, progress: Progress) {
        self.taken.retain(|known| known.applied != progress.applied);
        if self.taken.len() == TAKEN_MAX {
            self.taken.pop_front();
        }
        self.taken.push_back(progress);
    }

    /// Notes that the digest of this progress follows.
    pub(crate) fn expect(&mut self, progress: Progress, purpose: Purpose) {
        if self.expected.len() == TAKEN_MAX {
            self.expected.pop_front();
        }
        self.expected.push_back(Expected { progress, purpose, seen: Vec::new() });
    }

    /// Returns the oldest expected progress at a position with its digest, after comparing it with the log. Returns `None` if none is expected, or if the
    /// digest could not be computed.
    pub(crate) fn arrive(&mut self, applied: u64, digest: Option<u64>) -> Option<(Progress, Purpose)> {
        let index = self.expected.iter().position(|it| it.progress.applied == applied)?;
        let Expected { progress, purpose, seen } = self.expected.remove(index)?;
        let found = Progress { digest: digest?, ..progress };
        for other in seen {
            self.compare(found, other);
        }
        Some((found, purpose))
    }

    fn see_progress(&mut self, head: &Head<'_>, digest: u64) {
        let seen = Progress { epoch: head.epoch, applied: head.cause, k: head.sequence, digest };
        self.progress_seen = Some(seen);
        if !self.epochs.find(seen.epoch).is_some_and(|epoch| epoch.is_own) {
            return;
        }
        if let Some(own) = self.taken.iter().find(|known| known.applied == seen.applied).copied() {
            self.compare(own, seen);
        } else {
            let expected = self.expected.iter_mut().filter(|it| it.progress.applied == seen.applied);
            expected.filter(|it| it.seen.len() < REPORTED_MAX).for_each(|it| it.seen.push(seen));
        }
    }

    /// Compares progress of this replica with a progress frame for the same position.
    fn compare(&mut self, own: Progress, seen: Progress) {
        if own.epoch == seen.epoch && own != seen {
            self.record(Divergence {
                epoch: seen.epoch,
                k: own.k,
                cause: seen.applied,
                replica: self.replica,
                what: Diverged::Digest,
                expected: own.digest,
                actual: seen.digest,
            });
        }
    }

    fn see_report(&mut self, head: &Head<'_>, report: sequencer_wire::Divergence) {
        let present = self.epochs.current().map_or(0, |epoch| epoch.number);
        // Reports of earlier epochs are dropped here, so that the kept ones depend on the log alone.
        self.reported.retain(|_, report| report.epoch == present);
        if head.epoch != present || self.reported.len() >= REPORTED_MAX {
            return;
        }
        let sequencer_wire::Divergence { replica, what, expected, actual } = report;
        let (epoch, k, cause) = (head.epoch, head.sequence, head.cause);
        let found = Divergence { epoch, k, cause, replica, what, expected, actual };
        // The doubt begins at the first difference. The hashes of a later one make it another report, which no earlier majority has outvoted.
        let first = self.reported.entry(replica).or_insert(found);
        (first.expected, first.actual) = (expected, actual);
    }

    fn diverge(&mut self, head: &Head<'_>, expected: u64, actual: u64) {
        self.record(Divergence {
            epoch: head.epoch,
            k: head.sequence,
            cause: head.cause,
            replica: self.replica,
            what: Diverged::Output,
            expected,
            actual,
        });
    }

    fn record(&mut self, divergence: Divergence) {
        if self.divergence.is_none() {
            self.divergence = Some(divergence);
        } else {
            self.following += 1;
        }
    }
}

/// Returns the hash of an output. Replicas in Python compute the same one, from the output as a msgpack array of four.
fn hash(record: &Record<'_>) -> u64 {
    let Record { schema_id, schema_version, cause: Position(cause), payload } = *record;
    let mut packed = vec![0x94];
    for number in [u64::from(schema_id), u64::from(schema_version), cause] {
        pack_number(&mut packed, number);
    }
    match payload.len() {
        bytes @ ..=0xff => packed.extend([0xc4, bytes as u8]),
        bytes @ 0x100..=0xffff => {
            packed.push(0xc5);
            packed.extend((bytes as u16).to_be_bytes());
        }
        bytes => {
            packed.push(0xc6);
            packed.extend((bytes as u32).to_be_bytes());
        }
    }
    packed.extend_from_slice(payload);
    short_hash(&packed)
}

pub(crate) fn pack_number(into: &mut Vec<u8>, number: u64) {
    match number {
        ..=0x7f => into.push(number as u8),
        0x80..=0xff => into.extend([0xcc, number as u8]),
        0x100..=0xffff => {
            into.push(0xcd);
            into.extend((number as u16).to_be_bytes());
        }
        0x1_0000..=0xffff_ffff => {
            into.push(0xce);
            into.extend((number as u32).to_be_bytes());
        }
        _ => {
            into.push(0xcf);
            into.extend(number.to_be_bytes());
        }
    }
}

fn hash_end(at: u64) -> u64 {
    short_hash(format!("end {at}").as_bytes())
}

fn short_hash(bytes: &[u8]) -> u64 {
    let hash = Params::new().hash_length(8).hash(bytes);
    u64::from_le_bytes(hash.as_bytes().try_into().expect("the hash has eight bytes"))
}
