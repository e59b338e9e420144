//! What an identity may do. The leader checks each request before the core sees it, so a refusal changes nothing.

use sequencer_core::{Ledger, Refusal};
use sequencer_protocol::{Ask, BatchKind, Command};
use sequencer_wire::{
    Body, FrameFields, FrameKind, Lookup, OrderKind, PartKind, Record, SchemaOwner, group_id,
};
use serde::Deserialize;

use crate::node::gateway_reports;
use crate::node::ingress::is_find_base;
use crate::node::lookup;
use crate::node::starts::is_own_expectation;

/// Ids of schemas or services; `None` for all.
type Ids = Option<Vec<u32>>;

/// Permissions of one identity; docs/reference/security.md describes them.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Permissions {
    publish: Ids,
    pub(crate) read: Ids,
    ask: Ids,
    /// Prefix of the names of its sessions.
    sessions: String,
    groups: Ids,
    /// Service whose replicas have this identity. They have no sessions, and `publish` concerns their outputs.
    run: Option<u32>,
    register: Ids,
    administer: bool,
    pub(crate) class: u16,
}

fn need(is_held: bool, permission: &'static str, what: &'static str, id: u32) -> Result<(), Refusal> {
    if is_held { Ok(()) } else { Err(Refusal::NotPermitted { permission, what, id }) }
}

fn has(ids: &Ids, id: u32) -> bool {
    ids.as_ref().is_none_or(|ids| ids.contains(&id))
}

/// Whether replicas send this typed record or request. Only administrators begin a switch or a repair, withdraw a version, name an image, accept a violation, or give up a store.
pub(crate) fn is_of_replicas(command: &Command<'_>) -> bool {
    use Record::{Converted, ExportPart, ExportWanted, Exported, Objection, Void};
    let record = Record::of(&Body::ClusterVersion(command.body), command.epoch, 0);
    matches!(
        record,
        Some(ExportWanted(_) | ExportPart(_) | Exported(_) | Converted(_) | Void(_) | Objection(_))
    ) || matches!(record, Some(Record::FenceLifted(report)) if report.skipped.0.is_empty())
        || matches!(record, Some(Record::InvariantsChecked(_) | Record::Fenced))
        || is_find_base(command)
}

/// Whether the instances of readers send this typed record. Only administrators give orders.
pub(crate) fn is_of_readers(command: &Command<'_>) -> bool {
    reporting_session(command).is_some()
}

/// Whether a command only gives a start to names that the log does not know.
fn is_announcement(command: &Command<'_>) -> bool {
    command.kind == FrameKind::ClusterVersion as u8
        && match Record::of(&Body::ClusterVersion(command.body), command.epoch, 0) {
            Some(Record::ServicesExpected(it)) => it.has_history == 0,
            Some(Record::ReaderOrder(it)) => it.kind == OrderKind::Expect,
            _ => false,
        }
}

/// Returns the kind of the sender, if the command is a declaration for the catalogue, or names a build.
pub(crate) fn declaring_part(command: &Command<'_>) -> Option<PartKind> {
    match Record::of(&Body::ClusterVersion(command.body), command.epoch, 0)? {
        _ if command.kind != FrameKind::ClusterVersion as u8 => None,
        Record::Declared(declared) => Some(declared.part),
        Record::Build(build) => Some(build.part),
        _ => None,
    }
}

fn reporting_session(command: &Command<'_>) -> Option<u32> {
    match Record::of(&Body::ClusterVersion(command.body), command.epoch, 0)? {
        Record::ReaderCursor(report) => Some(report.session),
        _ => None,
    }
}

