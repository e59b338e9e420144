//! The part of the core's snapshot that follows the stores since cluster version 4: the readers.

use sequencer_wire::{Position, ReaderState};

use crate::bytes::{Reader, Writer};
use crate::ledger::{Ledger, READER_SKIPS_MAX, READERS_MAX, ReaderEntry};

pub(super) fn put_readers(writer: &mut Writer<'_>, ledger: &Ledger) {
    writer.varint(ledger.readers.len() as u64);
    for (group, entry) in &ledger.readers {
        writer.u32(*group);
        writer.bytes(entry.name.as_bytes());
        writer.u64(entry.cursor.0);
        writer.bytes(&entry.data);
        writer.u8(u8::from(entry.reads_archive) | u8::from(entry.is_retired) << 1);
        writer.u8(entry.state as u8);
        writer.bytes(entry.problem.as_bytes());
        writer.u64(entry.problem_at.0);
        writer.u64(entry.waiting_ns);
        writer.u64(entry.obeyed.0);
        writer.u64(entry.reported_ns);
        writer.u64(entry.ordered.0);
        writer.u64(entry.ordered_ns);
        writer.u64(entry.rewind.0);
        writer.u64(entry.rewind_to.0);
        writer.varint(entry.skips.len() as u64);
        entry.skips.iter().for_each(|position| writer.u64(position.0));
    }
}

pub(super) fn take_readers(reader: &mut Reader<'_>, ledger: &mut Ledger) -> Option<()> {
    for _ in 0..reader.count(82).filter(|count| *count <= READERS_MAX)? {
        let group = reader.u32()?;
        let (name, cursor) = (reader.text()?.into(), Position(reader.u64()?));
        let (data, flags) = (reader.bytes()?.into(), reader.u8()?);
        let entry = ReaderEntry {
            name,
            cursor,
            data,
            reads_archive: flags & 1 != 0,
            is_retired: flags & 2 != 0,
            state: ReaderState::try_from(reader.u8()?).ok()?,
            problem: reader.text()?.into(),
            problem_at: Position(reader.u64()?),
            waiting_ns: reader.u64()?,
            obeyed: Position(reader.u64()?),
            reported_ns: reader.u64()?,
            ordered: Position(reader.u64()?),
            ordered_ns: reader.u64()?,
            rewind: Position(reader.u64()?),
            rewind_to: Position(reader.u64()?),
            skips: {
                let count = reader.count(8).filter(|count| *count <= READER_SKIPS_MAX)?;
                (0..count).map(|_| reader.u64().map(Position)).collect::<Option<_>>()?
            },
        };
        ledger.readers.insert(group, entry).is_none().then_some(())?;
    }
    Some(())
}
