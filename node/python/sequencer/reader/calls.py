"""Handlers with a `deadline`: they call the outside world, and return a result that their host publishes."""

import inspect
from typing import Any, NamedTuple

import msgspec

from sequencer._annotations import method_hints
from sequencer.reader._reader import DEADLINES, Reader, Sink
from sequencer.reader.dispatch import handlers_of
from sequencer.state_machine import MisuseError, schema_of
from sequencer.state_machine._errors import unresolved_error
from sequencer.state_machine.log_time import duration_ns
from sequencer.state_machine.message_check import encode_checked
from sequencer.state_machine.messages import classes_in, is_message


class Call(NamedTuple):
    """One such handler.

    Attributes:
        method: Its name.
        results: The classes in its return annotation.
        untried: `unknown`, unless the handler names another class.
    """

    method: str
    deadline_ns: int
    results: tuple[type[msgspec.Struct], ...]
    unknown: type[msgspec.Struct]
    untried: type[msgspec.Struct]

    def unknown_for(self, request: msgspec.Struct, *, is_untried: bool = False) -> msgspec.Struct:
        """Return the message which says that a request has had no result in time."""
        kind = self.untried if is_untried else self.unknown
        copied = set(kind.__struct_fields__).intersection(request.__struct_fields__)
        return kind(**{name: getattr(request, name) for name in copied})

    def checked(self, result: object) -> msgspec.Struct:
        """Return what the handler has returned.

        Raises:
            MisuseError: That is none of its results.
            RejectedError: It does not match its class.
        """
        if not isinstance(result, msgspec.Struct) or type(result) not in self.results:
            names = " or ".join(one.__qualname__ for one in self.results)
            raise MisuseError(f"it must return {names}, not {type(result).__qualname__}", path=self.method)
        encode_checked(result)
        return result


def calls_of(cls: type[Reader]) -> dict[int, Call]:
    """Return the handlers with a deadline, by the schema id of their request. A reader has only such, or none.

    Raises:
        MisuseError: One of them cannot work.
    """
    handlers = handlers_of(cls)
    marks = {
        struct: getattr(getattr(cls, name), DEADLINES, {}).get(struct) for struct, name in handlers.items()
    }
    if not any(marks.values()):
        return {}
    if issubclass(cls, Sink):
        raise MisuseError("a sink returns no results; derive this class from Reader", path=cls.__qualname__)
    if type(cls.concurrency) is not int or cls.concurrency < 1:
        raise MisuseError("`concurrency` must be a positive int", path=cls.__qualname__)
    return {
        schema_of(struct, name).schema_id: _call(cls, struct, name, marks[struct])
        for struct, name in handlers.items()
    }


def results_of(cls: type[Reader]) -> list[type[msgspec.Struct]]:
    """Return all messages that the host of a reader may publish. Raises as `calls_of`."""
    return list(
        {one: None for call in calls_of(cls).values() for one in (*call.results, call.unknown, call.untried)}
    )


def _call(cls: type[Reader], request: type[msgspec.Struct], name: str, mark: Any) -> Call:  # noqa: ANN401  # or None
    path, method = f"{cls.__qualname__}.{name}", getattr(cls, name)
    if mark is None:
        text = "other handlers of this reader return results; give it a `deadline` too, or move it to another reader"
        raise MisuseError(text, path=path)
    if not inspect.iscoroutinefunction(method):
        text = "with a deadline, write `async def`; use asyncio.to_thread for a call that blocks"
        raise MisuseError(text, path=path)
    try:
        results = classes_in(method_hints(method).get("return", object))
    except NameError as error:
        raise unresolved_error(error, path=path) from error
    if not all(map(is_message, results)):
        raise MisuseError("annotate the messages that it returns, as in `-> Charged | Declined`", path=path)
    deadline, unknown, untried = mark
    for one in (unknown, untried):
        _check_copy(request, one, path)
    return Call(path, duration_ns(deadline), results, unknown, untried)


def _check_copy(request: type[msgspec.Struct], unknown: type[msgspec.Struct], path: str) -> None:
    schema_of(unknown, path)
    fields = msgspec.structs.fields(unknown)
    if missing := [one.name for one in fields if one.required and one.name not in request.__struct_fields__]:
        text = (
            f"{unknown.__qualname__} gets its fields from {request.__qualname__}, which lacks `{missing[0]}`"
        )
        raise MisuseError(f"{text}; rename the field, or give it a default", path=path)
