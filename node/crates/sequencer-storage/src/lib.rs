//! Durable state of one node: log segments, watermark, hard state, snapshots of the core, and the recovery of all of them after a crash. This crate decides
//! what is written and in which order. It has a disk for production, and a simulated disk with fault injection for tests. Raft roles, peers and sockets do
//! not belong here, and the core decides which bytes are committed.

mod anchor;
mod append;
mod background_saves;
mod disk;
mod error;
mod file_disk;
mod file_worker;
mod hard_state;
mod identity;
mod inventory;
mod log;
mod log_reader;
mod log_start;
mod log_writer;
mod mapping;
mod open;
mod open_files;
mod options;
mod read;
mod recovery;
mod scan;
mod sector;
mod segment;
mod sim_descriptors;
mod sim_disk;
mod sim_faults;
mod sim_file;
mod sim_state;
mod slot_file;
mod snapshot;
mod splitmix;
mod sync;
mod sync_thread;
mod trim;
mod truncate;
mod verification;
mod watermark;

pub use anchor::TermsOf;
pub use background_saves::Saved;
pub use disk::{Disk, DiskError, Operation, SECTOR_BYTES, Save, SyncId};
pub use error::{CorruptionCause, StorageError};
pub use file_disk::{FileDisk, FileHandle};
pub use inventory::Damage;
pub use log::{Log, Space, frame_room};
pub use log_reader::{LogReader, ReadError};
pub use log_writer::LogWriter;
pub use options::{Durability, Options, SEGMENT_BYTES_DEFAULT};
pub use recovery::{Recovered, RecoveryReport};
pub use sequencer_wire::{Claim, HardState};
pub use sim_disk::{SimCounters, SimDisk, SimHandle};
pub use sim_faults::Flip;
pub use snapshot::SnapshotInfo;
pub use splitmix::SplitMix64;
pub use verification::Check;
