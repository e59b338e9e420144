//! The thread that syncs files for a `FileDisk`, so that appends continue while the disk is busy.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::thread::JoinHandle;
use std::time::Instant;

use crate::disk::{DiskError, Operation, SyncId};
use crate::file_disk::FileHandle;
use crate::sync_times::{SyncTimer, SyncTimes};

/// One sync, and later its result. The job returns to the owner together with its list of files, so a sync does not allocate.
struct Job {
    id: SyncId,
    directory: Option<Arc<File>>,
    files: Vec<FileHandle>,
    outcome: Result<(), DiskError>,
    ended: Instant,
}

/// At most one job is in progress, so each channel needs room for only one.
pub(crate) struct SyncThread {
    jobs: Option<SyncSender<Job>>,
    done: Receiver<Job>,
    thread: Option<JoinHandle<()>>,
    running: Option<SyncId>,
    files: Vec<FileHandle>,
    next: u64,
    /// Start of the newest sync.
    began: Instant,
    timer: SyncTimer,
}

impl SyncThread {
    /// Starts the thread. It calls `wake` after each sync, when the result is available.
    pub(crate) fn start(wake: impl Fn() + Send + 'static) -> io::Result<Self> {
        let (jobs, taken) = sync_channel::<Job>(1);
        let (give, done) = sync_channel(1);
        let run = move || {
            while let Ok(mut job) = taken.recv() {
                job.outcome = job.run();
                job.ended = Instant::now();
                if give.send(job).is_err() {
                    return;
                }
                wake();
            }
        };
        let thread = std::thread::Builder::new().name("log-sync".to_owned()).spawn(run)?;
        let now = Instant::now();
        Ok(Self {
            jobs: Some(jobs),
            done,
            thread: Some(thread),
            running: None,
            files: Vec::new(),
            next: 1,
            began: now,
            timer: SyncTimer::new(now),
        })
    }

    pub(crate) fn times(&self) -> SyncTimes {
        self.timer.recent(Instant::now(), self.running.map(|_| self.began))
    }

    pub(crate) fn submit(
        &mut self,
        files: &[FileHandle],
        directory: Option<Arc<File>>,
    ) -> Result<SyncId, DiskError> {
        assert!(self.running.is_none(), "only one sync runs at a time");
        let id = SyncId(self.next);
        let mut list = std::mem::take(&mut self.files);
        list.extend_from_slice(files);
        self.began = Instant::now();
        let job = Job { id, directory, files: list, outcome: Ok(()), ended: self.began };
        let sent = self.jobs.as_ref().is_some_and(|jobs| jobs.send(job).is_ok());
        if !sent {
            return Err(thread_died());
        }
        self.next += 1;
        self.running = Some(id);
        Ok(id)
    }

    /// Returns the finished sync, if there is one.
    pub(crate) fn poll(&mut self) -> Result<Option<SyncId>, DiskError> {
        if self.running.is_none() {
            return Ok(None);
        }
        match self.done.try_recv() {
            Ok(job) => self.take(job),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err(thread_died()),
        }
    }

    /// Blocks until the running sync has finished.
    pub(crate) fn wait(&mut self) -> Result<Option<SyncId>, DiskError> {
        if self.running.is_none() {
            return Ok(None);
        }
        match self.done.recv() {
            Ok(job) => self.take(job),
            Err(_) => Err(thread_died()),
        }
    }

    fn take(&mut self, job: Job) -> Result<Option<SyncId>, DiskError> {
        self.running = None;
        self.timer.record(self.began, job.ended);
        self.files = job.files;
        self.files.clear();
        job.outcome.map(|()| Some(job.id))
    }
}

impl Drop for SyncThread {
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported a panic of the thread.
            let _ended = thread.join();
        }
    }
}

impl Job {
    fn run(&self) -> Result<(), DiskError> {
        if let Some(directory) = &self.directory {
            directory.sync_all().map_err(|error| io_error("directory", Operation::SyncDir, &error))?;
        }
        self.files.iter().try_for_each(FileHandle::sync)
    }
}

pub(crate) fn io_error(name: &str, operation: Operation, error: &io::Error) -> DiskError {
    if is_out_of_descriptors(error) {
        return DiskError::NoDescriptor { name: name.to_owned() };
    }
    DiskError::Io { name: name.to_owned(), operation, kind: error.kind(), code: error.raw_os_error() }
}

/// Whether the error means that this process, or the host, has too many open files.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    let full = [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE];
    error.raw_os_error().is_some_and(|code| full.iter().any(|errno| errno.raw_os_error() == code))
}

fn thread_died() -> DiskError {
    io_error("sync thread", Operation::Sync, &io::Error::from(io::ErrorKind::BrokenPipe))
}
