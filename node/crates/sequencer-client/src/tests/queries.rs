//! Queries across changes of leader: the client repeats queries and offers at each new leader. With scripted replies.

use std::time::Duration;

use sequencer_protocol::{Content, Query, QueryAnswer, QueryAnswered, QueryOutcome, QueryWanted, Tell};
use sequencer_wire::Position;

use super::bench::{Asked, Bench};
use super::node::MS;
use crate::connection_state::Plan;
use crate::error::{ClientError, Disconnect};
use crate::event::Purpose;
use crate::settings::OutputSettings;

const S: Duration = Duration::from_secs(1);

fn content() -> Content<'static> {
    Content { schema_id: 7, schema_version: 1, payload: b"payload" }
}

fn ask(bench: &mut Bench, timeout: Duration) -> u32 {
    let at_least = Position(80);
    let query = Query { service: 9, timeout_ms: 0, at_least, is_latest: false, content: content() };
    bench.engine.query(&query, timeout, bench.now_ns).expect("there is room")
}

fn count(bench: &Bench, event: &str) -> usize {
    bench.raw.iter().filter(|raw| raw.starts_with(event)).count()
}

fn answered(bench: &mut Bench, tag: u32) {
    let answered = QueryAnswered { position: Position(88), version: 1, replica: 2, content: content() };
    bench.hear(Purpose::Leader, tag, &Tell::QueryAnswered(answered)).expect("it makes sense");
}

fn wanted(bench: &mut Bench, id: u64) {
    let wanted = QueryWanted { id, at_least: Position(80), timeout_ms: 5, content: content() };
    bench.hear(Purpose::Leader, 0, &Tell::QueryWanted(wanted)).expect("it makes sense");
}

fn answer(bench: &mut Bench, id: u64) {
    let (position, outcome) = (Position(88), QueryOutcome::Answered);
    let answer = QueryAnswer { id, position, applied: Position(96), outcome, content: content() };
    bench.engine.answer_query(answer).expect("it is small");
}

#[test]
fn a_query_takes_a_connection_and_follows_the_leader() {
    let mut bench = Bench::new();
    assert!(matches!(bench.plan(), Plan::Stay), "nothing needs the leader");
    let tag = ask(&mut bench, S);
    bench.connect(Purpose::Leader);
    assert!(bench.say().is_empty(), "nobody leads yet");
    bench.leader(1, 1, "", true);
    assert_eq!(bench.say(), [Asked::Query { service: 9 }]);
    assert!(bench.say().is_empty());
    bench.leader(2, 1, "", true);
    assert_eq!(bench.say(), [Asked::Query { service: 9 }], "another leadership");
    bench.cut(Purpose::Leader);
    bench.pass(20);
    bench.connect(Purpose::Leader);
    bench.leader(2, 1, "", true);
    assert_eq!(bench.say(), [Asked::Query { service: 9 }], "another connection");
    answered(&mut bench, tag);
    answered(&mut bench, tag);
    assert_eq!((count(&bench, "QueryAnswered"), bench.engine.queries.is_empty()), (1, true));
}

#[test]
fn the_time_of_a_query_ends_without_a_leader_too() {
    let mut bench = Bench::new();
    ask(&mut bench, Duration::from_millis(300));
    assert_eq!(bench.engine.queries.due_ns(false), 300 * MS);
    bench.pass(299);
    bench.say();
    assert_eq!(count(&bench, "QueryTimedOut"), 0);
    bench.pass(1);
    bench.say();
    assert_eq!(count(&bench, "QueryTimedOut"), 1);
    assert!(matches!(bench.plan(), Plan::Stay));
}

#[test]
fn a_leader_that_has_died_is_noticed_by_who_waits_for_an_answer() {
    let mut bench = Bench::new();
    ask(&mut bench, 60 * S);
    bench.connect(Purpose::Leader);
    bench.leader(1, 1, "", true);
    bench.say();
    bench.pass(2000);
    assert_eq!(bench.say(), [Asked::KeepAlive { session: 0 }], "is it there?");
    bench.pass(2000);
    assert!(matches!(bench.plan(), Plan::Leave(Disconnect::Silent { .. })));
}

#[test]
fn each_leader_is_made_the_offer_and_answered_for_itself() {
    let mut bench = Bench::new();
    assert!(matches!(bench.engine.open_queries(3, 0), Err(ClientError::NoOutputs)));
    bench.engine.open_outputs(OutputSettings::new(9, 2)).expect("good settings");
    bench.engine.open_queries(3, 0).expect("outputs are open");
    bench.connect(Purpose::Leader);
    wanted(&mut bench, 1);
    bench.leader(1, 1, "", true);
    assert_eq!(bench.say(), [Asked::Serve { version: 3 }]);
    wanted(&mut bench, 2);
    answer(&mut bench, 2);
    assert_eq!(bench.say(), [Asked::QueryAnswer { id: 2 }]);
    wanted(&mut bench, 3);
    answer(&mut bench, 3);
    bench.leader(2, 1, "", true);
    assert_eq!(bench.say(), [Asked::Serve { version: 3 }], "nobody waits for the answer any more");
    assert_eq!(count(&bench, "QueryWanted"), 2, "no leader could have asked the first");
    let payload = vec![0; sequencer_protocol::QUERY_ANSWER_BYTES_MAX + 1];
    let content = Content { payload: &payload, ..content() };
    let (position, applied, outcome) = (Position(8), Position(16), QueryOutcome::Answered);
    let answer = QueryAnswer { id: 4, position, applied, outcome, content };
    assert!(matches!(bench.engine.answer_query(answer), Err(ClientError::TooLarge { .. })));
}
