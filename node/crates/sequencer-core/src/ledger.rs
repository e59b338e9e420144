//! State for admission, derived from the log alone: sessions, services, role groups, readers, schemas, the catalogue, membership and retention.
//!
//! This module applies frames to the state; `undo` reverts them. The rules that decide whether a frame may be appended are in `admission`; state that only a
//! leader keeps is in `leadership`.
//!
//! The ledger always reflects the log up to its end. The journal holds the values that uncommitted frames replaced. See `docs/internals/exactly-once.md`.
//!
//! Invariant: the ledger equals the replay of the log up to its end.

use std::collections::BTreeMap;
use std::sync::Arc;

use sequencer_wire::{
    Body, BodyError, CloseReason, ClusterVersion, Frame, FrameFields, FrameKind, Membership, Position,
    RestoreRecord, Retention as Hold, SchemaOwner, ServiceStart, SnapshotStep,
};

mod builds;
mod catalogue;
mod codec;
mod fence;
mod groups;
mod journal;
mod members;
mod readers;
mod recent_outputs;
mod records;
mod retention;
mod schemas;
mod services;
mod sessions;
mod starts;
mod stores;
mod undo;
mod versions;
pub(crate) mod violations;

pub use self::builds::BuildEntry;
pub use self::catalogue::CataloguePage;
pub(crate) use self::catalogue::{CATALOGUE_BYTES_MAX, NOBODY, PART_BYTES_MAX, PARTS_MAX, part_key};
pub use self::codec::SnapshotError;
pub(crate) use self::codec::{decode_snapshot, encode_snapshot};
pub use self::fence::Fence;
pub use self::groups::{GROUP_SESSIONS_MAX, Group};
use self::journal::{Before, Journal};
pub use self::readers::{READER_SKIPS_MAX, READERS_MAX, ReaderEntry};
use self::recent_outputs::RecentOutputs;
pub(crate) use self::recent_outputs::output_digest;
pub(crate) use self::retention::bounded;
pub use self::retention::{Holder, PINS_MAX, Pin, Retention};
pub use self::schemas::SCHEMA_ID_MAX;
use self::schemas::Schemas;
use self::services::{REPORTS_MAX, SKIPS_MAX};
pub use self::services::{SWITCHES_MAX, ServiceProgress, ServiceState, Switch};
pub use self::sessions::WINDOW;
pub(crate) use self::sessions::{Hot, Sessions};
pub use self::starts::Expected;
pub use self::stores::{Restore, STORES_MAX, StoreHold};
pub(crate) use self::versions::goes_back;
pub use self::versions::{
    Base, HISTORY_MAX, ObjectionEntry, PendingSwitch, SwitchEntry, SwitchOutcome, Versions, Withdrawn,
};

/// See the module's description.
#[derive(Debug, Clone)]
pub struct Ledger {
    pub(crate) sessions: Sessions,
    pub(crate) services: BTreeMap<u32, ServiceState>,
    pub(crate) groups: BTreeMap<u32, Group>,
    pub(crate) readers: BTreeMap<u32, ReaderEntry>,
    pub(crate) schemas: Schemas,
    pub(crate) catalogue: catalogue::Catalogue,
    /// Derived from the catalogue.
    handlers: catalogue::Handlers,
    pub(crate) builds: builds::Builds,
    pub(crate) retention: Retention,
    pub(crate) recent_outputs: RecentOutputs,
    /// `None` until the first membership frame: the voters are those of the configuration.
    members: Option<Box<Membership>>,
    /// End of the frame that holds the list.
    members_end: Position,
    /// Increases whenever the list changes, including when a change is undone.
    members_version: u64,
    version: ClusterVersion,
    fence: Option<Fence>,
    journal: Journal,
    /// Frames that contradict the frames before them, which only a bug in a leader can cause. They were applied as far as possible.
    oddities: u64,
}

impl Default for Ledger {
    fn default() -> Self {
        Self::new()
    }
}

