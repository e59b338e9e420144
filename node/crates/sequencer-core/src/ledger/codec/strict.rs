//! The part of the core's snapshot that follows each service since cluster version 5: its strict epochs, its skips in them, and the digest of its last output.
//!
//! Since version 6, the number of its rules follows each epoch, and the latest divergence and the newest report on invariants stand at the end.

use std::sync::Arc;

use sequencer_wire::{ClusterVersion, Position, Rules};

use crate::bytes::{Reader, Writer};
use crate::ledger::ServiceState;
use crate::ledger::services::FINAL_SKIPS_MAX;
use crate::ledger::violations::InvariantReport;

pub(super) fn put_strict(writer: &mut Writer<'_>, service: &ServiceState, version: ClusterVersion) {
    let versions = &service.versions;
    writer.varint(versions.rules.len() as u64);
    for (epoch, rules) in &versions.rules {
        writer.u32(*epoch);
        if version >= ClusterVersion::FENCE {
            writer.u16(rules.number());
        }
    }
    writer.u64(service.skipped_at.0);
    writer.u64(service.last_digest);
    writer.varint(versions.final_skips.len() as u64);
    for (position, timer) in &versions.final_skips {
        writer.u64(position.0);
        writer.u64(*timer);
    }
    if version >= ClusterVersion::FENCE {
        writer.u64(service.differed_at.0);
        writer.varint(versions.invariants.is_some().into());
        if let Some(report) = &versions.invariants {
            [report.at, report.position, report.held_at].iter().for_each(|position| writer.u64(position.0));
            writer.u32(report.epoch);
            writer.bytes(report.violated.as_bytes());
            writer.bytes(report.accepted.as_bytes());
        }
    }
}

pub(super) fn take_strict(
    reader: &mut Reader<'_>,
    service: &mut ServiceState,
    version: ClusterVersion,
) -> Option<()> {
    let versions = Arc::make_mut(&mut service.versions);
    for _ in 0..reader.count(4)? {
        let epoch = reader.u32()?;
        let rules = if version >= ClusterVersion::FENCE { Rules::read(reader.u16()?) } else { Rules::Strict };
        versions.rules.push((epoch, rules.is_strict().then_some(rules)?));
    }
    service.skipped_at = Position(reader.u64()?);
    service.last_digest = reader.u64()?;
    let count = reader.count(16).filter(|count| *count <= FINAL_SKIPS_MAX)?;
    versions.final_skips =
        (0..count).map(|_| Some((Position(reader.u64()?), reader.u64()?))).collect::<Option<_>>()?;
    if version < ClusterVersion::FENCE {
        return Some(());
    }
    service.differed_at = Position(reader.u64()?);
    if reader.count(1).filter(|count| *count <= 1)? == 1 {
        versions.invariants = Some(InvariantReport {
            at: Position(reader.u64()?),
            position: Position(reader.u64()?),
            held_at: Position(reader.u64()?),
            epoch: reader.u32()?,
            violated: reader.text()?.into(),
            accepted: reader.text()?.into(),
        });
    }
    Some(())
}
