//! Retention of the log on real nodes, and refusals that keep the cluster able to continue.
//!
//! Setup: clusters of one and three members on loopback, a client that writes, members that stop. Checked: the log is trimmed as far as a service allows and
//! no further, until the service is deleted; a disk at its reserve gets no new messages while another member is dead; no change of the voters leaves the
//! cluster without a majority.

use std::cell::RefCell;

use crate::kit::{Cluster, LIMIT, poll_until};
use sequencer_client::{Client, ClientError, Command, Event, Record, Reply, SessionSettings};
use sequencer_wire::{Body, FrameKind, Position, Service};
use serde_json::{Value, json};

const MIB: u64 = 1 << 20;
const SERVICE: u32 = 7;
const RECORD_BYTES: usize = 32_000;

fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    crate::kit::wait_until(what, LIMIT, || is_so().then_some(()));
}

fn leader(cluster: &Cluster) -> usize {
    crate::kit::wait_until("leader", LIMIT, || cluster.leader())
}

/// Publishes this many bytes, and waits until all are acknowledged or a record is refused; returns the name of the refusal.
fn publish(client: &mut Client, bytes: u64) -> Option<String> {
    let payload = vec![7; RECORD_BYTES];
    let record = Record { schema_id: 0, schema_version: 0, cause: Position(0), payload: &payload };
    let refused = RefCell::new(None);
    let mut left = bytes.div_ceil(RECORD_BYTES as u64);
    poll_until(
        client,
        &mut |event| {
            if let Event::Refused { refusal, .. } = event {
                refused.borrow_mut().get_or_insert(refusal.kind.to_owned());
            }
        },
        |_| true,
    );
    while (left > 0 || client.unacknowledged() > 0) && refused.borrow().is_none() {
        while left > 0 {
            match client.publish(&record) {
                Ok(_) => left -= 1,
                Err(ClientError::WindowFull { .. }) => break,
                Err(error) => panic!("{error}"),
            }
        }
        let before = client.unacknowledged();
        poll_until(
            client,
            &mut |event| {
                if let Event::Refused { refusal, .. } = event {
                    refused.borrow_mut().get_or_insert(refusal.kind.to_owned());
                }
            },
            |client| client.unacknowledged() < before || refused.borrow().is_some(),
        );
    }
    refused.into_inner()
}

/// Registers the service as a replica does, with a hold that is smaller than the retained log. Returns the position.
fn register(client: &mut Client) -> u64 {
    let body =
        Body::Service(Service { version: 1, hold_bytes_max: MIB, tick_ns: 0, agree: 1, name: "books" });
    let mut bytes = vec![0; body.payload_bytes()];
    body.encode(&mut bytes);
    let command = Command {
        kind: FrameKind::ServiceRegistration as u8,
        source_id: SERVICE,
        epoch: 0,
        sequence: 0,
        cause: Position(0),
        replica: 0,
        body: &bytes,
    };
    client.command(command).expect("it is taken");
    let answered = RefCell::new(None);
    poll_until(
        client,
        &mut |event| {
            if let Event::Answer { reply: Reply::Done(done), .. } = event {
                *answered.borrow_mut() = Some(serde_json::to_value(done).expect("it is JSON"));
            }
        },
        |_| answered.borrow().is_some(),
    );
    let done = answered.into_inner().expect("it was answered");
    done["position"].as_u64().expect("it was admitted")
}

