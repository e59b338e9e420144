"""Python view of an engine: position, counters, divergences and outputs.

The engine is native (`sequencer-service`), for state machines in Python and in Rust. Its numbers are copied after each
call that may change them. Other threads, such as the one for metrics, read these copies and never wait.
"""

import struct
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from sequencer._records._rules import Rules
from sequencer.errors import ConfigError
from sequencer.state_machine.inputs import (
    Awaited,
    BadInput,
    BadInputReason,
    Diverged,
    Divergence,
    OutputBatch,
    Progress,
    Record,
)
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer._native import _Gauge
    from sequencer._records._starts import ServiceStart

OUTPUT_OVERHEAD_BYTES: Final = 48
"""Overhead of an output beside its payload, in the size limits of batches."""
_RECORD: Final = struct.Struct("<IHHQ")
"""Header of an output: bytes of the payload, schema id, schema version, cause."""


class EncodedBatch(NamedTuple):
    """Encoded batch of consecutive outputs of one epoch."""

    epoch: int
    first_k: int
    record_count: int
    """Number of records."""
    records: bytes
    """Records in the encoding of the client protocol; see docs/reference/client-protocol.md."""
    end_at: Position | None
    """See `OutputBatch`."""


class Skipping(NamedTuple):
    """Where an engine stands with the skips of the log."""

    is_strict: bool
    """Whether the current epoch is strict."""
    obeyed_to: Position
    """The state obeys all skips in front of this position."""
    overtaken_at: Position | None
    """First input that the engine has run although it is skipped; the next engine must begin in front of it."""
    timer: int
    """Id of the timer at which the engine has stopped; 0 for none."""


