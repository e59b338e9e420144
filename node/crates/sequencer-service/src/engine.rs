//! Engine of services: applies the log to the state machines of a replica, and tracks the epochs and outputs of their service in the log. State machines in
//! Rust run on it through [`Kernel`](crate::Kernel), those in Python through `sequencer._native`.
//!
//! The engine is pure: it uses no files, sockets or threads, and a clock only to measure its handlers on request. [`apply`] describes how the log is applied.

mod apply;
mod progress;
mod skips;
mod starts;
mod versions;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use sequencer_wire::{Rules, ServiceStart};

use crate::epochs::{Awaited, Epoch, Epochs, NOWHERE, runner_of};
use crate::failure::{BadInput, BadInputPolicy, BadInputReason};
use crate::ids::Ids;
use crate::machine::Schema;
use crate::meter::{Gauge, Meter};
use crate::outbox::OutputBatch;
use crate::program::{Program, Stop};
use crate::replica_state::{Divergence, Progress, ReplicaState};
use versions::Versions;

pub use apply::Halt;
pub use progress::{Copying, Side};
pub use versions::Change;

const SCHEMAS: usize = 1 << 16;
const BAD_INPUTS_KEPT: usize = 16;
/// Entry in the table of schemas: no state machine handles or answers it.
const NOT_WANTED: u16 = 0;
/// Entry in the table of schemas: queries with it are answered. A message with it is an input without a handler.
const ASKED_FOR: u16 = 1;
/// Entries from here on: index among the handled schemas.
const HANDLED: u16 = 2;

/// Settings of one replica of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KernelSettings {
    /// Id of the service, above 0.
    pub service: u32,
    /// Version that this replica runs; it emits outputs only in the epochs of that version.
    pub version: u64,
    /// Number of this replica within the service.
    pub replica: u32,
    /// Treatment of messages that cannot be decoded; must be the same on every replica.
    pub bad_input: BadInputPolicy,
    /// Interval of the regular progress, in bytes of log: it is measured at the first input past each multiple, and past each half minute of log time.
    /// 0 measures it only on request. Must be the same on every replica.
    pub progress_bytes: u64,
    /// Known positions of inputs that the log skips; see [`Engine::look_ahead`].
    pub skips: BTreeSet<u64>,
    /// Known firings of timers that the log skips in strict epochs: position, and number of the timer.
    pub timer_skips: BTreeSet<(u64, u64)>,
}

impl KernelSettings {
    /// Returns the settings of replica 0, which skips undecodable messages and measures progress only on request.
    #[must_use]
    pub fn new(service: u32, version: u64) -> Self {
        let (skips, timer_skips) = (BTreeSet::new(), BTreeSet::new());
        Self {
            service,
            version,
            replica: 0,
            bad_input: BadInputPolicy::Skip,
            progress_bytes: 0,
            skips,
            timer_skips,
        }
    }

    /// Adds the skip of a timer's firing at a position; of the input there if `timer` is 0.
    pub fn add_skip(&mut self, at: u64, timer: u64) {
        if timer == 0 {
            self.skips.insert(at);
        } else {
            self.timer_skips.insert((at, timer));
        }
    }

    fn has_skip(&self, at: u64, timer: u64) -> bool {
        if timer == 0 { self.skips.contains(&at) } else { self.timer_skips.contains(&(at, timer)) }
    }
}

/// Numbers of inputs applied since an engine was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct InputCounts {
    /// All inputs.
    pub all: u64,
    /// Inputs that are not progress of replicas.
    pub active: u64,
    /// Messages and queries.
    pub messages: u64,
}

/// Position of a replica in the log, with the epochs and reports of its service there: everything in a snapshot except the state machines.
#[derive(Debug, Clone)]
pub struct Place {
    /// Version of the replica.
    pub version: u64,
    /// All frames before this position have been applied.
    pub position: u64,
    /// Time of the newest applied frame.
    pub time_ns: u64,
    /// The next regular progress is measured at the first input from this position on.
    pub mark: u64,
    /// Index of the current epoch.
    pub index: usize,
    /// Epochs that are still needed.
    pub epochs: Vec<Epoch>,
    /// Divergence reports of the current epoch, so that a halted service stays halted after a restart.
    pub reported: Vec<Divergence>,
    /// Source of the ids from this position on.
    pub ids: Ids,
}

