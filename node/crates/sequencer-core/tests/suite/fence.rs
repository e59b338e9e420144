//! The fence of a site that has stood still.
//!
//! In: a single leader with a store, which pauses, restarts and crashes. Checked: when a fence goes up, what it stops, and which report lifts it.

use crate::kit::desk::{LeaderRequests, message, open, output};
use crate::kit::{MS, at};
use crate::stores::{followed, leader_of, report};
use sequencer_core::{Event, Message, Now, Open, Outcome, Refusal, Request, SILENCE_NS};
use sequencer_wire::{
    ClusterVersion, FenceReport, Frames, PinId, Position, Record, RestoreMode, Retention, SessionOpen,
    StoreName, Term, Text,
};

const SILENCE_MS: u64 = SILENCE_NS / MS;
const STORE: &str = "s3://one";
const HOUR_NS: u64 = 3_600_000 * MS;

/// A leader with a store, the service 7, and the session 1, which has sent one message.
fn stored(version: ClusterVersion) -> LeaderRequests {
    let mut desk = LeaderRequests::new();
    desk.get(Request::Finalize(version)).expect("the only member supports it");
    desk.register(7, 1);
    desk.get(Request::Open(Open { timeout_ns: HOUR_NS, ..open("a") })).expect("the name is free");
    let end = desk.send(1, 1, 1);
    report(&mut desk, STORE, Position(0), end).expect("there is no gap");
    desk
}

fn restart(desk: &mut LeaderRequests, down_ms: u64) {
    desk.node.restart(1, at(desk.now_ms + down_ms));
    desk.node.win_election();
    desk.now_ms += down_ms + 600;
    desk.commit();
}

fn publish(desk: &mut LeaderRequests) -> Result<Outcome, Refusal> {
    desk.get(Request::Message(message(1, 1, 2)))
}

fn send(desk: &mut LeaderRequests, record: Record<'_>) -> Result<Outcome, Refusal> {
    desk.get(Request::Record { service: 0, replica: 0, envelope: &record.encode().body })
}

fn fence(desk: &LeaderRequests) -> Option<Position> {
    desk.node.core.ledger().fence().map(|it| it.position)
}

/// The report of a program that has asked now.
fn asked(desk: &LeaderRequests) -> Record<'static> {
    let fence = fence(desk).expect("the cluster is fenced");
    Record::FenceLifted(FenceReport { fence, asked_ns: desk.node.core.time_ns(), skipped: Text("") })
}

#[test]
fn a_site_that_has_stood_still_does_nothing_until_the_report() {
    let mut desk = stored(ClusterVersion::FENCE);
    let cause = desk.node.core.log_end();
    restart(&mut desk, SILENCE_MS);
    let gateway = Request::Open(Open { group: 5, timeout_ns: HOUR_NS, ..open("gateway") });
    assert!(matches!(publish(&mut desk), Err(Refusal::NotReady { .. })), "callers wait for a moment");
    assert!(matches!(desk.get(gateway), Err(Refusal::NotReady { .. })));
    assert_eq!(desk.get(Request::Output(output(7, 1, 1, cause))), Err(Refusal::SiteFenced));
    assert_eq!(desk.node.core.check_current(at(desk.now_ms)), Err(Refusal::SiteFenced));
    let (first, end) = (fence(&desk), desk.node.core.log_end());
    desk.wait(2 * SILENCE_MS);
    assert_eq!(desk.node.core.log_end(), end, "no tick fires a timer");
    assert_eq!(publish(&mut desk), Err(Refusal::SiteFenced));
    assert_eq!(
        send(&mut desk, Record::StoreReleased(StoreName { store: Text(STORE) })),
        Err(Refusal::SiteFenced)
    );
    assert_eq!(desk.get(Request::Retain(Retention::ARCHIVE_ENDED)), Err(Refusal::SiteFenced));
    desk.get(gateway).expect("a gateway may stand by");
    desk.get(Request::Open(Open { class: SessionOpen::LEASE_CLASS, ..open("lease") })).expect("it is free");
    desk.get(Request::Message(Message { schema_id: 0, ..message(3, 1, 1) })).expect("members can be changed");
    restart(&mut desk, 0);
    desk.wait(100);
    let holder = |desk: &LeaderRequests| desk.node.core.ledger().group(5).and_then(|it| it.holder);
    assert_eq!((fence(&desk), holder(&desk)), (first, None));
    assert_eq!(followed(&desk).ledger.fence(), desk.node.core.ledger().fence());

    let report = asked(&desk);
    send(&mut desk, report).expect("it is recent");
    publish(&mut desk).expect("the cluster acts");
    desk.wait(100);
    assert_eq!((desk.node.core.check_current(at(desk.now_ms)), holder(&desk)), (Ok(()), Some(2)));
}

