"""The part of a kernel that passes its state to another version, or continues the state of one."""

import decimal
from collections.abc import Callable, Collection, Iterable, Sequence
from types import MappingProxyType
from typing import Any, Self, cast

import msgspec

from sequencer._decimals import exact_decimals
from sequencer._records._rules import Rules
from sequencer.state_machine._apply import Applying
from sequencer.state_machine._attributes import live_attributes
from sequencer.state_machine._collector import collector_paused
from sequencer.state_machine._errors import missing_code_error
from sequencer.state_machine._links import ExportDraft, LoadedExport, Outlines, load_export
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._row_migrations import Lowered, row_migrations
from sequencer.state_machine._snapshot import ExactBody, KeptMachine, SavedEpoch, table_entries, with_machines
from sequencer.state_machine._table_types import Tables
from sequencer.state_machine._timers import SavedTimers
from sequencer.state_machine._transfer import (
    continue_state,
    converted_digest,
    converting,
    digest_of,
    encode_state,
    exported_state,
    live_state,
    lower_state,
    reads_tables,
    timer_facts,
)
from sequencer.state_machine.exports import (
    AttributeFacts,
    Continued,
    Export,
    Query,
    read_export,
    sample_queries,
    short_hash,
)
from sequencer.state_machine.inputs import Divergence
from sequencer.state_machine.tables import BaseTable
from sequencer.state_machine.versions import UNKNOWN_VERSION, LogVersion
from sequencer.types import Position


