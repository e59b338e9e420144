//! A simulated disk for one thread: deterministic for a given seed, with the faults of real disks.
//!
//! The disk keeps the content of the page cache separate from the synced content, for each sector, and directory changes separate from the synced directory.
//! The faults are in `sim_faults`; this file implements the normal operations.

use std::cell::{RefCell, RefMut};
use std::rc::Rc;

use crate::disk::{Disk, DiskError, Operation, Save, SyncId};
use crate::sim_descriptors::Descriptor;
use crate::sim_file::SimFile;
use crate::sim_state::{Course, DirectoryChange, RunningSync, SimState};
use crate::verification::Check;

/// Counters of a simulated disk.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct SimCounters {
    /// Attempted operations that change the disk.
    pub operations: u64,
    /// Bytes written.
    pub written_bytes: u64,
    /// Writes that reached a page of 4 KiB behind all earlier writes to their file. A real file system syncs metadata for each of them.
    pub extending_writes: u64,
    /// Writes that were done only in part, because of a stop or an injected failure.
    pub torn_writes: u64,
    /// Unsynced sectors that survived a power loss with their newest content.
    pub kept_sectors: u64,
    /// Sectors that lost their newest content in a power loss.
    pub lost_sectors: u64,
    /// Directory operations undone by a power loss.
    pub lost_directory_operations: u64,
    /// Bits flipped.
    pub flips: u64,
    /// Syncs that finished.
    pub syncs: u64,
    /// Injected failures.
    pub failed_operations: u64,
}

/// Handle of a file, valid until the simulated process ends. Its clones share one descriptor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimHandle {
    pub(crate) inode: u64,
    pub(crate) life: u64,
    pub(crate) descriptor: Rc<Descriptor>,
}

/// Simulated disk. Clones refer to the same disk, so a test keeps one while a log owns another.
#[derive(Clone, Debug)]
pub struct SimDisk(Rc<RefCell<SimState>>);

impl SimDisk {
    /// Creates an empty disk of unlimited size. Its asynchronous syncs finish when the test completes them.
    pub fn new(seed: u64) -> Self {
        Self(Rc::new(RefCell::new(SimState::new(seed))))
    }

    /// Returns an independent copy of the whole disk, including planned faults.
    pub fn fork(&self) -> Self {
        Self(Rc::new(RefCell::new(self.state().clone())))
    }

    pub(crate) fn state(&self) -> RefMut<'_, SimState> {
        self.0.borrow_mut()
    }
}

impl SimDisk {
    fn save(&mut self, save: Save<SimHandle>) -> Result<SimHandle, DiskError> {
        match save {
            Save::File { temporary, name, bytes } => {
                let file = self.create(&temporary, bytes.len() as u64)?;
                self.write_at(&file, 0, &bytes)?;
                self.sync(&file)?;
                self.rename(&temporary, &name)?;
                self.sync_dir()?;
                Ok(file)
            }
            Save::Bytes { file, offset, bytes } => {
                self.write_at(&file, offset, &bytes)?;
                self.sync(&file)?;
                Ok(file)
            }
        }
    }
}

impl SimDisk {
    /// An interrupted write leaves a prefix of its bytes, or without `is_ordered` any part of that prefix.
    fn write(
        &mut self,
        file: &SimHandle,
        offset: u64,
        bytes: &[u8],
        is_ordered: bool,
    ) -> Result<(), DiskError> {
        let mut state = self.state();
        let mut outcome = match state.begin()? {
            Course::Whole => Ok(()),
            Course::Part => Err(DiskError::Stopped),
        };
        let offset = state.check_range(file, offset, bytes.len())?;
        if state.planned_failure(Operation::Write) {
            let name = state.name_of(file);
            outcome = Err(state.io_error(&name, Operation::Write));
        }
        let mut mixed;
        let mut bytes = bytes;
        if outcome.is_err() {
            bytes = &bytes[..state.rng.below(bytes.len() as u64 + 1) as usize];
            if !is_ordered {
                mixed = state.file(file)?.cached()[offset..][..bytes.len()].to_vec();
                mixed.iter_mut().zip(bytes).filter(|_| state.rng.coin()).for_each(|(old, new)| *old = *new);
                bytes = &mixed;
            }
            state.counters.torn_writes += 1;
        }
        state.writes += 1;
        state.counters.written_bytes += bytes.len() as u64;
        state.counters.extending_writes += u64::from(state.file(file)?.extend(offset + bytes.len()));
        let (write, keep_all) = (state.writes, state.running.is_some());
        state.file(file)?.write(write, offset, bytes, keep_all);
        outcome
    }
}

impl Disk for SimDisk {
    type File = SimHandle;

