//! Applies the log to the state machines.
//!
//! 1. The engine reads all frames in the order of the log. For each frame, it first begins the epochs that start at or before it. Then it runs the timers
//!    that are due at the frame's time, in the order of due time and number. Finally, if the frame is an input, the state machines handle it.
//! 2. Outputs belong to the epoch of the input that caused them. If this version is active in that epoch, they wait in the outbox until they are read back
//!    from the log.
//! 3. An input that cannot be handled stops the engine permanently, since the state may be partly changed. If the log skips the input, a new engine starts
//!    from a snapshot and knows the skip: see `skips`.
//!
//! Invariant: the state depends only on the log and the state machines. Neither the division of the log into batches nor the position of a restore changes
//! it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use sequencer_wire::{FrameKind, Query, Subject, WireError};

use super::{Acting, Engine, HANDLED, NOT_WANTED};
use crate::epochs::NOWHERE;
use crate::frame_header::{Frames, Head, Listed, Walk};
use crate::meter::Work;
use crate::notice::NO_SCHEMA;
use crate::outbox::Outbox;
use crate::program::{Program, Stop, Trouble};

/// Kinds of frames that every engine reads, whatever its state machines handle.
const ALWAYS_READ: u64 = Subject::Service.kinds() | 1 << FrameKind::SchemaRegistration as u8;

/// Reason why frames were not applied.
#[derive(Debug)]
pub enum Halt<F> {
    /// The engine has stopped at an input.
    Stopped(Stop<F>),
    /// The bytes are not whole frames.
    Frame(WireError),
}

enum Pause<F> {
    Trouble(Trouble<F>),
    Frame(WireError),
    /// The next frame needs the program of another version.
    Program,
}

impl<F> From<Trouble<F>> for Pause<F> {
    fn from(trouble: Trouble<F>) -> Self {
        Self::Trouble(trouble)
    }
}

impl<P: Program> Engine<P> {
    /// Applies the next part of the log: whole, verified frames. The caller ensures that they follow the previous ones, and that the engine has not stopped.
    ///
    /// # Errors
    /// [`Halt::Stopped`]: an input could not be handled.
    pub fn apply_frames(&mut self, frames: &[u8], at: u64) -> Result<(), Halt<P::Fault>> {
        self.position = at;
        self.apply_all(Walk::new(frames, at))?;
        self.end_part(self.position);
        Ok(())
    }

    /// Applies decoded frames, which include all that concern the service; this part of the log ends at `upto`.
    ///
    /// # Errors
    /// As for [`Self::apply_frames`].
    pub fn apply_listed(&mut self, frames: &[Head<'_>], upto: u64) -> Result<(), Halt<P::Fault>> {
        self.apply_all(Listed { frames: frames.iter(), at: self.position })?;
        self.end_part(upto);
        Ok(())
    }

    /// Ends a part of the log at a position, unless its next frame needs another program.
    fn end_part(&mut self, upto: u64) {
        if self.wanted_version().is_none() {
            self.position = upto;
            self.wants_program_next();
            self.begin_epochs(upto);
            self.state.epochs.prune();
        }
        self.meter.iter().for_each(|meter| meter.reach(self.position));
    }

    fn apply_all<'a>(&mut self, mut frames: impl Frames<'a>) -> Result<(), Halt<P::Fault>> {
        // A panic may leave the state partly changed; the engine does not use it again.
        let outcome = catch_unwind(AssertUnwindSafe(|| self.run(&mut frames)));
        let trouble = match outcome {
            Ok(Ok(()) | Err(Pause::Program)) => {
                self.state.epochs.compact();
                return Ok(());
            }
            Ok(Err(Pause::Frame(error))) => return Err(Halt::Frame(error)),
            Ok(Err(Pause::Trouble(trouble))) => trouble,
            Err(panic) => Trouble::Failed(self.program.panicked(panic)),
        };
        let stop = self.stop(trouble);
        // The outputs for the inputs before count, however the log was divided into parts.
        self.state.epochs.compact();
        Err(Halt::Stopped(stop))
    }

    /// Begins the epochs that start before a position.
    fn begin_epochs(&mut self, before: u64) {
        while self.state.epochs.next_start() < before {
            // An epoch that begins by a frame may not continue the state, whose ids can be ahead of the log.
            self.program.set_ids(self.program.ids().widened_at(self.state.epochs.next_start()));
            self.state.epochs.end_current();
        }
    }

