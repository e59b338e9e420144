//! Running ahead, on the leader: one replica of a service gets frames before they are committed, so that its outputs share their sync.
//!
//! 1. Housekeeping chooses the *runners*; see [`Queries::choose_runners`].
//! 2. When the log has a new frame whose schema a runner handles, the runner gets all frames up to the end of the log, before the followers do.
//! 3. The leader then holds the batch back until the runner has answered that frame, or the wait is over. An output that another runner handles begins a new
//!    wait, so a chain of services shares one sync.
//! 4. A runner that lets waits for a schema expire is awaited more and more rarely for that schema.
//!
//! Under load, batches share their syncs anyway, and runners get nothing. Without syncs, a commit is so quick that this holds as soon as another batch is on
//! its way.
//!
//! Invariant: uncommitted frames go only to a runner, over the connection of its offer. They are of the leader's term, and precede every switch of its service.
//! Invariant: a batch is held back for at most `WAITS_MAX` waits.

use sequencer_core::{Core, Now, ServiceState};
use sequencer_protocol::{Tell, encode_tell};
use sequencer_sockets::Network;
use sequencer_wire::{Frame, FrameKind, Frames, Position, Term};

use crate::node::config::{DurabilityName, NodeConfig};
use crate::node::connections::Links;
use crate::node::queries::{Place, Queries};

/// Limit of the uncommitted log, in bytes, up to which runners get frames.
const LIGHT_BYTES: u64 = 16 << 10;
/// Longest delay of a batch, in waits; also the longest chain of services that shares a sync for certain.
const WAITS_MAX: u64 = 4;
/// Excess of expired waits over answered ones from which the leader omits waits, and at which it omits most: all but one of 2 to this power.
const MISSES_TOLERATED: u8 = 2;
const MISSES_MAX: u8 = 8;

/// Whether a replica of this service may run ahead at the end of the log.
pub(crate) fn allows_runner(service: &ServiceState) -> bool {
    service.agree == 1 && service.switches.is_empty() && service.pending.is_none()
}

/// A schema that a runner handles, and whether waiting for its answers has paid.
#[derive(Debug)]
struct Patience {
    schema: u16,
    misses: u8,
    /// Number of waits to omit before the next attempt.
    omitted: u16,
}

impl Patience {
    fn is_worth_a_wait(&mut self) -> bool {
        let is_due = self.omitted == 0;
        self.omitted = self.omitted.saturating_sub(1);
        is_due
    }

    fn note(&mut self, is_answered: bool) {
        self.misses =
            if is_answered { self.misses.saturating_sub(1) } else { MISSES_MAX.min(self.misses + 1) };
        if !is_answered && self.misses > MISSES_TOLERATED {
            self.omitted = (1 << self.misses) - 1;
        }
    }
}

/// The replica of a service that runs ahead.
#[derive(Debug)]
struct Runner {
    place: Place,
    service: u32,
    /// Ascending by schema.
    handled: Vec<Patience>,
    /// End of the frames that it has got, or has to read in the committed log.
    sent: Position,
    /// It handles a frame behind `sent`.
    is_due: bool,
    /// The frame whose answer the leader waits for, and the index of its schema.
    awaited: Option<(Position, usize)>,
}

/// Counters since the start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct WaitCounts {
    pub(crate) answered: u64,
    pub(crate) expired: u64,
}

#[derive(Debug, Clone, Copy)]
struct Hold {
    began_ns: u64,
    until_ns: u64,
}

/// See the module's description.
#[derive(Debug, Default)]
pub(crate) struct RunningAhead {
    /// Longest wait for one runner; 0 if nobody runs ahead.
    wait_ns: u64,
    has_syncs: bool,
    term: Term,
    runners: Vec<Runner>,
    /// End of the frames that were compared with the runners' schemas.
    seen: Position,
    hold: Option<Hold>,
    message: Vec<u8>,
    pub(crate) counts: WaitCounts,
}

