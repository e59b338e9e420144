//! Kernel of a state machine in Rust: adds its errors and snapshots to the engine.

mod exports;
mod queries;
mod snapshots;

use std::ops::{Deref, DerefMut};

use sequencer_wire::{LogVersion, WireError};

use crate::engine::{Engine, Halt, KernelSettings};
use crate::failure::Poison;
use crate::machine::{Schema, StateMachine};
use crate::native::{Fault, Native};
use crate::program::{Stop, Trouble};
use crate::replica_state::Progress;

pub use exports::{Continued, Export, StateFacts, TransferError};
pub use queries::Unanswered;

/// Reason why frames were not applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The kernel has stopped at an input.
    #[error(transparent)]
    Stopped(#[from] Box<Poison>),
    /// The frames do not follow the previous ones.
    #[error("the log has been applied up to {applied}, but this part begins at {found}")]
    NotNext {
        /// End of the applied log.
        applied: u64,
        /// Position where this part begins.
        found: u64,
    },
    /// The bytes are not whole frames.
    #[error(transparent)]
    Frame(#[from] WireError),
}

/// State machine of one replica, with its engine. [`Engine`] has all methods except those for applying, progress, queries, snapshots and exports.
pub struct Kernel<M: StateMachine> {
    engine: Engine<Native<M>>,
    /// Version of the state machine. The engine of a silent kernel has another one.
    version: u64,
    stopped: Option<Box<Poison>>,
}

impl<M: StateMachine> Kernel<M> {
    /// Creates a kernel at the start of the log.
    #[must_use]
    pub fn new(settings: KernelSettings) -> Self {
        let ids = |all: &[crate::Handled]| all.iter().map(|one| one.schema.id).collect::<Vec<_>>();
        let (program, version) = (Native::new(settings.service), settings.version);
        let engine = Engine::new(settings, program, &ids(M::HANDLES), &ids(M::ANSWERS));
        Self { engine, version, stopped: None }
    }

    /// Returns the reason for the stop; `None` while the kernel runs.
    #[must_use]
    pub fn stopped(&self) -> Option<&Poison> {
        self.stopped.as_deref()
    }

    /// Returns the state machine, for reading only.
    #[must_use]
    pub fn machine(&self) -> &M {
        &self.engine.program.machine
    }

    /// Returns the number of inputs applied since the kernel was created, and how many of them are not progress of replicas.
    #[must_use]
    pub fn inputs(&self) -> (u64, u64) {
        let counts = self.engine.counts();
        (counts.all, counts.active)
    }

    /// Applies the next part of the log: whole, verified frames that begin at `position`. The first part may begin at any position before the registration,
    /// since the service ignores the frames there.
    ///
    /// # Errors
    /// [`ApplyError::Stopped`]: an input could not be handled, and the kernel has stopped at it. After other errors, the kernel keeps the frames applied so
    /// far.
    pub fn apply(&mut self, frames: &[u8], at: u64) -> Result<(), ApplyError> {
        if let Some(stopped) = &self.stopped {
            return Err(stopped.clone().into());
        }
        let applied = self.engine.position();
        if at != applied && applied > 0 {
            return Err(ApplyError::NotNext { applied, found: at });
        }
        let stop = match (self.engine.apply_frames(frames, at), self.engine.wanted_version()) {
            (Ok(()), None) => return Ok(()),
            (Ok(()), Some(change)) => lacking(change.version, self.engine.position()),
            (Err(Halt::Frame(error)), _) => return Err(error.into()),
            (Err(Halt::Stopped(stop)), _) => stop,
        };
        let poison = Box::new(poison(stop, self.engine.settings().service));
        self.stopped = Some(poison.clone());
        Err(poison.into())
    }

    /// Keeps the outputs that this version computes for an epoch of another version, from now on, so that they can be sent in its place.
    pub fn keep_outputs_of(&mut self, epoch: u32) {
        self.engine.keep_outputs_of(Some(epoch));
    }

    /// Returns the progress; see [`Engine::progress`].
    pub fn progress(&mut self, now: bool) -> Option<Progress> {
        self.engine.progress(now).ok().flatten()
    }

    /// Computes the digest; see [`Engine::measure`].
    pub fn measure(&mut self) -> Option<Progress> {
        self.engine.measure().ok().flatten()
    }
}

impl<M: StateMachine> Deref for Kernel<M> {
    type Target = Engine<Native<M>>;

    fn deref(&self) -> &Self::Target {
        &self.engine
    }
}

impl<M: StateMachine> DerefMut for Kernel<M> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.engine
    }
}

const CONTINUES: &str = "this version was promoted with the state of the version before by a `promote` frame, at which a state machine in Rust cannot continue it: run it beside the old version from the start of the log, and promote it with `sequencer service force-promote`";

/// Returns the stop at a return to older code.
fn lacking(version: u64, position: u64) -> Stop<Fault> {
    let code = LogVersion::read(version).code;
    let why = format!(
        "the service returns to the code of version {code}, which a state machine in Rust cannot run"
    );
    let trouble = Trouble::Failed(Fault { step: "promote", why });
    Stop { position, schema: Schema { id: 0, version: 0 }, timer: 0, trouble }
}

fn poison(stop: Stop<Fault>, service: u32) -> Poison {
    let Stop { position, schema, timer, trouble } = stop;
    let (step, why) = match trouble {
        Trouble::Failed(Fault { step, why }) => (step, why),
        Trouble::BadInput(reason, detail) => ("decode", format!("{}: {detail}", reason.word())),
        Trouble::Skipped => ("handle", "the log skips the input".to_owned()),
        Trouble::Continues => ("promote", CONTINUES.to_owned()),
        Trouble::StartsEarlier => {
            ("start", "the service starts before its registration, but this state does not".to_owned())
        }
        Trouble::Recomputes => unreachable!("a state machine in Rust runs the code of only one version"),
    };
    let what = if timer != 0 {
        "a timer".to_owned()
    } else {
        format!("schema {} version {}", schema.id, schema.version)
    };
    Poison { position, service, schema, what, step, why }
}
