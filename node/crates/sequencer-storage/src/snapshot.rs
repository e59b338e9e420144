//! Snapshots of the core: one file each, named after the snapshot's position. Only the core interprets their content.
//!
//! ```text
//! 0 header sector | 512 bytes of the snapshot
//! ```
//! Saving: 1. The file is written under a temporary name and synced. 2. It gets its final name, and the directory is synced. 3. If there are too many
//! snapshots, one between the oldest and the newest is removed: the one that leaves the smallest gap.
//!
//! The oldest snapshot is the *base*: the log is kept from there on. A follower that needs bytes from before the start of the log gets the base and
//! everything after it, so that every member has the log from the trim floor on. A restart begins to replay at the newest snapshot. Those in between are
//! future bases.
//!
//! Invariant: a file with the name of a snapshot was complete and synced before it got that name.

use sequencer_wire::crc;
use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{ClusterId, LogEnd, Position, Term, TermTable};

use crate::background_saves::Saving;
use crate::disk::{Disk, SECTOR_BYTES, Save};
use crate::error::{CorruptionCause, StorageError};
use crate::log::Log;
use crate::sector::{self, Decoded, Fields, Record, Taken};

const PREFIX: &str = "snapshot-";
const NEW: &str = "snapshot-new";
const DIGITS: usize = 20;
/// Largest number of snapshots kept. With more, the log could be trimmed closer to the floor, but each one needs space on the disk.
const SNAPSHOTS_MAX: usize = 8;

/// A saved snapshot.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// Log end of the snapshot.
    pub end: LogEnd,
    /// Size of the snapshot, in bytes.
    pub bytes: u64,
}

/// A saved snapshot with its file.
pub(crate) struct SnapshotFile<F> {
    pub(crate) info: SnapshotInfo,
    pub(crate) file: F,
}

/// ```text
/// 16 cluster id 16 bytes | 32 position u64 | 40 term u64 | 48 bytes u64 | 56 crc32c of the bytes u32
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
struct Header {
    cluster: ClusterId,
    end: LogEnd,
    bytes: u64,
    crc: u32,
}

impl Record for Header {
    const MAGIC: [u8; 8] = *b"sqsnapsh";

    fn sequence(&self) -> u64 {
        0
    }

    fn put(&self, fields: &mut Fields<'_>) {
        fields.bytes(&self.cluster.0);
        fields.u64(self.end.position.0);
        fields.u64(self.end.term.0);
        fields.u64(self.bytes);
        fields.u32(self.crc);
    }

    fn take(fields: &mut Taken<'_>) -> Option<Self> {
        let cluster = ClusterId(fields.array());
        let position = Position(fields.u64());
        let end = LogEnd { term: Term(fields.u64()), position };
        Some(Self { cluster, end, bytes: fields.u64(), crc: fields.u32() })
    }
}

pub(crate) fn snapshot_name(position: Position) -> String {
    format!("{PREFIX}{:0DIGITS$}", position.0)
}

/// The position in the name of a snapshot's file; `None` for other files.
pub(crate) fn snapshot_position(name: &str) -> Option<Position> {
    let digits = name.strip_prefix(PREFIX)?;
    let plain = digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| plain).map(Position)
}

/// Whether a file is a snapshot, complete or not.
pub(crate) fn is_snapshot(name: &str) -> bool {
    name == NEW || snapshot_position(name).is_some()
}

impl<D: Disk> Log<D> {
    /// The newest saved snapshot.
    pub fn snapshot(&self) -> Option<SnapshotInfo> {
        self.snapshots.last().map(|snapshot| snapshot.info)
    }

    /// The oldest saved snapshot. The leader sends it to followers that need bytes from before the start of the log.
    pub fn base_snapshot(&self) -> Option<SnapshotInfo> {
        self.snapshots.first().map(|snapshot| snapshot.info)
    }

    /// Saves a snapshot of the core at `end`, a frame boundary of the durable log; durable when this returns.
    ///
    /// # Errors
    /// `SnapshotPosition`: the position is not in the durable log, or not newer than the last snapshot. `Full`: nothing changed. `Disk`: the log is poisoned.
    pub fn save_snapshot(&mut self, end: LogEnd, bytes: &[u8]) -> Result<(), StorageError> {
        self.guarded(|log| {
            log.end_saving()?;
            log.begin_snapshot(end, bytes)?;
            log.wait_saved()?;
            Ok(())
        })
    }

