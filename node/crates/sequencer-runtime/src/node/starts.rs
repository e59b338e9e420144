//! What a node adds to the core's rules for announced and for strict services: it keeps out replicas of earlier releases, and shows the announcements in
//! its status.

use sequencer_core::{Ledger, Refusal};
use sequencer_protocol::{Ask, BatchKind, Command};
use sequencer_wire::{Body, ClusterVersion, EndSequence, FrameKind, NamedRequest, Record, Rules};
use serde_json::{Value, json};

/// Refuses all that a replica of an earlier release writes for an announced service or in an epoch whose rules it lacks. It would compute another state.
#[inline]
pub(crate) fn check_start(ask: &Ask<'_>, supported: ClusterVersion, ledger: &Ledger) -> Result<(), Refusal> {
    if supported >= ClusterVersion::FENCE {
        return Ok(());
    }
    let (service, name, epoch) = match ask {
        Ask::Batch(batch) if batch.kind == BatchKind::Outputs => (batch.source, "", batch.epoch),
        Ask::Command(command) => match (name_of_replica(command), exported_epoch(command)) {
            (Some(name), _) => (command.source_id, name, command.epoch),
            (None, Some(epoch)) => (command.source_id, "", epoch),
            (None, None) => return Ok(()),
        },
        _ => return Ok(()),
    };
    // By the epoch that the replica names: it may still repeat outputs of the one before, and register as a standby.
    if ledger.service(service).is_some_and(|known| known.rules_of(epoch) > Rules::newest_of(supported)) {
        return Err(Refusal::StrictUnsupported { service });
    }
    if supported >= ClusterVersion::STORES {
        return Ok(());
    }
    let is_announced = match ledger.service(service) {
        Some(known) => known.versions.start.is_some(),
        None => ledger.retention().expected(service, name).is_some(),
    };
    if is_announced { Err(Refusal::StartUnsupported { service }) } else { Ok(()) }
}

/// Returns the epoch of the state in an `exported` record; `None` for any other command.
fn exported_epoch(command: &Command<'_>) -> Option<u32> {
    match Record::of(&Body::ClusterVersion(command.body), command.epoch, 0) {
        Some(Record::Exported(it)) if command.kind == FrameKind::ClusterVersion as u8 => Some(it.epoch),
        _ => None,
    }
}

/// Returns the name in a registration, and an empty one for any other command of a replica; `None` for the commands of administrators.
fn name_of_replica<'a>(command: &Command<'a>) -> Option<&'a str> {
    match Body::decode(FrameKind::try_from(command.kind).ok()?, command.body).ok()? {
        Body::Service(service) => {
            let is_deletion =
                matches!(NamedRequest::of_registration(&service), Some(NamedRequest::DeleteService(_)));
            (!is_deletion).then_some(service.name)
        }
        Body::OutputEnd if EndSequence::read(command.sequence) == EndSequence::TakeOver => None,
        Body::OutputEnd | Body::Progress(_) | Body::Divergence(_) => Some(""),
        _ => None,
    }
}

/// Whether a command announces the service in its source id, and no other. A replica does so to ask for history.
pub(crate) fn is_own_expectation(command: &Command<'_>) -> bool {
    let record = Record::of(&Body::ClusterVersion(command.body), command.epoch, 0);
    matches!(record, Some(Record::ServicesExpected(it)) if it.services().all(|(id, _)| id == command.source_id))
}

/// Name of a registered or announced service.
pub(crate) fn name_of(ledger: &Ledger, id: u32) -> Option<&str> {
    let registered = ledger.service(id).map(|it| &*it.name);
    registered.or_else(|| ledger.retention().expected(id, "").map(|it| &*it.name))
}

/// The services that are announced and not registered.
pub(crate) fn expected(ledger: &Ledger) -> Value {
    let all = ledger.retention().expected.iter();
    all.map(|it| json!({"id": it.id, "name": it.name, "position": it.at, "has_history": it.from.0 == 0}))
        .collect()
}
