//! The hot loop of a node: it owns the log and the connections, and makes all decisions. `event_loop` waits for events and runs the turns; the simulator runs
//! them too.
//!
//! Steps of a turn:
//! 1. process input: peer messages, client requests, finished reads, commands;
//! 2. [`Replica::turn`]: send all admitted frames to the followers, and write them to the disk, in one batch, unless `running_ahead` or `early_answers` holds
//!    them back;
//! 3. send the replies that are due and committed frames for subscribers, and flush the connections. This step also runs before step 2 when there is little
//!    to send and nothing was admitted.
//!
//! A batch consists of the requests that arrived during the last turn; no request waits for a batch to fill, only for its own answer.
//!
//! Cost on the leader of three members. A message has no allocation, lock or system call of its own; `waits` measures the stages of a batch.
//!
//! | per batch | per byte |
//! | --- | --- |
//! | one poll, and one read of the client's connection | one copy, and the checksum of the request |
//! | | admission: one copy into the log buffer, and the checksum of the frame |
//! | two sends to followers, two reads of their replies, two commit notices unless a batch follows | two copies |
//! | one write to the segment; with memory durability, none for a small batch or the watermark | one copy |
//! | one send of acknowledgements | |
//! | one send per remote subscriber, one signal for all local readers | one copy per remote subscriber |

use std::sync::mpsc::{Receiver, TryRecvError};

use sequencer_core::{Now, Request, Role};
use sequencer_names::Names;
use sequencer_protocol::{Keys, Leader, Refused, Role as LinkRole, Tell, encode_tell};
use sequencer_sockets::{Listener, Ready};
use sequencer_storage::Disk;
use sequencer_wire::{NodeId, Position, Term, peek_peer_length};

use crate::error::ReplicaError;
use crate::node::access::Access;
use crate::node::audit::Audit;
use crate::node::config::{Idle, NodeConfig};
use crate::node::connections::{FIRST_TOKEN, Links, ReadOutcome, Stage};
use crate::node::control::{self, Control};
use crate::node::counters::Counters;
use crate::node::early_answers::EarlyAnswers;
use crate::node::egress::Egress;
use crate::node::gateway_reports::GatewayReports;
use crate::node::ingress::{self, Intake, LeaderRequests, OUTPUT_BYTES_MAX};
use crate::node::peer_connections::Peers;
use crate::node::peer_liveness::may_answer_heartbeat;
use crate::node::pending_replies::Answers;
use crate::node::queries::Queries;
use crate::node::replica_outputs::Shares;
use crate::node::running_ahead::RunningAhead;
use crate::node::samples::Samples;
use crate::node::timing::Timing;
use crate::node::waits::{self, Timed, Waits};
use crate::replica::Replica;

/// Token which reports that a connection waits to be accepted.
pub const LISTENER: usize = 0;
/// Token which reports that another thread has something for the loop.
pub(crate) const WAKER: usize = 1;
/// Interval of the work that is not needed in each turn.
const HOUSEKEEPING_NS: u64 = 20_000_000;
/// Limit of committed bytes that are acknowledged before the replica's turn. With more in flight, a short delay makes larger batches.
const LIGHT_BYTES: u64 = 16 << 10;
/// Time that a stopping leader waits for its successor, in election timeouts.
const HAND_OVER_ELECTIONS: u64 = 3;

/// See the module's description.
pub(crate) struct Hot<N: Listener, D: Disk> {
    pub(crate) config: NodeConfig,
    pub(crate) replica: Replica<D>,
    pub(crate) links: Links<N>,
    pub(crate) peers: Peers,
    pub(crate) names: Names,
    pub(crate) timing: Timing,
    /// Connections that could not be accepted may be waiting.
    pub(crate) has_to_accept: bool,
    pub(crate) keys: Keys,
    pub(crate) answers: Answers,
    /// `None` without TLS.
    pub(crate) access: Option<Access>,
    pub(crate) audit: Audit,
    pub(crate) shares: Shares,
    pub(crate) queries: Queries,
    pub(crate) samples: Samples,
    pub(crate) gateways: GatewayReports,
    pub(crate) egress: Egress,
    pub(crate) ahead: RunningAhead,
    pub(crate) early: EarlyAnswers,
    pub(crate) waits: Waits,
    pub(crate) controls: Receiver<Control>,
    /// Exports counters to other processes; `None` in the simulator.
    pub(crate) counters: Option<Counters>,
    pub(crate) started_ns: u64,
    pub(crate) payload_bytes_max: u32,
    pub(crate) leader_told: (Term, Option<NodeId>, bool),
    /// Position up to which replies were sent to clients.
    pub(crate) told: Position,
    pub(crate) housekeeping_at_ns: u64,
    pub(crate) stop_at_ns: Option<u64>,
    pub(crate) turns: u64,
    pub(crate) disk: (u64, bool),
}

