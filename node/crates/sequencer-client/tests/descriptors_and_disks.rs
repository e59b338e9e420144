//! Real nodes that run out of file descriptors or disk space. Also a log of many segments.
//!
//! Real: nodes, client, files, limits. Nodes with few descriptors run in processes of their own. Small disks are mounted in separate mount namespaces, which
//! requires root. Without root those tests print a message and pass; where `CI` is `true`, they fail.

#[path = "kit/skipped.rs"]
mod skipped;

use std::cell::Cell;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use sequencer_client::{Client, ClientError, Event, Record, SessionSettings, Settings, SubscribeAt};
use sequencer_runtime::node::Node;
use sequencer_wire::{ClusterId, FrameKind, Frames, Position};
use serde_json::{Value, json};
use tempfile::TempDir;

const CLUSTER: ClusterId = ClusterId([0xc1; 16]);
/// Timeout of every wait in these tests.
const LIMIT: Duration = Duration::from_secs(120);
const SEGMENT_BYTES: u64 = 128 << 10;
const RECORD_BYTES: usize = 4000;

/// Members of a cluster: their ports, and their data directories.
struct Members {
    ports: Vec<u16>,
    directories: Vec<PathBuf>,
    limits: Value,
}

impl Members {
    fn new(directories: Vec<PathBuf>, limits: Value) -> Self {
        // Keep all ports bound until the last one is chosen, so that they differ.
        let held: Vec<_> =
            directories.iter().map(|_| TcpListener::bind("127.0.0.1:0").expect("a port")).collect();
        let ports = held.iter().map(|held| held.local_addr().expect("an address").port()).collect();
        Self { ports, directories, limits }
    }

    fn config(&self, index: usize) -> Vec<u8> {
        let uuid = |index: usize| format!("{:032x}", 0xda7a_0000 + index);
        let address = |index: usize| format!("127.0.0.1:{}", self.ports[index]);
        let mut limits = json!({
            "sessions": 10, "connections": 10, "segment_bytes": SEGMENT_BYTES, "reserve_bytes": 0,
            "snapshot_every_bytes": 1 << 20, "retain_bytes": 0, "buffer_bytes": 8 << 20,
            "uncommitted_bytes": 1 << 20, "inflight_bytes": 1 << 20, "payload_bytes": RECORD_BYTES,
        });
        for (name, value) in self.limits.as_object().expect("an object") {
            limits[name] = value.clone();
        }
        let all = 0..self.ports.len();
        json!({
            "cluster": "c1".repeat(16), "node": index + 1, "data": uuid(index),
            "directory": self.directories[index], "listen": address(index), "advertise": "",
            "durability": "memory", "idle": "wait", "insecure": true,
            "founders": all.clone().map(|index| json!({"id": index + 1, "data": uuid(index)})).collect::<Vec<_>>(),
            "peers": all.map(|index| json!({"id": index + 1, "address": address(index)})).collect::<Vec<_>>(),
            "credentials": [], "limits": limits,
            "timing": {"election_timeout_ms": 1000, "heartbeat_ms": 100},
        })
        .to_string()
        .into_bytes()
    }

    fn client(&self) -> Client {
        let addresses = self.ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        Client::new(Settings::new(CLUSTER, addresses)).expect("the settings are sound")
    }
}

fn one(directory: &TempDir, limits: Value) -> Members {
    Members::new(vec![directory.path().join("node")], limits)
}

fn segments(node: &Path) -> usize {
    let files = std::fs::read_dir(node.join("log")).expect("the log's directory");
    files
        .filter(|file| {
            file.as_ref().is_ok_and(|file| file.file_name().to_string_lossy().ends_with(".segment"))
        })
        .count()
}

fn status(node: &Node) -> Value {
    let start = Instant::now();
    loop {
        match node.status(Duration::from_secs(1)) {
            Ok(json) => return serde_json::from_slice(&json).expect("it is JSON"),
            Err(error) => assert!(start.elapsed() < LIMIT, "it does not say how it stands: {error}"),
        }
    }
}

fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed() < LIMIT, "it takes too long until {what}");
        std::thread::park_timeout(Duration::from_millis(20));
    }
}

/// A client that publishes records and counts the acknowledged ones.
struct Publisher {
    client: Client,
    acknowledged: u64,
}

impl Publisher {
    fn new(members: &Members) -> Self {
        let mut client = members.client();
        client
            .open_session(SessionSettings { timeout: Duration::from_secs(60), ..SessionSettings::new("s") })
            .expect("the settings are sound");
        Self { client, acknowledged: 0 }
    }

    /// Publishes at full speed until the condition holds.
    fn publish_until(&mut self, what: &str, mut is_done: impl FnMut(u64) -> bool) {
        let payload = vec![7; RECORD_BYTES];
        let record = Record { schema_id: 0, schema_version: 0, cause: Position(0), payload: &payload };
        let start = Instant::now();
        while !is_done(self.acknowledged) {
            assert!(start.elapsed() < LIMIT, "{} acknowledged; too long until {what}", self.acknowledged);
            loop {
                match self.client.publish(&record) {
                    Ok(_) => {}
                    Err(ClientError::WindowFull { .. }) => break,
                    Err(error) => panic!("{error}"),
                }
            }
            self.poll();
        }
    }

