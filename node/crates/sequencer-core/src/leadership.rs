//! State that only a leader keeps, and frames that it appends without a request: session timeouts, role grants, ticks, and votes on outputs.
//!
//! 1. The leader records the log time of every message and keep-alive of a session. A new leader sets this time to its own start for all sessions.
//! 2. Each heartbeat scans a part of the sessions. A session that was silent for its whole timeout is closed by a frame.
//! 3. A vacant role is granted to the session of the group that has been open longest. If the last holder closed its session or was silent for its whole
//!    timeout, it is no longer active, and the role is granted at once. Otherwise the role is granted after that timeout, counted both from the vacancy and
//!    from the start of this leader. A holder that reopens its session gets the role back at once (`admission::sessions`).
//! 4. While the log is silent, the leader appends `ticks`, unless the cluster is closed or fenced.
//! 5. When a switch is not decided by its deadline, the leader makes it void (`admission::conversion`).
//!
//! This state is not in the log, so it must not affect the meaning of a frame. It only decides which frames a leader appends.

mod switches;
mod ticks;

use std::collections::BTreeMap;

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{Body, CloseReason, ClusterVersion, FrameKind, RoleGranted};

pub(crate) use self::switches::{Answering, ExportSender};
use crate::admission::Head;
use crate::core::Core;
use crate::event::Now;
use crate::ledger::{Group, Hot};

/// Number of outputs beyond the last admitted one for which votes are kept. A backlog shrinks by so many in each round trip.
pub(crate) const VOTES_AHEAD_MAX: u64 = 4096;
/// Largest number of replicas counted for one output.
const VOTERS_PER_OUTPUT_MAX: usize = 16;
/// Largest total size of buffered outputs that arrived early, in bytes, for all services together.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// Each heartbeat scans one part in `SCAN_PART` of all sessions, but at least `SCAN_LEAST`.
const SCAN_PART: usize = 16;
const SCAN_LEAST: usize = 64;
/// Limit for the frames that one heartbeat appends for expired sessions, so that many simultaneous timeouts do not delay messages.
const CLOSES_MAX: usize = 64;

/// See the module's description.
#[derive(Debug, Default)]
pub(crate) struct Leadership {
    /// Log time at which this leadership started.
    pub(crate) started_ns: u64,
    pub(crate) wakefulness: crate::fence::Wakefulness,
    /// Slot where the next scan for timeouts starts.
    cursor: usize,
    /// Votes on outputs that are not admitted yet, by service, epoch and output sequence.
    votes: BTreeMap<(u32, u32, u64), Tally>,
    /// Total size of the outputs that wait for earlier ones, in bytes.
    kept_bytes: usize,
    pub(crate) switches: switches::Switches,
    pub(crate) ticks: ticks::Ticks,
    /// Newest cluster version that the archiver supports, according to its last report to this leader.
    pub(crate) archiver: Option<ClusterVersion>,
    /// Builds of the connected replicas, as of the last request that could begin an epoch.
    pub(crate) builds: Vec<crate::admission::ReplicaBuild>,
}

/// Copies of one output from different replicas.
#[derive(Debug, Default)]
struct Tally {
    /// Replica, and hash of its output.
    votes: Vec<(u32, u64)>,
    /// The outputs themselves, if they arrived too early to be admitted.
    kept: Vec<Kept>,
}

/// An output that waits for earlier ones.
#[derive(Debug)]
pub(crate) struct Kept {
    hash: u64,
    pub(crate) head: Head,
    pub(crate) payload: Vec<u8>,
}

impl Tally {
    fn count(&self, hash: u64) -> u16 {
        self.votes.iter().filter(|(_, other)| *other == hash).count() as u16
    }
}

impl Leadership {
    /// Resets the state of an earlier leadership.
    fn start(&mut self, now_ns: u64) {
        *self = Self { started_ns: now_ns, ..Self::default() };
    }

    /// Records a replica's vote for output `k`. Returns how many replicas have sent an equal output. `next` is the first output that is not admitted.
    pub(crate) fn vote(
        &mut self,
        service: u32,
        epoch: u32,
        k: u64,
        next: u64,
        replica: u32,
        hash: u64,
    ) -> u16 {
        // Earlier outputs are admitted, or belong to an epoch that has ended.
        while let Some((first, _)) = self.votes.range((service, 0, 0)..(service, epoch, next)).next() {
            let first = *first;
            let gone = self.votes.remove(&first).unwrap_or_default();
            self.kept_bytes -= gone.kept.iter().map(|kept| kept.payload.len()).sum::<usize>();
        }
        let tally = self.votes.entry((service, epoch, k)).or_default();
        if !mutations::is_active(Bug::AgreeWithItself) {
            tally.votes.retain(|(other, _)| *other != replica);
        }
        if tally.votes.len() < VOTERS_PER_OUTPUT_MAX {
            tally.votes.push((replica, hash));
        }
        tally.count(hash)
    }

    /// Discards the votes and buffered outputs of a service.
    pub(crate) fn forget_votes(&mut self, service: u32) {
        let Self { votes, kept_bytes, .. } = self;
        votes.retain(|(of, _, _), tally| {
            if *of == service {
                *kept_bytes -= tally.kept.iter().map(|kept| kept.payload.len()).sum::<usize>();
            }
            *of != service
        });
    }

