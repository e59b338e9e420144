//! Tests of the client against real nodes. They form one program, because each program compiles the whole node. The tests beside this folder change limits of
//! their process, or its allocator.

#[path = "../kit/mod.rs"]
mod kit;
#[path = "../kit/skipped.rs"]
mod skipped;

mod cluster;
mod deaf;
mod network;
mod outages;
mod readers;
mod retention;
