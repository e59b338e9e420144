//! The node's side: publishes the bounds of the log, and hands descriptors to new readers.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

use rustix::event::{EventfdFlags, epoll, eventfd};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use sequencer_platform::{abstract_address, is_same_user};
use sequencer_wire::Position;

use super::page::{Field, Page};
use super::socket_name;

/// Largest number of readers that one call of [`SharedLog::accept`] serves on a socket.
const ACCEPTS_MAX: usize = 64;

/// See the module's description. No method blocks.
pub struct SharedLog {
    page: Page,
    memory: OwnedFd,
    signal: OwnedFd,
    /// An epoll of `signal`, for readers. With the eventfd itself, they could fill it and make the writes of the node block.
    watch: OwnedFd,
    signalled: Position,
    listeners: Vec<UnixListener>,
    directory: String,
}

impl SharedLog {
    /// Shares the log in `directory`. `token` must be random. With `socket`, the node also listens at this path, and replaces a file that is there.
    ///
    /// # Errors
    /// The system lacks a feature or a descriptor. Readers then need a subscription.
    pub fn create(directory: &Path, token: u64, socket: Option<&Path>) -> io::Result<Self> {
        let address = abstract_address(&socket_name(token)).ok_or(io::ErrorKind::Unsupported)?;
        let (page, memory) = Page::create()?;
        let metadata = directory.metadata()?;
        page.store(Field::Token, token);
        page.store(Field::Device, metadata.dev());
        page.store(Field::Inode, metadata.ino());
        let mut listeners = vec![UnixListener::bind_addr(&address)?];
        if let Some(socket) = socket {
            let _missing = std::fs::remove_file(socket);
            listeners.push(UnixListener::bind(socket)?);
        }
        listeners.iter().try_for_each(|listener| listener.set_nonblocking(true))?;
        let signal = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let watch = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        epoll::add(&watch, &signal, epoll::EventData::new_u64(0), epoll::EventFlags::IN)?;
        let directory = directory.canonicalize()?.display().to_string();
        Ok(Self { page, memory, signal, watch, signalled: Position::START, listeners, directory })
    }

    /// Token and absolute path that a reader needs for its [`super::TailRequest`].
    pub fn offer(&self) -> (u64, &str) {
        (self.page.load(Field::Token), &self.directory)
    }

    /// Sockets that become readable when [`Self::accept`] has work.
    pub fn listeners(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.listeners.iter().map(AsFd::as_fd)
    }

    /// Sends the descriptors to waiting readers of this user. Returns whether others may still be waiting.
    pub fn accept(&self) -> bool {
        let is_drained = |listener: &&UnixListener| {
            for stream in listener.incoming().take(ACCEPTS_MAX) {
                match stream {
                    Ok(stream) if is_same_user(&stream) => self.send_descriptors(&stream),
                    Ok(_) => {}
                    Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
                }
            }
            false
        };
        self.listeners.iter().filter(is_drained).count() < self.listeners.len()
    }

    /// Publishes the bounds of the log. All frames between them must be committed, and written to the segments.
    pub fn publish(&mut self, start: Position, end: Position, has_readers: bool) {
        if (start.0, end.0) != (self.page.load(Field::Start), self.page.load(Field::End)) {
            self.page.store(Field::Start, start.0);
            self.page.store(Field::End, end.0);
        }
        if has_readers && std::mem::replace(&mut self.signalled, end) != end {
            // Each write wakes every edge-triggered poll. Nobody resets the counter, which has room for 2^64 writes.
            let _never_full = rustix::io::write(&self.signal, &1u64.to_ne_bytes());
        }
    }

    fn send_descriptors(&self, stream: &UnixStream) {
        let descriptors = [self.memory.as_fd(), self.watch.as_fd()];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        // A reader that gets nothing keeps its subscription.
        let _gone =
            sendmsg(stream, &[IoSlice::new(&[1])], &mut control, SendFlags::NOSIGNAL | SendFlags::DONTWAIT);
    }
}
