//! Requests to a leader that the kind of their command does not name. The log never contains them in this form.

use super::envelope::{RecordEnvelope, enclose};
use super::named::{Carrier, Encoded, Named, Variant, named};
use crate::body::definitions::body;
use crate::body::layout::{
    BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Text, Value, ValueError,
};
use crate::{
    Agreement, Body, ClusterVersion, EndSequence, FrameKind, Position, Service, ServiceHold, SnapshotMarker,
    SnapshotStep, TickInterval,
};

named! {
    /// Request that a command encodes with reserved values, or in the envelope of typed records.
    NamedRequest {
        /// Changes nothing. The leader answers that it knows a newer snapshot, at the position of the service's registration.
        FindRegistration "find_registration" since 1, Carrier::Reserved(FrameKind::SnapshotMarker, "`verified` with the position 0");
        /// Deletes the service. The leader keeps its other settings.
        DeleteService(body: ServiceName<'a>) "delete_service" since 2,
            Carrier::Reserved(FrameKind::ServiceRegistration, "bit 63 of `tick_ns` is set; writers also set `agree` to 65 535");
        /// Declares that the replicas of the service read archived log. The leader keeps its other settings.
        DeclareArchiveReader(body: ServiceName<'a>) "declare_archive_reader" since 2,
            Carrier::Reserved(FrameKind::ServiceRegistration, "bit 63 of `hold_bytes_max` is set, and `agree` is 65 535");
        /// Promotes a version that continues the state of the one before, unless somebody else has switched the service meanwhile.
        Continue(body: Continuation) "continue" since 2,
            Carrier::Reserved(FrameKind::Promote, "8 more bytes: `seen` u32, the newest epoch that the caller has seen, and four zeros");
        /// Abandons the epoch, so that the next version ends it. Epoch 0 means the current one.
        TakeOver "take_over_now" since 2, Carrier::Reserved(FrameKind::OutputEnd, "the output sequence is 2^64 - 2");
        /// Abandons the epoch only if a replica has reported a divergence.
        TakeOverIfReported "take_over_if_reported" since 2, Carrier::Reserved(FrameKind::OutputEnd, "the output sequence is 2^64 - 1");
        /// Changes nothing. The leader answers with the base and the epochs of the service, and with all schemas. This needs no finalization.
        FindBase "find_base" since 3, Carrier::Typed(9);
        /// Changes nothing. The leader answers with the committed state of one entry of its ledger. This needs no finalization.
        Lookup(body: Lookup<'a>) "lookup" since 4, Carrier::Typed(22);
        /// Changes no log. The leader shows the trouble of a gateway in its status for some seconds. This needs no finalization.
        ReportGateway(body: GatewayTrouble<'a>) "report_gateway" since 5, Carrier::Typed(23);
    }
}

body! {
    /// Name of a service; its id is in the header.
    ServiceName<'a> {
        /// Name under which the service is registered.
        name: &'a str,
    }
}

body! {
    /// Subject of a lookup.
    Lookup<'a> {
        /// Part of the ledger, such as `reader`.
        topic: Text<'a>,
        /// Name of the entry.
        key: Text<'a>,
    }
}

body! {
    /// What keeps a gateway from working.
    GatewayTrouble<'a> {
        /// Position of the message at which it has halted; 0 for none.
        halted_at: Position,
        /// Schema of that message.
        schema_id: u32,
        /// Name of its group.
        group: Text<'a>,
        /// Its name in the group.
        name: Text<'a>,
        /// Why it cannot decode the message.
        halt: Text<'a>,
        /// Why it cannot save its state; empty if it can.
        save_failure: Text<'a>,
    }
}

body! {
    /// Body of a promotion, with one more field. Leaders of 0.1.0 refuse it as too long.
    Continuation {
        /// Version that becomes active, as `LogVersion` encodes it.
        version: u64,
        /// Start of the new epoch, unless the frame's own position is later.
        at: Position,
        /// Newest epoch that the caller has seen.
        seen: u32 [4 reserved],
    }
}

const REGISTERED: SnapshotMarker = SnapshotMarker { what: SnapshotStep::Verified, position: Position::START };

impl<'a> NamedRequest<'a> {
    /// Decodes a command; `None` for an ordinary or malformed command of its kind.
    #[must_use]
    pub fn decode(kind: FrameKind, sequence: u64, payload: &'a [u8]) -> Option<Self> {
        if kind == FrameKind::Promote {
            return Source { kind, bytes: payload }.body().ok().map(Self::Continue);
        }
        match Body::decode(kind, payload).ok()? {
            Body::SnapshotMarker(REGISTERED) => Some(Self::FindRegistration),
            Body::ClusterVersion(envelope) => RecordEnvelope::decode(envelope).ok()?.open().ok(),
            Body::Service(service) => Self::of_registration(&service),
            Body::OutputEnd => match EndSequence::read(sequence) {
                EndSequence::TakeOver => Some(Self::TakeOver),
                EndSequence::TakeOverIfReported => Some(Self::TakeOverIfReported),
                EndSequence::Output(_) => None,
            },
            _ => None,
        }
    }

    /// Returns the request that a registration stands for; `None` if it registers a service, or changes its settings.
    #[must_use]
    pub fn of_registration(service: &Service<'a>) -> Option<Self> {
        let name = ServiceName { name: service.name };
        if TickInterval::read(service.tick_ns).is_deleted {
            return Some(Self::DeleteService(name));
        }
        let is_declaration = Agreement::read(service.agree) == Agreement::Unchanged
            && ServiceHold::read(service.hold_bytes_max).reads_archive;
        is_declaration.then_some(Self::DeclareArchiveReader(name))
    }

    /// Encodes the request.
    #[must_use]
    pub fn encode(&self) -> Encoded {
        let registration = |ServiceName { name }, is_deleted, reads_archive| {
            let tick_ns = TickInterval { ns: 0, is_deleted }.number();
            let hold_bytes_max = ServiceHold { bytes: 0, reads_archive }.number();
            let agree = Agreement::Unchanged.number();
            Encoded::of(&Body::Service(Service { version: 1, hold_bytes_max, tick_ns, agree, name }), 0)
        };
        match *self {
            Self::FindBase | Self::Lookup(_) | Self::ReportGateway(_) => match self.variant().carrier {
                Carrier::Typed(number) => enclose(self, number),
                Carrier::Reserved(..) => unreachable!("the request is typed"),
            },
            Self::FindRegistration => Encoded::of(&Body::SnapshotMarker(REGISTERED), 0),
            Self::DeleteService(name) => registration(name, true, false),
            Self::DeclareArchiveReader(name) => registration(name, false, true),
            Self::Continue(_) => {
                Encoded { kind: FrameKind::Promote, sequence: 0, body: self.encode_fields() }
            }
            Self::TakeOver => Encoded::of(&Body::OutputEnd, EndSequence::TakeOver.number()),
            Self::TakeOverIfReported => {
                Encoded::of(&Body::OutputEnd, EndSequence::TakeOverIfReported.number())
            }
        }
    }
}
