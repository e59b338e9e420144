//! Interface between the engine and the state machines of a service, in any language.

use sequencer_wire::Rules;

use crate::epochs::Epoch;
use crate::failure::BadInputReason;
use crate::frame_header::Head;
use crate::ids::Ids;
use crate::outbox::Outbox;
use crate::timers::Timer;

/// Reason why a step failed.
#[derive(Debug)]
pub enum Trouble<F> {
    /// A method of a state machine failed.
    Failed(F),
    /// The input cannot be decoded; the policy of the service decides what follows.
    BadInput(BadInputReason, String),
    /// The log skips an input that was already handled, so the engine needs the state before it.
    Skipped,
    /// The log says that this version continues the state of the version before, whose code the engine lacks.
    Continues,
    /// The log says that this version has a state of its own, but the engine continues that of the version before.
    Recomputes,
    /// The registration says that the service starts at an earlier position, where the engine has not begun.
    StartsEarlier,
}

/// Position and reason of a stop.
#[derive(Debug)]
pub struct Stop<F> {
    /// Position of the input; everything before it has been applied.
    pub position: u64,
    /// Schema of the input; 0 for a timer.
    pub schema: crate::Schema,
    /// Number of the timer that failed; 0 for none.
    pub timer: u64,
    /// Reason of the stop.
    pub trouble: Trouble<F>,
}

/// State machines of one replica, with their timers and random numbers.
///
/// Outputs are appended to `outbox`, with the position of the input as their cause.
pub trait Program {
    /// Failure of a state machine's method.
    type Fault;
    /// Saved state before an input that may fail.
    type Kept;

    /// Returns the due time of the first timer; `NEVER_NS` for none. The engine calls this for every frame.
    fn due_ns(&self) -> u64;
    /// Returns the number of the next timer.
    fn next_timer(&self) -> u64;
    /// Removes and returns the first timer that is due at `time_ns` and has a number below `barrier`.
    fn take_due(&mut self, time_ns: u64, barrier: u64) -> Option<Timer>;
    /// Returns the source of ids.
    fn ids(&self) -> Ids;
    /// Replaces the source of ids.
    fn set_ids(&mut self, ids: Ids);

    /// Names the rules of the epoch before each call of a state machine.
    fn set_rules(&mut self, _rules: Rules) {}

    /// Returns whether the handlers of a schema want a notice, instead of a stop, for an output of a service that they cannot decode.
    fn wants_notice(&self, _schema: u16) -> bool {
        false
    }

    /// Notes that a strict epoch skips a message, whose notice follows. No handler may run.
    ///
    /// # Errors
    /// The replica cannot go on, for a reason that does not lie in the message.
    fn on_skipped(&mut self, _head: &Head<'_>, _place: u16, _outbox: &mut Outbox) -> Result<(), Self::Fault> {
        Ok(())
    }

    /// Runs a timer at a frame.
    ///
    /// # Errors
    /// Error of the state machine.
    fn on_timer(
        &mut self,
        timer: &Timer,
        at: u64,
        time_ns: u64,
        outbox: &mut Outbox,
    ) -> Result<(), Self::Fault>;

    /// Handles a message; `place` is the index of its schema among those given to the engine.
    ///
    /// # Errors
    /// [`Trouble`].
    fn on_message(
        &mut self,
        head: &Head<'_>,
        place: u16,
        outbox: &mut Outbox,
    ) -> Result<(), Trouble<Self::Fault>>;

    /// Answers a sequenced query to this service. `is_tried` means that the log skips the query if it fails.
    ///
    /// # Errors
    /// [`Trouble`].
    fn on_query(
        &mut self,
        head: &Head<'_>,
        request: &[u8],
        is_tried: bool,
        outbox: &mut Outbox,
    ) -> Result<(), Trouble<Self::Fault>>;

    /// Saves the state before an input that the log skips if it fails.
    ///
    /// # Errors
    /// The state cannot be saved.
    fn keep(&mut self) -> Result<Self::Kept, Self::Fault>;

    /// Finishes the attempt at such an input. Restores the state if it failed, and returns whether it succeeded.
    ///
    /// # Errors
    /// The state cannot be restored, or the input did not cause the error.
    fn finish(
        &mut self,
        kept: Self::Kept,
        outcome: Result<(), Trouble<Self::Fault>>,
    ) -> Result<bool, Self::Fault>;

    /// Computes the digest of the state, the timers and the random numbers, the current epoch with its last output, and the outputs that are not in the log.
    ///
    /// # Errors
    /// The state cannot be encoded.
    fn digest(&mut self, epoch: u32, last_output: u64, epochs: &[Epoch]) -> Result<u64, Self::Fault>;

    /// Returns whether an earlier release stopped at this input, so that the log may skip it although this release handled it.
    fn is_doubtful(&self, _position: u64) -> bool {
        false
    }

    /// Converts a panic of a state machine.
    fn panicked(&mut self, panic: Box<dyn std::any::Any + Send>) -> Self::Fault;
}
