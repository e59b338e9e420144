//! The part of a service that snapshots have since cluster version 3.
//!
//! ```text
//! pending switch? | history | described switch? | schema limits | requests for exports | base? | is the base outdated | image | objections | withdrawn | restored at?
//! ```
//! A list begins with its length. An optional value (`?`) is a list of at most one item.

use std::sync::Arc;

use sequencer_wire::{Position, SchemaLimit};

use crate::bytes::{Reader, Writer};
use crate::ledger::services::ServiceState;
use crate::ledger::versions::{
    Base, ExportRequest, HISTORY_MAX, OBJECTIONS_MAX, ObjectionEntry, PendingSwitch, REQUESTS_MAX,
    SwitchEntry, SwitchOutcome, Versions, WITHDRAWN_MAX, Withdrawn,
};

fn put_list<T>(writer: &mut Writer<'_>, items: &[T], put: impl Fn(&mut Writer<'_>, &T)) {
    writer.varint(items.len() as u64);
    for item in items {
        put(writer, item);
    }
}

fn take_list<T>(
    reader: &mut Reader<'_>,
    max: usize,
    take: impl Fn(&mut Reader<'_>) -> Option<T>,
) -> Option<Vec<T>> {
    let count = reader.count(1).filter(|count| *count <= max)?;
    (0..count).map(|_| take(reader)).collect()
}

fn put_position(writer: &mut Writer<'_>, position: &Position) {
    writer.u64(position.0);
}

fn take_position(reader: &mut Reader<'_>) -> Option<Position> {
    reader.u64().map(Position)
}

pub(super) fn put_versions(writer: &mut Writer<'_>, service: &ServiceState) {
    let versions = &*service.versions;
    put_list(writer, service.pending.as_slice(), |writer, pending| {
        writer.u64(pending.at.0);
        writer.u16(pending.votes);
        writer.u64(pending.deadline_ns);
        put_list(writer, pending.exported.as_slice(), put_position);
    });
    put_list(writer, &versions.history, |writer, entry| put_entry(writer, entry));
    put_list(writer, versions.described.as_slice(), |writer, (end, entry)| {
        writer.u64(end.0);
        put_entry(writer, entry);
    });
    writer.bytes(&SchemaLimit::encode_all(&versions.limits));
    put_list(writer, &versions.requests, |writer, request| {
        writer.u64(request.at.0);
        writer.u64(request.time_ns);
        writer.u8(request.purpose as u8);
        writer.u64(request.version);
        writer.u8(request.is_answered.into());
    });
    put_list(writer, versions.base.as_slice(), |writer, base| {
        writer.u64(base.position.0);
        writer.u32(base.epoch);
        writer.u64(base.version);
        writer.u64(base.request.0);
    });
    writer.u8(versions.is_base_outdated.into());
    writer.bytes(versions.image.as_bytes());
    put_list(writer, &versions.objections, |writer, objection| {
        writer.u64(objection.version);
        writer.u32(objection.epoch);
        writer.bytes(objection.code.as_bytes());
        writer.u64(objection.count);
        writer.u64(objection.cause.0);
        writer.bytes(objection.text.as_bytes());
    });
    put_list(writer, &versions.withdrawn, |writer, withdrawn| {
        writer.u64(withdrawn.version);
        writer.bytes(withdrawn.image.as_bytes());
    });
    put_list(writer, versions.restored_at.as_slice(), put_position);
}

pub(super) fn take_versions(reader: &mut Reader<'_>, service: &mut ServiceState) -> Option<()> {
    service.pending = take_list(reader, 1, |reader| {
        Some(PendingSwitch {
            at: take_position(reader)?,
            votes: reader.u16()?,
            deadline_ns: reader.u64()?,
            exported: take_list(reader, 1, take_position)?.pop(),
        })
    })?
    .pop();
    service.versions = Arc::new(Versions {
        start: None,
        rules: Vec::new(),
        invariants: None,
        final_skips: Vec::new(),
        history: take_list(reader, HISTORY_MAX, take_entry)?,
        described: take_list(reader, 1, |reader| Some((take_position(reader)?, take_entry(reader)?)))?.pop(),
        limits: SchemaLimit::read_all(reader.bytes()?).collect(),
        requests: take_list(reader, REQUESTS_MAX, |reader| {
            Some(ExportRequest {
                at: take_position(reader)?,
                time_ns: reader.u64()?,
                purpose: reader.u8()?.try_into().ok()?,
                version: reader.u64()?,
                is_answered: reader.u8()? == 1,
            })
        })?,
        base: take_list(reader, 1, |reader| {
            Some(Base {
                position: take_position(reader)?,
                epoch: reader.u32()?,
                version: reader.u64()?,
                request: take_position(reader)?,
            })
        })?
        .pop(),
        is_base_outdated: reader.u8()? == 1,
        image: reader.text()?.into(),
        objections: take_list(reader, OBJECTIONS_MAX, |reader| {
            Some(ObjectionEntry {
                version: reader.u64()?,
                epoch: reader.u32()?,
                code: reader.text()?.into(),
                count: reader.u64()?,
                cause: take_position(reader)?,
                text: reader.text()?.into(),
            })
        })?,
        withdrawn: take_list(reader, WITHDRAWN_MAX, |reader| {
            Some(Withdrawn { version: reader.u64()?, image: reader.text()?.into() })
        })?,
        restored_at: take_list(reader, 1, take_position)?.pop(),
    });
    (service.pending.is_some() == service.pending_switch().is_some()).then_some(())
}

fn put_entry(writer: &mut Writer<'_>, entry: &SwitchEntry) {
    writer.u64(entry.at.0);
    writer.u64(entry.time_ns);
    writer.u32(entry.epoch);
    writer.u64(entry.version);
    writer.u64(entry.continues);
    writer.u8(entry.kind as u8);
    writer.u8(entry.method as u8);
    for text in [&entry.code, &entry.image, &entry.previous_image] {
        writer.bytes(text.as_bytes());
    }
    match &entry.outcome {
        SwitchOutcome::Pending => writer.u8(0),
        SwitchOutcome::Converted { time_ns, start, digest } => {
            writer.u8(1);
            writer.u64(*time_ns);
            writer.u64(start.0);
            writer.u64(*digest);
        }
        SwitchOutcome::Void { time_ns, reason, text } => {
            writer.u8(2);
            writer.u64(*time_ns);
            writer.u8(*reason as u8);
            writer.bytes(text.as_bytes());
        }
    }
}

fn take_entry(reader: &mut Reader<'_>) -> Option<Arc<SwitchEntry>> {
    Some(Arc::new(SwitchEntry {
        at: take_position(reader)?,
        time_ns: reader.u64()?,
        epoch: reader.u32()?,
        version: reader.u64()?,
        continues: reader.u64()?,
        kind: reader.u8()?.try_into().ok()?,
        method: reader.u8()?.try_into().ok()?,
        code: reader.text()?.into(),
        image: reader.text()?.into(),
        previous_image: reader.text()?.into(),
        outcome: match reader.u8()? {
            0 => SwitchOutcome::Pending,
            1 => SwitchOutcome::Converted {
                time_ns: reader.u64()?,
                start: take_position(reader)?,
                digest: reader.u64()?,
            },
            2 => SwitchOutcome::Void {
                time_ns: reader.u64()?,
                reason: reader.u8()?.try_into().ok()?,
                text: reader.text()?.into(),
            },
            _ => return None,
        },
    }))
}
