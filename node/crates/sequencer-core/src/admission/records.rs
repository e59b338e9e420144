//! Admission rules for typed records: those that all have in common, and the rules of objections, withdrawals and images. `conversion`, `exports` and `stores` have the others.
//!
//! Invariant: the log contains a record only behind the finalization of the version that the record needs. So every member that stores the record knows its
//! type. Other readers may be older, and skip it.

use sequencer_wire::{
    ActiveImage, Body, FrameKind, LogVersion, Objection, Record, RecordEnvelope, Withdrawal,
};

use super::conversion::check_no_switch;
use super::outputs::check_epoch;
use super::{Head, Ruling};
use crate::core::Core;
use crate::event::Now;
use crate::refusal::Refusal;
use crate::reply::Outcome;

impl Core {
    /// Admits a record in its envelope, if the cluster has the version that it needs, and this leader knows its type.
    pub(super) fn admit_record(&mut self, service: u32, replica: u32, payload: &[u8], now: Now) -> Ruling {
        let envelope = RecordEnvelope::decode(payload)?;
        let current = self.ledger.version();
        if envelope.needs > current.0.into() {
            return Err(Refusal::NotFinalized { needs: envelope.needs, current });
        }
        match envelope.open::<Record<'_>>()? {
            Record::Switch(switch) => self.admit_switch(service, &switch, now),
            Record::ExportWanted(wanted) => self.admit_export_request(service, wanted, now),
            Record::ExportPart(part) => self.admit_export_part(service, &part, now),
            Record::Exported(exported) => self.admit_exported(service, &exported, now),
            Record::Converted(converted) => self.admit_converted(service, replica, &converted, now),
            Record::Void(void) => self.admit_void(service, &void, now),
            Record::Objection(objection) => self.admit_objection(service, &objection, now),
            Record::Withdrawal(withdrawal) => self.admit_withdrawal(service, &withdrawal, now),
            Record::Image(image) => self.admit_image(service, &image, now),
            Record::InvariantsChecked(check) => self.admit_check(service, &check, now),
            Record::ViolationAccepted(consent) => self.admit_acceptance(service, consent, now),
            Record::RepairWanted(wanted) => {
                check_no_switch(self.known_service(service)?, service)?;
                self.append_record(service, &Record::RepairWanted(wanted), false, now)
            }
            Record::StoreAdded(name) => self.admit_store(name, now),
            Record::Stored(stored) => self.admit_stored(stored, now),
            Record::StoreReleased(name) => self.admit_store_release(name, now),
            Record::ReaderCursor(report) => self.admit_cursor(service, &report, now),
            Record::ReaderOrder(order) => self.admit_order(service, &order, now),
            Record::Declared(declared) => self.admit_declaration(service, &declared, now),
            Record::Build(build) => self.admit_build(service, &build, now),
            Record::Undeclared(undeclared) => self.admit_undeclared(service, undeclared, now),
            Record::SchemaReleased(released) => self.admit_schema_release(released, now),
            Record::ServicesExpected(expectation) => self.admit_expectation(&expectation, now),
            Record::ExpectationWithdrawn => self.withdraw_expectation(service, now),
            Record::FenceLifted(report) => self.admit_fence_report(report, now),
            Record::Fenced => self.admit_fence(now),
            Record::Restored(_) => Err(Refusal::ReservedKind { kind: FrameKind::ClusterVersion }),
            _ => unreachable!("an envelope contains only typed records"),
        }
    }

    /// Appends and applies a typed record.
    pub(crate) fn append_record(
        &mut self,
        service: u32,
        record: &Record<'_>,
        is_ingress: bool,
        now: Now,
    ) -> Ruling {
        let payload = record.encode().body;
        let head = Head::of(FrameKind::ClusterVersion, service);
        let head = if let Record::Converted(it) = record { self.beginning(head, it.version) } else { head };
        self.append_encoded(&head, &Body::ClusterVersion(&payload), &payload, is_ingress, now)
    }

    /// Every replica of a canary finds the same differences, so only a higher count is news.
    fn admit_objection(&mut self, service: u32, objection: &Objection<'_>, now: Now) -> Ruling {
        let objections = &self.known_service(service)?.versions.objections;
        match objections.iter().find(|known| known.is_replaced_by(objection)) {
            Some(known) if known.count >= objection.count => {
                Ok(Outcome::AlreadyAdmitted { last: known.count })
            }
            _ => self.append_record(service, &Record::Objection(*objection), false, now),
        }
    }

    fn admit_image(&mut self, service: u32, image: &ActiveImage<'_>, now: Now) -> Ruling {
        let state = self.known_service(service)?;
        check_epoch(state, service, image.epoch)?;
        check_no_switch(state, service)?;
        if *state.versions.image == *image.image.0 {
            return Ok(Outcome::AlreadyAdmitted { last: image.epoch.into() });
        }
        self.append_record(service, &Record::Image(*image), false, now)
    }

    /// Invariant: the active version, and a version to which a switch is pending, are never withdrawn. So whoever deletes the replicas of a version after
    /// withdrawing it cannot delete the only ones that have the state.
    fn admit_withdrawal(&mut self, service: u32, withdrawal: &Withdrawal<'_>, now: Now) -> Ruling {
        let state = self.known_service(service)?;
        let (version, image) = (withdrawal.version, withdrawal.image.0);
        let mut withdrawn = state.versions.withdrawn.iter();
        let is_repeat = if withdrawal.is_withdrawn == 0 {
            !withdrawn.any(|known| known.is_allowed_by(version, image))
        } else {
            let has_code = |number: u64| LogVersion::read(number).code == version;
            if has_code(state.current.version) {
                return Err(Refusal::VersionActive { service, version });
            }
            if let Some(next) = state.announced().find(|next| has_code(next.version)) {
                return Err(Refusal::SwitchPending { service, epoch: next.epoch, at: next.at });
            }
            withdrawn.any(|known| known.version == version && *known.image == *image)
        };
        if is_repeat {
            return Ok(Outcome::AlreadyAdmitted { last: version });
        }
        self.check_not_replaced()?;
        self.append_record(service, &Record::Withdrawal(*withdrawal), false, now)
    }
}