    /// Buffers an output that arrived early, if there is room. Replicas send outputs again that were not buffered.
    pub(crate) fn keep(&mut self, hash: u64, head: &Head, payload: &[u8]) {
        let Some(tally) = self.votes.get_mut(&(head.source_id, head.epoch, head.sequence)) else { return };
        let is_known = tally.kept.iter().any(|kept| kept.hash == hash);
        if !is_known
            && self.kept_bytes + payload.len() <= KEPT_BYTES_MAX
            && tally.kept.len() < VOTERS_PER_OUTPUT_MAX
        {
            self.kept_bytes += payload.len();
            tally.kept.push(Kept { hash, head: *head, payload: payload.to_vec() });
        }
    }

    /// Removes output `k` from the buffer and returns it, if enough replicas have sent it.
    pub(crate) fn take_agreed(&mut self, service: u32, epoch: u32, k: u64, needed: u16) -> Option<Kept> {
        let tally = self.votes.get_mut(&(service, epoch, k))?;
        let index = tally.kept.iter().position(|kept| tally.count(kept.hash) >= needed)?;
        let kept = tally.kept.swap_remove(index);
        self.kept_bytes -= kept.payload.len();
        Some(kept)
    }
}

impl Core {
    /// Starts a leadership. The timeouts of all sessions restart.
    pub(crate) fn start_leadership(&mut self) {
        let now_ns = self.clock.last_ns();
        self.leadership.start(now_ns);
        if !mutations::is_active(Bug::KeepTimeoutsOnElection) {
            self.ledger.sessions.hear_all(now_ns);
        }
    }

    /// Appends the frames that a leader adds without a request. Runs with each heartbeat, once the leader may append.
    pub(crate) fn keep_house(&mut self, now: Now) {
        if self.fence_silence(now).is_err() || !self.is_ready() || self.transfer.is_some() {
            return;
        }
        self.record_identities(now);
        self.close_silent_sessions(now);
        self.grant_roles(now);
        self.void_late_switches(now);
        self.tick_log(now);
    }

    fn close_silent_sessions(&mut self, now: Now) {
        let slots = self.ledger.sessions.slots();
        // At a new fence, keep-alives wait behind the messages of their sessions.
        if slots == 0 || self.awaits_stores() {
            return;
        }
        let now_ns = self.clock.stamp(now);
        let count = (slots / SCAN_PART).max(SCAN_LEAST).min(slots);
        let mut closed = 0;
        for _ in 0..count {
            let slot = self.leadership.cursor % slots;
            self.leadership.cursor = slot + 1;
            let Hot { id, is_live, timeout_ns, heard_ns, .. } = *self.ledger.sessions.hot(slot);
            if id == 0 || !is_live {
                continue;
            }
            let silent_ns = if mutations::is_active(Bug::ExpireByWallClock) {
                now.wall_ns.saturating_sub(heard_ns)
            } else {
                now_ns.saturating_sub(heard_ns)
            };
            if silent_ns < timeout_ns {
                continue;
            }
            // Without room, the next pass of the scan tries again.
            if self.close_session(id, CloseReason::Expired, now).is_err() || closed == CLOSES_MAX {
                return;
            }
            closed += 1;
        }
    }

    pub(crate) fn grant_roles(&mut self, now: Now) {
        let now_ns = self.clock.stamp(now);
        // Log time may have jumped when this leader took over. The last holder's own clock has not.
        let started_ns = self.leadership.started_ns;
        let is_due = |group: &Group| {
            let rests_until_ns = group.vacant_until_ns.max(started_ns.saturating_add(group.rest_ns));
            now_ns >= rests_until_ns || mutations::is_active(Bug::GrantTooEarly)
        };
        let vacant: Vec<(u32, u32)> = self
            .ledger
            .groups
            .iter()
            .filter(|(_, group)| group.holder.is_none() && is_due(group))
            .filter_map(|(id, group)| Some((*id, *group.sessions.first()?)))
            .collect();
        for (group, session) in vacant {
            if !self.grant_role(group, session, now) {
                return;
            }
        }
    }

    /// Grants a vacant role to a session. Returns false if there is no room for the frame, or if no gateway may become active.
    pub(crate) fn grant_role(&mut self, group: u32, session: u32, now: Now) -> bool {
        let is_off = self.ledger.retention().are_gateways_off() || self.ledger.fence().is_some();
        if is_off && !mutations::is_active(Bug::WriteWhenReplaced) {
            return false;
        }
        let Some(slot) = self.ledger.sessions.find(session) else { return true };
        let session_epoch = self.ledger.sessions.hot(slot).epoch;
        let epoch = self.ledger.groups.get(&group).map_or(0, |group| group.epoch) + 1;
        let head = Head { epoch, ..Head::of(FrameKind::RoleGranted, session) };
        let body = Body::RoleGranted(RoleGranted { group, session_epoch });
        self.append_control(&head, &body, false, now).is_ok()
    }
}
