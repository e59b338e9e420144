"""Checks a forced promotion of the version that is active already. It only serves to continue after a divergence.

Only a replica that computes the outputs in the log can end the epoch. The leader neither cancels this switch nor lets
another version take over, so a promotion without such a replica blocks every other way out.
"""

from sequencer._problems import Problem, Step
from sequencer.admin._service_health import judge_service, lacks_agreeing_replica
from sequencer.errors import FailedError
from sequencer.node.service_view import ServiceView


def check_repeated_promotion(view: ServiceView, *, discard_state: bool) -> None:
    """Refuse a promotion that would do nothing, or would stay pending.

    Raises:
        FailedError: The version has not diverged, or none of its replicas computes the outputs in the log.
    """
    if view.until is not None or view.switch is not None:
        # The leader refuses it.
        return
    if not view.diverged:
        # Another epoch of the same version would hide the previous one from `rewind`.
        text = f"Version {view.version} is active already, and has not diverged."
        step = Step("If it does not answer, {command} names the next step.", "service status", (view.name,))
        facts = {"service": view.name, "version": view.version}
        raise Problem("already_active", text, facts, (step,)).error(FailedError)
    if lacks_agreeing_replica(view) and not discard_state:
        text = (
            f"Version {view.version} is not promoted again: none of its replicas computes the answers in the log, so "
            "the switch would stay pending, and could not be cancelled."
        )
        problem = judge_service(view).problem
        facts = {"service": view.name, "version": view.version, "diverged": list(view.diverged)}
        raise Problem("log_not_reproduced", text, facts, problem.steps if problem else ()).error(FailedError)


def advice_for_repeated_promotion(name: str) -> Step:
    """Return the next step if the epoch does not end."""
    return Step(
        "The switch is in the log, and waits for a replica that computes the answers in the log. Start the replicas "
        "that have ended. If they end again, {command} names the next step.",
        "service status",
        (name,),
    )
