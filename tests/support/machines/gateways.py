"""A small gateway for tests: it publishes numbered messages, and records its callbacks with their times.

It writes its records to a file, one JSON object per line, so that tests with processes can check which gateway was
active when.
"""

import json
import os
import time
from pathlib import Path
from typing import Any

import msgspec
from sequencer.errors import NotActiveError, RejectedError, RetryableError
from sequencer.gateway import DemoteReason, Gateway, LogMessage
from sequencer.state_machine import Context as MachineContext
from sequencer.state_machine import StateMachine, handles, message

WORD = 3101
HEARD = 3102


@message(schema=WORD)
class Word(msgspec.Struct, frozen=True, array_like=True):
    """Message that the gateway publishes."""

    speaker: str
    number: int


@message(schema=HEARD)
class Heard(msgspec.Struct, frozen=True, array_like=True):
    """Reply of the service."""

    speaker: str
    number: int
    count: int


class Listener(StateMachine):
    """Counts words."""

    def __init__(self) -> None:
        self.count = 0

    @handles(Word)
    def word(self, word: Word, ctx: MachineContext) -> None:
        """Count the word, and emit the count."""
        self.count += 1
        ctx.emit(Heard(word.speaker, word.number, self.count))


class Config(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Path of the file for the records."""

    said: str


class Talker(Gateway):
    """While active, publishes one word per tick and records each word that it reads back from the log."""

    messages = (Word, Heard)
    config_type = Config

    def __init__(self, config: msgspec.Struct | None = None) -> None:
        super().__init__(config)
        assert isinstance(config, Config)
        self._file = Path(config.said).open("a", buffering=1, encoding="utf-8")  # noqa: SIM115  # closed by on_stop
        self._number = 0
        self._count = 0

    def _say(self, what: str, **facts: Any) -> None:  # any JSON value
        line = {"pid": os.getpid(), "at": time.monotonic(), "what": what, **facts}
        self._file.write(json.dumps(line) + "\n")

    def on_log_message(self, message: LogMessage) -> None:
        """Record a word from the log while the gateway is active."""
        if isinstance(message.value, Word):
            self._count += 1
            # The process can be stopped between the check and the write, so the record has the time before the check.
            asked_s = time.monotonic()
            if self.link.may_speak:
                self._say("word", at=asked_s, count=self._count, epoch=self.link.role_epoch)

    def on_promote(self, role_epoch: int) -> None:
        """Record the promotion."""
        self._say("promoted", epoch=role_epoch, count=self._count)

    def on_demote(self, reason: DemoteReason) -> None:
        """Record the demotion."""
        self._say("demoted", reason=reason.value)

    def on_tick(self) -> None:
        """Publish the next word."""
        if self.link.may_speak:
            try:
                future = self.link.publish(Word(self._name(), self._number))
            except (NotActiveError, RejectedError):
                return
            self._number += 1
            future.add_done_callback(lambda done: self._on_published(done.exception()))

    def _on_published(self, error: BaseException | None) -> None:
        if error is not None and not isinstance(error, RetryableError):
            self._say("refused", why=str(error))

    def _name(self) -> str:
        return str(os.getpid())

    async def on_stop(self) -> None:
        """Close the file."""
        self._say("stopped", active=self.link.active_address)
        self._file.close()

    def snapshot(self) -> bytes | None:
        """Encode the count."""
        return msgspec.msgpack.encode(self._count)

    def restore(self, state: bytes) -> None:
        """Restore the count."""
        self._count = msgspec.msgpack.decode(state, type=int)


class Successor(Talker):
    """Another version with the same behaviour."""


class Forgetful(Talker):
    """Counts only every other message."""

    def on_log_message(self, message: LogMessage) -> None:
        """Count the words with an odd number."""
        if isinstance(message.value, Word) and message.value.number % 2:
            super().on_log_message(message)
