//! Queries between clients and replicas: limits, order, choice of the replica, and disconnects.
//!
//! Real: the core of a single leader with a service in its log, on a simulated disk. Simulated: connections, which are buffers, and clocks. `sequencer-core`
//! has the test that a read of the latest state waits for a majority.

use std::collections::BTreeMap;

use sequencer_core::{Config, Now, Request};
use sequencer_protocol::{
    Content, Kind, LinkError, Query, QueryAnswer, QueryAnswered, QueryOutcome, QueryWanted, Reply, Serve,
    Tell, decode_tell, peek_message,
};
use sequencer_storage::{Durability, Log, Options, SimDisk};
use sequencer_wire::{
    ClusterId, ClusterVersion, Converted, ExportPlace, Exported, NodeId, Position, Record, Service,
    SwitchKind, SwitchMethod, SwitchRecord, Text,
};

use super::{CLIENT_QUERIES_MAX, Outlet, PATIENCE_NS, Place, QUERIES_MAX, Queries, REPLICA_QUERIES_MAX};
use crate::host::Host;
use crate::node::pending_replies::Answers;
use crate::replica::Replica;
use crate::settings::Settings;

const CLUSTER: ClusterId = ClusterId(*b"queries' cluster");
const SERVICE: u32 = 9;
const MS: u64 = 1_000_000;

struct NoPeers;

impl Host for NoPeers {
    fn send(&mut self, _to: NodeId, _header: &[u8], _frames: &[u8]) {}
}

/// Connections that are only buffers.
#[derive(Default)]
struct Buffers {
    open: BTreeMap<Place, Vec<u8>>,
    unread: Vec<Place>,
}

impl Outlet for Buffers {
    fn tail(&mut self, place: Place) -> Option<&mut Vec<u8>> {
        self.open.get_mut(&place)
    }

    fn is_read(&mut self, place: Place) -> bool {
        !self.unread.contains(&place)
    }
}

struct LeaderRequests {
    replica: Replica<SimDisk>,
    answers: Answers,
    queries: Queries,
    out: Buffers,
    now_ns: u64,
}

/// A message to a client.
#[derive(Debug, PartialEq)]
enum Told {
    Answered { tag: u32, replica: u32, position: u64, payload: Vec<u8> },
    Refused { tag: u32, kind: String, is_retryable: bool },
}

fn place(index: usize) -> Place {
    Place { index, generation: 1 }
}

impl LeaderRequests {
    /// Creates a single leader; version 1 of the service is active.
    fn new() -> Self {
        let core = Config::new(CLUSTER, NodeId(1), vec![NodeId(1)], 5);
        let storage = Options {
            cluster: CLUSTER,
            node: NodeId(1),
            segment_bytes: 2 << 20,
            durability: Durability::Memory,
            boot_id: [0; 16],
            reserve_bytes: 0,
        };
        let settings = Settings { core, storage, snapshot_every_bytes: 1 << 20 };
        let mut disk = SimDisk::new(1);
        Log::format(&mut disk, &settings.storage, [1; 16]).expect("the disk is empty");
        let now = Now { monotonic_ns: 0, wall_ns: 1 };
        let (replica, _) = Replica::open(disk, settings, now).expect("the log opens");
        let (answers, queries, out) = (Answers::default(), Queries::default(), Buffers::default());
        let mut desk = Self { replica, answers, queries, out, now_ns: 0 };
        while !desk.replica.core().admits() {
            desk.now_ns += 50 * MS;
            desk.turn();
        }
        let service = Service { version: 1, hold_bytes_max: 0, tick_ns: 0, agree: 1, name: "service" };
        let registration = Request::RegisterService { id: SERVICE, service };
        assert!(desk.replica.request(&registration, desk.now()).result.is_ok());
        desk.turn();
        desk
    }

    fn now(&self) -> Now {
        Now { monotonic_ns: self.now_ns, wall_ns: 1 + self.now_ns }
    }

    fn turn(&mut self) -> bool {
        let now = self.now();
        self.replica.turn(now, &mut NoPeers).expect("the disk works");
        self.queries.turn(self.replica.core(), &mut self.out, now)
    }

