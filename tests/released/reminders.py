"""A service with a table and many timers, and the steps that either build can take with it in its own interpreter."""

import pickle
import sys

import msgspec
from sequencer.state_machine import HandoverError, Kernel, StateMachine, Table, handles, message, on_timer
from sequencer.state_machine._links import load_export
from sequencer.state_machine.exports import read_export


@message(schema=101)
class Remind(msgspec.Struct, frozen=True):
    """Asks for so many timers."""

    count: int


class Reminders(StateMachine):
    """Sets timers that never become due."""

    counts: Table[int, int]

    @handles(Remind)
    def remind(self, remind, ctx):
        """Write a row, and set the timers."""
        self.counts[ctx.position] = remind.count
        for number in range(remind.count):
            ctx.schedule("due", at=ctx.time_ns + 10**12 - number, payload=number)

    @on_timer("due")
    def due(self, number: int, ctx):
        """Do nothing."""


def _saved(kernel):
    return kernel.measure().digest, kernel.snapshot(), kernel.export(2)


def run(inputs):
    """Return digest, snapshot and export of version 1 after these inputs."""
    kernel = Kernel([Reminders], service=1, version=1)
    kernel.apply(inputs, inputs[-1][1])
    return _saved(kernel)


def continue_chain(links, version):
    """Return the converted digest, the losses, the timers and the saved state; None after a refusal."""
    tables = {}
    for link in links:
        loaded = load_export(read_export(link), tables).read_ahead([Reminders], tables)
        tables = {name: table.copy() for name, table in loaded.running.items()}
    try:
        kernel, digest, lost = Kernel.continue_from(loaded, [Reminders], epoch=3, service=1, version=version)
    except HandoverError:
        return None
    return digest, lost, len(kernel.pending_timers()), kernel.measure().digest, kernel.snapshot()


if __name__ == "__main__":
    name, *arguments = pickle.load(sys.stdin.buffer)  # noqa: S301  # from the test
    pickle.dump(globals()[name](*arguments), sys.stdout.buffer)
