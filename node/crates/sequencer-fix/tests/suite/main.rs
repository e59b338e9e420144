//! The codec and the session logic, with valid messages and with mutated ones that have a correct length and checksum.
//!
//! The dictionary is the package's `session.xml` and tests/data/fix/orders.xml. Tests in Python compare the behaviour
//! with QuickFIX/J.

#[path = "../../../sequencer-wire/tests/support/fuzz.rs"]
mod fuzz;

mod dictionary;
mod fields;
mod messages;
mod session;
mod splitter;