impl Ledger {
    /// The ledger of an empty log.
    pub fn new() -> Self {
        Self {
            sessions: Sessions::new(),
            services: BTreeMap::new(),
            groups: BTreeMap::new(),
            readers: BTreeMap::new(),
            schemas: Schemas::default(),
            catalogue: BTreeMap::new(),
            handlers: Vec::new(),
            builds: BTreeMap::new(),
            retention: Retention::default(),
            recent_outputs: RecentOutputs::default(),
            members: None,
            members_end: Position::START,
            members_version: 0,
            version: ClusterVersion::FIRST,
            fence: None,
            journal: Journal::default(),
            oddities: 0,
        }
    }

    /// Applies the frame at the end of the log.
    ///
    /// # Errors
    /// [`BodyError`] when this software does not know the layout of the body; nothing has changed.
    pub fn apply(&mut self, frame: &Frame<'_>) -> Result<(), BodyError> {
        let FrameFields { kind, source_id, source_sequence, cause, .. } = frame.fields;
        match kind {
            FrameKind::Message | FrameKind::SequencedQuery => {
                match self.sessions.find(source_id) {
                    Some(slot) => self.record_message(slot, source_sequence, frame.at),
                    None => self.oddities += 1,
                }
                Ok(())
            }
            FrameKind::Output => {
                let FrameFields { schema_id, schema_version, .. } = frame.fields;
                let digest = output_digest(cause, schema_id, schema_version, frame.payload);
                self.record_output(source_id, source_sequence, schema_id, cause, frame.at, digest);
                Ok(())
            }
            _ => self.apply_control(frame.at, frame.end(), &frame.fields, &frame.body()?),
        }
    }

    #[inline]
    pub(crate) fn record_message(&mut self, slot: usize, sequence: u64, at: Position) {
        let session = self.sessions.hot(slot).id;
        if sequence != self.sessions.hot(slot).last + 1 {
            // Only a bug leads here. Undoing it requires the whole session.
            self.keep_session(at, session);
            self.sessions.record(slot, sequence, at);
            return self.note_oddity();
        }
        let replaced = self.sessions.record(slot, sequence, at);
        self.journal.push(at, Before::Message { session, replaced });
    }

    #[inline]
    pub(crate) fn record_output(
        &mut self,
        service: u32,
        k: u64,
        schema: u16,
        cause: Position,
        at: Position,
        digest: u64,
    ) {
        let Some(state) = self.services.get_mut(&service) else { return self.note_oddity() };
        self.recent_outputs.note(service, state.current.epoch, k, digest);
        if k != state.last_k + 1 {
            // Only a bug leads here. Undoing it requires the whole service.
            let service_before = Box::new(state.clone());
            state.last_k = k;
            state.last_cause = cause;
            self.journal.push(at, Before::Service { id: service, service: Some(service_before) });
            return self.note_oddity();
        }
        state.last_k = k;
        let last_cause = std::mem::replace(&mut state.last_cause, cause);
        let last_digest = state.last_digest;
        if self.version >= ClusterVersion::STRICT {
            state.last_digest = digest;
        }
        let (answered_by, answered_to) = self.schemas.answered(schema);
        if self.version >= ClusterVersion::STORES {
            self.schemas.set_answered(schema, (service, cause));
        }
        self.journal
            .push(at, Before::Output { service, last_cause, last_digest, schema, answered_by, answered_to });
    }

    #[cold]
    fn note_oddity(&mut self) {
        self.oddities += 1;
    }

