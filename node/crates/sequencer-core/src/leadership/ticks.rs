//! Ticks: frames that let log time pass while nothing else is appended.
//!
//! A service names its interval in its registration. Each tick costs every member a sync, so the leader leaves most of them out while it knows that no timer of
//! the service is due. It knows that from a replica that has applied all frames but *blank* ones, which no service handles: ticks, and messages
//! without a schema, such as the heartbeats of gateways.
//!
//! Invariant: a tick that would fire a timer is never left out. Only a frame that is not blank, or the firing of the first timer, changes the timers.
//! Invariant: a query sees a log time that is as recent as with all ticks.

use std::collections::BTreeMap;
use std::ops::Range;

use sequencer_wire::{Body, FrameKind, Position};

use crate::admission::Head;
use crate::core::Core;
use crate::event::Now;
use crate::ledger::ServiceState;

/// Interval of the ticks that no timer needs. They show readers of the log, and the next leader, that its leader was alive.
const QUIET_NS: u64 = 2_000_000_000;

/// See the module's description.
#[derive(Debug, Default)]
pub(crate) struct Ticks {
    /// The newest consecutive blank frames.
    blank: Range<Position>,
    /// For each service: an applied position, and the log time of the first timer there.
    timers: BTreeMap<u32, (Position, u64)>,
    /// End of the log when a tick was last left out.
    omitted_at: Position,
}

impl Ticks {
    /// Notes a frame that the leader has appended.
    #[inline]
    pub(crate) fn note_frame(&mut self, head: &Head, frame: Range<Position>) {
        if head.schema_id == 0 && matches!(head.kind, FrameKind::Tick | FrameKind::Message) {
            self.blank = self.blank_from(frame.start)..frame.end;
        }
    }

    /// Position from which a log with this end has only blank frames.
    fn blank_from(&self, end: Position) -> Position {
        if self.blank.end == end { self.blank.start } else { end }
    }
}

impl Core {
    /// Notes the log time of a service's first timer, when the committed log is applied up to a position.
    pub fn note_timer(&mut self, service: u32, applied: Position, due_ns: u64) {
        let known = self.leadership.ticks.timers.entry(service).or_default();
        if (known.0..=self.commit).contains(&applied) {
            *known = (applied, due_ns);
        }
    }

    /// Makes up for the ticks that were left out. Returns the position of a frame that a query must see, to get a recent log time.
    pub fn tick_for_query(&mut self, now: Now) -> Position {
        let at = self.leadership.ticks.omitted_at;
        if at == self.log.end() && self.check_leading().is_ok() {
            self.append_tick(now);
        }
        if at < self.log.end() { at } else { Position::START }
    }

    pub(super) fn tick_log(&mut self, now: Now) {
        let now_ns = self.clock.stamp(now);
        let silent_ns = now_ns.saturating_sub(self.last_frame_ns);
        let due = || self.ledger.services.iter().filter(|(_, it)| (1..=silent_ns).contains(&it.tick_ns));
        let is_quiet = silent_ns >= QUIET_NS;
        if (is_quiet && self.is_guarded())
            || due().any(|(id, service)| is_quiet || self.may_need_tick(*id, service, now_ns))
        {
            self.append_tick(now);
        } else if due().next().is_some() {
            self.leadership.ticks.omitted_at = self.log.end();
        }
    }

    fn may_need_tick(&self, id: u32, service: &ServiceState, now_ns: u64) -> bool {
        let is_switching = !service.switches.is_empty() || service.pending.is_some();
        let timer = self.leadership.ticks.timers.get(&id);
        let blank_from = self.leadership.ticks.blank_from(self.log.end());
        is_switching || timer.is_none_or(|(applied, due_ns)| *applied < blank_from || *due_ns <= now_ns)
    }

    fn append_tick(&mut self, now: Now) {
        if self.check_open().is_ok() {
            // Without room the tick is not needed: other frames are being appended.
            let _ = self.append_control(&Head::of(FrameKind::Tick, 0), &Body::Tick, false, now);
        }
    }
}
