//! The catalogue in the ledger: who may declare, what a declaration keeps, its bounds, and the release of a schema.
//!
//! In: requests at a single leader. Checked: the answers to lookups, and that snapshots and truncations give the ledger of the log.

use crate::kit::desk::{LeaderRequests, message, open, output};
use crate::kit::{Image, Node, at, config};
use sequencer_core::{Message, Open, Outcome, Output, Refusal, Request, Snapshot};
use sequencer_wire::{
    Build, ClusterVersion, Declared, DeclaredEntry, LogEnd, PartKind, PeerMessage, Position, Record, Schema,
    SchemaOwner, SchemaReleased, Term, Text, Undeclared,
};

type Ruling = Result<Outcome, Refusal>;
type Entry<'a> = (u16, u8, &'a str);

const HANDLES: u8 = DeclaredEntry::HANDLES;
const WRITES: u8 = DeclaredEntry::WRITES;

fn finalized() -> LeaderRequests {
    let mut desk = LeaderRequests::new();
    desk.get(Request::Finalize(ClusterVersion::STORES)).expect("the only member supports it");
    desk.register(7, 1);
    desk
}

fn send(desk: &mut LeaderRequests, id: u32, record: Record<'_>) -> Ruling {
    desk.get(Request::Record { service: id, replica: 0, envelope: &record.encode().body })
}

