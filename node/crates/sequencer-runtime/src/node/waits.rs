//! Where messages wait on the leader: a histogram of their times, in which each bucket knows the share of each stage.
//!
//! One batch at a time is traced, from the start of the turn that admits it to the end of the turn that acknowledges it. It stands for all messages that are
//! acknowledged since the previous trace. Time in the socket before the first turn is not visible here.
//!
//! Cost: a few readings of the clock, and two of the scheduler's statistics, at most once per `TRACE_EVERY_NS`. Other turns pay some comparisons.

use std::fs::File;
use std::os::unix::fs::FileExt;

use sequencer_core::Core;
use sequencer_wire::{NodeId, Position, Term};
use serde_json::{Value, json};

use crate::host::Host;
use crate::node::clock::Clock;

const TRACE_EVERY_NS: u64 = 1_000_000;
/// Bucket `n` has the times below 2^n microseconds, and the last one all longer ones as well.
const BUCKETS: usize = 26;

/// Part of a message's time on the leader.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stage {
    /// Reading and admitting requests, and waiting for a replica that runs ahead.
    Admission,
    /// Sending to the followers, and waiting for a majority once the leader's own copy is durable.
    Replication,
    /// Writing, maintaining the files, and waiting for the leader's own sync.
    Disk,
    /// Sending acknowledgements and frames to clients.
    Notification,
    /// The thread could run, but had no core.
    Scheduler,
}

type Times = [u64; 5];

#[derive(Debug, Clone, Copy, Default)]
struct Bucket {
    messages: u64,
    /// Sum over these messages, in microseconds.
    stages_us: Times,
}

struct Trace {
    term: Term,
    end: Position,
    /// End of the time that `stages_ns` covers.
    until_ns: u64,
    stages_ns: Times,
    /// Run delay of the thread at the start.
    delay_ns: u64,
}

/// See the module's description. The default traces nothing, as the simulator needs it.
#[derive(Default)]
pub(crate) struct Waits {
    clock: Option<Clock>,
    statistics: Option<File>,
    trace: Option<Trace>,
    next_ns: u64,
    /// Acknowledged messages that the buckets contain.
    counted: u64,
    buckets: [Bucket; BUCKETS],
}

impl Waits {
    /// Creates the histogram of the calling thread.
    pub(crate) fn of_this_thread(clock: Clock) -> Self {
        Self {
            clock: Some(clock),
            statistics: sequencer_platform::open_scheduler_statistics(),
            ..Self::default()
        }
    }

    /// Call it when a turn that began at `turn_ns` has taken its input. `has_held` says that the last turn held its batch back.
    #[inline]
    pub(crate) fn took_in(&mut self, core: &Core, turn_ns: u64, has_held: bool) {
        if let Some(trace) = &mut self.trace {
            let is_durable = core.status().durable.position >= trace.end;
            let stage = if is_durable { Stage::Replication } else { Stage::Disk };
            trace.spend(if has_held && !is_durable { Stage::Admission } else { stage }, turn_ns);
        } else if self.clock.is_some() && turn_ns >= self.next_ns && !core.is_flushed() && core.admits() {
            let (end, delay_ns) = (core.status().end, self.delay_ns());
            self.trace = Some(Trace {
                term: end.term,
                end: end.position,
                until_ns: turn_ns,
                stages_ns: [0; 5],
                delay_ns,
            });
            self.next_ns = turn_ns + TRACE_EVERY_NS;
        }
        self.spent(Stage::Admission);
    }

    /// Attributes the time since the last call to a stage.
    #[inline]
    pub(crate) fn spent(&mut self, stage: Stage) {
        if let (Some(trace), Some(clock)) = (&mut self.trace, &self.clock) {
            trace.spend(stage, clock.monotonic_ns());
        }
    }

    /// Call it when replies have been sent, with the number of all acknowledged messages so far.
    #[inline]
    pub(crate) fn notified(&mut self, core: &Core, acknowledged: u64) {
        self.spent(Stage::Notification);
        self.trace.take_if(|trace| core.leader().0 != trace.term);
        if let Some(trace) = self.trace.take_if(|trace| core.readable_end() >= trace.end) {
            let stages_ns = with_scheduler(trace.stages_ns, self.delay_ns().saturating_sub(trace.delay_ns));
            let messages = acknowledged - std::mem::replace(&mut self.counted, acknowledged);
            self.record(stages_ns, messages);
        }
    }

    /// The buckets with messages; `docs/reference/admin-openapi.json` describes them.
    pub(crate) fn to_json(&self) -> Value {
        let used = self.buckets.iter().enumerate().filter(|(_, bucket)| bucket.messages > 0);
        used.map(|(index, bucket)| {
            let [admission, replication, disk, notification, scheduler] = bucket.stages_us;
            json!({
                "below_us": 1_u64 << index,
                "messages": bucket.messages,
                "stages_us": {
                    "admission": admission, "replication": replication, "disk": disk,
                    "notification": notification, "scheduler": scheduler,
                },
            })
        })
        .collect()
    }

    fn record(&mut self, stages_ns: Times, messages: u64) {
        let total_us = stages_ns.iter().sum::<u64>() / 1000;
        let bucket = &mut self.buckets[((u64::BITS - total_us.leading_zeros()) as usize).min(BUCKETS - 1)];
        bucket.messages += messages;
        for (sum_us, ns) in bucket.stages_us.iter_mut().zip(stages_ns) {
            *sum_us += ns.saturating_mul(messages) / 1000;
        }
    }

    /// Time for which the thread has waited for a core so far; 0 if the kernel does not report it.
    fn delay_ns(&self) -> u64 {
        let mut text = [0; 64];
        let length = self.statistics.as_ref().and_then(|file| file.read_at(&mut text, 0).ok()).unwrap_or(0);
        let field = str::from_utf8(&text[..length]).ok().and_then(|text| text.split(' ').nth(1));
        field.and_then(|field| field.parse().ok()).unwrap_or(0)
    }
}

impl Trace {
    fn spend(&mut self, stage: Stage, now_ns: u64) {
        self.stages_ns[stage as usize] += now_ns.saturating_sub(self.until_ns);
        self.until_ns = now_ns;
    }
}

/// Moves the time without a core out of the other stages. The kernel reports only its sum, so each stage gives the same fraction.
fn with_scheduler(stages_ns: Times, delay_ns: u64) -> Times {
    let total_ns: u64 = stages_ns.iter().sum();
    let kept = total_ns.saturating_sub(delay_ns) as f64 / total_ns.max(1) as f64;
    let mut stages_ns = stages_ns.map(|ns| (ns as f64 * kept) as u64);
    stages_ns[Stage::Scheduler as usize] = delay_ns.min(total_ns);
    stages_ns
}

/// A host whose sends count as replication.
pub(crate) struct Timed<'a, H>(pub(crate) &'a mut H, pub(crate) &'a mut Waits);

impl<H: Host> Host for Timed<'_, H> {
    fn send(&mut self, to: NodeId, header: &[u8], frames: &[u8]) {
        self.0.send(to, header, frames);
        self.1.spent(Stage::Replication);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_counts_for_all_its_messages_and_keeps_its_total() {
        let mut waits = Waits::default();
        waits.record(with_scheduler([20_000, 60_000, 0, 20_000, 0], 50_000), 3);
        let stages =
            json!({"admission": 30, "replication": 90, "disk": 0, "notification": 30, "scheduler": 150});
        assert_eq!(waits.to_json(), json!([{"below_us": 128, "messages": 3, "stages_us": stages}]));
    }
}
