"""Declarations that translate between FIX messages and the messages of a service."""

import inspect
from collections.abc import Callable, Sequence
from typing import Any, ClassVar, Final, Literal, NamedTuple, TypeVar

import msgspec

from sequencer._annotations import signature_of
from sequencer._native import FixDictionary
from sequencer.fix._message import (
    FIELD_MISSING,
    UNSUPPORTED_TYPE,
    Counterparty,
    FixMessage,
    MissingFieldError,
    Refuse,
)
from sequencer.state_machine import MisuseError, schema_of

F = TypeVar("F", bound=Callable[..., Any])
Encoded = tuple[bytes, bytes]
"""MsgType, and the fields outside the envelope."""

_RECEIVES: Final = "__fix_receives__"
_SENDS: Final = "__fix_sends__"
_SESSION_CODES: Final = frozenset({b"0", b"1", b"2", b"4", b"5", b"A"})
_NEVER_RECEIVED: Final = frozenset(
    {*"012345Aj", "Heartbeat", "TestRequest", "ResendRequest", "Reject", "SequenceReset", "Logout", "Logon"}
    | {"BusinessMessageReject"}
)


class Mapping:
    """Base class of a mapping. Its methods are marked with `receives` and `sends`.

    A mapping has no state, and reads no clock, file or random number: every gateway computes each outgoing message
    again, and must get the same bytes. Keep whatever needs memory in a state machine.

    Class attributes:
        version: Raise it with every change, and keep the old class: gateways need it to read the earlier log.
        commands: Classes of the messages that the mapping publishes.
    """

    version: ClassVar[int] = 1
    commands: ClassVar[Sequence[type[msgspec.Struct]]] = ()

    def on_disconnect(self, counterparty: Counterparty) -> msgspec.Struct | None:
        """Return the command to publish when a counterparty has been away for its `cancel_on_disconnect_s`."""
        return None


def receives(message: str) -> Callable[[F], F]:
    """Mark a method `(self, message: FixMessage, counterparty: Counterparty)` for a type of incoming messages.

    The method returns one command, a `FixMessage` as a direct reply, or None. It may raise `Refuse`.

    Args:
        message: Name or MsgType in the dictionary, such as `NewOrderSingle` or `D`.

    Raises:
        MisuseError: It is no text, or the session layer keeps such messages to itself.
    """
    if type(message) is not str:
        raise MisuseError(
            'it needs the name of a message, as in `@receives("NewOrderSingle")`', path="receives"
        )
    if message in _NEVER_RECEIVED:
        raise MisuseError(f"the session layer handles {message}, so remove this method", path="receives")

    def mark(method: F) -> F:
        setattr(method, _RECEIVES, (*getattr(method, _RECEIVES, ()), message))
        return method

    return mark


def sends(
    output: type[msgspec.Struct], *, to: str, by: Literal["account", "name"] = "account"
) -> Callable[[F], F]:
    """Mark a method `(self, output, counterparty: Counterparty)` for a class of messages in the log.

    The method is called for each recipient, connected or not. It returns a `FixMessage`, a list of them, or None.

    Args:
        to: Field of the output that names the recipients; its value is compared as text.
        by: Attribute of `Counterparty` that must equal it.

    Raises:
        MisuseError: The class is no message, or lacks the field.
    """
    schema_of(output, "sends")
    if to not in output.__struct_fields__ and not hasattr(output, to):
        fields = ", ".join(output.__struct_fields__)
        raise MisuseError(
            f"{output.__qualname__} has no field {to!r}; `to` must be one of {fields}", path="sends"
        )
    if by not in ("account", "name"):
        raise MisuseError(f"`by` must be 'account' or 'name', not {by!r}", path="sends")

    def mark(method: F) -> F:
        setattr(method, _SENDS, (*getattr(method, _SENDS, ()), (output, to, by)))
        return method

    return mark


class Sender(NamedTuple):
    """A method that is marked with `sends`."""

    to: str
    by: str
    method: Callable[[Any, Counterparty], object]


