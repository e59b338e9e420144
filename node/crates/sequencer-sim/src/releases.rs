//! Two releases in one cluster: members are upgraded and downgraded while an operator tries to finalize the upgrade.
//!
//! All members run the same code. One of the old release announces the first cluster version, finalizes nothing, and does not start on marked data.

use sequencer_core::{Outcome, Request};
use sequencer_storage::SplitMix64;
use sequencer_wire::ClusterVersion;

use crate::checker::Verdict;
use crate::node::NODES_MAX;
use crate::profile::MS;
use crate::world::{Action, World};

/// One in so many seeds has two releases.
pub(crate) const MIXED_EVERY: u64 = 5;

/// Release of each node.
pub(crate) struct Releases {
    /// `None` if all nodes have the new release, and nothing is finalized.
    rng: Option<SplitMix64>,
    supported: [ClusterVersion; NODES_MAX],
    /// Number of the last event that was scheduled before each node changed its release.
    changed_at: [u64; NODES_MAX],
}

impl Releases {
    pub(crate) fn new(seed: u64, is_plain: bool) -> Self {
        let rng = (!is_plain && seed.is_multiple_of(MIXED_EVERY)).then(|| SplitMix64::new(seed));
        Self { rng, supported: [ClusterVersion::NEWEST; NODES_MAX], changed_at: [0; NODES_MAX] }
    }

    /// Whether a message was sent to another release of a node. It ends with the connection whose handshake named that release.
    pub(crate) fn is_stale(&self, to: usize, event: u64) -> bool {
        event <= self.changed_at[to]
    }
}

impl World {
    /// Chooses the release of a process that has just opened its data, and exchanges versions with the others.
    pub(crate) fn choose_release(&mut self, node: usize) {
        let is_healed = self.is_healed();
        let (Some(rng), Some(replica)) = (&mut self.releases.rng, &self.nodes[node].replica) else { return };
        let wanted =
            if !is_healed && rng.below(3) == 0 { ClusterVersion::FIRST } else { ClusterVersion::NEWEST };
        if wanted < replica.required_version() {
            self.stats.hit("downgrades refused");
        }
        self.set_release(node, wanted.max(replica.required_version()));
    }

    fn set_release(&mut self, node: usize, version: ClusterVersion) {
        if std::mem::replace(&mut self.releases.supported[node], version) != version {
            // Messages to the other release end with their connections: those on their way, and those that have arrived during a pause.
            self.releases.changed_at[node] = self.queued;
            self.nodes[node].held.clear();
        }
        for other in 0..self.nodes.len() {
            for (from, to) in [(node, other), (other, node)] {
                let id = self.nodes[from].id;
                if let Some(replica) = &mut self.nodes[to].replica {
                    replica.note_version(id, self.releases.supported[from]);
                }
            }
        }
    }

    pub(crate) fn is_outdated(&self, node: usize) -> bool {
        self.releases.supported[node] < ClusterVersion::NEWEST
    }

    /// Tries to finalize. Then a member may restart: an old one, or any one just before the finalization reaches it.
    pub(crate) fn upgrade(&mut self) {
        let is_healed = self.is_healed();
        let Some(rng) = self.releases.rng.as_mut().filter(|_| !is_healed) else { return };
        let (node, delay_ns) = (rng.below(self.nodes.len() as u64) as usize, rng.below(600 * MS));
        if (self.finalize() || self.is_outdated(node)) && self.nodes[node].is_up() {
            self.take_down(node, None);
        }
        self.schedule(delay_ns, Action::Upgrade);
    }

    /// Returns whether the leader has admitted the finalization.
    fn finalize(&mut self) -> bool {
        let can_ask =
            |node: &usize| !self.is_outdated(*node) && self.nodes[*node].paused_until_ns <= self.now_ns;
        let Some(leader) = self.leader().filter(can_ask) else { return false };
        let answer = self.with_replica(leader, |replica, now, _| {
            replica.note_archiver(ClusterVersion::NEWEST);
            (
                replica.request(&Request::Finalize(ClusterVersion::NEWEST), now).result,
                replica.core().members(),
            )
        });
        let Some((Ok(Outcome::Admitted { .. }), members)) = answer else { return false };
        self.stats.hit("upgrades finalized");
        if let Some(old) = members.as_slice().iter().find(|member| self.is_outdated(member.id.0 as usize - 1))
        {
            let detail = format!("{} has the old release", old.id);
            self.checker.judge(self.now_ns, Err(("all members support a finalized version", detail)));
        }
        self.turn(leader);
        true
    }

    pub(crate) fn inspect_release(&self, node: usize) -> Verdict {
        let state = &self.nodes[node];
        match state.replica.as_ref().map(|replica| replica.core().ledger().version()) {
            Some(version) if version > self.releases.supported[node] => Err((
                "a member supports the version of its log",
                format!("{} has the old release, and a log of version {version}", state.id),
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Down;
    use crate::trace::Trace;

    /// Three members of the new release with a leader; no actors and no faults.
    fn quiet_cluster() -> World {
        let mut worlds = (1..).map(|seed| World::new(seed, true, Trace::off()));
        let mut world = worlds.find(|world| world.nodes.len() == 3).expect("most seeds have three members");
        world.profile.ambush = None;
        for node in 0..3 {
            world.start(node);
            world.set_release(node, ClusterVersion::NEWEST);
        }
        world.run_until(3_000 * MS);
        world
    }

    fn version_of_log(world: &World, node: usize) -> Option<ClusterVersion> {
        world.nodes[node].replica.as_ref().map(|replica| replica.core().ledger().version())
    }

    #[test]
    fn a_member_that_is_killed_in_a_pause_and_downgraded_gets_no_message_for_its_former_release() {
        let mut world = quiet_cluster();
        let leader = world.leader().expect("a cluster without faults has a leader");
        let member = (leader + 1) % 3;
        world.nodes[member].paused_until_ns = u64::MAX;
        assert!(world.finalize());
        world.take_down(member, Some(Down::Restarting));
        world.run_until(world.now_ns + 50 * MS);
        assert!(!world.nodes[member].held.is_empty(), "the finalization has arrived");

        world.start(member);
        world.set_release(member, ClusterVersion::FIRST);
        world.resume(member);
        world.run_until(world.now_ns + 1_000 * MS);
        assert_eq!(world.checker.violation(), None);
        assert_eq!(version_of_log(&world, leader), Some(ClusterVersion::NEWEST));
        assert_eq!(version_of_log(&world, member), Some(ClusterVersion::FIRST));
    }
}
