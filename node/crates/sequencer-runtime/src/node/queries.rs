//! Queries outside of the log: the leader forwards them from clients to replicas, without looking at their content.
//!
//! 1. A client sends a query. If it asks for the latest state, the query waits until a round of heartbeats has confirmed that no other node led when it
//!    arrived ([`Core::read_point`]). A replica must then have applied the commit position of that moment.
//! 2. The leader forwards the query to the next of the replicas that offered to answer. Their version must be the one whose outputs the log accepts, and they
//!    must not be reported as divergent.
//! 3. The replica waits until it has applied the position, and answers. The leader passes the answer to the client.
//! 4. If the replica does not answer for a while, the leader asks another one as well, and the first answer counts. Queries change nothing, so asking twice
//!    is idempotent.
//!
//! Invariant: the memory is bounded: by the number of queries for each client, each replica and the node, and by bytes for the node. Further queries are
//! refused. Invariant: no query outlives the leadership in which it arrived. Clients repeat their queries when the leader changes.
//!
//! Cost for clients without queries: one check of an empty queue in each turn. Each turn forwards a few queries, after sending all other messages.

use std::collections::{BTreeMap, VecDeque};

use sequencer_core::{Answer, Core, Now, Refusal, ServiceState, Telling};
use sequencer_protocol::{
    LinkError, Query, QueryAnswer, QueryAnswered, QueryOutcome, Serve, Tell, encode_tell,
};
use sequencer_storage::Disk;
use sequencer_wire::{ClusterVersion, Position, Term};

use crate::node::pending_replies::{Answers, Asker};
use crate::node::queries::refusal::QueryRefusal;
use crate::replica::Replica;

mod dispatch;
mod health;
mod refusal;
mod runners;
#[cfg(test)]
mod tests;

/// Largest number of unanswered queries of one connection.
const CLIENT_QUERIES_MAX: usize = 256;
/// Largest number of unanswered queries at one replica.
const REPLICA_QUERIES_MAX: usize = 256;
/// Largest number of unanswered queries in total.
const QUERIES_MAX: usize = 1024;
/// Limit of the queries' payloads and the unsent answers, in bytes.
const BYTES_MAX: usize = 16 << 20;
/// Limits of one turn: forwarded queries, and size of the answers in bytes; at least one answer is sent.
const TURN_QUERIES: usize = 64;
const TURN_BYTES: usize = 256 << 10;
/// Largest number of replicas that are asked the same query.
const ASKED_MAX: usize = 3;
/// Longest timeout of a query, in ms.
const TIMEOUT_MS_MAX: u32 = 60_000;
/// Time after which another replica is asked as well, in ns; at most a quarter of the query's remaining time.
const PATIENCE_NS: u64 = 250_000_000;
const NS_PER_MS: u64 = 1_000_000;

/// A connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) index: usize,
    /// Distinguishes the connection from earlier ones at the same index.
    pub(crate) generation: u32,
}

/// Output buffers of the connections, which are sent at the end of the turn.
pub(crate) trait Outlet {
    /// Output buffer to append to; `None` when the connection is gone.
    fn tail(&mut self, place: Place) -> Option<&mut Vec<u8>>;
    /// Whether the other side reads its messages.
    fn is_read(&mut self, place: Place) -> bool;
}

/// Counters since the start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct QueryCounts {
    pub(crate) asked: u64,
    pub(crate) answered: u64,
    pub(crate) refused: u64,
    pub(crate) asked_again: u64,
}

/// Offer of a replica to answer queries.
#[derive(Debug)]
struct Offer {
    place: Place,
    serve: Serve,
    /// Address from which the replica has connected; `None` for a Unix socket.
    host: Option<std::net::IpAddr>,
    /// Number of unanswered queries at the replica.
    asked: usize,
    halt: Option<(Position, Box<str>)>,
    /// The log had a skip at the position of the halt before the replica reported it, so that skip has not helped.
    has_halted_after_skip: bool,
    /// Newest cluster version that its build supports.
    supported: ClusterVersion,
    report: Option<health::Report>,
    steady: Option<runners::Steady>,
    runs_ahead: bool,
}

impl Offer {
    /// Whether the replica is of a release before 0.3.0, which knows no typed records.
    fn is_outdated(&self) -> bool {
        self.supported < ClusterVersion::SWITCHES
    }

