//! Real nodes on loopback in this process, each with its own threads, sockets and directory.

#![allow(dead_code, reason = "each suite uses a part")]

use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use sequencer_client::{Client, Event, Role, Settings};
use sequencer_protocol::{Hello, Initiator};
use sequencer_runtime::node::Node;
use sequencer_wire::{ClusterId, ClusterVersion, NodeId};
use serde_json::{Value, json};
use tempfile::TempDir;

pub(crate) const CLUSTER: ClusterId = ClusterId([0xc1; 16]);
/// Timeout of every wait in these tests.
pub(crate) const LIMIT: Duration = Duration::from_secs(30);
const SECRET: &[u8] = b"the secret of the client, 32 bytes and more";

/// Cluster whose members can be stopped and restarted.
pub(crate) struct Cluster {
    directory: TempDir,
    hosts: Vec<String>,
    ports: Vec<u16>,
    nodes: Vec<Option<Node>>,
    /// Deviations from the default limits, by index of the member.
    limits: fn(usize) -> Value,
}

impl Cluster {
    /// Starts a cluster with this many voters. Clients have to authenticate.
    pub(crate) fn start(voters: usize) -> Self {
        Self::start_on(&vec!["127.0.0.1"; voters])
    }

    /// Same as `start`, with some `limits` in the members' configurations replaced.
    pub(crate) fn with_limits(voters: usize, limits: fn(usize) -> Value) -> Self {
        Self::make(&vec!["127.0.0.1"; voters], limits)
    }

    /// Starts one voter on each of these hosts, which are names or addresses of this host.
    pub(crate) fn start_on(hosts: &[&str]) -> Self {
        Self::make(hosts, |_| json!({}))
    }

    fn make(hosts: &[&str], limits: fn(usize) -> Value) -> Self {
        let voters = hosts.len();
        let hosts = hosts.iter().map(|host| (*host).to_owned()).collect();
        let directory = tempfile::tempdir().expect("a directory");
        for (name, secret) in [("client", SECRET), ("peer", &[7; 32])] {
            std::fs::write(directory.path().join(name), secret).expect("a file");
        }
        // Keep all ports bound until the last one is chosen, so that they differ.
        let held: Vec<_> = (0..voters).map(|_| TcpListener::bind("127.0.0.1:0").expect("a port")).collect();
        let ports = held.iter().map(|held| held.local_addr().expect("an address").port()).collect();
        drop(held);
        let nodes = (0..voters).map(|_| None).collect();
        let mut cluster = Self { directory, hosts, ports, nodes, limits };
        for index in 0..voters {
            Node::init(&cluster.config(index)).expect("a new directory");
            cluster.start_node(index);
        }
        cluster
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.hosts.iter().zip(&self.ports).map(|(host, port)| format!("{host}:{port}")).collect()
    }

    /// Opens a raw connection to a member and sends the hello.
    pub(crate) fn connect(&self, index: usize) -> (TcpStream, Initiator) {
        let mut stream = TcpStream::connect(&self.addresses()[index]).expect("it listens");
        let hello = Hello {
            role: Role::Client,
            supported: ClusterVersion::NEWEST,
            cluster: CLUSTER,
            node: NodeId(0),
            data: [0; 16],
            nonce: [3; 32],
            identity: "client".to_owned(),
            address: String::new(),
        };
        let mut bytes = Vec::new();
        let initiator = Initiator::new(&hello, None, Some(SECRET.to_vec()), &mut bytes);
        stream.write_all(&bytes).expect("it takes a hello");
        (stream, initiator)
    }

    /// Status of a member; `None` if it does not run or does not reply in time.
    pub(crate) fn status(&self, index: usize) -> Option<Value> {
        let json = self.nodes[index].as_ref()?.status(Duration::from_secs(1)).ok()?;
        Some(serde_json::from_slice(&json).expect("JSON"))
    }

    /// Index of the member that leads and admits.
    pub(crate) fn leader(&self) -> Option<usize> {
        (0..self.nodes.len()).find(|index| self.status(*index).is_some_and(|status| status["admits"] == true))
    }

    pub(crate) fn settings(&self) -> Settings {
        Settings {
            identity: "client".to_owned(),
            secret: Some(SECRET.to_vec()),
            ..Settings::new(CLUSTER, self.addresses())
        }
    }

    /// Settings of a client with the operator role.
    pub(crate) fn operator(&self) -> Settings {
        Settings { identity: "operator".to_owned(), role: Role::Operator, ..self.settings() }
    }

    /// Sends a command of the admin endpoint to a member, and returns the reply.
    pub(crate) fn command(&self, index: usize, command: &Value) -> Value {
        let node = self.nodes[index].as_ref().expect("it runs");
        let json = node.command(command.to_string().as_bytes(), LIMIT).expect("it answers");
        serde_json::from_slice(&json).expect("JSON")
    }

