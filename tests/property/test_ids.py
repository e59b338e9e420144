"""Ids through restores of the cluster, restarts and switches, under any rules.

Invariant: ids increase, and every replica gives the same ones. They stay below 2**53, unless the service has earlier
rules beyond 6 TiB, or an epoch begins there by a frame. From then on, they are those of release 0.4.0.
"""

import random

import msgspec
import pytest
from sequencer._records._bodies import promote_body
from sequencer._records._rules import Rules
from sequencer.state_machine import Kernel, StateMachine, handles, message
from sequencer.state_machine.inputs import AT, END, KIND, TIMESTAMP_NS
from sequencer.testing import MemoryLog
from sequencer.testing._frames import make_input
from sequencer.types import FrameKind

TIB = 1 << 40


@message(schema=101)
class Take(msgspec.Struct, frozen=True):
    count: int


class Issuer(StateMachine):
    def __init__(self):
        self.first: int = 0
        self.last: int = 0

    @handles(Take)
    def take(self, take, ctx):
        ids = [ctx.new_id() for _ in range(take.count)]
        self.first, self.last = ids[0], ids[-1]


class Story:
    """A log, one kernel that follows it without a break, and one that starts from a snapshot at random."""

    def __init__(self, rng, rules, start=0):
        log = MemoryLog()
        log.start(Issuer, service=1)
        (first,) = (one for one in log.inputs if one[KIND] == FrameKind.SERVICE_REGISTRATION)
        self.rng, self.rules, self.epoch, self.last, self.is_wide = rng, rules, 1, 0, False
        self.kernels = [Kernel([Issuer], service=1, version=1) for _ in range(2)]
        self.end, self.time_ns = start, first[TIMESTAMP_NS]
        self.add(FrameKind.SERVICE_REGISTRATION, first[-1], source=1, epoch=1, schema=(0, int(rules)))

    def add(self, kind, payload=b"", *, source=0, epoch=0, schema=(0, 0)):
        one = make_input(
            self.end,
            self.time_ns,
            kind,
            payload,
            source=source,
            epoch=epoch,
            sequence=0,
            schema=schema,
            cause=0,
        )
        self.end = one[END]
        for kernel in self.kernels:
            kernel.apply([one], self.end)
        self.is_wide |= self.rules < Rules.EXACT and self.end > 6 * TIB
        if self.rng.random() < 0.4:
            self.kernels[1] = Kernel.restore(self.kernels[1].snapshot(), [Issuer], service=1, version=1)
        return one[AT]

    def take(self, count):
        at = self.add(FrameKind.MESSAGE, msgspec.msgpack.encode(Take(count)), source=7, schema=(101, 1))
        ((first, last),) = {(it.first, it.last) for one in self.kernels for it in one._machines.machines}
        assert self.last < first == last - count + 1
        assert first == at << 10 if self.is_wide or at <= 6 * TIB else last < 2**53
        self.last = last

    def restore(self):
        self.end = (self.end // (2 * TIB) + 2) * 2 * TIB
        self.add(FrameKind.TICK)

    def transfer(self, rules):
        self.epoch, self.rules = self.epoch + 1, rules
        (data,) = {one.export(1) for one in self.kernels}
        self.kernels = [
            Kernel.continue_from(data, [Issuer], epoch=self.epoch, service=1, version=1).kernel
            for _ in range(2)
        ]
        assert all(one.expect_rules(self.epoch, rules) for one in self.kernels)
        self.add(FrameKind.TICK)

    def promote(self, rules):
        self.epoch += 1
        body = promote_body(version=1, at=0)
        at = self.add(FrameKind.PROMOTE, body, source=1, epoch=self.epoch, schema=(0, int(rules)))
        self.rules, self.is_wide = rules, self.is_wide or at > 6 * TIB
        self.add(FrameKind.TICK)


@pytest.mark.parametrize("seed", range(60))
def test_ids_increase_and_agree_through_restores_and_switches(seed):
    rng = random.Random(seed)  # noqa: S311
    rules = [Rules.EXACT] * 3 + [Rules.STRICT] * (seed % 3)
    story = Story(rng, rng.choice(rules), rng.choice([0, 0, 12 * TIB]))
    for _ in range(25):
        rng.choice(
            [
                lambda: story.take(rng.choice([1, 2, 1024])),
                lambda: story.take(1),
                story.restore,
                lambda: rng.choice([story.transfer] * 3 + [story.promote])(rng.choice(rules)),
            ]
        )()
    story.take(1)


def test_a_version_with_a_state_of_its_own_repeats_no_id_of_the_one_before():
    story = Story(random.Random(1), Rules.EXACT, 12 * TIB)  # noqa: S311
    before = story.kernels[0].snapshot()
    story.take(1024)
    story.kernels = [Kernel.restore(before, [Issuer], service=1, version=1) for _ in range(2)]
    story.promote(Rules.EXACT)
    story.take(1)


def test_a_service_of_an_earlier_release_keeps_small_ids_for_five_hundred_restores_after_its_switch():
    story = Story(random.Random(1), Rules.STRICT)  # noqa: S311
    story.restore()
    story.take(1)
    story.transfer(Rules.EXACT)
    for _ in range(500):
        story.restore()
        story.take(2)
    assert 2**52 < story.last < 2**53
