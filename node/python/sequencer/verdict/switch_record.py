"""Turns a verdict into the record that begins its switch."""

from typing import Final

from sequencer._native import encode_version
from sequencer._records._switch_records import SwitchKind, SwitchRecord
from sequencer.verdict._values import Terms, Verdict

_TIMEOUT_S_MIN: Final = 10.0
"""Covers an election, and a replica that lags a little. The service stands still for this long if a switch hangs."""
_PAUSES: Final = 5
"""Multiple of the rehearsed pause that is added: the state may have grown, and the hosts may be busy."""
_HALTED_TIMEOUT_S: Final = 600.0
"""A halted version first computes its state again from a snapshot. It answers nothing meanwhile in any case."""
TIMEOUT_S_MAX: Final = 86_400.0
_VOTES_MAX: Final = 64


def plan_switch(
    verdict: Verdict, terms: Terms, *, agree: int, image: str, previous_image: str, timeout_s: float = 0.0
) -> SwitchRecord:
    """Return the record for a verdict that is ready.

    Args:
        agree: Number of replicas that must send an equal output.
        timeout_s: Time after which the leader makes the switch void; 0 to derive it from the rehearsal.
    """
    assert verdict.is_ready and verdict.method is not None  # noqa: S101  # the caller has refused otherwise
    least_s = _HALTED_TIMEOUT_S if verdict.is_halted else _TIMEOUT_S_MIN
    timeout_s = timeout_s or min(least_s + _PAUSES * (verdict.pause_s or 0.0), TIMEOUT_S_MAX)
    is_repair = verdict.kind is SwitchKind.REPAIR
    goes_back = verdict.version < verdict.continues if is_repair else verdict.kind is SwitchKind.ROLLBACK
    # fault: rollback-admits-newer-messages
    lowers_schemas = goes_back and verdict.run_by is None
    return SwitchRecord(
        seen=verdict.epoch,
        version=encode_version(verdict.version, verdict.run_by or verdict.version),
        continues=verdict.continues,
        kind=verdict.kind,
        method=verdict.method,
        # A majority, so that two replicas must agree wherever there are two, and one of three may fail.
        votes=min(max(agree, len(verdict.reports) // 2 + 1), _VOTES_MAX),
        timeout_ns=max(round(timeout_s * 1e9), 1_000_000),
        code=verdict.code,
        image=image,
        previous_image=previous_image,
        may_lose=verdict.lost if is_repair else ("*",) if "*" in terms.may_lose else terms.may_lose,
        schemas=tuple((one.id, one.version) for one in verdict.reports[0].schemas) if lowers_schemas else (),
    )