/// Parts of a node; the other fields of [`Hot`] start empty.
pub(crate) struct Parts<N: Listener, D: Disk> {
    pub(crate) config: NodeConfig,
    pub(crate) keys: Keys,
    pub(crate) replica: Replica<D>,
    pub(crate) network: N,
    /// Address of the listener.
    pub(crate) address: String,
    pub(crate) names: Names,
    pub(crate) egress: Egress,
    pub(crate) controls: Receiver<Control>,
    pub(crate) counters: Option<Counters>,
}

/// Result of a turn.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Turn {
    /// The turn processed input.
    pub did: bool,
    /// More work is ready at once.
    pub wants_more: bool,
    /// The node was asked to stop, and can end now.
    pub is_over: bool,
}

impl<N: Listener, D: Disk> Hot<N, D> {
    pub(crate) fn new(parts: Parts<N, D>, now: Now) -> Result<Self, ReplicaError> {
        let Parts { config, keys, mut replica, network, address, names, egress, controls, counters } = parts;
        // A request for the status may arrive before the first housekeeping.
        let space = replica.space()?;
        let configured: Vec<_> =
            config.peers.iter().map(|peer| (NodeId(peer.id), peer.address.clone())).collect();
        let credential = keys
            .credentials
            .iter()
            .find(|known| known.role == LinkRole::Peer && !keys.insecure)
            .map(|known| (known.identity.clone(), known.secret.clone()));
        let advertised = if config.advertise.is_empty() { address } else { config.advertise.clone() };
        let core = replica.core().config();
        let peers = Peers::new(
            config.cluster_id(),
            NodeId(config.node),
            core.data,
            advertised,
            credential,
            &configured,
        );
        Ok(Self {
            leader_told: (replica.core().leader().0, None, false),
            timing: Timing::new(core.election_timeout_ns, core.heartbeat_ns),
            payload_bytes_max: config.limits.payload_bytes.min(u64::from(u32::MAX)) as u32,
            ahead: RunningAhead::new(&config),
            early: EarlyAnswers::default(),
            config,
            replica,
            links: Links::new(network),
            peers,
            names,
            has_to_accept: false,
            keys,
            answers: Answers::default(),
            access: None,
            audit: Audit::default(),
            shares: Shares::new(),
            queries: Queries::default(),
            samples: Samples::default(),
            gateways: GatewayReports::default(),
            egress,
            waits: Waits::default(),
            controls,
            counters,
            started_ns: now.monotonic_ns,
            told: Position::START,
            housekeeping_at_ns: 0,
            stop_at_ns: None,
            turns: 0,
            disk: (space.free_bytes, space.is_low),
        })
    }

    /// Runs one turn. `ready` is the readiness that the poll reports.
    pub(crate) fn turn(
        &mut self,
        ready: impl Iterator<Item = Ready>,
        now: Now,
    ) -> Result<Turn, ReplicaError> {
        let took = self.take_in(ready, now)?;
        let has_held = self.held_until_ns().is_some();
        let holds = self.early.turn(self.replica.core(), &mut self.egress.filters, &mut self.links, now)
            | self.ahead.turn(self.replica.core(), &mut self.links, now);
        self.waits.took_in(self.replica.core(), now.monotonic_ns, has_held);
        if self.replica.core().is_flushed() && self.untold_bytes() <= LIGHT_BYTES {
            // The followers get no new frames in this turn, so replies to clients come before the commit notice to followers.
            self.tell(now);
        }
        self.replica.turn_holding(holds, now, &mut Timed(&mut self.links, &mut self.waits))?;
        self.waits.spent(waits::Stage::Disk);
        let wants_more = self.tell(now) | took.wants_more;
        self.turns += 1;
        if now.monotonic_ns >= self.housekeeping_at_ns {
            self.keep_house(now)?;
            self.waits.spent(waits::Stage::Disk);
        }
        Ok(Turn { did: took.did, wants_more, is_over: self.is_over(now)? })
    }

    /// Time at which the next turn is due even if no message arrives.
    pub(crate) fn due_ns(&self) -> u64 {
        self.replica
            .next_deadline_ns()
            .min(self.housekeeping_at_ns)
            .min(self.held_until_ns().unwrap_or(u64::MAX))
    }

    /// Time at which a reason to hold the admitted frames back ends.
    pub(crate) fn held_until_ns(&self) -> Option<u64> {
        [self.ahead.held_until_ns(), self.early.held_until_ns].into_iter().flatten().min()
    }

    /// Committed bytes whose replies were not sent yet.
    fn untold_bytes(&self) -> u64 {
        self.replica.core().readable_end().0.saturating_sub(self.told.0)
    }

