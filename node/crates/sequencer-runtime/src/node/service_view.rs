//! What a node says about one service, as JSON: its part of the status, its whole view, and the answer to `find_base`.
//!
//! All of them describe the end of the log. A leader sends the last two only when that end is committed, and a majority has confirmed that it still leads.

use sequencer_core::{
    Answer, BuildEntry, Core, Now, Refusal, ServiceState, Switch, SwitchEntry, SwitchOutcome,
};
use sequencer_storage::Disk;
use sequencer_wire::{LogVersion, PartKind, SchemaOwner, SwitchMethod};
use serde_json::{Value, json};

use crate::node::queries::Queries;
use crate::node::replica_outputs::Shares;
use crate::replica::Replica;

/// Version of the code, and the version whose replicas run it if that is another one.
fn code_and_runner(number: u64) -> (u64, Option<u64>) {
    let LogVersion { code, runner } = LogVersion::read(number);
    (code, (runner != code).then_some(runner))
}

/// Status of one service, with the replicas that sent its outputs to this node.
pub(crate) fn status(
    core: &Core,
    id: u32,
    state: &ServiceState,
    shares: &Shares,
    queries: &Queries,
    now: Now,
) -> Value {
    let replicas: Vec<Value> = shares
        .of(id)
        .map(|share| {
            let tally = share.tally;
            json!({
                "replica": share.replica,
                "admitted": tally.admitted,
                "repeated": tally.repeated,
                "voted": tally.voted,
                "refused": tally.refused,
                "last_epoch": share.last.0,
                "last_k": share.last.1,
            })
        })
        .collect();
    let switch = state.pending_switch().map(|(pending, entry)| {
        let (version, run_by) = code_and_runner(entry.version);
        json!({
            "at": pending.at,
            "epoch": entry.epoch,
            "version": version,
            "run_by": run_by,
            "kind": entry.kind.name(),
            "method": entry.method.name(),
            "votes": pending.votes,
            "deadline_ns": pending.deadline_ns,
            "exported_at": pending.exported,
        })
    });
    let (version, run_by) = code_and_runner(state.current.version);
    let mut status = json!({
        "id": id,
        "name": state.name,
        "agree": state.agree,
        "epoch": state.current.epoch,
        "newest_epoch": state.newest_epoch,
        "version": version,
        "run_by": run_by,
        "until": state.current_until(),
        "k": state.last_k,
        "last_cause": state.last_cause,
        "applied": state.progress.applied,
        "held_from": core.ledger().retention().held_by(state),
        "replicas": replicas,
        "diverged": state.diverged().collect::<Value>(),
        "is_deleted": state.is_deleted(),
        "is_strict": state.rules().is_strict(),
        "rules": state.rules().number(),
        "switch": switch,
        "base": state.versions.base,
        "image": state.versions.image,
        "start": state.versions.start.map(|it| json!({"position": it.at, "has_history": it.from.0 == 0})),
    });
    if core.admits() {
        queries.add_health(&mut status, id, state, now);
    }
    status
}

/// Status of a service with its history, and on a leader with the reports of its replicas. `None` if it is not registered.
pub(crate) fn view(core: &Core, id: u32, shares: &Shares, queries: &Queries, now: Now) -> Option<Value> {
    let state = core.ledger().service(id)?;
    let versions = &state.versions;
    let schema = |(id, owner, version)| {
        let emitter = if let SchemaOwner::Service(service) = owner { Some(service) } else { None };
        json!({"id": id, "version": version, "emitter": emitter})
    };
    let mut view = status(core, id, state, shares, queries, now);
    view["cluster_version"] = json!(core.ledger().version());
    view["time_ns"] = core.time_ns().into();
    view["commit"] = json!(core.status().end.position);
    view["registered_at"] = json!(state.verified);
    view["log_start"] = json!(core.status().log_start);
    view["kept_from"] = json!(super::retention::kept_from(core));
    view["restored_at"] = json!(versions.restored_at);
    view["last_skipped"] = json!(versions.final_skips.iter().map(|(position, _)| position).max());
    view["catalogue_at"] = json!(core.ledger().catalogue_position());
    view["history"] = versions.history.iter().map(|entry| describe(entry)).collect();
    view["builds"] = core.ledger().builds(PartKind::Service, id).iter().map(describe_build).collect();
    view["objections"] = json!(versions.objections);
    view["violation"] = json!(state.halting_report().map(|it| {
        json!({"at": it.at, "position": it.position, "held_at": it.held_at, "invariants": it.open().collect::<Value>()})
    }));
    view["withdrawn"] = json!(versions.withdrawn);
    view["schemas"] = core.ledger().schemas().map(schema).collect();
    view["reports"] = core.admits().then(|| queries.reports(id, now)).into();
    Some(view)
}