    /// Applies a frame that is not a message, query or output.
    pub(crate) fn apply_control(
        &mut self,
        at: Position,
        end: Position,
        fields: &FrameFields,
        body: &Body<'_>,
    ) -> Result<(), BodyError> {
        let (source, epoch) = (fields.source_id, fields.epoch);
        match *body {
            Body::SessionOpen(open) => {
                let known = self.sessions.find(source);
                self.keep_session(at, source);
                self.keep_group(at, open.group);
                match known {
                    Some(slot) => {
                        self.leave_group(slot, fields.timestamp_ns, true);
                        self.sessions.reopen(slot, epoch, open.timeout_ns);
                    }
                    None => self.sessions.create(source, epoch, &open),
                }
                if let Some(group) = self.groups.get_mut(&open.group) {
                    group.enter(source);
                }
            }
            Body::SessionClose(close) => {
                let Some(slot) = self.sessions.find(source) else {
                    self.note_oddity();
                    return Ok(());
                };
                self.keep_session(at, source);
                self.keep_group(at, self.sessions.hot(slot).group);
                let may_act = matches!(close.reason, CloseReason::Evicted | CloseReason::Revoked);
                self.leave_group(slot, fields.timestamp_ns, may_act);
                match close.reason {
                    CloseReason::Expired => self.sessions.expire(slot, at),
                    CloseReason::Closed | CloseReason::Evicted | CloseReason::Revoked => {
                        self.sessions.remove(source)
                    }
                }
            }
            Body::RoleGranted(granted) => {
                self.keep_group(at, granted.group);
                if let Some(group) = self.groups.get_mut(&granted.group) {
                    group.epoch = epoch;
                    group.holder = Some(source);
                }
            }
            Body::Schema(schema) => {
                let entry = self.schemas.set(schema.id, Some((schema.owner, schema.version)));
                self.journal.push(at, Before::Schema { id: schema.id, entry });
            }
            Body::Membership(list) => self.set_members(at, end, list),
            Body::TrimFloor(floor) => {
                self.keep_retention(at);
                self.retention.floor = self.retention.floor.max(floor.floor);
            }
            Body::Retention(hold) => {
                self.keep_retention(at);
                self.apply_hold(&hold);
            }
            Body::Service(service) => {
                self.keep_service(at, source);
                self.end_expectation(source, service.name, at);
                let start =
                    ServiceStart::of_registration(fields.source_sequence, fields.cause, service.version);
                let first = Switch { epoch: 1, version: service.version, at: start.map_or(at, |it| it.at) };
                let state = self.services.entry(source).or_insert_with(|| ServiceState {
                    name: service.name.into(),
                    agree: 1,
                    hold_bytes_max: 0,
                    tick_ns: 0,
                    current: first,
                    previous_version: None,
                    newest_epoch: 1,
                    switches: Vec::new(),
                    last_k: 0,
                    last_cause: Position::START,
                    last_digest: 0,
                    progress: ServiceProgress::default(),
                    reports: Vec::new(),
                    differed_at: Position::START,
                    skips: Vec::new(),
                    skipped_at: Position::START,
                    verified: start.map_or(at, |it| it.from),
                    pending: None,
                    versions: Arc::new(Versions { start, ..Versions::default() }),
                });
                state.agree = service.agree;
                state.hold_bytes_max = service.hold_bytes_max;
                state.tick_ns = service.tick_ns;
            }
            Body::OutputEnd
            | Body::Progress(_)
            | Body::Divergence(_)
            | Body::Skip
            | Body::SnapshotMarker(_)
            | Body::Promote(_)
            | Body::Rollback(_)
            | Body::Cancel => self.apply_to_service(at, fields, body),
            Body::Message(_) | Body::Query(_) | Body::Output(_) => {
                unreachable!("messages and outputs are recorded, not applied")
            }
            Body::ClusterVersion(_) if epoch > self.version.0.into() => {
                let unsupported =
                    BodyError::Value { kind: fields.kind, field: "cluster version", found: epoch.into() };
                let version = ClusterVersion::supported(epoch).ok_or(unsupported)?;
                self.journal.push(at, Before::Version(std::mem::replace(&mut self.version, version)));
            }
            Body::ClusterVersion(_) if epoch == 0 => self.apply_record(at, end, fields, body),
            Body::NewTerm(_) | Body::Tick | Body::ClusterVersion(_) => {}
        }
        // Each frame with such a number has begun the newest epoch of its service, which is in the journal by now.
        let rules = sequencer_wire::Rules::read(fields.schema_version);
        if rules.is_strict()
            && rules <= sequencer_wire::Rules::newest_of(self.version)
            && let Some(state) = self.services.get_mut(&source)
        {
            state.note_rules(state.newest_epoch, rules);
        }
        Ok(())
    }

