//! Converts errors of the Rust crates to exceptions of `sequencer.errors`.

use pyo3::prelude::*;
use pyo3::types::PyDict;
use sequencer_client::ClientError;
use sequencer_core::{ReplayError, SnapshotError};
use sequencer_runtime::ReplicaError;
use sequencer_runtime::node::NodeError;
use sequencer_storage::{ReadError, StorageError};
use sequencer_wire::{Position, WireError};

/// Error of a function in this module.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The wire crate refuses the bytes or the arguments.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The node refuses the request, or has failed.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The client refuses the request, and is unchanged.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The log cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Encrypted data was changed, or belongs to another key or place.
    #[error("The encrypted data is damaged, or belongs to another object.")]
    Sealed,
    /// The log cannot be written.
    #[error(transparent)]
    Write(#[from] StorageError),
    /// The bytes are not a snapshot of the core, or are damaged.
    #[error(transparent)]
    CoreSnapshot(#[from] SnapshotError),
    /// The frames do not continue the state of the core.
    #[error("the archived log cannot be applied: {0}")]
    Replay(#[from] ReplayError),
    /// Two threads use the same client.
    #[error("Another thread is using this client. Use it in one thread at a time.")]
    InUse,
    /// The client failed earlier, in the middle of an operation.
    #[error("The client has failed in an earlier call, which reported the reason. Create a new client.")]
    Broken,
    /// An event loop asks for the descriptor of a client in memory.
    #[error("A client of a stepped node has no file descriptor. Call its method `poll` instead.")]
    NoDescriptor,
    /// An argument has none of the allowed values.
    #[error("{field} must be {expected}.")]
    Choice {
        /// Name of the argument.
        field: &'static str,
        /// Allowed values.
        expected: &'static str,
    },
    /// The load test cannot start, or ended early.
    #[error("the load test failed: {message}")]
    Load {
        /// Reason.
        message: String,
    },
    /// The timeout is invalid.
    #[error("{seconds} is not a valid timeout. Use a finite number of seconds that is not negative.")]
    Seconds {
        /// Value of the argument.
        seconds: f64,
    },
    /// No kind of frame has this number.
    #[error("No frame kind has the number {kind}. Use a member of FrameKind.")]
    UnknownKind {
        /// Value of the argument.
        kind: u8,
    },
    /// `encode_frame` was called for a new-term frame, whose payload the caller may not choose.
    #[error("The payload of a new-term frame contains its terms. Use encode_new_term to create it.")]
    NewTermPayload,
    /// The term of a frame is 0, or does not follow the previous one.
    #[error("Term {term} cannot follow term {previous}. Terms begin at 1 and must increase.")]
    TermOrder {
        /// Term of the frame.
        term: u64,
        /// Previous term, which must be lower.
        previous: u64,
    },
}

impl From<Error> for PyErr {
    fn from(error: Error) -> Self {
        // If the exception cannot be created, because the package is incomplete, report that error instead.
        Python::attach(|py| exception(py, &error).unwrap_or_else(|failure| failure))
    }
}

/// Creates the exception. Its class tells the caller how to react, and its attributes contain the facts.
fn exception(py: Python<'_>, error: &Error) -> PyResult<PyErr> {
    let facts = PyDict::new(py);
    let class = match error {
        Error::UnknownKind { .. }
        | Error::NewTermPayload
        | Error::TermOrder { .. }
        | Error::Seconds { .. }
        | Error::Load { .. }
        | Error::InUse
        | Error::NoDescriptor
        | Error::Node(NodeError::Command(_)) => "RejectedError",
        Error::Choice { field, .. } => {
            facts.set_item("path", field)?;
            "ConfigError"
        }
        Error::Broken => "SequencerError",
        Error::Client(error) => client_class(error, &facts)?,
        Error::Read(error) => read_class(error, &facts)?,
        Error::Write(_) => "StorageError",
        Error::Sealed => {
            facts.set_item("position", 0)?;
            "CorruptionError"
        }
        Error::CoreSnapshot(error) => {
            facts.set_item("position", 0)?;
            if matches!(error, SnapshotError::Unsupported { found: Some(_) }) {
                "UnsupportedError"
            } else {
                "CorruptionError"
            }
        }
        Error::Replay(ReplayError::Frame(error)) => wire_class(error, &facts)?,
        Error::Replay(ReplayError::Body { at, .. }) => {
            facts.set_item("position", at.0)?;
            "UnsupportedError"
        }
        Error::Node(NodeError::Config { path, .. }) => {
            facts.set_item("path", path)?;
            "ConfigError"
        }
        Error::Node(NodeError::Replica(ReplicaError::Config(error))) => {
            facts.set_item("path", error.path)?;
            "ConfigError"
        }
        Error::Node(NodeError::Replica(ReplicaError::Storage(StorageError::NotFormatted))) => {
            "NotFormattedError"
        }
        Error::Node(error) if error.is_temporary() => {
            facts.set_item("retry_after_s", 1.0)?;
            "UnavailableError"
        }
        Error::Node(NodeError::Replica(_)) => "StorageError",
        Error::Node(NodeError::Io { .. }) => "StartError",
        Error::Node(NodeError::Stopped | NodeError::TimedOut(_)) => {
            facts.set_item("retry_after_s", 1.0)?;
            "UnavailableError"
        }
        Error::Wire(wire) => wire_class(wire, &facts)?,
    };
    let class = py.import("sequencer.errors")?.getattr(class)?;
    Ok(PyErr::from_value(class.call((error.to_string(),), Some(&facts))?))
}

fn wire_class(error: &WireError, facts: &Bound<'_, PyDict>) -> PyResult<&'static str> {
    Ok(match error {
        WireError::PayloadTooLarge { bytes, max, .. } => {
            facts.set_item("payload_bytes", bytes)?;
            facts.set_item("payload_bytes_max", max)?;
            "TooLargeError"
        }
        WireError::PositionOutOfRange { .. } => "RejectedError",
        _ => match frame_position(error) {
            Some(Position(at)) => {
                facts.set_item("position", at)?;
                if error.is_damage() { "CorruptionError" } else { "UnsupportedError" }
            }
            None => "SequencerError",
        },
    })
}

fn client_class(error: &ClientError, facts: &Bound<'_, PyDict>) -> PyResult<&'static str> {
    Ok(match error {
        ClientError::Setting { field, .. } => {
            facts.set_item("path", field)?;
            "ConfigError"
        }
        ClientError::Certificates(_) => {
            facts.set_item("path", "tls")?;
            "ConfigError"
        }
        ClientError::WindowFull { messages, bytes, .. } => {
            facts.set_item("messages", messages)?;
            facts.set_item("bytes", bytes)?;
            "WindowFullError"
        }
        ClientError::TooLarge { bytes, limit_bytes } => {
            facts.set_item("payload_bytes", bytes)?;
            facts.set_item("payload_bytes_max", limit_bytes)?;
            "TooLargeError"
        }
        ClientError::TooManyQueries { .. } => {
            facts.set_item("retry_after_s", 0.01)?;
            facts.set_item("kind", "too_many_queries")?;
            "BackpressureError"
        }
        ClientError::NoSession | ClientError::Closing => "SessionClosedError",
        ClientError::SessionOpen { .. } | ClientError::NoOutputs | ClientError::Subscribed => "RejectedError",
        ClientError::NoRole { .. } => "NotActiveError",
        ClientError::Fenced { session, epoch } => {
            facts.set_item("session", session)?;
            facts.set_item("epoch", epoch)?;
            "FencedError"
        }
        ClientError::System { .. } => "SequencerError",
    })
}

fn read_class(error: &ReadError, facts: &Bound<'_, PyDict>) -> PyResult<&'static str> {
    Ok(match error {
        ReadError::BelowStart { first, .. } => {
            let first = first.map(|Position(at)| at);
            facts.set_item("kind", if first.is_some() { "trimmed" } else { "no_log" })?;
            let found = PyDict::new(facts.py());
            found.set_item("first", first)?;
            facts.set_item("facts", found)?;
            "RejectedError"
        }
        ReadError::Damaged { source, .. } => wire_class(source, facts)?,
        ReadError::NoDescriptor { .. } => {
            facts.set_item("retry_after_s", 1.0)?;
            "UnavailableError"
        }
        ReadError::Io { .. } => "StorageError",
    })
}

/// Returns the position of the frame that could not be decoded; `None` for other errors.
fn frame_position(error: &WireError) -> Option<Position> {
    match *error {
        WireError::Truncated { at, .. }
        | WireError::LengthOutOfRange { at, .. }
        | WireError::Checksum { at, .. }
        | WireError::UnsupportedVersion { at, .. }
        | WireError::UnsupportedKind { at, .. }
        | WireError::UnsupportedFlags { at, .. }
        | WireError::NonZeroReserved { at, .. }
        | WireError::NonZeroPadding { at, .. }
        | WireError::PayloadLength { at, .. }
        | WireError::BrokenChain { at, .. }
        | WireError::NoTerm { at, .. } => Some(at),
        _ => None,
    }
}
