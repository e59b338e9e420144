//! What only the leader knows about switches: who sends the parts of an export, and which replicas have voted for `exported` or `converted`.

use std::collections::BTreeMap;

use sequencer_wire::Position;

use crate::ledger::ServiceState;

/// Largest number of replicas counted for one record.
const VOTERS_MAX: usize = 64;

/// The replica whose parts of an export enter the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ExportSender {
    pub(crate) replica: u32,
    /// Hash of the export. Two processes may have the same number, and a restarted one may export other bytes.
    pub(crate) hash: u64,
    pub(crate) sent_bytes: u64,
    /// Log time of its last part.
    pub(crate) heard_ns: u64,
}

/// The newest vote of each replica, as a hash of what it has sent.
#[derive(Debug, Default)]
pub(crate) struct Votes(Vec<(u32, u64)>);

impl Votes {
    /// Records a vote, and returns how many different replicas agree with it.
    pub(crate) fn add(&mut self, replica: u32, hash: u64) -> u16 {
        self.0.retain(|(other, _)| *other != replica);
        if self.0.len() < VOTERS_MAX {
            self.0.push((replica, hash));
        }
        self.0.iter().filter(|(_, other)| *other == hash).count() as u16
    }

    pub(crate) fn has_other_than(&self, hash: u64) -> bool {
        self.0.iter().any(|(_, other)| *other != hash)
    }
}

/// Answers so far to one `switch` or `export_wanted` record.
#[derive(Debug, Default)]
pub(crate) struct Answering {
    pub(crate) sender: Option<ExportSender>,
    pub(crate) exported: Votes,
    pub(crate) converted: Votes,
}

/// See the module's description. The ledger bounds the number of requests of a service.
#[derive(Debug, Default)]
pub(crate) struct Switches(BTreeMap<(u32, Position), Answering>);

impl Switches {
    pub(crate) fn sender(&self, service: u32, request: Position) -> Option<ExportSender> {
        self.0.get(&(service, request))?.sender
    }

    /// Returns the answers to a request, and forgets those to requests that the ledger no longer has.
    pub(crate) fn answering(
        &mut self,
        service: u32,
        state: &ServiceState,
        request: Position,
    ) -> &mut Answering {
        if !self.0.contains_key(&(service, request)) {
            self.0.retain(|(of, at), _| *of != service || state.is_answered(*at).is_some());
        }
        self.0.entry((service, request)).or_default()
    }
}
