//! The committed log, as recorded from the first node that committed each byte.

use std::collections::{BTreeMap, BTreeSet};

use sequencer_wire::{Body, Frame, FrameKind, Frames, NodeId, Position, Term, TermStart, TermTable};

use super::{Rules, Verdict};

/// Size of the message number at the start of each payload of the simulated clients; little-endian.
pub(crate) const NUMBER_BYTES: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Committed {
    bytes: Vec<u8>,
    terms: TermTable,
    last_timestamp_ns: u64,
    messages: u64,
    /// Numbers of all messages that actors have created.
    made: BTreeSet<u64>,
    /// End of the committed log in each term.
    ends: BTreeMap<Term, Position>,
}

impl Committed {
    pub(crate) fn end(&self) -> Position {
        Position(self.bytes.len() as u64)
    }

    pub(crate) fn terms(&self) -> &TermTable {
        &self.terms
    }

    /// End of the log that was committed in terms before `term`. A leader of that term must hold all of it.
    pub(crate) fn end_before(&self, term: Term) -> Position {
        self.ends.range(..term).map(|(_, end)| *end).max().unwrap_or(Position(0))
    }

    pub(crate) fn last_timestamp_ns(&self) -> u64 {
        self.last_timestamp_ns
    }

    pub(crate) fn messages(&self) -> u64 {
        self.messages
    }

    /// Registers the number of a message that an actor is going to send.
    pub(crate) fn admit(&mut self, number: u64) {
        self.made.insert(number);
    }

    /// Committed bytes in `from..to`.
    pub(crate) fn bytes_between(&self, from: Position, to: Position) -> &[u8] {
        &self.bytes[from.0 as usize..to.0 as usize]
    }

    /// Checks bytes that a node considers committed in its current term.
    pub(crate) fn check(
        &mut self,
        node: NodeId,
        term: Term,
        from: Position,
        bytes: &[u8],
        rules: &mut Rules,
    ) -> Verdict {
        let from = from.0 as usize;
        let known = self.bytes.len().saturating_sub(from).min(bytes.len());
        if bytes[..known] != self.bytes[from..from + known] {
            let differs = bytes.iter().zip(&self.bytes[from..]).position(|(one, other)| one != other);
            return Err((
                "committed bytes never change",
                format!("{node} commits another byte at {}", from + differs.unwrap_or(known)),
            ));
        }
        if known < bytes.len() {
            self.extend(node, &bytes[known..], rules)?;
            self.ends.insert(term, self.end());
        }
        Ok(())
    }

    fn extend(&mut self, node: NodeId, bytes: &[u8], rules: &mut Rules) -> Verdict {
        for frame in Frames::new(bytes, self.end(), self.terms.last_term()) {
            let frame = frame
                .map_err(|error| ("committed frames can be decoded", format!("{node} commits {error}")))?;
            if frame.fields.timestamp_ns < self.last_timestamp_ns {
                let last = self.last_timestamp_ns;
                return Err((
                    "timestamps never decrease",
                    format!("{node} commits {} after {last} at {}", frame.fields.timestamp_ns, frame.at),
                ));
            }
            self.last_timestamp_ns = frame.fields.timestamp_ns;
            if frame.fields.kind == FrameKind::NewTerm {
                self.terms.push(TermStart { term: frame.term, start: frame.at });
            }
            self.check_made(&frame)?;
            self.bytes.extend_from_slice(frame.bytes);
            rules.on_frame(&frame)?;
        }
        Ok(())
    }

    /// Checks that an actor created the message.
    fn check_made(&mut self, frame: &Frame<'_>) -> Verdict {
        let payload = match frame.body() {
            Ok(Body::Message(payload)) => payload,
            Ok(Body::Query(query)) => query.request,
            _ => return Ok(()),
        };
        self.messages += 1;
        let number = payload.first_chunk::<NUMBER_BYTES>().map(|bytes| u64::from_le_bytes(*bytes));
        if number.is_some_and(|number| self.made.contains(&number)) {
            return Ok(());
        }
        Err((
            "only messages that were sent are committed",
            format!("message {number:?} at {} was never sent", frame.at),
        ))
    }
}
