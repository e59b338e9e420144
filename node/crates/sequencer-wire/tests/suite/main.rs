//! Tests of the wire formats through the public interface. They form one program, because each program takes seconds to build and to link. The allocator
//! counts for each thread, and injected bugs are active in one thread, so the tests do not disturb each other.
//!
//! `make soak` selects the fuzz tests by the prefix `fuzz_` of their modules, and `make gen` selects `vectors`.

#[path = "../../../../testing/counting_allocator.rs"]
mod counting_allocator;
#[path = "../support/mod.rs"]
mod support;

mod bodies;
mod frame_checks;
mod frame_properties;
mod fuzz_body;
mod fuzz_frame;
mod fuzz_frames_walk;
mod fuzz_peer;
mod fuzz_record;
mod fuzz_term_table;
mod mutations;
mod no_allocation;
mod peer_properties;
mod term_table_properties;
mod vectors;