    /// Whether the replica runs the active version of the service. An outdated replica has not noticed a `converted` record, so it would answer from the
    /// state of an earlier epoch of its version. It also lacks the inputs that an announced service has had before its registration. A replica
    /// that lacks the rules of the epoch may have another state than the others.
    fn has_active_version(&self, service: &ServiceState) -> bool {
        let needs_records = service.is_converted() || service.versions.start.is_some();
        let is_too_old = (self.is_outdated() && needs_records)
            || service.rules() > sequencer_wire::Rules::newest_of(self.supported);
        self.serve.version == service.current.version && !is_too_old
    }
}

#[derive(Debug)]
struct Waiting {
    client: Place,
    tag: u32,
    service: u32,
    at_least: Position,
    deadline_ns: u64,
    /// When to ask another replica as well.
    again_ns: u64,
    /// Pending confirmation that no other node led; until then `at_least` may be too low.
    confirmation: Option<Answer>,
    asked: Vec<Place>,
    /// Number of asked replicas that could not answer for now, and the reason of the last one.
    declined: usize,
    why: Option<QueryRefusal>,
    is_due: bool,
    schema_id: u16,
    schema_version: u16,
    payload: Box<[u8]>,
}

/// See the module's description.
#[derive(Debug, Default)]
pub(crate) struct Queries {
    term: Term,
    offers: Vec<Offer>,
    /// Since when each service has lacked working replicas.
    down_ns: BTreeMap<u32, u64>,
    waiting: BTreeMap<u64, Waiting>,
    /// Queries that wait for a confirmation, in the order of their rounds.
    unconfirmed: VecDeque<u64>,
    /// Queries to forward to a replica.
    due: VecDeque<u64>,
    /// Answers to send, with the client's connection and tag.
    finished: VecDeque<(Place, u32, Vec<u8>)>,
    /// Size of the payloads in `waiting` and the messages in `finished`.
    bytes: usize,
    asked: u32,
    /// Index of the offer that is next in turn.
    turn: usize,
    pub(crate) counts: QueryCounts,
}

impl Queries {
    /// Accepts a query; its answer or refusal follows later.
    ///
    /// # Errors
    /// [`QueryRefusal`]: the query was not accepted, and the refusal may be sent at once.
    pub(crate) fn ask<D: Disk>(
        &mut self,
        query: &Query<'_>,
        client: Place,
        tag: u32,
        replica: &mut Replica<D>,
        answers: &mut Answers,
        now: Now,
    ) -> Result<(), QueryRefusal> {
        let taken = self.take(query, client, tag, replica, answers, now);
        self.counts.asked += 1;
        self.counts.refused += u64::from(taken.is_err());
        taken
    }

    fn take<D: Disk>(
        &mut self,
        query: &Query<'_>,
        client: Place,
        tag: u32,
        replica: &mut Replica<D>,
        answers: &mut Answers,
        now: Now,
    ) -> Result<(), QueryRefusal> {
        if !replica.core().admits() {
            return Err(QueryRefusal::NotLeader { leader: replica.core().leader().1 });
        }
        if replica.core().ledger().service_name(query.service).is_none() {
            // Another leader may know the service, so a majority has to confirm the refusal.
            let (_, mut answer) = replica.read_point().map_err(QueryRefusal::from)?;
            answer.result = Err(Refusal::UnknownService { service: query.service });
            let Place { index, generation } = client;
            answers.answer(Asker::Link { index, generation, tag }, answer, None);
            return Ok(());
        }
        let payload = query.content.payload;
        self.check_room(client, payload.len())?;
        let mut at_least = query.at_least.max(replica.tick_for_query(now));
        let mut confirmation = None;
        if query.is_latest {
            let (commit, answer) = replica.read_point().map_err(QueryRefusal::from)?;
            // The last committed byte lies in the last committed frame.
            at_least = at_least.max(Position(commit.0.saturating_sub(1)));
            confirmation = Some(answer);
        }
        let patience_ns = u64::from(query.timeout_ms.clamp(1, TIMEOUT_MS_MAX)) * NS_PER_MS;
        self.asked = self.asked.wrapping_add(1);
        // The id contains the term, so no other leader uses it: a late answer never matches another query.
        let id = replica.status().term.0 << 32 | u64::from(self.asked);
        if confirmation.is_some() {
            self.unconfirmed.push_back(id);
        } else {
            self.due.push_back(id);
        }
        self.bytes += payload.len();
        self.waiting.insert(
            id,
            Waiting {
                client,
                tag,
                service: query.service,
                at_least,
                deadline_ns: now.monotonic_ns + patience_ns,
                again_ns: u64::MAX,
                is_due: confirmation.is_none(),
                confirmation,
                asked: Vec::new(),
                declined: 0,
                why: None,
                schema_id: query.content.schema_id,
                schema_version: query.content.schema_version,
                payload: payload.into(),
            },
        );
        Ok(())
    }

