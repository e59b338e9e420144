"""A service behind the second echo, whose outputs show its whole state."""

from sequencer.service.echo import SecondAnswer, ThirdAnswer
from sequencer.state_machine import Context, StateMachine, handles


class Collector(StateMachine):
    """Answers each output of the second echo with all of them so far."""

    def __init__(self) -> None:
        self.data = b""

    @handles(SecondAnswer)
    def collect(self, answer: SecondAnswer, ctx: Context) -> None:
        """Append the data, and emit all of it."""
        self.data += answer.data
        ctx.emit(ThirdAnswer(self.data))
