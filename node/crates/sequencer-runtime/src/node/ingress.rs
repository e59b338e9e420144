//! Requests of clients, converted to requests to the core.
//!
//! Batches are admitted record by record, straight from the received bytes. When the log has no room, or the leader is not ready yet, the connection is
//! *held*: the node stops reading from it, and continues the batch at the same record when there is room. The backpressure reaches the sender through the
//! connection itself, and no record has to be sent twice. A client that does not read its replies is held in the same way.
//!
//! Invariant: the memory of a connection is bounded: one message of the largest size and one read in its input, `OUTPUT_BYTES_MAX` and the replies to one
//! message in its output.

use sequencer_core::{
    Answer, Message, Now, Open, Outcome, Output, OutputEnd, Progress, Refusal, ReplicaBuild, Request,
};
use sequencer_protocol::{
    Ask, Batch, BatchKind, Command, LinkError, Role, decode_ask, decode_ask_again, encode_tell, peek_message,
};
use sequencer_sockets::Stream;
use sequencer_storage::Disk;
use sequencer_wire::{Body, ExportPurpose, FrameKind, NamedRequest, Position, Record, Retention, Term};
use serde_json::json;

use crate::node::audit::Audit;
use crate::node::config::Limits;
use crate::node::connections::{ClientLink, Link, Stage};
use crate::node::egress::{self, Egress};
use crate::node::gateway_reports::{self, GatewayReports};
use crate::node::pending_replies::{Answers, Asker};
use crate::node::permissions::{declaring_part, is_of_readers, is_of_replicas};
use crate::node::queries::{Place, Queries};
use crate::node::replica_outputs::{Shares, Tally};
use crate::node::resting::Rest;
use crate::node::samples::Samples;
use crate::node::starts::check_start;
use crate::node::{lookup, service_view};
use crate::replica::Replica;

/// Limit of a client's unread and pending replies, in bytes. Above it the node reads nothing more from the client.
pub(crate) const OUTPUT_BYTES_MAX: usize = 4 << 20;

/// Progress in a connection's input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intake {
    /// All complete messages were processed.
    Done,
    /// A message waits for room in the log, or for the client to read its replies.
    Held,
}

/// Parts of the node that handle a client's requests.
pub(crate) struct LeaderRequests<'a, D: Disk> {
    pub(crate) replica: &'a mut Replica<D>,
    pub(crate) answers: &'a mut Answers,
    pub(crate) shares: &'a mut Shares,
    pub(crate) queries: &'a mut Queries,
    pub(crate) samples: &'a mut Samples,
    pub(crate) gateways: &'a mut GatewayReports,
    pub(crate) egress: &'a mut Egress,
    pub(crate) audit: &'a Audit,
    pub(crate) limits: &'a Limits,
    pub(crate) free_bytes: u64,
    pub(crate) now: Now,
}