    fn list(&mut self) -> Result<Vec<String>, DiskError> {
        let mut state = self.state();
        state.begin_read("directory", Operation::List)?;
        Ok(state.names.keys().cloned().collect())
    }

    fn create(&mut self, name: &str, bytes: u64) -> Result<SimHandle, DiskError> {
        let mut state = self.state();
        let course = state.begin()?;
        if state.names.contains_key(name) {
            return Err(DiskError::Exists { name: name.to_owned() });
        }
        if state.planned_failure(Operation::Create) {
            return Err(state.io_error(name, Operation::Create));
        }
        state.check_descriptors(name)?;
        if let Some(free) = state.free_bytes {
            let left = free.checked_sub(bytes).filter(|_| !state.stays_full);
            state.free_bytes = Some(left.ok_or_else(|| DiskError::Full { name: name.to_owned(), bytes })?);
        }
        let handle = state.descriptor(name, None)?;
        state.files.insert(handle.inode, SimFile::new(bytes as usize));
        state.change_on(course, DirectoryChange::Create(name.to_owned(), handle.inode))?;
        Ok(handle)
    }

    fn start_create(&mut self, name: &str, bytes: u64) -> Result<(), DiskError> {
        assert!(self.state().created.is_none(), "only one file is created at a time");
        // The file is created at once, but its owner must still ask for it.
        let created = self.create(name, bytes);
        if created == Err(DiskError::Stopped) {
            return created.map(drop);
        }
        self.state().created = Some(created);
        Ok(())
    }

    fn finished_create(&mut self) -> Result<Option<SimHandle>, DiskError> {
        let created = self.state().created.take();
        created.transpose()
    }

    fn wait_create(&mut self) -> Result<Option<SimHandle>, DiskError> {
        self.finished_create()
    }

    fn start_save(&mut self, save: Save<SimHandle>) -> Result<(), DiskError> {
        let is_late = {
            let mut state = self.state();
            assert!(state.saved.is_none() && state.saving.is_none(), "only one file is saved at a time");
            if state.stopped {
                return Err(DiskError::Stopped);
            }
            state.rng.coin()
        };
        if is_late {
            // The save runs when its owner asks for the result, after all operations in between.
            self.state().saving = Some(save);
            return Ok(());
        }
        // The save is complete at once, but its owner must still ask for the result.
        let saved = self.save(save);
        if saved == Err(DiskError::Stopped) {
            return saved.map(drop);
        }
        self.state().saved = Some(saved);
        Ok(())
    }

    fn finished_save(&mut self) -> Result<Option<SimHandle>, DiskError> {
        let late = self.state().saving.take();
        if let Some(save) = late {
            return self.save(save).map(Some);
        }
        let saved = self.state().saved.take();
        saved.transpose()
    }

    fn wait_save(&mut self) -> Result<Option<SimHandle>, DiskError> {
        self.finished_save()
    }

    fn start_check(&mut self, file: &SimHandle, check: Check) -> Result<(), DiskError> {
        let mut state = self.state();
        assert!(state.checking.is_none(), "only one part is verified at a time");
        if state.stopped {
            return Err(DiskError::Stopped);
        }
        state.checking = Some((file.clone(), check));
        Ok(())
    }

    fn finished_check(&mut self) -> Result<Option<Check>, DiskError> {
        // The verification runs when its owner asks for the result, or at a later request, after all operations in between.
        let checking = {
            let mut state = self.state();
            if state.stopped {
                return Err(DiskError::Stopped);
            }
            if state.rng.coin() { state.checking.take() } else { None }
        };
        let Some((file, mut check)) = checking else { return Ok(None) };
        check.run(|offset, into| self.read_at(&file, offset, into));
        Ok(Some(check))
    }

    fn open(&mut self, name: &str) -> Result<SimHandle, DiskError> {
        let mut state = self.state();
        state.begin_read(name, Operation::Open)?;
        let inode = state.missing(name)?;
        state.descriptor(name, Some(inode))
    }

    fn size(&mut self, file: &SimHandle) -> Result<u64, DiskError> {
        let mut state = self.state();
        let name = state.name_of(file);
        state.begin_read(&name, Operation::Size)?;
        Ok(state.file(file)?.size() as u64)
    }

    fn free_bytes(&mut self) -> Result<u64, DiskError> {
        let mut state = self.state();
        state.begin_read("directory", Operation::Space)?;
        Ok(state.free_bytes.unwrap_or(u64::MAX))
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        let mut state = self.state();
        let course = state.begin()?;
        state.missing(from)?;
        if state.names.contains_key(to) {
            return Err(DiskError::Exists { name: to.to_owned() });
        }
        if state.planned_failure(Operation::Rename) {
            return Err(state.io_error(from, Operation::Rename));
        }
        state.change_on(course, DirectoryChange::Rename(from.to_owned(), to.to_owned()))
    }

