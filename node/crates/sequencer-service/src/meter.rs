//! Counts the inputs of each handler, and estimates their processing time from samples. Another thread reads the figures, also while a handler runs.
//!
//! Reading the clock costs as much as a small handler. So one input is timed for about every [`TIMED_EVERY_NS`] of work, and stands for the inputs up to the
//! next timed one. Their number is random, and does not depend on the timed input, so the sum is right on average even if a few inputs take most of the time.
//!
//! Invariant: the meter has no effect on the state or the outputs.

#![expect(
    clippy::disallowed_types,
    reason = "another thread reads the figures, and they never reach the state"
)]

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::sync::{Arc, Mutex, PoisonError};

const TIMED_EVERY_NS: u64 = 1_000_000;
const STRIDE_MAX: u64 = 1024;
/// Inputs of a handler that are timed after each reading, so that rare inputs get no old time.
const TIMED_AFTER_READING: u32 = 8;
const IDLE: u64 = u64::MAX;
const TIMER: u64 = 1 << 32;

/// What a handler is called for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Work {
    /// Messages or sequenced queries with this schema.
    Schema(u16),
    /// Timers of this kind.
    Timer(u32),
}

impl Work {
    fn key(self) -> u64 {
        match self {
            Self::Schema(id) => id.into(),
            Self::Timer(kind) => TIMER | u64::from(kind),
        }
    }

    fn of(key: u64) -> Self {
        if key & TIMER == 0 { Self::Schema(key as u16) } else { Self::Timer(key as u32) }
    }
}

/// Figures of an engine at one moment. They are not atomic together, so they may be one input apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reading {
    /// All inputs before this position are processed.
    pub position: u64,
    /// The handler that runs, and the log time of its input.
    pub running: Option<(Work, u64)>,
    /// Number of inputs and their time in ns, for each handler that has run.
    pub totals: Vec<(Work, u64, u64)>,
}

#[derive(Debug, Default)]
struct Totals {
    count: AtomicU64,
    total_ns: AtomicU64,
    /// Inputs to time in any case.
    owed: AtomicU32,
}

/// The side of a meter that other threads read.
#[derive(Debug)]
pub struct Gauge {
    position: AtomicU64,
    running: AtomicU64,
    time_ns: AtomicU64,
    totals: Mutex<BTreeMap<u64, Arc<Totals>>>,
}

impl Gauge {
    /// Returns the present figures.
    #[must_use]
    pub fn read(&self) -> Reading {
        let describe = |(key, it): (&u64, &Arc<Totals>)| {
            it.owed.store(TIMED_AFTER_READING, Relaxed);
            (Work::of(*key), it.count.load(Relaxed), it.total_ns.load(Relaxed))
        };
        let running = self.running.load(Relaxed);
        Reading {
            position: self.position.load(Relaxed),
            running: (running != IDLE).then(|| (Work::of(running), self.time_ns.load(Relaxed))),
            totals: self.totals.lock().unwrap_or_else(PoisonError::into_inner).iter().map(describe).collect(),
        }
    }
}

struct Handler {
    key: u64,
    totals: Arc<Totals>,
    /// Time of the last timed input.
    last_ns: u64,
    /// Moving average of the times before it.
    usual_ns: u64,
    /// Inputs until the next timed one.
    untimed: u64,
}

/// A running handler: its index, and the clock at its start if it is timed.
#[derive(Clone, Copy)]
pub(crate) struct Call(usize, Option<u64>);

/// The side of a meter that the engine writes.
pub(crate) struct Meter {
    gauge: Arc<Gauge>,
    clock: fn() -> u64,
    /// Time of reading the clock, which each measurement includes.
    clock_ns: u64,
    /// In the order of their keys.
    handlers: Vec<Handler>,
    newest: usize,
    random: u64,
}

