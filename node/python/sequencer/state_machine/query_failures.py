"""Output that the log contains if an `@answers` method failed: it has no schema, and describes the failure.

Every replica must write the same bytes. So the output names the method and the class of the error, but not its text,
which may contain addresses, paths, or a set in arbitrary order.
"""

from typing import Final

import msgspec

from sequencer.state_machine._guard import LeakError
from sequencer.state_machine.inputs import Record

NO_SCHEMA: Final = (0, 0)
"""Schema id and version of this output: 0, so that nobody has to register a schema."""


class QueryFailure(msgspec.Struct, frozen=True, tag="query_failed"):
    """A sequenced query failed without changing the state, and the service continues."""

    method: str
    """Method that failed, as `Machine.method`."""
    error: str
    """Class of the error; a determinism error also names the forbidden operation."""


def failure_record(method: str, error: BaseException, at: int) -> Record:
    """Return the output for a query at a position whose method raised an error."""
    name = type(error).__qualname__
    if isinstance(error, LeakError):
        name = f"DeterminismError: {error.name}"
    return (*NO_SCHEMA, at, _ENCODER.encode(QueryFailure(method, name)))


def read_failure(schema_id: int, version: int, payload: bytes) -> QueryFailure | None:
    """Decode the output of a failed query; return None for any other output."""
    if (schema_id, version) != NO_SCHEMA:
        return None
    try:
        return _DECODER.decode(payload)
    except msgspec.MsgspecError:
        return None


_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(QueryFailure)
