//! Checks that a client in the steady state allocates nothing. This test binary uses an allocator that counts.
//!
//! Setup: a client with a session and a subscription over loopback, and a real node on threads of its own. Counted: allocations of the client's thread over
//! many turns, which publish records, receive acknowledgements and read frames.

#[path = "../../../testing/counting_allocator.rs"]
mod counting_allocator;
mod kit;

use std::time::Duration;

use counting_allocator::allocated;
use kit::Cluster;
use sequencer_client::{Client, Event, Record, SessionSettings, SubscribeAt};
use sequencer_wire::Position;

/// Publishes in bursts until this many more records are acknowledged; returns the size of the frames read, in bytes.
fn run(client: &mut Client, records: u64) -> u64 {
    let (mut acknowledged, mut read) = (0, 0);
    let mut published = 0;
    let record = Record { schema_id: 0, schema_version: 0, cause: Position(0), payload: &[5; 288] };
    while acknowledged < records {
        while published < records && client.publish(&record).is_ok() {
            published += 1;
        }
        client
            .poll(Some(Duration::from_millis(100)), &mut |event| match event {
                Event::Admitted { positions, .. } => acknowledged += positions.len() as u64,
                Event::Frames { frames, .. } => read += frames.len() as u64,
                _ => {}
            })
            .expect("the poll works");
    }
    read
}

#[test]
fn publishing_and_reading_allocate_nothing() {
    check(true);
    check(false);
}

fn check(tcp_only: bool) {
    let cluster = Cluster::start(1);
    let mut client =
        Client::new(sequencer_client::Settings { tcp_only, ..cluster.settings() }).expect("good settings");
    client.open_session(SessionSettings::new("steady")).expect("good settings");
    client.subscribe(Some(Position(0)), SubscribeAt::Any, true);
    run(&mut client, 20_000);
    // Opening the node's files allocates.
    let counters = cluster.counters(0);
    kit::poll_until(&mut client, &mut |_| {}, |_| {
        tcp_only || kit::counter(&counters, "subscribers_local") == 1
    });
    run(&mut client, 5_000);
    let before = allocated();
    let read = run(&mut client, 50_000);
    let count = allocated() - before;
    assert!(read > 1_000_000, "frames were read: {read} bytes");
    assert_eq!(count, 0);
}