impl Meter {
    pub(crate) fn new(clock: fn() -> u64, position: u64) -> Self {
        let (position, running, time_ns) = (position.into(), IDLE.into(), 0.into());
        let gauge = Arc::new(Gauge { position, running, time_ns, totals: Mutex::default() });
        let readings = [(); 9].map(|()| clock());
        let clock_ns = readings.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).min().unwrap_or(0);
        Self { gauge, clock, clock_ns, handlers: Vec::new(), newest: 0, random: 1 }
    }

    pub(crate) fn gauge(&self) -> Arc<Gauge> {
        Arc::clone(&self.gauge)
    }

    pub(crate) fn reach(&self, position: u64) {
        self.gauge.running.store(IDLE, Relaxed);
        self.gauge.position.store(position, Relaxed);
    }

    #[inline]
    pub(crate) fn begin(&mut self, work: Work, at: u64, time_ns: u64) -> Call {
        let key = work.key();
        if self.handlers.get(self.newest).is_none_or(|it| it.key != key) {
            self.newest = self.find(key);
        }
        self.gauge.position.store(at, Relaxed);
        self.gauge.time_ns.store(time_ns, Relaxed);
        self.gauge.running.store(key, Relaxed);
        let handler = &self.handlers[self.newest];
        let is_timed = handler.untimed == 0 || handler.totals.owed.load(Relaxed) > 0;
        Call(self.newest, is_timed.then(self.clock))
    }

    #[inline]
    pub(crate) fn end(&mut self, Call(index, began_ns): Call) {
        match began_ns {
            Some(began_ns) => self.note_time(index, (self.clock)().saturating_sub(began_ns + self.clock_ns)),
            None => self.handlers[index].untimed -= 1,
        }
        // Only this thread writes, so it needs no atomic addition, which is slow.
        let Handler { totals, last_ns, .. } = &self.handlers[index];
        totals.count.store(totals.count.load(Relaxed) + 1, Relaxed);
        totals.total_ns.store(totals.total_ns.load(Relaxed).saturating_add(*last_ns), Relaxed);
        self.gauge.running.store(IDLE, Relaxed);
    }

    fn note_time(&mut self, index: usize, took_ns: u64) {
        let handler = &mut self.handlers[index];
        let stride = (TIMED_EVERY_NS / handler.usual_ns.max(1)).min(STRIDE_MAX);
        // A linear congruential generator; its high bits are good enough to miss every rhythm of the inputs.
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        handler.untimed = (self.random >> 33) % (2 * stride + 1);
        handler.usual_ns = handler.usual_ns - handler.usual_ns / 16 + took_ns / 16;
        handler.last_ns = took_ns;
        let owed = &handler.totals.owed;
        owed.store(owed.load(Relaxed).saturating_sub(1), Relaxed);
    }

    fn find(&mut self, key: u64) -> usize {
        self.handlers.binary_search_by_key(&key, |it| it.key).unwrap_or_else(|index| {
            let totals = Arc::new(Totals::default());
            self.gauge.totals.lock().unwrap_or_else(PoisonError::into_inner).insert(key, Arc::clone(&totals));
            let handler = Handler { key, totals, last_ns: 0, usual_ns: 2 * TIMED_EVERY_NS, untimed: 0 };
            self.handlers.insert(index, handler);
            index
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        static NOW_NS: Cell<u64> = const { Cell::new(0) };
        static READINGS: Cell<u64> = const { Cell::new(0) };
    }

    fn clock() -> u64 {
        READINGS.set(READINGS.get() + 1);
        NOW_NS.replace(NOW_NS.get() + 1400)
    }

    fn run(meter: &mut Meter, work: Work, took_ns: u64) {
        let call = meter.begin(work, 0, 0);
        NOW_NS.set(NOW_NS.get() + took_ns);
        meter.end(call);
    }

    #[test]
    fn few_samples_give_the_sum_although_every_tenth_input_takes_nearly_all_the_time() {
        let mut meter = Meter::new(clock, 0);
        for index in 0..4_000_000 {
            run(&mut meter, Work::Schema(7), if index % 10 == 0 { 20_000 } else { 500 });
            run(&mut meter, Work::Timer(7), 1000);
        }
        let totals = meter.gauge.read().totals;
        let [(Work::Schema(7), 4_000_000, uneven_ns), (Work::Timer(7), 4_000_000, 4_000_000_000)] =
            totals[..]
        else {
            panic!("wrong totals: {totals:?}")
        };
        assert!(uneven_ns.abs_diff(9_800_000_000) < 980_000_000, "{uneven_ns}");
        assert!(READINGS.get() < 40_000, "{} readings of the clock for 8 M inputs", READINGS.get());
    }

    #[test]
    fn a_cheap_handler_that_becomes_slow_is_timed_after_the_next_reading() {
        let mut meter = Meter::new(clock, 0);
        (0..1000).for_each(|_| run(&mut meter, Work::Schema(1), 100));
        assert_eq!(meter.gauge.read().totals, [(Work::Schema(1), 1000, 100_000)]);
        run(&mut meter, Work::Schema(1), 50_000_000);
        assert_eq!(meter.gauge.read().totals, [(Work::Schema(1), 1001, 50_100_000)]);
    }

    #[test]
    fn the_gauge_names_the_handler_that_runs() {
        let mut meter = Meter::new(clock, 64);
        let call = meter.begin(Work::Timer(3), 128, 99);
        let reading = meter.gauge.read();
        assert_eq!((reading.position, reading.running), (128, Some((Work::Timer(3), 99))));
        meter.end(call);
        meter.reach(192);
        let reading = meter.gauge.read();
        assert_eq!((reading.position, reading.running), (192, None));
    }
}
