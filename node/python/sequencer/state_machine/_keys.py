"""Runs the methods of a message once for each key. `kernel/keys.rs` of the native module calls `Keys`.

Invariants:
1. Within its lifetime, one key of one caller reaches validators and handlers at most once. The key is written after
   them, and so after an undo, and also for a message that the log skips.
2. A repeat emits only a `Reply`, which no service or reader gets.
3. Only one service keeps the keys of a message. A second one would not know when the first has answered or refused,
   and so would run some repeats.
4. All replies with an answer for one key have the same answer, and a key without an answer never expires.
"""

from collections.abc import Mapping, Sequence
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Final, get_args

import msgspec
from msgspec.msgpack import Encoder

from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._machine import Once, StateMachine
from sequencer.state_machine._table_types import tables_of
from sequencer.state_machine.messages import classes_in, is_message, schema_of
from sequencer.state_machine.notices import Content, Notice, Reply
from sequencer.state_machine.requests import DIGEST_BYTES, Requests, request_field

if TYPE_CHECKING:
    from sequencer.state_machine._running_context import Shared

_ENCODE: Final = Encoder().encode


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


class Keys:
    """The keys of one message class in a running service. Each method returns the payload of a reply, or no bytes.

    Attributes:
        caller, key, answer: Of the message whose methods are running, while `Shared.running` is this object.
    """

    __slots__ = (
        *("_count", "_digest", "_field", "_hash", "_keep_ns", "_keys_max", "_name"),
        *("_now_ns", "_schema_id", "_shared", "_state", "answer", "caller", "key"),
    )

    def __init__(self, struct: type[msgspec.Struct], once: Once, shared: "Shared") -> None:
        ((cls, self._name, _),) = declared_requests(list(shared.machines))
        self._shared, self._state = shared, vars(shared.machines[cls])
        self._field, self._schema_id = request_field(struct), schema_of(struct, "").schema_id
        self._hash = blake2b(self._schema_id.to_bytes(2, "little"), digest_size=DIGEST_BYTES)
        self._keep_ns, self._keys_max = once
        self.caller = self.key = ""
        self.answer: Content | None = None
        self._digest, self._now_ns, self._count = b"", 0, (0, 0)

    def begin(self, message: msgspec.Struct, payload: bytes, now_ns: int) -> bytes | None:
        """Return None if the key is new. This writes nothing to the state, so an undo cannot touch it."""
        request, table, hashed = getattr(message, self._field), self._state[self._name], self._hash.copy()
        caller, key = request.caller, request.key
        hashed.update(request.digest.encode() or payload)
        if not key:
            reply = Reply(caller, key, "key_missing")
        elif (row := table._get_at((0, caller, key), now_ns)) is not None:
            reply = table._reply_to_repeat(caller, key, hashed.digest(), row)
        else:
            self._count = table._count(caller, now_ns, self._keep_ns) if caller else (0, 0)
            if self._count[0] < self._keys_max:
                self.caller, self.key, self.answer = caller, key, None
                self._digest, self._now_ns, self._shared.running = hashed.digest(), now_ns, self
                return None
            reply = Reply(caller, key, "too_many_keys")
        return self._shared.encode_reply(reply)

    def end(self, refusal: Content | None) -> bytes:
        """Store the key, with the answer of a `Reject` or a notice, or else with that of a handler."""
        if self._shared.running is not self:
            # An upcaster has failed, so the message has no key.
            return b""
        self._shared.running, table, caller, key = None, self._state[self._name], self.caller, self.key
        if caller:
            table._set_count(caller, self._keep_ns, self._count[0] + 1, self._count[1])
        if (answer := refusal or self.answer) is None:
            table._open(caller, key, self._digest, self._now_ns, self._keep_ns)
            return self._shared.encode_reply(Reply(caller, key, "in_progress"))
        table._close(caller, key, self._digest, answer, self._now_ns, self._keep_ns)
        return self._shared.encode_reply(Reply(caller, key, "answered", answer))

    def skip(self, version: int) -> bytes:
        """Store the key of a message that the log skips, so that its repeats do not halt the service again."""
        return self.end((0, 0, _ENCODE(Notice("skipped", self._schema_id, version))))
