//! The pass over the frames.
//!
//! A window ends for all services at an election, at a restore, and where the log has no frame for as long as a stall: the log then does not tell whether
//! a service or the leader has stood still. It ends for one service at each step of a switch to another version.

use std::collections::BTreeMap;

use sequencer_wire::{Frame, FrameKind, Frames, Position, Record, SwitchMethod, Term, WireError};
use serde::Serialize;

use crate::SECOND_NS;
use crate::answers::{Answers, Unanswered};
use crate::causes::{Causes, Link, RECENT_MAX};
use crate::chains::Chains;
use crate::timeline::{BINS_MAX, Counts, FIRST_WIDTH_NS, RoundTrips, Timeline};
use crate::waits::{Period, Periods, STALL_NS, Waits};

/// Services that are measured; four times as many as a cluster admits.
const SERVICES_MAX: usize = 4096;
/// Services that get a timeline, in the order of their first outputs. One has about 0.5 MiB.
const TIMELINES_MAX: usize = 64;
/// Shortest time without a frame that counts as a jump of the log's clock, if ticks were due.
const JUMP_NS: u64 = 60 * SECOND_NS;
/// First bytes of the heartbeats of gateways, which are no traffic.
const HEARTBEAT: &[u8] = b"seqgw";

#[derive(Default, Serialize)]
struct Service {
    total: RoundTrips<2>,
    timeline: Option<Timeline<RoundTrips<1>>>,
    last_output_ns: Option<u64>,
    last_progress_ns: Option<u64>,
    waits: Waits,
    #[serde(skip)]
    answers: Answers,
    unanswered: Vec<Unanswered>,
}

/// Result of a scan. `sequencer/analysis/_measured.py` describes its fields.
#[derive(Default, Serialize)]
pub struct Measured {
    frames: u64,
    first_ns: u64,
    last_ns: u64,
    width_ns: u64,
    traffic: Timeline<Counts>,
    schemas: BTreeMap<u16, u64>,
    services: BTreeMap<u32, Service>,
    chains: Chains,
    jumps: Periods,
}

/// Scan of consecutive parts of a log.
#[derive(Default)]
pub struct Scan {
    measured: Measured,
    causes: Causes,
    begin: u64,
    end: u64,
    window_ns: u64,
    timelines: usize,
    /// Whether the leader appends ticks while the log is idle.
    is_ticking: bool,
}

