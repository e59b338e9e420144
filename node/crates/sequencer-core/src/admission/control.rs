//! Admission rules for requests of operators and tools: registrations, reports, and requests with an encoded body.

use sequencer_wire::{
    Body, CloseReason, ClusterVersion, Continuation, Divergence, FrameKind, NamedRequest, Position, Reporter,
    Retention, Schema, SchemaOwner, Service,
};

use super::sessions::check_range;
use super::{Head, Ruling};
use crate::core::Core;
use crate::event::Now;
use crate::ledger::{NOBODY, SCHEMA_ID_MAX, ServiceState};
use crate::refusal::Refusal;
use crate::reply::Outcome;
use crate::request::Request;

/// Largest number of matching outputs that a service can require.
const AGREE_MAX: u64 = 9;

impl Core {
    pub(super) fn admit_control(&mut self, request: &Request<'_>, now: Now) -> Ruling {
        match *request {
            Request::Revoke { session } => self.close_session(session, CloseReason::Revoked, now),
            Request::Divergence { service, epoch, k, cause, report } => {
                let head =
                    Head { sequence: k, epoch, cause, ..Head::of(FrameKind::DivergenceReport, service) };
                self.admit_report(&head, &report, now)
            }
            Request::RegisterSchema(schema) => self.admit_schema(&schema, now),
            Request::RegisterService { id, service } => self.admit_service(id, &service, now),
            Request::Promote { service, version, at } => self.admit_promote(service, version, at, now),
            Request::Continue { service, version, at, seen } => {
                self.admit_continuation(service, version, at, seen, now)
            }
            Request::Cancel { service, epoch } => self.admit_cancel(service, epoch, now),
            Request::Rollback { service, at } => self.admit_rollback(service, at, now),
            Request::Skip { service, position, timer } => self.admit_skip(service, position, timer, now),
            Request::Snapshot { service, marker } => self.admit_marker(service, marker, now),
            Request::Retain(retention) => {
                if retention == Retention::ARCHIVE_ENDED {
                    self.check_stores_dispensable()?;
                }
                self.admit_retention(&retention, now)
            }
            Request::Trim { floor } => self.admit_trim(floor, now),
            Request::DeleteService { id } => self.delete_service(id, now),
            Request::Finalize(version) => self.admit_finalization(version, now),
            Request::Checkpoint => self.append_version(self.ledger.version(), now),
            Request::Record { service, replica, envelope } => {
                self.admit_record(service, replica, envelope, now)
            }
            Request::Encoded { kind, source_id, epoch, cause, body } => {
                let decoded = decode(kind, source_id, epoch, cause, body)?;
                // A replica that has not read a rollback yet must not raise the schemas that the rollback has lowered.
                if kind == FrameKind::SchemaRegistration && epoch != 0 {
                    let current = self.known_service(source_id)?.current.epoch;
                    if epoch < current {
                        return Err(Refusal::EpochOver { service: source_id, found: epoch, current });
                    }
                }
                self.admit_marked(&decoded, epoch, now)
            }
            Request::Message(_)
            | Request::Query { .. }
            | Request::Open(_)
            | Request::Close { .. }
            | Request::KeepAlive { .. }
            | Request::Output(_)
            | Request::OutputAhead { .. }
            | Request::OutputEnd(_)
            | Request::Progress(_)
            | Request::Member(_) => unreachable!("other functions handle these requests"),
        }
    }

    pub(super) fn known_service(&self, service: u32) -> Result<&ServiceState, Refusal> {
        self.ledger.services.get(&service).ok_or(Refusal::UnknownService { service })
    }

    fn admit_report(&mut self, head: &Head, report: &Divergence, now: Now) -> Ruling {
        check_range("replica", u64::from(report.replica), 0, u64::from(Reporter::TakeOver.number()) - 1)?;
        let state = self.known_service(head.source_id)?;
        // An abandoned epoch needs no further reports. The ledger keeps a limited number of reports, and new ones could evict the report that marks the
        // epoch as abandoned.
        let is_abandoned = state.is_abandoned() && head.epoch == state.current.epoch;
        // A replica that has recovered may be the only witness of a later difference, which needs a majority of its own.
        let is_later = self.ledger.version() >= ClusterVersion::FENCE && head.cause > state.differed_at;
        if is_abandoned || (!is_later && state.reports.contains(&(head.epoch, report.replica))) {
            return Ok(Outcome::AlreadyAdmitted { last: 0 });
        }
        self.append_control(head, &Body::Divergence(*report), false, now)
    }

    fn admit_schema(&mut self, schema: &Schema, now: Now) -> Ruling {
        check_range("schema id", u64::from(schema.id), 1, u64::from(SCHEMA_ID_MAX))?;
        if let SchemaOwner::Service(service) = schema.owner {
            self.known_service(service)?;
        }
        if let Some((owner, newest)) =
            self.ledger.schemas.get(schema.id).filter(|(owner, _)| *owner != NOBODY)
        {
            check_range("schema version", u64::from(schema.version), u64::from(newest), u64::from(u16::MAX))?;
            if (owner, newest) == (schema.owner, schema.version) {
                return Ok(Outcome::AlreadyAdmitted { last: u64::from(newest) });
            }
        }
        self.check_schema_limits(schema)?;
        self.append_control(&Head::of(FrameKind::SchemaRegistration, 0), &Body::Schema(*schema), false, now)
    }

    fn admit_service(&mut self, id: u32, service: &Service<'_>, now: Now) -> Ruling {
        self.check_service(id, service.name)?;
        match NamedRequest::of_registration(service) {
            Some(NamedRequest::DeleteService(_)) => return self.delete_service(id, now),
            Some(NamedRequest::DeclareArchiveReader(_)) => return self.note_reader(id, now),
            _ => {}
        }
        check_range("agree", u64::from(service.agree), 1, AGREE_MAX)?;
        let head = self.registration_head(id, service.name);
        let head =
            if self.ledger.service(id).is_none() { self.beginning(head, service.version) } else { head };
        self.append_control(&head, &Body::Service(*service), false, now)
    }
}

/// Decodes the body into a request.
fn decode(
    kind: FrameKind,
    source_id: u32,
    epoch: u32,
    cause: Position,
    payload: &[u8],
) -> Result<Request<'_>, Refusal> {
    if let Some(NamedRequest::Continue(Continuation { version, at, seen })) =
        NamedRequest::decode(kind, 0, payload)
    {
        return Ok(Request::Continue { service: source_id, version, at, seen });
    }
    Ok(match Body::decode(kind, payload)? {
        Body::SessionClose(_) => Request::Revoke { session: source_id },
        Body::Divergence(report) => Request::Divergence { service: source_id, epoch, k: 0, cause, report },
        Body::Schema(schema) => Request::RegisterSchema(schema),
        Body::Service(service) => Request::RegisterService { id: source_id, service },
        Body::Promote(promote) => {
            Request::Promote { service: source_id, version: promote.version, at: promote.at }
        }
        Body::Cancel => Request::Cancel { service: source_id, epoch },
        Body::Rollback(rollback) => Request::Rollback { service: source_id, at: rollback.at },
        Body::Skip => Request::Skip { service: source_id, position: cause, timer: 0 },
        Body::SnapshotMarker(marker) => Request::Snapshot { service: source_id, marker },
        Body::Retention(retention) => Request::Retain(retention),
        Body::TrimFloor(floor) => Request::Trim { floor: floor.floor },
        Body::ClusterVersion(envelope) if epoch == 0 => {
            Request::Record { service: source_id, replica: 0, envelope }
        }
        _ => return Err(Refusal::ReservedKind { kind }),
    })
}