/// Processes the complete messages of a client.
///
/// # Errors
/// [`LinkError`]: the caller must close the connection.
pub(crate) fn take_in<D: Disk>(
    index: usize,
    link: &mut Link<impl Stream>,
    mut desk: LeaderRequests<'_, D>,
) -> Result<Intake, LinkError> {
    let generation = link.generation;
    let Stage::Client(mut client) = std::mem::replace(&mut link.stage, Stage::Peer) else {
        unreachable!("only clients send requests");
    };
    let mut outcome = Ok(Intake::Done);
    let mut input = std::mem::replace(&mut link.input, sequencer_protocol::InputBuffer::new(0));
    let held_before = desk.answers.held_bytes();
    // If the connection was held only because of unread replies, its next message has not been verified yet.
    let mut is_verified = link.is_held && !std::mem::take(&mut link.is_full);
    loop {
        if !link.has_room(desk.answers.held_bytes() - held_before) {
            link.is_full = true;
            outcome = Ok(Intake::Held);
            break;
        }
        let message = match peek_message(input.bytes()) {
            Ok(Some(message)) => message,
            Ok(None) => break,
            Err(error) => {
                outcome = Err(error);
                break;
            }
        };
        let decode = if is_verified { decode_ask_again } else { decode_ask };
        let (head, ask) = match decode(message) {
            Ok(decoded) => decoded,
            Err(error) => {
                outcome = Err(error);
                break;
            }
        };
        let asker = Asker::Link { index, generation, tag: head.tag };
        let permitted =
            client.permissions.as_ref().map_or(Ok(()), |may| may.check(&ask, desk.replica.core().ledger()));
        let permitted =
            permitted.and_then(|()| check_start(&ask, client.supported, desk.replica.core().ledger()));
        match ask {
            _ if is_moot(&ask, head.tag, &client) => {}
            Ask::Batch(batch) => match take_batch(&batch, permitted, asker, &mut client, &mut desk) {
                Ok(Intake::Done) => {}
                Ok(Intake::Held) => {
                    outcome = Ok(Intake::Held);
                    break;
                }
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            },
            Ask::Subscribe { from } => {
                egress::subscribe(from, head.tag, link, &mut client, desk.replica.core())
            }
            Ask::SubscribeFiltered(request) => {
                desk.egress.subscribe_filtered(
                    request,
                    (index, head.tag),
                    link,
                    &mut client,
                    desk.replica.core(),
                );
            }
            Ask::Unsubscribe => egress::unsubscribe(&mut client),
            Ask::ReadLocally => (client.subscription, client.reads_locally) = (None, true),
            Ask::Rest(interest) => client.rest = interest.map(|it| Rest::new(head.tag, &it)),
            Ask::Timer { applied, due_ns } => {
                if let Some(service) =
                    desk.queries.working_service(Place { index, generation }, desk.replica.core())
                {
                    desk.replica.note_timer(service, applied, due_ns);
                }
            }
            Ask::Locate => encode_tell(
                link.tail(),
                head.tag,
                &desk.egress.locate(desk.replica.core(), client.filter().is_some()),
            ),
            Ask::Query(query) if permitted.is_ok() => {
                let place = Place { index, generation };
                if let Err(refusal) = desk.replica.check_current(desk.now) {
                    desk.answers.answer(asker, refused_at_once(refusal), None);
                } else if let Err(refusal) =
                    desk.queries.ask(&query, place, head.tag, desk.replica, desk.answers, desk.now)
                {
                    refusal.encode(link.tail(), head.tag);
                }
            }
            Ask::Halted { at, reason } => {
                desk.queries.note_halt(Place { index, generation }, at, reason, desk.replica.core());
            }
            Ask::Serve(serve) if permitted.is_ok() => {
                desk.queries.serve(Place { index, generation }, serve, link.peer_host(), client.supported);
            }
            Ask::Report { is_standby, data } => {
                desk.queries.note_report(Place { index, generation }, data, is_standby, desk.now);
            }
            Ask::Sample { service, data } if permitted.is_ok() => {
                desk.samples.note(service, index, data, desk.replica.core(), desk.now);
            }
            // Uncommitted frames pass no filter, so an identity that reads only a part of the log never runs ahead.
            Ask::Steady { .. } if client.filter().is_some() => {}
            Ask::Steady { schemas } => {
                let schemas = schemas.iter().map(|id| u16::from_le_bytes(*id));
                desk.queries.note_steady(Place { index, generation }, schemas, desk.now);
            }
            Ask::Command(command)
                if permitted.is_ok() && (is_find_base(&command) || lookup::of(&command).is_some()) =>
            {
                let (core, service) = (desk.replica.core(), command.source_id);
                let found = match lookup::of(&command) {
                    Some(asked) => lookup::answer(&desk, &asked, client.filter().is_none()),
                    None => {
                        service_view::whereabouts(core, service).ok_or(Refusal::UnknownService { service })
                    }
                };
                match service_view::confirm(desk.replica) {
                    Ok(answer) => desk.answers.answer_read(asker, answer, found),
                    Err(refusal) => desk.answers.answer(asker, refused_at_once(refusal), None),
                }
            }
            Ask::Command(command) if permitted.is_ok() && gateway_reports::of(&command).is_some() => {
                if let Some(trouble) = gateway_reports::of(&command) {
                    desk.gateways.note(&trouble, desk.replica.core(), desk.now);
                }
                match service_view::confirm(desk.replica) {
                    Ok(answer) => desk.answers.answer_read(asker, answer, Ok(json!({"outcome": "found"}))),
                    Err(refusal) => desk.answers.answer(asker, refused_at_once(refusal), None),
                }
            }
            Ask::QueryAnswer(answer) => {
                if let Err(error) = desk.queries.answer(Place { index, generation }, &answer) {
                    outcome = Err(error);
                    break;
                }
            }
            other => {
                let is_end = matches!(&other, Ask::Command(it) if it.kind == FrameKind::OutputEnd as u8);
                let request = permitted.and_then(|()| as_request(&other, &client));
                let answer = match request.and_then(|request| check_releases(request, &client, &mut desk)) {
                    Ok(request) => desk.replica.request(&request, desk.now),
                    Err(refusal) => refused_at_once(refusal),
                };
                if let Ask::Command(command) = &other {
                    desk.audit.note(&client.identity, command, &answer.result);
                }
                if is_hold(&answer.result) {
                    outcome = Ok(Intake::Held);
                    break;
                }
                if is_end && answer.result.is_err() {
                    client.refused_outputs = Some(head.tag);
                }
                desk.answers.answer(asker, answer, None);
            }
        }
        let bytes = message.len();
        input.consume(bytes);
        is_verified = false;
    }
    link.owed_bytes += desk.answers.held_bytes() - held_before;
    link.is_held = outcome == Ok(Intake::Held);
    link.input = input;
    link.stage = Stage::Client(client);
    outcome
}

