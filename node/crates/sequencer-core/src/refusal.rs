//! Reasons for refusing a request. A refusal changes nothing, and carries the values that the caller needs to continue.

use std::fmt;

use sequencer_wire::{BodyError, ClusterVersion, FrameKind, NodeId, Position, SchemaOwner, Term};
use strum::IntoStaticStr;
use thiserror::Error;

use crate::ledger::Holder;

/// See the module's description.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error, IntoStaticStr, serde::Serialize)]
#[strum(serialize_all = "snake_case")]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the message of each variant explains its fields")]
pub enum Refusal {
    // The caller may retry, on this node or another one.
    #[error("this node is not the leader; known leader: {}", OrNone(*leader))]
    NotLeader { leader: Option<NodeId> },
    #[error("the leader has not committed the first frame of its term {term} yet; try again shortly")]
    NotReady { term: Term },
    #[error("leadership is being transferred to node {target}; try again there shortly")]
    HandingOver { target: NodeId },
    #[error(
        "the log has {uncommitted_bytes} uncommitted bytes, and the limit is {limit_bytes}; try again shortly"
    )]
    Backpressure { uncommitted_bytes: u64, limit_bytes: u64 },
    #[error(
        "the disk of the leader, or of too many members, has reached its reserve; until space is freed, only closing sessions, trims and membership changes are possible"
    )]
    LogFull,

    #[error(
        "this cluster has stood still, and waits until its stores confirm that no other one has replaced it; start its archiver, and see `sequencer status`"
    )]
    SiteFenced,
    #[error("the report about the stores is older than the fence, or than 10 s; read the stores again")]
    ReportOutdated,

    // Another cluster takes the requests.
    #[error("another cluster was restored from the log of this one, and replaces it; connect to that one")]
    Replaced,
    #[error("another cluster replaces this one, which admits no outputs")]
    Closed,
    #[error("this cluster is a drill, which can never be activated; restore a copy or a replacement instead")]
    Drill,

    // The request itself is invalid.
    #[error("a payload of {bytes} bytes exceeds the limit of {limit_bytes}; split the message")]
    TooLarge { bytes: usize, limit_bytes: usize },
    #[error(
        "this request cannot add frames of kind {kind}: only the cluster writes them, or they need the role `operator`"
    )]
    ReservedKind { kind: FrameKind },
    #[error("the request is malformed: {0}")]
    Malformed(#[serde(skip)] BodyError),
    #[error("{field} is {found}, but must be from {least} to {most}")]
    OutOfRange { field: &'static str, found: u64, least: u64, most: u64 },

    // Sessions.
    #[error(
        "session {session} does not exist, or no longer exists; open one, and do not send its old messages as new ones"
    )]
    UnknownSession { session: u32 },
    #[error(
        "session {session} is in epoch {current}, but the request has epoch {found}: another connection has opened the session"
    )]
    StaleEpoch { session: u32, found: u32, current: u32 },
    #[error("session {session} sent nothing during its timeout, so it is idle; open it again")]
    SessionExpired { session: u32 },
    #[error("session {session} sent sequence {found}, but {expected} is next; send that one first")]
    SequenceGap { session: u32, found: u64, expected: u64 },
    #[error(
        "session {found} no longer exists, and its name now belongs to session: {}; read the log to see which of its messages arrived",
        OrNone(*current)
    )]
    SessionLost { found: u32, current: Option<u32> },
    #[error("the name belongs to session {session} of class {class} and group {group}; use another name")]
    NameTaken { session: u32, class: u16, group: u32 },
    #[error(
        "the cluster has {limit} sessions, which is the maximum, and none of them is idle; close some, or raise the limit"
    )]
    TooManySessions { limit: usize },
    #[error("group {group} has {limit} live sessions, which is the maximum")]
    GroupFull { group: u32, limit: usize },
    #[error(
        "session {session} does not hold the role of group {group} in epoch {found}; current holder: {}, in epoch {current}",
        OrNone(*holder)
    )]
    NotActive { session: u32, group: u32, found: u32, current: u32, holder: Option<u32> },

    // Schemas and services.
    #[error("schema {schema} version {version} is not registered; newest registered version: {}", OrNone(*newest))]
    UnknownSchema { schema: u16, version: u16, newest: Option<u16> },
    #[error(
        "schema {schema} belongs to {}, and only its owner may send it; give this message a schema id of its own",
        describe_owner(*owner)
    )]
    NotOwner { schema: u16, owner: SchemaOwner },
    #[error(
        "service {service} emits schema {schema}, or registers it for clients; change or delete that service first"
    )]
    SchemaInUse { schema: u16, service: u32 },
    #[error(
        "service {service} has emitted schema {schema} for the inputs up to position {last}, so the input at {cause} could take effect twice"
    )]
    AlreadyAnswered { schema: u16, cause: Position, service: u32, last: Position },
    #[error("service {service} is not registered")]
    UnknownService { service: u32 },
    #[error("service {service} is registered under another name")]
    ServiceTaken { service: u32 },
    #[error("the cluster has {limit} services, which is the maximum")]
    TooManyServices { limit: usize },
    #[error("epoch {found} of service {service} has ended; epoch {current} is open")]
    EpochOver { service: u32, found: u32, current: u32 },
    #[error("epoch {found} of service {service} is not open yet, because epoch {current} has not ended")]
    EpochNotOpen { service: u32, found: u32, current: u32 },
    #[error("service {service} sent output {found} of epoch {epoch}, but {expected} is next")]
    OutputGap { service: u32, epoch: u32, found: u64, expected: u64 },
    #[error("the log has another output {k} in epoch {epoch} of service {service}; read it, and compare")]
    OutputDiffers { service: u32, epoch: u32, k: u64 },
    #[error(
        "the cause {cause} is outside of epoch {epoch} of service {service}, which answers causes from {from} {}",
        until.map_or_else(|| "on".into(), |until| format!("to {until}"))
    )]
    CauseOutside { service: u32, epoch: u32, cause: Position, from: Position, until: Option<Position> },
    #[error("the cause {cause} is before {last}, the cause of the previous output")]
    CauseBackward { cause: Position, last: Position },
    #[error("position {position} is not committed yet; the commit position is {committed}")]
    NotCommitted { position: Position, committed: Position },
    #[error("the output was computed from frames of term {term} up to {end}, which the log does not contain")]
    BasisReplaced { term: Term, end: Position },
    #[error("service {service} has no pending switch to epoch {epoch}, or the log already extends beyond it")]
    NoSwitch { service: u32, epoch: u32 },
    #[error(
        "service {service} is switching to epoch {epoch} at position {at}; wait for this switch, or cancel it"
    )]
    SwitchPending { service: u32, epoch: u32, at: Position },
    #[error(
        "service {service} is in epoch {newest} or will be, not in epoch {seen}: somebody has switched its version; check its versions, and decide again"
    )]
    EpochChanged { service: u32, seen: u32, newest: u32 },
    #[error("the log already extends beyond position {at}: it ends at {end}")]
    PositionPassed { at: Position, end: Position },
    #[error("service {service} has no version before the current one")]
    NothingToRollBack { service: u32 },
    #[error(
        "service {service} hands its state from version to version, and this request could discard that state; use `sequencer service promote` or `sequencer service rollback`"
    )]
    UncheckedSwitch { service: u32 },
    #[error(
        "the active version of service {service} has answered with the state that it continues, and the own state of a lower version would contradict that; use `sequencer service rollback`"
    )]
    HasAnswered { service: u32 },

    #[error("version {version} of service {service} is the active one; name another version")]
    VersionActive { service: u32, version: u64 },
    #[error(
        "the switch of service {service} at position {request} is already decided: it is {outcome}; `sequencer service history` shows it"
    )]
    SwitchDecided { service: u32, request: Position, outcome: &'static str },
    #[error(
        "service {service} has no open switch or request for an export at position {request}; read the log for a newer one"
    )]
    NoRequest { service: u32, request: Position },
    #[error(
        "replica {replica} of service {service} is sending the export for position {request}; try again only if it does not finish"
    )]
    ExportTaken { service: u32, request: Position, replica: u32 },
    #[error(
        "this leader has {expected} bytes of the export of service {service} for position {request}, not {found}; send the parts from there on"
    )]
    ExportGap { service: u32, request: Position, found: u64, expected: u64 },
    #[error("the state of service {service} does not fit the request at position {request}: {problem}")]
    WrongExport { service: u32, request: Position, problem: &'static str },
    #[error(
        "replica {replica} of service {service} runs a release before 0.3.0, which needs the whole log of its service; restart it with this release"
    )]
    ReplicaOutdated { service: u32, replica: u32 },
    #[error(
        "service {service} starts before its registration, so a replica of a release before 0.3.0 would compute another state; run it with this release"
    )]
    StartUnsupported { service: u32 },
    #[error(
        "service {service} runs by rules that this replica's release lacks, so it would compute other results; run it with this release"
    )]
    StrictUnsupported { service: u32 },
    #[error(
        "service {service} has already handled the input at position {position}, so a skip cannot take it back; `sequencer service status` shows where it has halted"
    )]
    SkipTooLate { service: u32, position: Position },
    #[error(
        "service {service} has a skip at position {at}; read the log up to there, and send the outputs again"
    )]
    SkipUnknown { service: u32, at: Position },
    #[error(
        "a service with history needs the log before position {floor}, which is trimmed; find that part in an object store first"
    )]
    HistoryTrimmed { floor: Position },

    // Readers, and lookups.
    #[error("the cluster knows no reader with this name (group {group}); `sequencer reader list` shows all")]
    UnknownReader { group: u32 },
    #[error("a reader with another name has the same group {group}; rename this one")]
    ReaderTaken { group: u32 },
    #[error(
        "the cluster has {limit} readers, which is the maximum; remove unused ones with `sequencer reader delete`"
    )]
    TooManyReaders { limit: usize },
    #[error(
        "this cluster is a restored copy, is fenced, or was replaced, so no reader is active; `sequencer status` has the next step"
    )]
    ReadersOff,
    #[error(
        "the newest order to rewind the reader is at position {rewind}, not {found}; look up its cursor, and continue there"
    )]
    ReaderRewound { found: Position, rewind: Position },
    #[error("an instance of the reader is active, in session {session}; stop all instances first")]
    ReaderActive { session: u32 },
    #[error(
        "the reader cannot return to position {position}: the log is trimmed up to {floor}, and the reader reads no store; name a later position"
    )]
    RewindTrimmed { position: Position, floor: Position },
    #[error("the leader does not know the topic of this lookup; upgrade the members")]
    UnknownTopic,

    // Retention and membership.
    #[error("{holder} needs the log from position {limit} on, so the log cannot be trimmed to {floor}")]
    TrimHeld { floor: Position, limit: Position, holder: Holder },
    #[error(
        "only a replica has the snapshot of service {service} at {position}, so the log is still needed; delete the service to release the log"
    )]
    SnapshotNotStored { service: u32, position: Position },
    #[error(
        "the store is reported to have the log from position {first} on, but it needs the log from {needed} on; store that part first"
    )]
    StoreGap { first: Position, needed: Position },
    #[error("since cluster version 4, a report about the archive must name its store; upgrade the archiver")]
    StoreUnnamed,
    #[error(
        "the log is held by {limit} stores, which is the maximum; release those that are no longer used with `sequencer backup release-hold`"
    )]
    TooManyStores { limit: usize },
    #[error("the log has {limit} pins, which is the maximum")]
    TooManyPins { limit: usize },
    #[error("the membership change at {at} is not committed yet; try again shortly")]
    ChangePending { at: Position },
    #[error("id {id} was used before; the next free id is {next}")]
    IdUsed { id: NodeId, next: NodeId },
    #[error("node {id} is not a {wanted} of this cluster")]
    NotAMember { id: NodeId, wanted: &'static str },
    #[error("node {id} is the leader; transfer leadership before removing it")]
    LeaderStays { id: NodeId },
    #[error(
        "node {id} lags {lag_bytes} bytes behind, and the limit is {limit_bytes}; try again once it has caught up"
    )]
    NotCaughtUp { id: NodeId, lag_bytes: u64, limit_bytes: u64 },
    #[error(
        "after this change, only {alive} of {voters} voters would be running, which is no majority; restart node {silent}, or remove or replace it first"
    )]
    NoMajority { voters: usize, alive: usize, silent: NodeId },
    #[error("the cluster has {limit} {what}, which is the maximum")]
    TooManyMembers { what: &'static str, limit: usize },

    // Finalization.
    #[error("node {id} does not answer, so its release is unknown; restart it, or remove it first")]
    MemberSilent { id: NodeId },
    #[error("node {id} supports cluster version {supported}, but not {version}; upgrade it first")]
    MemberOutdated { id: NodeId, supported: ClusterVersion, version: ClusterVersion },
    #[error(
        "the log is archived, but no archiver that supports cluster version {version} has reported to this leader; start the archiver with the new release and try again, or run `sequencer backup release-hold` if the log is no longer archived"
    )]
    ArchiverOutdated { version: ClusterVersion },
    #[error(
        "this request needs cluster version {needs}, but the cluster has version {current}; upgrade all members, and run `sequencer finalize`"
    )]
    NotFinalized { needs: u32, current: ClusterVersion },

    // Permissions.
    #[error(
        "this identity lacks the permission `{permission}` for {what} {id}; ask the administrator of the cluster"
    )]
    NotPermitted { permission: &'static str, what: &'static str, id: u32 },
}

