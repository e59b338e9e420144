//! Records: the facts in the log that the kind of their frame does not name, such as a take-over or a deleted service.
//!
//! Released programs stop at an unknown kind of frame, so records lie inside the kinds that they know. The records of 0.1.0 and 0.2.0 are reserved values of
//! fields, which `reserved` defines. All later ones are typed records in an envelope; `docs/reference/wire.md` lists the steps for adding one.

mod catalogue;
mod envelope;
mod invariants;
mod named;
mod readers;
mod request;
mod starts;
mod stores;
mod switches;

use self::named::named;
use crate::body::definitions::{body, choice};
use crate::body::layout::{BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Value, ValueError};
use crate::{
    Body, ClusterVersion, Divergence, FrameKind, LogVersion, PinId, Position, Promote, Retention, Service,
    ServiceHold, SessionOpen, TickInterval,
};

pub use self::catalogue::{Build, Declared, DeclaredEntry, PartKind, SchemaReleased, Undeclared};
pub use self::envelope::RecordEnvelope;
pub use self::invariants::{InvariantsChecked, ViolationAccepted};
pub use self::named::{Carrier, Encoded, Named, Variant};
pub use self::readers::{
    OrderKind, READER_DATA_BYTES_MAX, READER_NAME_BYTES_MAX, ReaderCursor, ReaderOrder, ReaderState, group_id,
};
pub use self::request::{Continuation, GatewayTrouble, Lookup, NamedRequest, ServiceName};
pub use self::starts::{Expectation, ServiceStart};
pub use self::stores::{FenceReport, RestoreMode, RestoreRecord, StoreName, Stored};
pub use self::switches::{
    ActiveImage, Converted, ExportPart, ExportPlace, ExportPurpose, ExportWanted, Exported, Objection,
    RepairWanted, SchemaLimit, SwitchKind, SwitchMethod, SwitchRecord, Void, VoidReason, Withdrawal,
};

