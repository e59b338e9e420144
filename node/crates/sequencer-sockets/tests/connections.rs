//! Counts what real connections cost, with and without TLS: allocations, and events of the poll. Both ends of a Unix socket run on one thread, so each
//! event is there before the poll is asked.

#[path = "../../../testing/counting_allocator.rs"]
mod counting_allocator;

use std::io::{ErrorKind, Read, Write};
use std::path::Path;
use std::time::Duration;

use counting_allocator::allocated;
use mio::{Events, Poll};
use sequencer_sockets::{
    Certificates, Connection, LocalListener, Network, Ready, Sockets, Stream, Transport,
};

/// Token of the sender, the only connection in the poll.
const SENDER: usize = 1;

struct Pair {
    poll: Poll,
    sender: Connection,
    receiver: Connection,
    buffer: Vec<u8>,
}

impl Pair {
    fn new(is_tls: bool) -> Self {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/certificates");
        let certificates = is_tls.then(|| Certificates::load(&directory).unwrap());
        // The port reserves the name of the Unix socket.
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (poll, address) = (Poll::new().unwrap(), port.local_addr().unwrap());
        let listener = LocalListener::bind(address, poll.registry(), 0).unwrap();
        let mut sockets = Sockets::nearest(poll.registry().try_clone().unwrap());
        sockets.certificates.clone_from(&certificates);
        let mut sender = sockets.connect(address).unwrap();
        sockets.watch(&mut sender, SENDER).unwrap();
        let receiver = Connection::accepted(listener.accept().unwrap(), certificates.as_ref());
        let mut pair = Self { poll, sender, receiver, buffer: vec![0; 256 << 10] };
        assert!(pair.event().unwrap().is_writable);
        pair.sender.write_all(b"hello").unwrap();
        let early = pair.drain();
        assert_eq!(pair.sender.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        assert_eq!(early + pair.drain(), 5);
        assert_eq!(pair.receiver.transport() != Transport::Plain, is_tls);
        pair
    }

    fn event(&mut self) -> Option<Ready> {
        let mut events = Events::with_capacity(4);
        self.poll.poll(&mut events, Some(Duration::ZERO)).unwrap();
        events.iter().map(Ready::from).find(|ready| ready.token == SENDER)
    }

    /// Reads all that has arrived, and returns its size.
    fn drain(&mut self) -> usize {
        std::iter::from_fn(|| self.receiver.read(&mut self.buffer).ok().filter(|bytes| *bytes > 0)).sum()
    }
}

#[test]
fn batches_allocate_nothing() {
    for mut pair in [false, true].map(Pair::new) {
        let data = vec![7; 100_000];
        let mut exchange = || {
            for bytes in [336, data.len()] {
                pair.sender.write_all(&data[..bytes]).unwrap();
                assert_eq!(pair.drain(), bytes);
            }
        };
        exchange();
        let before = allocated();
        (0..20).for_each(|_| exchange());
        assert_eq!(allocated() - before, 0);
    }
}

#[test]
fn a_read_wakes_the_sender_only_if_that_waits_for_room() {
    for mut pair in [false, true].map(Pair::new) {
        for _ in 0..2 {
            pair.sender.write_all(b"message").unwrap();
            assert_eq!(pair.drain(), 7);
            assert_eq!(pair.event(), None);

            let taken = pair.sender.write(&vec![7; 16 << 20]).unwrap();
            assert_eq!(pair.event(), None);
            let mut received = pair.drain();
            while received < taken {
                assert!(pair.event().unwrap().is_writable);
                let _full = pair.sender.flush();
                received += pair.drain();
            }
            // A read may send the last records of TLS, and must not take the event from the caller.
            assert!(pair.sender.read(&mut [0]).is_err());
            assert!(pair.event().unwrap().is_writable);
        }
    }
}
