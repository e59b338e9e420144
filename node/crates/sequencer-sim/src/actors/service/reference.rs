//! Reference implementation: one state machine computes all outputs from the whole log, and the log must hold exactly these.

use std::collections::{BTreeMap, BTreeSet};

use sequencer_wire::{Body, Frame, FrameKind, Frames, Position};

use super::machine::Machine;
use crate::checker::{Committed, Rules, Verdict, hash};

/// Outputs may still be in flight if their causes lie at most this many bytes before the end of the log.
const IN_FLIGHT_BYTES: u64 = 3_000;

/// One output: epoch, output sequence, cause, hash of the payload, and whether it ends the epoch.
pub(super) type Listed = (u32, u64, Position, u64, bool);
/// State that a service reports at a position: epoch, output sequence, digest.
type Reported = (u32, u64, u64);

/// Frames that the state machine needs in advance, and reports that it must match.
#[derive(Debug, Default)]
struct Record {
    skips: BTreeSet<Position>,
    /// Progress reports, by applied position.
    progress: BTreeMap<Position, Vec<Reported>>,
    /// Last output sequence of each epoch; for abandoned epochs also the last one before the frame that abandons them.
    last: BTreeMap<u32, u64>,
    abandoned: BTreeMap<u32, u64>,
}

impl Record {
    fn note(&mut self, service: u32, frame: &Frame<'_>) {
        let fields = frame.fields;
        if fields.source_id != service {
            return;
        }
        if fields.kind == FrameKind::Output {
            self.last.insert(fields.epoch, fields.source_sequence);
        } else if let Ok(Body::Divergence(report)) = frame.body()
            && report.is_take_over()
        {
            self.abandoned.insert(fields.epoch, self.last.get(&fields.epoch).copied().unwrap_or(0));
        }
        if fields.kind == FrameKind::Skip {
            self.skips.insert(fields.cause);
        } else if let (FrameKind::Progress, Ok(Body::Progress(progress))) = (fields.kind, frame.body()) {
            let reported = (fields.epoch, fields.source_sequence, progress.digest);
            self.progress.entry(fields.cause).or_default().push(reported);
        }
    }
}

/// Computes the outputs of a service from `frames`, which must start at or before its registration, and checks the progress reports of its replicas. Skips
/// apply wherever they are in the log. The computation ends at a poisoned frame without a skip.
pub(super) fn expected_outputs<'a>(
    service: u32,
    frames: impl Iterator<Item = Frame<'a>> + Clone,
) -> Result<Vec<Listed>, (&'static str, String)> {
    let mut record = Record::default();
    frames.clone().for_each(|frame| record.note(service, &frame));
    let mut machine = Machine::new(service);
    let mut emitted = Vec::new();
    for frame in frames {
        if !machine.apply(&frame, &record.skips, &mut emitted) {
            break;
        }
        for reported in record.progress.get(&machine.applied).into_iter().flatten() {
            check_report(service, &machine, *reported)?;
        }
    }
    let listed = emitted.into_iter().map(|output| {
        let is_left = record.abandoned.get(&output.epoch).is_some_and(|last| output.k > *last);
        match machine.epochs.version_after(output.epoch).filter(|_| is_left) {
            Some(next) => output.written_by(next),
            None => output,
        }
    });
    Ok(listed.map(|it| (it.epoch, it.k, it.cause, hash(&it.payload), it.is_end)).collect())
}

fn check_report(service: u32, machine: &Machine, (epoch, k, digest): Reported) -> Verdict {
    if machine.current() == Some((epoch, k)) && machine.digest == digest {
        return Ok(());
    }
    let detail = format!(
        "service {service} reports at {} the output {k} of epoch {epoch} and the digest {digest:#x}, not {:?} and {:#x}",
        machine.applied,
        machine.current(),
        machine.digest
    );
    Err(("progress equals the state that the log defines", detail))
}

/// Compares the outputs in the log with those of the reference implementation, once all replicas have finished.
pub(crate) fn check_outputs(log: &Committed, rules: &Rules, service: u32) -> Verdict {
    // Frames before the registration do not concern the service.
    let Some(from) = rules.service(service).map(|model| model.registered_at) else { return Ok(()) };
    let bytes = log.bytes_between(from, log.end());
    let frames = Frames::new(bytes, from, log.terms().term_before(from)).map_while(Result::ok);
    let expected = expected_outputs(service, frames)?;
    let in_flight_from = Position(log.end().0.saturating_sub(IN_FLIGHT_BYTES));
    rules.check_outputs(service, &expected, in_flight_from)
}
