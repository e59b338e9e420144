//! Services that are announced and not registered yet. See `docs/internals/starts.md`.

use sequencer_wire::{Expectation, Position, Record};

use super::Ledger;
use super::retention::Retention;

/// An announced service. It holds the log from `from` on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expected {
    /// Id of the service.
    pub id: u32,
    /// Its name.
    pub name: Box<str>,
    /// First position that its state depends on: the announcement, or the beginning of the log.
    pub from: Position,
    /// End of the announcement, where its first epoch will begin.
    pub at: Position,
}

impl Expected {
    /// An administrator derives the id from the name, but a replica may have been given another one.
    fn is(&self, id: u32, name: &str) -> bool {
        self.id == id || *self.name == *name
    }
}

impl Retention {
    /// The announcement with this id or name.
    pub fn expected(&self, id: u32, name: &str) -> Option<&Expected> {
        self.expected.iter().find(|it| it.is(id, name))
    }
}

impl Ledger {
    /// Name of a service that is registered or announced.
    pub fn service_name(&self, id: u32) -> Option<&str> {
        let announced = || self.retention.expected.iter().find(|it| it.id == id).map(|it| &*it.name);
        self.service(id).map(|it| &*it.name).or_else(announced)
    }

    /// Whether an announcement changes anything for one of its services.
    pub(crate) fn is_news(&self, expectation: &Expectation<'_>, (id, name): (u32, &str)) -> bool {
        let lacks_history = |known: &Expected| expectation.has_history != 0 && known.from > Position::START;
        !self.services().any(|(known_id, known)| known_id == id || *known.name == *name)
            && self.retention.expected(id, name).is_none_or(lacks_history)
    }

    /// Applies a record about announcements.
    pub(super) fn apply_expectation(
        &mut self,
        source: u32,
        record: &Record<'_>,
        at: Position,
        end: Position,
    ) {
        self.keep_retention(at);
        let Record::ServicesExpected(expectation) = record else {
            return self.retention.expected.retain(|it| it.id != source);
        };
        let from = if expectation.has_history == 0 { at } else { Position::START };
        for (id, name) in expectation.services() {
            if self.is_news(expectation, (id, name)) {
                let all = &mut self.retention.expected;
                match all.iter_mut().find(|it| it.is(id, name)) {
                    Some(known) => known.from = from,
                    None => all.push(Expected { id, name: name.into(), from, at: end }),
                }
            }
        }
    }

    /// Removes the announcement of a service that registers at this position. The service takes over its hold.
    pub(super) fn end_expectation(&mut self, id: u32, name: &str, at: Position) {
        if let Some(known) = self.retention.expected(id, name).map(|it| it.id) {
            self.keep_retention(at);
            self.retention.expected.retain(|it| it.id != known);
        }
    }
}