named! {
    /// Fact that a frame of the log states.
    Record {
        /// An administrator has taken the lease that lets one tool at a time change the cluster.
        LeaseTaken(body: Lease<'a>) "lease_taken" since 1, Carrier::Reserved(FrameKind::SessionOpen, "`class` is 65 535");
        /// The service is deleted, and holds no part of the log until it runs again.
        ServiceDeleted(body: Service<'a>) "service_deleted" since 2,
            Carrier::Reserved(FrameKind::ServiceRegistration, "bit 63 of `tick_ns` is set, and `hold_bytes_max` is 0");
        /// The replicas of the service also read archived log.
        ArchiveReader(body: Service<'a>) "archive_reader" since 2,
            Carrier::Reserved(FrameKind::ServiceRegistration, "bit 63 of `hold_bytes_max` is set");
        /// The log is no longer archived, and no store holds it.
        ArchiveEnded "archive_ended" since 2, Carrier::Reserved(FrameKind::Retention, "`archived` with the position 2^64 - 1");
        /// A restored cluster has replaced this one, which admits no more messages, outputs or ticks.
        ClusterReplaced "cluster_replaced" since 2, Carrier::Reserved(FrameKind::Retention, "`pin` with the id 2^64 - 1");
        /// A replaced cluster admits messages again.
        ClusterReopened "cluster_reopened" since 2, Carrier::Reserved(FrameKind::Retention, "`unpin` with the id 2^64 - 1");
        /// No gateway gets a role. A restored copy of a cluster begins in this state.
        GatewaysOff "gateways_off" since 2, Carrier::Reserved(FrameKind::Retention, "`pin` with the id 2^64 - 2");
        /// Gateways get roles again.
        GatewaysOn "gateways_on" since 2, Carrier::Reserved(FrameKind::Retention, "`unpin` with the id 2^64 - 2");
        /// The leader has abandoned the epoch. The next version, whose epoch begins at the cause, sends the missing outputs and the end.
        TakeOver "take_over" since 2, Carrier::Reserved(FrameKind::DivergenceReport, "`replica` is 2^32 - 1");
        /// The promoted version continues the state of the one before.
        Continuation(body: Promote) "continuation" since 2, Carrier::Reserved(FrameKind::Promote, "the source sequence is 1");
        /// The replicas of one version return to the code of an earlier one.
        Return(body: Return) "return" since 2, Carrier::Reserved(
            FrameKind::Promote,
            "`version` has bit 63, the runner in bits 32 to 62, and the version of the code in bits 0 to 31",
        );
        /// A service begins to switch to another version. Unless the record only describes a `promote` frame, `converted` or `void` follows.
        Switch(body: SwitchRecord<'a>) "switch" since 3, Carrier::Typed(1);
        /// The active replicas of a service shall export their state.
        ExportWanted(body: ExportWanted) "export_wanted" since 3, Carrier::Typed(2);
        /// Part of an exported state.
        ExportPart(body: ExportPart<'a>) "export_part" since 3, Carrier::Typed(3);
        /// An export is complete, or has failed.
        Exported(body: Exported<'a>) "exported" since 3, Carrier::Typed(4);
        /// The new version has converted the state, and its epoch begins.
        Converted(body: Converted) "converted" since 3, Carrier::Typed(5);
        /// A switch does not happen, and the old version continues.
        Void(body: Void<'a>) "void" since 3, Carrier::Typed(6);
        /// A canary differs from the active version.
        Objection(body: Objection<'a>) "objection" since 3, Carrier::Typed(7);
        /// A version is aborted, or is allowed again.
        Withdrawal(body: Withdrawal<'a>) "withdrawal" since 3, Carrier::Typed(8);
        /// The active version of a service runs in this image. A switch that begins an epoch replaces it with its own image.
        Image(body: ActiveImage<'a>) "image" since 3, Carrier::Typed(10);
        /// A store holds the log from the trim floor on.
        StoreAdded(body: StoreName<'a>) "store_added" since 4, Carrier::Typed(11);
        /// A store has a part of the log, which was read back or confirmed by its checksum. The store holds the log behind that part.
        Stored(body: Stored<'a>) "stored" since 4, Carrier::Typed(12);
        /// A store no longer holds the log.
        StoreReleased(body: StoreName<'a>) "store_released" since 4, Carrier::Typed(13);
        /// This log continues that of another cluster. It is the first record of a restored cluster, and only its leader writes it.
        Restored(body: RestoreRecord<'a>) "restored" since 4, Carrier::Typed(14);
        /// The active instance of a reader stores its cursor and its state. The position of the record is a fencing token.
        ReaderCursor(body: ReaderCursor<'a>) "reader_cursor" since 4, Carrier::Typed(15);
        /// An administrator announces, directs or deletes a reader.
        ReaderOrder(body: ReaderOrder<'a>) "reader_order" since 4, Carrier::Typed(16);
        /// The active code of a service, reader or gateway describes its messages for the catalogue.
        Declared(body: Declared<'a>) "declared" since 4, Carrier::Typed(17);
        /// An administrator removes a service, reader or gateway from the catalogue.
        Undeclared(body: Undeclared) "undeclared" since 4, Carrier::Typed(18);
        /// An administrator takes a schema from its owner. A registration for the class 65 535 follows, which stands for no owner.
        SchemaReleased(body: SchemaReleased) "schema_released" since 4, Carrier::Typed(19);
        /// Services are about to be deployed. Those that the log does not know start behind this record, and hold the log until they register.
        ServicesExpected(body: Expectation<'a>) "services_expected" since 4, Carrier::Typed(20);
        /// An announced service was deleted before it registered, and holds no log.
        ExpectationWithdrawn "expectation_withdrawn" since 4, Carrier::Typed(21);
        /// A build of a service, reader or gateway begins to answer.
        Build(body: Build<'a>) "build" since 5, Carrier::Typed(24);
        /// Another site may have replaced this one: it has stood still, or a replica has found that in a store.
        Fenced "fenced" since 6, Carrier::Typed(25);
        /// No store names a replacement, so the cluster acts again.
        FenceLifted(body: FenceReport<'a>) "fence_lifted" since 6, Carrier::Typed(26);
        /// The state of a service violates other invariants than before, or none any more.
        InvariantsChecked(body: InvariantsChecked<'a>) "invariants_checked" since 6, Carrier::Typed(30);
        /// An administrator lets a service go on that has halted at violated invariants.
        ViolationAccepted(body: ViolationAccepted) "violation_accepted" since 6, Carrier::Typed(31);
        /// The replicas of a version shall compute the state again, from the base of an epoch. Only a `switch` makes it the state of the service.
        RepairWanted(body: RepairWanted) "repair_wanted" since 6, Carrier::Typed(32);
        /// A typed record that this release cannot decode. Readers skip it.
        Unknown(body: RecordEnvelope<'a>) "unknown_record" since 2,
            Carrier::Reserved(FrameKind::ClusterVersion, "version 0, with an envelope of any other type");
    }
}

body! {
    /// Lease of an administrator; its session and epoch are in the header.
    Lease<'a> {
        /// Timeout of the lease, in ns of log time.
        timeout_ns: u64,
        /// Name of the lease.
        name: &'a str,
    }
}

choice! {
    /// Origin of the state of a promoted version. The number is the source sequence of the `promote` frame.
    StartState {
        /// The sender has not known. Replicas with the code of the version before continue its state, and others compute their own.
        Unstated = 0 "unstated",
        /// The version continues the state of the one before.
        Continued = 1 "continued",
        /// The version computes its state from the start of the log. Releases up to 0.2.0 read this as `Unstated`.
        Recomputed = 2 "recomputed",
    }
}

impl StartState {
    /// Decodes the source sequence of a `promote` frame.
    #[must_use]
    pub const fn read(sequence: u64) -> Self {
        match sequence {
            1 => Self::Continued,
            2 => Self::Recomputed,
            _ => Self::Unstated,
        }
    }

    /// Returns the source sequence of the `promote` frame.
    #[must_use]
    pub const fn number(self) -> u64 {
        self as u64
    }
}

body! {
    /// Return to the code of an earlier version; service and epoch are in the header.
    Return {
        /// Version whose code answers.
        version: u32,
        /// Version whose replicas run that code.
        runner: u32,
        /// Start of the new epoch, unless the frame's own position is later.
        at: Position,
        /// Origin of the state.
        state: StartState,
    }
}

impl<'a> Record<'a> {
    /// Returns the record in a frame with this body, epoch and source sequence; `None` for an ordinary frame of its kind.
    #[must_use]
    pub fn of(body: &Body<'a>, epoch: u32, sequence: u64) -> Option<Self> {
        match *body {
            Body::SessionOpen(SessionOpen { class: SessionOpen::LEASE_CLASS, timeout_ns, name, .. }) => {
                Some(Self::LeaseTaken(Lease { timeout_ns, name }))
            }
            Body::Service(service) => Self::of_registration(service),
            Body::Retention(Retention::ARCHIVE_ENDED) => Some(Self::ArchiveEnded),
            Body::Retention(Retention::Pin { id, .. }) => match PinId::read(id) {
                PinId::Replaced => Some(Self::ClusterReplaced),
                PinId::GatewaysOff => Some(Self::GatewaysOff),
                PinId::Reader(_) => None,
            },
            Body::Retention(Retention::Unpin { id }) => match PinId::read(id) {
                PinId::Replaced => Some(Self::ClusterReopened),
                PinId::GatewaysOff => Some(Self::GatewaysOn),
                PinId::Reader(_) => None,
            },
            Body::Divergence(report) => report.is_take_over().then_some(Self::TakeOver),
            Body::Promote(promote) => Self::of_promotion(promote, StartState::read(sequence)),
            Body::ClusterVersion(payload) if epoch == 0 => {
                let envelope = RecordEnvelope::decode(payload).ok()?;
                Some(envelope.open().unwrap_or(Self::Unknown(envelope)))
            }
            _ => None,
        }
    }

    fn of_registration(service: Service<'a>) -> Option<Self> {
        let (tick, hold) = (TickInterval::read(service.tick_ns), ServiceHold::read(service.hold_bytes_max));
        if tick.is_deleted && service.hold_bytes_max == 0 {
            return Some(Self::ServiceDeleted(Service { tick_ns: tick.ns, ..service }));
        }
        hold.reads_archive.then_some(Self::ArchiveReader(Service { hold_bytes_max: hold.bytes, ..service }))
    }

    fn of_promotion(promote: Promote, state: StartState) -> Option<Self> {
        let LogVersion { code, runner } = LogVersion::read(promote.version);
        if code != runner {
            // Both numbers of a return have at most 32 bits.
            return Some(Self::Return(Return {
                version: code as u32,
                runner: runner as u32,
                at: promote.at,
                state,
            }));
        }
        (state == StartState::Continued).then_some(Self::Continuation(promote))
    }

    /// Encodes the record. This does not check the values; decode the result if they come from outside.
    #[must_use]
    pub fn encode(&self) -> Encoded {
        if let Carrier::Typed(record_type) = self.variant().carrier {
            return envelope::enclose(self, record_type);
        }
        let plain = |body| Encoded::of(&body, 0);
        match *self {
            Self::LeaseTaken(Lease { timeout_ns, name }) => plain(Body::SessionOpen(SessionOpen {
                timeout_ns,
                group: 0,
                class: SessionOpen::LEASE_CLASS,
                name,
            })),
            Self::ServiceDeleted(service) => {
                let tick_ns = TickInterval { ns: service.tick_ns, is_deleted: true }.number();
                plain(Body::Service(Service { hold_bytes_max: 0, tick_ns, ..service }))
            }
            Self::ArchiveReader(service) => {
                let hold_bytes_max =
                    ServiceHold { bytes: service.hold_bytes_max, reads_archive: true }.number();
                plain(Body::Service(Service { hold_bytes_max, ..service }))
            }
            Self::ArchiveEnded => plain(Body::Retention(Retention::ARCHIVE_ENDED)),
            Self::ClusterReplaced => plain(Body::Retention(PinId::Replaced.pin())),
            Self::ClusterReopened => plain(Body::Retention(PinId::Replaced.unpin())),
            Self::GatewaysOff => plain(Body::Retention(PinId::GatewaysOff.pin())),
            Self::GatewaysOn => plain(Body::Retention(PinId::GatewaysOff.unpin())),
            Self::TakeOver => plain(Body::Divergence(Divergence::TAKE_OVER)),
            Self::Continuation(promote) => {
                Encoded::of(&Body::Promote(promote), StartState::Continued.number())
            }
            Self::Return(Return { version, runner, at, state }) => {
                let version = LogVersion { code: version.into(), runner: runner.into() }.number();
                Encoded::of(&Body::Promote(Promote { version, at }), state.number())
            }
            Self::Unknown(envelope) => envelope.encode(),
            _ => unreachable!("every record with reserved values has an arm"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_and_type_numbers_differ() {
        let (mut names, mut types) = (BTreeSet::new(), BTreeSet::from([0]));
        for variant in Record::VARIANTS.iter().chain(NamedRequest::VARIANTS) {
            assert!(names.insert(variant.name), "{variant:?}");
            assert!(variant.since <= ClusterVersion::NEWEST, "raise the cluster version for {variant:?}");
            if let Carrier::Typed(number) = variant.carrier {
                assert!(types.insert(number), "{variant:?}");
                assert!(variant.since > ClusterVersion(2), "released members would skip {variant:?}");
            }
        }
    }
}
