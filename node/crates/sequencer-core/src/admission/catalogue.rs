//! Admission rules for the records of the catalogue.
//!
//! Invariant: only the active version of a service, and the holder of a role, change their declaration. One that changes nothing is not appended.
//!
//! Invariant: of two builds that were checked against the same catalogue, only the first changes it.
//!
//! Invariant: clients send no version of a message that is too new for one of its active handlers, and no message that is withdrawn.
//!
//! Invariant: a schema is released only while no running code is known to need its owner.

use sequencer_wire::{
    Body, Build, ClusterVersion, Declared, DeclaredEntry, FrameKind, NAME_BYTES_MAX, PartKind, Record,
    Schema, SchemaOwner, SchemaReleased, Undeclared,
};

use super::conversion::check_no_switch;
use super::outputs::check_epoch;
use super::sessions::check_range;
use super::{Head, Ruling};
use crate::core::Core;
use crate::event::Now;
use crate::ledger::{CATALOGUE_BYTES_MAX, NOBODY, PART_BYTES_MAX, PARTS_MAX, SCHEMA_ID_MAX, part_key};
use crate::refusal::Refusal;
use crate::reply::Outcome;

impl Core {
    #[inline]
    pub(super) fn check_handlers(&self, schema: u16, version: u16) -> Result<(), Refusal> {
        match self.ledger.read_only_below(schema, version) {
            newest @ Some(_) if self.ledger.version() >= ClusterVersion::STRICT => {
                Err(Refusal::UnknownSchema { schema, version, newest })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn admit_build(&mut self, id: u32, record: &Build<'_>, now: Now) -> Ruling {
        let Build { digest, epoch, part, name, entries, catalogue_at, .. } = *record;
        let declared = Declared { digest, epoch, part, name, entries };
        self.check_active(id, &declared)?;
        if catalogue_at.0 != 0 {
            let present = self.ledger.catalogue_position().0;
            check_range("position of the catalogue", catalogue_at.0, present, present)?;
        }
        let newest = self.ledger.builds(part, id).last().copied();
        let programs = self.ledger.builds.len() + usize::from(newest.is_none());
        check_range("number of programs with builds", programs as u64, 0, PARTS_MAX as u64)?;
        if !entries.is_empty() {
            // New code may be what ends a full log, and must not act undeclared.
            self.append_declaration(id, &declared, false, now)?;
        }
        // A role gets a new epoch at each takeover, and a service only at a switch.
        match newest.filter(|it| it.build == record.build && (part != PartKind::Service || it.epoch == epoch))
        {
            Some(known) => Ok(Outcome::AlreadyAdmitted { last: known.at.0 }),
            None => self.append_record(id, &Record::Build(Build { entries: &[], ..*record }), false, now),
        }
    }

    /// Whether the sender is the active version of its service, or holds its role.
    fn check_active(&self, id: u32, record: &Declared<'_>) -> Result<(), Refusal> {
        check_range("name bytes", record.name.0.len() as u64, 1, NAME_BYTES_MAX as u64)?;
        if record.part == PartKind::Service {
            let state = self.known_service(id)?;
            check_epoch(state, id, record.epoch)?;
            if *state.name != *record.name.0 {
                return Err(Refusal::ServiceTaken { service: id });
            }
        } else {
            let held = self.ledger.group(id).filter(|group| group.holder.is_some());
            let epoch = held.map_or(u64::MAX, |group| group.epoch.into());
            check_range("epoch of the role", record.epoch.into(), epoch, epoch)?;
        }
        Ok(())
    }

    pub(super) fn admit_declaration(&mut self, id: u32, record: &Declared<'_>, now: Now) -> Ruling {
        self.check_active(id, record)?;
        self.append_declaration(id, record, true, now)
    }

    fn append_declaration(&mut self, id: u32, record: &Declared<'_>, is_ingress: bool, now: Now) -> Ruling {
        check_range("bytes of the declaration", record.entries.len() as u64, 0, PART_BYTES_MAX as u64)?;
        let cut_off =
            Refusal::OutOfRange { field: "number of incomplete entries", found: 1, least: 0, most: 0 };
        for entry in DeclaredEntry::read_all(record.entries).ok_or(cut_off)? {
            check_range("schema id", entry.schema.into(), 1, SCHEMA_ID_MAX.into())?;
            check_range("uses", entry.uses.into(), 1, u64::from(DeclaredEntry::PAST) - 1)?;
            // Other bytes would grow too much in the JSON of a lookup.
            for byte in entry.form {
                check_range("byte of a description", (*byte).into(), b' '.into(), b'~'.into())?;
            }
        }
        let catalogue = &self.ledger.catalogue;
        let known = catalogue.get(&part_key(record.part, id)).map(AsRef::as_ref);
        let part = self.ledger.part_after(id, record).ok_or(cut_off)?;
        if known == Some(&part) {
            return Ok(Outcome::AlreadyAdmitted { last: part.at.0 });
        }
        let others = self.ledger.catalogue_bytes() - known.map_or(0, |known| known.entries.len());
        let (parts, bytes) = (catalogue.len() + usize::from(known.is_none()), part.entries.len());
        check_range("bytes of the declaration", bytes as u64, 0, PART_BYTES_MAX as u64)?;
        check_range("bytes of the catalogue", (others + bytes) as u64, 0, CATALOGUE_BYTES_MAX as u64)?;
        check_range("number of declarations", parts as u64, 0, PARTS_MAX as u64)?;
        self.append_record(id, &Record::Declared(*record), is_ingress, now)
    }

    pub(super) fn admit_undeclared(&mut self, id: u32, record: Undeclared, now: Now) -> Ruling {
        if !self.ledger.catalogue.contains_key(&part_key(record.part, id)) {
            return Ok(Outcome::AlreadyAdmitted { last: 0 });
        }
        self.append_record(id, &Record::Undeclared(record), false, now)
    }

    /// Replicas of all releases follow the owners by registrations. So a release ends with one, for an owner that does not exist.
    pub(super) fn admit_schema_release(&mut self, record: SchemaReleased, now: Now) -> Ruling {
        let schema = record.schema;
        let Some((owner, version)) = self.ledger.schemas.get(schema).filter(|it| it.0 != NOBODY) else {
            return Ok(Outcome::AlreadyAdmitted { last: 0 });
        };
        for (service, state) in self.ledger.services().filter(|(_, state)| !state.is_deleted()) {
            let is_owner = owner == SchemaOwner::Service(service);
            if is_owner {
                check_no_switch(state, service)?;
            }
            let is_used = match (owner, self.ledger.current_part(service)) {
                (SchemaOwner::Class(_), Some(part)) => part.has_use(schema, DeclaredEntry::FROM_CLIENTS),
                (_, Some(part)) => is_owner && part.has_use(schema, DeclaredEntry::WRITES),
                // An owner that has declared nothing may still emit the message.
                (_, None) => is_owner,
            };
            if is_used {
                return Err(Refusal::SchemaInUse { schema, service });
            }
        }
        self.check_room_for(16, 1, false)?;
        self.append_record(0, &Record::SchemaReleased(record), false, now)?;
        let registration = Body::Schema(Schema { id: schema, version, owner: NOBODY });
        self.append_control(&Head::of(FrameKind::SchemaRegistration, 0), &registration, false, now)
    }
}
