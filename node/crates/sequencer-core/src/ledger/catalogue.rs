//! The catalogue: the messages that each service, reader and gateway has declared. The ledger has it since cluster version 4.
//!
//! 1. A record with another digest replaces the entries of its sender, and one with the same digest adds to them.
//! 2. A service keeps replaced entries as past ones, because the log has frames of these forms.
//! 3. If a service exceeds its bounds, it loses its oldest past entries: first those of a version that has a newer form.
//! 4. A message of clients is withdrawn if its only reader loses it within an epoch, as when a rollout is abandoned. Nobody would answer it, so the leader
//!    refuses it until a service handles it again, or the epoch ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sequencer_wire::{ClusterVersion, Declared, DeclaredEntry, PartKind, Position, SchemaOwner, SessionOpen};

use super::Ledger;
use super::journal::Before;
use crate::bytes::{Reader, Writer};

/// Limit for the entries of one part, in bytes. An answer to a lookup must hold a whole part.
pub(crate) const PART_BYTES_MAX: usize = 256 << 10;
/// Limit for the entries of all parts, in bytes. Every snapshot of the core contains them.
pub(crate) const CATALOGUE_BYTES_MAX: usize = 8 << 20;
/// Largest number of parts.
pub(crate) const PARTS_MAX: usize = 4096;
/// Number of forms that a service keeps of one version of a schema.
const FORMS_MAX: usize = 8;
/// An answer to a lookup takes no further part once it has this size.
const PAGE_BYTES: usize = 128 << 10;
/// Uses of a message that a program handles or answers.
const READS: u8 = DeclaredEntry::HANDLES | 2;
/// Bit in the uses of a past entry; see rule 4. Lookups do not show it.
const WITHDRAWN: u8 = 64;
const KINDS: [PartKind; 3] = [PartKind::Service, PartKind::Reader, PartKind::Gateway];

/// Owner of a released schema. The sessions of this class are leases, which send no message with a schema.
pub(crate) const NOBODY: SchemaOwner = SchemaOwner::Class(SessionOpen::LEASE_CLASS);

/// Parts by [`part_key`].
pub(crate) type Catalogue = BTreeMap<u64, Arc<Part>>;

/// By schema id: the services that handle the message, each with the newest version that it reads; 0 if it has withdrawn the message.
pub(super) type Handlers = Vec<Vec<(u32, u16)>>;

/// Declaration of a service, reader or gateway.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Part {
    kind: PartKind,
    name: Box<str>,
    digest: u64,
    /// Epoch of a service; 0 for the others, so that a change of roles adds nothing to the log.
    epoch: u32,
    /// Position of the newest record.
    pub(crate) at: Position,
    /// Encoded entries, the newest first.
    pub(crate) entries: Vec<u8>,
}

/// Readers and gateways share the ids of role groups.
pub(crate) fn part_key(kind: PartKind, id: u32) -> u64 {
    u64::from(kind != PartKind::Service) << 32 | u64::from(id)
}

