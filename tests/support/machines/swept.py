"""A service whose messages say how much work they cause and how many outputs, for capacity sweeps."""

from collections.abc import Iterator
from itertools import count

from msgspec import Struct
from sequencer.state_machine import Context, Moment, Reject, StateMachine, handles, message, validates


@message(schema=701)
class Job(Struct, frozen=True):
    """Adds up so many numbers, and then has so many outputs. A negative number of them raises an exception."""

    key: int
    additions: int = 0
    outputs: int = 1


@message(schema=702)
class Note(Struct, frozen=True):
    """Has no output."""


@message(schema=703)
class Done(Struct, frozen=True):
    """Output of a job."""


@message(schema=704)
class Duplicate(Struct, frozen=True):
    """Answer to a job whose key is not above that of the last one."""


class Worker(StateMachine):
    """See the module's description."""

    last: int

    def __init__(self) -> None:
        self.last = -1

    @validates(Job)
    def check(self, job: Job, moment: Moment) -> None:
        """Reject a repeated job."""
        if job.key <= self.last:
            raise Reject(Duplicate())

    @handles(Job)
    def work(self, job: Job, ctx: Context) -> None:
        """Do the job."""
        if job.outputs < 0:
            raise ValueError("no such number of outputs")
        self.last = job.key
        sum(range(job.additions))
        for _ in range(job.outputs):
            ctx.emit(Done())

    @handles(Note)
    def note(self, note: Note, ctx: Context) -> None:
        """Do nothing."""


def jobs(additions: int = 0) -> Iterator[Job]:
    """Yield jobs with one output each, for ever."""
    return (Job(key, additions) for key in count())
