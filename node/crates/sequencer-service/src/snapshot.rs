//! Encoding of a snapshot: the state of a kernel, with a checksum. All numbers are little endian. A `text` is its length as u64, and its bytes.
//!
//! ```text
//!  0 "seqnativ" | 8 u32 format, 2 | 12 u32 0 | 16 u64 bytes of the body | 24 u64 xxh3 of the body | 32 the body:
//!    u32 service, u64 version, u64 position, u64 time in ns, u64 mark, u64 random, u64 index of the epoch, text name, text state, timers
//!    u64 count, and for each epoch: u32 number, u64 version, u64 start, u64 dropped, u64 end at (2^64 - 1: none), u64 admitted, u8 closed,
//!    u64 count and text of its records; reports
//!  timers: u64 next number, u64 count, and for each: u64 number, u64 due in ns, u32 kind, text payload
//!  reports, which format 1 does not have: u64 count, and for each: u32 epoch, u64 k, u64 cause, u32 replica, u8 what, u64 expected, u64 actual
//!  behind them in format 3: u64 next id, and for each epoch: u8 rules
//! ```
//! Only a state with a strict epoch or a carried id has format 3, so earlier releases read all others.

use sequencer_wire::{Diverged, Rules};
use xxhash_rust::xxh3::xxh3_64;

use crate::engine::Place;
use crate::epochs::{Epoch, NOWHERE};
use crate::ids::Ids;
use crate::replica_state::Divergence;
use crate::timers::{Timer, Timers};

const MAGIC: &[u8; 8] = b"seqnativ";
const FORMAT: u32 = 3;
/// Newest format without strict epochs.
const FORMAT_WITHOUT_STRICT: u32 = 2;
/// Newest format without divergence reports.
const FORMAT_WITHOUT_REPORTS: u32 = 1;
const HEAD_BYTES: usize = 32;

/// Reason why a kernel cannot start from a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The bytes are damaged.
    #[error("the snapshot is damaged: {why}")]
    Damaged {
        /// Description of the damage.
        why: &'static str,
    },
    /// A newer release wrote the snapshot.
    #[error(
        "the snapshot has format {found}, but this release supports formats up to {FORMAT}: upgrade, or use an older snapshot"
    )]
    Format {
        /// Format of the snapshot.
        found: u32,
    },
    /// The snapshot belongs to another service.
    #[error("this snapshot belongs to service {found}, not to service {expected}")]
    Service {
        /// Service of the snapshot.
        found: u32,
        /// Service of the kernel.
        expected: u32,
    },
    /// The snapshot belongs to another state machine.
    #[error("this snapshot belongs to the state machine {found:?}, not to {expected:?}")]
    Machine {
        /// State machine of the snapshot.
        found: String,
        /// State machine of the kernel.
        expected: &'static str,
    },
    /// The snapshot lacks outputs that this version must still send.
    #[error(
        "epoch {epoch} of version {expected} had begun at {position} and not ended, so the snapshot of version {found} lacks pending outputs of that \
         epoch: use an older snapshot, or one of version {expected}"
    )]
    Version {
        /// Version of the snapshot.
        found: u64,
        /// Version of the kernel.
        expected: u64,
        /// Number of the epoch whose outputs are missing.
        epoch: u32,
        /// Position of the snapshot.
        position: u64,
    },
    /// The state machine rejects the saved state.
    #[error("the state machine cannot load its state from the snapshot: {why}")]
    State {
        /// Error of the state machine.
        why: String,
    },
}

/// Everything that a kernel needs to continue from `position`.
pub(crate) struct Saved {
    pub(crate) service: u32,
    pub(crate) place: Place,
    pub(crate) name: String,
    pub(crate) random: u64,
    pub(crate) state: Vec<u8>,
    pub(crate) timers: Timers,
}

impl Saved {
    pub(crate) fn pack(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(self.state.len() + 1024);
        body.extend(self.service.to_le_bytes());
        let Place { version, position, time_ns, mark, index, ref epochs, ref reported, ids } = self.place;
        let next_id = ids.carried_to(position);
        for number in [version, position, time_ns, mark, self.random, index as u64] {
            body.extend(number.to_le_bytes());
        }
        put_text(&mut body, self.name.as_bytes());
        put_text(&mut body, &self.state);
        put_timers(&mut body, &self.timers);
        body.extend((epochs.len() as u64).to_le_bytes());
        for epoch in epochs {
            // Outputs that have been read back from the log are not saved.
            let first = if epoch.is_own { epoch.head } else { epoch.records.len() };
            body.extend(epoch.number.to_le_bytes());
            let (dropped, end_at) = (epoch.dropped + first as u64, epoch.end_at.unwrap_or(NOWHERE));
            for number in [epoch.version, epoch.start, dropped, end_at, epoch.admitted] {
                body.extend(number.to_le_bytes());
            }
            body.push(u8::from(epoch.is_closed));
            body.extend(((epoch.records.len() - first) as u64).to_le_bytes());
            put_text(&mut body, epoch.records.records(first..epoch.records.len()));
        }
        body.extend((reported.len() as u64).to_le_bytes());
        for report in reported {
            body.extend(report.epoch.to_le_bytes());
            body.extend([report.k, report.cause].map(u64::to_le_bytes).as_flattened());
            body.extend(report.replica.to_le_bytes());
            body.push(report.what as u8);
            body.extend([report.expected, report.actual].map(u64::to_le_bytes).as_flattened());
        }
        let needs_newest = next_id > 0 || epochs.iter().any(|epoch| epoch.rules.is_strict());
        if needs_newest {
            body.extend(next_id.to_le_bytes());
            body.extend(epochs.iter().map(|epoch| epoch.rules as u8));
        }
        let mut whole = Vec::with_capacity(HEAD_BYTES + body.len());
        whole.extend_from_slice(MAGIC);
        whole.extend(if needs_newest { FORMAT } else { FORMAT_WITHOUT_STRICT }.to_le_bytes());
        whole.extend([0; 4]);
        whole.extend((body.len() as u64).to_le_bytes());
        whole.extend(xxh3_64(&body).to_le_bytes());
        whole.extend_from_slice(&body);
        whole
    }

