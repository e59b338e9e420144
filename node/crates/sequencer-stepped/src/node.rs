//! The node, its disk and the clock.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use sequencer_core::Now;
use sequencer_runtime::ReplicaError;
use sequencer_runtime::node::{LISTENER, NodeError, SteppedNode, Surroundings};
use sequencer_sockets::{Listener, Ready};
use sequencer_storage::{Disk, SimDisk, SplitMix64, StorageError};
use sequencer_wire::Position;

use crate::history::History;
use crate::network::{MemorySystem, NODE, Shared};

/// The only address of the network. It is reserved for documentation (RFC 5737), so no real host has it.
pub const ADDRESS: &str = "192.0.2.1:7400";
/// Start of the node's monotonic clock: above 0, as on a real node.
const MONOTONIC_START_NS: u64 = 1_000_000_000;
/// Start of the wall clock, in June 2025.
const WALL_START_NS: u64 = 1_750_000_000_000_000_000;

type Node = SteppedNode<MemorySystem, SimDisk>;

/// The only voter of a cluster. The same seed and the same calls give the same log.
pub struct MemoryNode {
    config: Vec<u8>,
    disk: SimDisk,
    /// `None` while the process is not running.
    node: Option<Node>,
    wires: Shared,
    history: Arc<Mutex<History>>,
    random: SplitMix64,
    clients: u64,
}

// SAFETY: only `SimDisk` and its file handles are not `Send`, because they contain `Rc`. All their clones are in `disk` and `node`, and no method hands one
// out, so they move to another thread together.
unsafe impl Send for MemoryNode {}

impl MemoryNode {
    /// Formats a disk for the configured node, which is not running yet. The configuration equals that of a node's process.
    ///
    /// # Errors
    /// [`NodeError::Config`].
    pub fn new(config: &[u8], seed: u64) -> Result<Self, NodeError> {
        let mut random = SplitMix64::new(seed);
        let mut disk = SimDisk::new(random.next_u64());
        disk.set_auto_sync(true);
        Node::format(config, &mut disk)?;
        let (wires, history) = Default::default();
        Ok(Self { config: config.to_vec(), disk, node: None, wires, history, random, clients: NODE })
    }