impl Part {
    /// The part after a record, with the position of the one before; `None` if the entries are malformed.
    /// `is_sole_reader` says whether no other program may read a schema.
    fn after(
        known: Option<&Self>,
        record: &Declared<'_>,
        is_sole_reader: impl Fn(u16) -> bool,
    ) -> Option<Self> {
        let is_service = record.part == PartKind::Service;
        let is_addition = known.is_some_and(|known| known.digest == record.digest);
        let mut old = known.filter(|_| is_addition || is_service).map_or_else(Vec::new, Self::entries);
        let new = DeclaredEntry::read_all(record.entries)?;
        let is_same_epoch = known.is_some_and(|known| known.epoch == record.epoch);
        for entry in &mut old {
            let is_read = new.iter().any(|it| it.schema == entry.schema && it.uses & READS != 0);
            let is_accepted = entry.uses & (DeclaredEntry::FROM_CLIENTS | DeclaredEntry::PAST)
                == DeclaredEntry::FROM_CLIENTS;
            if entry.uses & DeclaredEntry::PAST != 0 && (is_read || !is_same_epoch) {
                entry.uses &= !WITHDRAWN;
            } else if is_accepted && is_same_epoch && !is_addition && !is_read && is_sole_reader(entry.schema)
            {
                entry.uses |= WITHDRAWN;
            }
            entry.uses |= if is_addition { 0 } else { DeclaredEntry::PAST };
        }
        let identity = |it: &DeclaredEntry<'_>| (it.schema, it.version, it.form.to_vec());
        let (mut entries, mut past) = (BTreeMap::new(), Vec::new());
        for entry in new.into_iter().chain(old) {
            if entry.uses & DeclaredEntry::PAST == 0 {
                entries.entry(identity(&entry)).or_insert(entry).uses |= entry.uses;
            } else if entry.uses & WITHDRAWN != 0 || !entries.contains_key(&identity(&entry)) {
                past.push(entry);
            }
        }
        Some(Self {
            kind: record.part,
            name: record.name.0.into(),
            digest: record.digest,
            epoch: if is_service { record.epoch } else { 0 },
            at: known.map_or(Position::START, |known| known.at),
            entries: DeclaredEntry::encode_all(bounded(entries.into_values().collect(), &past)),
        })
    }

    fn entries(&self) -> Vec<DeclaredEntry<'_>> {
        DeclaredEntry::read_all(&self.entries).expect("the ledger has encoded or checked the entries")
    }

    /// Whether the newest code has one of these uses for a schema.
    pub(crate) fn has_use(&self, schema: u16, uses: u8) -> bool {
        let is_wanted = |it: &DeclaredEntry<'_>| it.uses & uses != 0 && it.uses & DeclaredEntry::PAST == 0;
        self.entries().iter().any(|it| it.schema == schema && is_wanted(it))
    }
}

fn is_handled(uses: u8) -> bool {
    uses & (DeclaredEntry::HANDLES | DeclaredEntry::PAST) == DeclaredEntry::HANDLES
}

fn is_withdrawn(uses: u8) -> bool {
    uses & (WITHDRAWN | DeclaredEntry::PAST) == WITHDRAWN | DeclaredEntry::PAST
}

