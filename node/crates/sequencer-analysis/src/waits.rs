//! Finds the periods in which the inputs of one service waited.
//!
//! Invariants:
//! - Silence is not lag. Only an output proves that its cause has waited, and only from the time of that cause on.
//! - No period crosses the end of a window, and a wait counts only within its window.
//!
//! docs/guides/analyze.md states the limits below.

use std::collections::VecDeque;

use serde::Serialize;

use crate::SECOND_NS;

/// Shortest silence that counts as a stall.
pub(crate) const STALL_NS: u64 = 5 * SECOND_NS;
/// Newest silences that are kept until the next output tells whether an input waited in them.
const SILENCES_MAX: usize = 64;
/// Periods of one kind that are kept.
const PERIODS_MAX: usize = 8;
/// Samples of one period.
const POINTS_MAX: usize = 64;
/// Fewer late outputs are single stalls, and no run.
const RUN_OUTPUTS_MIN: u64 = 10;
/// A service that may have been idle for this long has ended its run of late outputs.
const IDLE_NS: u64 = 30 * SECOND_NS;

#[derive(Clone, Default, Serialize)]
pub(crate) struct Period {
    pub(crate) from_ns: u64,
    pub(crate) until_ns: u64,
    /// Longest wait.
    pub(crate) peak_ns: u64,
    /// Position of the frame with that wait.
    pub(crate) position: u64,
    /// Position of the output that has ended that wait.
    pub(crate) output: Option<u64>,
    /// Times, each with the shortest wait of the outputs up to the next one.
    pub(crate) points: Vec<(u64, u64)>,
}

#[derive(Default, Serialize)]
pub(crate) struct Periods {
    count: u64,
    /// Highest peak first.
    worst: Vec<Period>,
}

impl Periods {
    pub(crate) fn add(&mut self, period: Period) {
        self.count += 1;
        self.worst.insert(self.worst.partition_point(|one| one.peak_ns >= period.peak_ns), period);
        self.worst.truncate(PERIODS_MAX);
    }
}

/// Runs of outputs that all have waited `WAIT_MS` or more, and that last `DURATION_S` or more.
#[derive(Default, Serialize)]
#[serde(transparent)]
struct Runs<const WAIT_MS: u64, const DURATION_S: u64> {
    ended: Periods,
    #[serde(skip)]
    current: Option<Period>,
    /// Least time between two points of the current run.
    #[serde(skip)]
    step_ns: u64,
    #[serde(skip)]
    outputs: u64,
}

impl<const WAIT_MS: u64, const DURATION_S: u64> Runs<WAIT_MS, DURATION_S> {
    fn add(&mut self, now_ns: u64, wait_ns: u64, cause: u64, output: u64) {
        if wait_ns < WAIT_MS * 1_000_000 {
            return self.end();
        }
        if self.current.as_ref().is_some_and(|run| (now_ns - wait_ns).saturating_sub(run.until_ns) > IDLE_NS)
        {
            self.end();
        }
        let run = self.current.get_or_insert_with(|| {
            (self.step_ns, self.outputs) = (SECOND_NS / 4, 0);
            Period { from_ns: now_ns, ..Period::default() }
        });
        run.until_ns = now_ns;
        self.outputs += 1;
        if wait_ns > run.peak_ns {
            (run.peak_ns, run.position, run.output) = (wait_ns, cause, Some(output));
        }
        match run.points.last_mut() {
            Some((time_ns, least_ns)) if now_ns - *time_ns < self.step_ns => {
                *least_ns = wait_ns.min(*least_ns)
            }
            _ => {
                if run.points.len() == POINTS_MAX {
                    run.points = run.points.chunks(2).map(|two| (two[0].0, two[0].1.min(two[1].1))).collect();
                    self.step_ns = (now_ns - run.from_ns) / (POINTS_MAX as u64 / 2);
                }
                run.points.push((now_ns, wait_ns));
            }
        }
    }

    fn end(&mut self) {
        if let Some(run) = self.current.take().filter(|run| {
            self.outputs >= RUN_OUTPUTS_MIN && run.until_ns - run.from_ns >= DURATION_S * SECOND_NS
        }) {
            self.ended.add(run);
        }
    }
}

#[derive(Default, Serialize)]
pub(crate) struct Waits {
    /// The service sent nothing, while an input waited.
    stalls: Periods,
    lags: Runs<2000, 10>,
    /// Candidates for a growing backlog; the trend of their points decides.
    backlogs: Runs<100, 30>,
    #[serde(skip)]
    window_ns: u64,
    /// Time of the last output or progress, or of the start of the window.
    #[serde(skip)]
    heard_ns: u64,
    #[serde(skip)]
    silences: VecDeque<(u64, u64)>,
    /// Whether the service holds for a switch, so that inputs wait by design.
    #[serde(skip)]
    pub(crate) is_holding: bool,
}

impl Waits {
    pub(crate) fn new(window_ns: u64) -> Self {
        Self { window_ns, heard_ns: window_ns, ..Self::default() }
    }

    /// Notes that the service has advanced.
    pub(crate) fn hear(&mut self, now_ns: u64) {
        if now_ns - self.heard_ns >= STALL_NS && !self.is_holding {
            if self.silences.len() == SILENCES_MAX {
                self.silences.pop_front();
            }
            self.silences.push_back((self.heard_ns, now_ns));
        }
        self.heard_ns = now_ns;
    }

    /// Notes an output, whose cause was in the log at `cause_ns`.
    pub(crate) fn answer(&mut self, now_ns: u64, output: u64, cause: u64, cause_ns: u64) {
        self.hear(now_ns);
        // Outputs are in the order of their causes, so no later one proves more about these silences.
        while let Some((from_ns, until_ns)) = self.silences.pop_front() {
            let from_ns = from_ns.max(cause_ns);
            let peak_ns = until_ns.saturating_sub(from_ns);
            if peak_ns >= STALL_NS {
                self.stalls.add(Period {
                    from_ns,
                    until_ns,
                    peak_ns,
                    position: cause,
                    output: Some(output),
                    points: Vec::new(),
                });
            }
        }
        let wait_ns = if self.is_holding { 0 } else { now_ns - cause_ns.max(self.window_ns) };
        self.lags.add(now_ns, wait_ns, cause, output);
        self.backlogs.add(now_ns, wait_ns, cause, output);
    }

    /// Ends the window at one time, and begins the next at another.
    pub(crate) fn end_window(&mut self, last_ns: u64, next_ns: u64) {
        self.hear(last_ns);
        self.lags.end();
        self.backlogs.end();
        (self.window_ns, self.heard_ns) = (next_ns, next_ns);
    }
}