impl RunningAhead {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        Self {
            wait_ns: config.timing.run_ahead_us.saturating_mul(1000),
            has_syncs: config.durability == DurabilityName::Fsync,
            ..Self::default()
        }
    }

    /// Time at which the batch that is held back must leave.
    pub(crate) fn held_until_ns(&self) -> Option<u64> {
        self.hold.map(|hold| hold.until_ns)
    }

    /// Number of services with a runner.
    pub(crate) fn len(&self) -> usize {
        self.runners.len()
    }

    /// Chooses the runners again. One that stays keeps its record of waits.
    pub(crate) fn keep_house(&mut self, core: &Core, queries: &mut Queries, now: Now) {
        if self.wait_ns == 0 {
            return;
        }
        self.keep_term(core);
        let mut before = std::mem::take(&mut self.runners);
        if before.is_empty() {
            self.seen = core.log_end();
        }
        for (place, service, schemas) in queries.choose_runners(core, now) {
            let is_same = |old: &Runner| {
                (old.place, old.service) == (place, service)
                    && old.handled.iter().map(|it| &it.schema).eq(schemas)
            };
            self.runners.push(match before.iter().position(is_same) {
                Some(index) => before.swap_remove(index),
                None => {
                    let handled =
                        schemas.iter().map(|&schema| Patience { schema, misses: 0, omitted: 0 }).collect();
                    Runner { place, service, handled, sent: core.log_end(), is_due: false, awaited: None }
                }
            });
        }
    }

    fn keep_term(&mut self, core: &Core) {
        let term = core.leader().0;
        if std::mem::replace(&mut self.term, term) != term || !core.admits() {
            self.runners.clear();
        }
    }

    /// Sends new frames to the runners; returns whether the leader holds the admitted frames back in this turn.
    #[inline]
    pub(crate) fn turn<N: Network>(&mut self, core: &Core, links: &mut Links<N>, now: Now) -> bool {
        if self.runners.is_empty() && self.hold.is_none() {
            return false;
        }
        self.keep_term(core);
        self.take_answers(core);
        if !self.runners.is_empty() && core.log_end() > self.seen {
            self.serve(core, links, now);
        }
        if self.hold.is_some_and(|hold| now.monotonic_ns >= hold.until_ns) {
            for runner in &mut self.runners {
                if let Some((_, index)) = runner.awaited.take() {
                    runner.handled[index].note(false);
                    self.counts.expired += 1;
                }
            }
        }
        self.hold = self.hold.filter(|_| self.runners.iter().any(|runner| runner.awaited.is_some()));
        self.hold.is_some()
    }

    fn take_answers(&mut self, core: &Core) {
        for runner in &mut self.runners {
            let service = runner.service;
            let is_answered = |(at, _): &mut (Position, _)| {
                core.ledger().service(service).is_some_and(|it| it.last_cause >= *at)
            };
            if let Some((_, index)) = runner.awaited.take_if(is_answered) {
                runner.handled[index].note(true);
                self.counts.answered += 1;
            }
        }
    }

    fn serve<N: Network>(&mut self, core: &Core, links: &mut Links<N>, now: Now) {
        let (committed, end) = (core.readable_end(), core.log_end());
        let mut at = std::mem::replace(&mut self.seen, end).max(committed);
        self.runners.retain(|runner| core.ledger().service(runner.service).is_some_and(allows_runner));
        let is_busy = !self.has_syncs && core.status().durable.position > committed;
        if is_busy || end.0 - committed.0 > LIGHT_BYTES {
            self.runners.iter_mut().for_each(|runner| runner.awaited = None);
            return;
        }
        for bytes in core.log_bytes(at, end) {
            for frame in Frames::new(bytes, at, self.term).map_while(Result::ok) {
                self.note(&frame, !core.is_flushed(), now);
            }
            at = at.advanced(bytes.len() as u64);
        }
        for runner in self.runners.iter_mut().filter(|runner| runner.is_due) {
            runner.is_due = false;
            let Place { index, generation } = runner.place;
            let Some(link) = links.get_same(index, generation).filter(|link| !link.is_blocked()) else {
                runner.awaited = None;
                continue;
            };
            // Committed frames are repeated, so that the runner need not wait until they arrive by its subscription.
            let is_near = end.0 - runner.sent.0 <= LIGHT_BYTES && runner.sent >= core.buffered_from();
            let mut from = if is_near { runner.sent } else { runner.sent.max(committed) };
            self.message.clear();
            for frames in core.log_bytes(from, end) {
                encode_tell(&mut self.message, 0, &Tell::Uncommitted { term: self.term, from, frames });
                from = from.advanced(frames.len() as u64);
            }
            runner.sent = end;
            let mut sent_bytes = 0;
            link.send(&self.message, &[], &mut sent_bytes);
            links.counts.sent_bytes += sent_bytes;
        }
    }

    /// Finds the runners that handle a new frame, and begins to wait for them.
    fn note(&mut self, frame: &Frame<'_>, may_hold: bool, now: Now) {
        let (kind, now_ns) = (frame.fields.kind, now.monotonic_ns);
        if !matches!(kind, FrameKind::Message | FrameKind::SequencedQuery | FrameKind::Output) {
            return;
        }
        // Messages that arrive during a wait do not extend it, or it would never end under a steady load.
        let may_wait =
            may_hold && self.hold.is_none_or(|hold| kind == FrameKind::Output || hold.began_ns == now_ns);
        for runner in &mut self.runners {
            let Ok(index) = runner.handled.binary_search_by_key(&frame.fields.schema_id, |it| it.schema)
            else {
                continue;
            };
            runner.is_due = true;
            if may_wait && runner.handled[index].is_worth_a_wait() {
                runner.awaited = Some((frame.at, index));
                let began_ns = self.hold.map_or(now_ns, |hold| hold.began_ns);
                let until_ns = (now_ns + self.wait_ns).min(began_ns + WAITS_MAX * self.wait_ns);
                self.hold = Some(Hold { began_ns, until_ns });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Number of waits for 10,000 inputs, of which every `nth` is answered in time.
    fn waits(patience: &mut Patience, nth: usize) -> usize {
        let mut is_awaited = |number: &usize| {
            let waits = patience.is_worth_a_wait();
            if waits {
                patience.note(number.is_multiple_of(nth));
            }
            waits
        };
        (1..=10_000).filter(&mut is_awaited).count()
    }

    #[test]
    fn a_silent_runner_is_rarely_awaited_and_regains_the_leaders_patience() {
        let mut patience = Patience { schema: 1, misses: 0, omitted: 0 };
        assert_eq!(waits(&mut patience, 1), 10_000);
        assert!(waits(&mut patience, usize::MAX) < 50);
        assert!(waits(&mut patience, 1) > 9_700);
        assert!(waits(&mut patience, 11) < 100, "answers are too rare to pay for the waits");
    }
}
