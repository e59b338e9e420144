//! Rules of epochs: which ones the leader names, and what it admits around a skip.
//!
//! In: requests at a single leader. Checked: each result, and that a replay of the log and a snapshot give the leader's ledger.

use crate::kit::desk::{LeaderRequests, output};
use sequencer_core::{Ledger, Outcome, Progress, Refusal, ReplicaBuild, Request, Snapshot};
use sequencer_wire::{ClusterVersion, LogEnd, Position, Rules, Term};
use sequencer_wire::{InvariantsChecked, Record, Text, ViolationAccepted};

const BANK: u32 = 7;

#[track_caller]
fn admitted(ruling: Result<Outcome, Refusal>) -> Position {
    match ruling {
        Ok(Outcome::Admitted { at, .. }) => at,
        other => panic!("{other:?}"),
    }
}

fn connect(desk: &mut LeaderRequests, builds: &[(u64, u8)]) {
    let build = |&(version, supported): &(u64, u8)| ReplicaBuild {
        service: BANK,
        version: Some(version),
        supported: ClusterVersion(supported),
    };
    desk.node.core.note_builds(builds.iter().map(build).collect());
}

fn serving(cluster: u8, builds: &[(u64, u8)]) -> LeaderRequests {
    let mut desk = LeaderRequests::new();
    admitted(desk.get(Request::Finalize(ClusterVersion(cluster))));
    connect(&mut desk, builds);
    desk.register(BANK, 1);
    desk.open("a");
    desk
}

fn strict_epochs(desk: &LeaderRequests) -> Vec<u32> {
    rules(desk).into_iter().map(|(epoch, _)| epoch).collect()
}

fn rules(desk: &LeaderRequests) -> Vec<(u32, Rules)> {
    let core = &desk.node.core;
    let mut replayed = Ledger::new();
    replayed.replay(&desk.node.stored, Position(0), Term::NONE).expect("the log is whole");
    let loaded = Snapshot::decode(&core.encode_snapshot().1).expect("it was just encoded").ledger;
    assert_eq!([replayed.service(BANK), loaded.service(BANK)], [core.ledger().service(BANK); 2]);
    core.ledger().service(BANK).expect("it is registered").versions.rules.clone()
}

#[test]
fn an_epoch_is_strict_if_the_cluster_and_all_replicas_of_its_version_support_it() {
    assert_eq!(strict_epochs(&serving(4, &[(1, 5)])), []);
    assert_eq!(strict_epochs(&serving(5, &[(1, 5), (1, 4)])), []);
    let cases = [(vec![(1, 5), (2, 4)], vec![1]), (vec![(1, 4), (2, 5)], vec![1, 2]), (vec![], vec![1, 2])];
    for (builds, expected) in cases {
        let mut desk = serving(5, &[(1, 5)]);
        connect(&mut desk, &builds);
        admitted(desk.get(Request::Promote { service: BANK, version: 2, at: Position(0) }));
        assert_eq!(strict_epochs(&desk), expected, "{builds:?}");
    }
}

#[test]
fn an_epoch_gets_the_newest_rules_that_the_cluster_and_its_replicas_have() {
    use Rules::{Exact, Strict};
    assert_eq!(rules(&serving(5, &[(1, 6)])), [(1, Strict)]);
    assert_eq!(rules(&serving(6, &[(1, 6), (1, 5)])), [(1, Strict)]);
    for (builds, expected) in [(vec![(1, 6), (2, 5)], Strict), (vec![(1, 5), (2, 6)], Exact), (vec![], Exact)]
    {
        let mut desk = serving(6, &[(1, 6)]);
        connect(&mut desk, &builds);
        admitted(desk.get(Request::Promote { service: BANK, version: 2, at: Position(0) }));
        assert_eq!(rules(&desk), [(1, Exact), (2, expected)], "{builds:?}");
    }
    // A finalization changes no epoch that has begun.
    let mut desk = serving(5, &[(1, 6)]);
    admitted(desk.get(Request::Finalize(ClusterVersion(6))));
    assert_eq!(rules(&desk), [(1, Strict)]);
}

