//! Requests besides the client's own messages, and their legitimate replies: invalid requests, repeated messages, and messages of stale processes.

use std::collections::BTreeMap;

use sequencer_core::{Outcome, Refusal};
use sequencer_wire::{Body, Frames, Position};

use super::invalid_requests::{Nonsense, Verdict};
use crate::actors::{Asked, Reply, Told, View};

/// Largest number of pending probes; older ones get no reply any more.
const WAITING_MAX: usize = 64;

/// A request whose only purpose is to check the reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::actors) enum Probe {
    /// An invalid request of a session.
    Nonsense { session: u32, nonsense: Nonsense },
    /// A message that was acknowledged before.
    Repeat { session: u32, sequence: u64, number: u64 },
    /// A message of a replaced process. `fenced_at` is the position of the open that replaced it, if that was known when the message was sent.
    Twin { session: u32, sequence: u64, number: u64, fenced_at: Option<Position> },
}

/// All probes without a reply.
#[derive(Debug, Default)]
pub(in crate::actors) struct Probes {
    waiting: BTreeMap<u64, Probe>,
    count: u64,
}

impl Probes {
    /// Sends a probe. `kind` is the prefix of its tag.
    pub(in crate::actors) fn send(
        &mut self,
        kind: u64,
        node: usize,
        probe: Probe,
        asked: Asked,
        view: &mut View<'_>,
    ) {
        self.count += 1;
        let tag = kind | self.count;
        self.waiting.insert(tag, probe);
        if self.waiting.len() > WAITING_MAX {
            self.waiting.pop_first();
        }
        view.send(node, tag, asked);
    }

    /// Judges a reply. Requests and replies may be duplicated; only the first reply counts.
    pub(in crate::actors) fn judge(&mut self, tag: u64, reply: &Reply, view: &mut View<'_>) {
        match self.waiting.remove(&tag) {
            Some(Probe::Nonsense { session, nonsense }) => match nonsense.judge(session, reply) {
                Verdict::Right => view.stats.hit("invalid requests refused"),
                Verdict::Unsaid => {}
                Verdict::Wrong(got) => {
                    view.told.push(Told::WrongRefusal { expected: nonsense.expected(), got })
                }
            },
            Some(Probe::Repeat { session, sequence, number }) => match reply {
                Ok(Outcome::Repeat { first }) => {
                    view.stats.hit("repeated messages answered with the first position");
                    tell_admitted(session, sequence, *first, Some(number), view);
                }
                Ok(Outcome::AlreadyAdmitted { .. }) => view.stats.hit("repeated messages recognized"),
                Ok(outcome) => {
                    let got = format!("{outcome:?} for sequence {sequence} of session {session}");
                    view.told.push(Told::WrongRefusal { expected: "repeat", got });
                }
                Err(_) => {}
            },
            Some(Probe::Twin { session, sequence, number, fenced_at }) => match (reply, fenced_at) {
                (Ok(Outcome::Admitted { at, .. }), Some(fenced_at)) if *at > fenced_at => {
                    let got =
                        format!("sequence {sequence} of session {session} at {at}, fenced at {fenced_at}");
                    view.told.push(Told::WrongRefusal { expected: "a refusal of a stale request", got });
                }
                (Ok(Outcome::Admitted { at, .. }), _) => {
                    tell_admitted(session, sequence, *at, Some(number), view)
                }
                (Err(Refusal::StaleEpoch { .. } | Refusal::NotActive { .. }), _) => {
                    view.stats.hit("requests of stale processes refused")
                }
                (Err(refusal), _) if !is_for_messages(refusal) => {
                    let got = refusal.to_string();
                    view.told.push(Told::WrongRefusal { expected: "a refusal of a stale request", got });
                }
                _ => {}
            },
            None => {}
        }
    }
}

/// Whether a valid message may get this refusal.
pub(in crate::actors) fn is_for_messages(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::NotLeader { .. }
            | Refusal::NotReady { .. }
            | Refusal::HandingOver { .. }
            | Refusal::Backpressure { .. }
            | Refusal::LogFull
            | Refusal::Replaced
            | Refusal::SiteFenced
            | Refusal::UnknownSession { .. }
            | Refusal::StaleEpoch { .. }
            | Refusal::SessionExpired { .. }
            | Refusal::SequenceGap { .. }
            | Refusal::NotActive { .. }
            // The operator may not have registered it yet.
            | Refusal::UnknownSchema { .. }
            | Refusal::UnknownService { .. }
    )
}

/// Whether a valid open may get this refusal.
pub(in crate::actors) fn is_for_opens(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::NotLeader { .. }
            | Refusal::NotReady { .. }
            | Refusal::HandingOver { .. }
            | Refusal::Backpressure { .. }
            | Refusal::LogFull
            | Refusal::SessionLost { .. }
            | Refusal::NameTaken { .. }
            | Refusal::TooManySessions { .. }
    )
}

/// Reports an acknowledged message, and checks that the log has this message at the position.
pub(in crate::actors) fn tell_admitted(
    session: u32,
    sequence: u64,
    at: Position,
    number: Option<u64>,
    view: &mut View<'_>,
) {
    view.told.push(Told::Admitted { session, sequence, at });
    if let Some(number) = number
        && at < view.log.end()
    {
        let found = number_at(at, view);
        assert!(
            found == Some(number),
            "session {session} was notified that its sequence {sequence}, message {number}, is at {at}, but the log has {found:?} there"
        );
    }
}

/// Number of the message at a position.
fn number_at(at: Position, view: &View<'_>) -> Option<u64> {
    let bytes = view.log.bytes_between(at, view.log.end());
    let frame = Frames::new(bytes, at, view.log.terms().term_before(at)).next()?.ok()?;
    let payload = match frame.body().ok()? {
        Body::Message(payload) => payload,
        Body::Query(query) => query.request,
        _ => return None,
    };
    payload.first_chunk().map(|bytes| u64::from_le_bytes(*bytes))
}
