"""Ends a replica in front of a message that the declared build of its version reads and it does not, or the reverse.

Builds of one version answer side by side, and senders follow the newest declaration. One of the builds would pass such
a message, or write a notice, and so contradict the other one.

Invariant: behind the declaration of another build, a replica passes only messages that both read, or neither.
"""

from collections.abc import Callable
from typing import NamedTuple

import msgspec

from sequencer import _native
from sequencer._problems import Problem, Step
from sequencer._records._bodies import read_query
from sequencer.catalogue.classes import build_class
from sequencer.catalogue.compatibility import differences
from sequencer.catalogue.forms import Form
from sequencer.catalogue.values import READS, Part
from sequencer.client.messages import DECODING_ERRORS
from sequencer.errors import FailedError
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine.inputs import AT, KIND, KINDS_OF_INPUT, PAYLOAD, SCHEMA_ID, SCHEMA_VERSION
from sequencer.types import FrameKind

_Reads = Callable[[bytes], bool]


class _Difference(NamedTuple):
    """One version of a message, whether the other build and this one read a payload, and from where that counts."""

    name: str
    other_reads: _Reads
    own_reads: _Reads
    since: int


class OtherBuild:
    """The messages that the declared build reads differently. An instance without such messages is falsy."""

    def __init__(self, settings: ServiceSettings) -> None:
        self._settings = settings
        self._differences: dict[tuple[int, int], _Difference] = {}

    def __bool__(self) -> bool:
        return bool(self._differences)

    def note(self, other: Part, own: Part, since: int) -> None:
        """Compare the declaration at a position with that of this code."""
        theirs, ours = (
            {(one.schema, one.version): one.form for one in it.current(READS)} for it in (other, own)
        )
        for key, form in (ours | theirs).items():
            their, our = theirs.get(key), ours.get(key)
            if their is None or our is None or _fails(their, our) or _fails(our, their):
                self._differences[key] = _Difference(form.name, _reader_of(their), _reader_of(our), since)

    def note_handlers(self, other: Part, own: Part, since: int) -> bool:
        """Note only the messages for which this code has no method at all; return whether any of them is news."""
        schemas, count = {one.schema for one in own.current(READS)}, len(self._differences)
        for one in other.current(READS):
            if one.schema not in schemas:
                found = _Difference(one.form.name, _reader_of(one.form), _reader_of(None), since)
                self._differences.setdefault((one.schema, one.version), found)
        return len(self._differences) > count

    def forget(self, *, before: int) -> None:
        """Note that the declarations in front of a position are replaced."""
        self._differences = {key: one for key, one in self._differences.items() if one.since >= before}

    def read(self, frames: bytes, at: int) -> None:
        """Look at a part of the log before the kernel does.

        Raises:
            FailedError: It has such a message.
        """
        if not self._differences:
            return
        schemas = frozenset(schema for schema, _ in self._differences)
        inputs, _ = _native.decode_inputs(
            frames,
            at=at,
            previous_term=0,
            kinds=KINDS_OF_INPUT,
            schemas=schemas,
            service=self._settings.service,
        )
        for one in inputs:
            found = self._differences.get((one[SCHEMA_ID], one[SCHEMA_VERSION]))
            if found is not None and one[AT] >= found.since:
                payload = read_query(one[PAYLOAD]) if one[KIND] == FrameKind.SEQUENCED_QUERY else one[PAYLOAD]
                if (is_read := found.own_reads(payload)) != found.other_reads(payload):
                    raise self._error(found.name, one[AT], is_read=is_read)

    def _error(self, name: str, position: int, *, is_read: bool) -> FailedError:
        service, replica = self._settings.name, self._settings.replica
        text = (
            f"This replica ({replica}) {'reads' if is_read else 'cannot read'} the message {name} at {position}, but a "
            f"newer build of service {service} does{' not' * is_read}."
        )
        facts = {"service": service, "position": position}
        return Problem("build_replaced", text, facts, (Step("Start it with the new code."),)).error(
            FailedError
        )


def _fails(written: Form, read: Form) -> bool:
    return any(not one.is_silent for one in differences(written, read))


def _reader_of(form: Form | None) -> _Reads:
    """Return whether a class of a form decodes a payload. A form from which no class can be built reads any."""
    if form is None:
        return lambda _: False
    struct = build_class(form)
    decode = msgspec.msgpack.Decoder(struct or msgspec.Raw).decode

    def reads(payload: bytes) -> bool:
        try:
            decode(payload)
        except DECODING_ERRORS:
            return False
        return True

    return reads
