//! The simulated world of hosts: packets, turns of processes, and faults, until all programs have finished or a rule is broken.

mod faults;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::PoisonError;

use sequencer_names::Lookup;
use sequencer_storage::SplitMix64;
use sequencer_wire::mutations::{self, Bug};
use serde_json::json;

use super::fault::Fault;
use super::member::{Lookups, Member, name_of};
use super::program::{DeafProgram, Program};
use super::record::Record;
use super::serving::{Serving, View};
use super::tcp::{Tcp, address_of};
use crate::checker::{Verdict, Violation};
use crate::profile::MS;
use crate::stats::Stats;
use crate::trace::Trace;

/// Distinguishes these seeds from those of the other world.
const SEED_SALT: u64 = 0x7c9_57ea;
/// Time in which all programs must finish once the faults are over.
const FINISH_NS: u64 = 20_000 * MS;
const LOOK_NS: u64 = 50 * MS;
/// Delay between two attempts of a process to open its log.
const RETRY_NS: u64 = 1_000 * MS;
/// Memory that a member may hold for one client, in bytes: the limit of a node, plus the replies to one message.
const HELD_BYTES_MAX: usize = 5 << 20;
/// Upper limit of steps; no seed needs as many.
const STEPS_MAX: u64 = 20_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    /// A turn of a process.
    Turn {
        host: usize,
    },
    /// The end of a disk's sync.
    Synced {
        member: usize,
        life: u64,
    },
    /// The next message of a publisher.
    Publish {
        program: usize,
    },
    Begin {
        fault: usize,
    },
    End {
        fault: usize,
    },
    Start {
        member: usize,
    },
    /// The next reply of the name server.
    Found,
    Look,
}

/// See the module's description.
pub(crate) struct World {
    rng: SplitMix64,
    tcp: Tcp,
    members: Vec<Member>,
    programs: Vec<Program>,
    deaf: Option<DeafProgram>,
    record: Record,
    serving: Serving,
    queue: BinaryHeap<Reverse<(u64, u64, Action)>>,
    queued: u64,
    faults: Vec<Fault>,
    /// Indexes of the active faults.
    active: Vec<usize>,
    /// Pending lookups of host names: time of the reply, host, and lookup. The time is `None` while the name server is silent.
    lookups: Vec<(Option<u64>, usize, Lookup)>,
    /// For each member: whether it was started while no host name could be resolved.
    is_lost: Vec<bool>,
    trouble_ns: u64,
    stats: Stats,
    trace: Trace,
    violation: Option<Violation>,
}

impl World {
    pub(crate) fn new(seed: u64, trace: Trace) -> Self {
        let mut rng = SplitMix64::new(seed ^ SEED_SALT);
        let count = [1, 3, 3, 3, 3, 3, 5][rng.below(7) as usize];
        let (with_names, is_fsync) = (rng.coin(), rng.coin());
        let publishers = 1 + rng.below(3) as usize;
        let is_deaf = rng.below(8) == 0;
        let tcp = Tcp::new(count + publishers + 2, rng.next_u64());
        let members: Vec<_> =
            (0..count).map(|host| Member::new(host, count, with_names, is_fsync, rng.next_u64())).collect();
        let addresses: Vec<_> = (0..count)
            .map(|host| if with_names { name_of(host) } else { address_of(host).to_string() })
            .collect();
        let mut programs: Vec<_> = (count..count + publishers)
            .map(|host| Program::publisher(&tcp, host, addresses.clone(), rng.next_u64()))
            .collect();
        programs.push(Program::subscriber(&tcp, count + publishers, addresses, rng.next_u64()));
        let deaf = is_deaf.then(|| DeafProgram::new(&tcp, count + publishers + 1));
        let faults = (0..1 + rng.below(6)).map(|_| Fault::draw(count, is_fsync, &mut rng)).collect();
        let mut world = Self {
            trouble_ns: (5_000 + rng.below(55_000)) * MS,
            rng,
            tcp,
            serving: Serving::new(count),
            is_lost: vec![false; count],
            members,
            programs,
            deaf,
            record: Record::default(),
            queue: BinaryHeap::new(),
            queued: 0,
            faults,
            active: Vec::new(),
            lookups: Vec::new(),
            stats: Stats::default(),
            trace,
            violation: None,
        };
        world.trace.event(
            0,
            None,
            "config",
            || json!({"seed": seed, "members": count, "with_names": with_names, "is_fsync": is_fsync}),
        );
        world
    }

