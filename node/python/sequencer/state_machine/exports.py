"""Exports: the state of a service as data, which another version continues without the code that computed it.

```text
 0  8 bytes  "seqexprt"
 8  u32      format: 1, or 2 for a link of a chain; see `_links`
12  u32      bytes of the header
16  16 bytes BLAKE2b of the header
32           the header: in format 2, the `Parent` as three u64; then `Export` in msgpack, without `state`
             the state, in the format of a snapshot and with its checksum
```
The header describes the state, so that a caller can compare two states without decoding either. Readers ignore fields
that they do not know: the two versions of a switch may run different releases.
"""

import hashlib
import struct
from collections.abc import Callable, Iterable, Mapping
from typing import Final, Literal, NamedTuple

import msgspec

from sequencer._problems import Problem
from sequencer.errors import RejectedError, UnsupportedError
from sequencer.state_machine._codec._outline import Place, compare_outlines, compare_versions
from sequencer.state_machine._errors import DamagedSnapshotError, HandoverError
from sequencer.state_machine.inputs import Record
from sequencer.types import Position

type Query = tuple[int, int, bytes]
"""Schema id, schema version and payload of a query."""
type Language = Literal["Python", "Rust"]

_HEAD: Final = struct.Struct("<8sII16s")
_MAGIC: Final = b"seqexprt"
_FORMAT: Final = 1
_FORMAT_LINK: Final = 2
_PARENT: Final = struct.Struct("<QQQ")


class Parent(NamedTuple):
    """The export that a link continues, by the fields of its `exported` record."""

    request: int
    hash: int
    size: int


class AttributeFacts(msgspec.Struct, frozen=True, kw_only=True):
    """Description of one attribute. Two versions can compare its value by `hash` if its `type` is equal in both."""

    type: str
    """Structure of the declared type, without the names of classes."""
    hash: int
    is_initial: bool
    """Whether it has the value with which a new state machine starts."""


class ExportedAttribute(AttributeFacts, frozen=True, kw_only=True):
    """Attribute in an export, with the facts by which another version finds out what it would lose."""

    is_declared: bool = True
    """Whether the class declares it, or `__init__` sets it."""
    is_derived: bool = False
    """Whether the exporting version computes it again from the attributes of the lower version."""
    outline: tuple[Place, ...] = ()
    classes: tuple[str, ...] = ()
    """Classes of the declared type, as the exact form names them."""
    versions: dict[int, int] = {}
    """Versions of the messages in the declared type, by schema id; empty if it holds nothing."""


class SampledQuery(msgspec.Struct, frozen=True):
    """Query with the answer that the exporting version gives at the position of the export."""

    query: Query
    answer: tuple[int, int, bytes] | None
    """Schema id, schema version and payload; None if the query was rejected."""
    rejection: str = ""
    """Kind of the `RejectedError`."""


class Export(msgspec.Struct, frozen=True, kw_only=True):
    """State of a service at a position."""

    service: int
    language: Language
    version: int
    """Version whose code has computed the state."""
    number: int
    """Number of that version in the log; see `LogVersion`."""
    for_version: int
    """Version that is to continue the state. If it is lower than `version`, the state has been converted for it."""
    epoch: int
    position: Position
    """All frames before it have been applied."""
    k: int
    """Output sequence of the last output computed in `epoch`."""
    digest: int
    """Digest of attributes, timers and random numbers, without the place in the log; never 0."""
    attributes: dict[str, ExportedAttribute]
    """By `Machine.attribute`, and the pending timers of each name as `Machine.timers(name)`.

    A state machine in Rust has two entries: `Machine.state` and `Machine.timers()`.
    """
    timer_due_ns: int = 0
    """Due time of the first pending timer; 0 for none."""
    dropped: tuple[str, ...] = ()
    """Attributes of which the conversion for a lower version has lost a part. `Continued.lost` is the whole list."""
    former_names: dict[str, str] = {}
    """Names that state machines may have in the lower version, by their present names."""
    started: tuple[str, ...] = ()
    """State machines that have a method marked with `@on_start`."""
    schemas: dict[int, int]
    """Newest version of each schema of messages that `version` handles, by id."""
    queries: tuple[SampledQuery, ...] = ()
    state: memoryview = memoryview(b"")
    """Encoded state; a part of the bytes given to `read_export`."""

    @property
    def is_lowered(self) -> bool:
        """Whether the state has been converted for a lower version."""
        return self.for_version < self.version

    @property
    def snapshot(self) -> bytes | None:
        """Ordinary snapshot of `version`; None if the state has been converted for a lower version."""
        return None if self.is_lowered else bytes(self.state)

    def check_target(self, *, service: int, version: int, language: Language) -> None:
        """Check that a version of a service is meant to continue this export.

        Raises:
            HandoverError: It is not.
        """
        if service != self.service:
            why = f"the export belongs to service {self.service}"
        elif language != self.language:
            why = (
                f"a state machine in {language} cannot read the state of one in {self.language}; run the new version "
                "with --recompute, so that it computes its own state from the log"
            )
            problem = Problem("recompute_needed", f"{self.refusal(version)}: {why}")
            raise problem.error(HandoverError, position=self.position)
        elif (version < self.version or self.is_lowered) and version != self.for_version:
            why = f"the export was made for version {self.for_version}"
        else:
            return
        raise HandoverError(f"{self.refusal(version)}: {why}", position=self.position)

    def refusal(self, version: int) -> str:
        """Return the beginning of the error with which a version refuses this export."""
        return f"version {version} cannot continue the state of version {self.version} at position {self.position}"


