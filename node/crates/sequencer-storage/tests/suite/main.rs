//! Tests of the storage through its public interface. They form one program, because each program takes seconds to build and to link.
//! Tests that change the whole process, such as its allocator, have programs of their own.

#[path = "../common/mod.rs"]
mod common;

mod contract;
mod crash;
mod descriptors;
mod faults;
mod fuzz;
mod local_readers;
mod log_reader;
mod model;
mod openings;
mod rests;
mod zero_ahead;
