//! Where subscribers get their frames, with real nodes: from the files of a node on their host, or over TCP and mostly from followers.

use std::time::Duration;

use crate::kit::{Cluster, LIMIT, counter, poll_until, wait_until};
use sequencer_client::{Client, Event, Record, SessionSettings, Settings, SubscribeAt};
use sequencer_wire::Position;
use serde_json::json;

struct Reader {
    client: Client,
    log: Vec<u8>,
}

impl Reader {
    fn new(cluster: &Cluster, tcp_only: bool, verify: bool) -> Self {
        let mut client = Client::new(Settings { tcp_only, ..cluster.settings() }).unwrap();
        client.subscribe(Some(Position::START), SubscribeAt::Any, verify);
        Self { client, log: Vec::new() }
    }
}

fn read_until(readers: &mut [Reader], what: &str, is_done: impl Fn(&[Reader]) -> bool) {
    wait_until(what, LIMIT, || {
        for Reader { client, log } in readers.iter_mut() {
            let mut collect = |event: Event<'_>| {
                if let Event::Frames { from, frames, .. } = event {
                    assert_eq!(from.0, log.len() as u64);
                    log.extend_from_slice(frames);
                }
            };
            client.poll(Some(Duration::ZERO), &mut collect).unwrap();
        }
        is_done(readers).then_some(())
    });
}

/// Publishes a megabyte, and checks that all readers get the same log.
fn publish_and_read(cluster: &Cluster, readers: &mut [Reader]) {
    let end = readers[0].log.len() + 1_000_000;
    let mut client = Client::new(cluster.settings()).unwrap();
    client.open_session(SessionSettings::new("writer")).unwrap();
    for number in 0..100 {
        client
            .publish(&Record {
                schema_id: 0,
                schema_version: 0,
                cause: Position(0),
                payload: &[number; 10_000],
            })
            .unwrap();
    }
    poll_until(&mut client, &mut |_| {}, |client| client.unacknowledged() == 0);
    read_until(readers, "whole log", |readers| readers.iter().all(|reader| reader.log.len() >= end));
    assert!(readers.iter().all(|reader| reader.log[..end] == readers[0].log[..end]));
}

fn total(cluster: &Cluster, name: &str) -> u64 {
    (0..cluster.addresses().len()).map(|index| counter(&cluster.counters(index), name)).sum()
}

#[test]
fn local_readers_get_the_same_log_without_the_node_sending_it_also_after_its_restart() {
    let mut cluster = Cluster::start(1);
    let mut readers = [(true, true), (false, true), (false, false)]
        .map(|(tcp_only, verify)| Reader::new(&cluster, tcp_only, verify));
    for _ in 0..2 {
        read_until(&mut readers, "local readers", |_| total(&cluster, "subscribers_local") == 2);
        publish_and_read(&cluster, &mut readers);
        read_until(&mut readers, "new counters", |_| total(&cluster, "subscribers_sent_bytes") >= 1_000_000);
        assert!(total(&cluster, "subscribers_sent_bytes") < 1_200_000, "only one reader needs a copy");
        cluster.stop_node(0, false);
        cluster.start_node(0);
    }
}

#[test]
fn a_sleeping_local_reader_is_woken_by_new_frames() {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    let cluster = Cluster::start(1);
    wait_until("leader", LIMIT, || cluster.leader());
    let mut sleeper = [Reader::new(&cluster, false, true)];
    read_until(&mut sleeper, "local reader", |_| total(&cluster, "subscribers_local") == 1);
    publish_and_read(&cluster, &mut [Reader::new(&cluster, true, true)]);
    let limit = Timespec { tv_sec: LIMIT.as_secs() as i64, tv_nsec: 0 };
    assert_eq!(poll(&mut [PollFd::new(&sleeper[0].client, PollFlags::IN)], Some(&limit)), Ok(1));
}

#[test]
fn remote_subscribers_leave_the_leader_also_a_new_one() {
    let mut cluster = Cluster::with_limits(3, |_| json!({"connections": 200}));
    let mut readers: Vec<_> = (0..60).map(|_| Reader::new(&cluster, true, true)).collect();
    for _ in 0..2 {
        read_until(&mut readers, "relieved leader", |_| {
            let is_relieved = |leader| counter(&cluster.counters(leader), "subscribers") <= 4;
            total(&cluster, "subscribers") == 60 && cluster.leader().is_some_and(is_relieved)
        });
        publish_and_read(&cluster, &mut readers);
        let leader = wait_until("leader", LIMIT, || cluster.leader());
        cluster.stop_node(leader, true);
        cluster.start_node(leader);
    }
}
