//! Outputs of a replica: when the client asks for them, when it drops them, and when it leaves a silent leader. With scripted replies.

use sequencer_protocol::{Leader, Record, Reply, Tell};
use sequencer_wire::{NodeId, Position, Term};

use super::bench::{Asked, Bench};
use crate::connection_state::Plan;
use crate::error::{ClientError, Disconnect};
use crate::event::Purpose;
use crate::settings::{OutputSettings, SubscribeAt};

const SERVICE: u32 = 9;
const REPLICA: u32 = 2;

fn open() -> Bench {
    let mut bench = Bench::new();
    bench.engine.open_outputs(OutputSettings::new(SERVICE, REPLICA)).expect("good settings");
    bench.connect(Purpose::Leader);
    assert!(!send(&mut bench, 1), "nobody leads yet");
    bench.leader(1, 1, "", true);
    assert!(bench.say().is_empty());
    assert_eq!(wanted(&bench), 1);
    bench
}

fn send(bench: &mut Bench, k: u64) -> bool {
    let record = Record { schema_id: 0, schema_version: 0, cause: Position(8), payload: b"payload" };
    bench.engine.send_output(1, k, &record, None).expect("it is small")
}

fn wanted(bench: &Bench) -> usize {
    bench.raw.iter().filter(|raw| raw.starts_with("OutputsWanted")).count()
}

fn batch(first: u64, count: u32) -> Asked {
    Asked::Batch { epoch: 1, first, count, extra: REPLICA }
}

#[test]
fn each_leader_is_sent_everything_from_the_first_on() {
    let mut bench = open();
    assert!(send(&mut bench, 4) && send(&mut bench, 5));
    assert_eq!(bench.say(), [batch(4, 2)]);
    assert!(send(&mut bench, 6));
    bench.leader(2, 1, "", true);
    assert!(bench.say().is_empty(), "what was handed in for the term before is dropped");
    assert_eq!(wanted(&bench), 2);
    assert!(send(&mut bench, 5));
    assert_eq!(bench.say(), [batch(5, 1)]);
    bench.cut(Purpose::Leader);
    assert!(!send(&mut bench, 6));
    bench.pass(20);
    bench.connect(Purpose::Leader);
    bench.leader(2, 1, "", true);
    bench.say();
    assert_eq!(wanted(&bench), 3);
}

#[test]
fn a_refusal_is_told_once_and_what_follows_waits_for_a_rewind() {
    let mut bench = open();
    assert!(send(&mut bench, 7));
    bench.say();
    let tag = bench.last_tag;
    bench.refuse(tag, "output_gap", Some(7));
    bench.refuse(tag, "output_gap", Some(8));
    let told = bench.raw.iter().filter(|raw| raw.starts_with("OutputsRefused { k: 7")).count();
    assert_eq!((told, bench.engine.output_room()), (1, 0));
    assert!(!send(&mut bench, 8));
    bench.engine.rewind_outputs();
    assert!(send(&mut bench, 6));
    assert_eq!(bench.say(), [batch(6, 1)]);
    bench.refuse(tag, "output_gap", Some(9));
    assert!(bench.engine.output_room() > 0, "of the sending before");
}

#[test]
fn answers_about_outputs_are_none_of_the_sessions() {
    let mut bench = Bench::open();
    bench.engine.open_outputs(OutputSettings::new(SERVICE, REPLICA)).expect("good settings");
    assert!(bench.say().is_empty());
    assert!(send(&mut bench, 1));
    assert!(bench.engine.end_outputs(1, 2, Position(16)).expect("they were opened"));
    assert_eq!(bench.say(), [batch(1, 1), Asked::Command]);
    bench.answer(bench.last_tag, &Reply::Done(sequencer_protocol::Done::AlreadyAdmitted { last: 2 }));
    bench.refuse(bench.last_tag, "epoch_over", Some(1));
    bench.publish(1);
    assert_eq!(bench.say(), [super::bench::batch(1, 1, 1)]);
    bench.admitted(1, 1, &[100]).expect("the session goes on");
}

#[test]
fn a_leader_that_says_nothing_is_asked_and_left() {
    let mut bench = open();
    bench.pass(1999);
    assert!(bench.say().is_empty());
    bench.pass(1);
    assert_eq!(bench.engine.due_ns(bench.now_ns), bench.now_ns);
    assert_eq!(bench.say(), [Asked::KeepAlive { session: 0 }]);
    bench.pass(2000);
    assert!(matches!(bench.plan(), Plan::Leave(Disconnect::Silent { .. })));
}

#[test]
fn a_leader_that_hangs_is_left_when_the_readers_node_names_a_later_one() {
    let mut bench = open();
    bench.engine.subscribe(Some(Position(0)), SubscribeAt::Any, true);
    bench.connect(Purpose::Reader);
    let hear = |bench: &mut Bench, term, id| {
        let leader = Leader { term: Term(term), id: Some(NodeId(id)), address: "z", is_here: false };
        bench.hear(Purpose::Reader, 0, &Tell::Leader(leader)).expect("it makes sense");
    };
    hear(&mut bench, 1, 1);
    assert!(matches!(bench.plan(), Plan::Stay));
    hear(&mut bench, 2, 3);
    assert!(bench.engine.send_output(1, 1, &super::bench::record(), None).is_ok());
    let Plan::Leave(why) = bench.plan() else { panic!("it has been deposed") };
    assert!(matches!(why, Disconnect::Redirected { leader: NodeId(3), term: Term(2) }));
    bench.engine.lost(Purpose::Leader, &why, bench.now_ns, &mut |_| {});
    assert_eq!(bench.connect(Purpose::Leader), "z");
}

#[test]
fn outputs_are_opened_before_they_are_sent() {
    let mut bench = Bench::new();
    let sent = bench.engine.send_output(1, 1, &super::bench::record(), None);
    assert!(matches!(sent, Err(ClientError::NoOutputs)));
    assert_eq!(bench.engine.output_room(), 0);
    let wrong = bench.engine.open_outputs(OutputSettings::new(0, 1));
    assert!(matches!(wrong, Err(ClientError::Setting { field: "the service", .. })));
}