/// Displays a value, or the word "none".
#[derive(Debug, Clone, Copy)]
pub struct OrNone<T>(pub Option<T>);

impl<T: fmt::Display> fmt::Display for OrNone<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(value) => value.fmt(formatter),
            None => formatter.write_str("none"),
        }
    }
}

fn describe_owner(owner: SchemaOwner) -> String {
    match owner {
        SchemaOwner::Service(service) => format!("the outputs of service {service}"),
        SchemaOwner::Class(class) => format!("clients of class {class}"),
    }
}

impl Refusal {
    /// Name of the refusal in metrics and documents.
    pub fn kind(&self) -> &'static str {
        self.into()
    }

    /// Whether the same request may succeed later without a change, on this node or another one.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::NotLeader { .. }
                | Self::NotReady { .. }
                | Self::HandingOver { .. }
                | Self::Backpressure { .. }
                | Self::LogFull
                | Self::SiteFenced
                | Self::ReportOutdated
                | Self::Closed
                | Self::TooManySessions { .. }
                | Self::NotActive { .. }
                | Self::EpochNotOpen { .. }
                | Self::NotCommitted { .. }
                | Self::BasisReplaced { .. }
                | Self::SkipUnknown { .. }
                | Self::OutputDiffers { .. }
                | Self::SwitchPending { .. }
                | Self::TrimHeld { .. }
                | Self::ChangePending { .. }
                | Self::NotCaughtUp { .. }
                | Self::NoMajority { .. }
                | Self::MemberSilent { .. }
                | Self::ArchiverOutdated { .. }
                | Self::ExportTaken { .. }
                | Self::ReplicaOutdated { .. }
                | Self::ReadersOff
                | Self::ReaderActive { .. }
        )
    }
}

impl From<BodyError> for Refusal {
    fn from(error: BodyError) -> Self {
        Self::Malformed(error)
    }
}
