"""Echo service for `sequencer bench --echo python`, or `sequencer service sequencer.service.echo:Echo`.

`sequencer.service.native:Echo` is the same service in Rust.
"""

import msgspec

from sequencer.state_machine import Context, Moment, StateMachine, answers, handles, message

THIRD_ANSWER = 4090
SECOND_ANSWER = 4091
ECHO_COUNT = 4092
ECHO_COUNTED = 4093
ECHO_MESSAGE = 4094
ECHO_ANSWER = 4095


@message(schema=ECHO_MESSAGE)
class EchoMessage(msgspec.Struct, frozen=True, array_like=True):
    """Message to be echoed."""

    data: bytes


@message(schema=ECHO_ANSWER)
class EchoAnswer(msgspec.Struct, frozen=True, array_like=True):
    """Echo of a message, with the same payload."""

    data: bytes


@message(schema=SECOND_ANSWER)
class SecondAnswer(msgspec.Struct, frozen=True, array_like=True):
    """Echo of an `EchoAnswer`."""

    data: bytes


@message(schema=THIRD_ANSWER)
class ThirdAnswer(msgspec.Struct, frozen=True, array_like=True):
    """Echo of a `SecondAnswer`."""

    data: bytes


@message(schema=ECHO_COUNT)
class EchoCount(msgspec.Struct, frozen=True, array_like=True):
    """Query for the number of messages so far."""


@message(schema=ECHO_COUNTED)
class EchoCounted(msgspec.Struct, frozen=True, array_like=True):
    """Answer to `EchoCount`."""

    count: int


class Echo(StateMachine):
    """Answers each message with the same bytes, and counts the messages."""

    def __init__(self) -> None:
        self.count = 0

    @handles(EchoMessage)
    def echo(self, echo: EchoMessage, ctx: Context) -> None:
        """Emit the same bytes."""
        self.count += 1
        ctx.emit(EchoAnswer(echo.data))

    @answers(EchoCount)
    def how_many(self, query: EchoCount, moment: Moment) -> EchoCounted:
        """Return the number of messages."""
        return EchoCounted(self.count)


class SecondEcho(StateMachine):
    """Second service of a chain."""

    @handles(EchoAnswer)
    def echo(self, echo: EchoAnswer, ctx: Context) -> None:
        """Emit the same bytes."""
        ctx.emit(SecondAnswer(echo.data))


class ThirdEcho(StateMachine):
    """Third service of a chain."""

    @handles(SecondAnswer)
    def echo(self, echo: SecondAnswer, ctx: Context) -> None:
        """Emit the same bytes."""
        ctx.emit(ThirdAnswer(echo.data))
