//! The committed log, as recorded from the first member that committed each byte, and the acknowledgements that publishers received.
//!
//! Rules: committed bytes are the same on all members; an acknowledged message is at the position that its publisher received; each published message is in
//! the log once, and those of one publisher are in order.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use sequencer_runtime::node::ReadLog;
use sequencer_wire::{Body, FrameKind, Frames, NodeId, Position, TermStart, TermTable};

use crate::checker::Verdict;

/// First bytes of each payload: publisher u64, number u64.
pub(super) const HEAD_BYTES: usize = 16;

#[derive(Debug, Default)]
struct Log {
    bytes: Vec<u8>,
    terms: TermTable,
    /// Position of each message, by publisher and number.
    messages: BTreeMap<(u64, u64), Position>,
    /// Last number of each publisher.
    last: BTreeMap<u64, u64>,
    /// Positions of acknowledged messages that no member has reported as committed yet.
    told: BTreeMap<(u64, u64), Position>,
    /// Session and position of the message behind each message and output.
    origins: BTreeMap<Position, (u32, Position)>,
    /// Position and origin of the outputs that each session has caused.
    answers: BTreeMap<u32, Vec<(Position, Position)>>,
}

/// See the module's description. The type is `Send`, because a real node reads segments on a separate thread.
#[derive(Debug, Clone, Default)]
pub(super) struct Record(Arc<Mutex<Log>>);

impl Record {
    fn log(&self) -> MutexGuard<'_, Log> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn end(&self) -> Position {
        Position(self.log().bytes.len() as u64)
    }

    pub(super) fn messages(&self) -> u64 {
        self.log().messages.len() as u64
    }

    /// Position and origin of the output with this number among those that a session has caused.
    pub(super) fn answer(&self, session: u32, number: usize) -> Option<(Position, Position)> {
        self.log().answers.get(&session)?.get(number).copied()
    }

    /// Session and position of the message behind a committed message or output.
    pub(super) fn origin(&self, at: Position) -> Option<(u32, Position)> {
        self.log().origins.get(&at).copied()
    }

    /// Serves committed frames to lagging subscribers.
    pub(super) fn reader(&self) -> ReadLog {
        let record = self.clone();
        Box::new(move |from, to, previous, limit_bytes, into| {
            let log = record.log();
            let before = into.len();
            // Frames that were committed in this turn are recorded only after it.
            let end = log.bytes.len().min(to.0 as usize);
            for frame in Frames::new(&log.bytes[from.0 as usize..end.max(from.0 as usize)], from, previous) {
                let Ok(frame) = frame else { break };
                into.extend_from_slice(frame.bytes);
                if into.len() - before >= limit_bytes {
                    break;
                }
            }
            Ok(into.len() - before)
        })
    }

    /// Checks bytes that a member considers committed.
    pub(super) fn check(&self, node: NodeId, from: Position, bytes: &[u8]) -> Verdict {
        let mut log = self.log();
        let start = from.0 as usize;
        let known = log.bytes.len().saturating_sub(start).min(bytes.len());
        if bytes[..known] != log.bytes[start..start + known] {
            return Err((
                "committed bytes never change",
                format!("{node} commits other bytes between {from} and {}", start + known),
            ));
        }
        let at = Position((start + known) as u64);
        let last_term = log.terms.last_term();
        for frame in Frames::new(&bytes[known..], at, last_term) {
            let frame = frame
                .map_err(|error| ("committed frames can be decoded", format!("{node} commits {error}")))?;
            if frame.fields.kind == FrameKind::NewTerm {
                log.terms.push(TermStart { term: frame.term, start: frame.at });
            }
            log.bytes.extend_from_slice(frame.bytes);
            if let Ok(Body::Message(payload)) = frame.body() {
                log.add(payload, frame.at)?;
                log.origins.insert(frame.at, (frame.fields.source_id, frame.at));
            } else if frame.fields.kind == FrameKind::Output
                && let Some(&(session, origin)) = log.origins.get(&frame.fields.cause)
            {
                log.origins.insert(frame.at, (session, origin));
                log.answers.entry(session).or_default().push((frame.at, origin));
            }
        }
        Ok(())
    }

    /// Checks the position that a publisher received for its message; 0 means that the position is no longer known. A leader with a full disk may acknowledge
    /// a message before any member reports it as committed: the leader counts the acknowledgements of the others, but serves only frames that it has stored
    /// itself.
    pub(super) fn check_told(&self, publisher: u64, number: u64, told: Position) -> Verdict {
        let mut log = self.log();
        match log.messages.get(&(publisher, number)) {
            Some(at) => is_where_told(publisher, number, told, *at),
            None => {
                log.told.insert((publisher, number), told);
                Ok(())
            }
        }
    }

    /// Checks that every acknowledged message has been committed on some member.
    pub(super) fn check_all_told(&self) -> Verdict {
        match self.log().told.first_key_value() {
            None => Ok(()),
            Some(((publisher, number), told)) => Err((
                "no acknowledged message is lost",
                format!(
                    "publisher {publisher} was notified of {told} for message {number}, which no member has committed"
                ),
            )),
        }
    }

    /// Checks that a subscriber received the bytes of the committed log.
    pub(super) fn check_read(&self, from: Position, bytes: &[u8]) -> Verdict {
        let log = self.log();
        let start = from.0 as usize;
        if log.bytes.get(start..start + bytes.len()) == Some(bytes) {
            return Ok(());
        }
        Err((
            "subscribers read the committed log",
            format!("{} bytes at {from} are not those of the log", bytes.len()),
        ))
    }
}

impl Log {
    fn add(&mut self, payload: &[u8], at: Position) -> Verdict {
        let Some((head, _)) = payload.split_first_chunk::<HEAD_BYTES>() else { return Ok(()) };
        let word = |from: usize| u64::from_le_bytes(head[from..from + 8].try_into().unwrap_or_default());
        let (publisher, number) = (word(0), word(8));
        let last = self.last.insert(publisher, number).unwrap_or(0);
        self.messages.insert((publisher, number), at);
        if let Some(told) = self.told.remove(&(publisher, number)) {
            is_where_told(publisher, number, told, at)?;
        }
        if number == last + 1 {
            return Ok(());
        }
        Err((
            "each message is in the log once, in order",
            format!("message {number} of publisher {publisher} follows {last} at {at}"),
        ))
    }
}

fn is_where_told(publisher: u64, number: u64, told: Position, at: Position) -> Verdict {
    if told == Position(0) || told == at {
        return Ok(());
    }
    Err((
        "an acknowledged message is at the reported position",
        format!("publisher {publisher} was notified of {told} for message {number}, which is at {at}"),
    ))
}