#[test]
fn the_log_is_trimmed_as_far_as_a_service_allows() {
    let cluster = Cluster::with_limits(
        1,
        |_| json!({"segment_bytes": MIB, "snapshot_every_bytes": MIB, "retain_bytes": 4 * MIB}),
    );
    let status = || cluster.status(0).expect("it runs");
    let start = || status()["positions"]["start"].as_u64().expect("a position");
    let mut client = Client::new(cluster.operator()).expect("the settings are sound");
    client.open_session(SessionSettings::new("writer")).expect("it is taken");
    assert_eq!(publish(&mut client, 8 * MIB), None);
    // A log is trimmed to a snapshot of the core, so one must be close before the registration.
    let snapshot = || status()["positions"]["snapshot"].as_u64().expect("a position");
    wait_until("a snapshot is saved", || {
        assert_eq!(publish(&mut client, RECORD_BYTES as u64), None);
        snapshot() > 8 * MIB
    });
    let registered = register(&mut client);
    // The frames before the registration are not needed, apart from a quarter of the retained bytes and one segment. The frames after it are the only source
    // of the service's state.
    wait_until("the log is trimmed to the registration", || {
        assert_eq!(publish(&mut client, MIB / 2), None);
        start() > registered - 3 * MIB
    });
    assert_eq!(publish(&mut client, 16 * MIB), None);
    let floor = || status()["retention"]["floor"].as_u64().expect("a position");
    assert!((registered - MIB..=registered).contains(&floor()), "{} and {registered}", floor());
    let holder = status()["retention"]["holder"].clone();
    let named = json!({"kind": "service", "id": SERVICE, "name": "books", "position": registered});
    assert!(
        named.as_object().expect("it is one").iter().all(|(key, value)| holder[key] == *value),
        "{holder}"
    );
    assert!(holder["held_bytes"].as_u64().is_some_and(|bytes| bytes >= 16 * MIB), "{holder}");
    let refused = cluster.command(leader(&cluster), &json!({"do": "trim", "floor": registered + MIB}));
    assert_eq!(refused["refusal"], "trim_held");
    // Deleting the service releases the rest of the log.
    let deleted = cluster.command(leader(&cluster), &json!({"do": "service_delete", "id": SERVICE}));
    assert_eq!(deleted["outcome"], "admitted");
    wait_until("the log is trimmed behind the registration", || {
        // A node trims the log to one of its own snapshots, and takes those as the log grows.
        assert_eq!(publish(&mut client, MIB), None);
        start() > registered
    });
    assert_eq!(status()["retention"]["holder"], Value::Null);
}

#[test]
fn a_disk_at_its_reserve_is_spared_while_a_member_is_dead() {
    // The first member's reserve is larger than any disk.
    let mut cluster =
        Cluster::with_limits(
            3,
            |index| {
                if index == 0 { json!({"reserve_bytes": 1u64 << 62}) } else { json!({}) }
            },
        );
    // The leader needs room on its disk.
    wait_until("another member leads", || {
        let leader = leader(&cluster);
        if leader == 0 {
            cluster.command(leader, &json!({"do": "transfer", "to": 2}));
        }
        leader != 0
    });
    let leader = leader(&cluster);
    let mut client = Client::new(cluster.settings()).expect("the settings are sound");
    client.open_session(SessionSettings::new("writer")).expect("it is taken");
    assert_eq!(publish(&mut client, MIB), None, "two of three have room");
    cluster.stop_node(3 - leader, false);
    // The leader detects it when the dead member has been silent for an election timeout.
    let refused = RefCell::new(None);
    wait_until("messages are refused", || {
        *refused.borrow_mut() = publish(&mut client, 1);
        refused.borrow().is_some()
    });
    assert_eq!(refused.into_inner().as_deref(), Some("log_full"));
}

#[test]
fn no_removal_leaves_a_majority_of_dead_members() {
    let mut cluster = Cluster::start(3);
    let first = leader(&cluster);
    let [dead, alive] = [(first + 1) % 3, (first + 2) % 3];
    cluster.stop_node(dead, false);
    let remove =
        |cluster: &Cluster, index| cluster.command(first, &json!({"do": "member_remove", "id": index + 1}));
    wait_until("the leader knows that it is dead", || {
        let member = &cluster.status(first).expect("it runs")["members"][dead];
        member["is_alive"] == false
    });
    let refused = remove(&cluster, alive);
    assert_eq!(
        (&refused["refusal"], &refused["is_retryable"]),
        (&json!("no_majority"), &json!(true)),
        "{refused}"
    );
    assert!(refused["message"].as_str().is_some_and(|text| text.contains(&format!("node {}", dead + 1))));
    // The solution that the refusal suggests.
    wait_until("the dead one is removed", || remove(&cluster, dead)["outcome"] == "admitted");
    wait_until("the other may go", || remove(&cluster, alive)["outcome"] == "admitted");
    assert_eq!(leader(&cluster), first);
}