#[test]
fn the_log_gets_each_change_of_the_violated_invariants_once() {
    let mut desk = serving(6, &[(1, 6)]);
    let inputs = [1, 2, 3].map(|sequence| desk.send(1, 1, sequence));
    let send = |desk: &mut LeaderRequests, record: Record<'_>| {
        let outcome =
            desk.get(Request::Record { service: BANK, replica: 1, envelope: &record.encode().body });
        rules(desk);
        let halts = desk.node.core.ledger().service(BANK).is_some_and(|it| it.halting_report().is_some());
        (if let Ok(Outcome::Admitted { at, .. }) = outcome { Some(at) } else { None }, halts)
    };
    let check = |index: usize, names| {
        let (position, held_at, violated) = (inputs[index], Position(0), Text(names));
        Record::InvariantsChecked(InvariantsChecked { position, held_at, epoch: 1, halts: 0, violated })
    };
    let accept = |report| Record::ViolationAccepted(ViolationAccepted { report });
    assert_eq!(send(&mut desk, check(0, "")), (None, false));
    let (Some(report), true) = send(&mut desk, check(1, "a")) else { panic!("it does not halt") };
    for ignored in [check(2, ""), check(2, "a,b"), accept(inputs[0])] {
        assert_eq!(send(&mut desk, ignored), (None, true));
    }
    assert!(matches!(send(&mut desk, accept(report)), (Some(_), false)));
    for ignored in [accept(report), check(2, "a"), check(0, "b")] {
        assert_eq!(send(&mut desk, ignored), (None, false));
    }
    assert!(matches!(send(&mut desk, check(2, "")), (Some(_), false)));
    assert!(matches!(send(&mut desk, check(2, "a")), (Some(_), true)), "the consent has ended");
}

#[test]
fn a_skip_is_refused_once_an_output_or_progress_covers_its_input() {
    let mut desk = serving(5, &[(1, 5)]);
    let inputs = [1, 2, 3].map(|sequence| desk.send(1, 1, sequence));
    let skip = |position| Request::Skip { service: BANK, position, timer: 0 };
    let too_late = |position| Err(Refusal::SkipTooLate { service: BANK, position });
    admitted(desk.get(Request::Output(output(BANK, 1, 1, inputs[0]))));
    assert_eq!(desk.get(skip(inputs[0])), too_late(inputs[0]));
    admitted(desk.get(Request::Progress(Progress {
        service: BANK,
        epoch: 1,
        applied: inputs[2],
        k: 1,
        digest: 1,
    })));
    assert_eq!(desk.get(skip(inputs[1])), too_late(inputs[1]));
    admitted(desk.get(skip(inputs[2])));
    assert_eq!(desk.get(skip(inputs[2])), Ok(Outcome::AlreadyAdmitted { last: inputs[2].0 }));
    admitted(desk.get(Request::Skip { service: BANK, position: inputs[2], timer: 4 }));
    assert_eq!(strict_epochs(&desk), [1]);
}

#[test]
fn behind_a_skip_only_replicas_that_name_it_are_heard() {
    let mut desk = serving(5, &[(1, 5)]);
    let input = desk.send(1, 1, 1);
    let at = admitted(desk.get(Request::Skip { service: BANK, position: input, timer: 0 }));
    let answer = output(BANK, 1, 1, input);
    let naming =
        |position| Request::OutputAhead { output: answer, basis: LogEnd { term: Term::NONE, position } };
    let progress =
        |applied| Request::Progress(Progress { service: BANK, epoch: 1, applied, k: 0, digest: 1 });
    for unknowing in [Request::Output(answer), naming(at)] {
        assert_eq!(desk.get(unknowing), Err(Refusal::SkipUnknown { service: BANK, at }));
    }
    assert!(matches!(desk.get(progress(at)), Ok(Outcome::AlreadyAdmitted { .. })));
    let notice = admitted(desk.get(naming(at.advanced(1))));
    admitted(desk.get(progress(notice)));
    let later = desk.send(1, 1, 2);
    admitted(desk.get(Request::Output(output(BANK, 1, 2, later))));
}

#[test]
fn a_snapshot_keeps_the_digest_with_which_a_repeat_of_the_last_output_is_compared() {
    let mut desk = serving(5, &[(1, 5)]);
    let input = desk.send(1, 1, 1);
    admitted(desk.get(Request::Output(output(BANK, 1, 1, input))));
    assert_ne!(desk.node.core.ledger().service(BANK).map(|service| service.last_digest), Some(0));
    assert_eq!(strict_epochs(&desk), [1]);
}
