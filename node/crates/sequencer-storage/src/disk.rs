//! Interface between the log and the disk: one flat directory of files.
//!
//! The log relies on these guarantees of a `Disk`:
//! 1. Reads see every earlier write, synced or not.
//! 2. When a `sync` has finished, every write to that file that was made before the sync started survives a power loss.
//! 3. When a `sync_dir` has finished, every earlier create, rename and remove survives. Without it a power loss can undo them, but only the newest ones, in
//!    order. The size of a created file is as durable as its name.
//! 4. In a power loss, a sector of 512 aligned bytes is written completely or not at all.
//! 5. A failed sync is final: the disk never reports those bytes as durable later.
//! 6. A sync covers only writes that were made while a handle of the file stayed open. If the file was closed and opened again in between, the sync may
//!    report success although bytes are lost.

use std::io;

use thiserror::Error;

use crate::verification::Check;

/// Unit of atomic writes, in bytes.
pub const SECTOR_BYTES: usize = 512;

/// Identifies one asynchronous sync; later syncs have higher numbers.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SyncId(pub u64);

/// Kind of a disk operation, for errors and for the fault injection of the simulated disk.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Listing the directory.
    List,
    /// Creating a file.
    Create,
    /// Opening a file.
    Open,
    /// Reading the size of a file.
    Size,
    /// Renaming a file.
    Rename,
    /// Removing a file.
    Remove,
    /// Reading bytes.
    Read,
    /// Writing bytes.
    Write,
    /// Syncing a file, blocking or not.
    Sync,
    /// Syncing the directory.
    SyncDir,
    /// Reading the free space.
    Space,
    /// Locking the directory.
    Lock,
}

/// Reason why a disk operation failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum DiskError {
    /// There is no room; no partial file is left behind.
    #[error("the disk of the log has no space for {bytes} bytes of {name}; free some space")]
    Full {
        /// The file to create.
        name: String,
        /// Size of the file, in bytes.
        bytes: u64,
    },
    /// This process, or the host, has reached its limit of open files. Nothing has changed.
    #[error("{name} cannot be opened: too many files are open; raise the limit (ulimit -n), then try again")]
    NoDescriptor {
        /// Name of the file, or the directory.
        name: String,
    },
    /// The operating system reported an error.
    #[error(
        "{operation:?} of {name} failed: {kind} (os code {code:?}); check the disk before restarting the node"
    )]
    Io {
        /// Name of the file, or the directory.
        name: String,
        /// The failed operation.
        operation: Operation,
        /// Class of the error.
        kind: io::ErrorKind,
        /// Error number of the operating system, if there is one.
        code: Option<i32>,
    },
    /// The file does not exist.
    #[error("{name} does not exist")]
    NotFound {
        /// The name.
        name: String,
    },
    /// A file with this name exists already.
    #[error("{name} already exists")]
    Exists {
        /// The name.
        name: String,
    },
    /// The name is not allowed: it could leave the directory, or it is the name of the lock file.
    #[error("{name:?} is not a valid file name; use lower-case letters, digits, '-', '_' and '.'")]
    InvalidName {
        /// The name.
        name: String,
    },
    /// The range exceeds the file; files never grow.
    #[error("bytes {offset}..{end} are outside of {name}, which has {size} bytes")]
    OutOfRange {
        /// File.
        name: String,
        /// First requested byte.
        offset: u64,
        /// One past the last requested byte.
        end: u64,
        /// Size of the file.
        size: u64,
    },
    /// Another process, or another part of this process, uses the directory.
    #[error("{directory} is in use by another process; stop it, or give this node a directory of its own")]
    Locked {
        /// The directory.
        directory: String,
    },
    /// The simulated process was stopped during an operation, or the handle belongs to an earlier process.
    #[error("the simulated process has stopped; restart it and open the disk again")]
    Stopped,
}

/// Data to make durable in the background.
#[derive(Clone, Debug)]
pub enum Save<F> {
    /// A new file with these bytes. It is written under a temporary name and synced, then renamed, and then the directory is synced.
    File {
        /// Name of the file until it is durable; must be unused.
        temporary: String,
        /// Final name of the file; must be unused.
        name: String,
        /// Whole content of the file.
        bytes: Vec<u8>,
    },
    /// A part of an existing file, to be written and synced.
    Bytes {
        /// The file.
        file: F,
        /// Offset of the part.
        offset: u64,
        /// Content of the part.
        bytes: Vec<u8>,
    },
}