    fn settle(&mut self) {
        let start = Instant::now();
        while self.client.unacknowledged() > 0 {
            assert!(start.elapsed() < LIMIT, "{} acknowledged, the rest is not", self.acknowledged);
            self.poll();
        }
    }

    fn poll(&mut self) {
        let count = Cell::new(0);
        let note = &mut |event: Event<'_>| {
            if let Event::Admitted { positions, .. } = event {
                count.set(count.get() + positions.len() as u64);
            }
        };
        self.client.poll(Some(Duration::from_millis(50)), note).expect("the poll works");
        self.acknowledged += count.get();
    }
}

/// Number of messages in the whole log, as read by a subscription from its start.
fn count_messages(members: &Members, wanted: u64) -> u64 {
    let mut client = members.client();
    client.subscribe(Some(Position(0)), SubscribeAt::Any, true);
    let (count, start) = (Cell::new(0), Instant::now());
    while count.get() < wanted && start.elapsed() < LIMIT {
        let note = &mut |event: Event<'_>| {
            if let Event::Frames { from, previous, frames, .. } = event {
                let frames = Frames::new(frames, from, previous).map(|frame| frame.expect("it was verified"));
                let messages = frames.filter(|frame| frame.fields.kind == FrameKind::Message).count();
                count.set(count.get() + messages as u64);
            }
        };
        client.poll(Some(Duration::from_millis(50)), note).expect("the poll works");
    }
    count.get()
}

/// Runs one node in a process of its own until the process is killed. Other tests of this file start it.
#[test]
#[ignore = "a node for the other tests"]
fn serve() {
    let config =
        std::fs::read(std::env::var("NODE_CONFIG").expect("a configuration")).expect("it can be read");
    Node::init(&config).expect("the directory is new, or this node's");
    let node = Node::start(&config).expect("it starts");
    let why = loop {
        if let Some(why) = node.wait(Duration::from_secs(1)) {
            break why;
        }
    };
    panic!("it ended: {why}");
}

/// A child process; killed at the end of the test.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended by itself.
        let _ended = self.0.kill();
        let _waited = self.0.wait();
    }
}

fn this_test(name: &str) -> Vec<String> {
    let me = std::env::current_exe().expect("this program");
    let words = [me.to_str().expect("a readable path"), name, "--exact", "--ignored", "--nocapture"];
    words.map(str::to_owned).to_vec()
}

/// Starts a node with a limit of open files.
fn serve_with(members: &Members, index: usize, descriptors: usize) -> Process {
    let config = members.directories[index].with_extension("json");
    std::fs::write(&config, members.config(index)).expect("a file");
    // `ulimit -n` sets both limits, because a node raises the soft limit up to the hard one.
    let limited = format!("ulimit -n {descriptors}; exec \"$@\"");
    let process = Command::new("sh")
        .args(["-c", &limited, "sh"])
        .args(this_test("serve"))
        .env("NODE_CONFIG", &config)
        .stdout(Stdio::null())
        .spawn()
        .expect("a shell");
    Process(process)
}

#[test]
fn a_log_with_more_segments_than_descriptors_is_written_read_and_opened_again() {
    let directory = tempfile::tempdir().expect("a directory");
    let members = one(&directory, json!({}));
    let (descriptors, node) = (64, members.directories[0].clone());
    let mut process = serve_with(&members, 0, descriptors);
    let mut publisher = Publisher::new(&members);
    publisher.publish_until("there are many segments", |count| {
        count > 0 && count % 64 < 32 && segments(&node) > 2 * descriptors
    });
    publisher.settle();
    assert!(process.0.try_wait().expect("it can be asked").is_none(), "it has ended");
    // Kill the node.
    drop(process);
    let _process = serve_with(&members, 0, descriptors);
    assert_eq!(count_messages(&members, publisher.acknowledged), publisher.acknowledged);
}

#[test]
fn a_start_reads_only_the_newest_part_of_a_long_log_and_verifies_the_rest_while_it_serves() {
    let directory = tempfile::tempdir().expect("a directory");
    let members = one(&directory, json!({}));
    Node::init(&members.config(0)).expect("a new directory");
    let node = Node::start(&members.config(0)).expect("it starts");
    let mut publisher = Publisher::new(&members);
    publisher.publish_until("there are many segments", |count| count > 12_000);
    publisher.settle();
    // The newest snapshot does not cover the frames that were written while it was taken.
    wait_until("a snapshot is saved", || {
        let positions = status(&node)["positions"].clone();
        let at = |name: &str| positions[name].as_u64().expect("a position");
        at("end") - at("snapshot") < 2 << 20
    });
    drop(node);

    let node = Node::start(&members.config(0)).expect("it starts again");
    let (bytes, segments) = (node.report.scanned_bytes, node.report.segments);
    assert!(segments > 300 && bytes < 4 << 20, "{bytes} bytes of {segments} segments were read at the start");
    // The node verifies 48 MB at 25 MB a second.
    wait_until("all of it is verified", || status(&node)["unverified"].is_null());
    assert_eq!(count_messages(&members, publisher.acknowledged), publisher.acknowledged);
}