fn describe_build(entry: &BuildEntry) -> Value {
    json!({
        "build": format!("{:016x}", entry.build),
        "epoch": entry.epoch,
        "at": entry.at,
        "time_ns": entry.time_ns,
        "checked_from": entry.checked_from,
        "compared": entry.compared,
    })
}

fn describe(entry: &SwitchEntry) -> Value {
    let (version, run_by) = code_and_runner(entry.version);
    let mut described = json!({
        "at": entry.at,
        "time_ns": entry.time_ns,
        "epoch": entry.epoch,
        "version": version,
        "run_by": run_by,
        "continues": entry.continues,
        "kind": entry.kind.name(),
        "method": entry.method.name(),
        "outcome": entry.outcome.name(),
        "code": entry.code,
        "image": entry.image,
        "previous_image": entry.previous_image,
    });
    match &entry.outcome {
        SwitchOutcome::Pending => {}
        SwitchOutcome::Converted { time_ns, start, digest } => {
            described["decided_ns"] = json!(time_ns);
            described["start"] = json!(start);
            described["digest"] = if *digest == 0 { String::new() } else { format!("{digest:016x}") }.into();
        }
        SwitchOutcome::Void { time_ns, reason, text } => {
            described["decided_ns"] = json!(time_ns);
            described["reason"] = reason.name().into();
            described["text"] = json!(text);
        }
    }
    described
}

/// Answer to `find_base`: what a replica must know to start without reading the whole log. `None` if the service is not registered.
pub(crate) fn whereabouts(core: &Core, id: u32) -> Option<Value> {
    let state = core.ledger().service(id)?;
    let epoch = |switch: &Switch| {
        let method = state.versions.entry(switch.epoch).map(|entry| entry.method);
        let is_continued = method.map(|method| method != SwitchMethod::FrameRecomputed);
        let is_continued = is_continued.or((switch.epoch == 1).then_some(false));
        json!([switch.epoch, switch.version, switch.at, is_continued])
    };
    let schema = |(id, owner, version)| match owner {
        SchemaOwner::Service(service) => json!([id, version, 0, service]),
        SchemaOwner::Class(class) => json!([id, version, 1, class]),
    };
    let base = state.versions.base.map(|base| json!([base.position, base.epoch, base.version, base.request]));
    let builds =
        core.ledger().builds(PartKind::Service, id).iter().filter(|it| it.epoch == state.current.epoch);
    let rules = state.versions.rules.iter();
    Some(json!({
        "outcome": "whereabouts",
        "end": core.status().end.position,
        "registered_at": state.verified,
        "cluster_version": core.ledger().version(),
        "base": base,
        "builds": builds.map(|it| json!([it.build, it.checked_from])).collect::<Value>(),
        "code": state.versions.entry(state.current.epoch).map_or("", |it| &*it.code),
        "last_cause": state.last_cause,
        "start": state.versions.start.map(|it| json!([it.from, it.at, it.version])),
        "epochs": std::iter::once(&state.current).chain(&state.switches).map(epoch).collect::<Value>(),
        // Replicas of release 0.4.0 read only this list.
        "strict": rules.clone().filter(|it| it.1 == sequencer_wire::Rules::Strict).map(|it| it.0).collect::<Value>(),
        "rules": rules.map(|it| json!([it.0, it.1.number()])).collect::<Value>(),
        "skips": state.versions.final_skips,
        "pending": state.pending.map_or(0, |pending| pending.at.0),
        "schemas": core.ledger().schemas().map(schema).collect::<Value>(),
    }))
}

/// Returns the answer that says when a leader may send what it has just read at the end of its log.
///
/// # Errors
/// [`Refusal`]: this node is no leader, or not ready yet.
pub(crate) fn confirm<D: Disk>(replica: &mut Replica<D>) -> Result<Answer, Refusal> {
    let (_, answer) = replica.read_point()?;
    Ok(Answer { after: replica.status().end.position, ..answer })
}
