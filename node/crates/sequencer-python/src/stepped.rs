//! `SteppedNode`: a node in memory, which works only when a test runs it.

use std::sync::{Mutex, MutexGuard};

use pyo3::prelude::*;
use sequencer_client::Settings;
use sequencer_stepped::{ADDRESS, MemoryNode, MemorySystem};
use sequencer_wire::Position;

use crate::client::{Client, settings};
use crate::error::Error;
use crate::node::seconds;
use crate::system::Either;

/// The only voter of a cluster, with its disk, network and clock in memory. It works only inside its methods, and starts no threads.
#[pyclass(frozen, module = "sequencer._native")]
pub(crate) struct SteppedNode(Mutex<MemoryNode>);

#[pymethods]
impl SteppedNode {
    #[classattr]
    const ADDRESS: &'static str = ADDRESS;

    #[new]
    fn new(config: &[u8], seed: u64) -> Result<Self, Error> {
        Ok(Self(Mutex::new(MemoryNode::new(config, seed)?)))
    }

    fn start(&self) -> Result<(), Error> {
        Ok(self.node().start()?)
    }

    fn put_disk(&self, config: &[u8], files: Vec<(String, Vec<u8>)>) -> Result<(), Error> {
        Ok(self.node().put_disk(config, &files)?)
    }

    fn kill(&self) {
        self.node().kill();
    }

    fn cut_connections(&self) {
        self.node().cut_connections();
    }

    fn set_free_bytes(&self, free_bytes: Option<u64>) {
        self.node().set_free_bytes(free_bytes);
    }

    #[pyo3(signature = (cluster, addresses, *, identity = "", secret = None, role = "client"))]
    fn connect(
        &self,
        cluster: &str,
        addresses: Vec<String>,
        identity: &str,
        secret: Option<Vec<u8>>,
        role: &str,
    ) -> Result<Client, Error> {
        let settings =
            Settings { tls: None, tunnel: None, ..settings(cluster, addresses, identity, secret, role)? };
        let system = Either::Memory(self.node().client_system());
        Ok(sequencer_client::Client::with_system(settings, system, MemorySystem::names())?.into())
    }

    #[getter]
    fn monotonic_ns(&self) -> u64 {
        self.node().now().monotonic_ns
    }

    #[getter]
    fn wall_ns(&self) -> u64 {
        self.node().now().wall_ns
    }

    #[getter]
    fn traffic(&self) -> u64 {
        self.node().traffic()
    }

    #[getter]
    fn due_ns(&self) -> Option<u64> {
        self.node().due_ns()
    }

    #[getter]
    fn first_committed(&self) -> (u64, u64) {
        self.node().first_committed()
    }

    fn jump(&self, span_ns: u64) {
        self.node().jump(span_ns);
    }

    fn run(&self, span_ns: u64) -> Result<(), Error> {
        Ok(self.node().run(span_ns)?)
    }

    fn status(&self) -> Result<Vec<u8>, Error> {
        Ok(self.node().status()?)
    }

    fn command(&self, command: &[u8], timeout_s: f64) -> Result<Vec<u8>, Error> {
        Ok(self.node().command(command, seconds(timeout_s)?)?)
    }

    fn committed(&self, start: u64) -> Vec<u8> {
        self.node().committed(Position(start))
    }

    fn file_names(&self) -> Result<Vec<String>, Error> {
        Ok(self.node().file_names()?)
    }

    fn file(&self, name: &str) -> Option<Vec<u8>> {
        self.node().file(name)
    }
}

impl SteppedNode {
    fn node(&self) -> MutexGuard<'_, MemoryNode> {
        self.0.lock().expect("the node has panicked in an earlier call, which is a bug")
    }
}