/// Runs a test of this file in a mount namespace of its own; returns false where the system does not allow that.
fn in_mount_namespace(name: &str) -> bool {
    let can = Command::new("unshare").args(["-m", "true"]).stderr(Stdio::null()).status();
    if !can.is_ok_and(|status| status.success()) {
        assert!(std::env::var("CI").as_deref() != Ok("true"), "`unshare -m` does not work; run this as root");
        skipped::report("it mounts a small disk, which takes root and `unshare`");
        return false;
    }
    let status = Command::new("unshare").arg("-m").args(this_test(name)).status().expect("unshare");
    assert!(status.success(), "{name} failed in its namespace");
    true
}

/// Mounts a disk of this size that only this process sees.
fn mount_small_disk(at: &Path, mib: u64) {
    std::fs::create_dir_all(at).expect("a directory");
    let run = |words: &[&str]| {
        let status = Command::new("mount").args(words).status().expect("mount");
        assert!(status.success(), "mount {words:?}");
    };
    run(&["--make-rprivate", "/"]);
    run(&["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs", at.to_str().expect("a readable path")]);
}

/// Fills the disk with one file; removing the file frees the space.
fn fill(directory: &Path) -> PathBuf {
    let file = directory.join("of-somebody-else");
    // The write fails when the disk is full, and keeps the part that was written.
    let full = std::fs::write(&file, vec![1; 256 << 20]).expect_err("the disk is smaller");
    assert_eq!(full.kind(), std::io::ErrorKind::StorageFull);
    file
}

#[test]
fn a_full_disk_is_waited_out() {
    in_mount_namespace("inside_a_full_disk");
}

#[test]
#[ignore = "run by a_full_disk_is_waited_out"]
fn inside_a_full_disk() {
    let directory = tempfile::tempdir().expect("a directory");
    mount_small_disk(directory.path(), 24);
    let members = one(&directory, json!({}));
    Node::init(&members.config(0)).expect("a new directory");
    let node = Node::start(&members.config(0)).expect("it starts");
    let mut publisher = Publisher::new(&members);
    publisher.publish_until("something is there", |count| count > 500);
    let others = fill(directory.path());
    let is_full = |node: &Node| status(node)["disk"]["is_full"] == true;
    publisher.publish_until("the disk is found full", |_| is_full(&node));
    assert_eq!(node.wait(Duration::ZERO), None);
    // Restart the node while nothing can be written.
    node.stop(false);
    assert_eq!(node.wait(LIMIT).as_deref(), Some(""));
    drop(node);
    std::fs::remove_file(&others).expect("it is there");
    let others = fill(directory.path());
    let node = Node::start(&members.config(0)).expect("it starts on a full disk");
    assert_eq!(node.report.damage, None);
    wait_until("it leads", || status(&node)["role"] == "leader");

    std::fs::remove_file(others).expect("it is there");
    wait_until("it has room", || !is_full(&node));
    let before = publisher.acknowledged;
    publisher.publish_until("it goes on", |count| count > before + 500);
    publisher.settle();
    assert_eq!(count_messages(&members, publisher.acknowledged), publisher.acknowledged);
}

#[test]
fn a_follower_with_a_full_disk_catches_up_when_it_has_room() {
    in_mount_namespace("inside_a_cluster_with_a_small_disk");
}

#[test]
#[ignore = "run by a_follower_with_a_full_disk_catches_up_when_it_has_room"]
fn inside_a_cluster_with_a_small_disk() {
    let directory = tempfile::tempdir().expect("a directory");
    let directories: Vec<PathBuf> =
        (0..3).map(|index| directory.path().join(format!("node-{index}"))).collect();
    mount_small_disk(&directories[0], 16);
    let members = Members::new(directories, json!({}));
    let start = |index: usize| Node::start(&members.config(index)).expect("it starts");
    for index in 0..3 {
        Node::init(&members.config(index)).expect("a new directory");
    }
    // The other two members elect a leader before this one starts.
    let others = [start(1), start(2)];
    let leads = |node: &Node| status(node)["admits"] == true;
    wait_until("somebody leads", || others.iter().any(leads));
    let small = start(0);
    let mut publisher = Publisher::new(&members);
    // More records than the small disk holds.
    publisher.publish_until("the small disk is full", |count| {
        count > 6000 && status(&small)["disk"]["is_full"] == true
    });
    publisher.settle();
    assert!(others.iter().any(leads) && small.wait(Duration::ZERO).is_none());

    let path = members.directories[0].to_str().expect("a readable path").to_owned();
    let grown = Command::new("mount").args(["-o", "remount,size=200m", &path]).status().expect("mount");
    assert!(grown.success());
    wait_until("it has everything", || {
        let end = |node: &Node| status(node)["positions"]["durable"].as_u64().expect("a position");
        end(&small) >= others.iter().map(end).max().expect("there are two")
    });
    let status = status(&small);
    assert_eq!((&status["disk"]["is_full"], &status["claim"]), (&json!(false), &Value::Null));
}
