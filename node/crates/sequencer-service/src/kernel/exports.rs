//! Passes the state of a kernel to another version, as data.
//!
//! The higher version converts in both directions: with [`StateMachine::load_from`] on the way up, and with [`StateMachine::save_for`] on the way down. Timers
//! and random numbers continue.
//!
//! Invariants: an export never changes the kernel, and the result of a conversion equals the state that a snapshot of the continuing version restores.

use std::panic::{AssertUnwindSafe, catch_unwind};

use sequencer_wire::LogVersion;
use xxhash_rust::xxh3::xxh3_64;

use super::Kernel;
use crate::engine::{KernelSettings, Place};
use crate::epochs::{Epoch, NOBODY};
use crate::machine::{BadState, StateMachine};
use crate::native::said;
use crate::snapshot::{Saved, SnapshotError, put_timers};
use crate::timers::{NEVER_NS, Timers};

/// Version that no log knows. Its kernel computes outputs without comparing or sending them.
const UNKNOWN_VERSION: u64 = u32::MAX as u64;

/// Description of a state, by which versions and replicas compare it without decoding it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateFacts {
    /// [`StateMachine::STATE_FORMAT`]; `None` if the state has been converted for a lower version.
    pub format: Option<u32>,
    /// Hash of the saved state.
    pub state_hash: u64,
    /// Whether it is the state of a new state machine.
    pub is_initial: bool,
    /// Hash of the pending timers, without their numbers.
    pub timers_hash: u64,
    /// Due time of the first pending timer; 0 for none.
    pub timer_due_ns: u64,
    /// Digest of state, timers and random numbers, without the place in the log; never 0.
    pub digest: u64,
}

/// State of a kernel, for another version to continue.
#[derive(Debug, Clone)]
pub struct Export {
    /// The state in the format of a snapshot. It is an ordinary snapshot unless it has been converted for a lower version.
    pub bytes: Vec<u8>,
    /// Description of the state in `bytes`.
    pub facts: StateFacts,
    /// Whether the conversion for a lower version has dropped something: converted up again, the state differs.
    pub is_lossy: bool,
}

/// Kernel that continues an export.
pub struct Continued<M: StateMachine> {
    /// The kernel, at the position of the export.
    pub kernel: Kernel<M>,
    /// Description of the converted state.
    pub facts: StateFacts,
    /// Whether this version has ignored a part of the state of a higher one: saved again, the state differs.
    pub is_lossy: bool,
}

/// Reason why a state cannot pass to another version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// The bytes are damaged, or belong to another service or state machine.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The kernel has stopped at an input; its state may be partly changed.
    #[error("the service has stopped at position {position}")]
    Stopped {
        /// Position of the input.
        position: u64,
    },
    /// A method of the state machine has refused the state or a pending timer, or has panicked.
    #[error("`{method}` failed: {why}")]
    Refused {
        /// Name of the method.
        method: &'static str,
        /// Error of the method.
        why: String,
    },
}

/// Calls a method of the state machine, whose panic must not end the replica.
fn call<T>(method: &'static str, work: impl FnOnce() -> Result<T, BadState>) -> Result<T, TransferError> {
    let outcome = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| Err(BadState(said(&*panic))));
    outcome.map_err(|BadState(why)| TransferError::Refused { method, why })
}

fn saved<M: StateMachine>(machine: &M) -> Result<Vec<u8>, TransferError> {
    call("save", || {
        let mut state = Vec::new();
        machine.save(&mut state);
        Ok(state)
    })
}

fn describe<M: StateMachine>(
    state: &[u8],
    timers: &Timers,
    random: u64,
) -> Result<StateFacts, TransferError> {
    let mut pending = Vec::new();
    for timer in timers.all() {
        let numbers = [timer.due_ns, u64::from(timer.kind), timer.payload.len() as u64];
        pending.extend(numbers.map(u64::to_le_bytes).as_flattened());
        pending.extend_from_slice(&timer.payload);
    }
    let state_hash = xxh3_64(state);
    let mut whole = [state_hash, random].map(u64::to_le_bytes).as_flattened().to_vec();
    put_timers(&mut whole, timers);
    Ok(StateFacts {
        format: Some(M::STATE_FORMAT),
        state_hash,
        is_initial: state == saved(&M::new())?,
        timers_hash: xxh3_64(&pending),
        timer_due_ns: if timers.due_ns == NEVER_NS { 0 } else { timers.due_ns.max(1) },
        digest: xxh3_64(&whole).max(1),
    })
}