    /// Runs all phases: faults, healing, and the completion of all programs.
    pub(crate) fn run(mut self) -> (Option<Violation>, Stats) {
        for member in 0..self.members.len() {
            self.schedule(self.rng.clone().below(MS), Action::Start { member });
        }
        for fault in 0..self.faults.len() {
            let at_ns = self.rng.below(self.trouble_ns);
            let until_ns = (at_ns + Fault::duration(&mut self.rng)).min(self.trouble_ns);
            self.schedule(at_ns, Action::Begin { fault });
            self.schedule(until_ns, Action::End { fault });
        }
        for program in 0..self.programs.len() {
            self.schedule(0, Action::Turn { host: self.programs[program].host });
            self.schedule(MS, Action::Publish { program });
        }
        self.schedule(LOOK_NS, Action::Look);
        self.run_until(self.trouble_ns + FINISH_NS);
        if self.violation.is_none() && !self.is_over() {
            let waiting: Vec<_> = self.programs.iter().filter(|it| !it.is_done(&self.record)).collect();
            let detail = waiting.iter().map(|program| program.describe()).collect::<Vec<_>>().join("; ");
            self.judge(Err(("programs finish after all faults", detail)));
        }
        let verdict = self.record.check_all_told();
        self.judge(verdict);
        let waited = match self.serving.longest_ns / MS {
            0..1_000 => "runs with at most 1 s without a leader",
            1_000..2_000 => "runs with 1 s to 2 s without a leader",
            _ => "runs with more than 2 s without a leader",
        };
        self.stats.hit(waited);
        self.stats.add("messages committed over streams", self.record.messages());
        for caller in self.programs.iter().filter_map(|program| program.caller.as_ref()) {
            self.stats.add("answers through a filter", caller.answers as u64);
            self.stats.add("early answers", caller.early_answers);
        }
        (self.violation, self.stats)
    }

    fn judge(&mut self, verdict: Verdict) {
        if let Err((rule, detail)) = verdict
            && self.violation.is_none()
        {
            self.violation = Some(Violation { rule, detail, at_ns: self.tcp.now_ns() });
        }
    }

    fn schedule(&mut self, delay_ns: u64, action: Action) {
        self.queued += 1;
        self.queue.push(Reverse((self.tcp.now_ns() + delay_ns, self.queued, action)));
    }

    fn is_healed(&self) -> bool {
        self.tcp.now_ns() >= self.trouble_ns && self.active.is_empty()
    }

    fn is_over(&self) -> bool {
        self.is_healed()
            && self.members.iter().any(Member::admits)
            && self.programs.iter().all(|program| program.is_done(&self.record))
            && self.record.check_all_told().is_ok()
    }

    fn run_until(&mut self, end_ns: u64) {
        for _ in 0..STEPS_MAX {
            let next_ns = self.queue.peek().map_or(u64::MAX, |Reverse((at_ns, ..))| *at_ns);
            let packet_ns = self.tcp.next_ns().unwrap_or(u64::MAX);
            if self.violation.is_some() || next_ns.min(packet_ns) > end_ns {
                return;
            }
            if packet_ns <= next_ns {
                self.tcp.step();
            } else if let Some(Reverse((at_ns, _, action))) = self.queue.pop() {
                self.tcp.set_now(at_ns);
                if action == Action::Look && self.is_over() {
                    return;
                }
                self.act(action);
            }
            self.wake_processes();
        }
        self.judge(Err(("progress", format!("not finished after {STEPS_MAX} steps"))));
    }