/// The input that a state machine handles, for the report if it fails.
#[derive(Debug, Clone, Copy)]
struct Acting {
    at: u64,
    schema: Schema,
    /// Number of the timer that runs; 0 for none.
    timer: u64,
}

impl Acting {
    fn frame(at: u64, schema: Schema) -> Self {
        Self { at, schema, timer: 0 }
    }
}

/// Reason why this version cannot start from a place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unfit {
    /// The place refers to an epoch that it does not contain.
    Damaged,
    /// An epoch of this version has begun and not ended, so the place lacks outputs that this version must still send.
    Owes(u32),
}

fn table(handled: &[u16], answered: &[u16]) -> Box<[u16]> {
    let mut schemas = vec![NOT_WANTED; SCHEMAS].into_boxed_slice();
    for schema in answered {
        schemas[usize::from(*schema)] = ASKED_FOR;
    }
    for (place, schema) in handled.iter().enumerate() {
        schemas[usize::from(*schema)] = HANDLED + place as u16;
    }
    schemas
}

/// State machines of one replica, with the epochs and outputs of their service in the log.
pub struct Engine<P: Program> {
    settings: KernelSettings,
    /// State machines.
    pub program: P,
    state: ReplicaState,
    position: u64,
    /// Position of the newest applied frame.
    newest: u64,
    time_ns: u64,
    is_stopped: bool,
    /// Table of schemas, by id; see `NOT_WANTED`.
    schemas: Box<[u16]>,
    /// Next position at which something happens in addition to the input there.
    alarm: u64,
    /// The next regular progress is measured at the first input from this position on.
    mark: u64,
    acting: Acting,
    taken: Option<Progress>,
    told: Option<Progress>,
    copying: Option<Box<dyn Copying>>,
    bad_inputs: VecDeque<BadInput>,
    bad_input_counts: [u64; BadInputReason::ALL.len()],
    counts: InputCounts,
    registrations: Vec<Vec<u8>>,
    versions: Versions,
    /// Queries answered with a failure, found while the engine looks ahead. A later skip has no effect on them.
    failed_ahead: BTreeSet<u64>,
    meter: Option<Meter>,
    /// Start of a service that was announced; it matters only until epoch 1 has begun.
    start: Option<ServiceStart>,
    /// Rules of that epoch.
    first_rules: Rules,
    /// Longest period that has begun since the last regular digest; see [`Copying::wants`].
    period_s: u64,
    /// Position of the snapshot or export from which the engine has started; 0 for none.
    began_at: u64,
    /// The engine has searched the log for skips up to here, after its stop.
    looked_to: u64,
    overtaken_at: Option<u64>,
}

impl<P: Program> Engine<P> {
    /// Creates an engine at the start of the log. The program receives messages of the `handled` schemas with their index in this list.
    #[must_use]
    pub fn new(settings: KernelSettings, program: P, handled: &[u16], answered: &[u16]) -> Self {
        let schemas = table(handled, answered);
        let mark = if settings.progress_bytes == 0 { NOWHERE } else { settings.progress_bytes };
        Self {
            program,
            state: ReplicaState::new(Epochs::new(settings.version), settings.replica),
            settings,
            position: 0,
            newest: 0,
            time_ns: 0,
            is_stopped: false,
            schemas,
            // Check every frame until the service is registered.
            alarm: 0,
            mark,
            acting: Acting::frame(0, Schema { id: 0, version: 0 }),
            taken: None,
            told: None,
            copying: None,
            bad_inputs: VecDeque::with_capacity(BAD_INPUTS_KEPT),
            bad_input_counts: [0; BadInputReason::ALL.len()],
            counts: InputCounts::default(),
            registrations: Vec::new(),
            versions: Versions::default(),
            failed_ahead: BTreeSet::new(),
            meter: None,
            start: None,
            first_rules: Rules::Lenient,
            period_s: 0,
            began_at: 0,
            looked_to: 0,
            overtaken_at: None,
        }
    }

    /// Measures the handlers from now on with a clock in ns, and returns the figures for other threads.
    pub fn gauge(&mut self, clock: fn() -> u64) -> Arc<Gauge> {
        self.meter.get_or_insert_with(|| Meter::new(clock, self.position)).gauge()
    }

    /// Returns the settings of the replica.
    #[must_use]
    pub fn settings(&self) -> &KernelSettings {
        &self.settings
    }

