//! Programs that use the cluster through the client library, each on its own host: publishers, a subscriber that answers them, and one that never reads its
//! replies.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::time::Duration;

use sequencer_client::{
    Client, Event, Record as Message, Role, SessionSettings, Settings, SubscribeAt, System,
};
use sequencer_protocol::{Ask, Hello, Initiator, NONCE_BYTES, encode_ask, peek_message};
use sequencer_sockets::{Network, Ready};
use sequencer_storage::SplitMix64;
use sequencer_wire::{ClusterVersion, NodeId, Position};

use super::calls::{Answerer, Caller};
use super::member::{Lookups, Member, resolver};
use super::record::{HEAD_BYTES, Record};
use super::tcp::{HostSockets, SimStream, Tcp};
use crate::checker::Verdict;

/// Session timeout, so long that a session survives while its program is isolated for minutes.
const SESSION_TIMEOUT: Duration = Duration::from_secs(3600);
/// Largest number of unacknowledged messages of a publisher.
const WINDOW: usize = 16;
/// Number of requests that the deaf program sends at a time.
const DEAF_REQUESTS: usize = 4096;

/// Environment of a client.
struct Surroundings {
    tcp: Tcp,
    host: usize,
    network: HostSockets,
    rng: SplitMix64,
}

impl System for Surroundings {
    type Network = HostSockets;

    fn network(&mut self) -> &mut HostSockets {
        &mut self.network
    }

    /// Returns at once, because time advances only between two calls.
    fn wait(&mut self, _timeout: Option<Duration>, on_ready: &mut dyn FnMut(Ready)) -> io::Result<()> {
        self.tcp.take_ready(self.host).into_iter().for_each(on_ready);
        Ok(())
    }

    fn now_ns(&self) -> u64 {
        self.tcp.now_ns()
    }

    fn fill_random(&mut self, into: &mut [u8]) -> io::Result<()> {
        for bytes in into.chunks_mut(8) {
            bytes.copy_from_slice(&self.rng.next_u64().to_le_bytes()[..bytes.len()]);
        }
        Ok(())
    }
}

/// Task of a program.
enum Task {
    /// Publishes numbered messages.
    Publish(Published),
    /// Reads the whole log.
    Read { at: Position },
}

/// Progress of a publisher.
#[derive(Default)]
struct Published {
    /// Number of messages that were published and not refused.
    count: u64,
    acknowledged: u64,
    /// Messages that were refused while disks were full. The client library counts them too.
    refused: u64,
    /// Refused messages that were not published again yet.
    owed: u64,
    /// Opening the session was refused because disks were full.
    has_to_open: bool,
}

/// A program and its client.
pub(super) struct Program {
    pub(super) host: usize,
    client: Client<Surroundings>,
    pub(super) lookups: Lookups,
    task: Task,
    /// `None` for the subscriber.
    pub(super) caller: Option<Caller>,
    /// `None` for publishers.
    answerer: Option<Answerer>,
    /// The answerer has queued requests, which the next poll sends.
    is_busy: bool,
    payload: Vec<u8>,
    pub(super) wake_ns: u64,
}

impl Program {
    pub(super) fn publisher(tcp: &Tcp, host: usize, addresses: Vec<String>, seed: u64) -> Self {
        let task = Task::Publish(Published::default());
        let mut program = Self::new(tcp, host, addresses, task, seed);
        program.caller = Some(Caller::new(seed));
        program.open();
        program
    }

    fn open(&mut self) {
        let settings = SessionSettings {
            timeout: SESSION_TIMEOUT,
            window_messages: WINDOW,
            ..SessionSettings::new(format!("publisher {}", self.host))
        };
        self.client.open_session(settings).expect("the settings are sound");
    }

    pub(super) fn subscriber(tcp: &Tcp, host: usize, addresses: Vec<String>, seed: u64) -> Self {
        let mut program = Self::new(tcp, host, addresses, Task::Read { at: Position(0) }, seed);
        program.client.subscribe(Some(Position(0)), SubscribeAt::Any, true);
        program.answerer = Some(Answerer::new(&mut program.client));
        program
    }

