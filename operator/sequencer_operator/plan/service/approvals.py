"""Decides whether a version needs the approval of a person, and whether it has it. Manifests may be stale.

1. An older manifest rolls back by itself only to the version just continued, with that image, within a day.
2. A version that was aborted, or left by a rollback, gets no replicas until it is approved.
3. Nothing is switched by itself for the first time after a restore, or a second time after a switch has failed.

Invariant: an approval names code, image digest and the newest epoch. A change of any one voids the approval.
"""

from datetime import timedelta
from typing import Final

from pydantic import ValidationError

from sequencer_operator.api.service import Approval, StateMachineServiceSpec
from sequencer_operator.plan.log_facts import LoggedService
from sequencer_operator.plan.names import ABORT_ANNOTATION, APPROVE_ANNOTATION, digest
from sequencer_operator.plan.service.images import LoggedImage, read_image, running_image
from sequencer_operator.plan.service.lanes import code_fields
from sequencer_operator.plan.service.stateful_set import service_template_hash
from sequencer_operator.plan.service_facts import ServiceFacts

REVERT_WITHIN: Final = timedelta(days=1)
_DIGEST_SHOWN: Final = 12


class Abort(LoggedImage):
    """Content of the annotation with which a user aborts a version."""

    version: int
    epoch: int
    """Epoch that was active. The annotation may stay on the resource, and has no effect in another epoch."""


def find_abort(facts: ServiceFacts) -> Abort | None:
    """Return the request to abort a version; None if there is none for the current epoch."""
    try:
        found = Abort.model_validate_json(facts.owner.annotations.get(ABORT_ANNOTATION, ""))
    except ValidationError:
        return None
    log = facts.log
    return found if log is not None and found.epoch == log.epoch and found.version != log.version else None


def image_of(version: ServiceFacts) -> LoggedImage:
    """Return the image of a version, with the digest that its pods of the desired template run."""
    template = service_template_hash(version)
    return running_image(version.spec, (pod for pod in version.pods if pod.template == template))


def canary_id(trial: ServiceFacts) -> str:
    """Return what an approval of a version names. Before its pods have started, this may lack the digest."""
    withdrawn = map(read_image, reversed(_log(trial).withdrawn.get(trial.spec.version, ())))
    known = next((one.digest for one in withdrawn if one is not None and one.is_of(trial.spec)), "")
    short = (image_of(trial).digest or known).rpartition(":")[2][:_DIGEST_SHOWN]
    return f"{_id_without_digest(trial)}-{short}".rstrip("-")


def is_logged_as_withdrawn(log: LoggedService, spec: StateMachineServiceSpec) -> bool:
    """Return whether the log has withdrawn the code of a spec. A withdrawal without an image applies to all."""
    return any(one is None or one.is_of(spec) for one in map(read_image, log.withdrawn.get(spec.version, ())))


def is_withdrawn(trial: ServiceFacts) -> bool:
    """Return whether this code was aborted or rolled back, and nobody has approved it since."""
    spec, abort = trial.spec, find_abort(trial)
    is_aborted = abort is not None and abort.version == spec.version and abort.is_of(spec)
    # With another digest, the replicas start, and then wait for another approval.
    is_asked_for = f"{_approval(trial)}-".startswith(f"{_id_without_digest(trial)}-")
    return (is_aborted or is_logged_as_withdrawn(_log(trial), spec)) and not is_asked_for


def is_approved(trial: ServiceFacts) -> bool:
    """Return whether the operator may switch to a version once it meets all conditions."""
    if _approval(trial) == canary_id(trial):
        return True
    is_revert = trial.spec.version < _log(trial).version
    return not why_approval(trial) and (is_revert or trial.spec.canary.approval is Approval.AUTOMATIC)


def why_approval(trial: ServiceFacts) -> str:
    """Return why a version needs an approval in spite of `Automatic`, as a clause; empty if it does not."""
    log, version, abort = _log(trial), trial.spec.version, find_abort(trial)
    if version in log.withdrawn or (abort is not None and abort.version == version):
        return f"version {version} was aborted or rolled back"
    if is_first_after_restore(trial):
        return "this is the first switch since the cluster was restored"
    newest = log.history[-1] if log.history else None
    if newest is not None and newest.outcome == "void" and newest.version == version:
        failed = read_image(newest.image)
        if failed is None or failed.is_of(trial.spec):
            return f"the last switch to version {version} has failed ({newest.reason.rstrip('.')})"
    if version < log.version:
        return _why_no_revert(trial, log)
    if any(one.continues == version and one.outcome == "converted" for one in log.history):
        return f"version {version} has answered before, so the manifest may be an old one"
    return ""


def is_first_after_restore(facts: ServiceFacts) -> bool:
    """Return whether the log comes from another cluster, and the service has not changed its version since."""
    log = _log(facts)
    return log.restored_at is not None and not any(
        one.outcome == "converted" and one.position >= log.restored_at for one in log.history
    )


# fault: any-old-manifest-rolls-back
def _why_no_revert(trial: ServiceFacts, log: LoggedService) -> str:
    last, version = log.last_switch, trial.spec.version
    if last is None or last.is_rollback or last.continues != version:
        return f"version {log.version} was not promoted from version {version}"
    if last.at is None or trial.now - last.at > REVERT_WITHIN:
        return f"version {log.version} has answered for more than a day"
    before = read_image(last.previous_image)
    if before is None or not before.digest:
        return f"the log does not name the image with which version {version} has answered"
    running = image_of(trial).digest
    if before.is_of(trial.spec) and running in {"", before.digest}:
        return "" if running else "its pods have not shown the digest of their image"
    return f"version {version} has answered with another image or other entrypoints: {before.image} ({before.digest})"


def _id_without_digest(trial: ServiceFacts) -> str:
    canary = trial.spec.canary.model_dump(mode="json", include={"expected", "gates", "recompute"})
    return f"{trial.spec.version}-{digest([code_fields(trial.spec), canary])}-{_log(trial).newest_epoch}"


def _approval(facts: ServiceFacts) -> str:
    return facts.owner.annotations.get(APPROVE_ANNOTATION, "")


def _log(facts: ServiceFacts) -> LoggedService:
    assert facts.log is not None, "only a registered service has a second version"  # noqa: S101  # a bug of ours
    return facts.log