    pub(crate) fn unpack(snapshot: &[u8]) -> Result<Self, SnapshotError> {
        let damaged = |why| SnapshotError::Damaged { why };
        let split = snapshot.split_at_checked(HEAD_BYTES).filter(|(head, _)| head.starts_with(MAGIC));
        let Some((head, body)) = split else { return Err(damaged("its header is missing")) };
        let mut head = Reader(&head[MAGIC.len()..]);
        let found = head.u32().unwrap_or(0);
        if found > FORMAT {
            return Err(SnapshotError::Format { found });
        }
        let _reserved = head.u32();
        let is_known = (FORMAT_WITHOUT_REPORTS..=FORMAT).contains(&found);
        if !is_known || head.u64() != Some(body.len() as u64) || head.u64() != Some(xxh3_64(body)) {
            return Err(damaged("its length or checksum does not match"));
        }
        let mut reader = Reader(body);
        let mut saved = reader.saved().ok_or(damaged("its end is missing"))?;
        if found > FORMAT_WITHOUT_REPORTS {
            saved.place.reported = reader.reports().ok_or(damaged("its end is missing"))?;
        }
        if found > FORMAT_WITHOUT_STRICT {
            reader.rules(&mut saved.place).ok_or(damaged("its end is missing"))?;
        }
        if reader.0.is_empty() { Ok(saved) } else { Err(damaged("it has extra bytes at its end")) }
    }
}

pub(crate) fn put_timers(into: &mut Vec<u8>, timers: &Timers) {
    let all = timers.all();
    into.extend(timers.next_number.to_le_bytes());
    into.extend((all.len() as u64).to_le_bytes());
    for timer in all {
        into.extend(timer.number.to_le_bytes());
        into.extend(timer.due_ns.to_le_bytes());
        into.extend(timer.kind.to_le_bytes());
        put_text(into, &timer.payload);
    }
}

fn put_text(into: &mut Vec<u8>, text: &[u8]) {
    into.extend((text.len() as u64).to_le_bytes());
    into.extend_from_slice(text);
}

/// Reader of the remaining bytes; methods return `None` at a premature end.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, bytes: u64) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(usize::try_from(bytes).ok()?)?;
        self.0 = rest;
        Some(taken)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take(4)?.try_into().ok().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take(8)?.try_into().ok().map(u64::from_le_bytes)
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let bytes = self.u64()?;
        self.take(bytes)
    }

    fn saved(&mut self) -> Option<Saved> {
        let service = self.u32()?;
        let mut place = Place {
            version: self.u64()?,
            position: self.u64()?,
            time_ns: self.u64()?,
            mark: self.u64()?,
            index: 0,
            epochs: Vec::new(),
            reported: Vec::new(),
            ids: Ids::default(),
        };
        let random = self.u64()?;
        place.index = usize::try_from(self.u64()?).ok()?;
        let name = String::from_utf8(self.text()?.to_vec()).ok()?;
        let state = self.text()?.to_vec();
        let timers = self.timers()?;
        place.epochs = (0..self.u64()?).map(|_| self.epoch()).collect::<Option<_>>()?;
        Some(Saved { service, place, name, random, state, timers })
    }

    fn rules(&mut self, place: &mut Place) -> Option<()> {
        place.ids = Ids::new(self.u64()?, false);
        place
            .epochs
            .iter_mut()
            .try_for_each(|epoch| self.take(1).map(|byte| epoch.rules = Rules::read(byte[0].into())))
    }

    fn reports(&mut self) -> Option<Vec<Divergence>> {
        let count = self.u64()?;
        let report = |_| {
            Some(Divergence {
                epoch: self.u32()?,
                k: self.u64()?,
                cause: self.u64()?,
                replica: self.u32()?,
                what: if self.take(1)? == [0] { Diverged::Output } else { Diverged::Digest },
                expected: self.u64()?,
                actual: self.u64()?,
            })
        };
        (0..count).map(report).collect()
    }

    fn timers(&mut self) -> Option<Timers> {
        let next_number = self.u64()?;
        let timers = (0..self.u64()?).map(|_| {
            let (number, due_ns, kind) = (self.u64()?, self.u64()?, self.u32()?);
            Some(Timer { number, due_ns, kind, payload: self.text()?.to_vec() })
        });
        Some(Timers::new(timers.collect::<Option<_>>()?, next_number))
    }

    fn epoch(&mut self) -> Option<Epoch> {
        let mut epoch = Epoch {
            number: self.u32()?,
            version: self.u64()?,
            start: self.u64()?,
            dropped: self.u64()?,
            end_at: Some(self.u64()?).filter(|at| *at != NOWHERE),
            admitted: self.u64()?,
            is_closed: self.take(1)? != [0],
            ..Epoch::default()
        };
        let count = self.u64()?;
        epoch.records.load(self.text()?, count).then_some(epoch)
    }
}