fn declare_as(
    desk: &mut LeaderRequests,
    who: (PartKind, u32, u32),
    digest: u64,
    entries: &[Entry<'_>],
) -> Ruling {
    let (part, id, epoch) = who;
    let entries = entries.iter().map(|it| DeclaredEntry {
        schema: it.0,
        version: 1,
        uses: it.1,
        form: it.2.as_bytes(),
    });
    let entries = &DeclaredEntry::encode_all(entries);
    send(desk, id, Record::Declared(Declared { digest, epoch, part, name: Text("service"), entries }))
}

fn declare(desk: &mut LeaderRequests, digest: u64, entries: &[Entry<'_>]) -> Ruling {
    declare_as(desk, (PartKind::Service, 7, 1), digest, entries)
}

fn append(term: u64, position: u64, frames: &[u8]) -> PeerMessage<'_> {
    let previous = LogEnd { term: Term(term), position: Position(position) };
    PeerMessage::Append { previous, commit: Position(0), round: 1, frames }
}

fn is_new(ruling: Ruling) -> bool {
    matches!(ruling.expect("the request is valid"), Outcome::Admitted { .. })
}

fn page(desk: &LeaderRequests, only_inputs: bool) -> String {
    format!("{:?}", desk.node.core.ledger().catalogue_page(only_inputs, 0))
}

fn release(desk: &mut LeaderRequests, schema: u16) -> Ruling {
    send(desk, 0, Record::SchemaReleased(SchemaReleased { schema }))
}

fn own(desk: &mut LeaderRequests, id: u16, owner: SchemaOwner) {
    assert!(is_new(desk.get(Request::RegisterSchema(Schema { id, version: 1, owner }))));
}

#[test]
fn a_restart_adds_nothing_and_new_code_keeps_the_old_forms() {
    let mut desk = finalized();
    assert!(is_new(declare(&mut desk, 1, &[(5, HANDLES, "a")])));
    assert!(is_new(declare(&mut desk, 1, &[(5, HANDLES, "a"), (6, WRITES, "found at run time")])));
    assert!(!is_new(declare(&mut desk, 1, &[(5, HANDLES, "a")])));
    assert!(is_new(declare(&mut desk, 2, &[(5, HANDLES, "b")])));
    assert!(!is_new(declare(&mut desk, 2, &[(5, HANDLES, "b")])));
    let entries = r#"[(5, 1, 1, "b"), (5, 1, 129, "a"), (6, 1, 132, "found at run time")]"#;
    assert!(page(&desk, false).contains(entries), "{}", page(&desk, false));
    own(&mut desk, 5, SchemaOwner::Class(0));
    assert!(page(&desk, true).contains(r#"entries: [(5, 1, 1, "b")]"#));
    desk.get(Request::DeleteService { id: 7 }).expect("it is registered");
    assert!(page(&desk, true).contains("parts: []"));
}

#[test]
fn only_the_active_version_and_the_holder_of_a_role_declare() {
    let mut desk = finalized();
    let entries = &[(5, HANDLES, "a")];
    let canary = declare_as(&mut desk, (PartKind::Service, 7, 2), 1, entries);
    assert!(matches!(canary, Err(Refusal::EpochNotOpen { .. })));
    assert!(declare_as(&mut desk, (PartKind::Gateway, 9, 0), 1, entries).is_err());
    desk.get(Request::Open(Open { group: 9, timeout_ns: 60_000_000_000, ..open("a") })).expect("it is new");
    desk.wait(100);
    assert!(declare_as(&mut desk, (PartKind::Gateway, 9, 2), 1, entries).is_err());
    assert!(is_new(declare_as(&mut desk, (PartKind::Gateway, 9, 1), 1, entries)));
    let forget = Record::Undeclared(Undeclared { part: PartKind::Gateway });
    assert_eq!((is_new(send(&mut desk, 9, forget)), is_new(send(&mut desk, 9, forget))), (true, false));
    for wrong in [(0, HANDLES, "a"), (5, DeclaredEntry::PAST, "a"), (5, HANDLES, "\n")] {
        assert!(matches!(declare(&mut desk, 1, &[wrong]), Err(Refusal::OutOfRange { .. })), "{wrong:?}");
    }
}

#[test]
fn a_service_stays_bounded_and_keeps_one_form_of_each_old_message_longest() {
    let mut desk = finalized();
    declare(&mut desk, 0, &[(4, WRITES, "oldest")]).expect("it is small");
    for digest in 1..1000 {
        let form = format!("{digest:-<380}");
        declare(&mut desk, digest, &[(5 + (digest % 100) as u16, WRITES, &form)]).expect("it fits");
    }
    let page = page(&desk, false);
    assert!((250_000..270_000).contains(&page.len()), "{}", page.len());
    assert!(page.contains("oldest") && page.contains("\"999-") && !page.contains("\"200-"));
}

#[test]
fn a_schema_is_released_only_if_no_running_code_needs_its_owner() {
    let mut desk = finalized();
    own(&mut desk, 5, SchemaOwner::Class(0));
    own(&mut desk, 6, SchemaOwner::Service(7));
    let in_use = |schema| Err(Refusal::SchemaInUse { schema, service: 7 });
    assert_eq!(release(&mut desk, 6), in_use(6), "the service has declared nothing");
    declare(&mut desk, 1, &[(5, HANDLES | DeclaredEntry::FROM_CLIENTS, "a"), (6, WRITES, "b")])
        .expect("valid");
    assert_eq!((release(&mut desk, 5), release(&mut desk, 6)), (in_use(5), in_use(6)));
    declare(&mut desk, 2, &[(5, HANDLES, "a")]).expect("valid");
    assert!(is_new(release(&mut desk, 5)) && is_new(release(&mut desk, 6)) && !is_new(release(&mut desk, 6)));
    assert!(page(&desk, false).contains("schemas: []"));

    desk.open("a");
    let cause = desk.send(1, 1, 1);
    let emit = Request::Output(Output { schema_id: 5, schema_version: 1, ..output(7, 1, 1, cause) });
    assert_eq!(desk.get(emit), Err(Refusal::UnknownSchema { schema: 5, version: 1, newest: None }));
    own(&mut desk, 5, SchemaOwner::Service(7));
    assert!(is_new(desk.get(emit)));
}

/// Lets service 7 gain a handler for schema 5 of clients, and lose it again; returns whether a client may then send it.
fn is_admitted_after_a_lost_handler(desk: &mut LeaderRequests) -> bool {
    declare(desk, 2, &[(5, HANDLES | DeclaredEntry::FROM_CLIENTS, "a")]).expect("valid");
    own(desk, 5, SchemaOwner::Class(1));
    assert!(is_admitted(desk));
    declare(desk, 1, &[(6, HANDLES, "b")]).expect("valid");
    is_admitted(desk)
}

fn is_admitted(desk: &mut LeaderRequests) -> bool {
    let (session, epoch) = desk.open(&format!("at-{}", desk.node.stored.len()));
    let sent = Message { schema_id: 5, schema_version: 1, ..message(session, epoch, 1) };
    let ruling = desk.get(Request::Message(sent));
    assert!(matches!(ruling, Ok(_) | Err(Refusal::UnknownSchema { newest: Some(0), .. })), "{ruling:?}");
    ruling.is_ok()
}

fn strict() -> LeaderRequests {
    let mut desk = finalized();
    desk.get(Request::Finalize(ClusterVersion::STRICT)).expect("the only member supports it");
    desk
}

#[test]
fn a_message_whose_only_handler_is_lost_within_an_epoch_is_refused_until_it_has_one() {
    let mut desk = strict();
    assert!(!is_admitted_after_a_lost_handler(&mut desk));
    assert!(page(&desk, false).contains(r#"(5, 1, 145, "a")"#), "{}", page(&desk, false));
    declare(&mut desk, 3, &[(5, WRITES, "a")]).expect("valid");
    assert!(!is_admitted(&mut desk), "a mention is no handler");
    declare(&mut desk, 2, &[(5, HANDLES | DeclaredEntry::FROM_CLIENTS, "a")]).expect("valid");
    assert!(is_admitted(&mut desk));
    declare(&mut desk, 1, &[(6, HANDLES, "b")]).expect("valid");
    desk.register(8, 1);
    declare_as(&mut desk, (PartKind::Service, 8, 1), 4, &[(5, HANDLES, "a")]).expect("valid");
    assert!(is_admitted(&mut desk), "another service has taken the message over");
}

#[test]
fn a_lost_handler_refuses_nothing_on_an_older_cluster_or_beside_an_undeclared_service() {
    assert!(is_admitted_after_a_lost_handler(&mut finalized()));
    let mut desk = strict();
    desk.register(8, 1);
    assert!(is_admitted_after_a_lost_handler(&mut desk));
}

#[test]
fn snapshots_and_truncations_give_the_catalogue_of_the_log() {
    let mut desk = finalized();
    declare(&mut desk, 1, &[(5, HANDLES, "a")]).expect("valid");
    let (cut, before) = (desk.node.stored.len(), desk.node.core.ledger().digest());
    declare(&mut desk, 2, &[(5, HANDLES, "b")]).expect("valid");
    let mut followed = Snapshot::default();
    followed.follow(&desk.node.stored, u64::MAX).expect("the log is valid");
    let loaded = Snapshot::decode(&followed.encode()).expect("it was just written").ledger;
    assert_eq!(format!("{:?}", loaded.catalogue_page(false, 0)), page(&desk, false));

    send(&mut desk, 7, Record::Undeclared(Undeclared { part: PartKind::Service })).expect("valid");
    let (stored, mut follower) = (&desk.node.stored, Node::new(config(2, 3)));
    follower.hear(1, 1, append(0, 0, stored), at(1));
    assert_eq!(follower.core.ledger().digest(), desk.node.core.ledger().digest());
    let later = Image::parse(&stored[..cut]).new_term(5);
    follower.hear(3, 5, append(1, cut as u64, later.from(cut as u64)), at(2));
    assert_eq!(follower.core.ledger().digest(), before);
}

fn begin(desk: &mut LeaderRequests, build: u64, catalogue_at: Position, form: &str) -> Ruling {
    let entry = DeclaredEntry { schema: 5, version: 1, uses: HANDLES, form: form.as_bytes() };
    let record = Build {
        build,
        checked_from: Position(64),
        compared: 3,
        catalogue_at,
        digest: form.len() as u64,
        epoch: 1,
        part: PartKind::Service,
        name: Text("service"),
        entries: &DeclaredEntry::encode_all([entry]),
    };
    send(desk, 7, Record::Build(record))
}

fn builds(ledger: &sequencer_core::Ledger) -> Vec<u64> {
    ledger.builds(PartKind::Service, 7).iter().map(|it| it.build).collect()
}

#[test]
fn a_build_begins_only_with_the_catalogue_that_it_has_checked() {
    let mut desk = finalized();
    assert!(matches!(begin(&mut desk, 1, Position(0), "a"), Err(Refusal::NotFinalized { .. })));
    desk.get(Request::Finalize(ClusterVersion::STRICT)).expect("the only member supports it");
    assert!(is_new(begin(&mut desk, 1, Position(0), "a")) && !is_new(begin(&mut desk, 1, Position(0), "a")));
    let checked = desk.node.core.ledger().catalogue_position();
    assert!(is_new(begin(&mut desk, 2, checked, "bb")));
    assert!(matches!(begin(&mut desk, 3, checked, "ccc"), Err(Refusal::OutOfRange { .. })));
    assert!(page(&desk, false).contains(r#"[(5, 1, 1, "bb"), (5, 1, 129, "a")]"#));
    assert_eq!(builds(desk.node.core.ledger()), [1, 2]);
}

#[test]
fn a_build_declares_its_messages_in_a_full_log() {
    let mut desk = finalized();
    desk.get(Request::Finalize(ClusterVersion::STRICT)).expect("the only member supports it");
    desk.node.core.note_space(true);
    assert!(is_new(begin(&mut desk, 1, Position(0), "a")));
    assert!(page(&desk, false).contains(r#"[(5, 1, 1, "a")]"#));
}

#[test]
fn builds_are_bounded_and_follow_the_log() {
    let mut desk = finalized();
    desk.get(Request::Finalize(ClusterVersion::STRICT)).expect("the only member supports it");
    begin(&mut desk, 1, Position(0), "a").expect("valid");
    let (cut, before) = (desk.node.stored.len(), desk.node.core.ledger().digest());
    (2..=20).for_each(|build| assert!(is_new(begin(&mut desk, build, Position(0), "a"))));
    let mut followed = Snapshot::default();
    followed.follow(&desk.node.stored, u64::MAX).expect("the log is valid");
    let loaded = Snapshot::decode(&followed.encode()).expect("it was just written").ledger;
    assert_eq!(builds(&loaded), Vec::from_iter(5..=20));

    let (stored, mut follower) = (&desk.node.stored, Node::new(config(2, 3)));
    follower.hear(1, 1, append(0, 0, stored), at(1));
    let later = Image::parse(&stored[..cut]).new_term(5);
    follower.hear(3, 5, append(1, cut as u64, later.from(cut as u64)), at(2));
    assert_eq!((builds(follower.core.ledger()), follower.core.ledger().digest()), (vec![1], before));
}