    /// Sends all replies that are due, and flushes the connections; returns true when a subscriber has more to get at once.
    fn tell(&mut self, now: Now) -> bool {
        self.answers.tell(self.replica.core(), &mut self.links);
        self.told = self.replica.core().readable_end();
        self.tell_leader();
        let wants_more = self.egress.serve(&self.replica, &mut self.links, now.monotonic_ns);
        // Queries come after all traffic of the log.
        let wants_more = self.queries.turn(self.replica.core(), &mut self.links, now) | wants_more;
        let wants_more = self.links.flush() | wants_more;
        self.waits.notified(self.replica.core(), self.answers.acknowledged);
        wants_more
    }

    fn take_in(&mut self, events: impl Iterator<Item = Ready>, now: Now) -> Result<Took, ReplicaError> {
        let mut is_woken = false;
        for ready in events {
            match ready.token {
                LISTENER => self.accept(now),
                WAKER => is_woken = true,
                token => {
                    if let Some(link) = self.links.get(token - FIRST_TOKEN) {
                        link.on_ready(&ready);
                    }
                }
            }
        }
        let mut took = Took::default();
        for index in self.links.places() {
            if self.links.get(index).is_some_and(|link| link.has_work()) {
                took.did = true;
                self.read(index, now)?;
                took.wants_more |=
                    self.links.get(index).is_some_and(|link| link.is_readable && !link.is_held);
            }
        }
        // A thread that has finished wakes a sleeping loop; a loop without sleep checks for results by itself.
        if is_woken || self.config.idle != Idle::Wait {
            self.egress.take(&self.replica, &mut self.links);
            self.obey(now)?;
        }
        Ok(took)
    }

    /// Reads from a connection, and processes the complete messages.
    fn read(&mut self, index: usize, now: Now) -> Result<(), ReplicaError> {
        let is_held = self.links.get(index).is_some_and(|link| link.is_held);
        if !is_held && self.links.read(index) == ReadOutcome::Closed {
            // Messages that arrived before the end of the stream still count.
            self.take_messages(index, now)?;
            self.note_missing_tls(index);
            let peer = self.links.peer_at(index);
            self.links.close(index);
            return match peer {
                Some(id) if !self.links.is_connected(id) => {
                    self.replica.disconnected(id, now, &mut self.links)
                }
                _ => Ok(()),
            };
        }
        self.take_messages(index, now)
    }

    pub(super) fn take_messages(&mut self, index: usize, now: Now) -> Result<(), ReplicaError> {
        let Some(link) = self.links.get(index) else { return Ok(()) };
        if link.is_closing {
            return Ok(());
        }
        match &link.stage {
            Stage::Peer => self.take_peer_messages(index, now),
            Stage::Client(_) => {
                let desk = LeaderRequests {
                    replica: &mut self.replica,
                    answers: &mut self.answers,
                    shares: &mut self.shares,
                    queries: &mut self.queries,
                    samples: &mut self.samples,
                    gateways: &mut self.gateways,
                    egress: &mut self.egress,
                    audit: &self.audit,
                    limits: &self.config.limits,
                    free_bytes: self.disk.0,
                    now,
                };
                match ingress::take_in(index, link, desk) {
                    Ok(Intake::Done | Intake::Held) => {}
                    Err(error) => self.refuse(index, &Refused::from(error)),
                }
                Ok(())
            }
            Stage::Accepted { .. } | Stage::Dialing { .. } => self.take_greetings(index, now),
        }
    }

    fn take_peer_messages(&mut self, index: usize, now: Now) -> Result<(), ReplicaError> {
        let Some(link) = self.links.get(index) else { return Ok(()) };
        let generation = link.generation;
        let mut input = std::mem::replace(&mut link.input, sequencer_protocol::InputBuffer::new(0));
        let mut is_sound = true;
        while is_sound && input.len() >= 4 {
            let Ok(bytes) = peek_peer_length(input.bytes()) else {
                is_sound = false;
                break;
            };
            if bytes > input.len() {
                break;
            }
            let message = &input.bytes()[..bytes];
            // Skip replies to heartbeats: their arrival has already shown that the member is alive.
            if !may_answer_heartbeat(message) || self.replica.status().role == Role::PreCandidate {
                is_sound = self.replica.receive(message, now, &mut self.links)?.is_ok();
            }
            input.consume(bytes);
        }
        // The same member may have replaced this connection by a newer one.
        if let Some(link) = self.links.get_same(index, generation) {
            link.input = input;
        }
        if !is_sound {
            // The input was damaged in transit, so later bytes cannot be trusted. Members reconnect by themselves.
            self.links.close(index);
        }
        Ok(())
    }

