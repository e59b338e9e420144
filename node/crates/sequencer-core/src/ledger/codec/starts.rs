//! The part of the core's snapshot that follows the services since cluster version 4: announced services, and the starts of those that have registered.

use std::sync::Arc;

use sequencer_wire::{Position, ServiceStart};

use crate::bytes::{Reader, Writer};
use crate::ledger::{Expected, Ledger};

pub(super) fn put_starts(writer: &mut Writer<'_>, ledger: &Ledger) {
    writer.varint(ledger.retention.expected.len() as u64);
    for expected in &ledger.retention.expected {
        writer.u32(expected.id);
        writer.bytes(expected.name.as_bytes());
        writer.u64(expected.from.0);
        writer.u64(expected.at.0);
    }
    let starts = || ledger.services().filter_map(|(id, service)| Some((id, service.versions.start?)));
    writer.varint(starts().count() as u64);
    for (id, start) in starts() {
        writer.u32(id);
        writer.u64(start.from.0);
        writer.u64(start.at.0);
        writer.u64(start.version);
    }
}

pub(super) fn take_starts(reader: &mut Reader<'_>, ledger: &mut Ledger) -> Option<()> {
    for _ in 0..reader.count(21)? {
        let (id, name) = (reader.u32()?, reader.text()?.into());
        let (from, at) = (Position(reader.u64()?), Position(reader.u64()?));
        ledger.retention.expected.push(Expected { id, name, from, at });
    }
    for _ in 0..reader.count(28)? {
        let service = ledger.services.get_mut(&reader.u32()?)?;
        let (from, at, version) = (Position(reader.u64()?), Position(reader.u64()?), reader.u64()?);
        Arc::make_mut(&mut service.versions).start = Some(ServiceStart { from, at, version });
    }
    Some(())
}
