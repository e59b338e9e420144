//! Applies typed records to the ledger, and adds the frames of switches to the history of their service.

use std::sync::Arc;

use sequencer_wire::{
    Body, Converted, ExportPurpose, Exported, FrameFields, LogVersion, Named, Position, Record, SchemaLimit,
    StartState, SwitchKind, SwitchMethod, SwitchRecord, VoidReason,
};

use super::services::{ServiceState, Switch};
use super::versions::{
    Base, ExportRequest, OBJECTIONS_MAX, ObjectionEntry, PendingSwitch, REQUESTS_MAX, SwitchEntry,
    SwitchOutcome, Versions, goes_back,
};
use super::{Fence, Ledger, part_key, push_bounded};

impl Ledger {
    /// Applies a `cluster_version` frame of version 0.
    pub(super) fn apply_record(
        &mut self,
        at: Position,
        end: Position,
        fields: &FrameFields,
        body: &Body<'_>,
    ) {
        let record = Record::of(body, 0, 0).filter(|it| self.version >= it.variant().since);
        let Some(record) = record
            .filter(|it| !matches!(it, Record::Unknown(_) | Record::ExportPart(_) | Record::RepairWanted(_)))
        else {
            return;
        };
        match record {
            Record::StoreAdded(_) | Record::Stored(_) | Record::StoreReleased(_) | Record::Restored(_) => {
                self.keep_retention(at);
                return self.retention.apply_record(&record);
            }
            Record::Fenced => {
                return self.set_fence(at, Some(Fence { position: at, time_ns: fields.timestamp_ns }));
            }
            Record::FenceLifted(_) => return self.set_fence(at, None),
            Record::Declared(it) => return self.apply_declaration(at, fields.source_id, &it),
            Record::Build(it) => return self.apply_build(at, fields.timestamp_ns, fields.source_id, &it),
            Record::Undeclared(it) => return self.set_part(at, part_key(it.part, fields.source_id), None),
            // The registration behind it takes the schema from its owner.
            Record::SchemaReleased(_) => return,
            Record::ReaderCursor(it) => {
                return self.apply_cursor(fields.source_id, &it, at, fields.timestamp_ns);
            }
            Record::ReaderOrder(it) => {
                return self.apply_order(fields.source_id, &it, at, fields.timestamp_ns);
            }
            Record::ServicesExpected(_) | Record::ExpectationWithdrawn => {
                return self.apply_expectation(fields.source_id, &record, at, end);
            }
            _ => {}
        }
        self.keep_service(at, fields.source_id);
        let state = self.services.get_mut(&fields.source_id);
        if state.and_then(|state| state.apply_record(&record, at, end, fields.timestamp_ns)).is_none() {
            self.note_oddity();
        }
    }
}

impl ServiceState {
    fn versions_mut(&mut self) -> &mut Versions {
        Arc::make_mut(&mut self.versions)
    }

    /// Returns `None` if the record contradicts the frames before it.
    fn apply_record(&mut self, record: &Record<'_>, at: Position, end: Position, time_ns: u64) -> Option<()> {
        match *record {
            Record::Switch(switch) => self.begin_switch(&switch, at, end, time_ns),
            Record::ExportWanted(wanted) => {
                let (purpose, version) = (wanted.purpose, wanted.version);
                let request = ExportRequest { at, time_ns, purpose, version, is_answered: false };
                push_bounded(&mut self.versions_mut().requests, request, REQUESTS_MAX);
            }
            Record::Exported(exported) => self.note_export(&exported)?,
            Record::Converted(Converted { request, epoch, version, start, digest }) => {
                self.pending.take_if(|pending| pending.at == request)?;
                self.begin(Switch { epoch, version, at: start });
                self.versions_mut().decide(epoch, SwitchOutcome::Converted { time_ns, start, digest });
            }
            Record::Void(void) => {
                self.pending.take_if(|pending| pending.at == void.request)?;
                let outcome = SwitchOutcome::Void { time_ns, reason: void.reason, text: void.text.0.into() };
                let epoch = self.newest_epoch;
                self.versions_mut().decide(epoch, outcome);
            }
            Record::Objection(objection) => {
                let sequencer_wire::Objection { version, epoch, count, cause, code, text } = objection;
                let entry =
                    ObjectionEntry { version, epoch, code: code.0.into(), count, cause, text: text.0.into() };
                let objections = &mut self.versions_mut().objections;
                objections.retain(|known| !known.is_replaced_by(&objection));
                push_bounded(objections, entry, OBJECTIONS_MAX);
            }
            Record::Withdrawal(it) if it.is_withdrawn == 0 => {
                self.versions_mut().allow(it.version, it.image.0)
            }
            Record::Withdrawal(it) => self.versions_mut().withdraw(it.version, it.image.0),
            Record::InvariantsChecked(it) => self.note_check(at, &it),
            Record::ViolationAccepted(it) => self.note_acceptance(it.report)?,
            Record::Image(it) => self.versions_mut().image = it.image.0.into(),
            _ => unreachable!("the caller passes only typed records that change the ledger"),
        }
        Some(())
    }