    /// Starts to save a snapshot, like [`Log::save_snapshot`], and returns at once. [`Log::poll_saved`] reports the completed save. No other save may be in
    /// progress.
    ///
    /// # Errors
    /// The same as for [`Log::save_snapshot`], except for `Full`, which [`Log::poll_saved`] returns.
    ///
    /// # Panics
    /// When another save is in progress.
    pub fn start_snapshot(&mut self, end: LogEnd, bytes: &[u8]) -> Result<(), StorageError> {
        self.guarded(|log| log.begin_snapshot(end, bytes))
    }

    fn begin_snapshot(&mut self, end: LogEnd, bytes: &[u8]) -> Result<(), StorageError> {
        let least = self.snapshot().map_or(self.start(), |present| present.end.position.advanced(1));
        let position = end.position;
        if position < least || position > self.durable || self.term_before(position) != end.term {
            return Err(StorageError::SnapshotPosition { position, least, most: self.durable });
        }
        remove_leftovers(&mut self.disk, end)?;
        let info = SnapshotInfo { end, bytes: bytes.len() as u64 };
        let (name, bytes) = (snapshot_name(end.position), encode(self.options.cluster, end, bytes));
        let save = Save::File { temporary: NEW.to_owned(), name, bytes };
        self.start_saving(Saving::Snapshot(info), save)
    }

    /// Sets the position of the oldest retention hold. A trim goes back to a snapshot, so the newest snapshot before the hold is not removed.
    pub fn note_hold(&mut self, position: Position) {
        self.held_from = position;
    }

    /// While there are too many snapshots, removes the one whose neighbours are closest to each other.
    pub(crate) fn thin_snapshots(&mut self) -> Result<(), StorageError> {
        // A crash before this step may have left several snapshots too many.
        while self.snapshots.len() > SNAPSHOTS_MAX {
            let at = |index: usize| self.snapshots[index].info.end.position.0;
            let is_before_hold =
                |index: &usize| at(*index) <= self.held_from.0 && at(index + 1) > self.held_from.0;
            let between = (1..self.snapshots.len() - 1).filter(|index| !is_before_hold(index));
            let Some(index) = between.min_by_key(|index| at(index + 1) - at(index - 1)) else { break };
            self.remove_snapshot(index)?;
        }
        Ok(())
    }

    pub(crate) fn remove_snapshot(&mut self, index: usize) -> Result<(), StorageError> {
        let removed = self.snapshots.remove(index);
        Ok(self.disk.remove(&snapshot_name(removed.info.end.position))?)
    }

    /// Appends up to `limit` bytes of the base snapshot, from `offset` on, to `into`. Returns the number of bytes. Their checksum is not verified here.
    ///
    /// # Errors
    /// `NoSnapshot` when none is saved.
    pub fn read_base_snapshot(
        &mut self,
        offset: u64,
        limit: usize,
        into: &mut Vec<u8>,
    ) -> Result<usize, StorageError> {
        self.guarded(|log| {
            let Some(snapshot) = log.snapshots.first() else { return Err(StorageError::NoSnapshot) };
            let offset = offset.min(snapshot.info.bytes);
            let wanted = (snapshot.info.bytes - offset).min(limit as u64) as usize;
            let before = into.len();
            into.resize(before + wanted, 0);
            log.disk.read_at(&snapshot.file, SECTOR_BYTES as u64 + offset, &mut into[before..])?;
            Ok(wanted)
        })
    }
}

/// Encodes the whole file of a snapshot.
fn encode(cluster: ClusterId, end: LogEnd, bytes: &[u8]) -> Vec<u8> {
    let header = Header { cluster, end, bytes: bytes.len() as u64, crc: crc::append(0, bytes) };
    let mut file = Vec::with_capacity(SECTOR_BYTES + bytes.len());
    file.extend_from_slice(&sector::encode(&header));
    file.extend_from_slice(bytes);
    file
}

/// Removes files that an earlier attempt has left.
fn remove_leftovers<D: Disk>(disk: &mut D, end: LogEnd) -> Result<(), StorageError> {
    let names = disk.list()?;
    let name = snapshot_name(end.position);
    for leftover in [NEW, name.as_str()] {
        if names.iter().any(|name| name == leftover) {
            disk.remove(leftover)?;
        }
    }
    Ok(())
}

