//! A node without threads, poll and clocks. The caller passes in the time and the readiness of the connections, and runs each turn. In this way the simulator
//! and the Python tests run the real connection handling of a node.

use std::sync::mpsc::{Receiver, Sender, channel, sync_channel};

use sequencer_core::Now;
use sequencer_names::Names;
use sequencer_sockets::{Listener, Ready};
use sequencer_storage::{Disk, Log, StorageError};

use crate::error::ReplicaError;
use crate::node::catch_up::{CatchUp, ReadLog};
use crate::node::config::NodeConfig;
use crate::node::control::{self, Command, Control};
use crate::node::egress::Egress;
use crate::node::error::NodeError;
use crate::node::hot_loop::{Hot, Parts, Turn, WAKER};
use crate::replica::Replica;

/// Environment of a stepped node.
pub struct Surroundings<N, D> {
    /// Disk that [`SteppedNode::format`] has formatted.
    pub disk: D,
    /// Connections of the node.
    pub network: N,
    /// Resolver of host names.
    pub names: Names,
    /// Reads committed frames for lagging subscribers.
    pub read_log: ReadLog,
    /// Seed of the election timeouts.
    pub seed: u64,
}

/// See the module's description.
pub struct SteppedNode<N: Listener, D: Disk> {
    hot: Hot<N, D>,
    /// The node stops when the sender is dropped.
    controls: Sender<Control>,
}

impl<N: Listener, D: Disk> SteppedNode<N, D> {
    /// Formats an empty disk as the log of the configured node.
    ///
    /// # Errors
    /// [`NodeError`].
    pub fn format(config: &[u8], disk: &mut D) -> Result<(), NodeError> {
        let config = NodeConfig::parse(config)?;
        let mut options = config.storage()?;
        options.boot_id = [0; 16];
        let formatted: Result<(), StorageError> = Log::format(disk, &options, config.data.0);
        formatted.map_err(|error| ReplicaError::from(error).into())
    }

    /// Opens the log. The configuration equals that of a node's process.
    ///
    /// # Errors
    /// [`NodeError`]: the node is not running.
    pub fn start(config: &[u8], around: Surroundings<N, D>, now: Now) -> Result<Self, NodeError> {
        let config = NodeConfig::parse(config)?;
        let mut settings = config.settings(around.seed)?;
        // The simulated host counts as not restarted.
        settings.storage.boot_id = [0; 16];
        let (replica, _) = Replica::open(around.disk, settings, now)?;
        let (controls, taken) = channel();
        let parts = Parts {
            keys: config.keys()?,
            address: config.listen.clone(),
            config,
            replica,
            network: around.network,
            names: around.names,
            egress: Egress::new(CatchUp::direct(around.read_log), None),
            controls: taken,
            counters: None,
        };
        Ok(Self { hot: Hot::new(parts, now)?, controls })
    }

    /// Processes the input, makes decisions, and sends messages.
    ///
    /// # Errors
    /// [`ReplicaError`]: the node has ended.
    pub fn turn(&mut self, ready: impl Iterator<Item = Ready>, now: Now) -> Result<Turn, ReplicaError> {
        // No thread wakes this node, so each turn looks for commands and finished reads.
        self.hot.turn(ready.chain([Ready { token: WAKER, ..Ready::default() }]), now)
    }

    /// Status of the node, as JSON.
    pub fn status(&self, now: Now) -> Vec<u8> {
        control::status(&self.hot, now)
    }

    /// Queues a command for the next turn, and returns the receiver of its reply. Both are JSON.
    ///
    /// # Errors
    /// `Command` when the command is invalid.
    pub fn command(&self, json: &[u8]) -> Result<Receiver<Vec<u8>>, NodeError> {
        let (reply, answer) = sync_channel(1);
        let command = Control::Command(Box::new(Command::parse(json)?), reply);
        self.controls.send(command).map_err(|_| NodeError::Stopped)?;
        Ok(answer)
    }

    /// Monotonic time at which the next turn is due even if no message arrives.
    pub fn due_ns(&self) -> u64 {
        self.hot.due_ns()
    }

    /// The replica of the node.
    pub fn replica(&self) -> &Replica<D> {
        &self.hot.replica
    }

    /// The replica of the node, to read its log.
    pub fn replica_mut(&mut self) -> &mut Replica<D> {
        &mut self.hot.replica
    }

    /// Largest amount of memory held for one client's connection: unread and pending replies, in bytes.
    pub fn held_bytes_max(&self) -> usize {
        self.hot.links.held_bytes_max()
    }
}
