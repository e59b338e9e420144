//! Schemas that change their owner: no input gets outputs of one schema from two services.
//!
//! In: random outputs, deletions and releases at a single leader. Checked: each ruling against the outputs in the log, and that snapshots and truncations keep the rule.

use crate::kit::desk::{LeaderRequests, output};
use crate::kit::{Image, Node, at, config};
use proptest::prelude::*;
use sequencer_core::{Outcome, Output, Refusal, Request, Snapshot};
use sequencer_wire::{
    ClusterVersion, LogEnd, PeerMessage, Position, Record, Schema, SchemaOwner, SchemaReleased, Term,
};

const INPUTS: usize = 12;

/// Deletes the owner of a schema, releases it, and gives it to a service.
fn hand_over(desk: &mut LeaderRequests, schema: u16, service: u32) {
    let owner = desk.node.core.ledger().schemas().find(|it| it.0 == schema).map(|it| it.1);
    if let Some(SchemaOwner::Service(id)) = owner {
        desk.get(Request::DeleteService { id }).expect("it is registered");
        let record = Record::SchemaReleased(SchemaReleased { schema });
        desk.get(Request::Record { service: 0, replica: 0, envelope: &record.encode().body })
            .expect("its owner is deleted");
    }
    let owned = Schema { id: schema, version: 1, owner: SchemaOwner::Service(service) };
    desk.get(Request::RegisterSchema(owned)).expect("it has no owner");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_new_owner_answers_only_inputs_behind_the_last_one_of_the_previous_owner(
        steps in prop::collection::vec((0..3usize, 5..7u16, 0..3usize), 1..24),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut desk = LeaderRequests::new();
        desk.get(Request::Finalize(ClusterVersion::STORES)).expect("the only member supports it");
        for service in 1..=3 {
            desk.register(service, 1);
        }
        desk.open("a");
        let inputs: Vec<_> = (1..=INPUTS as u64).map(|sequence| desk.send(1, 1, sequence)).collect();
        let (mut read, mut sent, mut log, mut moments) = ([0; 3], [0; 3], Vec::new(), Vec::new());
        for (index, schema, stride) in steps {
            let service = index as u32 + 1;
            hand_over(&mut desk, schema, service);
            moments.push((desk.node.stored.len(), desk.node.core.ledger().digest()));
            read[index] = (read[index] + stride).min(INPUTS - 1);
            let cause = inputs[read[index]];
            let output = Output { schema_id: schema, schema_version: 1, ..output(service, 1, sent[index] + 1, cause) };
            let is_answered = log.iter().any(|it: &(u16, u32, Position)| it.0 == schema && it.1 != service && it.2 >= cause);
            match desk.get(Request::Output(output)) {
                Ok(Outcome::Admitted { .. }) if !is_answered => {
                    sent[index] += 1;
                    log.push((schema, service, cause));
                }
                Err(Refusal::AlreadyAnswered { .. }) if is_answered => {}
                other => panic!("{other:?} for {output:?} after {log:?}"),
            }
        }

        let (stored, digest) = (&desk.node.stored, desk.node.core.ledger().digest());
        let mut followed = Snapshot::default();
        followed.follow(stored, u64::MAX).expect("the log is valid");
        prop_assert_eq!(Snapshot::decode(&followed.encode()).expect("it was just written").ledger.digest(), digest);

        let (cut, before) = *cut.get(&moments);
        let append = |term, position, frames| PeerMessage::Append {
            previous: LogEnd { term: Term(term), position: Position(position) },
            commit: Position(0),
            round: 1,
            frames,
        };
        let mut follower = Node::new(config(2, 3));
        follower.hear(1, 1, append(0, 0, stored), at(1));
        let later = Image::parse(&stored[..cut]).new_term(5);
        follower.hear(3, 5, append(1, cut as u64, later.from(cut as u64)), at(2));
        prop_assert_eq!(follower.core.ledger().digest(), before);
    }
}