    /// Loop over the frames; rare cases are in functions of their own.
    fn run<'a>(&mut self, frames: &mut impl Frames<'a>) -> Result<(), Pause<P::Fault>> {
        let mut open = self.state.epochs.open_own();
        while let Some(head) = frames.next().map_err(Pause::Frame)? {
            self.watch_clock(&head);
            if head.at >= self.alarm || head.time_ns >= self.program.due_ns() {
                self.check_program(&head)?;
                self.come_to(&head)?;
                open = self.state.epochs.open_own();
            } else if head.kind == FrameKind::Message {
                let place = self.schemas[usize::from(head.schema.id)];
                self.count(u64::from(place != NOT_WANTED), true, true);
                if place >= HANDLED {
                    self.handle(&head, place - HANDLED)?;
                }
            } else if head.kind == FrameKind::Output
                && head.source == self.settings.service
                && open.is_some_and(|open| self.state.see_next(open, &head))
            {
                self.count(1, true, false);
                self.dispatch_message(&head)?;
            } else if self.is_input(&head) {
                self.check_program(&head)?;
                self.learn(&head)?;
                self.dispatch(&head, false)?;
                open = self.state.epochs.open_own();
            }
            // A typed record is no input: replicas of earlier releases skip it, and must compute their digests at the same positions.
            if head.kind == FrameKind::ClusterVersion
                && head.source == self.settings.service
                && self.state.see_record(&head)
            {
                self.set_alarm(head.at + 1);
                open = None;
            }
            self.newest = head.at;
            self.position = frames.at();
            self.time_ns = self.time_ns.max(head.time_ns);
        }
        Ok(())
    }

    fn check_program(&mut self, head: &Head<'_>) -> Result<(), Pause<P::Fault>> {
        if self.wants_program(head) {
            self.position = head.at;
            return Err(Pause::Program);
        }
        Ok(())
    }

    #[inline]
    fn count(&mut self, inputs: u64, is_active: bool, is_message: bool) {
        self.counts.all += inputs;
        self.counts.active += if is_active { inputs } else { 0 };
        self.counts.messages += if is_message { inputs } else { 0 };
    }

    fn is_input(&self, head: &Head<'_>) -> bool {
        match head.kind {
            FrameKind::Message => self.schemas[usize::from(head.schema.id)] != NOT_WANTED,
            // An output of another service is a message for this one.
            FrameKind::Output if head.source != self.settings.service => {
                self.schemas[usize::from(head.schema.id)] != NOT_WANTED
            }
            kind => ALWAYS_READ & (1 << kind as u8) != 0,
        }
    }

    /// Handles a frame at or before which something else happens, such as an epoch, a timer or a skip.
    fn come_to(&mut self, head: &Head<'_>) -> Result<(), Trouble<P::Fault>> {
        let at = head.at;
        if let Some(start) = self.start_due(at) {
            // As at a registration, no timer runs at this frame.
            self.state.epochs.begin(1, start.version, start.at.0, self.first_rules);
            self.mark = self.mark_after(at);
            self.set_alarm(at + 1);
            return Ok(());
        }
        if !self.is_registered() {
            // The service ignores frames before its registration.
            if self.is_input(head) {
                self.learn(head)?;
                if self.is_registered() {
                    self.mark = self.mark_after(at);
                    self.set_alarm(at + 1);
                }
            }
            return Ok(());
        }
        let is_input = self.is_input(head);
        self.begin_epochs(at);
        if is_input {
            if at >= self.mark {
                self.take_mark(at).map_err(Trouble::Failed)?;
            }
            self.learn(head)?;
        }
        self.begin_epochs(at + 1);
        if self.program.due_ns() <= head.time_ns {
            self.fire(at, head.time_ns)?;
        }
        self.set_alarm(at + 1);
        match (is_input, self.settings.has_skip(at, 0)) {
            (false, _) => {}
            (true, false) => self.dispatch(head, false)?,
            (true, true) if self.is_strict() => self.leave_out(head)?,
            (true, true) => self.attempt(|engine| engine.dispatch(head, true))?,
        }
        self.finish_history(head)
    }

    /// Processes the part of an input that concerns the service itself.
    fn learn(&mut self, head: &Head<'_>) -> Result<(), Trouble<P::Fault>> {
        let is_message = matches!(head.kind, FrameKind::Message | FrameKind::SequencedQuery)
            || (head.kind == FrameKind::Output && head.source != self.settings.service);
        self.count(1, head.kind != FrameKind::Progress, is_message);
        if head.kind == FrameKind::SchemaRegistration {
            self.registrations.push(head.payload.to_vec());
        }
        if head.source != self.settings.service {
            return Ok(());
        }
        match head.kind {
            FrameKind::Output | FrameKind::OutputEnd => self.state.see_output(head),
            FrameKind::Skip => return self.see_skip(head),
            FrameKind::Progress
            | FrameKind::DivergenceReport
            | FrameKind::ServiceRegistration
            | FrameKind::Promote
            | FrameKind::Cancel
            | FrameKind::Rollback => {
                self.check_registration(head)?;
                self.check_start(head)?;
                self.state.note(head);
                self.begin_epochs(head.at + 1);
                if self.is_registered() {
                    self.set_alarm(head.at + 1);
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Finds the next position, starting at `from`, at which something happens in addition to the input there.
    pub(super) fn set_alarm(&mut self, from: u64) {
        if self.history_end(from).is_some() {
            // Each frame of the history takes the slow path, which drops its outputs.
            self.alarm = from;
            return;
        }
        let skip = self.settings.skips.range(from..).next().copied().unwrap_or(NOWHERE);
        self.alarm = self.state.epochs.next_start().min(self.mark).min(skip).min(self.next_early(from));
    }

    /// Runs the timers that are due at a frame.
    pub(super) fn fire(&mut self, at: u64, time_ns: u64) -> Result<(), Trouble<P::Fault>> {
        // Timers set by these wait for a later frame.
        let barrier = self.program.next_timer();
        let is_strict = self.is_strict();
        while let Some(timer) = self.program.take_due(time_ns, barrier) {
            let run = |engine: &mut Self| {
                engine.acting = Acting { at, schema: NO_SCHEMA, timer: timer.number };
                engine.call(Work::Timer(timer.kind), (at, time_ns), |program, outbox| {
                    program.on_timer(&timer, at, time_ns, outbox).map_err(Trouble::Failed)
                })
            };
            if !self.settings.has_skip(at, if is_strict { timer.number } else { 0 }) {
                run(self)?;
            } else if is_strict {
                self.leave_out_timer(at, timer.number);
            } else {
                self.attempt(run)?;
            }
            if is_strict {
                self.program.set_ids(self.program.ids().renewed());
            }
        }
        Ok(())
    }

    /// Passes messages, outputs and queries to the state machines.
    fn dispatch(&mut self, head: &Head<'_>, is_tried: bool) -> Result<(), Trouble<P::Fault>> {
        match head.kind {
            FrameKind::Message | FrameKind::Output => self.dispatch_message(head),
            FrameKind::SequencedQuery => self.dispatch_query(head, is_tried),
            _ => Ok(()),
        }
    }

    fn dispatch_message(&mut self, head: &Head<'_>) -> Result<(), Trouble<P::Fault>> {
        match self.schemas[usize::from(head.schema.id)].checked_sub(HANDLED) {
            Some(place) => self.handle(head, place),
            None => Ok(()),
        }
    }

    #[inline]
    fn handle(&mut self, head: &Head<'_>, place: u16) -> Result<(), Trouble<P::Fault>> {
        self.acting = Acting::frame(head.at, head.schema);
        let outcome = self.call(Work::Schema(head.schema.id), (head.at, head.time_ns), |program, outbox| {
            program.on_message(head, place, outbox)
        });
        if outcome.is_ok() { Ok(()) } else { self.judge(head, outcome) }
    }

    /// Returns the request in a sequenced query, if it is for this service.
    pub(super) fn request_of<'a>(&self, head: &Head<'a>) -> Option<&'a [u8]> {
        let Query { service, request } = Query::decode(head.payload).ok()?;
        (service == self.settings.service).then_some(request)
    }

    fn dispatch_query(&mut self, head: &Head<'_>, is_tried: bool) -> Result<(), Trouble<P::Fault>> {
        let Some(request) = self.request_of(head) else { return Ok(()) };
        self.acting = Acting::frame(head.at, head.schema);
        let outcome = self.call(Work::Schema(head.schema.id), (head.at, head.time_ns), |program, outbox| {
            program.on_query(head, request, is_tried, outbox)
        });
        self.judge(head, outcome)
    }

    /// Runs a handler for the input with this position and time.
    #[inline]
    fn call<T>(
        &mut self,
        work: Work,
        (at, time_ns): (u64, u64),
        run: impl FnOnce(&mut P, &mut Outbox) -> T,
    ) -> T {
        self.program.set_rules(self.rules());
        let Self { program, state, meter, .. } = self;
        let call = meter.as_mut().map(|meter| meter.begin(work, at, time_ns));
        let outcome = run(program, state.outbox());
        if let Some((meter, call)) = meter.as_mut().zip(call) {
            meter.end(call);
        }
        outcome
    }
}
