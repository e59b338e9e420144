"""Calls a mapping with the checks of a test: it must be pure, must not fail, and must obey the dictionary."""

import copy
import inspect
import itertools
import sys
from collections import deque
from collections.abc import Callable
from functools import wraps
from types import ModuleType
from typing import Any, Final

import msgspec

from sequencer._native import FixDictionary, seal_fix
from sequencer.errors import RejectedError, SequencerError
from sequencer.fix._mapping import Mapping, Translator, encode
from sequencer.fix._message import Counterparty, FixMessage, MissingFieldError, Refuse
from sequencer.state_machine import MisuseError
from sequencer.state_machine.guarded_call import ImpureError, call_guarded
from sequencer.state_machine.message_check import encode_checked

_VALUES: Final = (dict, list, set, deque, bytearray, itertools.count, int, str, tuple, type(None))
_PURE: Final = (
    "Each gateway computes the messages again, so a mapping must depend only on its arguments. Keep state, times and "
    "ids in the state machine, and put them into its output."
)


class MappingError(SequencerError):
    """A mapping is not pure, or has returned something that its counterparty or its service would not accept."""


class StrictTranslator(Translator):
    """See the module's description.

    Args:
        dictionary_of: Returns the dictionary of a counterparty.
        on_error: Gets each error, because the gateway would turn it into a reject or a log line.
    """

    def __init__(
        self,
        mapping: type[Mapping],
        dictionary_of: Callable[[Counterparty], FixDictionary],
        on_error: Callable[[BaseException], None],
    ) -> None:
        super().__init__(mapping)
        self._dictionary_of, self._on_error = dictionary_of, on_error
        self._bases = [base for base in mapping.__mro__ if base not in Mapping.__mro__]
        self._modules = {sys.modules[it.__module__] for it in self._bases if it.__module__ in sys.modules}
        for name, method in self.receivers.items():
            self.receivers[name] = self._watched(method, self._check_answer, may_refuse=True)
        for senders in self.senders.values():
            senders[:] = [it._replace(method=self._watched(it.method, self._check_sent)) for it in senders]
        self._on_disconnect = self._watched(self._mapping.on_disconnect, self._check_cancel)

    def on_disconnect(self, counterparty: Counterparty) -> msgspec.Struct | None:
        """Return the command for a counterparty that stays away."""
        return self._command(self._on_disconnect(counterparty))

    def _watched(
        self,
        method: Callable[..., object],
        check: Callable[[object, Counterparty], None],
        *,
        may_refuse: bool = False,
    ) -> Callable[..., object]:
        @wraps(method)
        def watched(*arguments: Any) -> object:  # noqa: ANN401  # the last one is the counterparty
            try:
                result = self._call_purely(method, arguments, may_refuse=may_refuse)
                try:
                    check(result, arguments[-1])
                except (ValueError, RejectedError, MisuseError) as error:
                    raise MappingError(f"{_place(method)} has returned {result!r}. {error}") from None
            except Exception as error:
                self._on_error(error)
                raise
            if isinstance(result, Exception):
                raise result
            return result

        return watched

    def _call_purely(
        self, method: Callable[..., object], arguments: tuple[Any, ...], *, may_refuse: bool
    ) -> object:
        """Return the result of a method, or its refusal."""

        def call(given: tuple[Any, ...]) -> object:
            try:
                return call_guarded(lambda: method(*given), self._modules)
            except ImpureError as leak:
                raise MappingError(f"{_place(method)} uses {leak}. {_PURE}") from leak
            except (Refuse, MissingFieldError) as refusal:
                if not may_refuse:
                    raise
                return refusal

        again, before = copy.deepcopy(arguments), self._state(arguments[-1])
        result = call(arguments)
        if changed := [name for name, now in self._state(arguments[-1]).items() if before.get(name) != now]:
            raise MappingError(f"{_place(method)} changes {changed[0]}. {_PURE}")
        # Equal decimals may differ in their text.
        if (second := repr(call(again))) != repr(result) and " at 0x" not in second:
            raise MappingError(
                f"{_place(method)} has returned {result!r}, and then {second} for the same arguments. {_PURE}"
            )
        return result

    def _state(self, counterparty: Counterparty) -> dict[str, str]:
        """Return the text of all values in which a method could keep something."""
        state = {f"self.{name}": _text(value) for name, value in vars(self._mapping).items()}
        owners: list[type | ModuleType] = [*self._bases, *self._modules]
        for owner in owners:
            for name, value in vars(owner).items():
                is_own = getattr(type(value), "__module__", "") in (it.__name__ for it in self._modules)
                if not name.startswith("__") and (is_own or isinstance(value, _VALUES)):
                    state[f"{owner.__name__}.{name}"] = _text(value)
        return state | {"counterparty.options": repr(counterparty.options)}

    def _check_answer(self, result: object, counterparty: Counterparty) -> None:
        if isinstance(result, MissingFieldError):
            name = result.args[0]
            if isinstance(name, str) and self._dictionary_of(counterparty).find_tag(name) is None:
                raise ValueError(
                    f"It reads {name}, which is not in the dictionary of {counterparty.name}. Correct the name, or "
                    "add the field to the dictionary."
                )
        elif isinstance(result, FixMessage):
            self._check_sent(result, counterparty)
        elif not isinstance(result, Refuse) and (command := self._command(result)) is not None:
            try:
                encode_checked(command)
            except RejectedError as error:
                raise ValueError(
                    f"The log does not take it: {error}. Convert the value, or raise Refuse if it is out of range."
                ) from None

    def _check_cancel(self, result: object, counterparty: Counterparty) -> None:
        if not isinstance(result, msgspec.Struct):
            raise ValueError(f"Return a command, or remove cancel_on_disconnect_s of {counterparty.name}.")
        self._check_answer(result, counterparty)

    def _check_sent(self, result: object, counterparty: Counterparty) -> None:
        dictionary = self._dictionary_of(counterparty)
        ids = counterparty.version, counterparty.our_comp_id, counterparty.comp_id
        try:
            for code, body in encode(result, dictionary):
                dictionary.decode(seal_fix(ids, code, body, number=1, sending_ns=0))
        except ValueError as error:
            raise ValueError(
                f"It does not fit the dictionary of {counterparty.name}: {str(error).removesuffix('.')}. Correct the "
                "message, or the dictionary of both sides."
            ) from None


def _text(value: object) -> str:
    return f"{value!r} {getattr(value, '__dict__', '')!r}"


def _place(method: Callable[..., object]) -> str:
    code = inspect.unwrap(method).__code__
    return f"{method.__qualname__} ({code.co_filename}, line {code.co_firstlineno})"