    fn new(tcp: &Tcp, host: usize, addresses: Vec<String>, task: Task, seed: u64) -> Self {
        let mut rng = SplitMix64::new(seed);
        let payload = vec![7; HEAD_BYTES + rng.below(1000) as usize];
        let around = Surroundings { tcp: tcp.clone(), host, network: tcp.of(host), rng };
        let lookups = Lookups::default();
        let role = if matches!(task, Task::Read { .. }) { Role::Operator } else { Role::Client };
        let settings = Settings { role, ..Settings::new(Member::cluster(), addresses) };
        let client =
            Client::with_system(settings, around, resolver(&lookups)).expect("the settings are sound");
        Self {
            host,
            client,
            lookups,
            task,
            caller: None,
            answerer: None,
            is_busy: false,
            payload,
            wake_ns: u64::MAX,
        }
    }

    /// Publishes one more message, unless the window is full. Does nothing for a subscriber.
    pub(super) fn publish(&mut self) {
        let Task::Publish(published) = &mut self.task else { return };
        if std::mem::take(&mut published.has_to_open) {
            return self.open();
        }
        if self.client.unacknowledged() >= WINDOW {
            return;
        }
        published.count += 1;
        published.owed = published.owed.saturating_sub(1);
        self.payload[..8].copy_from_slice(&(self.host as u64).to_le_bytes());
        self.payload[8..16].copy_from_slice(&published.count.to_le_bytes());
        let message = Message { schema_id: 0, schema_version: 0, cause: Position(0), payload: &self.payload };
        self.client.publish(&message).expect("there is room in the window");
    }

    /// Processes received messages, and sends new ones.
    pub(super) fn act(&mut self, record: &Record) -> Verdict {
        let (host, task) = (self.host as u64, &mut self.task);
        let mut verdict = Ok(());
        let mut on_event = |event: Event<'_>| {
            if verdict.is_ok() {
                verdict = take(task, host, &event, record)
                    .and_then(|()| self.caller.as_mut().map_or(Ok(()), |caller| caller.take(&event, record)));
                self.answerer.iter_mut().for_each(|answerer| answerer.take(&event));
            }
        };
        self.client.poll(Some(Duration::ZERO), &mut on_event).expect("the simulated system works");
        self.caller.iter_mut().for_each(|caller| caller.act(&mut self.client));
        let now_ns = self.client.system().now_ns();
        self.is_busy = self.answerer.as_mut().is_some_and(|answerer| answerer.act(&mut self.client, now_ns));
        verdict
    }

    /// Time at which the program has to act even if no message arrives.
    pub(super) fn due_ns(&self, now_ns: u64) -> u64 {
        if self.is_busy {
            return now_ns;
        }
        self.client.due().map_or(u64::MAX, |due| now_ns + due.as_nanos() as u64)
    }

    /// Whether refused messages have to be published again.
    pub(super) fn has_to_publish(&self) -> bool {
        matches!(&self.task, Task::Publish(published) if published.owed > 0 || published.has_to_open)
    }

    /// Whether all published messages are acknowledged and their answers received, or the whole committed log was read and answered.
    pub(super) fn is_done(&self, record: &Record) -> bool {
        match &self.task {
            Task::Publish(published) => {
                let is_answered = self.caller.as_ref().is_some_and(|caller| caller.is_done(record));
                published.acknowledged == published.count && published.owed == 0 && is_answered
            }
            Task::Read { at } => *at == record.end() && self.answerer.as_ref().is_some_and(Answerer::is_done),
        }
    }

    pub(super) fn describe(&self) -> String {
        match &self.task {
            Task::Publish(published) => {
                let Published { count, acknowledged, owed, .. } = published;
                format!("host {}: {acknowledged} of {count} acknowledged, {owed} refused", self.host)
            }
            Task::Read { at } => format!("host {}: has read up to {at}", self.host),
        }
    }
}

