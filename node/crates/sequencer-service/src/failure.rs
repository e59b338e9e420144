//! Errors of inputs.

/// A handler cannot continue: the service stops at its input, on every replica.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(String);

impl Failure {
    /// Creates a failure from one sentence that contains the values.
    pub fn new(why: impl Into<String>) -> Self {
        Self(why.into())
    }
}

/// A payload does not match its schema and version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Undecodable(pub String);

/// Rejection of a message; the event becomes an output caused by the message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    /// Schema of the event.
    pub schema: crate::Schema,
    /// Payload of the event.
    pub payload: Vec<u8>,
}

/// Treatment of messages that cannot be decoded; must be the same on every replica. In a strict epoch, it concerns only the messages of clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BadInputPolicy {
    /// Every replica skips the message, and counts and reports it. In a strict epoch, it gets a notice.
    Skip,
    /// The service stops at the message until an operator skips it.
    Stop,
}

/// Reason why an input reached no handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum BadInputReason {
    /// The payload does not match its schema and version.
    Undecodable,
    /// The version is above the newest one that the state machine supports.
    TooNew,
    /// The version is below the oldest one that the state machine supports.
    NoUpcaster,
    /// The message is a query to this service, and the state machine does not answer its schema.
    NoAnswer,
    /// The log skips the input.
    Skipped,
}

impl BadInputReason {
    /// All reasons, in the order of their numbers.
    pub const ALL: [Self; 5] =
        [Self::Undecodable, Self::TooNew, Self::NoUpcaster, Self::NoAnswer, Self::Skipped];

    /// Returns the name of the reason in metrics and logs.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Undecodable => "undecodable",
            Self::TooNew => "too_new",
            Self::NoUpcaster => "no_upcaster",
            Self::NoAnswer => "no_answer",
            Self::Skipped => "skipped",
        }
    }
}

/// Input that reached no handler.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BadInput {
    /// Position of the message.
    pub position: u64,
    /// Schema of the message.
    pub schema: crate::Schema,
    /// Reason why it was not handled.
    pub reason: BadInputReason,
    /// Description of the error.
    pub detail: String,
}

/// The kernel has stopped at an input: fix the code, or let the log skip the input.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}; fix the code, or skip the input", self.failure())]
pub struct Poison {
    /// Position of the input; everything before it has been applied.
    pub position: u64,
    /// Id of the service.
    pub service: u32,
    /// Schema of the input; 0 for a timer.
    pub schema: crate::Schema,
    /// Description of the input.
    pub what: String,
    /// Method of the state machine that failed.
    pub step: &'static str,
    /// Error of the method.
    pub why: String,
}

impl Poison {
    /// Describes what has failed, without advice.
    pub(crate) fn failure(&self) -> String {
        let Self { service, position, what, step, why, .. } = self;
        format!("service {service} has stopped at position {position} ({what}): {step} failed: {why}")
    }
}
