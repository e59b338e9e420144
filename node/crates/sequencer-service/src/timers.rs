//! Timers of a state machine, in the order in which they run: by due time, then by number.

use std::collections::BTreeMap;

/// Later than any time in the log.
pub const NEVER_NS: u64 = u64::MAX;

/// One timer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timer {
    /// Number of the timer, which is also its id; it rises with each new timer.
    pub number: u64,
    /// Due time, in ns since the Unix epoch.
    pub due_ns: u64,
    /// Kind of the timer, defined by the state machine.
    pub kind: u32,
    /// Payload that was given when the timer was set.
    pub payload: Vec<u8>,
}

/// Pending timers. Invariant: `due_ns` is the due time of the first one, or `NEVER_NS`.
#[derive(Debug, Clone)]
pub struct Timers {
    by_due: BTreeMap<(u64, u64), Timer>,
    due_of: BTreeMap<u64, u64>,
    /// Number of the next timer.
    pub next_number: u64,
    /// Due time of the first timer.
    pub due_ns: u64,
    /// Number of the next timer at the last [`Self::begin`], and the timers that were cancelled since.
    journal: Option<(u64, Vec<Timer>)>,
}

impl Timers {
    /// Creates a collection of pending timers, with the number of the next one.
    #[must_use]
    pub fn new(timers: Vec<Timer>, next_number: u64) -> Self {
        let due_of = timers.iter().map(|timer| (timer.number, timer.due_ns)).collect();
        let by_due = timers.into_iter().map(|timer| ((timer.due_ns, timer.number), timer)).collect();
        let mut timers = Self { by_due, due_of, next_number, due_ns: NEVER_NS, journal: None };
        timers.find_first();
        timers
    }

    /// Sets a timer and returns its number.
    pub fn add(&mut self, due_ns: u64, kind: u32, payload: &[u8]) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        let timer = Timer { number, due_ns, kind, payload: payload.to_vec() };
        self.by_due.insert((due_ns, number), timer);
        self.due_of.insert(number, due_ns);
        self.due_ns = self.due_ns.min(due_ns);
        number
    }

    /// Cancels a timer; returns false if it has already run, or does not exist.
    pub fn cancel(&mut self, number: u64) -> bool {
        let Some(due_ns) = self.due_of.remove(&number) else { return false };
        let timer = self.by_due.remove(&(due_ns, number));
        if let Some((_, cancelled)) = &mut self.journal {
            cancelled.extend(timer);
        }
        self.find_first();
        true
    }

    /// Returns a pending timer.
    #[must_use]
    pub fn get(&self, number: u64) -> Option<&Timer> {
        self.by_due.get(&(*self.due_of.get(&number)?, number))
    }

    /// Begins to record which timers are set and cancelled.
    pub fn begin(&mut self) {
        self.journal = Some((self.next_number, Vec::new()));
    }

    /// Ends the record, and keeps its changes.
    pub fn commit(&mut self) {
        self.journal = None;
    }

    /// Ends the record, and takes its changes back.
    pub fn undo(&mut self) {
        let Some((first, cancelled)) = self.journal.take() else { return };
        for timer in cancelled {
            self.due_of.insert(timer.number, timer.due_ns);
            self.by_due.insert((timer.due_ns, timer.number), timer);
        }
        for number in first..self.next_number {
            self.cancel(number);
        }
        self.next_number = first;
        self.find_first();
    }

    /// Removes and returns the first timer that is due at `time_ns` and has a number below `barrier`.
    pub fn take_due(&mut self, time_ns: u64, barrier: u64) -> Option<Timer> {
        let due = ..=(time_ns, u64::MAX);
        let key = *self.by_due.range(due).map(|(key, _)| key).find(|(_, number)| *number < barrier)?;
        let timer = self.by_due.remove(&key);
        self.due_of.remove(&key.1);
        self.find_first();
        timer
    }

    /// Returns the pending timers, by due time and number.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &Timer> {
        self.by_due.values()
    }

    fn find_first(&mut self) {
        self.due_ns = self.by_due.first_key_value().map_or(NEVER_NS, |((due_ns, _), _)| *due_ns);
    }
}
