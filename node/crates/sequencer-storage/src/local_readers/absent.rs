//! Other systems than Linux share no log: both constructors fail, and readers get the frames over their connections.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use sequencer_wire::{Position, Term};

/// The node's side. It has no value.
pub enum SharedLog {}
/// A reader's request. It has no value.
pub enum TailRequest {}
/// The reader's side. It has no value.
pub enum Tail {}

#[expect(missing_docs, reason = "described in shared_log.rs")]
impl SharedLog {
    pub fn create(_directory: &Path, _token: u64, _socket: Option<&Path>) -> io::Result<Self> {
        Err(ErrorKind::Unsupported.into())
    }

    pub fn offer(&self) -> (u64, &str) {
        match *self {}
    }

    pub fn listeners(&self) -> std::iter::Empty<BorrowedFd<'_>> {
        match *self {}
    }

    pub fn accept(&self) -> bool {
        match *self {}
    }

    pub fn publish(&mut self, _start: Position, _end: Position, _has_readers: bool) {
        match *self {}
    }
}

#[expect(missing_docs, reason = "described in tail.rs")]
impl TailRequest {
    pub fn send(_token: u64, _socket: Option<&Path>, _directory: &Path) -> io::Result<Self> {
        Err(ErrorKind::Unsupported.into())
    }

    pub fn receive(&self) -> io::Result<Tail> {
        match *self {}
    }
}

#[expect(missing_docs, reason = "described in tail.rs")]
impl Tail {
    pub fn end(&self) -> Position {
        match *self {}
    }

    pub fn read(&mut self, _from: Position, _previous: Term, _limit_bytes: usize) -> Option<(&[u8], Term)> {
        match *self {}
    }
}

impl AsFd for TailRequest {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match *self {}
    }
}

impl AsFd for Tail {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match *self {}
    }
}
