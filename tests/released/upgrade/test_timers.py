"""The latest release gets many timers as a list, and never loses those that it gets as rows.

Kernels of both builds get the same inputs and exports. Only the interpreter of the release is a process.
"""

import pickle
import subprocess

import msgspec
from released import reminders
from released.reminders import Remind, Reminders
from sequencer._records._rules import Rules
from sequencer.state_machine import Kernel
from sequencer.state_machine.exports import Parent
from sequencer.state_machine.inputs import END, KIND, SCHEMA_VERSION, TIMESTAMP_NS
from sequencer.testing import MemoryLog
from sequencer.types import FrameKind


def in_release(released, *call):
    command = [released.python, "-I", reminders.__file__]
    done = subprocess.run(command, input=pickle.dumps(call), stdout=subprocess.PIPE, check=True, timeout=60)
    return pickle.loads(done.stdout)  # noqa: S301  # from our own script


def after(last, count):
    payload, at = msgspec.msgpack.encode(Remind(count)), last[END]
    return at, at + 64, last[TIMESTAMP_NS], int(FrameKind.MESSAGE), 7, 0, 0, 101, 1, 0, payload


def test_the_release_has_equal_digests_and_continues_a_chain_with_rows_of_timers(released):
    log = MemoryLog()
    log.start(Reminders, service=1)
    (first,) = (one for one in log.inputs if one[KIND] == FrameKind.SERVICE_REGISTRATION)
    strict = (*map(int, first[:SCHEMA_VERSION]), int(Rules.STRICT), *first[SCHEMA_VERSION + 1 :])
    inputs = [strict, after(strict, 5000)]
    *_, export = saved = reminders.run(inputs)
    assert in_release(released, "run", inputs) == saved

    kernel = Kernel.continue_from(export, [Reminders], epoch=2, service=1, version=2).kernel
    kernel.expect_rules(2, Rules.EXACT)
    kernel.apply([later := after(inputs[-1], 10)], later[END])
    head = kernel._draft_export(2)
    assert len(head.body.timers) == 1
    kernel.apply([later := after(later, 10)], later[END])
    whole = b"".join(head.chained(None, {}, tuple))
    chain = [whole, b"".join(kernel._draft_export(1).chained(Parent(1, 1, 1), head.running, tuple))]
    found = in_release(released, "continue_chain", chain, 1)
    assert found == reminders.continue_chain(chain, 1) and found[1:3] == ([], 5020)
    assert in_release(released, "continue_chain", [whole], 3) is None
