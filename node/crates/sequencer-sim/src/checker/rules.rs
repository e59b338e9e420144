//! Independent checker of the committed log: compares each frame with the statements of `docs/internals/exactly-once.md`.
//!
//! The rules were written from that page alone, with plain maps and without any code of the core's ledger, so that one misunderstanding cannot hide in both.
//! They see each committed frame once, in order, and keep the whole history. The numbers in rule names are those of the page's invariants. Other modules
//! check what the log does not show: votes of replicas, leases, and messages in flight.

mod conversion;
mod members;
mod readers;
mod retention;
mod roles;
mod schemas;
mod services;
mod sessions;
mod switches;
#[cfg(test)]
mod tests;

use sequencer_wire::{Body, Frame, MemberRole, NodeId, Position, Record, SchemaOwner};

use super::Verdict;
use crate::actors::Told;
use members::Members;
use readers::Readers;
use retention::Holds;
use roles::Roles;
use schemas::Schemas;
use services::Services;
pub(crate) use services::{Listed, ServiceModel, hash};
use sessions::Sessions;

/// Name of a broken rule, with the details.
type Broken = (&'static str, String);

/// See the module's description.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rules {
    sessions: Sessions,
    roles: Roles,
    services: Services,
    schemas: Schemas,
    members: Members,
    holds: Holds,
    readers: Readers,
}

impl Rules {
    /// `founders` are the voters of the configuration; `sessions_max` is the largest number of sessions kept.
    pub(crate) fn new(founders: &[NodeId], sessions_max: usize) -> Self {
        Self { sessions: Sessions::new(sessions_max), members: Members::new(founders), ..Self::default() }
    }

    /// Checks the next committed frame.
    pub(crate) fn on_frame(&mut self, frame: &Frame<'_>) -> Verdict {
        self.services.at_frame(frame.at);
        let body =
            frame.body().map_err(|error| ("bodies can be decoded", format!("at {}: {error}", frame.at)))?;
        if self.holds.is_replaced() && matches!(body, Body::Output(_) | Body::OutputEnd | Body::Tick) {
            let details = format!("{} at {}", frame.fields.kind, frame.at);
            return Err(("a replaced cluster has no outputs or ticks", details));
        }
        let acts = matches!(body, Body::Message(_) | Body::Query(_) | Body::Output(_) | Body::Tick);
        if acts && self.holds.fence.is_some() {
            return Err(("a fenced cluster does not act", format!("{} at {}", frame.fields.kind, frame.at)));
        }
        match body {
            Body::NewTerm(new) => {
                self.members.on_new_term(frame, new.leader)?;
                self.sessions.on_new_term(frame);
                self.roles.on_new_term(frame);
                Ok(())
            }
            Body::Message(payload) => self.on_message(frame, payload),
            Body::Query(query) => {
                self.services.check_known(query.service, frame)?;
                self.on_message(frame, query.request)
            }
            Body::SessionOpen(open) => {
                let before = self.sessions.group_of(frame.fields.source_id);
                self.sessions.on_open(frame, &open)?;
                self.roles.on_gone(frame, None, before);
                Ok(())
            }
            Body::SessionClose(close) => {
                let before = self.sessions.group_of(frame.fields.source_id);
                self.sessions.on_close(frame, close.reason)?;
                self.roles.on_gone(frame, Some(close.reason), before);
                Ok(())
            }
            Body::RoleGranted(granted) => {
                if self.holds.are_roles_vacant() {
                    let details = format!("group {} at {}", granted.group, frame.at);
                    return Err(("no role is granted in a copy or a replaced cluster", details));
                }
                self.roles.on_grant(frame, &granted, &self.sessions)
            }
            Body::Output(payload) => {
                self.schemas.check_use(frame, SchemaOwner::Service(frame.fields.source_id))?;
                self.services.on_output(frame, payload)
            }
            Body::Schema(schema) => self.schemas.on_schema(frame, &schema),
            Body::Membership(list) => self.members.on_list(frame, &list),
            Body::TrimFloor(floor) => {
                self.holds.on_floor(frame, floor.floor, &self.services.needs())?;
                self.readers.on_floor(frame, floor.floor, self.holds.is_archived())
            }
            Body::Retention(retention) => {
                self.holds.on_retention(&retention);
                Ok(())
            }
            Body::Tick => Ok(()),
            Body::ClusterVersion(_) => match Record::of(&body, frame.fields.epoch, 0) {
                None | Some(Record::Unknown(_)) => {
                    self.holds.has_names |= frame.fields.epoch >= 4;
                    Ok(())
                }
                Some(record @ (Record::StoreAdded(_) | Record::Stored(_) | Record::StoreReleased(_))) => {
                    self.holds.on_store(&record);
                    Ok(())
                }
                Some(Record::Fenced) => {
                    self.holds.fence = Some(frame.at);
                    Ok(())
                }
                Some(Record::FenceLifted(report)) => match self.holds.fence.take() {
                    Some(fence) if fence == report.fence => Ok(()),
                    _ => Err(("a report lifts only its own fence", format!("at {}", frame.at))),
                },
                Some(Record::ReaderCursor(report)) => {
                    let active = self.roles.holder(frame.fields.source_id);
                    self.readers.on_cursor(frame, &report, active.filter(|_| !self.holds.are_roles_vacant()))
                }
                Some(Record::ReaderOrder(order)) => {
                    self.readers.on_order(frame, &order, self.roles.holder(frame.fields.source_id).is_some())
                }
                Some(Record::ServicesExpected(it)) => {
                    self.services.on_expectation(frame, &it, self.holds.floor())
                }
                Some(Record::ExpectationWithdrawn) => {
                    self.services.on_withdrawal(frame.fields.source_id);
                    Ok(())
                }
                Some(record) => self.services.on_record(frame, &record),
            },
            other => self.services.on_frame(frame, &other),
        }
    }

