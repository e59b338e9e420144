"""Finds out whether the standbys of a version could compute a state of their own, as after `--discard-state`.

They begin where `service/_starting_point` says: with the export that their version has handed over at the base, with a
snapshot, or at the registration. From there on they need the whole log.

Invariant: log and exports count only if a node or a store has them now. What a store has once reported to the leader
says nothing: it may have been lost, or cut by a recovery window. A store that does not answer has nothing.
"""

from collections.abc import Callable, Iterator
from functools import cached_property, partial
from typing import TYPE_CHECKING, Final

from sequencer._problems import Problem, Step
from sequencer._records._switch_records import (
    Exported,
    ExportPart,
    ExportPlace,
    SwitchKind,
    SwitchMethod,
    read_records,
)
from sequencer.errors import SequencerError
from sequencer.node.service_view import ServiceView
from sequencer.types import Position
from sequencer.verdict.service_facts import begun_switches, read_replicas

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin
    from sequencer.object_store import ObjectStore

_STORES_S: Final = 30.0
"""Longest wait for stores, unless one of them has what is needed."""
_OTHER_STORE: Final = Step(
    "If another store has it, give it to the replicas and to this command with --store."
)


class OwnState:
    """The sources of a state of one service. The libraries for stores load slowly, so they are imported on demand."""

    def __init__(self, admin: Admin, view: ServiceView) -> None:
        self._admin = admin
        self._view = view

    def find_lack(self, version: int, *steps: Step, is_new: bool = False) -> Problem | None:
        """Return what keeps the replicas of a version from computing their state; None if nothing does.

        Args:
            steps: Other ways, for the problem.
            is_new: Whether to ask about a replica with an empty state directory.
        """
        view, base = self._view, self._view.base
        facts: dict[str, object] = {"service": view.name, "version": version}
        entry = next((one for one in begun_switches(view) if base and one.at == base.request), None)
        has_export = (
            entry is not None
            and (entry.method, entry.kind) == (SwitchMethod.TRANSFER, SwitchKind.PROMOTION)
            and entry.continues == version
        )
        try:
            first = base.position if base and has_export else self._first_position(version, is_new=is_new)
            if not self._has_log(first):
                text = (
                    f"Version {version} needs the log from position {first} on to compute a state of its own. The "
                    f"nodes have it only from {self._start} on, and the rest is trimmed and not archived"
                    f"{f' in {self._named}' if self._stores else ''}."
                )
                facts |= {"needed_from": first, "kept_from": self._start}
                return Problem("log_is_gone", text, facts, (*steps, _OTHER_STORE))
            if base and has_export and not self._has_export(base.request):
                text = f"The state that version {version} has handed over at {first} is in no store that is named."
                return Problem("export_is_gone", text, facts | {"position": first}, (*steps, _OTHER_STORE))
        except SequencerError as error:
            text = f"It is unknown whether version {version} could compute a state of its own: {error}"
            again = Step("Or repeat the command once the store answers; name it with --store.")
            return Problem("stores_unknown", text, facts | {"why": str(error)}, (*steps, again))
        return None

    def _first_position(self, version: int, *, is_new: bool) -> int:
        """Return the position of the snapshot from which a replica would begin; without one, of the registration."""
        view = self._view
        if view.registered_at >= self._start:
            return view.registered_at
        reports = [one.report for one in read_replicas(view) if one.version == version and one.report]
        if not is_new and (own := max((one.snapshot_at for one in reports), default=0)):
            return own

        def newest(store: ObjectStore) -> int | None:
            from sequencer.backup import SnapshotStore, StoredSnapshot

            found = SnapshotStore(store, cluster=self._cluster, service=view.id).usable()
            stored = (one for one in found if isinstance(one, StoredSnapshot))
            return next((one.position for one in stored if one.version == version), None)

        return (
            view.registered_at
            if self._has_log(view.registered_at)
            else self._ask(newest) or view.registered_at
        )

    def _has_log(self, position: int) -> bool:
        return position >= self._start or self._store_with_log(position) is not None

    def _store_with_log(self, position: int) -> ObjectStore | None:
        from sequencer.backup import LogArchive

        def has_it(store: ObjectStore) -> ObjectStore | None:
            reach = LogArchive(store, cluster=self._cluster).reach(Position(position), self._start)
            return store if reach >= self._start else None

        return self._ask(has_it)

    def _has_export(self, request: int) -> bool:
        from sequencer.backup._exports import BaseExport, export_problem
        from sequencer.state_machine.exports import parent_of

        parent = None
        for at, frames in self._read(request):
            for *_, record in read_records(frames, at, service=self._view.id):
                if isinstance(record, ExportPart) and (record.request, record.offset) == (request, 0):
                    parent = parent_of(record.data)
                elif isinstance(record, Exported) and record.request == request:
                    parent = parent if record.place is ExportPlace.LOG else None
                    export = BaseExport(
                        self._view.id, Position(record.position), record.epoch, at, record, parent
                    )
                    find = partial(export_problem, cluster=self._cluster, export=export, reads=False)
                    return not export.needs_store or bool(self._ask(lambda store: not find([store]) or None))  # noqa: B023  # called at once
        return False

    def _read(self, position: int) -> Iterator[tuple[Position, bytes]]:
        from sequencer.backup import LogArchive

        if position < self._start and (store := self._store_with_log(position)) is not None:
            for piece in LogArchive(store, cluster=self._cluster).pieces(Position(position), self._start):
                position = piece.end
                yield piece.at, piece.frames
        yield from self._admin.log.read_to_end(position)

    def _ask[T](self, question: Callable[[ObjectStore], T | None]) -> T | None:
        from sequencer.backup._store_race import first_answer

        return first_answer(self._stores, question, self._admin.environment, timeout_s=_STORES_S)

    @cached_property
    def _start(self) -> Position:
        """First position that the nodes keep."""
        return Position(self._admin.leader().positions.start)

    @cached_property
    def _cluster(self) -> str:
        return str(self._admin.resolved().cluster)

    @cached_property
    def _stores(self) -> list[ObjectStore]:
        """The stores of the connection; without any, those that the cluster knows."""
        from sequencer.object_store import ObjectStore

        admin = self._admin
        urls = admin.connection.stores or [one.store for one in admin.leader().retention.stores]
        return [ObjectStore(url, environment=admin.environment) for url in urls]

    @property
    def _named(self) -> str:
        return ", ".join(str(store.location) for store in self._stores)
