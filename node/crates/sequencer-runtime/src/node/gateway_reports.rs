//! The request `report_gateway`: a gateway that has halted, or cannot save its state, says so every second, and the leader shows that in its status.
//!
//! A halted gateway has no session and no role, so it cannot write to the log. Its trouble ends with its process, so a report expires.

use std::collections::BTreeMap;

use sequencer_core::Now;
use sequencer_protocol::Command;
use sequencer_wire::{FrameKind, GatewayTrouble, NamedRequest};
use serde_json::{Value, json};

const LIFETIME_NS: u64 = 5_000_000_000;
const REPORTS_MAX: usize = 256;

/// Returns the report in a command; `None` for any other command.
pub(crate) fn of<'a>(command: &Command<'a>) -> Option<GatewayTrouble<'a>> {
    let kind = FrameKind::ClusterVersion;
    match (command.kind == kind as u8).then(|| NamedRequest::decode(kind, 0, command.body))? {
        Some(NamedRequest::ReportGateway(trouble)) => Some(trouble),
        _ => None,
    }
}

/// Newest report of each gateway and the time at which it expires, by group and name.
#[derive(Debug, Default)]
pub(crate) struct GatewayReports(BTreeMap<(String, String), (Value, u64)>);

impl GatewayReports {
    /// Replaces the report of a gateway. One without any trouble withdraws it.
    pub(crate) fn note(&mut self, trouble: &GatewayTrouble<'_>, now: Now) {
        let GatewayTrouble { halted_at, schema_id, group, name, halt, save_failure } = *trouble;
        let key = (group.0.to_owned(), name.0.to_owned());
        self.0.retain(|known, (_, until_ns)| *known != key && now.monotonic_ns < *until_ns);
        if self.0.len() < REPORTS_MAX && !(halt.0.is_empty() && save_failure.0.is_empty()) {
            let report = json!({
                "group": group.0, "name": name.0, "halted_at": halted_at, "schema_id": schema_id,
                "halt": halt.0, "save_failure": save_failure.0,
            });
            self.0.insert(key, (report, now.monotonic_ns + LIFETIME_NS));
        }
    }

    /// Returns the reports that have not expired.
    pub(crate) fn status(&self, now: Now) -> Value {
        let current = self.0.values().filter(|(_, until_ns)| now.monotonic_ns < *until_ns);
        current.map(|(report, _)| report.clone()).collect()
    }
}