    /// Returns the position before which all frames have been applied.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the position of the newest applied frame.
    #[must_use]
    pub fn newest(&self) -> u64 {
        self.newest
    }

    /// Returns both sides of the divergence, if it concerns an output.
    #[must_use]
    pub fn differing_outputs(&self) -> Option<&crate::DifferingOutputs> {
        self.state.divergence.and(self.state.differing.as_ref())
    }

    /// Returns the time of the newest applied frame, in ns since the Unix epoch.
    #[must_use]
    pub fn time_ns(&self) -> u64 {
        self.time_ns
    }

    /// Returns whether the engine has stopped at an input.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Returns whether the service has begun at `position`: at its registration, or where [`Self::begin_at`] says.
    #[must_use]
    pub fn is_registered(&self) -> bool {
        !self.state.epochs.known.is_empty()
    }

    /// Returns the number of the timer at which the engine has stopped; 0 if it has stopped at a message, or not at all.
    #[must_use]
    pub fn stopped_timer(&self) -> u64 {
        if self.is_stopped { self.acting.timer } else { 0 }
    }

    /// Returns the epoch at `position`; 0 before the registration.
    #[must_use]
    pub fn epoch(&self) -> u32 {
        self.state.epochs.current().map_or(0, |epoch| epoch.number)
    }

    /// Returns the version that answers in that epoch; 0 before the registration, and behind a `converted` record that this engine has read.
    #[must_use]
    pub fn epoch_version(&self) -> u64 {
        self.state.epochs.current().map_or(0, |epoch| epoch.version)
    }

    /// Returns the output sequence of the last output computed in that epoch; 0 for none.
    #[must_use]
    pub fn k(&self) -> u64 {
        self.state.epochs.current().map_or(0, Epoch::outputs)
    }

    /// Returns whether this replica's version is active in that epoch.
    #[must_use]
    pub fn is_in_charge(&self) -> bool {
        !self.state.epochs.is_observer && self.computes()
    }

    /// Returns whether the program computes the outputs of that epoch, to send them or to compare them with the log.
    fn computes(&self) -> bool {
        self.state.epochs.current().is_some_and(|epoch| epoch.is_own)
    }

    /// Returns the newest inputs that were not handled, at most 16.
    pub fn bad_inputs(&self) -> impl Iterator<Item = &BadInput> {
        self.bad_inputs.iter()
    }

    /// Returns the numbers of such inputs since the engine was created, by reason in the order of [`BadInputReason::ALL`].
    #[must_use]
    pub fn bad_input_counts(&self) -> &[u64] {
        &self.bad_input_counts
    }

    /// Returns the numbers of inputs applied since the engine was created.
    #[must_use]
    pub fn counts(&self) -> InputCounts {
        self.counts
    }