/// Appends as many past entries as fit, in their order.
fn bounded<'a>(mut entries: Vec<DeclaredEntry<'a>>, past: &[DeclaredEntry<'a>]) -> Vec<DeclaredEntry<'a>> {
    let size = |it: &DeclaredEntry<'_>| DeclaredEntry::HEAD_BYTES + it.form.len();
    let mut bytes: usize = entries.iter().map(size).sum();
    let mut forms = BTreeMap::<_, usize>::new();
    entries.iter().for_each(|it| *forms.entry((it.schema, it.version)).or_default() += 1);
    let mut kept = BTreeSet::new();
    for forms_max in [1, FORMS_MAX] {
        for (index, entry) in past.iter().enumerate() {
            let count = forms.entry((entry.schema, entry.version)).or_default();
            if *count < forms_max && bytes + size(entry) <= PART_BYTES_MAX && kept.insert(index) {
                *count += 1;
                bytes += size(entry);
            }
        }
    }
    entries.extend(kept.into_iter().map(|index| past[index]));
    entries
}

impl Ledger {
    /// The part of a program after its declaration; see [`Part::after`].
    pub(crate) fn part_after(&self, id: u32, declared: &Declared<'_>) -> Option<Part> {
        let key = part_key(declared.part, id);
        let is_sole_reader = |schema| {
            // Members of earlier releases must compute the same ledger.
            self.version >= ClusterVersion::STRICT
                && self.services().all(|(id, state)| state.is_deleted() || self.current_part(id).is_some())
                && self.catalogue.iter().all(|(other, part)| *other == key || !part.has_use(schema, READS))
        };
        Part::after(self.catalogue.get(&key).map(Arc::as_ref), declared, is_sole_reader)
    }

    pub(super) fn apply_declaration(&mut self, at: Position, id: u32, declared: &Declared<'_>) {
        match self.part_after(id, declared) {
            Some(part) => self.set_part(at, part_key(declared.part, id), Some(Part { at, ..part })),
            None => self.note_oddity(),
        }
    }

    /// Without a declaration, a program also loses its builds.
    pub(super) fn set_part(&mut self, at: Position, key: u64, part: Option<Part>) {
        if part.is_none() {
            self.set_builds(at, key, Vec::new());
        }
        let part = self.replace_part(key, part.map(Arc::new));
        self.journal.push(at, Before::Part { key, part });
    }

    pub(super) fn replace_part(&mut self, key: u64, part: Option<Arc<Part>>) -> Option<Arc<Part>> {
        if let Ok(service) = u32::try_from(key) {
            self.note_handlers(service, part.as_deref());
        }
        match part {
            Some(part) => self.catalogue.insert(key, part),
            None => self.catalogue.remove(&key),
        }
    }

    fn note_handlers(&mut self, service: u32, part: Option<&Part>) {
        self.handlers.iter_mut().for_each(|known| known.retain(|(id, _)| *id != service));
        let mut newest = BTreeMap::<usize, u16>::new();
        for entry in part.map_or_else(Vec::new, Part::entries) {
            if is_handled(entry.uses) {
                let version = newest.entry(entry.schema.into()).or_default();
                *version = entry.version.max(*version);
            } else if is_withdrawn(entry.uses) {
                newest.entry(entry.schema.into()).or_default();
            }
        }
        for (schema, version) in newest {
            self.handlers.resize(self.handlers.len().max(schema + 1), Vec::new());
            self.handlers[schema].push((service, version));
        }
    }

    /// The highest version of a message that all its active handlers read, if that is below `version`; 0 if the message is withdrawn.
    #[inline]
    pub(crate) fn read_only_below(&self, schema: u16, version: u16) -> Option<u16> {
        let handlers = self.handlers.get(usize::from(schema))?;
        let is_handled = || handlers.iter().any(|(_, newest)| *newest > 0);
        let older =
            handlers.iter().filter(|(id, newest)| *newest < version && self.current_part(*id).is_some());
        older.map(|(_, newest)| *newest).filter(|newest| *newest > 0 || !is_handled()).min()
    }

    /// Digest of the declaration of the version that answers.
    pub fn declaration_digest(&self, service: u32) -> Option<u64> {
        self.current_part(service).map(|part| part.digest)
    }

    /// Size of all entries, in bytes.
    pub(crate) fn catalogue_bytes(&self) -> usize {
        self.catalogue.values().map(|part| part.entries.len()).sum()
    }

    /// The declaration of the version that answers; `None` if the service is deleted, or that version has declared nothing.
    pub(crate) fn current_part(&self, service: u32) -> Option<&Part> {
        let state = self.services.get(&service).filter(|state| !state.is_deleted())?;
        let part = self.catalogue.get(&part_key(PartKind::Service, service))?;
        (part.epoch == state.current.epoch).then_some(part)
    }

    /// Names of the gateway groups that have declared their messages.
    pub fn gateway_groups(&self) -> impl Iterator<Item = &str> {
        self.catalogue.values().filter(|part| part.kind == PartKind::Gateway).map(|part| &*part.name)
    }

    /// Position of the newest declaration or switch. A check of the contract holds only as long as this stays.
    pub fn catalogue_position(&self) -> Position {
        let switches = self.services().filter_map(|(_, state)| state.versions.history.last()).map(|it| it.at);
        self.catalogue.values().map(|part| part.at).chain(switches).max().unwrap_or(Position::START)
    }

    /// Services whose next messages no declaration describes.
    fn unknown_services(&self) -> impl Iterator<Item = u32> {
        self.services().filter_map(|(id, state)| {
            let is_known = self.current_part(id).is_some() && state.announced().next().is_none();
            (!is_known && !state.is_deleted()).then_some(id)
        })
    }

    /// Answers a lookup with the parts from the key `from` on. `only_inputs` selects the messages of clients, as the running services handle them.
    pub fn catalogue_page(&self, only_inputs: bool, from: u64) -> CataloguePage<'_> {
        let is_wanted = |id| !only_inputs || matches!(self.schemas.get(id), Some((SchemaOwner::Class(_), _)));
        let (mut parts, mut bytes, mut next) = (Vec::new(), 0, None);
        for (&key, part) in self.catalogue.range(from..) {
            if bytes >= PAGE_BYTES {
                next = Some(key);
                break;
            }
            let is_service = part.kind == PartKind::Service;
            let is_current = !is_service || self.current_part(key as u32).is_some();
            if only_inputs && !(is_service && is_current) {
                continue;
            }
            let wanted = part
                .entries()
                .into_iter()
                .filter(|it| is_wanted(it.schema) && (!only_inputs || is_handled(it.uses)));
            let entries: Vec<_> = wanted
                .map(|it| {
                    (it.schema, it.version, it.uses & !WITHDRAWN, str::from_utf8(it.form).unwrap_or_default())
                })
                .collect();
            bytes += 256 + entries.iter().map(|it| DeclaredEntry::HEAD_BYTES + it.3.len()).sum::<usize>();
            parts.push(PartView {
                kind: part.kind.name(),
                name: &part.name,
                is_current,
                position: part.at,
                entries,
            });
        }
        let owned = self.schemas().filter(|(id, owner, _)| is_wanted(*id) && *owner != NOBODY);
        let schemas = owned.map(|(id, owner, version)| match owner {
            SchemaOwner::Service(service) => (id, version, Some(service)),
            SchemaOwner::Class(_) => (id, version, None),
        });
        let services = self.services().filter(|_| !only_inputs).map(|(id, it)| (id, &*it.name));
        CataloguePage {
            cluster_version: self.version.0,
            schemas: schemas.collect(),
            services: services.collect(),
            unknown: self.unknown_services().filter(|_| !only_inputs).collect(),
            confirmed: Vec::new(),
            position: self.catalogue_position(),
            parts,
            next,
        }
    }
}