impl Permissions {
    /// Checks a request, except for the schemas of its records, and for subscriptions.
    pub(crate) fn check(&self, ask: &Ask<'_>, ledger: &Ledger) -> Result<(), Refusal> {
        match ask {
            _ if self.administer => Ok(()),
            Ask::Batch(batch) if batch.kind == BatchKind::Outputs => self.check_run(batch.source),
            Ask::Batch(batch) => {
                need(batch.extra == 0 || has(&self.ask, batch.extra), "ask", "service", batch.extra)?;
                self.check_session(batch.source, ledger)
            }
            Ask::Open(open) => {
                let may_open = self.has_sessions() || (open.group != 0 && self.has_roles());
                need(may_open, "publish", "a session of class", self.class.into())?;
                need(open.group == 0 || has(&self.groups, open.group), "groups", "group", open.group)?;
                need(
                    open.name.starts_with(&self.sessions),
                    "sessions",
                    "a name without its prefix (by default `IDENTITY/`) in class",
                    self.class.into(),
                )
            }
            Ask::Close { session, .. } | Ask::KeepAlive { session, .. } => {
                self.check_session(*session, ledger)
            }
            Ask::Command(command) => self.check_command(command, ledger),
            Ask::Query(query) => need(has(&self.ask, query.service), "ask", "service", query.service),
            Ask::Serve(serve) => self.check_run(serve.service),
            Ask::Sample { service, .. } => self.check_run(*service),
            // The last five have an effect only after an offer.
            Ask::Subscribe { .. }
            | Ask::SubscribeFiltered(_)
            | Ask::Unsubscribe
            | Ask::Locate
            | Ask::ReadLocally
            | Ask::Rest(_)
            | Ask::Timer { .. }
            | Ask::QueryAnswer(_)
            | Ask::Halted { .. }
            | Ask::Steady { .. }
            | Ask::Report { .. } => Ok(()),
        }
    }

    /// Checks the schema of a message or output. Each service may write its notices, which have schema 0.
    #[inline]
    pub(crate) fn check_schema(&self, schema: u16) -> Result<(), Refusal> {
        let is_notice = schema == 0 && self.run.is_some();
        let may = self.administer || is_notice || has(&self.publish, schema.into());
        need(may, "publish", "schema", schema.into())
    }

    /// Whether an identity that reads only some services gets this frame. Progress shows a caller that no further answer follows.
    pub(crate) fn shows(&self, frame: &FrameFields) -> bool {
        matches!(frame.kind, FrameKind::Output | FrameKind::Progress) && has(&self.read, frame.source_id)
    }

    fn has_sessions(&self) -> bool {
        self.run.is_none()
            && [&self.publish, &self.ask].iter().any(|ids| ids.as_ref().is_none_or(|ids| !ids.is_empty()))
    }

    /// An instance of a reader needs a session for its role, even if it publishes nothing.
    fn has_roles(&self) -> bool {
        self.run.is_none() && self.groups.as_ref().is_none_or(|groups| !groups.is_empty())
    }

    /// Every reader knows the ids and epochs of all sessions, so they prove nothing. The core refuses an unknown session.
    fn check_session(&self, session: u32, ledger: &Ledger) -> Result<(), Refusal> {
        let is_own = ledger.session_name_and_class(session).is_none_or(|it| self.owns_session(it));
        need(is_own, "sessions", "session", session)
    }

    /// Whether the identity may use the session with this name and class.
    pub(crate) fn owns_session(&self, (name, class): (&str, u16)) -> bool {
        (self.has_sessions() || self.has_roles()) && class == self.class && name.starts_with(&self.sessions)
    }

    fn check_run(&self, service: u32) -> Result<(), Refusal> {
        need(self.run == Some(service), "run", "service", service)
    }

    fn check_group(&self, group: u32) -> Result<(), Refusal> {
        need(has(&self.groups, group), "groups", "group", group)
    }

    fn check_lookup(&self, lookup: &Lookup<'_>) -> Result<(), Refusal> {
        match lookup.topic.0 {
            "reader" => {
                let group = group_id(lookup.key.0);
                self.check_group(group)?;
                // A reader cannot tell whether a hidden frame is one of its messages.
                need(self.read.is_none(), "read", "the whole log, as the reader of group", group)
            }
            "catalogue" => need(self.read.is_none(), "read", "the catalogue from key", 0),
            "fence" => need(self.run.is_some(), "run", "the stores of class", self.class.into()),
            "replicas" => self.check_run(lookup.key.0.parse().map_err(|_| Refusal::UnknownTopic)?),
            "halt" => need(
                self.has_sessions() || self.has_roles(),
                "publish",
                "the halts, in class",
                self.class.into(),
            ),
            "inputs" => need(self.has_sessions(), "publish", "the inputs of class", self.class.into()),
            _ => Ok(()),
        }
    }

