//! Early answers, on the leader: a caller that has asked for them gets an output as soon as it is admitted, if its cause is committed.
//!
//! Nobody waits for the commit of such an output. So the leader holds it back for a moment, and it shares the sync of the caller's next command instead of
//! standing in its way.
//!
//! Invariant: the leader holds a batch back only if all its frames were sent as early answers, and for at most `HOLD_NS`.

use sequencer_core::{Core, Now};
use sequencer_protocol::Dispatcher;
use sequencer_sockets::Network;
use sequencer_wire::{Position, Term};

use crate::node::connections::Links;

/// Longest wait for the next command.
const HOLD_NS: u64 = 250_000;

/// See the module's description.
#[derive(Debug, Default)]
pub(crate) struct EarlyAnswers {
    /// End of the frames that were offered as early answers, and the term in which the log had them.
    offered: (Position, Term),
    /// Time at which the batch that is held back must leave.
    pub(crate) held_until_ns: Option<u64>,
    receivers: Vec<usize>,
}

impl EarlyAnswers {
    /// Sends the early answers among the new frames; returns whether the leader holds the admitted frames back in this turn.
    #[inline]
    pub(crate) fn turn<N: Network>(
        &mut self,
        core: &Core,
        filters: &mut Dispatcher,
        links: &mut Links<N>,
        now: Now,
    ) -> bool {
        let held_until_ns = self.held_until_ns.take();
        let Some(committed) =
            filters.early_position().filter(|at| core.admits() && *at >= core.buffered_from())
        else {
            return false;
        };
        let (end, term) = (core.log_end(), core.leader().0);
        let from = if self.offered.1 == term { self.offered.0.max(committed) } else { committed };
        let (mut at, mut is_all_early) = (from, true);
        for frames in core.log_bytes(from, end) {
            let fed = filters.feed_early(frames, at, core.terms().term_before(at), &mut self.receivers);
            is_all_early &= fed.is_all_early;
            let is_complete = fed.end == at.advanced(frames.len() as u64);
            at = fed.end;
            if !is_complete {
                break;
            }
        }
        self.offered = (at, term);
        for index in self.receivers.drain(..) {
            let mut sent_bytes = 0;
            if let Some(link) = links.get(index).filter(|link| super::filtered_egress::is_ready(link)) {
                filters.flush(index, committed, now.monotonic_ns, link.tail());
                if link.output_bytes() > 0 {
                    link.send(&[], &[], &mut sent_bytes);
                }
            }
            links.counts.sent_bytes += sent_bytes;
        }
        self.held_until_ns = held_until_ns
            .or((at > from).then_some(now.monotonic_ns + HOLD_NS))
            .filter(|until_ns| is_all_early && now.monotonic_ns < *until_ns && !core.is_flushed());
        self.held_until_ns.is_some()
    }
}