/// Whether the request belongs to a transmission of outputs in which an earlier one was refused. A refusal because of the gap might overtake the first
/// refusal, which may have to be confirmed by a majority.
fn is_moot(ask: &Ask<'_>, tag: u32, client: &ClientLink) -> bool {
    let is_of_outputs = match ask {
        Ask::Batch(batch) => batch.kind == BatchKind::Outputs,
        Ask::Command(command) => command.kind == FrameKind::OutputEnd as u8,
        _ => false,
    };
    is_of_outputs && client.refused_outputs == Some(tag)
}

/// Whether a command is the named request `find_base`.
pub(crate) fn is_find_base(command: &Command<'_>) -> bool {
    let kind = FrameKind::ClusterVersion;
    command.kind == kind as u8 && NamedRequest::decode(kind, 0, command.body) == Some(NamedRequest::FindBase)
}

/// Applies the rules that depend on the releases of clients, which the core does not know.
fn check_releases<'a, D: Disk>(
    request: Request<'a>,
    client: &ClientLink,
    desk: &mut LeaderRequests<'_, D>,
) -> Result<Request<'a>, Refusal> {
    let mut note_builds = |sender: Option<u32>| {
        let sender =
            sender.map(|service| ReplicaBuild { service, version: None, supported: client.supported });
        desk.replica.note_builds(desk.queries.builds().chain(sender).collect());
    };
    match request {
        Request::Encoded { kind: FrameKind::ServiceRegistration, source_id, .. } => {
            note_builds(Some(source_id))
        }
        Request::Encoded { kind: FrameKind::Promote | FrameKind::Rollback, .. } => note_builds(None),
        Request::Encoded { kind: kind @ FrameKind::Retention, body, .. } => {
            if let Ok(Body::Retention(report @ Retention::Archived { .. })) = Body::decode(kind, body)
                && report != Retention::ARCHIVE_ENDED
            {
                desk.replica.note_archiver(client.supported);
            }
        }
        Request::Record { service, envelope, .. } => {
            match Record::of(&Body::ClusterVersion(envelope), 0, 0) {
                Some(Record::StoreAdded(_) | Record::Stored(_)) => {
                    desk.replica.note_archiver(client.supported)
                }
                Some(Record::Switch(_)) => note_builds(None),
                Some(Record::Converted(_)) => note_builds(Some(service)),
                // Such a replica cannot start from a base, so the log that it needs must stay.
                Some(Record::ExportWanted(wanted)) if wanted.purpose == ExportPurpose::Base => {
                    if let Some(replica) = desk.queries.outdated_replica(service) {
                        return Err(Refusal::ReplicaOutdated { service, replica });
                    }
                }
                _ => {}
            }
        }
        _ => {}
    }
    Ok(request)
}

