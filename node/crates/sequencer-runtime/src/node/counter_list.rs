//! Counters that a node exports in shared memory, each with its name and its source.

use sequencer_core::Role;
use sequencer_sockets::Listener;
use sequencer_storage::Disk;

use crate::node::hot_loop::Hot;

/// Defines the names and values of the counters, in the same order.
macro_rules! figures {
    (|$hot:ident, $status:ident| $($name:ident: $value:expr,)*) => {
        /// Names of the counters, in the order of their values.
        pub(crate) const COUNTER_NAMES: &[&str] = &[$(stringify!($name)),*];

        impl<N: Listener, D: Disk> Hot<N, D> {
            pub(super) fn show_counters(&mut self) {
                let $hot = self;
                let Some(counters_file) = &$hot.counters else { return };
                let $status = $hot.replica.status();
                counters_file.show(&[$($value),*]);
            }
        }
    };
}

figures! {
    |hot, status|
    is_leader: u64::from(status.role == Role::Leader),
    term: status.term.0,
    leader_id: status.leader.map_or(0, |id| u64::from(id.0)),
    log_start_position: status.log_start.0,
    commit_position: status.commit.0,
    durable_position: status.durable.position.0,
    end_position: status.end.position.0,
    turns: hot.turns,
    received_bytes: hot.links.counts.received_bytes,
    sent_bytes: hot.links.counts.sent_bytes,
    connections: hot.links.len() as u64,
    connections_accepted: hot.links.counts.accepted,
    connections_dialed: hot.links.counts.dialed,
    connections_refused: hot.links.counts.refused,
    connections_closed: hot.links.counts.closed,
    peer_messages_dropped: hot.links.counts.dropped_peer_messages,
    messages_acknowledged: hot.answers.acknowledged,
    answers_voided: hot.answers.voided,
    answers_waiting: hot.answers.len() as u64,
    subscribers: (hot.egress.subscribers + hot.egress.local_readers) as u64,
    subscribers_sent_bytes: hot.egress.frames_bytes,
    query_replicas: hot.queries.offers() as u64,
    queries_waiting: hot.queries.len() as u64,
    queries_asked: hot.queries.counts.asked,
    queries_answered: hot.queries.counts.answered,
    queries_refused: hot.queries.counts.refused,
    queries_asked_again: hot.queries.counts.asked_again,
    sessions: hot.replica.core().ledger().session_count() as u64,
    campaigns: status.counters.campaigns,
    elections_won: status.counters.elections_won,
    quorums_lost: status.counters.quorum_lost,
    transfers: status.counters.transfers,
    catch_up_reads: status.counters.catch_up_reads,
    appends_damaged: status.counters.damaged_appends,
    messages_dropped: status.counters.dropped_messages,
    snapshots_installed: status.counters.installs,
    clock_jumps: status.counters.clock_jumps,
    disk_free_bytes: hot.disk.0,
    disk_is_low: u64::from(hot.disk.1),
    peer_connections_silent: hot.links.counts.silent,
    connections_not_accepted: hot.links.counts.accepts_failed,
    frames_unsupported: status.counters.frames_unsupported,
    frames_too_large: status.counters.frames_too_large,
    subscribers_local: hot.egress.local_readers as u64,
    replicas_ahead: hot.ahead.len() as u64,
    ahead_waits_answered: hot.ahead.counts.answered,
    ahead_waits_expired: hot.ahead.counts.expired,
}