class Translator:
    """Calls the methods of one version of a mapping.

    Attributes:
        commands: Schema id of each class of commands.
        receivers: Methods by name or MsgType of the message.
        senders: Methods by schema id, in the order of their names.
        classes: Commands and outputs.

    Raises:
        MisuseError: The mapping is declared wrongly.
    """

    def __init__(self, mapping: type[Mapping]) -> None:
        _check_class(mapping)
        self.name, self.version, self._mapping = mapping.__qualname__, mapping.version, mapping()
        self.commands = {one: schema_of(one, f"{self.name}.commands").schema_id for one in mapping.commands}
        self.receivers: dict[str, Callable[[FixMessage, Counterparty], object]] = {}
        self.senders: dict[int, list[Sender]] = {}
        self.classes = list(mapping.commands)
        for name, function in inspect.getmembers(mapping, inspect.isroutine):
            # A method keeps the marks of the one that it overrides, so that a new version can derive from the old one.
            versions = [vars(base)[name] for base in mapping.__mro__ if name in vars(base)]
            marked = next(
                (one for one in versions if hasattr(one, _RECEIVES) or hasattr(one, _SENDS)), function
            )
            method = getattr(self._mapping, name)
            if name == "on_disconnect":
                _check_method(method, f"{self.name}.{name}", "counterparty")
            elif hasattr(marked, _RECEIVES) or hasattr(marked, _SENDS):
                _check_method(method, f"{self.name}.{name}", "message", "counterparty")
            for message in getattr(marked, _RECEIVES, ()):
                if self.receivers.setdefault(message, method) is not method:
                    raise MisuseError(f"two methods receive {message}; keep one", path=f"{self.name}.{name}")
            for output, to, by in getattr(marked, _SENDS, ()):
                self.senders.setdefault(schema_of(output, name).schema_id, []).append(Sender(to, by, method))
                self.classes.append(output)

    def receive(self, message: FixMessage, counterparty: Counterparty) -> msgspec.Struct | FixMessage | None:
        """Return the command or the reply for an incoming message.

        Raises:
            Refuse: The counterparty must get a BusinessMessageReject.
            Exception: The mapping has failed.
        """
        method = self.receivers.get(message.type) or self.receivers.get(message.get("MsgType", ""))
        if method is None:
            raise Refuse(f"{message.type} is not supported.", reason=UNSUPPORTED_TYPE)
        try:
            result = method(message, counterparty)
        except MissingFieldError as error:
            raise Refuse(f"{error.args[0]} is required here.", reason=FIELD_MISSING) from error
        return result if isinstance(result, FixMessage) else self._command(result)

    def on_disconnect(self, counterparty: Counterparty) -> msgspec.Struct | None:
        """Return the command for a counterparty that stays away."""
        return self._command(self._mapping.on_disconnect(counterparty))

    @property
    def can_cancel(self) -> bool:
        """Whether the mapping has an `on_disconnect` of its own."""
        return type(self._mapping).on_disconnect is not Mapping.on_disconnect

    def schema_id(self, command: msgspec.Struct) -> int:
        """Return the schema id of a command that this mapping has returned."""
        return self.commands[type(command)]

    def _command(self, result: object) -> msgspec.Struct | None:
        if result is None or (isinstance(result, msgspec.Struct) and type(result) in self.commands):
            return result
        raise MisuseError(
            f"a method has returned a {type(result).__qualname__}; return one command of a class in `commands`",
            path=self.name,
        )


def _check_class(mapping: object) -> None:
    if not (isinstance(mapping, type) and issubclass(mapping, Mapping)):
        raise MisuseError(f"{mapping!r} must be a class derived from Mapping", path="mappings")
    name = mapping.__qualname__
    if type(mapping.version) is not int or not 0 < mapping.version < 1 << 31:
        raise MisuseError(f"it must be a positive integer, not {mapping.version!r}", path=f"{name}.version")
    _check_tuple(mapping.commands, f"{name}.commands")


def _check_tuple(classes: object, path: str) -> None:
    if not isinstance(classes, Sequence):
        raise MisuseError(
            "it must be a tuple of classes; a single one needs a comma, as in `(Class,)`", path=path
        )


def _check_method(method: Callable[..., object], path: str, *arguments: str) -> None:
    if inspect.iscoroutinefunction(method) or inspect.isgeneratorfunction(method):
        raise MisuseError("it must return its result, without `async` or `yield`", path=path)
    try:
        signature_of(method).bind(*arguments)
    except TypeError:
        raise MisuseError(f"it must take the arguments (self, {', '.join(arguments)})", path=path) from None


def encode(result: object, dictionary: FixDictionary) -> list[Encoded]:
    """Encode what a method has returned for a counterparty.

    Raises:
        ValueError: It is no application message, or does not fit the dictionary.
    """
    encoded = []
    for message in result if isinstance(result, list | tuple) else () if result is None else (result,):
        if not isinstance(message, FixMessage):
            raise ValueError(
                f"the result must be a FixMessage, a list of them, or None; not {type(message).__name__}"
            )
        encoded.append(dictionary.encode(message.type, message))
        if encoded[-1][0] in _SESSION_CODES:
            raise ValueError(f"only the session layer sends {message.type}")
    return encoded


def translators_of(mappings: Sequence[type[Mapping]], path: str) -> dict[int, Translator]:
    """Return a translator for each version.

    Raises:
        MisuseError: Two mappings have one version, or two of their classes have one schema id.
    """
    _check_tuple(mappings, path)
    found: dict[int, Translator] = {}
    classes: dict[int, type] = {}
    for translator in map(Translator, mappings):
        if (other := found.setdefault(translator.version, translator)) is not translator:
            raise MisuseError(
                f"{other.name} and {translator.name} need different values of `version`", path=path
            )
        for one in translator.classes:
            if (twin := classes.setdefault(schema_of(one, path).schema_id, one)) is not one:
                names = f"{twin.__qualname__} and {one.__qualname__}"
                raise MisuseError(
                    f"{names} have one schema id; use the newer class in all mappings", path=path
                )
    return found