/// Answer to a lookup; `docs/reference/client-protocol.md` describes its fields.
#[derive(Debug, serde::Serialize)]
pub struct CataloguePage<'a> {
    cluster_version: u8,
    schemas: Vec<(u16, u16, Option<u32>)>,
    services: Vec<(u32, &'a str)>,
    /// Services whose next messages no declaration describes.
    pub unknown: Vec<u32>,
    /// Services with a working replica whose messages are the declared ones. The caller knows these.
    pub confirmed: Vec<u32>,
    position: Position,
    parts: Vec<PartView<'a>>,
    next: Option<u64>,
}

#[derive(Debug, serde::Serialize)]
struct PartView<'a> {
    kind: &'static str,
    name: &'a str,
    is_current: bool,
    position: Position,
    entries: Vec<(u16, u16, u8, &'a str)>,
}

/// Writes the catalogue into a snapshot of the core.
pub(super) fn put_catalogue(writer: &mut Writer<'_>, catalogue: &Catalogue) {
    writer.varint(catalogue.len() as u64);
    for (key, part) in catalogue {
        writer.u32(*key as u32);
        writer.u8(part.kind as u8);
        writer.bytes(part.name.as_bytes());
        writer.u64(part.digest);
        writer.u32(part.epoch);
        writer.u64(part.at.0);
        writer.bytes(&part.entries);
    }
}

pub(super) fn take_catalogue(reader: &mut Reader<'_>) -> Option<Catalogue> {
    let parts = (0..reader.count(27)?).map(|_| {
        let (id, kind) = (reader.u32()?, *KINDS.get(usize::from(reader.u8()?))?);
        let (name, digest, epoch) = (reader.text()?.into(), reader.u64()?, reader.u32()?);
        let (at, entries) = (Position(reader.u64()?), reader.bytes()?);
        DeclaredEntry::read_all(entries)?;
        Some((part_key(kind, id), Arc::new(Part { kind, name, digest, epoch, at, entries: entries.into() })))
    });
    parts.collect()
}
