"""Checks which messages run once for each key, and describes them for `kernel/keys.rs` of the native module.

Invariant: only one service keeps the keys of a message. A second one would not know when the first has answered or
refused, and so would run some repeats.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, get_args

import msgspec

from sequencer._records._rules import Rules
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._machine import Once, StateMachine
from sequencer.state_machine._table_types import tables_of
from sequencer.state_machine.messages import classes_in, is_message, schema_of
from sequencer.state_machine.notices import Content, Notice, ReplyState
from sequencer.state_machine.requests import Requests, request_field

if TYPE_CHECKING:
    from sequencer._native import ServiceClock
    from sequencer.state_machine._running_context import RunningContext

KEYS_COPIED_S: Final = 10 * 3600
"""The clone for an export lives for 15 minutes. Meanwhile, writes copy the pages of about so long a span of keys."""
NO_KEYS_MAX: Final = 2**63
_EARLIER_KEYS_MAX: Final = 1_000_000


def declared_requests(classes: Sequence[type]) -> list[tuple[type, str, tuple[Any, ...]]]:
    """Return class, name and the classes of the answers for each attribute of the type `Requests`."""
    return [
        (cls, name, tuple(classes_in(get_args(it.annotation)[0])))
        for cls in classes
        if issubclass(cls, StateMachine)
        for name, it in tables_of(cls).items()
        if it.cls is Requests
    ]


def keyed_messages(classes: Sequence[type[StateMachine]]) -> dict[type[msgspec.Struct], Once]:
    """Return the messages that the state machines of one service handle once for each key.

    Raises:
        MisuseError: A repeat could run a handler that has not said that this is harmless.
    """
    found: dict[type[msgspec.Struct], Once] = {}
    tables = declared_requests(classes)
    for cls in classes:
        for struct, method in cls._spec.handlers.items():
            path, name, once = f"{cls.__qualname__}.{method}", struct.__qualname__, cls._spec.once.get(struct)
            if once is None and request_field(struct):
                raise MisuseError(
                    f"{name} has a Request, so its caller may repeat it; write `@handles({name}, "
                    "once=timedelta(hours=24))`. If another service answers it, handle that answer instead, or write "
                    "`once=False` if this handler may run for each repeat",
                    path=path,
                )
            if once is None or not once.keep_ns:
                continue
            if not request_field(struct):
                raise MisuseError(
                    f"`once` needs a key; add the field `request: Request` to {name}", path=path
                )
            if len(tables) != 1:
                raise MisuseError(
                    "`once` keeps its keys in the state; declare exactly one attribute such as `requests: "
                    f"Requests[Booked | Refused]` in this service, which has {len(tables)}",
                    path=path,
                )
            if found.setdefault(struct, once) != once:
                raise MisuseError(f"give all handlers of {name} the same `once` and `keys_max`", path=path)
    for cls, name, answers in tables:
        if not (answers and all(map(is_message, answers))):
            raise MisuseError("its answers must be message classes", path=f"{cls.__qualname__}.{name}")
    return found


def keyed_schemas(classes: Sequence[type[StateMachine]]) -> dict[int, str]:
    """Return the names of `keyed_messages`, by schema id."""
    return {schema_of(one, "").schema_id: one.__qualname__ for one in keyed_messages(classes)}


def shared_keys(services: Mapping[str, Mapping[int, str]]) -> dict[str, str]:
    """Return the services that have one of the `keyed_schemas` of an earlier one, each with a clause."""
    first: dict[int, str] = {}
    return {
        name: f"service {first[schema]} answers {message} with `once` too, and both would disagree on some repeats; "
        "let one of them handle the other's answer instead, which comes once"
        for name, keyed in services.items()
        for schema, message in keyed.items()
        if first.setdefault(schema, name) != name
    }


def check_keepers(services: Mapping[str, Sequence[type[StateMachine]]]) -> None:
    """Raise a `MisuseError` if two of these services would keep the keys of one message."""
    for name, text in shared_keys({name: keyed_schemas(own) for name, own in services.items()}).items():
        raise MisuseError(text, path=f"service {name}")


class Keys(NamedTuple):
    """The keys of one message class in a running service.

    Attributes:
        state: Attributes of the state machine that has the `Requests`.
        table: Name of that attribute.
        field: Name of the message's field with the `Request`.
        earlier_keys_max: The limit under rules before the exact ones.
        encode_skip: Returns the notice for a skipped message, by its schema id and version.
        clock: Knows the rules of the epoch.
    """

    state: dict[str, Any]
    table: str
    field: str
    keep_ns: int
    keys_max: int
    earlier_keys_max: int
    encode_reply: Callable[..., bytes]
    encode_skip: Callable[[int, int], bytes]
    clock: ServiceClock


def keys_of(struct: type[msgspec.Struct], once: Once, context: RunningContext) -> Keys:
    """Return the keys of one of the `keyed_messages`."""
    shared = context._shared
    ((cls, name, _),) = declared_requests(list(shared.machines))
    keys_max = min(once.keys_max or NO_KEYS_MAX, NO_KEYS_MAX)
    attributes = vars(shared.machines[cls])

    def encode_reply(
        caller: str, key: str, state: ReplyState, answer: Content | None, is_late: bool, wait_s: int
    ) -> bytes:
        has_first = state == "key_reused" and context._rules >= Rules.EXACT
        first = attributes[name]._answer_of(caller, key) if has_first else None
        return shared.encode_reply(caller, key, state, answer, is_late, wait_s, first)

    return Keys(
        attributes,
        name,
        request_field(struct),
        once.keep_ns,
        keys_max,
        keys_max if once.keys_max else _EARLIER_KEYS_MAX,
        encode_reply,
        _encode_skip,
        shared.clock,
    )


def _encode_skip(schema_id: int, version: int) -> bytes:
    return msgspec.msgpack.encode(Notice("skipped", schema_id, version))
