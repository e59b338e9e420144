//! Inputs that the state machines do not handle: those that the log skips, and those that they cannot decode. See `docs/internals/strict-epochs.md`.
//!
//! A skip stands behind its input in the log. So an engine learns of it too late, and its owner begins again with another engine that knows the skip.
//!
//! | | in a strict epoch | in any other epoch |
//! | --- | --- | --- |
//! | skipped input | never runs, and gets a notice | runs, and is undone if it fails |
//! | undecodable message of a client | gets a notice, or stops the engine, by the policy | is dropped, or stops the engine, by the policy |
//! | undecodable output of a service | stops the engine, unless its handlers want a notice | as a message of a client |
//!
//! Invariant: in a strict epoch, no engine gets past the frame of a skip with a state that includes the skipped input.

use std::panic::{AssertUnwindSafe, catch_unwind};

use sequencer_wire::{FrameKind, Rules, WireError};

use super::{BAD_INPUTS_KEPT, Engine, HANDLED};
use crate::epochs::NOBODY;
use crate::failure::{BadInput, BadInputPolicy, BadInputReason};
use crate::frame_header::{Frames, Head, Listed, Walk};
use crate::machine::Schema;
use crate::notice::{self, NO_SCHEMA};
use crate::program::{Program, Trouble};

impl<P: Program> Engine<P> {
    /// Tells the engine the rules of an epoch, if it has not read the frame that names them. Returns false if it has applied a part of that epoch by earlier
    /// rules, so that its state is useless.
    #[must_use]
    pub fn expect_rules(&mut self, number: u32, rules: Rules) -> bool {
        if number == 1 {
            self.first_rules = self.first_rules.max(rules);
        }
        let position = self.position;
        let Some(epoch) = self.state.epochs.find(number) else { return true };
        if number > 1 && position <= epoch.start {
            epoch.rules = epoch.rules.max(rules);
        }
        epoch.rules >= rules
    }