class EngineView:
    """Engine of one replica; its numbers are attributes.

    Args:
        native: Native engine.

    Attributes:
        position: All frames before it have been applied.
        time_ns: Time of the newest applied frame.
        inputs: Number of inputs applied since the engine was created.
        active: Number of those inputs that are not progress of replicas.
        is_registered: Whether the service has begun at `position`: at its registration, or where `begin_at` says.
        epoch: Epoch at `position`; 0 before the registration.
        is_in_charge: Whether this replica's version is active in that epoch.
        admitted: Epoch and output sequence of the newest output of the service in the log; (0, 0) for none.
        outbox_len: Number of outputs of this version that have not been read back from the log.
        unsent_len: Number of those outputs that have not been returned for sending.
        divergence: First difference between this replica and the log; None if there is none.
        following: Number of differences after the first one.
        observed_difference: First difference between the log and the other version's code that this replica runs.
        reported: Divergence reports of the current epoch in the log: the first one of each replica, by its number.
        bad_inputs: Newest inputs that reached no handler, at most 16.
        bad_input_counts: Number of such inputs since the engine was created, by reason.
    """

    position = Position(0)
    time_ns = 0
    inputs = 0
    active = 0
    is_registered = False
    epoch = 0
    is_in_charge = False
    admitted: tuple[int, int] = (0, 0)
    outbox_len = 0
    unsent_len = 0
    divergence: Divergence | None = None
    following = 0
    observed_difference: Divergence | None = None
    reported: dict[int, Divergence] = {}  # noqa: RUF012  # replaced, never changed
    bad_inputs: list[BadInput] = []  # noqa: RUF012  # replaced, never changed
    bad_input_counts: dict[BadInputReason, int] = dict.fromkeys(BadInputReason, 0)  # as above

    def __init__(self, native: Any) -> None:  # noqa: ANN401  # the class of an extension module
        self._native = native
        self._troubles: object = None
        self._start()

    def _start(self) -> None:
        """Initialize the attributes of an engine that has not applied anything yet."""
        self._look()

    def gauge(self) -> _Gauge | None:
        """Measure the handlers from now on; None for a state machine in Rust that was built for release 0.2.0."""
        return self._native.gauge() if hasattr(self._native, "gauge") else None

    @property
    def epoch_version(self) -> int:
        """Number in the log of the version that answers in `epoch`; see `LogVersion`.

        It is 0 before the registration, and behind a transfer of state that this kernel has only read about.
        """
        return self._current()[0]

    @property
    def k(self) -> int:
        """Output sequence of the last output computed in `epoch`; 0 for none."""
        return self._current()[1]

    def _current(self) -> tuple[int, int]:
        _, _, _, index, epochs, _ = self._native.place()
        if not epochs:
            return 0, 0
        _, version, _, dropped, records, *_ = epochs[index]
        return version, dropped + len(records)

    # Applying.

    @property
    def skips(self) -> frozenset[int]:
        """Known skips: see `sequencer.state_machine.skips`."""
        return frozenset(self._native.skips())

    def begin_at(self, start: ServiceStart) -> bool:
        """Name the start of a service that was announced; return False if this state does not descend from there.

        Raises:
            ConfigError: This is a state machine in Rust that was built for release 0.2.0.
        """
        if not hasattr(self._native, "begin_at"):
            raise ConfigError(
                "This service starts before its registration, which a state machine in Rust that was built for release "
                "0.2.0 cannot do. Rebuild it with the crate sequencer-service of this release.",
                path="machines",
            )
        return bool(self._native.begin_at(start[:3])) and self.expect_rules(1, start.rules)

    @property
    def newest_rules(self) -> Rules:
        """Newest rules that the engine has. A state machine in Rust has those of the release that it was built with."""
        if hasattr(self._native, "expect_rules"):
            return Rules.EXACT
        return Rules.STRICT if hasattr(self._native, "expect_strict") else Rules.LENIENT

    @property
    def rules(self) -> Rules:
        """Rules of the current epoch."""
        return Rules(self._native.skipping()[0]) if self.newest_rules else Rules.LENIENT

    def expect_rules(self, epoch: int, rules: Rules) -> bool:
        """Name the rules of an epoch; return False if this state has a part of that epoch by earlier ones."""
        if self.newest_rules is Rules.EXACT:
            return bool(self._native.expect_rules(epoch, rules))
        # The leader refuses the outputs of an engine that lacks the rules.
        return not (rules is self.newest_rules is Rules.STRICT) or bool(self._native.expect_strict(epoch))

    def strictness(self) -> Callable[[Position], bool]:
        """Return a function that says whether the epoch at a recent position is strict."""
        if not hasattr(self._native, "place"):
            # A state machine in Rust tells only of its current epoch.
            is_strict = self.rules >= Rules.STRICT
            return lambda _: is_strict
        epochs = [(start, any(rest[5:])) for _, _, start, *rest in self._native.place()[4]] or [(0, False)]
        return lambda at: next(
            (is_strict for start, is_strict in reversed(epochs) if start <= at), epochs[0][1]
        )

    @property
    def skipping(self) -> Skipping:
        """Where the engine stands with the skips of the log."""
        rules, *rest = self._native.skipping() if self.newest_rules else (0, 0, None, 0)
        return Skipping(rules >= Rules.STRICT, *rest)

    @property
    def first_timer_ns(self) -> int | None:
        """Due time of the first timer; None for a state machine in Rust that was built before release 0.4.0."""
        return int(self._native.first_timer_ns()) if self.newest_rules else None

    def pass_over(self, upto: Position) -> None:
        """Continue at a later position, because the log has no frames before it."""
        self._native.apply(b"", upto)
        self._look()

    def look_ahead_frames(self, frames: bytes, at: int) -> bool:
        """While stopped, look for skips further on in the log; see `Kernel.look_ahead`."""
        found: bool = self._native.look_ahead(frames, at)
        return found

    @property
    def newest_frame(self) -> Position | None:
        """Position of the newest applied frame; None for a state machine in Rust, which does not report it."""
        ask = getattr(self._native, "newest", None)
        return None if ask is None else Position(ask())

    # Sending.

    def outputs(self, limit_bytes: int) -> OutputBatch | None:
        """Return the next outputs for the epoch that is open in the log, each one only once until `rewind`.

        Args:
            limit_bytes: Upper bound on the payloads plus 48 bytes for each. At least one output is returned if there is
                any.

        Returns:
            None if there is nothing to send, another version is active, or this replica has diverged.
        """
        batch = self.encoded_outputs(limit_bytes)
        if batch is None:
            return None
        end_at = None if batch.end_at is None else Position(batch.end_at)
        return OutputBatch(batch.epoch, batch.first_k, list(read_records(batch.records)), end_at)

    def encoded_outputs(self, limit_bytes: int) -> EncodedBatch | None:
        """Return the next outputs to send, encoded; see `outputs`."""
        batch = self._native.outputs(limit_bytes)
        if batch is None:
            return None
        self._look_at_numbers()
        epoch, first_k, count, end_at, records = batch
        return EncodedBatch(epoch, first_k, count, records, end_at)

    def send_with(self, send: Callable[[object], int]) -> int:
        """Let `send_pending` of a native client take the next outputs, and return their number."""
        try:
            return send(self._native)
        finally:
            self._look_at_numbers()

    def rewind(self) -> None:
        """Send again from the first output that has not been read back from the log."""
        self._native.rewind()
        self._look_at_numbers()

    def rewind_to(self, epoch: int, k: int) -> None:
        """Send again from output `k` of an epoch, which the leader lacks."""
        self._native.rewind_to(epoch, k)
        self._look_at_numbers()

    @property
    def awaited(self) -> Awaited | None:
        """Unfinished epoch of another version, if the log needs its end before it accepts outputs of this version.

        Always None for a state machine in Rust that was built for a release without this method.
        """
        ask = getattr(self._native, "awaited", None)
        found = None if ask is None else ask()
        return None if found is None else Awaited(*found)

    def keep_outputs_of(self, epoch: int | None) -> None:
        """Keep the outputs that this replica computes for an epoch and does not send, from now on.

        None selects all such epochs; a state machine in Rust that was built for release 0.2.0 does not support it.
        """
        self._native.keep_outputs_of(epoch)

    def take_kept(self) -> list[Record]:
        """Return the outputs kept since the last call, in order."""
        return list(read_records(self._native.take_kept()))

    # Progress.

    def progress(self, *, now: bool = False) -> Progress | None:
        """Return the progress of this replica, if it is worth a frame.

        Args:
            now: Measure at the current position instead of returning the newest regular progress; for a silent log.
                This encodes the whole state to compute its digest.

        Returns:
            None if there is nothing new: the progress has been reported or read in the log, another version is active,
            or the engine has stopped or diverged.
        """
        told = self._native.progress(now)
        return None if told is None else Progress(*told)

    def copy_with(self, copies: object) -> bool:
        """Compute the digests of `progress` in copies of the process, made by `copies`.

        Returns:
            False for a state machine in Rust that was built for a release without this method.
        """
        take = getattr(self._native, "copy_with", None)
        if take is not None:
            take(copies)
        return take is not None

    def expect_mark(self) -> Progress | None:
        """Return the progress at a marker without its digest, which follows in `arrived`; None as for `measure`."""
        told = self._native.expect_mark()
        return None if told is None else Progress(*told)

    def arrived(self, position: int, digest: int | None) -> Progress | None:
        """Receive the digest that a copy has computed at a position; None if it has failed.

        Returns:
            The progress, or None if no digest was expected here. The caller reports progress at a marker.
        """
        told = self._native.arrived(position, digest)
        self._look()
        return None if told is None else Progress(*told)

    def _look(self) -> None:
        """Copy the engine's numbers, and the divergences and bad inputs if they have changed."""
        self._look_at_numbers()
        count = getattr(self._native, "troubles", None)
        troubles = None if count is None else count()
        if troubles is None or troubles != self._troubles:
            self._troubles = troubles
            self._look_at_troubles()

    def _look_at_numbers(self) -> None:
        place, inputs, role, admitted, waiting, self.following = self._native.figures()
        self.position, self.time_ns = Position(place[0]), place[1]
        self.inputs, self.active = inputs
        self.is_registered, self.epoch, self.is_in_charge = role
        self.admitted = admitted
        self.outbox_len, self.unsent_len = waiting

    def _look_at_troubles(self) -> None:
        found = self._native.divergence()
        self.divergence = None if found is None else _divergence(found)
        ask = getattr(self._native, "observed_difference", None)
        observed = None if ask is None else ask()
        self.observed_difference = None if observed is None else _divergence(observed)
        self.reported = {one[3]: _divergence(one) for one in self._native.reported()}
        newest, counts = self._native.bad_inputs()
        self.bad_inputs = [
            BadInput(Position(at), schema, version, BadInputReason(reason), detail)
            for at, schema, version, reason, detail in newest
        ]
        self.bad_input_counts = {BadInputReason(reason): count for reason, count in counts}


def read_records(encoded: bytes) -> Iterator[Record]:
    """Decode records of the client protocol; see docs/reference/client-protocol.md."""
    at = 0
    while at < len(encoded):
        size, schema_id, version, cause = _RECORD.unpack_from(encoded, at)
        at += _RECORD.size
        yield schema_id, version, cause, encoded[at : at + size]
        at += -(-size // 8) * 8


def _divergence(found: tuple[int, int, int, int, int, int, int]) -> Divergence:
    epoch, k, cause, replica, what, expected, actual = found
    return Divergence(epoch, k, Position(cause), replica, Diverged(what), expected, actual)
