"""Checks changed code of a gateway: it takes the role only if it computes the same state as the code before.

A snapshot depends only on the log up to its position. So a gateway whose code has changed starts from an older
snapshot, reads the log up to the newest one, and compares its state with it. If they differ, the gateway ends, and
the others of its group continue.
"""

import logging
from typing import Any, NamedTuple

import msgspec

from sequencer.errors import SequencerError
from sequencer.gateway._gateway import Gateway
from sequencer.hosting.code_check import CodeCheck
from sequencer.types import Position

_LOG = logging.getLogger(__name__)


class ChangedStateError(SequencerError):
    """Changed code of a gateway computes another state from the same log."""


class Expected(NamedTuple):
    """State that the code before has computed at a position."""

    position: Position
    state: bytes


class StateCheck:
    """Comparison of a gateway's state with the one that earlier code has saved.

    Args:
        code: Record of the code in the state directory.

    Attributes:
        expected: State that the gateway must have at a position ahead; None if there is nothing to compare.
    """

    def __init__(self, code: CodeCheck) -> None:
        self.code = code
        self.expected: Expected | None = None

    def compare(self, gateway: Gateway) -> None:
        """Compare the states at the expected position.

        Raises:
            ChangedStateError: They differ.
        """
        if (expected := self.expected) is None:
            return
        if _settled(gateway.snapshot() or b"") != _settled(expected.state):
            raise ChangedStateError(
                f"The code of this gateway has changed, and computes another state from the log up to "
                f"{expected.position}. It has not taken the role. Return to the previous code, or raise "
                f"`{type(gateway).__name__}.state_version` if the change is intended."
            )
        _LOG.info(
            "the changed code computes the same state", extra={"facts": {"position": expected.position}}
        )
        self.accept()

    def accept(self) -> None:
        """Record the running code as checked."""
        self.expected = None
        self.code.accept()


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
