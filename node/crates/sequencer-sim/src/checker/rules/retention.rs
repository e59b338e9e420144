//! Limits of trimming: the log keeps all frames that the archive, a pin or a service needs.

use std::collections::BTreeMap;

use sequencer_wire::{Frame, Position, Record, Retention, Stored};

use super::services::Need;
use crate::checker::Verdict;

/// Reserved pins: another cluster replaces this one, and no gateway may be active. The checker has its own numbers on purpose, so that it
/// notices if `sequencer-wire` changes them.
const REPLACED: u64 = u64::MAX;
const GATEWAYS_OFF: u64 = u64::MAX - 1;

#[derive(Debug, Clone, Default)]
pub(super) struct Holds {
    floor: Position,
    /// End of the archived log. `None` before the first report; until then the archive holds nothing back.
    archived: Option<Position>,
    /// End of what the archive has ever contained; it loses nothing.
    archive_end: Position,
    /// Whether the cluster has version 4, so that reports name their stores.
    pub(super) has_names: bool,
    /// Position of the fence that no report has lifted.
    pub(super) fence: Option<Position>,
    /// The ranges of the log that each store with a hold has.
    stores: BTreeMap<String, Vec<(Position, Position)>>,
    /// Position and limit in bytes of each pin.
    pins: BTreeMap<u64, (Position, u64)>,
}

impl Holds {
    pub(super) fn floor(&self) -> Position {
        self.floor
    }

    pub(super) fn archive_end(&self) -> Position {
        self.archive_end
    }

    pub(super) fn is_archived(&self) -> bool {
        self.archived.is_some() || !self.stores.is_empty()
    }

    pub(super) fn is_pinned(&self, id: u64) -> bool {
        self.pins.contains_key(&id)
    }

    /// Whether the log says that another cluster replaces this one.
    pub(super) fn is_replaced(&self) -> bool {
        self.is_pinned(REPLACED)
    }

    /// Whether the log keeps all roles vacant.
    pub(super) fn are_roles_vacant(&self) -> bool {
        self.is_replaced() || self.is_pinned(GATEWAYS_OFF) || self.fence.is_some()
    }

    pub(super) fn on_retention(&mut self, retention: &Retention) {
        match *retention {
            Retention::Archived { to: Position(u64::MAX) } => {
                self.archived = None;
                self.stores.clear();
            }
            Retention::Archived { to } => {
                self.archived = Some(to);
                self.archive_end = self.archive_end.max(to);
            }
            Retention::Pin { id, position, bytes_max } => {
                self.pins.insert(id, (position, bytes_max));
            }
            Retention::Unpin { id } => {
                self.pins.remove(&id);
            }
        }
    }

    pub(super) fn on_store(&mut self, record: &Record<'_>) {
        match *record {
            Record::StoreAdded(it) => {
                self.stores.entry(it.store.0.into()).or_default();
            }
            Record::Stored(Stored { first, end, store }) => {
                let ranges = self.stores.entry(store.0.into()).or_default();
                // The store has lost whatever it had reported behind this end.
                ranges.iter_mut().for_each(|range| range.1 = range.1.min(end));
                ranges.push((first, end));
                ranges.sort_unstable();
                self.archive_end = self.archive_end.max(end);
            }
            Record::StoreReleased(it) if it.store.0.is_empty() => self.archived = None,
            Record::StoreReleased(it) => {
                self.stores.remove(it.store.0);
            }
            _ => unreachable!("the caller passes only records about stores"),
        }
    }

    /// Checks a new trim floor. The archive limits it, so services that read archived log need no further limit while there is an archive.
    pub(super) fn on_floor(&mut self, frame: &Frame<'_>, floor: Position, services: &[Need]) -> Verdict {
        if floor <= self.floor || floor > frame.at {
            return Err((
                "the trim floor increases, and stays within the log",
                format!("from {} to {floor} at {}", self.floor, frame.at),
            ));
        }
        for (store, ranges) in &self.stores {
            let reach = |has: Position, &(first, end): &(Position, Position)| {
                if first <= has { has.max(end) } else { has }
            };
            let has = ranges.iter().fold(self.floor, reach);
            if has < floor {
                return Err((
                    "log that a store lacks is never trimmed",
                    format!("to {floor} at {}, {store} lacks the log at {has}", frame.at),
                ));
            }
        }
        let archive = self.archived.map(|to| ("the archive".to_owned(), to));
        let pins = self.pins.iter().map(|(id, (position, bytes_max))| {
            (format!("pin {id}"), (*position).max(Position(frame.at.0.saturating_sub(*bytes_max))))
        });
        let services = services.iter().filter(|need| !need.reads_archive || !self.is_archived());
        let services = services.map(|need| (format!("service {}", need.service), need.from));
        let mut holds = archive.into_iter().chain(pins).chain(services);
        if let Some((holder, limit)) = holds.find(|(_, limit)| floor > *limit) {
            return Err((
                "16. a trim removes nothing that a hold needs",
                format!("to {floor} at {}, {holder} needs the log from {limit} on", frame.at),
            ));
        }
        self.floor = floor;
        Ok(())
    }
}