    fn apply_to_service(&mut self, at: Position, fields: &FrameFields, body: &Body<'_>) {
        let (id, epoch) = (fields.source_id, fields.epoch);
        if let Body::SnapshotMarker(marker) = body
            && marker.what == SnapshotStep::Wanted
        {
            return;
        }
        self.keep_service(at, id);
        let Some(state) = self.services.get_mut(&id) else { return self.note_oddity() };
        if self.version >= ClusterVersion::SWITCHES {
            state.note_frame(at, fields, body);
        }
        match *body {
            Body::Promote(promote) => {
                state.open(Switch { epoch, version: promote.version, at: promote.at.max(at) });
            }
            Body::Rollback(rollback) => match state.version_before_newest() {
                Some(version) => state.open(Switch { epoch, version, at: rollback.at.max(at) }),
                None => self.note_oddity(),
            },
            Body::Cancel => state.switches.retain(|switch| switch.epoch != epoch),
            Body::OutputEnd if state.switches.is_empty() => self.note_oddity(),
            Body::OutputEnd => state.advance(),
            Body::Progress(progress) => {
                let (applied, k) = (fields.cause, fields.source_sequence);
                state.progress = ServiceProgress { epoch, applied, k, digest: progress.digest };
            }
            Body::Divergence(report) => {
                if self.version >= ClusterVersion::FENCE {
                    state.differed_at = state.differed_at.max(fields.cause);
                }
                if !state.reports.contains(&(epoch, report.replica)) {
                    push_bounded(&mut state.reports, (epoch, report.replica), REPORTS_MAX);
                }
            }
            Body::Skip => {
                push_bounded(&mut state.skips, fields.cause, SKIPS_MAX);
                if self.version >= ClusterVersion::STRICT {
                    state.note_skip(at, fields.cause, fields.source_sequence);
                }
            }
            Body::SnapshotMarker(marker) => state.verified = state.verified.max(marker.position),
            _ => unreachable!("the caller passes only frames of services"),
        }
    }

    fn apply_hold(&mut self, hold: &Hold) {
        match *hold {
            Hold::ARCHIVE_ENDED => {
                self.retention.archived = None;
                self.retention.release_stores(|_| true);
            }
            Hold::Archived { to } => self.retention.archived = Some(to),
            Hold::Pin { id, position, bytes_max } => self.retention.set_pin(Pin { id, position, bytes_max }),
            Hold::Unpin { id } => self.retention.pins.retain(|pin| pin.id != id),
        }
    }

    /// Removes a session from its group. `may_act` says whether the process behind the session may still be active. A process is inactive after it closed the
    /// session itself, or after a silence of the whole timeout.
    fn leave_group(&mut self, slot: usize, now_ns: u64, may_act: bool) {
        let Hot { id, group, timeout_ns, .. } = *self.sessions.hot(slot);
        if let Some(group) = self.groups.get_mut(&group) {
            group.leave(id, now_ns, if may_act { timeout_ns } else { 0 });
        }
    }

    /// Allocates journal entries for the frames that may be uncommitted at one time.
    pub(crate) fn reserve_journal(&mut self, entries: usize) {
        self.journal.reserve(entries);
    }

