"""Checks changed code of a gateway: it takes the role only if it computes the same state as the code before.

A snapshot depends only on the log up to its position. So a gateway whose code has changed starts from an older
snapshot, reads the log up to the newest one, and compares its state with it. If they differ, the gateway ends, and
the others of its group continue.
"""

import logging
from typing import Any

import msgspec

from sequencer.errors import SequencerError
from sequencer.gateway._gateway import Gateway
from sequencer.types import Position

_LOG = logging.getLogger(__name__)


class ChangedStateError(SequencerError):
    """Changed code of a gateway computes another state from the same log."""


def check_same_state(gateway: Gateway, expected: bytes, position: Position) -> None:
    """Compare the state of a gateway with the one that the code before has saved at the same position.

    Raises:
        ChangedStateError: They differ.
    """
    if _settled(gateway.snapshot() or b"") != _settled(expected):
        raise ChangedStateError(
            f"The code of this gateway has changed, and computes another state from the log up to {position}. It "
            f"has not taken the role. Return to the previous code, or raise `{type(gateway).__name__}.state_version` "
            "if the change is intended."
        )
    _LOG.info("the changed code computes the same state", extra={"facts": {"position": position}})


def _settled(state: bytes) -> object:
    """Return a state without the order of lists, which may come from sets."""
    try:
        return _sorted(msgspec.msgpack.decode(state, strict=False))
    except (msgspec.DecodeError, TypeError, ValueError):
        return state


def _sorted(value: Any) -> Any:  # noqa: ANN401  # any decoded value
    if isinstance(value, dict):
        return sorted((repr(key), _sorted(one)) for key, one in value.items())
    if isinstance(value, list | tuple):
        return sorted((_sorted(one) for one in value), key=repr)
    return value