/// A refusal that does not depend on the log.
fn refused_at_once(refusal: Refusal) -> Answer {
    Answer { result: Err(refusal), after: Position(0), round: 0, term: Term(0) }
}

/// Whether the request can be admitted later without being sent again.
fn is_hold(result: &Result<Outcome, Refusal>) -> bool {
    matches!(result, Err(Refusal::Backpressure { .. } | Refusal::NotReady { .. }))
}

fn take_batch<D: Disk>(
    batch: &Batch<'_>,
    permitted: Result<(), Refusal>,
    asker: Asker,
    client: &mut ClientLink,
    desk: &mut LeaderRequests<'_, D>,
) -> Result<Intake, LinkError> {
    let LeaderRequests { replica, answers, shares, now, .. } = desk;
    let skip = client.taken;
    let mut sequence = batch.first + u64::from(skip);
    let first = sequence;
    let mut last = None;
    let mut intake = Intake::Done;
    let mut refused = None;
    let mut wrong = None;
    let mut tally = Tally::default();
    for record in batch.records().skip(skip as usize) {
        let record = match record {
            Ok(record) => record,
            Err(error) => {
                wrong = Some(error);
                break;
            }
        };
        let request = match batch.kind {
            BatchKind::Publish => {
                let message = Message {
                    session: batch.source,
                    epoch: batch.epoch,
                    sequence,
                    cause: record.cause,
                    schema_id: record.schema_id,
                    schema_version: record.schema_version,
                    payload: record.payload,
                };
                if batch.extra == 0 {
                    Request::Message(message)
                } else {
                    Request::Query { service: batch.extra, message }
                }
            }
            BatchKind::Outputs => {
                let output = Output {
                    service: batch.source,
                    epoch: batch.epoch,
                    k: sequence,
                    cause: record.cause,
                    schema_id: record.schema_id,
                    schema_version: record.schema_version,
                    payload: record.payload,
                    replica: batch.extra,
                };
                batch.basis.map_or(Request::Output(output), |basis| Request::OutputAhead { output, basis })
            }
        };
        let permitted = match (&client.permissions, &request) {
            (None, _) | (_, Request::Query { .. }) => permitted,
            (Some(may), _) => permitted.and_then(|()| may.check_schema(record.schema_id)),
        };
        let answer = permitted.map_or_else(refused_at_once, |()| replica.request(&request, *now));
        let place = match &answer.result {
            Ok(Outcome::Admitted { at, .. }) => {
                tally.admitted += 1;
                *at
            }
            Ok(Outcome::Repeat { first }) => *first,
            Ok(Outcome::Voted { .. }) => {
                tally.voted += 1;
                Position(0)
            }
            Ok(_) => {
                tally.repeated += 1;
                Position(0)
            }
            result if is_hold(result) => {
                intake = Intake::Held;
                break;
            }
            Err(_) => {
                tally.refused = 1;
                refused = Some(answer);
                break;
            }
        };
        // Outputs get no reply: replicas read the result in the log.
        if batch.kind == BatchKind::Publish {
            answers.place(place);
            last = Some(answer);
        }
        sequence += 1;
    }
    if batch.kind == BatchKind::Outputs {
        let taken = (sequence > first).then(|| (batch.epoch, sequence - 1));
        let is_known = replica.core().ledger().service(batch.source).is_some();
        shares.add(batch.source, batch.extra, &tally, taken, is_known);
    }
    if let Some(last) = &last {
        answers.admitted(asker.clone(), batch.source, batch.epoch, first, (sequence - first) as u32, last);
    }
    client.taken = if intake == Intake::Held { (sequence - batch.first) as u32 } else { 0 };
    if let Some(refused) = refused {
        if let (BatchKind::Outputs, Asker::Link { tag, .. }) = (batch.kind, &asker) {
            client.refused_outputs = Some(*tag);
        }
        answers.answer(asker, refused, Some(sequence));
    }
    wrong.map_or(Ok(intake), Err)
}