class Switching(Applying):
    """Methods of `Kernel` for switches of versions."""

    _outlines: Outlines = MappingProxyType({})

    @property
    def acting(self) -> LogVersion:
        """Version whose code computes the state now; differs from `version` while another version answers."""
        return LogVersion.read(self._acting)

    @property
    def is_observer(self) -> bool:
        """Whether this replica runs the code of another version, whose state its own version continues later."""
        return self._versions is not None and not self._versions.is_own(self._acting)

    def continue_early(self, position: Position, number: int) -> None:
        """Continue the state with the code of another version from a position on, where the code of this epoch fails.

        The log must abandon the epoch, so that all replicas do the same.
        """
        self._native.change_early(position, number)

    def continued_version(self) -> int:
        """Return the version whose state this replica's version continues, according to the log; 0 if it is unknown.

        This is the last other version whose code answered. Snapshots contain its last epoch, so the
        result does not depend on where the replica has started.
        """
        _, _, _, index, epochs, _ = self._native.place()
        versions = [LogVersion.read(SavedEpoch.of(epoch).version).version for epoch in epochs[: index + 1]]
        return next((version for version in reversed(versions) if version != self.version), 0)

    def _count_migrations(self) -> int:
        """Return the number of methods with which this code converts the state of the version that it continues."""
        marks = self._migrated_versions()
        return marks.count(self.continued_version()) if marks else 0

    def _migrated_versions(self) -> list[int]:
        """Return the version that each method with `@migrates(from_version=...)` names."""
        specs = (cls._spec for cls in self._machines.classes)
        marks = (key for spec in specs for key in (*spec.migrations, *spec.row_migrations))
        return [int(key[1]) for key in marks if key[0] == "from_version"]

    def attribute_facts(self) -> dict[str, AttributeFacts]:
        """Describe the attributes and the pending timers as `Export.attributes` does in the export that it continues.

        Raises:
            MisuseError: A part of the state cannot be saved.
        """
        facts = {
            f"{machine._spec.name}.{name}": live.summary
            for machine, codec in zip(self._machines.machines, self._machines.codecs, strict=True)
            for name, live in live_attributes(codec, machine).items()
        }
        timers = self._machines.timers.save(has_rows=self._machines.got_timer_rows)
        return {**facts, **timer_facts(self._machines, timers)}

    def export(
        self, for_version: int, queries: Iterable[Query] = (), *, former: Sequence[type[StateMachine]] = ()
    ) -> bytes:
        """Encode the state at `position` for a version to continue; see `read_export`. The kernel does not change.

        Args:
            for_version: If it is lower than the version whose code computes the state, the methods marked with
                `@migrates(to_version=...)` convert the state for it.
            queries: Queries to answer from this state.
            former: State machines of that lower version, for methods whose `before` does not declare its attributes.

        Raises:
            HandoverError: The state cannot be converted.
            MisuseError: A part of the state cannot be saved.
            PoisonError: The kernel has stopped; as for `apply`.
        """
        return b"".join(self._draft_export(for_version, queries, former=former).pieces())

    def _describe_export(self, for_version: int) -> Export:
        """Return what `export` gives, without the state. It reads no table that was converted ahead."""
        return self._draft_export(for_version).describe(self._outlines)

    def _continued_digest(self) -> int:
        """Return the digest that `continue_from` gives for the state that this kernel has just continued."""
        running, version = self._machines, self.acting.version
        with exact_decimals(self._is_exact):
            state = live_state(running, version, version, is_exact=running.got_timer_rows, is_encoded=True)
        return digest_of(encode_state(state)[1], {it.name: it.random for it in state.machines}, state.timers)

    def _chained_tables(self, for_version: int) -> Tables:
        """Return clones of the unconverted tables, if an export for a version has any, and the state is sound."""
        running, version = self._machines, self.acting.version
        has_tables = for_version >= version or reads_tables(running.tables_since, for_version)
        has_tables |= self._reads_timer_rows(for_version) and not running.tables()
        return self._running_tables() if has_tables and self.stopped is None else {}

    def _running_tables(self) -> Tables:
        """Return clones of the tables of the state machines, and of their timers."""
        timers = self._machines.timers.save(has_rows=True).tables if self._is_exact else {}
        return {**self._machines.tables(), **timers}

    def _reads_timer_rows(self, version: int) -> bool:
        """Return whether a version gets the timers in the form of an exact epoch."""
        return self._is_exact and reads_tables(self._machines.exact_since or self.acting.version, version)

    def _row_versions(self) -> set[int]:
        """Return the lower versions for which functions convert the rows of a table."""
        found = (version for cls in self._machines.classes for _, version, _ in cls._spec.row_migrations)
        return {version for version in found if version < self.acting.version}

    def _row_lowering(self, for_version: int) -> Callable[[Lowered], Tables] | None:
        """Return a function for any thread that converts the present rows for a lower version; None if none changes.

        It takes and updates earlier results, returns all tables of that version's export, and raises `HandoverError`.
        """
        version, position, tables = self.acting.version, self.position, dict(self._running_tables())
        # Another thread has a context of its own, without the rounding and the traps that the code has set.
        is_exact, decimals = self._is_exact, decimal.getcontext().copy()
        classes = self._machines.classes if for_version < version else ()
        found = {
            (cls._spec.name, name): it
            for cls in classes
            for name, it in row_migrations(cls, for_version).items()
        }

        def lower(known: Lowered) -> Tables:
            with (
                decimal.localcontext(decimals),
                converting(version, for_version, position, has_guard=self._has_guard, is_exact=is_exact),
            ):
                rows = {key: it.lower_rows(tables[key], known)[0].found for key, it in found.items()}
            return tables | {
                key: it.down.target.keep(cast(BaseTable, rows[key])) for key, it in found.items()
            }

        return lower if found else None

    def _drafts_quickly(self, for_version: int) -> bool:
        """Return whether `_draft_export` is over at once, and runs no migration of a whole state machine."""
        migrations = (version for cls in self._machines.classes for _, version in cls._spec.migrations)
        is_migrated = for_version < self.acting.version and for_version in migrations
        return (
            bool(self._chained_tables(for_version))
            and not is_migrated
            and self._machines.is_mostly_tables(lists_timers=not self._reads_timer_rows(for_version))
        )

    def _draft_export(
        self,
        for_version: int,
        queries: Iterable[Query] = (),
        *,
        former: Sequence[type[StateMachine]] = (),
        known: Lowered | None = None,
    ) -> ExportDraft:
        """Do all of `export` that needs the kernel; `known` is as for `_row_lowering`."""
        known = {} if known is None else known
        if self.stopped is not None:
            raise self.stopped
        running, version = self._machines, self.acting.version
        is_exact = self._is_exact
        with exact_decimals(is_exact):
            state = live_state(running, version, for_version, is_exact=is_exact, is_encoded=True)
        if for_version < version:
            with (
                converting(version, for_version, self.position, has_guard=self._has_guard, is_exact=is_exact),
                collector_paused(),
            ):
                state = lower_state(state, running, for_version, former, known)
        kept, facts = encode_state(state)
        export = Export(
            service=self.service,
            language="Python",
            version=version,
            number=self._acting,
            for_version=for_version,
            epoch=self.epoch,
            position=self.position,
            k=self.k,
            digest=digest_of(facts, {it.name: it.random for it in state.machines}, state.timers),
            attributes={**facts, **timer_facts(running, state.timers)},
            timer_due_ns=min((max(timer.due_ns, 1) for timer in state.timers.listed), default=0),
            dropped=tuple(state.lost),
            former_names={
                it.name: it.former_name for it in state.machines if it.former_name not in ("", it.name)
            },
            started=running.started,
            schemas={schema_id: route.version for schema_id, route in running.routes.messages.items()},
            queries=sample_queries(self.answer, queries),
        )
        body = self._body(kept, state.timers, {}, running.routes.messages)
        lower = self._row_lowering(for_version)
        tables = table_entries(kept) + state.timers.entries([one.name for one in kept])
        return ExportDraft(export, body, tables, self._running_tables() if lower is None else lower(known))

    def _fall_silent(self, epoch: int, rules: Rules) -> None:
        """Let a new kernel compute an epoch of the past by its rules. It sends nothing; `take_kept` has its outputs."""
        self.expect_rules(epoch, rules)
        self._disown_epochs()
        self.keep_outputs_of(None)
        self._look()

    def _disown_epochs(self) -> None:
        self._native.follow_versions(set(), is_observer=False)
        self._native.change_program(self._runner, self._machines.clock, UNKNOWN_VERSION, False)

    def _expect_skip(self, position: int, timer: int = 0) -> None:
        """Leave out an input that the kernel has not come to yet, or one firing of a timer there."""
        self._native.expect_skip(position, timer)
        if timer:
            self._skipped_timers |= {timer}
            self._machines.timers.avoid(self._skipped_timers)

    def _take_counters(self, other: Self) -> None:
        """Go on with the random numbers and the timer numbers of a kernel with the same code and position."""
        for own, theirs in zip(self._machines.contexts, other._machines.contexts, strict=True):
            own.random.state = theirs.random.state
        queued, number = self._machines.clock.timers()
        self._machines.clock.load(queued, max(number, other._machines.clock.timers()[1]))

    def _draft_repair(self, k: int, *, leap: int) -> ExportDraft:
        """Draft the export of a state that was computed again. The kernel does not change.

        The wrong code may have drawn more random numbers, and may have set more timers. So the generators get new
        seeds, and the numbers of timers leap.

        Args:
            k: Sequence of the last output in the log.
        """
        clock, generators = self._machines.clock, [one.random for one in self._machines.contexts]
        states, (queued, number) = [one.state for one in generators], clock.timers()
        clock.load(queued, number + leap)
        for one in generators:
            one.state = short_hash(f"{one.state} {self.position}".encode())
        try:
            draft = self._draft_export(self.version)
        finally:
            clock.load(clock.timers()[0], number)
            for one, state in zip(generators, states, strict=True):
                one.state = state
        return draft._replace(export=msgspec.structs.replace(draft.export, k=k))

    @classmethod
    def continue_from(
        cls,
        export: Export | bytes | memoryview,
        machines: Sequence[type[StateMachine]],
        *,
        epoch: int | None,
        number: int | None = None,
        former: Sequence[type[StateMachine]] = (),
        **options: Any,  # noqa: ANN401  # those of the constructor
    ) -> Continued[Self]:
        """Create a kernel that continues an exported state, from the position of the export on.

        Args:
            epoch: New epoch that begins at that position. With None, the kernel stays in the epoch of the export and is
                silent: it sends nothing, and `keep_outputs_of` collects its outputs.
            number: Number in the log of the version that answers in the new epoch; by default `version`. With the
                number of a version in `previous`, the kernel is an observer of that version.
            former: As for `export`, of the exporting version.
            options: Arguments of the constructor, with `service` and `version`.

        Raises:
            HandoverError: The version cannot continue the state.
            CorruptionError: The export is damaged.
            UnsupportedError: A newer release wrote the export.
            MisuseError: The state machines cannot run.
        """
        export = export if isinstance(export, Export) else read_export(export)
        kernel = cls(machines, **options)
        version = kernel._run_code_of(kernel.version if number is None else number, export.position)
        export.check_target(service=kernel.service, version=version, language="Python")
        loaded = export if isinstance(export, LoadedExport) else load_export(export, {})
        body, state, kernel._outlines = loaded.body, exported_state(loaded), loaded.outlines
        with (
            converting(
                export.version, version, export.position, has_guard=kernel._has_guard, is_exact=body.is_exact
            ),
            collector_paused(),
        ):
            converted, lost = continue_state(state, kernel._machines, version, former)
            digest = converted_digest(kernel._machines, converted)
        place = (body.position, body.time_ns, body.mark, body.epoch_index, body.ids)
        kernel._begin(epoch, place, body.epochs, export.number)
        return Continued(kernel, digest, lost)

    def continue_here(self, number: int, *, epoch: int | None) -> Continued[Self]:
        """Create a kernel that continues this one's state with the code of another version that this replica has.

        The result is that of `export` and `continue_from`, but attributes of equal types are moved instead of encoded,
        and the digest is 0. Both kernels then share these values, so only one of them may apply further frames. Until
        then this kernel is unchanged, also if the conversion fails.

        Args:
            number: Number of that version in the log; see `LogVersion`.
            epoch: As for `continue_from`.

        Raises:
            HandoverError: The version cannot continue the state.
            PoisonError: The kernel has stopped; as for `apply`.
        """
        if self.stopped is not None:
            raise self.stopped
        kernel = type(self)(self._classes, skips=self.skips, **self._options)
        kernel.name = self.name
        old, new = self.acting.version, kernel._run_code_of(number, self.position)
        with (
            converting(old, new, self.position, has_guard=self._has_guard, is_exact=self._is_exact),
            collector_paused(),
        ):
            state = live_state(self._machines, old, new, is_exact=self._is_exact, is_encoded=False)
            if new < old:
                state = lower_state(state, self._machines, new, kernel._machines.classes, {})
            _, lost = continue_state(state, kernel._machines, new, self._machines.classes)
        position, time_ns, mark, index, epochs, _ = self._native.place()
        place = (position, time_ns, mark, index, self._native.ids())
        kernel._begin(epoch, place, list(map(SavedEpoch.of, epochs)), self._acting)
        return Continued(kernel, 0, lost)

    def _run_code_of(self, number: int, position: Position) -> int:
        """Choose the code of a new kernel by its number in the log, and return its version."""
        if self._versions is not None and self._versions.is_known(number):
            self._act_as(number, self._versions)
        elif number != self._acting:
            raise missing_code_error(
                f"this replica lacks the code of {LogVersion.read(number)}", position=position
            )
        return self.acting.version

    def _begin(
        self,
        epoch: int | None,
        place: tuple[int, int, int, int, tuple[int, bool]],
        epochs: Sequence[SavedEpoch],
        before: int,
    ) -> None:
        """Start a new kernel whose state machines have continued a state.

        Args:
            place: Position, time, mark, index of the current epoch, and ids in the kernel whose state it was.
            epochs: Epochs of that kernel.
            before: Number of the version whose state it was.
        """
        position, time_ns, mark, index, ids = place
        if epoch is None:
            # None of these epochs is this kernel's, also in its snapshots, and no promotion makes it answer.
            epochs = [
                msgspec.structs.replace(it, version=0, dropped=it.dropped + len(it.records), records=[])
                for it in epochs
            ]
            if self.acting.version > LogVersion.read(before).version:
                # A trial shows what the version would do in an epoch of its own, which gets the newest rules.
                epochs = [it.with_rules(Rules.EXACT) if it.is_strict else it for it in epochs]
            self._disown_epochs()
        else:
            # A `rollback` frame returns to the version of the epoch before. That epoch has the number 0 here, so that
            # the kernel ignores its outputs and progress, which the log may contain behind this position.
            ended = SavedEpoch(0, before, 0, 0, [], position, 0, is_closed=True)
            epochs, index = (
                [ended, SavedEpoch(epoch, self._acting, position, 0, [], None, 0, is_closed=False)],
                1,
            )
        rows = [it.values for it in epochs]
        self._native.start_at(self._acting, position, time_ns, mark, index, rows, [], ids)
        self._native.reload()
        self._start()

    def _body(
        self,
        kept: Sequence[KeptMachine],
        timers: SavedTimers,
        versions: dict[str, dict[int, int]],
        handled: Collection[int],
    ) -> ExactBody:
        """Return a snapshot at `position` with these state machines; `ExactBody` describes the other arguments."""
        position, time_ns, mark, index, epochs, reported = self._native.place()
        positions = [timers.positions.get(one.number, 0) for one in timers.listed]
        saved_epochs = list(map(SavedEpoch.of, epochs))
        next_id, has_dense_ids = self._native.ids()
        body = ExactBody(
            service=self.service,
            version=self._acting,
            position=position,
            time_ns=time_ns,
            machines=[],
            timers=timers.listed,
            next_timer=timers.next_number,
            epochs=saved_epochs,
            epoch_index=index,
            mark=mark,
            reported=[Divergence(*report) for report in reported],
            versions=versions,
            next_id=next_id,
            handled=sorted(handled) if any(one.is_strict for one in saved_epochs) else [],
            tables_since=self._machines.tables_since,
            exact_since=self._machines.exact_since if self._is_exact else 0,
            timer_positions=positions if any(positions) else [],
            has_dense_ids=has_dense_ids,
        )
        return with_machines(body, kept)
