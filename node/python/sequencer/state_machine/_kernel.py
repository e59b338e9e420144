"""Kernel of a replica: runs its state machines over the log, and returns outputs, progress and snapshots.

The kernel is pure: it uses no clock, files, sockets or threads. `sequencer.service` passes it the log and sends its
outputs; `sequencer.testing` does the same in a test. `_apply` describes how the log is applied.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Self

import msgspec

from sequencer._decimals import exact_decimals
from sequencer.errors import RejectedError
from sequencer.state_machine._codec._pieces import Piece, joined, map_of
from sequencer.state_machine._collector import collector_paused
from sequencer.state_machine._errors import missing_code_error
from sequencer.state_machine._invariants import find_violations
from sequencer.state_machine._loading import check_loadable, load_state
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._snapshot import ExactBody, pack, table_entries, unpack
from sequencer.state_machine._switching import Switching
from sequencer.state_machine._table_conversion import encoded_rows
from sequencer.state_machine.inputs import (
    KINDS,
    BadInputPolicy,
    Divergence,
    Input,
    Progress,
    Record,
)
from sequencer.state_machine.message_types import MessageTypes
from sequencer.state_machine.versions import LogVersion
from sequencer.types import Position


class Kernel(Switching):
    """State machines of one replica, with everything that the log contains about them.

    Args:
        machines: Classes of the state machines, in the order in which they handle each input.
        service: Id of the service, 1 to 2**32 - 1.
        version: Version that this replica runs; it emits outputs only in the epochs of that version.
        replica: Number of this replica within the service.
        bad_input: Treatment of messages that cannot be decoded; must be the same on every replica.
        progress_bytes: Interval of the regular progress, in bytes of log: it is measured at the first input past each
            multiple. 0 measures it only on request. Must be the same on every replica.
        guard: Whether to refuse clocks, randomness, files, sockets and the like while handlers run.
        skips: Known positions of inputs that the log skips; see `look_ahead`.
        previous: State machines of previous versions, by version. With them, the replica runs the previous version's
            code and sends nothing until its promotion. Then its own code continues that state.

    Raises:
        MisuseError: The state machines cannot run.
    """

    kinds = KINDS
    """Kinds of frames that the kernel needs, as a mask over `FrameKind`."""

    def __init__(
        self,
        machines: Sequence[type[StateMachine]],
        *,
        service: int,
        version: int,
        replica: int = 0,
        bad_input: BadInputPolicy = BadInputPolicy.SKIP,
        progress_bytes: int = 0,
        guard: bool = True,
        skips: Collection[int] = (),
        previous: Mapping[int, Sequence[type[StateMachine]]] = MappingProxyType({}),
    ) -> None:
        super().__init__(
            machines,
            service=service,
            version=version,
            replica=replica,
            bad_input=bad_input,
            progress_bytes=progress_bytes,
            guard=guard,
            skips=skips,
            previous=previous,
        )
        self._is_divergence_told = False

    @property
    def schemas(self) -> frozenset[int]:
        """Schemas that the state machines handle or answer, in any of the known versions."""
        if self._versions is not None:
            return self._versions.schemas
        return frozenset(self._machines.routes.messages) | frozenset(self._machines.routes.queries)

    @property
    def machines(self) -> list[StateMachine]:
        """Running state machines, for reading only."""
        return self._machines.machines

    def machine[M: StateMachine](self, machine: type[M]) -> M:
        """Return the running state machine of a class, for reading only; KeyError if there is none."""
        return self._machines.machine(machine)

    @property
    def emitted_schemas(self) -> dict[tuple[int, int], type[msgspec.Struct]]:
        """Message classes emitted since the kernel was created, by schema id and version."""
        return {schema: struct for struct, schema in self._machines.shared.schemas.items()}

    @property
    def messages(self) -> int:
        """Number of messages and queries applied since the kernel was created."""
        return int(self._native.messages())

    def first_due_ns(self, at_least_ns: int = 0) -> int | None:
        """Return the earliest due time of a pending timer from this time on; None without such a timer."""
        return self._machines.timers.first_due_ns(at_least_ns)

    def check_state(self) -> None:
        """Check that the current state can be saved, and that timers are the same on every replica.

        Used by tests and lint.

        Raises:
            MisuseError: One of the two is not the case.
        """
        with exact_decimals(self._is_exact):
            self._machines.check()

    @property
    def has_invariants(self) -> bool:
        """Whether a running state machine has a method marked with `@invariant`."""
        return any(cls._spec.invariants for cls in self._machines.classes)

    def violations(self, wants: Callable[[str], bool] = bool) -> list[str]:
        """Run the methods marked with `@invariant`; this takes as long as copying the attributes that they read.

        Args:
            wants: Gets `Machine.method` just before that one would run, and says whether it does.

        Returns:
            The violated ones, each as `Machine.method: reason`. The reason may contain values of the state.

        Raises:
            PoisonError: The kernel has stopped; as for `apply`.
        """
        if self.stopped is not None:
            raise self.stopped
        with exact_decimals(self._is_exact):
            return find_violations(
                self._machines, self.position, self.time_ns, wants, has_guard=self._has_guard
            )

    def look_for_changes(self) -> None:
        """Detect sequenced queries that change the state, by comparing it before and after each of them.

        For tests, since it is slow. From now on, changes made by a query are not undone.
        """
        self._runner.looks_for_changes = True

    def stop_at_errors(self) -> None:
        """Stop at a message that fails, even in an atomic service. For a debugger, which needs the traceback."""
        self._runner.may_refuse = False

    @property
    def changing_answer(self) -> str:
        """Last method marked with `@answers` that changed the state, after `look_for_changes`; otherwise empty."""
        return self._runner.changing

    # Versions.

    def pending_timers(self) -> dict[int, str]:
        """Return the pending timers by number, as `Machine.timer`.

        Raises:
            MisuseError: The method of a timer cannot decode its payload.
        """
        saved, names = self._machines.timers.save(has_rows=False), self._machines.names
        self._machines.check_timers(saved, names, names)
        return {one.number: f"{names[one.machine]}.{one.name}" for one in saved.listed}

    def copy(self) -> Self:
        """Create another kernel with the same state.

        Raises:
            MisuseError: A part of the state cannot be saved.
        """
        return self.restore(self.snapshot(), self._classes, skips=self.skips, **self._options)

    def switch(self, to: LogVersion) -> None:
        """Continue with the code of another version here, although the log does not say so: for trials on a copy.

        Raises:
            HandoverError: The version cannot continue the state.
        """
        versions = self._versions
        if versions is None or not versions.is_known(to.number):
            raise missing_code_error(f"this replica lacks the code of {to}", position=self.position)
        self._hand_over(versions.machines(to.number), self.acting, to)
        self._act_as(to.number, versions)
        # What the log says about versions from here on does not concern this kernel.
        self._native.follow_versions(set(), is_observer=False)
        self._look()

    def attributes(self) -> dict[str, bytes]:
        """Return the encoded attributes of all state machines, as `Machine.attribute`."""
        return {
            f"{saved.name}.{name}": bytes(data)
            for saved in self._machines.save()
            for name, data in msgspec.msgpack.decode(joined(saved.state), type=dict[str, msgspec.Raw]).items()
        }

    def state_parts(self) -> dict[str, bytes]:
        """Return the encoded state machines, random numbers and timers, for `state_differences`."""
        listed = self._machines.timers.save(has_rows=False).listed
        timers = {one.number: msgspec.structs.asdict(one) for one in listed}
        parts, tables = {}, self._machines.tables()
        for saved in self._machines.save():
            attributes = msgspec.msgpack.decode(joined(saved.state), type=dict[str, msgspec.Raw])
            rows = {
                name: encoded_rows(table) for (owner, name), table in tables.items() if owner == saved.name
            }
            parts[saved.name] = bytes(joined(map_of({**attributes, **rows})))
            parts[f"ctx.random of {saved.name}"] = msgspec.msgpack.encode(str(saved.random))
        return parts | {"timers": msgspec.msgpack.encode(timers)}

    # Skips.

    def look_ahead(self, inputs: Sequence[Input]) -> bool:
        """While stopped, look for skips further on in the log.

        Returns:
            Whether the log skips the input at which the kernel stopped. If so, create a kernel from the newest snapshot
            (or a new one) with the `skips` of this one, and apply the log again from there.
        """
        return self.stopped is not None and bool(self._native.look_ahead_inputs(inputs))

    # Sending.

    waiting_outputs: tuple[int, int, list[Record], int, int] | None = None
    """Always None: the engine compares outputs with the log itself."""

    # Reporting.

    def measure(self) -> Progress:
        """Compute the digest of the whole state at `position`, which requires encoding it.

        Raises:
            RejectedError: The log does not register the service.
            PoisonError: The kernel has stopped; as for `apply`.
        """
        if self.stopped is not None:
            raise self.stopped
        return self._found(self._native.measure())

    def _found(self, told: tuple[int, int, int, int] | None) -> Progress:
        if told is None:
            raise RejectedError(
                f"service {self.name} is not registered in the log up to {self.position}: register it"
            )
        epoch, applied, k, digest = told
        return Progress(epoch, Position(applied), k, digest)

    def mark(self) -> Progress:
        """Compute the digest at `position`, where the log requests one; replicas of one version get equal digests.

        If this version is active, the caller must report the digest as progress, even if nothing has changed. The
        kernel compares it with the progress that other replicas report.

        Raises:
            As for `measure`.
        """
        if self.stopped is not None:
            raise self.stopped
        return self._found(self._native.mark())

    def reports(self) -> list[Divergence]:
        """Return new differences between this replica and the log: only the first one, since it causes the others."""
        if self.divergence is None or self._is_divergence_told:
            return []
        self._is_divergence_told = True
        return [self.divergence]

    def describe_divergence(self) -> str:
        """Return both sides of the first output that differs from the log, decoded; empty if there is none."""
        if (found := self._native.differing_outputs()) is None:
            return ""
        types = MessageTypes(self.emitted_schemas.values())
        types.add_modules(self._machines.modules())
        own, logged = found
        computed, expected = "no output" if own is None else types.show(*own), types.show(*logged)
        if computed == expected:
            return f"{computed} in other bytes than the log has, as after a change of the fields of its class"
        return f"{computed} instead of {expected}"

    def forget_differences(self) -> None:
        """Forget all differences found so far, and continue to compare outputs."""
        self._native.forget_differences()
        self._troubles = None
        self._look()

    # Snapshots.

    def snapshot(self) -> bytes:
        """Return a snapshot of the whole state at `position`.

        Raises:
            MisuseError: A part of the state cannot be saved; the message names it.
            PoisonError: The kernel has stopped; as for `apply`.
        """
        return b"".join(self._snapshot_pieces())

    def _snapshot_pieces(self) -> Iterator[Piece]:
        if self.stopped is not None:
            raise self.stopped
        with exact_decimals(self._is_exact):
            check_loadable(self._machines)
            running, kept = self._machines, self._machines.keep()
        timers = running.timers.save(has_rows=self._is_exact)
        body = self._body(kept, timers, running.message_versions, running.routes.messages)
        return pack(body, table_entries(kept) + timers.entries(running.names), is_continued=self.is_observer)

    def _drop_state(self) -> None:
        """Free the state now, whoever still refers to this kernel. Only its outputs and numbers remain."""
        self._machines.drop()

    @classmethod
    def restore(
        cls,
        snapshot: bytes | memoryview,
        machines: Sequence[type[StateMachine]],
        *,
        service: int,
        version: int,
        replica: int = 0,
        bad_input: BadInputPolicy = BadInputPolicy.SKIP,
        progress_bytes: int = 0,
        guard: bool = True,
        skips: Collection[int] = (),
        previous: Mapping[int, Sequence[type[StateMachine]]] = MappingProxyType({}),
    ) -> Self:
        """Create a kernel that continues from a snapshot, as if it had never stopped.

        Args:
            version: Without `previous`, it may differ from the snapshot's version, if no epoch of this version has
                begun there, or if the log contains the end of each one that has.

        Raises:
            CorruptionError: The bytes are damaged; use an older snapshot.
            UnsupportedError: A newer release wrote the snapshot.
            RejectedError: The snapshot belongs to another service, or this version cannot continue from it.
            MisuseError: The classes would lose a part of the state, or give the same version another digest.
        """
        body, is_continued = unpack(snapshot)
        if body.service != service:
            raise RejectedError(f"this snapshot belongs to service {body.service}, not to service {service}")
        if is_continued and not previous:
            raise RejectedError(
                f"this snapshot contains the state of {LogVersion.read(body.version)}, which another version "
                "continues: start the replica with the code of both versions (`previous`)"
            )
        kernel = cls(
            machines,
            service=service,
            version=version,
            replica=replica,
            bad_input=bad_input,
            progress_bytes=progress_bytes,
            guard=guard,
            skips=skips,
            previous=previous,
        )
        kernel._load(body)
        return kernel

    def _load(self, body: ExactBody) -> None:
        saved = LogVersion.read(body.version)
        if self._versions is None and saved.version == self.version != saved.runner:
            # Replicas of a later version have returned to this code, which now continues their epoch by itself.
            epochs = [
                msgspec.structs.replace(one, version=self.version) if one.version == body.version else one
                for one in body.epochs
            ]
            body = msgspec.structs.replace(body, version=self.version, epochs=epochs)
        if self._versions is None and saved.version != saved.runner == self.version:
            raise RejectedError(
                f"this snapshot contains the state of {saved}, whose code this replica lacks: restart it with "
                f"`--previous {saved.version}=DIRECTORY`"
            )
        if self._versions is not None:
            if not self._versions.is_known(body.version):
                raise RejectedError(
                    f"this snapshot contains the state of {saved}, whose code this replica lacks"
                )
            # The code changes at the start of an epoch, which becomes the current one only with its first frame.
            begun = [one for one in body.epochs if one.start <= body.position] or body.epochs[:1]
            active = begun[-1].version if begun else body.version
            versions = self._versions
            if versions.is_own(body.version) and versions.is_known(active) and not versions.is_own(active):
                raise RejectedError(
                    f"this snapshot contains a state that {saved} has computed by itself, but this replica continues "
                    f"that of {LogVersion.read(active)}"
                )
            self._act_as(body.version, self._versions)
        owed = self._native.start_at(
            body.version,
            body.position,
            body.time_ns,
            body.mark,
            body.epoch_index,
            [epoch.values for epoch in body.epochs],
            body.reported,
            body.ids,
        )
        if owed is not None:
            raise RejectedError(
                f"epoch {owed} of version {self.version} had begun at {body.position} and not ended, so the snapshot "
                f"of {saved} lacks pending outputs of that epoch: use an older snapshot, or one of "
                f"version {self.version}"
            )
        with collector_paused(), exact_decimals(body.is_exact):
            load_state(self._machines, body, version=self.acting.version)
        self._native.reload()
        self._start()
