"""Errors of a replica that needs a part of the log that the nodes do not have."""

from sequencer._problems import Problem, Step
from sequencer._records._anchors import OTHER_HISTORY
from sequencer.errors import SubscriptionEndedError
from sequencer.service._settings import ServiceSettings
from sequencer.types import Position


def lost_beginning_error(
    settings: ServiceSettings, start: Position, registered_at: int, *, recomputes: bool
) -> SubscriptionEndedError:
    """Return the error for a new replica whose service was registered before the start of the log.

    Args:
        recomputes: Whether it computes its own state while another version answers.
    """
    step = (
        Step(
            "Name an object store with that log (--store), or start this version without --recompute, so that it "
            "continues the present state."
        )
        if recomputes
        else Step(
            "Name an object store with that log or with a snapshot (--store), copy a snapshot of another replica "
            f"into {settings.state}, or give the service a new name. If another version has answered before, "
            "{command} names the way back to it.",
            "service status",
            (settings.name,),
        )
    )
    text = (
        f"The log begins at {start}, after the start of {settings.name!r} at {registered_at}, so "
        "the state can no longer be computed from it."
    )
    problem = Problem(
        "cannot_recompute" if recomputes else "log_is_gone", text, {"service": settings.name}, (step,)
    )
    return problem.error(SubscriptionEndedError, reason="trimmed", position=start)


def lost_base_error(settings: ServiceSettings, start: Position, base: Position) -> SubscriptionEndedError:
    """Return the error for a replica without state whose service has its base before the start of the log."""
    text = (
        f"The log begins at {start}, but the newest exported state of {settings.name!r} lies in the log from {base} "
        "on. Name an object store with that log or with a later snapshot (--store), or copy a snapshot of another "
        f"replica into {settings.state}."
    )
    return Problem("log_is_gone", text, {"service": settings.name}).error(
        SubscriptionEndedError, reason="trimmed", position=start
    )


def ended_error(
    settings: ServiceSettings, at: Position, reason: str, position: Position
) -> SubscriptionEndedError:
    """Return the error for a replica at `at` whose subscription a node has ended."""
    state = settings.state
    if reason == "trimmed":
        text = (
            f"The log begins at {position}, but this replica has applied it only up to {at}. Copy a newer snapshot "
            f"of another replica into {state}, and restart."
        )
    elif reason == "restored":
        text = (
            f"The cluster was restored from a backup whose log ends at {position}, but this replica has applied the "
            f"lost log up to {at}. Empty {state}, and restart with --store."
        )
        return Problem("store_needed", text).error(SubscriptionEndedError, reason=reason, position=position)
    elif reason == OTHER_HISTORY:
        text = (
            f"The cluster has lost committed log, and no longer has the frame that this replica read at {position}. "
            "Start the replica again: it then continues from a snapshot that is older than the loss."
        )
    else:
        text = (
            f"No frame of the log begins at {at}, where this replica continues; the node reported position "
            f"{position}. Check that {state} belongs to this cluster."
        )
    return SubscriptionEndedError(text, reason=reason, position=position)