    /// Replaces what belongs to the cluster rather than to its log: the members, the pins, and the holds of the stores.
    ///
    /// The new cluster may have other stores. So one hold without a name takes their place, until its archiver has named them.
    pub(crate) fn begin_cluster(
        &mut self,
        start: Position,
        is_copy: bool,
        origin: Option<&RestoreRecord<'_>>,
    ) {
        self.members = None;
        self.fence = None;
        self.members_end = Position::START;
        // The restored log may end before its first hold, and a fence needs one.
        let has_stores = self.version >= ClusterVersion::FENCE || self.retention.archive_end().is_some();
        let archived = has_stores.then_some(start);
        let mut restores = std::mem::take(&mut self.retention.restores);
        // Only the newest restore can still get its record.
        restores.iter_mut().for_each(|restore| restore.is_recorded = true);
        let expected = std::mem::take(&mut self.retention.expected);
        self.retention = Retention { floor: start, archived, restores, expected, ..Retention::default() };
        if is_copy {
            self.retention.turn_gateways_off();
        }
        if let Some(origin) = origin.filter(|_| self.version >= ClusterVersion::STORES) {
            self.retention.note_restore(Restore::of(origin, false));
        }
        if self.version >= ClusterVersion::SWITCHES {
            self.services.values_mut().for_each(|service| service.restore(start));
        }
        self.journal = Journal::default();
        self.commit(start);
    }

    /// The committed trim floor.
    pub fn committed_floor(&self) -> Position {
        let pending = self.journal.iter().find_map(|entry| match &entry.before {
            Before::Retention(retention) => Some(retention.floor),
            _ => None,
        });
        pending.unwrap_or(self.retention.floor)
    }

    /// State of a service at the end of the log, including uncommitted frames. For checkers, and for status pages that say so.
    pub fn service(&self, id: u32) -> Option<&ServiceState> {
        self.services.get(&id)
    }

    /// All services with their ids, in ascending order, at the end of the log, including uncommitted frames.
    pub fn services(&self) -> impl Iterator<Item = (u32, &ServiceState)> {
        self.services.iter().map(|(id, state)| (*id, state))
    }

    /// Id, owner and newest version of each schema at the end of the log, ordered by id.
    pub fn schemas(&self) -> impl Iterator<Item = (u16, SchemaOwner, u16)> {
        self.schemas.iter()
    }

    /// Ids of all role groups, in ascending order.
    pub fn group_ids(&self) -> impl Iterator<Item = u32> {
        self.groups.keys().copied()
    }

    /// State of a role group at the end of the log, including uncommitted frames.
    pub fn group(&self, id: u32) -> Option<&Group> {
        self.groups.get(&id)
    }

    /// Version of the cluster at the end of the log, including uncommitted frames.
    pub fn version(&self) -> ClusterVersion {
        self.version
    }

    /// Retention state at the end of the log.
    pub fn retention(&self) -> &Retention {
        &self.retention
    }

    /// Number of sessions, including idle ones.
    pub fn session_count(&self) -> usize {
        self.sessions.count()
    }

    /// Name and class of a session, which show who may use it.
    pub fn session_name_and_class(&self, id: u32) -> Option<(&str, u16)> {
        self.sessions.name_and_class(id)
    }

    /// Epoch of a session.
    pub fn session_epoch(&self, id: u32) -> Option<u32> {
        self.sessions.find(id).map(|slot| self.sessions.hot(slot).epoch)
    }

    /// Approximate size of a snapshot, in bytes, so that its buffer does not have to grow.
    pub(crate) fn encoded_bytes(&self) -> usize {
        self.catalogue_bytes()
            + self.sessions.count() * 160
            + (self.services.len() + self.groups.len()) * 256
            + (64 << 10)
    }

    /// Number of frames since the start of the process that contradict the frames before them.
    pub fn oddities(&self) -> u64 {
        self.oddities
    }

    /// Number of journal entries that a truncation could undo.
    pub fn journal_len(&self) -> usize {
        self.journal.len()
    }
}

fn push_bounded<T>(list: &mut Vec<T>, item: T, max: usize) {
    if list.len() == max {
        list.remove(0);
    }
    list.push(item);
}