    /// Schedules a turn for each process that was notified of an event.
    fn wake_processes(&mut self) {
        for host in 0..self.members.len() + self.programs.len() + 1 {
            if self.tcp.take_woken(host) {
                let delay_ns = self.rng.below(MS / 10);
                self.wake(host, delay_ns);
            }
        }
    }

    fn wake(&mut self, host: usize, delay_ns: u64) {
        let at_ns = self.tcp.now_ns() + delay_ns;
        let members = self.members.len();
        let wake_ns = match self.members.get_mut(host) {
            Some(member) => &mut member.wake_ns,
            None => match self.programs.get_mut(host - members) {
                Some(program) => &mut program.wake_ns,
                None => return,
            },
        };
        if at_ns < *wake_ns {
            *wake_ns = at_ns;
            self.schedule(delay_ns, Action::Turn { host });
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Turn { host } if host < self.members.len() => self.turn(host),
            Action::Turn { host } => self.let_program_act(host - self.members.len()),
            Action::Synced { member, life } => {
                if self.members[member].life == life {
                    self.members[member].is_sync_scheduled = false;
                    self.members[member].disk.complete_sync();
                    self.wake(member, 0);
                }
            }
            Action::Publish { program } => {
                if !self.is_healed() || self.programs[program].has_to_publish() {
                    self.programs[program].publish();
                    let host = self.programs[program].host;
                    self.wake(host, 0);
                }
                let delay_ns = self.rng.below(80 * MS);
                self.schedule(delay_ns, Action::Publish { program });
            }
            Action::Begin { fault } => self.begin(fault),
            Action::End { fault } => self.end(fault),
            Action::Start { member } => self.start(member),
            Action::Found => self.answer_lookups(),
            Action::Look => {
                self.look();
                self.schedule(LOOK_NS, Action::Look);
            }
        }
    }

    fn turn(&mut self, host: usize) {
        let now_ns = self.tcp.now_ns();
        let member = &mut self.members[host];
        if now_ns < member.wake_ns {
            return;
        }
        member.wake_ns = u64::MAX;
        if member.paused_until_ns > now_ns {
            let delay_ns = member.paused_until_ns - now_ns;
            return self.wake(host, delay_ns);
        }
        let turn = match member.turn(&self.tcp) {
            None => return,
            Some(Err(error)) => {
                return self
                    .judge(Err(("no member stops without a request", format!("host {host}: {error}"))));
            }
            Some(Ok(turn)) => turn,
        };
        if member.node.as_ref().is_some_and(|node| node.replica().is_full()) {
            self.stats.hit("turns of a member with a full disk");
        }
        let verdict = member.check(&self.record);
        let held = member.node.as_ref().map_or(0, |node| node.held_bytes_max());
        let due_ns = if turn.wants_more { now_ns } else { member.due_ns() };
        let has_to_sync = member.disk.pending_sync() && !member.is_sync_scheduled;
        let life = member.life;
        self.judge(verdict);
        if held > HELD_BYTES_MAX {
            self.judge(Err((
                "the memory for each client is limited",
                format!("host {host} uses {held} bytes"),
            )));
        }
        if has_to_sync {
            self.members[host].is_sync_scheduled = true;
            let delay_ns = MS / 20 + self.rng.below(MS);
            self.schedule(delay_ns, Action::Synced { member: host, life });
        }
        self.wake(host, due_ns.saturating_sub(now_ns).max(MS / 50));
        self.look_up(host);
    }

    fn let_program_act(&mut self, index: usize) {
        let now_ns = self.tcp.now_ns();
        let program = &mut self.programs[index];
        if now_ns < program.wake_ns && program.wake_ns != u64::MAX {
            return;
        }
        program.wake_ns = u64::MAX;
        let verdict = program.act(&self.record);
        let (host, due_ns) = (program.host, program.due_ns(now_ns));
        self.judge(verdict);
        if due_ns != u64::MAX {
            self.wake(host, (due_ns - now_ns).max(MS / 50));
        }
        self.look_up(host);
    }

