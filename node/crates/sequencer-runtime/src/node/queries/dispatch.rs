//! Chooses a replica for each query that is due, and forwards the query to it.

use sequencer_core::{Core, Now, ServiceState};
use sequencer_protocol::{Content, QueryWanted, Tell, encode_tell};
use sequencer_wire::LogVersion;

use super::refusal::QueryRefusal;
use super::{
    NS_PER_MS, Offer, Outlet, PATIENCE_NS, Queries, REPLICA_QUERIES_MAX, TURN_BYTES, TURN_QUERIES, Waiting,
};

impl Queries {
    pub(super) fn hand_out(&mut self, core: &Core, out: &mut impl Outlet, now: Now) -> bool {
        let (mut queries, mut bytes) = (0, 0);
        for _ in 0..self.due.len() {
            if queries == TURN_QUERIES || bytes >= TURN_BYTES {
                return true;
            }
            let id = self.due.pop_front().expect("the queue has this length");
            let Some(waiting) = self.waiting.get_mut(&id) else { continue };
            // A service that is only announced has no version yet.
            let service = core.ledger().service(waiting.service);
            let choice = service.map_or(Choice::None, |it| choose(&self.offers, self.turn, waiting, it, out));
            let chosen = match choice {
                Choice::Offer(index) => index,
                Choice::AllBusy => {
                    self.due.push_back(id);
                    continue;
                }
                Choice::None => {
                    waiting.is_due = false;
                    waiting.again_ns = now.monotonic_ns + PATIENCE_NS;
                    if waiting.declined >= waiting.asked.len() {
                        let version = service.map(|it| LogVersion::read(it.current.version).runner);
                        let service = waiting.service;
                        let why = waiting.why.take().unwrap_or(match version {
                            Some(version) => QueryRefusal::NoReplica { service, version },
                            None => QueryRefusal::NotStarted { service },
                        });
                        self.refuse(id, &why, out);
                    }
                    continue;
                }
            };
            self.turn = chosen + 1;
            let offer = &mut self.offers[chosen];
            let left_ns = waiting.deadline_ns.saturating_sub(now.monotonic_ns);
            let Waiting { at_least, schema_id, schema_version, payload, .. } = waiting;
            let content =
                Content { schema_id: *schema_id, schema_version: *schema_version, payload: &payload[..] };
            let timeout_ms = left_ns.div_ceil(NS_PER_MS) as u32;
            let wanted = QueryWanted { id, at_least: *at_least, timeout_ms, content };
            let tail = out.tail(offer.place).expect("the connection of the offer exists");
            encode_tell(tail, 0, &Tell::QueryWanted(wanted));
            queries += 1;
            bytes += payload.len();
            self.counts.asked_again += u64::from(!waiting.asked.is_empty());
            waiting.asked.push(offer.place);
            waiting.is_due = false;
            waiting.again_ns = now.monotonic_ns + PATIENCE_NS.min(left_ns / 4);
            offer.asked += 1;
        }
        false
    }
}

enum Choice {
    Offer(usize),
    /// All suitable replicas are busy.
    AllBusy,
    /// No suitable replica exists, or all were asked already.
    None,
}

/// Chooses the next suitable replica in turn. One that runs ahead gets its share too: a canary compares the queries of whichever replica exports the state.
fn choose(
    offers: &[Offer],
    turn: usize,
    waiting: &Waiting,
    service: &ServiceState,
    out: &mut impl Outlet,
) -> Choice {
    let mut choice = Choice::None;
    for step in 0..offers.len() {
        let index = (turn + step) % offers.len();
        let Offer { place, serve, asked, .. } = &offers[index];
        let has_diverged = service.reports.contains(&(service.current.epoch, serve.replica));
        if serve.service != waiting.service
            || !offers[index].has_active_version(service)
            || has_diverged
            || waiting.asked.contains(place)
            || out.tail(*place).is_none()
        {
            continue;
        }
        if *asked < REPLICA_QUERIES_MAX && out.is_read(*place) {
            return Choice::Offer(index);
        }
        choice = Choice::AllBusy;
    }
    choice
}