    fn remove(&mut self, name: &str) -> Result<(), DiskError> {
        let mut state = self.state();
        let course = state.begin()?;
        let inode = state.missing(name)?;
        if state.planned_failure(Operation::Remove) {
            return Err(state.io_error(name, Operation::Remove));
        }
        let bytes = state.files.get(&inode).map_or(0, |file| file.size() as u64);
        if !state.stays_full {
            state.free_bytes = state.free_bytes.map(|free| free + bytes);
        }
        state.change_on(course, DirectoryChange::Remove(name.to_owned()))
    }

    fn read_at(&mut self, file: &SimHandle, offset: u64, into: &mut [u8]) -> Result<(), DiskError> {
        let mut state = self.state();
        if state.stopped || !state.fail_next.is_empty() {
            let name = state.name_of(file);
            state.begin_read(&name, Operation::Read)?;
        }
        let offset = state.check_range(file, offset, into.len())?;
        into.copy_from_slice(&state.file(file)?.cached()[offset..offset + into.len()]);
        Ok(())
    }

    fn write_at(&mut self, file: &SimHandle, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.write(file, offset, bytes, true)
    }

    fn store_at(&mut self, file: &SimHandle, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.write(file, offset, bytes, false)
    }

    fn sync(&mut self, file: &SimHandle) -> Result<(), DiskError> {
        let mut state = self.state();
        let course = state.begin()?;
        if let Some(failed) = &state.failed {
            return Err(failed.clone());
        }
        let writes = state.writes;
        if state.planned_failure(Operation::Sync) {
            let mut rng = state.rng.clone();
            state.file(file)?.failed_sync(writes, &mut rng);
            state.rng = rng;
            let name = state.name_of(file);
            let failed = state.io_error(&name, Operation::Sync);
            state.failed = Some(failed.clone());
            return Err(failed);
        }
        let whole = matches!(course, Course::Whole);
        if whole || state.rng.coin() {
            state.sync_file(file.inode, writes);
        }
        state.counters.syncs += 1;
        if whole { Ok(()) } else { Err(DiskError::Stopped) }
    }

    fn sync_dir(&mut self) -> Result<(), DiskError> {
        let mut state = self.state();
        let course = state.begin()?;
        if let Some(failed) = &state.failed {
            return Err(failed.clone());
        }
        if state.planned_failure(Operation::SyncDir) {
            let failed = state.io_error("directory", Operation::SyncDir);
            state.failed = Some(failed.clone());
            return Err(failed);
        }
        let pending = state.changes.len() as u64;
        let (count, outcome) = match course {
            Course::Whole => (pending, Ok(())),
            Course::Part => (state.rng.below(pending + 1), Err(DiskError::Stopped)),
        };
        state.settle_directory(count as usize);
        // A running sync counts pending changes from the front.
        if let Some(running) = &mut state.running {
            running.changes = running.changes.saturating_sub(count as usize);
        }
        outcome
    }

    fn start_sync(&mut self, files: &[SimHandle], dir: bool) -> Result<SyncId, DiskError> {
        let mut state = self.state();
        let course = state.begin()?;
        assert!(state.running.is_none() && state.finished.is_none(), "only one sync runs at a time");
        if let Some(failed) = &state.failed {
            return Err(failed.clone());
        }
        for file in files {
            state.file(file)?;
        }
        state.syncs += 1;
        let id = SyncId(state.syncs);
        let changes = if dir { state.changes.len() } else { 0 };
        // Both planned failures are consumed, so that the one for the directory does not remain for a later sync.
        let fails =
            state.planned_failure(Operation::Sync) | (dir && state.planned_failure(Operation::SyncDir));
        let inodes = files.iter().map(|file| file.inode).collect();
        state.running = Some(RunningSync { id, inodes, writes: state.writes, changes, fails });
        if matches!(course, Course::Part) {
            if state.rng.coin() {
                state.finish_running();
            }
            return Err(DiskError::Stopped);
        }
        if state.auto_sync {
            state.finish_running();
        }
        Ok(id)
    }

    fn finished_sync(&mut self) -> Result<Option<SyncId>, DiskError> {
        let mut state = self.state();
        if state.stopped {
            return Err(DiskError::Stopped);
        }
        if let Some(failed) = &state.failed {
            return Err(failed.clone());
        }
        Ok(state.finished.take())
    }

    fn wait_sync(&mut self) -> Result<Option<SyncId>, DiskError> {
        {
            let mut state = self.state();
            if state.stopped {
                return Err(DiskError::Stopped);
            }
            state.finish_running();
        }
        self.finished_sync()
    }
}
