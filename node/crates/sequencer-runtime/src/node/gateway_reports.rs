//! The request `report_gateway`: each gateway says every second that it runs, and whether it has halted or cannot save its state. The leader shows that in its status.
//!
//! A halted gateway has no session and no role, so it cannot write to the log. Its trouble ends with its process, so a report expires.

use std::collections::BTreeMap;

use sequencer_core::{Core, Now};
use sequencer_protocol::Command;
use sequencer_wire::{FrameKind, GatewayTrouble, NamedRequest, Term};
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

/// What the gateways have reported to this node.
#[derive(Debug, Default)]
pub(crate) struct GatewayReports {
    /// Newest trouble of each gateway and the time at which it expires, by group and name.
    troubles: BTreeMap<(String, String), (Value, u64)>,
    /// Term and time of the newest report of each group.
    heard: BTreeMap<String, (Term, u64)>,
}

impl GatewayReports {
    /// Replaces the report of a gateway. One without any trouble withdraws it.
    pub(crate) fn note(&mut self, trouble: &GatewayTrouble<'_>, core: &Core, now: Now) {
        let GatewayTrouble { halted_at, schema_id, group, name, halt, save_failure } = *trouble;
        if self.heard.len() >= REPORTS_MAX {
            self.heard.retain(|known, _| core.ledger().gateway_groups().any(|it| it == known));
        }
        self.heard.insert(group.0.to_owned(), (core.status().term, now.monotonic_ns));
        let key = (group.0.to_owned(), name.0.to_owned());
        self.troubles.retain(|known, (_, until_ns)| *known != key && now.monotonic_ns < *until_ns);
        if self.troubles.len() < REPORTS_MAX && !(halt.0.is_empty() && save_failure.0.is_empty()) {
            let report = json!({
                "group": group.0, "name": name.0, "halted_at": halted_at, "schema_id": schema_id,
                "halt": halt.0, "save_failure": save_failure.0,
            });
            self.troubles.insert(key, (report, now.monotonic_ns + LIFETIME_NS));
        }
    }

    /// Returns each group of the catalogue, with the time since its newest report. One of an earlier term does not count, since later ones went to another leader.
    pub(crate) fn groups(&self, core: &Core, now: Now) -> Value {
        let describe = |group: &str| {
            let heard = self.heard.get(group).filter(|(term, _)| *term == core.status().term);
            let silent_ns = heard.map(|(_, at_ns)| now.monotonic_ns.saturating_sub(*at_ns));
            json!({"name": group, "silent_ns": silent_ns})
        };
        core.ledger().gateway_groups().map(describe).collect()
    }

    /// Returns the troubles that have not expired.
    pub(crate) fn status(&self, now: Now) -> Value {
        let current = self.troubles.values().filter(|(_, until_ns)| now.monotonic_ns < *until_ns);
        current.map(|(report, _)| report.clone()).collect()
    }
}
