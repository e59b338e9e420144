"""Ends a replica in front of a message that only a newer build of its version reads.

Builds of one version answer side by side, and clients may send what the newer one has declared. This replica would pass
such a message, or write a notice, and so contradict the other one.

Invariant: behind the declaration of another build, a replica passes no message that this build reads and it does not.
"""

from collections.abc import Callable
from typing import NamedTuple

import msgspec

from sequencer import _native
from sequencer._bodies import read_query
from sequencer._problems import Problem, ProblemError, Step
from sequencer.catalogue.classes import build_class
from sequencer.catalogue.compatibility import differences
from sequencer.catalogue.forms import Form
from sequencer.catalogue.values import READS, Part
from sequencer.client.messages import DECODING_ERRORS
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine.inputs import AT, KIND, KINDS_OF_INPUT, PAYLOAD, SCHEMA_ID, SCHEMA_VERSION
from sequencer.types import FrameKind

_Reads = Callable[[bytes], bool]


class _Wider(NamedTuple):
    """One version of a message, whether the other build and this one read a payload, and from where that holds."""

    name: str
    other_reads: _Reads
    own_reads: _Reads
    since: int = 0


class WiderBuild:
    """The messages that other builds read and this replica cannot. An instance without such messages is falsy."""

    def __init__(self, settings: ServiceSettings) -> None:
        self._settings = settings
        self._wider: dict[tuple[int, int], _Wider] = {}

    def __bool__(self) -> bool:
        return bool(self._wider)

    def note(self, other: Part, own: Part) -> None:
        """Compare the declaration of another build with that of this one."""
        forms = {(one.schema, one.version): one.form for one in own.current(READS)}
        for entry in other.current(READS):
            key, form = (entry.schema, entry.version), entry.form
            if key not in forms:
                self._wider[key] = _Wider(form.name, _reader_of(form), lambda _: False)
            elif any(not one.is_silent for one in differences(form, forms[key])):
                self._wider[key] = _Wider(form.name, _reader_of(form), _reader_of(forms[key]))

    def note_handlers(self, other: Part, own: Part, since: int) -> bool:
        """Note the messages for which this code has no method at all; return whether any of them is news."""
        schemas, count = {one.schema for one in own.current(READS)}, len(self._wider)
        for one in other.current(READS):
            if one.schema not in schemas:
                found = _Wider(one.form.name, _reader_of(one.form), lambda _: False, since)
                self._wider.setdefault((one.schema, one.version), found)
        return len(self._wider) > count

    def forget(self) -> None:
        """Note that no other build runs any more."""
        self._wider.clear()

    def read(self, frames: bytes, at: int) -> None:
        """Look at a part of the log before the kernel does.

        Raises:
            ProblemError: It has such a message.
        """
        if not self._wider:
            return
        schemas = frozenset(schema for schema, _ in self._wider)
        inputs, _ = _native.decode_inputs(
            frames,
            at=at,
            previous_term=0,
            kinds=KINDS_OF_INPUT,
            schemas=schemas,
            service=self._settings.service,
        )
        for one in inputs:
            found = self._wider.get((one[SCHEMA_ID], one[SCHEMA_VERSION]))
            if found is not None and one[AT] >= found.since:
                payload = read_query(one[PAYLOAD]) if one[KIND] == FrameKind.SEQUENCED_QUERY else one[PAYLOAD]
                if found.other_reads(payload) and not found.own_reads(payload):
                    raise self._error(found.name, one[AT])

    def _error(self, name: str, position: int) -> ProblemError:
        service, replica = self._settings.name, self._settings.replica
        text = (
            f"This replica ({replica}) cannot read the message {name} at {position}, but a newer build of service "
            f"{service} does."
        )
        facts = {"service": service, "position": position}
        return ProblemError(Problem("build_replaced", text, facts, (Step("Start it with the new code."),)))


def _reader_of(form: Form) -> _Reads:
    """Return whether a class of a form decodes a payload. A form from which no class can be built reads any."""
    struct = build_class(form)
    decode = msgspec.msgpack.Decoder(struct or msgspec.Raw).decode

    def reads(payload: bytes) -> bool:
        try:
            decode(payload)
        except DECODING_ERRORS:
            return False
        return True

    return reads
