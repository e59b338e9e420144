//! Measures how long the recent syncs of a disk took, for the status of a node.

use std::time::{Duration, Instant};

/// Syncs are counted in periods of this length. A report covers the current period and the one before it.
const PERIOD: Duration = Duration::from_secs(30);

/// Durations of the syncs that finished in the last 30 to 60 seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncTimes {
    /// Number of these syncs.
    pub count: u64,
    /// Sum of their durations.
    pub total: Duration,
    /// Longest duration, including the time that an unfinished sync has taken so far.
    pub longest: Duration,
}

/// Collects the durations of syncs, without allocating.
pub(crate) struct SyncTimer {
    origin: Instant,
    /// Number and times of the last even period and of the last odd one.
    periods: [(u64, SyncTimes); 2],
}

impl SyncTimer {
    pub(crate) fn new(origin: Instant) -> Self {
        Self { origin, periods: [(0, SyncTimes::default()); 2] }
    }

    pub(crate) fn record(&mut self, began: Instant, ended: Instant) {
        let (period, took) = (self.period_of(ended), ended.saturating_duration_since(began));
        let (number, times) = &mut self.periods[usize::from(period % 2 == 1)];
        if *number != period {
            (*number, *times) = (period, SyncTimes::default());
        }
        times.count += 1;
        times.total += took;
        times.longest = times.longest.max(took);
    }

    /// Returns the recent times. `running` is the start of an unfinished sync.
    pub(crate) fn recent(&self, now: Instant, running: Option<Instant>) -> SyncTimes {
        let longest = running.map_or(Duration::ZERO, |began| now.saturating_duration_since(began));
        let mut sum = SyncTimes { longest, ..SyncTimes::default() };
        for (_, times) in self.periods.iter().filter(|(number, _)| number + 1 >= self.period_of(now)) {
            sum.count += times.count;
            sum.total += times.total;
            sum.longest = sum.longest.max(times.longest);
        }
        sum
    }

    fn period_of(&self, time: Instant) -> u64 {
        time.saturating_duration_since(self.origin).as_secs() / PERIOD.as_secs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_sync_counts_while_it_runs_and_for_at_most_a_minute_afterwards() {
        let origin = Instant::now();
        let at = |seconds| origin + Duration::from_secs(seconds);
        let times = |count, total, longest| SyncTimes {
            count,
            total: Duration::from_secs(total),
            longest: Duration::from_secs(longest),
        };
        let mut timer = SyncTimer::new(origin);
        assert_eq!(timer.recent(at(4), Some(at(1))), times(0, 0, 3));
        timer.record(at(1), at(6));
        timer.record(at(40), at(41));
        assert_eq!(timer.recent(at(59), None), times(2, 6, 5));
        assert_eq!(timer.recent(at(60), None), times(1, 1, 1));
        timer.record(at(60), at(62));
        assert_eq!(timer.recent(at(62), None), times(2, 3, 2));
        assert_eq!(timer.recent(at(120), None), SyncTimes::default());
    }
}