    fn check_command(&self, command: &Command<'_>, ledger: &Ledger) -> Result<(), Refusal> {
        use FrameKind::{
            DivergenceReport, OutputEnd, Progress, SchemaRegistration, ServiceRegistration, SnapshotMarker,
        };
        if let Some(asked) = lookup::of(command) {
            return self.check_lookup(&asked);
        }
        if let Some(trouble) = gateway_reports::of(command) {
            return self.check_group(group_id(trouble.group.0));
        }
        match declaring_part(command) {
            Some(PartKind::Service) => return self.check_run(command.source_id),
            Some(PartKind::Reader | PartKind::Gateway) => return self.check_group(command.source_id),
            None => {}
        }
        if command.kind == FrameKind::ClusterVersion as u8
            && let Some(session) = reporting_session(command)
        {
            return self.check_group(command.source_id).and(self.check_session(session, ledger));
        }
        // The first replica of a project announces its other programs. Its own hold on the log already reaches as far.
        if is_announcement(command) && self.run.is_some_and(|own| ledger.service(own).is_none()) {
            return Ok(());
        }
        match FrameKind::try_from(command.kind) {
            Ok(OutputEnd | Progress | DivergenceReport | ServiceRegistration | SnapshotMarker) => {
                self.check_run(command.source_id)
            }
            Ok(SchemaRegistration) => {
                let Body::Schema(schema) = Body::decode(SchemaRegistration, command.body)? else {
                    unreachable!("each kind has one body")
                };
                let id = schema.id;
                match schema.owner {
                    SchemaOwner::Service(service) => self.check_run(service).and(self.check_schema(id)),
                    SchemaOwner::Class(_) => {
                        need(has(&self.register, id.into()), "register", "schema", id.into())
                    }
                }
            }
            Ok(FrameKind::ClusterVersion) if is_of_replicas(command) || is_own_expectation(command) => {
                self.check_run(command.source_id)
            }
            _ => need(false, "administer", "frames of kind", command.kind.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use sequencer_wire::{
        ActiveImage, Encoded, FenceReport, NamedRequest, Position, Text, Void, VoidReason, Withdrawal,
    };

    use super::*;

    #[test]
    fn a_replica_may_answer_the_switches_of_its_own_service_but_not_administer_it() {
        let json = r#"{"publish": null, "read": null, "ask": [], "sessions": "", "groups": [], "run": 7,
            "register": [], "administer": false, "class": 1}"#;
        let replica: Permissions = serde_json::from_str(json).expect("the permissions are valid");
        let lacks = |source_id, Encoded { kind, body, .. }| {
            let (kind, cause) = (kind as u8, Position(0));
            let command = Command { kind, source_id, epoch: 0, sequence: 0, cause, replica: 1, body: &body };
            match replica.check(&Ask::Command(command), &Ledger::new()) {
                Err(Refusal::NotPermitted { permission, .. }) => Some(permission),
                other => other.map(|()| None).expect("no other refusal"),
            }
        };
        let void = Record::Void(Void { request: Position(8), reason: VoidReason::Failed, text: Text("") });
        let lifted = |skipped| {
            Record::FenceLifted(FenceReport { fence: Position(8), asked_ns: 1, skipped: Text(skipped) })
        };
        for allowed in [void.encode(), NamedRequest::FindBase.encode(), lifted("").encode()] {
            assert_eq!((lacks(7, allowed.clone()), lacks(8, allowed)), (None, Some("run")));
        }
        for record in [
            Record::Withdrawal(Withdrawal { version: 2, is_withdrawn: 0, image: Text("") }),
            Record::Image(ActiveImage { epoch: 1, image: Text("") }),
            Record::ViolationAccepted(sequencer_wire::ViolationAccepted { report: Position(8) }),
            Record::RepairWanted(sequencer_wire::RepairWanted {
                version: 1,
                position: Position(8),
                epoch: 1,
                compares: 0,
            }),
            lifted("s3://lost"),
        ] {
            assert_eq!(lacks(7, record.encode()), Some("administer"));
        }
        let may_sample = |service| replica.check(&Ask::Sample { service, data: "" }, &Ledger::new()).is_ok();
        assert_eq!((may_sample(7), may_sample(8)), (true, false));
    }
}
