//! Begins and ends the faults of a world.

use serde_json::json;

use super::{Action, World};
use crate::profile::MS;
use crate::streams::fault::Fault;

impl World {
    /// Whether a fault keeps the process from running.
    pub(super) fn is_down(&self, member: usize) -> bool {
        self.active
            .iter()
            .any(|fault| [Fault::Killed(member), Fault::Off(member)].contains(&self.faults[*fault]))
    }

    pub(super) fn begin(&mut self, index: usize) {
        let fault = self.faults[index];
        self.active.push(index);
        self.stats.hit(fault.name());
        self.trace.event(self.tcp.now_ns(), None, "fault", || json!({"begins": format!("{fault:?}")}));
        match fault {
            Fault::Killed(member) => self.members[member].kill(&self.tcp),
            Fault::Off(member) => {
                self.tcp.set_power(member, false);
                self.members[member].kill(&self.tcp);
                self.members[member].disk.lose_power(&mut self.rng);
            }
            Fault::Paused(member) => self.members[member].paused_until_ns = u64::MAX,
            Fault::Forgotten(one, other) => {
                let count = self.tcp.forget(one, other);
                self.stats.add("connections lost silently", count);
            }
            _ => self.apply(),
        }
    }

    pub(super) fn end(&mut self, index: usize) {
        let fault = self.faults[index];
        self.active.retain(|active| *active != index);
        self.trace.event(self.tcp.now_ns(), None, "fault", || json!({"ends": format!("{fault:?}")}));
        match fault {
            Fault::Killed(member) => self.start(member),
            Fault::Off(member) => {
                self.tcp.set_power(member, true);
                self.start(member);
            }
            Fault::Paused(member) => {
                let is_still = self.active.iter().any(|active| self.faults[*active] == fault);
                if !is_still {
                    self.members[member].paused_until_ns = 0;
                    self.members[member].wake_ns = u64::MAX;
                    self.wake(member, 0);
                }
            }
            Fault::SilentNames if !self.is_silent() => {
                // Processes that still need a lost lookup repeat it.
                self.is_lost.fill(false);
                let now_ns = self.tcp.now_ns();
                for (at_ns, ..) in &mut self.lookups {
                    at_ns.get_or_insert(now_ns + 5 * MS);
                }
                self.schedule(5 * MS, Action::Found);
            }
            _ => self.apply(),
        }
    }

    /// Applies the active faults of the network, of descriptors and of disks.
    fn apply(&mut self) {
        let active: Vec<_> = self.active.iter().map(|index| self.faults[*index]).collect();
        let hosts = self.members.len() + self.programs.len() + 1;
        for one in 0..hosts {
            for other in 0..one {
                let is_cut = active.iter().any(|fault| match *fault {
                    Fault::Outage => true,
                    Fault::Isolated(host) => host == one || host == other,
                    Fault::Cut(a, b) => (a, b) == (one, other) || (a, b) == (other, one),
                    _ => false,
                });
                self.tcp.cut(one, other, is_cut);
            }
        }
        for member in 0..self.members.len() {
            let has_descriptors = !active.contains(&Fault::NoDescriptors(member));
            self.tcp.set_descriptors(member, has_descriptors);
            let disk = &self.members[member].disk;
            disk.set_descriptors((!has_descriptors).then_some(0));
            disk.set_full(active.contains(&Fault::FullDisk(member)));
            self.tcp.ignore_first(member, active.contains(&Fault::Unreachable(member)));
        }
        let loss = active.iter().map(|fault| if let Fault::Loss(rate) = fault { *rate } else { 0 }).max();
        self.tcp.set_loss(loss.unwrap_or(0));
    }
}