    /// Returns the rules of the epoch at `position`.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.state.epochs.current().map_or(Rules::Lenient, |epoch| epoch.rules)
    }

    pub(super) fn is_strict(&self) -> bool {
        self.rules().is_strict()
    }

    /// Learns the skip of an input, or of a timer's firing, that the engine has not come to yet.
    pub fn expect_skip(&mut self, at: u64, timer: u64) {
        self.settings.add_skip(at, timer);
        self.alarm = self.alarm.min(at);
    }

    /// Returns the position before which the state obeys all skips in the log.
    #[must_use]
    pub fn skips_obeyed_to(&self) -> u64 {
        self.overtaken_at.unwrap_or(self.position.max(self.looked_to))
    }

    /// Returns the first input that the engine has run although a strict epoch skips it. The next engine must begin in front of it.
    #[must_use]
    pub fn overtaken_at(&self) -> Option<u64> {
        self.overtaken_at
    }

    /// While stopped, looks for skips further on in the log. Returns whether the log skips the input at which the engine stopped, or one that it has
    /// [overtaken](Self::overtaken_at). If so, create an engine from the newest snapshot in front of that input (or a new one) with the skips of this one,
    /// and apply the log again from there.
    ///
    /// # Errors
    /// [`WireError`]: the bytes are not whole frames.
    pub fn look_ahead(&mut self, frames: &[u8], at: u64) -> Result<bool, WireError> {
        self.look_ahead_in(&mut Walk::new(frames, at))
    }

    /// Looks for skips as [`Self::look_ahead`] does, in decoded frames.
    pub fn look_ahead_listed(&mut self, frames: &[Head<'_>]) -> bool {
        let mut frames = Listed { frames: frames.iter(), at: self.position };
        self.look_ahead_in(&mut frames).unwrap_or(false)
    }

    fn look_ahead_in<'a>(&mut self, frames: &mut impl Frames<'a>) -> Result<bool, WireError> {
        while let Some(head) = frames.next()? {
            self.looked_to = self.looked_to.max(head.at + 1);
            if head.source != self.settings.service {
                continue;
            }
            match head.kind {
                FrameKind::Skip if self.is_final(head.cause) && head.at >= self.position => {
                    // The stop itself may follow from a timer that ran at the same frame.
                    self.note_final_skip(&head, self.position + 1);
                }
                // A failed query was answered with an output without a schema. That answer is final, so a later skip has no effect.
                FrameKind::Output if head.schema == NO_SCHEMA => {
                    self.failed_ahead.insert(head.cause);
                }
                // Skips before the stop have already had their effect.
                FrameKind::Skip
                    if head.cause >= self.position && !self.failed_ahead.contains(&head.cause) =>
                {
                    self.settings.add_skip(head.cause, head.sequence);
                }
                _ => {}
            }
        }
        let is_skipped = !self.is_final(self.position) && self.settings.has_skip(self.position, 0);
        Ok(self.is_stopped && (is_skipped || self.overtaken_at.is_some()))
    }

    /// Returns whether a skip of the input at a position is final.
    fn is_final(&self, at: u64) -> bool {
        self.state.epochs.epoch_at(at).is_some_and(|epoch| epoch.rules.is_strict())
    }

    /// Learns a skip in a strict epoch, and notes if the engine has run its input, as it has all others before `ran_to`.
    fn note_final_skip(&mut self, skip: &Head<'_>, ran_to: u64) {
        let (at, timer) = (skip.cause, skip.sequence);
        if at < ran_to && !self.has_left_out(at, timer) {
            self.overtaken_at = Some(self.overtaken_at.map_or(at, |known| known.min(at)));
        }
        self.settings.add_skip(at, timer);
    }

    /// Returns whether the state certainly lacks an input that the engine has come to.
    ///
    /// A notice enters the log behind its skip. So up to the skip, a snapshot of a replica that has left the input out has the notice in its outbox.
    fn has_left_out(&self, at: u64, timer: u64) -> bool {
        if at >= self.began_at {
            return self.settings.has_skip(at, timer);
        }
        let Some(epoch) = self.state.epochs.epoch_at(at).filter(|epoch| epoch.version != NOBODY) else {
            // The state is an export of replicas that had read the log up to their switch or rehearsal.
            return true;
        };
        let is_notice = |schema: Schema, payload: &[u8]| match timer {
            _ if schema != NO_SCHEMA => false,
            0 => notice::is_of_skipped_input(payload),
            _ => payload == notice::of_timer(timer),
        };
        (epoch.head..epoch.records.len()).filter_map(|index| epoch.records.record(index)).any(|it| {
            it.cause.0 == at && is_notice(Schema { id: it.schema_id, version: it.schema_version }, it.payload)
        })
    }

    /// Processes the frame of a skip. It stops an engine whose state includes an input that it must not include.
    ///
    /// Outside of strict epochs, that is an input at which earlier releases stopped, if the log skips it before it contains outputs of it. Invariant: only
    /// the log decides whether the outputs of such an input count. Earlier releases have written logs with the skip and without the outputs. Replicas of
    /// this release reach the same state there.
    pub(super) fn see_skip(&mut self, skip: &Head<'_>) -> Result<(), Trouble<P::Fault>> {
        let at = skip.cause;
        let must_return = if self.is_final(at) {
            self.note_final_skip(skip, skip.at);
            self.overtaken_at.is_some()
        } else {
            let known = &self.state.epochs.known;
            self.program.is_doubtful(at) && known.iter().any(|epoch| epoch.is_own && epoch.waits_for(at))
        };
        if !must_return {
            return Ok(());
        }
        for epoch in &mut self.state.epochs.known {
            epoch.take_back(at);
        }
        self.acting = super::Acting::frame(at, NO_SCHEMA);
        Err(Trouble::Skipped)
    }

    /// Emits the notice of a skipped firing of a timer.
    pub(super) fn leave_out_timer(&mut self, at: u64, timer: u64) {
        self.state.outbox().push(NO_SCHEMA, at, &notice::of_timer(timer));
        self.count_unhandled(at, NO_SCHEMA, BadInputReason::Skipped, format!("timer {timer}"));
    }

    /// Emits the notice of a skipped frame, if a state machine would have got it.
    pub(super) fn leave_out(&mut self, head: &Head<'_>) -> Result<(), Trouble<P::Fault>> {
        let is_wanted = match head.kind {
            FrameKind::Message | FrameKind::Output => {
                let place = self.schemas[usize::from(head.schema.id)].checked_sub(HANDLED);
                if let Some(place) = place {
                    self.acting = super::Acting::frame(head.at, head.schema);
                    self.program.set_rules(self.rules());
                    self.program.on_skipped(head, place, self.state.outbox()).map_err(Trouble::Failed)?;
                }
                place.is_some()
            }
            FrameKind::SequencedQuery => self.request_of(head).is_some(),
            _ => false,
        };
        if is_wanted {
            self.pass_unhandled(head, BadInputReason::Skipped, String::new());
        }
        Ok(())
    }

    /// Goes on behind an input that cannot be decoded, if the rules allow it.
    pub(super) fn judge(
        &mut self,
        head: &Head<'_>,
        outcome: Result<(), Trouble<P::Fault>>,
    ) -> Result<(), Trouble<P::Fault>> {
        let Err(Trouble::BadInput(reason, detail)) = outcome else { return outcome };
        let goes_on = if self.is_strict() && head.kind == FrameKind::Output {
            self.program.wants_notice(head.schema.id)
        } else {
            self.settings.bad_input == BadInputPolicy::Skip
        };
        if !goes_on {
            return Err(Trouble::BadInput(reason, detail));
        }
        self.pass_unhandled(head, reason, detail);
        Ok(())
    }

    fn pass_unhandled(&mut self, head: &Head<'_>, reason: BadInputReason, detail: String) {
        if self.is_strict() {
            self.state.outbox().push(NO_SCHEMA, head.at, &notice::of_input(head.schema, reason.word()));
        }
        self.count_unhandled(head.at, head.schema, reason, detail);
    }

    fn count_unhandled(&mut self, position: u64, schema: Schema, reason: BadInputReason, detail: String) {
        self.bad_input_counts[reason as usize] += 1;
        if self.bad_inputs.len() == BAD_INPUTS_KEPT {
            self.bad_inputs.pop_front();
        }
        self.bad_inputs.push_back(BadInput { position, schema, reason, detail });
    }

    /// Handles an input that an epoch without strict rules skips if it fails: then it has no effect. Replicas that handled the input successfully, without
    /// knowing the skip, have the same state.
    pub(super) fn attempt(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<(), Trouble<P::Fault>>,
    ) -> Result<(), Trouble<P::Fault>> {
        let kept = self.program.keep().map_err(Trouble::Failed)?;
        let count = self.state.outbox().len();
        let outcome = catch_unwind(AssertUnwindSafe(|| step(self)));
        let outcome = outcome.unwrap_or_else(|panic| Err(Trouble::Failed(self.program.panicked(panic))));
        if !self.program.finish(kept, outcome).map_err(Trouble::Failed)? {
            self.state.outbox().truncate(count);
            let super::Acting { at, schema, timer } = self.acting;
            let detail = if timer == 0 { String::new() } else { format!("timer {timer}") };
            self.count_unhandled(at, schema, BadInputReason::Skipped, detail);
        }
        Ok(())
    }
}
