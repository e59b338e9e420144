//! A client that sends requests and never reads the replies, beside a well-behaved client.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::kit::{Cluster, LIMIT, greet, poll_until};
use sequencer_client::{Client, Record, SessionSettings};
use sequencer_protocol::{Ask, Content, Kind, Open, Query, encode_ask, peek_message};
use sequencer_wire::Position;

/// Far more than the buffers of both sockets plus the largest buffer of a node for one connection.
const SENT_BYTES_MAX: usize = 256 << 20;

/// Sends requests until the node has accepted none for a second; returns the number of bytes sent.
fn flood(stream: &mut TcpStream, asks: &[u8]) -> usize {
    stream.set_write_timeout(Some(Duration::from_secs(1))).expect("a timeout");
    let mut sent = 0;
    while sent < SENT_BYTES_MAX {
        match stream.write(&asks[sent % asks.len()..]) {
            Ok(bytes) => sent += bytes,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => return sent,
            // Other tests start processes, and their end interrupts a call that has a timeout.
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => panic!("{error}"),
        }
    }
    panic!("{sent} bytes were taken from a client that does not read: they, or the answers, are in memory");
}

/// Reads this many replies of any kind.
fn read_answers(stream: &mut TcpStream, count: usize) {
    let (mut answers, mut input, mut some) = (0, Vec::new(), vec![0; 1 << 20]);
    while answers < count {
        let bytes = match stream.read(&mut some) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            read => read.expect("the node goes on"),
        };
        assert!(bytes > 0, "the node closed the connection after {answers} answers of {count}");
        input.extend_from_slice(&some[..bytes]);
        let mut used = 0;
        while let Some(message) = peek_message(&input[used..]).expect("a message") {
            // Leader announcements are not replies.
            answers += usize::from(message[8] != Kind::Leader as u8);
            used += message.len();
        }
        input.drain(..used);
    }
}

/// One request for each way in which a node replies; each gets one reply.
fn asks() -> [(&'static str, Ask<'static>); 4] {
    let content = Content { schema_id: 1, schema_version: 1, payload: b"" };
    let query = Query { service: 77, timeout_ms: 1000, at_least: Position(0), is_latest: false, content };
    let open = Open { name: "", group: 0, timeout_ns: 1, resume: 0, epoch: 0 };
    [
        ("confirmed by a majority", Ask::KeepAlive { session: 0, epoch: 0 }),
        ("refused", Ask::Open(open)),
        ("ended subscriptions", Ask::Subscribe { from: Position(u64::MAX - 7) }),
        ("queries", Ask::Query(query)),
    ]
}

/// Floods a node, and then reads all replies: none is missing, and the connection is still open.
fn flood_and_read(cluster: &Cluster, what: &str, ask: &Ask<'_>, publish: impl FnOnce()) {
    let (mut deaf, mut initiator) = cluster.connect(0);
    greet(&mut deaf, &mut initiator);
    let mut one = Vec::new();
    encode_ask(&mut one, 1, ask);
    let asks = one.repeat(10_000);
    let sent = flood(&mut deaf, &asks);
    publish();
    let mut rest = deaf.try_clone().expect("the same socket");
    rest.set_write_timeout(Some(LIMIT)).expect("a timeout");
    std::thread::scope(|scope| {
        let begun = sent % one.len();
        if begun > 0 {
            let last = &one[begun..];
            scope.spawn(move || rest.write_all(last).expect("the node reads again"));
        }
        read_answers(&mut deaf, sent.div_ceil(one.len()));
    });
    println!("{what}: {} KiB were taken", sent >> 10);
}

#[test]
fn a_client_that_does_not_read_is_not_read_from_and_loses_nothing() {
    let cluster = Cluster::start(1);
    let mut honest = Client::new(cluster.settings()).expect("good settings");
    honest.open_session(SessionSettings::new("honest")).expect("good settings");
    let mut publish = || {
        let record = Record { schema_id: 0, schema_version: 0, cause: Position(0), payload: b"one" };
        honest.publish(&record).expect("there is room");
        poll_until(&mut honest, &mut |_| {}, |client| client.unacknowledged() == 0);
    };
    publish();
    for (what, ask) in asks() {
        flood_and_read(&cluster, what, &ask, &mut publish);
    }
    publish();
}