    /// Position of the fence that no report has lifted.
    pub(crate) fn fence(&self) -> Option<Position> {
        self.holds.fence
    }

    /// Checks a message or a sequenced query.
    fn on_message(&mut self, frame: &Frame<'_>, payload: &[u8]) -> Verdict {
        if self.holds.is_replaced() {
            let details = format!("session {} at {}", frame.fields.source_id, frame.at);
            return Err(("a replaced cluster admits no messages", details));
        }
        let class = self.sessions.class_of(frame.fields.source_id);
        self.schemas.check_use(frame, SchemaOwner::Class(class))?;
        let group = self.sessions.on_message(frame, payload)?;
        self.roles.on_message(frame, group)
    }

    /// Checks that an actor's report agrees with the log, and that the actions of gateways are allowed.
    pub(crate) fn check_told(&self, told: &Told) -> Verdict {
        match *told {
            Told::Admitted { session, sequence, at } => self.sessions.check_admitted(session, sequence, at),
            Told::Opened { session, epoch, last_sequence, at } => {
                self.sessions.check_opened(session, epoch, last_sequence, at)
            }
            Told::WrongRefusal { expected, ref got } => {
                Err(("invalid requests get the right refusal", format!("expected {expected}, got {got}")))
            }
            Told::Differs(ref what) => Err(("versions that continue agree with the log", what.clone())),
            Told::Acting { group, session, role_epoch } => {
                self.roles.check_acting(group, session, role_epoch)
            }
            Told::NewNode { .. } => Ok(()),
        }
    }

    /// Compares the outputs in the log with those that one state machine computes from the whole log. Outputs caused at or after `in_flight_from` may still
    /// be missing.
    pub(crate) fn check_outputs(
        &self,
        service: u32,
        expected: &[Listed],
        in_flight_from: Position,
    ) -> Verdict {
        self.services.check_outputs(service, expected, in_flight_from)
    }

    /// Trim floor; all earlier bytes may be removed.
    pub(crate) fn floor(&self) -> Position {
        self.holds.floor()
    }

    /// End of the archived part of the log.
    pub(crate) fn archive_end(&self) -> Position {
        self.holds.archive_end()
    }

    /// Whether reports about the archive name their stores.
    pub(crate) fn has_named_stores(&self) -> bool {
        self.holds.has_names
    }

    /// Whether a pin with this id exists.
    pub(crate) fn is_pinned(&self, id: u64) -> bool {
        self.holds.is_pinned(id)
    }

    /// Whether a node is in the newest list of members.
    pub(crate) fn is_member(&self, id: NodeId) -> bool {
        self.members.list().iter().any(|(member, ..)| *member == id)
    }

    /// Newest list of members: id, role, data UUID.
    pub(crate) fn members(&self) -> Vec<(NodeId, MemberRole, [u8; 16])> {
        self.members.list().to_vec()
    }

    /// Voters in the newest list.
    pub(crate) fn voters(&self) -> Vec<NodeId> {
        let voters = self.members.list().iter().filter(|(_, role, _)| *role == MemberRole::Voter);
        voters.map(|(id, ..)| *id).collect()
    }

    /// State of a service according to the log; `None` before its registration.
    pub(crate) fn service(&self, id: u32) -> Option<&ServiceModel> {
        self.services.get(id)
    }

    /// Whether a service is announced, and has not registered.
    pub(crate) fn is_expected(&self, id: u32) -> bool {
        self.services.is_expected(id)
    }

    /// Owner of a schema; `None` before its registration.
    pub(crate) fn schema_owner(&self, id: u16) -> Option<SchemaOwner> {
        self.schemas.owner(id)
    }

    /// Whether a service skips the frame at a position, or does not exist.
    pub(crate) fn is_skipped(&self, service: u32, position: Position) -> bool {
        self.services.get(service).is_none_or(|model| model.is_skipped(position))
    }
}
