//! Connections between one node and its clients. Bytes arrive at once and in order, and a full buffer blocks the writer, as with TCP.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sequencer_client::System;
use sequencer_names::Names;
use sequencer_sockets::{Listener, Network, Ready, Stream};
use sequencer_storage::SplitMix64;

use crate::node::ADDRESS;

/// Largest number of unread bytes in one direction of a connection.
const BUFFER_BYTES: usize = 1 << 20;
/// Number of the node among the owners of connections; clients have higher ones.
pub(crate) const NODE: u64 = 0;

/// One end of a connection.
#[derive(Default)]
struct End {
    owner: u64,
    token: Option<usize>,
    unread: VecDeque<u8>,
    /// The other end is closed, or the connection was cut.
    is_finished: bool,
    /// The owner's next poll reports this end.
    is_changed: bool,
}

/// State of the network, and the clock of all its hosts.
#[derive(Default)]
pub(crate) struct Wires {
    /// Time since the network was created, in ns.
    pub(crate) now_ns: u64,
    /// Grows whenever a connection begins or ends, and whenever bytes are written or read.
    pub(crate) traffic: u64,
    pub(crate) is_listening: bool,
    /// Ends of the node that it has not accepted yet.
    pub(crate) waiting: VecDeque<u64>,
    /// The numbers of the two ends of a connection differ in their lowest bit.
    ends: BTreeMap<u64, End>,
    connections: u64,
}

impl Wires {
    /// Cuts all connections. Unread bytes are lost.
    pub(crate) fn cut(&mut self) {
        for end in self.ends.values_mut() {
            end.unread.clear();
            (end.is_finished, end.is_changed) = (true, true);
        }
        self.traffic += 1;
    }

    /// Returns the ends of an owner that have changed since the last call.
    pub(crate) fn take_ready(&mut self, owner: u64) -> Vec<Ready> {
        let changed = self.ends.values_mut().filter(|end| end.owner == owner && end.is_changed);
        let ready = changed.filter_map(|end| {
            let (token, is_finished) = (end.token?, end.is_finished);
            end.is_changed = false;
            let is_readable = is_finished || !end.unread.is_empty();
            Some(Ready { token, is_readable, is_writable: true, is_finished })
        });
        ready.collect()
    }

    fn end(&mut self, number: u64) -> &mut End {
        self.ends.get_mut(&number).expect("an end exists as long as its stream")
    }

    /// Notes a change that concerns the other end of a connection, and returns that end unless it is closed.
    fn wake_other(&mut self, number: u64) -> Option<&mut End> {
        self.traffic += 1;
        let other = self.ends.get_mut(&(number ^ 1))?;
        other.is_changed = true;
        Some(other)
    }
}

/// The network, as shared by the node and its clients.
#[derive(Clone, Default)]
pub(crate) struct Shared(Arc<Mutex<Wires>>);

impl Shared {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Wires> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Network, clock and randomness of one client, or of the node.
pub struct MemorySystem {
    wires: Shared,
    owner: u64,
    random: SplitMix64,
}

impl MemorySystem {
    pub(crate) fn new(wires: Shared, owner: u64, seed: u64) -> Self {
        Self { wires, owner, random: SplitMix64::new(seed) }
    }

    /// Returns a resolver that knows no names, and starts no thread.
    pub fn names() -> Names {
        Names::with_resolver(|| {}, |_| Err(io::Error::other("a network in memory has no host names")))
    }
}

impl Network for MemorySystem {
    type Stream = MemoryStream;

    fn connect(&mut self, to: SocketAddr) -> io::Result<MemoryStream> {
        let mut wires = self.wires.lock();
        if !wires.is_listening || self.owner == NODE || ADDRESS.parse::<SocketAddr>() != Ok(to) {
            return Err(ErrorKind::ConnectionRefused.into());
        }
        let number = 2 * wires.connections;
        wires.connections += 1;
        wires.traffic += 1;
        for (number, owner) in [(number, self.owner), (number + 1, NODE)] {
            wires.ends.insert(number, End { owner, is_changed: true, ..End::default() });
        }
        wires.waiting.push_back(number + 1);
        Ok(MemoryStream { wires: self.wires.clone(), number })
    }

    fn watch(&mut self, stream: &mut MemoryStream, token: usize) -> io::Result<()> {
        self.wires.lock().end(stream.number).token = Some(token);
        Ok(())
    }

    fn unwatch(&mut self, stream: &mut MemoryStream) {
        self.wires.lock().end(stream.number).token = None;
    }
}

impl Listener for MemorySystem {
    fn accept(&mut self) -> io::Result<MemoryStream> {
        let number = self.wires.lock().waiting.pop_front().ok_or(ErrorKind::WouldBlock)?;
        Ok(MemoryStream { wires: self.wires.clone(), number })
    }
}

impl System for MemorySystem {
    type Network = Self;

    fn network(&mut self) -> &mut Self {
        self
    }

    /// Never waits: nothing else can happen meanwhile. The caller lets time pass between two polls.
    fn wait(&mut self, _: Option<Duration>, on_ready: &mut dyn FnMut(Ready)) -> io::Result<()> {
        let ready = self.wires.lock().take_ready(self.owner);
        ready.into_iter().for_each(on_ready);
        Ok(())
    }

    fn now_ns(&self) -> u64 {
        self.wires.lock().now_ns
    }

    fn fill_random(&mut self, into: &mut [u8]) -> io::Result<()> {
        into.fill_with(|| self.random.next_u64() as u8);
        Ok(())
    }
}

/// One end of a connection. Dropping it closes the connection.
pub struct MemoryStream {
    wires: Shared,
    number: u64,
}

impl Read for MemoryStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut wires = self.wires.lock();
        let end = wires.end(self.number);
        if end.unread.is_empty() {
            return if end.is_finished { Ok(0) } else { Err(ErrorKind::WouldBlock.into()) };
        }
        // Readers conclude from a short read that nothing is left, so one read has to see all bytes.
        end.unread.make_contiguous();
        let bytes = end.unread.read(into)?;
        wires.wake_other(self.number);
        Ok(bytes)
    }
}

impl Write for MemoryStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut wires = self.wires.lock();
        if wires.end(self.number).is_finished {
            return Err(ErrorKind::BrokenPipe.into());
        }
        let unread = &mut wires.end(self.number ^ 1).unread;
        let before = unread.len();
        if before == BUFFER_BYTES {
            return Err(ErrorKind::WouldBlock.into());
        }
        for slice in slices {
            let room = BUFFER_BYTES - unread.len();
            unread.extend(&slice[..slice.len().min(room)]);
        }
        let written = unread.len() - before;
        if written > 0 {
            wires.wake_other(self.number);
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Stream for MemoryStream {
    fn take_error(&self) -> io::Result<Option<io::Error>> {
        Ok(None)
    }

    fn is_connected(&self) -> io::Result<bool> {
        Ok(true)
    }
}

impl Drop for MemoryStream {
    fn drop(&mut self) {
        let mut wires = self.wires.lock();
        wires.ends.remove(&self.number);
        if let Some(other) = wires.wake_other(self.number) {
            other.is_finished = true;
        }
    }
}