/// Writes a snapshot and gives it its final name.
pub(crate) fn write_snapshot<D: Disk>(
    disk: &mut D,
    cluster: ClusterId,
    end: LogEnd,
    bytes: &[u8],
) -> Result<SnapshotFile<D::File>, StorageError> {
    remove_leftovers(disk, end)?;
    let name = snapshot_name(end.position);
    let info = SnapshotInfo { end, bytes: bytes.len() as u64 };
    let file = disk.create(NEW, SECTOR_BYTES as u64 + info.bytes)?;
    disk.write_at(&file, 0, &encode(cluster, end, bytes))?;
    let syncs = !mutations::is_active(Bug::InstallBeforeSync);
    if syncs {
        disk.sync(&file)?;
    }
    disk.rename(NEW, &name)?;
    if syncs {
        disk.sync_dir()?;
    }
    Ok(SnapshotFile { info, file })
}

/// All snapshots that were found, and the content of one of them.
pub(crate) type FoundAll<F> = (Vec<SnapshotFile<F>>, Option<(LogEnd, Vec<u8>)>);

/// One snapshot that was found, with its content.
pub(crate) type Found<F> = (SnapshotFile<F>, Vec<u8>);

/// Returns the valid snapshots of the log with these terms, which ends at `end`: oldest first, with the content of the newest one. If damage has left none of
/// them, and the log does not begin at 0, its state cannot be rebuilt without a snapshot. The result is then the snapshots past the end, with the content of
/// the oldest one. Changes nothing.
///
/// A snapshot whose term differs from the log's term at that position belongs to another history: an interrupted installation has left it.
///
/// # Errors
/// `Corruption` when the log does not begin at 0 and no valid snapshot reaches its start: the state cannot be rebuilt.
pub(crate) fn find_snapshots<D: Disk>(
    disk: &mut D,
    names: &[String],
    cluster: ClusterId,
    start: Position,
    end: Position,
    terms: &TermTable,
) -> Result<FoundAll<D::File>, StorageError> {
    let (mut sound, mut past_end, mut content, mut damaged) = (Vec::new(), Vec::new(), None, None);
    for name in names {
        let Some(position) = snapshot_position(name).filter(|position| *position >= start) else { continue };
        match read_whole(disk, name, cluster, position)? {
            Some((snapshot, _))
                if position <= end && terms.term_before(position) != snapshot.info.end.term => {}
            Some((snapshot, bytes)) if position <= end => {
                content = Some((snapshot.info.end, bytes));
                sound.push(snapshot);
            }
            Some((snapshot, bytes)) if start > Position::START => {
                content = content.or(Some((snapshot.info.end, bytes)));
                past_end.push(snapshot);
            }
            Some(_) => {}
            None => damaged = damaged.or(Some(name.clone())),
        }
    }
    if sound.is_empty() {
        sound = past_end;
    }
    if sound.is_empty() && start > Position::START {
        let cause = if damaged.is_some() { CorruptionCause::Snapshot } else { CorruptionCause::MissingFile };
        let file = damaged.unwrap_or_else(|| snapshot_name(start));
        return Err(StorageError::Corruption { file, offset: 0, cause });
    }
    Ok((sound, content))
}

/// Reads a snapshot; `None` when it is damaged.
pub(crate) fn read_whole<D: Disk>(
    disk: &mut D,
    name: &str,
    cluster: ClusterId,
    position: Position,
) -> Result<Option<Found<D::File>>, StorageError> {
    let file = disk.open(name)?;
    let size = disk.size(&file)?;
    if size < SECTOR_BYTES as u64 {
        return Ok(None);
    }
    let mut sector = [0; SECTOR_BYTES];
    disk.read_at(&file, 0, &mut sector)?;
    let header = match sector::decode::<Header>(&sector) {
        Decoded::Valid(header) => header,
        Decoded::Unsupported(version) => return Err(sector::unsupported(name, version)),
        Decoded::Absent | Decoded::Damaged => return Ok(None),
    };
    if header.cluster != cluster {
        let (file, expected, found) = (name.to_owned(), cluster, header.cluster);
        return Err(StorageError::WrongCluster { file, expected, found });
    }
    let fits = size - SECTOR_BYTES as u64 == header.bytes && header.end.position == position;
    if !fits {
        return Ok(None);
    }
    let mut bytes = vec![0; header.bytes as usize];
    disk.read_at(&file, SECTOR_BYTES as u64, &mut bytes)?;
    if crc::append(0, &bytes) != header.crc {
        return Ok(None);
    }
    let info = SnapshotInfo { end: header.end, bytes: header.bytes };
    Ok(Some((SnapshotFile { info, file }, bytes)))
}