    /// Kills the process, and gives the node another configuration and a disk with these files, such as a restored log or an image of its own disk. Its
    /// address and its clients stay.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn put_disk(&mut self, config: &[u8], files: &[(String, Vec<u8>)]) -> Result<(), NodeError> {
        self.kill();
        let mut disk = SimDisk::new(self.random.next_u64());
        disk.set_auto_sync(true);
        let written = files.iter().try_for_each(|(name, bytes)| {
            let file = disk.create(name, bytes.len() as u64)?;
            disk.write_at(&file, 0, bytes)?;
            disk.sync(&file)
        });
        written
            .and_then(|()| disk.sync_dir())
            .map_err(|error| ReplicaError::from(StorageError::from(error)))?;
        (self.config, self.disk, self.history) = (config.to_vec(), disk, Arc::default());
        Ok(())
    }

    /// Starts the process, after killing a running one.
    ///
    /// # Errors
    /// [`NodeError`]: the node is not running.
    pub fn start(&mut self) -> Result<(), NodeError> {
        self.kill();
        let history = Arc::clone(&self.history);
        let around = Surroundings {
            disk: self.disk.clone(),
            network: MemorySystem::new(self.wires.clone(), NODE, 0),
            names: MemorySystem::names(),
            read_log: Box::new(move |from, to, previous, limit_bytes, into| {
                lock(&history).read(from, to, previous, limit_bytes, into)
            }),
            seed: self.random.next_u64(),
        };
        self.node = Some(Node::start(&self.config, around, self.now())?);
        self.wires.lock().is_listening = true;
        Ok(())
    }

    /// Kills the process, as `kill -9` does.
    pub fn kill(&mut self) {
        self.node = None;
        self.disk.crash_process();
        self.wires.lock().is_listening = false;
        // Close the connections that were never accepted.
        let mut listener = MemorySystem::new(self.wires.clone(), NODE, 0);
        while listener.accept().is_ok() {}
    }

    /// Cuts all connections. Bytes that were not read yet are lost.
    pub fn cut_connections(&mut self) {
        self.wires.lock().cut();
    }

    /// Limits the free space of the disk; `None` removes the limit.
    pub fn set_free_bytes(&mut self, bytes: Option<u64>) {
        self.disk.set_free_bytes(bytes);
    }

    /// Returns the system for a new client.
    pub fn client_system(&mut self) -> MemorySystem {
        self.clients += 1;
        MemorySystem::new(self.wires.clone(), self.clients, self.random.next_u64())
    }

    /// Clocks of the node.
    pub fn now(&self) -> Now {
        let now_ns = self.wires.lock().now_ns;
        Now { monotonic_ns: MONOTONIC_START_NS + now_ns, wall_ns: WALL_START_NS + now_ns }
    }

    /// A number that grows whenever something happens on the network.
    pub fn traffic(&self) -> u64 {
        self.wires.lock().traffic
    }

    /// Reading of the monotonic clock at which the node has to run, even if nothing arrives; `None` while it is not running.
    pub fn due_ns(&self) -> Option<u64> {
        self.node.as_ref().map(Node::due_ns)
    }

    /// Advances the clocks without running the node.
    pub fn jump(&mut self, span_ns: u64) {
        self.wires.lock().now_ns += span_ns;
    }

    /// Runs the node for `span_ns`, but only until it has used the network, so that clients can react at that time.
    ///
    /// # Errors
    /// [`NodeError`]: the node has failed.
    pub fn run(&mut self, span_ns: u64) -> Result<(), NodeError> {
        let (traffic, end_ns) = (self.traffic(), self.now().monotonic_ns + span_ns);
        loop {
            self.settle()?;
            let now_ns = self.now().monotonic_ns;
            if now_ns == end_ns || self.traffic() != traffic {
                return Ok(());
            }
            let due_ns = self.due_ns().unwrap_or(end_ns);
            self.jump(due_ns.clamp(now_ns + 1, end_ns) - now_ns);
        }
    }

    /// Status of the node, as JSON.
    ///
    /// # Errors
    /// `Stopped`.
    pub fn status(&self) -> Result<Vec<u8>, NodeError> {
        Ok(self.node.as_ref().ok_or(NodeError::Stopped)?.status(self.now()))
    }

    /// Executes a command; the command and its reply are JSON. No time passes, since one voter commits at once or not at all.
    ///
    /// # Errors
    /// `Command` when the command is invalid; `TimedOut`: the command may still take effect; `Stopped`.
    pub fn command(&mut self, json: &[u8], timeout: Duration) -> Result<Vec<u8>, NodeError> {
        let reply = self.node.as_ref().ok_or(NodeError::Stopped)?.command(json)?;
        self.settle()?;
        reply.try_recv().map_err(|_| NodeError::TimedOut(timeout))
    }

    /// Committed frames from a position on, including trimmed ones.
    pub fn committed(&self, from: Position) -> Vec<u8> {
        lock(&self.history).between(from, Position(u64::MAX)).to_vec()
    }

    /// Position of the first frame that [`Self::committed`] has, and the term before it. That is position 0, or the start of the log on a disk from
    /// [`Self::put_disk`] once the node has run.
    pub fn first_committed(&self) -> (u64, u64) {
        let history = lock(&self.history);
        (history.first, history.term_before)
    }

    /// Names of the files on the disk.
    ///
    /// # Errors
    /// The disk has failed.
    pub fn file_names(&mut self) -> Result<Vec<String>, NodeError> {
        Ok(self.disk.list().map_err(|error| ReplicaError::from(StorageError::from(error)))?)
    }

    /// Content of a file on the disk.
    pub fn file(&self, name: &str) -> Option<Vec<u8>> {
        self.disk.file_bytes(name)
    }

    /// Runs turns until the node has nothing left to do at this time.
    fn settle(&mut self) -> Result<(), NodeError> {
        let now = self.now();
        let Some(node) = &mut self.node else { return Ok(()) };
        // A piece of the log that one turn reads for a subscriber leaves in the next turn, so one idle turn proves nothing.
        let mut idle_turns = 0;
        while idle_turns < 2 {
            let (ready, traffic) = {
                let mut wires = self.wires.lock();
                let mut ready = wires.take_ready(NODE);
                if !wires.waiting.is_empty() {
                    ready.push(Ready { token: LISTENER, is_readable: true, ..Ready::default() });
                }
                (ready, wires.traffic)
            };
            let turn = node.turn(ready.into_iter(), now)?;
            let history = &mut *lock(&self.history);
            history.start = node.replica().core().log_start().0;
            if history.bytes.is_empty() {
                history.first = history.start;
                history.term_before = node.replica().core().terms().term_before(Position(history.first)).0;
            }
            let committed =
                node.replica_mut().read_committed(history.end(), usize::MAX, &mut history.bytes)?;
            let is_busy = turn.wants_more || committed > 0 || self.wires.lock().traffic != traffic;
            idle_turns = if is_busy { 0 } else { idle_turns + 1 };
        }
        Ok(())
    }
}

fn lock(history: &Mutex<History>) -> MutexGuard<'_, History> {
    history.lock().unwrap_or_else(PoisonError::into_inner)
}