    fn check_room(&self, client: Place, payload_bytes: usize) -> Result<(), QueryRefusal> {
        let own = self.waiting.values().filter(|waiting| waiting.client == client).count();
        for (found, limit) in [(own, CLIENT_QUERIES_MAX), (self.waiting.len(), QUERIES_MAX)] {
            if found >= limit {
                return Err(QueryRefusal::TooManyQueries { limit });
            }
        }
        if self.bytes + payload_bytes > BYTES_MAX {
            return Err(QueryRefusal::NoRoom { limit_bytes: BYTES_MAX });
        }
        Ok(())
    }

    /// Handles the offer of a replica, or its withdrawal.
    pub(crate) fn serve(
        &mut self,
        place: Place,
        serve: Serve,
        host: Option<std::net::IpAddr>,
        supported: ClusterVersion,
    ) {
        self.withdraw(place);
        if serve.is_open {
            self.offers.push(Offer {
                place,
                serve,
                host,
                asked: 0,
                halt: None,
                has_halted_after_skip: false,
                supported,
                report: None,
                steady: None,
                runs_ahead: false,
            });
        }
    }

    /// Removes the offer of a replica. Queries that only this replica was asked go to another one.
    fn withdraw(&mut self, place: Place) {
        if !self.offers.iter().any(|offer| offer.place == place) {
            return;
        }
        self.offers.retain(|offer| offer.place != place);
        for (id, waiting) in &mut self.waiting {
            waiting.asked.retain(|asked| *asked != place);
            waiting.declined = waiting.declined.min(waiting.asked.len());
            if waiting.asked.is_empty() && waiting.confirmation.is_none() && !waiting.is_due {
                waiting.is_due = true;
                self.due.push_back(*id);
            }
        }
    }

    /// Handles the answer of a replica.
    ///
    /// # Errors
    /// [`LinkError`]: the state behind the answer is older than requested, so the replica cannot be trusted.
    pub(crate) fn answer(&mut self, place: Place, answer: &QueryAnswer<'_>) -> Result<(), LinkError> {
        let Some(waiting) = self.waiting.get_mut(&answer.id) else { return Ok(()) };
        if !waiting.asked.contains(&place) {
            return Ok(());
        }
        if answer.outcome == QueryOutcome::Answered && answer.applied <= waiting.at_least {
            let kind = sequencer_protocol::Kind::QueryAnswer as u8;
            return Err(LinkError::Field { kind, field: "the applied position", found: answer.applied.0 });
        }
        let Some(offer) = self.offers.iter().find(|offer| offer.place == place) else { return Ok(()) };
        let (client, tag) = (waiting.client, waiting.tag);
        let mut message = Vec::new();
        if answer.outcome == QueryOutcome::Answered {
            let Serve { replica, version, .. } = offer.serve;
            let answered =
                QueryAnswered { position: answer.position, version, replica, content: answer.content };
            encode_tell(&mut message, tag, &Tell::QueryAnswered(answered));
            self.counts.answered += 1;
        } else {
            let refusal =
                QueryRefusal::ByReplica { outcome: answer.outcome, message: answer.sentence().to_owned() };
            if answer.outcome.is_retryable() && waiting.asked.len() < ASKED_MAX {
                // Another replica may be able to answer. If there is none, the client gets this refusal.
                waiting.why = Some(refusal);
                waiting.declined += 1;
                if !std::mem::replace(&mut waiting.is_due, true) {
                    self.due.push_back(answer.id);
                }
                return Ok(());
            }
            refusal.encode(&mut message, tag);
            self.counts.refused += 1;
        }
        self.remove(answer.id);
        self.bytes += message.len();
        self.finished.push_back((client, tag, message));
        Ok(())
    }