    /// File with the counters of a member.
    pub(crate) fn counters(&self, index: usize) -> File {
        let path = self.directory.path().join(format!("node-{index}")).join("counters");
        File::open(path).expect("the node has made it")
    }

    pub(crate) fn start_node(&mut self, index: usize) {
        self.nodes[index] = Some(Node::start(&self.config(index)).expect("it starts"));
    }

    /// Stops a member. Without `hand_over` it just closes its connections.
    pub(crate) fn stop_node(&mut self, index: usize, hand_over: bool) {
        let node = self.nodes[index].take().expect("it runs");
        node.stop(hand_over);
        assert_eq!(node.wait(LIMIT).as_deref(), Some(""));
    }

    fn config(&self, index: usize) -> Vec<u8> {
        let uuid = |index: usize| format!("{:032x}", 0xda7a_0000 + index);
        let voters = 0..self.ports.len();
        let addresses = self.addresses();
        let address = |index: usize| &addresses[index];
        let path = |name: &str| -> String { at(self.directory.path(), name) };
        let mut limits = json!({
            "sessions": 100, "connections": 100, "segment_bytes": 16 << 20, "reserve_bytes": 1 << 20,
            "snapshot_every_bytes": 64 << 20, "retain_bytes": 0, "buffer_bytes": 16 << 20,
            "uncommitted_bytes": 4 << 20, "inflight_bytes": 4 << 20, "payload_bytes": 1_000_000,
        });
        for (name, value) in (self.limits)(index).as_object().expect("limits are an object") {
            limits[name] = value.clone();
        }
        let config = json!({
            "cluster": "c1".repeat(16), "node": index + 1, "data": uuid(index),
            "directory": path(&format!("node-{index}")), "listen": address(index), "advertise": "",
            "durability": "memory", "idle": "wait", "insecure": false,
            "founders": voters.clone().map(|index| json!({"id": index + 1, "data": uuid(index)})).collect::<Vec<_>>(),
            "peers": voters.map(|index| json!({"id": index + 1, "address": address(index)})).collect::<Vec<_>>(),
            "credentials": [
                {"name": "client", "secret_file": path("client"), "class": 1, "role": "client"},
                {"name": "operator", "secret_file": path("client"), "class": 1, "role": "operator"},
                {"name": "peer", "secret_file": path("peer"), "class": 0, "role": "peer"},
            ],
            "limits": limits,
            "timing": {"election_timeout_ms": 300, "heartbeat_ms": 50},
        });
        config.to_string().into_bytes()
    }
}

fn at(directory: &Path, name: &str) -> String {
    directory.join(name).to_str().expect("a readable path").to_owned()
}

/// Value of one counter of a node; the layout is documented in the node's code.
pub(crate) fn counter(file: &File, name: &str) -> u64 {
    let mut bytes = vec![0; 16 << 10];
    let length = file.read_at(&mut bytes, 0).expect("it is mapped, and readable");
    let count = u32::from_le_bytes(bytes[12..16].try_into().expect("4 bytes")) as usize;
    let names = bytes[64..length].as_chunks::<48>().0.iter().take(count);
    let index = names
        .map(|field| field.split(|byte| *byte == 0).next().expect("a name"))
        .position(|found| found == name.as_bytes())
        .expect("the node has such a counter");
    let at = 64 + count * 48 + index * 8;
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}

/// Completes a handshake; reads nothing after it.
pub(crate) fn greet(stream: &mut TcpStream, initiator: &mut Initiator) {
    stream.set_read_timeout(Some(LIMIT)).expect("a timeout");
    loop {
        let mut message = vec![0; 4];
        stream.read_exact(&mut message).expect("the node answers");
        message.resize(u32::from_le_bytes(message[..].try_into().expect("4 bytes")) as usize, 0);
        stream.read_exact(&mut message[4..]).expect("the rest");
        let mut answer = Vec::new();
        let welcomed = initiator.receive(&message, &mut answer).expect("the secret is right");
        stream.write_all(&answer).expect("it takes the answer");
        if welcomed.is_some() {
            return;
        }
    }
}

/// Waits until the condition returns a value, and returns the value.
pub(crate) fn wait_until<T>(what: &str, limit: Duration, mut condition: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(start.elapsed() < limit, "no {what} within {limit:?}");
        std::thread::park_timeout(Duration::from_millis(10));
    }
}

/// Polls the client until the condition holds.
pub(crate) fn poll_until(
    client: &mut Client,
    on_event: &mut dyn FnMut(Event<'_>),
    mut is_done: impl FnMut(&Client) -> bool,
) {
    let start = Instant::now();
    while !is_done(client) {
        assert!(start.elapsed() < LIMIT, "it takes too long");
        client.poll(Some(Duration::from_millis(100)), on_event).expect("the poll works");
    }
}