    // Host names.

    fn lookups_of(&self, host: usize) -> &Lookups {
        match self.members.get(host) {
            Some(member) => &member.lookups,
            None => &self.programs[host - self.members.len()].lookups,
        }
    }

    fn is_silent(&self) -> bool {
        self.active.iter().any(|fault| self.faults[*fault] == Fault::SilentNames)
    }

    /// Passes the lookups of a process to the name server.
    fn look_up(&mut self, host: usize) {
        let asked: Vec<_> = {
            let mut lookups = self.lookups_of(host).lock().unwrap_or_else(PoisonError::into_inner);
            lookups.drain(..).collect()
        };
        for lookup in asked {
            let delay_ns = MS + self.rng.below(5 * MS);
            let at_ns = (!self.is_silent()).then_some(self.tcp.now_ns() + delay_ns);
            self.lookups.push((at_ns, host, lookup));
            if at_ns.is_some() {
                self.schedule(delay_ns, Action::Found);
            }
            if mutations::is_active(Bug::WaitForNames)
                && let Some(member) = self.members.get_mut(host)
            {
                member.paused_until_ns = at_ns.unwrap_or(u64::MAX);
            }
        }
    }

    fn answer_lookups(&mut self) {
        let now_ns = self.tcp.now_ns();
        let mut index = 0;
        while index < self.lookups.len() {
            if self.lookups[index].0.is_none_or(|at_ns| at_ns > now_ns) {
                index += 1;
                continue;
            }
            let (_, host, lookup) = self.lookups.remove(index);
            let found = (0..self.members.len()).find(|member| name_of(*member) == lookup.name);
            lookup.finish(Ok(found.map(address_of).into_iter().collect()));
            self.wake(host, 0);
        }
    }

    // Faults.

    fn start(&mut self, member: usize) {
        if self.members[member].node.is_some() || self.is_down(member) {
            return;
        }
        self.is_lost[member] = self.is_silent();
        let seed = self.rng.next_u64();
        let started = self.members[member].start(&self.tcp, &self.record, seed);
        self.trace.event(self.tcp.now_ns(), Some(member as u32 + 1), "start", || json!({}));
        match started {
            Ok(()) => {}
            // The process retries, as `sequencer node` does.
            Err(error) if error.is_temporary() => {
                self.stats.hit("starts without disk space or descriptors");
                return self.schedule(RETRY_NS, Action::Start { member });
            }
            Err(error) => {
                return self.judge(Err(("a member can restart", format!("host {member}: {error}"))));
            }
        }
        self.wake(member, 0);
    }

    fn look(&mut self) {
        let now_ns = self.tcp.now_ns();
        if let Some(deaf) = &mut self.deaf {
            let leader = self.members.iter().position(Member::admits).unwrap_or(0);
            deaf.act(address_of(leader));
        }
        let has = |fault: Fault| self.active.iter().any(|active| self.faults[*active] == fault);
        let is_lossy = self.active.iter().any(|active| matches!(self.faults[*active], Fault::Loss(_)));
        let is_sound: Vec<_> = (0..self.members.len())
            .map(|member| {
                let needs = [Fault::NoDescriptors, Fault::Unreachable, Fault::Paused, Fault::FullDisk];
                let needs = needs.map(|fault| fault(member));
                // A member that only a mutation stops still counts as sound.
                let runs = self.members[member].node.is_some() && !needs.into_iter().any(has);
                runs && !is_lossy && !self.is_lost[member]
            })
            .collect();
        let is_served = self.members.iter().any(|member| member.is_running(now_ns) && member.admits());
        let can_talk = |one: usize, other: usize| !self.tcp.is_cut(one, other);
        let verdict =
            self.serving.look(now_ns, &View { is_sound: &is_sound, can_talk: &can_talk, is_served });
        self.judge(verdict);
    }
}
