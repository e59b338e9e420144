//! Requests of the surrounding process to the hot loop: status and commands.

use std::sync::mpsc::SyncSender;

use sequencer_core::{
    Answer, Checkpoint, MemberChange, Message, Now, Open, Outcome, Refusal, Request, Role, TransferError,
};
use sequencer_sockets::Listener;
use sequencer_storage::Disk;
use sequencer_wire::{
    ClusterVersion, LogEnd, MemberRole, NodeId, Position, Record, Retention, SessionOpen, StoreName,
    TEXT_BYTES_MAX, Term, Text,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::ReplicaError;
use crate::node::config::{parse_uuid, show_uuid};
use crate::node::connections::Stage;
use crate::node::error::NodeError;
use crate::node::hot_loop::Hot;
use crate::node::pending_replies::{Asker, encode_reply};
use crate::node::{reader_view, retention, service_view};
use crate::replica::Replica;

/// One request to the hot loop.
pub(crate) enum Control {
    /// Return the status, as JSON.
    Status(SyncSender<Vec<u8>>),
    /// Execute a command; the reply is JSON.
    Command(Box<Command>, SyncSender<Vec<u8>>),
    /// Apply new rules of access and certificates.
    Secure(Box<crate::node::access::Access>),
    /// Stop the node.
    Stop { hand_over: bool },
}

/// A command, with the lease that authorizes it.
#[derive(Debug, Deserialize)]
pub(crate) struct Command {
    #[serde(flatten)]
    what: Do,
    /// Lease under which the command is given.
    #[serde(default)]
    lease: Option<Lease>,
}

/// A lease is a session in the log. The session's epoch is the epoch of the lease, and its next sequence is the id of the operation.
#[derive(Debug, Clone, Copy, Deserialize)]
struct Lease {
    session: u32,
    epoch: u32,
    operation: u64,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
enum Do {
    Transfer { to: Option<u32> },
    MemberAdd { id: u32, data: String },
    MemberPromote { id: u32 },
    MemberRemove { id: u32 },
    Trim { floor: u64 },
    StoreRelease { store: Option<String> },
    Close {},
    Finalize { version: Option<u8> },
    Checkpoint {},
    ServiceDelete { id: u32 },
    ServiceRecord { id: u32, body: String, catalogue_at: Option<u64> },
    ServiceSkip { id: u32, position: u64, timer: Option<u64> },
    ServiceView { id: u32 },
    TakeSamples {},
    GiveUpClaim { term: u64, position: u64 },
    LeaseTake { name: String, timeout_ms: u64 },
}

impl Command {
    pub(crate) fn parse(json: &[u8]) -> Result<Self, NodeError> {
        serde_json::from_slice(json).map_err(|error| NodeError::Command(error.to_string()))
    }
}

/// Executes a command. If the command changes the log, the reply follows when the change is committed.
pub(crate) fn carry_out<D: Disk, N: Listener>(
    command: &Command,
    reply: SyncSender<Vec<u8>>,
    hot: &mut Hot<N, D>,
    now: Now,
) -> Result<(), ReplicaError> {
    let Hot { replica, answers, links, shares, queries, samples, config, disk, .. } = hot;
    // The caller may have stopped waiting for the reply; the command takes effect anyway.
    let tell = |json: Vec<u8>| {
        let _gone = reply.try_send(json);
    };
    if let Some(lease) = command.lease {
        match replica.core().check_message(&lease.message()) {
            Ok(None) => {}
            Ok(Some(outcome)) => {
                // The command was executed before, and only the reply was lost.
                let after = replica.status().end.position;
                let answer = Answer { result: Ok(outcome), after, round: 0, term: replica.status().term };
                answers.answer(Asker::Local(reply), answer, None);
                return Ok(());
            }
            Err(refusal) => {
                tell(encode_reply(&Err(refusal), None));
                return Ok(());
            }
        }
    }
    if matches!(command.what, Do::ServiceRecord { .. }) {
        replica.note_builds(queries.builds().collect());
    }
    let answer = match &command.what {
        Do::Transfer { to } => {
            let target = to.map(NodeId).or_else(|| heir(replica));
            let outcome = match target {
                Some(target) => replica.transfer_leadership(target, now, links)?,
                None => Err(TransferError::NotLeader { leader: replica.status().leader }),
            };
            tell(transfer_reply(&outcome, target));
            return Ok(());
        }
        Do::GiveUpClaim { term, position } => {
            let end = LogEnd { term: Term(*term), position: Position(*position) };
            let outcome = replica.give_up_claim(end, now, links)?;
            tell(match outcome {
                Ok(()) => json!({"outcome": "given_up"}).to_string().into_bytes(),
                Err(error) => refused("claim_mismatch", &error.to_string()),
            });
            return Ok(());
        }
        Do::MemberAdd { id, data } => match parse_uuid(data) {
            Some(data) => {
                replica.request(&Request::Member(MemberChange::AddLearner { id: NodeId(*id), data }), now)
            }
            None => {
                tell(refused("malformed", &format!("{data:?} is not a UUID of 32 hexadecimal digits")));
                return Ok(());
            }
        },
        Do::MemberPromote { id } => {
            replica.request(&Request::Member(MemberChange::Promote { id: NodeId(*id) }), now)
        }
        Do::MemberRemove { id } => {
            replica.request(&Request::Member(MemberChange::Remove { id: NodeId(*id) }), now)
        }
        Do::ServiceDelete { id } => replica.request(&Request::DeleteService { id: *id }, now),
        // Invariant: of two switches that were checked against the same catalogue, only the first enters the log.
        Do::ServiceRecord { catalogue_at: Some(checked), .. }
            if replica.core().admits() && replica.core().ledger().catalogue_position().0 != *checked =>
        {
            tell(refused("catalogue_changed", "another program has changed since this switch was judged"));
            return Ok(());
        }
        Do::ServiceRecord { id, body, .. } => match parse_hex(body) {
            Some(envelope) => {
                replica.request(&Request::Record { service: *id, replica: 0, envelope: &envelope }, now)
            }
            None => {
                tell(refused("malformed", "the body of the record is not hexadecimal"));
                return Ok(());
            }
        },
        Do::ServiceSkip { id, position, timer } => {
            let (position, timer) = (Position(*position), timer.unwrap_or(0));
            replica.request(&Request::Skip { service: *id, position, timer }, now)
        }
        Do::ServiceView { id } => {
            let view = service_view::view(replica.core(), *id, shares, queries, now);
            let view = view.ok_or(Refusal::UnknownService { service: *id });
            match (service_view::confirm(replica), view) {
                (Ok(answer), view) => answers.answer_read(Asker::Local(reply), answer, view),
                (Err(Refusal::NotLeader { .. }), Ok(view)) => tell(view.to_string().into_bytes()),
                (Err(refusal), _) => tell(encode_reply(&Err(refusal), None)),
            }
            return Ok(());
        }
        Do::TakeSamples {} => {
            tell(samples.take(replica.core(), &config.limits, disk.0, now).to_string().into_bytes());
            return Ok(());
        }
        Do::Finalize { version } => {
            replica.request(&Request::Finalize(version.map_or(ClusterVersion::NEWEST, ClusterVersion)), now)
        }
        Do::Checkpoint {} => replica.request(&Request::Checkpoint, now),
        Do::Trim { floor } => replica.request(&Request::Trim { floor: Position(*floor) }, now),
        Do::Close {} => replica.request(&Request::Retain(sequencer_wire::PinId::Replaced.pin()), now),
        Do::StoreRelease { store: None } => replica.request(&Request::Retain(Retention::ARCHIVE_ENDED), now),
        Do::StoreRelease { store: Some(store) } if store.len() > TEXT_BYTES_MAX => {
            tell(refused("malformed", "the name of the store is too long"));
            return Ok(());
        }
        Do::StoreRelease { store: Some(store) } => {
            let envelope = Record::StoreReleased(StoreName { store: Text(store) }).encode().body;
            replica.request(&Request::Record { service: 0, replica: 0, envelope: &envelope }, now)
        }
        Do::LeaseTake { name, timeout_ms } => {
            let open = Open {
                name,
                class: SessionOpen::LEASE_CLASS,
                group: 0,
                timeout_ns: timeout_ms.saturating_mul(1_000_000),
                resume: None,
                epoch: 0,
            };
            replica.request(&Request::Open(open), now)
        }
    };
    // These routine commands are idempotent. They use up no operation, so subscribers see no message of the lease.
    let is_numbered = !matches!(command.what, Do::Finalize { .. } | Do::Checkpoint {});
    if let (Some(lease), Ok(Outcome::Admitted { .. } | Outcome::AlreadyAdmitted { .. })) =
        (command.lease.filter(|_| is_numbered), &answer.result)
    {
        // Append the lease's message after the operation. If only the operation is committed, the caller retries it and finds it done. In the other order the
        // operation could be lost.
        let noted = replica.request(&Request::Message(lease.message()), now);
        answers.answer(Asker::Local(reply), Answer { after: noted.after.max(answer.after), ..answer }, None);
        return Ok(());
    }
    answers.answer(Asker::Local(reply), answer, None);
    Ok(())
}

impl Lease {
    fn message(&self) -> Message<'static> {
        Message {
            session: self.session,
            epoch: self.epoch,
            sequence: self.operation,
            cause: Position(0),
            schema_id: 0,
            schema_version: 0,
            payload: b"",
        }
    }
}

fn parse_hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok()).collect()
}