impl Scan {
    /// Verifies and measures the next part, and returns its frames that name something or mark an event. A gap in front of the part is a restore.
    ///
    /// # Errors
    /// [`WireError`]: a frame is invalid. Those before it are measured.
    pub fn add<'a>(
        &mut self,
        bytes: &'a [u8],
        at: Position,
        previous: Term,
    ) -> Result<Vec<Frame<'a>>, WireError> {
        let mut notable = Vec::new();
        for frame in Frames::new(bytes, at, previous) {
            let frame = frame?;
            if self.add_frame(&frame) {
                notable.push(frame);
            }
        }
        Ok(notable)
    }

    /// Ends the last window, and returns the result.
    #[must_use]
    pub fn finish(mut self) -> Measured {
        self.end_window(self.measured.last_ns);
        self.find_unanswered();
        let Measured { services, schemas, last_ns, .. } = &mut self.measured;
        services.values_mut().for_each(|one| one.unanswered = one.answers.unanswered(schemas, *last_ns));
        self.measured
    }

    fn find_unanswered(&mut self) {
        let Measured { services, schemas, .. } = &mut self.measured;
        services.values_mut().for_each(|one| one.answers.find_next(&self.causes, schemas));
    }

    fn add_frame(&mut self, frame: &Frame<'_>) -> bool {
        let (fields, at) = (&frame.fields, frame.at.0);
        let now_ns = self.advance(frame);
        let bin = (now_ns - self.measured.first_ns) / self.measured.width_ns;
        let mut link = Link::first(at, now_ns);
        let mut is_notable = false;
        match fields.kind {
            FrameKind::Message if fields.schema_id == 0 && frame.payload.starts_with(HEARTBEAT) => {}
            FrameKind::Message | FrameKind::SequencedQuery | FrameKind::Output => {
                let cause =
                    if fields.cause == Position::START { None } else { self.causes.find(fields.cause.0) };
                if let Some(cause) = cause {
                    link = self.measured.chains.extend(cause, at, now_ns, fields.source_id);
                }
                let count = self.measured.schemas.entry(fields.schema_id).or_default();
                *count += 1;
                (link.schema, link.number) = (fields.schema_id, *count);
                if fields.kind == FrameKind::Output {
                    self.measured.traffic.bin(bin).outputs += 1;
                    self.add_output(frame, bin, cause);
                } else {
                    self.measured.traffic.bin(bin).messages += 1;
                }
            }
            FrameKind::Progress | FrameKind::OutputEnd => {
                if let Some(service) = self.service(fields.source_id) {
                    service.waits.hear(now_ns);
                    if fields.kind == FrameKind::Progress {
                        service.last_progress_ns = Some(now_ns);
                        service.answers.pass(fields.cause.0);
                    }
                }
            }
            FrameKind::Tick => {}
            _ => is_notable = self.add_event(frame),
        }
        self.causes.add(link);
        if self.measured.frames.is_multiple_of(RECENT_MAX as u64 / 2) {
            self.find_unanswered();
        }
        is_notable
    }

    /// Advances the time to a frame, and returns it.
    fn advance(&mut self, frame: &Frame<'_>) -> u64 {
        let (kind, at) = (frame.fields.kind, frame.at.0);
        if self.measured.frames == 0 {
            let now_ns = frame.fields.timestamp_ns;
            (self.measured.first_ns, self.measured.last_ns, self.window_ns) = (now_ns, now_ns, now_ns);
            (self.begin, self.end, self.measured.width_ns) = (at, at, FIRST_WIDTH_NS);
        }
        let last_ns = self.measured.last_ns;
        let now_ns = frame.fields.timestamp_ns.max(last_ns);
        let (pause_ns, is_restore) = (now_ns - last_ns, at != self.end);
        if pause_ns >= JUMP_NS && self.is_ticking && !is_restore {
            let jump = Period {
                from_ns: last_ns,
                until_ns: now_ns,
                peak_ns: pause_ns,
                position: at,
                ..Period::default()
            };
            self.measured.jumps.add(jump);
        }
        if kind == FrameKind::NewTerm || is_restore || pause_ns >= STALL_NS {
            self.end_window(now_ns);
        }
        self.is_ticking = pause_ns < STALL_NS && (self.is_ticking || kind == FrameKind::Tick);
        let measured = &mut self.measured;
        while (now_ns - measured.first_ns) / measured.width_ns >= BINS_MAX {
            measured.width_ns *= 2;
            measured.traffic.widen();
            measured.services.values_mut().filter_map(|one| one.timeline.as_mut()).for_each(Timeline::widen);
        }
        measured.frames += 1;
        (measured.last_ns, self.end) = (now_ns, frame.end().0);
        now_ns
    }

    fn add_output(&mut self, frame: &Frame<'_>, bin: u64, link: Option<Link>) {
        let (now_ns, cause) = (self.measured.last_ns, frame.fields.cause.0);
        let (cause_ns, is_old) = (link.map(|link| link.time_ns), self.causes.is_old(cause));
        // A cause in front of the scanned log has waited at least since the first frame.
        let waits_since_ns = cause_ns.or((1..self.begin).contains(&cause).then_some(self.measured.first_ns));
        let has_room = self.timelines < TIMELINES_MAX;
        let Some(service) = self.service(frame.fields.source_id) else { return };
        let gets_timeline = has_room && service.timeline.is_none();
        if gets_timeline {
            service.timeline = Some(Timeline::default());
        }
        let round_trip_ns = cause_ns.map(|cause_ns| now_ns - cause_ns);
        service.total.add(round_trip_ns);
        if let Some(timeline) = &mut service.timeline {
            timeline.bin(bin).add(round_trip_ns);
        }
        service.last_output_ns = Some(now_ns);
        match link {
            Some(_) if is_old => service.answers.restart(),
            Some(link) => service.answers.add(link),
            None => {}
        }
        service.waits.answer(now_ns, frame.at.0, cause, waits_since_ns.unwrap_or(now_ns));
        self.timelines += usize::from(gets_timeline);
    }

    /// Applies a rare frame, and returns whether the caller needs it.
    fn add_event(&mut self, frame: &Frame<'_>) -> bool {
        let (fields, now_ns) = (&frame.fields, self.measured.last_ns);
        let record =
            frame.body().ok().and_then(|body| Record::of(&body, fields.epoch, fields.source_sequence));
        let is_holding = match (fields.kind, record) {
            (_, Some(Record::Switch(switch))) => {
                matches!(switch.method, SwitchMethod::Transfer | SwitchMethod::InProcess)
            }
            (FrameKind::Promote | FrameKind::Rollback, _)
            | (_, Some(Record::Converted(_) | Record::Void(_))) => false,
            (FrameKind::ServiceRegistration, record) => {
                // The service may have asked for no more ticks.
                self.is_ticking = false;
                if let (Some(service), Some(Record::ServiceDeleted(_))) =
                    (self.service(fields.source_id), record)
                {
                    service.answers = Answers::default();
                }
                return true;
            }
            (_, Some(Record::ClusterReplaced)) => {
                self.is_ticking = false;
                return false;
            }
            (FrameKind::NewTerm | FrameKind::SessionOpen | FrameKind::Cancel, _)
            | (_, Some(Record::Restored(_))) => {
                return true;
            }
            (kind, _) => return kind == FrameKind::ClusterVersion && fields.epoch > 0,
        };
        if let Some(service) = self.service(fields.source_id) {
            service.waits.end_window(now_ns, now_ns);
            service.waits.is_holding = is_holding;
        }
        true
    }

    fn end_window(&mut self, next_ns: u64) {
        let last_ns = self.measured.last_ns;
        self.measured.services.values_mut().for_each(|service| service.waits.end_window(last_ns, next_ns));
        self.window_ns = next_ns;
    }

    fn service(&mut self, id: u32) -> Option<&mut Service> {
        let services = &mut self.measured.services;
        if services.len() == SERVICES_MAX {
            return services.get_mut(&id);
        }
        Some(
            services
                .entry(id)
                .or_insert_with(|| Service { waits: Waits::new(self.window_ns), ..Service::default() }),
        )
    }
}
