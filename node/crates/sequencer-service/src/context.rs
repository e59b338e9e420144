//! Context of a state machine: position and time of the input, random numbers, ids, timers and outputs, all from the log.

use sequencer_wire::FrameKind;

use crate::failure::Failure;
use crate::ids::Ids;
use crate::machine::Schema;
use crate::outbox::Outbox;
use crate::random::Random;
use crate::timers::{NEVER_NS, Timers};

/// Sender of an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Source {
    /// Kind of the frame: a message or query of a session, or an output of a service. For a timer it is `Tick`.
    pub kind: FrameKind,
    /// Id of the session or service.
    pub id: u32,
    /// Epoch of the session or service.
    pub epoch: u32,
    /// Number that the sender gave the input: within its session, or among the outputs of its epoch.
    pub sequence: u64,
    /// Position of the frame that caused this one; 0 for none.
    pub cause: u64,
}

/// Source of timers.
pub(crate) const NO_SOURCE: Source = Source { kind: FrameKind::Tick, id: 0, epoch: 0, sequence: 0, cause: 0 };

/// Read-only view of the current input, for methods that must not change the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Moment {
    /// Position of the input in the log.
    pub position: u64,
    /// Time of the input by the leader's clock, in ns since the Unix epoch; it never goes back.
    pub time_ns: u64,
    /// Sender of the input.
    pub source: Source,
}

/// Timers, random numbers and ids of a state machine, which a kernel keeps beside its state.
#[derive(Debug, Clone)]
pub(crate) struct Means {
    pub(crate) timers: Timers,
    pub(crate) random: Random,
    pub(crate) ids: Ids,
}

/// Context of a handler: emits outputs, sets timers, and provides time, ids and random numbers. All values are the same on every replica.
pub struct Context<'a> {
    pub(crate) moment: Moment,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) means: &'a mut Means,
}

impl Context<'_> {
    /// Returns position, time and sender of the input.
    #[must_use]
    pub fn moment(&self) -> &Moment {
        &self.moment
    }

    /// Returns the position of the input.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.moment.position
    }

    /// Returns the time of the input, in ns since the Unix epoch.
    #[must_use]
    pub fn time_ns(&self) -> u64 {
        self.moment.time_ns
    }

    /// Emits the next output of the service, caused by the current input.
    #[inline]
    pub fn emit(&mut self, schema: Schema, payload: &[u8]) {
        self.outbox.push(schema, self.moment.position, payload);
    }

    /// Emits an output as [`Self::emit`] does; `write` appends the payload directly to the outbox.
    #[inline]
    pub fn emit_with(&mut self, schema: Schema, write: impl FnOnce(&mut Vec<u8>)) {
        self.outbox.push_with(schema, self.moment.position, write);
    }

    /// Sets a timer: [`crate::StateMachine::on_timer`] runs at the first frame of the log whose time is `at_ns` or later, but never at the current frame.
    /// Timers due at the same frame run in the order of `at_ns`, and those with equal `at_ns` in the order of the calls. Returns the id of the timer, for
    /// [`Self::cancel`].
    pub fn schedule(&mut self, kind: u32, at_ns: u64, payload: &[u8]) -> u64 {
        // `NEVER_NS` means "no timer", so a timer must be due before it. No frame reaches either time.
        self.means.timers.add(at_ns.min(NEVER_NS - 1), kind, payload)
    }

    /// Cancels a timer; returns false if it has already run, or does not exist.
    pub fn cancel(&mut self, timer: u64) -> bool {
        self.means.timers.cancel(timer)
    }

    /// Returns the random number generator of this state machine.
    pub fn random(&mut self) -> &mut Random {
        &mut self.means.random
    }

    /// Returns an id that no other call in this service ever returns. Ids increase, and stay below 2^63.
    ///
    /// # Errors
    /// [`Failure`]: more than 1024 ids are requested for one input.
    pub fn new_id(&mut self) -> Result<u64, Failure> {
        let id = self.means.ids.take(self.moment.position);
        id.ok_or_else(|| Failure::new("a handler can create at most 1024 ids for one input"))
    }
}
