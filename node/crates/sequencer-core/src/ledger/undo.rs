//! Saves parts of the ledger in the journal before a frame changes them, and restores them after a truncation.

use std::collections::BTreeMap;

use sequencer_wire::Position;
use sequencer_wire::mutations::{self, Bug};

use super::Ledger;
use super::journal::Before;

impl Ledger {
    pub(super) fn keep_session(&mut self, at: Position, id: u32) {
        let session = self.sessions.get(id).map(Box::new);
        self.journal.push(at, Before::Session { id, next_id: self.sessions.next_id, session });
    }

    pub(super) fn keep_service(&mut self, at: Position, id: u32) {
        let service = self.services.get(&id).cloned().map(Box::new);
        self.journal.push(at, Before::Service { id, service });
    }

    /// Saves the group in the journal, and creates it if it does not exist. Group 0 means no group.
    pub(super) fn keep_group(&mut self, at: Position, id: u32) {
        if id != 0 {
            let group = self.groups.get(&id).cloned().map(Box::new);
            self.journal.push(at, Before::Group { id, group });
            self.groups.entry(id).or_default();
        }
    }

    pub(super) fn keep_retention(&mut self, at: Position) {
        self.journal.push(at, Before::Retention(Box::new(self.retention.clone())));
    }

    /// Drops the journal entries of committed frames.
    pub(crate) fn commit(&mut self, committed: Position) {
        self.journal.forget_below(committed);
    }

    /// Undoes the frames at or past `to`.
    pub(crate) fn undo(&mut self, to: Position) {
        if mutations::is_active(Bug::KeepOverlay) {
            return;
        }
        while let Some(before) = self.journal.pop_from(to) {
            self.put_back(before);
        }
    }

    fn put_back(&mut self, before: Before) {
        match before {
            Before::Message { session, replaced } => {
                let slot = self.sessions.find(session).expect("the session of an admitted message exists");
                self.sessions.unrecord(slot, replaced);
            }
            Before::Session { id, next_id, session } => {
                self.sessions.restore(id, session.map(|session| *session));
                self.sessions.next_id = next_id;
            }
            Before::Output { service, last_cause, last_digest, schema, answered_by, answered_to } => {
                self.schemas.set_answered(schema, (answered_by, answered_to));
                let state =
                    self.services.get_mut(&service).expect("the service of an admitted output exists");
                state.last_k -= 1;
                state.last_cause = last_cause;
                state.last_digest = last_digest;
            }
            Before::Service { id, service } => put_entry(&mut self.services, id, service),
            Before::Group { id, group } => put_entry(&mut self.groups, id, group),
            Before::Reader { group, reader } => put_entry(&mut self.readers, group, reader),
            Before::Part { key, part } => {
                self.replace_part(key, part);
            }
            Before::Builds { key, entries } => {
                self.replace_builds(key, *entries);
            }
            Before::Schema { id, entry } => {
                self.schemas.set(id, entry);
            }
            Before::Members { members, members_end } => {
                self.members = members;
                self.members_end = members_end;
                self.members_version += 1;
            }
            Before::Retention(retention) => self.retention = *retention,
            Before::Version(version) => self.version = version,
            Before::Fence(fence) => self.fence = fence,
        }
    }
}

fn put_entry<T>(map: &mut BTreeMap<u32, T>, id: u32, before: Option<Box<T>>) {
    match before {
        Some(value) => {
            map.insert(id, *value);
        }
        None => {
            map.remove(&id);
        }
    }
}
