//! Finds the inputs that still lack an answer at the end of the log, of schemas that a service has always answered.
//!
//! The log does not say which schemas a service handles, and a service need not answer. So a schema counts only if, from the first answer on, each of its
//! frames has caused an output, and only while the service has not passed the oldest one without an answer.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::causes::{Causes, Link};
use crate::waits::STALL_NS;

/// Schemas that are followed for one service.
const SCHEMAS_MAX: usize = 256;
/// Fewer answers in a row may be chance.
const ANSWERED_MIN: u64 = 10;

/// Inputs of one schema without an answer.
#[derive(Serialize)]
pub(crate) struct Unanswered {
    schema: u16,
    answered: u64,
    count: u64,
    position: u64,
    time_ns: u64,
}

/// Answers to one schema.
struct Streak {
    answered: u64,
    last: Link,
    /// The input behind `last`, once `find_next` has seen it.
    next: Option<Link>,
}

#[derive(Default)]
pub(crate) struct Answers {
    streaks: BTreeMap<u16, Streak>,
    /// The service has processed the frames before this position.
    passed: u64,
}

impl Answers {
    /// Notes that the service has processed the frames before a position.
    pub(crate) fn pass(&mut self, position: u64) {
        self.passed = self.passed.max(position);
    }

    /// Notes an output.
    pub(crate) fn add(&mut self, cause: Link) {
        self.pass(cause.at);
        if cause.number == 0 || self.streaks.len() == SCHEMAS_MAX && !self.streaks.contains_key(&cause.schema)
        {
            return;
        }
        let streak =
            self.streaks.entry(cause.schema).or_insert(Streak { answered: 1, last: cause, next: None });
        if cause.number > streak.last.number {
            // A streak that has missed an input stays at 0.
            let is_whole = streak.answered > 0 && cause.number == streak.last.number + 1;
            *streak =
                Streak { answered: if is_whole { streak.answered + 1 } else { 0 }, last: cause, next: None };
        }
    }

    /// Begins all streaks anew, because an answer has a cause whose schema is forgotten.
    pub(crate) fn restart(&mut self) {
        self.streaks.retain(|_, streak| streak.answered == 0);
    }

    /// Looks up the oldest inputs without an answer. The caller repeats that before `causes` forgets them.
    pub(crate) fn find_next(&mut self, causes: &Causes, counts: &BTreeMap<u16, u64>) {
        for (schema, streak) in &mut self.streaks {
            if streak.answered > 0 && streak.next.is_none() && counts[schema] > streak.last.number {
                streak.next = causes.next_of_schema(streak.last);
            }
        }
    }

    /// Returns the schemas whose oldest input without an answer is as old as a stall.
    pub(crate) fn unanswered(&self, counts: &BTreeMap<u16, u64>, now_ns: u64) -> Vec<Unanswered> {
        let found = self.streaks.iter().filter_map(|(&schema, streak)| {
            let next = streak.next?;
            let is_missed = streak.answered >= ANSWERED_MIN
                && next.at >= self.passed
                && now_ns - next.time_ns >= STALL_NS;
            is_missed.then(|| Unanswered {
                schema,
                answered: streak.answered,
                count: counts[&schema] - streak.last.number,
                position: next.at,
                time_ns: next.time_ns,
            })
        });
        found.collect()
    }
}
