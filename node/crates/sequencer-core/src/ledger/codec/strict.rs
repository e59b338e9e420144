//! The part of the core's snapshot that follows each service since cluster version 5: its strict epochs, its skips in them, and the digest of its last output.

use std::sync::Arc;

use sequencer_wire::Position;

use crate::bytes::{Reader, Writer};
use crate::ledger::ServiceState;
use crate::ledger::services::FINAL_SKIPS_MAX;

pub(super) fn put_strict(writer: &mut Writer<'_>, service: &ServiceState) {
    let versions = &service.versions;
    writer.varint(versions.strict.len() as u64);
    versions.strict.iter().for_each(|epoch| writer.u32(*epoch));
    writer.u64(service.skipped_at.0);
    writer.u64(service.last_digest);
    writer.varint(versions.final_skips.len() as u64);
    for (position, timer) in &versions.final_skips {
        writer.u64(position.0);
        writer.u64(*timer);
    }
}

pub(super) fn take_strict(reader: &mut Reader<'_>, service: &mut ServiceState) -> Option<()> {
    let versions = Arc::make_mut(&mut service.versions);
    versions.strict = (0..reader.count(4)?).map(|_| reader.u32()).collect::<Option<_>>()?;
    service.skipped_at = Position(reader.u64()?);
    service.last_digest = reader.u64()?;
    let count = reader.count(16).filter(|count| *count <= FINAL_SKIPS_MAX)?;
    versions.final_skips =
        (0..count).map(|_| Some((Position(reader.u64()?), reader.u64()?))).collect::<Option<_>>()?;
    Some(())
}