    fn begin_switch(&mut self, switch: &SwitchRecord<'_>, at: Position, end: Position, time_ns: u64) {
        let (epoch, current) = (self.newest_epoch + 1, self.current.epoch);
        let entry = Arc::new(SwitchEntry {
            at,
            time_ns,
            epoch,
            version: switch.version,
            continues: switch.continues,
            kind: switch.kind,
            method: switch.method,
            code: switch.code.0.into(),
            image: switch.image.0.into(),
            previous_image: match switch.previous_image.0 {
                "" => self.versions.image.clone(),
                named => named.into(),
            },
            outcome: SwitchOutcome::Pending,
        });
        if switch.method.is_frame() {
            self.versions_mut().described = Some((end, entry));
            return;
        }
        let deadline_ns = time_ns.saturating_add(switch.timeout_ns);
        self.pending = Some(PendingSwitch { at, votes: switch.votes, deadline_ns, exported: None });
        self.newest_epoch = epoch;
        let versions = self.versions_mut();
        versions.add(entry, current);
        if goes_back(switch.kind, switch.version, switch.continues) {
            versions.limits = SchemaLimit::read_all(switch.schemas).collect();
        }
    }

    fn note_export(&mut self, exported: &Exported<'_>) -> Option<()> {
        if let Some(pending) = self.pending.as_mut().filter(|pending| pending.at == exported.request) {
            pending.exported = Some(exported.position);
            return Some(());
        }
        let Switch { epoch, version, .. } = self.current;
        let versions = self.versions_mut();
        let request = versions.requests.iter_mut().find(|request| request.at == exported.request)?;
        request.is_answered = true;
        if request.purpose == ExportPurpose::Base && exported.problem.0.is_empty() {
            let request = exported.request;
            versions.move_base(Base { position: exported.position.min(request), epoch, version, request });
        }
        Some(())
    }

    /// Adds a frame of a service to the history, before the frame changes the epochs.
    pub(super) fn note_frame(&mut self, at: Position, fields: &FrameFields, body: &Body<'_>) {
        let (epoch, time_ns) = (fields.epoch, fields.timestamp_ns);
        match *body {
            Body::Promote(promote) => {
                let LogVersion { code, runner } = LogVersion::read(promote.version);
                let kind = if code == runner { SwitchKind::Promotion } else { SwitchKind::Rollback };
                let method = match StartState::read(fields.source_sequence) {
                    StartState::Continued => SwitchMethod::FrameContinued,
                    StartState::Unstated | StartState::Recomputed => SwitchMethod::FrameRecomputed,
                };
                self.add_frame_switch(at, fields, promote.version, kind, method);
            }
            Body::Rollback(_) => {
                if let Some(version) = self.version_before_newest() {
                    self.add_frame_switch(
                        at,
                        fields,
                        version,
                        SwitchKind::Rewind,
                        SwitchMethod::FrameRecomputed,
                    );
                }
            }
            Body::Cancel => {
                let outcome = SwitchOutcome::Void { time_ns, reason: VoidReason::Cancelled, text: "".into() };
                self.versions_mut().decide(epoch, outcome);
            }
            Body::OutputEnd => {
                if let Some(&Switch { epoch, at: start, .. }) = self.switches.first() {
                    self.versions_mut().decide(epoch, SwitchOutcome::Converted { time_ns, start, digest: 0 });
                }
            }
            _ => {}
        }
    }

    fn add_frame_switch(
        &mut self,
        at: Position,
        fields: &FrameFields,
        version: u64,
        kind: SwitchKind,
        method: SwitchMethod,
    ) {
        let (before, current) = (*self.newest(), self.current.epoch);
        let versions = self.versions_mut();
        let described = versions.described.take().filter(|(end, _)| *end == at);
        let entry = described.map_or_else(
            || {
                let left = versions.entry(before.epoch);
                let returned_to = left.filter(|_| kind == SwitchKind::Rewind);
                Arc::new(SwitchEntry {
                    at,
                    time_ns: fields.timestamp_ns,
                    epoch: fields.epoch,
                    version,
                    continues: LogVersion::read(before.version).code,
                    kind,
                    method,
                    code: "".into(),
                    image: returned_to.map(|it| it.previous_image.clone()).unwrap_or_default(),
                    previous_image: match left {
                        Some(left) if left.epoch != current => left.image.clone(),
                        _ => versions.image.clone(),
                    },
                    outcome: SwitchOutcome::Pending,
                })
            },
            |(_, entry)| entry,
        );
        versions.add(entry, current);
    }

    /// Continues the service in a restored cluster whose log begins at `start`.
    ///
    /// Invariant: a restored cluster never completes a switch that was pending at its point. The old cluster may have decided it either way, and the restore
    /// runs the version that was active at the point. So the deadline has passed, and the first leader appends `void`.
    pub(super) fn restore(&mut self, start: Position) {
        if let Some(pending) = &mut self.pending {
            pending.deadline_ns = 0;
        }
        self.versions_mut().restored_at = Some(start);
    }
}
