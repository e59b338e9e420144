//! The builds that have answered for each service, reader and gateway. The ledger has them since cluster version 5.
//!
//! A build is the digest of a program's code and packages. Several builds of one version may answer side by side, so the newest entry says only which one
//! has begun last.

use std::collections::BTreeMap;

use sequencer_wire::{Build, PartKind, Position};

use super::journal::Before;
use super::{Ledger, part_key, push_bounded};
use crate::bytes::{Reader, Writer};

/// Number of builds remembered for each program.
const BUILDS_MAX: usize = 16;

/// Builds by [`part_key`], oldest first.
pub(crate) type Builds = BTreeMap<u64, Vec<BuildEntry>>;

/// One `build` record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of the record")]
pub struct BuildEntry {
    pub build: u64,
    pub epoch: u32,
    pub checked_from: Position,
    pub compared: u64,
    /// Position of the record.
    pub at: Position,
    /// Log time of the record.
    pub time_ns: u64,
}

impl Ledger {
    /// The last builds of a program, oldest first.
    pub fn builds(&self, kind: PartKind, id: u32) -> &[BuildEntry] {
        self.builds.get(&part_key(kind, id)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn apply_build(&mut self, at: Position, time_ns: u64, id: u32, record: &Build<'_>) {
        let Build { build, epoch, checked_from, compared, part, .. } = *record;
        let mut entries = self.builds(part, id).to_vec();
        push_bounded(
            &mut entries,
            BuildEntry { build, epoch, checked_from, compared, at, time_ns },
            BUILDS_MAX,
        );
        self.set_builds(at, part_key(part, id), entries);
    }

    pub(super) fn set_builds(&mut self, at: Position, key: u64, entries: Vec<BuildEntry>) {
        let entries = self.replace_builds(key, entries);
        self.journal.push(at, Before::Builds { key, entries: Box::new(entries) });
    }

    pub(super) fn replace_builds(&mut self, key: u64, entries: Vec<BuildEntry>) -> Vec<BuildEntry> {
        let before =
            if entries.is_empty() { self.builds.remove(&key) } else { self.builds.insert(key, entries) };
        before.unwrap_or_default()
    }
}

/// Writes the builds into a snapshot of the core.
pub(super) fn put_builds(writer: &mut Writer<'_>, builds: &Builds) {
    writer.varint(builds.len() as u64);
    for (key, entries) in builds {
        writer.u64(*key);
        writer.varint(entries.len() as u64);
        for entry in entries {
            writer.u64(entry.build);
            writer.u32(entry.epoch);
            writer.u64(entry.checked_from.0);
            writer.u64(entry.compared);
            writer.u64(entry.at.0);
            writer.u64(entry.time_ns);
        }
    }
}

pub(super) fn take_builds(reader: &mut Reader<'_>) -> Option<Builds> {
    let programs = (0..reader.count(9)?).map(|_| {
        let key = reader.u64()?;
        let count = reader.count(44).filter(|count| (1..=BUILDS_MAX).contains(count))?;
        let entries = (0..count).map(|_| {
            let (build, epoch, checked_from) = (reader.u64()?, reader.u32()?, Position(reader.u64()?));
            let (compared, at, time_ns) = (reader.u64()?, Position(reader.u64()?), reader.u64()?);
            Some(BuildEntry { build, epoch, checked_from, compared, at, time_ns })
        });
        Some((key, entries.collect::<Option<_>>()?))
    });
    programs.collect()
}