    /// Returns the bodies of the schema registrations read since the last call.
    pub fn take_registrations(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.registrations)
    }

    // Sending.

    /// Returns the next outputs for the epoch that is open in the log, each one only once until `rewind`.
    ///
    /// `limit_bytes` limits the payloads plus 48 bytes for each. At least one output is returned if there is any. Returns `None` if there is nothing to send,
    /// another version is active, or this replica has diverged.
    pub fn outputs(&mut self, limit_bytes: usize) -> Option<OutputBatch<'_>> {
        self.state.take(limit_bytes)
    }

    /// Sends again from the first output that has not been read back from the log.
    pub fn rewind(&mut self) {
        for epoch in &mut self.state.epochs.known {
            epoch.rewind(0);
        }
    }

    /// Sends again from output `k` of an epoch, which the leader lacks.
    pub fn rewind_to(&mut self, epoch: u32, k: u64) {
        if let Some(epoch) = self.state.epochs.find(epoch) {
            epoch.rewind(k);
        }
    }

    /// Returns the number of outputs of this version that have not been read back from the log.
    #[must_use]
    pub fn outbox_len(&self) -> usize {
        self.sending().map(Epoch::waiting).sum()
    }

    /// Returns the number of those outputs that `outputs` has not returned.
    #[must_use]
    pub fn unsent_len(&self) -> usize {
        self.sending().map(Epoch::unsent).sum()
    }

    fn sending(&self) -> impl Iterator<Item = &Epoch> {
        let epochs = &self.state.epochs;
        epochs.known.iter().filter(|_| !epochs.is_observer)
    }

    /// Returns epoch and output sequence of the service's newest output in the log; (0, 0) for none.
    #[must_use]
    pub fn admitted(&self) -> (u32, u64) {
        self.state.admitted
    }

    /// Returns the unfinished epoch of another version, if the log needs its end before it accepts outputs of this version.
    #[must_use]
    pub fn awaited(&self) -> Option<Awaited> {
        self.state.epochs.awaited()
    }

    /// Keeps the outputs that this replica computes for an epoch and does not send, from now on; `None` selects all such epochs.
    pub fn keep_outputs_of(&mut self, epoch: Option<u32>) {
        self.state.epochs.keep_outputs_of(epoch);
    }

    /// Returns the records kept since the last call, in the encoding of the client protocol.
    pub fn take_kept(&mut self) -> Vec<u8> {
        self.state.epochs.take_kept().all().to_vec()
    }

    /// Returns the first difference between this replica and the log.
    #[must_use]
    pub fn divergence(&self) -> Option<&Divergence> {
        self.state.divergence.as_ref().filter(|_| !self.state.epochs.is_observer)
    }

    /// Returns the number of differences after the first one.
    #[must_use]
    pub fn following(&self) -> u64 {
        self.state.following
    }

    /// Forgets all differences found so far.
    pub fn forget_differences(&mut self) {
        (self.state.divergence, self.state.following) = (None, 0);
    }

    /// Returns the divergence reports of the current epoch in the log, the first one of each replica.
    pub fn reported(&self) -> impl Iterator<Item = &Divergence> {
        self.state.reported()
    }

    // Starting.

    /// Returns the place of the replica in the log, for a snapshot.
    #[must_use]
    pub fn place(&self) -> Place {
        Place {
            version: self.settings.version,
            position: self.position,
            time_ns: self.time_ns,
            mark: self.mark,
            index: self.state.epochs.index,
            epochs: self.state.epochs.known.clone(),
            reported: self.state.reported().copied().collect(),
            ids: self.ids(),
        }
    }

    /// Returns the source of the ids from the engine's position on.
    #[must_use]
    pub fn ids(&self) -> Ids {
        let position = self.position.min(self.state.epochs.next_start());
        let is_wide = |epoch: &Epoch| epoch.rules < Rules::Exact && epoch.start < position;
        let ids = self.program.ids();
        if self.state.epochs.current().is_some_and(is_wide) { ids.widened_at(position) } else { ids }
    }

    /// Continues from a place. Its version may differ from that of this replica, if no epoch of this version has begun there, or if the log contains the end
    /// of each one that has.
    ///
    /// # Errors
    /// [`Unfit`].
    pub fn start_at(&mut self, place: Place) -> Result<(), Unfit> {
        let version = self.settings.version;
        let is_same = place.version == version;
        for (index, mut epoch) in place.epochs.into_iter().enumerate() {
            epoch.is_own = runner_of(epoch.version) == runner_of(version);
            if epoch.is_own && !is_same && !epoch.is_closed && index <= place.index {
                return Err(Unfit::Owes(epoch.number));
            }
            // A snapshot of another version lacks the outputs of this one, and this version never sends those of another.
            if !epoch.is_own || !is_same {
                let count = epoch.records.len();
                epoch.records.forget(count);
                epoch.dropped += count as u64;
            }
            if epoch.admitted > 0 {
                self.state.admitted = (epoch.number, epoch.admitted);
            }
            self.state.epochs.known.push(epoch);
        }
        if place.index >= self.state.epochs.known.len().max(1) {
            return Err(Unfit::Damaged);
        }
        self.state.epochs.index = place.index;
        self.state.load_reported(place.reported);
        (self.position, self.began_at, self.time_ns) = (place.position, place.position, place.time_ns);
        self.program.set_ids(place.ids.renewed());
        if self.is_registered() {
            if self.settings.progress_bytes > 0 {
                self.mark = place.mark.min(self.mark_after(place.position));
            }
            self.set_alarm(place.position);
        }
        Ok(())
    }

    /// Stops at an input, and keeps the outputs that were emitted before it.
    fn stop(&mut self, trouble: crate::program::Trouble<P::Fault>) -> Stop<P::Fault> {
        let Acting { at: position, schema, timer } = self.acting;
        let epochs = &mut self.state.epochs;
        if let Some(epoch) = epochs.known.get_mut(epochs.index) {
            epoch.records.take_back(position);
        }
        (self.position, self.is_stopped) = (position, true);
        Stop { position, schema, timer, trouble }
    }
}
