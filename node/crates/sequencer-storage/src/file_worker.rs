//! The thread that creates, saves, verifies and closes files for a `FileDisk`. On a busy file system each of these takes tens of milliseconds, and an append
//! must not wait for them.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use crate::disk::{DiskError, Operation};
use crate::file_disk::{FileHandle, make_file};
use crate::mapping::Mapping;
use crate::sync_thread::io_error;
use crate::verification::Check;

enum Chore {
    Make {
        name: String,
        path: PathBuf,
        bytes: u64,
    },
    Save(Job),
    Check {
        file: FileHandle,
        check: Box<Check>,
    },
    /// The last handle of a file that may have been removed. Closing it frees the file's space.
    Close(File),
    Unmap(Mapping),
    /// Answers once all earlier chores are done.
    Answer(Sender<()>),
    Stop,
}

/// A file that was created.
pub(crate) type Made = Result<File, DiskError>;

/// Data to make durable.
pub(crate) enum Job {
    File { temporary: (String, PathBuf), name: (String, PathBuf), bytes: Vec<u8>, directory: Arc<File> },
    Bytes { file: FileHandle, offset: u64, bytes: Vec<u8> },
}

/// Result of a save: the file, if it is a new one.
pub(crate) type Saved = Result<Option<File>, DiskError>;

impl Job {
    fn run(self) -> Saved {
        match self {
            Self::File { temporary: (temporary, path), name: (name, to), bytes, directory } => {
                let file = make_file(&temporary, &path, bytes.len() as u64)?;
                let failed = |operation| move |error: io::Error| io_error(&name, operation, &error);
                file.write_all_at(&bytes, 0).map_err(failed.clone()(Operation::Write))?;
                file.sync_data().map_err(failed.clone()(Operation::Sync))?;
                std::fs::rename(&path, &to).map_err(failed.clone()(Operation::Rename))?;
                directory.sync_all().map_err(failed(Operation::SyncDir))?;
                Ok(Some(file))
            }
            Self::Bytes { file, offset, bytes } => {
                file.write(offset, &bytes)?;
                file.sync()?;
                Ok(None)
            }
        }
    }
}

/// See the module's description.
pub(crate) struct Chores {
    chores: Sender<Chore>,
    made: Receiver<Made>,
    saved: Receiver<Saved>,
    checked: Receiver<Box<Check>>,
    thread: Option<JoinHandle<()>>,
    is_making: bool,
    is_saving: bool,
    is_checking: bool,
}

/// Sends files to the thread, which closes them.
#[derive(Clone, Debug)]
pub(crate) struct Closer(Sender<Chore>);

impl std::fmt::Debug for Chore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Make { .. } => "Make",
            Self::Save(_) => "Save",
            Self::Check { .. } => "Check",
            Self::Close(_) => "Close",
            Self::Unmap(_) => "Unmap",
            Self::Answer(_) => "Answer",
            Self::Stop => "Stop",
        })
    }
}

impl Closer {
    pub(crate) fn close(&self, file: File) {
        // If the thread has ended, the error returns the file, and it is closed here.
        drop(self.0.send(Chore::Close(file)));
    }
}

impl Chores {
    pub(crate) fn start() -> io::Result<Self> {
        let (chores, taken) = channel();
        let (give, made) = channel();
        let (give_saved, saved) = channel();
        let (give_checked, checked) = channel();
        let run = move || {
            while let Ok(chore) = taken.recv() {
                match chore {
                    Chore::Make { name, path, bytes } => {
                        if give.send(make_file(&name, &path, bytes)).is_err() {
                            return;
                        }
                    }
                    Chore::Save(job) => {
                        if give_saved.send(job.run()).is_err() {
                            return;
                        }
                    }
                    Chore::Check { file, mut check } => {
                        file.check(&mut check);
                        if give_checked.send(check).is_err() {
                            return;
                        }
                    }
                    Chore::Close(file) => drop(file),
                    Chore::Unmap(mapping) => drop(mapping),
                    Chore::Answer(to) => drop(to.send(())),
                    Chore::Stop => return,
                }
            }
        };
        let thread = std::thread::Builder::new().name("log-files".to_owned()).spawn(run)?;
        let thread = Some(thread);
        Ok(Self {
            chores,
            made,
            saved,
            checked,
            thread,
            is_making: false,
            is_saving: false,
            is_checking: false,
        })
    }

    pub(crate) fn closer(&self) -> Closer {
        Closer(self.chores.clone())
    }

    pub(crate) fn unmap(&self, mapping: Mapping) {
        drop(self.chores.send(Chore::Unmap(mapping)));
    }

    /// Waits until the files whose last handles were dropped so far are closed.
    pub(crate) fn wait_closed(&self) {
        let (to, answer) = channel();
        // If the thread has ended, handles close their files themselves.
        if self.chores.send(Chore::Answer(to)).is_ok() {
            let _ended = answer.recv();
        }
    }

    pub(crate) fn make(&mut self, name: &str, path: PathBuf, bytes: u64) {
        assert!(!self.is_making, "only one file is created at a time");
        let sent = self.chores.send(Chore::Make { name: name.to_owned(), path, bytes });
        assert!(sent.is_ok(), "the thread that creates files has panicked");
        self.is_making = true;
    }

    pub(crate) fn save(&mut self, job: Job) {
        assert!(!self.is_saving, "only one file is saved at a time");
        let sent = self.chores.send(Chore::Save(job));
        assert!(sent.is_ok(), "the thread that saves files has panicked");
        self.is_saving = true;
    }

    pub(crate) fn check(&mut self, file: FileHandle, check: Check) {
        assert!(!self.is_checking, "only one part is verified at a time");
        let sent = self.chores.send(Chore::Check { file, check: Box::new(check) });
        assert!(sent.is_ok(), "the thread that verifies the log has panicked");
        self.is_checking = true;
    }

    /// Returns the part that was verified, if the verification is complete.
    pub(crate) fn poll_checked(&mut self) -> Option<Check> {
        let checked = self.checked.try_recv().ok()?;
        self.is_checking = false;
        Some(*checked)
    }

    /// Returns the result of the save, if it is complete.
    pub(crate) fn poll_saved(&mut self) -> Option<Saved> {
        let saved = self.saved.try_recv().ok()?;
        self.is_saving = false;
        Some(saved)
    }

    /// Blocks until the save is complete; `None` when no save is in progress.
    pub(crate) fn wait_saved(&mut self) -> Option<Saved> {
        if !self.is_saving {
            return None;
        }
        self.is_saving = false;
        Some(self.saved.recv().expect("the thread that saves files has panicked"))
    }

    /// Returns the created file, if it is ready.
    pub(crate) fn poll(&mut self) -> Option<Made> {
        let made = self.made.try_recv().ok()?;
        self.is_making = false;
        Some(made)
    }

    /// Blocks until the file is created; `None` when no creation is in progress.
    pub(crate) fn wait(&mut self) -> Option<Made> {
        if !self.is_making {
            return None;
        }
        self.is_making = false;
        Some(self.made.recv().expect("the thread that creates files has panicked"))
    }
}

impl Drop for Chores {
    fn drop(&mut self) {
        // Handles that are still open keep the channel alive, so the thread needs this message to end.
        drop(self.chores.send(Chore::Stop));
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported a panic of the thread.
            let _ended = thread.join();
        }
    }
}
