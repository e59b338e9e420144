//! Tests of the core through its public interface. They form one program, because each program takes seconds to build and to link.
//! Tests that change the whole process, such as its allocator, have programs of their own.

#[path = "../kit/mod.rs"]
mod kit;

mod abandonment;
mod admission;
mod archived_state;
mod catalogue;
mod claims;
mod commit;
mod config;
mod conversion;
mod elections;
mod fence;
mod full_disk;
mod ledger;
mod log_repair;
mod membership;
mod outputs;
mod owners;
mod passing_over;
mod random_network;
mod readers;
mod reads;
mod regressions;
mod replication;
mod retention;
mod sessions;
mod starts;
mod storage_failure;
mod stores;
mod strict;
mod transfer;
mod versions;