/// Converts a request that is neither a batch nor a subscription.
fn as_request<'a>(ask: &Ask<'a>, client: &ClientLink) -> Result<Request<'a>, Refusal> {
    match *ask {
        Ask::Open(open) => Ok(Request::Open(Open {
            name: open.name,
            class: client.class,
            group: open.group,
            timeout_ns: open.timeout_ns,
            resume: (open.resume != 0).then_some(open.resume),
            epoch: open.epoch,
        })),
        Ask::Close { session, epoch } => Ok(Request::Close { session, epoch }),
        Ask::KeepAlive { session, epoch } => Ok(Request::KeepAlive { session, epoch }),
        Ask::Command(command) => {
            let kind = FrameKind::try_from(command.kind).map_err(|_| Refusal::OutOfRange {
                field: "frame kind",
                found: u64::from(command.kind),
                least: 1,
                most: FrameKind::Retention as u64,
            })?;
            if let Some(request) = of_replica(kind, &command)? {
                return Ok(request);
            }
            let is_record = kind == FrameKind::ClusterVersion && command.epoch == 0;
            let is_for_all = is_record
                && (is_of_replicas(&command)
                    || is_of_readers(&command)
                    || declaring_part(&command).is_some());
            if client.role != Role::Operator && !is_for_all {
                return Err(Refusal::ReservedKind { kind });
            }
            if kind == FrameKind::Skip && command.body.is_empty() {
                let Command { source_id: service, cause: position, sequence: timer, .. } = command;
                return Ok(Request::Skip { service, position, timer });
            }
            if is_record {
                let Command { source_id: service, replica, body: envelope, .. } = command;
                return Ok(Request::Record { service, replica, envelope });
            }
            Ok(Request::Encoded {
                kind,
                source_id: command.source_id,
                epoch: command.epoch,
                cause: command.cause,
                body: command.body,
            })
        }
        Ask::Batch(_)
        | Ask::Subscribe { .. }
        | Ask::SubscribeFiltered(_)
        | Ask::Unsubscribe
        | Ask::Halted { .. }
        | Ask::Report { .. }
        | Ask::Sample { .. }
        | Ask::Rest(_)
        | Ask::Timer { .. }
        | Ask::Steady { .. }
        | Ask::Locate
        | Ask::ReadLocally
        | Ask::Query(_)
        | Ask::Serve(_)
        | Ask::QueryAnswer(_) => unreachable!("other functions handle these messages"),
    }
}

/// Converts the commands that replicas send besides their outputs; each client that may send outputs may send them. Returns `None` for all other kinds.
fn of_replica<'a>(kind: FrameKind, command: &Command<'a>) -> Result<Option<Request<'a>>, Refusal> {
    let Command { source_id: service, epoch, sequence: k, cause, replica, body, .. } = *command;
    if !matches!(kind, FrameKind::OutputEnd | FrameKind::Progress | FrameKind::DivergenceReport) {
        return Ok(None);
    }
    Ok(match Body::decode(kind, body)? {
        Body::OutputEnd => Some(Request::OutputEnd(OutputEnd { service, epoch, k, at: cause, replica })),
        Body::Progress(progress) => {
            let digest = progress.digest;
            Some(Request::Progress(Progress { service, epoch, applied: cause, k, digest }))
        }
        Body::Divergence(report) => Some(Request::Divergence { service, epoch, k, cause, report }),
        _ => None,
    })
}
