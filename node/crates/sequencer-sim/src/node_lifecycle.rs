//! Life cycle of a node's process: start, failure and stop; and the moment when all faults are healed.

use sequencer_runtime::{Replica, ReplicaError};
use sequencer_storage::{DiskError, Durability, StorageError};
use sequencer_wire::Position;
use serde_json::json;

use crate::effects::Traced;
use crate::node::Down;
use crate::profile::MS;
use crate::trace;
use crate::world::{Action, World};

impl World {
    pub(crate) fn start(&mut self, node: usize) {
        let state = &mut self.nodes[node];
        if state.is_up() || state.down == Some(Down::ForGood) {
            return;
        }
        state.life += 1;
        state.settings.core.seed = self.rng.next_u64();
        let now = state.now(self.now_ns);
        match Replica::open(state.disk.clone(), state.settings.clone(), now) {
            Ok((replica, _)) => {
                let status = replica.status();
                state.replica = Some(replica);
                state.down = None;
                state.checked = status.log_start;
                state.digested = sequencer_wire::LogEnd::default();
                state.commit_seen = Position(0);
                state.handing_over_at = None;
                state.wake_at_ns = u64::MAX;
                state.sync_scheduled = false;
                state.paused_until_ns = 0;
                state.traced = Traced { end: status.end.position, durable: status.durable.position };
                self.choose_release(node);
                self.on_started(node);
            }
            Err(error) => self.on_failure(node, &error),
        }
    }

    fn on_started(&mut self, node: usize) {
        self.stats.hit("starts");
        let state = &mut self.nodes[node];
        let Some(replica) = state.replica.as_mut() else { return };
        let status = replica.status();
        let id = state.id;
        if let Some(claim) = status.claim {
            self.stats.hit(if claim.damaged {
                "starts with a damaged log"
            } else {
                "starts with a doubtful log"
            });
            if claim.membership {
                self.stats.hit("starts with a doubtful membership");
            }
            if claim.damaged && !state.was_damaged {
                let detail = format!("{id} finds damage below {} on a sound disk", claim.end);
                self.checker
                    .judge(self.now_ns, Err(("an undamaged disk is not reported as damaged", detail)));
            }
        }
        self.trace.event(self.now_ns, Some(id.0), "start", || {
            json!({
                "term": status.term.0, "vote": status.vote.map(|vote| vote.0),
                "claim": status.claim.map(|claim| trace::log_end(claim.end)),
                "terms": trace::term_starts(replica.core().terms().iter()), "end": trace::log_end(status.end),
                "commit": status.commit.0,
            })
        });
        let mut bytes = Vec::new();
        let mut from = status.log_start;
        let mut previous = replica.core().terms().term_before(from);
        while from < status.end.position {
            bytes.clear();
            match replica.read_stored(from, 64 << 10, &mut bytes) {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) => return self.on_failure(node, &error),
            }
            let verdict = self.checker.frames.check_recovered(id, &bytes, from, previous);
            self.checker.judge(self.now_ns, verdict);
            from = Position(from.0 + bytes.len() as u64);
            previous = replica.core().terms().term_before(from);
        }
        self.turn(node);
    }

    /// Handles the failure of a node's disk or process. Which failures are legitimate depends on the faults that the node has suffered.
    pub(crate) fn on_failure(&mut self, node: usize, error: &ReplicaError) {
        let state = &self.nodes[node];
        let (is_damaged, is_memory_lost) = match error {
            ReplicaError::Storage(StorageError::MemoryLost { .. }) => (false, true),
            ReplicaError::Storage(StorageError::Disk(DiskError::Stopped)) => {
                self.stats.hit("crashes inside a disk operation");
                return self.take_down(node, None);
            }
            ReplicaError::Storage(error) if error.is_temporary() => {
                self.stats.hit("starts without disk space");
                return self.take_down(node, None);
            }
            ReplicaError::Storage(StorageError::Disk(_)) => {
                self.stats.hit("disk errors");
                return self.take_down(node, None);
            }
            ReplicaError::Storage(_) | ReplicaError::Snapshot(_) | ReplicaError::Replay(_) => (true, false),
            ReplicaError::Config(_) | ReplicaError::Failed => (false, false),
        };
        let text = error.to_string();
        if is_memory_lost && self.profile.durability == Durability::Memory {
            self.stats.hit("nodes with memory durability that lost data");
            return self.take_down(node, Some(Down::ForGood));
        }
        if is_damaged && state.was_damaged {
            // A running node that reads damaged bytes restarts and repairs itself. A node that cannot start stays down.
            let down = if state.is_up() { None } else { Some(Down::ForGood) };
            self.stats.hit(if down.is_none() {
                "damage found by running nodes"
            } else {
                "nodes stopped by damage"
            });
            return self.take_down(node, down);
        }
        let detail = format!("{}: {text}", state.id);
        self.checker.judge(self.now_ns, Err(("an undamaged disk does not fail", detail)));
    }

    /// Ends a node's process. The process restarts after a while, unless `down` says otherwise.
    pub(crate) fn take_down(&mut self, node: usize, down: Option<Down>) {
        let state = &mut self.nodes[node];
        let id = state.id.0;
        state.replica = None;
        state.life += 1;
        state.held.clear();
        state.waiting.clear();
        state.down = Some(down.unwrap_or(Down::Restarting));
        // The disk operation in progress ends with the process.
        state.disk.crash_process();
        self.trace.event(self.now_ns, Some(id), "crash", || json!({}));
        // The kernel closes the connections of a process that has ended. After a power failure, the others only notice silence.
        if self.rng.coin() {
            self.reset_connections(node);
        }
        if down.is_none() {
            let delay = if self.is_healed() { MS } else { self.rng.below(1000 * MS) };
            self.schedule(delay, Action::Start { node });
        }
    }

    /// Ends the connections of a node, whether its process is alive or not.
    pub(crate) fn reset_connections(&mut self, node: usize) {
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            for (from, to) in [(other, node), (node, other)] {
                let delay = self.rng.below(3 * MS);
                self.schedule(delay, Action::Disconnect { from, to });
            }
        }
    }

    pub(crate) fn resume(&mut self, node: usize) {
        if self.nodes[node].paused_until_ns > self.now_ns {
            return;
        }
        let held = std::mem::take(&mut self.nodes[node].held);
        for (from, data, bytes) in held {
            self.deliver(from, node, data, bytes);
        }
        self.turn(node);
    }

    pub(crate) fn heal(&mut self) {
        self.healed = Some(self.checker.committed.end());
        self.network.weather = self.profile.calm_weather();
        self.network.unblock_all();
        self.trace.event(self.now_ns, None, "heal", || json!({}));
        for node in 0..self.nodes.len() {
            let state = &mut self.nodes[node];
            state.disk.set_free_bytes(None);
            state.slow_until_ns = 0;
            state.paused_until_ns = 0;
            if (self.profile.restarts_all_at_end || self.is_outdated(node)) && self.nodes[node].is_up() {
                self.take_down(node, None);
            }
            self.schedule(0, Action::Resume { node });
            self.schedule(MS, Action::Start { node });
        }
        self.schedule(MS, Action::CheckServing);
    }
}
