"""Converts a table with the functions that `@migrates(table=...)` marks. Each gets the key and the value of one row.

1. The higher version has one function for each direction, so a standby converts ahead of a promotion, and an active
   replica ahead of a rollback. A switch then converts only the rows that were written since.
2. The attribute and its keys are the same in both versions. The lower one may have a dict or an `ExpiringMap`.
3. On the way down, a row that does not come back equal is a loss.

Invariant: each row passes its function exactly once. Functions always read the rows of the source, never a result.
"""

import inspect
from collections.abc import Mapping
from typing import Final, NamedTuple, get_args
from weakref import WeakKeyDictionary

import msgspec

from sequencer._annotations import signature_of
from sequencer._text._quotes import quoted
from sequencer.state_machine._attributes import (
    Attribute,
    LiveAttribute,
    MisfitError,
    check_rows,
    decode_attribute,
)
from sequencer.state_machine._class_checks import hints_of
from sequencer.state_machine._codec._declared_state import holder
from sequencer.state_machine._codec._outline import compare_versions, message_versions
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._table_conversion import read_ahead
from sequencer.state_machine._table_types import KeptTable, RowFunction, tables_of
from sequencer.state_machine.instances import NoFormError

type Lowered = dict[RowFunction, KeptTable]
"""For each function that leads down, the table when it was last converted, with the result as its `reading`."""


class RowMigration(NamedTuple):
    """The two functions for one table and one lower version.

    Attributes:
        lower: Codec that has the table with its type in the lower version.
    """

    name: str
    lower: StateCodec
    up: RowFunction
    down: RowFunction

    def raise_rows(self, attribute: Attribute, codec: StateCodec) -> tuple[LiveAttribute, list[str]]:
        """Convert the attribute of the lower version for a codec, and return the fields that the old type lacks.

        Raises:
            MisuseError: It does not have that type, or the function fails.
        """
        name, source = self.name, self.up.source
        try:
            if why := compare_versions(attribute.versions, message_versions(source.shape)):
                raise MisfitError(why, path=self.lower.path(name))
            if (kept := attribute.kept.table) is None:
                found, lost = decode_attribute(attribute, self.lower, name, None)
                kept = source.keep(found)
            else:
                lost = check_rows(attribute, self.lower, name)
            is_read = kept.reading is not None and kept.reading.via is self.up
            reading = kept.reading if is_read else read_ahead(kept, self.up.target, None, self.up)
        except (MisfitError, NoFormError, msgspec.MsgspecError) as error:
            why = str(error).removeprefix(f"{self.lower.path(name)}: ")
            text = (
                f"{why}; annotate the row with its type in the lower version, and keep the type of the keys"
            )
            raise MisuseError(text, path=self.up.function.__qualname__) from error
        assert reading is not None  # noqa: S101  # `is_read` says so
        return LiveAttribute(codec, name, self.up.target.make(reading.rows)), lost + reading.lost

    def lower_rows(self, kept: KeptTable, lowered: Lowered) -> tuple[LiveAttribute, bool]:
        """Convert the table for the lower version, and return whether that loses something.

        Args:
            lowered: Only the rows that differ from its table are converted; it gets this one.

        Raises:
            MisuseError: The function fails.
        """
        before = lowered.pop(self.down, None)
        reading = read_ahead(kept, self.down.target, None if before is None else before.copy(), self.down)
        lowered[self.down] = kept._replace(reading=reading)
        return LiveAttribute(self.lower, self.name, self.down.target.make(reading.rows)), bool(reading.lossy)


def describe_losses(lowered: Lowered) -> list[str]:
    """Describe each table whose rows do not all come back. The name of a loss has no key, so that consent lasts."""
    return [
        f"{down.source.path} has {len(lossy):,} of {len(table.rows):,} rows that would not come back equal from a "
        f"rollback; the first has the key {quoted(repr(next(lossy.scan())[0]))}"
        for down, table in lowered.items()
        if table.reading is not None and (lossy := table.reading.lossy)
    ]


_PREPARED: Final[WeakKeyDictionary[type, dict[tuple[int, str], RowMigration]]] = WeakKeyDictionary()


def row_migrations(cls: type[StateMachine], version: int) -> Mapping[str, RowMigration]:
    """Return the migrations of a class for a lower version, by the names of their tables."""
    return {name: it for (other, name), it in all_row_migrations(cls).items() if other == version}


def all_row_migrations(cls: type[StateMachine]) -> Mapping[tuple[int, str], RowMigration]:
    """Return the migrations of a class, by lower version and table.

    Raises:
        MisuseError: One of them cannot work.
    """
    if (found := _PREPARED.get(cls)) is not None:
        return found
    found, marked = {}, cls._spec.row_migrations
    for (which, version, name), attribute in marked.items():
        path, other = (
            f"{cls.__qualname__}.{attribute}",
            "to_version" if which == "from_version" else "from_version",
        )
        parameters = list(signature_of(getattr(cls, attribute)).parameters)
        if not isinstance(inspect.getattr_static(cls, attribute), staticmethod) or len(parameters) != 2:
            text = f"write `@staticmethod` above `@migrates`, and the signature `def {attribute}(key, row) -> NewRow`"
            raise MisuseError(text, path=path)
        if name not in tables_of(cls):
            raise MisuseError(
                f"the class has no table {name!r}; name a declared `Table` or `ExpiringTable`", path=path
            )
        if (other, version, name) not in marked:
            text = f"add the function for the other direction, with `@migrates({other}={version}, table={name!r})`"
            raise MisuseError(text, path=path)
        if which == "from_version":
            if parameters[1] not in (hints := hints_of(cls, attribute)):
                raise MisuseError(
                    f"annotate `{parameters[1]}` with the type of a row in version {version}", path=path
                )
            declared = tables_of(cls)[name]
            older = declared.cls[get_args(declared.annotation)[0], hints[parameters[1]]]  # type: ignore[index]  # generic
            lower = StateCodec(holder(cls.__qualname__, (name, older)))
            lower.learn(lower.cls())
            up = RowFunction(getattr(cls, attribute), lower.tables[name], declared)
            down = RowFunction(
                getattr(cls, marked[other, version, name]), declared, lower.tables[name], back=up
            )
            found[version, name] = RowMigration(name, lower, up, down)
    _PREPARED[cls] = found
    return found
