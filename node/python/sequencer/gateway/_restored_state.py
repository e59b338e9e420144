"""Checks that a gateway has all of the state that it was given, whether it declares that state or restores it itself.

The gateway encodes its state again. New parts are allowed, because the log has no digests of gateways.

| state | refused |
| --- | --- |
| none, although the snapshot has one | always |
| declared as `State` | if a part is missing or altered |
| with its own `restore` | if other code has saved a part that is missing; only msgpack and JSON have parts |

Such a `restore` may adjust values on purpose, for example to the configuration.
"""

from collections.abc import Callable

import msgspec

from sequencer._problems import Problem, Step
from sequencer.gateway._gateway import Gateway, typed_state
from sequencer.state_machine._changes import Change, Kind, find_changes
from sequencer.types import Position


def find_loss(
    gateway: Gateway, state: bytes, position: Position, *, code: str, saved_by: str
) -> Problem | None:
    """Return the problem if a gateway has restored only a part of a state.

    Args:
        code: Version of the gateway.
        saved_by: Version that has saved the state.
    """
    if (change := _first_loss(gateway, state, is_other_code=code != saved_by)) is None:
        return None
    # The first level of its own encoding need not consist of attributes.
    own = ".snapshot()" if type(gateway).restore is not Gateway.restore else ""
    path = type(gateway).__qualname__ + own + change.path
    text = f"it {change.kind.value}. The snapshot of position {position} is not used, and stays as it is."
    steps = (
        Step("Start the previous code again."),
        Step("For the changed code, raise `state_version`, so that it computes its state from the log."),
        Step(f"If it drops or converts that part on purpose, start it with `--accept-code {code}`."),
    )
    return Problem("snapshot_unfit", text, {"path": path, "position": position, "code": code}, steps)


def _first_loss(gateway: Gateway, state: bytes, *, is_other_code: bool) -> Change | None:
    is_own = type(gateway).restore is not Gateway.restore
    if not is_own and typed_state(gateway) is None:
        return Change(" (its whole state)", Kind.LOST)
    # Without a result, the class only declines to save at this moment.
    if (is_own and not is_other_code) or (again := gateway.snapshot()) is None or again == state:
        return None
    changes = () if (decode := _decoder_for(state)) is None else find_changes(state, again, decode=decode)
    return next((one for one in changes if (one.kind is Kind.LOST if is_own else one.kind.loses)), None)


def _decoder_for(state: bytes) -> Callable[[bytes], object] | None:
    for codec in (msgspec.json, msgspec.msgpack):
        try:
            codec.decode(state, type=msgspec.Raw)
        except msgspec.MsgspecError, ValueError:
            continue
        decode: Callable[[bytes], object] = codec.decode
        return decode
    return None