/// One directory of preallocated files, with one owner on one thread.
pub trait Disk {
    /// Cheap handle of an open file.
    type File: Clone;

    /// Names of all files, sorted.
    fn list(&mut self) -> Result<Vec<String>, DiskError>;

    /// Creates a file of `bytes` zeros, with its space reserved. No partial file is left behind on an error. The name is durable only after the directory was
    /// synced.
    fn create(&mut self, name: &str, bytes: u64) -> Result<Self::File, DiskError>;

    /// Starts to create a file, like [`Disk::create`], and returns at once.
    ///
    /// # Panics
    /// When another file is being created.
    fn start_create(&mut self, name: &str, bytes: u64) -> Result<(), DiskError>;

    /// Returns the file whose creation was started, without blocking; `None` while it is not ready.
    fn finished_create(&mut self) -> Result<Option<Self::File>, DiskError>;

    /// Blocks until the file is created; `None` when no creation is in progress.
    fn wait_create(&mut self) -> Result<Option<Self::File>, DiskError>;

    /// Starts a save and returns at once. No partial file is left behind when there is no room.
    ///
    /// # Panics
    /// When another save is in progress.
    fn start_save(&mut self, save: Save<Self::File>) -> Result<(), DiskError>;

    /// Returns the file of a completed save, without blocking; `None` until the save is durable. An error of the save is returned here.
    fn finished_save(&mut self) -> Result<Option<Self::File>, DiskError>;

    /// Blocks until the save is durable; `None` when no save is in progress.
    fn wait_save(&mut self) -> Result<Option<Self::File>, DiskError>;

    /// Starts to verify a part of a file in the background, and returns at once.
    ///
    /// # Panics
    /// When another part is being verified.
    fn start_check(&mut self, file: &Self::File, check: Check) -> Result<(), DiskError>;

    /// Returns the part that was verified, without blocking; `None` while the verification is in progress.
    fn finished_check(&mut self) -> Result<Option<Check>, DiskError>;

    /// Opens an existing file. Dropping the last clone of the handle closes it.
    fn open(&mut self, name: &str) -> Result<Self::File, DiskError>;

    /// Size in bytes.
    fn size(&mut self, file: &Self::File) -> Result<u64, DiskError>;

    /// Free space for new files, in bytes.
    fn free_bytes(&mut self) -> Result<u64, DiskError>;

    /// Renames a file. The new name must be unused.
    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError>;

    /// Removes a file.
    fn remove(&mut self, name: &str) -> Result<(), DiskError>;

    /// Fills `into` with the bytes from `offset` on; fails if the file is too short.
    fn read_at(&mut self, file: &Self::File, offset: u64, into: &mut [u8]) -> Result<(), DiskError>;

    /// Writes all of `bytes` at `offset`, within the size of the file.
    fn write_at(&mut self, file: &Self::File, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Like [`Disk::write_at`], and faster for many small writes to one file. If the process ends meanwhile, any subset of the bytes may be written, not only
    /// a prefix. An error of the disk may end the process.
    fn store_at(&mut self, file: &Self::File, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.write_at(file, offset, bytes)
    }

    /// Makes the file's earlier writes durable before it returns.
    fn sync(&mut self, file: &Self::File) -> Result<(), DiskError>;

    /// Makes earlier creates, renames and removes durable before it returns.
    fn sync_dir(&mut self) -> Result<(), DiskError>;

    /// Starts to sync the directory, if `dir` is set, and then `files` in the given order. Returns at once.
    ///
    /// # Panics
    /// When another sync is running: its owner would not know which writes each of them covers.
    fn start_sync(&mut self, files: &[Self::File], dir: bool) -> Result<SyncId, DiskError>;

    /// Returns the newest finished sync that was not reported yet, without blocking. An error of a sync is returned here. It is final, and every later sync
    /// returns it again.
    fn finished_sync(&mut self) -> Result<Option<SyncId>, DiskError>;

    /// Blocks until the running sync has finished, and reports it; `None` when no sync is running.
    fn wait_sync(&mut self) -> Result<Option<SyncId>, DiskError>;

    /// Returns how long the recent syncs of `start_sync` took. A simulated disk measures nothing.
    fn sync_times(&self) -> crate::SyncTimes {
        crate::SyncTimes::default()
    }
}