    /// Removes a query, also from the counts of the asked replicas.
    fn remove(&mut self, id: u64) -> Option<Waiting> {
        let waiting = self.waiting.remove(&id)?;
        self.bytes -= waiting.payload.len();
        for offer in &mut self.offers {
            offer.asked -= usize::from(waiting.asked.contains(&offer.place));
        }
        Some(waiting)
    }

    /// Forwards queries and answers, up to the limits of one turn; returns true when more are ready.
    pub(crate) fn turn(&mut self, core: &Core, out: &mut impl Outlet, now: Now) -> bool {
        self.keep_term(core);
        if self.waiting.is_empty() && self.finished.is_empty() {
            return false;
        }
        self.confirm(core);
        let has_more = self.hand_out(core, out, now);
        self.tell(out) | has_more
    }

    fn keep_term(&mut self, core: &Core) {
        let term = core.leader().0;
        if term == self.term && (core.admits() || self.offers.is_empty() && self.waiting.is_empty()) {
            return;
        }
        // Clients and replicas are notified of the new leader, and repeat their queries and offers.
        let (asked, turn, counts) = (self.asked, self.turn, self.counts);
        *self = Self { term, asked, turn, counts, ..Self::default() };
    }

    fn confirm(&mut self, core: &Core) {
        while let Some(id) = self.unconfirmed.front().copied() {
            if let Some(waiting) = self.waiting.get_mut(&id)
                && let Some(answer) = &waiting.confirmation
            {
                match core.telling(answer) {
                    Telling::Wait => return,
                    Telling::Now => {
                        waiting.confirmation = None;
                        waiting.is_due = true;
                        self.due.push_back(id);
                    }
                    Telling::Void => {
                        self.remove(id);
                    }
                }
            }
            self.unconfirmed.pop_front();
        }
    }

    fn tell(&mut self, out: &mut impl Outlet) -> bool {
        let mut bytes = 0;
        while bytes < TURN_BYTES
            && let Some((client, tag, message)) = self.finished.pop_front()
        {
            self.bytes -= message.len();
            bytes += message.len();
            let is_read = out.is_read(client);
            if let Some(tail) = out.tail(client) {
                if is_read {
                    tail.extend_from_slice(&message);
                } else {
                    QueryRefusal::ClientLags.encode(tail, tag);
                }
            }
        }
        !self.finished.is_empty()
    }

    fn refuse(&mut self, id: u64, refusal: &QueryRefusal, out: &mut impl Outlet) {
        let Some(Waiting { client, tag, .. }) = self.remove(id) else { return };
        self.counts.refused += 1;
        if let Some(tail) = out.tail(client) {
            refusal.encode(tail, tag);
        }
    }

    /// Drops the offers and queries of closed connections, asks another replica when one does not answer, and refuses queries that have timed out.
    pub(crate) fn keep_house(&mut self, out: &mut impl Outlet, now: Now) {
        let gone: Vec<Place> = self.offers.iter().map(|offer| offer.place).collect();
        for place in gone.into_iter().filter(|place| out.tail(*place).is_none()) {
            self.withdraw(place);
        }
        let (mut over, mut left) = (Vec::new(), Vec::new());
        for (id, waiting) in &mut self.waiting {
            if out.tail(waiting.client).is_none() {
                left.push(*id);
            } else if now.monotonic_ns >= waiting.deadline_ns {
                over.push(*id);
            } else if now.monotonic_ns >= waiting.again_ns && waiting.asked.len() < ASKED_MAX {
                waiting.again_ns = u64::MAX;
                waiting.is_due = true;
                self.due.push_back(*id);
            }
        }
        for id in left {
            self.remove(id);
        }
        for id in over {
            let waiting = &self.waiting[&id];
            let (service, at_least, asked) = (waiting.service, waiting.at_least, waiting.asked.len());
            self.refuse(id, &QueryRefusal::TimedOut { service, at_least, asked }, out);
        }
    }

    /// Number of unanswered queries.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Number of replicas that offer to answer.
    pub(crate) fn offers(&self) -> usize {
        self.offers.len()
    }
}