/// Returns the place of a kernel that continues the state at another one's place; see [`Kernel::continue_from`].
fn place_behind(mut place: Place, version: u64, epoch: Option<u32>) -> Place {
    if let Some(number) = epoch {
        // A `rollback` frame returns to the version of the epoch before. That epoch has the number 0 here, so that the kernel ignores its outputs and progress,
        // which the log may contain behind this position.
        let end_at = Some(place.position);
        let ended = Epoch { version: place.version, end_at, is_closed: true, ..Epoch::default() };
        place.epochs = vec![ended, Epoch { number, version, start: place.position, ..Epoch::default() }];
        place.index = 1;
    } else {
        place.epochs.iter_mut().for_each(|epoch| epoch.version = NOBODY);
    }
    Place { version, reported: Vec::new(), ..place }
}

impl<M: StateMachine> Kernel<M> {
    /// Describes the state at `position`.
    ///
    /// # Errors
    /// [`TransferError`].
    pub fn facts(&self) -> Result<StateFacts, TransferError> {
        let means = &self.engine.program.means;
        describe::<M>(&self.state()?, &means.timers, means.random.state)
    }

    /// Encodes the state at `position` for a version to continue.
    ///
    /// # Errors
    /// [`TransferError`].
    pub fn export(&self, for_version: u64) -> Result<Export, TransferError> {
        let (mut state, mut is_lossy) = (self.state()?, false);
        let is_lowered = for_version < self.version;
        if is_lowered {
            let mut lowered = Vec::new();
            call("save_for", || self.machine().save_for(for_version, &mut lowered))?;
            // If the way up fails, it proves nothing, and must not block the way down.
            let returned =
                call("load_from", || M::load_from(for_version, &lowered)).and_then(|it| saved(&it));
            is_lossy = lowered != state && returned.as_ref() != Ok(&state);
            state = lowered;
        }
        let means = &self.engine.program.means;
        let (random, timers) = (means.random.state, means.timers.clone());
        let mut facts = describe::<M>(&state, &timers, random)?;
        facts.format = facts.format.filter(|_| !is_lowered);
        let mut place = Place { version: self.version, ..self.engine.place() };
        if is_lowered {
            // The lower version may be a build of an earlier release, which must read the format. Its epoch gets rules of its own.
            place.epochs.iter_mut().for_each(|epoch| epoch.rules = crate::Rules::Lenient);
        }
        let service = self.engine.settings().service;
        let bytes = Saved { service, place, name: M::NAME.to_owned(), random, state, timers }.pack();
        Ok(Export { bytes, facts, is_lossy })
    }

    /// Creates a kernel that continues an exported state, and answers in the new `epoch` that begins at its position. With `None`, the kernel stays in the
    /// epoch of the export and is silent: it sends nothing, and [`Engine::keep_outputs_of`](crate::Engine::keep_outputs_of) collects its outputs.
    ///
    /// The caller ensures that an export of a higher version was made for this one.
    ///
    /// # Errors
    /// [`TransferError`].
    pub fn continue_from(
        export: &[u8],
        mut settings: KernelSettings,
        epoch: Option<u32>,
    ) -> Result<Continued<M>, TransferError> {
        let Saved { place, random, state, timers, .. } = Self::unpack(export, &settings)?;
        let (old, version) = (LogVersion::read(place.version).code, settings.version);
        let converted = if old < version {
            saved(&call("load_from", || M::load_from(old, &state))?)?
        } else {
            saved(&call("load", || M::load(&state))?)?
        };
        let machine = call("load", || M::load(&converted))?;
        for timer in timers.all() {
            call("check_timer", || M::check_timer(timer).map_err(|why| BadState(why.0)))?;
        }
        let facts = describe::<M>(&converted, &timers, random)?;
        settings.version = epoch.map_or(UNKNOWN_VERSION, |_| version);
        let place = place_behind(place, settings.version, epoch);
        let mut kernel = Self { version, ..Self::new(settings) };
        kernel.start_with(place, machine, random, timers)?;
        Ok(Continued { kernel, facts, is_lossy: old > version && converted != state })
    }

    /// Checks [`StateMachine::INVARIANTS`], and returns the violated ones, each as `Machine.name: reason`.
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        let violation = |(name, holds): &crate::Invariant<M>| {
            let why = match catch_unwind(AssertUnwindSafe(|| holds(self.machine()))) {
                Ok(true) => return None,
                Ok(false) => "it returned false".to_owned(),
                Err(panic) => said(&*panic),
            };
            Some(format!("{}.{name}: {why}", M::NAME))
        };
        M::INVARIANTS.iter().filter_map(violation).collect()
    }

    fn state(&self) -> Result<Vec<u8>, TransferError> {
        match &self.stopped {
            Some(stopped) => Err(TransferError::Stopped { position: stopped.position }),
            None => saved(self.machine()),
        }
    }
}
