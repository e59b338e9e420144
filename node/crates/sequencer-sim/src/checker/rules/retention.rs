//! Limits of trimming: the log keeps all frames that the archive, a pin or a service needs.

use std::collections::BTreeMap;

use sequencer_wire::{Frame, Position, Retention};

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

    pub(super) fn is_pinned(&self, id: u64) -> bool {
        self.pins.contains_key(&id)
    }

    /// Whether the log says that another cluster replaces this one.
    pub(super) fn is_replaced(&self) -> bool {
        self.is_pinned(REPLACED)
    }

    /// Whether the log keeps all roles vacant.
    pub(super) fn are_roles_vacant(&self) -> bool {
        self.is_replaced() || self.is_pinned(GATEWAYS_OFF)
    }

    pub(super) fn on_retention(&mut self, retention: &Retention) {
        match *retention {
            Retention::Archived { to: Position(u64::MAX) } => self.archived = None,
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

    /// Checks a new trim floor. The archive limits it, so services that read archived log need no further limit while there is an archive.
    pub(super) fn on_floor(&mut self, frame: &Frame<'_>, floor: Position, services: &[Need]) -> Verdict {
        if floor <= self.floor || floor > frame.at {
            return Err((
                "the trim floor increases, and stays within the log",
                format!("from {} to {floor} at {}", self.floor, frame.at),
            ));
        }
        let archive = self.archived.map(|to| ("the archive".to_owned(), to));
        let pins = self.pins.iter().map(|(id, (position, bytes_max))| {
            (format!("pin {id}"), (*position).max(Position(frame.at.0.saturating_sub(*bytes_max))))
        });
        let services = services.iter().filter(|need| !need.reads_archive || self.archived.is_none());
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
