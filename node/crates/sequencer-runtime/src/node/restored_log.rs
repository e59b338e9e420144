//! Creates the log of a founder whose cluster continues an archived log.
//!
//! The founders of a restored cluster start with the same snapshot of the core and no frames, as those of a new cluster start with an empty log.
//!
//! **Invariant: a directory has either no log or one that begins with the snapshot.** With an empty log, a majority of founders could begin at position 0 and
//! forget everything that was restored. So the log is created under another name, and gets its own one when it is complete and durable.

use std::fs;
use std::path::Path;

use sequencer_core::Snapshot;
use sequencer_storage::{FileDisk, Log, StorageError};

use crate::error::ReplicaError;
use crate::node::config::NodeConfig;
use crate::node::error::NodeError;
use crate::node::{Node, check_data, storage};

const TEMPORARY: &str = "log.restoring";
const IDENTITY_FILE: &str = "identity";
const LOCK_FILE: &str = "lock";

impl Node {
    /// Like [`Node::init`], for a founder of a cluster that begins with a snapshot of the core. All founders need the same snapshot.
    ///
    /// # Errors
    /// [`NodeError`]. A directory with another identity or with foreign files stays unchanged.
    pub fn init_restored(config: &[u8], snapshot: &[u8]) -> Result<(), NodeError> {
        let config = NodeConfig::parse(config)?;
        let options = config.storage()?;
        config.settings(0)?.validate().map_err(ReplicaError::from)?;
        let Snapshot { end, ledger, .. } = Snapshot::decode(snapshot).map_err(ReplicaError::from)?;
        let (directory, temporary) = (config.log_directory(), config.directory.join(TEMPORARY));
        if directory.join(IDENTITY_FILE).exists() {
            let mut disk = FileDisk::open(&directory).map_err(storage)?;
            let data = Log::read_data_uuid(&mut disk, &options).map_err(ReplicaError::from)?;
            return check_data(&config, data);
        }
        remove_empty(&directory)?;
        if temporary.exists() {
            fs::remove_dir_all(&temporary).map_err(failed("remove", &temporary))?;
        }
        let mut disk = FileDisk::open(&temporary).map_err(storage)?;
        Log::format(&mut disk, &options, config.data.0).map_err(ReplicaError::from)?;
        let (mut log, _) = Log::open(disk, options).map_err(ReplicaError::from)?;
        log.require_version(ledger.version()).map_err(ReplicaError::from)?;
        log.install(end, snapshot).map_err(ReplicaError::from)?;
        drop(log.close().map_err(ReplicaError::from)?);
        fs::rename(&temporary, &directory).map_err(failed("rename", &temporary))?;
        let parent = fs::File::open(&config.directory).map_err(failed("open", &config.directory))?;
        parent.sync_all().map_err(failed("sync", &config.directory))
    }
}

/// Removes a directory that an earlier start has created without a log in it.
fn remove_empty(directory: &Path) -> Result<(), NodeError> {
    if !directory.exists() {
        return Ok(());
    }
    for entry in fs::read_dir(directory).map_err(failed("read", directory))? {
        let name = entry.map_err(failed("read", directory))?.file_name().to_string_lossy().into_owned();
        if name != LOCK_FILE {
            return Err(ReplicaError::from(StorageError::NotEmpty { name }).into());
        }
        fs::remove_file(directory.join(LOCK_FILE)).map_err(failed("remove the lock file of", directory))?;
    }
    fs::remove_dir(directory).map_err(failed("remove", directory))
}

fn failed(verb: &str, path: &Path) -> impl FnOnce(std::io::Error) -> NodeError {
    let what = format!("cannot {verb} {}", path.display());
    move |source| NodeError::Io { what, source }
}