class Continued[K](NamedTuple):
    """Result of a conversion."""

    kernel: K
    digest: int
    """Digest of the converted state, computed like `Export.digest`; 0 if it was not computed."""
    lost: list[str]
    """Attributes, fields and pending timers that the conversion has dropped, although they held something; sorted."""


class WayBack(NamedTuple):
    """What a rollback would do to a state."""

    obstacles: list[str]
    lost: list[str]


def compare_way_back(original: Export, returned: Export) -> WayBack:
    """Compare an export with the one that a higher version made of it for the way back, without any code.

    Args:
        returned: Export for `original.version`, of a kernel that has continued `original` and applied nothing since.

    Returns:
        Attributes that the lower version could not read, each with the reason, and those that it would get back with
        another value. Of an attribute whose type differs between the two exports, only the structure is compared.
    """
    names = {f"{name}.": f"{former}." for name, former in returned.former_names.items()}
    found = dict(returned.attributes)
    for name, facts in returned.attributes.items():
        for present, former in names.items():
            if name.startswith(present):
                found.setdefault(former + name.removeprefix(present), facts)
    result = WayBack([], [])
    for name, before in original.attributes.items():
        after = found.get(name)
        if after is not None and (why := compare_versions(after.versions, before.versions)):
            result.obstacles.append(f"{name}: {why}")
        if after is None or after.hash == before.hash:
            is_lost = after is None and not before.is_initial
        elif after.type == before.type or not (after.outline and before.outline):
            is_lost = True
        else:
            # Fields that the lower version lacks have only the values that the way up gave them.
            misfit = compare_outlines(after.outline, before.outline, is_decoded=False).misfit
            result.obstacles.extend([f"{name}: {misfit}"] if misfit else [])
            is_lost = bool(compare_outlines(before.outline, after.outline).lost)
        result.lost.extend([name] if is_lost else [])
    return WayBack(result.obstacles, sorted(result.lost))


def sample_queries(
    answer: Callable[[int, int, bytes], Record], queries: Iterable[Query]
) -> tuple[SampledQuery, ...]:
    """Answer queries with the `answer` of a kernel, in the form in which an export contains them."""
    samples = []
    for query in queries:
        try:
            schema_id, version, _, payload = answer(*query)
            samples.append(SampledQuery(query, (schema_id, version, payload)))
        except RejectedError as error:
            samples.append(SampledQuery(query, None, error.kind))
    return tuple(samples)


def short_hash(data: bytes | memoryview) -> int:
    """Return a hash of 64 bits that is never 0, which means "not computed" in the log."""
    return int.from_bytes(hashlib.blake2b(data, digest_size=8).digest(), "little") or 1


def state_digest(attributes: Mapping[str, AttributeFacts], rest: object) -> int:
    """Compute the digest of a state from the hashes of its attributes, and from its timers and random numbers."""
    hashes = sorted((name, facts.hash) for name, facts in attributes.items())
    return short_hash(msgspec.msgpack.encode((hashes, rest)))


def write_export(export: Export, parent: Parent | None = None) -> bytes:
    """Encode an export."""
    header = msgspec.msgpack.encode(msgspec.structs.replace(export, state=memoryview(b"")))
    layout, header = (_FORMAT, header) if parent is None else (_FORMAT_LINK, _PARENT.pack(*parent) + header)
    return b"".join((_HEAD.pack(_MAGIC, layout, len(header), _checksum(header)), header, export.state))


def parent_of(start: bytes | memoryview) -> Parent | None:
    """Return the export that the one with this beginning continues; None if it is complete by itself."""
    is_link = len(start) >= _HEAD.size + _PARENT.size and _HEAD.unpack_from(start)[1] == _FORMAT_LINK
    return Parent(*_PARENT.unpack_from(start, _HEAD.size)) if is_link else None


def read_export(data: bytes | memoryview) -> Export:
    """Decode the header of an export. The state is neither copied nor checked until a kernel continues from it.

    Raises:
        DamagedSnapshotError: The bytes are damaged, or contain no export.
        UnsupportedError: A newer release wrote the export.
    """
    if len(data) < _HEAD.size or data[:8] != _MAGIC:
        raise _damaged("its header is missing")
    _, layout, size, checksum = _HEAD.unpack_from(data)
    if layout > _FORMAT_LINK:
        raise UnsupportedError(
            f"the export has format {layout}, but this release supports formats up to {_FORMAT_LINK}: build this "
            "version with the release of the version that it continues",
            position=Position(0),
        )
    header = data[_HEAD.size : _HEAD.size + size]
    if layout == 0 or _checksum(header) != checksum:
        raise _damaged("its checksum does not match")
    try:
        export = msgspec.msgpack.decode(bytes(header[_PARENT.size * (layout == _FORMAT_LINK) :]), type=Export)
    except msgspec.MsgspecError as error:
        raise _damaged(str(error)) from error
    return msgspec.structs.replace(export, state=memoryview(data)[_HEAD.size + size :])


def _checksum(header: bytes | memoryview) -> bytes:
    return hashlib.blake2b(header, digest_size=16).digest()


def _damaged(why: str) -> DamagedSnapshotError:
    return DamagedSnapshotError(f"the export is damaged: {why}", position=Position(0))