/// Most advanced voter except this node.
pub(crate) fn heir<D: Disk>(replica: &Replica<D>) -> Option<NodeId> {
    let core = replica.core();
    let others = core.members();
    let voters = others
        .as_slice()
        .iter()
        .filter(|member| member.role == MemberRole::Voter && member.id != core.config().id);
    voters.map(|member| member.id).max_by_key(|id| core.acknowledged(*id))
}

fn transfer_reply(outcome: &Result<(), TransferError>, target: Option<NodeId>) -> Vec<u8> {
    match outcome {
        Ok(()) => json!({"outcome": "transfer_begun", "to": target}).to_string().into_bytes(),
        Err(TransferError::NotLeader { leader }) => {
            encode_reply(&Err(Refusal::NotLeader { leader: *leader }), None)
        }
        Err(error @ TransferError::NotAVoter { .. }) => refused("not_a_member", &error.to_string()),
        Err(error @ TransferError::UnderWay { .. }) => refused("handing_over", &error.to_string()),
    }
}

fn refused(kind: &str, message: &str) -> Vec<u8> {
    json!({"refusal": kind, "message": message, "is_retryable": false, "facts": {}}).to_string().into_bytes()
}

/// Status of the node, as JSON; `docs/reference/admin-openapi.json` describes it.
pub(crate) fn status<D: Disk, N: Listener>(hot: &Hot<N, D>, now: Now) -> Vec<u8> {
    let Hot { config, replica, peers, links, shares, disk, waits, .. } = hot;
    let uptime_ns = now.monotonic_ns - hot.started_ns;
    let core = replica.core();
    let status = core.status();
    let role = match status.role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::PreCandidate => "pre_candidate",
        Role::Candidate => "candidate",
        Role::Halted => "halted",
    };
    let members: Vec<Value> = core
        .members()
        .as_slice()
        .iter()
        .map(|member| {
            let is_self = member.id.0 == config.node;
            json!({
                "id": member.id,
                "role": if member.role == MemberRole::Voter { "voter" } else { "learner" },
                "data": show_uuid(member.data),
                "address": Some(peers.address_of(member.id)).filter(|address| !address.is_empty()),
                "matched": if is_self { Some(status.durable.position) } else { core.acknowledged(member.id) },
                "is_connected": is_self || links.is_connected(member.id),
                "is_alive": core.has_answered(member.id),
                "is_disk_low": core.is_low_on_space(member.id),
                "supported_version": core.version_of(member.id),
            })
        })
        .collect();
    let service = |(id, state)| service_view::status(core, id, state, shares, &hot.queries, now);
    let services: Vec<Value> = core.ledger().services().map(service).collect();
    let unattributed = shares.others();
    let syncs = replica.sync_times();
    let is_client =
        |link: &&crate::node::connections::Link<N::Stream>| matches!(link.stage, Stage::Client(_));
    let subscribers = links
        .iter()
        .filter(|(_, link)| matches!(&link.stage, Stage::Client(client) if client.subscription.is_some() || client.reads_locally))
        .count();
    let is_caught_up = match status.role {
        Role::Leader => core.admits(),
        // The second sign of a lag depends on clocks, which must not make a majority unready.
        Role::Follower if hot.egress.lag.is_behind && !core.is_voter() => false,
        // A follower may know of a commit before the frames have arrived.
        Role::Follower => {
            status.leader.is_some() && status.claim.is_none() && status.durable.position >= status.commit
        }
        _ => false,
    };
    let checkpoint = core.checkpoint().map(|Checkpoint { end, digest }| {
        json!({"term": end.term, "position": end.position, "digest": format!("{digest:016x}")})
    });
    json!({
        "cluster": show_uuid(config.cluster.0),
        "node": config.node,
        "data": show_uuid(config.data.0),
        "role": role,
        "term": status.term,
        "leader": status.leader,
        "leader_address": status.leader.map(|id| peers.address_of(id)).filter(|address| !address.is_empty()),
        "admits": core.admits(),
        "positions": {
            "start": status.log_start,
            "snapshot": status.snapshot,
            "commit": status.commit,
            "durable": status.durable.position,
            "end": status.end.position,
        },
        "durability": config.durability,
        "idle": config.idle,
        "insecure": config.insecure,
        "is_voter": status.is_voter,
        "is_caught_up": is_caught_up,
        "is_behind": hot.egress.lag.is_behind,
        "claim": status.claim.map(|claim| json!({
            "term": claim.end.term, "position": claim.end.position, "damaged": claim.damaged,
        })),
        "members": members,
        "handing_over_to": status.handing_over_to,
        "takeover_ns": status.takeover_ns,
        "cluster_version": core.ledger().version(),
        "supported_version": ClusterVersion::NEWEST,
        "checkpoint": checkpoint,
        "clock": {"held_back_ns": status.clock_held_back_ns, "ahead_ns": status.clock_ahead_ns},
        "disk": {
            "free_bytes": disk.0,
            "is_low": disk.1,
            "is_full": replica.is_full(),
            "syncs": {
                "count": syncs.count,
                "total_s": syncs.total.as_secs_f64(),
                "longest_s": syncs.longest.as_secs_f64(),
            },
            "is_filling": retention::is_disk_filling(&config.limits, core, disk.0),
        },
        "retention": retention::status(&config.limits, core, disk.0),
        "unverified": replica.unverified().map(|part| json!({"start": part.start, "end": part.end})),
        "sessions": core.ledger().session_count(),
        "connections": links.iter().map(|(_, link)| link).filter(is_client).count(),
        "subscribers": subscribers,
        "services": services,
        "readers": reader_view::status(core),
        "gateways": hot.gateways.groups(core, now),
        "troubled_gateways": hot.gateways.status(now),
        "expected": super::starts::expected(core.ledger()),
        "unattributed_outputs": unattributed.admitted + unattributed.repeated + unattributed.voted,
        "tls": hot.tls_status(),
        "waits": waits.to_json(),
        "uptime_s": uptime_ns as f64 / 1e9,
    })
    .to_string()
    .into_bytes()
}
