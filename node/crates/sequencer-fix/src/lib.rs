//! The FIX codec, and the session logic of an acceptor.
//!
//! Nothing here reads a socket, a file or a clock: bytes and times are arguments, and results are values. The log, the
//! counterparties and the mapping to a service belong to the Python package `sequencer.fix`.

#![forbid(unsafe_code)]

mod check;
mod dictionary;
mod dictionary_xml;
mod encode;
mod fault;
mod fields;
mod handshake;
mod session;
mod splitter;
pub mod tag;
mod values;

pub use check::{Item, Rules, check};
pub use dictionary::{Dictionary, FieldType, Kind, Layout, Member, MessageType, Section};
pub use dictionary_xml::DictionaryError;
pub use encode::{Body, Envelope, Route};
pub use fault::{Fault, Reason};
pub use fields::{Field, Message};
pub use handshake::{LogonClaims, NoLogon};
pub use session::{Accepted, Event, Now, Reply, Session, Settings, Step, StepKind, Stored};
pub use splitter::{Garble, Piece, Splitter};
pub use values::{Timestamp, read_date, read_int};

/// Ends each field.
pub const SOH: u8 = 1;
