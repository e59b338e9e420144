//! `StateMachine`, the trait that users implement, and its messages.

use crate::context::{Context, Moment};
use crate::failure::{Failure, Rejection, Undecodable};
use crate::timers::Timer;

/// Id and version of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Schema {
    /// Id of the schema, above 0. It identifies the schema in every frame, and must never change.
    pub id: u16,
    /// Version of the schema, starting at 1.
    pub version: u16,
}

/// Schema that a state machine accepts, in all versions from `oldest` to that of `schema`. Messages in other versions count as undecodable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Handled {
    /// Id of the schema, and its newest supported version.
    pub schema: Schema,
    /// Oldest supported version.
    pub oldest: u16,
}

impl Handled {
    /// Accepts a single version of a schema.
    #[must_use]
    pub const fn only(schema: Schema) -> Self {
        Self { schema, oldest: schema.version }
    }
}

/// Message in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message<'a> {
    /// Schema and version of the payload.
    pub schema: Schema,
    /// Payload; for a query, without the header that names the service.
    pub payload: &'a [u8],
    /// Whether the message is a query to this service.
    pub is_query: bool,
}

/// The bytes are not a state that `save` has written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadState(pub String);

/// Rule of the state, such as "the balances add up": its name, and a function that returns whether it holds.
pub type Invariant<M> = (&'static str, fn(&M) -> bool);

/// State machine that follows the log. Its state must depend only on its messages: take time, random numbers and ids from the [`Context`].
///
/// Each input is first decoded without access to the state, then validated without changing the state, and finally handled. So a rejected message has changed
/// nothing.
pub trait StateMachine: Sized + Send + Sync + 'static {
    /// Name of the state machine; it identifies snapshots and seeds the random numbers.
    const NAME: &'static str;
    /// Messages that the state machine handles. They come from sessions, or are outputs of services.
    const HANDLES: &'static [Handled];
    /// Queries that the state machine answers.
    const ANSWERS: &'static [Handled] = &[];
    /// Rules of the state. Canaries check them regularly, and a violation blocks the promotion. An active replica never checks them.
    const INVARIANTS: &'static [Invariant<Self>] = &[];
    /// Number of the layout that `save` writes; raise it when the layout changes. A canary compares its state with that of the active version only if both
    /// have the same number.
    const STATE_FORMAT: u32 = 1;
    /// Decoded message or query; it may borrow from the payload.
    type Input<'a>;

    /// Creates the initial state.
    fn new() -> Self;

    /// Decodes a message or a query.
    ///
    /// # Errors
    /// [`Undecodable`]: the payload does not match its schema and version. The service skips and counts the message, or stops at it, depending on its
    /// settings.
    fn decode<'a>(message: &Message<'a>) -> Result<Self::Input<'a>, Undecodable>;

    /// Validates a message before it changes anything.
    ///
    /// # Errors
    /// [`Rejection`]: the message is rejected and does not reach `handle`. The event in the rejection becomes an output.
    fn validate(&self, input: &Self::Input<'_>, moment: &Moment) -> Result<(), Rejection> {
        let _ = (input, moment);
        Ok(())
    }

    /// Handles a message.
    ///
    /// # Errors
    /// [`Failure`]: the service stops at the message, on every replica. Return it only for bugs; a panic has the same effect.
    fn handle(&mut self, input: Self::Input<'_>, ctx: &mut Context<'_>) -> Result<(), Failure>;

    /// Answers a query of `ANSWERS`: writes the payload of the answer, and returns its schema.
    ///
    /// # Errors
    /// As for [`Self::handle`].
    fn answer(
        &self,
        query: Self::Input<'_>,
        moment: &Moment,
        payload: &mut Vec<u8>,
    ) -> Result<Schema, Failure> {
        let _ = (query, moment, payload);
        Err(Failure::new("this state machine lists a query in ANSWERS, but does not implement `answer`"))
    }

    /// Runs when a timer of [`Context::schedule`] is due.
    ///
    /// # Errors
    /// As for [`Self::handle`].
    fn on_timer(&mut self, timer: &Timer, ctx: &mut Context<'_>) -> Result<(), Failure> {
        let _ = (timer, ctx);
        Err(Failure::new("this state machine sets a timer, but does not implement `on_timer`"))
    }

    /// Writes the whole state. Equal states must give equal bytes on every host, because replicas compare digests of them.
    fn save(&self, into: &mut Vec<u8>);

    /// Creates a state machine from a state that `save` has written, in this version or an older one.
    ///
    /// # Errors
    /// [`BadState`]: the bytes are not such a state.
    fn load(state: &[u8]) -> Result<Self, BadState>;

    /// Creates a state machine from the state that a lower `version` has saved, at a promotion. Equal states must give equal results on every host.
    ///
    /// # Errors
    /// [`BadState`]: this version cannot continue the state, and is not promoted.
    fn load_from(version: u64, state: &[u8]) -> Result<Self, BadState> {
        let _ = version;
        Self::load(state)
    }

    /// Writes the state as `load` of a lower `version` reads it, at a rollback.
    ///
    /// # Errors
    /// [`BadState`]: that version cannot continue the state, and the rollback is refused.
    fn save_for(&self, version: u64, into: &mut Vec<u8>) -> Result<(), BadState> {
        let _ = version;
        self.save(into);
        Ok(())
    }

    /// Checks that `on_timer` can run a pending timer that another version has set. By default all timers are accepted.
    ///
    /// # Errors
    /// [`Undecodable`]: its kind is unknown, or its payload has another layout. The switch to this version is refused.
    fn check_timer(timer: &Timer) -> Result<(), Undecodable> {
        let _ = timer;
        Ok(())
    }
}
