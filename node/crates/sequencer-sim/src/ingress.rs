//! Requests to a node, and its answers.
//!
//! A request may be lost, duplicated, or so late that its sender has given up. An answer is sent only when the core allows it. If the node's process or its
//! leadership ends before that, the answer is dropped.

use sequencer_core::{Answer, Outcome, Proposal, Role, Telling};
use sequencer_wire::{FrameKind, NodeId, Position};

use crate::actors::{Asked, Control, Reply, Sent, Told, View};
use crate::checker::{Checker, Verdict};
use crate::node::{SimNode, Waiting};
use crate::profile::{ELECTION_TIMEOUT_NS, MS};
use crate::state_checks::voters_of;
use crate::world::{Action, World};

impl World {
    /// Lets an actor act or handle a reply. Then posts its requests, and checks its reports.
    pub(crate) fn with_view<T>(
        &mut self,
        actor: usize,
        act: impl FnOnce(&mut dyn crate::actors::Actor, &mut View<'_>) -> T,
    ) -> T {
        // Removed nodes serve no readers, because they do not learn of new commits.
        let serves = |node: &&SimNode| self.checker.rules.is_member(node.id);
        let readable: Vec<_> =
            self.nodes.iter().map(|node| Some(node).filter(serves)?.readable(self.now_ns)).collect();
        let weak: Vec<bool> = self.nodes.iter().map(SimNode::is_weak).collect();
        let gone: Vec<bool> = self.nodes.iter().map(SimNode::is_gone).collect();
        let leader = self.leader();
        let (nodes, now_ns, runs_ahead) = (&self.nodes, self.now_ns, self.runs_ahead);
        let uncommitted = |service, from| {
            let awake = nodes.iter().filter(|node| runs_ahead && node.paused_until_ns <= now_ns);
            awake.filter_map(|node| node.replica.as_ref()).map(|replica| replica.core()).find_map(|core| {
                let (term, end) = (core.leader().0, core.log_end());
                let is_allowed =
                    core.admits() && core.ledger().service(service).is_some_and(|it| it.agree == 1);
                let has_frames =
                    (core.buffered_from()..end).contains(&from) && core.terms().term_before(from) == term;
                (is_allowed && has_frames)
                    .then(|| (term, core.log_bytes(from, end).flatten().copied().collect()))
            })
        };
        let Checker { committed, rules, .. } = &mut self.checker;
        let mut view = View {
            now_ns: self.now_ns,
            rng: &mut self.rng,
            stats: &mut self.stats,
            log: committed,
            rules,
            readable: &readable,
            uncommitted: &uncommitted,
            weak: &weak,
            gone: &gone,
            leader,
            is_healed: self.healed.is_some(),
            next_number: &mut self.next_message,
            sent: Vec::new(),
            told: Vec::new(),
        };
        let outcome = act(self.actors[actor].as_mut(), &mut view);
        let View { sent, told, .. } = view;
        for Sent { node, tag, asked } in sent {
            self.post_request(actor, node, tag, asked);
        }
        for told in told {
            let verdict = self.judge_told(&told);
            self.checker.judge(self.now_ns, verdict);
        }
        outcome
    }

    fn judge_told(&mut self, told: &Told) -> Verdict {
        if let Told::NewNode { id, data } = *told {
            self.add_node(id, data);
            return Ok(());
        }
        if let Told::Admitted { at, .. } = *told
            && self.healed.is_some_and(|healed| at >= healed)
        {
            self.served_after_healing = true;
        }
        self.checker.rules.check_told(told)
    }

    pub(crate) fn act_for(&mut self, actor: usize) {
        let delay = self.with_view(actor, |actor, view| actor.act(view));
        self.schedule(delay.max(1_000), Action::Act { actor });
    }

    fn post_request(&mut self, actor: usize, node: usize, tag: u64, asked: Asked) {
        if node >= self.nodes.len() {
            return;
        }
        self.stats.hit("requests sent");
        let copies = if self.rng.below(50) == 0 { 2 } else { 1 };
        // While two nodes believe that they lead, a request often reaches the deposed one as well.
        if let Some(other) = self.deposed_leader(node).filter(|_| self.rng.coin())
            && let Some(delay) = self.client_delay()
        {
            self.stats.hit("requests to a deposed leader");
            self.schedule(delay, Action::Ask { actor, node: other, tag, asked: Box::new(asked.clone()) });
        }
        for _ in 0..copies {
            if let Some(delay) = self.client_delay() {
                self.schedule(delay, Action::Ask { actor, node, tag, asked: Box::new(asked.clone()) });
            }
        }
    }

    /// Another node than `node` that also believes it leads.
    fn deposed_leader(&self, node: usize) -> Option<usize> {
        let leads = |other: &usize| {
            let replica = self.nodes[*other].replica.as_ref();
            *other != node && replica.is_some_and(|replica| replica.status().role == Role::Leader)
        };
        let is_one = self.nodes.get(node)?.replica.as_ref()?.status().role == Role::Leader;
        (0..self.nodes.len()).find(leads).filter(|_| is_one)
    }

    /// Delay of a request or a reply; `None` if the message is lost.
    fn client_delay(&mut self) -> Option<u64> {
        let weather = &self.network.weather;
        if weather.loss > 0 && self.rng.below(1000) < weather.loss / 2 {
            return None;
        }
        let straggles = weather.straggling > 0 && self.rng.below(1000) < weather.straggling;
        let extra = if straggles { self.rng.below(weather.straggling_ns + 1) } else { 0 };
        Some(weather.delay_min_ns + self.rng.below(weather.delay_spread_ns + 1) + extra)
    }

    /// Delivers a request to a node.
    pub(crate) fn ask(&mut self, actor: usize, node: usize, tag: u64, asked: &Asked) {
        let state = &mut self.nodes[node];
        if state.paused_until_ns > self.now_ns {
            self.stats.hit("requests to a paused process");
            return;
        }
        let now = state.now(self.now_ns);
        let Some(replica) = state.replica.as_mut() else { return };
        let voters = matches!(asked, Asked::Control(Control::Member(_))).then(|| voters_of(replica));
        let answer = replica.request(&asked.as_request(), now);
        let verdict = self.judge_admitted(node, asked, &answer, voters);
        self.checker.judge(self.now_ns, verdict);
        match &answer.result {
            Ok(_) => self.stats.hit("requests accepted"),
            Err(refusal) => self.stats.hit(refusal_name(refusal.kind())),
        }
        self.trace_control(node, asked, &answer);
        self.nodes[node].waiting.push(Waiting { actor, tag, answer });
        self.with_replica(node, |replica, _, outside| outside.trace_growth(replica.core()));
        // Sometimes the turn comes later, with the next event that wakes the node.
        if self.rng.below(4) > 0 {
            self.turn(node);
        } else {
            self.tell(node);
        }
    }

    /// Checks that an admitted request leaves the cluster able to continue, judging by the members that the leader has heard and by their free disk space.
    fn judge_admitted(
        &self,
        node: usize,
        asked: &Asked,
        answer: &Answer,
        voters_before: Option<Vec<NodeId>>,
    ) -> Verdict {
        let Ok(Outcome::Admitted { .. } | Outcome::Opened { .. }) = answer.result else { return Ok(()) };
        let Some(replica) = &self.nodes[node].replica else { return Ok(()) };
        let (id, core, voters) = (self.nodes[node].id, replica.core(), voters_of(replica));
        let was_heard = |voter: &NodeId, within_ns: u64| {
            let heard_ns = self.nodes[node].heard_ns[voter.0 as usize - 1];
            *voter == id || self.now_ns - heard_ns < within_ns
        };
        let is_full = |voter: &NodeId| core.is_low_on_space(*voter);
        let (rule, count) = match asked {
            // Learners may be added and removed at any time.
            Asked::Control(Control::Member(_)) if voters_before.as_ref() != Some(&voters) => {
                let alive = voters.iter().filter(|voter| was_heard(voter, ELECTION_TIMEOUT_NS + MS));
                ("a change of voters leaves a running majority", alive.count())
            }
            // The leader looks for silent members with each heartbeat. A new leader gives every member one election timeout to reply.
            Asked::Message { .. } | Asked::Query { .. } | Asked::Open { .. } | Asked::Output { .. }
                if voters.iter().any(is_full) && self.now_ns - self.nodes[node].led.1 > NOTICED_NS =>
            {
                let with_room = voters.iter().filter(|voter| was_heard(voter, NOTICED_NS) && !is_full(voter));
                ("while a disk is full, a majority has free space", with_room.count())
            }
            _ => return Ok(()),
        };
        if count > voters.len() / 2 {
            return Ok(());
        }
        Err((rule, format!("only {count} of {voters:?} when {id} admits {asked:?}")))
    }

    fn trace_control(&mut self, node: usize, asked: &Asked, answer: &sequencer_core::Answer) {
        if let Asked::Control(control) = asked
            && self.trace.is_on()
        {
            let id = self.nodes[node].id.0;
            let (asked, answer) = (format!("{control:?}"), format!("{:?}", answer.result));
            self.trace.event(
                self.now_ns,
                Some(id),
                "control",
                || serde_json::json!({"asked": asked, "answer": answer}),
            );
        }
    }

    /// Sends the answers that may be sent now, and drops void ones.
    pub(crate) fn tell(&mut self, node: usize) {
        let state = &mut self.nodes[node];
        let Some(replica) = &state.replica else { return };
        let core = replica.core();
        let mut told = Vec::new();
        let mut void = 0;
        state.waiting.retain(|waiting| match core.telling(&waiting.answer) {
            Telling::Wait => true,
            Telling::Void => {
                void += 1;
                false
            }
            Telling::Now => {
                told.push((waiting.actor, waiting.tag, waiting.answer.result));
                false
            }
        });
        self.stats.add("answers discarded after a leader change", void);
        for (actor, tag, reply) in told {
            if let Some(delay) = self.client_delay() {
                self.schedule(delay, Action::Reply { actor, tag, reply: Box::new(reply) });
            }
        }
    }

    pub(crate) fn deliver_reply(&mut self, actor: usize, tag: u64, reply: Reply) {
        self.with_view(actor, |actor, view| actor.reply(tag, reply, view));
    }

    /// Proposes a burst of frames to every node that believes it leads.
    pub(crate) fn flood(&mut self) {
        let Some(flood) = self.profile.flood.filter(|_| !self.is_healed()) else { return };
        let burst = 1 + self.rng.below(flood.burst_max);
        for node in 0..self.nodes.len() {
            let state = &self.nodes[node];
            let leads = state.replica.as_ref().is_some_and(|replica| replica.status().role == Role::Leader);
            if !leads || state.paused_until_ns > self.now_ns {
                continue;
            }
            for _ in 0..burst {
                let (least, most) = flood.payload_bytes;
                let payload =
                    vec![self.rng.below(256) as u8; (least + self.rng.below(most - least + 1)) as usize];
                let proposal = Proposal {
                    kind: FrameKind::ClusterVersion,
                    source_id: 0,
                    source_sequence: 0,
                    cause: Position(0),
                    schema_id: 0,
                    schema_version: 0,
                    payload: &payload,
                };
                self.with_replica(node, |replica, now, outside| {
                    // Refused proposals are not repeated.
                    let _ = replica.propose(&proposal, now);
                    outside.trace_growth(replica.core());
                });
            }
            if self.rng.below(4) > 0 {
                self.turn(node);
            }
        }
        let delay = self.rng.below(2 * flood.interval_ns) + 1;
        self.schedule(delay, Action::Flood);
    }

    /// Starts the actors at different times.
    pub(crate) fn wake_people(&mut self) {
        for actor in 0..self.actors.len() {
            let delay = self.rng.below(50 * MS) + 1;
            self.schedule(delay, Action::Act { actor });
        }
    }
}

/// Time in which a leader notices a silent member.
const NOTICED_NS: u64 = 2 * ELECTION_TIMEOUT_NS;

/// Returns a static name for the statistics of refusals.
fn refusal_name(kind: &'static str) -> &'static str {
    match kind {
        "not_leader" | "not_ready" | "handing_over" => "refused: not the leader",
        "backpressure" => "refused: backpressure",
        "log_full" => "refused: log full",
        "unknown_session" => "refused: unknown session",
        "stale_epoch" => "refused: stale epoch",
        "session_expired" => "refused: session expired",
        "sequence_gap" => "refused: sequence gap",
        "session_lost" => "refused: session lost",
        "too_many_sessions" => "refused: too many sessions",
        "not_active" => "refused: role not held",
        "not_owner" => "refused: schema of another owner",
        "epoch_over" => "refused: epoch over",
        "epoch_not_open" => "refused: epoch not open",
        "basis_replaced" => "refused: basis replaced",
        "output_gap" => "refused: output gap",
        "cause_outside" => "refused: cause outside of the epoch",
        "reader_rewound" => "refused: reader rewound",
        "trim_held" => "refused: trim held",
        "change_pending" => "refused: membership change pending",
        "not_caught_up" => "refused: learner not caught up",
        "no_majority" => "refused: no majority would be running",
        _ => "refused: other reasons",
    }
}
