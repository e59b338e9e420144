//! The reader's side: gets the descriptors from the node, and reads the segments.

use std::io::{self, ErrorKind, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SocketAddrUnix, SocketFlags,
    SocketType, connect, recvmsg, socket_with,
};
use sequencer_platform::is_same_user;
use sequencer_wire::{Position, Term};

use super::page::{Field, Page};
use super::socket_name;
use crate::LogReader;

/// A request for the descriptors of a node. Its descriptor becomes readable when the node has replied.
pub struct TailRequest {
    stream: UnixStream,
    token: u64,
    directory: PathBuf,
}

impl TailRequest {
    /// Connects to the socket at this path, or to the abstract socket of the node with this token. `directory` is the log's path in this process.
    ///
    /// # Errors
    /// The node runs on another host or as another user.
    pub fn send(token: u64, socket: Option<&Path>, directory: &Path) -> io::Result<Self> {
        let address = match socket {
            Some(path) => SocketAddrUnix::new(path)?,
            None => SocketAddrUnix::new_abstract_name(socket_name(token).as_bytes())?,
        };
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let stream = UnixStream::from(socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?);
        connect(&stream, &address)?;
        if !is_same_user(&stream) {
            return Err(ErrorKind::PermissionDenied.into());
        }
        Ok(Self { stream, token, directory: directory.to_owned() })
    }

    /// Receives the reply.
    ///
    /// # Errors
    /// `WouldBlock` before the reply. Others: socket or directory belong to another node, or this process has no free descriptor.
    pub fn receive(&self) -> io::Result<Tail> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        recvmsg(&self.stream, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
        let Some(RecvAncillaryMessage::ScmRights(mut descriptors)) = control.drain().next() else {
            return Err(ErrorKind::InvalidData.into());
        };
        let (memory, signal) = descriptors.next().zip(descriptors.next()).ok_or(ErrorKind::InvalidData)?;
        let (page, metadata) = (Page::open(&memory)?, self.directory.metadata()?);
        let found = [Field::Token, Field::Device, Field::Inode].map(|field| page.load(field));
        if found != [self.token, metadata.dev(), metadata.ino()] {
            return Err(ErrorKind::NotFound.into());
        }
        Ok(Tail { page, signal, reader: LogReader::new(&self.directory) })
    }
}

impl AsFd for TailRequest {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

/// Reader of a running node's log. An edge-triggered poll of its descriptor reports each new end.
pub struct Tail {
    page: Page,
    signal: OwnedFd,
    reader: LogReader,
}

impl Tail {
    /// End of the committed frames in the node's files.
    pub fn end(&self) -> Position {
        Position(self.page.load(Field::End))
    }

    /// Reads about `limit_bytes` of verified frames from `from` on, which must be below [`Self::end`]; `previous` is the term before it. Returns the frames
    /// and the term of the last one. `None` if the files cannot provide them: the node knows whether they are trimmed or damaged.
    pub fn read(&mut self, from: Position, previous: Term, limit_bytes: usize) -> Option<(&[u8], Term)> {
        let end = self.end();
        if from.0 < self.page.load(Field::Start) {
            return None;
        }
        self.reader.frames(from, end, previous, limit_bytes).ok().filter(|(frames, _)| !frames.is_empty())
    }
}

impl AsFd for Tail {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.signal.as_fd()
    }
}
