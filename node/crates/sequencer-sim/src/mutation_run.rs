//! Mutation testing of the simulator: it must find each known bug within a bounded number of seeds.

use sequencer_wire::mutations::{self, Bug};

use crate::checker::Violation;
use crate::seeds::{Which, run_seeds};

/// Result of the search for one bug.
#[derive(Debug)]
pub struct MutationOutcome {
    /// The bug.
    pub bug: Bug,
    /// Number of seeds that ran.
    pub seeds: u64,
    /// First seed that found the bug, with the broken rule.
    pub found: Option<(u64, Violation)>,
}

/// Runs up to `bound` seeds with one bug activated, until one of them finds it.
pub fn run_mutation(bug: Bug, first: u64, bound: u64, jobs: usize) -> MutationOutcome {
    let which = if bug.needs_streams() { Which::Streams } else { Which::Messages };
    let mut totals = run_seeds(which, first, bound, jobs, true, || mutations::activate(Some(bug)));
    let found = (!totals.failures.is_empty()).then(|| totals.failures.swap_remove(0));
    let found = found.and_then(|outcome| outcome.violation.map(|violation| (outcome.seed, violation)));
    MutationOutcome { bug, seeds: totals.seeds, found }
}

/// Like [`run_mutation`], but begins with the bug's hint.
pub fn run_mutation_with_hint(bug: Bug, first: u64, bound: u64, jobs: usize) -> MutationOutcome {
    hint(bug)
        .map(|seed| run_mutation(bug, seed, 1, 1))
        .filter(|outcome| outcome.found.is_some())
        .unwrap_or_else(|| run_mutation(bug, first, bound, jobs))
}

/// A seed that found a bug whose search takes more than 100 seeds. An outdated hint only costs that search.
fn hint(bug: Bug) -> Option<u64> {
    match bug {
        Bug::CommitOlderTermByCount => Some(723),
        Bug::VoteTwiceAfterRestart => Some(139),
        Bug::GhostFrames => Some(138),
        Bug::LeaderCountsBeforeSync => Some(146),
        Bug::SkipCutInvalidation => Some(333),
        Bug::InstallBeforeSync => Some(1733),
        Bug::ForgetDeferredSyncs => Some(134),
        Bug::TrimAboveBase => Some(250),
        Bug::TrustFastestStore => Some(115),
        Bug::AdmitReplacedCause => Some(258),
        Bug::TrimAboveExpected => Some(495),
        _ => None,
    }
}