    /// Advances the time, and runs the housekeeping of the queries.
    fn pass(&mut self, ns: u64) {
        self.now_ns += ns;
        let now = self.now();
        self.queries.keep_house(&mut self.out, now);
        self.turn();
    }

    fn client(&mut self, index: usize) -> Place {
        self.out.open.insert(place(index), Vec::new());
        place(index)
    }

    fn offer(&mut self, index: usize, version: u64) -> Place {
        let at = self.client(index);
        self.queries.serve(
            at,
            Serve { service: SERVICE, replica: index as u32, version, is_open: true, metrics_port: 0 },
            None,
            ClusterVersion::NEWEST,
        );
        at
    }

    fn ask_of(&mut self, client: Place, tag: u32, change: impl FnOnce(&mut Query<'_>)) -> Option<Told> {
        let content = Content { schema_id: 7, schema_version: 1, payload: b"question" };
        let mut query =
            Query { service: SERVICE, timeout_ms: 1000, at_least: Position(0), is_latest: false, content };
        change(&mut query);
        let now = self.now();
        let Self { replica, answers, queries, .. } = self;
        let refusal = queries.ask(&query, client, tag, replica, answers, now).err()?;
        let mut bytes = Vec::new();
        refusal.encode(&mut bytes, tag);
        Some(told(&bytes).remove(0))
    }

    fn ask(&mut self, client: Place, tag: u32) -> Option<Told> {
        self.ask_of(client, tag, |_| {})
    }

    /// Queries that a replica received since the last call: ids and positions.
    fn wanted(&mut self, replica: Place) -> Vec<(u64, u64)> {
        let bytes = std::mem::take(self.out.open.get_mut(&replica).expect("it is connected"));
        let mut found = Vec::new();
        each(&bytes, |_, tell| match tell {
            Tell::QueryWanted(QueryWanted { id, at_least, content, .. }) => {
                assert_eq!(content.payload, b"question");
                found.push((id, at_least.0));
            }
            other => panic!("{other:?}"),
        });
        found
    }

    fn answer(
        &mut self,
        replica: Place,
        id: u64,
        outcome: QueryOutcome,
        position: u64,
    ) -> Result<(), LinkError> {
        let content = Content { schema_id: 8, schema_version: 1, payload: b"answer" };
        let position = Position(position);
        let applied = Position(position.0 + 8);
        self.queries.answer(replica, &QueryAnswer { id, position, applied, outcome, content })
    }

    /// Messages that a client received since the last call.
    fn told(&mut self, client: Place) -> Vec<Told> {
        told(&std::mem::take(self.out.open.get_mut(&client).expect("it is connected")))
    }
}

fn each(mut bytes: &[u8], mut see: impl FnMut(u32, Tell<'_>)) {
    while let Some(message) = peek_message(bytes).expect("the length is sound") {
        let (head, tell) = decode_tell(message).expect("it was encoded just now");
        see(head.tag, tell);
        bytes = &bytes[message.len()..];
    }
    assert!(bytes.is_empty());
}

fn told(bytes: &[u8]) -> Vec<Told> {
    let mut found = Vec::new();
    each(bytes, |tag, tell| {
        found.push(match tell {
            Tell::QueryAnswered(QueryAnswered { position, replica, content, .. }) => {
                Told::Answered { tag, replica, position: position.0, payload: content.payload.to_vec() }
            }
            Tell::Answer { json } => match serde_json::from_slice(json).expect("it is a reply") {
                Reply::Refused { refusal, is_retryable, .. } => {
                    Told::Refused { tag, kind: refusal, is_retryable }
                }
                Reply::Done(other) => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        });
    });
    found
}

fn refused(tag: u32, kind: &str) -> Told {
    Told::Refused { tag, kind: kind.to_owned(), is_retryable: true }
}

fn answered(tag: u32, replica: u32, position: u64) -> Told {
    Told::Answered { tag, replica, position, payload: b"answer".to_vec() }
}

#[test]
fn replicas_are_asked_in_turn_and_what_they_answer_is_told() {
    let mut desk = LeaderRequests::new();
    let client = desk.client(1);
    let replicas = [desk.offer(2, 1), desk.offer(3, 1)];
    for tag in 1..=4 {
        assert_eq!(desk.ask_of(client, tag, |query| query.at_least = Position(40)), None);
    }
    desk.turn();
    for replica in replicas {
        let wanted = desk.wanted(replica);
        assert_eq!(wanted.len(), 2);
        for (id, at_least) in wanted {
            assert_eq!(at_least, 40);
            assert_eq!(desk.answer(replica, id, QueryOutcome::Answered, 48), Ok(()));
            assert_eq!(desk.answer(replica, id, QueryOutcome::Answered, 48), Ok(()), "again");
        }
    }
    desk.turn();
    let expected = [answered(1, 2, 48), answered(3, 2, 48), answered(2, 3, 48), answered(4, 3, 48)];
    assert_eq!(desk.told(client), expected);
    assert_eq!((desk.queries.len(), desk.queries.bytes), (0, 0));
}

#[test]
fn the_latest_is_what_was_committed_when_it_was_asked_for() {
    let mut desk = LeaderRequests::new();
    let (client, replica) = (desk.client(1), desk.offer(2, 1));
    let commit = desk.replica.status().commit.0;
    desk.ask_of(client, 1, |query| query.is_latest = true);
    desk.ask_of(client, 2, |query| (query.is_latest, query.at_least) = (true, Position(commit + 8)));
    desk.turn();
    let positions: Vec<u64> = desk.wanted(replica).iter().map(|(_, at_least)| *at_least).collect();
    assert_eq!(positions, [commit - 1, commit + 8]);
}

#[test]
fn only_the_version_in_charge_is_asked() {
    let mut desk = LeaderRequests::new();
    let (client, other) = (desk.client(1), desk.offer(2, 2));
    desk.ask(client, 1);
    desk.turn();
    assert_eq!(desk.told(client), [refused(1, "no_replica")]);
    assert_eq!(desk.wanted(other), []);
    // The log does not contain this service. A majority has to confirm that before the refusal.
    assert_eq!(desk.ask_of(client, 2, |query| query.service = 77), None);
    assert_eq!((desk.answers.len(), desk.queries.len()), (1, 0));
}

#[test]
fn a_replica_that_skips_typed_records_is_not_asked_in_an_epoch_that_they_have_begun() {
    let mut desk = LeaderRequests::new();
    let (client, outdated, now) = (desk.client(1), desk.client(2), desk.now());
    let serve = Serve { service: SERVICE, replica: 2, version: 2, is_open: true, metrics_port: 0 };
    desk.queries.serve(outdated, serve, None, ClusterVersion(2));
    assert!(desk.replica.request(&Request::Finalize(ClusterVersion::NEWEST), now).result.is_ok());
    let (request, none) = (desk.replica.status().end.position, Text(""));
    let transfer = [
        Record::Switch(SwitchRecord {
            seen: 1,
            kind: SwitchKind::Promotion,
            method: SwitchMethod::Transfer,
            votes: 1,
            version: 2,
            continues: 1,
            timeout_ns: 1000 * MS,
            code: none,
            image: none,
            previous_image: none,
            may_lose: none,
            schemas: &[],
        }),
        Record::Exported(Exported {
            request,
            replica: 1,
            epoch: 1,
            position: request,
            k: 0,
            digest: 0,
            size: 1,
            hash: 1,
            seconds_ns: 0,
            place: ExportPlace::Store,
            problem: none,
        }),
        Record::Converted(Converted { request, epoch: 2, version: 2, start: request, digest: 0 }),
    ];
    for record in transfer {
        let record = Request::Record { service: SERVICE, replica: 1, envelope: &record.encode().body };
        desk.replica.request(&record, now).result.expect("it is admitted");
        desk.turn();
    }
    desk.ask(client, 1);
    desk.turn();
    assert_eq!(desk.told(client), [refused(1, "no_replica")]);
    let current = desk.offer(3, 2);
    desk.ask(client, 2);
    desk.turn();
    assert_eq!((desk.wanted(outdated).len(), desk.wanted(current).len()), (0, 1));
}

#[test]
fn who_asks_too_much_is_refused() {
    let mut desk = LeaderRequests::new();
    let (client, replica) = (desk.client(1), desk.offer(2, 1));
    for tag in 0..CLIENT_QUERIES_MAX as u32 {
        assert_eq!(desk.ask(client, tag), None);
    }
    assert_eq!(desk.ask(client, 999), Some(refused(999, "too_many_queries")));
    // The total is limited too, and so are the queries at one replica.
    let mut taken = CLIENT_QUERIES_MAX;
    for index in 3.. {
        let client = desk.client(index);
        let refused_one = (0..CLIENT_QUERIES_MAX as u32).find(|tag| desk.ask(client, *tag).is_some());
        if refused_one.is_some() {
            break;
        }
        taken += CLIENT_QUERIES_MAX;
    }
    assert_eq!(taken, QUERIES_MAX);
    while desk.turn() {}
    let wanted = desk.wanted(replica);
    assert_eq!(wanted.len(), REPLICA_QUERIES_MAX);
    // Each answer makes room for another query.
    desk.answer(replica, wanted[0].0, QueryOutcome::Answered, 48).expect("it was asked");
    desk.turn();
    assert_eq!(desk.wanted(replica).len(), 1);
    assert_eq!(desk.queries.len(), QUERIES_MAX - 1);
}

#[test]
fn large_queries_fill_the_memory_that_there_is_for_them_and_no_more() {
    let mut desk = LeaderRequests::new();
    let payload = vec![0; sequencer_protocol::QUERY_BYTES_MAX];
    let mut asked = 0;
    let kind = loop {
        let client = desk.client(1 + asked / CLIENT_QUERIES_MAX);
        match desk
            .ask_of(client, asked as u32, |query| query.content.payload = Box::leak(payload.clone().into()))
        {
            None => asked += 1,
            Some(told) => break told,
        }
    };
    assert_eq!((asked, kind), (super::BYTES_MAX / payload.len(), refused(256, "too_many_queries")));
}

#[test]
fn another_replica_is_asked_when_one_does_not_answer_and_the_first_answer_counts() {
    let mut desk = LeaderRequests::new();
    let (client, paused, other) = (desk.client(1), desk.offer(2, 1), desk.offer(3, 1));
    desk.ask_of(client, 1, |query| query.timeout_ms = 10_000);
    desk.turn();
    let (id, _) = desk.wanted(paused)[0];
    desk.pass(PATIENCE_NS - 1);
    assert_eq!(desk.wanted(other), []);
    desk.pass(1);
    assert_eq!(desk.wanted(other), [(id, 0)]);
    desk.answer(other, id, QueryOutcome::Answered, 80).expect("it was asked");
    desk.answer(paused, id, QueryOutcome::Answered, 88).expect("it is late");
    desk.turn();
    assert_eq!(desk.told(client), [answered(1, 3, 80)]);
    assert_eq!(desk.queries.counts.asked_again, 1);
    assert!(desk.queries.offers.iter().all(|offer| offer.asked == 0));
}

#[test]
fn a_query_that_nobody_answers_ends_when_its_time_is_up() {
    let mut desk = LeaderRequests::new();
    let (client, replica) = (desk.client(1), desk.offer(2, 1));
    desk.ask(client, 1);
    desk.turn();
    let (id, _) = desk.wanted(replica)[0];
    desk.pass(999 * MS);
    assert_eq!(desk.told(client), []);
    desk.pass(MS);
    assert_eq!(desk.told(client), [refused(1, "query_timed_out")]);
    desk.answer(replica, id, QueryOutcome::Answered, 80).expect("it is late");
    desk.turn();
    assert_eq!((desk.told(client), desk.queries.bytes), (vec![], 0));
}

#[test]
fn a_replica_that_goes_away_is_made_up_for_by_another() {
    let mut desk = LeaderRequests::new();
    let (client, first, second) = (desk.client(1), desk.offer(2, 1), desk.offer(3, 1));
    desk.ask(client, 1);
    desk.turn();
    assert_eq!(desk.wanted(first).len(), 1);
    desk.out.open.remove(&first);
    desk.pass(MS);
    assert_eq!(desk.wanted(second).len(), 1);
    // The replica withdraws its offer, and no other one is left.
    desk.queries.serve(
        second,
        Serve { service: SERVICE, replica: 3, version: 1, is_open: false, metrics_port: 0 },
        None,
        ClusterVersion::NEWEST,
    );
    desk.turn();
    assert_eq!(desk.told(client), [refused(1, "no_replica")]);
    // The queries of a disconnected client are dropped.
    desk.offer(4, 1);
    desk.ask(client, 2);
    desk.turn();
    desk.out.open.remove(&client);
    desk.pass(MS);
    assert_eq!((desk.queries.len(), desk.queries.bytes), (0, 0));
}

#[test]
fn what_a_replica_refuses_for_now_is_asked_of_the_others_and_then_told() {
    let mut desk = LeaderRequests::new();
    let (client, first, second) = (desk.client(1), desk.offer(2, 1), desk.offer(3, 1));
    desk.ask(client, 1);
    desk.turn();
    let (id, _) = desk.wanted(first)[0];
    desk.answer(first, id, QueryOutcome::ReplicaBusy, 0).expect("it was asked");
    desk.turn();
    assert_eq!(desk.wanted(second), [(id, 0)]);
    desk.answer(second, id, QueryOutcome::ServiceStopped, 0).expect("it was asked");
    desk.turn();
    assert_eq!(desk.told(client), [refused(1, "service_stopped")]);
    // A refusal that would be the same at every replica is sent at once.
    desk.ask(client, 2);
    desk.turn();
    let (id, _) = desk.wanted(first)[0];
    desk.answer(first, id, QueryOutcome::UnknownQuery, 0).expect("it was asked");
    desk.turn();
    let kind = "unknown_query".to_owned();
    assert_eq!(desk.told(client), [Told::Refused { tag: 2, kind, is_retryable: false }]);
}

#[test]
fn an_answer_from_an_older_state_is_a_fault_of_the_replica() {
    let mut desk = LeaderRequests::new();
    let (client, replica, stranger) = (desk.client(1), desk.offer(2, 1), desk.offer(3, 1));
    desk.ask_of(client, 1, |query| query.at_least = Position(80));
    desk.turn();
    let (id, _) = desk.wanted(replica)[0];
    assert_eq!(desk.answer(stranger, id, QueryOutcome::Answered, 80), Ok(()), "it was not asked");
    let fault = desk.answer(replica, id, QueryOutcome::Answered, 72);
    let kind = Kind::QueryAnswer as u8;
    assert_eq!(fault, Err(LinkError::Field { kind, field: "the applied position", found: 80 }));
    desk.turn();
    assert_eq!(desk.told(client), []);
}

#[test]
fn nothing_outlives_a_leadership() {
    let mut desk = LeaderRequests::new();
    let (client, replica) = (desk.client(1), desk.offer(2, 1));
    desk.ask(client, 1);
    desk.turn();
    let (id, _) = desk.wanted(replica)[0];
    desk.queries.term.0 -= 1;
    desk.turn();
    desk.answer(replica, id, QueryOutcome::Answered, 80).expect("nobody knows it any more");
    desk.turn();
    assert_eq!((desk.told(client), desk.queries.offers(), desk.queries.len()), (vec![], 0, 0));
}

#[test]
fn a_client_that_does_not_read_loses_its_answers_and_nobody_elses() {
    let mut desk = LeaderRequests::new();
    let (lagging, reading, replica) = (desk.client(1), desk.client(2), desk.offer(3, 1));
    desk.ask(lagging, 1);
    desk.ask(reading, 2);
    desk.turn();
    for (id, _) in desk.wanted(replica) {
        desk.answer(replica, id, QueryOutcome::Answered, 80).expect("it was asked");
    }
    desk.out.unread.push(lagging);
    desk.turn();
    assert_eq!(desk.told(lagging), [refused(1, "client_lags")]);
    assert_eq!(desk.told(reading), [answered(2, 3, 80)]);
}
