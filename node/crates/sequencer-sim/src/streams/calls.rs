//! A service that answers some messages, partly by a chain of two outputs, and the filtered subscriptions by which publishers receive these answers.
//!
//! Rules: a filtered stream is the filter applied to the committed log; an early answer goes only to a caller that has asked for it, and its cause is committed.

use std::collections::VecDeque;

use sequencer_client::{
    Client, Command, Event, Filter, OutputSettings, Record as Output, SubscribeAt, System,
};
use sequencer_wire::{Body, FrameKind, Frames, Position, Service};

use super::record::Record;
use crate::checker::Verdict;
use crate::profile::MS;

const SERVICE: u32 = 7;
/// Payloads of the first and the second output of a chain.
const FIRST: &[u8] = b"first";
const SECOND: &[u8] = b"second";
/// Delay before a refused request is repeated.
const RETRY_NS: u64 = 200 * MS;

/// The only replica of the service.
#[derive(Default)]
pub(super) struct Answerer {
    is_registered: bool,
    is_registering: bool,
    /// Output sequence of the last output in the log.
    logged: u64,
    /// Cause and payload of the further outputs.
    owed: VecDeque<(Position, &'static [u8])>,
    /// Number of these that the leader has got.
    sent: usize,
    is_refused: bool,
    retry_ns: u64,
}

impl Answerer {
    pub(super) fn new(client: &mut Client<impl System>) -> Self {
        client.open_outputs(OutputSettings::new(SERVICE, 1)).expect("the settings are sound");
        Self::default()
    }

    pub(super) fn take(&mut self, event: &Event<'_>) {
        match *event {
            Event::Frames { from, previous, frames, .. } => {
                for frame in Frames::new(frames, from, previous).flatten() {
                    let sequence = frame.fields.source_sequence;
                    match frame.fields.kind {
                        FrameKind::ServiceRegistration => self.is_registered = true,
                        FrameKind::Message if self.is_registered && sequence.is_multiple_of(3) => {
                            self.owed.push_back((frame.at, FIRST));
                        }
                        FrameKind::Output => {
                            self.owed.pop_front();
                            (self.logged, self.sent) = (sequence, self.sent.saturating_sub(1));
                            if frame.payload == FIRST && sequence.is_multiple_of(2) {
                                self.owed.push_back((frame.at, SECOND));
                            }
                        }
                        _ => {}
                    }
                }
            }
            Event::OutputsWanted { .. } => self.sent = 0,
            Event::OutputsRefused { .. } => self.is_refused = true,
            Event::Answer { .. } | Event::AnswerLost { .. } => self.is_registering = false,
            _ => {}
        }
    }

    /// Queues the requests that are due; returns whether there are any.
    pub(super) fn act(&mut self, client: &mut Client<impl System>, now_ns: u64) -> bool {
        let may_retry = now_ns >= self.retry_ns;
        if !self.is_registered && !self.is_registering && may_retry {
            let body = Body::Service(Service {
                version: 1,
                hold_bytes_max: 0,
                tick_ns: 0,
                agree: 1,
                name: "answers",
            });
            let mut bytes = vec![0; body.payload_bytes()];
            body.encode(&mut bytes);
            let (kind, cause) = (FrameKind::ServiceRegistration as u8, Position(0));
            let command =
                Command { kind, source_id: SERVICE, epoch: 0, sequence: 0, cause, replica: 0, body: &bytes };
            client.command(command).expect("the body is small");
            (self.is_registering, self.retry_ns) = (true, now_ns + RETRY_NS);
            return true;
        }
        if self.is_refused && may_retry {
            client.rewind_outputs();
            (self.is_refused, self.sent, self.retry_ns) = (false, 0, now_ns + RETRY_NS);
        }
        let before = self.sent;
        while let Some(&(cause, payload)) = self.owed.get(self.sent) {
            let (k, output) = (
                self.logged + 1 + self.sent as u64,
                Output { schema_id: 0, schema_version: 0, cause, payload },
            );
            if !client.send_output(1, k, &output).expect("the outputs are open") {
                break;
            }
            self.sent += 1;
        }
        self.sent > before
    }

    pub(super) fn is_done(&self) -> bool {
        self.owed.is_empty()
    }
}

/// The part of a publisher that receives its answers.
#[derive(Default)]
pub(super) struct Caller {
    is_at_leader: bool,
    wants_early: bool,
    session: Option<u32>,
    is_subscribed: bool,
    /// No further output of an earlier message follows.
    oldest: Position,
    pub(super) answers: usize,
    pub(super) early_answers: u64,
}

impl Caller {
    pub(super) fn new(seed: u64) -> Self {
        Self { is_at_leader: seed & 1 == 0, wants_early: seed & 6 != 0, ..Self::default() }
    }

    /// Compares an event with the log.
    pub(super) fn take(&mut self, event: &Event<'_>, record: &Record) -> Verdict {
        let next = self.session.and_then(|session| record.answer(session, self.answers));
        let wrong = || {
            Err((
                "a filtered stream is the filter applied to the log",
                format!("{event:?} instead of {next:?}"),
            ))
        };
        match *event {
            Event::Opened { session, .. } => self.session = Some(session),
            Event::Selected { frame, origin, .. } if next == Some((frame.at, origin)) => {
                self.answers += 1;
                if frame.payload == SECOND {
                    self.oldest = origin;
                }
                return record.check_read(frame.at, frame.bytes);
            }
            Event::Selected { .. } => return wrong(),
            Event::Reached { position, .. } if next.is_some_and(|(at, _)| at < position) => return wrong(),
            Event::Early { cause, origin, .. } => {
                if !self.wants_early || record.origin(cause) != self.session.map(|session| (session, origin))
                {
                    return Err((
                        "an early answer is asked for, and its cause is committed",
                        format!("{event:?}"),
                    ));
                }
                self.early_answers += 1;
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn act(&mut self, client: &mut Client<impl System>) {
        if let Some(session) = self.session.filter(|_| !self.is_subscribed) {
            let at = if self.is_at_leader { SubscribeAt::Leader } else { SubscribeAt::Any };
            let filter =
                if self.wants_early { Filter::SessionEarly(session) } else { Filter::Session(session) };
            client.subscribe_filtered(Some(Position::START), at, filter).expect("the filter is sound");
            self.is_subscribed = true;
        }
        client.forget_before(self.oldest);
    }

    pub(super) fn is_done(&self, record: &Record) -> bool {
        self.session.is_none_or(|session| record.answer(session, self.answers).is_none())
    }
}
