//! Tests of the engine: with scripted replies on a `bench`, and in `random` against a real core whose connections and process fail.
//!
//! Real: the whole client except sockets and clock, the core with its log, and every message as bytes. Simulated: the network, the disk, and time.

mod bench;
mod calls;
mod chains;
mod connections;
mod node;
mod outputs;
mod position_search;
mod queries;
mod random;
mod records;
mod service;
mod sessions;
mod world;