    /// Notifies all clients when the leader changes, or when this node starts or stops admitting. A client that does not read is disconnected instead: its
    /// pending replies are void anyway, and later messages must follow this notice.
    fn tell_leader(&mut self) {
        let (term, id) = self.replica.core().leader();
        let now = (term, id, self.replica.core().admits());
        if now == self.leader_told {
            return;
        }
        self.leader_told = now;
        let tell = self.leader();
        for index in self.links.places() {
            let Some(link) = self.links.get(index) else { continue };
            if !matches!(link.stage, Stage::Client(_)) {
                continue;
            }
            if link.output_bytes() > OUTPUT_BYTES_MAX {
                self.links.close(index);
            } else {
                tell.encode(link.tail());
            }
        }
    }

    pub(super) fn leader(&self) -> LeaderTold {
        let (term, id) = self.replica.core().leader();
        let address = id.map_or("", |id| self.peers.address_of(id)).to_owned();
        LeaderTold { term, id, address, is_here: self.replica.core().admits() }
    }

    /// Handles the requests of the surrounding process.
    fn obey(&mut self, now: Now) -> Result<(), ReplicaError> {
        loop {
            match self.controls.try_recv() {
                Ok(Control::Status(reply)) => {
                    let json = control::status(self, now);
                    let _gone = reply.try_send(json);
                }
                Ok(Control::Command(command, reply)) => {
                    control::carry_out(&command, reply, self, now)?;
                }
                Ok(Control::Secure(access)) => self.secure(*access),
                Ok(Control::Stop { hand_over }) => self.begin_stop(hand_over, now)?,
                Err(TryRecvError::Empty) => return Ok(()),
                Err(TryRecvError::Disconnected) => return self.begin_stop(false, now),
            }
        }
    }

    fn begin_stop(&mut self, hand_over: bool, now: Now) -> Result<(), ReplicaError> {
        let election_ns = self.replica.core().config().election_timeout_ns;
        let mut patience_ns = 0;
        if hand_over
            && self.replica.status().role == Role::Leader
            && let Some(target) = control::heir(&self.replica)
        {
            patience_ns = HAND_OVER_ELECTIONS * election_ns;
            // A transfer that is already running serves the same purpose.
            let _under_way = self.replica.transfer_leadership(target, now, &mut self.links)?;
        }
        self.stop_at_ns.get_or_insert(now.monotonic_ns + patience_ns);
        Ok(())
    }

    fn is_over(&mut self, now: Now) -> Result<bool, ReplicaError> {
        let Some(stop_at_ns) = self.stop_at_ns else { return Ok(false) };
        // The new leader needs this node's vote, so the node stays until there is a leader.
        let status = self.replica.status();
        let is_handed_over = status.role != Role::Leader && status.leader.is_some();
        Ok(now.monotonic_ns >= stop_at_ns || is_handed_over)
    }

    fn keep_house(&mut self, now: Now) -> Result<(), ReplicaError> {
        self.housekeeping_at_ns = now.monotonic_ns + HOUSEKEEPING_NS;
        self.replica.maintain(now, &mut self.links)?;
        let space = self.replica.space()?;
        self.disk = (space.free_bytes, space.is_low);
        self.retain(now);
        self.queries.keep_house(&mut self.links, now);
        self.queries.watch_services(self.replica.core(), now);
        self.ahead.keep_house(self.replica.core(), &mut self.queries, now);
        self.egress.keep_house(self.replica.core(), &mut self.links, now);
        self.keep_connections(now);
        self.show_counters();
        Ok(())
    }

    /// Trims frames beyond the configured retention, unless something else still needs them.
    fn retain(&mut self, now: Now) {
        let (core, keep_bytes) = (self.replica.core(), self.config.limits.retain_bytes);
        if keep_bytes == 0 || !core.admits() || super::retention::is_trimmed_by_archiver(core) {
            return;
        }
        if let Some(floor) = core.floor_to_keep(keep_bytes) {
            // If there is no room for the frame, the next housekeeping tries again.
            let _no_room = self.replica.request(&Request::Trim { floor }, now);
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Took {
    /// The turn processed input.
    did: bool,
    /// More input is ready at once.
    wants_more: bool,
}

pub(super) struct LeaderTold {
    term: Term,
    id: Option<NodeId>,
    address: String,
    is_here: bool,
}

impl LeaderTold {
    pub(super) fn encode(&self, into: &mut Vec<u8>) {
        let leader = Leader { term: self.term, id: self.id, address: &self.address, is_here: self.is_here };
        encode_tell(into, 0, &Tell::Leader(leader));
    }
}

/// Returns new random bytes.
pub(crate) fn nonce() -> [u8; 32] {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("the system provides random bytes");
    bytes
}