#[test]
fn only_a_recent_report_about_the_newest_fence_counts() {
    let mut desk = stored(ClusterVersion::FENCE);
    restart(&mut desk, SILENCE_MS);
    let early = asked(&desk);
    desk.wait(SILENCE_MS + 1000);
    assert_eq!(send(&mut desk, early), Err(Refusal::ReportOutdated));
    // The host is suspended, so the log time stands still.
    let before = asked(&desk);
    let woken = Now { wall_ns: at(desk.now_ms).wall_ns + HOUR_NS, ..at(desk.now_ms) };
    let request = Request::Record { service: 0, replica: 0, envelope: &before.encode().body };
    assert_eq!(desk.node.core.request(&request, woken).result, Err(Refusal::ReportOutdated));
}

#[test]
fn a_program_puts_up_one_fence_at_a_time() {
    let mut desk = stored(ClusterVersion::FENCE);
    assert_eq!(fence(&desk), None);
    send(&mut desk, Record::Fenced).expect("the cluster has a store");
    let first = fence(&desk).expect("the cluster is fenced");
    assert_eq!(send(&mut desk, Record::Fenced), Ok(Outcome::AlreadyAdmitted { last: 0 }));
    assert_eq!(fence(&desk), Some(first));
    assert!(publish(&mut desk).is_err());
}

#[test]
fn a_leader_that_was_stopped_fences_before_its_first_request_query_or_heartbeat() {
    let firsts: [fn(&mut LeaderRequests); 3] = [
        |desk| assert!(publish(desk).is_err()),
        |desk| assert!(desk.node.core.check_current(at(desk.now_ms)).is_err()),
        |desk| drop(desk.node.step(Event::Tick, at(desk.now_ms))),
    ];
    for first in firsts {
        let mut desk = stored(ClusterVersion::FENCE);
        let end = desk.node.core.log_end();
        desk.now_ms += SILENCE_MS;
        first(&mut desk);
        assert_eq!(fence(&desk), Some(end));
    }
}

#[test]
fn a_crash_behind_the_first_frame_of_a_term_loses_no_fence() {
    let mut desk = stored(ClusterVersion::FENCE);
    restart(&mut desk, SILENCE_MS);
    let frames = Frames::new(&desk.node.stored, Position(0), Term(0)).flatten();
    desk.node.durable = frames.last().expect("the log has frames").at.0 as usize;
    assert_eq!(fence(&desk), Some(Position(desk.node.durable as u64)));
    restart(&mut desk, 0);
    assert!(fence(&desk).is_some());
}

#[test]
fn an_idle_cluster_is_not_fenced_by_its_silence_or_by_a_short_outage() {
    let mut desk = stored(ClusterVersion::FENCE);
    desk.wait(3 * SILENCE_MS);
    restart(&mut desk, SILENCE_MS / 2);
    publish(&mut desk).expect("the ticks show that a leader was alive");
}

#[test]
fn no_fence_goes_up_without_stores_before_the_finalization_in_a_copy_or_at_a_restore() {
    let changed = |change: Retention| {
        let mut desk = stored(ClusterVersion::FENCE);
        desk.get(Request::Retain(change)).expect("an operator may do that");
        desk
    };
    let older = stored(ClusterVersion::STRICT);
    for mut desk in [older, changed(Retention::ARCHIVE_ENDED), changed(PinId::GatewaysOff.pin())] {
        restart(&mut desk, SILENCE_MS);
        publish(&mut desk).expect("there is no fence");
    }
    let mut desk = stored(ClusterVersion::FENCE);
    restart(&mut desk, SILENCE_MS);
    let restored = followed(&desk).restored_at(Position(1 << 16), RestoreMode::Replacement, Some("old"));
    assert_eq!(fence(&leader_of(&restored)), None);
}