/// Compares an event of a program with the log.
fn take(task: &mut Task, host: u64, event: &Event<'_>, record: &Record) -> Verdict {
    match (task, event) {
        (Task::Publish(published), Event::Admitted { first, positions, .. }) => {
            if *first != published.refused + published.acknowledged + 1 {
                let detail = format!("host {host}: {first} after {}", published.acknowledged);
                return Err(("each message is acknowledged once, in order", detail));
            }
            for position in positions.iter() {
                published.acknowledged += 1;
                record.check_told(host, published.acknowledged, position)?;
            }
            Ok(())
        }
        // A majority of the disks may be full. The program publishes these messages again.
        (
            Task::Publish(published),
            Event::Refused { count, refusal, .. } | Event::OpenRefused { count, refusal, .. },
        ) if refusal.kind == "log_full" => {
            published.count -= count;
            published.refused += count;
            published.owed += count;
            published.has_to_open = matches!(event, Event::OpenRefused { .. });
            Ok(())
        }
        (Task::Read { at }, Event::Frames { from, frames, .. }) => {
            if from != at {
                return Err(("subscribers receive every frame", format!("host {host}: {from} after {at}")));
            }
            record.check_read(*from, frames)?;
            *at = from.advanced(frames.len() as u64);
            Ok(())
        }
        (
            _,
            Event::Refused { .. }
            | Event::OpenRefused { .. }
            | Event::SessionLost { .. }
            | Event::Fenced { .. }
            | Event::SubscriptionEnded { .. },
        ) => Err(("programs survive all connection faults", format!("host {host}: {event:?}"))),
        _ => Ok(()),
    }
}

/// A program that keeps sending requests and never reads a reply.
pub(super) struct DeafProgram {
    network: HostSockets,
    stream: Option<SimStream>,
    initiator: Option<Initiator>,
    waiting: VecDeque<u8>,
}

impl DeafProgram {
    pub(super) fn new(tcp: &Tcp, host: usize) -> Self {
        Self { network: tcp.of(host), stream: None, initiator: None, waiting: VecDeque::new() }
    }

    /// Connects to a member, performs the handshake, and sends as much as the connection accepts. After any failure it opens a new connection.
    pub(super) fn act(&mut self, target: std::net::SocketAddr) {
        if self.go_on(target).is_err() {
            (self.stream, self.initiator) = (None, None);
            self.waiting.clear();
        }
    }

    fn go_on(&mut self, target: std::net::SocketAddr) -> io::Result<()> {
        let Some(stream) = &mut self.stream else {
            let mut stream = self.network.connect(target)?;
            self.network.watch(&mut stream, 1)?;
            let hello = Hello {
                role: Role::Client,
                supported: ClusterVersion::NEWEST,
                cluster: Member::cluster(),
                node: NodeId(0),
                data: [0; 16],
                nonce: [3; NONCE_BYTES],
                identity: String::new(),
                address: String::new(),
            };
            let mut bytes = Vec::new();
            self.initiator = Some(Initiator::new(&hello, None, None, &mut bytes));
            self.waiting.extend(bytes);
            self.stream = Some(stream);
            return Ok(());
        };
        if let Some(initiator) = &mut self.initiator {
            let mut input = vec![0; 4096];
            match stream.read(&mut input) {
                Ok(0) => return Err(io::ErrorKind::ConnectionReset.into()),
                Ok(bytes) => input.truncate(bytes),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => input.clear(),
                Err(error) => return Err(error),
            }
            // The two messages of the handshake arrive separately.
            if let Ok(Some(message)) = peek_message(&input) {
                let mut answer = Vec::new();
                let welcomed = initiator.receive(message, &mut answer).map_err(io::Error::other)?;
                self.waiting.extend(answer);
                if welcomed.is_some() {
                    self.initiator = None;
                }
            }
        } else if self.waiting.len() < DEAF_REQUESTS {
            let mut requests = Vec::new();
            for _ in 0..DEAF_REQUESTS {
                encode_ask(&mut requests, 1, &Ask::KeepAlive { session: 0, epoch: 0 });
            }
            self.waiting.extend(requests);
        }
        while !self.waiting.is_empty() {
            match stream.write(self.waiting.make_contiguous()) {
                Ok(bytes) => drop(self.waiting.drain(..bytes)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
